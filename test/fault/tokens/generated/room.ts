/** Works out from a scenario alone which tokens had the time and the room to serve a request. */

import {
  CALLS,
  DELAYS,
  ERRORS,
  type Scenario,
  type Span,
  type Token,
  type Trouble,
  type Workload,
  WRONG_ANSWERS,
} from './scenario.ts';
import { type Asked, covers, delayMs, HANG_LIMIT_MS, isAmong, overlaps } from './troubles.ts';

/** Queues form near full use, because requests come at uneven times. */
const MAX_USE = 0.7;
/** A request has the time if it can wait for a session for as long as it then works. */
const TIME_FACTOR = 2;

export function callsOf({ operation, key, bytes }: Workload): Asked[] {
  return CALLS[operation].map((call) => ({ call, key: call === 'random' ? undefined : key, bytes }));
}

export function hits(trouble: Trouble, workload: Workload): boolean {
  return callsOf(workload).some((asked) => covers(trouble, asked));
}

/** The tokens during a span of time, with the worst of each trouble in it. */
export class Room {
  readonly #scenario: Scenario;
  readonly #span: Span;
  readonly #tokens: readonly Token[];
  readonly #troubles: readonly Trouble[];
  readonly #workloads: readonly Workload[];

  constructor(scenario: Scenario, span: Span) {
    this.#scenario = scenario;
    this.#span = span;
    this.#tokens = scenario.tokens;
    // A call that began in a trouble outlasts it, and a request outlasts its workload.
    this.#troubles = scenario.troubles.filter((one) =>
      overlaps({ ...one, until: one.until + (one.kind === 'hanging' ? 0 : delayMs(one, one.until)) }, span),
    );
    this.#workloads = scenario.workloads.filter((one) =>
      overlaps({ ...one, until: one.until + one.deadlineMs }, span),
    );
  }

  troublesOn(token: Token): Trouble[] {
    return this.#troubles.filter((trouble) => trouble.token === token.name);
  }

  holders({ key }: Workload): Token[] {
    const { tokens } = this.#scenario.keys.find(({ name }) => name === key)!;
    return this.#tokens.filter(({ name }) => tokens.includes(name));
  }

  /** True if the token may answer the request with an error or a wrong result. */
  fails(token: Token, workload: Workload): boolean {
    return this.troublesOn(token).some(
      (one) => isAmong([...ERRORS, ...WRONG_ANSWERS], one) && hits(one, workload),
    );
  }

  /** The longest time of the request's calls on the token. */
  workMs(token: Token, workload: Workload): number {
    return callsOf(workload).reduce((sum, asked) => sum + this.#callMs(token, asked), 0);
  }

  /** Like `workMs`, with the wait inside a device that runs one command at a time. */
  answerMs(token: Token, workload: Workload): number {
    if (this.#sessions(token) > 1) return this.workMs(token, workload);
    const longest = Math.max(...this.#workloads.flatMap(callsOf).map((asked) => this.#callMs(token, asked)));
    return callsOf(workload).length * token.sessions * longest;
  }

  /** Returns the tokens that could answer the request correctly and in time if they had room. */
  able(workload: Workload): Token[] {
    return this.holders(workload).filter(
      (token) =>
        !this.fails(token, workload) && TIME_FACTOR * this.answerMs(token, workload) <= workload.deadlineMs,
    );
  }

  /** True if some token has the time and the room for the request. */
  serves(workload: Workload): boolean {
    const able = this.able(workload);
    if (able.length === 0) return false;
    if (able.every((token) => !this.isCrowded(token) && this.#hasTimeToWait(token, workload))) return true;
    return this.#isWithinShare(workload, able);
  }

  /** True if too many of the token's sessions are in use when each workload is spread by the speed of its tokens. */
  isCrowded(token: Token): boolean {
    let use = 0;
    for (const workload of this.#workloads) {
      const tokens = this.#tokensFor(workload);
      if (tokens.includes(token)) use += workload.rate / this.#throughput(tokens, workload);
    }
    return use > MAX_USE;
  }

  /** A request that no token can serve in time still takes a session somewhere. */
  #tokensFor(workload: Workload): Token[] {
    const able = this.able(workload);
    return able.length > 0 ? able : this.holders(workload);
  }

  /** Each workload has an equal share of the turns, so a quiet one has room beside a flood. */
  #isWithinShare(workload: Workload, able: readonly Token[]): boolean {
    const turnsMs = this.#workloads.reduce((sum, other) => sum + 1000 / this.#throughput(able, other), 0);
    if ((workload.rate * turnsMs) / 1000 > MAX_USE) return false;
    return able.every((token) => this.#hasTimeToWait(token, workload, turnsMs));
  }

  /** Costlier requests may hold every session when this one comes. */
  #hasTimeToWait(token: Token, workload: Workload, turnsMs = 0): boolean {
    const others = this.#workloads.filter((other) => this.#tokensFor(other).includes(token));
    const waitMs = turnsMs + Math.max(...others.map((other) => this.workMs(token, other)));
    return TIME_FACTOR * waitMs + this.answerMs(token, workload) <= workload.deadlineMs;
  }

  /** Requests a second. */
  #throughput(tokens: readonly Token[], workload: Workload): number {
    return tokens.reduce(
      (sum, token) => sum + (1000 * this.#sessions(token)) / this.workMs(token, workload),
      0,
    );
  }

  #sessions(token: Token): number {
    return this.troublesOn(token).some(({ kind }) => kind === 'serial') ? 1 : token.sessions;
  }

  #callMs(token: Token, asked: Asked): number {
    const delays = this.troublesOn(token).filter((one) => isAmong(DELAYS, one) && covers(one, asked));
    const worst = (one: Trouble) => (one.kind === 'hanging' ? HANG_LIMIT_MS : delayMs(one, this.#span.until));
    return Math.max(token.ms, ...delays.map(worst));
  }
}
