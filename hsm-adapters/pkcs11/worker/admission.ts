/**
 * Admits requests to one token: keeps the bound objects and the queue for sessions, and says when trouble is the
 * token's.
 */

import type { AdapterReason, Performed, PermittedAlgorithms } from '../../adapter.ts';
import { ALGORITHMS, type Algorithm, type KeySpec } from '../../algorithms.ts';
import type { Profile } from '../../profiles/profile.ts';
import type { WorkerFailure } from '../../protocol/worker-frames.ts';
import { type CallPlacement, MeasuredPlacement, ON_THREADS } from '../cryptoki/call-placement.ts';
import { type CallPhase, ckrName, ckrPerformed, ckrReason, isFatal } from '../cryptoki/ckr.ts';
import { CkrError, type Cryptoki, type ObjectHandle } from '../cryptoki/cryptoki.ts';
import {
  GCM_IV_BYTES,
  GCM_TAG_BYTES,
  signingMechanism,
  wholeMessageMechanism,
} from '../cryptoki/mechanisms.ts';
import type { SessionPool } from '../sessions/session-pool.ts';
import type { WorkerSession } from '../sessions/worker-session.ts';
import { type CallCounter, CallCounters } from './call-counters.ts';
import {
  DecryptRequest,
  EncryptRequest,
  RandomRequest,
  type RunningRequest,
  SignRequest,
} from './running-request.ts';
import { RandomBroken, type TokenRandom } from './token-random.ts';

/**
 * Key use: from a request frame to its answer. Every request is answered exactly once.
 *
 * What can be refused without the token is refused before a session is asked for, and says `performed: no`. From
 * *Init to the end of the operation a session belongs to one request; a session that an operation failed on is
 * closed. The largest cost here is memory traffic: no promises, one closure for each call.
 */

/** A bound object: `ref` of the broker to what the token knows. */
export interface BoundObject {
  readonly handle: ObjectHandle;
  readonly spec: KeySpec;
  /** Usage flags of the private or secret object, as read when it was bound. */
  readonly usages: readonly string[];
  /** What the object itself leaves of its algorithms. */
  readonly permitted: PermittedAlgorithms | undefined;
  /** A small ciphertext that this key made or opened: tells a bad ciphertext from a bad token. */
  knownGood: Sealed | undefined;
  /** Where its calls run. */
  readonly placement: CallPlacement;
  readonly counter: CallCounter;
}

export interface Sealed {
  readonly iv: Uint8Array;
  readonly associatedData: Uint8Array;
  readonly sealed: Uint8Array;
}

/** SoftHSM without its files finds no object; a proxy without its connection answers with codes of its own. */
const SUSPICIOUS: ReadonlySet<AdapterReason> = new Set([
  'TOKEN_UNREACHABLE',
  'KEY_MISSING_ON_TOKEN',
  'INVARIANT_BROKEN',
]);

const MAX_RANDOM_BYTES = 1 << 16;

interface Replies {
  /** It has got its session. */
  granted?(id: number): void;
  done(id: number, ...parts: readonly Uint8Array[]): void;
  failed(id: number, failure: WorkerFailure): void;
}

interface Trouble {
  /** The whole token failed: nothing more can be done in this process. */
  gone(failure: WorkerFailure): void;
  /** An operation failed in a way that may be the token's end: look at it, and say `gone` if so. */
  suspect(failure: WorkerFailure): void;
  /** An operation went well. */
  fine(): void;
}

type Pool = SessionPool<WorkerSession>;

export class Admission {
  readonly cryptoki: Cryptoki;
  readonly pool: Pool;
  readonly profile: Profile;
  readonly replies: Replies;
  readonly trouble: Trouble;
  readonly random: TokenRandom;
  readonly counters = new CallCounters();
  readonly #objects = new Map<number, BoundObject>();
  /** Requests whose session has not come yet: what Cancel can still stop. */
  readonly #waiting = new Map<number, RunningRequest>();

  constructor(parts: {
    readonly cryptoki: Cryptoki;
    readonly pool: Pool;
    readonly profile: Profile;
    readonly replies: Replies;
    readonly trouble: Trouble;
    readonly random: TokenRandom;
  }) {
    this.cryptoki = parts.cryptoki;
    this.pool = parts.pool;
    this.profile = parts.profile;
    this.replies = parts.replies;
    this.trouble = parts.trouble;
    this.random = parts.random;
  }

  /** `ckaId`: what its calls are counted under. */
  bind(ref: number, object: Omit<BoundObject, 'knownGood' | 'placement' | 'counter'>, ckaId = ''): void {
    const computesHere = this.profile.transport.kind === 'in process';
    const placement = computesHere
      ? new MeasuredPlacement(
          () => performance.now(),
          () => performance.nodeTiming.idleTime,
        )
      : ON_THREADS;
    const counter = this.counters.of(ckaId, object.handle);
    this.#objects.set(ref, { ...object, knownGood: undefined, placement, counter });
  }

  bound(ref: number): BoundObject | undefined {
    return this.#objects.get(ref);
  }

  release(ref: number): void {
    this.#objects.delete(ref);
  }

  sign(id: number, ref: number, algorithm: number, deadline: number, data: Uint8Array): void {
    const object = this.#object(id, ref);
    if (object === undefined) return;
    const name = ALGORITHMS[algorithm];
    const row = name === undefined ? undefined : signingMechanism(name);
    if (row === undefined) {
      this.#refuse(id, 'REQUEST_INVALID', `${name ?? `algorithm ${algorithm}`} does not sign`);
      return;
    }
    if (this.profile.lacks.includes(row.algorithm)) {
      this.#refuse(id, 'OPERATION_UNSUPPORTED', `${row.algorithm} on ${this.profile.name}`);
      return;
    }
    if (!row.fits(object.spec)) {
      this.#refuse(id, 'KEY_UNUSABLE', `${row.algorithm} with ${describeSpec(object.spec)}`);
      return;
    }
    if (!object.usages.includes('sign')) {
      this.#refuse(id, 'KEY_UNUSABLE', 'the key does not sign');
      return;
    }
    const takes = object.permitted === undefined ? row.data.kind : object.permitted[row.algorithm];
    if (takes === undefined) {
      this.#refuse(id, 'KEY_UNUSABLE', notPermitted(row.algorithm, object.permitted));
      return;
    }
    const how = takes === row.data.kind ? row : (wholeMessageMechanism(row.algorithm) ?? row);
    if (how.data.kind === 'digest' && data.length !== how.data.bytes) {
      this.#refuse(
        id,
        'REQUEST_INVALID',
        `a digest of ${data.length} bytes, ${row.algorithm} takes ${how.data.bytes}`,
      );
      return;
    }
    this.#start(new SignRequest(this, id, deadline, object, how, data));
  }

  encrypt(id: number, ref: number, deadline: number, associatedData: Uint8Array, data: Uint8Array): void {
    const object = this.#object(id, ref);
    if (object === undefined) return;
    if (this.profile.lacks.includes('A256GCM')) {
      this.#refuse(id, 'OPERATION_UNSUPPORTED', `A256GCM on ${this.profile.name}`);
      return;
    }
    if (object.spec.type !== 'aes') {
      this.#refuse(id, 'KEY_UNUSABLE', `A256GCM with ${describeSpec(object.spec)}`);
      return;
    }
    if (!object.usages.includes('encrypt')) {
      this.#refuse(id, 'KEY_UNUSABLE', 'the key does not encrypt');
      return;
    }
    if (associatedData.length === 0) {
      this.#refuse(id, 'REQUEST_INVALID', 'no associated data');
      return;
    }
    if (data.length === 0) {
      this.#refuse(id, 'REQUEST_INVALID', 'an empty plaintext');
      return;
    }
    if (object.permitted !== undefined && object.permitted.A256GCM === undefined) {
      this.#refuse(id, 'KEY_UNUSABLE', notPermitted('A256GCM', object.permitted));
      return;
    }
    this.#start(new EncryptRequest(this, id, deadline, object, associatedData, data));
  }

  decrypt(
    id: number,
    ref: number,
    algorithm: number,
    deadline: number,
    notSession: number,
    message: { readonly iv: Uint8Array; readonly associatedData: Uint8Array; readonly sealed: Uint8Array },
  ): void {
    const object = this.#object(id, ref);
    if (object === undefined) return;
    const name: Algorithm | undefined = ALGORITHMS[algorithm];
    if (name !== 'A256GCM' && name !== 'RSA-OAEP-256') {
      this.#refuse(id, 'REQUEST_INVALID', `${name ?? `algorithm ${algorithm}`} does not decrypt`);
      return;
    }
    if (this.profile.lacks.includes(name)) {
      this.#refuse(id, 'OPERATION_UNSUPPORTED', `${name} on ${this.profile.name}`);
      return;
    }
    if (object.spec.type !== (name === 'A256GCM' ? 'aes' : 'rsa')) {
      this.#refuse(id, 'KEY_UNUSABLE', `${name} with ${describeSpec(object.spec)}`);
      return;
    }
    if (!object.usages.includes('decrypt')) {
      this.#refuse(id, 'KEY_UNUSABLE', 'the key does not decrypt');
      return;
    }
    if (object.permitted !== undefined && object.permitted[name] === undefined) {
      this.#refuse(id, 'KEY_UNUSABLE', notPermitted(name, object.permitted));
      return;
    }
    // What cannot be a ciphertext gets the answer of one that does not open.
    const plausible =
      name === 'A256GCM'
        ? message.iv.length === GCM_IV_BYTES &&
          message.sealed.length >= GCM_TAG_BYTES &&
          message.associatedData.length > 0
        : message.iv.length === 0 &&
          message.associatedData.length === 0 &&
          object.spec.type === 'rsa' &&
          message.sealed.length === object.spec.modulusBits / 8;
    if (!plausible) {
      this.#refuse(id, 'CIPHERTEXT_REJECTED', 'no ciphertext of this algorithm');
      return;
    }
    this.#start(new DecryptRequest(this, id, deadline, object, name, notSession, message));
  }

  generateRandom(id: number, deadline: number, bytes: number): void {
    if (bytes < 1 || bytes > MAX_RANDOM_BYTES) {
      this.#refuse(id, 'REQUEST_INVALID', `random bytes: 1 to ${MAX_RANDOM_BYTES} at once`);
      return;
    }
    this.#start(new RandomRequest(this, id, deadline, bytes));
  }

  /** Answers a request that waits; one that has begun is answered when it ends. */
  cancel(id: number): void {
    const request = this.#waiting.get(id);
    if (request !== undefined) this.pool.cancel(request);
  }

  /** For running requests. The request is no longer one that Cancel could stop. */
  began(id: number): void {
    this.#waiting.delete(id);
  }

  /** For running requests: one failure, told as the table and the profile have it. */
  failureOf(error: unknown, phase: CallPhase): WorkerFailure {
    if (error instanceof CkrError) {
      const name = ckrName(error.ckr);
      const reason = this.profile.refinements[name] ?? ckrReason(error.ckr);
      return { reason, performed: ckrPerformed(error.ckr, phase), message: error.message, ckr: name };
    }
    const performed: Performed = phase === 'before' ? 'no' : 'unknown';
    const message = error instanceof Error ? error.message : 'not an error';
    return { reason: 'INVARIANT_BROKEN', performed, message };
  }

  /** For running requests: answers the request, and lets the owner look at the token where the failure calls for it. */
  fail(id: number, error: unknown, phase: CallPhase): void {
    const failure = this.failureOf(error, phase);
    this.replies.failed(id, failure);
    if (error instanceof RandomBroken) this.trouble.gone(failure);
    else if (!(error instanceof CkrError)) return;
    else if (isFatal(error.ckr)) this.trouble.gone({ ...failure, reason: 'TOKEN_UNREACHABLE' });
    else if (SUSPICIOUS.has(failure.reason)) this.trouble.suspect(failure);
  }

  #object(id: number, ref: number): BoundObject | undefined {
    const object = this.#objects.get(ref);
    if (object === undefined)
      this.#refuse(id, 'KEY_MISSING_ON_TOKEN', `no object is bound to reference ${ref}`);
    return object;
  }

  #refuse(id: number, reason: AdapterReason, message: string): void {
    this.replies.failed(id, { reason, performed: 'no', message });
  }

  #start(request: RunningRequest): void {
    this.pool.borrow(request);
    if (!request.settled) this.#waiting.set(request.id, request);
  }
}

function notPermitted(algorithm: Algorithm, permitted: PermittedAlgorithms | undefined): string {
  const left = Object.keys(permitted ?? {});
  return `the object does not permit ${algorithm} (CKA_ALLOWED_MECHANISMS, or its key type): it permits ${left.length === 0 ? 'nothing that is used here' : left.join(', ')}`;
}

function describeSpec(spec: KeySpec): string {
  switch (spec.type) {
    case 'ec':
      return `a ${spec.curve} key`;
    case 'ed25519':
      return 'an Ed25519 key';
    case 'ml-dsa':
      return `an ML-DSA-${spec.set} key`;
    case 'rsa':
      return `an RSA key of ${spec.modulusBits} bits`;
    case 'aes':
      return 'an AES key';
    case 'hmac':
      return `a MAC key of ${spec.bytes} bytes`;
    default:
      return spec satisfies never;
  }
}
