/** What a type of typed signing (`broker/keyuse/certificates/issuance/`) makes of a request: sign what you understand. */

import type { Facts } from '../../policy/decision.ts';
import type { TypedOperation } from '../../policy/operations.ts';
import type { CertificateSummary } from '../state/tables/certificate-rows.ts';
import type { Content } from './request-form.ts';

/** What is known once a key version and a token are chosen; asked for again on every attempt. */
export interface SigningKey {
  readonly algorithm: string;
  /** SubjectPublicKeyInfo, DER, of the object that will sign. */
  readonly publicKey: Uint8Array;
  /** RFC 7638 thumbprint of it. */
  readonly kid: string;
  /**
   * Bytes of the token's generator mixed with the operating system's; asked for in the same order by every try, the same
   * for each of them.
   */
  random(length: number): Promise<Uint8Array>;
}

/** What was built: exactly what is signed, and how the signature makes it whole. */
export interface BuiltContent {
  /** Always a message: the broker digests it itself. */
  readonly content: Content & { readonly kind: 'message' };
  /** Of a certificate: what the state and its entry keep of it. */
  readonly certificate?: CertificateSummary | undefined;
  /** JWT text, DER certificate or DSSE envelope. `signature` is raw (r||s for ECDSA). @throws Failure */
  finish(signature: Uint8Array): Uint8Array;
}

export interface TypedRequest {
  readonly operation: TypedOperation;
  readonly key: string;
  /** 0: the active one. */
  readonly version: number;
  readonly algorithm: string;
  readonly type: 'jwt' | 'x509' | 'dsse';
  /** Of what was handed in to be built from: what `request.bytes` and limits on bytes count. */
  readonly bytes: number;
  /** What a policy sees as `request.jwt`, `request.x509` or `request.dsse`. Holds everything that is signed but random values. */
  readonly facts: Facts;
  /** Milliseconds of the Unix epoch at which what is signed expires; absent: it has no expiry. */
  readonly expiresAt?: number;
  /**
   * Whether the policy in force says of its making what it said then; absent: it says nothing of it.
   *
   * @param publicKeys of the version that signs
   */
  stands?(publicKeys: readonly Uint8Array[]): boolean;
  /**
   * What approvers are shown: all of what is signed but the moment and random values, in the form in which it is signed.
   * Left out: the facts.
   */
  readonly forPeople?: object | undefined;
  /**
   * Which of these public keys can sign it, where the key is another on each of its tokens: it is done there. None of
   * them: `build` says why. Absent: any can.
   *
   * @throws Failure when one of them has to be named first
   */
  signers?(publicKeys: readonly Uint8Array[]): readonly Uint8Array[];
  /** The same request for another moment, milliseconds of the Unix epoch; absent: it has none. @throws Failure */
  atMoment?(at: number): TypedRequest | Promise<TypedRequest>;
  /**
   * Makes the same of the same key, moment and random bytes: a request that is made again is built again.
   *
   * @throws Failure REQUEST_INVALID
   */
  build(key: SigningKey): Promise<BuiltContent>;
}
