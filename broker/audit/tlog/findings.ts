/**
 * Collects verification findings by severity. A `problem` is data that is present but wrong. `missing` is absent data,
 * as in an unfinished copy. A `notice` describes something that was not or cannot be verified.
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
  'unreadable-file': 'missing',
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

/** The limit is per kind, so that many findings of one kind cannot crowd out the others. */
const MAX_SHOWN_PER_KIND = 20;

/** Base verdicts on `has`, not the truncated `shown`: a malicious log can bury a serious finding in harmless ones. */
export class Findings {
  readonly #counts = new Map<FindingKind, number>();
  readonly #shown: Finding[] = [];

  add(kind: FindingKind, message: string, leafIndex?: number): void {
    const count = (this.#counts.get(kind) ?? 0) + 1;
    this.#counts.set(kind, count);
    if (count <= MAX_SHOWN_PER_KIND)
      this.#shown.push({ kind, severity: SEVERITIES[kind], message, leafIndex });
  }

  has(severity: Severity): boolean {
    return [...this.#counts.keys()].some((kind) => SEVERITIES[kind] === severity);
  }

  /** The first findings of each kind, sorted by severity and then by order of discovery. */
  get shown(): readonly Finding[] {
    const order: readonly Severity[] = ['problem', 'missing', 'notice'];
    return this.#shown.toSorted((a, b) => order.indexOf(a.severity) - order.indexOf(b.severity));
  }

  get leftOut(): Partial<Record<FindingKind, number>> {
    return Object.fromEntries(
      [...this.#counts]
        .filter(([, count]) => count > MAX_SHOWN_PER_KIND)
        .map(([kind, count]) => [kind, count - MAX_SHOWN_PER_KIND]),
    );
  }
}
