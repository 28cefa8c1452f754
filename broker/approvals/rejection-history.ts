/**
 * Finds the rejected requests that a request repeats. It indexes the rejected rows in memory, so a look-up reads only
 * the matching ones, and a restart or another member of a cluster gives the same answer.
 */

import { hash } from 'node:crypto';
import type { Quorum } from '../../policy/quorum.ts';
import type { ScheduleClock } from '../common/schedule-clock.ts';
import type { ApprovalRow, ApprovalStore } from '../state/tables/approval-rows.ts';
import { AT_ONCE, type ChangeRequest, POLICY_ACTIVATE } from './governed-change.ts';
import { REJECTED_DURING_LAST_USE } from './refusals.ts';
import { type ApprovalRequest, parseApprovalRequest } from './request/approval-request.ts';
import type { EarlierRejections } from './views/approval-view.ts';

type ClosedRow = Pick<
  ApprovalRow,
  'id' | 'act' | 'facts' | 'quorum' | 'state' | 'reason' | 'closedBy' | 'closedAt'
>;

export interface Rejection {
  readonly id: string;
  readonly act: ApprovalRequest;
  /** The groups whose members may see the rejected request. */
  readonly groups: readonly string[];
  readonly by: string;
  /** Unix milliseconds. */
  readonly at: number;
  readonly reason: string;
}

interface RejectionHistoryOptions {
  readonly store: Pick<ApprovalStore, 'rejected'>;
  readonly clock: Pick<ScheduleClock, 'now'>;
  /** How long a closed approval remains visible. */
  readonly retentionMs: number;
}

/** How long before a request was opened the rejection of other content is still worth a mention. */
const SIMILAR_FOR_MS = 86_400_000;
const MAX_LISTED = 3;

export class RejectionHistory {
  readonly #options: RejectionHistoryOptions;
  /** Maps each key from `sameKeysOf` and `similarKeyOf` to its rejections, by id. */
  readonly #index = new Map<string, Map<string, Rejection>>();

  constructor(options: RejectionHistoryOptions) {
    this.#options = options;
  }

  async load(): Promise<void> {
    for (const row of await this.#options.store.rejected(REJECTED_DURING_LAST_USE)) this.add(row);
  }

  /** Idempotent. Ignores a row that no rejection closed. */
  add(row: ClosedRow): void {
    const reason = rejectionReasonOf(row);
    if (reason === undefined) return;
    const act = parseApprovalRequest(row.act);
    const { groups } = JSON.parse(row.quorum) as Quorum;
    const rejection = { id: row.id, act, groups, by: row.closedBy, at: row.closedAt, reason };
    for (const key of [...sameKeysOf(act, row.facts), similarKeyOf(act)]) {
      this.#index.getOrInsertComputed(key, () => new Map()).set(row.id, rejection);
    }
  }

  /** Drops the rejections whose rows are due to be pruned. */
  sweep(closedBefore: number): void {
    for (const [key, rejections] of this.#index) {
      for (const { id, at } of rejections.values()) if (at < closedBefore) rejections.delete(id);
      if (rejections.size === 0) this.#index.delete(key);
    }
  }

  /**
   * Returns the rejections that concern a request, up to its closing. They include those that came after it was
   * opened, because a requester can open several copies at once.
   */
  of(
    { id, facts, openedAt, closedAt }: Pick<ApprovalRow, 'id' | 'facts' | 'openedAt' | 'closedAt'>,
    act: ApprovalRequest,
    maySee: (rejection: Rejection) => boolean,
  ): EarlierRejections {
    const { clock, retentionMs } = this.#options;
    const until = closedAt > 0 ? closedAt : Number.POSITIVE_INFINITY;
    const find = (keys: readonly string[], since: number): Rejection[] =>
      [...new Set(keys.flatMap((key) => [...(this.#index.get(key)?.values() ?? [])]))]
        .filter((one) => one.at >= since && one.at <= until)
        .filter((one) => one.id !== id && maySee(one))
        .sort((a, b) => b.at - a.at);
    const same = new Set(find(sameKeysOf(act, facts), clock.now() - retentionMs));
    const all = [...same.union(new Set(find([similarKeyOf(act)], openedAt - SIMILAR_FOR_MS)))];
    const earlierRejections = all.slice(0, MAX_LISTED).map((one) => ({
      id: one.id,
      requester: one.act.requester,
      by: one.by,
      at: new Date(one.at).toISOString(),
      reason: one.reason,
      isSame: same.has(one),
    }));
    return { earlierRejections, moreRejections: all.length - earlierRejections.length };
  }
}

/** In a cluster, a rejection that cancels the last use leaves the row expired, with the reason after a prefix. */
function rejectionReasonOf({ state, reason }: ClosedRow): string | undefined {
  if (state === 'rejected') return reason;
  if (state !== 'expired') return undefined;
  if (!reason.startsWith(REJECTED_DURING_LAST_USE)) return undefined;
  return reason.slice(REJECTED_DURING_LAST_USE.length);
}

/**
 * Two requests ask for the same thing if they share one of these keys. No key has anything that a requester can vary
 * and still get what it wanted, such as the context, the algorithm, the run or the name under which it asks.
 */
function sameKeysOf(act: ApprovalRequest, facts: ApprovalRow['facts']): string[] {
  const { operation, key, content, requester } = act;
  const keyOf = (...what: readonly unknown[]): string => JSON.stringify(['same', operation, key, ...what]);
  if (content.kind === 'any') return [keyOf(requester)];
  const digests = [content.sha256, ...(facts?.substance ?? substanceOf(act))];
  // The SHA-256 of a message, sent bare, gets the same signature as the message.
  if (facts?.digest !== undefined) digests.push(Buffer.from(facts.digest, 'hex').toString('base64url'));
  return digests.map((digest) => keyOf(digest));
}

/** Returns digests of what a policy change or a list of files asks for, which outlast a rewording. */
export function substanceOf({ operation, content, attachment = new Uint8Array() }: ChangeRequest): string[] {
  if (content.kind !== 'manifest' && operation !== POLICY_ACTIVATE) return [];
  const text = content.kind === 'shown' ? content.text : Buffer.from(attachment).toString();
  if (text === '') return [];
  const lines = text.split('\n');
  const digestOf = (parts: readonly string[]): string => hash('sha256', parts.join('\n'), 'base64url');
  if (content.kind === 'manifest') return [digestOf(lines.map((line) => line.replace(/ .*/, '')).sort())];
  // The proposed policy outlasts a new reason or active policy, and the differences outlast a new comment in the file.
  const [, proposed = '', ...rest] = lines;
  const differences = rest.filter((line) => line !== AT_ONCE && !line.startsWith('reason: '));
  return [digestOf([proposed]), digestOf(differences)];
}

function similarKeyOf({ operation, key, requester, onBehalfOf }: ApprovalRequest): string {
  return JSON.stringify(['similar', operation, key, requester, onBehalfOf?.subject]);
}
