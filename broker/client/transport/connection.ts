/** The connection to a broker: follows the client's certificate, and finds out why it does not come up. */

import { LastmileError, Retryable } from './errors.ts';
import { explain, type Probe, parseTargets, probe, type Target } from './handshake.ts';
import { connected, Lane } from './lane.ts';
import { Lanes } from './lanes.ts';
import { uriNames } from './names.ts';
import { ownFault } from './own-svid.ts';
import { deadlineExceeded, type Patience } from './retry.ts';
import type { Svid, SvidClocks, SvidSource } from './svid.ts';

/** As whom a client calls now. */
export interface SvidState {
  /** Empty with a self-signed certificate: `identity()` asks the broker. */
  readonly spiffeId: string;
  /** When the SVID in use ends. */
  readonly notAfter: Date;
  /** Why there is no newer SVID or credential in use: it cannot be had, or the broker refuses it. The previous one serves on. */
  readonly refusal: LastmileError | undefined;
}

/** What one attempt goes with. The workload's key is `lane.svid.privateKey`. */
export interface Route {
  readonly lane: Lane;
  /** Bound to the lane's certificate. Absent: the X.509-SVID alone says who calls. */
  readonly credential?: string;
}

/** Where attempts get their routes: a Connection, or something above it that adds credentials. */
export interface Routes {
  /** Why the last attestation failed, if it did. */
  readonly refusal?: LastmileError | undefined;
  /** Its lane is connected, and the caller releases it. Whatever goes wrong here was not sent: `performed: no`. */
  take(patience: Patience): Promise<Route>;
  /** False once new calls go another way. */
  isCurrent(route: Route): boolean;
  /** What to throw for a request refused with `error`: an error that is retried, if another route may succeed. */
  orRenewed(error: unknown, route: Route): Promise<unknown>;
  close(): void;
}

const PROBE_TIMEOUT_MS = 2000;
/** Of several targets, one that says nothing for so long makes way for the next, which is given twice as long. */
const CONNECT_MS = 1000;
/** Brokers that all refuse alike are not gone through faster than this. */
const LEAVE_EVERY_MS = 1000;
/** What is wrong with one broker, and need not be with the next. */
const OF_ONE_BROKER = /^(STATE_UNAVAILABLE|AUDIT_UNAVAILABLE|TOKEN_UNREACHABLE|DEADLINE_EXCEEDED)$/;

/** Owns its certificate source. Nothing is dialled before the first `take`. */
export class Connection implements Routes {
  readonly #targets: readonly Target[];
  readonly #now: () => number;
  readonly #brokerId: string;
  readonly #source: SvidSource;
  readonly #lanes: Lanes;
  readonly #diagnoses = new Map<Target, Promise<Probe>>();
  /** Where new lanes lead, among the targets. */
  #at: number;
  #connectMs = CONNECT_MS;
  #leftAt = Number.NEGATIVE_INFINITY;

  constructor(
    options: { readonly target: string; readonly brokerId: string },
    source: SvidSource,
    svid: Svid,
    maxResponseBytes: number,
    seams: Partial<SvidClocks> & { readonly firstTarget?: number },
  ) {
    this.#targets = parseTargets(options.target);
    // Clients with the same list spread over it.
    this.#at = seams.firstTarget ?? Math.floor(Math.random() * this.#targets.length);
    this.#now = seams.now ?? (() => performance.now());
    this.#brokerId = options.brokerId;
    this.#source = source;
    this.#lanes = new Lanes(
      {
        make: (next) => new Lane(this.#targets[this.#at]!, options.brokerId, next, maxResponseBytes),
        diagnose: async (lane) => this.#explained(await this.#probe(lane, PROBE_TIMEOUT_MS), lane),
        now: this.#now,
        wall: seams.wall ?? (() => Date.now()),
      },
      svid,
    );
  }

  get svid(): SvidState {
    const { svid } = this.#lanes.current;
    return {
      spiffeId: uriNames(svid.chain[0]?.subjectAltName)?.[0] ?? '',
      notAfter: new Date(svid.notAfter),
      refusal: this.#source.refusal ?? this.#lanes.refusal,
    };
  }

  /** The source has withdrawn the bundle of the broker's trust domain. */
  get #isDistrusted(): boolean {
    return this.#source.refusal?.reason === 'BROKER_UNTRUSTED';
  }

  isCurrent({ lane }: Route): boolean {
    return this.newestLane() === lane;
  }

  /** The lane that new calls go over, connected or not; undefined where `take` would refuse. */
  newestLane(): Lane | undefined {
    const svid = this.#source.current();
    if (!(svid instanceof Promise)) this.#lanes.adopt(svid);
    else void svid.then((next) => this.#lanes.adopt(next));
    return this.#lanes.isClosed || this.#isDistrusted ? undefined : this.#lanes.current;
  }

  /** Calls in flight come to their end; new ones are refused. */
  close(): void {
    this.#lanes.close();
    this.#source.close();
  }

  async take(patience: Patience): Promise<Route> {
    const svid = this.#source.current();
    this.#lanes.adopt(svid instanceof Promise ? await svid : svid);
    // A connection is only made with what is in the files at that moment: a root that was removed is not trusted once more.
    if (!this.#lanes.isClosed && !this.#lanes.current.isReady)
      this.#lanes.adopt(await this.#source.refresh());
    if (this.#lanes.isClosed) throw clientClosed();
    if (this.#isDistrusted) throw this.#source.refusal;
    const lane = this.#lanes.current;
    lane.take();
    if (lane.isReady) return { lane };
    try {
      if (await this.#connected(lane, patience)) return { lane };
      throw await this.whyNotConnected(lane, patience);
    } catch (error) {
      lane.release();
      throw error;
    }
  }

  /** As `connected`, and with several targets without waiting long for one. */
  async #connected(lane: Lane, patience: Patience): Promise<boolean> {
    const limitMs = this.#connectMs;
    const deadlineAt = performance.now() + limitMs;
    if (this.#targets.length === 1 || deadlineAt >= patience.deadlineAt)
      return await connected(lane.client, patience);
    try {
      const isUp = await connected(lane.client, { ...patience, deadlineAt });
      if (isUp) this.#connectMs = CONNECT_MS;
      return isUp;
    } catch (cause) {
      if (!(cause instanceof LastmileError) || cause.reason !== 'DEADLINE_EXCEEDED') throw cause;
      if (this.#moveOn(lane)) this.#connectMs = Math.min(2 * limitMs, 4 * CONNECT_MS);
      const text = `no broker answers at ${lane.target.text} within ${limitMs} ms`;
      throw new LastmileError('BROKER_UNREACHABLE', text, { performed: 'no', cause });
    }
  }

  /** A fresh channel to the next target, unless another call has seen to that. Whether this one has. */
  #moveOn(lane: Lane): boolean {
    if (this.#lanes.isClosed || this.#lanes.current !== lane) return false;
    this.#at = (this.#at + 1) % this.#targets.length;
    this.#lanes.replace(lane.svid);
    return true;
  }

  /**
   * Leaves a broker that answers and cannot serve. A single target may be a balancer, which chooses anew for a new connection:
   * that is worth it where the broker has said that it is one of a cluster.
   */
  refused(error: unknown, lane: Lane): void {
    if (!(error instanceof LastmileError) || !OF_ONE_BROKER.test(error.reason)) return;
    if (this.#targets.length === 1 && error.reason !== 'STATE_UNAVAILABLE') return;
    if (this.#now() - this.#leftAt >= LEAVE_EVERY_MS && this.#moveOn(lane)) this.#leftAt = this.#now();
  }

  /**
   * gRPC says UNAVAILABLE for a refused certificate, a false broker and a broker that is away alike. One handshake of
   * our own tells them apart; calls that fail together share it.
   */
  async whyNotConnected(lane: Lane, patience: Patience, cause?: LastmileError): Promise<LastmileError> {
    const remainingMs = patience.deadlineAt - performance.now();
    if (remainingMs <= 0) return deadlineExceeded('no', cause);
    const { target } = lane;
    if (!this.#diagnoses.has(target))
      this.#diagnoses.set(
        target,
        this.#probe(lane, Math.min(PROBE_TIMEOUT_MS, remainingMs)).finally(() =>
          this.#diagnoses.delete(target),
        ),
      );
    const result = await this.#diagnoses.get(target)!;
    // The files may have been renewed since the lane was made: then the next attempt goes with the new SVID.
    const svid = await this.#source.refresh();
    if (this.#lanes.isClosed) return clientClosed();
    if (svid.fingerprint !== lane.svid.fingerprint) {
      this.#lanes.adopt(svid);
      return renewed(cause);
    }
    // A channel that failed goes on dialling for as long as it lives, whether anybody calls or not. A fresh one waits for the
    // next call, and does not sit out the old one's back-off then.
    if (!lane.isReady) this.#moveOn(lane);
    if (result.outcome !== 'accepted') return this.#explained(result, lane);
    return new LastmileError('BROKER_UNREACHABLE', `the connection to ${target.text} broke`, {
      performed: 'no',
      cause,
    });
  }

  /**
   * A request that the broker refused for the identity of its connection, an SVID that ended or was frozen meanwhile: if
   * another one is in the files, the next attempt goes with that. Otherwise `error` itself.
   */
  async orRenewed(error: unknown, { lane }: Route): Promise<unknown> {
    if (!(error instanceof LastmileError)) return error;
    if (error.code !== 'UNAUTHENTICATED' || error.performed !== 'no' || this.#lanes.isClosed) return error;
    const svid = await this.#source.refresh();
    if (svid.fingerprint === lane.svid.fingerprint) return this.#withRefusedFiles(error);
    if (this.#lanes.current === lane) this.#lanes.replace(svid);
    return renewed(error);
  }

  async #probe({ target, svid }: Lane, timeoutMs: number): Promise<Probe> {
    const shakeHands = (): Promise<Probe> => probe(target, svid, this.#brokerId, timeoutMs);
    const result = await shakeHands();
    const isExplained = result.outcome !== 'refused' || result.alert !== undefined;
    // A gateway that ends within a handshake hangs up as one does that refuses us without a word: that one does it again.
    const [fault] = ownFault(svid, this.#brokerId, Date.now()) ?? [];
    // Whether self-signed certificates and other trust domains are accepted is the broker's setting, which is not known here.
    const isSure = fault !== undefined && fault !== 'SVID_FOREIGN_TRUST_DOMAIN' && svid.isSelfSigned !== true;
    return isExplained || isSure ? result : shakeHands();
  }

  #explained(result: Probe, { target, svid }: Lane): LastmileError {
    if (result.outcome === 'accepted') {
      return new LastmileError('BROKER_UNREACHABLE', `the connection to ${target.text} broke`, {
        performed: 'no',
      });
    }
    return this.#withRefusedFiles(explain(result, target.text, svid, this.#brokerId));
  }

  /** An SVID that ends while its successor lies unusable on disk: both are said. */
  #withRefusedFiles(error: LastmileError): LastmileError {
    const { refusal } = this.#source;
    if (refusal === undefined || error.code !== 'UNAUTHENTICATED' || error instanceof Retryable) return error;
    const { reason, code, performed, metadata, message } = error;
    const text = `${message}; what is in ${this.#source.place} now cannot be used: ${refusal.message}`;
    return new LastmileError(reason, text, { code, performed, metadata, cause: error });
  }
}

export function clientClosed(): LastmileError {
  return new LastmileError('CLIENT_CLOSED', 'the client was closed', { code: 'CANCELLED', performed: 'no' });
}

/** Tried again, as nothing was done. */
function renewed(cause: unknown): LastmileError {
  const text = 'the X.509-SVID was renewed meanwhile';
  return new Retryable(new LastmileError('BROKER_UNREACHABLE', text, { performed: 'no', cause }));
}
