/** Maintains one credential: attests before the first call, renews in the background, and reattests on rejection. */

import { UNIT_MS } from '../../base/duration-units.ts';
import type { Channel } from '../transport/channel.ts';
import { type Connection, clientClosed, type Route, type Routes } from '../transport/connection.ts';
import { LastmileError, Retryable } from '../transport/errors.ts';
import type { IdentityOptions } from '../transport/identity-options.ts';
import { type CallContext, hasTimeLeft, withinDeadline } from '../transport/retry.ts';
import { CLOCKS, type SvidClocks } from '../transport/svid.ts';
import { attest, gatherEvidence, type PresentedJwt, prepareAttest, toCallError } from './attest.ts';
import { hardwareSources } from './hardware.ts';
import type { StatementGroup } from './statements.ts';

/** The current credential. Times are monotonic milliseconds. */
interface HeldCredential {
  readonly credential: string;
  readonly jwts: readonly PresentedJwt[];
  /** Why some of the client's statements are not in the credential. */
  readonly ignoredStatements: ReadonlySet<string>;
  /** The credential is bound to this channel's certificate, so the channel stays open after an SVID renewal. */
  channel: Channel;
  readonly receivedAt: number;
  renewAt: number;
  /** From then on, calls wait for a renewal, because a rule's `max_age` or `statements` would deny them. */
  staleAt: number;
  usableUntil: number;
  /** Releases the channel when the credential expires, even if `close` is never called. */
  readonly timer: NodeJS.Timeout;
}

/** Includes fetching evidence. Calls share an attestation, so their deadlines do not apply. */
const ATTEST_TIMEOUT_MS = 15_000;
/** A TPM or a cloud's CLI can take many seconds. The broker's challenge lasts this long. */
const SLOW_TIMEOUT_MS = 60_000;
/** A shorter `max_age` counts as this long, so that it causes at most one attestation a second. */
const SHORTEST_MAX_AGE_MS = 2000;
/** How long a rejection is cached before the client contacts the issuer and the broker again. */
const REJECTION_CACHE_MS = 1000;
const OUTAGE_CACHE_MS = 50;
const LONGEST_LIFETIME_MS = 86_400_000;
/** Errors that a new credential may fix. CREDENTIAL_FROZEN is excluded, so that the caller sees it. */
const STALE_CREDENTIAL_REASONS = /^CREDENTIAL_(MISSING|INVALID|EXPIRED|REVOKED|WRONG_HOLDER)$/;
/** Errors that a newer X.509-SVID may fix. */
const SVID_REASONS = /^(SVID_|CREDENTIAL_FROZEN)/;

const haveSameCertificate = (a: Channel, b: Channel): boolean =>
  a === b || a.svid.chain[0]?.fingerprint256 === b.svid.chain[0]?.fingerprint256;

/**
 * The Attester of RFC 9334. No call is sent without a credential, and an idle client does nothing. The first call
 * after half of the credential's lifetime starts a renewal, and proceeds with the current one. Once a rule has
 * denied hardware evidence as too old, its `max_age` sets the same schedule.
 */
export class Attester implements Routes {
  readonly #connection: Connection;
  readonly #options: IdentityOptions;
  readonly #clocks: SvidClocks;
  readonly #hasHardware: boolean;
  readonly #isSlow: boolean;
  readonly #statements: StatementGroup | undefined;
  #maxAgeMs = Number.POSITIVE_INFINITY;
  #held: HeldCredential | undefined;
  #attesting: Promise<void> | undefined;
  /** The connection's current channel when the last attestation began. */
  #triedWith: Channel | undefined;
  #failure: { readonly error: LastmileError; readonly channel: Channel; readonly until: number } | undefined;
  readonly #abandoned = new AbortController();
  #waiting = 0;
  #isClosed = false;

  constructor(
    connection: Connection,
    options: IdentityOptions,
    clocks: Partial<SvidClocks>,
    statements?: StatementGroup,
  ) {
    this.#statements = statements;
    this.#connection = connection;
    this.#options = options;
    this.#hasHardware = hardwareSources(options).length > 0;
    const sources = [options.evidence, options.onBehalfOf].flat();
    this.#isSlow = this.#hasHardware || sources.some((source) => source?.from === 'command');
    this.#clocks = { ...CLOCKS, ...clocks };
  }

  get refusal(): LastmileError | undefined {
    return this.#failure?.error;
  }

  async acquire(context: CallContext, beforeAttesting?: () => void): Promise<Route> {
    if (this.#isClosed) throw clientClosed();
    let channel: Channel | undefined;
    this.#waiting++;
    try {
      ({ channel } = await this.#connection.acquire(context));
      const held = this.#route(channel);
      if (held === undefined) beforeAttesting?.();
      const route = held ?? (await this.#newRoute(channel, context));
      route.channel.retain();
      return route;
    } finally {
      channel?.release();
      this.#waiting--;
      if (this.#isClosed) this.close();
    }
  }

  isCurrent({ channel, credential }: Route): boolean {
    const newest = this.#isClosed ? undefined : this.#connection.newestChannel();
    const route = newest && this.#route(newest);
    return route?.channel === channel && route.credential === credential;
  }

  async retryIfRenewed(error: unknown, route: Route): Promise<unknown> {
    if (!(error instanceof LastmileError)) return error;
    if (STALE_CREDENTIAL_REASONS.test(error.reason)) {
      const held = this.#held;
      // When several calls are rejected together, later ones must not discard the credential that the first obtained.
      if (held !== undefined && held.credential === route.credential)
        held.usableUntil = Number.NEGATIVE_INFINITY;
      return new Retryable(error);
    }
    const [, amount, unit] = /^(\d+)(ms|[smhd])$/.exec(error.metadata['max_age'] ?? '') ?? [];
    if (unit !== undefined) return this.#retryIfTooOld(error, route, Number(amount) * UNIT_MS[unit]!);
    if (error.reason === 'POLICY_DENIED') return this.#explainIgnoredStatements(error);
    if (!SVID_REASONS.test(error.reason)) return error;
    const next = await this.#connection.retryIfRenewed(error, route);
    if (next instanceof Retryable && this.#held?.channel === route.channel) this.#hold(undefined);
    return next;
  }

  /** Leaves the connection open. A running attestation continues only while a call is waiting for it. */
  close(): void {
    this.#isClosed = true;
    if (this.#waiting > 0) return;
    this.#abandoned.abort();
    this.#hold(undefined);
  }

  /** Adds the reasons to a denial. Later calls attest again, because the file or the broker's sources may be corrected. */
  #explainIgnoredStatements(denial: LastmileError): LastmileError {
    const held = this.#held;
    if (held === undefined || held.ignoredStatements.size === 0) return denial;
    // After a failed renewal, its own schedule applies.
    if (this.#failure === undefined)
      held.staleAt = Math.min(held.staleAt, held.receivedAt + REJECTION_CACHE_MS);
    const { reason, message, code, performed, metadata, cause } = denial;
    const text = [message, ...held.ignoredStatements].join('; a statement was ignored: ');
    return new LastmileError(reason, text, { code, performed, metadata, cause });
  }

  /** Handles a denial of hardware evidence that is older than `maxAgeMs`. Retries only if a renewal can help. */
  #retryIfTooOld(error: LastmileError, route: Route, maxAgeMs: number): LastmileError {
    this.#maxAgeMs = Math.max(SHORTEST_MAX_AGE_MS, Math.min(this.#maxAgeMs, maxAgeMs));
    const held = this.#held;
    if (held === undefined || held.credential !== route.credential) return new Retryable(error);
    const now = this.#clocks.now();
    if (this.#attesting === undefined) {
      if (this.#failure !== undefined && now < this.#failure.until) {
        const { reason, message, code, performed, metadata } = error;
        const cause = this.#failure.error;
        const text = `${message}; renewing the evidence failed: ${cause.message}`;
        const denial = new LastmileError(reason, text, { code, performed, metadata, cause });
        return cause instanceof Retryable ? new Retryable(denial) : denial;
      }
      if (now - held.receivedAt < this.#maxAgeMs / 2) return error;
    }
    held.staleAt = Number.NEGATIVE_INFINITY;
    return new Retryable(error);
  }

  /** Returns a route with the current credential, or undefined if it is unusable. Starts a renewal if one is due. */
  #route(newest: Channel): Route | undefined {
    const held = this.#held;
    const now = this.#clocks.now();
    if (held === undefined || now >= held.usableUntil || now >= held.staleAt) return undefined;
    if (haveSameCertificate(held.channel, newest)) {
      newest.retain();
      held.channel.release();
      held.channel = newest;
    } else if (!held.channel.canServeAlongside(newest.svid, this.#clocks.wall())) return undefined;
    if (now >= held.renewAt || (held.channel !== newest && this.#triedWith !== newest))
      void this.#attest(newest);
    return { channel: held.channel, credential: held.credential };
  }

  async #newRoute(channel: Channel, context: CallContext): Promise<Route> {
    if (this.#failure?.channel === channel && this.#clocks.now() < this.#failure.until)
      throw this.#failure.error;
    await withinDeadline(this.#attest(channel), context, 'no').catch(
      ({ reason, message, code, cause }: LastmileError) => {
        const before =
          this.#failure === undefined ? '' : `; the previous attempt failed: ${this.#failure.error.message}`;
        const slow =
          this.#isSlow && reason === 'DEADLINE_EXCEEDED' && !hasTimeLeft(context)
            ? `; ${this.#hasHardware ? 'hardware evidence' : 'a command'} can take many seconds, so raise \`deadlineMs\` or --timeout`
            : '';
        throw new LastmileError(reason, `${message}, while fetching evidence and attesting${slow}${before}`, {
          code,
          performed: 'no',
          cause,
        });
      },
    );
    const route = this.#route(this.#connection.newestChannel() ?? channel);
    if (route !== undefined) return route;
    if (this.#failure !== undefined) throw await this.retryIfRenewed(this.#failure.error, this.#failure);
    const text = 'the new credential or its certificate expired before it could be used';
    throw new Retryable(
      new LastmileError('CREDENTIAL_EXPIRED', text, { code: 'UNAUTHENTICATED', performed: 'no' }),
    );
  }

  /** Starts an attestation or joins the running one. Never rejects; the result is stored in `#held` or `#failure`. */
  #attest(newest: Channel): Promise<void> {
    if (this.#attesting !== undefined) return this.#attesting;
    const exchange = (): Promise<void> => this.#exchange(newest);
    newest.retain();
    this.#attesting = (this.#statements?.inTurn(exchange) ?? exchange()).finally(() => {
      newest.release();
      this.#attesting = undefined;
    });
    return this.#attesting;
  }

  async #exchange(newest: Channel): Promise<void> {
    const { signal } = this.#abandoned;
    const timeoutMs = this.#isSlow ? SLOW_TIMEOUT_MS : ATTEST_TIMEOUT_MS;
    const context = { deadlineAt: performance.now() + timeoutMs, signal, mayAbandon: true };
    const before = this.#held;
    const old = before?.channel ?? newest;
    let channel = newest;
    this.#triedWith = newest;
    old.retain();
    try {
      let jwts = await gatherEvidence(channel, this.#options, context);
      // The broker treats a JWT already presented with the old key as a replay, so keep the old SVID while it is valid.
      const isRepeated = jwts.some(({ content }) => before?.jwts.some((jwt) => jwt.content.equals(content)));
      if (
        isRepeated &&
        !old.svid.privateKey.equals(newest.svid.privateKey) &&
        old.canServeAlongside(newest.svid, this.#clocks.wall())
      ) {
        channel = old;
        jwts = await gatherEvidence(channel, this.#options, context);
      }
      for (const { content: _, ...shown } of jwts) this.#options.onEvidence?.(shown);
      const prepared = await prepareAttest(
        channel,
        jwts,
        this.#options,
        context,
        await this.#statements?.read(),
      );
      const askedAt = this.#clocks.now();
      const { credential, expiresInMs, ignoredStatements } = await attest(channel, prepared.request, context);
      if (signal.aborted) return;
      const lifetimeMs = Math.min(expiresInMs, LONGEST_LIFETIME_MS);
      const timer = setTimeout(() => this.#hold(undefined), lifetimeMs).unref();
      const receivedAt = this.#clocks.now();
      this.#hold({
        credential,
        jwts,
        channel,
        timer,
        ignoredStatements: new Set([...ignoredStatements, ...prepared.ignoredStatements]),
        receivedAt,
        renewAt: Math.min(askedAt + lifetimeMs / 2, receivedAt + this.#maxAgeMs / 2),
        staleAt: receivedAt + 0.95 * this.#maxAgeMs,
        usableUntil: askedAt + 0.95 * lifetimeMs,
      });
      this.#failure = undefined;
    } catch (cause) {
      const error = toCallError(cause);
      const now = this.#clocks.now();
      this.#failure = {
        error,
        channel,
        until: now + (error instanceof Retryable ? OUTAGE_CACHE_MS : REJECTION_CACHE_MS),
      };
      if (before === undefined) return;
      // Retry more often as expiry approaches, but not on every call.
      before.renewAt = now + Math.max(REJECTION_CACHE_MS, (before.usableUntil - now) / 8);
      // Rules without `max_age` still accept the old credential.
      before.staleAt = Number.POSITIVE_INFINITY;
    } finally {
      old.release();
    }
  }

  #hold(next: HeldCredential | undefined): void {
    next?.channel.retain();
    this.#held?.channel.release();
    clearTimeout(this.#held?.timer);
    this.#held = next;
  }
}
