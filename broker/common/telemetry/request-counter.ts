/** Counts requests by method and outcome since startup, for `status` and the metrics. */
export class RequestCounter {
  readonly #counts = new Map<string, Map<string, number>>();

  /** `method` is the audited operation name, such as `KeyUse.Sign`. `outcome` is `OK` or the failure's reason. */
  count(method: string, outcome: string, times = 1): void {
    let outcomes = this.#counts.get(method);
    if (outcomes === undefined) {
      outcomes = new Map();
      this.#counts.set(method, outcomes);
    }
    outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + times);
  }

  get(method: string, outcome: string): number {
    return this.#counts.get(method)?.get(outcome) ?? 0;
  }

  *all(): Iterable<{ readonly method: string; readonly outcome: string; readonly count: number }> {
    for (const [method, outcomes] of this.#counts)
      for (const [outcome, count] of outcomes) yield { method, outcome, count };
  }
}
