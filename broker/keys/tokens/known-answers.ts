/** Repeats the known-answer test of a secret key in use, on a token whose answers no other token can confirm. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { KeyVersion } from '../key-catalog.ts';
import type { KeyOperation } from '../key-self-test.ts';
import type { Quarantine } from './quarantine.ts';
import type { TokenPool } from './token-pool.ts';

/** How long a key version stays in use on a token between two tests. */
export const KNOWN_ANSWER_MS = 15_000;
/** The least time between two tests on one token. Each test writes an audit entry. */
const TOKEN_PAUSE_MS = 1000;

interface Schedule {
  /** By version id. */
  readonly dueAt: Map<string, number>;
  pausedUntil: number;
}

export class KnownAnswers {
  readonly #pool: TokenPool;
  readonly #quarantine: Quarantine;
  readonly #schedules = new WeakMap<TokenAdapter, Schedule>();

  constructor(pool: TokenPool, quarantine: Quarantine) {
    this.#pool = pool;
    this.#quarantine = quarantine;
  }

  /**
   * Call after a token has answered a request. Starts the version's test if it is due, unless the token has a peer.
   * `isUnconfirmed` is true if a peer should have confirmed the answer, but was busy or not allowed.
   */
  used(token: TokenAdapter, operation: KeyOperation, now: number, isUnconfirmed: boolean): void {
    if (operation.call !== 'mac' && operation.algorithm !== 'A256GCM') return;
    const { version } = operation;
    const schedule = this.#schedules.getOrInsertComputed(token, newSchedule);
    if (now < schedule.dueAt.getOrInsert(version.id, now + KNOWN_ANSWER_MS)) return;
    if (now < schedule.pausedUntil) return;
    schedule.dueAt.set(version.id, now + KNOWN_ANSWER_MS);
    if (!isUnconfirmed && this.#pool.hasPeer(token, operation)) return;
    schedule.pausedUntil = now + TOKEN_PAUSE_MS;
    void this.test(token, version, Number.POSITIVE_INFINITY);
  }

  /** Quarantines the token if it gives a wrong answer. Resolves to false in that case, and never rejects. */
  async test(token: TokenAdapter, version: KeyVersion, deadline: number): Promise<boolean> {
    const binding = this.#pool.fitness.bindingOn(token, version);
    // Only the first algorithm has a known answer.
    const [algorithm] = version.algorithms;
    if (binding === undefined || algorithm === undefined) return true;
    const call = version.purpose === 'mac' ? 'mac' : 'decrypt';
    const outcome = await this.#pool.marks.testNow(binding, { version, call, algorithm }, deadline);
    if (outcome !== 'wrong') return true;
    this.#quarantine.impose(token, `it no longer gives the known answer of ${version.id}`);
    return false;
  }
}

function newSchedule(): Schedule {
  return { dueAt: new Map(), pausedUntil: 0 };
}
