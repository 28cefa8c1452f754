/** Binds catalog keys to their token objects, and self-tests each again before its first use after a login. */

import { isDeepStrictEqual } from 'node:util';
import { AdapterError, type TokenAdapter } from '../../hsm-adapters/adapter.ts';
import { auditSelfTest, type Examined, examineObject, newRound } from './examine-object.ts';
import type { KeyVersion, TokenObject } from './key-catalog.ts';
import {
  type Binding,
  BROKER,
  isLoggedIn,
  LoginKeys,
  type LoginKeysOptions,
  type Proven,
} from './login-keys.ts';
import { withdrawals } from './public-key-entries.ts';
import { Regions } from './regions/regions.ts';
import { type Pace, parallelTests } from './self-test-queue.ts';

export { type Binding, isLoggedIn };

interface TokenKeysOptions extends LoginKeysOptions {
  readonly tokens: readonly TokenAdapter[];
  readonly onChange: () => void;
}

/** A token that can serve a version once the version has passed a self-test there. */
export interface DueTest {
  readonly token: TokenAdapter;
  /** True if the version has failed there during this login. */
  readonly isRetest: boolean;
  /** Starts the test, or joins the pending one. Never rejects. */
  run(requester: string): Promise<void>;
}

export const SELF_TEST_RETRY_MS = 5000;

/**
 * Compares each object with the catalog and self-tests it after every login, because labels and handles do not identify
 * key material. A version is tested when it is needed, or else in the background. It has no binding until it passes.
 */
export class TokenKeys {
  /** Replaced once a policy is loaded. In an upgrade, the new broker self-tests its keys before that. */
  regions = new Regions();
  readonly #options: TokenKeysOptions;
  /** Each token's latest login. Undefined before its first. */
  readonly #logins = new Map<TokenAdapter, LoginKeys | undefined>();
  readonly #bindings = new Map<string, readonly Binding[]>();
  readonly #passed = new WeakMap<TokenAdapter, number>();
  /** Version ids. Each self-test reads this from the token, so it covers keys that any release imported. */
  readonly #onceExtractable = new Set<string>();
  #onsetsOfEndedLogins = 0;

  constructor(options: TokenKeysOptions) {
    this.#options = options;
    for (const token of options.tokens) this.addToken(token);
  }

  /** Call after adding the token to `tokens`. */
  addToken(token: TokenAdapter): void {
    this.#logins.set(token, undefined);
    token.watch((changed) => this.#changed(changed));
    this.#changed(token);
  }

  /** Drops the token's bindings. Call after removing it from `tokens`. */
  removeToken(token: TokenAdapter): void {
    this.#endLogin(token);
    this.#logins.delete(token);
    this.#options.onChange();
  }

  get tokens(): readonly TokenAdapter[] {
    return this.#options.tokens;
  }

  /** Returns a key version's verified bindings, regardless of token state. See also `isUntested`. */
  bindings(keyId: string): readonly Binding[] {
    return this.#bindings.get(keyId) ?? [];
  }

  /** True if a logged-in token should have the version, which has neither passed nor failed there yet. */
  isUntested(token: TokenAdapter, version: KeyVersion): boolean {
    return this.#logins.get(token)?.isUntested(version) === true;
  }

  /** Returns the tokens on which the version is verified or untested. */
  possibleTokens(version: KeyVersion): readonly TokenAdapter[] {
    return this.#loginsOf()
      .filter((login) => login.proven.has(version.id) || login.isUntested(version))
      .map(({ token }) => token);
  }

  /** True if a token has reported since the broker started that this imported version was once extractable or readable. */
  wasExtractable(keyId: string): boolean {
    return this.#onceExtractable.has(keyId);
  }

  /** Returns the configured token with this known serial, even if it is offline. */
  tokenOf(serial: string): TokenAdapter | undefined {
    return this.#options.tokens.find((token) => token.knownSerial === serial);
  }

  report(token: TokenAdapter): {
    readonly proven: readonly string[];
    readonly unusable: ReadonlyMap<string, string>;
  } {
    const login = this.#logins.get(token);
    return {
      // Computed lazily. Otherwise looking up the reason for each of 10,000 keys would copy 10,000 names each time.
      get proven() {
        return login === undefined ? [] : [...login.proven.keys()].sort();
      },
      unusable: login?.failed.findings ?? new Map(),
    };
  }

  /** Scans the catalog, so it is not for the request path. */
  untested(token: TokenAdapter): readonly KeyVersion[] {
    return this.#logins.get(token)?.untested() ?? [];
  }

  /** Counts the self-tests that have passed in any of the token's workers since the broker started. */
  passedTests(token: TokenAdapter): number {
    return this.#passed.get(token) ?? 0;
  }

  /** Counts the times that a version has begun to fail on a token. It never falls. */
  get failureOnsets(): number {
    return this.#loginsOf().reduce((sum, { failed }) => sum + failed.onsets, this.#onsetsOfEndedLogins);
  }

  dueTests(version: KeyVersion): readonly DueTest[] {
    return this.#loginsOf().flatMap((login) => {
      const isRetest = login.mayRetest(version);
      if (!isRetest && !login.isUntested(version)) return [];
      return { token: login.token, isRetest, run: (requester) => login.queue.demand(version, requester) };
    });
  }

  /** Runs the version's due tests on `tokens`, until it is verified on one. So a slow token holds back no other. */
  async test(
    version: KeyVersion,
    tokens: readonly TokenAdapter[] = this.tokens,
    requester: string = BROKER,
  ): Promise<void> {
    const isProven = (): boolean =>
      this.bindings(version.id).some(({ token }) => tokens.includes(token) && isLoggedIn(token));
    if (isProven()) return;
    const passed = Promise.withResolvers<void>();
    const tests = this.dueTests(version)
      .filter(({ token }) => tokens.includes(token))
      .map(async ({ run }) => {
        await run(requester);
        if (isProven()) passed.resolve();
      });
    await Promise.race([passed.promise, Promise.all(tests)]);
  }

  /** Tests a version wherever it is untested, such as on a token that logged in during the version's creation. */
  async bindIfMissing(version: KeyVersion): Promise<void> {
    const untested = this.dueTests(version).filter(({ isRetest }) => !isRetest);
    await Promise.all(untested.map(({ run }) => run(BROKER)));
  }

  /** Tests a version again on each token where it is verified, in case its object has gone since. */
  async testAgain(version: KeyVersion): Promise<void> {
    const logins = this.#loginsOf().filter(({ proven }) => proven.has(version.id));
    await Promise.all(logins.map(({ queue }) => queue.demand(version, BROKER)));
  }

  /** Queues the untested versions for the background, after the catalog has changed in unknown ways. */
  testInBackground(): void {
    for (const login of this.#loginsOf()) login.testInBackground(login.untested());
  }

  /** Resolves when no version is untested on the token, or its login has ended. */
  async testRemaining(token: TokenAdapter, pace: Pace = 'awaited'): Promise<void> {
    const login = this.#logins.get(token);
    if (login === undefined) return;
    login.testInBackground(login.untested());
    login.queue.setPace(pace);
    await login.queue.settled();
  }

  /** Finds and self-tests every key on a logged-in token. Keys that are already verified stay in use meanwhile. */
  selfTestAll(token: TokenAdapter): Promise<void> {
    this.#logins.get(token)?.testInBackground();
    return this.testRemaining(token);
  }

  /** Call every `SELF_TEST_RETRY_MS`. Retests failed versions, with back-off. */
  retrySelfTests(): void {
    for (const login of this.#loginsOf()) login.tick();
  }

  /**
   * Binds and self-tests the verified keys in one worker, under their existing references, with audit entries. Skips
   * those in `has` and adds each that passes. Returns the first failure.
   */
  async selfTestInWorker(
    token: TokenAdapter,
    worker: TokenAdapter,
    has: Set<number>,
  ): Promise<string | undefined> {
    const proven = this.#logins.get(token)?.proven ?? new Map<string, Proven>();
    // The parallel loops share this iterator.
    const remaining = [...proven.values()].filter(({ binding }) => !has.has(binding.object)).values();
    const round = newRound();
    let failure: string | undefined;
    const testInTurn = async (): Promise<void> => {
      for (const one of remaining) {
        if (!isLoggedIn(worker)) failure ??= worker.advice ?? 'it was stopped';
        if (failure !== undefined) return;
        const finding = await this.#testInWorker(worker, one, round);
        if (finding === undefined) has.add(one.binding.object);
        // Ignore a key that was destroyed meanwhile.
        else if (proven.has(one.version.id)) failure ??= `${one.version.id}: ${finding}`;
      }
    };
    await Promise.all(Array.from({ length: parallelTests(worker, 'exclusive') }, testInTurn));
    return failure;
  }

  async #testInWorker(
    worker: TokenAdapter,
    { binding, version, object }: Proven,
    round: number,
  ): Promise<string | undefined> {
    let examined = await examineObject(worker, version, object, this.#options, round, binding.object);
    if (examined.finding === undefined && !isDeepStrictEqual(examined.bound.permitted, binding.permitted))
      examined = { finding: 'it permits other mechanisms than before', isTransient: false, isMissing: false };
    if (examined.finding === undefined) this.#countPassed(binding.token);
    await auditSelfTest(worker, version, object, examined, this.#options);
    return examined.finding;
  }

  /** True until every test of the last login or `selfTestAll` has ended. */
  isProving(token: TokenAdapter): boolean {
    return this.#logins.get(token)?.queue.hasBackgroundWork === true;
  }

  /** Ignores earlier results. Returns false if the object fails or the token does not respond. */
  async selfTestNow(version: KeyVersion, object: TokenObject): Promise<boolean> {
    const login = this.#loginHolding(object);
    if (login === undefined || !isLoggedIn(login.token)) return false;
    return await login.test(version, object);
  }

  /** Runs an audited self-test of an object that is not in the catalog, and leaves it unbound. */
  async examine(token: TokenAdapter, version: KeyVersion, object: TokenObject): Promise<Examined> {
    const examined = await examineObject(token, version, object, this.#options);
    if (examined.finding === undefined) token.administration.release(examined.bound.object);
    await auditSelfTest(token, version, object, examined, this.#options);
    return examined;
  }

  /** Resolves when the tests that are pending now have ended, at their own pace. */
  async settled(tokens?: readonly TokenAdapter[]): Promise<void> {
    await Promise.all(this.#loginsOf(tokens).map((login) => login.settled()));
  }

  /** Call at shutdown. Resolves when the running tests have ended. The log key can still be tested on demand. */
  stopBackground(): Promise<void> {
    for (const login of this.#loginsOf()) login.queue.dropBackground();
    return this.settled();
  }

  /** True if the object was missing or did not match the catalog at its last test. False after a transient error. */
  isRefuted(token: TokenAdapter, keyId: string): boolean {
    const cause = this.#logins.get(token)?.failed.causeOf(keyId);
    return cause === 'lost' || cause === 'different';
  }

  /** True if a working token refused the key's last self-test. */
  isRefused(token: TokenAdapter, keyId: string): boolean {
    return this.#logins.get(token)?.failed.causeOf(keyId) === 'refused';
  }

  /** Drops a binding whose object is missing, until a retest finds it. Ignores a binding from an earlier login. */
  revoke({ token, object }: Binding, keyId: string, why: string): void {
    this.#logins.get(token)?.revoke(object, keyId, why, 'lost');
  }

  /** Drops a binding that failed the broker's own input, even a key's last: its handle may name another key. */
  refused({ token, object }: Binding, keyId: string, why: string): void {
    this.#logins.get(token)?.revoke(object, keyId, why, 'refused');
  }

  /** Binds and self-tests a newly created version. Throws if it fails on any of its tokens. */
  async adopt(version: KeyVersion): Promise<void> {
    const logins: LoginKeys[] = [];
    for (const object of version.objects) {
      const login = this.#loginHolding(object);
      if (login === undefined) throw new Error(`token ${object.tokenSerial} is not configured`);
      logins.push(login);
      await login.test(version, object);
      const why = login.failed.findings.get(version.id);
      if (why !== undefined)
        throw new AdapterError('KEY_UNUSABLE', `${version.id} on ${login.token.name}: ${why}`, {
          performed: 'no',
        });
    }
    // A concurrent login drops the binding and does not restore it, because the version is not in the catalog yet.
    const voided = logins.find(({ token }) => this.#logins.get(token)?.proven.has(version.id) !== true);
    if (voided !== undefined) {
      throw new AdapterError(
        'TOKEN_UNREACHABLE',
        `${voided.token.name} lost its login or logged in again meanwhile: try again`,
        {
          performed: 'no',
        },
      );
    }
  }

  /** Call if a new version was not stored. Never rejects, so that the caller can report why it was not. */
  async withdraw(attempt: KeyVersion): Promise<void> {
    const { catalog, audit, log } = this.#options;
    const entries = withdrawals(attempt, catalog.find(attempt.name, attempt.version));
    try {
      await Promise.all(entries.map((entry) => audit.append(entry)));
    } catch (error) {
      log('error', 'cannot withdraw a public key in the audit log', {
        key: attempt.id,
        error: String(error),
      });
    }
  }

  forget(version: KeyVersion): void {
    this.#onceExtractable.delete(version.id);
    for (const login of this.#loginsOf()) login.forget(version.id);
  }

  #loginsOf(tokens: readonly TokenAdapter[] = [...this.#logins.keys()]): readonly LoginKeys[] {
    return tokens.flatMap((token) => this.#logins.get(token) ?? []);
  }

  #loginHolding({ tokenSerial }: TokenObject): LoginKeys | undefined {
    const token = this.tokenOf(tokenSerial);
    return token && this.#logins.get(token);
  }

  #changed(token: TokenAdapter): void {
    if (!this.#logins.has(token)) return;
    // Include a drained token. It still signs checkpoints, and may return to service at any time.
    if (isLoggedIn(token) && token.loginGeneration !== this.#logins.get(token)?.generation) {
      this.#endLogin(token);
      this.#beginLogin(token);
    }
    this.#options.onChange();
  }

  #endLogin(token: TokenAdapter): void {
    const login = this.#logins.get(token);
    if (login === undefined) return;
    login.end();
    this.#onsetsOfEndedLogins += login.failed.onsets;
    this.#logins.set(token, undefined);
    for (const keyId of login.proven.keys()) this.#updateBindings(keyId);
  }

  #beginLogin(token: TokenAdapter): void {
    const { tokens, log, onChange } = this.#options;
    const changed = (keyId: string): void => {
      this.#updateBindings(keyId);
      onChange();
    };
    const login = new LoginKeys(token, this.#options, {
      passed: (keyId, onceExtractable) => {
        if (onceExtractable) this.#onceExtractable.add(keyId);
        this.#countPassed(token);
        changed(keyId);
      },
      dropped: changed,
    });
    this.#logins.set(token, login);
    const namesake = tokens
      .slice(0, tokens.indexOf(token))
      .find(({ info }) => info?.serial === token.info?.serial);
    if (namesake === undefined) {
      login.testInBackground();
      return;
    }
    // Some modules give all their tokens the same serial, so records about one would be applied to the other.
    const why = `token ${token.name} has the serial of token ${namesake.name}: they cannot be told apart`;
    log('error', 'a token is not used', { token: token.name, why });
    login.refuseAll(why);
  }

  #countPassed(token: TokenAdapter): void {
    this.#passed.set(token, this.passedTests(token) + 1);
  }

  #updateBindings(keyId: string): void {
    const bindings = this.#loginsOf().flatMap(({ proven }) => proven.get(keyId)?.binding ?? []);
    if (bindings.length === 0) this.#bindings.delete(keyId);
    else this.#bindings.set(keyId, bindings);
  }
}
