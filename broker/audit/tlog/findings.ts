/**
 * What each kind of finding weighs. A `problem` means that what is there is not what it should be; `missing`, that something
 * is not there, as in a copy that was not made to its end; a `notice` says what was not, or cannot be, shown.
 */
const SEVERITIES = {
  checkpoint: 'problem',
  'tree-head': 'problem',
  'other-log': 'problem',
  'kept-checkpoint': 'problem',
  'key-list': 'problem',
  witness: 'problem',
  bundle: 'problem',
  entry: 'problem',
  'entry-index': 'problem',
  chain: 'problem',
  heads: 'problem',
  tile: 'problem',
  root: 'problem',
  'pruned-file': 'problem',
  file: 'problem',
  'missing-file': 'missing',
  'missing-entries': 'missing',
  'missing-tile': 'missing',
  'missing-checkpoint': 'missing',
  unchecked: 'notice',
  'unchecked-heads': 'notice',
  unsigned: 'notice',
  'retired-key': 'notice',
  pruned: 'notice',
  'file-notice': 'notice',
  clock: 'notice',
  unwitnessed: 'notice',
} as const;

export type FindingKind = keyof typeof SEVERITIES;
type Severity = (typeof SEVERITIES)[FindingKind];

export interface Finding {
  readonly kind: FindingKind;
  readonly severity: Severity;
  readonly message: string;
  readonly leafIndex?: number | undefined;
}

/** Of each kind, so that many of one leave room for all others. */
const SHOWN_OF_A_KIND = 20;

/**
 * What was found, each counted before any bound: a verdict goes by `has`, never by `shown`, which is cut. Whoever writes
 * a log can put any number of harmless findings before the one that matters.
 */
export class Findings {
  readonly #counts = new Map<FindingKind, number>();
  readonly #shown: Finding[] = [];

  add(kind: FindingKind, message: string, leafIndex?: number): void {
    const count = (this.#counts.get(kind) ?? 0) + 1;
    this.#counts.set(kind, count);
    if (count <= SHOWN_OF_A_KIND) this.#shown.push({ kind, severity: SEVERITIES[kind], message, leafIndex });
  }

  has(severity: Severity): boolean {
    return [...this.#counts.keys()].some((kind) => SEVERITIES[kind] === severity);
  }

  /** The first of each kind, the heavier before the lighter; within a weight, in the order in which they were found. */
  get shown(): readonly Finding[] {
    const order: readonly Severity[] = ['problem', 'missing', 'notice'];
    return this.#shown.toSorted((a, b) => order.indexOf(a.severity) - order.indexOf(b.severity));
  }

  /** How many of each kind are not in `shown`. */
  get leftOut(): Partial<Record<FindingKind, number>> {
    return Object.fromEntries(
      [...this.#counts]
        .filter(([, count]) => count > SHOWN_OF_A_KIND)
        .map(([kind, count]) => [kind, count - SHOWN_OF_A_KIND]),
    );
  }
}
