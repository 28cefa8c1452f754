// The Lastmile client for workloads, and the public API of the `lastmile-client` package.

import type { GetPublicKeyRequest } from '../proto/gen/lastmile/v1/GetPublicKeyRequest.ts';
import type { LogPosition__Output } from '../proto/gen/lastmile/v1/LogPosition.ts';
import type { SignRequest } from '../proto/gen/lastmile/v1/SignRequest.ts';
import type { SignResponse__Output } from '../proto/gen/lastmile/v1/SignResponse.ts';
import type { VerifyRequest } from '../proto/gen/lastmile/v1/VerifyRequest.ts';
import { type Bytes, copiedBytes } from './bytes.ts';
import { type InlineProfileOptions, type ProfileOptions, withProfile } from './connect-options.ts';
import { DataKeys } from './data-keys.ts';
import { DataKeyCache } from './envelope/data-key-cache.ts';
import { withFormatHint } from './envelope/format-hint.ts';
import { type EscrowInput, escrowRequest, joinRecord, type RecoverInput, recoverRequest } from './escrow.ts';
import { checkFields } from './field-check.ts';
import { callByName } from './generic-call.ts';
import { forSubject, openTransport } from './identity/open.ts';
import type {
  ClaimedKey,
  ClaimKeyInput,
  DataKey,
  DataKeyInput,
  Decrypted,
  DecryptInput,
  Encrypted,
  EncryptInput,
  Escrowed,
  KeyRef,
  KeySet,
  KeySetInput,
  LogPosition,
  Mac,
  MacInput,
  PublicKey,
  PublicKeyInput,
  Receipt,
  Recovered,
  ReEncryptInput,
  Signed,
  SignedCertificate,
  SignedDsse,
  SignedJwt,
  SignedSshCertificate,
  SigningStream,
  SignParameters,
  UsableKey,
  Verified,
  VerifiedMac,
  VerifyInput,
  VerifyMacInput,
} from './inputs-and-results.ts';
import { readJwk, readKeySet } from './jwk.ts';
import {
  CLAIM_KEY,
  CONFIRM_KEY_VERSION,
  DECRYPT,
  ENCRYPT,
  GENERATE_DATA_KEY,
  GENERATE_RANDOM,
  GET_PUBLIC_KEY,
  GET_RECEIPT,
  GET_TRAIL,
  LIST_KEYS,
  MAC,
  RE_ENCRYPT,
  RECOVER,
  SIGN,
  SIGN_CERTIFICATE,
  SIGN_DSSE,
  SIGN_JWT,
  SIGN_SSH_CERTIFICATE,
  VERIFY,
  VERIFY_MAC,
} from './key-use-methods.ts';
import { type WatchedKeys, type WatchOptions, watchKeys } from './key-watch.ts';
import { callOptionsOf, type InputMethod, inputOf, type OptionsMethod, optionsOf } from './known-fields.ts';
import { type CertifyOpenPgpInput, certifyOpenPgp } from './openpgp-certification.ts';
import {
  listApprovals,
  type OwnApproval,
  withdrawApproval,
  withdrawOpenedApprovals,
} from './own-approvals.ts';
import { type Identity, ownIdentity } from './own-identity.ts';
import { poolKeyOf } from './pool-key.ts';
import {
  EnvelopeCall,
  type Opened,
  type OpenInput,
  type OpenStreamInput,
  type Sealed,
  type SealInput,
  type SealStreamInput,
} from './sealing.ts';
import { SignStream } from './sign-stream.ts';
import type { TrailPage, TrailQuestion } from './trail.ts';
import { checkedInteger, checkedObject, checkedOptions, requireField } from './transport/arguments.ts';
import type { SvidState } from './transport/connection.ts';
import { invalidRequest, LastmileError } from './transport/errors.ts';
import type { EvidenceSource } from './transport/identity-options.ts';
import { checkedPayload } from './transport/payload.ts';
import type { CallOptions, ConnectOptions, Transport } from './transport/transport.ts';
import {
  certificateMessage,
  certificatePem,
  dsseMessage,
  jwtMessage,
  type SignCertificateInput,
  type SignDsseInput,
  type SignJwtInput,
  type SignSshCertificateInput,
  sshCertificateMessage,
} from './typed-signing.ts';
import { assertValid } from './verification.ts';

export type { Performed } from '../proto/reasons.ts';
export type { Bytes } from './bytes.ts';
export type { InlineProfileOptions, ProfileOptions } from './connect-options.ts';
export type { EscrowInput, RecoverInput } from './escrow.ts';
export type {
  ClaimedKey,
  ClaimKeyInput,
  Content,
  DataKey,
  DataKeyInput,
  Decrypted,
  DecryptInput,
  Encrypted,
  EncryptInput,
  Escrowed,
  KeyRef,
  KeySet,
  KeySetInput,
  LogPosition,
  Mac,
  MacInput,
  PoolKey,
  PublicKey,
  PublicKeyInput,
  Receipt,
  Recovered,
  ReEncryptInput,
  Signed,
  SignedCertificate,
  SignedDsse,
  SignedJwt,
  SignedSshCertificate,
  SignInput,
  SigningStream,
  UsableKey,
  Verified,
  VerifiedMac,
  VerifyInput,
  VerifyMacInput,
} from './inputs-and-results.ts';
export type { WatchedKey, WatchedKeys, WatchedVersion, WatchOptions } from './key-watch.ts';
export type { CertifyOpenPgpInput } from './openpgp-certification.ts';
export type { OwnApproval } from './own-approvals.ts';
export type { AppraisedEvidence, Identity } from './own-identity.ts';
export type { Opened, OpenInput, OpenStreamInput, Sealed, SealInput, SealStreamInput } from './sealing.ts';
export type { TrailPage, TrailQuestion } from './trail.ts';
export type { SvidState } from './transport/connection.ts';
// biome-ignore lint/performance/noBarrelFile: `lastmile-client` is the package's only entry point.
export { type GrpcCode, LastmileError, LastmileReason } from './transport/errors.ts';
export type {
  EvidenceSource,
  HardwareEvidenceSource,
  IdentityOptions,
  SelfSigned,
  ShownEvidence,
  WorkloadApiSvid,
} from './transport/identity-options.ts';
export type { SvidFiles } from './transport/svid.ts';
export type { OpenTelemetryApi } from './transport/tracing.ts';
export type {
  CallOptions,
  ConnectOptions,
  DataKeyCacheOptions,
  RequestContext,
} from './transport/transport.ts';
export type {
  CertificateApplicant,
  SignCertificateInput,
  SignDsseInput,
  SignJwtInput,
  SignSshCertificateInput,
} from './typed-signing.ts';

const DEFAULT_MAX_IN_FLIGHT = 256;

/**
 * Loads the workload's certificate (see `IdentityOptions`) and returns a client. The client connects, and attests if
 * necessary, on its first call.
 *
 * ```ts
 * await using lastmile = await connect({ profile: 'payments' });
 * const { signature } = await lastmile.sign({ key: 'payments/jwt', message });
 * ```
 *
 * @throws LastmileError SVID_MISSING, SVID_INVALID or REQUEST_INVALID
 */
export async function connect(
  options: ConnectOptions | ProfileOptions | InlineProfileOptions,
): Promise<LastmileClient> {
  checkOptions('connect', options);
  checkedOptions(options);
  const settings = { allowAesEnvelopeV3: options.allowAesEnvelopeV3 };
  const transport = await openTransport(withProfile(options));
  const cache = options.dataKeyCache ? new DataKeyCache(options.dataKeyCache) : undefined;
  const dataKeys = new DataKeys(transport, cache, settings);
  return new LastmileClient(transport, { dataKeys });
}

/** The members of `LastmileClient` as an interface. Depend on it, or on a `Pick` of it, to substitute the client in tests. */
export interface Lastmile extends Omit<LastmileClient, 'onBehalfOf'> {
  /** See `LastmileClient.onBehalfOf`. */
  onBehalfOf(subjectToken: string | EvidenceSource): Lastmile;
}

interface ClientSettings {
  readonly dataKeys?: DataKeys;
}

/** A workload's connection. Calls retry transient failures until their deadline, and reject only with `LastmileError`. */
export class LastmileClient implements AsyncDisposable {
  readonly #transport: Transport;
  readonly #dataKeys: DataKeys;
  readonly #closed = new AbortController();

  /** Call `connect` to create a client. */
  constructor(transport: Transport, { dataKeys }: ClientSettings = {}) {
    this.#transport = transport;
    this.#dataKeys = dataKeys ?? new DataKeys(transport, undefined);
  }

  /** The SVID in use, its expiry, and the error from a failed renewal, if any. */
  get svid(): SvidState {
    return this.#transport.svid;
  }

  /** Returns this client's identity as the broker sees it, and the rules that name it. */
  async identity(options: CallOptions = {}): Promise<Identity> {
    checkOptions('identity', options);
    return await ownIdentity(this.#transport, options);
  }

  /**
   * Returns a client that acts for the token's subject (RFC 8693), sharing this connection but not its credential.
   * Reuse it for the same subject, because each new one must attest. Closing it leaves this client open.
   * @param subjectToken a JWT from an OIDC issuer, or a source that is read again at each renewal
   * @throws LastmileError REQUEST_INVALID
   */
  onBehalfOf(subjectToken: string | EvidenceSource): LastmileClient {
    checkOptions('onBehalfOf', subjectToken);
    const source: EvidenceSource =
      typeof subjectToken === 'string' ? { from: 'callback', get: () => subjectToken } : subjectToken;
    const transport = forSubject(this.#transport, source);
    return new LastmileClient(transport, { dataKeys: this.#dataKeys.forSubject(transport) });
  }

  /** Signs a message or a digest. `algorithm` is optional if the key has only one. */
  async sign(input: SignParameters, options: CallOptions = {}): Promise<Signed> {
    checkCall('sign', input, options);
    return signed(await this.#transport.unary(SIGN, signRequest(input), options));
  }

  /** Certifies a version's own OpenPGP key, even before activation. `signature` is the body of the signature packet. */
  async certifyOpenPgp(input: CertifyOpenPgpInput, options: CallOptions = {}): Promise<Signed> {
    checkCall('certifyOpenPgp', input, options);
    return signed(await certifyOpenPgp(input, (request) => this.#transport.unary(SIGN, request, options)));
  }

  /** Opens a stream for high-throughput signing; `end` it when done. Requests beyond `maxInFlight` (default 256) queue. */
  signStream(stream: { readonly maxInFlight?: number } = {}): SigningStream {
    checkOptions('signStream', stream);
    const inner = new SignStream(
      this.#transport,
      checkedOptions(stream).maxInFlight ?? DEFAULT_MAX_IN_FLIGHT,
    );
    return {
      sign: async (input, options = {}) => {
        checkCall('sign', input, options);
        return signed(await inner.sign(signRequest(input), options));
      },
      end: () => inner.end(),
      [Symbol.asyncDispose]: () => inner.end(),
    };
  }

  /**
   * Verifies a signature. Without `version`, the broker also tries older versions.
   * @throws LastmileError VERIFICATION_FAILED if it is not valid, or VERIFICATION_INCOMPLETE if versions stayed untried
   */
  async verify(
    input: SignParameters & Pick<VerifyInput, 'signature'>,
    options: CallOptions = {},
  ): Promise<Verified> {
    checkCall('verify', input, options);
    const request: VerifyRequest = { ...signRequest(input), signature: input.signature };
    const response = await this.#transport.unary(VERIFY, request, options);
    assertValid('signature', response);
    return { valid: true, version: response.version };
  }

  /** Encrypts up to 64 KiB. For more data, use `seal`. */
  async encrypt(input: EncryptInput, options: CallOptions = {}): Promise<Encrypted> {
    checkCall('encrypt', input, options);
    requireField(input, 'plaintext');
    const response = await this.#transport.unary(ENCRYPT, input, options);
    return {
      ciphertext: copiedBytes(response.ciphertext),
      version: response.version,
      log: position(response.log),
    };
  }

  /** Decrypts a ciphertext or a wrapped data key. Every decryption failure rejects with CIPHERTEXT_REJECTED. */
  async decrypt(input: DecryptInput, options: CallOptions = {}): Promise<Decrypted> {
    checkCall('decrypt', input, options);
    const response = await withFormatHint(
      this.#transport.unary(DECRYPT, input, options),
      input?.ciphertext,
      'open',
    );
    return {
      plaintext: copiedBytes(response.plaintext),
      version: response.version,
      log: position(response.log),
    };
  }

  /** Re-encrypts a ciphertext under the key's active version. The plaintext never leaves the broker. */
  async reEncrypt(input: ReEncryptInput, options: CallOptions = {}): Promise<Encrypted> {
    checkCall('reEncrypt', input, options);
    const response = await withFormatHint(
      this.#transport.unary(RE_ENCRYPT, input, options),
      input?.ciphertext,
      'rewrap',
    );
    return {
      ciphertext: copiedBytes(response.ciphertext),
      version: response.version,
      log: position(response.log),
    };
  }

  /**
   * Encrypts a value of any size locally, under a data key from the broker. `lastmile decrypt` also reads the result.
   * It needs the operation `generate-data-key`, and `open` needs `decrypt`.
   */
  async seal(input: SealInput, options: CallOptions = {}): Promise<Sealed> {
    checkCall('seal', input, options);
    return await new EnvelopeCall(this.#dataKeys, input, options).seal(input);
  }

  /** Decrypts the output of `seal`, `encrypt` or `lastmile encrypt`. A damaged one rejects with CIPHERTEXT_REJECTED. */
  async open(input: OpenInput, options: CallOptions = {}): Promise<Opened> {
    checkCall('open', input, options);
    return await new EnvelopeCall(this.#dataKeys, input, options).open(input);
  }

  /** Moves the output of `seal` or `encrypt` to the active key version. It needs `re-encrypt`, and sees no plaintext. */
  async rewrap(input: OpenInput, options: CallOptions = {}): Promise<Sealed> {
    checkCall('rewrap', input, options);
    return await new EnvelopeCall(this.#dataKeys, input, options).rewrap(input);
  }

  /**
   * Like `seal`, in bounded memory. The deadline covers only the request for the data key.
   *
   * ```ts
   * await pipeline(lastmile.sealStream({ key, plaintext: createReadStream('in') }), createWriteStream('out'));
   * ```
   */
  sealStream(input: SealStreamInput, options: CallOptions = {}): AsyncGenerator<Bytes, void, undefined> {
    checkCall('sealStream', input, options);
    return new EnvelopeCall(this.#dataKeys, input, options).sealStream(input);
  }

  /**
   * Like `open`, in bounded memory. Each piece is authentic, but a truncated or damaged input throws CIPHERTEXT_REJECTED
   * only after the pieces before it. Treat the output as complete only if the iteration ends without an error.
   */
  openStream(input: OpenStreamInput, options: CallOptions = {}): AsyncGenerator<Bytes, void, undefined> {
    checkCall('openStream', input, options);
    return new EnvelopeCall(this.#dataKeys, input, options).openStream(input);
  }

  /** Protects a secret with a passcode. Rejects with KEY_UNUSABLE unless the policy sets the key's `maxDecryptions`. */
  async escrow(input: EscrowInput, options: CallOptions = {}): Promise<Escrowed> {
    checkCall('escrow', input, options);
    const { salt, request } = await escrowRequest(input);
    const { ciphertext, version, log } = await this.encrypt(request, options);
    return { record: joinRecord(salt, ciphertext), version, log };
  }

  /**
   * Opens a record. Even a success uses one of its attempts, so `escrow` the secret again. A wrong passcode rejects with
   * CIPHERTEXT_REJECTED and `metadata.attempts_left`, and an exhausted record with RATE_LIMITED.
   */
  async recover(input: RecoverInput, options: CallOptions = {}): Promise<Recovered> {
    checkCall('recover', input, options);
    const { plaintext, version, log } = await this.#transport.unary(
      RECOVER,
      await recoverRequest(input),
      options,
    );
    return { secret: copiedBytes(plaintext), version, log: position(log) };
  }

  /** Computes an HMAC. */
  async mac(input: MacInput, options: CallOptions = {}): Promise<Mac> {
    checkCall('mac', input, options);
    requireField(input, 'message');
    const response = await this.#transport.unary(MAC, input, options);
    return { mac: copiedBytes(response.mac), version: response.version, log: position(response.log) };
  }

  /** Verifies an HMAC, also of an older version. Rejects as `verify` does. */
  async verifyMac(input: VerifyMacInput, options: CallOptions = {}): Promise<VerifiedMac> {
    checkCall('verifyMac', input, options);
    requireField(input, 'message');
    const response = await this.#transport.unary(VERIFY_MAC, input, options);
    assertValid('MAC', response);
    return { valid: true, version: response.version, log: position(response.log) };
  }

  /**
   * Generates a data key for envelope encryption, and returns it both in plaintext and wrapped. Give it `associatedData`
   * that no call of `encrypt` uses, or the wrapped key and an encrypted value can stand in for each other.
   */
  async generateDataKey(input: DataKeyInput, options: CallOptions = {}): Promise<DataKey> {
    checkCall('generateDataKey', input, options);
    const response = await this.#transport.unary(GENERATE_DATA_KEY, input, options);
    return {
      plaintext: copiedBytes(response.plaintext),
      wrapped: copiedBytes(response.wrapped),
      version: response.version,
      log: position(response.log),
    };
  }

  /** Returns 1 to 1024 random bytes from a token's generator, mixed with bytes from the broker's operating system. */
  async generateRandom(
    length: number,
    options: CallOptions = {},
  ): Promise<{ random: Bytes; log: LogPosition }> {
    checkOptions('generateRandom', options);
    const { random, log } = await this.#transport.unary(GENERATE_RANDOM, { length }, options);
    return { random: copiedBytes(random), log: position(log) };
  }

  /**
   * Returns a key's public key. A version with a key pair on each token needs `all`, or else gives REQUEST_INVALID.
   */
  async getPublicKey(input: PublicKeyInput, options: CallOptions = {}): Promise<PublicKey> {
    checkCall('getPublicKey', input, options);
    const response = await this.#transport.unary(GET_PUBLIC_KEY, input as GetPublicKeyRequest, options);
    const { nextVersion, nextJwks, activeVersions, needs, mayConfirm, otherJwks } = response;
    if (otherJwks.length > 0 && input.all !== true) {
      throw invalidRequest(
        `${input.key}@${response.version} has ${otherJwks.length + 1} key pairs, one on each token, so one public key verifies only some of its signatures: use getKeySet, or set all`,
      );
    }
    return {
      pem: response.pem,
      jwk: readJwk(response.jwk),
      kid: response.kid,
      version: response.version,
      algorithms: response.algorithms,
      otherJwks: otherJwks.map(readJwk),
      next: nextVersion === 0 ? undefined : { version: nextVersion, jwks: nextJwks.map(readJwk) },
      ...(activeVersions?.length > 0 && { activeVersions, needs, mayConfirm }),
    };
  }

  /** Returns every public key that a verifier should accept: those of the previous, current and next versions. */
  async getKeySet(input: KeySetInput, options: CallOptions = {}): Promise<KeySet> {
    checkCall('getKeySet', input, options);
    const { key, accepts, passive } = checkedObject(input, 'input');
    const request = { key, accepts, passive, withNext: true, withPrevious: true };
    const { keySet } = await this.#transport.unary(GET_PUBLIC_KEY, request as GetPublicKeyRequest, options);
    return readKeySet(keySet);
  }

  /**
   * Calls any unary method of `key_use.proto` with this client's identity, retries and errors, as in
   * `call('GenerateRandom', { length: 16 })`. Field names are in camel case, and are checked at run time.
   * `Verify` and `VerifyMac` reject as `verify` does.
   */
  async call(method: string, request: object, options: CallOptions = {}): Promise<Record<string, unknown>> {
    checkOptions('call', options);
    return await callByName(this.#transport, method, request, options);
  }

  /** Lists only the keys that this client may use. `keys` narrows the list to at most 100 names. */
  async listKeys(options: CallOptions & { readonly keys?: readonly string[] } = {}): Promise<UsableKey[]> {
    checkOptions('listKeys', options);
    const { keys: given, ...call } = checkedOptions(options);
    const { keys } = await this.#transport.unary(LIST_KEYS, { keys: (given ?? []) as string[] }, call);
    return keys.map(({ key, activeVersion, purpose, algorithms, operations, pool }) => ({
      key,
      activeVersion,
      purpose,
      algorithms,
      operations,
      ...(pool && { pool: poolKeyOf(pool) }),
    }));
  }

  /** Claims an unused key from a pool. Only this workload can then sign with it. An empty pool gives KEY_UNUSABLE. */
  async claimKey(input: ClaimKeyInput, options: CallOptions = {}): Promise<ClaimedKey> {
    checkCall('claimKey', input, options);
    const { pool, algorithm, rsaBits = 0, id = new Uint8Array(), label = new Uint8Array() } = input;
    const request = { pool, algorithm, rsaBits, id, label };
    const { key, version, log } = await this.#transport.unary(CLAIM_KEY, request, options);
    return { key, version, log: position(log) };
  }

  /** Gives up a key that this workload has claimed. It never signs again, and nobody else gets it. Idempotent. */
  async releaseKey(input: { readonly key: string }, options: CallOptions = {}): Promise<void> {
    checkCall('releaseKey', input, options);
    await this.#transport.unary(CLAIM_KEY, { release: input.key }, options);
  }

  /**
   * Yields the caller's keys with all their versions, immediately and after every change. A new version appears before
   * it is used. The watch survives lost connections and broker restarts, and ends on `signal` or `close`.
   *
   * ```ts
   * for await (const { keys } of lastmile.watchKeys({ keys: ['payments/jwt'] })) {
   *   const jwks = { keys: keys.flatMap(({ versions }) => versions.flatMap((version) => version.jwks)) };
   * }
   * ```
   *
   * @throws LastmileError if the first request fails, or later on an error that is not transient
   */
  watchKeys(watch: WatchOptions = {}): AsyncGenerator<WatchedKeys, void, undefined> {
    checkOptions('watchKeys', watch);
    const { signal, ...options } = checkedOptions(watch);
    const closed = this.#closed.signal;
    const stopped = signal ? AbortSignal.any([closed, signal]) : closed;
    return watchKeys(this.#transport, options, stopped);
  }

  /**
   * Confirms that a rotation's next version has its certificate or is distributed, so that the broker may activate it.
   * The key's `rotation.confirmedBy` must name this workload. Idempotent.
   */
  async confirmKeyVersion(
    input: { readonly key: string; readonly version: number },
    options: CallOptions = {},
  ): Promise<void> {
    checkCall('confirmKeyVersion', input, options);
    await this.#transport.unary(CONFIRM_KEY_VERSION, input, options);
  }

  /** Lists this workload's open and approved approval requests, except those that are bound to another run. */
  async listApprovals(options: CallOptions = {}): Promise<OwnApproval[]> {
    checkOptions('listApprovals', options);
    return await listApprovals(this.#transport, options);
  }

  /** Withdraws one of this workload's approval requests. One that is already closed keeps its `state`. */
  async withdrawApproval(id: string, options: CallOptions = {}): Promise<OwnApproval> {
    checkOptions('withdrawApproval', options);
    return await withdrawApproval(this.#transport, id, options);
  }

  /**
   * Withdraws the bound approval requests that this client asked for, unless another job still needs them, and returns
   * their ids. Call it before `close` when the job is cancelled, and not after a normal end.
   */
  async withdrawOpenedApprovals(options: CallOptions = {}): Promise<string[]> {
    checkOptions('withdrawOpenedApprovals', options);
    return await withdrawOpenedApprovals(this.#transport, options);
  }

  /** Returns an inclusion proof for one of the caller's own audit entries, given `log.leafIndex` from its result. */
  async getReceipt(leafIndex: number, options: CallOptions = {}): Promise<Receipt> {
    checkOptions('getReceipt', options);
    // Validate it here, because the broker would read a missing value as entry 0.
    const request = { leafIndex: checkedInteger(leafIndex, 'leafIndex', Number.MAX_SAFE_INTEGER) };
    const { receipt, entry, leafHash } = await this.#transport.unary(GET_RECEIPT, request, options);
    return { receipt, entry: copiedBytes(entry), leafHash: copiedBytes(leafHash) };
  }

  /** Returns a page of the caller's own audit entries with their proofs. The client does not verify them. */
  async getTrail(query: TrailQuestion, options: CallOptions = {}): Promise<TrailPage> {
    checkCall('getTrail', query, options);
    return await this.#transport.unary(GET_TRAIL, query, options);
  }

  /** Signs a JWT (RFC 7519). The broker sets the header, `iat`, `exp` and `jti`; rules can check the other claims. */
  async signJwt(input: SignJwtInput, options: CallOptions = {}): Promise<SignedJwt> {
    checkCall('signJwt', input, options);
    const { jwt, version, log } = await this.#transport.unary(SIGN_JWT, jwtMessage(input), options);
    return { jwt, version, log: position(log) };
  }

  /** Issues an X.509 certificate under one of the policy's certificate profiles. */
  async signCertificate(input: SignCertificateInput, options: CallOptions = {}): Promise<SignedCertificate> {
    checkCall(input?.csr === undefined ? 'signCertificate' : 'signCertificate({ csr })', input, options);
    const request = certificateMessage(input);
    const response = await this.#transport.unary(SIGN_CERTIFICATE, request, options);
    const certificate = copiedBytes(response.certificate);
    return {
      certificate,
      pem: certificatePem(certificate),
      version: response.version,
      log: position(response.log),
    };
  }

  /** Signs a DSSE envelope. For an in-toto statement, rules can check the predicate type and subjects. */
  async signDsse(input: SignDsseInput, options: CallOptions = {}): Promise<SignedDsse> {
    checkCall('signDsse', input, options);
    const { envelope, version, log } = await this.#transport.unary(SIGN_DSSE, dsseMessage(input), options);
    return { envelope: copiedBytes(envelope), version, log: position(log) };
  }

  /** Issues an OpenSSH user or host certificate. Rules check its principals, lifetime, extensions and options. */
  async signSshCertificate(
    input: SignSshCertificateInput,
    options: CallOptions = {},
  ): Promise<SignedSshCertificate> {
    checkCall('signSshCertificate', input, options);
    const request = sshCertificateMessage(input);
    const { certificate, serial, version, log } = await this.#transport.unary(
      SIGN_SSH_CERTIFICATE,
      request,
      options,
    );
    return { certificate, serial, version, log: position(log) };
  }

  /**
   * Signs a JWS with `header.alg` and returns its compact serialization (RFC 7515, section 7.1).
   *
   * The header is signed as given. To include a `kid`, take it from `getPublicKey` and pin the same `version` here, so
   * that a rotation cannot make it wrong. If each token holds its own key pair, the `kid` is not known before signing;
   * use `signJwt`, which sets the right one.
   *
   * @param payload bytes are used unchanged, a string is encoded as UTF-8, and any other value as JSON
   */
  async signJws(
    header: { readonly alg: string } & Readonly<Record<string, unknown>>,
    payload: Uint8Array | string | Readonly<Record<string, unknown>>,
    options: KeyRef & CallOptions,
  ): Promise<string> {
    checkOptions('signJws', options);
    if (typeof checkedObject(header, 'header').alg !== 'string')
      throw invalidRequest('a JWS header needs `alg`');
    // RFC 7797 changes the signing input. A verifier that does not support it would accept a different payload.
    if (header.b64 !== undefined) throw invalidRequest('unencoded payloads (`b64`) are not supported');
    const input = `${base64url(checkedPayload(header, 'header'))}.${base64url(checkedPayload(payload, 'payload'))}`;
    const { key, version, ...call } = checkedOptions(options);
    const request = signRequest({
      key,
      ...(version === undefined ? {} : { version }),
      algorithm: header.alg,
      message: Buffer.from(input, 'ascii'),
    });
    const { signature } = signed(await this.#transport.unary(SIGN, request, call));
    return `${input}.${base64url(signature)}`;
  }

  /**
   * Closes the client, stops its watches and wipes its cached data keys. Calls that are queued or in flight finish, and
   * new calls reject with CLIENT_CLOSED. A `SigningStream` keeps its connection until you end it.
   */
  close(): void {
    this.#closed.abort();
    this.#dataKeys.close();
    this.#transport.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }
}

function checkCall(method: InputMethod, input: unknown, options: unknown): void {
  checkFields(method, input, inputOf(method));
  checkFields(method, options, callOptionsOf(method));
}

function checkOptions(method: OptionsMethod, options: unknown): void {
  checkFields(method, options, optionsOf(method));
}

function signRequest(input: SignParameters): Omit<SignRequest, 'content'> {
  const { key, version, algorithm, message, digest, signatureFormat, manifest } = checkedObject(
    input,
    'input',
  );
  if (!['raw', 'der'].includes(signatureFormat ?? 'raw'))
    throw invalidRequest("`signatureFormat` must be 'raw' or 'der'");
  // The protobuf oneof would silently drop one of the two.
  if ((message === undefined) === (digest === undefined))
    throw invalidRequest('give either `message` or `digest`');
  return {
    key,
    algorithm,
    ...(version === undefined ? {} : { version }),
    ...(message === undefined ? { digest } : { message }),
    ...(manifest === undefined ? {} : { manifest }),
    signatureFormat: signatureFormat === 'der' ? 1 : 0,
  } as SignRequest;
}

function signed(response: SignResponse__Output): Signed {
  return {
    signature: copiedBytes(response.signature),
    version: response.version,
    log: position(response.log),
  };
}

function position(log: LogPosition__Output | null | undefined): LogPosition {
  if (log === null || log === undefined) {
    throw new LastmileError('PROTOCOL_MISMATCH', 'the response has no audit log position', {
      code: 'INTERNAL',
      performed: 'yes',
    });
  }
  return { origin: log.origin, leafIndex: log.leafIndex };
}

function base64url(content: Uint8Array): string {
  return Buffer.from(content.buffer, content.byteOffset, content.byteLength).toString('base64url');
}
