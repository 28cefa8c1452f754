/** Defines the inputs and results of the client's methods. */

import type { Bytes } from './bytes.ts';
import type { WatchedKey, WatchOptions } from './key-watch.ts';
import type { CallOptions } from './transport/transport.ts';

/** The position of an operation's entry in the audit log. Pass `leafIndex` to `getReceipt`. */
export interface LogPosition {
  readonly origin: string;
  readonly leafIndex: number;
}

/** Selects a key by name. `version` pins a version; the default is the active version. */
export interface KeyRef {
  readonly key: string;
  readonly version?: number;
}

/** Either a message of up to 1 MiB or its digest under the algorithm's hash function. A string is encoded as UTF-8. */
export type Content =
  | { readonly message: Uint8Array | string; readonly digest?: never }
  | { readonly digest: Uint8Array; readonly message?: never };

export type SignParameters = KeyRef &
  Content & {
    /** Optional if the key has only one. ES256, ES384, ES512, ES256K, Ed25519 (or EdDSA), RS256/384/512, PS256/384/512 or ML-DSA-44/65/87. */
    readonly algorithm?: string;
    /** For ECDSA only: `raw` (default) is r‖s (RFC 7518, section 3.4), and `der` follows RFC 3279, section 2.2.3. */
    readonly signatureFormat?: 'raw' | 'der';
    /** For a rule with `covers: manifest`: the output of `sha256sum` for all the files that one approval covers. */
    readonly manifest?: Uint8Array | string;
  };

/** A signing request with an explicit algorithm, as `SigningStream.sign` requires. */
export type SignInput = SignParameters & { readonly algorithm: string };

/** The result of `sign`. */
export interface Signed {
  readonly signature: Bytes;
  /** The version that signed. */
  readonly version: number;
  readonly log: LogPosition;
}

/** The input of `verify`: the signed content and its signature. */
export type VerifyInput = SignInput & { readonly signature: Uint8Array };

/** The result of `verify`, which rejects unless the signature is valid. */
export interface Verified {
  /** Always true. */
  readonly valid: boolean;
  /** The version that matched. */
  readonly version: number;
}

/** The input of `encrypt`. */
export type EncryptInput = KeyRef & {
  /** A256GCM or RSA-OAEP-256. Optional if the key has only one algorithm. */
  readonly algorithm?: string;
  /** Up to 64 KiB. A string is encoded as UTF-8. For more data, call `seal`. */
  readonly plaintext: Uint8Array | string;
  /** Authenticated with the ciphertext but not stored in it. At most 64 KiB. */
  readonly associatedData?: Uint8Array | string;
  /** Like `associatedData`, but rules see it and the audit log keeps it. At most 8 pairs and 1 KiB. A256GCM only. */
  readonly encryptionContext?: Readonly<Record<string, string>>;
};

/** The result of `encrypt` and `reEncrypt`. */
export interface Encrypted {
  /** Identifies its key, version and IV, so it can be decrypted after a rotation. */
  readonly ciphertext: Bytes;
  readonly version: number;
  readonly log: LogPosition;
}

/** The input of `decrypt`. `associatedData` and `encryptionContext` must match those used to encrypt. */
export interface DecryptInput {
  readonly key: string;
  readonly ciphertext: Uint8Array;
  readonly associatedData?: Uint8Array | string;
  readonly encryptionContext?: Readonly<Record<string, string>>;
  /**
   * Describes a ciphertext that Lastmile did not produce: AES-GCM output with its 16-byte tag, or one RSA block. Without
   * `iv`, an AES ciphertext starts with its 12-byte IV. `reEncrypt` binds `encryptionContext` to the new ciphertext.
   */
  readonly raw?: { readonly version: number; readonly algorithm?: string; readonly iv?: Uint8Array };
}

/** The input of `reEncrypt`. */
export interface ReEncryptInput extends DecryptInput {
  /** Adds `encryptionContext` to a ciphertext that has none. Also needs permission to decrypt without a context. */
  readonly addEncryptionContext?: boolean;
  /** Reports that a new data key has replaced this one, for `keys outstanding`. The result has no ciphertext. */
  readonly discard?: boolean;
  /** Marks a wrapped data key, so that the broker refuses to keep one that a thief may know. `rewrap` sets it. */
  readonly dataKey?: boolean;
}

/** The result of `decrypt`. */
export interface Decrypted {
  readonly plaintext: Bytes;
  readonly version: number;
  readonly log: LogPosition;
}

/** The result of `escrow`. */
export interface Escrowed extends Omit<Encrypted, 'ciphertext'> {
  /** A random salt and the ciphertext. Store it, and pass it to `recover`. */
  readonly record: Bytes;
}

/** The result of `recover`. */
export interface Recovered extends Omit<Decrypted, 'plaintext'> {
  readonly secret: Bytes;
}

/** The input of `mac`. */
export type MacInput = KeyRef & {
  /** HS256, HS384 or HS512. Optional if the key has only one algorithm. */
  readonly algorithm?: string;
  /** 1 byte to 1 MiB. A string is encoded as UTF-8. */
  readonly message: Uint8Array | string;
};

/** The result of `mac`. */
export interface Mac {
  readonly mac: Bytes;
  readonly version: number;
  readonly log: LogPosition;
}

/** The input of `verifyMac`: the message and its MAC. */
export type VerifyMacInput = MacInput & { readonly mac: Uint8Array };

/** The result of `verifyMac`. */
export interface VerifiedMac extends Verified {
  readonly log: LogPosition;
}

/** The input of `generateDataKey`. `key` names the wrapping key. */
export type DataKeyInput = KeyRef & {
  /** 16, 24, 32 (default), 48 or 64 bytes. */
  readonly length?: number;
  readonly associatedData?: Uint8Array | string;
  readonly encryptionContext?: Readonly<Record<string, string>>;
};

/** A data key for envelope encryption. */
export interface DataKey {
  /** The unencrypted data key. Overwrite it after use. */
  readonly plaintext: Bytes;
  /** The encrypted data key, for storage. To recover it, call `decrypt` with the same associated data. */
  readonly wrapped: Bytes;
  readonly version: number;
  readonly log: LogPosition;
}

/** The public key of one key version, as PEM and as a JWK. */
export interface PublicKey extends Pick<WatchedKey, 'needs' | 'mayConfirm'> {
  /** Like `needs` and `mayConfirm`, only returned for a `passive` request. */
  readonly activeVersions?: readonly number[];
  /** The SubjectPublicKeyInfo of `jwk`, in PEM (RFC 7468). With `all`, one block follows for each of `otherJwks`. */
  readonly pem: string;
  /** The public key as a JWK (RFC 7517), with `kid` and `alg`. */
  readonly jwk: Readonly<Record<string, unknown>>;
  /** The base64url SHA-256 JWK thumbprint (RFC 7638). */
  readonly kid: string;
  readonly version: number;
  readonly algorithms: readonly string[];
  /** With `all`, the other public keys, if each token holds its own key pair. Any of them may have signed. */
  readonly otherJwks: readonly Readonly<Record<string, unknown>>[];
  /** The upcoming version and its public keys. Undefined if none is prepared or the request pinned a version. */
  readonly next: { readonly version: number; readonly jwks: readonly PublicKey['jwk'][] } | undefined;
}

/** The input of `getPublicKey`. */
export interface PublicKeyInput extends KeyRef, Pick<WatchOptions, 'accepts' | 'passive'> {
  /** Names a store of certificates. A rotation beyond this version waits until the same holder requests the next one. */
  readonly holder?: string;
  /** Accepts a version with a key pair on each token, and puts every public key in `pem`. */
  readonly all?: boolean;
  /** Declares that your verifier also accepts `next`, so a rotation need not wait for it. Not allowed with `version`. */
  readonly withNext?: boolean;
}

/** The input of `getKeySet`. */
export interface KeySetInput extends Pick<WatchOptions, 'accepts' | 'passive'> {
  readonly key: string;
}

/** A JWK Set (RFC 7517). */
export interface KeySet {
  readonly keys: Record<string, unknown>[];
}

/** A key that the caller may use, with the permitted operations. */
export interface UsableKey {
  readonly key: string;
  readonly activeVersion: number;
  readonly purpose: string;
  readonly algorithms: readonly string[];
  readonly operations: readonly string[];
  /** Set only for a pool key. */
  readonly pool?: PoolKey;
}

/** A pool key's state for the caller. A `spent` key is released, another workload's, or given up after a restore. */
export type PoolKey = { readonly name: string } & (
  | { readonly state: 'unclaimed' | 'spent' }
  | {
      readonly state: 'claimed';
      readonly version: number;
      readonly id: Bytes;
      readonly label: Bytes;
    }
);

/** The input of `claimKey`. */
export interface ClaimKeyInput {
  /** The pool's name prefix, such as `dns/keys`. */
  readonly pool: string;
  readonly algorithm: string;
  /** For RSA only: 2048, 3072 or 4096. */
  readonly rsaBits?: number | undefined;
  /** The program's name for the key, at most 128 bytes. */
  readonly id?: Uint8Array | undefined;
  /** At most 255 bytes. */
  readonly label?: Uint8Array | undefined;
}

/** The result of `claimKey`. */
export interface ClaimedKey {
  readonly key: string;
  /** The only version that signs. */
  readonly version: number;
  readonly log: LogPosition;
}

/** The result of `signJwt`. */
export interface SignedJwt {
  /** The JWT in JWS compact serialization (RFC 7515, section 7.1). */
  readonly jwt: string;
  /** The version that signed. */
  readonly version: number;
  readonly log: LogPosition;
}

/** The result of `signCertificate`. */
export interface SignedCertificate {
  /** The certificate in DER. */
  readonly certificate: Bytes;
  readonly pem: string;
  readonly version: number;
  readonly log: LogPosition;
}

/** The result of `signDsse`. */
export interface SignedDsse {
  /** The DSSE v1 envelope, as JSON. */
  readonly envelope: Bytes;
  readonly version: number;
  readonly log: LogPosition;
}

/** The result of `signSshCertificate`. */
export interface SignedSshCertificate {
  /** The line of a -cert.pub file, without a line break. */
  readonly certificate: string;
  /** In decimal, as sshd logs it. */
  readonly serial: string;
  readonly version: number;
  readonly log: LogPosition;
}

/** An audit entry with proof of its inclusion in the log. */
export interface Receipt {
  /** The inclusion proof, in the format c2sp.org/tlog-proof@v1. */
  readonly receipt: string;
  /** The entry's exact bytes; the leaf hash is SHA-256(0x00 ‖ entry). */
  readonly entry: Bytes;
  /** The entry's 32-byte leaf hash. */
  readonly leafHash: Bytes;
}

/** Sends concurrent signing requests over one gRPC stream. Create it with `LastmileClient.signStream`. */
export interface SigningStream extends AsyncDisposable {
  /** Signs a message or a digest. A refused request does not end the stream. @throws LastmileError */
  sign(input: SignInput, options?: CallOptions): Promise<Signed>;
  /** Rejects new requests, waits for those in flight, and closes the stream. */
  end(): Promise<void>;
}
