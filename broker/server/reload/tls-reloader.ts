/** Holds the listeners' certificates, keys and trust bundles, and reloads them when their sources change. */

import { hash, type X509Certificate } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import type { GatewayConfiguration, TlsMaterial } from '../../api/gateway/protocol.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { ConfiguredPath } from '../../common/config/paths.ts';
import type { FileContent } from '../../common/fs/file-content.ts';
import { WatchedFiles } from '../../common/fs/watched-files.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { authoritiesOf } from '../../identity/bundles/bundle-rollback.ts';
import { Fetcher } from '../../identity/bundles/fetcher/parent/fetcher.ts';
import type { JwtAuthority, SpiffeBundle } from '../../identity/bundles/spiffe-bundle.ts';
import type { RenewalMaterial } from '../../identity/x509/client-trust.ts';
import { validityStage } from '../../identity/x509/lifetime.ts';
import { chainFault, type ServerCertificate } from '../../identity/x509/server-certificate.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import { type RenewalAnchors, renewalAnchors } from '../../keyuse/renewal/renewal-ca.ts';
import type { LastmileConfig } from '../config/config.ts';
import { configuredUsers } from '../config/process-users.ts';
import type { PreparedReload } from '../config/reloadable.ts';
import { TrustBundleAuditor } from './bundle-auditor.ts';
import {
  type CertificateExpiry,
  certificateExpiry,
  ExpiryLogger,
  expiryAlarm,
  rootExpiries,
} from './expiry.ts';
import { holdReason } from './held-svid.ts';
import { sharedKeyAlarms } from './people-ca.ts';
import {
  type Hold,
  MAX_FILE_BYTES,
  NotTaken,
  type Outcome,
  type ReloadableFileSet,
} from './reloadable-file-set.ts';
import { formatValidityTime } from './replacement-certificate.ts';
import { holdsSvid, inheritHeldSvids, openTlsSources, type TlsSources } from './tls-sources.ts';
import {
  emptyBundleAlarm,
  failingSourceAlarm,
  rejectedFileAlarm,
  skippedAlarm,
  unverifiedChainAlarm,
} from './trust-alarms.ts';
import type { TrustContext, TrustSources } from './trust-sources.ts';

const MAX_RENEWING_CONNECTION_AGE_MS = 3_600_000;

export class TlsError extends Error {
  override readonly name = 'TlsError';
}

interface TlsReloaderOptions {
  readonly config: LastmileConfig;
  /** Reads only files, without contacting bundle endpoints or the Workload API. */
  readonly isOffline?: boolean;
  readonly log: Log;
  /** Returns milliseconds since the epoch. Uses the system clock, because TLS clients do too. */
  readonly now?: () => number;
}

export interface TlsChange {
  readonly isBundleNew: boolean;
}

interface TlsFile {
  readonly place: ConfiguredPath;
  /** The hex SHA-256 of the active content. */
  readonly inForce: string;
  /** The reason why the file on disk was rejected, or empty if it is active. */
  readonly refusal: string;
}

/** Called in the same event-loop turn as a change. The result settles when new connections use the new material. */
type TlsFollower = (change: TlsChange) => unknown;

/**
 * Each source reloads atomically; an invalid file is reported, and its previous version stays active. Sources
 * reload independently, so an invalid certificate cannot delay the removal of a root.
 */
export class TlsReloader {
  /** Fetches from bundle endpoints and issuers' JWKS URLs. */
  readonly fetcher: Fetcher;
  readonly record: TrustBundleAuditor;
  readonly #log: Log;
  readonly #now: () => number;
  readonly #context: TrustContext;
  /** `open` sets this field and the next. */
  #sources!: TlsSources;
  #watched!: WatchedFiles;
  #isOpen = false;
  /** The bundles as of the last notification to followers. */
  #active: ReturnType<TrustSources['current']> = [];
  #bundles: readonly SpiffeBundle[] = [];
  /** The prefix and digest of `people_ca` as of that notification, or empty. */
  #peopleLine = '';
  #renewalAnchors: RenewalAnchors = { keys: [], roots: [] };
  /** The renewal CA's anchors and workloads as of that notification. `bundleSha256` omits them, as they are no file. */
  #renewalState: unknown;
  #loggedProblems: readonly string[] = [];
  #loggedChainFault: string | undefined;
  #followed: Promise<unknown> = Promise.resolve();
  readonly #followers = new Set<TlsFollower>();
  readonly #counters = new Set<(authority: string) => number>();
  #countLockedOut: (authority: string) => number = () => 0;
  readonly #expiryLogger: ExpiryLogger;

  private constructor({ config, log, now = Date.now }: TlsReloaderOptions) {
    this.#log = log;
    this.#now = now;
    this.#expiryLogger = new ExpiryLogger(log);
    this.fetcher = new Fetcher(configuredUsers(config.isolation).fetcher, log);
    this.record = new TrustBundleAuditor(() => this.#sources.trust, log);
    this.#context = { fetch: this.fetcher.fetch, now, log, changed: () => this.#sourceChanged() };
  }

  #watcher(): WatchedFiles {
    return new WatchedFiles({
      paths: this.#all().flatMap(({ places }) => places.map(({ path }) => path)),
      maxBytes: MAX_FILE_BYTES,
      // Runs at every check, because a file rejected for its validity period or mode can become valid unchanged.
      looked: (contents) => {
        this.#offer(contents);
        this.#expiryLogger.tell(this.expiries(), this.#now());
      },
      onError: (message, error) => this.#log('warn', message, { error: String(error) }),
    });
  }

  /** A certificate outside its validity period is only a warning. @throws TlsError if a required source is unusable */
  static async open(options: TlsReloaderOptions): Promise<TlsReloader> {
    const opened = new TlsReloader(options);
    try {
      opened.#sources = await openTlsSources(options.config, opened.#context, options);
    } catch (error) {
      await opened.fetcher.close();
      throw error instanceof NotTaken ? new TlsError(error.message, { cause: error }) : error;
    }
    opened.#watched = opened.#watcher();
    opened.#isOpen = true;
    opened.#apply([]);
    opened.#expiryLogger.tell(opened.expiries(), opened.#now());
    return opened;
  }

  /** The bundle of the broker's own trust domain. */
  get bundle(): SpiffeBundle {
    return this.#bundles[0]!;
  }

  /** The bundles of all accepted trust domains. A change notifies followers with `isBundleNew`. */
  get bundles(): readonly SpiffeBundle[] {
    return this.#bundles;
  }

  /** The control listener accepts only the broker's own trust domain, where all operators, auditors and approvers are. */
  bundlesFor(role: GatewayConfiguration['role']): readonly SpiffeBundle[] {
    if (role === 'workload') return this.#bundles;
    const { people, renewal } = this.bundle;
    if (people === undefined && renewal === undefined) return [this.bundle];
    return [
      {
        ...this.bundle,
        people: people && { ...people, prefix: this.peoplePrefix },
        renewal: renewal && { keys: renewal.keys, roots: [], workloads: new Set() },
      },
    ];
  }

  /** Takes the renewal CA from the catalog, now and after each change. Call it before the gateways start. */
  followRenewalCa(catalog: Pick<KeyCatalog, 'versions' | 'follow' | 'logKey'>): void {
    if (catalog.logKey === RENEWAL_CA_KEY) return;
    const update = (key?: string): void => {
      if (key !== undefined && key !== RENEWAL_CA_KEY) return;
      if (catalog.versions(RENEWAL_CA_KEY).length + this.#renewalAnchors.keys.length === 0) return;
      this.#renewalAnchors = renewalAnchors(catalog);
      this.#apply([]);
    };
    catalog.follow(update);
    update();
  }

  #renewalMaterial(): RenewalMaterial | undefined {
    const { workloads, graceMs } = this.#sources.config.renewal;
    if (workloads.length === 0) return undefined;
    const maxConnectionAgeMs = Math.min(graceMs / 2, MAX_RENEWING_CONNECTION_AGE_MS);
    return { roots: this.#renewalAnchors.roots.map(String), workloads, maxConnectionAgeMs };
  }

  get peoplePrefix(): string | undefined {
    return this.#sources.config.peopleCa?.prefix;
  }

  /** Returns the keys that sign a trust domain's JWT-SVIDs, or none if the trust domain is not accepted. */
  jwtAuthorities(trustDomain: string): readonly JwtAuthority[] {
    return this.bundles.find((bundle) => bundle.trustDomain === trustDomain)?.jwtAuthorities ?? [];
  }

  /** The hex SHA-256 of one sorted `NAME DIGEST` line per bundle, or a single bundle's digest in `trustDomains`. */
  get bundleSha256(): string {
    const lines = this.#active.map(({ bundle, sha256 }) => `${bundle.trustDomain} ${sha256}\n`);
    if (this.#peopleLine !== '') lines.push(this.#peopleLine);
    return lines.length === 1 ? this.#active[0]!.sha256 : hash('sha256', lines.sort().join(''));
  }

  /** Returns `TrustDomainStatus` messages (admin.proto). */
  trustDomains() {
    return this.#active.map(({ bundle, source, sha256 }) => ({
      name: bundle.trustDomain,
      source: source.path,
      x509Authorities: bundle.roots.length,
      jwtAuthorities: bundle.jwtAuthorities.length,
      sequence: String(bundle.sequence ?? ''),
      sha256,
    }));
  }

  processes() {
    const all = { fetcher: this.fetcher.process, 'workload API client': this.#sources.trust.agent?.process };
    return Object.entries(all).flatMap(([name, child]) =>
      child && child.state !== 'stopped' ? [{ name, child }] : [],
    );
  }

  /** A private key goes only to the processes that present its certificate. */
  material(role: GatewayConfiguration['role'] | 'publication'): TlsMaterial {
    if (role === 'publication') {
      if (this.#sources.publication === undefined) throw new Error('lastmile.yaml has no listen.publication');
      const { certificate, key } = this.#sources.publication.value;
      return { certificate, key, trustBundle: [] };
    }
    const { certificate, key } = this.#own;
    const people = this.bundlesFor(role)[0]!.people;
    const renewal = role === 'workload' ? this.#renewalMaterial() : undefined;
    const pages = role === 'control' ? this.#sources.pages?.value : undefined;
    return {
      certificate,
      key,
      trustBundle: this.bundle.roots.map(String),
      federated: this.bundlesFor(role)
        .slice(1)
        .map(({ trustDomain, roots }) => ({ trustDomain, roots: roots.map(String) })),
      ...(people?.prefix && { people: { prefix: people.prefix, roots: people.roots.map(String) } }),
      ...(renewal && { renewal }),
      ...(pages === undefined ? {} : { pages: { certificate: pages.certificate, key: pages.key } }),
    };
  }

  /** The SPIFFE ID in the broker's own certificate; empty if it has none. */
  get brokerId(): string {
    return this.#own.uri ?? '';
  }

  get #own(): ServerCertificate {
    const own = this.#sources.broker ?? this.#sources.svid;
    if (own === undefined) throw new Error('the Workload API has not been asked');
    return own.value;
  }

  /** Why the broker does not present the X.509-SVID that its source now has, or empty if it does. */
  get svidRefusal(): string {
    return (this.#sources.broker ?? this.#sources.svid)?.refusal ?? '';
  }

  /** Reads the bundle from its source, so that a certificate and its root can arrive in the same check. */
  readonly #holdSvid: Hold<ServerCertificate> = (present, next) => {
    const { trust, config } = this.#sources;
    return holdReason(present, next, trust.bundleOf(config.trustDomain), this.#now());
  };

  /** The certificates that the broker presents, leaf first. */
  get chain(): readonly X509Certificate[] {
    return this.#own.chain;
  }

  follow(follower: TlsFollower): () => void {
    this.#followers.add(follower);
    return () => this.#followers.delete(follower);
  }

  /** Registers a function that counts the connections that depend on an authority, given the SHA-256 of its DER. */
  countConnectionsBy(counter: (authority: string) => number): void {
    this.#counters.add(counter);
  }

  /** Sets the function that counts the workloads that an authority's dates lock out. They have no connections. */
  countLockedOutBy(counter: (authority: string) => number): void {
    this.#countLockedOut = counter;
  }

  async startWatching(): Promise<void> {
    await this.#watched.start();
    await this.#sources.trust
      .prune()
      .catch((error) => this.#log('warn', 'old bundles cannot be removed', { error: String(error) }));
  }

  fetchBundles(): Promise<unknown> {
    return Promise.all(this.#sources.trust.domains.map(({ endpoint }) => endpoint?.refresh()));
  }

  /** Called when a JWT-SVID has an unknown signing key. Refreshes the bundle if it comes from an endpoint. */
  async missedJwtKey(trustDomain: string): Promise<void> {
    await this.#sources.trust.domains.find(({ config }) => config.name === trustDomain)?.endpoint?.missed();
  }

  /** Reads the files now. */
  poll(): Promise<void> {
    return this.#watched.poll();
  }

  /** Settles when new connections use the most recently applied material. */
  followed(): Promise<unknown> {
    return this.#followed;
  }

  /** Changed sources must pass the same checks as a replaced file. @throws NotTaken */
  async prepare(config: LastmileConfig): Promise<PreparedReload | undefined> {
    const before = this.#sources;
    const keysOf = ({ trustDomains, workloadApi, broker, listen, peopleCa, renewal }: LastmileConfig) => [
      renewal,
      peopleCa,
      trustDomains,
      workloadApi,
      broker,
      listen,
    ];
    if (isDeepStrictEqual(keysOf(config), keysOf(before.config))) return undefined;
    const next = await openTlsSources(config, this.#context, { before });
    return {
      undo: () => next.trust.close(before.trust),
      commit: () => {
        this.#sources = next;
        inheritHeldSvids(next, before, this.#holdSvid);
        const closed = before.trust.close(next.trust);
        this.#watched.close();
        this.#watched = this.#watcher();
        this.#apply([], true);
        return Promise.all([closed, this.#followed, this.startWatching()]);
      },
    };
  }

  /** Idempotent. Does not wait for the child processes to exit. */
  close(): void {
    this.#isOpen = false;
    this.#watched.close();
    this.#followers.clear();
    void this.#sources.trust.close();
    void this.fetcher.close();
  }

  files(): readonly TlsFile[] {
    return this.#all().flatMap(({ places, sha256, refusal }) =>
      places.map((place, i) => ({ place, inForce: sha256[i] ?? '', refusal })),
    );
  }

  rejectedFileAlarms(): readonly Alarm[] {
    return this.#all()
      .filter(({ refusal }) => refusal !== '')
      .map(({ places: [place], refusal }) => rejectedFileAlarm(place.key, refusal));
  }

  unusedBlockAlarms(): readonly Alarm[] {
    return this.#all().flatMap(({ alarms }) => alarms);
  }

  /** Lists the failures of bundle endpoints and the Workload API. Their last valid responses stay active. */
  problems(): readonly string[] {
    return this.#failingSources().map(({ problem }) => problem);
  }

  /** Returns the key of the endpoint or the Workload API that supplies a trust domain's bundle, while it fails. */
  failingSourceOf(trustDomain: string): string | undefined {
    const key = this.#active.find(({ bundle }) => bundle.trustDomain === trustDomain)?.source.key;
    return this.#sources.trust.problems().find((one) => one.key === key)?.key;
  }

  #failingSources(): ReturnType<TrustSources['problems']> {
    const { trust, svid } = this.#sources;
    return [...trust.problems(), ...(svid?.refusal ? [{ key: 'workload_api', problem: svid.refusal }] : [])];
  }

  alarms(): readonly Alarm[] {
    const now = this.#now();
    const empty = this.#active.filter(
      ({ bundle, isFile }) => (isFile || !this.#sources.isOffline) && authoritiesOf(bundle).length === 0,
    );
    return [
      ...this.rejectedFileAlarms(),
      ...this.unusedBlockAlarms(),
      ...(this.#sources.people ? sharedKeyAlarms(this.#sources.people.value, this.#bundles) : []),
      ...this.#failingSources().map(failingSourceAlarm),
      ...empty.map(({ bundle, source }) => emptyBundleAlarm(source.key, bundle.trustDomain)),
      ...this.#active.flatMap(({ bundle: { skippedKeys = [] }, source }) =>
        skippedKeys.map((line) => skippedAlarm(source.key, line)),
      ),
      ...this.expiries().flatMap((ending) => expiryAlarm(ending, now) ?? []),
    ];
  }

  /** Reports a presented chain that does not verify against the bundle. The broker stays ready, as clients may trust more. */
  chainAlarms(): readonly Alarm[] {
    const { broker, svid, isOffline } = this.#sources;
    const own = (broker ?? svid)?.value;
    if (own === undefined) return [];
    if (isOffline && this.#active[0]?.isFile !== true) return [];
    const now = this.#now();
    // `expiryAlarm` reports these.
    if (['not-yet', 'ended'].includes(validityStage(own, now))) return [];
    const fault = chainFault(own, this.bundle, now);
    const key = broker?.places[0].key ?? 'workload_api';
    return fault === undefined ? [] : [unverifiedChainAlarm(key, this.bundle.trustDomain, fault)];
  }

  /** Lists the certificates and roots whose expiry would affect clients. */
  expiries(): readonly CertificateExpiry[] {
    const { broker, svid, pages, publication, people, trust } = this.#sources;
    const shown = [
      [broker ?? svid, 'once it has expired, clients and operators cannot connect'],
      [pages, 'once it has expired, browsers reject the approval pages'],
      [publication, 'once it has expired, verifiers cannot fetch public keys'],
    ] as const;
    const count = (authority: string): number =>
      [...this.#counters].reduce((sum, counter) => sum + counter(authority), 0);
    return [
      ...shown.flatMap(([one, consequence]) =>
        one
          ? certificateExpiry('places' in one ? one.places[0] : trust.agentPlace, one.value, consequence)
          : [],
      ),
      ...this.#active.flatMap(({ source, bundle }) =>
        rootExpiries(source, bundle, count, this.#countLockedOut),
      ),
      ...(people ? rootExpiries(people.places[0], people.value, count) : []),
    ];
  }

  #all(): readonly Pick<ReloadableFileSet<unknown>, 'places' | 'sha256' | 'refusal' | 'alarms'>[] {
    const { broker, pages, publication, people, trust } = this.#sources;
    const ofDomains = trust.domains.flatMap(({ file, ca }) => [file, ca]);
    return [broker, pages, publication, people, ...ofDomains].filter((taken) => taken !== undefined);
  }

  #offer(contents: readonly FileContent[]): void {
    const { broker, pages, publication, people, trust } = this.#sources;
    const files = new Map(contents.map((content) => [content.path, content]));
    const lines: (() => void)[] = [];
    for (const domain of trust.domains) {
      const [file, ca] = [domain.file, domain.ca].map(
        (taken) =>
          taken && this.#reloadFileSet(taken, files, lines, ({ roots }) => ({ roots: roots.length })),
      );
      if (file === 'taken') domain.startOver();
      if (file === 'taken' || ca === 'taken') void domain.endpoint?.refresh();
    }
    if (people) this.#reloadFileSet(people, files, lines, ({ roots }) => ({ roots: roots.length }));
    for (const taken of [broker, pages, publication].filter((one) => one !== undefined)) {
      this.#reloadCertificate(taken, files, lines);
    }
    this.#apply(lines);
  }

  #reloadCertificate(
    taken: ReloadableFileSet<ServerCertificate>,
    files: ReadonlyMap<string, FileContent>,
    lines: (() => void)[],
  ): void {
    const hold = holdsSvid(taken, this.#sources) ? this.#holdSvid : undefined;
    this.#reloadFileSet(
      taken,
      files,
      lines,
      ({ notAfter }) => ({ ends: formatValidityTime(notAfter) }),
      hold,
    );
  }

  /** Called when an endpoint or the Workload API may have delivered an update. */
  #sourceChanged(): void {
    this.#apply([]);
    // The update may have the root that a held certificate file needs.
    if (this.#isOpen && this.#sources.broker?.refusal) void this.poll();
  }

  /** Notifies followers in the same event-loop turn, and logs `lines` once they have applied the change. */
  #apply(lines: (() => void)[], areSourcesNew = false): void {
    if (!this.#isOpen) return;
    this.record.write();
    const { trust, svid, people } = this.#sources;
    const [before, sha256Before] = [this.#active, this.bundleSha256];
    this.#active = trust.current();
    this.#peopleLine = people ? `${this.peoplePrefix} ${people.sha256[0]}\n` : '';
    const isRenewalNew = this.#noteRenewalState();
    const isBundleNew = this.bundleSha256 !== sha256Before || isRenewalNew;
    if (isBundleNew) this.#bundles = this.#withLimitedCas();
    for (const { bundle, source, sha256, isFile } of this.#active) {
      const { trustDomain } = bundle;
      if (isFile || before.some((old) => old.sha256 === sha256 && old.bundle.trustDomain === trustDomain))
        continue;
      const fields = { key: source.key, trustDomain, sha256, authorities: authoritiesOf(bundle).join(' ') };
      lines.push(() => this.#log('info', 'a trust bundle was applied', fields));
    }
    if (svid?.poll(this.#now(), this.#holdSvid) === true) {
      lines.push(() =>
        this.#log('info', 'an X.509-SVID was applied', { ends: formatValidityTime(svid.value.notAfter) }),
      );
    }
    this.#logNewProblems();
    if (lines.length === 0 && !areSourcesNew && !isRenewalNew) return;
    this.#followed = Promise.all([...this.#followers].map((follower) => follower({ isBundleNew })));
    // Log only after the followers finish, because a reader of the log may connect immediately.
    void this.#followed.then(() => {
      for (const line of lines) line();
    });
  }

  #logNewProblems(): void {
    const problems = this.problems();
    for (const why of problems)
      if (!this.#loggedProblems.includes(why))
        this.#log('warn', 'a source of bundles or of the X.509-SVID fails', { why });
    this.#loggedProblems = problems;
    // An operator whose client rejects the chain cannot run `status`.
    const why = this.chainAlarms()[0]?.summary;
    if (why !== undefined && why !== this.#loggedChainFault) {
      this.#log('error', "the broker's certificate does not verify against the trust bundle", { why });
    }
    this.#loggedChainFault = why;
  }

  /** Returns true if it has changed. */
  #noteRenewalState(): boolean {
    const { keys, roots } = this.#renewalAnchors;
    const before = this.#renewalState;
    this.#renewalState = [keys.length, roots.map(String), this.#sources.config.renewal.workloads];
    return !isDeepStrictEqual(before, this.#renewalState);
  }

  #withLimitedCas(): SpiffeBundle[] {
    const { people, config } = this.#sources;
    const renewal = { ...this.#renewalAnchors, workloads: new Set(config.renewal.workloads) };
    return this.#active.map(({ bundle }) => ({
      ...bundle,
      ...(people && { people: people.value }),
      ...(renewal.keys.length > 0 && { renewal }),
    }));
  }

  #reloadFileSet<T>(
    taken: ReloadableFileSet<T>,
    files: ReadonlyMap<string, FileContent>,
    lines: (() => void)[],
    facts: (value: T) => Record<string, string | number>,
    hold?: Hold<T>,
  ): Outcome {
    const outcome = taken.offer(files, hold);
    const [{ key, path }] = taken.places;
    const fields = { key, file: path };
    if (outcome === 'taken') {
      const all = { ...fields, ...facts(taken.value) };
      lines.push(() => this.#log('info', 'a file was reloaded', all));
    }
    if (outcome === 'put-back') this.#log('info', 'a file matches the active version again', fields);
    else if (outcome === 'refused')
      this.#log('error', 'a file was rejected: the previous version stays active', {
        ...fields,
        why: taken.refusal,
      });
    return outcome;
  }
}
