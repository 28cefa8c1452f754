/** Tracks the periods that a token's usage count has lost. A gap is a problem of reconciliation, never a finding. */

/** The unacknowledged gaps, as a reconciliation record stores them. */
export type OpenGaps = {
  readonly count: number;
  /** When the broker noticed the latest gap, in RFC 3339, and why it occurred. */
  readonly at: string;
  readonly reason: string;
};

const MAX_REASON = 200;

/**
 * A gap stays open until an operator acknowledges it. Only the first record after it has it as a `problem`, which
 * leaves the keys of that time unproven, and not those that are created later.
 */
export class CountGaps {
  open: OpenGaps | undefined;
  #unrecorded: OpenGaps | undefined;

  note(reason: string): void {
    const count = (this.open?.count ?? 0) + 1;
    this.open = { count, at: new Date().toISOString(), reason: reason.slice(0, MAX_REASON) };
    this.#unrecorded = this.open;
  }

  /** Returns the problem for the next record, and a callback to run once that record is durable. */
  period(): { readonly problem: string | undefined; readonly recorded: () => void } {
    const gaps = this.#unrecorded;
    return {
      problem: describeGaps(gaps),
      recorded: () => {
        if (this.#unrecorded === gaps) this.#unrecorded = undefined;
      },
    };
  }
}

export function describeGaps(gaps: OpenGaps | undefined): string | undefined {
  if (gaps === undefined) return undefined;
  const which = gaps.count === 1 ? 'a gap,' : `${gaps.count} gaps, the latest`;
  return `its count has ${which} noticed at ${gaps.at}, which can hide a bypass: ${gaps.reason}`;
}
