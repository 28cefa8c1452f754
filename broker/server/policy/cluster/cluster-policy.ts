/**
 * The policy of a broker in a cluster. One is activated for all, with its text; each broker checks it, keeps it, records it and only
 * then goes by it. No broker's file changes it, but that of the first when the cluster is founded.
 */

import { randomUUID } from 'node:crypto';
import { PolicyError } from '../../../../policy/source/source-issue.ts';
import { commandName, lastmile } from '../../../common/command-hint.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Reason } from '../../../proto/reasons.ts';
import { StateError } from '../../../state/sqlite/database.ts';
import type { FollowedRows } from '../../../state/tables/policy-cursor-rows.ts';
import type { PolicyStore } from '../../../state/tables/policy-rows.ts';
import type { PolicyHolder, PolicyProposal, SharedStart } from '../policy-in-force.ts';
import { Chain } from './chain.ts';
import { Changing, type ChangingOptions, type Rollout } from './changing.ts';
import { Following, noteOf, underWay } from './following.ts';
import { type StageView, Staging } from './staging.ts';
import { activatedText, pack, sharedText } from './texts.ts';

interface ClusterPolicyOptions extends Omit<ChangingOptions, 'chain' | 'holder'> {
  readonly followed: FollowedRows;
  readonly known: PolicyStore;
  /** Whether the policy of this broker becomes the cluster's where that has none. */
  readonly isFounder: boolean;
  /** @param shared undefined: as a broker that is alone */
  readonly openHolder: (shared: SharedStart | undefined) => Promise<PolicyHolder>;
}

/** They try no rule, and would pass for traffic. */
const READS: ReadonlySet<string> = new Set([
  'GetPublicKey',
  'ListKeys',
  'WatchKeys',
  'GetReceipt',
  'GetTrail',
]);
const NOT_NOW =
  'another change of the policy is under way, or too few brokers run for a stage: try again later; freezes work meanwhile';
/** For a founder that was started at the same time. */
const FOUNDING_MS = 60_000;

export class ClusterPolicy implements AsyncDisposable {
  readonly holder: PolicyHolder;
  readonly #options: ChangingOptions;
  readonly #following: Following;
  readonly #changing: Changing;
  readonly #staging: Staging;

  private constructor(options: ChangingOptions, following: Following) {
    this.holder = options.holder;
    this.#options = options;
    this.#following = following;
    this.#changing = new Changing(options, following);
    this.#staging = new Staging(options, following);
  }

  /** Needs no database, unless the cluster has no policy yet. @throws StateError, PolicyError, AuditError */
  static async open(options: ClusterPolicyOptions): Promise<ClusterPolicy> {
    const { store, followed, known, openHolder } = options;
    let holder = (await store.number()) === 0 ? await found(options) : undefined;
    const own = (await known.known()).inForce;
    const chain = await Chain.open(store, followed, own);
    const believed = await chain.read();
    const { inForce, latest } = believed;
    holder ??= await openHolder({
      bytes: await activatedText(store, inForce.hash),
      note: noteOf(inForce, latest, own?.hash),
    });
    const parts = { ...options, chain, holder };
    chain.atHand = () => parts.holder.current;
    const following = new Following(parts, believed);
    await following.start();
    return new ClusterPolicy(parts, following);
  }

  /** How a request of `KeyUse` has ended. */
  count(method: string, reason: Reason | undefined, milliseconds: number): void {
    const { trial } = this.#following;
    if (trial !== undefined && !READS.has(method)) trial.count(reason, milliseconds);
  }

  /** Of one that any broker had in force or was proposed; of the one in force here for an empty hash. */
  async read(hash: string): Promise<Uint8Array | undefined> {
    return (await this.holder.read(hash)) ?? (await sharedText(this.#options.store, hash));
  }

  /** @param content undefined: of this broker's policy file */
  async propose(
    content: Uint8Array | undefined,
    by: string,
    why: string,
    isAtOnce: boolean,
  ): Promise<PolicyProposal> {
    return this.#changing.propose(content ?? (await this.holder.readFile()), by, why, isAtOnce);
  }

  /** @returns with `stage` where one has begun */
  async activate(
    hash: string,
    by: string,
    why: string,
    rollout: Rollout,
  ): Promise<{ readonly hash: string; readonly stage: StageView | undefined }> {
    await this.#options.store.freshNumber();
    const bytes = await this.read(hash);
    if (bytes === undefined)
      throw new Failure(
        'REQUEST_INVALID',
        `no policy of this hash was ever in force or proposed: ${commandName('policy propose')} hands one to the cluster`,
      );
    const { id } = await this.#changing.activate(bytes, by, why, rollout);
    const stage = this.stage();
    return { hash, stage: stage?.id === id && stage.state !== 'completed' ? stage : undefined };
  }

  /**
   * For tenants, who learn nothing here of who else changes what.
   *
   * @throws PolicyError with what is wrong in the edited policy; Failure
   */
  async amend(
    edit: (inForce: Uint8Array) => Uint8Array,
    by: string,
    why: string,
  ): Promise<{ readonly hash: string; readonly isStaged: boolean }> {
    try {
      const { id, hash } = await this.#changing.amend(edit, by, why);
      return { hash, isStaged: id !== this.#following.believed.inForce.id };
    } catch (cause) {
      if (!(cause instanceof Failure)) throw cause;
      if (cause.cause instanceof PolicyError) throw cause.cause;
      throw cause.reason === 'CONFLICT' ? new Failure('CONFLICT', NOT_NOW, { cause }) : cause;
    }
  }

  stage(): StageView | undefined {
    return this.#staging.view();
  }

  abort(by: string, why: string): Promise<void> {
    return this.#staging.abort(by, why);
  }

  warnings(): readonly string[] {
    const { trouble, believed } = this.#following;
    const found: string[] = [];
    if (trouble !== undefined) found.push(`the policy of the cluster is not in force here: ${trouble}`);
    const stage = underWay(believed.latest);
    if (stage !== undefined)
      found.push(
        `the policy ${stage.activation.hash} is being staged, at ${stage.brokers.join(', ') || 'no broker yet'}: ${lastmile`policy stage`}`,
      );
    return found;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#staging.close();
    await this.#following.close();
  }
}

/** @returns undefined: another broker has */
async function found(options: ClusterPolicyOptions): Promise<PolicyHolder | undefined> {
  const { cluster, store, isFounder, openHolder } = options;
  if (!isFounder) {
    const { promise, resolve } = Promise.withResolvers<void>();
    using waiting = new DisposableStack();
    waiting.adopt(setTimeout(resolve, FOUNDING_MS), clearTimeout);
    waiting.use(cluster.watch(() => void store.number().then((number) => number > 0 && resolve(), resolve)));
    await promise;
    if ((await store.number()) > 0) return undefined;
    throw new StateError(
      'the cluster has no policy yet: start the first of cluster.members, whose policy it takes',
    );
  }
  const holder = await openHolder(undefined);
  const text = await pack((await holder.read(''))!);
  const first = { id: randomUUID(), hash: text.hash, before: '', by: '', why: '', origin: cluster.origin };
  await store.found({ ...first, way: 'founded', differences: [], furtherDifferences: 0 }, text);
  return holder;
}
