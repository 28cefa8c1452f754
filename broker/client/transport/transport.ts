/** Calls a broker: deadlines, request ids, and retries over channels that follow the SVID. */

import { randomBytes } from 'node:crypto';
import { type ClientDuplexStream, Metadata } from '@grpc/grpc-js';
import type { Codec } from '../../proto/codec.ts';
import { LastmileError } from './errors.ts';
import { explain, type Probe, parseTarget, probe, type Target } from './handshake.ts';
import { call, connected, Lane } from './lane.ts';
import { Lanes } from './lanes.ts';
import { trustDomainOf, uriNames } from './names.ts';
import { ownFault } from './own-svid.ts';
import { deadlineExceeded, jitteredBackoff, type Patience, type RetryPolicy, withRetries } from './retry.ts';
import { type Svid, type SvidClocks, type SvidFiles, SvidSource } from './svid.ts';

/** How to reach a broker, and as whom. */
export interface ConnectOptions {
  /** `host:port` of the gateway. */
  readonly target: string;
  /** The broker's own SPIFFE ID; a server with any other is refused, whatever name was dialled. */
  readonly brokerId: string;
  /** Read again when they change, without a restart and without a failed call; see `SvidState`. */
  readonly svid: SvidFiles;
  /** For every call that does not say its own; default 5000. */
  readonly deadlineMs?: number;
  /** Attempts of one call, the first included; default: as many as the deadline has room for. */
  readonly maxAttempts?: number;
}

/** Per call. */
export interface CallOptions {
  /** Milliseconds from now, retries included. */
  readonly deadlineMs?: number;
  /** Gives the call up: work that the broker has not begun is not done. */
  readonly signal?: AbortSignal;
  /**
   * Where people have to agree first: wait for them within the deadline. Otherwise the call rejects with
   * APPROVAL_REQUIRED and the approval's id in `metadata.approval`; asked again with this set, it goes on waiting.
   */
  readonly waitForApproval?: boolean;
  /** Break-glass: ask under a rule for emergencies. Loud. */
  readonly emergency?: boolean;
  /**
   * Names the request: 16 to 64 bytes, another for each request, random where it is left out. Made again under the same id,
   * also by another process after this one has ended, a request has the same answer, and uses up nothing twice: limits,
   * guards, approvals. Kept with what was asked for before it is sent, it survives whoever asks.
   */
  readonly requestId?: Uint8Array;
  /** For metrics and logs: called before each retry with its number, from 1, and the error that caused it. Must not throw. */
  readonly onRetry?: (retry: number, error: unknown) => void;
}

const REQUEST_ID_BYTES = 16;

/** @throws LastmileError REQUEST_INVALID */
export function requestIdFor({ requestId }: CallOptions): Uint8Array {
  if (requestId === undefined) return randomBytes(REQUEST_ID_BYTES);
  if (requestId.length >= REQUEST_ID_BYTES && requestId.length <= 64) return requestId;
  throw new LastmileError('REQUEST_INVALID', 'requestId must be 16 to 64 bytes', {
    code: 'INVALID_ARGUMENT',
    performed: 'no',
  });
}

/** As whom a client calls now. */
export interface SvidState {
  readonly spiffeId: string;
  /** When the SVID in use ends. */
  readonly notAfter: Date;
  /** Why the newest one in the files is not in use: it cannot be read, or the broker refuses it. The previous one serves on. */
  readonly refusal: LastmileError | undefined;
}

/** What a test may put in place of time and chance. */
export interface TransportSeams extends Partial<SvidClocks> {
  readonly backoff?: (attempt: number) => number;
}

/** A bidirectional call. */
interface DuplexCall<In, Out> {
  readonly stream: ClientDuplexStream<In, Out>;
  /** False when newer calls go over another connection: the SVID was renewed, or the gateway has sent GOAWAY. */
  readonly isCurrent: () => boolean;
  /** What to say of a request on this stream that was refused with `error`: to try again, if the SVID was renewed meanwhile. */
  readonly orRenewed: (error: unknown) => Promise<unknown>;
  /** To be called once, when the stream is over. */
  readonly release: () => void;
}

/** One method of the public contract with its messages. */
export interface UnaryMethod<In extends object, Out extends object> {
  readonly path: string;
  /** Its requests carry an id, so that a lost answer can be had again. */
  readonly isNamed: boolean;
  readonly request: Codec<In, never>;
  readonly response: Codec<never, Out>;
}

/** 24 days. Timers of Node count milliseconds in 31 bits, on both sides: what is longer than 24.8 days would end at once. */
const MAX_DEADLINE_MS = 24 * 86_400_000;
const DEFAULT_DEADLINE_MS = 5000;
const PROBE_TIMEOUT_MS = 2000;

/**
 * What clients of the workload gateway and of the control gateway share: mTLS with an SVID from disk, deadlines,
 * retries, and errors that say what happened.
 */
export class Transport {
  readonly #target: Target;
  readonly #targetText: string;
  readonly #brokerId: string;
  readonly #source: SvidSource;
  readonly #deadlineMs: number;
  readonly #retry: RetryPolicy;
  readonly #lanes: Lanes;
  #diagnosis: Promise<Probe> | undefined;

  private constructor(
    target: Target,
    options: ConnectOptions,
    source: SvidSource,
    svid: Svid,
    maxResponseBytes: number,
    seams: TransportSeams,
  ) {
    this.#target = target;
    this.#targetText = options.target;
    this.#brokerId = options.brokerId;
    this.#source = source;
    this.#deadlineMs = options.deadlineMs ?? DEFAULT_DEADLINE_MS;
    this.#retry = {
      maxAttempts: options.maxAttempts ?? Number.POSITIVE_INFINITY,
      backoff: seams.backoff ?? jitteredBackoff,
    };
    this.#lanes = new Lanes(
      {
        make: (next) => new Lane(target, options.brokerId, next, maxResponseBytes),
        diagnose: async (next) => this.#explained(await this.#probe(next, PROBE_TIMEOUT_MS), next),
        now: seams.now ?? (() => performance.now()),
        wall: seams.wall ?? (() => Date.now()),
      },
      svid,
    );
  }

  /** Reads the SVID; the connection is made by the first call. */
  static async open(
    options: ConnectOptions,
    maxResponseBytes: number,
    seams: TransportSeams = {},
  ): Promise<Transport> {
    const target = parseTarget(options.target);
    if (trustDomainOf(options.brokerId) === undefined) {
      throw new LastmileError('REQUEST_INVALID', `brokerId \`${options.brokerId}\` is not a SPIFFE ID`, {
        code: 'INVALID_ARGUMENT',
        performed: 'no',
      });
    }
    const source = await SvidSource.open(options.svid, seams);
    return new Transport(target, options, source, await source.current(), maxResponseBytes, seams);
  }

  get retryPolicy(): RetryPolicy {
    return this.#retry;
  }

  get svid(): SvidState {
    const { svid } = this.#lanes.current;
    return {
      spiffeId: uriNames(svid.chain[0]?.subjectAltName)?.[0] ?? '',
      notAfter: new Date(svid.notAfter),
      refusal: this.#source.refusal ?? this.#lanes.refusal,
    };
  }

  patience(options: CallOptions): Patience {
    return {
      deadlineAt: performance.now() + Math.min(options.deadlineMs ?? this.#deadlineMs, MAX_DEADLINE_MS),
      signal: options.signal,
      onRetry: options.onRetry,
    };
  }

  /** One call, with retries. @throws LastmileError and nothing else */
  async unary<In extends object, Out extends object>(
    method: UnaryMethod<In, Out>,
    request: In,
    options: CallOptions,
  ): Promise<Out> {
    const patience = this.patience(options);
    // Encoded once: every attempt sends the identical bytes.
    const complete = {
      ...request,
      ...(options.waitForApproval === true ? { waitForApproval: true } : {}),
      ...(options.emergency === true ? { emergency: true } : {}),
      ...(method.isNamed ? { requestId: requestIdFor(options) } : {}),
    };
    const bytes = encoded(method.request, complete);
    return withRetries(() => this.#attempt(method, bytes, patience), this.#retry, patience, method.isNamed);
  }

  async #attempt<In extends object, Out extends object>(
    method: UnaryMethod<In, Out>,
    request: Buffer,
    patience: Patience,
  ): Promise<Out> {
    const lane = await this.#readyLane(patience);
    try {
      return await call(lane.client, method.path, request, method.response, patience);
    } catch (error) {
      if (error instanceof LastmileError && error.reason === 'BROKER_UNREACHABLE') {
        throw await this.#whyNotConnected(lane, patience, error);
      }
      throw await this.#orRenewed(error, lane);
    } finally {
      lane.release();
    }
  }

  /** Opens a bidirectional call on a connection that is up. */
  async duplex<In extends object, Out extends object>(
    path: string,
    request: Codec<In, never>,
    response: Codec<never, Out>,
    patience: Patience,
  ): Promise<DuplexCall<In, Out>> {
    const lane = await this.#readyLane(patience);
    const { connection } = lane;
    const stream = lane.client.makeBidiStreamRequest<In, Out>(
      path,
      request.encode,
      response.decode,
      new Metadata(),
    );
    return {
      stream,
      isCurrent: () => {
        const svid = this.#source.current();
        if (!(svid instanceof Promise)) this.#lanes.adopt(svid);
        else void svid.then((next) => this.#lanes.adopt(next));
        return this.#lanes.current === lane && !this.#lanes.isClosed && !connection.isOver;
      },
      orRenewed: (error) => this.#orRenewed(error, lane),
      release: () => lane.release(),
    };
  }

  /** Calls in flight come to their end; new ones are refused. */
  close(): void {
    this.#lanes.close();
  }

  /** A lane whose connection is up, taken for one call. Whatever goes wrong here was not sent: `performed: no`. */
  async #readyLane(patience: Patience): Promise<Lane> {
    const svid = this.#source.current();
    this.#lanes.adopt(svid instanceof Promise ? await svid : svid);
    // A connection is only made with what is in the files at that moment: a root that was removed is not trusted once more.
    if (!this.#lanes.isClosed && !this.#lanes.current.isReady)
      this.#lanes.adopt(await this.#source.refresh());
    if (this.#lanes.isClosed) throw clientClosed();
    const lane = this.#lanes.current;
    lane.take();
    if (lane.isReady) return lane;
    try {
      if (await connected(lane.client, patience)) return lane;
      throw await this.#whyNotConnected(lane, patience);
    } catch (error) {
      lane.release();
      throw error;
    }
  }

  /**
   * gRPC says UNAVAILABLE for a refused certificate, a false broker and a broker that is away alike. One handshake of
   * our own tells them apart; calls that fail together share it.
   */
  async #whyNotConnected(lane: Lane, patience: Patience, cause?: LastmileError): Promise<LastmileError> {
    const remainingMs = patience.deadlineAt - performance.now();
    if (remainingMs <= 0) return deadlineExceeded('no', cause);
    this.#diagnosis ??= this.#probe(lane.svid, Math.min(PROBE_TIMEOUT_MS, remainingMs)).finally(() => {
      this.#diagnosis = undefined;
    });
    const result = await this.#diagnosis;
    // The files may have been renewed since the lane was made: then the next attempt goes with the new SVID.
    const svid = await this.#source.refresh();
    if (this.#lanes.isClosed) return clientClosed();
    if (svid.fingerprint !== lane.svid.fingerprint) {
      this.#lanes.adopt(svid);
      return renewed(cause);
    }
    // A channel that failed goes on dialling for as long as it lives, whether anybody calls or not. A fresh one waits for the
    // next call, and does not sit out the old one's back-off then.
    if (this.#lanes.current === lane && !lane.isReady) this.#lanes.replace(svid);
    if (result.outcome !== 'accepted') return this.#explained(result, lane.svid);
    return new LastmileError('BROKER_UNREACHABLE', `the connection to ${this.#targetText} broke`, {
      performed: 'no',
      cause,
    });
  }

  /**
   * A request that the broker refused for the identity of its connection, an SVID that ended or was frozen meanwhile: if
   * another one is in the files, the next attempt goes with that. Otherwise `error` itself.
   */
  async #orRenewed(error: unknown, lane: Lane): Promise<unknown> {
    if (!(error instanceof LastmileError)) return error;
    if (error.code !== 'UNAUTHENTICATED' || error.performed !== 'no' || this.#lanes.isClosed) return error;
    const svid = await this.#source.refresh();
    if (svid.fingerprint === lane.svid.fingerprint) return this.#withRefusedFiles(error);
    if (this.#lanes.current === lane) this.#lanes.replace(svid);
    return renewed(error);
  }

  async #probe(svid: Svid, timeoutMs: number): Promise<Probe> {
    const shakeHands = (): Promise<Probe> => probe(this.#target, svid, this.#brokerId, timeoutMs);
    const result = await shakeHands();
    const isExplained = result.outcome !== 'refused' || result.alert !== undefined;
    // A gateway that ends within a handshake hangs up as one does that refuses us without a word: that one does it again.
    return isExplained || ownFault(svid, this.#brokerId, Date.now()) !== undefined ? result : shakeHands();
  }

  #explained(result: Probe, svid: Svid): LastmileError {
    if (result.outcome === 'accepted') {
      return new LastmileError('BROKER_UNREACHABLE', `the connection to ${this.#targetText} broke`, {
        performed: 'no',
      });
    }
    return this.#withRefusedFiles(explain(result, this.#targetText, svid, this.#brokerId));
  }

  /** An SVID that ends while its successor lies unusable on disk: both are said. */
  #withRefusedFiles(error: LastmileError): LastmileError {
    const { refusal } = this.#source;
    if (refusal === undefined || error.code !== 'UNAUTHENTICATED') return error;
    const { reason, code, performed, metadata, message } = error;
    const text = `${message}; what is in the files now cannot be used: ${refusal.message}`;
    return new LastmileError(reason, text, { code, performed, metadata, cause: error });
  }
}

function clientClosed(): LastmileError {
  return new LastmileError('CLIENT_CLOSED', 'the client was closed', { code: 'CANCELLED', performed: 'no' });
}

/** Tried again, as nothing was done. */
function renewed(cause: unknown): LastmileError {
  return new LastmileError('BROKER_UNREACHABLE', 'the X.509-SVID was renewed meanwhile', {
    performed: 'no',
    cause,
  });
}

function encoded<In extends object>(codec: Codec<In, never>, request: In): Buffer {
  try {
    return codec.encode(request);
  } catch (cause) {
    throw new LastmileError('REQUEST_INVALID', `the request cannot be encoded: ${(cause as Error).message}`, {
      code: 'INVALID_ARGUMENT',
      performed: 'no',
      cause,
    });
  }
}
