/** Runs approvals in a cluster: follows other brokers' changes and, on the leader, performs the scheduled work. */

import { isOutvotedPeer, MAX_CLOCK_OFFSET_MS } from '../../common/clock-majority.ts';
import { Failure } from '../../common/errors/failure.ts';
import { pruningTime } from '../../common/schedule-clock.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import { publicCauseOf } from '../../state/cluster/obstacle-failures.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { type Port, portOf } from '../../state/sqlite/port.ts';
import {
  type ApprovalNotificationRow,
  ApprovalRows,
  type NewApproval,
} from '../../state/tables/approval-rows.ts';
import { SharedApprovalRows } from '../../state/tables/shared-approval-rows.ts';
import { WriteRows } from '../../state/tables/writes.ts';
import type { ClusterApprovalParts, ClusterApprovals } from '../approval-service.ts';
import { lostVoteDraft } from '../audit/approval-entries.ts';
import type { ApprovalUses, ApprovalUsesOptions } from '../local-uses.ts';
import { findLostVotes, lossOf } from '../lost-votes.ts';
import { approvalOf, OPEN_STATES, type OpenApproval } from '../open-approvals.ts';
import { appendApprovalEntry, awaitStore, REASON_STATE_RESTORED } from '../refusals.ts';
import type { ApprovalRequest } from '../request/approval-request.ts';
import { voteKeyOf } from '../signatures/tally.ts';
import type { ApprovalLog } from '../state-check.ts';
import { EntryCopies } from './entry-copies.ts';
import { isRowBehindLog, type LoggedActions, readLoggedActions } from './logged-actions.ts';
import { ApprovalMirror } from './mirror.ts';
import { SharedUses } from './shared-uses.ts';

const PRUNE_INTERVAL_RUNS = 600;
/** Smaller skews are noise in the heartbeat measurement. */
const MIN_SKEW_MS = 1000;
const THIS_BROKER = { skewMs: 0, isLive: true } as const;

export class SharedApprovals implements ClusterApprovals {
  readonly #cluster: Cluster;
  readonly #replica: ApprovalRows;
  readonly #shared: Port<SharedApprovalRows>;
  readonly #subscriptions = new DisposableStack();
  #parts!: ClusterApprovalParts;
  #mirror!: ApprovalMirror;
  #copies!: EntryCopies;
  /** Actions from the local audit log. Undefined once the rows have been compared with them. */
  #loggedActions: ReadonlyMap<string, LoggedActions> | undefined = new Map();
  #runs = 0;

  constructor(cluster: Cluster, store: StateStore) {
    this.#cluster = cluster;
    this.#replica = new ApprovalRows(store);
    this.#shared = portOf(SharedApprovalRows, store);
  }

  join(parts: ClusterApprovalParts & ApprovalUsesOptions): ApprovalUses {
    const all = { ...parts, copy: this.#replica, shared: this.#shared, origin: parts.audit.origin };
    this.#parts = parts;
    this.#mirror = new ApprovalMirror(all);
    this.#copies = new EntryCopies(all);
    return new SharedUses({ ...all, mirror: this.#mirror, copies: this.#copies });
  }

  async start(log: ApprovalLog): Promise<void> {
    const { store, approvals, notifier } = this.#parts;
    const cluster = this.#cluster;
    this.#copies.start(log);
    this.#loggedActions = await readLoggedActions(log, await store.progress());
    await this.#mirror.load();
    const refresh = () => this.refresh();
    this.#subscriptions.use(cluster.follow(SharedApprovalRows, refresh));
    // Releasing a use can reopen its approval.
    this.#subscriptions.use(cluster.follow(WriteRows, refresh));
    this.#subscriptions.use(
      cluster.follow(ApprovalRows, async (calls) => {
        await refresh();
        // Track sent reminders, so that a new leader does not repeat them.
        for (const call of calls)
          for (const { approval, kind } of call.method === 'putNotices' ? call.parameters[0] : []) {
            const open = approvals.get(approval);
            if (open !== undefined && kind === 'reminder') open.isReminded = true;
          }
      }),
    );
    let wasAway = this.isAway;
    this.#subscriptions.use(
      cluster.watch(() => {
        // Waiting callers would no longer see votes. Wake them, so that they fail and can try another broker.
        if (this.isAway && !wasAway) notifier.changed();
        wasAway = this.isAway;
      }),
    );
  }

  close(): void {
    this.#subscriptions.dispose();
  }

  get isAway(): boolean {
    return this.#cluster.writeBlockedReason !== undefined;
  }

  get isLeader(): boolean {
    return this.#cluster.isLeader;
  }

  get agreesWithLog(): boolean {
    return this.#loggedActions === undefined;
  }

  requireClusterWritable(): void {
    const { obstacle } = this.#cluster;
    if (obstacle === undefined) return;
    throw new Failure(
      'STATE_UNAVAILABLE',
      "approvals are replicated, and this broker cannot currently write to the cluster's shared state",
      { because: publicCauseOf(obstacle), cause: new Error(obstacle.message) },
    );
  }

  refresh(): Promise<void> {
    return this.#mirror.refresh();
  }

  async catchUp(): Promise<void> {
    await this.#cluster.catchUp();
    if (this.#loggedActions !== undefined) await this.#compareWithLog(this.#loggedActions);
    await this.refresh();
  }

  /** Voids approvals whose rows miss an audited action. Catch up first: a stale replica also lags the log. */
  async #compareWithLog(loggedActions: ReadonlyMap<string, LoggedActions>): Promise<void> {
    const { store, notifier, clock, log } = this.#parts;
    const at = clock.now();
    const closings = this.#replica
      .inStates(OPEN_STATES)
      .filter((row) => {
        const logged = loggedActions.get(row.id);
        return logged !== undefined && isRowBehindLog(row, logged);
      })
      .map(({ id }) => ({
        id,
        from: OPEN_STATES,
        ending: { state: 'expired', reason: REASON_STATE_RESTORED, by: 'lastmile', at },
        notice: notifier.row(id, 'expired', at),
      }));
    if (closings.length > 0) {
      await awaitStore(store.close(closings));
      log(
        'error',
        'voided approvals: the audit log has a use or rejection that is missing from the shared state',
        {
          approvals: closings.map(({ id }) => id).join(' '),
        },
      );
    }
    this.#loggedActions = undefined;
  }

  lagMs({ origin, notBefore }: Pick<ApprovalRequest, 'origin' | 'notBefore'>): number {
    const { audit, clock } = this.#parts;
    const opener =
      origin === audit.origin ? THIS_BROKER : this.#cluster.peers().find((peer) => peer.origin === origin);
    const skewMs = opener?.skewMs ?? 0;
    const startsInMs = Date.parse(notBefore) - clock.now();
    // A clock that has gone wrong since must not expire the approvals that its broker dated correctly.
    if (startsInMs <= 0 && isOutvotedPeer(skewMs, this.#cluster.peers())) return 0;
    const measuredMs = skewMs < MIN_SKEW_MS ? 0 : skewMs;
    // The date is in the opening broker's future too, so its clock was wrong then, and the local one does not lag.
    if (opener?.isLive === true && startsInMs > measuredMs + MAX_CLOCK_OFFSET_MS) return measuredMs;
    return Math.max(measuredMs, startsInMs);
  }

  clockSpread(): { readonly aheadMs: number; readonly behindMs: number; readonly hasLivePeer: boolean } {
    const peers = this.#cluster.peers();
    const differing = peers.filter(({ skewMs }) => Math.abs(skewMs) >= MIN_SKEW_MS);
    // A member that has stopped or been outvoted may have dated a vote before that, so `aheadMs` includes it.
    const trusted = differing.filter(({ isLive, skewMs }) => isLive && !isOutvotedPeer(skewMs, peers));
    return {
      hasLivePeer: peers.some(({ isLive }) => isLive),
      aheadMs: Math.max(0, ...differing.map(({ skewMs }) => -skewMs)),
      behindMs: Math.max(0, ...trusted.map(({ skewMs }) => skewMs)),
    };
  }

  async publish(
    row: NewApproval,
    attachment: Uint8Array | undefined,
    leaf: number,
    notice: ApprovalNotificationRow | undefined,
  ): Promise<string> {
    const id = await awaitStore(this.#shared.publish(row, attachment, leaf, notice));
    await this.#mirror.refresh(id);
    return id;
  }

  lastUsed(id: string): OpenApproval | undefined {
    const row = this.#replica.find(id);
    if (row?.state !== 'used' || row.reason !== '') return undefined;
    // Ignore the local policy: another broker may have reserved the use under a different one.
    const open = { ...approvalOf(row, []), isFromOtherPolicy: true };
    return this.#parts.validity.isOver(open) ? undefined : open;
  }

  async counted(open: OpenApproval): Promise<void> {
    await this.refresh();
    if (!open.isApproved && this.#isQuorate(open)) await this.#tally(open, undefined);
  }

  neededFrom(): number {
    return this.#copies.neededFrom();
  }

  async run(): Promise<void> {
    const { clock, retentionMs, quota, rejections } = this.#parts;
    await (this.agreesWithLog ? this.refresh() : this.catchUp());
    this.#copies.sweep();
    const now = clock.now();
    const isDue = this.#runs++ % PRUNE_INTERVAL_RUNS === 0;
    if (isDue) for (const remembering of [quota, this.#mirror]) remembering.sweep(now);
    if (isDue) rejections.sweep(pruningTime(clock) - retentionMs);
    if (!this.isLeader) return;
    await this.#recount();
    const before = pruningTime(clock) - retentionMs;
    if (isDue && (await this.#shared.forgettable(before)).length > 0) await this.#shared.forget(before);
  }

  /** Reports lost votes, and marks an approval as approved if the broker that took its last vote did not. */
  async #recount(): Promise<void> {
    const { approvals, validity, audit, votes } = this.#parts;
    // A loss is reported only once after the rows record it, so the audit log must be writable first.
    if (audit.failure !== undefined) return;
    const told = Map.groupBy(await this.#shared.lostVotes(), ({ approval }) => approval);
    const tallies = [...approvals.values()].flatMap((open) => {
      if (open.votes.length === 0 || open.isFromOtherPolicy) return [];
      if (!approvals.stands(open) || validity.due(open) !== undefined) return [];
      const lost = findLostVotes(open, votes).map(voteKeyOf);
      const before = (told.get(open.row.id) ?? []).map(({ place }) => place);
      const isSame = lost.length === before.length && lost.every((place) => before.includes(place));
      return isSame && (open.isApproved || !this.#isQuorate(open)) ? [] : this.#tally(open, lost);
    });
    await Promise.all(tallies);
  }

  async #tally(open: OpenApproval, lost: readonly string[] | undefined): Promise<void> {
    const { votes, notifier, audit, policy, clock } = this.#parts;
    const { row, act, quorum } = open;
    const { approvals, needed, isMet: isApproved } = votes.progress(open, quorum);
    const { hash } = policy();
    const toldAt = notifier.row(row.id, 'approved', clock.now())?.at;
    const gone = await awaitStore(this.#shared.tally({ id: row.id, isApproved, lost, toldAt }));
    await this.refresh();
    const left = { approvals, needed };
    for (const vote of open.votes.filter((one) => gone.includes(voteKeyOf(one))))
      await appendApprovalEntry(
        audit,
        lostVoteDraft(row.id, act, { ...vote, origin: vote.origin ?? act.origin }, hash, {
          ...left,
          why: lossOf(vote, open, votes),
        }),
      );
  }

  #isQuorate(open: OpenApproval): boolean {
    const { approvals, votes } = this.#parts;
    return approvals.stands(open) && votes.isMet(open, open.quorum);
  }
}
