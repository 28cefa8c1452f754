/** Check 4: every answer of a command is true, or says that it is incomplete. */

import type { Limit } from './limits.ts';
import type { Model } from './model.ts';
import { type CommandResult, hasSucceeded, isNewRelease, mayHaveRun, type Use } from './outcome.ts';
import { HSM_TROUBLES } from './situation.ts';
import { LIFETIME, MINUTE, RECENT_READ } from './terms.ts';

const VERIFICATION_FAILED = 4;
const INCOMPLETE = 5;
const READS_HISTORY = /^(audit|incident|keys uses|keys unused|keys outstanding) /;
/** These ask about the last days, or use the totals that pruning keeps. */
const SURVIVES_PRUNING = /^keys (outstanding|unused) |^audit query .* --since /;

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
    const { verdicts } = this.#model;
    // An accepted gap, or a count that may be higher, exits 0 and still says so.
    if (code === 0)
      return [answer]
        .flat()
        .every(
          ({ gaps = [], acceptedGaps = [], unseen = '' }) =>
            gaps.length + acceptedGaps.length === 0 && unseen === '',
        );
    // The simulated auditor pins no key, which alone makes `audit verify` exit 5.
    if (code === INCOMPLETE && printed.includes('the log matches the key that the broker itself reports'))
      return true;
    const text = `${this.#where} exits ${code}: ${printed.slice(-400)}`;
    if (code === VERIFICATION_FAILED) verdicts.violation('false-answer', text);
    else if (code === INCOMPLETE) verdicts.violationUnless(this.#causeOfGap(), 'false-alarm', text);
    else verdicts.violationUnless(this.#causeOfFailure(), 'refused', text);
    return false;
  }

  #causeOfFailure(): Limit | undefined {
    const { situation } = this.#model;
    if (!situation.hasOnly(...HSM_TROUBLES, 'wrong-clock')) return 'unreadMember';
    const needsHsm = /^audit (verify|reconcile)/.test(this.#result.line);
    return needsHsm && situation.hasHsmTrouble ? 'hsmDown' : undefined;
  }

  #causeOfGap(): Limit | undefined {
    const { mayHaveLosses, mayHavePruned } = this.#model;
    const { line } = this.#result;
    const lacksEntries = mayHaveLosses || (mayHavePruned && !SURVIVES_PRUNING.test(line));
    if (lacksEntries && READS_HISTORY.test(line)) return 'incompleteHistory';
    if (this.#doubtsOnlyWrongDates()) return 'doubtfulReads';
    return this.#causeOfFailure();
  }

  #doubtsOnlyWrongDates(): boolean {
    if (!this.#model.clocks.mayDoubtReads()) return false;
    const { readGaps = [], unseen, uncountedMembers } = this.#result.answer ?? {};
    if (readGaps.length === 0 || unseen !== '' || uncountedMembers.length > 0) return false;
    return readGaps.every((gap) => gap.startsWith('a doubtful clock'));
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

  /** Checks a count of the key uses that `selects`, since a time. */
  checkAllowed(counted: number, selects: (use: Use) => boolean, since = 0): void {
    const uses = this.#model.uses.filter((use) => selects(use) && use.at > since - MINUTE);
    const certain = firstSuccesses(uses).filter(({ at }) => at > since + MINUTE);
    this.#checkCount(counted, certain, uses.filter(mayHaveRun).length);
  }

  /** A key is unused only if no workload has used it. Verifying a signature is not logged. */
  checkUnused(since: number): void {
    for (const { key, status } of this.#result.answer.keys) {
      if (status === 'unused')
        this.checkAllowed(0, (use) => use.key === key && use.operation !== 'verify', since);
    }
  }

  /** The count includes every ciphertext that is needed, and none that was rewrapped. */
  checkOutstanding(key: string, version: number): void {
    const { holdings, verdicts, mayHaveGaps } = this.#model;
    const { total } = this.#result.answer;
    const needed = holdings.of(key, version).filter(({ isLeftBehind }) => !isLeftBehind);
    this.#checkCount(total, [...new Set(needed.map((item) => item.madeBy))], Number.POSITIVE_INFINITY);
    const atMost = holdings.outstanding(version).length;
    if (total <= atMost) return;
    verdicts.violationUnless(
      mayHaveGaps && 'countIsUpperBound',
      'false-count',
      `${this.#where} counts ${total}, of at most ${atMost}`,
    );
  }

  checkLastRead(key: string, version: number): void {
    const { holdings, verdicts, clocks, now } = this.#model;
    const read = holdings.readsSince(now() - RECENT_READ + MINUTE, key, version).findLast(hasSucceeded);
    const shownAt = Date.parse(this.#result.answer.lastRead?.at);
    if (read === undefined || shownAt > read.at - MINUTE) return;
    const limit = read.at <= clocks.wrongUntil ? 'wrongClock' : read.unnoticed;
    verdicts.violationUnless(limit, 'false-answer', `${this.#where} omits the read at ${read.host}`);
  }

  checkDenials(workload: string, counted: number): void {
    const requests = this.#model.uses.filter((use) => use.workload === workload);
    const denied = requests.filter(({ refusal }) => refusal?.reason === 'POLICY_DENIED');
    this.#checkCount(counted, denied, requests.length);
  }

  checkLifetimeBudgets(): void {
    if (this.#admitsStaleness()) return;
    const { uses, spends } = this.#model;
    for (const [name, max] of Object.entries(LIFETIME)) {
      const used = Number(
        this.#result.answer.limits.find(({ limit }) => limit.split('.')[0] === name)?.used ?? 0,
      );
      const spent = firstSuccesses(uses.filter(({ workload }) => workload === name));
      this.#checkCount(used, spent.slice(-max), Number.POSITIVE_INFINITY);
      spends.checkUsed(name, used, this.#where);
    }
  }

  checkPool(): void {
    if (this.#admitsStaleness()) return;
    const unclaimed = this.#result.answer.filter(({ state }) => state === 'unclaimed').map(({ key }) => key);
    const claims = this.#model.uses.filter(({ response }) => unclaimed.includes(response?.key));
    this.#checkCount(0, claims, 0);
  }

  #admitsStaleness(): boolean {
    if (!this.#result.printed.includes('may lack recent changes')) return false;
    this.#model.verdicts.violationUnless(
      this.#causeOfFailure(),
      'false-alarm',
      `${this.#where} calls itself stale`,
    );
    return true;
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
  return uses.filter(isNewRelease);
}

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
