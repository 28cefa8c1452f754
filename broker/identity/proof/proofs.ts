/** Verifies that a proof of possession is signed by the workload's key, meant for this broker, fresh and unused. */

import { type KeyObject, randomBytes } from 'node:crypto';
import { type Place, shareName } from '../../../policy/names/share.ts';
import type { Method } from '../../base/methods.ts';
import { Failure } from '../../common/errors/failure.ts';
import { proofDigest, SEALED_PATHS } from '../../proto/proof-format.ts';
import type { Caller } from '../caller.ts';
import { timeUnitProblem } from '../jwt/numeric-date.ts';
import { ProvenStream } from './proven-stream.ts';
import { invalid, type ProofClaims, readProof } from './read-proof.ts';
import { ReplayCache } from './replay-cache.ts';
import { sealerFor } from './seal.ts';

/** Maximum difference between `iat` and the broker's time, in either direction. */
const WINDOW_MS = 30_000;
/** A `jti` is kept for 30 to 40 s and a workload may use a quarter: 6,000 unary requests per second. */
const MAX_PROOFS = 1_000_000;
const MAX_STREAMS = 100_000;

interface ProvenRequest {
  readonly payload: Uint8Array;
  readonly credential?: string | undefined;
  readonly proof?: string | undefined;
}

/** For a client's first proof, which is valid except for the nonce that it cannot know yet. Not audited. */
export class NonceNeeded extends Failure {}

/** Never stored or handed over, because a new process uses a new nonce. */
function newReplayState(): {
  readonly nonce: string;
  readonly jtis: ReplayCache<true>;
  readonly streams: ReplayCache<ProvenStream>;
} {
  return {
    nonce: randomBytes(16).toString('base64url'),
    jtis: new ReplayCache(MAX_PROOFS),
    streams: new ReplayCache(MAX_STREAMS),
  };
}

export class ProofVerifier {
  readonly #brokerId: () => string;
  readonly #now: () => number;
  readonly #placeOf: (caller: Caller) => Place;
  #replayState = newReplayState();

  /**
   * @param brokerId returns the broker's SPIFFE ID, which is the prefix of `htu`
   * @param placeOf selects the caller's share of the replay cache
   */
  constructor(
    brokerId: () => string,
    now: () => number = Date.now,
    placeOf: (caller: Caller) => Place = () => 'inside',
  ) {
    this.#placeOf = placeOf;
    this.#brokerId = brokerId;
    this.#now = now;
  }

  /** Pass a stream's messages in arrival order. @throws Failure PROOF_*; BUSY if the replay cache is full */
  readonly prove = (caller: Caller, key: KeyObject, request: ProvenRequest, method: Method): Caller => {
    try {
      return this.#prove(caller, key, request, method);
    } catch (error) {
      if (!(error instanceof Failure) || error instanceof NonceNeeded) throw error;
      // Name the workload, because the audit entry's subject is anonymous on a self-signed connection.
      const metadata = { ...error.metadata, workload: caller.identity.spiffeId.id };
      throw new Failure(error.reason, error.message, { metadata, cause: error.cause });
    }
  };

  #prove(caller: Caller, key: KeyObject, request: ProvenRequest, method: Method): Caller {
    const now = this.#now();
    // The clock moved backwards, so proofs already dropped from the cache would be fresh again. Change the nonce.
    if (now < this.#replayState.jtis.droppedUntil) this.#replayState = newReplayState();
    const { jtis, streams } = this.#replayState;
    jtis.forgetExpired(now);
    streams.forgetExpired(now);
    const { spiffeId, credential } = caller.identity;
    const share = shareName(spiffeId.id, this.#placeOf(caller));
    if (!method.streaming) {
      const { seal } = this.#accept(share, key, request, method, now);
      return seal === undefined
        ? { ...caller, isProven: true }
        : { ...caller, isProven: true, seal: sealerFor(seal) };
    }
    // Replayed with another credential, the proof matches no stream, and its used `jti` cannot open one.
    const name = proofDigest(`${request.credential ?? credential.sha256} ${request.proof}`);
    let stream = streams.get(name);
    if (stream === undefined) {
      stream = new ProvenStream(this.#accept(share, key, request, method, now).jti, now);
      streams.add(share, name, stream, stream.endsAt);
    }
    stream.accept(request.payload, key, now);
    return { ...caller, isProven: true };
  }

  /** Runs the checks of RFC 9449, section 4.3, and consumes the proof. */
  #accept(
    share: string,
    key: KeyObject,
    { proof = '', credential, payload }: ProvenRequest,
    { path, streaming }: Method,
    now: number,
  ): ProofClaims {
    const claims = readProof(proof, key);
    const { htm, htu, ath, rqh, seal, iat, jti } = claims;
    const target = this.#brokerId() + path;
    if (htm !== 'POST' || htu !== target)
      throw mismatch(`method or broker: \`htm\` must be POST, and \`htu\` ${target}`);
    if (ath !== (credential && proofDigest(credential)))
      throw mismatch(
        'credential: `ath` must be the SHA-256 of `lastmile-credential`, and absent without one',
      );
    if (rqh !== (streaming ? undefined : proofDigest(payload)))
      throw mismatch(
        'request: `rqh` must be the SHA-256 of the message as it is sent, and absent for a stream',
      );
    if (seal !== undefined && !SEALED_PATHS.has(path))
      throw invalid('has `seal`, which only Decrypt and GenerateDataKey accept');
    if (Math.abs(now - iat * 1000) > WINDOW_MS) {
      throw new Failure(
        'PROOF_EXPIRED',
        timeUnitProblem('iat', iat) ??
          `\`iat\` of the proof is more than ${WINDOW_MS / 1000} s from the broker's time, ${new Date(now).toISOString()}: compare the clocks`,
      );
    }
    const { nonce, jtis } = this.#replayState;
    if (claims['nonce'] !== nonce) {
      const Refusal = claims['nonce'] === undefined ? NonceNeeded : Failure;
      throw new Refusal(
        'PROOF_EXPIRED',
        "the proof lacks this broker's nonce: create a new proof with the `nonce` in this error's metadata",
        { metadata: { nonce } },
      );
    }
    if (jtis.get(jti))
      throw new Failure(
        'PROOF_REPLAYED',
        'the proof has been used: create one with a new `jti` for each attempt',
      );
    jtis.add(share, jti, true, iat * 1000 + WINDOW_MS);
    return claims;
  }
}

function mismatch(what: string): Failure {
  return new Failure('PROOF_MISMATCH', `the proof is for another ${what}`);
}
