/**
 * Checks the approval state against the audit log at startup. Rows are written before their entries, so an entry
 * without a row means that state was lost or restored from an older copy. A row without an entry is either an
 * unfinished write or tampering.
 */

import { canonicalize } from '../audit/entry/canonical.ts';
import type { EntryDraft } from '../audit/entry/entry.ts';
import type { ApprovalClosing, ApprovalRow, ApprovalStore } from '../state/tables/approval-rows.ts';
import { isReturned, numbersIn } from '../state/tables/approval-uses.ts';
import { type ApprovalDetail, OPERATIONS } from './audit/approval-entries.ts';
import { citedApproval } from './audit/used-approval.ts';
import { OPEN_STATES } from './open-approvals.ts';
import { parseApprovalRequest } from './request/approval-request.ts';
import { factsDigest } from './request/opening-facts.ts';
import { type ApprovalSnapshot, readSnapshot, type SnapshotLog } from './snapshots.ts';

export interface ApprovalLog extends SnapshotLog {
  /** The number of durable entries. */
  readonly size: number;
  read(fromLeaf: number): AsyncIterable<{ readonly leafIndex: number; readonly entry: EntryDraft }>;
}

export interface StateCheck {
  /** If set, the state contradicts the audit log, and approvals must stop until an operator accepts it. */
  readonly problem: string | undefined;
  /** The number of open approvals that were voided because the audit log does not support their rows. */
  readonly unfounded: number;
}

/** @param lostVotes receives the leaf indexes of the votes that the audit log records as lost */
export async function checkState(
  store: ApprovalStore,
  log: ApprovalLog,
  now: number,
  lostVotes = new Set<number>(),
): Promise<StateCheck> {
  const progress = await store.progress();
  const size = log.size;
  if (progress > size) return { problem: 'the approval state is ahead of the audit log', unfounded: 0 };
  const open = await store.inStates(OPEN_STATES);
  const snapshot = await readSnapshot(log, open, await store.votes(open.map(({ id }) => id)));
  for (const { lost } of snapshot.approvals.values()) for (const leaf of lost) lostVotes.add(leaf);
  const since = ({ id, openedLeaf }: ApprovalRow): number =>
    snapshot.approvals.has(id) ? snapshot.size : (openedLeaf ?? progress);
  const fromLeaf = Math.max(
    0,
    open.reduce((least, row) => Math.min(least, since(row)), progress),
  );
  const findings = new LogComparison(store, progress);
  for await (const { leafIndex, entry } of log.read(fromLeaf)) {
    if (leafIndex < fromLeaf || leafIndex >= size) continue;
    if (entry.kind === 'approval' && entry.operation === OPERATIONS.loseVote)
      lostVotes.add(Number(entry.detail?.['vote']));
    await findings.checkEntry(leafIndex, entry);
    if (findings.problem !== undefined) return { problem: findings.problem, unfounded: 0 };
  }
  const unfinished: string[] = [];
  const closings: ApprovalClosing[] = [];
  for (const found of open) {
    const { id } = found;
    const before = snapshot.approvals.get(id);
    // Only entries before the snapshot could show that such a use was really released, so count it as spent.
    const numbers = spentButFree(found, before);
    if (numbers.length > 0) {
      const { uses } = parseApprovalRequest(found.act);
      await store.takeUses([
        { approval: id, numbers, uses, isLast: false, at: now, writes: [], notice: undefined },
      ]);
    }
    const row = await store.find(id);
    const reason = row && (await findings.rejectionReason(row, before, since(row)));
    if (reason === 'never finished') unfinished.push(id);
    else if (reason !== undefined)
      closings.push({
        id,
        from: OPEN_STATES,
        ending: { state: 'expired', reason, by: 'lastmile', at: now },
        notice: undefined,
      });
  }
  await store.remove(unfinished);
  await store.close(closings);
  // Save the progress last. After a crash, the next startup rereads the same entries and finishes the work.
  await store.putProgress(size);
  return { problem: undefined, unfounded: closings.length };
}

/** Returns the use numbers that the row lists as free but that were spent or in flight at the snapshot. */
function spentButFree({ returned }: ApprovalRow, before: ApprovalSnapshot | undefined): readonly number[] {
  return numbersIn(returned).filter((number) => wasSpent(number, before));
}

function wasSpent(number: number, before: ApprovalSnapshot | undefined): boolean {
  return before !== undefined && number <= before.taken && !before.free.includes(number);
}

class LogComparison {
  problem: string | undefined;
  readonly #store: ApprovalStore;
  readonly #progress: number;
  /** By approval id, the leaf indexes of the opening entry and of the vote entries. */
  readonly #opened = new Map<string, number>();
  readonly #votes = new Map<string, Set<number>>();
  /** By approval id, the number of entries that cite it, and the numbers of the uses that ran or may have run. */
  readonly #uses = new Map<string, { entries: number; readonly ran: Set<number> }>();

  constructor(store: ApprovalStore, progress: number) {
    this.#store = store;
    this.#progress = progress;
  }

  async checkEntry(leafIndex: number, entry: EntryDraft): Promise<void> {
    const cited = citedApproval(entry);
    if (cited !== undefined)
      await this.#checkUse(leafIndex, cited.id, cited.use ?? 0, entry.performed !== 'no');
    if (entry.kind !== 'approval' || entry.decision !== 'allow' || entry.detail === undefined) return;
    const detail = entry.detail as unknown as ApprovalDetail;
    const row = await this.#store.find(detail.approval);
    const isNew = leafIndex >= this.#progress;
    switch (entry.operation) {
      case OPERATIONS.open:
        if (row === undefined) {
          if (isNew) this.#reportMissing(leafIndex, 'an approval request');
          return;
        }
        if (canonicalize(detail.act) !== row.act || factsDigest(detail.facts) !== factsDigest(row.facts)) {
          this.#reportMissing(leafIndex, 'a different approval request under the same id');
          return;
        }
        this.#opened.set(row.id, leafIndex);
        if (row.openedLeaf === null) await this.#store.open(row.id, leafIndex);
        return;
      case OPERATIONS.approve: {
        const cast = await this.#store.votes([detail.approval]);
        const vote = cast.find(({ number }) => number === detail.number);
        if (vote === undefined || vote.signature !== canonicalize(detail.signature)) {
          if (isNew) this.#reportMissing(leafIndex, 'a vote');
          return;
        }
        if (vote.leaf === null) await this.#store.countVote({ ...vote, leaf: leafIndex }, false);
        const leaves = this.#votes.get(vote.approval) ?? new Set();
        this.#votes.set(vote.approval, leaves.add(leafIndex));
        return;
      }
      case OPERATIONS.reject:
      case OPERATIONS.withdraw:
        if (row === undefined ? isNew : OPEN_STATES.includes(row.state as 'open'))
          this.#reportMissing(leafIndex, 'a rejection or withdrawal');
        return;
      default:
        return;
    }
  }

  /** Returns why an open row contradicts the audit log. `before` summarises the entries before leaf `since`. */
  async rejectionReason(
    row: ApprovalRow,
    before: ApprovalSnapshot | undefined,
    since: number,
  ): Promise<string | undefined> {
    if (row.openedLeaf === null) return 'never finished';
    if (before === undefined && this.#opened.get(row.id) !== row.openedLeaf)
      return 'the log does not know it';
    // A use that ran is never released, so a lower count in the row means tampering.
    const ran = [...(this.#uses.get(row.id)?.ran ?? [])].filter((number) => !wasSpent(number, before));
    const { gone = 0, taken = 0 } = before ?? {};
    if (row.used < gone + ran.length || row.taken < taken || spentButFree(row, before).length > 0)
      return 'the log has more uses than the state';
    const leaves = this.#votes.get(row.id);
    const isKnown = (await this.#store.votes([row.id])).every(({ leaf, origin }) => {
      if (leaf === null) return true;
      if (origin) return false;
      if (before !== undefined && leaf < since) return true;
      return leaves?.has(leaf) === true;
    });
    return isKnown ? undefined : 'the log does not know one of its approvals';
  }

  async #checkUse(leafIndex: number, id: string, use: number, mayHaveRun: boolean): Promise<void> {
    const uses = this.#uses.get(id) ?? { entries: 0, ran: new Set() };
    this.#uses.set(id, uses);
    uses.entries++;
    // An entry without a use number counts as a separate use. Negative keys cannot collide with real numbers.
    if (mayHaveRun) uses.ran.add(use > 0 ? use : -uses.entries);
    const row = await this.#store.find(id);
    if (row === undefined) {
      if (leafIndex >= this.#progress) this.#reportMissing(leafIndex, 'a use of an unknown approval');
    } else if (row.taken < (use > 0 ? use : uses.entries) || (mayHaveRun && isReturned(row, use)))
      this.#reportMissing(leafIndex, 'a use of an approval');
  }

  #reportMissing(leafIndex: number, what: string): void {
    this.problem ??= `the audit log has ${what} (entry ${leafIndex}) that is missing from the state: the state was lost or restored from an older copy`;
  }
}
