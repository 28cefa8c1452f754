/** The history that clients and logs observed in a cluster, and pure checks of its invariants. */

/** The rules that the load runs under. */
export const RULES = {
  /** Uses per budget. */
  budget: 12,
  /** Uses per approval. */
  uses: 3,
  leased: { max: 70, perMs: 8000 },
  small: { max: 6, perMs: 2000 },
} as const;

export const KINDS = ['plain', 'budget', 'monotonic', 'unique', 'approved', 'leased', 'small'] as const;
export type Kind = (typeof KINDS)[number];

/** One attempt at a request at one broker. Times are milliseconds on the checker's clock. */
export interface Try {
  readonly kind: Kind;
  /** Its `request_id`. */
  readonly request: string;
  /** Which budget or approval, or the guarded value. */
  readonly value: number;
  readonly origin: string;
  readonly asked: number;
  readonly answered: number;
  /** The signed content, or undefined if nothing was released. */
  readonly signed?: string | undefined;
  readonly refusal?: string | undefined;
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

export interface History {
  readonly tries: Try[];
  /** Freezes of the `plain` key. */
  readonly freezes: Freeze[];
  /** Approvals for which a vote was sent. */
  readonly voted: Set<string>;
  readonly approvalUses: ApprovalUse[];
  readonly removals: Removal[];
}

export function emptyHistory(): History {
  return { tries: [], freezes: [], voted: new Set(), approvalUses: [], removals: [] };
}

/** Requests that were signed, each once: it was admitted at some moment between its first try and its first result. */
export function usesOf({ tries }: Pick<History, 'tries'>, kind: Kind): Try[] {
  const byRequest = Map.groupBy(
    tries.filter((one) => one.kind === kind),
    ({ request }) => request,
  );
  return [...byRequest.values()].flatMap((all) => {
    const [first] = all.filter(({ signed }) => signed !== undefined).sort((a, b) => a.answered - b.answered);
    return first === undefined ? [] : { ...first, asked: Math.min(...all.map(({ asked }) => asked)) };
  });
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
  return [budgets, guards, contents, approvals, windows, freezes, removals].flatMap((check) => [
    ...check(history),
  ]);
}

function* budgets(history: History): Iterable<string> {
  for (const [budget, { length }] of Map.groupBy(usesOf(history, 'budget'), ({ value }) => value))
    if (length > RULES.budget) yield `budget ${budget} of ${RULES.budget} was used ${length} times`;
}

function* guards(history: History): Iterable<string> {
  for (const kind of ['monotonic', 'unique'] as const)
    for (const [value, uses] of Map.groupBy(usesOf(history, kind), (use) => use.value))
      if (new Set(uses.map(({ signed }) => signed)).size > 1)
        yield `the ${kind} value ${value} was signed with more than one content`;
  const rising = usesOf(history, 'monotonic');
  for (const { value, asked } of rising) {
    const higher = rising.find((other) => other.value > value && other.answered < asked);
    if (higher !== undefined) yield `the number ${value} was signed after ${higher.value}`;
  }
}

/** A request that is charged once signs only one content. */
function* contents({ tries }: History): Iterable<string> {
  const paid = tries.filter(
    ({ kind, signed }) => signed !== undefined && kind !== 'plain' && kind !== 'leased',
  );
  for (const [request, all] of Map.groupBy(paid, (one) => one.request))
    if (new Set(all.map(({ signed }) => signed)).size > 1)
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
  for (const [request, uses] of logged)
    if (new Set(uses.map(({ approval, use }) => `${approval} ${use}`)).size > 1)
      yield `request ${request} took more than one use of approvals`;
  for (const { request } of usesOf(history, 'approved'))
    if (!logged.has(request)) yield `request ${request} was signed, and no log cites an approval for it`;
}

function* windows(history: History): Iterable<string> {
  for (const kind of ['leased', 'small'] as const) {
    const { max, perMs } = RULES[kind];
    const most = fullestWindow(usesOf(history, kind), perMs);
    if (most > max) yield `the ${kind} limit of ${max} in ${perMs} ms admitted ${most}`;
  }
}

/** A removed broker may serve from its replica and its lease until it learns of the removal, but can spend nothing new. */
function* removals(history: History): Iterable<string> {
  const uses = KINDS.flatMap((kind) => usesOf(history, kind));
  for (const { origin, at, stoppedAt } of history.removals) {
    const late = uses.find((use) => {
      const needsRecord = use.kind !== 'plain' && use.kind !== 'leased';
      return use.origin === origin && use.asked > (needsRecord ? at : stoppedAt);
    });
    if (late !== undefined) yield `${origin} signed a request of kind ${late.kind} after its removal`;
  }
}

function* freezes({ freezes, tries }: History): Iterable<string> {
  const signed = tries.filter((one) => one.kind === 'plain' && one.signed !== undefined);
  for (const { confirmed, from, until } of freezes)
    for (const { origin, asked, answered } of signed)
      if (asked > from && answered < until && confirmed.includes(origin))
        yield `${origin} signed at ${Math.round(asked)} ms with a key whose freeze it had confirmed`;
}
