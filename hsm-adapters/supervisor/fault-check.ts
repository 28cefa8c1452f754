/** Decides whether a return code was caused by the request, by its key or by the token. */

import {
  AdapterError,
  type AdapterReason,
  type DecryptOperation,
  DeviceRefusal,
  type ObjectRef,
  type OperationContext,
  type SignOperation,
  type TokenAdapter,
} from '../adapter.ts';
import type { Timers } from '../processes/child-process.ts';

type Operations = Pick<TokenAdapter, 'sign' | 'encrypt' | 'decrypt' | 'random' | 'probe'>;
type KnownGood = (context: OperationContext) => Promise<unknown>;
type Outcome = 'passed' | 'failed' | 'unknown';

/** Bounds the delay before the request fails over. The check itself continues. */
const WAIT_MS = 1000;
const OTHER_KEYS = 4;
const FAULTS_TO_RESTART = 3;
/** The reasons of codes that never replace a worker. The broker tests the operation that returned them. */
const SPECIFIC: ReadonlySet<AdapterReason> = new Set([
  'REQUEST_INVALID',
  'KEY_UNUSABLE',
  'KEY_MISSING_ON_TOKEN',
  'OPERATION_UNSUPPORTED',
  'TOKEN_LOGIN_BLOCKED',
  'CANCELLED',
]);
/** Once confirmed, these mean that the library, the device or the login is lost. Only a new worker can recover. */
const FATAL: ReadonlySet<string | undefined> = new Set([
  'CKR_SLOT_ID_INVALID',
  'CKR_DEVICE_REMOVED',
  'CKR_TOKEN_NOT_PRESENT',
  'CKR_TOKEN_NOT_RECOGNIZED',
  'CKR_USER_NOT_LOGGED_IN',
  'CKR_CRYPTOKI_NOT_INITIALIZED',
  'CKR_FIPS_SELF_TEST_FAILED',
  'CKR_LIBRARY_LOAD_FAILED',
]);

/** Receives an error after which a known-good operation failed too. `needsWorker`: a new worker and login may help. */
type FaultListener = (error: AdapterError, needsWorker: boolean) => void;

/**
 * Modules return the same codes for a damaged ciphertext, a quota, one key's permission and a dead device. So after an
 * error this replays self-tests that have passed during this login, and discards their results:
 *
 * - If the key's own passes, the device refused the request.
 * - If only another key's passes, the device refused the key.
 * - Otherwise the token has failed. Nothing else counts towards its circuit breaker or replaces its worker.
 */
export class FaultCheck implements Operations {
  readonly #operations: Operations;
  readonly #timers: Timers;
  readonly #onFault: FaultListener;
  /** Keys whose replay has failed come last. */
  #knownGood = new Map<ObjectRef, KnownGood>();
  #faultsInRow = 0;

  constructor(operations: Operations, timers: Timers, onFault: FaultListener) {
    this.#operations = operations;
    this.#timers = timers;
    this.#onFault = onFault;
  }

  /** Call at each login, which invalidates all references. */
  reset(): void {
    this.#knownGood = new Map();
    this.#faultsInRow = 0;
  }

  forget(object: ObjectRef): void {
    this.#knownGood.delete(object);
  }

  sign(operation: SignOperation, context: OperationContext): Promise<Uint8Array> {
    const { object, algorithm } = operation;
    const replay: KnownGood | undefined = context.isOwn && ((own) => this.#operations.sign(operation, own));
    // Every digest is valid input, so its refusal can only be temporary.
    const refusal = /^[ERP]S/.test(algorithm) ? 'SESSION_LIMIT' : 'REQUEST_INVALID';
    return this.#checked(this.#operations.sign(operation, context), object, context, refusal, replay);
  }

  decrypt(operation: DecryptOperation, context: OperationContext): Promise<Uint8Array> {
    const replay: KnownGood | undefined =
      context.isOwn && ((own) => this.#operations.decrypt(operation, own));
    const result = this.#operations.decrypt(operation, context);
    return this.#checked(result, operation.object, context, 'CIPHERTEXT_REJECTED', replay);
  }

  /** Never replayed, because each encryption counts towards the key's limit. */
  encrypt(object: ObjectRef, plaintext: Uint8Array, associatedData: Uint8Array, context: OperationContext) {
    const result = this.#operations.encrypt(object, plaintext, associatedData, context);
    return this.#checked(result, object, context, 'REQUEST_INVALID');
  }

  random(bytes: number, context: OperationContext): Promise<Uint8Array> {
    return this.#operations
      .random(bytes, context)
      .catch((error: unknown) => this.#failed(error, undefined, context.deadline, 'SESSION_LIMIT'));
  }

  probe(context: OperationContext): Promise<unknown> {
    return this.#operations
      .probe(context)
      .catch((error: unknown) => this.#failed(error, undefined, context.deadline, 'SESSION_LIMIT'));
  }

  administered<T>(result: Promise<T>): Promise<T> {
    return result.catch((error: unknown) => {
      if (error instanceof AdapterError && error.reason === 'INVARIANT_BROKEN') throw error;
      return this.#failed(error, undefined, Number.POSITIVE_INFINITY, 'KEY_UNUSABLE');
    });
  }

  #checked<T>(
    result: Promise<T>,
    object: ObjectRef,
    { deadline }: OperationContext,
    refusal: DeviceRefusal['reason'],
    replay?: KnownGood,
  ): Promise<T> {
    return result.then(
      (value) => {
        this.#faultsInRow = 0;
        if (replay !== undefined && !this.#knownGood.has(object)) this.#knownGood.set(object, replay);
        return value;
      },
      (error: unknown) => this.#failed(error, object, deadline, refusal),
    );
  }

  /** `refusal` is the reason to report if the request was the cause. */
  async #failed(
    error: unknown,
    object: ObjectRef | undefined,
    deadline: number,
    refusal: DeviceRefusal['reason'],
  ): Promise<never> {
    if (!(error instanceof AdapterError) || error.ckr === undefined) throw error;
    // A device may reject one message or one mechanism, so only the key's own input shows that it refuses the key.
    const isRejected = error.reason === 'KEY_UNUSABLE' && error.ckr === 'CKR_FUNCTION_REJECTED';
    if (isRejected) throw await this.#byDeadline(this.#diagnoseRejection(error, object), error, deadline);
    if (SPECIFIC.has(error.reason)) throw error;
    // Only a decryption can reject a ciphertext.
    if (error.reason === 'CIPHERTEXT_REJECTED' && refusal === 'CIPHERTEXT_REJECTED') throw error;
    throw await this.#byDeadline(this.#diagnose(error, object, refusal), error, deadline);
  }

  #byDeadline(
    diagnosis: Promise<AdapterError>,
    error: AdapterError,
    deadline: number,
  ): Promise<AdapterError> {
    const late = Promise.withResolvers<AdapterError>();
    const waitMs = Math.max(0, Math.min(WAIT_MS, deadline - this.#timers.now()));
    const cancel = this.#timers.after(waitMs, () => late.resolve(new DeviceRefusal('SESSION_LIMIT', error)));
    return Promise.race([diagnosis.finally(cancel), late.promise]);
  }

  /** A missing permission never counts against the token, and can be granted again. */
  async #diagnoseRejection(error: AdapterError, object: ObjectRef | undefined): Promise<AdapterError> {
    if (object === undefined || !this.#knownGood.has(object)) return new DeviceRefusal('KEY_UNUSABLE', error);
    return (await this.#replay(object)) === 'failed' ? new DeviceRefusal('KEY_UNUSABLE', error) : error;
  }

  async #diagnose(
    error: AdapterError,
    object: ObjectRef | undefined,
    refusal: DeviceRefusal['reason'],
  ): Promise<AdapterError> {
    const own = object !== undefined && this.#knownGood.has(object) ? await this.#replay(object) : undefined;
    const token = own === undefined || own === 'failed' ? await this.#checkToken(object, own) : own;
    const isFull = error.reason === 'SESSION_LIMIT';
    if (token === 'failed' && !isFull) {
      this.#onFault(error, ++this.#faultsInRow >= FAULTS_TO_RESTART || FATAL.has(error.ckr));
      return new AdapterError('TOKEN_UNREACHABLE', error.message, error);
    }
    if (token === 'passed') this.#faultsInRow = 0;
    if (own === 'failed' || token === 'failed') this.#onFault(error, false);
    if (isFull) return error;
    if (token === 'unknown') return new DeviceRefusal('SESSION_LIMIT', error);
    if (object !== undefined && own !== 'passed') return new DeviceRefusal('KEY_UNUSABLE', error);
    // A key operation that never started has not seen the input.
    return new DeviceRefusal(own === 'passed' && error.performed === 'no' ? 'SESSION_LIMIT' : refusal, error);
  }

  /** Prefers keys to the probe, which may work without a login. */
  async #checkToken(object: ObjectRef | undefined, own: 'failed' | undefined): Promise<Outcome> {
    const others: ObjectRef[] = [];
    for (const other of this.#knownGood.keys()) {
      if (other !== object) others.push(other);
      if (others.length === OTHER_KEYS) break;
    }
    if (others.length === 0) return own ?? this.#try((context) => this.#operations.probe(context));
    for (const other of others) {
      const outcome = await this.#replay(other);
      if (outcome !== 'failed') return outcome;
    }
    return 'failed';
  }

  async #replay(object: ObjectRef): Promise<Outcome> {
    const all = this.#knownGood;
    const knownGood = all.get(object);
    if (knownGood === undefined) return 'unknown';
    const outcome = await this.#try(knownGood);
    if (outcome === 'failed' && all.delete(object)) all.set(object, knownGood);
    return outcome;
  }

  /** Has no deadline, because the hang limit ends it. A full queue is no evidence. */
  async #try(knownGood: KnownGood, isRepeat = false): Promise<Outcome> {
    try {
      await knownGood({ deadline: Number.POSITIVE_INFINITY, isOwn: true });
      return 'passed';
    } catch (error) {
      if (!(error instanceof AdapterError)) return 'unknown';
      // The failed request left its operation active. The worker has now closed that session.
      if (error.ckr === 'CKR_OPERATION_ACTIVE' && !isRepeat) return this.#try(knownGood, true);
      return error.ckr !== undefined || error.reason === 'TOKEN_UNREACHABLE' ? 'failed' : 'unknown';
    }
  }
}
