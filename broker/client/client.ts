// The client of Lastmile for workloads, and all that its package shows. In one file because whoever calls it reads each
// call beside the types that it takes.

import type { GetPublicKeyRequest } from '../proto/gen/lastmile/v1/GetPublicKeyRequest.ts';
import type { KeyUseDefinition } from '../proto/gen/lastmile/v1/KeyUse.ts';
import type { LogPosition__Output } from '../proto/gen/lastmile/v1/LogPosition.ts';
import type { SignRequest } from '../proto/gen/lastmile/v1/SignRequest.ts';
import type { SignResponse__Output } from '../proto/gen/lastmile/v1/SignResponse.ts';
import type { VerifyRequest } from '../proto/gen/lastmile/v1/VerifyRequest.ts';
import type { KeyUseMethod } from '../proto/methods.ts';
import { forSubject, openTransport } from './identity/open.ts';
import { readJwk } from './jwk.ts';
import { type WatchedKeys, type WatchOptions, watchKeys } from './key-watch.ts';
import { type Identity, ownIdentity } from './own-identity.ts';
import { SignStream } from './sign-stream.ts';
import type { TrailPage, TrailQuestion } from './trail.ts';
import { checkedInteger, checkedObject, checkedOptions, checkedPayload } from './transport/arguments.ts';
import type { SvidState } from './transport/connection.ts';
import { invalidRequest, LastmileError } from './transport/errors.ts';
import type { EvidenceSource } from './transport/identity-options.ts';
import type { CallOptions, ConnectOptions, Transport } from './transport/transport.ts';
import {
  certificateMessage,
  certificatePem,
  dsseMessage,
  jwtMessage,
  type SignCertificateInput,
  type SignDsseInput,
  type SignJwtInput,
} from './typed-signing.ts';
import { type RequestOf, type ResponseOf, unaryMethod } from './unary-method.ts';

export type { Performed } from '../proto/reasons.ts';
export type { WatchedKey, WatchedKeys, WatchedVersion, WatchOptions } from './key-watch.ts';
export type { AppraisedEvidence, Identity } from './own-identity.ts';
export type { TrailPage, TrailQuestion } from './trail.ts';
export type { SvidState } from './transport/connection.ts';
// biome-ignore lint/performance/noBarrelFile: `lastmile-client` is the package's one public door.
export { type GrpcCode, LastmileError, type LastmileReason } from './transport/errors.ts';
export type {
  EvidenceSource,
  IdentityOptions,
  SelfSigned,
  ShownEvidence,
  WorkloadApiSvid,
} from './transport/identity-options.ts';
export type { SvidFiles } from './transport/svid.ts';
export type { OpenTelemetryApi } from './transport/tracing.ts';
export type { CallOptions, ConnectOptions } from './transport/transport.ts';
export type {
  CertificateApplicant,
  SignCertificateInput,
  SignDsseInput,
  SignJwtInput,
} from './typed-signing.ts';

/** Where the entry that tells of an operation stands in the audit log. */
export interface LogPosition {
  readonly origin: string;
  readonly leafIndex: number;
}

/** A key by its name; `version` pins one, otherwise the active one is used. */
export interface KeyRef {
  readonly key: string;
  readonly version?: number;
}

/** The message itself, up to 1 MiB, or its digest by the algorithm's hash: exactly one of them. A string is UTF-8. */
export type Content =
  | { readonly message: Uint8Array | string; readonly digest?: never }
  | { readonly digest: Uint8Array; readonly message?: never };

type SignParameters = KeyRef &
  Content & {
    /** JOSE name: ES256, ES384, ES512, Ed25519 (or EdDSA), RS256/384/512, PS256/384/512, ML-DSA-44/65/87. */
    readonly algorithm?: string;
    /** ECDSA only: `raw` is r‖s (RFC 7518, section 3.4) and the default, `der` is RFC 3279, section 2.2.3. */
    readonly signatureFormat?: 'raw' | 'der';
  };

export type SignInput = SignParameters & { readonly algorithm: string };

export interface Signed {
  readonly signature: Uint8Array;
  /** The version that signed. */
  readonly version: number;
  readonly log: LogPosition;
}

export type VerifyInput = SignInput & { readonly signature: Uint8Array };

export interface Verified {
  readonly valid: boolean;
  readonly version: number;
}

export type EncryptInput = KeyRef & {
  /** A256GCM or RSA-OAEP-256; needed only where the key has more than one. */
  readonly algorithm?: string;
  /** 1 byte to 64 KiB; a string is UTF-8. Larger: `generateDataKey`, and encrypt locally. */
  readonly plaintext: Uint8Array | string;
  /** Bound to the ciphertext, not stored in it; at most 64 KiB. */
  readonly associatedData?: Uint8Array | string;
};

export interface Encrypted {
  /** Names its key, version and IV: it can be decrypted after rotation. */
  readonly ciphertext: Uint8Array;
  readonly version: number;
  readonly log: LogPosition;
}

export interface DecryptInput {
  readonly key: string;
  readonly ciphertext: Uint8Array;
  readonly associatedData?: Uint8Array | string;
}

export interface Decrypted {
  readonly plaintext: Uint8Array;
  readonly version: number;
  readonly log: LogPosition;
}

export type MacInput = KeyRef & {
  /** HS256, HS384 or HS512; needed only where the key has more than one. */
  readonly algorithm?: string;
  /** 1 byte to 1 MiB; a string is UTF-8. */
  readonly message: Uint8Array | string;
};

export interface Mac {
  readonly mac: Uint8Array;
  readonly version: number;
  readonly log: LogPosition;
}

export type VerifyMacInput = MacInput & { readonly mac: Uint8Array };

export interface VerifiedMac extends Verified {
  readonly log: LogPosition;
}

export type DataKeyInput = KeyRef & {
  /** 16, 24, 32 (default), 48 or 64 bytes. */
  readonly length?: number;
  readonly associatedData?: Uint8Array | string;
};

export interface DataKey {
  /** In the clear: use it now, then overwrite it. */
  readonly plaintext: Uint8Array;
  /** What to keep; `decrypt` with the same associated data opens it. */
  readonly wrapped: Uint8Array;
  readonly version: number;
  readonly log: LogPosition;
}

export interface PublicKey {
  /** SubjectPublicKeyInfo (RFC 7468) of `jwk`. With `all`, followed by one block for each of `otherJwks`. */
  readonly pem: string;
  /** RFC 7517, with `kid` and `alg`. */
  readonly jwk: Readonly<Record<string, unknown>>;
  /** RFC 7638 thumbprint, SHA-256, base64url. */
  readonly kid: string;
  readonly version: number;
  readonly algorithms: readonly string[];
  /** The other public keys, one per token, where the key cannot be replicated. Any of them may have signed. */
  readonly otherJwks: readonly Readonly<Record<string, unknown>>[];
  /** Where no version was named: the one that will be used next, with all its public keys. Undefined: none is prepared. */
  readonly next: { readonly version: number; readonly jwks: readonly PublicKey['jwk'][] } | undefined;
}

export interface PublicKeyInput extends KeyRef, Pick<WatchOptions, 'accepts'> {
  /** Puts every public key in `pem`, where the key differs per token. */
  readonly all?: boolean;
  /** Promises that you verify with the keys in `next` too: a rotation then waits for you no longer. Not with `version`. */
  readonly withNext?: boolean;
}

export interface UsableKey {
  readonly key: string;
  readonly activeVersion: number;
  readonly purpose: string;
  readonly algorithms: readonly string[];
  readonly operations: readonly string[];
}

export interface SignedJwt {
  /** JWS in compact serialization (RFC 7515, section 7.1). */
  readonly jwt: string;
  /** The version that signed. */
  readonly version: number;
  readonly log: LogPosition;
}

export interface SignedCertificate {
  /** DER. */
  readonly certificate: Uint8Array;
  readonly pem: string;
  readonly version: number;
  readonly log: LogPosition;
}

export interface SignedDsse {
  /** DSSE v1, JSON. */
  readonly envelope: Uint8Array;
  readonly version: number;
  readonly log: LogPosition;
}

export interface Receipt {
  /** c2sp.org/tlog-proof@v1. */
  readonly receipt: string;
  /** The entry's exact bytes: its leaf hash is SHA-256(0x00 ‖ entry). Empty when it is for auditors only. */
  readonly entry: Uint8Array;
  /** 32 bytes. */
  readonly leafHash: Uint8Array;
}

/** Signs many over one stream; `end()` waits for what is in flight. */
export interface SigningStream extends AsyncDisposable {
  /** @throws LastmileError; one refused call does not end the stream */
  sign(input: SignInput, options?: CallOptions): Promise<Signed>;
  end(): Promise<void>;
}

const method = <M extends KeyUseMethod>(name: M) =>
  unaryMethod<RequestOf<KeyUseDefinition[M]> & object, ResponseOf<KeyUseDefinition[M]> & object>(
    'KeyUse',
    name,
  );
const SIGN = method('Sign');
const VERIFY = method('Verify');
const ENCRYPT = method('Encrypt');
const DECRYPT = method('Decrypt');
const RE_ENCRYPT = method('ReEncrypt');
const MAC = method('Mac');
const VERIFY_MAC = method('VerifyMac');
const GENERATE_DATA_KEY = method('GenerateDataKey');
const GENERATE_RANDOM = method('GenerateRandom');
const GET_PUBLIC_KEY = method('GetPublicKey');
const LIST_KEYS = method('ListKeys');
const SIGN_JWT = method('SignJwt');
const SIGN_CERTIFICATE = method('SignCertificate');
const SIGN_DSSE = method('SignDsse');
const GET_RECEIPT = method('GetReceipt');
const GET_TRAIL = method('GetTrail');

const MAX_RESPONSE_BYTES = 4 * 1024 * 1024;
const DEFAULT_MAX_IN_FLIGHT = 256;

/**
 * Gets the workload's certificate (see `IdentityOptions`) and returns a client; the first call connects and, if need be, attests.
 *
 * ```ts
 * await using lastmile = await connect({
 *   target: '127.0.0.1:7443',
 *   brokerId: 'spiffe://example.org/lastmile/broker',
 *   svid: { certificateFile: 'svid.pem', keyFile: 'svid.key', trustBundleFile: 'bundle.pem' },
 * });
 * const { signature } = await lastmile.sign({ key: 'payments/jwt', algorithm: 'ES256', message });
 * ```
 *
 * @throws LastmileError SVID_MISSING, SVID_INVALID or REQUEST_INVALID
 */
export async function connect(options: ConnectOptions): Promise<LastmileClient> {
  return new LastmileClient(await openTransport(options, MAX_RESPONSE_BYTES));
}

/** A workload's connection to the broker. Every call rejects with LastmileError and nothing else. */
export class LastmileClient implements AsyncDisposable {
  readonly #transport: Transport;
  readonly #closed = new AbortController();

  /** Use `connect`. */
  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** As whom calls are made now, until when, and what is wrong with a newer SVID in the files, if anything. */
  get svid(): SvidState {
    return this.#transport.svid;
  }

  /** What the broker sees of this client, and which rules name it. */
  identity(options: CallOptions = {}): Promise<Identity> {
    return ownIdentity(this.#transport, options);
  }

  /**
   * A client whose calls act for the subject of this token (RFC 8693), with a credential of its own on the same connection.
   * Keep it for as long as you act for that subject: each new one attests. Closing it leaves this client open.
   *
   * @param subjectToken an OIDC issuer's JWT, or a source that is asked again at each renewal
   * @throws LastmileError REQUEST_INVALID
   */
  onBehalfOf(subjectToken: string | EvidenceSource): LastmileClient {
    const source: EvidenceSource =
      typeof subjectToken === 'string' ? { from: 'callback', get: () => subjectToken } : subjectToken;
    return new LastmileClient(forSubject(this.#transport, source));
  }

  /** Signs a message or a digest. Without `algorithm`, an extra call looks up the key, which must have only one. */
  async sign(input: SignParameters, options: CallOptions = {}): Promise<Signed> {
    const request = signRequest(input);
    request.algorithm ??= await this.#soleAlgorithm(input, options);
    return signed(await this.#transport.unary(SIGN, request, options));
  }

  /** Not cached, because a rotation can change a key's algorithm. */
  async #soleAlgorithm({ key, version = 0 }: KeyRef, options: CallOptions): Promise<string> {
    const { algorithms } = await this.getPublicKey({ key, version, all: true }, options);
    if (algorithms.length === 1) return algorithms[0]!;
    throw invalidRequest(
      `\`${key}\` has more than one algorithm: set \`algorithm\` to one of ${algorithms.join(', ')}`,
    );
  }

  /** @param stream `maxInFlight`: requests with the broker at a time, default 256; further ones wait */
  signStream(stream: { readonly maxInFlight?: number } = {}): SigningStream {
    const inner = new SignStream(
      this.#transport,
      checkedOptions(stream).maxInFlight ?? DEFAULT_MAX_IN_FLIGHT,
    );
    return {
      sign: async (input, options = {}) => signed(await inner.sign(signRequest(input), options)),
      end: () => inner.end(),
      [Symbol.asyncDispose]: () => inner.end(),
    };
  }

  /** A signature that does not verify is `valid: false`, not an error. */
  async verify(
    input: SignParameters & Pick<VerifyInput, 'signature'>,
    options: CallOptions = {},
  ): Promise<Verified> {
    const request: VerifyRequest = { ...signRequest(input), signature: input.signature };
    request.algorithm ??= await this.#soleAlgorithm(input, options);
    const { valid, version } = await this.#transport.unary(VERIFY, request, options);
    return { valid, version };
  }

  async encrypt(input: EncryptInput, options: CallOptions = {}): Promise<Encrypted> {
    const response = await this.#transport.unary(ENCRYPT, input, options);
    return { ciphertext: bytes(response.ciphertext), version: response.version, log: position(response.log) };
  }

  /** Every failure of decryption is the same CIPHERTEXT_REJECTED. */
  async decrypt(input: DecryptInput, options: CallOptions = {}): Promise<Decrypted> {
    const response = await this.#transport.unary(DECRYPT, input, options);
    return { plaintext: bytes(response.plaintext), version: response.version, log: position(response.log) };
  }

  /** The same under the key's active version; what is in it stays with the broker. */
  async reEncrypt(input: DecryptInput, options: CallOptions = {}): Promise<Encrypted> {
    const response = await this.#transport.unary(RE_ENCRYPT, input, options);
    return { ciphertext: bytes(response.ciphertext), version: response.version, log: position(response.log) };
  }

  async mac(input: MacInput, options: CallOptions = {}): Promise<Mac> {
    const response = await this.#transport.unary(MAC, input, options);
    return { mac: bytes(response.mac), version: response.version, log: position(response.log) };
  }

  /** A MAC that does not fit is `valid: false`, not an error. */
  async verifyMac(input: VerifyMacInput, options: CallOptions = {}): Promise<VerifiedMac> {
    const { valid, version, log } = await this.#transport.unary(VERIFY_MAC, input, options);
    return { valid, version, log: position(log) };
  }

  async generateDataKey(input: DataKeyInput, options: CallOptions = {}): Promise<DataKey> {
    const response = await this.#transport.unary(GENERATE_DATA_KEY, input, options);
    return {
      plaintext: bytes(response.plaintext),
      wrapped: bytes(response.wrapped),
      version: response.version,
      log: position(response.log),
    };
  }

  /** @param length 1 to 1024 bytes */
  async generateRandom(
    length: number,
    options: CallOptions = {},
  ): Promise<{ random: Uint8Array; log: LogPosition }> {
    const { random, log } = await this.#transport.unary(GENERATE_RANDOM, { length }, options);
    return { random: bytes(random), log: position(log) };
  }

  /**
   * The public key. A key that the tokens cannot replicate differs per token, and each of them signs: a verifier then needs
   * `jwk` and all of `otherJwks`.
   */
  async getPublicKey(input: PublicKeyInput, options: CallOptions = {}): Promise<PublicKey> {
    const response = await this.#transport.unary(GET_PUBLIC_KEY, input as GetPublicKeyRequest, options);
    const { nextVersion, nextJwks } = response;
    return {
      pem: response.pem,
      jwk: readJwk(response.jwk),
      kid: response.kid,
      version: response.version,
      algorithms: response.algorithms,
      otherJwks: response.otherJwks.map(readJwk),
      next: nextVersion === 0 ? undefined : { version: nextVersion, jwks: nextJwks.map(readJwk) },
    };
  }

  /** The keys that the caller may use; others do not show. */
  async listKeys(options: CallOptions = {}): Promise<UsableKey[]> {
    const { keys } = await this.#transport.unary(LIST_KEYS, {}, options);
    return keys.map(({ key, activeVersion, purpose, algorithms, operations }) => ({
      key,
      activeVersion,
      purpose,
      algorithms,
      operations,
    }));
  }

  /**
   * The keys that the caller may use, with all their versions: what they are now, and anew whenever something has changed, the
   * next version before it is used. Goes on over lost connections and restarts of the broker; ends with `signal` or `close`.
   *
   * ```ts
   * for await (const { keys } of lastmile.watchKeys({ keys: ['payments/jwt'] })) {
   *   const jwks = { keys: keys.flatMap(({ versions }) => versions.flatMap((version) => version.jwks)) };
   * }
   * ```
   *
   * @throws LastmileError while it has no first answer, and for what time does not cure
   */
  watchKeys(watch: WatchOptions = {}): AsyncGenerator<WatchedKeys, void, undefined> {
    const { signal, ...options } = checkedOptions(watch);
    const closed = this.#closed.signal;
    const stopped = signal ? AbortSignal.any([closed, signal]) : closed;
    return watchKeys(this.#transport, options, stopped);
  }

  /** Proof that one of the caller's own entries is in the log. @param leafIndex as in `log` of a result */
  async getReceipt(leafIndex: number, options: CallOptions = {}): Promise<Receipt> {
    // Unset, it would mean entry 0.
    const request = { leafIndex: checkedInteger(leafIndex, 'leafIndex', Number.MAX_SAFE_INTEGER) };
    const { receipt, entry, leafHash } = await this.#transport.unary(GET_RECEIPT, request, options);
    return { receipt, entry: bytes(entry), leafHash: bytes(leafHash) };
  }

  /** A page of the caller's own entries with their proofs, unverified. */
  getTrail(question: TrailQuestion, options: CallOptions = {}): Promise<TrailPage> {
    return this.#transport.unary(GET_TRAIL, question, options);
  }

  /** A JWT (RFC 7519) of these claims: the broker writes header, `iat`, `exp` and `jti`, and its rules read the rest. */
  async signJwt(input: SignJwtInput, options: CallOptions = {}): Promise<SignedJwt> {
    const { jwt, version, log } = await this.#transport.unary(SIGN_JWT, jwtMessage(input), options);
    return { jwt, version, log: position(log) };
  }

  /** An X.509 certificate within a profile of the policy. */
  async signCertificate(input: SignCertificateInput, options: CallOptions = {}): Promise<SignedCertificate> {
    const request = certificateMessage(input);
    const response = await this.#transport.unary(SIGN_CERTIFICATE, request, options);
    const certificate = bytes(response.certificate);
    return {
      certificate,
      pem: certificatePem(certificate),
      version: response.version,
      log: position(response.log),
    };
  }

  /** A DSSE envelope; of in-toto statements, rules read predicate type and subjects. */
  async signDsse(input: SignDsseInput, options: CallOptions = {}): Promise<SignedDsse> {
    const { envelope, version, log } = await this.#transport.unary(SIGN_DSSE, dsseMessage(input), options);
    return { envelope: bytes(envelope), version, log: position(log) };
  }

  /**
   * A JWS in compact serialization (RFC 7515, section 7.1), signed with `header.alg`.
   *
   * The header is signed as given. To name the key in it, take `kid` from `getPublicKey` and pin that `version`
   * here: otherwise a rotation in between makes the name a wrong one. A key that is another on each of its tokens cannot be
   * named before it signs: `signJwt` names the one that does.
   *
   * @param payload bytes as they are, a string as UTF-8, anything else as JSON
   */
  async signJws(
    header: { readonly alg: string } & Readonly<Record<string, unknown>>,
    payload: Uint8Array | string | Readonly<Record<string, unknown>>,
    options: KeyRef & CallOptions,
  ): Promise<string> {
    if (typeof checkedObject(header, 'header').alg !== 'string')
      throw invalidRequest('a JWS header needs `alg`');
    // RFC 7797 changes what is signed; a verifier that does not know it would accept another payload.
    if (header.b64 !== undefined) throw invalidRequest('unencoded payloads (`b64`) are not supported');
    const input = `${base64url(checkedPayload(header, 'header'))}.${base64url(checkedPayload(payload, 'payload'))}`;
    const { key, version, ...call } = checkedOptions(options);
    const { signature } = await this.sign(
      {
        key,
        ...(version === undefined ? {} : { version }),
        algorithm: header.alg,
        message: Buffer.from(input, 'ascii'),
        signatureFormat: 'raw',
      },
      call,
    );
    return `${input}.${base64url(signature)}`;
  }

  /**
   * Calls in flight come to their end; new ones are refused with CLIENT_CLOSED. A stream of `signStream` keeps its
   * connection until it is ended itself. What is watched is watched no more.
   */
  close(): void {
    this.#closed.abort();
    this.#transport.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }
}

function signRequest(input: SignParameters): SignRequest {
  const { key, version, algorithm, message, digest, signatureFormat } = checkedObject(input, 'input');
  if (!['raw', 'der'].includes(signatureFormat ?? 'raw'))
    throw invalidRequest("`signatureFormat` must be 'raw' or 'der'");
  // The oneof on the wire would silently take one of the two.
  if ((message === undefined) === (digest === undefined))
    throw invalidRequest('give either `message` or `digest`');
  return {
    key,
    algorithm,
    ...(version === undefined ? {} : { version }),
    ...(message === undefined ? { digest } : { message }),
    signatureFormat: signatureFormat === 'der' ? 1 : 0,
  } as SignRequest;
}

function signed(response: SignResponse__Output): Signed {
  return { signature: bytes(response.signature), version: response.version, log: position(response.log) };
}

/** A copy: what protobufjs decodes is a view into the whole received message. */
function bytes(view: Uint8Array): Uint8Array {
  return new Uint8Array(view);
}

function position(log: LogPosition__Output | null | undefined): LogPosition {
  if (log === null || log === undefined) {
    throw new LastmileError('PROTOCOL_MISMATCH', 'the answer does not say where its entry is', {
      code: 'INTERNAL',
      performed: 'yes',
    });
  }
  return { origin: log.origin, leafIndex: log.leafIndex };
}

function base64url(content: Uint8Array): string {
  return Buffer.from(content.buffer, content.byteOffset, content.byteLength).toString('base64url');
}
