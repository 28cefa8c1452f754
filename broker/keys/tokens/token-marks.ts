/** Tests an operation with the broker's own input after a device error, and remembers where it fails. */

import {
  AdapterError,
  DeviceRefusal,
  isAmbiguousRejection,
  type TokenAdapter,
  type TokenTrace,
} from '../../../hsm-adapters/adapter.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import type { StoredMark } from '../../common/alarms/alarm.ts';
import { deviceErrorText } from '../../common/errors/adapter-failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { auditSelfTest } from '../examine-object.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import {
  isTransientTokenError,
  type KeyOperation,
  SELF_TEST_TIMEOUT_MS,
  type SelfTestOptions,
  testOperation,
} from '../key-self-test.ts';
import { isDestroyedOrDestroying } from '../key-state.ts';
import { type Binding, isLoggedIn, type TokenKeys } from '../token-keys.ts';
import { type Doubt, doubtedUses, ResultDoubts } from './result-doubts.ts';

/** An operation that has failed on one token with the broker's own input. */
export interface Mark extends KeyOperation {
  readonly why: string;
}

interface ScheduledMark extends Mark {
  readonly failures: number;
  readonly dueAtTick: number;
}

/** `wrong`: the device gave a wrong result without an error. `unknown`: it gave no answer, such as when its queue was full. */
export type Outcome = 'passed' | 'failed' | 'wrong' | 'unknown';

interface Options extends SelfTestOptions {
  readonly keys: TokenKeys;
  readonly catalog: Pick<KeyCatalog, 'find' | 'all'>;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly log: Log;
}

/** The maps are keyed by `operationName`. */
class TokenRecord {
  readonly marks = new Map<string, ScheduledMark>();
  readonly running = new Map<string, Promise<Outcome>>();
  /** The tests that requests have triggered in this tick. */
  readonly triggered = new Map<string, number>();
  /** The ids of versions that have failed their self-test, and have not been seen to pass since. */
  readonly recovering = new Set<string>();
  retesting: Promise<void> | undefined;
  readmissions = 0;
}

/** The ticks to wait after the first, second and later failures in a row. */
const BACK_OFF = [1, 1, 2, 4, 8];
const MAX_BACK_OFF = 12;
const TRIGGERED_TESTS_PER_TICK = 2;
const FAILED_RETESTS_PER_TICK = 4;
const GONE = 'the object is gone';

/**
 * A mark covers one operation and algorithm of one version on one token. The pool avoids a marked token while another
 * can serve the request. A failure that puts the key's identity in doubt revokes the binding, even a key's last.
 *
 * Invariants: a request's return code only triggers a test, and the test's outcome decides. Each test is audited.
 */
export class TokenMarks {
  readonly doubts = new ResultDoubts();
  readonly #options: Options;
  readonly #records = new WeakMap<TokenAdapter, TokenRecord>();
  #ticks = 0;
  #isClosed = false;

  constructor(options: Options) {
    this.#options = options;
  }

  of(token: TokenAdapter): readonly Mark[] {
    return [...this.#record(token).marks.values()];
  }

  has(token: TokenAdapter, operation: KeyOperation): boolean {
    const { marks } = this.#record(token);
    return marks.size > 0 && marks.has(operationName(operation));
  }

  /** Returns the doubts about versions that are still unusable on the token, the oldest first. */
  standingDoubts(token: TokenAdapter): Doubt[] {
    return this.doubts
      .of(token)
      .filter(({ version }) => this.#options.keys.report(token).unusable.has(version.id));
  }

  /** False if no request can ask the token for this operation any more. */
  isNeeded(token: TokenAdapter, operation: KeyOperation): boolean {
    const version = this.#options.catalog.find(operation.version.name, operation.version.version);
    return version !== undefined && isNeeded(token, { ...operation, version });
  }

  /** Takes over a mark from before the start. The next tick retests it. */
  restore(token: TokenAdapter, stored: StoredMark): void {
    const version = this.#options.catalog.find(stored.key, stored.version);
    if (version === undefined) return;
    const algorithm = version.algorithms.find((one) => one === stored.algorithm);
    if (algorithm === undefined) return;
    const operation = { version, call: stored.call, algorithm };
    if (!isCoveredBySelfTest(operation)) this.#mark(token, operation, stored.why);
  }

  /** Call after a request's attempt has failed. Returns the error to act on. Waits for a test only if the retry depends on it. */
  async diagnose(
    binding: Binding,
    operation: KeyOperation,
    error: unknown,
    deadline: number,
  ): Promise<unknown> {
    if (!(error instanceof AdapterError)) return error;
    const { keys } = this.#options;
    const { id } = operation.version;
    if (error.ckr === undefined) {
      // The worker has dropped the reference, whatever the input was.
      if (error.reason === 'KEY_MISSING_ON_TOKEN') keys.revoke(binding, id, GONE);
      // The worker itself refuses the object, as when it finds another key after a reconnect.
      if (error.reason === 'KEY_UNUSABLE') void this.#trigger(binding, operation);
      return error;
    }
    // In these two cases the supervisor has already seen the broker's own input fail: for the token, or for the key.
    if (isTokenFailure(error)) return error;
    if (error instanceof DeviceRefusal && error.reason === 'KEY_UNUSABLE') {
      keys.refused(binding, id, error.message);
      return error;
    }
    if (error.reason === 'CIPHERTEXT_REJECTED' && !(error instanceof DeviceRefusal)) {
      const outcome = await byDeadline(this.#trigger(binding, operation), deadline);
      return hasFailed(outcome) ? new DeviceRefusal('KEY_UNUSABLE', error) : error;
    }
    if (error.reason === 'KEY_MISSING_ON_TOKEN')
      await byDeadline(this.#trigger(binding, operation), deadline);
    else if (!this.has(binding.token, operation)) void this.#trigger(binding, operation);
    return error;
  }

  /** Runs a test that starts after this call. It has no rate limit, so the caller must have one. */
  async testNow(
    binding: Binding,
    operation: KeyOperation,
    deadline: number,
    trace?: TokenTrace,
  ): Promise<Outcome> {
    const earlier = Promise.resolve(this.#record(binding.token).running.get(operationName(operation)));
    return await byDeadline(
      earlier.then(() => this.#test(binding, operation, trace)),
      deadline,
    );
  }

  /** Call every `SELF_TEST_RETRY_MS`. Resolves when the retests that are due have ended. */
  async tick(): Promise<void> {
    this.#ticks++;
    const retests = this.#options.keys.tokens.map((token) => {
      const record = this.#record(token);
      record.triggered.clear();
      this.#endDoubts(token);
      record.retesting ??= this.#retest(token, record).finally(() => {
        record.retesting = undefined;
      });
      return record.retesting;
    });
    await Promise.all(retests);
  }

  /** After the token's login and self-tests, retests its marks and encrypts with each active AES-GCM version. */
  async readmit(token: TokenAdapter): Promise<void> {
    const { keys, catalog } = this.#options;
    const record = this.#record(token);
    record.readmissions++;
    try {
      await untilLoggedIn(token);
      await keys.testRemaining(token);
      const unmarked = catalog
        .all()
        .map(encryptionWith)
        .filter((one) => !this.has(token, one));
      // The parallel loops share this iterator.
      const remaining = [...record.marks.values(), ...unmarked].values();
      const testInTurn = async (): Promise<void> => {
        for (const operation of remaining) await this.#testIfNeeded(token, operation);
      };
      await Promise.all(Array.from({ length: Math.ceil(token.capacity / 2) }, testInTurn));
    } finally {
      record.readmissions--;
    }
  }

  isReadmitting(token: TokenAdapter): boolean {
    return isLoggedIn(token) && this.#record(token).readmissions > 0;
  }

  /** Resolves when the running tests have ended and are audited. */
  async settled(): Promise<void> {
    await Promise.all(
      this.#options.keys.tokens.flatMap((token) => [...this.#record(token).running.values()]),
    );
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.settled();
  }

  #record(token: TokenAdapter): TokenRecord {
    let record = this.#records.get(token);
    if (record === undefined) {
      record = new TokenRecord();
      this.#records.set(token, record);
    }
    return record;
  }

  async #retest(token: TokenAdapter, record: TokenRecord): Promise<void> {
    const due = [...record.marks.values()]
      .filter(({ dueAtTick }) => dueAtTick <= this.#ticks)
      .sort((a, b) => a.dueAtTick - b.dueAtTick);
    let failures = 0;
    for (const mark of due) {
      if (hasFailed(await this.#testIfNeeded(token, mark))) failures++;
      if (failures === FAILED_RETESTS_PER_TICK) break;
    }
    await this.#encryptWithRecovered(token, record);
  }

  /** A self-test only decrypts, so a version that passes it again has not shown that it encrypts. */
  async #encryptWithRecovered(token: TokenAdapter, { recovering }: TokenRecord): Promise<void> {
    const { keys, catalog } = this.#options;
    const { unusable } = keys.report(token);
    for (const id of unusable.keys()) recovering.add(id);
    for (const id of recovering) {
      if (unusable.has(id)) continue;
      recovering.delete(id);
      const [name = '', number] = id.split('#');
      const version = catalog.find(name, Number(number));
      if (version !== undefined) await this.#testIfNeeded(token, encryptionWith(version));
    }
  }

  async #testIfNeeded(token: TokenAdapter, operation: KeyOperation): Promise<Outcome> {
    const { name, version: number, id } = operation.version;
    const version = this.#options.catalog.find(name, number);
    if (version === undefined || !isNeeded(token, { ...operation, version })) {
      this.#record(token).marks.delete(operationName(operation));
      return 'unknown';
    }
    const binding = this.#bindingOn(token, id);
    if (binding === undefined) return 'unknown';
    return await this.#test(binding, { ...operation, version });
  }

  #bindingOn(token: TokenAdapter, keyId: string): Binding | undefined {
    if (!isLoggedIn(token)) return undefined;
    return this.#options.keys.bindings(keyId).find((binding) => binding.token === token);
  }

  #isCurrent({ token, object }: Binding, keyId: string): boolean {
    return this.#bindingOn(token, keyId)?.object === object;
  }

  /** Limits the tests that requests cause. Beyond the limit, the last outcome stands until the next tick. */
  async #trigger({ token }: Binding, operation: KeyOperation): Promise<Outcome> {
    // A self-test may have replaced the request's binding, which is no failure.
    const binding = this.#bindingOn(token, operation.version.id);
    if (binding === undefined) return 'failed';
    const { running, triggered, marks } = this.#record(binding.token);
    const name = operationName(operation);
    if (!running.has(name)) {
      const count = triggered.get(name) ?? 0;
      if (count >= TRIGGERED_TESTS_PER_TICK) return marks.has(name) ? 'failed' : 'unknown';
      triggered.set(name, count + 1);
    }
    return await this.#test(binding, operation);
  }

  /** Starts a test, or joins the running one. Never rejects. */
  #test(binding: Binding, operation: KeyOperation, trace?: TokenTrace): Promise<Outcome> {
    const { running } = this.#record(binding.token);
    const name = operationName(operation);
    const test =
      running.get(name) ?? this.#run(binding, operation, trace).finally(() => running.delete(name));
    running.set(name, test);
    return test;
  }

  async #run(binding: Binding, operation: KeyOperation, trace?: TokenTrace): Promise<Outcome> {
    const { token } = binding;
    const { id } = operation.version;
    if (this.#isClosed) return 'unknown';
    if (!this.#isCurrent(binding, id)) return 'failed';
    const object = operation.version.objects.find(({ tokenSerial }) => tokenSerial === token.info?.serial);
    const beganAt = Date.now();
    let finding: string | undefined;
    try {
      finding = await testOperation(binding, operation, this.#options, trace);
    } catch (error) {
      // The token was not called, such as when the encryption could not be counted.
      if (!(error instanceof AdapterError)) return 'unknown';
      if (rejectsCanary(operation, error)) this.#doubt(token, operation, isCertainRejection(error));
      const outcome = this.#applyError(binding, operation, error);
      const incomplete = { finding: deviceErrorText(error), isTransient: true };
      await auditSelfTest(token, operation.version, object, incomplete, this.#options, operation);
      return outcome;
    }
    if (finding === undefined) {
      this.#unmark(token, operation);
      if (hasKnownAnswer(operation)) this.doubts.passed(token, operation.version, beganAt);
    } else {
      this.#doubt(token, operation, true);
      this.#options.keys.refused(binding, id, finding);
      if (!isCoveredBySelfTest(operation)) this.#mark(token, operation, finding);
    }
    await auditSelfTest(token, operation.version, object, { finding }, this.#options, operation);
    return finding === undefined ? 'passed' : 'wrong';
  }

  /** A version is bound again only after it has passed its self-test. */
  #endDoubts(token: TokenAdapter): void {
    for (const { version } of this.doubts.of(token)) {
      if (this.#bindingOn(token, version.id) !== undefined) this.doubts.end(token, version);
    }
  }

  #doubt(token: TokenAdapter, operation: KeyOperation, isCertain: boolean): void {
    if (!hasKnownAnswer(operation)) return;
    const doubt = this.doubts.failed(token, operation.version, isCertain);
    if (doubt === undefined) return;
    this.#options.log('error', 'a token failed a known-answer test, so its results are in doubt', {
      token: token.name,
      key: operation.version.id,
      since: doubt.since,
      command: doubtedUses(token, doubt),
    });
  }

  #applyError(binding: Binding, operation: KeyOperation, error: AdapterError): Outcome {
    const { keys } = this.#options;
    const { id } = operation.version;
    const why = deviceErrorText(error);
    if (isTokenFailure(error)) return 'failed';
    if (error.ckr === undefined && isTransientTokenError(error)) return 'unknown';
    if (error.reason === 'KEY_MISSING_ON_TOKEN') keys.revoke(binding, id, GONE);
    // A handle that cannot decrypt the canary may name another key.
    else if (operation.call === 'decrypt' && error.reason !== 'SESSION_LIMIT') keys.refused(binding, id, why);
    if (this.#isCurrent(binding, id) || !isCoveredBySelfTest(operation))
      this.#mark(binding.token, operation, why);
    return 'failed';
  }

  #mark(token: TokenAdapter, operation: KeyOperation, why: string): void {
    const { marks } = this.#record(token);
    const name = operationName(operation);
    const before = marks.get(name)?.failures ?? 0;
    const dueAtTick = this.#ticks + (BACK_OFF[before] ?? MAX_BACK_OFF);
    const { version, call, algorithm } = operation;
    marks.set(name, { version, call, algorithm, why, failures: before + 1, dueAtTick });
    if (before === 0)
      this.#options.log('error', 'a token fails an operation', { token: token.name, operation: name, why });
  }

  #unmark(token: TokenAdapter, operation: KeyOperation): void {
    const name = operationName(operation);
    if (this.#record(token).marks.delete(name))
      this.#options.log('info', 'a token performs an operation again', {
        token: token.name,
        operation: name,
      });
  }
}

export function hasFailed(outcome: Outcome): boolean {
  return outcome === 'failed' || outcome === 'wrong';
}

export function describeMark(mark: Mark): string {
  return `${operationName(mark)}: ${mark.why}`;
}

export function operationName({ version, call, algorithm }: KeyOperation): string {
  return `${call} ${algorithm} with ${version.id}`;
}

function encryptionWith(version: KeyVersion): KeyOperation {
  return { version, call: 'encrypt', algorithm: 'A256GCM' };
}

/** False if no request can ask the token for this operation. */
function isNeeded(token: TokenAdapter, { version, call, algorithm }: KeyOperation): boolean {
  if (isDestroyedOrDestroying(version.state)) return false;
  if (!version.algorithms.includes(algorithm)) return false;
  if (!version.objects.some(({ tokenSerial }) => tokenSerial === token.knownSerial)) return false;
  if (call !== 'encrypt') return true;
  return version.state === 'active' && !version.decryptOnly;
}

/** True if a revoked binding cannot return until this operation works. */
function isCoveredBySelfTest({ version, call }: KeyOperation): boolean {
  return call !== 'encrypt' && version.algorithms.length === 1;
}

/** True for the test that compares a secret key with its reference value. */
function hasKnownAnswer({ version, call, algorithm }: KeyOperation): boolean {
  if (call === 'mac') return algorithm === version.algorithms[0];
  return call === 'decrypt' && algorithm === 'A256GCM';
}

/** A module with one code for everything makes a rejected canary look like a key that it refuses. */
function rejectsCanary({ call }: KeyOperation, error: AdapterError): boolean {
  if (call !== 'decrypt') return false;
  if (error instanceof DeviceRefusal) return error.reason !== 'SESSION_LIMIT';
  return error.reason === 'CIPHERTEXT_REJECTED';
}

function isCertainRejection(error: AdapterError): boolean {
  return !(error instanceof DeviceRefusal) && !isAmbiguousRejection(error);
}

/** The circuit breaker and the supervisor handle these. */
function isTokenFailure({ reason }: AdapterError): boolean {
  return reason === 'TOKEN_UNREACHABLE' || reason === 'SESSION_LOST';
}

/** The test continues after the deadline. */
function byDeadline(test: Promise<Outcome>, deadline: number): Promise<Outcome> {
  const late = Promise.withResolvers<Outcome>();
  const waitMs = Math.max(0, Math.min(SELF_TEST_TIMEOUT_MS, deadline - performance.now()));
  const timer = setTimeout(late.resolve, waitMs, 'unknown');
  return Promise.race([test, late.promise]).finally(() => clearTimeout(timer));
}

async function untilLoggedIn(token: TokenAdapter): Promise<void> {
  if (isLoggedIn(token)) return;
  const loggedIn = Promise.withResolvers<void>();
  const unwatch = token.watch(() => {
    if (isLoggedIn(token)) loggedIn.resolve();
  });
  await loggedIn.promise;
  unwatch();
}
