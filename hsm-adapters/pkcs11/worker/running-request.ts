/** Executes sign, encrypt, decrypt and random requests as PKCS#11 calls on one session. */

import { ckrName } from '../cryptoki/ckr.ts';
import { CkrError, CryptokiError, gcmMechanism, type Mechanism, type Settled } from '../cryptoki/cryptoki.ts';
import { GCM_IV_BYTES, GCM_TAG_BYTES, RSA_OAEP_256, type SigningMechanism } from '../cryptoki/mechanisms.ts';
import type { Borrower, PooledSession, Refusal } from '../sessions/session-pool.ts';
import type { WorkerSession } from '../sessions/worker-session.ts';
import type { BoundObject, RequestDispatcher, Sealed } from './request-dispatcher.ts';

const MAX_KNOWN_GOOD_BYTES = 1024;

type Session = PooledSession<WorkerSession>;

/** Keeps every buffer that the module may read alive until the call has settled. */
export abstract class RunningRequest implements Borrower<WorkerSession> {
  readonly admission: RequestDispatcher;
  readonly id: number;
  readonly deadline: number;
  readonly notSession: number = -1;
  /** True once the request has been granted a session or refused. */
  settled = false;

  constructor(admission: RequestDispatcher, id: number, deadline: number) {
    this.admission = admission;
    this.id = id;
    this.deadline = deadline;
  }

  granted(session: Session): void {
    this.settled = true;
    this.admission.began(this.id);
    this.admission.replies.granted?.(this.id);
    try {
      this.begin(session);
    } catch (error) {
      // `begin` throws only before the key is used.
      this.admission.pool.discard(session);
      this.admission.fail(this.id, error, 'before');
    }
  }

  refused(reason: Refusal, cause: unknown): void {
    this.settled = true;
    this.admission.began(this.id);
    if (reason === 'NO_SESSION') this.admission.fail(this.id, cause, 'before');
    else this.admission.replies.failed(this.id, { reason, performed: 'no', message: REFUSALS[reason] });
  }

  /** Calls C_*Init and starts the call that uses the key, inline or on a thread. Must throw only before that call. */
  protected abstract begin(session: Session): void;

  protected end(session: Session): void {
    this.admission.trouble.fine();
    this.admission.pool.giveBack(session);
  }

  protected failed(session: Session, error: unknown): void {
    this.admission.pool.discard(session);
    this.admission.fail(this.id, error, 'run');
  }
}

const REFUSALS: Readonly<Record<Exclude<Refusal, 'NO_SESSION'>, string>> = {
  QUEUE_FULL: 'the queue for a session is full',
  DEADLINE_EXCEEDED: 'the deadline passed in the queue for a session',
  CANCELLED: 'cancelled in the queue for a session',
  TOKEN_UNREACHABLE: 'the worker is stopping',
};

export class SignRequest extends RunningRequest {
  readonly #object: BoundObject;
  readonly #row: SigningMechanism;
  readonly #data: Uint8Array;

  constructor(
    admission: RequestDispatcher,
    id: number,
    deadline: number,
    object: BoundObject,
    row: SigningMechanism,
    data: Uint8Array,
  ) {
    super(admission, id, deadline);
    this.#object = object;
    this.#row = row;
    this.#data = data;
  }

  protected override begin(session: Session): void {
    const { cryptoki, replies } = this.admission;
    const { handle, output } = session.handle;
    const bytes = this.#row.outputBytes(this.#object.spec);
    const room = bytes <= output.length ? output : Buffer.allocUnsafeSlow(bytes);
    cryptoki.signInit(handle, this.#row.mechanism, this.#object.handle);
    const signed: Settled = (error, length) => {
      if (error === undefined) this.#object.counter.calls += 1;
      if (error !== undefined) this.failed(session, error);
      else if (length !== bytes)
        this.failed(session, new CryptokiError(`a signature of ${length} bytes, not ${bytes}`));
      else {
        replies.done(this.id, room.subarray(0, length));
        this.end(session);
      }
    };
    this.#object.placement.place((where) =>
      cryptoki.sign(handle, this.#input(session.handle), room, signed, where),
    );
  }

  #input(session: WorkerSession): Uint8Array {
    const rule = this.#row.data;
    if (rule.kind === 'message' || rule.prefix === undefined) return this.#data;
    rule.prefix.copy(session.input);
    session.input.set(this.#data, rule.prefix.length);
    return session.input.subarray(0, rule.prefix.length + this.#data.length);
  }
}

export class EncryptRequest extends RunningRequest {
  readonly #object: BoundObject;
  readonly #associatedData: Uint8Array;
  readonly #data: Uint8Array;

  constructor(
    admission: RequestDispatcher,
    id: number,
    deadline: number,
    object: BoundObject,
    associatedData: Uint8Array,
    data: Uint8Array,
  ) {
    super(admission, id, deadline);
    this.#object = object;
    this.#associatedData = associatedData;
    this.#data = data;
  }

  protected override begin(session: Session): void {
    const { cryptoki, random, replies } = this.admission;
    const { handle, output } = session.handle;
    const iv = random.draw(handle, GCM_IV_BYTES);
    const bytes = this.#data.length + GCM_TAG_BYTES;
    const room = bytes <= output.length ? output : Buffer.allocUnsafeSlow(bytes);
    // The mechanism points into `iv` and the associated data. This request keeps both alive until it ends.
    cryptoki.encryptInit(handle, gcmMechanism(iv, this.#associatedData), this.#object.handle);
    const encrypted: Settled = (error, length) => {
      if (error === undefined) this.#object.counter.calls += 1;
      if (error !== undefined) this.failed(session, error);
      else if (length !== bytes)
        this.failed(session, new CryptokiError(`a ciphertext of ${length} bytes, not ${bytes}`));
      else {
        const sealed = room.subarray(0, length);
        const ordinal = Buffer.from([session.ordinal >> 8, session.ordinal & 0xff]);
        replies.done(this.id, ordinal, iv, sealed);
        rememberKnownGood(this.#object, { iv, associatedData: this.#associatedData, sealed });
        this.end(session);
      }
    };
    this.#object.placement.place((where) => cryptoki.encrypt(handle, this.#data, room, encrypted, where));
  }
}

export class DecryptRequest extends RunningRequest {
  readonly #object: BoundObject;
  readonly #algorithm: 'A256GCM' | 'RSA-OAEP-256';
  readonly #message: Sealed;
  override readonly notSession: number;

  constructor(
    admission: RequestDispatcher,
    id: number,
    deadline: number,
    object: BoundObject,
    algorithm: 'A256GCM' | 'RSA-OAEP-256',
    notSession: number,
    message: Sealed,
  ) {
    super(admission, id, deadline);
    this.#object = object;
    this.#algorithm = algorithm;
    this.notSession = notSession;
    this.#message = message;
  }

  protected override begin(session: Session): void {
    const { replies } = this.admission;
    const isGcm = this.#algorithm === 'A256GCM';
    this.#decrypt(session, this.#message, (error, plaintext) => {
      if (error !== undefined) this.#rejected(session, error);
      else if (isGcm && plaintext.length !== this.#message.sealed.length - GCM_TAG_BYTES) {
        plaintext.fill(0);
        this.failed(session, new CryptokiError(`a plaintext of ${plaintext.length} bytes`));
      } else {
        replies.done(this.id, plaintext);
        plaintext.fill(0);
        rememberKnownGood(this.#object, this.#message);
        this.end(session);
      }
    });
  }

  #decrypt(
    session: Session,
    message: Sealed,
    done: (error: Error | undefined, plaintext: Buffer) => void,
  ): void {
    const { cryptoki } = this.admission;
    const { handle, output } = session.handle;
    // SoftHSM requires output space for the tag too, and leaves the operation active if the buffer is too small.
    const bytes = message.sealed.length;
    const room = bytes <= output.length ? output : Buffer.allocUnsafeSlow(bytes);
    const how: Mechanism =
      this.#algorithm === 'A256GCM' ? gcmMechanism(message.iv, message.associatedData) : RSA_OAEP_256;
    cryptoki.decryptInit(handle, how, this.#object.handle);
    this.#object.placement.place((where) =>
      cryptoki.decrypt(
        handle,
        message.sealed,
        room,
        (error, length) => {
          if (error === undefined) this.#object.counter.calls += 1;
          done(error, room.subarray(0, length));
        },
        where,
      ),
    );
  }

  /**
   * Some modules return one code for a bad ciphertext and a failing token, so this decrypts a known-good ciphertext.
   * Otherwise any client could take the token out of service. Other modules report invalid data, which gets the same
   * error to avoid a decryption oracle.
   */
  #rejected(session: Session, error: Error): void {
    const { knownGood } = this.#object;
    if (!(error instanceof CkrError)) {
      this.failed(session, error);
      return;
    }
    const name = ckrName(error.ckr);
    if (BAD_DATA.includes(name)) {
      this.admission.pool.discard(session);
      this.#reject(name);
      return;
    }
    const isAmbiguous = this.admission.profile.ambiguousRejections[this.#algorithm].includes(name);
    if (!isAmbiguous || knownGood === undefined) {
      this.failed(session, error);
      return;
    }
    let fresh: Session;
    try {
      fresh = this.admission.pool.replace(session);
    } catch (cause) {
      this.admission.fail(this.id, cause, 'run');
      return;
    }
    try {
      this.#decrypt(fresh, knownGood, (stillBad, plaintext) => {
        plaintext.fill(0);
        if (stillBad !== undefined) {
          this.failed(fresh, error);
          return;
        }
        this.#reject(name);
        this.end(fresh);
      });
    } catch (cause) {
      this.admission.pool.discard(fresh);
      this.admission.fail(this.id, cause, 'run');
    }
  }

  #reject(ckr: string): void {
    this.admission.replies.failed(this.id, {
      reason: 'CIPHERTEXT_REJECTED',
      performed: 'unknown',
      message: 'the ciphertext cannot be decrypted',
      ckr,
    });
  }
}

/** Codes for invalid input. In a decryption they can only refer to the ciphertext. */
const BAD_DATA: readonly string[] = ['CKR_DATA_INVALID', 'CKR_DATA_LEN_RANGE'];

export class RandomRequest extends RunningRequest {
  readonly #bytes: number;

  constructor(admission: RequestDispatcher, id: number, deadline: number, bytes: number) {
    super(admission, id, deadline);
    this.#bytes = bytes;
  }

  protected override begin(session: Session): void {
    const drawn = this.admission.random.draw(session.handle.handle, this.#bytes);
    this.admission.replies.done(this.id, drawn);
    drawn.fill(0);
    this.end(session);
  }
}

function rememberKnownGood(object: BoundObject, message: Sealed): void {
  if (object.knownGood !== undefined || message.sealed.length > MAX_KNOWN_GOOD_BYTES) return;
  if (message.associatedData.length > MAX_KNOWN_GOOD_BYTES) return;
  object.knownGood = {
    iv: Uint8Array.from(message.iv),
    associatedData: Uint8Array.from(message.associatedData),
    sealed: Uint8Array.from(message.sealed),
  };
}
