/** Requests of all connections, from their bytes to their status. */

import { TransientMap } from '../../../hsm-adapters/processes/transient-map.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { asFailure, brokerEnding, Failure } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { RequestTrace, Tracer } from '../../common/telemetry/traces/request-trace.ts';
import { type Caller, type Connected, nameOf } from '../../identity/caller.ts';
import { Leases } from '../../identity/credential/leases.ts';
import { Call } from '../../keyuse/idempotency/call.ts';
import { type Method, methodByNumber } from '../../proto/methods.ts';
import type { Reason } from '../../proto/reasons.ts';
import { type Authenticating, authenticate, nameBeforeProof } from './authenticate.ts';
import {
  type AttestationHandlers,
  bytesOf,
  type Handler,
  type IncomingRequest,
  type KeyUseHandlers,
} from './handler.ts';
import { checkHealth } from './health.ts';
import { Unreadable } from './messages.ts';
import { OpenRequests } from './open-requests.ts';
import { failureOf, recordRefusal } from './refusal-entry.ts';
import { encodeStatus, NO_SUCH_SERVICE, wireStatus } from './status.ts';
import { Turns } from './turns.ts';

export interface Reply {
  readonly trace?: RequestTrace | undefined;
  ok(bytes: Uint8Array): void;
  fail(code: number, message: string, statusBytes: Uint8Array, retryAfterMs?: number): void;
}

interface RouterOptions extends Authenticating {
  readonly keyUse: KeyUseHandlers;
  readonly attestation?: AttestationHandlers;
  /** A self-signed connection has got or shown its first credential. */
  readonly onAuthenticated?: (connection: number, spiffeId: string) => void;
  /** Admin and Audit, by gRPC path. */
  readonly operators: ReadonlyMap<string, Handler>;
  /** In a cluster: what is done around each of them. */
  readonly amongBrokers?: ((method: Method, handler: Handler) => Handler) | undefined;
  readonly audit: AuditLog;
  readonly log?: Log;
  readonly tracer?: Tracer;
  /** The connection is to be closed: its workload floods the log with refusals, or it goes on calling after its last credential. */
  readonly onOverQuota: (connection: number) => void;
  readonly onInternalError: (method: string, error: unknown) => void;
  readonly notServing: () => readonly string[];
  /**
   * Hears how every request ended, every message of a stream on its own, probes excepted.
   * `reason`: what the caller was told; undefined when it was served.
   */
  readonly onEnd?: (method: Method, reason: Reason | undefined, milliseconds: number) => void;
}

/** Answered without a key, and without a rule: who asks for nothing else is answered no faster than who is refused. */
const FREE: ReadonlySet<string> = new Set([
  'Check',
  'ListKeys',
  'WatchKeys',
  'GetPublicKey',
  'GetIdentity',
  'GetTrail',
]);
/** Whoever has waited so long for news floods nobody: thousands of replicas are told in time. */
const PATIENT_MS = 10_000;

/** Who asks. Without `caller`: the method needs none, or `refusal` says why there is none. */
interface Asking {
  readonly connected: Connected;
  readonly caller?: Caller;
  readonly refusal?: Failure;
}

/** A request that is not answered yet. */
interface Open {
  /** `performance.now()`. */
  readonly since: number;
  /** Its turn has come. */
  isBegun: boolean;
  readonly calls: Call[];
  isCancelled: boolean;
  /** While its answer is held back. */
  answerNow?: (() => void) | undefined;
}

/** Brings each request to its handler, and every outcome back as a status. Nothing it is given makes it throw. */
export class Router {
  readonly #options: RouterOptions;
  readonly #callers = new Map<number, Connected>();
  readonly #leases = new Leases();
  readonly #open = new TransientMap<Reply, Open>();
  readonly #workloads = new OpenRequests();
  readonly #turns = new Turns();
  #isHurried = false;
  #isClosed = false;
  readonly #whenIdle: (() => void)[] = [];

  constructor(options: RouterOptions) {
    this.#options = options;
  }

  /** A connection whose chain the broker has verified, or found to be one self-signed certificate. */
  opened(connection: number, caller: Connected): void {
    this.#callers.set(connection, caller);
  }

  noteClient(connection: number, client: string): void {
    const caller = this.#callers.get(connection);
    if (caller !== undefined) caller.client ??= client;
  }

  closed(connection: number): void {
    this.#callers.delete(connection);
  }

  get openRequests(): number {
    return this.#open.size;
  }

  /** The broker is ending: calls stop waiting for approvals and the like. Resolves when no request is open. */
  hurry(): Promise<void> {
    this.#isHurried = true;
    for (const [, open] of this.#open) {
      for (const call of open.calls) call.hurry();
      open.answerNow?.();
    }
    return this.#open.size === 0 ? Promise.resolve() : new Promise((resolve) => this.#whenIdle.push(resolve));
  }

  /** The same, and every request that has not been begun is answered BUSY, `performed: no`. */
  close(): Promise<void> {
    this.#isClosed = true;
    for (const [reply, { isBegun }] of this.#open) {
      if (isBegun) continue;
      refuse(reply, brokerEnding());
      this.#forget(reply);
    }
    return this.hurry();
  }

  /** After `close`: answers what is still open with `performed: unknown`, and cancels it. */
  abandon(): void {
    for (const [reply] of this.#open) {
      refuse(
        reply,
        new Failure(
          'TOKEN_UNREACHABLE',
          'this broker ended before the result was there: ask again with the same request_id',
          { performed: 'unknown' },
        ),
      );
      this.cancel(reply);
    }
  }

  #forget(reply: Reply): void {
    this.#open.take(reply);
    if (this.#isHurried && this.#open.size === 0) for (const resolve of this.#whenIdle.splice(0)) resolve();
  }

  cancel(reply: Reply): void {
    const open = this.#open.get(reply);
    if (open?.isBegun !== true) {
      this.#forget(reply);
      return;
    }
    open.isCancelled = true;
    for (const call of open.calls) call.cancel();
    open.answerNow?.();
  }

  handle(request: IncomingRequest, reply: Reply): void {
    if (this.#isClosed) {
      refuse(reply, brokerEnding());
      return;
    }
    const method = methodByNumber(request.method);
    const connected = this.#callers.get(request.connection);
    if (method === undefined || connected === undefined) {
      refuse(reply, new Failure('SVID_MISSING', 'the connection has no verified identity'));
      return;
    }
    // Verifying a proof is work like any other: it waits for its workload's turn.
    const asking = request.proof === undefined ? this.#whoAsks(connected, request, method) : undefined;
    const id = asking
      ? nameOf(asking.caller ?? connected)
      : nameBeforeProof(this.#options, connected, request);
    reply.trace?.admit(this.#options.tracer, id, method);
    const size = bytesOf(request);
    if (!this.#workloads.take(id, size, method)) {
      refuse(reply, new Failure('BUSY', 'too many bytes of requests are waiting: slow down and try again'));
      if (method.service !== 'Health') this.#options.onEnd?.(method, 'BUSY', 0);
      return;
    }
    const own: Open = { since: performance.now(), isBegun: false, calls: [], isCancelled: false };
    this.#open.set(reply, own);
    this.#turns.add(id, () => {
      // Cancelled before its turn came.
      if (!this.#open.has(reply)) {
        this.#workloads.give(id, size, method);
        this.#options.onEnd?.(method, 'CANCELLED', performance.now() - own.since);
        return false;
      }
      this.#begin(id, method, asking ?? this.#whoAsks(connected, request, method), request, reply, own);
      return true;
    });
  }

  #whoAsks(connected: Connected, request: IncomingRequest, method: Method): Asking {
    if (method.service === 'Attestation' && method.name !== 'GetIdentity') return { connected };
    try {
      const caller = authenticate(this.#options, connected, request, method);
      this.#authenticated(request, connected, caller.identity);
      return { connected, caller };
    } catch (error) {
      return { connected, refusal: asFailure(error) };
    }
  }

  #authenticated({ connection }: IncomingRequest, connected: Connected, identity: Caller['identity']): void {
    if (connected.identity === undefined && this.#leases.extend(connected, identity.credential.notAfter))
      this.#options.onAuthenticated?.(connection, identity.spiffeId.id);
  }

  #begin(
    id: string,
    method: Method,
    asking: Asking,
    request: IncomingRequest,
    reply: Reply,
    own: Open,
  ): void {
    const asker = asking.caller ?? asking.connected;
    own.isBegun = true;
    const newCall = (deadline: number, traceparent?: string): Call => {
      const call = new Call(deadline, reply.trace?.ifSampled(traceparent));
      if (this.#isHurried) call.hurry();
      own.calls.push(call);
      return call;
    };
    // Not before the work is over: what was cancelled may still be waiting with all its bytes.
    const over = (): void => {
      this.#forget(reply);
      this.#workloads.give(id, bytesOf(request), method);
      // Refusals of a stream's messages are answers, too. Strangers share one quota: a flood must not shut out who comes to attest.
      if (asker.identity ? this.#options.audit.isOverQuota(id) : this.#leases.isOverdue(asker, Date.now()))
        this.#options.onOverQuota(request.connection);
    };
    const end = (reason: Reason | undefined, answer: () => void): void => {
      if (method.service !== 'Health') this.#options.onEnd?.(method, reason, performance.now() - own.since);
      if (reply.trace !== undefined) reply.trace.reason = reason;
      const isPatient = method.isWatch && performance.now() - own.since >= PATIENT_MS;
      const isPaid = reason === undefined && (isPatient || !FREE.has(method.name));
      // Nobody waits for what was cancelled: held back, it would be held for as long as its caller likes.
      const waitMs = isPaid || own.isCancelled || this.#isHurried ? 0 : this.#refusalWaits(id, method);
      const answered = (): void => {
        answer();
        over();
      };
      if (waitMs === 0) {
        answered();
        return;
      }
      const timer = setTimeout(() => {
        own.answerNow = undefined;
        answered();
      }, waitMs);
      const answerNow = (): void => {
        clearTimeout(timer);
        own.answerNow = undefined;
        this.#turns.refusalForgone(id);
        answered();
      };
      own.answerNow = answerNow;
    };
    if (method.service === 'Health' && asking.caller !== undefined) {
      end(undefined, () => this.#health(request.payload, reply));
      return;
    }
    // A refused message of a stream is a reply that goes well.
    let inStream: Reason | undefined;
    const onStreamFailure = ({ reason }: Failure): void => {
      inStream = reason;
    };
    let answer: Promise<Uint8Array>;
    try {
      answer = this.#dispatch(method, asking, newCall, request, onStreamFailure);
    } catch (error) {
      answer = Promise.reject(error);
    }
    answer.then(
      (bytes) => end(inStream, () => reply.ok(bytes)),
      (error: unknown) => {
        const failure = failureOf(error);
        if (failure.reason === 'INTERNAL')
          this.#options.onInternalError(method.path, failure.cause ?? failure);
        if (asking.caller !== undefined && !(failure instanceof Unreadable)) {
          end(failure.reason, () => refuse(reply, failure));
          return;
        }
        recordRefusal(this.#options, method, asker, failure).then((told) =>
          end(told.reason, () => refuse(reply, told)),
        );
      },
    );
  }

  /** Who waits for each answer before it asks again floods nobody, whatever it watches meanwhile. */
  #refusalWaits(spiffeId: string, { isWatch }: Method): number {
    const { requests, watches } = this.#workloads.of(spiffeId);
    return (isWatch ? requests : requests - watches) > 1
      ? this.#turns.refusalWaits(spiffeId, performance.now())
      : 0;
  }

  /** Throws, or rejects. Not `async`: each such function on a request's way is half a kilobyte for as long as that takes. */
  #dispatch(
    method: Method,
    { connected, caller, refusal }: Asking,
    newCall: (deadline: number, traceparent?: string) => Call,
    request: IncomingRequest,
    onStreamFailure: (failure: Failure) => void,
  ): Promise<Uint8Array> {
    if (refusal !== undefined) throw refusal;
    if (caller === undefined || method.service === 'Attestation') {
      const { attestation } = this.#options;
      if (attestation === undefined) throw new Failure('OPERATION_UNSUPPORTED', 'method is not served here');
      if (caller !== undefined)
        return attestation.GetIdentity(caller, newCall(request.deadline), request.payload);
      if (method.name === 'GetChallenge')
        return Promise.resolve(attestation.GetChallenge(connected, request.payload));
      return attestation.Attest(connected, request.payload).then(({ bytes, identity }) => {
        this.#authenticated(request, connected, identity);
        return bytes;
      });
    }
    if (method.name === 'SignStream') {
      return this.#options.keyUse.signStream(
        caller,
        newCall,
        request.deadline,
        request.payload,
        (failure) => {
          onStreamFailure(failure);
          if (failure.reason === 'INTERNAL')
            this.#options.onInternalError(method.path, failure.cause ?? failure);
        },
      );
    }
    const handler =
      method.service === 'KeyUse'
        ? this.#options.keyUse[method.name as Exclude<keyof RouterOptions['keyUse'], 'signStream'>]
        : this.#options.operators.get(method.path);
    if (handler === undefined) throw new Failure('OPERATION_UNSUPPORTED', 'method is not served here');
    const around = method.service === 'KeyUse' ? undefined : this.#options.amongBrokers?.(method, handler);
    return (around ?? handler)(caller, newCall(request.deadline), request.payload);
  }

  #health(payload: Uint8Array, reply: Reply): void {
    try {
      const bytes = checkHealth(this.#options.notServing(), payload);
      if (bytes === undefined)
        reply.fail(NO_SUCH_SERVICE.code, NO_SUCH_SERVICE.message, encodeStatus(NO_SUCH_SERVICE));
      else reply.ok(bytes);
    } catch (error) {
      refuse(reply, asFailure(error));
    }
  }
}

export function refuse(reply: Reply, failure: Failure): void {
  if (reply.trace !== undefined) reply.trace.reason = failure.reason;
  const status = wireStatus(failure);
  reply.fail(status.code, status.message, encodeStatus(status), status.retryAfterMs);
}
