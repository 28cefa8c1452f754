/**
 * The history that clients and logs observed in a cluster, and pure checks of its invariants.
 *
 * - No limit of any size, budget, guard or approval releases more distinct contents than it allows. A content is
 *   the signed part of a JWT or certificate, a generated value, or else the caller's input.
 * - Retries: Each further content of a request has an entry with `charges` and no `repeats`. While its record is
 *   kept, a request gets one content and spends once.
 * - Spends that gave nothing: No budget, approval or unique value is spent, unless a try can have used the key or
 *   left a write unacknowledged.
 * - Audit entries: The entry that a response cites is that of a result, and has the result's digests and serial
 *   number.
 *
 * The checks do not look for wasted capacity in rate limit windows.
 */

import type { Operation } from '../../../policy/operations.ts';

/** The rules that the load runs under. */
export const RULES = {
  /** Uses per budget. */
  budget: 12,
  /** Uses per approval. */
  uses: 3,
  leased: { max: 70, perMs: 8000 },
  small: { max: 6, perMs: 2000 },
} as const;

/** The windows of the clients that reuse IDs. They are longer, because each operation gets few requests. */
export const REUSE_WINDOWS = {
  leased: { max: 65, perMs: 3_600_000 },
  small: { max: 2, perMs: 10_000 },
} as const;

export const KINDS = ['plain', 'budget', 'monotonic', 'unique', 'approved', 'leased', 'small'] as const;
/** `unapproved` has a budget, and a quorum that nobody votes for. */
export type Kind = (typeof KINDS)[number] | 'unapproved';

/** One attempt at a request at one broker. Times are milliseconds on the checker's clock. */
export interface Try {
  readonly kind: Kind;
  /** Set for the clients of reuse.ts, which have a rule for each operation, and whose request records expire early. */
  readonly operation?: Operation | undefined;
  /** Its `request_id`. */
  readonly request: string;
  /** True if the ID has also been sent with other fields. */
  readonly isAltered?: boolean | undefined;
  /** Which budget or approval, or the guarded value. */
  readonly value: number;
  readonly origin: string;
  readonly asked: number;
  readonly answered: number;
  /** What the broker built, or else what the caller supplied. Undefined if nothing was released. */
  readonly content?: string | undefined;
  /** The entry that the response cites, and the digests and serial number that it must have. `verify` has none. */
  readonly cites?: { readonly entry: string; readonly marks: readonly string[] } | undefined;
  readonly refusal?: string | undefined;
  readonly message?: string | undefined;
  /** The refusal's claim about the key. */
  readonly performed?: string | undefined;
}

/** Lasts from the Freeze response until the first Unfreeze request. */
interface Freeze {
  readonly confirmed: readonly string[];
  readonly from: number;
  readonly until: number;
}

/** A member was removed by `at`, and its process had ended by `stoppedAt`. */
interface Removal {
  readonly origin: string;
  readonly at: number;
  readonly stoppedAt: number;
}

/** Read from the audit entry of a use that was, or may have been, performed. */
export interface ApprovalUse {
  readonly approval: string;
  readonly use: number;
  readonly request: string;
}

/** The audit entry of a permitted use. */
export interface LoggedUse {
  readonly request: string;
  /** True if it records a result, and not a failure or the return of a cached response. */
  readonly isResult: boolean;
  /** True if it has `charges` and no `repeats`, and the key may have been used. */
  readonly isCharged: boolean;
  /** Its operation, digests and serial number. */
  readonly marks: readonly string[];
}

/** A budget, or all approvals of a rule, with the uses that the cluster has counted by the end. */
export interface Spent extends Pick<Try, 'kind' | 'operation' | 'value'> {
  readonly used: number;
}

export interface History {
  readonly tries: Try[];
  /** Freezes of the `plain` key. */
  readonly freezes: Freeze[];
  /** Approvals for which a vote was sent. */
  readonly voted: Set<string>;
  readonly approvalUses: ApprovalUse[];
  readonly removals: Removal[];
  /** By `ORIGIN LEAF`. */
  readonly entries: Map<string, LoggedUse>;
  readonly spent: Spent[];
  /** From this time on, every member reaches the database, so that no write goes unacknowledged. */
  calmFrom: number;
  /** When a member was given up, which exhausts budgets and freezes the rules with guards. */
  countsLostAt: number;
}

export function emptyHistory(): History {
  return {
    tries: [],
    freezes: [],
    voted: new Set(),
    approvalUses: [],
    removals: [],
    entries: new Map(),
    spent: [],
    calmFrom: Number.POSITIVE_INFINITY,
    countsLostAt: Number.POSITIVE_INFINITY,
  };
}

/** The broker decides these before it writes, or from a write that was acknowledged. */
const VERDICTS = /^(RATE_LIMITED|POLICY_DENIED|REQUEST_INVALID|APPROVAL_REQUIRED)$/;

/**
 * The distinct contents that one rule released, however many requests or tries returned each. A content was admitted at
 * some moment between the first try that can have paid for it and its first release.
 */
export function usesOf({ tries }: Pick<History, 'tries'>, kind: Kind, operation?: Operation): Try[] {
  const own = tries.filter((one) => one.kind === kind && one.operation === operation);
  const unclear = Map.groupBy(
    own.filter(({ content, refusal = '' }) => content === undefined && !VERDICTS.test(refusal)),
    ({ request }) => request,
  );
  const released = own.filter(({ content }) => content !== undefined);
  return [...Map.groupBy(released, ({ content }) => content).values()].map((all) => {
    const first = all.reduce((a, b) => (b.answered < a.answered ? b : a));
    const payers = [...all, ...(unclear.get(first.request) ?? [])];
    return { ...first, asked: Math.min(...payers.map(({ asked }) => asked)) };
  });
}

/** Returns the uses of each rule of this kind, and the words that tell it from the others. */
function rulesOf(history: History, kind: Kind) {
  const operations = new Set(history.tries.filter((one) => one.kind === kind).map((one) => one.operation));
  return [...operations].map((operation) => ({
    operation,
    of: ofOperation(operation),
    uses: usesOf(history, kind, operation),
  }));
}

function ofOperation(operation: Operation | undefined): string {
  return operation === undefined ? '' : ` of ${operation}`;
}

/** The most uses that lie wholly within one interval of this length, wherever it starts. */
export function fullestWindow(uses: readonly Pick<Try, 'asked' | 'answered'>[], perMs: number): number {
  const sorted = uses.toSorted((a, b) => a.asked - b.asked);
  let most = 0;
  for (const [i, { asked: from }] of sorted.entries()) {
    let count = 0;
    for (let j = i; j < sorted.length && sorted[j]!.asked < from + perMs; j++)
      if (sorted[j]!.answered < from + perMs) count++;
    most = Math.max(most, count);
  }
  return most;
}

/** Describes each violated invariant. */
export function violations(history: History): string[] {
  const limits = [budgets, guards, contents, approvals, approvedContents, windows];
  const waste = [idleSpends, idleGuards];
  return [...limits, ...waste, descriptions, charges, freezes, removals].flatMap((check) => [
    ...check(history),
  ]);
}

function* budgets(history: History): Iterable<string> {
  for (const { of, uses } of rulesOf(history, 'budget'))
    for (const [budget, { length }] of Map.groupBy(uses, ({ value }) => value))
      if (length > RULES.budget)
        yield `budget ${budget}${of} allows ${RULES.budget} and released ${length} contents`;
}

function* guards(history: History): Iterable<string> {
  for (const kind of ['monotonic', 'unique'] as const)
    for (const { of, uses } of rulesOf(history, kind))
      for (const [value, { length }] of Map.groupBy(uses, (use) => use.value))
        if (length > 1) yield `the ${kind} value ${value}${of} was signed with more than one content`;
  const rising = usesOf(history, 'monotonic');
  for (const { value, asked } of rising) {
    const higher = rising.find((other) => other.value > value && other.answered < asked);
    if (higher !== undefined) yield `the number ${value} was signed after ${higher.value}`;
  }
}

/** Rules without limits, and leased limits, write no record of a request. */
function hasRecord({ kind }: Pick<Try, 'kind'>): boolean {
  return kind !== 'plain' && kind !== 'leased';
}

function keepsRecord(one: Try): boolean {
  return hasRecord(one) && one.operation === undefined;
}

/** While its record is kept, a request gets only one content. `charges` judges the other requests. */
function* contents({ tries }: History): Iterable<string> {
  const paid = tries.filter((one) => one.content !== undefined && keepsRecord(one));
  for (const [request, all] of Map.groupBy(paid, (one) => one.request))
    if (new Set(all.map(({ content }) => content)).size > 1)
      yield `request ${request} had more than one content`;
}

function* approvals(history: History): Iterable<string> {
  const { approvalUses, voted } = history;
  for (const [name, uses] of Map.groupBy(
    approvalUses,
    ({ approval, use }) => `use ${use} of approval ${approval}`,
  )) {
    if (new Set(uses.map(({ request }) => request)).size > 1) yield `${name} served more than one request`;
    if (uses[0]!.use > RULES.uses) yield `${name} is more than was agreed to`;
    if (!voted.has(uses[0]!.approval)) yield `${name} had no vote`;
  }
  const logged = Map.groupBy(approvalUses, ({ request }) => request);
  const expiring = new Set(history.tries.filter((one) => !keepsRecord(one)).map(({ request }) => request));
  for (const [request, uses] of logged)
    if (!expiring.has(request) && new Set(uses.map(({ approval, use }) => `${approval} ${use}`)).size > 1)
      yield `request ${request} took more than one use of approvals`;
  for (const { request } of rulesOf(history, 'approved').flatMap(({ uses }) => uses))
    if (!logged.has(request)) yield `request ${request} was signed, and no log cites an approval for it`;
}

/** Each released content needs a use of an approval, and shares it with no other content. */
function* approvedContents(history: History): Iterable<string> {
  const taken = Map.groupBy(history.approvalUses, ({ request }) => request);
  for (const { of, uses } of rulesOf(history, 'approved'))
    for (const [request, { length }] of Map.groupBy(uses, (use) => use.request)) {
      const { size } = new Set(taken.get(request)?.map(({ approval, use }) => `${approval} ${use}`));
      if (size > 0 && length > size)
        yield `request ${request}${of} released ${length} contents for ${size} approved uses`;
    }
}

function* windows(history: History): Iterable<string> {
  for (const kind of ['leased', 'small'] as const)
    for (const { operation, of, uses } of rulesOf(history, kind)) {
      const { max, perMs } = (operation === undefined ? RULES : REUSE_WINDOWS)[kind];
      const most = fullestWindow(uses, perMs);
      if (most > max) yield `the ${kind} limit${of} of ${max} in ${perMs} ms released ${most} contents`;
    }
}

/** True if the try can have used the key, or can have left a write or a release unacknowledged. */
function mayHaveSpent({ calmFrom }: History, { content, refusal, performed, asked }: Try): boolean {
  if (content !== undefined) return true;
  // Such a try holds nothing, even if it reports that an earlier one may have used the key.
  if (refusal === 'RATE_LIMITED' || refusal === 'REQUEST_INVALID') return false;
  return performed !== 'no' || asked < calmFrom;
}

/** Nothing stays spent unless a try can have spent it. All tries that share a record can spend once. */
function* idleSpends(history: History): Iterable<string> {
  for (const { kind, operation, value, used } of history.spent) {
    const spenders = history.tries.filter(
      (one) =>
        one.kind === kind && one.operation === operation && one.value === value && mayHaveSpent(history, one),
    );
    const { size } = new Set(spenders.map((one) => (keepsRecord(one) ? one.request : one)));
    if (used > size)
      yield `${kind} ${value}${ofOperation(operation)} counts ${used} uses, of which ${used - size} gave nothing`;
  }
}

/** A unique value is refused only if another try can have spent it. */
function* idleGuards(history: History): Iterable<string> {
  const guarded = history.tries.filter(
    ({ kind, answered }) => kind === 'unique' && answered < history.countsLostAt,
  );
  for (const [name, all] of Map.groupBy(guarded, (one) => `${one.value}${ofOperation(one.operation)}`)) {
    const others = all.filter(({ refusal }) => refusal !== 'POLICY_DENIED');
    if (others.length < all.length && !others.some((one) => mayHaveSpent(history, one)))
      yield `the unique value ${name} is spent, and gave nothing`;
  }
}

/** The entry that a response cites describes that result, so that a search by signature or serial number finds it. */
function* descriptions({ tries, entries }: History): Iterable<string> {
  for (const { request, operation, cites } of tries) {
    if (cites === undefined) continue;
    const entry = entries.get(cites.entry);
    const isDescribed = entry?.isResult === true && cites.marks.every((mark) => entry.marks.includes(mark));
    if (!isDescribed)
      yield `entry ${cites.entry} does not describe the result of request ${request}${ofOperation(operation)}`;
  }
}

/** Under a limit of any size, each further content of a request is a new use, whose entry has charges. */
function* charges(history: History): Iterable<string> {
  const charged = Map.groupBy(
    [...history.entries.values()].filter(({ isCharged }) => isCharged),
    ({ request }) => request,
  );
  for (const kind of ['budget', 'leased', 'small'] as const)
    for (const { of, uses } of rulesOf(history, kind)) {
      // The entries of `verify`, `random` and `generate-data-key` do not name their request.
      const named = uses.filter(({ cites }) => history.entries.get(cites?.entry ?? '')?.request);
      for (const [request, { length }] of Map.groupBy(named, (use) => use.request)) {
        const paid = charged.get(request)?.length ?? 0;
        if (length > paid)
          yield `request ${request}${of} released ${length} contents for ${paid} ${kind} charges`;
      }
    }
}

/** A removed broker may serve from its replica and its lease until it learns of the removal, but can spend nothing new. */
function* removals(history: History): Iterable<string> {
  const uses = KINDS.flatMap((kind) => rulesOf(history, kind).flatMap((rule) => rule.uses));
  for (const { origin, at, stoppedAt } of history.removals) {
    const late = uses.find((use) => use.origin === origin && use.asked > (hasRecord(use) ? at : stoppedAt));
    if (late !== undefined) yield `${origin} signed a request of kind ${late.kind} after its removal`;
  }
}

function* freezes({ freezes, tries }: History): Iterable<string> {
  const signed = tries.filter(
    (one) => one.kind === 'plain' && one.operation === undefined && one.content !== undefined,
  );
  for (const { confirmed, from, until } of freezes)
    for (const { origin, asked, answered } of signed)
      if (asked > from && answered < until && confirmed.includes(origin))
        yield `${origin} signed at ${Math.round(asked)} ms with a key whose freeze it had confirmed`;
}
