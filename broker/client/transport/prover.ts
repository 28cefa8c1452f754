/** Attaches the credential and proof to each call, tracks the broker's nonce, and decrypts sealed results. */

import { Metadata } from '@grpc/grpc-js';
import type { Codec } from '../../proto/codec.ts';
import { algorithmOfKey, WORKLOAD_KEYS } from '../../proto/key-signature.ts';
import { SEALED_PATHS, STREAM_PROOF_LIFETIME_MS } from '../../proto/proof-format.ts';
import { type ProofContext, streamProof, unaryProof } from '../proof/make-proof.ts';
import { SealKey } from '../proof/seal-key.ts';
import type { Route } from './connection.ts';
import { invalidRequest, LastmileError, Retryable } from './errors.ts';
import type { IdentityOptions } from './identity-options.ts';
import type { CallContext } from './retry.ts';
import type { SvidClocks } from './svid.ts';

interface Callable<Out> {
  readonly path: string;
  readonly response: Codec<never, Out>;
}

interface StreamProver {
  readonly metadata: Metadata;
  /** Returns the bytes to send for a message, with its proof if one is needed. */
  readonly signed: (message: Buffer) => Buffer;
  /** False once further messages need a new stream. */
  readonly isCurrent: () => boolean;
  /** Makes a request's error retryable if a new stream may fix it. */
  readonly retryIfFixable: (error: unknown) => unknown;
}

/** Fetches the nonce before a stream opens, because a rejected stream would fail every request in flight on it. */
const GET_IDENTITY: Callable<object> = {
  path: '/lastmile.v1.Attestation/GetIdentity',
  response: { encode: () => Buffer.alloc(0), decode: () => ({}) },
};

/** Serves a connection and all its delegated clients. Once it sends proofs, no response can turn them off. */
export class Prover {
  readonly #brokerId: string;
  readonly #clocks: Pick<SvidClocks, 'now' | 'wall'>;
  /** Keyed by TCP connection, because the next connection may reach another broker. */
  readonly #nonces = new WeakMap<object, string>();
  #mode: IdentityOptions['proof'];

  constructor(
    { brokerId, proof = 'when-required' }: IdentityOptions & { readonly brokerId: string },
    clocks: Pick<SvidClocks, 'now' | 'wall'>,
  ) {
    this.#brokerId = brokerId;
    this.#clocks = clocks;
    this.#mode = proof;
  }

  /** Makes one attempt, resending the request if the broker demands a proof or a new nonce. */
  async call<Out extends object>(
    route: Route,
    method: Callable<Out>,
    request: Buffer,
    context: CallContext,
  ): Promise<Out> {
    const { channel } = route;
    const send = (proof?: string): Promise<Out> =>
      channel.call(
        method.path,
        request,
        method.response,
        context,
        metadataOf(route, proof, context.traceparent),
      );
    if (this.#mode !== 'always') {
      try {
        return await send();
      } catch (error) {
        if (!this.#startIfRequired(error)) throw error;
      }
    }
    const sealKey = SEALED_PATHS.has(method.path) ? new SealKey() : undefined;
    for (let isFirst = true; ; isFirst = false) {
      const { connection } = channel;
      try {
        const response = await send(unaryProof(this.#proving(route, method.path), request, sealKey?.jwk));
        return sealKey === undefined ? response : unsealed(response, sealKey);
      } catch (error) {
        if (!isExpired(error) || error.metadata['nonce'] === undefined) throw error;
        this.#nonces.set(connection, error.metadata['nonce']);
        if (!isFirst) throw new Retryable(error);
      }
    }
  }

  async stream(route: Route, path: string, context: CallContext): Promise<StreamProver> {
    if (this.#mode !== 'always') {
      return {
        metadata: metadataOf(route),
        signed: (message) => message,
        isCurrent: () => this.#mode !== 'always',
        retryIfFixable: (error) => (this.#startIfRequired(error) ? new Retryable(error) : error),
      };
    }
    if (!this.#nonces.has(route.channel.connection))
      await this.call(route, GET_IDENTITY, Buffer.alloc(0), context);
    const { connection } = route.channel;
    const { proof, signed } = streamProof(this.#proving(route, path));
    const renewAt = this.#clocks.now() + STREAM_PROOF_LIFETIME_MS / 2;
    return {
      metadata: metadataOf(route, proof),
      signed,
      isCurrent: () => this.#clocks.now() < renewAt,
      retryIfFixable: (error) => {
        if (!isExpired(error)) return error;
        // If the cause is clock skew, the next nonce request reports it and the retries stop.
        this.#nonces.delete(connection);
        return new Retryable(error);
      },
    };
  }

  #startIfRequired(error: unknown): error is LastmileError {
    if (
      this.#mode === 'never' ||
      !(error instanceof LastmileError) ||
      error.metadata['proof'] !== 'required' ||
      error.performed !== 'no'
    )
      return false;
    this.#mode = 'always';
    return true;
  }

  #proving({ channel, credential }: Route, path: string): ProofContext {
    const key = channel.svid.privateKey;
    if (algorithmOfKey(key) === undefined) throw invalidRequest(`a proof needs a key of ${WORKLOAD_KEYS}`);
    return {
      key,
      credential,
      htu: this.#brokerId + path,
      nonce: this.#nonces.get(channel.connection),
      now: this.#clocks.wall(),
    };
  }
}

function isExpired(error: unknown): error is LastmileError {
  return error instanceof LastmileError && error.reason === 'PROOF_EXPIRED';
}

function metadataOf({ credential }: Route, proof?: string, traceparent?: string): Metadata {
  const metadata = new Metadata();
  if (credential !== undefined) metadata.set('lastmile-credential', credential);
  if (proof !== undefined) metadata.set('lastmile-proof', proof);
  if (traceparent !== undefined) metadata.set('traceparent', traceparent);
  return metadata;
}

function unsealed<Out extends { readonly sealedPlaintext?: string }>(response: Out, key: SealKey): Out {
  try {
    return Object.assign(response, { plaintext: key.open(response.sealedPlaintext ?? '') });
  } catch (cause) {
    throw new LastmileError(
      'PROTOCOL_MISMATCH',
      'the plaintext is not sealed to this request: the gateway may have altered the request or response',
      { code: 'INTERNAL', performed: 'unknown', cause },
    );
  }
}
