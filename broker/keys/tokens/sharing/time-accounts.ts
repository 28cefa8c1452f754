/** Measures how much of the tokens' time each workload uses while requests wait, so that the queues can share that time. */

import { BoundedMap } from '../../../../policy/names/bounded-map.ts';
import type { TimedCall } from './pending-work.ts';

const MAX_ACCOUNTS = 16_384;
/** Keeps a workload whose calls have not ended yet from taking every turn. */
const MIN_BILL_MS = 0.001;
/** Bounds a workload's debt and its advance, in its own calls. Turns that needed no queue are never billed. */
const MAX_BALANCE_CALLS = 16;
/** So that the requests of a quiet workload pass the others even if two come together. */
const CREDIT_CALLS = 6;
/** A call's own time is remembered for about this many calls of each session. */
const MEMORY_ROUNDS = 8;
const AVERAGE_WEIGHT = 1 / 16;

/** A request may wait for its tenant's sessions, and then for a token. Each queue has its own balance. */
type Payee = 'tenant' | 'pool';

interface Account extends Record<Payee, number> {
  /** The two longest recent own times. The second is the cost of a call, so that one stall changes nothing. */
  longestMs: number;
  costMs: number;
  averageMs: number;
}

/**
 * No timer sees a queue inside a device, where a cheap call takes as long as the costly one before it. So a call costs
 * at most its workload's recent *own time*: the time from the end of the calls before it to its own end.
 * A workload pays afterwards, at its next turn, so that an outdated estimate cannot starve it.
 */
export class TimeAccounts {
  readonly #accounts = new BoundedMap<string, Account>(MAX_ACCOUNTS);
  #averageMs = 0;

  /** How far a workload that has used less than its share may go before the others. */
  get creditMs(): number {
    return CREDIT_CALLS * this.#averageMs;
  }

  /** `sessions` is the number of calls that the token is given at once. */
  charge(subject: string, call: TimedCall, sessions: number, now: number): void {
    const account = this.#accounts.getOrInsertComputed(subject, newAccount);
    // A test is not among the calls before it, so its time would count as this call's own.
    const ownMs = call.tests > 0 ? 0 : now - call.clearAt;
    const decay = 1 - 1 / (MEMORY_ROUNDS * sessions);
    account.costMs = Math.max(decay * account.costMs, Math.min(ownMs, account.longestMs));
    account.longestMs = Math.max(decay * account.longestMs, ownMs);
    const costMs = account.costMs || Math.min(account.longestMs, this.#averageMs);
    const usedMs = Math.min(now - call.startedAt, costMs);
    account.averageMs = averaged(account.averageMs, usedMs);
    account.tenant += usedMs;
    account.pool += usedMs;
    this.#averageMs = averaged(this.#averageMs, usedMs);
  }

  /** Returns the time that the workload has used since this queue last asked, or an advance if that is little. */
  bill(subject: string, payee: Payee): number {
    const account = this.#accounts.get(subject);
    if (account === undefined) return MIN_BILL_MS;
    const maxMs = MAX_BALANCE_CALLS * account.averageMs;
    const owedMs = Math.max(-maxMs, Math.min(maxMs, account[payee]));
    const ms = Math.max(owedMs, account.averageMs / 2, MIN_BILL_MS);
    account[payee] = owedMs - ms;
    return ms;
  }

  /** Returns how long a device works on one of the workload's calls, or 0 if that is unknown. */
  callMs(subject: string): number {
    return this.#accounts.get(subject)?.costMs ?? 0;
  }

  /** Returns the cost of the workload's calls as a share of everyone's average, at most 1. */
  cheapness(subject: string): number {
    const ms = this.#accounts.get(subject)?.averageMs;
    return ms === undefined || ms >= this.#averageMs ? 1 : ms / this.#averageMs;
  }

  /** Call it when no request waits. */
  clear(): void {
    if (this.#accounts.size === 0) return;
    this.#accounts.clear();
    this.#averageMs = 0;
  }
}

function newAccount(): Account {
  return { tenant: 0, pool: 0, longestMs: 0, costMs: 0, averageMs: 0 };
}

function averaged(averageMs: number, ms: number): number {
  return averageMs === 0 ? ms : averageMs + AVERAGE_WEIGHT * (ms - averageMs);
}
