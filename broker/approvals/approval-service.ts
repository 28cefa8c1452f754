/**
 * The entry point for approvals: requests, votes and uses over one set of open approvals. The service refuses work
 * until the state has been checked against the audit log, and stays stopped if they disagree.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { AuditLog, EntryValue } from '../audit/entry/entry.ts';
import { Failure } from '../common/errors/failure.ts';
import type { StateWriter } from '../state/tables/writes.ts';
import { ApprovalCloser, type ApprovalCloserOptions } from './approval-closer.ts';
import {
  ApprovalLists,
  type FrozenWorkloads,
  type PendingApprovals,
  type RecentDecisions,
  type Viewer,
} from './approval-lists.ts';
import { ApprovalRequests } from './approval-requests.ts';
import { type Actor, acceptDraft } from './audit/approval-entries.ts';
import type { ChangeApprovals } from './governed-change.ts';
import { type ApprovalUses, type ApprovalUsesOptions, LocalUses } from './local-uses.ts';
import { LostVotes } from './lost-votes.ts';
import { type ApprovalPeers, OPEN_STATES, type OpenApproval, OpenApprovals } from './open-approvals.ts';
import { appendApprovalEntry, awaitStore, REASON_STATE_RESTORED, requireReason } from './refusals.ts';
import { RejectionHistory } from './rejection-history.ts';
import type { ApprovalRequest, VoteSignature } from './request/approval-request.ts';
import type {
  ApprovalRequirement,
  Approvals,
  ApprovalUse,
  PriorApprovalUse,
} from './request/approval-requirement.ts';
import { ApprovalQuota, type ApprovalQuotaLimits } from './request-quota.ts';
import { RunActors, type RunActorsOptions } from './run-actors.ts';
import { snapshotDrafts } from './snapshots.ts';
import { type ApprovalLog, checkState, type StateCheck } from './state-check.ts';
import { Validity, type ValidityOptions } from './validity.ts';
import type { ApprovalView } from './views/approval-view.ts';
import { ApprovalNotifier, type ApprovalNotifierOptions } from './views/notifier.ts';
import { VoteCheck, type VoteCheckOptions } from './vote-check.ts';
import { VoteHandler, type Voter } from './vote-handler.ts';
import { WaitAnnouncer } from './wait-announcer.ts';
import { WaitingJobs } from './waiting-jobs.ts';

interface ApprovalLimits extends ApprovalQuotaLimits {
  readonly retentionMs: number;
}

export const DEFAULT_LIMITS: ApprovalLimits = {
  perRequesterAndRule: 20,
  perRule: 1000,
  total: 20_000,
  requestsPerHour: 240,
  pauseMs: 30_000,
  maxPauseMs: 15 * 60_000,
  retentionMs: 30 * 86_400_000,
};

export interface ApprovalServiceOptions
  extends ValidityOptions,
    VoteCheckOptions,
    ApprovalNotifierOptions,
    FrozenWorkloads {
  readonly writer: StateWriter;
  readonly state: RunActorsOptions['state'];
  readonly evidence: ApprovalUsesOptions['evidence'];
  readonly audit: Pick<AuditLog, 'append' | 'appendRefusal' | 'origin' | 'size' | 'failure'>;
  readonly policy: ValidityOptions['policy'];
  readonly limits?: Partial<ApprovalLimits> | undefined;
  readonly others: ClusterApprovals | undefined;
}

export type ClusterApprovalParts = ApprovalCloserOptions &
  Pick<ApprovalUsesOptions, 'votes' | 'log'> &
  Pick<ApprovalServiceOptions, 'audit'>;

/** Replaces the startup state check, the snapshots and `LocalUses` on a clustered broker. See cluster/. */
export interface ClusterApprovals extends ApprovalPeers {
  /** Must be called once, before any other method. */
  join(parts: ClusterApprovalParts & ApprovalUsesOptions): ApprovalUses;
  /** Does not query the shared database. */
  start(log: ApprovalLog): Promise<void>;
  close(): void;
  /** True while this broker cannot write replicated state. */
  readonly isAway: boolean;
  /** @throws Failure STATE_UNAVAILABLE while `isAway` is true */
  requireClusterWritable(): void;
  /** True once the rows have been compared with the audit entries that this broker found at startup. */
  readonly agreesWithLog: boolean;
  /** Called once a second. @throws Failure; the next call resumes the unfinished work */
  run(): Promise<void>;
  /** Returns the lowest leaf index in the local audit log that a future use may cite, or Infinity. */
  neededFrom(): number;
}

const TICK_MS = 1000;
/** Snapshot thresholds: how many audit entries startup may have to read after a crash, and after a clean shutdown. */
const READ_AFTER_CRASH = 50_000;
const READ_AFTER_CLOSE = 256;

export class ApprovalService implements Approvals, ChangeApprovals {
  readonly #options: ApprovalServiceOptions;
  readonly #open: OpenApprovals;
  readonly #actors: RunActors;
  readonly #jobs: WaitingJobs;
  readonly #votes: VoteCheck;
  readonly #rejections: RejectionHistory;
  readonly #lists: ApprovalLists;
  readonly #notifier: ApprovalNotifier;
  readonly #closer: ApprovalCloser;
  readonly #lostVotes: LostVotes;
  readonly #waits: WaitAnnouncer;
  readonly #requests: ApprovalRequests;
  readonly #using: ApprovalUses;
  readonly #voting: VoteHandler;
  #stopped: string | undefined;
  #timer: NodeJS.Timeout | undefined;
  #ticking: Promise<void> | undefined;
  #progress = -1;
  /** Audit log size at this broker's last snapshot. */
  #snapshotAt = 0;

  constructor(options: ApprovalServiceOptions) {
    this.#options = options;
    const limits = { ...DEFAULT_LIMITS, ...options.limits };
    const quota = new ApprovalQuota(limits);
    this.#open = new OpenApprovals(options.store, quota);
    this.#actors = new RunActors(options);
    this.#jobs = new WaitingJobs(options.state);
    this.#votes = new VoteCheck(options, this.#actors);
    this.#rejections = new RejectionHistory({ ...options, retentionMs: limits.retentionMs });
    const shared = {
      ...options,
      rejections: this.#rejections,
      approvals: this.#open,
      actors: this.#actors,
      votes: this.#votes,
      validity: new Validity(options),
    };
    this.#lists = new ApprovalLists(shared);
    this.#notifier = new ApprovalNotifier(options, (row) => this.#lists.viewForGroups(row));
    const ending = { ...shared, quota, notifier: this.#notifier, retentionMs: limits.retentionMs };
    this.#closer = new ApprovalCloser(ending);
    this.#lostVotes = new LostVotes(ending);
    this.#waits = new WaitAnnouncer(ending);
    const requests = { ...ending, closer: this.#closer, requireState: () => this.#requireState() };
    this.#requests = new ApprovalRequests(requests);
    const using = { ...requests, requests: this.#requests };
    this.#using = options.others?.join(using) ?? new LocalUses(using);
    this.#voting = new VoteHandler({ ...requests, lists: this.#lists, uses: this.#using });
  }

  /** Checks the state against the audit log and starts serving. Nothing can be approved before this. */
  async start(log: ApprovalLog): Promise<StateCheck> {
    const { store, clock, others } = this.#options;
    const check =
      others === undefined
        ? await checkState(store, log, clock.now(), this.#lostVotes.told)
        : { problem: undefined, unfounded: 0 };
    this.#stopped = check.problem;
    await this.#votes.waits.interrupted.load();
    await this.#rejections.load();
    this.#progress = await store.progress();
    await (others === undefined ? this.#load() : others.start(log));
    this.#timer = setInterval(() => void this.tick(), TICK_MS).unref();
    return check;
  }

  async #load(): Promise<void> {
    await this.#open.load(this.#options.clock.now());
    for (const open of this.#open.values()) await this.#votes.verify(open);
  }

  /** The reason why approvals are stopped until an operator accepts the state, or undefined if they are running. */
  get stopped(): string | undefined {
    return this.#stopped;
  }

  /** Emergency uses since the broker started, whether or not the operation succeeded. */
  get emergencyUses(): number {
    return this.#using.emergencyUses;
  }

  /** In a cluster, returns the lowest leaf index in the local audit log that a future use may cite, or Infinity. */
  neededFrom(): number | undefined {
    return this.#options.others?.neededFrom();
  }

  async close(): Promise<void> {
    clearInterval(this.#timer);
    this.#options.others?.close();
    await this.#ticking;
    try {
      await this.#snapshot(READ_AFTER_CLOSE);
      await this.#saveProgress();
    } catch (error) {
      this.#options.log('warn', 'could not save the audit log position of the approval state', {
        error: String(error),
      });
    }
    this.#timer = undefined;
    await this.#using.releasePreReserved(this.#open.values());
  }

  take(approvalRequirement: ApprovalRequirement): Promise<ApprovalUse> {
    const { job, allowance } = approvalRequirement;
    const use = this.#using.take(approvalRequirement);
    if (job === undefined || allowance.quorum?.bind === undefined) return use;
    return use.catch((error: unknown) => this.#join(job, error));
  }

  /** Records that the job needs the approval that `error` names. Its first refusal has `joined` in the metadata. */
  async #join(job: string, error: unknown): Promise<never> {
    if (!(error instanceof Failure)) throw error;
    const open = this.#open.get(error.metadata['approval'] ?? '');
    if (open === undefined) throw error;
    if (!(await this.#jobs.join(open, job))) throw error;
    throw new Failure(error.reason, error.message, { metadata: { ...error.metadata, joined: 'true' } });
  }

  /** Records that the job was cancelled. Returns true if no other job needs the approval. @throws Failure */
  async leave(id: string, job: string): Promise<boolean> {
    this.#requireState();
    const open = this.#open.get(id);
    return open !== undefined && (await this.#jobs.leave(open, job));
  }

  async revalidateUse(
    approvalRequirement: ApprovalRequirement,
    taken: { readonly id: string; readonly use: number; readonly record: EntryValue },
  ): Promise<PriorApprovalUse> {
    await this.#requests.keepList(approvalRequirement);
    return this.#using.revalidateUse(approvalRequirement, taken);
  }

  requestApproval(
    approvalRequirement: ApprovalRequirement,
  ): Promise<{ readonly id: string; readonly isApproved: boolean }> {
    return this.#requests.requestApproval(approvalRequirement);
  }

  openWithAnyContent(approvalRequirement: ApprovalRequirement): Promise<ApprovalRequirement[]> {
    return this.#requests.openWithAnyContent(approvalRequirement);
  }

  async isApproved(approvalRequirement: ApprovalRequirement): Promise<boolean> {
    return this.#stopped === undefined && (await this.#requests.isApproved(approvalRequirement));
  }

  approved(id: string, signal: AbortSignal): Promise<void> {
    return this.#requests.approved(id, signal);
  }

  approve(
    id: string,
    person: string,
    signature: VoteSignature,
    by: Voter,
    proof = '',
  ): Promise<ApprovalView> {
    return this.#voting.approve(id, person, signature, by, proof);
  }

  reject(id: string, reason: string, by: Voter): Promise<ApprovalView> {
    return this.#voting.reject(id, reason, by);
  }

  withdraw(id: string, by: Actor, isOperator = false): Promise<ApprovalView> {
    return this.#voting.withdraw(id, by, isOperator);
  }

  approverOf(spiffeId: string): string | undefined {
    return this.#votes.approverOf(spiffeId);
  }

  list(viewer: Viewer, { limit = 100 }: { readonly limit?: number } = {}): Promise<readonly ApprovalView[]> {
    return this.#lists.list(viewer, limit);
  }

  pending(viewer: Viewer, limit: number): Promise<PendingApprovals> {
    return this.#lists.pending(viewer, limit);
  }

  history(viewer: Viewer, limit: number): Promise<RecentDecisions> {
    return this.#lists.history(viewer, limit);
  }

  recent(approver: string, limit: number): Promise<RecentDecisions> {
    return this.#lists.recent(approver, limit);
  }

  /** Counts open approvals. `since` is when the oldest pending one was opened, in Unix milliseconds. */
  backlog(): { readonly pending: number; readonly approved: number; readonly since: number | undefined } {
    let pending = 0;
    let since: number | undefined;
    for (const open of this.#open.values()) {
      if (this.#needsNoVotes(open)) continue;
      const { row } = open;
      pending += 1;
      since = Math.min(since ?? row.openedAt, row.openedAt);
    }
    return { pending, approved: this.#open.size - pending, since };
  }

  /** Returns the open approvals that have reached their quorum and can be used without further votes. */
  granted(): { readonly id: string; readonly act: ApprovalRequest }[] {
    return [...this.#open.values()]
      .filter((open) => this.#needsNoVotes(open))
      .map(({ row, act }) => ({ id: row.id, act }));
  }

  #needsNoVotes(open: OpenApproval): boolean {
    if (open.isApproved) return true;
    return open.quorum.waitMs !== undefined && this.#votes.progress(open, open.quorum).hasVotes;
  }

  get(
    id: string,
    who: { readonly approver?: string | undefined; readonly spiffeId?: string | undefined },
  ): Promise<ApprovalView | undefined> {
    return this.#lists.get(id, who);
  }

  attachment(id: string, who: string | { readonly spiffeId: string }): Promise<Uint8Array | undefined> {
    return this.#lists.attachment(id, who);
  }

  changes(
    approver: string,
    cursor: number,
    signal: AbortSignal,
  ): Promise<{ readonly views: readonly ApprovalView[]; readonly cursor: number }> {
    return this.#lists.changes(approver, cursor, signal, this.#notifier);
  }

  /** Returns the cursor from which `changes` reports only future changes. */
  cursor(): Promise<number> {
    return this.#lists.cursor();
  }

  /** Runs expiry, reminders and notification delivery once a second. Concurrent calls share one run. */
  tick(): Promise<void> {
    this.#ticking ??= this.#run().finally(() => {
      this.#ticking = undefined;
    });
    return this.#ticking;
  }

  /** A failed write must not hold up expiry or notifications. The next tick retries it. */
  async #saveInterruptedVotes(): Promise<void> {
    const waiting = [...this.#open.values()].filter(({ act }) => act.waitSeconds !== undefined);
    try {
      await this.#votes.waits.interrupted.save(waiting.flatMap(({ votes }) => votes));
    } catch (error) {
      this.#options.log('warn', 'could not save which waiting periods started again', {
        error: String(error),
      });
    }
  }

  async #run(): Promise<void> {
    const { others } = this.#options;
    try {
      this.#waits.wakeCallers();
      await this.#saveInterruptedVotes();
      if (others !== undefined) {
        await this.#closer.followPolicy();
        if (others.isAway) return;
        await others.run();
      }
      if (this.#stopped === undefined) await this.#waits.remindApprovers();
      await this.#closer.run();
      await this.#actors.recordOpeners();
      if (this.#stopped === undefined && others === undefined) await this.#lostVotes.run();
      await this.#saveProgress();
      if (this.#options.audit.size - this.#snapshotAt >= READ_AFTER_CRASH)
        await this.#snapshot(READ_AFTER_CRASH);
    } catch (error) {
      this.#options.log('warn', 'could not write the approval state', { error: String(error) });
    }
    void this.#notifier.deliver();
  }

  /** Snapshots if an approval was opened at least `entries` entries ago, unless state and audit log disagree. */
  async #snapshot(entries: number): Promise<void> {
    const { audit, others } = this.#options;
    if (others !== undefined) return;
    if (this.#stopped !== undefined || this.#timer === undefined || audit.failure !== undefined) return;
    const all = () => [...this.#open.values(), ...this.#open.spent()];
    if (!all().some(({ row }) => audit.size - row.openedLeaf! >= entries)) return;
    // A vote whose entry has just become durable is added to `votes` on the next turn of the event loop.
    await nextTurn();
    const { size } = audit;
    await Promise.all(
      snapshotDrafts(all(), this.#lostVotes.told, size).map((draft) => appendApprovalEntry(audit, draft)),
    );
    this.#snapshotAt = size;
  }

  /** Saves the log size up to which the state is current. This is safe because rows precede their entries. */
  async #saveProgress(): Promise<void> {
    await this.#closer.repeat();
    const { size } = this.#options.audit;
    if (this.#options.others?.agreesWithLog === false) return;
    if (this.#stopped !== undefined || this.#timer === undefined || size <= this.#progress) return;
    await this.#options.store.putProgress(size);
    this.#progress = size;
  }

  /** Resumes approvals after a mismatch with the audit log, and voids every open approval. @throws Failure */
  async acceptState(
    by: Actor,
    why: string,
  ): Promise<{ readonly voided: number; readonly leafIndex: number }> {
    requireReason(why);
    if (this.#stopped === undefined)
      throw new Failure(
        'REQUEST_INVALID',
        'the approval state matches the audit log: there is nothing to accept',
      );
    const { store, audit, clock } = this.#options;
    const open = await awaitStore(store.inStates(OPEN_STATES));
    const leafIndex = await appendApprovalEntry(audit, acceptDraft(by, why, this.#stopped, open.length));
    const ending = { state: 'expired', reason: REASON_STATE_RESTORED, by: by.spiffeId, at: clock.now() };
    await awaitStore(
      store.close(open.map(({ id }) => ({ id, from: OPEN_STATES, ending, notice: undefined }))),
    );
    // Resume only after the progress is saved. If that fails, approvals stay stopped and the operator can retry.
    await awaitStore(store.putProgress(leafIndex + 1));
    await awaitStore(this.#load());
    this.#progress = leafIndex + 1;
    this.#stopped = undefined;
    this.#notifier.changed();
    return { voided: open.length, leafIndex };
  }

  #requireState(): void {
    if (this.#timer === undefined) {
      throw new Failure('BUSY', 'the approval service has not started yet', { because: 'broker-restarting' });
    }
    if (this.#stopped !== undefined)
      throw new Failure('BUSY', 'approvals are stopped until an operator reviews and accepts their state');
    this.#options.others?.requireClusterWritable();
  }
}
