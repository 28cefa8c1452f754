/** Brings versions of keys from one state of NIST SP 800-57 to another, as operators say. */

import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import { lastmile } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { RotationStep } from '../../state/tables/key-rows.ts';
import type { SharedKeys } from '../cluster/shared-keys.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { isInService, type KeyState } from '../key-state.ts';
import { lostOn } from '../replicas.ts';
import type { TokenKeys } from '../token-keys.ts';

export type Transition =
  | 'activate'
  | 'suspend'
  | 'resume'
  | 'deactivate'
  | 'compromise'
  | 'destroy'
  | 'compromise --still-decrypt'
  | 'resume --still-decrypt';

/** How long an activation waits for the proofs of the other tokens once one has proven the version. */
const OTHER_PROOFS_MS = 1000;

type NextVersionObjection = (next: KeyVersion, earlier: readonly KeyVersion[]) => string | undefined;

/**
 * NIST SP 800-57 part 1 revision 5, section 7, figure 5, but for one thing: what is suspended reads nothing, and only `resume` brings
 * that back, for who may stop a key need not be who may let it go on.
 */
export const TRANSITIONS: Readonly<
  Record<Transition, { readonly from: readonly KeyState[]; readonly to: KeyState }>
> = {
  activate: { from: ['pre-activation'], to: 'active' },
  suspend: { from: ['active'], to: 'suspended' },
  resume: { from: ['suspended', 'destroy-scheduled'], to: 'active' },
  deactivate: { from: ['active'], to: 'deactivated' },
  compromise: {
    from: [
      'pre-activation',
      'active',
      'suspended',
      'deactivated',
      'compromised-decrypts',
      // It has to be said at once, and is then not destroyed before somebody wants that again.
      'destroy-scheduled',
    ],
    to: 'compromised',
  },
  // What follows when nobody has taken it back is no operator's to do.
  destroy: { from: ['deactivated', 'compromised', 'compromised-decrypts'], to: 'destroy-scheduled' },
  // Section 7.5: what was protected before may be processed, by whoever knows of the risk.
  'compromise --still-decrypt': { from: ['active', 'deactivated'], to: 'compromised-decrypts' },
  'resume --still-decrypt': { from: ['compromised'], to: 'compromised-decrypts' },
};

/** One that was to be destroyed makes nothing new again: it is what it was before, and no more than that. */
export function stateAfter(
  transition: Transition,
  { state, compromisedAt }: Pick<KeyVersion, 'state' | 'compromisedAt'>,
): KeyState {
  if (transition !== 'resume' || state !== 'destroy-scheduled') return TRANSITIONS[transition].to;
  return compromisedAt === '' ? 'deactivated' : 'compromised';
}

/**
 * One version at a time, and at once: only an activation waits for a token, which proves the version once more. Owns nothing;
 * of two operators, or brokers, that change the same version, the store takes one.
 */
export class KeyLifecycle {
  readonly #catalog: KeyCatalog;
  readonly #keys: TokenKeys;
  readonly #objectionTo: NextVersionObjection;
  readonly #shared: Pick<SharedKeys, 'requireEverywhere'> | undefined;

  /** @param objectionTo what else has to be done before a version is used, in words */
  constructor(
    catalog: KeyCatalog,
    keys: TokenKeys,
    objectionTo: NextVersionObjection = () => undefined,
    shared?: Pick<SharedKeys, 'requireEverywhere'>,
  ) {
    this.#shared = shared;
    this.#objectionTo = objectionTo;
    this.#catalog = catalog;
    this.#keys = keys;
  }

  /**
   * In force for the next request, for what waits and for open streams when it resolves, and durable.
   *
   * @param during the step of a rotation that does this: in a cluster it is not done once that is paused or over
   * @throws Failure as `check` does; with `performed: yes` for a restriction that is in effect but not stored yet
   */
  async change(
    transition: Transition,
    name: string,
    version: number,
    remaining: number = 0,
    during?: RotationStep,
  ): Promise<KeyVersion> {
    const shared = this.#shared;
    if (transition === 'activate') {
      const next = this.check(transition, name, version, remaining);
      await this.#proveAgain(next);
      if (shared !== undefined) await shared.requireEverywhere(next);
    }
    const step = shared && during && { step: during.step, since: during.since };
    for (;;) {
      const current = this.check(transition, name, version, remaining);
      const to = stateAfter(transition, current);
      // In a cluster only the store can tell whether `remaining` is still active.
      if ((shared === undefined || remaining === 0) && isRestriction(transition, current)) {
        const now = await this.#catalog.restrict(current, to);
        if (now.state === to) return now;
        continue;
      }
      const others = this.#catalog.versions(name).filter((one) => one.version === remaining);
      const changed = await this.#catalog.changeStates([current], to, others, step);
      if (changed !== undefined) return changed[0]!;
      if (step !== undefined)
        throw new Failure('CONFLICT', `${current.id} or its rotation has changed at another broker`);
    }
  }

  /**
   * Its objects may have been replaced since they were proven, without a login in between. `check` sees what is found. A token that
   * hangs counts as one that is away: it must not keep the successor of a compromised version out of use.
   *
   * @throws Failure TOKEN_UNREACHABLE when no token proves it, and none refutes it
   */
  async #proveAgain(version: KeyVersion): Promise<void> {
    const enough = Promise.withResolvers<void>();
    let timer: NodeJS.Timeout | undefined;
    const proofs = version.objects.map(async (object) => {
      if (await this.#keys.proveNow(version, object)) timer ??= setTimeout(enough.resolve, OTHER_PROOFS_MS);
    });
    await Promise.race([Promise.all(proofs), enough.promise]);
    clearTimeout(timer);
    this.#refuseReplaced(version);
    if (timer === undefined)
      throw new Failure('TOKEN_UNREACHABLE', `${version.id} is not activated: no token proves it now`);
  }

  #refuseReplaced({ id }: KeyVersion): void {
    const token = this.#keys.tokens.find((one) => this.#keys.isRefuted(one, id));
    if (token === undefined) return;
    throw new Failure(
      'CONFLICT',
      `${id} is not activated: on token ${token.name}, ${this.#keys.report(token).unusable.get(id)}; find out why, then ${lastmile`tokens readmit ${token.name} --reason '…'`} has its rotation make another; without a rotation, ${lastmile`keys deactivate ${id.replace('#', '@')} --reason '…'`} makes room for one`,
    );
  }

  /**
   * The version as it is, where it can be changed so now.
   *
   * @param remaining another version, that has to be active and to remain so; 0: none has to
   * @throws Failure REQUEST_INVALID when there is no such version; CONFLICT when its state does not lead there, no token has proven
   *   a version that is to be used, or the other one is not active
   */
  check(transition: Transition, name: string, version: number, remaining: number = 0): KeyVersion {
    const current = version === 0 ? undefined : this.#catalog.find(name, version);
    if (current === undefined)
      throw new Failure('REQUEST_INVALID', `there is no version ${version} of such a key`);
    if (isReservedKeyName(name) && isInService(current.state))
      throw new Failure(
        'REQUEST_INVALID',
        `${name} is the broker's own, and this version signs the log until ${lastmile`audit rotate-key --reason '…'`} has retired it`,
      );
    // A next version that has lost a replica has to make room for another, and is not compromised.
    const isDiscarded =
      transition === 'deactivate' &&
      current.state === 'pre-activation' &&
      lostOn(current, this.#keys).length > 0;
    if (!isDiscarded && !isOpenTo(transition, current))
      throw new Failure('CONFLICT', `${current.id} is ${current.state}${wayOn(current, transition)}`);
    if (remaining !== 0 && this.#catalog.find(name, remaining)?.state !== 'active')
      throw new Failure('CONFLICT', `${name}#${remaining} is not active: ${current.id} is kept in use`);
    if (transition !== 'activate') return current;
    this.#refuseReplaced(current);
    if (this.#keys.bindings(current.id).length === 0)
      throw new Failure(
        'CONFLICT',
        `${current.id} is proven on no token that serves now: it would sign nothing`,
      );
    const earlier = this.#catalog.versions(name).filter((one) => one.version < version);
    const objection = this.#objectionTo(current, earlier);
    if (objection !== undefined) throw new Failure('CONFLICT', objection);
    return current;
  }
}

/** It only takes away, whatever has become of the version meanwhile. */
function isRestriction(transition: Transition, { state }: KeyVersion): boolean {
  if (transition === 'suspend' || transition === 'deactivate') return state === 'active';
  return transition === 'compromise' || transition === 'compromise --still-decrypt';
}

function isOpenTo(transition: Transition, { state, purpose }: KeyVersion): boolean {
  const { from, to } = TRANSITIONS[transition];
  return from.includes(state) && (to !== 'compromised-decrypts' || purpose === 'encrypt');
}

function wayOn(current: KeyVersion, transition: Transition): string {
  if (current.state === TRANSITIONS[transition].to) return ' already';
  const ways = (Object.keys(TRANSITIONS) as Transition[]).filter((way) => isOpenTo(way, current));
  return ways.length === 0 ? ', for good' : `: what can be done with it is ${ways.join(', ')}`;
}
