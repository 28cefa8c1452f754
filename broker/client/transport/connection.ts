/** Manages the connection to a broker: certificate renewal, failover between targets, and diagnosis of failures. */

import { backoffMs } from '../../common/backoff.ts';
import { alternativeNamesOf } from '../../common/text/alternative-names.ts';
import { Channel, MAX_CONNECT_MS } from './channel.ts';
import { ChannelRotator } from './channel-rotator.ts';
import { LastmileError, Retryable } from './errors.ts';
import { type Probe, parseTargets, probe, probeToError, type Target } from './handshake.ts';
import { uriNames } from './names.ts';
import { type CallContext, deadlineExceeded, withinDeadline } from './retry.ts';
import type { Svid, SvidClocks, SvidSource } from './svid.ts';
import { findSvidFault } from './svid-faults.ts';

/** The client's current identity and the state of its renewal. */
export interface SvidState {
  /** Empty with a self-signed certificate. Call `identity()` to get the SPIFFE ID from the broker. */
  readonly spiffeId: string;
  /** When the current SVID expires. */
  readonly notAfter: Date;
  /** Why a newer SVID or credential is unavailable or was rejected. The previous one remains in use. */
  readonly refusal: LastmileError | undefined;
}

/** The channel and credential for one attempt. The workload's key is `channel.svid.privateKey`. */
export interface Route {
  readonly channel: Channel;
  /** Bound to the channel's certificate. If absent, the X.509-SVID alone identifies the caller. */
  readonly credential?: string;
}

/** Supplies a route for each attempt. `Connection` implements it, and `Attester` wraps that to add credentials. */
export interface Routes {
  readonly refusal?: LastmileError | undefined;
  /**
   * Returns a route with a connected channel, which the caller must release. Errors have `performed: no`.
   * @param beforeAttesting is called if the route must wait for a new credential
   */
  acquire(context: CallContext, beforeAttesting?: () => void): Promise<Route>;
  /** Returns other routes if the request needs a credential with statements of its own. */
  forRequest?(request: object): Routes | undefined;
  /** False once new calls use a different route. */
  isCurrent(route: Route): boolean;
  /** Returns the error to throw for a refused request. It is retryable if a renewed SVID or credential may succeed. */
  retryIfRenewed(error: unknown, route: Route): Promise<unknown>;
  close(): void;
}

/** `replaced`: the only target did not answer in time, and a new channel leads to it. */
type Dialled = 'connected' | 'failed' | 'replaced';

const PROBE_TIMEOUT_MS = 2000;
/** The limits on connecting. After a timeout, the next attempt gets twice as long. */
const SEVERAL_TARGETS_CONNECT = { firstMs: 1000, longestMs: 4000 } as const;
/** A single target may be a load balancer. The first limit leaves time for a second attempt within the default deadline. */
const SINGLE_TARGET_CONNECT = { firstMs: 4000, longestMs: MAX_CONNECT_MS } as const;
/** Minimum interval between failovers, in case every broker returns the same error. */
const MIN_FAILOVER_INTERVAL_MS = 1000;
/** Errors that may affect only one broker, so another is worth trying. */
const FAILOVER_REASONS = /^(STATE_UNAVAILABLE|AUDIT_UNAVAILABLE|TOKEN_UNREACHABLE|DEADLINE_EXCEEDED)$/;

/** Owns its `SvidSource`. It does not dial until the first `acquire`. */
export class Connection implements Routes {
  readonly #targets: readonly Target[];
  readonly #now: () => number;
  readonly #brokerId: string;
  readonly #source: SvidSource;
  readonly #channels: ChannelRotator;
  readonly #diagnoses = new Map<Target, Promise<Probe>>();
  readonly #connecting = new Map<Channel, Promise<Dialled>>();
  /** Ends the probes. */
  readonly #closed = new AbortController();
  #targetIndex: number;
  /** The attempts to connect that have timed out since the last success. */
  #timeouts = 0;
  #lastFailoverAt = Number.NEGATIVE_INFINITY;

  constructor(
    options: {
      readonly target: string;
      readonly brokerId: string;
      readonly onBrokerCertificate?: (der: Buffer) => void;
    },
    source: SvidSource,
    svid: Svid,
    maxResponseBytes: number,
    seams: Partial<SvidClocks> & { readonly firstTarget?: number },
  ) {
    this.#targets = parseTargets(options.target);
    // A random start spreads clients over the targets.
    this.#targetIndex = seams.firstTarget ?? Math.floor(Math.random() * this.#targets.length);
    this.#now = seams.now ?? (() => performance.now());
    this.#brokerId = options.brokerId;
    this.#source = source;
    const wall = seams.wall ?? (() => Date.now());
    this.#channels = new ChannelRotator(
      {
        make: (next) =>
          new Channel(this.#targets[this.#targetIndex]!, options.brokerId, next, maxResponseBytes, {
            onBrokerCertificate: options.onBrokerCertificate,
            isReplaceable: (channel) => this.#isReplaceable(channel),
            onDead: (channel) => this.#failOver(channel),
            wall,
          }),
        diagnose: async (channel) => this.#probeError(await this.#probe(channel), channel),
        now: this.#now,
        wall,
      },
      svid,
    );
  }

  get svid(): SvidState {
    const { svid } = this.#channels.current;
    return {
      spiffeId: uriNames(alternativeNamesOf(svid.chain[0]))?.[0] ?? '',
      notAfter: new Date(svid.notAfter),
      refusal: this.#source.refusal ?? this.#channels.refusal,
    };
  }

  /** True if the source has withdrawn the bundle of the broker's trust domain. */
  get #isDistrusted(): boolean {
    return this.#source.refusal?.reason === 'BROKER_UNTRUSTED';
  }

  isCurrent({ channel }: Route): boolean {
    return this.newestChannel() === channel;
  }

  /** Returns the channel for new calls, connected or not, or undefined if `acquire` would throw. */
  newestChannel(): Channel | undefined {
    const svid = this.#source.current();
    if (!(svid instanceof Promise)) this.#channels.adopt(svid);
    else void svid.then((next) => this.#channels.adopt(next));
    return this.#channels.isClosed || this.#isDistrusted ? undefined : this.#channels.current;
  }

  /** Lets calls in flight finish, and rejects new ones. */
  close(): void {
    this.#channels.close();
    this.#closed.abort();
    this.#source.close();
  }

  acquire(context: CallContext): Promise<Route> {
    return this.#acquire(context, undefined);
  }

  /** @param waitsSince when this attempt began to wait for a connection, if it has */
  async #acquire(context: CallContext, waitsSince: number | undefined): Promise<Route> {
    const svid = this.#source.current();
    this.#channels.adopt(svid instanceof Promise ? await svid : svid);
    // Reread the files before connecting, so that a removed root is never trusted for a new connection.
    if (!this.#channels.isClosed && !this.#channels.current.isReady)
      this.#channels.adopt(await this.#source.refresh());
    if (this.#channels.isClosed) throw clientClosed();
    if (this.#isDistrusted) throw this.#source.refusal;
    const channel = this.#channels.current;
    channel.retain();
    if (channel.isReady && !channel.liveness.isIdle) return { channel };
    const since = waitsSince ?? performance.now();
    try {
      if (await this.#prepare(channel, context)) return { channel };
    } catch (error) {
      channel.release();
      throw error;
    }
    channel.release();
    const { connectLimitMs = Number.POSITIVE_INFINITY } = context;
    if (performance.now() - since >= connectLimitMs) throw noAnswer(channel, connectLimitMs);
    return await this.#acquire(context, since);
  }

  /**
   * Connects the channel, or checks an idle one, so that no request is lost on a connection that has died meanwhile.
   * Returns false if the call needs a new channel.
   */
  async #prepare(channel: Channel, context: CallContext): Promise<boolean> {
    if (channel.isReady) {
      await withinDeadline(channel.liveness.check(), context, 'no');
      return channel.isReady;
    }
    const outcome = await withinDeadline(this.#connect(channel), context, 'no');
    if (outcome === 'failed') throw await this.diagnoseFailure(channel, context);
    if (outcome === 'replaced') return false;
    channel.liveness.heard();
    return true;
  }

  /** True if the silent channel's target answers a new connection, or there is another target to try. */
  async #isReplaceable({ target, svid }: Channel): Promise<boolean> {
    const { outcome } = await this.#shakeHands(target, svid);
    if (this.#channels.isClosed) return false;
    return outcome !== 'unreachable' || this.#targets.length > 1;
  }

  /**
   * Starts connecting or joins the running attempt. Its limit is independent of the calls' deadlines, which may all be
   * shorter.
   *
   * @throws LastmileError BROKER_UNREACHABLE after a timeout, if the next call goes to another target
   */
  #connect(channel: Channel): Promise<Dialled> {
    const attempt =
      this.#connecting.get(channel) ??
      this.#connectOrFailOver(channel).finally(() => this.#connecting.delete(channel));
    this.#connecting.set(channel, attempt);
    return attempt;
  }

  async #connectOrFailOver(channel: Channel): Promise<Dialled> {
    const limits = this.#targets.length === 1 ? SINGLE_TARGET_CONNECT : SEVERAL_TARGETS_CONNECT;
    const limitMs = backoffMs(limits, this.#timeouts);
    const outcome = await channel.connect(limitMs);
    if (outcome === 'connected') this.#timeouts = 0;
    if (outcome === 'connected' || outcome === 'failed') return outcome;
    if (this.#failOver(channel)) this.#timeouts++;
    // A broker that is starting accepts connections before it answers them, so a patient call keeps waiting.
    if (this.#targets.length === 1) return 'replaced';
    throw noAnswer(channel, limitMs);
  }

  /** Opens a channel to the next target. Returns false if the client is closed or another call has already done so. */
  #failOver(channel: Channel): boolean {
    if (this.#channels.isClosed || this.#channels.current !== channel) return false;
    this.#targetIndex = (this.#targetIndex + 1) % this.#targets.length;
    this.#channels.replace(channel.svid);
    return true;
  }

  /**
   * Leaves a broker that responds but cannot serve. A single target may be a load balancer, so it is redialled too,
   * but only on STATE_UNAVAILABLE, which shows that the broker belongs to a cluster.
   */
  failOverIfNeeded(error: unknown, channel: Channel): void {
    if (!(error instanceof LastmileError) || !FAILOVER_REASONS.test(error.reason)) return;
    if (this.#targets.length === 1 && error.reason !== 'STATE_UNAVAILABLE') return;
    if (this.#now() - this.#lastFailoverAt >= MIN_FAILOVER_INTERVAL_MS && this.#failOver(channel))
      this.#lastFailoverAt = this.#now();
  }

  /**
   * gRPC reports UNAVAILABLE for a rejected certificate, an untrusted server and an unreachable one alike. A separate
   * TLS handshake, which concurrent calls share, distinguishes them.
   *
   * @throws LastmileError if the deadline passes or the signal aborts during that handshake
   */
  async diagnoseFailure(
    channel: Channel,
    context: CallContext,
    cause?: LastmileError,
  ): Promise<LastmileError> {
    if (performance.now() >= context.deadlineAt) return deadlineExceeded('no', cause);
    const { target } = channel;
    if (!this.#diagnoses.has(target))
      this.#diagnoses.set(
        target,
        this.#probe(channel).finally(() => this.#diagnoses.delete(target)),
      );
    // Other calls share the handshake, so this call's deadline ends only its own wait.
    const result = await withinDeadline(this.#diagnoses.get(target)!, context, 'no').catch(
      (error: unknown) => {
        if (!channel.isReady) this.#failOver(channel);
        throw error;
      },
    );
    // If the SVID was renewed after the channel was created, retry with the new one.
    const svid = await this.#source.refresh();
    if (this.#channels.isClosed) return clientClosed();
    if (svid.fingerprint !== channel.svid.fingerprint) {
      this.#channels.adopt(svid);
      return svidRenewedError(cause);
    }
    // A failed channel keeps dialling. A new one stays idle until the next call, and has no backoff.
    if (!channel.isReady) this.#failOver(channel);
    if (result.outcome !== 'accepted') return this.#probeError(result, channel);
    return new LastmileError('BROKER_UNREACHABLE', `the connection to ${target.text} broke`, {
      performed: 'no',
      cause,
    });
  }

  /** Makes an UNAUTHENTICATED error retryable if a different SVID is now available. */
  async retryIfRenewed(error: unknown, { channel }: Route): Promise<unknown> {
    if (!(error instanceof LastmileError)) return error;
    if (error.code !== 'UNAUTHENTICATED' || error.performed !== 'no' || this.#channels.isClosed) return error;
    const svid = await this.#source.refresh();
    if (svid.fingerprint === channel.svid.fingerprint) return this.#withReloadError(error);
    if (this.#channels.current === channel) this.#channels.replace(svid);
    return svidRenewedError(error);
  }

  async #probe({ target, svid }: Channel): Promise<Probe> {
    const result = await this.#shakeHands(target, svid);
    const isExplained = result.outcome !== 'refused' || result.alert !== undefined;
    // A gateway that exits mid-handshake looks like a silent rejection. Probe again: only a rejection repeats.
    const [fault] = findSvidFault(svid, this.#brokerId, Date.now()) ?? [];
    // The broker may accept self-signed certificates or other trust domains, so those faults prove nothing.
    const isSure = fault !== undefined && fault !== 'SVID_FOREIGN_TRUST_DOMAIN' && svid.isSelfSigned !== true;
    return isExplained || isSure ? result : this.#shakeHands(target, svid);
  }

  #shakeHands(target: Target, svid: Svid): Promise<Probe> {
    return probe(target, svid, this.#brokerId, PROBE_TIMEOUT_MS, this.#closed.signal);
  }

  #probeError(result: Probe, { target, svid }: Channel): LastmileError {
    if (result.outcome === 'accepted') {
      return new LastmileError('BROKER_UNREACHABLE', `the connection to ${target.text} broke`, {
        performed: 'no',
      });
    }
    return this.#withReloadError(probeToError(result, target.text, svid, this.#brokerId));
  }

  /** If the replacement SVID is unusable, adds the reason to an authentication error. */
  #withReloadError(error: LastmileError): LastmileError {
    const { refusal } = this.#source;
    if (refusal === undefined || error.code !== 'UNAUTHENTICATED' || error instanceof Retryable) return error;
    const { reason, code, performed, metadata, message } = error;
    const text = `${message}; the SVID now in ${this.#source.place} cannot be used: ${refusal.message}`;
    return new LastmileError(reason, text, { code, performed, metadata, cause: error });
  }
}

function noAnswer({ target }: Channel, limitMs: number): LastmileError {
  const text = `no broker answers at ${target.text} within ${limitMs} ms`;
  return new LastmileError('BROKER_UNREACHABLE', text, { performed: 'no' });
}

export function clientClosed(): LastmileError {
  return new LastmileError('CLIENT_CLOSED', 'the client was closed', { code: 'CANCELLED', performed: 'no' });
}

/** Returns a retryable error, because the request was not performed. */
function svidRenewedError(cause: unknown): LastmileError {
  const text = 'the X.509-SVID was renewed during the call';
  return new Retryable(new LastmileError('BROKER_UNREACHABLE', text, { performed: 'no', cause }));
}
