/** Repeats the known-answer tests of the secret keys that are in use on each token. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { KeyVersion } from '../key-catalog.ts';
import type { KeyOperation } from '../key-self-test.ts';
import type { Quarantine } from './quarantine.ts';
import { doubtedUses } from './result-doubts.ts';
import type { Outcome } from './token-marks.ts';
import type { TokenPool } from './token-pool.ts';

/** How long a key version stays in use on a token between two tests. */
export const KNOWN_ANSWER_MS = 15_000;
/** The least time between two tests on one token. Each test writes an audit entry. */
const TOKEN_PAUSE_MS = 1000;
/** One test in this many goes to the version that has been due the longest, so that none starves. */
const FAIR_TURN = 4;

/** What has happened to a version since its last test. Of those that are due, the highest goes first. */
const NEED = { idle: 0, used: 1, unconfirmed: 2, peerFailed: 3 } as const;

interface KeyInUse {
  readonly version: KeyVersion;
  dueAt: number;
  need: number;
}

interface Schedule {
  /** By version id. */
  readonly keys: Map<string, KeyInUse>;
  tests: number;
  pausedUntil: number;
  /** When to look for a version that is due. */
  lookAt: number;
}

/** The uses of a token's secret keys drive its schedule, so it needs no timer. */
export class KnownAnswers {
  readonly #pool: TokenPool;
  readonly #quarantine: Quarantine;
  readonly #schedules = new WeakMap<TokenAdapter, Schedule>();

  constructor(pool: TokenPool, quarantine: Quarantine) {
    this.#pool = pool;
    this.#quarantine = quarantine;
  }

  /** Call after a token has answered a request. `isUnconfirmed` is true if it has checked its own MAC or ciphertext. */
  used(token: TokenAdapter, operation: KeyOperation, now: number, isUnconfirmed: boolean): void {
    if (operation.call !== 'mac' && operation.algorithm !== 'A256GCM') return;
    const schedule = this.#schedules.getOrInsertComputed(token, newSchedule);
    const key = this.#keyInUse(token, schedule, operation.version, now);
    key.need = Math.max(key.need, isUnconfirmed ? NEED.unconfirmed : NEED.used);
    if (now >= schedule.lookAt) this.#startDueTest(token, schedule, now);
  }

  /** Makes the version's test due now, and first in line, because a peer was asked and has not answered. */
  testNext(token: TokenAdapter, version: KeyVersion): void {
    const now = performance.now();
    const schedule = this.#schedules.getOrInsertComputed(token, newSchedule);
    const key = this.#keyInUse(token, schedule, version, now);
    key.need = NEED.peerFailed;
    key.dueAt = Math.min(key.dueAt, now);
    schedule.lookAt = schedule.pausedUntil;
    if (now >= schedule.lookAt) this.#startDueTest(token, schedule, now);
  }

  /** Quarantines the token if it gives a wrong answer. A token that rejects the canary only loses the version. Never rejects. */
  async test(token: TokenAdapter, version: KeyVersion, deadline: number): Promise<Outcome> {
    const binding = this.#pool.fitness.bindingOn(token, version);
    const operation = knownOperation(version);
    if (binding === undefined || operation === undefined) return 'unknown';
    const outcome = await this.#pool.marks.testNow(binding, operation, deadline);
    if (outcome === 'wrong') this.#impose(token, version);
    return outcome;
  }

  /**
   * Like `test`, for a token that has decrypted its own ciphertext although a peer could not. If it now rejects the
   * canary as invalid, it works with another key than the canary's, which is a wrong answer too.
   */
  async testInDispute(token: TokenAdapter, version: KeyVersion, deadline: number): Promise<Outcome> {
    const { doubts } = this.#pool.marks;
    const earlier = doubts.about(token, version);
    const outcome = await this.test(token, version, deadline);
    const doubt = doubts.about(token, version);
    if (outcome !== 'failed' || doubt === earlier || doubt?.isCertain !== true) return outcome;
    this.#impose(token, version);
    return 'wrong';
  }

  /** The finding is stored, so it keeps the time and the command across a restart. */
  #impose(token: TokenAdapter, version: KeyVersion): void {
    const doubt = this.#pool.marks.doubts.about(token, version);
    const extent =
      doubt &&
      `; its results since ${doubt.since} are in doubt, and \`${doubtedUses(token, doubt)}\` lists them`;
    this.#quarantine.impose(token, `it no longer gives the known answer of ${version.id}${extent ?? ''}`);
  }

  #keyInUse(token: TokenAdapter, { keys }: Schedule, version: KeyVersion, now: number): KeyInUse {
    let key = keys.get(version.id);
    if (key === undefined) {
      key = { version, dueAt: now + KNOWN_ANSWER_MS, need: NEED.idle };
      keys.set(version.id, key);
      this.#pool.marks.doubts.used(token, version);
    }
    return key;
  }

  #startDueTest(token: TokenAdapter, schedule: Schedule, now: number): void {
    schedule.lookAt = now + TOKEN_PAUSE_MS;
    const key = firstInLine(schedule, now);
    if (key === undefined) return;
    key.need = NEED.idle;
    key.dueAt = now + KNOWN_ANSWER_MS;
    const operation = knownOperation(key.version);
    // The version may have been destroyed since its use.
    if (operation === undefined || !this.#pool.marks.isNeeded(token, operation)) return;
    schedule.tests++;
    schedule.pausedUntil = schedule.lookAt;
    void this.test(token, key.version, Number.POSITIVE_INFINITY);
  }
}

function firstInLine({ keys, tests }: Schedule, now: number): KeyInUse | undefined {
  const isFairTurn = tests % FAIR_TURN === FAIR_TURN - 1;
  const precedes = (one: KeyInUse, other: KeyInUse): boolean =>
    isFairTurn || one.need === other.need ? one.dueAt < other.dueAt : one.need > other.need;
  let first: KeyInUse | undefined;
  for (const key of keys.values()) {
    if (key.need === NEED.idle || key.dueAt > now) continue;
    if (first === undefined || precedes(key, first)) first = key;
  }
  return first;
}

/** Only the first algorithm has a known answer. */
function knownOperation(version: KeyVersion): KeyOperation | undefined {
  const [algorithm] = version.algorithms;
  return algorithm && { version, call: version.purpose === 'mac' ? 'mac' : 'decrypt', algorithm };
}

function newSchedule(): Schedule {
  return { keys: new Map(), tests: 0, pausedUntil: 0, lookAt: 0 };
}
