/** Routes the requests of all connections to their handlers and converts the outcomes to gRPC statuses. */

import { TransientMap } from '../../../hsm-adapters/processes/transient-map.ts';
import { type Place, shareName } from '../../../policy/names/share.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { type ListenerRole, type Method, methodByNumber } from '../../base/methods.ts';
import { asFailure, brokerShuttingDown, Failure } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { RequestTrace, Tracer } from '../../common/telemetry/traces/request-trace.ts';
import { type Caller, type ConnectedPeer, callerName } from '../../identity/caller.ts';
import { ConnectionLeases } from '../../identity/credential/leases.ts';
import { Call } from '../../keyuse/idempotency/call.ts';
import { type Cause, causeOf } from '../../proto/causes.ts';
import type { Reason } from '../../proto/reasons.ts';
import { reflect } from '../../proto/reflection/reflection.ts';
import {
  type AuthenticationServices,
  authenticate,
  FOR_WORKLOADS,
  queueNameBeforeProof,
} from './authenticate.ts';
import type { RenewalHandler } from './handler.ts';
import {
  type AttestationHandlers,
  bytesOf,
  type Handler,
  type IncomingRequest,
  type KeyUseHandlers,
  type KeyUseObserver,
} from './handler.ts';
import { checkHealth } from './health.ts';
import { Unreadable } from './messages.ts';
import { OpenRequests } from './open-requests.ts';
import { failureOf, recordRefusal } from './refusal-entry.ts';
import { RequestScheduler } from './request-scheduler.ts';
import { encodeStatus, NO_SUCH_SERVICE, wireStatus } from './status.ts';

export interface Reply {
  readonly trace?: RequestTrace | undefined;
  ok(bytes: Uint8Array): void;
  fail(code: number, message: string, statusBytes: Uint8Array, retryAfterMs?: number): void;
}

interface RouterOptions extends AuthenticationServices {
  readonly keyUse: KeyUseHandlers;
  readonly renewCertificate?: RenewalHandler;
  readonly attestation?: AttestationHandlers;
  /** Called when a self-signed connection obtains or presents its first credential. */
  readonly onAuthenticated?: (connection: number, spiffeId: string) => void;
  /** The Admin and Audit handlers, by gRPC path. */
  readonly operators: ReadonlyMap<string, Handler>;
  readonly clusterMiddleware?: ((method: Method, handler: Handler) => Handler) | undefined;
  readonly audit: AuditLog;
  readonly log?: Log;
  readonly tracer?: Tracer;
  /** Returns the address of an approval's page, or undefined if the broker serves no pages. */
  readonly approvalLink?: (id: string) => string | undefined;
  /** Must close the connection, which floods the audit log with denials or keeps calling with an expired credential. */
  readonly onOverQuota: (connection: number) => void;
  readonly placeOf?: (workload: string, peer: string) => Place;
  readonly onInternalError: (method: string, error: unknown) => void;
  readonly notServing: () => readonly string[];
  /** Called when a KeyUse request or stream message of an identified caller ends. */
  readonly onCallerEnd?: (identity: Caller['identity'], reason: Reason | undefined) => void;
  readonly keyUses?: KeyUseObserver;
  /** Called when a request or stream message ends, except health checks. `reason` is undefined on success. */
  readonly onEnd?: (method: Method, reason: Reason | undefined, milliseconds: number) => void;
}

/** Methods that need no key and no rule. Their responses are throttled like denials. */
const UNMETERED_METHODS: ReadonlySet<string> = new Set([
  'Check',
  'ServerReflectionInfo',
  'ListKeys',
  'WatchKeys',
  'GetPublicKey',
  'GetIdentity',
  'GetTrail',
  'ConfirmKeyVersion',
  'ListOwnApprovals',
  'WithdrawOwnApproval',
]);
/** A watch that waited this long is not throttled, so that thousands of replicas are notified promptly. */
const LONG_WATCH_MS = 10_000;

/** `caller` is absent if the method needs none, or if authentication failed with `refusal`. */
interface Authentication {
  readonly connected: ConnectedPeer;
  readonly caller?: Caller;
  readonly refusal?: Failure;
}

interface OpenRequest {
  /** The caller's name, as far as it is known before a proof is verified. */
  readonly id: string;
  /** The name under which the request is queued, counted and throttled. */
  readonly share: string;
  readonly isOutside: boolean;
  readonly method: Method;
  readonly request: IncomingRequest;
  readonly reply: Reply;
  /** The connection's peer, until the request begins with an authenticated caller. */
  origin: Caller | ConnectedPeer;
  /** `performance.now()`. */
  readonly since: number;
  /** True once the request has left the queue. */
  isBegun: boolean;
  call: Call | undefined;
  /** Why the request failed. A stream message that fails is still sent as a successful reply. */
  reason: Reason | undefined;
  cause: Cause | undefined;
  /** What the observer of key uses returned when the request first asked for a token. */
  work: unknown;
  isCancelled: boolean;
  /** Set while the response is throttled. Sends it immediately. */
  answerNow: (() => void) | undefined;
}

/** Dispatches each request and always reports the outcome as a status. No input makes it throw. */
export class Router {
  readonly #options: RouterOptions;
  readonly #callers = new Map<number, ConnectedPeer>();
  readonly #leases = new ConnectionLeases();
  readonly #open = new TransientMap<Reply, OpenRequest>();
  readonly #workloads = new OpenRequests();
  readonly #scheduler = new RequestScheduler();
  #isHurried = false;
  #isClosed = false;
  readonly #whenIdle: (() => void)[] = [];

  constructor(options: RouterOptions) {
    this.#options = options;
  }

  /** Registers a connection whose chain the broker has verified or found to be a single self-signed certificate. */
  opened(connection: number, caller: ConnectedPeer): void {
    this.#callers.set(connection, caller);
  }

  /** `attested` is the ID of a self-signed connection. */
  placeOf(connection: number, attested: string | undefined): Place {
    const connected = this.#callers.get(connection);
    if (connected === undefined) return 'inside';
    return this.#placeOf(attested ?? callerName(connected), connected);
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

  /** Starts shutdown: calls stop waiting for approvals and other events. Resolves when no request is open. */
  hurry(): Promise<void> {
    this.#isHurried = true;
    for (const [, open] of this.#open) {
      open.call?.hurry();
      open.answerNow?.();
    }
    return this.#open.size === 0 ? Promise.resolve() : new Promise((resolve) => this.#whenIdle.push(resolve));
  }

  /** Like `hurry`, and also fails every request that has not started with BUSY and `performed: no`. */
  close(): Promise<void> {
    this.#isClosed = true;
    for (const [reply, { isBegun }] of this.#open) {
      if (isBegun) continue;
      refuse(reply, brokerShuttingDown());
      this.#forget(reply);
    }
    return this.hurry();
  }

  /** Call after `close`. Fails the remaining requests with `performed: unknown` and cancels them. */
  abandon(): void {
    for (const [reply] of this.#open) {
      refuse(
        reply,
        new Failure(
          'TOKEN_UNREACHABLE',
          'this broker stopped before the result was available: retry with the same request_id',
          { because: 'broker-restarting', performed: 'unknown' },
        ),
      );
      this.cancel(reply);
    }
  }

  #forget(reply: Reply): void {
    this.#open.take(reply);
    if (this.#isHurried && this.#open.size === 0) for (const resolve of this.#whenIdle.splice(0)) resolve();
  }

  /** Ends a request's wait for approval as at a shutdown. Other work runs on, because the broker does. */
  endWait(reply: Reply): void {
    const call = this.#open.get(reply)?.call;
    if (call?.waitsForApproval) call.hurry();
  }

  cancel(reply: Reply): void {
    const open = this.#open.get(reply);
    if (open?.isBegun !== true) {
      this.#forget(reply);
      return;
    }
    open.isCancelled = true;
    open.call?.cancel();
    open.answerNow?.();
  }

  handle(request: IncomingRequest, reply: Reply): void {
    if (this.#isClosed) {
      refuse(reply, brokerShuttingDown());
      return;
    }
    const method = methodByNumber(request.method);
    const connected = this.#callers.get(request.connection);
    if (method === undefined || connected === undefined) {
      refuse(reply, new Failure('SVID_MISSING', 'the connection has no verified identity'));
      return;
    }
    // Verifying a proof is expensive, so it waits in the workload's queue like other work.
    const authentication =
      request.proof === undefined ? this.#authenticate(connected, request, method) : undefined;
    const id = authentication
      ? callerName(authentication.caller ?? connected)
      : queueNameBeforeProof(this.#options, connected, request);
    // Roles have no networks.
    const place = FOR_WORKLOADS.has(method.service) ? this.#placeOf(id, connected) : 'inside';
    const share = shareName(id, place);
    reply.trace?.admit(this.#options.tracer, id, method);
    const size = bytesOf(request);
    if (!this.#workloads.tryReserve(share, size, method)) {
      refuse(reply, new Failure('BUSY', 'too much request data is pending: slow down and try again'));
      if (method.service !== 'Health') this.#options.onEnd?.(method, 'BUSY', 0);
      return;
    }
    const own: OpenRequest = {
      id,
      share,
      isOutside: place === 'outside',
      method,
      request,
      reply,
      origin: connected,
      since: performance.now(),
      isBegun: false,
      call: undefined,
      reason: undefined,
      cause: undefined,
      work: undefined,
      isCancelled: false,
      answerNow: undefined,
    };
    this.#open.set(reply, own);
    this.#scheduler.add(share, () => {
      // The request was cancelled while queued.
      if (!this.#open.has(reply)) {
        this.#workloads.release(share, size, method);
        own.reason = 'CANCELLED';
        this.#report(own);
        return false;
      }
      this.#begin(own, authentication ?? this.#authenticate(connected, request, method));
      return true;
    });
  }

  #placeOf(id: string, { peer }: ConnectedPeer): Place {
    return this.#options.placeOf?.(id, peer) ?? 'inside';
  }

  #authenticate(connected: ConnectedPeer, request: IncomingRequest, method: Method): Authentication {
    if (method.service === 'Attestation' && method.name !== 'GetIdentity') return { connected };
    try {
      const caller = authenticate(this.#options, connected, request, method);
      this.#authenticated(request, connected, caller.identity);
      return { connected, caller };
    } catch (error) {
      return { connected, refusal: asFailure(error) };
    }
  }

  #authenticated(
    { connection }: IncomingRequest,
    connected: ConnectedPeer,
    identity: Caller['identity'],
  ): void {
    if (connected.identity === undefined && this.#leases.extend(connected, identity.credential.notAfter))
      this.#options.onAuthenticated?.(connection, identity.spiffeId.id);
  }

  /** Dispatches a request that has left the queue. Every outcome leads to `#end`, and from there to `#send`. */
  #begin(own: OpenRequest, authentication: Authentication): void {
    const { caller, connected } = authentication;
    own.isBegun = true;
    own.origin = caller ?? connected;
    if (own.method.service === 'Health' && caller !== undefined) {
      this.#end(own, () => this.#health(own.request.payload, own.reply));
      return;
    }
    const succeed = (bytes: Uint8Array): void => this.#end(own, () => own.reply.ok(bytes));
    const fail = (error: unknown): Promise<void> => this.#fail(own, caller, failureOf(error));
    try {
      this.#dispatch(own, authentication).then(succeed, fail);
    } catch (error) {
      void fail(error);
    }
  }

  /** Handlers audit their own refusals. The router audits requests that had no caller or could not be read. */
  async #fail(own: OpenRequest, caller: Caller | undefined, cause: Failure): Promise<void> {
    let failure = this.#noteFailure(own, cause);
    if (caller === undefined || cause instanceof Unreadable) {
      failure = await recordRefusal(this.#options, own.method, own.origin, cause);
      own.reason = failure.reason;
    }
    this.#end(own, () => refuse(own.reply, failure));
  }

  /** Returns the failure to send. */
  #noteFailure(own: OpenRequest, failure: Failure): Failure {
    own.reason = failure.reason;
    own.cause = causeOf(failure);
    if (own.reason === 'INTERNAL') this.#options.onInternalError(own.method.path, failure.cause ?? failure);
    return this.#withLink(failure);
  }

  /** Reports the outcome, and sends the response at once or after its throttle delay. */
  #end(own: OpenRequest, answer: () => void): void {
    const { share, method, reply, reason } = own;
    this.#report(own);
    if (method.service === 'KeyUse' && own.origin.identity) {
      this.#options.onCallerEnd?.(own.origin.identity, reason);
    }
    if (reply.trace !== undefined) reply.trace.reason = reason;
    // Never throttle a cancelled request, or its caller could make the broker hold it indefinitely.
    const waitMs =
      isMetered(own) || own.isCancelled || this.#isHurried ? 0 : this.#throttleDelay(share, method);
    if (waitMs === 0) {
      this.#send(own, answer);
      return;
    }
    const timer = setTimeout(() => this.#send(own, answer), waitMs);
    const answerNow = (): void => {
      clearTimeout(timer);
      this.#scheduler.refundRefusal(share);
      this.#send(own, answer);
    };
    own.answerNow = answerNow;
  }

  #report(own: OpenRequest): void {
    const { id: workload, method, request, call, since, reason, cause, work: begun, isCancelled } = own;
    if (method.service === 'Health') return;
    const elapsedMs = performance.now() - since;
    this.#options.onEnd?.(method, reason, elapsedMs);
    if (method.service !== 'KeyUse' || method.isWatch) return;
    // Approvers may have taken all its time.
    if (begun === undefined && call?.waitsForApproval === true) return;
    const timeMs = (call ?? request).deadline - since;
    this.#options.keyUses?.ended({ workload, reason, cause, isCancelled, begun, timeMs, elapsedMs });
  }

  #send(own: OpenRequest, answer: () => void): void {
    const { share, method, request, reply, origin } = own;
    own.answerNow = undefined;
    answer();
    // Release only when the work ends, because a cancelled request may still hold its bytes.
    this.#forget(reply);
    this.#workloads.release(share, bytesOf(request), method);
    // Check after every response, because a denied stream message is a normal response. Unauthenticated peers share
    // one quota, so it is not applied to them: a flood must not lock out clients that need to attest.
    if (origin.identity ? this.#isOverQuota(own) : this.#leases.isOverdue(origin, Date.now())) {
      this.#options.onOverQuota(request.connection);
    }
  }

  /** Roles have no networks, so the address counts only for a workload's requests. */
  #isOverQuota({ id, method, origin }: OpenRequest): boolean {
    const isWorkload = method.service === 'KeyUse' || method.service === 'Attestation';
    return this.#options.audit.isOverQuota(id, isWorkload ? origin.peer : undefined);
  }

  #newCall(own: OpenRequest, deadline = own.request.deadline, traceparent?: string): Call {
    own.call = new Call(deadline, own.reply.trace?.ifSampled(traceparent));
    own.call.isOutside = own.isOutside;
    if (this.#isHurried) own.call.hurry();
    if (own.method.service !== 'KeyUse') return own.call;
    const onTokenWork: Call['onTokenWork'] = (operation) => {
      own.work ??= this.#options.keyUses?.began(operation);
    };
    own.call.onTokenWork = onTokenWork;
    return own.call;
  }

  /** Adds `metadata.link` to a failure that names an approval, whichever method needed it. */
  #withLink(failure: Failure): Failure {
    const { reason, message, performed, metadata } = failure;
    const link = metadata['approval'] && this.#options.approvalLink?.(metadata['approval']);
    return link ? new Failure(reason, message, { performed, metadata: { ...metadata, link } }) : failure;
  }

  /** A caller with only one request in flight, not counting watches, is not flooding and gets no delay. */
  #throttleDelay(share: string, { isWatch }: Method): number {
    const { requests, watches } = this.#workloads.of(share);
    return (isWatch ? requests : requests - watches) > 1
      ? this.#scheduler.refusalDelay(share, performance.now())
      : 0;
  }

  #dispatchAttestation(own: OpenRequest, connected: ConnectedPeer, caller?: Caller): Promise<Uint8Array> {
    const { method, request } = own;
    const { attestation, renewCertificate } = this.#options;
    const notServed = (): Failure =>
      new Failure('OPERATION_UNSUPPORTED', 'method is not served here', { because: 'method-not-served' });
    if (method.name === 'RenewCertificate') {
      if (renewCertificate === undefined) throw notServed();
      return renewCertificate(connected, this.#newCall(own), request.payload);
    }
    if (attestation === undefined) throw notServed();
    if (caller !== undefined) return attestation.GetIdentity(caller, this.#newCall(own), request.payload);
    if (method.name === 'GetChallenge') return attestation.GetChallenge(connected, request.payload);
    return attestation.Attest(connected, request.payload).then(({ bytes, identity }) => {
      this.#authenticated(request, connected, identity);
      return bytes;
    });
  }

  /** May throw or reject. Not `async`, which would hold about half a kilobyte per request. */
  #dispatch(own: OpenRequest, { connected, caller, refusal }: Authentication): Promise<Uint8Array> {
    const { method, request } = own;
    if (refusal !== undefined) throw refusal;
    if (caller === undefined || method.service === 'Attestation') {
      return this.#dispatchAttestation(own, connected, caller);
    }
    if (method.describes !== undefined) return describeServices(method.describes, request.payload);
    if (method.name === 'SignStream') {
      return this.#options.keyUse.signStream(
        caller,
        (deadline, traceparent) => this.#newCall(own, deadline, traceparent),
        request.deadline,
        request.payload,
        (failure) => this.#noteFailure(own, failure),
      );
    }
    const handler =
      method.service === 'KeyUse'
        ? this.#options.keyUse[method.name as Exclude<keyof RouterOptions['keyUse'], 'signStream'>]
        : this.#options.operators.get(method.path);
    if (handler === undefined) {
      throw new Failure('OPERATION_UNSUPPORTED', 'method is not served here', {
        because: 'method-not-served',
      });
    }
    const around =
      method.service === 'KeyUse' ? undefined : this.#options.clusterMiddleware?.(method, handler);
    return (around ?? handler)(caller, this.#newCall(own), request.payload);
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

/** True if the request succeeded under a rule or waited long, so that its response is not throttled. */
function isMetered({ method, request, reason, since }: OpenRequest): boolean {
  if (reason !== undefined) return false;
  // A TPM's GetChallenge makes the verifier work for a peer that has proved nothing yet.
  if (method.name === 'GetChallenge' && request.payload.length > 0) return false;
  if (method.isWatch && performance.now() - since >= LONG_WATCH_MS) return true;
  return !UNMETERED_METHODS.has(method.name);
}

/** The API is public, so reflection needs no role and is not audited. @throws Unreadable */
function describeServices(role: ListenerRole, payload: Uint8Array): Promise<Uint8Array> {
  const response = reflect(role, payload);
  if (response === undefined) throw new Unreadable(new Error('not a reflection request'));
  return Promise.resolve(response);
}

export function refuse(reply: Reply, failure: Failure): void {
  if (reply.trace !== undefined) reply.trace.reason = failure.reason;
  const status = wireStatus(failure);
  reply.fail(status.code, status.message, encodeStatus(status), status.retryAfterMs);
}
