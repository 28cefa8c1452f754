/** Decides whether a vendor's or unknown return code was caused by the request or by the token. */

import {
  AdapterError,
  type DecryptOperation,
  isUnknownCode,
  type ObjectRef,
  type OperationContext,
  type SignOperation,
  type TokenAdapter,
} from '../adapter.ts';

type Operations = Pick<TokenAdapter, 'sign' | 'encrypt' | 'decrypt' | 'random'>;
type Probe = (context: OperationContext) => Promise<unknown>;

/** Bounds the delay before the request fails over. */
const PROBE_MS = 1000;
const PROBE_BYTES = 8;
const FAULTS_TO_RESTART = 3;

interface FaultListener {
  /** `isPersistent`: keys that used to work keep failing, so a new worker and login may help. */
  faulty(error: AdapterError, isPersistent: boolean): void;
  now(): number;
}

/**
 * After an unknown code, replays the key's self-test, which has passed during this login. Only a failed replay counts
 * against the token, so a caller's bad input cannot take it down. The replay's result is discarded.
 */
export class UnknownCodeCheck implements Operations {
  readonly #operations: Operations;
  readonly #listener: FaultListener;
  readonly #knownGood = new Map<ObjectRef, Probe>();
  #faultsInRow = 0;

  constructor(operations: Operations, listener: FaultListener) {
    this.#operations = operations;
    this.#listener = listener;
  }

  /** Call at each login, which invalidates all references. */
  reset(): void {
    this.#knownGood.clear();
    this.#faultsInRow = 0;
  }

  forget(object: ObjectRef): void {
    this.#knownGood.delete(object);
  }

  sign(operation: SignOperation, context: OperationContext): Promise<Uint8Array> {
    const replay: Probe | undefined = context.isOwn && ((own) => this.#operations.sign(operation, own));
    return this.#checked(this.#operations.sign(operation, context), operation.object, context, replay);
  }

  decrypt(operation: DecryptOperation, context: OperationContext): Promise<Uint8Array> {
    const replay: Probe | undefined = context.isOwn && ((own) => this.#operations.decrypt(operation, own));
    return this.#checked(this.#operations.decrypt(operation, context), operation.object, context, replay);
  }

  /** Never replayed, because each encryption counts towards the key's limit. */
  encrypt(object: ObjectRef, plaintext: Uint8Array, associatedData: Uint8Array, context: OperationContext) {
    return this.#checked(
      this.#operations.encrypt(object, plaintext, associatedData, context),
      object,
      context,
    );
  }

  random(bytes: number, context: OperationContext): Promise<Uint8Array> {
    return this.#operations.random(bytes, context).catch(async (error: unknown) => {
      const probe: Probe = (own) => this.#operations.random(PROBE_BYTES, own);
      throw isUnknownCode(error) && (await this.#fails(probe, context)) ? this.#fault(error, false) : error;
    });
  }

  #checked<T>(result: Promise<T>, object: ObjectRef, context: OperationContext, replay?: Probe): Promise<T> {
    return result.then(
      (value) => {
        this.#faultsInRow = 0;
        if (replay !== undefined && !this.#knownGood.has(object)) this.#knownGood.set(object, replay);
        return value;
      },
      async (error: unknown) => {
        if (!isUnknownCode(error)) throw error;
        const probe = this.#knownGood.get(object);
        // A first self-test has valid input. It causes no restart, or one bad key would make the worker loop.
        if (probe === undefined) throw context.isOwn ? this.#fault(error, false) : error;
        if (!(await this.#fails(probe, context))) throw error;
        throw this.#fault(error, ++this.#faultsInRow === FAULTS_TO_RESTART);
      },
    );
  }

  /** False unless the token itself returned an error. A full queue or a missed deadline is no evidence. */
  #fails(probe: Probe, { deadline }: OperationContext): Promise<boolean> {
    return probe({ deadline: Math.min(deadline, this.#listener.now() + PROBE_MS), isOwn: true }).then(
      () => false,
      (error: unknown) =>
        error instanceof AdapterError && error.ckr !== undefined && error.reason !== 'SESSION_LIMIT',
    );
  }

  #fault({ message, performed, ckr }: AdapterError, isPersistent: boolean): AdapterError {
    const error = new AdapterError('TOKEN_UNREACHABLE', message, { performed, ckr });
    this.#listener.faulty(error, isPersistent);
    return error;
  }
}
