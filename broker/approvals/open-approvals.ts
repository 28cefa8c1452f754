/**
 * The approvals that are open, in memory: what its row says, its votes, and the uses that were taken of it in advance.
 * Rows have no authority and memory has no durability: rows are written first, and this changes after.
 *
 * An approval whose last use is out is not open, and is not over either: that use may come back. Until it is settled it
 * is among `spent`, where it can still be rejected.
 *
 * `OpenApprovals` owns which of them there are, the way from a request to its approval, and the place that each has in
 * the quota. What is in one of them is changed by who asks, uses, votes and closes, each in one turn of the event loop.
 */

import type { ApproverKey, Quorum } from '../../policy/quorum.ts';
import type {
  ApprovalNoticeRow,
  ApprovalRow,
  ApprovalStore,
  ApprovalVoteRow,
  NewApproval,
} from '../state/tables/approval-rows.ts';
import { numbersIn, type UseCount } from '../state/tables/approval-uses.ts';
import { type AskingQuota, howEnded } from './asking-quota.ts';
import { PUT_BACK } from './refusals.ts';
import { type Act, parseAct, type VoteSignature } from './request/act.ts';
import type { CastVote } from './signatures/tally.ts';

export interface OpenApproval {
  readonly row: NewApproval & Pick<ApprovalRow, 'openedLeaf'>;
  readonly act: Act;
  readonly quorum: Quorum;
  /** Whether it was said to be approved. Whether it is, the votes say, each time. */
  isApproved: boolean;
  votes: readonly CastVote[];
  isReminded: boolean;
  /** Uses that are taken durably and that nobody has; a crash loses them. `isDrawnOut`: there are no others. */
  readonly drawn: number[];
  isDrawnOut: boolean;
  /** What its row said of its uses when that was heard last. */
  count: UseCount;
  /** Numbers that may be free again: no others below the highest one are. */
  readonly returned: Set<number>;
  /** Uses that may still run: somebody has them, or the request that took them may be made again. */
  readonly out: Set<number>;
  /** Nothing opens it again. What is here still has a row that does not say so yet. */
  ending: Ending | undefined;
  /** Calls of people who end it that have no answer yet: perhaps it is closed. */
  readonly closings: Set<string>;
  /** Asked for at another broker, under a policy that has not been in force here since. That voids nothing: this one may be behind. */
  isOfOtherPolicy: boolean;
}

/** The other brokers of a cluster, as those who ask, vote, end and show approvals know them. */
export interface Others {
  readonly isSteward: boolean;
  /** The open approvals are as this broker's copy of the rows says. */
  refresh(): Promise<void>;
  /** The same, once the copy has all that the others have done so far. @throws Failure STATE_UNAVAILABLE */
  catchUp(): Promise<void>;
  /** By how much this clock is behind that of the broker which made the act, milliseconds. */
  lagMs(act: Pick<Act, 'origin' | 'notBefore'>): number;
  /** Opens it, unless the same request has an approval by now; the id of the one that it has. @throws Failure */
  publish(
    row: NewApproval,
    attachment: Uint8Array | undefined,
    leaf: number,
    notice: ApprovalNoticeRow | undefined,
  ): Promise<string>;
  /** A vote is in its rows: says that it is approved where that is so, with those of the others. @throws Failure */
  counted(open: OpenApproval): Promise<void>;
  /** One that is used up and not over: its last use may be out at some broker. */
  lastUsed(id: string): OpenApproval | undefined;
}

/** What the row of an approval that has ended says, or will say. */
export interface Ending {
  readonly state: 'rejected' | 'withdrawn' | 'expired';
  readonly reason: string;
}

/** States of a row that is open. */
export const OPEN_STATES = ['open', 'approved'] as const;
/** Of one that is open, or whose last use is out. */
export const UNSETTLED_STATES = [...OPEN_STATES, 'used'] as const;
const HOUR_MS = 3_600_000;

export class OpenApprovals {
  readonly #store: ApprovalStore;
  readonly #quota: AskingQuota;
  readonly #byId = new Map<string, OpenApproval>();
  readonly #byRequest = new Map<string, string>();
  readonly #spent = new Map<string, OpenApproval>();

  constructor(store: ApprovalStore, quota: AskingQuota) {
    this.#store = store;
    this.#quota = quota;
  }

  get size(): number {
    return this.#byId.size;
  }

  /** Whoever goes through them may forget one meanwhile. */
  values(): MapIterator<OpenApproval> {
    return this.#byId.values();
  }

  get(id: string): OpenApproval | undefined {
    return this.#byId.get(id);
  }

  /** Open, and nobody is closing it: something can be done under it. */
  stands(open: OpenApproval): boolean {
    const { row, ending, closings } = open;
    return this.#byId.get(row.id) === open && ending === undefined && closings.size === 0;
  }

  /** Those whose last use is out. */
  spent(): MapIterator<OpenApproval> {
    return this.#spent.values();
  }

  /** Open, or with its last use out: what people can still reject. */
  unsettled(id: string): OpenApproval | undefined {
    return this.#byId.get(id) ?? this.#spent.get(id);
  }

  /** The one that this request, asked again, finds. */
  ofRequest(requestKey: string): OpenApproval | undefined {
    return this.#byId.get(this.#byRequest.get(requestKey) ?? '');
  }

  /**
   * Forgets everything, and begins with what the rows say: those that state and log agree on. Before approvals are served:
   * nobody may ask meanwhile.
   */
  async load(now: number): Promise<void> {
    // Whoever still has a use of one of them gives it back to nobody.
    for (const open of [...this.#byId.values(), ...this.#spent.values()])
      open.ending ??= { state: 'expired', reason: PUT_BACK };
    this.#byId.clear();
    this.#byRequest.clear();
    this.#spent.clear();
    this.#quota.clear();
    const store = this.#store;
    const rows = (await store.inStates(OPEN_STATES)).filter(({ openedLeaf }) => openedLeaf !== null);
    // Drawn to the last and killed before that was used: nothing is left of it, and a new one can be asked for.
    const isEmpty = ({ used, act }: ApprovalRow): boolean => used >= parseAct(act).uses;
    const ending = { state: 'used', reason: '', by: '', at: now };
    await store.close(
      rows.filter(isEmpty).map(({ id }) => ({ id, from: OPEN_STATES, ending, notice: undefined })),
    );
    const left = rows.filter((row) => !isEmpty(row));
    const votes = Map.groupBy(await store.votes(left.map(({ id }) => id)), ({ approval }) => approval);
    for (const row of left) this.add(approvalOf(row, votes.get(row.id) ?? []));
    const since = now - HOUR_MS;
    const ended = [
      ...(await store.closedSince('rejected', since)),
      ...(await store.closedSince('withdrawn', since)),
    ];
    for (const { act, closedAt, state, reason } of ended.sort((a, b) => a.closedAt - b.closedAt))
      this.#quota.countEnding(parseAct(act), closedAt, howEnded(state, reason));
    for (const { act, openedAt } of await store.openedSince(since))
      this.#quota.countAsking(parseAct(act), openedAt);
  }

  /** Once the entry that opened it is durable. */
  add(open: OpenApproval): void {
    this.#enter(open);
    this.#byRequest.set(open.row.requestKey, open.row.id);
  }

  /** A use of it came back. Asked for again meanwhile, the newer one stands; this one is found by its id. */
  addAgain(open: OpenApproval): void {
    const { id, requestKey } = open.row;
    this.#enter(open);
    if (!this.#byRequest.has(requestKey)) this.#byRequest.set(requestKey, id);
  }

  #enter(open: OpenApproval): void {
    this.#spent.delete(open.row.id);
    if (!this.#byId.has(open.row.id)) this.#quota.enter(open.act);
    this.#byId.set(open.row.id, open);
  }

  /** Nothing is left of it but, perhaps, uses that are out. */
  exhaust(open: OpenApproval): void {
    this.forget(open);
    if (open.out.size > 0) this.#spent.set(open.row.id, open);
  }

  /** Every use of it is settled. */
  settled({ row }: OpenApproval): void {
    this.#spent.delete(row.id);
  }

  forget(open: OpenApproval): void {
    const { id, requestKey } = open.row;
    this.#spent.delete(id);
    if (this.#byId.delete(id)) this.#quota.leave(open.act);
    if (this.#byRequest.get(requestKey) === id) this.#byRequest.delete(requestKey);
  }
}

/** What its rows say, whether it is open or not. Votes whose entries are not durable are none. */
export function approvalOf(
  row: Omit<ApprovalRow, 'change' | 'closedAt' | 'closedBy'>,
  votes: readonly ApprovalVoteRow[],
): OpenApproval {
  const { state, reason, used, taken, returned } = row;
  return {
    row,
    act: parseAct(row.act),
    quorum: JSON.parse(row.quorum) as Quorum,
    isApproved: state === 'approved',
    votes: votes.flatMap(({ approver, key, signature, leaf, origin }) =>
      leaf === null
        ? []
        : [
            {
              approver,
              key: JSON.parse(key) as ApproverKey,
              signature: JSON.parse(signature) as VoteSignature,
              leafIndex: leaf,
              ...(origin ? { origin } : {}),
            },
          ],
    ),
    isReminded: false,
    drawn: [],
    isDrawnOut: false,
    count: { used, taken, returned },
    returned: new Set(numbersIn(returned)),
    out: new Set(),
    ending: state === 'rejected' || state === 'withdrawn' ? { state, reason } : undefined,
    closings: new Set(),
    isOfOtherPolicy: false,
  };
}
