/** Applies operators' NIST SP 800-57 state transitions to key versions. */

import { isServing } from '../../../hsm-adapters/adapter.ts';
import { isLogKeyName } from '../../../policy/names/key-name.ts';
import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import { isRetired, isRolledBack, type RotationStep, type StateMark } from '../../state/tables/key-rows.ts';
import { Blocked, tokenBlocker } from '../blockers/blocker.ts';
import type { SharedKeys } from '../cluster/shared-keys.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { isInService, type KeyState, unsuspendedState } from '../key-state.ts';
import { tokensMissingVersion } from '../replicas.ts';
import type { TokenKeys } from '../token-keys.ts';
import type { RestoreHolds } from '../unknown/restore-holds.ts';

export type Transition =
  | 'activate'
  | 'suspend'
  | 'resume'
  | 'deactivate'
  | 'roll-back'
  | 'compromise'
  | 'destroy'
  | 'compromise --still-decrypt'
  | 'resume --still-decrypt';

/** How long an activation waits for the remaining tokens after the first one passes its self-test. */
const OTHER_SELF_TESTS_MS = 1000;

type ActivationCheck = (next: KeyVersion, earlier: readonly KeyVersion[]) => string | undefined;

/**
 * Follows NIST SP 800-57 part 1 revision 5, section 7, figure 5, except that a suspended version cannot verify or
 * decrypt. Only `resume` restores that: permission to stop a key does not imply permission to restart it.
 */
export const TRANSITIONS: Readonly<
  Record<Transition, { readonly from: readonly KeyState[]; readonly to: KeyState }>
> = {
  activate: { from: ['pre-activation'], to: 'active' },
  suspend: { from: ['active', 'deactivated'], to: 'suspended' },
  resume: { from: ['suspended', 'destroy-scheduled'], to: 'active' },
  deactivate: { from: ['active'], to: 'deactivated' },
  'roll-back': { from: ['active'], to: 'deactivated' },
  compromise: {
    from: [
      'pre-activation',
      'active',
      'suspended',
      'deactivated',
      'compromised-decrypts',
      // A compromise report cannot wait. It cancels the destruction, which must then be scheduled again.
      'destroy-scheduled',
    ],
    to: 'compromised',
  },
  // The broker makes the later transitions itself, unless the destruction is cancelled.
  destroy: { from: ['deactivated', 'compromised', 'compromised-decrypts'], to: 'destroy-scheduled' },
  // Section 7.5 allows processing previously protected data if the risk is understood.
  'compromise --still-decrypt': { from: ['active', 'deactivated'], to: 'compromised-decrypts' },
  'resume --still-decrypt': { from: ['compromised'], to: 'compromised-decrypts' },
};

/**
 * Cancelling a retirement or a destruction never reactivates a version: it becomes deactivated or compromised. An
 * adopted version never becomes active, because anyone with the PIN could have planted it.
 */
export function stateAfter(
  transition: Transition,
  {
    state,
    stateMark,
    compromisedAt,
    provenance,
    hold,
  }: Pick<KeyVersion, 'state' | 'stateMark' | 'compromisedAt' | 'provenance' | 'hold'>,
): KeyState {
  if (transition !== 'resume') return TRANSITIONS[transition].to;
  if (hold !== undefined) return state;
  if (isRetired({ state, stateMark })) return 'deactivated';
  if (state === 'destroy-scheduled') return compromisedAt === '' ? 'deactivated' : 'compromised';
  if (provenance === 'adopted') return 'deactivated';
  return state === 'suspended' ? unsuspendedState({ state, stateMark }) : 'active';
}

function markAfter(transition: Transition, from: KeyVersion, to: KeyState): StateMark | undefined {
  if (transition === 'roll-back') return 'rolled-back';
  if (transition !== 'resume') return undefined;
  if (to === 'active') return 'resumed';
  if (from.state !== 'suspended' || from.stateMark === 'deactivated') return undefined;
  return from.stateMark;
}

/** Holds no state: the store picks the winner of concurrent changes. Only activation waits for a token's self-test. */
export class KeyLifecycle {
  readonly #catalog: KeyCatalog;
  readonly #keys: TokenKeys;
  readonly #activationBlocker: ActivationCheck;
  readonly #shared: Pick<SharedKeys, 'requireEverywhere'> | undefined;
  readonly #holds: Pick<RestoreHolds, 'release'> | undefined;

  /** @param activationCheck returns a reason to block an activation, or undefined */
  constructor(
    catalog: KeyCatalog,
    keys: TokenKeys,
    activationCheck: ActivationCheck = () => undefined,
    shared?: Pick<SharedKeys, 'requireEverywhere'>,
    holds?: Pick<RestoreHolds, 'release'>,
  ) {
    this.#holds = holds;
    this.#shared = shared;
    this.#activationBlocker = activationCheck;
    this.#catalog = catalog;
    this.#keys = keys;
  }

  /**
   * When this resolves, the change is durable and applies to queued requests and open streams too. A cluster rejects it
   * if the rotation `during` is paused or finished. `recheck` runs just before the write, and stops it by throwing.
   * @throws Failure see `check`; with `performed: yes` for a restriction that is in effect but not stored yet
   */
  async change(
    transition: Transition,
    name: string,
    version: number,
    remaining: number = 0,
    during?: RotationStep,
    recheck?: () => void,
  ): Promise<KeyVersion> {
    const shared = this.#shared;
    if (transition === 'activate') {
      const next = this.check(transition, name, version, remaining);
      await this.#retest(next);
      if (shared !== undefined) await shared.requireEverywhere(next);
    }
    if (transition === 'resume') {
      recheck?.();
      const current = this.check(transition, name, version, remaining);
      await this.#holds?.release(current);
      // Resuming a held version only ends the hold.
      if (current.hold !== undefined) return this.#catalog.find(name, version) ?? current;
    }
    const step = shared && during && { step: during.step, since: during.since };
    for (;;) {
      recheck?.();
      const current = this.check(transition, name, version, remaining);
      const to = stateAfter(transition, current);
      // In a cluster only the store can tell whether `remaining` is still active.
      if ((shared === undefined || remaining === 0) && isRestriction(transition, current)) {
        const now = await this.#catalog.restrict(current, to);
        if (now.state === to) return now;
        continue;
      }
      const others = this.#catalog.versions(name).filter((one) => one.version === remaining);
      const stateMark = markAfter(transition, current, to);
      const changed = await this.#catalog.changeStates([current], to, others, step, { stateMark });
      if (changed !== undefined) return changed[0]!;
      if (step !== undefined) {
        throw new Failure('CONFLICT', `${current.id} or its rotation has changed at another broker`, {
          because: 'changed-concurrently',
        });
      }
    }
  }

  /**
   * An object can be replaced without a new login, so activation repeats the self-test. A hung token counts as offline,
   * so it cannot block a compromised version's successor. @throws Failure TOKEN_UNREACHABLE if no token responds
   */
  async #retest(version: KeyVersion): Promise<void> {
    const enough = Promise.withResolvers<void>();
    let timer: NodeJS.Timeout | undefined;
    const proofs = version.objects.map(async (object) => {
      if (await this.#keys.selfTestNow(version, object))
        timer ??= setTimeout(enough.resolve, OTHER_SELF_TESTS_MS);
    });
    await Promise.race([Promise.all(proofs), enough.promise]);
    clearTimeout(timer);
    this.#refuseReplaced(version);
    if (timer === undefined)
      throw new Failure('TOKEN_UNREACHABLE', `${version.id} is not activated: no token can verify it now`);
  }

  #refuseReplaced({ id }: KeyVersion): void {
    const token = this.#keys.tokens.find((one) => this.#keys.isRefuted(one, id));
    if (token === undefined) return;
    throw new Blocked({
      id: 'rotation-replica-replaced',
      token: token.name,
      fact: `${id} is not activated: on token ${token.name}, ${this.#keys.report(token).unusable.get(id)}`,
      advice: `; find the cause, then run ${lastmile`tokens readmit ${token.name} --reason '…'`} so that its rotation creates a replacement; without a rotation, discard it with ${lastmile`keys deactivate ${id.replace('#', '@')} --reason '…'`}`,
    });
  }

  #requireActive({ id, name }: KeyVersion, remaining: number): void {
    const state = this.#catalog.find(name, remaining)?.state;
    if (state === 'active') return;
    const fact = `${name}#${remaining} is not active: ${id} is kept in use`;
    if (state === 'suspended') {
      throw new Blocked({ id: 'rotation-version-suspended', fact, version: remaining });
    }
    throw new Failure('CONFLICT', fact, { because: 'key-state' });
  }

  #requireServed(version: KeyVersion): void {
    if (this.#keys.possibleTokens(version).length > 0) return;
    const fact = `${version.id} is not verified on any serving token, so it could not be used`;
    const holders = version.objects.flatMap(({ tokenSerial }) => this.#keys.tokenOf(tokenSerial) ?? []);
    const away = holders.find((token) => !isServing(token));
    if (away !== undefined) throw new Blocked({ ...tokenBlocker(away), fact });
    throw new Failure('CONFLICT', fact, { because: 'token-state' });
  }

  /**
   * `remaining` is another version that must stay active, or 0. @throws Failure REQUEST_INVALID for an unknown version;
   * CONFLICT if its state forbids this, no token can serve a version being activated, or `remaining` is not active
   */
  check(transition: Transition, name: string, version: number, remaining: number = 0): KeyVersion {
    const current = version === 0 ? undefined : this.#catalog.find(name, version);
    if (current === undefined)
      throw new Failure('REQUEST_INVALID', `there is no version ${version} of such a key`);
    if (isLogKeyName(name, this.#catalog.logKey) && isInService(current.state)) {
      throw new Failure(
        'REQUEST_INVALID',
        `${name} is reserved for the broker, and this version signs the log until ${lastmile`audit rotate-key --reason '…'`} retires it`,
      );
    }
    // A next version that has lost a replica is not compromised, but must be discarded before it can be replaced.
    const isDiscarded =
      transition === 'deactivate' &&
      current.state === 'pre-activation' &&
      tokensMissingVersion(current, this.#keys).length > 0;
    if (!isDiscarded && !isAllowed(transition, current)) {
      throw new Failure(
        'CONFLICT',
        `${current.id} is ${isRolledBack(current) ? 'rolled back' : current.state}${transitionHint(current, transition)}`,
        { because: 'key-state' },
      );
    }
    if (remaining !== 0) this.#requireActive(current, remaining);
    if (transition !== 'activate') return current;
    this.#refuseReplaced(current);
    this.#requireServed(current);
    const earlier = this.#catalog.versions(name).filter((one) => one.version < version);
    const rejectionReason = this.#activationBlocker(current, earlier);
    if (rejectionReason !== undefined) {
      throw new Failure('CONFLICT', rejectionReason, { because: 'key-state' });
    }
    return current;
  }
}

/** True if the transition only removes permissions, even if the version's state has changed concurrently. */
function isRestriction(transition: Transition, { state }: KeyVersion): boolean {
  if (transition === 'deactivate') return state === 'active';
  return (
    transition === 'suspend' || transition === 'compromise' || transition === 'compromise --still-decrypt'
  );
}

function isAllowed(transition: Transition, version: KeyVersion): boolean {
  if (version.hold !== undefined && transition === 'resume') return true;
  if (isRolledBack(version) && transition === 'resume') return true;
  if (isRetired(version) && transition === 'resume') return true;
  const { state, purpose } = version;
  const { from, to } = TRANSITIONS[transition];
  return from.includes(state) && (to !== 'compromised-decrypts' || purpose === 'encrypt');
}

function transitionHint(current: KeyVersion, transition: Transition): string {
  if (current.state === TRANSITIONS[transition].to && !isRolledBack(current)) return ' already';
  const ways = (Object.keys(TRANSITIONS) as Transition[]).filter(
    (way) => way !== 'roll-back' && isAllowed(way, current),
  );
  return ways.length === 0 ? ', permanently' : `: the allowed actions are ${ways.join(', ')}`;
}
