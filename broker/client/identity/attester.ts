/** Keeps one credential fresh: attests before the first call, renews in the background, and again when it is refused. */

import { type Connection, clientClosed, type Route, type Routes } from '../transport/connection.ts';
import { LastmileError, Retryable } from '../transport/errors.ts';
import type { IdentityOptions } from '../transport/identity-options.ts';
import type { Lane } from '../transport/lane.ts';
import { type Patience, within } from '../transport/retry.ts';
import { CLOCKS, type SvidClocks } from '../transport/svid.ts';
import { asErrorOfCall, attest, gather, type Shown } from './attest.ts';

/** Times are monotonic milliseconds. */
interface Held {
  readonly credential: string;
  readonly jwts: readonly Shown[];
  /** Has the certificate that the credential is bound to. Taken, so it stays open when a newer SVID retires it. */
  lane: Lane;
  renewAt: number;
  usableUntil: number;
  /** Gives `lane` back when the credential ends, also if nobody calls `close`. */
  readonly timer: NodeJS.Timeout;
}

/** For one attestation, evidence included. Calls share it, so it is not the deadline of any of them. */
const ATTEST_LIMIT_MS = 15_000;
/** How long a refusal is the answer to further calls before broker and issuer are asked again. */
const REFUSED_FOR_MS = 1000;
const OUTAGE_FOR_MS = 50;
const LONGEST_LIFETIME_MS = 86_400_000;
/** A new credential may cure these. A freeze is not among them: the caller is told of it. */
const STALE = /^CREDENTIAL_(MISSING|INVALID|EXPIRED|REVOKED|WRONG_HOLDER)$/;
/** A newer X.509-SVID may cure these. */
const OF_SVID = /^(SVID_|CREDENTIAL_FROZEN)/;

const haveOneCertificate = (a: Lane, b: Lane): boolean =>
  a === b || a.svid.chain[0]?.fingerprint256 === b.svid.chain[0]?.fingerprint256;

/**
 * Routes with a credential (RFC 9334: the Attester). Calls drive it, so an idle client attests nothing: the first call after
 * half of the lifetime starts a renewal and goes on with the credential it has. No call is ever sent without one.
 */
export class Attester implements Routes {
  readonly #connection: Connection;
  readonly #options: IdentityOptions;
  readonly #clocks: SvidClocks;
  #held: Held | undefined;
  #attesting: Promise<void> | undefined;
  /** The connection's lane when the last attestation began. */
  #triedWith: Lane | undefined;
  #failure: { readonly error: LastmileError; readonly lane: Lane; readonly until: number } | undefined;
  readonly #abandoned = new AbortController();
  /** Calls inside `take`. */
  #waiting = 0;
  #isClosed = false;

  constructor(connection: Connection, options: IdentityOptions, clocks: Partial<SvidClocks>) {
    this.#connection = connection;
    this.#options = options;
    this.#clocks = { ...CLOCKS, ...clocks };
  }

  get refusal(): LastmileError | undefined {
    return this.#failure?.error;
  }

  async take(patience: Patience): Promise<Route> {
    if (this.#isClosed) throw clientClosed();
    let lane: Lane | undefined;
    this.#waiting++;
    try {
      ({ lane } = await this.#connection.take(patience));
      const route = this.#route(lane) ?? (await this.#newRoute(lane, patience));
      route.lane.take();
      return route;
    } finally {
      lane?.release();
      this.#waiting--;
      if (this.#isClosed) this.close();
    }
  }

  isCurrent({ lane, credential }: Route): boolean {
    const newest = this.#isClosed ? undefined : this.#connection.newestLane();
    const route = newest && this.#route(newest);
    return route?.lane === lane && route.credential === credential;
  }

  async orRenewed(error: unknown, route: Route): Promise<unknown> {
    if (!(error instanceof LastmileError)) return error;
    if (STALE.test(error.reason)) {
      const held = this.#held;
      // Calls that were refused together must not each discard the credential that the first of them has got since.
      if (held !== undefined && held.credential === route.credential)
        held.usableUntil = Number.NEGATIVE_INFINITY;
      return new Retryable(error);
    }
    if (!OF_SVID.test(error.reason)) return error;
    const next = await this.#connection.orRenewed(error, route);
    if (next instanceof Retryable && this.#held?.lane === route.lane) this.#hold(undefined);
    return next;
  }

  /** Leaves the connection open. An attestation goes on only while a call waits for it. */
  close(): void {
    this.#isClosed = true;
    if (this.#waiting > 0) return;
    this.#abandoned.abort();
    this.#hold(undefined);
  }

  /** The route with the credential in hand, if that can be used. Starts a renewal that is due. */
  #route(newest: Lane): Route | undefined {
    const held = this.#held;
    const now = this.#clocks.now();
    if (held === undefined || now >= held.usableUntil) return undefined;
    if (haveOneCertificate(held.lane, newest)) {
      newest.take();
      held.lane.release();
      held.lane = newest;
    } else if (!held.lane.canServeBeside(newest.svid, this.#clocks.wall())) return undefined;
    if (now >= held.renewAt || (held.lane !== newest && this.#triedWith !== newest))
      void this.#attest(newest);
    return { lane: held.lane, credential: held.credential };
  }

  async #newRoute(lane: Lane, patience: Patience): Promise<Route> {
    if (this.#failure?.lane === lane && this.#clocks.now() < this.#failure.until) throw this.#failure.error;
    await within(this.#attest(lane), patience, 'no').catch(
      ({ reason, message, code, cause }: LastmileError) => {
        const before =
          this.#failure === undefined ? '' : `; the attempt before: ${this.#failure.error.message}`;
        throw new LastmileError(reason, `${message}, while fetching evidence and attesting${before}`, {
          code,
          performed: 'no',
          cause,
        });
      },
    );
    const route = this.#route(this.#connection.newestLane() ?? lane);
    if (route !== undefined) return route;
    if (this.#failure !== undefined) throw await this.orRenewed(this.#failure.error, this.#failure);
    const text = 'the new credential, or its certificate, ended before it could be used';
    throw new Retryable(
      new LastmileError('CREDENTIAL_EXPIRED', text, { code: 'UNAUTHENTICATED', performed: 'no' }),
    );
  }

  /** One at a time. Never rejects: the outcome is in `#held` or `#failure`. */
  #attest(newest: Lane): Promise<void> {
    this.#attesting ??= this.#exchange(newest).finally(() => {
      this.#attesting = undefined;
    });
    return this.#attesting;
  }

  async #exchange(newest: Lane): Promise<void> {
    const { signal } = this.#abandoned;
    const patience = { deadlineAt: performance.now() + ATTEST_LIMIT_MS, signal };
    const before = this.#held;
    const old = before?.lane ?? newest;
    let lane = newest;
    this.#triedWith = newest;
    for (const one of [newest, old]) one.take();
    try {
      let jwts = await gather(lane, this.#options, patience);
      // A JWT that was shown with the previous SVID's key is a replay with the new one: stay with that SVID while it lasts.
      const isRepeated = jwts.some(({ content }) => before?.jwts.some((jwt) => jwt.content.equals(content)));
      if (
        isRepeated &&
        !old.svid.privateKey.equals(newest.svid.privateKey) &&
        old.canServeBeside(newest.svid, this.#clocks.wall())
      ) {
        lane = old;
        jwts = await gather(lane, this.#options, patience);
      }
      for (const { content: _, ...shown } of jwts) this.#options.onEvidence?.(shown);
      const askedAt = this.#clocks.now();
      const { credential, expiresInMs } = await attest(lane, jwts, patience);
      if (signal.aborted) return;
      const lifetimeMs = Math.min(expiresInMs, LONGEST_LIFETIME_MS);
      const timer = setTimeout(() => this.#hold(undefined), lifetimeMs).unref();
      this.#hold({
        credential,
        jwts,
        lane,
        timer,
        renewAt: askedAt + lifetimeMs / 2,
        usableUntil: askedAt + 0.95 * lifetimeMs,
      });
      this.#failure = undefined;
    } catch (cause) {
      const error = asErrorOfCall(cause);
      const now = this.#clocks.now();
      this.#failure = {
        error,
        lane,
        until: now + (error instanceof Retryable ? OUTAGE_FOR_MS : REFUSED_FOR_MS),
      };
      // More often as the end comes nearer, and not with every call.
      if (before !== undefined)
        before.renewAt = now + Math.max(REFUSED_FOR_MS, (before.usableUntil - now) / 8);
    } finally {
      for (const one of [newest, old]) one.release();
    }
  }

  #hold(next: Held | undefined): void {
    next?.lane.take();
    this.#held?.lane.release();
    clearTimeout(this.#held?.timer);
    this.#held = next;
  }
}
