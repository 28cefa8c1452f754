/** Records when one workload was last served, and how it has been refused since. */

import { BoundedMap } from '../../../../policy/names/bounded-map.ts';
import type { SpiffeId } from '../../../../policy/names/spiffe-id.ts';
import type { ChainFault, Refusal } from '../../../api/gateway/protocol.ts';
import type { WorkloadIdentity } from '../../../identity/identity.ts';
import type { ProviderOutage } from '../../../identity/verifier/provider-failure.ts';

/** A series of refusals counts once it has this many, over at least this time. */
const MIN_REFUSALS = 3;
const MIN_DURATION_MS = 10_000;
/** A series ends after a pause of this many times its longest one, because clients back off and jobs run rarely. */
const PAUSE_FACTOR = 2.5;
const MIN_PAUSE_MS = 45_000;
export const MAX_PAUSE_MS = 3_600_000;
const MAX_KEYS = 16;

/** Returns how long a trouble outlasts its last sign, given the longest pause between its signs. */
export function lingerMs(longestPauseMs: number): number {
  return Math.min(MAX_PAUSE_MS, Math.max(MIN_PAUSE_MS, longestPauseMs * PAUSE_FACTOR));
}

export type Fault = Refusal | ChainFault | ProviderOutage['fault'];

export interface RefusedAttempt {
  readonly fault: Fault;
  /** The digest of the client's key. Undefined for a login that proved nothing about its sender. */
  readonly key: string | undefined;
  /** The digest of the root that its chain leads to. */
  readonly root?: string | undefined;
  readonly outage?: ProviderOutage | undefined;
}

/** The refusals for one fault since the workload was last served. Times are monotonic. */
export class RefusalSeries {
  readonly since: number;
  readonly keys = new Set<string>();
  latest: RefusedAttempt;
  latestAt: number;
  #count = 0;
  #longestPauseMs = 0;

  constructor(first: RefusedAttempt, now: number) {
    this.since = now;
    this.latest = first;
    this.latestAt = now;
  }

  add(attempt: RefusedAttempt, now: number): void {
    this.#longestPauseMs = Math.max(this.#longestPauseMs, now - this.latestAt);
    this.latestAt = now;
    this.#count += 1;
    this.latest = attempt;
    if (attempt.key !== undefined && this.keys.size < MAX_KEYS) this.keys.add(attempt.key);
  }

  isLasting(now: number): boolean {
    if (this.#count < MIN_REFUSALS || this.latestAt - this.since < MIN_DURATION_MS) return false;
    return now - this.latestAt < lingerMs(this.#longestPauseMs);
  }

  /** True if another refusal would begin a new series. */
  isOver(now: number): boolean {
    return now - this.latestAt >= MAX_PAUSE_MS;
  }
}

export class ServedWorkload {
  readonly spiffeId: SpiffeId;
  servedAt = 0;
  /** The CA key, or else the provider, that vouched for its last served request. */
  issuer: string | undefined;
  /** The attestation behind its last served request that had a credential. */
  evidence: readonly { readonly issuer: string }[] = [];
  /** By fault. Unproven attempts have their own series, so that a stranger cannot extend or end a proven one. */
  series: Map<string, RefusalSeries> | undefined;
  /** The keys of clients that are frozen, or that the workload was served without. */
  #retiredKeys: BoundedMap<string, true> | undefined;

  constructor(spiffeId: SpiffeId) {
    this.spiffeId = spiffeId;
  }

  served(credential: WorkloadIdentity['credential'], now: number): void {
    this.servedAt = now;
    if (credential.type === 'issued') this.evidence = credential.attested.evidence;
    this.issuer = credential.authorityKeys?.[0] ?? this.evidence[0]?.issuer;
    if (this.series !== undefined) {
      // A replica that was left behind must not make the workload look locked out between two of its requests.
      for (const { keys } of this.series.values()) for (const key of keys) this.retire(key);
      this.series = undefined;
    }
    if (credential.keySha256 !== undefined) this.#retiredKeys?.delete(credential.keySha256);
  }

  /** Refusals of this key do not count until it is served. */
  retire(key: string): void {
    this.#retiredKeys ??= new BoundedMap(MAX_KEYS);
    this.#retiredKeys.set(key, true);
  }

  /** @param isVoid true for a series that must not be continued */
  refused(attempt: RefusedAttempt, now: number, isVoid: (series: RefusalSeries) => boolean): void {
    if (attempt.key !== undefined && this.#retiredKeys?.has(attempt.key)) return;
    const name = attempt.key === undefined ? `unproven ${attempt.fault}` : attempt.fault;
    this.series ??= new Map();
    let series = this.series.get(name);
    if (series === undefined || series.isOver(now) || isVoid(series)) {
      series = new RefusalSeries(attempt, now);
      this.series.set(name, series);
    }
    series.add(attempt, now);
  }
}
