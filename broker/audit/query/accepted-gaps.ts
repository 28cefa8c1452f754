/** Reads the gaps that administrators have accepted from audit entries, and decides what they cover. */

import { z } from 'zod';
import { logOrigin } from '../../common/config/values.ts';
import type { EntryDraft } from '../entry/entry.ts';
import type { Entry } from '../entry/entry-format.ts';
import { type AcceptedGap, allEntries, type LogInterval, type LogQueries } from './queries.ts';

export const ACCEPT_GAP_ENTRY = { kind: 'method', operation: 'Admin.AcceptGap' } as const;
/** Repeats an acceptance from the log that a restore replaced, or from a broker of the cluster. */
const COPIED_GAP_ENTRY = { kind: 'log', operation: 'log.gap' } as const;
/** The start of a gap that includes all earlier time. */
export const EARLIEST = '1970-01-01T00:00:00.000Z';

const TIME = z.iso.datetime({ precision: 3, error: 'must be a time such as 2026-01-31T12:00:00.000Z' });

export const ACCEPTED_GAP: z.ZodType<AcceptedGap> = z
  .object({
    origin: logOrigin(),
    since: TIME,
    until: TIME,
    by: z.string(),
    at: TIME,
    leaf: z.int().min(0),
    reason: z.string(),
  })
  .refine(({ since, until }) => since <= until, { path: ['since'], error: 'must not be after `until`' })
  .refine(({ until, at }) => until <= at, { path: ['until'], error: 'must not be in the future' });

/** Returns undefined for any other entry, including a request that failed or changed nothing. */
export function acceptedGapIn({
  kind,
  operation,
  performed,
  subject,
  detail,
}: Entry): AcceptedGap | undefined {
  const gap = { ...detail, reason: detail?.['why'] };
  if (kind === COPIED_GAP_ENTRY.kind && operation === COPIED_GAP_ENTRY.operation) {
    return ACCEPTED_GAP.safeParse(gap).data;
  }
  if (kind !== ACCEPT_GAP_ENTRY.kind || operation !== ACCEPT_GAP_ENTRY.operation) return undefined;
  if (performed !== 'yes' || detail?.['isChanged'] !== true) return undefined;
  return ACCEPTED_GAP.safeParse({ ...gap, by: subject, leaf: detail['begun'] }).data;
}

export function copiedGapEntry({ origin, since, until, by, at, leaf, reason }: AcceptedGap): EntryDraft {
  const detail = { origin, since, until, by, at, leaf, why: reason };
  return { ...COPIED_GAP_ENTRY, subject: 'lastmile', decision: 'allow', detail };
}

export async function acceptedGapsIn(log: LogQueries): Promise<AcceptedGap[]> {
  const gaps: AcceptedGap[] = [];
  for await (const { entry } of allEntries(log, { anyOf: [ACCEPT_GAP_ENTRY, COPIED_GAP_ENTRY] })) {
    const gap = acceptedGapIn(entry);
    if (gap !== undefined) gaps.push(gap);
  }
  return widestGaps(gaps);
}

/** Drops each gap that another contains, and sorts the rest by the time of acceptance. */
export function widestGaps(gaps: readonly AcceptedGap[]): AcceptedGap[] {
  let kept: AcceptedGap[] = [];
  for (const gap of gaps.toSorted((one, other) => one.at.localeCompare(other.at))) {
    if (kept.some((one) => contains(one, gap))) continue;
    kept = [...kept.filter((one) => !contains(gap, one)), gap];
  }
  return kept;
}

export function contains(outer: LogInterval, inner: LogInterval): boolean {
  return outer.origin === inner.origin && outer.since <= inner.since && inner.until <= outer.until;
}

/** Returns the acceptance that covers the end of `needed`, if the accepted gaps together cover all of it. */
export function coveringGap(needed: LogInterval, gaps: readonly AcceptedGap[]): AcceptedGap | undefined {
  const own = gaps.filter(({ origin }) => origin === needed.origin);
  let next = Date.parse(needed.since);
  for (const gap of own.sort((one, other) => one.since.localeCompare(other.since))) {
    if (Date.parse(gap.since) > next) return undefined;
    if (Date.parse(gap.until) < next) continue;
    if (gap.until >= needed.until) return gap;
    next = Date.parse(gap.until) + 1;
  }
  return undefined;
}
