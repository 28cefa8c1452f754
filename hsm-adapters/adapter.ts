/**
 * What the broker knows of a token: everything else (PKCS#11, sessions, the worker process) is behind this.
 *
 * Bytes are Uint8Array. Times are milliseconds of `performance.now()` in the broker (a monotonic clock); only
 * durations cross the pipe. An `ObjectRef` is a number that the broker chooses and the worker maps to an
 * objectHandle; it lives as long as one login of one worker.
 */

import type { Algorithm, KeyPurpose, KeySpec } from './algorithms.ts';

/** One place changes it: the supervisor of that token. */
export const TOKEN_STATES = ['starting', 'ready', 'degraded', 'draining', 'blocked', 'down'] as const;
export type TokenState = (typeof TOKEN_STATES)[number];

/** Whether it takes work: `degraded` is slow, or fails now and then. */
export function isServing({ state }: { readonly state: TokenState }): boolean {
  return state === 'ready' || state === 'degraded';
}

/** Why a token did not do what it was asked. The broker's `failure.ts` maps each to a public reason. */
export type AdapterReason =
  /** the data does not fit the mechanism */
  | 'REQUEST_INVALID'
  /** did not decrypt; never counts against the token */
  | 'CIPHERTEXT_REJECTED'
  /** catalog and token disagree about the key */
  | 'KEY_UNUSABLE'
  | 'KEY_MISSING_ON_TOKEN'
  /** PIN wrong, locked or expired, or an attempt is already spent; only an operator's unblock helps */
  | 'TOKEN_LOGIN_BLOCKED'
  | 'SESSION_LOST'
  | 'SESSION_LIMIT'
  | 'QUEUE_FULL'
  | 'TOKEN_UNREACHABLE'
  | 'OPERATION_UNSUPPORTED'
  /** a programming error of ours, or a code that no table lists */
  | 'INVARIANT_BROKEN'
  | 'DEADLINE_EXCEEDED'
  | 'CANCELLED';

/** `no`: provably did not run, may be tried anywhere. `unknown`: it may have. */
export type Performed = 'no' | 'unknown';

export class AdapterError extends Error {
  override readonly name = 'AdapterError';
  readonly reason: AdapterReason;
  readonly performed: Performed;
  /** CKR_ name, or hex for vendor codes. For the operator's log and the audit entry, never for a caller. */
  readonly ckr: string | undefined;

  constructor(
    reason: AdapterReason,
    message: string,
    options: { performed: Performed; ckr?: string | undefined; cause?: unknown },
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.reason = reason;
    this.performed = options.performed;
    this.ckr = options.ckr;
  }
}

export type ObjectRef = number;

/**
 * Where the key material is: in the memory of a process (SoftHSM, NSS), in hardware, or nobody here can know it. What needs
 * hardware takes `hardware` alone.
 */
export const CUSTODIES = ['software', 'hardware', 'unknown'] as const;
export type Custody = (typeof CUSTODIES)[number];

/** `fips`: the token says that it is validated by the NIST programme, and so in that mode. Most modules do not say. */
export const TOKEN_MODES = ['fips', 'unknown'] as const;
export type TokenMode = (typeof TOKEN_MODES)[number];

export interface TokenInfo {
  readonly serial: string;
  readonly label: string;
  readonly manufacturer: string;
  readonly model: string;
  readonly firmware: string;
  readonly hardware: string;
  readonly mode: TokenMode;
  /** Shown in `status` and in entries. */
  readonly custody: Custody;
  /** CKF_USER_PIN_COUNT_LOW, CKF_USER_PIN_FINAL_TRY, CKF_USER_PIN_LOCKED. */
  readonly pinCountLow: boolean;
  readonly pinFinalTry: boolean;
  readonly pinLocked: boolean;
  /** Sessions the worker may hold: the configured number, or what the token grants if that is less. */
  readonly sessions: number;
  /** Algorithms whose mechanism the token lists. Whether they work is found by doing them. */
  readonly algorithms: readonly Algorithm[];
  /** SHA-256 of the module file, hex: part of the software generation. */
  readonly moduleSha256: string;
  /** Serials of other tokens with the configured label: they are there, and are not used. */
  readonly namesakes: readonly string[];
}

/** What a token says of itself before it gets a PIN, and is recognised by. `firmware` empty: only the serial was recorded. */
export type Device = Pick<TokenInfo, 'serial' | 'firmware' | 'mode'>;

/** What an operation needs of an AbortSignal; a hot path may bring something lighter. */
export interface CancelSignal {
  readonly aborted: boolean;
  addEventListener(type: 'abort', listener: () => void, options?: { once?: boolean }): void;
  removeEventListener(type: 'abort', listener: () => void): void;
}

export interface OperationContext {
  /** On the broker's monotonic clock; the call rejects with DEADLINE_EXCEEDED no later. */
  readonly deadline: number;
  /** Aborted when the caller has gone: work not yet started is not done. */
  readonly signal?: CancelSignal | undefined;
  /** A proof, a canary or a signature of the log's key: reconciliation expects no `key-use` entry for it. */
  readonly isOwn?: true;
  /** Of a request that is traced. */
  readonly trace?: TokenTrace | undefined;
}

export type TokenCall = 'C_Sign' | 'C_Encrypt' | 'C_Decrypt' | 'C_GenerateRandom';

/** Hears of the operations of one request, which follow one another. */
export interface TokenTrace {
  calls(name: TokenCall): void;
  /** That operation went well: when it got its session, and its result. On the broker's clock, by the worker's word. */
  called(began: number, ended: number): void;
}

export interface SignOperation {
  readonly object: ObjectRef;
  readonly algorithm: Algorithm;
  /**
   * The digest for ECDSA, RS and PS; the message for Ed25519, ML-DSA and HMAC, and for whatever the object permits with the
   * message alone (`ObjectAttributes.permitted`).
   */
  readonly data: Uint8Array;
}

export interface EncryptResult {
  /** 12 bytes. */
  readonly iv: Uint8Array;
  /** Ciphertext and 16-byte tag. */
  readonly sealed: Uint8Array;
  /** Which of the worker's sessions did it, for `notSession` of the decryption that checks it. */
  readonly session: number;
}

export interface DecryptOperation {
  readonly object: ObjectRef;
  readonly algorithm: 'A256GCM' | 'RSA-OAEP-256';
  /** A256GCM: 12 bytes. RSA-OAEP-256: empty. */
  readonly iv: Uint8Array;
  readonly sealed: Uint8Array;
  readonly associatedData: Uint8Array;
  /** Use another session than this one, where there is another. */
  readonly notSession?: number | undefined;
}

/** Attributes as read back from the object; what differs from the template is not bound. */
export interface ObjectAttributes {
  readonly ckaId: string;
  readonly label: string;
  readonly spec: KeySpec;
  /** CKA_* usage flags that are true: sign, verify, encrypt, decrypt, wrap, unwrap, derive, sign-recover, verify-recover. */
  readonly usages: readonly string[];
  readonly sensitive: boolean;
  readonly extractable: boolean;
  readonly neverExtractable: boolean;
  readonly alwaysSensitive: boolean;
  readonly local: boolean;
  readonly modifiable: boolean;
  readonly copyable: boolean;
  readonly alwaysAuthenticate: boolean;
  /** SubjectPublicKeyInfo, DER, of the key pair; empty for secret keys. Claimed by the token: proven by use. */
  readonly publicKey: Uint8Array;
  /** The object itself, a public key object or a certificate beside it, or who asked for it; `none` for secret keys. */
  readonly publicKeyFrom: 'itself' | 'object' | 'certificate' | 'given' | 'none';
  /** Undefined: the object narrows nothing. */
  readonly permitted: PermittedAlgorithms | undefined;
}

/**
 * What an object leaves of its kind's algorithms, where it says so itself (CKA_ALLOWED_MECHANISMS, or a typed HMAC key):
 * each with what a signature is made of. `message`: the token makes the digest, and takes no other.
 */
export type PermittedAlgorithms = Readonly<Partial<Record<Algorithm, 'digest' | 'message'>>>;

export interface ObjectQuery {
  /** Exactly one of the two. */
  readonly ckaId?: string | undefined;
  readonly label?: string | undefined;
  readonly kind: 'private' | 'secret';
  /** Of `bind`: those with the same number may be answered from one listing of the token. */
  readonly round?: number | undefined;
}

export interface NewObject {
  /** CKA_ID in hex, 16 random bytes chosen by the broker. */
  readonly ckaId: string;
  readonly label: string;
  readonly spec: KeySpec;
  readonly purpose: KeyPurpose;
}

/** What a source token hands over for one destination. Nothing in it is in the clear. */
export interface WrappedReplica {
  readonly wrappedKek: Uint8Array;
  readonly wrappedKey: Uint8Array;
}

export interface WrappedImport {
  readonly object: NewObject;
  readonly blob: Uint8Array;
  readonly unwrappingKeyId: string;
  readonly mechanism: 'rsa-oaep-sha1' | 'rsa-oaep-sha256' | 'aes-kw' | 'aes-kwp';
  /**
   * SubjectPublicKeyInfo, DER, of a private key. Needed for EC and Ed25519: a token does not show the point of a
   * private object. A false one is found out when the key is proven by use.
   */
  readonly publicKey?: Uint8Array | undefined;
}

/** Key administration on one token; calls are serialised by the worker (object creation races in SoftHSM). */
export interface TokenAdministration {
  /**
   * Finds one object and maps it to `ref`. KEY_MISSING_ON_TOKEN when none; KEY_UNUSABLE with the candidates when several.
   * @param publicKey SubjectPublicKeyInfo, DER: for a private key whose public half the token does not show, and to choose
   *   where it shows several. What is shown alone counts, whatever is given: the caller compares.
   */
  bind(ref: ObjectRef, query: ObjectQuery, publicKey?: Uint8Array): Promise<ObjectAttributes>;
  /**
   * Takes away for good what an object and its public half may do beyond a purpose, and lets it be read out no more.
   * Resolves to the names of what was changed. KEY_UNUSABLE where it cannot be modified.
   */
  narrow(query: ObjectQuery, purpose: KeyPurpose): Promise<readonly string[]>;
  release(ref: ObjectRef): void;
  /** Makes a key on the token, never extractable. Resolves to what was read back. */
  generate(object: NewObject): Promise<ObjectAttributes>;
  /** A transport RSA pair of session objects on a destination; resolves to its public key (SPKI DER) and an id for `receiveReplica`. */
  openReplicaTransport(): Promise<{ readonly transport: number; readonly publicKey: Uint8Array }>;
  /**
   * On the source: makes an extractable *session* key, unwraps it into a non-extractable token object here, and
   * wraps it for each destination under a one-time key that travels wrapped to the destination's RSA key. Every
   * session object is destroyed before this resolves.
   */
  generateReplicated(
    object: NewObject,
    destinations: readonly Uint8Array[],
  ): Promise<{ readonly attributes: ObjectAttributes; readonly replicas: readonly WrappedReplica[] }>;
  /** On a destination. Closes the transport, whatever happens. */
  receiveReplica(transport: number, object: NewObject, replica: WrappedReplica): Promise<ObjectAttributes>;
  closeReplicaTransport(transport: number): Promise<void>;
  importWrapped(request: WrappedImport): Promise<ObjectAttributes>;
  /** Removes an object that a failed creation left behind. Resolves when it is gone. */
  destroy(query: ObjectQuery): Promise<void>;
  /**
   * Destroys the very object that `ref` is bound to, whatever else has its CKA_ID or label, and what of the public key objects
   * beside it is its public half. `ref` stays bound to nothing until it is released.
   *
   * @param publicKey SubjectPublicKeyInfo, DER; empty for secret keys
   */
  destroyBound(ref: ObjectRef, publicKey: Uint8Array): Promise<void>;
}

export interface TokenAdapter {
  /** The name in lastmile.yaml. */
  readonly name: string;
  /** As lastmile.yaml has it. */
  readonly region?: string | undefined;
  readonly state: TokenState;
  /** Known once the worker has reached the token, kept across restarts of the worker. */
  readonly info: TokenInfo | undefined;
  /**
   * The serial that an operator means by this name: the configured one, or the one that the label has stood for since
   * the first login. Undefined: none was ever logged into. Known while the token itself is away.
   */
  readonly knownSerial: string | undefined;
  /** Every device that this name has stood for, the one of `knownSerial` included, each as it was last let in. */
  readonly devices: readonly Device[];
  /** The serial of a device that gets no login until `accept`: not `knownSerial`, or back from a drain with other firmware or mode. */
  readonly stranger: string | undefined;
  /** What an operator should do, in words; undefined when nothing. */
  readonly advice: string | undefined;
  /** Operations handed to the worker and not answered. */
  readonly inFlight: number;
  /** It makes an RSA key, or is about to: whatever it is handed now may wait for seconds. */
  readonly isOccupied: boolean;
  /** How many the worker runs at once: its sessions. */
  readonly capacity: number;
  /** Changes with every login: references bound under another value are void. */
  readonly loginGeneration: number;
  /** How often another worker has taken over, with the references of the one before. */
  readonly swaps?: number;
  /** How often a worker was started in place of one that had ended. Also while none runs. */
  readonly restarts?: number;
  readonly worker:
    | {
        readonly pid: number;
        readonly uid: number;
        readonly restarts: number;
        /** Milliseconds since the epoch. */
        readonly startedAt: number;
      }
    | undefined;
  readonly administration: TokenAdministration;

  sign(operation: SignOperation, context: OperationContext): Promise<Uint8Array>;
  /** AES-256-GCM. The IV is made in the worker: token random XOR the worker's CSPRNG. */
  encrypt(
    object: ObjectRef,
    plaintext: Uint8Array,
    associatedData: Uint8Array,
    context: OperationContext,
  ): Promise<EncryptResult>;
  decrypt(operation: DecryptOperation, context: OperationContext): Promise<Uint8Array>;
  /** Token random XOR the worker's CSPRNG. */
  random(bytes: number, context: OperationContext): Promise<Uint8Array>;

  /** Calls back after every change of `state` or `loginGeneration`. Returns how to stop. */
  watch(listener: (token: TokenAdapter) => void): () => void;
  /** The broker found that the token returned wrong bytes or broke a rule: it leaves service until `unblock`. */
  quarantine(finding: string): void;
  /**
   * The operator says that the PIN is right now, or that a finding is dealt with. A stranger stays one.
   *
   * @param options `isCleared`: it was said at another broker, and what has come into the ledger since stays there
   */
  unblock(options?: { readonly isCleared: boolean }): Promise<void>;
  /**
   * The operator says that this stranger is the token meant from now on: durable, then it is logged into.
   *
   * @throws AdapterError REQUEST_INVALID when it is not the one that is there
   */
  accept(serial: string): Promise<void>;
  /**
   * Replaces the worker once it has answered what it was asked, so that the device is read and compared again. Lifts no block: a
   * refused PIN and a finding need `unblock`. Does nothing while a worker is being started anyway.
   */
  reconnect(): Promise<void>;
  /**
   * Gets no more work: it is `draining` whenever it would serve, over restarts of its worker, until `undrain`. What
   * it has is finished, and whoever asks it all the same (checkpoints, proofs of keys) is answered.
   */
  drain(): void;
  undrain(): void;
  close(): Promise<void>;
}

export type PinReference =
  | { readonly kind: 'file'; readonly path: string }
  /** systemd LoadCredential=: a file in $CREDENTIALS_DIRECTORY. */
  | { readonly kind: 'credential'; readonly name: string }
  /** Fixed argv, no shell; its standard output goes straight to the worker. */
  | { readonly kind: 'command'; readonly argv: readonly string[] };

/** What a token has to say of itself before it gets a PIN. */
interface TokenRequirement {
  /** A condition such as `>=7.8.4`. */
  readonly firmware?: string | undefined;
  readonly mode?: Exclude<TokenMode, 'unknown'> | undefined;
}

export interface TokenConfig {
  readonly name: string;
  /** Where the device stands. Its worker has no use for it. */
  readonly region?: string | undefined;
  readonly module: string;
  readonly profile: string;
  /** Exactly one. */
  readonly serial?: string | undefined;
  readonly label?: string | undefined;
  readonly pin: PinReference;
  /** What the PIN is to be changed to. */
  readonly nextPin?: PinReference | undefined;
  readonly require?: TokenRequirement | undefined;
  readonly sessions: number;
  /** Working directory of the worker: SoftHSM's configuration has relative paths. */
  readonly directory: string;
  readonly environment: Readonly<Record<string, string>>;
  /** Extra groups that the module needs kept (openCryptoki: pkcs11). */
  readonly groups: readonly string[];
  /** A call that takes longer means that the module hangs: the worker is killed and replaced. */
  readonly hangLimitMs: number;
}
