/** Warns when the log key cannot sign checkpoints. Entries are still written, so nothing else reveals it. */

import { mustBeNamed } from '../../../hsm-adapters/profiles/token-profile.ts';
import { type CommandLine, lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import { isLost, replicasOf } from '../../keys/replicas.ts';
import { isLoggedIn, type TokenKeys } from '../../keys/token-keys.ts';
import { suspectsOf } from './replica-suspects.ts';
import { versionName } from './version-steps.ts';

const RUNBOOK = 'docs/runbooks/log-key-lost.md';

type Keys = Pick<
  TokenKeys,
  'tokenOf' | 'bindings' | 'report' | 'isRefuted' | 'isUntested' | 'possibleTokens' | 'tokens'
>;

interface Sources {
  readonly catalog: Pick<KeyCatalog, 'versions'>;
  readonly keys: Keys;
}

/** Why `audit.create_key` has not created the key. */
export interface CreationObstacle {
  readonly why: string;
  readonly remedy: Remedy;
}

const RECOVER: Step = { page: `${RUNBOOK}#1-try-to-recover-it`, note: 'repair or restore its token' };

export function logKeyAlarms(name: string, { catalog, keys }: Sources, obstacle?: CreationObstacle): Alarm[] {
  const newest = catalog.versions(name).at(-1);
  if (newest === undefined) return [missingAlarm(name, keys, obstacle)];
  // During a rotation, two versions are active until the older one has signed the handover.
  const version = catalog.versions(name).find(({ state }) => state === 'active');
  if (version === undefined) return [retiredAlarm(newest, keys)];
  // A drained token still signs checkpoints.
  const signs = (one: KeyVersion): boolean => keys.possibleTokens(one).some(isLoggedIn);
  const isRotating = newest.state === 'pre-activation';
  if (signs(version)) return isRotating && !signs(newest) ? [nextKeyAlarm(version, newest, keys)] : [];
  return [isLost(version, keys) ? lostAlarm(version, keys, isRotating) : unavailableAlarm(version, keys)];
}

function creationCommand(name: string, { tokens }: Keys): CommandLine {
  const usable = tokens.filter((token) => !mustBeNamed(token, tokens));
  const hasEdDsa = usable.some(({ info }) => info?.algorithms.includes('Ed25519') !== false);
  return lastmileLine`keys create ${name} --purpose sign --algorithm ${hasEdDsa ? 'Ed25519' : 'ES256'}`;
}

function missingAlarm(name: string, keys: Keys, obstacle: CreationObstacle | undefined): Alarm {
  const about = [name];
  if (obstacle !== undefined) {
    const summary = `the log is not signed: audit.create_key has not created its key: ${obstacle.why}`;
    return alarm('log-key-missing', {
      about,
      summary,
      remedy: obstacle.remedy,
    });
  }
  const summary = 'the log is not signed: it has no key';
  return alarm('log-key-missing', {
    about,
    summary,
    remedy: [
      {
        command: creationCommand(name, keys),
        note: 'create one, which then signs all entries from the first',
      },
    ],
  });
}

function retiredAlarm({ name, version, algorithms: [algorithm = 'Ed25519'] }: KeyVersion, keys: Keys): Alarm {
  const summary =
    'the log is not signed: all versions of its key are retired, which happens if the state predates the last rotation';
  const label = `${name}#${version + 1}`;
  const imports = keys.tokens.map((token) => ({
    command: lastmileLine`keys import ${name} --purpose sign --algorithm ${algorithm} --token ${token.name} --label ${label}`,
    when: `that key is on token ${token.name}`,
    note: 'bind it, correcting the label and the algorithm if they differ',
  }));
  return alarm('log-key-retired', {
    about: [name],
    summary,
    remedy: [
      { command: lastmileLine`keys unknown ${name} --with-dismissed`, note: 'find the key that signed last' },
      ...imports,
      { command: creationCommand(name, keys), when: 'that key is gone' },
    ],
  });
}

function nextKeyAlarm(version: KeyVersion, next: KeyVersion, keys: Keys): Alarm {
  return alarm('log-key-next-unavailable', {
    about: [versionName(next)],
    follows: suspectsOf(replicasOf(next, keys)),
    summary: `${next.id}, the next key of the log, cannot sign now: only ${version.id} signs`,
    remedy: [
      RECOVER,
      {
        command: lastmileLine`keys rotation roll-back ${next.name} --reason '…'`,
        when: 'the key cannot be restored',
      },
    ],
  });
}

function lostAlarm(version: KeyVersion, keys: Keys, isRotating: boolean): Alarm {
  const { name } = version;
  const summary = `the log is not signed any more, its key is lost: ${whyUnusable(version, keys)}`;
  const when = 'the key cannot be restored';
  const rollBack = lastmileLine`keys rotation roll-back ${name} --reason '…'`;
  return alarm('log-key-lost', {
    about: [versionName(version)],
    follows: suspectsOf(replicasOf(version, keys)),
    summary,
    remedy: [
      RECOVER,
      ...(isRotating ? [{ command: rollBack, when }] : []),
      { command: creationCommand(name, keys), when },
      {
        page: `${RUNBOOK}#4-distribute-the-verifier-key`,
        note: 'notify all verifiers of the log',
        when: 'you have created a new key',
      },
    ],
  });
}

function unavailableAlarm(version: KeyVersion, keys: Keys): Alarm {
  const summary = `the log is not signed now: ${whyUnusable(version, keys)}; entries are still written, and will be signed when the key is available again`;
  return alarm('log-key-unavailable', {
    about: [versionName(version)],
    follows: suspectsOf(replicasOf(version, keys)),
    summary,
    remedy: [RECOVER, { page: `${RUNBOOK}#2-remove-the-token`, when: 'the key is permanently lost' }],
  });
}

function whyUnusable(version: KeyVersion, keys: Keys): string {
  return replicasOf(version, keys)
    .map(({ why }) => why)
    .join('; ');
}
