/**
 * Defines `TokenAdapter`, the broker's interface to one token, which hides PKCS#11, sessions and the worker process.
 *
 * Times are `performance.now()` milliseconds, and deadlines reach the worker as durations. The broker chooses each
 * `ObjectRef`, which the worker maps to an object handle for the length of one login.
 */

import type { Remedy } from '../broker/base/remedy.ts';
import {
  type Algorithm,
  type EncryptionAlgorithm,
  type KeyPurpose,
  type KeySpec,
  schemeOf,
} from './algorithms.ts';

/** Only the token's supervisor changes its state. */
export const TOKEN_STATES = [
  'starting',
  'ready',
  'degraded',
  'draining',
  'blocked',
  'down',
  'sealed',
] as const;
export type TokenState = (typeof TOKEN_STATES)[number];

/** True if the token accepts work. A `degraded` token is slow or fails intermittently. */
export function isServing({ state }: { readonly state: TokenState }): boolean {
  return state === 'ready' || state === 'degraded';
}

/** The reason that a token operation failed. `broker/common/errors/adapter-failure.ts` maps each to a public reason. */
export type AdapterReason =
  /** The input is invalid for the mechanism. */
  | 'REQUEST_INVALID'
  /** Decryption failed. This never counts against the token's health. */
  | 'CIPHERTEXT_REJECTED'
  /** The object on the token does not match the key catalog. */
  | 'KEY_UNUSABLE'
  | 'KEY_MISSING_ON_TOKEN'
  /** The PIN is wrong, locked or expired, or an earlier login has no known outcome. Requires `tokens unblock`. */
  | 'TOKEN_LOGIN_BLOCKED'
  | 'SESSION_LOST'
  | 'SESSION_LIMIT'
  | 'QUEUE_FULL'
  | 'TOKEN_UNREACHABLE'
  | 'OPERATION_UNSUPPORTED'
  /** A bug in Lastmile, or an unknown return code. */
  | 'INVARIANT_BROKEN'
  | 'DEADLINE_EXCEEDED'
  | 'CANCELLED';

/** `no`: the operation provably did not run and is safe to retry on any token. `unknown`: it may have run. */
export type Performed = 'no' | 'unknown';

export class AdapterError extends Error {
  override readonly name = 'AdapterError';
  readonly reason: AdapterReason;
  readonly performed: Performed;
  /** The CKR_ name, or hex for a vendor code. It goes to the operational log and the audit log, never to the caller. */
  readonly ckr: string | undefined;
  /** True if an object was not created because another one has its CKA_ID. */
  readonly isIdTaken: boolean;

  constructor(
    reason: AdapterReason,
    message: string,
    options: {
      performed: Performed;
      ckr?: string | undefined;
      isIdTaken?: boolean | undefined;
      cause?: unknown;
    },
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.reason = reason;
    this.performed = options.performed;
    this.ckr = options.ckr;
    this.isIdTaken = options.isIdTaken === true;
  }
}

/** The most times that one input is sent. Each attempt makes a wrong verdict rarer, and an invalid input dearer. */
export const MAX_ATTEMPTS = 6;

/** PKCS#11 has no code for throttling, so modules use a generic one, one for exhausted resources, or their own. */
const OVERLOAD_CODES: ReadonlySet<string> = new Set([
  'CKR_GENERAL_ERROR',
  'CKR_FUNCTION_FAILED',
  'CKR_DEVICE_ERROR',
  'CKR_CANCEL',
  'CKR_FUNCTION_CANCELED',
  'CKR_HOST_MEMORY',
  'CKR_DEVICE_MEMORY',
  'CKR_SESSION_COUNT',
  'CKR_TOKEN_RESOURCE_EXCEEDED',
  'CKR_VENDOR_DEFINED',
]);

/** True if an overloaded device may answer a valid call with this CKR_ name, or vendor's code in hex. */
export function mayMeanOverload(ckr: string | undefined): boolean {
  if (ckr === undefined) return false;
  return OVERLOAD_CODES.has(ckr) || ckr.startsWith('0x');
}

/** True for a vendor's or unknown return code that the profile does not explain, and that has not shown a token fault. */
export function isUnknownCode(error: unknown): error is AdapterError & { readonly ckr: string } {
  return (
    error instanceof AdapterError &&
    error.reason === 'INVARIANT_BROKEN' &&
    /^(0x|CKR_VENDOR_DEFINED$)/.test(error.ckr ?? '')
  );
}

/**
 * The device refused a request with a code that names no cause, and has not been shown to be faulty. A retry may
 * succeed. The reason says what it refused: the input, the key, or (SESSION_LIMIT) valid work for the moment.
 */
export class DeviceRefusal extends AdapterError {
  declare readonly reason: 'REQUEST_INVALID' | 'CIPHERTEXT_REJECTED' | 'KEY_UNUSABLE' | 'SESSION_LIMIT';

  constructor(reason: DeviceRefusal['reason'], error: AdapterError, performed: Performed = error.performed) {
    super(reason, error.message, { performed, ckr: error.ckr });
  }
}

/** The device rejected a ciphertext at every repeat, and accepted known-good input in between. No retry follows. */
export class RepeatedRejection extends AdapterError {
  /** True if the return code has other meanings too, such as overload. It is then no evidence against the token. */
  readonly isAmbiguous: boolean;

  constructor({ message, ckr }: AdapterError, isAmbiguous: boolean) {
    super('CIPHERTEXT_REJECTED', message, { performed: 'unknown', ckr });
    this.isAmbiguous = isAmbiguous;
  }
}

/** True if the rejection's return code can also mean overload, so that it must not quarantine the token. */
export function isAmbiguousRejection(error: AdapterError): boolean {
  return error instanceof RepeatedRejection ? error.isAmbiguous : mayMeanOverload(error.ckr);
}

/** Copies an error for an attempt of several calls, whose `performed` differs from that of the failed call. */
export function withPerformed(error: AdapterError, performed: Performed): AdapterError {
  if (error instanceof DeviceRefusal) return new DeviceRefusal(error.reason, error, performed);
  return new AdapterError(error.reason, error.message, {
    performed,
    ckr: error.ckr,
    isIdTaken: error.isIdTaken,
    cause: error,
  });
}

/** A message exceeds the profile's `maxMessageBytes`. The token was not called. Callers may see the text. */
export class MessageTooLong extends AdapterError {
  /** Includes associated data. */
  readonly bytes: number;
  readonly limit: number;

  constructor(
    { algorithm, data }: { algorithm: string; data: { length: number } },
    limit: number,
    associatedBytes = 0,
  ) {
    const bytes = data.length + associatedBytes;
    const including = associatedBytes === 0 ? '' : `, including ${associatedBytes} of associated data`;
    const instead =
      schemeOf(algorithm) === 'hmac'
        ? 'send a hash of the data'
        : algorithm === 'A256GCM'
          ? `${associatedBytes > data.length ? 'shorten the associated data, ' : ''}encrypt the data with a data key`
          : 'use a key that signs a digest, such as ES256';
    super(
      'OPERATION_UNSUPPORTED',
      `the message has ${bytes} bytes${including}, but the key's token accepts at most ${limit} for ${algorithm}: ${instead}, or move the key to a token without this limit`,
      { performed: 'no' },
    );
    this.bytes = bytes;
    this.limit = limit;
  }
}

/** A device may take ten minutes to generate a key. The rest is for the calls before and after that. */
export const KEY_GENERATION_LIMIT_MS = 11 * 60_000;

export type ObjectRef = number;

/** `software` means process memory (SoftHSM, NSS). Only `hardware` satisfies a requirement for hardware keys. */
export const CUSTODIES = ['software', 'hardware', 'unknown'] as const;
export type Custody = (typeof CUSTODIES)[number];

/** `fips`: the token reports a NIST CMVP validation, which implies FIPS mode. Most modules report nothing. */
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
  /** Follows from the HSM profile, and decides where keys are placed. Show and audit `reportedCustody` instead. */
  readonly custody: Custody;
  /** CKF_USER_PIN_COUNT_LOW, CKF_USER_PIN_FINAL_TRY, CKF_USER_PIN_LOCKED. */
  readonly pinCountLow: boolean;
  readonly pinFinalTry: boolean;
  readonly pinLocked: boolean;
  /** The size of the session pool: the configured number, capped by the token's limit. */
  readonly sessions: number;
  /** Algorithms whose mechanism the token lists. Only a self-test shows whether they work. */
  readonly algorithms: readonly Algorithm[];
  /** SHA-256 of the module file, in hex. Recorded in the runtime manifest. */
  readonly moduleSha256: string;
  /** Serials of other tokens that have the configured label. They are present but unused. */
  readonly namesakes: readonly string[];
}

/** The values that a device reports before login. `firmware` is empty if only the serial was recorded. */
export type Device = Pick<TokenInfo, 'serial' | 'firmware' | 'mode'>;

/** True for a serial that identifies no device: blank, all zeros, `unknown`, or empty as a C string (wolfPKCS11). */
export function isPlaceholderSerial(serial: string): boolean {
  if (serial.startsWith('\0')) return true;
  return /^(0*|unknown)$/i.test(serial);
}

/** The subset of AbortSignal that operations use, so that hot paths can pass a cheaper implementation. */
export interface CancelSignal {
  readonly aborted: boolean;
  addEventListener(type: 'abort', listener: () => void, options?: { once?: boolean }): void;
  removeEventListener(type: 'abort', listener: () => void): void;
}

export interface OperationContext {
  /** On the broker's monotonic clock. The call rejects with DEADLINE_EXCEEDED by this time. */
  readonly deadline: number;
  /** Aborted when the caller disconnects or cancels. Work that has not started is dropped. */
  readonly signal?: CancelSignal | undefined;
  /** Marks self-tests, canaries, repeats and log key signatures, for which reconciliation expects no `key-use` entry. */
  readonly isOwn?: true;
  readonly trace?: TokenTrace | undefined;
  /**
   * Awaited before a refused input is sent again, and prevents that by rejecting. An encryption is repeated only with
   * this hook, which must count the attempt against the key.
   */
  readonly beforeRepeat?: () => Promise<void> | void;
  /**
   * Called when the call goes to the worker. The returned function is called once, when the worker is done with it,
   * which may be long after the deadline. It gets true if the device has completed the call.
   */
  readonly sent?: (() => (isCompleted: boolean) => void) | undefined;
}

export type TokenCall = 'C_Sign' | 'C_Encrypt' | 'C_Decrypt' | 'C_GenerateRandom';

/** Receives trace events for the token operations of one request, which run sequentially. */
export interface TokenTrace {
  calls(name: TokenCall): void;
  /** Reports when a successful operation got its session and its result, converted to the broker's clock. */
  called(began: number, ended: number): void;
}

export interface SignOperation {
  readonly object: ObjectRef;
  readonly algorithm: Algorithm;
  /** The digest for ECDSA, RS* and PS*, unless `permitted` says `message`. The message for Ed25519, ML-DSA and HMAC. */
  readonly data: Uint8Array;
}

export interface EncryptResult {
  /** 12 bytes, or up to 16 if the HSM generated it. */
  readonly iv: Uint8Array;
  /** Ciphertext and 16-byte tag. */
  readonly sealed: Uint8Array;
  /** The session that encrypted. Pass it as `notSession` to the decryption that verifies the result. */
  readonly session: number;
}

export interface DecryptOperation {
  readonly object: ObjectRef;
  readonly algorithm: EncryptionAlgorithm;
  /** A256GCM: 12 to 16 bytes. RSA-OAEP-256: empty. */
  readonly iv: Uint8Array;
  readonly sealed: Uint8Array;
  readonly associatedData: Uint8Array;
  /** Avoid this session if the pool has another. */
  readonly notSession?: number | undefined;
}

/** An object's attributes as read from the token. An object that differs from the template is not bound. */
export interface ObjectAttributes {
  readonly ckaId: string;
  readonly label: string;
  readonly spec: KeySpec;
  /** CKA_* usage flags that are true: sign, verify, encrypt, decrypt, wrap, unwrap, derive, sign-recover, verify-recover. */
  readonly usages: readonly string[];
  /** The `usages` that only a public key object has. They give no power, because anyone can copy a public key. */
  readonly publicUsages?: readonly string[];
  readonly sensitive: boolean;
  readonly extractable: boolean;
  readonly neverExtractable: boolean;
  readonly alwaysSensitive: boolean;
  readonly local: boolean;
  readonly modifiable: boolean;
  readonly copyable: boolean;
  readonly alwaysAuthenticate: boolean;
  /** DER SubjectPublicKeyInfo, or empty for a secret key. It is unverified until the key passes its self-test. */
  readonly publicKey: Uint8Array;
  /** The private key object, a public key object or certificate with its CKA_ID, or the caller. `none` if secret. */
  readonly publicKeyFrom: 'itself' | 'object' | 'certificate' | 'given' | 'none';
  /** Undefined if the object does not restrict its algorithms. */
  readonly permitted: PermittedAlgorithms | undefined;
}

/** From CKA_ALLOWED_MECHANISMS or a hash-specific HMAC key type. `message` means that no digest is accepted. */
export type PermittedAlgorithms = Readonly<Partial<Record<Algorithm, 'digest' | 'message'>>>;

export interface ObjectQuery {
  /** Set exactly one of `ckaId` and `label`. */
  readonly ckaId?: string | undefined;
  readonly label?: string | undefined;
  readonly kind: 'private' | 'secret';
  /** For `bind`: queries with the same number may share one listing of the token's keys. */
  readonly round?: number | undefined;
}

export const OBJECT_KINDS = ['private-key', 'secret-key', 'public-key', 'certificate'] as const;

/** A key or certificate, as the token describes it. `TokenObject` in admin.proto explains the fields. */
export interface ListedObject {
  readonly kind: (typeof OBJECT_KINDS)[number];
  readonly ckaId: string;
  readonly label: string;
  readonly keyType: string;
  readonly parameters: string;
  readonly bits: number;
  readonly flags: readonly string[];
  readonly unreadFlags: readonly string[];
  readonly algorithms: readonly string[];
  readonly certificate?:
    | Readonly<Record<'subject' | 'issuer' | 'notBefore' | 'notAfter', string>>
    | undefined;
}

export interface ObjectPage {
  readonly objects: readonly ListedObject[];
  /** Empty after the last page. */
  readonly cursor: string;
}

export interface NewObject {
  /** CKA_ID in hex, from `newIdentifiers`. */
  readonly ckaId: string;
  readonly label: string;
  readonly spec: KeySpec;
  readonly purpose: KeyPurpose;
}

/** The wrapped key material that a source token produces for one destination. It contains no plaintext secrets. */
export interface WrappedReplica {
  readonly wrappedKek: Uint8Array;
  readonly wrappedKey: Uint8Array;
}

export interface WrappedImport {
  readonly object: NewObject;
  readonly blob: Uint8Array;
  readonly unwrappingKeyId: string;
  readonly mechanism: 'rsa-oaep-sha1' | 'rsa-oaep-sha256' | 'aes-kw' | 'aes-kwp';
  /** DER SPKI. Required for EC and Ed25519, whose private objects hide the point. A wrong value fails the self-test. */
  readonly publicKey?: Uint8Array | undefined;
}

/** Manages the keys on one token. The worker serialises these calls, because object creation races in SoftHSM. */
export interface TokenAdministration {
  /**
   * Maps `ref` to one object. `publicKey` (DER SPKI) is used if the token has none or several; otherwise the caller
   * must compare the result. @throws AdapterError KEY_MISSING_ON_TOKEN, or KEY_UNUSABLE if several objects match
   */
  bind(ref: ObjectRef, query: ObjectQuery, publicKey?: Uint8Array): Promise<ObjectAttributes>;
  /**
   * Permanently makes the key sensitive and non-extractable, and clears unneeded usages, also on its public objects.
   * Resolves to the changed attributes. @throws AdapterError KEY_UNUSABLE if an object cannot be modified
   */
  narrow(query: ObjectQuery, purpose: KeyPurpose): Promise<readonly string[]>;
  release(ref: ObjectRef): void;
  /** Generates a non-extractable key on the token. Resolves to the attributes that were read back. */
  generate(object: NewObject): Promise<ObjectAttributes>;
  /** On a destination, generates a session RSA key pair. Resolves to its DER SPKI and an id for `receiveReplica`. */
  openReplicaTransport(): Promise<{ readonly transport: number; readonly publicKey: Uint8Array }>;
  /**
   * On the source, generates a session key and unwraps it into a non-extractable token object. Wraps it for each
   * destination under a one-time KEK, and the KEK under the transport key. Destroys all session objects.
   */
  generateReplicated(
    object: NewObject,
    destinations: readonly Uint8Array[],
  ): Promise<{ readonly attributes: ObjectAttributes; readonly replicas: readonly WrappedReplica[] }>;
  /** On a destination token, unwraps the replica. Closes the transport, even on failure. */
  receiveReplica(transport: number, object: NewObject, replica: WrappedReplica): Promise<ObjectAttributes>;
  closeReplicaTransport(transport: number): Promise<void>;
  importWrapped(request: WrappedImport): Promise<ObjectAttributes>;
  /** Returns a few keys or certificates, possibly none. An empty cursor starts a listing. */
  list(cursor: string): Promise<ObjectPage>;
  /** Destroys an object that a failed creation left behind. A short CKA_ID comes with the label, and both must match. */
  destroy(query: ObjectQuery): Promise<void>;
  /**
   * Destroys only `ref`'s object and the public objects that match `publicKey` (DER SPKI, empty for a secret key), not
   * others with its CKA_ID or label. `ref` dangles until it is released.
   */
  destroyBound(ref: ObjectRef, publicKey: Uint8Array): Promise<void>;
}

export interface TokenAdapter {
  /** The name in lastmile.yaml. */
  readonly name: string;
  readonly region?: string | undefined;
  /** The active profile and overrides. */
  readonly settings?: Pick<TokenConfig, 'profile' | 'overrides' | 'role'> | undefined;
  readonly state: TokenState;
  /** Set once a worker has found the token, and kept across worker restarts. */
  readonly info: TokenInfo | undefined;
  /** The configured serial, or the one pinned to the label at the first login. Available while the token is down. */
  readonly knownSerial: string | undefined;
  /** Every device that has had this name, including `knownSerial`, with its last admitted firmware and mode. */
  readonly devices: readonly Device[];
  /** The serial of a device that needs `accept`: it is new, or its firmware or mode changed during a drain. */
  readonly unrecognisedSerial: string | undefined;
  readonly advice: string | undefined;
  /** The parts of `advice`, while the token is blocked, sealed or down. */
  readonly problem?: TokenProblem | undefined;
  readonly blockedBy?: BlockedBy | 'stranger' | undefined;
  /** True if the PIN in use comes from a sealed file. */
  readonly isPinInCustody?: boolean | undefined;
  /** The number of operations that the worker has not answered yet. */
  readonly inFlight: number;
  /** True while the token generates an RSA key or is about to. New operations may then wait for minutes. */
  readonly isGeneratingKey: boolean;
  /** The number of operations that the worker runs concurrently, one per session. */
  readonly capacity: number;
  /** Changes at every login, which invalidates all bound references. */
  readonly loginGeneration: number;
  /** The number of module swaps, in which a new worker takes over the references of the old one. */
  readonly swaps?: number;
  /** The number of worker restarts. Also available while no worker runs. */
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
  /** Encrypts with AES-256-GCM. Unless the HSM generates the IV, the worker generates it as the XOR of the token's RNG and its own CSPRNG. */
  encrypt(
    object: ObjectRef,
    plaintext: Uint8Array,
    associatedData: Uint8Array,
    context: OperationContext,
  ): Promise<EncryptResult>;
  decrypt(operation: DecryptOperation, context: OperationContext): Promise<Uint8Array>;
  /** Returns the XOR of the token's RNG and the worker's CSPRNG. */
  random(bytes: number, context: OperationContext): Promise<Uint8Array>;
  /** Runs the profile's health probe, which uses no key. */
  probe(context: OperationContext): Promise<unknown>;

  /** Calls `listener` after every change of `state` or `loginGeneration`. Returns a function that unsubscribes. */
  watch(listener: (token: TokenAdapter) => void): () => void;
  /** Takes the token out of service until `unblock`, because it returned a wrong result or violated an invariant. */
  quarantine(finding: string): void;
  /** Lifts a block, except on an unrecognised device. With `isCleared`, a peer cleared the ledger, so it is kept. */
  unblock(options?: { readonly isCleared: boolean }): Promise<void>;
  /** Durably accepts the unrecognised device, then logs in. @throws AdapterError REQUEST_INVALID if it is absent */
  accept(serial: string): Promise<void>;
  /** Replaces a worker, unless it is starting, once its requests finish, to recheck the device. Does not `unblock`. */
  reconnect(): Promise<void>;
  /** Stops routing work until `undrain`, across worker restarts. Pending and direct calls (checkpoints) still run. */
  drain(): void;
  undrain(): void;
  close(): Promise<void>;
}

/**
 * `mayBeSecret` marks a name that may be the PIN itself. No message quotes it unless a file has that name.
 */
export type PinReference =
  /** With `sealed`, custodians create the file after each boot. */
  | { readonly kind: 'file'; readonly path: string; readonly sealed?: string; readonly mayBeSecret?: true }
  /** systemd LoadCredential=: a file in $CREDENTIALS_DIRECTORY. Outside systemd, the file `encrypted`. */
  | {
      readonly kind: 'credential';
      readonly name: string;
      readonly encrypted?: string;
      readonly mayBeSecret?: true;
    }
  /** Runs without a shell. The command's standard output is piped directly to the worker. */
  | { readonly kind: 'command'; readonly argv: readonly string[] }
  /** `login: none`: the worker never calls C_Login. */
  | { readonly kind: 'none' };

/** The values of `tokens[].login`. */
export const LOGINS = ['user', 'crypto-user', 'none'] as const;

/** Conditions that a token must meet before it receives the PIN. */
interface TokenRequirement {
  /** A condition such as `>=7.8.4`. */
  readonly firmware?: string | undefined;
  readonly mode?: Exclude<TokenMode, 'unknown'> | undefined;
}

/** A NetHSM's REST API, from which the worker reads the keys' usage counters with its PIN. */
export interface UsageApi {
  readonly url: string;
  readonly user: string;
  /** SHA-256 digests of the device's TLS certificates, in lower-case hex. */
  readonly fingerprints: readonly string[];
  /** The absolute path of the module's configuration file. */
  readonly moduleConfig: string;
}

export interface TokenConfig {
  readonly name: string;
  /** The device's location. The worker does not use it. */
  readonly region?: string | undefined;
  readonly module: string;
  readonly profile: string;
  /** `ProfileOverrides`, validated by the configuration schema. */
  readonly overrides?: object | undefined;
  /** Set exactly one of `serial` and `label`. */
  readonly serial?: string | undefined;
  readonly label?: string | undefined;
  /** Replaces a placeholder serial everywhere in the broker. Requires `label`. */
  readonly identity?: string | undefined;
  readonly pin: PinReference;
  /** Logs in as a user who can use keys, but cannot create, change or destroy them. */
  readonly role?: 'crypto-user' | undefined;
  readonly nextPin?: PinReference | undefined;
  readonly require?: TokenRequirement | undefined;
  readonly usageApi?: UsageApi | undefined;
  readonly sessions: number;
  /** The worker's working directory, against which SoftHSM resolves relative paths. */
  readonly directory: string;
  readonly environment: Readonly<Record<string, string>>;
  /** Supplementary groups that the module needs, such as `pkcs11` for openCryptoki. */
  readonly groups: readonly string[];
  /** If a call takes longer, the module is considered hung and the worker is killed and replaced. */
  readonly hangLimitMs: number;
}

/** The cause of a block that lasts until `unblock`. `requirement` means that a check has withheld the PIN. */
export type BlockedBy = 'login' | 'finding' | 'requirement';

/** What keeps a token from logging in or serving. */
export interface TokenProblem {
  /** The cause alone. */
  readonly summary: string;
  readonly remedy: Remedy;
  /** The cause and the advice on one line, for errors and the logs. */
  readonly text: string;
  /** True if only the login is missing, which waits for the state that a cluster's members share. */
  readonly awaitsCluster?: true;
}
