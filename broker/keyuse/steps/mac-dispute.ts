/** Decides between computations of one MAC that differ. A token is blamed only for what it has itself answered. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import type { MacWork } from '../use.ts';
import type { StepParts } from './parts.ts';
import { unlessStalled } from './second-attempt.ts';
import { type Answer, type AttemptedUse, TokenAttempt } from './token-attempt.ts';

/** A fault that comes and goes can repeat a wrong MAC and pass a test, but rarely in every round. */
const ROUNDS = 3;
const TESTS_PER_ROUND = 2;

export class MacDispute {
  readonly #parts: StepParts;
  readonly #use: AttemptedUse;
  readonly #work: MacWork;
  readonly #version: KeyVersion;
  /** Every MAC that each token has given. */
  readonly #macs = new Map<TokenAdapter, Uint8Array[]>();
  readonly #blamed = new Set<TokenAdapter>();
  /** Why the use may not go on, such as a freeze. */
  #stopped: Failure | undefined;

  constructor(parts: StepParts, use: AttemptedUse, work: MacWork, answers: readonly Answer<Uint8Array>[]) {
    const { version } = use.permitted;
    if (version === undefined) throw new Error('a MAC has no key version');
    this.#parts = parts;
    this.#use = use;
    this.#work = work;
    this.#version = version;
    for (const answer of answers) this.#add(answer);
  }

  /** Returns a MAC that both tokens gave, or that the only remaining token gave twice. */
  async settle(): Promise<Uint8Array | Failure> {
    // While the alarm stands, a caller could otherwise multiply each request.
    const rounds = this.#parts.pool.disagreements.has(this.#version) ? 1 : ROUNDS;
    for (let round = 0; round < rounds; round++) {
      await Promise.all(this.#remaining().map((token) => this.#computeAgain(token)));
      const shared = this.#givenByBoth();
      if (shared !== undefined) return shared;
      await Promise.all(this.#remaining().map((token) => this.#test(token)));
      const sole = this.#givenTwiceByLast();
      if (sole !== undefined) return sole;
    }
    const consistent = this.#remaining().filter((token) => this.#macs.get(token)?.[1] !== undefined);
    if (consistent.length > 1) this.#raise(consistent);
    return this.#stopped ?? new Failure('INTERNAL', 'internal error', { performed: 'yes' });
  }

  #remaining(): TokenAdapter[] {
    const { fitness } = this.#parts.pool;
    return [...this.#macs.keys()].filter(
      (token) => !this.#blamed.has(token) && fitness.bindingOn(token, this.#version) !== undefined,
    );
  }

  async #computeAgain(token: TokenAdapter): Promise<void> {
    const attempt = new TokenAttempt(this.#parts, this.#use, this.#work, undefined);
    const slot = attempt.slotOn(token);
    if (slot === undefined) return;
    const making = attempt.makeOn(slot, 'check').then((outcome) => {
      if (outcome.kind === 'stopped' && !attempt.isAbandoned) this.#stopped = outcome.failure;
      return outcome;
    });
    const answer = await unlessStalled(this.#parts, attempt, making);
    if (answer !== undefined) this.#add(answer);
  }

  #add({ token, value }: Answer<Uint8Array>): void {
    const macs = this.#macs.getOrInsert(token, []);
    macs.push(value);
    if (macs.every((mac) => sameBytes(mac, value))) return;
    this.#parts.quarantine.impose(token, `two MACs of ${this.#version.id} over one message differ`);
    this.#blame(token);
  }

  async #test(token: TokenAdapter): Promise<void> {
    const { deadline } = this.#use.nextCall();
    for (let test = 0; test < TESTS_PER_ROUND; test++) {
      if ((await this.#parts.knownAnswers.test(token, this.#version, deadline)) !== 'wrong') continue;
      this.#blame(token);
      return;
    }
  }

  #blame(token: TokenAdapter): void {
    this.#blamed.add(token);
    this.#use.attempts = this.#use.attempts.map((attempt) => {
      const isBlamed = attempt.token === token.info?.serial && attempt.outcome === 'ok';
      return isBlamed ? { ...attempt, outcome: 'mismatch' } : attempt;
    });
  }

  #givenByBoth(): Uint8Array | undefined {
    const [ones = [], others = []] = this.#macs.values();
    return ones.find((mac) => others.some((other) => sameBytes(mac, other)));
  }

  /** The MACs of a token that is not blamed are all equal. */
  #givenTwiceByLast(): Uint8Array | undefined {
    const [last, another] = this.#remaining();
    if (last === undefined || another !== undefined) return undefined;
    return this.#macs.get(last)?.[1];
  }

  #raise(tokens: readonly TokenAdapter[]): void {
    const { pool, log } = this.#parts;
    if (!pool.disagreements.has(this.#version)) {
      const names = tokens.map(({ name }) => name).join(', ');
      log('error', 'tokens give different MACs for one message', { key: this.#version.id, tokens: names });
    }
    pool.disagreements.add(this.#version, tokens);
  }
}
