/** Check 4: every answer of a command is true, or says that it is incomplete. */

import type { Model } from './model.ts';
import { type CommandResult, hasSucceeded, mayHaveRun, type Use } from './outcome.ts';
import { LIFETIME_MAX } from './terms.ts';

const VERIFICATION_FAILED = 4;
const INCOMPLETE = 5;
const READS_HISTORY = /^(audit|keys uses|keys outstanding) /;

export class Answer {
  readonly #model: Model;
  readonly #result: CommandResult;
  readonly #where: string;

  constructor(model: Model, host: string, result: CommandResult) {
    this.#model = model;
    this.#result = result;
    this.#where = `\`${result.line}\` at ${host}`;
  }

  /** Returns true if the command claims a complete answer. Nobody tampers with anything, so exit code 4 is false. */
  checkExit(): boolean {
    const { code, printed, answer } = this.#result;
    const { verdicts, situation } = this.#model;
    // An accepted gap, or a count that may be higher, exits 0 and still says so.
    if (code === 0)
      return [answer]
        .flat()
        .every(
          ({ gaps = [], acceptedGaps = [], unseen = '' }) =>
            gaps.length + acceptedGaps.length === 0 && unseen === '',
        );
    const text = `${this.#where} exits ${code}: ${printed.slice(-400)}`;
    if (code === VERIFICATION_FAILED) verdicts.violation('false-answer', text);
    else if (!situation.isHealthy) return false;
    else if (code !== INCOMPLETE) verdicts.violation('refused', text);
    else if (!this.#model.mayHaveGaps || !READS_HISTORY.test(this.#result.line))
      verdicts.violation('false-alarm', text);
    return false;
  }

  checkUses(key: string, version: number): void {
    const [{ totals }] = this.#result.answer;
    for (const operation of ['encrypt', 'generate-data-key', 'decrypt', 'sign', 'sign-jwt', 'mac']) {
      const rows = totals.filter((row) => row.operation === operation);
      const uses = this.#model.uses.filter((use) => use.key === key && use.operation === operation);
      const possible = uses.filter(
        (use) => mayHaveRun(use) && (use.response?.version ?? version) === version,
      );
      this.#checkCount(sum(rows.map(({ released }) => released)), firstSuccesses(possible), possible.length);
    }
  }

  checkAllowed(key: string, operation: string): void {
    const uses = this.#model.uses.filter((use) => use.key === key && use.operation === operation);
    this.#checkCount(this.#result.answer.total, firstSuccesses(uses), uses.filter(mayHaveRun).length);
  }

  /** The count is an upper bound, because it includes ciphertexts that their owners deleted. */
  checkOutstanding(key: string, version: number): void {
    const needed = this.#model.holdings.of(key, version).filter(({ isLeftBehind }) => !isLeftBehind);
    const madeBy = new Set(needed.map((item) => item.madeBy));
    this.#checkCount(this.#result.answer.total, [...madeBy], Number.POSITIVE_INFINITY);
  }

  checkDenials(workload: string, counted: number): void {
    const requests = this.#model.uses.filter((use) => use.workload === workload);
    const denied = requests.filter(({ refusal }) => refusal?.reason === 'POLICY_DENIED');
    this.#checkCount(counted, denied, requests.length);
  }

  checkLifetimeBudget(): void {
    const { used } = this.#result.answer.limits.find(({ limit }) => limit === 'trial');
    const spent = firstSuccesses(this.#model.uses.filter(({ workload }) => workload === 'trial'));
    this.#checkCount(used, spent.slice(-LIFETIME_MAX), Number.POSITIVE_INFINITY);
  }

  checkPool(): void {
    if (this.#result.printed.includes('may lack recent changes at other members')) return;
    const unclaimed = this.#result.answer.filter(({ state }) => state === 'unclaimed').map(({ key }) => key);
    // After a restore, a new key can get the name of a lost one.
    const claims = this.#model.uses.filter(
      ({ response, lostBy }) => lostBy !== 'restore' && unclaimed.includes(response?.key),
    );
    this.#checkCount(0, claims, 0);
  }

  checkListing(prefix: string, listed: readonly string[]): void {
    this.#model.restrictions.checkListing(prefix, listed, this.#where);
  }

  #checkCount(counted: number, certain: readonly Use[], atMost: number): void {
    const { verdicts } = this.#model;
    if (counted > atMost)
      verdicts.violation('false-count', `${this.#where} counts ${counted}, of at most ${atMost}`);
    if (counted >= certain.length) return;
    const noticeable = certain.filter(({ unnoticed }) => unnoticed === undefined);
    if (counted >= noticeable.length) {
      verdicts.excuse(certain.find(({ unnoticed }) => unnoticed).unnoticed);
      return;
    }
    verdicts.violation(
      'false-count',
      `${this.#where} exits 0 and counts ${counted}, instead of ${noticeable.length}`,
    );
  }
}

/** A retry may get the first response again, without another use of the key. */
function firstSuccesses(uses: readonly Use[]): Use[] {
  return uses.filter((use) => hasSucceeded(use) && use.retryOf === undefined);
}

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
