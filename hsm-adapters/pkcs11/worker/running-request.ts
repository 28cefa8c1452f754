/** Executes sign, encrypt, decrypt and random requests as PKCS#11 calls on one session. */

import { type CallPhase, ckrName } from '../cryptoki/ckr.ts';
import { CkrError, CryptokiError, type KeyCall, type Mechanism, type Settled } from '../cryptoki/cryptoki.ts';
import { gcmDecryption, gcmEncryption, generatesIv } from '../cryptoki/gcm.ts';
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
  protected abstract readonly object: BoundObject | undefined;

  constructor(admission: RequestDispatcher, id: number, deadline: number) {
    this.admission = admission;
    this.id = id;
    this.deadline = deadline;
  }

  granted(session: Session): void {
    this.settled = true;
    this.admission.began(this.id);
    this.admission.replies.granted?.(this.id);
    if (this.#isPrepared(session)) this.#begin(session);
    else this.prepare(session, 'before', () => this.#begin(session));
  }

  #isPrepared(session: Session): boolean {
    if (session.handle.epoch !== this.admission.connection?.epoch) return false;
    return this.object?.location?.isCurrent !== false;
  }

  /** Calls `use` once the key's handle is known to be valid on `session`, or fails the request. */
  protected prepare(session: Session, phase: CallPhase, use: () => void): void {
    const { connection } = this.admission;
    if (connection === undefined) {
      use();
      return;
    }
    connection
      .admit(session.handle)
      .then(() => this.object?.location?.current(session.handle.handle))
      .then(use, (error: unknown) => this.failed(session, error, phase));
  }

  #begin(session: Session): void {
    try {
      this.begin(session);
    } catch (error) {
      // `begin` throws only before the key is used.
      this.failed(session, error, 'before');
    }
  }

  refused(reason: Refusal, cause: unknown): void {
    this.settled = true;
    this.admission.began(this.id);
    if (reason === 'NO_SESSION') this.admission.fail(this.id, cause, 'before');
    else this.admission.replies.failed(this.id, { reason, performed: 'no', message: REFUSALS[reason] });
  }

  /** Starts the request's calls. Must throw only before the key is used. */
  protected abstract begin(session: Session): void;

  /** Calls C_*Init and then `call`. A failed C_*Init throws if the module is in process, and otherwise goes to `done`. */
  protected useKey(
    call: KeyCall,
    session: Session,
    object: BoundObject,
    how: Mechanism,
    input: Uint8Array,
    output: Buffer,
    done: Settled,
  ): void {
    const { cryptoki } = this.admission;
    const { handle } = session.handle;
    const key = object.location?.handle ?? object.handle;
    if (cryptoki.isRemote) {
      cryptoki.useKeyOffThread(call, handle, how, key, input, output, done);
      return;
    }
    const { init, run } = METHODS[call];
    cryptoki[init](handle, how, key);
    object.placement.place((where) => cryptoki[run](handle, input, output, done, where));
  }

  protected draw(session: Session, bytes: number, use: (random: Buffer) => void): void {
    this.admission.random.drawThen(session.handle.handle, bytes, use, (error) =>
      this.failed(session, error, 'before'),
    );
  }

  protected end(session: Session): void {
    this.admission.pool.release(session);
  }

  protected failed(session: Session, error: unknown, phase: CallPhase = 'run'): void {
    this.admission.releaseAfter(session, error);
    this.admission.fail(this.id, error, phase);
  }
}

const METHODS = {
  C_Sign: { init: 'signInit', run: 'sign' },
  C_Encrypt: { init: 'encryptInit', run: 'encrypt' },
  C_Decrypt: { init: 'decryptInit', run: 'decrypt' },
} as const;

const REFUSALS: Readonly<Record<Exclude<Refusal, 'NO_SESSION'>, string>> = {
  QUEUE_FULL: 'the queue for a session is full',
  DEADLINE_EXCEEDED: 'the deadline passed in the queue for a session',
  CANCELLED: 'cancelled in the queue for a session',
  TOKEN_UNREACHABLE: 'the worker is stopping',
};

export class SignRequest extends RunningRequest {
  protected readonly object: BoundObject;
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
    this.object = object;
    this.#row = row;
    this.#data = data;
  }

  protected override begin(session: Session): void {
    const { replies } = this.admission;
    const { output } = session.handle;
    const bytes = this.#row.outputBytes(this.object.spec);
    const room = bytes <= output.length ? output : Buffer.allocUnsafeSlow(bytes);
    const signed: Settled = (error, length, phase) => {
      if (error === undefined) this.object.counter.calls += 1;
      if (error !== undefined) this.failed(session, error, phase);
      else if (length !== bytes)
        this.failed(session, new CryptokiError(`a signature of ${length} bytes, not ${bytes}`));
      else {
        replies.done(this.id, room.subarray(0, length));
        this.end(session);
      }
    };
    this.useKey(
      'C_Sign',
      session,
      this.object,
      this.#row.mechanism,
      this.#input(session.handle),
      room,
      signed,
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
  protected readonly object: BoundObject;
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
    this.object = object;
    this.#associatedData = associatedData;
    this.#data = data;
  }

  protected override begin(session: Session): void {
    if (generatesIv(this.admission.profile)) this.#encrypt(session, undefined);
    else
      this.admission.random.ivThen(
        session.handle.handle,
        (iv) => this.#encrypt(session, iv),
        (error) => this.failed(session, error, 'before'),
      );
  }

  #encrypt(session: Session, ownIv: Buffer | undefined): void {
    const { profile, replies } = this.admission;
    const { output } = session.handle;
    const { how, addedBytes, split } = gcmEncryption(profile, ownIv, this.#associatedData);
    const bytes = this.#data.length + addedBytes;
    const room = bytes <= output.length ? output : Buffer.allocUnsafeSlow(bytes);
    const encrypted: Settled = (error, length, phase) => {
      if (error === undefined) this.object.counter.calls += 1;
      if (error !== undefined) this.failed(session, error, phase);
      else if (length !== bytes)
        this.failed(
          session,
          new CryptokiError(
            `a ciphertext of ${length} bytes, not ${bytes}: check the token’s \`gcm_iv\` and \`gcm_iv_bytes\``,
          ),
        );
      else {
        const { iv, sealed } = split(room.subarray(0, length));
        const ordinal = Buffer.from([session.ordinal >> 8, session.ordinal & 0xff]);
        replies.done(this.id, ordinal, iv, sealed);
        rememberKnownGood(this.object, { iv, associatedData: this.#associatedData, sealed });
        this.end(session);
      }
    };
    this.useKey('C_Encrypt', session, this.object, how, this.#data, room, encrypted);
  }
}

export class DecryptRequest extends RunningRequest {
  protected readonly object: BoundObject;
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
    this.object = object;
    this.#algorithm = algorithm;
    this.notSession = notSession;
    this.#message = message;
  }

  protected override begin(session: Session): void {
    const { replies } = this.admission;
    const isGcm = this.#algorithm === 'A256GCM';
    this.#decrypt(session, this.#message, (error, plaintext, phase) => {
      if (error !== undefined) this.#rejected(session, error, phase);
      else if (isGcm && plaintext.length !== this.#message.sealed.length - GCM_TAG_BYTES) {
        plaintext.fill(0);
        this.failed(session, new CryptokiError(`a plaintext of ${plaintext.length} bytes`));
      } else {
        replies.done(this.id, plaintext);
        plaintext.fill(0);
        rememberKnownGood(this.object, this.#message);
        this.end(session);
      }
    });
  }

  #decrypt(
    session: Session,
    message: Sealed,
    done: (error: Error | undefined, plaintext: Buffer, phase: CallPhase) => void,
  ): void {
    const { output } = session.handle;
    const { how, input } =
      this.#algorithm === 'A256GCM'
        ? gcmDecryption(this.admission.profile, message)
        : { how: RSA_OAEP_256, input: message.sealed };
    // SoftHSM requires output space for the tag too, and leaves the operation active if the buffer is too small.
    const room = input.length <= output.length ? output : Buffer.allocUnsafeSlow(input.length);
    let isSettled = false;
    try {
      this.useKey('C_Decrypt', session, this.object, how, input, room, (error, length, phase = 'run') => {
        isSettled = true;
        if (error === undefined) this.object.counter.calls += 1;
        done(error, room.subarray(0, length), phase);
      });
    } catch (error) {
      if (isSettled || !(error instanceof Error)) throw error;
      done(error, room.subarray(0, 0), 'before');
    }
  }

  /**
   * Some modules return one code for a bad ciphertext and a failing token, so this decrypts a known-good ciphertext.
   * Otherwise any client could take the token out of service. Other modules report invalid data, which gets the same
   * error to avoid a decryption oracle.
   */
  #rejected(session: Session, error: Error, phase: CallPhase): void {
    const { knownGood } = this.object;
    if (!(error instanceof CkrError)) {
      this.failed(session, error, phase);
      return;
    }
    const name = ckrName(error.ckr);
    // The caller chooses these lengths, so a token that refuses an unusual one has not failed.
    const { iv, sealed, associatedData } = this.#message;
    const isUnusual =
      this.#algorithm === 'A256GCM' &&
      (iv.length > GCM_IV_BYTES || sealed.length === GCM_TAG_BYTES || associatedData.length === 0);
    if ((isUnusual && BAD_PARAMETER.includes(name)) || (phase === 'run' && BAD_DATA.includes(name))) {
      this.admission.releaseAfter(session, error);
      this.#reject(name);
      return;
    }
    const isListed = this.admission.profile.ambiguousRejections[this.#algorithm].includes(name);
    const isAmbiguous = (isListed && phase === 'run') || (isUnusual && (isListed || GENERIC.includes(name)));
    if (!isAmbiguous || knownGood === undefined) {
      this.failed(session, error, phase);
      return;
    }
    this.admission.pool.replace(session, {
      deadline: Number.POSITIVE_INFINITY,
      notSession: -1,
      refused: (_reason, cause) => this.admission.fail(this.id, cause ?? error, 'run'),
      granted: (other) =>
        this.prepare(other, 'run', () =>
          this.#decrypt(other, knownGood, (stillBad, plaintext, failedIn) => {
            plaintext.fill(0);
            if (stillBad !== undefined) {
              this.failed(other, failedIn === 'before' ? stillBad : error);
              return;
            }
            this.#reject(name);
            this.end(other);
          }),
        ),
    });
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
const GENERIC: readonly string[] = ['CKR_GENERAL_ERROR', 'CKR_FUNCTION_FAILED'];
const BAD_PARAMETER: readonly string[] = [
  'CKR_MECHANISM_PARAM_INVALID',
  'CKR_MECHANISM_INVALID',
  'CKR_ARGUMENTS_BAD',
];

export class RandomRequest extends RunningRequest {
  protected readonly object = undefined;
  readonly #bytes: number;

  constructor(admission: RequestDispatcher, id: number, deadline: number, bytes: number) {
    super(admission, id, deadline);
    this.#bytes = bytes;
  }

  protected override begin(session: Session): void {
    this.draw(session, this.#bytes, (drawn) => {
      this.admission.replies.done(this.id, drawn);
      drawn.fill(0);
      this.end(session);
    });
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
