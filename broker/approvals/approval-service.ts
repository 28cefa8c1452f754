/**
 * Approvals as the rest of the broker knows them: asking, using and voting over the same open approvals, started once state and
 * log agree, and stopped when they do not.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { AuditLog, EntryValue } from '../audit/entry/entry.ts';
import { Failure } from '../common/errors/failure.ts';
import type { StateWriter } from '../state/tables/writes.ts';
import { ApprovalLists } from './approval-lists.ts';
import { Asking } from './asking.ts';
import { type AskingLimits, AskingQuota } from './asking-quota.ts';
import { type Actor, acceptDraft } from './audit/approval-entries.ts';
import { type EndingOptions, Endings } from './ending.ts';
import { LostVotes } from './lost-votes.ts';
import { OPEN_STATES, OpenApprovals, type Others } from './open-approvals.ts';
import { answered, appended, PUT_BACK, requireReason } from './refusals.ts';
import type { Act, VoteSignature } from './request/act.ts';
import type { ApprovalBefore, Approvals, ApprovalUse, AskedApprovals, Petition } from './request/petition.ts';
import { snapshotDrafts } from './snapshots.ts';
import { type ApprovalLog, checkState, type StateCheck } from './state-against-log.ts';
import { type Uses, Using, type UsingOptions } from './using.ts';
import { Validity, type ValidityOptions } from './validity.ts';
import type { ApprovalView } from './views/approval-view.ts';
import { type NoticeOptions, Notices } from './views/notices.ts';
import { VoteCheck, type VoteCheckOptions } from './vote-check.ts';
import { type Voter, Voting } from './voting.ts';

interface ApprovalLimits extends AskingLimits {
  /** How long what was closed can still be looked at. */
  readonly retentionMs: number;
}

export const DEFAULT_LIMITS: ApprovalLimits = {
  perRequesterAndRule: 20,
  perRule: 1000,
  total: 20_000,
  askedPerHour: 240,
  pauseMs: 30_000,
  maxPauseMs: 15 * 60_000,
  retentionMs: 30 * 86_400_000,
};

export interface ApprovalServiceOptions extends ValidityOptions, VoteCheckOptions, NoticeOptions {
  readonly writer: StateWriter;
  readonly audit: Pick<AuditLog, 'append' | 'appendRefusal' | 'origin' | 'size' | 'failure'>;
  readonly policy: ValidityOptions['policy'];
  readonly limits?: Partial<ApprovalLimits> | undefined;
  readonly others?: Sharing | undefined;
}

export type SharedParts = EndingOptions &
  Pick<UsingOptions, 'votes' | 'log'> &
  Pick<ApprovalServiceOptions, 'audit'>;

/** What a broker of a cluster has in place of the check of its state, of its snapshots and of `Using` (cluster/). */
export interface Sharing extends Others {
  /** Once, before anything else. */
  join(parts: SharedParts & UsingOptions): Uses;
  /** Asks no database. */
  start(log: ApprovalLog): Promise<void>;
  close(): void;
  /** Nothing shared can be changed. */
  readonly isAway: boolean;
  /** @throws Failure STATE_UNAVAILABLE while it is away */
  requireReach(): void;
  /** The rows have been held against what this broker's log had at the start. */
  readonly agreesWithLog: boolean;
  /** Once a second. @throws Failure the next run does what this one did not */
  run(): Promise<void>;
  /** The first entry of this broker's log that a use may yet cite; may be infinite. */
  neededFrom(): number;
}

const TICK_MS = 1000;
/** How many entries a start may have to read for open approvals: after a crash, and after an orderly end. */
const READ_AFTER_CRASH = 50_000;
const READ_AFTER_CLOSE = 256;

export class ApprovalService implements Approvals, AskedApprovals {
  readonly #options: ApprovalServiceOptions;
  readonly #open: OpenApprovals;
  readonly #votes: VoteCheck;
  readonly #lists: ApprovalLists;
  readonly #notices: Notices;
  readonly #endings: Endings;
  readonly #lostVotes: LostVotes;
  readonly #asking: Asking;
  readonly #using: Uses;
  readonly #voting: Voting;
  #stopped: string | undefined;
  #timer: NodeJS.Timeout | undefined;
  #ticking: Promise<void> | undefined;
  #progress = -1;
  /** Size of the log at the last snapshot of this broker. */
  #snapshotAt = 0;

  constructor(options: ApprovalServiceOptions) {
    this.#options = options;
    const limits = { ...DEFAULT_LIMITS, ...options.limits };
    const quota = new AskingQuota(limits);
    this.#open = new OpenApprovals(options.store, quota);
    this.#votes = new VoteCheck(options);
    const shared = { ...options, approvals: this.#open, votes: this.#votes, validity: new Validity(options) };
    this.#lists = new ApprovalLists(shared);
    this.#notices = new Notices(options, (row) => this.#lists.view(row));
    const ending = { ...shared, quota, notices: this.#notices, retentionMs: limits.retentionMs };
    this.#endings = new Endings(ending);
    this.#lostVotes = new LostVotes(ending);
    const asking = { ...ending, endings: this.#endings, requireState: () => this.#requireState() };
    this.#asking = new Asking(asking);
    const using = { ...asking, asking: this.#asking };
    this.#using = options.others?.join(using) ?? new Using(using);
    this.#voting = new Voting({ ...asking, lists: this.#lists });
  }

  /** Compares the state with the log and begins to serve. Before it, nothing can be approved. */
  async start(log: ApprovalLog): Promise<StateCheck> {
    const { store, clock, others } = this.#options;
    const check =
      others === undefined
        ? await checkState(store, log, clock.now(), this.#lostVotes.told)
        : { problem: undefined, unfounded: 0 };
    this.#stopped = check.problem;
    this.#progress = await store.progress();
    await (others === undefined ? this.#load() : others.start(log));
    this.#timer = setInterval(() => void this.tick(), TICK_MS).unref();
    return check;
  }

  async #load(): Promise<void> {
    await this.#open.load(this.#options.clock.now());
    for (const open of this.#open.values()) await this.#votes.verify(open);
  }

  /** Why nothing can be approved until an operator decides; undefined: it can. */
  get stopped(): string | undefined {
    return this.#stopped;
  }

  /** Uses of emergency access since the broker started, whatever came of them. */
  get emergencyUses(): number {
    return this.#using.emergencyUses;
  }

  /** In a cluster: the first entry of this broker's log that a use may yet cite; may be infinite. */
  neededFrom(): number | undefined {
    return this.#options.others?.neededFrom();
  }

  async close(): Promise<void> {
    clearInterval(this.#timer);
    this.#options.others?.close();
    await this.#ticking;
    try {
      await this.#snapshot(READ_AFTER_CLOSE);
      await this.#putProgress();
    } catch (error) {
      this.#options.log('warn', 'how much of the log approvals have seen is not written', {
        error: String(error),
      });
    }
    this.#timer = undefined;
    await this.#using.returnDrawn();
  }

  take(petition: Petition): Promise<ApprovalUse> {
    return this.#using.take(petition);
  }

  takenBefore(
    petition: Petition,
    taken: { readonly id: string; readonly use: number; readonly record: EntryValue },
  ): Promise<ApprovalBefore> {
    return this.#using.takenBefore(petition, taken);
  }

  ask(petition: Petition): Promise<{ readonly id: string; readonly isApproved: boolean }> {
    return this.#asking.ask(petition);
  }

  async isApproved(petition: Petition): Promise<boolean> {
    return this.#stopped === undefined && (await this.#asking.isApproved(petition));
  }

  approved(id: string, signal: AbortSignal): Promise<void> {
    return this.#asking.approved(id, signal);
  }

  /** @see Voting.approve */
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

  withdraw(id: string, by: Actor): Promise<ApprovalView> {
    return this.#voting.withdraw(id, by);
  }

  /** The approver that this SPIFFE ID is; undefined: none. A frozen one is none. */
  approverOf(spiffeId: string): string | undefined {
    return this.#votes.approverOf(spiffeId);
  }

  /** What this approver may vote on; with `all`, also what was closed, of the newest 20,000. Newest first. */
  list(
    approver: string,
    { all = false, limit = 100 }: { readonly all?: boolean; readonly limit?: number } = {},
  ): Promise<readonly ApprovalView[]> {
    return this.#lists.list(approver, all, limit);
  }

  /** How many are open, and when the oldest that lacks votes was asked for, in milliseconds of the Unix epoch. */
  backlog(): { readonly pending: number; readonly approved: number; readonly since: number | undefined } {
    let pending = 0;
    let since: number | undefined;
    for (const { isApproved, row } of this.#open.values()) {
      if (isApproved) continue;
      pending += 1;
      since = Math.min(since ?? row.openedAt, row.openedAt);
    }
    return { pending, approved: this.#open.size - pending, since };
  }

  /** The open approvals that people have agreed to: their requesters need ask nobody. */
  granted(): { readonly id: string; readonly act: Act }[] {
    return [...this.#open.values()]
      .filter(({ isApproved }) => isApproved)
      .map(({ row, act }) => ({ id: row.id, act }));
  }

  /** For an approver who may vote on it, or for who asked. */
  get(
    id: string,
    who: { readonly approver?: string | undefined; readonly spiffeId?: string | undefined },
  ): Promise<ApprovalView | undefined> {
    return this.#lists.get(id, who);
  }

  attachment(id: string, approver: string): Promise<Uint8Array | undefined> {
    return this.#lists.attachment(id, approver);
  }

  /** What has changed for this approver since the cursor; waits for something until the signal fires. */
  changes(
    approver: string,
    cursor: number,
    signal: AbortSignal,
  ): Promise<{ readonly views: readonly ApprovalView[]; readonly cursor: number }> {
    return this.#lists.changes(approver, cursor, signal, this.#notices);
  }

  /** Where `changes` would begin to be told only what comes. */
  cursor(): Promise<number> {
    return this.#lists.cursor();
  }

  /** Once a second: what has expired, what is to be reminded of, what nobody has been told yet. One run at a time. */
  tick(): Promise<void> {
    this.#ticking ??= this.#run().finally(() => {
      this.#ticking = undefined;
    });
    return this.#ticking;
  }

  async #run(): Promise<void> {
    const { others } = this.#options;
    try {
      if (others !== undefined) {
        await this.#endings.followPolicy();
        if (others.isAway) return;
        await others.run();
      }
      await this.#endings.run();
      if (this.#stopped === undefined && others === undefined) await this.#lostVotes.run();
      await this.#putProgress();
      if (this.#options.audit.size - this.#snapshotAt >= READ_AFTER_CRASH)
        await this.#snapshot(READ_AFTER_CRASH);
    } catch (error) {
      this.#options.log('warn', 'the state of approvals cannot be written', { error: String(error) });
    }
    void this.#notices.deliver();
  }

  /** Writes one if an approval has been open for `entries` entries. Never of rows that the log speaks against. */
  async #snapshot(entries: number): Promise<void> {
    const { audit, others } = this.#options;
    if (others !== undefined) return;
    if (this.#stopped !== undefined || this.#timer === undefined || audit.failure !== undefined) return;
    const all = () => [...this.#open.values(), ...this.#open.spent()];
    if (!all().some(({ row }) => audit.size - row.openedLeaf! >= entries)) return;
    // A vote whose entry became durable in this turn is among the votes in the next.
    await nextTurn();
    const { size } = audit;
    await Promise.all(
      snapshotDrafts(all(), this.#lostVotes.told, size).map((draft) => appended(audit, draft)),
    );
    this.#snapshotAt = size;
  }

  /** All durable entries have their rows: those come first. */
  async #putProgress(): Promise<void> {
    await this.#endings.repeat();
    const { size } = this.#options.audit;
    if (this.#options.others?.agreesWithLog === false) return;
    if (this.#stopped !== undefined || this.#timer === undefined || size <= this.#progress) return;
    await this.#options.store.putProgress(size);
    this.#progress = size;
  }

  /**
   * An operator has looked into why state and log disagree: everything that is open is void, and is asked for again.
   *
   * @throws Failure
   */
  async acceptState(
    by: Actor,
    why: string,
  ): Promise<{ readonly voided: number; readonly leafIndex: number }> {
    requireReason(why);
    if (this.#stopped === undefined)
      throw new Failure('REQUEST_INVALID', 'state and log agree: there is nothing to accept');
    const { store, audit, clock } = this.#options;
    const open = await answered(store.inStates(OPEN_STATES));
    const leafIndex = await appended(audit, acceptDraft(by, why, this.#stopped, open.length));
    const ending = { state: 'expired', reason: PUT_BACK, by: by.spiffeId, at: clock.now() };
    await answered(store.close(open.map(({ id }) => ({ id, from: OPEN_STATES, ending, notice: undefined }))));
    // Not before: while it is not said that they agree, approvals stay stopped, and it can be accepted again.
    await answered(store.putProgress(leafIndex + 1));
    await answered(this.#load());
    this.#progress = leafIndex + 1;
    this.#stopped = undefined;
    this.#notices.changed();
    return { voided: open.length, leafIndex };
  }

  #requireState(): void {
    if (this.#timer === undefined) throw new Failure('BUSY', 'approvals are not yet served');
    if (this.#stopped !== undefined)
      throw new Failure('BUSY', 'approvals are stopped until an operator has looked at their state');
    this.#options.others?.requireReach();
  }
}
