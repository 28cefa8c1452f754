/** Defines the hold that a restore puts on a key version, and the error with which a held version refuses work. */

import { lastmileLine } from '../base/command-hint.ts';
import type { Step } from '../base/remedy.ts';
import { remedyMetadata } from '../common/alarms/remedy-text.ts';
import { Failure } from '../common/errors/failure.ts';
import type { KeyState } from './key-state.ts';

/**
 * A held version only decrypts, and is not published. Its stored state does not change. `unsurveyed` ends by itself,
 * once a token shows that the key has no newer version. `superseded` needs an operator.
 */
export type Hold = 'unsurveyed' | 'superseded';

interface HeldVersion {
  readonly name: string;
  readonly version: number;
  readonly state: KeyState;
  readonly hold?: Hold | undefined;
}

/** In every other state, the version is out of use anyway. */
export function isHoldable(state: KeyState): boolean {
  return state === 'active' || state === 'pre-activation' || state === 'deactivated';
}

/** Verifiers are told that a held version is suspended, which takes it out of every key set. */
export function shownState({ state, hold }: Pick<HeldVersion, 'state' | 'hold'>): KeyState {
  return hold === undefined ? state : 'suspended';
}

export function holdFailure(version: HeldVersion): Failure | undefined {
  if (version.hold === undefined) return undefined;
  if (version.hold === 'unsurveyed') {
    return new Failure(
      'TOKEN_UNREACHABLE',
      "since the restore, none of the key's tokens has been searched for a newer version",
    );
  }
  return new Failure(
    'KEY_UNUSABLE',
    `${version.name}@${version.version} is held: a restore found a newer version on its tokens, so it may have been compromised since the backup; an operator must resume it or mark it compromised`,
    { because: 'key-state', metadata: remedyMetadata(holdSteps(version)) },
  );
}

/** Returns the two ways to end a `superseded` hold. */
export function holdSteps({ name, version }: HeldVersion): Step[] {
  return [
    {
      command: lastmileLine`keys resume ${name}@${version} --reason '…'`,
      when: 'your records show that this version was not compromised',
    },
    {
      command: lastmileLine`keys compromise ${name}@${version} --reason '…'`,
      when: 'it was, or may have been',
    },
  ];
}
