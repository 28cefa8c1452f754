/** Finds the workloads that this broker recently served and now turns away at the handshake or the login. */

import { BoundedMap } from '../../../../policy/names/bounded-map.ts';
import { CHAIN_FAULTS, type RefusedClient } from '../../../api/gateway/protocol.ts';
import type { ConnectedPeer } from '../../../identity/caller.ts';
import type { LoginObserver } from '../../../identity/credential/exchange.ts';
import { clientCertificateOf } from '../../../identity/credential/holder.ts';
import { credentialKeyOf } from '../../../identity/credential-key.ts';
import type { WorkloadIdentity } from '../../../identity/identity.ts';
import type { IdentityFreezes } from '../../../identity/origin.ts';
import { type ProviderOutage, verifierOf } from '../../../identity/verifier/provider-failure.ts';
import type { Reason } from '../../../proto/reasons.ts';
import { type Fault, type RefusalSeries, type RefusedAttempt, ServedWorkload } from './served-workload.ts';

/** How long a workload or key counts as recently served. It covers a daily job. */
const RECENT_MS = 2 * 86_400_000;
const MAX_WORKLOADS = 10_000;
const MAX_KEYS = 20_000;

/** These faults are not the client's own, so one workload is enough for the alarm. */
const SHARED_FAULTS: ReadonlySet<Fault> = new Set([...CHAIN_FAULTS, 'keys-unavailable', 'verifier-down']);
/** This many workloads with faults of their own are an outage, however many others are served. */
const MANY_WORKLOADS = 10;
/** A workload that was served within this time shows that its issuer works. */
const WORKING_MS = 5 * 60_000;
/** The usual callers sent more than this share of the broker's last few served requests. */
const USUAL = { requests: 16, share: 3 / 4 } as const;

/** The outcomes of a request whose caller was not accepted. */
const UNIDENTIFIED = /^(SVID|CREDENTIAL|PROOF)_/;

export interface LockedOut {
  readonly workload: ServedWorkload;
  readonly series: RefusalSeries;
}

interface RefusedWorkloadsOptions {
  /** False if the workload is frozen or has no rule. */
  readonly hasAccess: (spiffeId: string) => boolean;
  readonly freezes: Pick<IdentityFreezes, 'isFrozen'>;
  /** Monotonic, because a wrong clock is one of the causes. */
  readonly now: () => number;
}

/**
 * Invariants:
 * - Only a served request of a workload with a rule adds a workload or a key. A refusal adds neither, so a stranger
 *   can use no memory and choose no name.
 * - A refused handshake counts only if the client proved a served key, or a chain that names a served workload.
 * - A refused login counts only if the broker itself could not check it.
 */
export class RefusedWorkloads implements LoginObserver {
  readonly #options: RefusedWorkloadsOptions;
  readonly #workloads = new BoundedMap<string, ServedWorkload>(MAX_WORKLOADS);
  readonly #keys = new BoundedMap<string, { workload: ServedWorkload; servedAt: number }>(MAX_KEYS);
  /** The senders of the last served requests, as a ring. */
  readonly #lastServed: ServedWorkload[] = [];
  #nextServed = 0;
  /** The last login of a workload through each issuer, and through each verifier. */
  readonly #logins = {
    'keys-unavailable': new Map<string, Login>(),
    'verifier-down': new Map<string, Login>(),
  };

  constructor(options: RefusedWorkloadsOptions) {
    this.#options = options;
  }

  /** Runs for every request, so it only updates a few records in place. A denial has got through too. */
  requestEnded({ spiffeId, credential }: WorkloadIdentity, reason: Reason | undefined): void {
    let workload = this.#workloads.get(spiffeId.id);
    if (workload === undefined) {
      if (reason !== undefined || !this.#options.hasAccess(spiffeId.id)) return;
      workload = new ServedWorkload(spiffeId);
      this.#workloads.set(spiffeId.id, workload);
    }
    if (reason === undefined || !UNIDENTIFIED.test(reason)) {
      this.#served(workload, credential);
      return;
    }
    const key = credential.keySha256;
    if (key === undefined) return;
    if (reason === 'CREDENTIAL_FROZEN') workload.retire(key);
    // The broker's clock can be ahead of the gateway's, which then admits what the broker refuses.
    if (reason === 'SVID_EXPIRED') this.#refused(workload, { fault: 'expired', key });
  }

  handshakeRefused({ reason, key, chain }: RefusedClient): void {
    const workload = chain === undefined ? this.#holderOf(key) : this.#workloads.get(chain.spiffeId);
    this.#refused(workload, { fault: chain?.fault ?? reason, key, root: chain?.root });
  }

  loggedIn({ spiffeId, credential }: WorkloadIdentity): void {
    if (credential.type !== 'issued' || !this.#options.hasAccess(spiffeId.id)) return;
    const login = { spiffeId: spiffeId.id, at: this.#options.now() };
    for (const evidence of credential.attested.evidence) {
      const verifier = verifierOf(evidence);
      if (verifier === undefined) continue;
      this.#logins['keys-unavailable'].set(evidence.issuer, login);
      this.#logins['verifier-down'].set(verifier, login);
    }
  }

  loginRefused(connected: ConnectedPeer, outage: ProviderOutage): void {
    const { fault } = outage;
    const key = credentialKeyOf(clientCertificateOf(connected).publicKey);
    const id = connected.identity?.spiffeId.id;
    const proven = id === undefined ? this.#holderOf(key) : this.#workloads.get(id);
    if (proven === undefined) this.#refused(this.#presumedSender(outage), { fault, key: undefined, outage });
    else this.#refused(proven, { fault, key, outage });
  }

  /** Returns the workloads that need a person, which a few retired clients do not. */
  lockedOut(): LockedOut[] {
    const all = this.#allLockedOut();
    // After a planned change of the root, one client that was left behind is a retired one.
    const removed = all.filter(({ series }) => series.latest.fault === 'root-removed');
    const straggler = countClients(removed) === 1 ? removed[0] : undefined;
    const shared = all.filter((one) => isShared(one) && one !== straggler);
    const own = all.filter((one) => !isShared(one) || one === straggler);
    if (own.length === 0) return shared;
    if (this.#areMany(own) || this.#areUsualCallers(own)) return [...shared, ...own];
    return [...shared, ...this.#ofFailedIssuers(own)];
  }

  /** Counts the workloads that are refused because of a root's dates, given the hex SHA-256 of its DER. */
  countLockedOutBy(root: string): number {
    return this.#allLockedOut().filter(
      ({ series: { latest } }) =>
        latest.root === root && (latest.fault === 'root-expired' || latest.fault === 'not-yet-valid'),
    ).length;
  }

  #served(workload: ServedWorkload, credential: WorkloadIdentity['credential']): void {
    const servedAt = this.#options.now();
    workload.served(credential, servedAt);
    this.#lastServed[this.#nextServed] = workload;
    this.#nextServed = (this.#nextServed + 1) % USUAL.requests;
    if (credential.keySha256 === undefined) return;
    const known = this.#keys.get(credential.keySha256);
    if (known?.workload === workload) known.servedAt = servedAt;
    else this.#keys.set(credential.keySha256, { workload, servedAt });
  }

  #holderOf(key: string): ServedWorkload | undefined {
    const known = this.#keys.get(key);
    if (known === undefined) return undefined;
    const now = this.#options.now();
    if (now - known.servedAt < RECENT_MS) return known.workload;
    return [...(known.workload.series?.values() ?? [])].some(({ keys }) => keys.has(key))
      ? known.workload
      : undefined;
  }

  /** A job has a new key for each login, and nothing that the broker can verify while its provider is away. */
  #presumedSender(outage: ProviderOutage): ServedWorkload | undefined {
    if (outage.fault === 'collateral-unusable') return undefined;
    if (outage.fault === 'verifier-down') {
      // Only the verifier may read evidence, so the last workload that it served stands for all.
      return this.#workloads.get(this.#logins[outage.fault].get(outage.provider)?.spiffeId ?? '');
    }
    const claimed = this.#workloads.get(outage.claimedId ?? '');
    return claimed?.evidence.some(({ issuer }) => issuer === outage.provider) ? claimed : undefined;
  }

  #refused(workload: ServedWorkload | undefined, attempt: RefusedAttempt): void {
    if (workload === undefined || this.#isFrozen(attempt)) return;
    const now = this.#options.now();
    // An outage that has begun stays known for as long as its refusals go on.
    const isRefusedAlready = [...(workload.series?.values() ?? [])].some((series) => !series.isOver(now));
    if (!isRefusedAlready && now - workload.servedAt >= RECENT_MS) return;
    workload.refused(attempt, now, (series) => this.#isVoid(series));
  }

  #isFrozen({ key, outage }: RefusedAttempt): boolean {
    const { freezes } = this.#options;
    if (key !== undefined && freezes.isFrozen('credential', key)) return true;
    return outage !== undefined && freezes.isFrozen('issuer', outage.provider);
  }

  #isVoid({ latest, since }: RefusalSeries): boolean {
    const { key, outage } = latest;
    if (this.#isFrozen(latest)) return true;
    if (outage?.fault === 'keys-unavailable' && !outage.isOngoing()) return true;
    if (key !== undefined || outage === undefined || outage.fault === 'collateral-unusable') return false;
    // While other logins succeed there, unproven attempts may all be a stranger's.
    return (this.#logins[outage.fault].get(outage.provider)?.at ?? Number.NEGATIVE_INFINITY) > since;
  }

  #allLockedOut(): LockedOut[] {
    const { hasAccess, freezes } = this.#options;
    const now = this.#options.now();
    const found: LockedOut[] = [];
    for (const workload of this.#workloads.values()) {
      if (workload.series === undefined) continue;
      const lasting = [...workload.series.values()]
        .filter((series) => series.isLasting(now) && !this.#isVoid(series))
        .map((series) => ({ workload, series }));
      const worst = lasting.find(isShared) ?? lasting[0];
      const { id, trustDomain } = workload.spiffeId;
      if (worst && hasAccess(id) && !freezes.isFrozen('trust-domain', trustDomain)) found.push(worst);
    }
    return found;
  }

  /** Clients that were retired one by one over months do not add up. */
  #areMany(own: readonly LockedOut[]): boolean {
    const latest = Math.max(...own.map(({ series }) => series.since));
    return own.filter(({ series }) => latest - series.since < RECENT_MS).length >= MANY_WORKLOADS;
  }

  #areUsualCallers(own: readonly LockedOut[]): boolean {
    const refused = new Set(own.map(({ workload }) => workload));
    const theirs = this.#lastServed.filter((workload) => refused.has(workload));
    return theirs.length > this.#lastServed.length * USUAL.share;
  }

  /** An issuer has failed if several of its workloads are refused, and more than are served. */
  #ofFailedIssuers(own: readonly LockedOut[]): LockedOut[] {
    const now = this.#options.now();
    const refused = new Set(own.map(({ workload }) => workload));
    const working = Map.groupBy(
      [...this.#workloads.values()].filter((one) => !refused.has(one) && now - one.servedAt < WORKING_MS),
      ({ issuer }) => issuer,
    );
    return [...Map.groupBy(own, ({ workload }) => workload.issuer)].flatMap(([issuer, group]) =>
      group.length > Math.max(1, working.get(issuer)?.length ?? 0) ? group : [],
    );
  }
}

interface Login {
  readonly spiffeId: string;
  readonly at: number;
}

function countClients(lockedOut: readonly LockedOut[]): number {
  return lockedOut.reduce((sum, { series }) => sum + series.keys.size, 0);
}

function isShared({ series }: LockedOut): boolean {
  return SHARED_FAULTS.has(series.latest.fault);
}
