/** The certificates, keys and trust bundles that the listeners go by, followed as their sources change. */

import { hash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { GatewayConfiguration, TlsMaterial } from '../../api/gateway/protocol.ts';
import type { Place } from '../../common/config/paths.ts';
import type { FileContent } from '../../common/fs/file-content.ts';
import { WatchedFiles } from '../../common/fs/watched-files.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { Fetcher } from '../../identity/bundles/fetcher/parent/fetcher.ts';
import type { JwtAuthority, SpiffeBundle } from '../../identity/bundles/spiffe-bundle.ts';
import { authoritiesOf } from '../../identity/bundles/succession.ts';
import { lifeStage } from '../../identity/x509/lifetime.ts';
import type { ServerCertificate } from '../../identity/x509/server-certificate.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { Prepared } from '../config/config-part.ts';
import { configuredUsers } from '../config/process-users.ts';
import { BundleRecord } from './bundle-record.ts';
import { type Ending, EndingsTold, endingCertificate, endingRoots, endingWarning } from './endings.ts';
import { moment } from './successors.ts';
import { MAX_FILE_BYTES, NotTaken, type Outcome, type TakenFiles } from './taken-files.ts';
import { openTlsSources, type TlsSources } from './tls-sources.ts';
import type { TrustContext, TrustSources } from './trust-sources.ts';

/** The broker cannot start with these files. */
export class TlsError extends Error {
  override readonly name = 'TlsError';
}

interface TlsInForceOptions {
  readonly config: LastmileConfig;
  /** Files alone are read: no endpoint and no agent is asked. */
  readonly isOffline?: boolean;
  readonly log: Log;
  /** Milliseconds since the epoch. The machine's own clock: it is what clients go by. */
  readonly now?: () => number;
}

/** What is in force now is another one than at the last call. */
export interface TlsChange {
  readonly isBundleNew: boolean;
}

/** A file and what is in force of it. */
interface TlsFile {
  readonly place: Place;
  /** SHA-256, hex. */
  readonly inForce: string;
  /** Why the file is not in force; empty when it is. */
  readonly refusal: string;
}

/** Called in the turn in which something new came into force. What it returns settles when new connections get it. */
type TlsFollower = (change: TlsChange) => unknown;

/**
 * What the listeners show and whom they believe: certificate and key of the broker, those of the pages and of what is
 * published, and the trust bundles. Watched, and taken up whole or not at all: a file that cannot be used is refused and
 * told of, and what was in force stays. A bad certificate keeps no root in force that was taken away: each stands for itself.
 */
export class TlsInForce {
  /** For bundle endpoints, and for the JWKS of issuers. */
  readonly fetcher: Fetcher;
  readonly record: BundleRecord;
  readonly #log: Log;
  readonly #now: () => number;
  readonly #context: TrustContext;
  /** Both are set by `open`. */
  #sources!: TlsSources;
  #watched!: WatchedFiles;
  #isOpen = false;
  /** What followers were told of last. */
  #inForce: ReturnType<TrustSources['current']> = [];
  #bundles: readonly SpiffeBundle[] = [];
  #problemsTold: readonly string[] = [];
  #followed: Promise<unknown> = Promise.resolve();
  readonly #followers = new Set<TlsFollower>();
  readonly #counters = new Set<(authority: string) => number>();
  readonly #told: EndingsTold;

  private constructor({ config, log, now = Date.now }: TlsInForceOptions) {
    this.#log = log;
    this.#now = now;
    this.#told = new EndingsTold(log);
    this.fetcher = new Fetcher(configuredUsers(config.isolation).fetcher, log);
    this.record = new BundleRecord(() => this.#sources.trust, log);
    this.#context = { fetch: this.fetcher.fetch, now, log, changed: () => this.#settle([]) };
  }

  #watcher(): WatchedFiles {
    return new WatchedFiles({
      paths: this.#all().flatMap(({ places }) => places.map(({ path }) => path)),
      maxBytes: MAX_FILE_BYTES,
      // Every time: what was refused for the time, or for a file's mode, becomes good without a change of content.
      looked: (contents) => {
        this.#offer(contents);
        this.#told.tell(this.endings(), this.#now());
      },
      onTrouble: (message, error) => this.#log('warn', message, { error: String(error) }),
    });
  }

  /** @throws TlsError when there is nothing to start with. What has ended or is not valid yet is taken, and told of. */
  static async open(options: TlsInForceOptions): Promise<TlsInForce> {
    const opened = new TlsInForce(options);
    try {
      opened.#sources = await openTlsSources(options.config, opened.#context, options);
    } catch (error) {
      await opened.fetcher.close();
      throw error instanceof NotTaken ? new TlsError(error.message, { cause: error }) : error;
    }
    opened.#watched = opened.#watcher();
    opened.#isOpen = true;
    opened.#settle([]);
    opened.#told.tell(opened.endings(), opened.#now());
    return opened;
  }

  /** Of the broker's own trust domain. */
  get bundle(): SpiffeBundle {
    return this.#bundles[0]!;
  }

  /** Of every trust domain that is served. When one changes, followers are told `isBundleNew`. */
  get bundles(): readonly SpiffeBundle[] {
    return this.#bundles;
  }

  /** Operators, auditors and approvers are of the broker's own trust domain: no other reaches their listener. */
  bundlesFor(role: GatewayConfiguration['role']): readonly SpiffeBundle[] {
    return role === 'workload' ? this.#bundles : [this.bundle];
  }

  /** The keys that sign the JWT-SVIDs of a trust domain; none when it is not served. */
  jwtAuthorities(trustDomain: string): readonly JwtAuthority[] {
    return this.bundles.find((bundle) => bundle.trustDomain === trustDomain)?.jwtAuthorities ?? [];
  }

  /** SHA-256, hex: of the only bundle, as `trustDomains` has it, or else of one line `NAME DIGEST` for each. */
  get bundleSha256(): string {
    const lines = this.#inForce.map(({ bundle, sha256 }) => `${bundle.trustDomain} ${sha256}\n`);
    return lines.length === 1 ? this.#inForce[0]!.sha256 : hash('sha256', lines.sort().join(''));
  }

  /** TrustDomainStatus of admin.proto. */
  trustDomains(): readonly object[] {
    return this.#inForce.map(({ bundle, source, sha256 }) => ({
      name: bundle.trustDomain,
      source: source.path,
      x509Authorities: bundle.roots.length,
      jwtAuthorities: bundle.jwtAuthorities.length,
      sequence: String(bundle.sequence ?? ''),
      sha256,
    }));
  }

  /** The child processes that have been started, by name. */
  processes() {
    const all = { fetcher: this.fetcher.process, 'workload API client': this.#sources.trust.agent?.process };
    return Object.entries(all).flatMap(([name, child]) =>
      child && child.state !== 'stopped' ? [{ name, child }] : [],
    );
  }

  /** For gateways of this role. A key goes to the process that shows its certificate, and to no other. */
  material(role: GatewayConfiguration['role'] | 'publication'): TlsMaterial {
    if (role === 'publication') {
      if (this.#sources.publication === undefined) throw new Error('lastmile.yaml has no listen.publication');
      const { certificate, key } = this.#sources.publication.value;
      return { certificate, key, trustBundle: [] };
    }
    const { certificate, key } = this.#own;
    const pages = role === 'control' ? this.#sources.pages?.value : undefined;
    return {
      certificate,
      key,
      trustBundle: this.bundle.roots.map(String),
      federated: this.bundlesFor(role)
        .slice(1)
        .map(({ trustDomain, roots }) => ({ trustDomain, roots: roots.map(String) })),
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

  /** The broker's own certificate has ended: nobody who checks it connects any more. */
  get hasEnded(): boolean {
    return lifeStage(this.#own, this.#now()) === 'ended';
  }

  /** @returns what ends it */
  follow(follower: TlsFollower): () => void {
    this.#followers.add(follower);
    return () => this.#followers.delete(follower);
  }

  /** Asked how many connections rest on an authority, by the SHA-256 of its DER. */
  countConnectionsBy(counter: (authority: string) => number): void {
    this.#counters.add(counter);
  }

  async startWatching(): Promise<void> {
    await this.#watched.start();
    await this.#sources.trust
      .prune()
      .catch((error) => this.#log('warn', 'old bundles cannot be removed', { error: String(error) }));
  }

  /** Asks every bundle endpoint now. */
  fetchBundles(): Promise<unknown> {
    return Promise.all(this.#sources.trust.domains.map(({ endpoint }) => endpoint?.refresh()));
  }

  /** No known key of this trust domain has signed a JWT-SVID: refreshes its bundle if that comes from an endpoint. */
  async missedJwtKey(trustDomain: string): Promise<void> {
    await this.#sources.trust.domains.find(({ config }) => config.name === trustDomain)?.endpoint?.missed();
  }

  /** Reads the files now. */
  look(): Promise<void> {
    return this.#watched.look();
  }

  /** Settles when new connections get what came into force last. */
  followed(): Promise<unknown> {
    return this.#followed;
  }

  /** Other sources have to pass the same checks as a replaced file. @throws NotTaken */
  async prepare(config: LastmileConfig): Promise<Prepared | undefined> {
    const before = this.#sources;
    const keysOf = ({ trustDomains, workloadApi, broker, listen }: LastmileConfig) => [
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
        const closed = before.trust.close(next.trust);
        this.#watched.close();
        this.#watched = this.#watcher();
        this.#settle([], true);
        return Promise.all([closed, this.#followed, this.startWatching()]);
      },
    };
  }

  /** Child processes end soon after. Safe to call again. */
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

  refusals(): readonly string[] {
    return this.#all().flatMap(({ places: [place], refusal }) =>
      refusal === '' ? [] : [`${place.key}: the file is not in force, the one before it is: ${refusal}`],
    );
  }

  /** Warnings about the PEM blocks in the active files that are not used. */
  unusedBlocks(): readonly string[] {
    return this.#all().flatMap(({ warnings }) => warnings);
  }

  /** What endpoints and the Workload API fail to deliver. What they gave before stays in force. */
  problems(): readonly string[] {
    const { trust, svid } = this.#sources;
    return [...trust.problems(), ...(svid?.refusal ? [svid.refusal] : [])];
  }

  warnings(): readonly string[] {
    const now = this.#now();
    const empty = this.#inForce.filter(
      ({ bundle, isFile }) => (isFile || !this.#sources.isOffline) && authoritiesOf(bundle).length === 0,
    );
    return [
      ...this.refusals(),
      ...this.unusedBlocks(),
      ...this.problems().map((problem) => `${problem} (what it gave before stays in force)`),
      ...empty.map(
        ({ bundle, source }) =>
          `${source.key}: no authority of ${bundle.trustDomain} is known: all its SVIDs are refused`,
      ),
      ...this.#inForce.flatMap(({ bundle: { skippedKeys = [] }, source }) =>
        skippedKeys.map((line) => `${source.key}: ${line}`),
      ),
      ...this.endings().flatMap((ending) => endingWarning(ending, now) ?? []),
    ];
  }

  /** Everything whose end somebody would notice. */
  endings(): readonly Ending[] {
    const { broker, svid, pages, publication, trust } = this.#sources;
    const shown = [
      [broker ?? svid, 'clients refuse the broker then, operators too'],
      [pages, 'browsers refuse the pages then'],
      [publication, 'verifiers get no public keys then'],
    ] as const;
    const count = (authority: string): number =>
      [...this.#counters].reduce((sum, counter) => sum + counter(authority), 0);
    return [
      ...shown.flatMap(([one, consequence]) =>
        one
          ? endingCertificate('places' in one ? one.places[0] : trust.agentPlace, one.value, consequence)
          : [],
      ),
      ...this.#inForce.flatMap(({ source, bundle }) => endingRoots(source, bundle, count)),
    ];
  }

  #all(): readonly Pick<TakenFiles<unknown>, 'places' | 'sha256' | 'refusal' | 'warnings'>[] {
    const { broker, pages, publication, trust } = this.#sources;
    const ofDomains = trust.domains.flatMap(({ file, ca }) => [file, ca]);
    return [broker, pages, publication, ...ofDomains].filter((taken) => taken !== undefined);
  }

  #offer(contents: readonly FileContent[]): void {
    const { broker, pages, publication, trust } = this.#sources;
    const files = new Map(contents.map((content) => [content.path, content]));
    const lines: (() => void)[] = [];
    for (const domain of trust.domains) {
      const [file, ca] = [domain.file, domain.ca].map(
        (taken) => taken && this.#take(taken, files, lines, ({ roots }) => ({ roots: roots.length })),
      );
      if (file === 'taken') domain.startOver();
      if (file === 'taken' || ca === 'taken') void domain.endpoint?.refresh();
    }
    for (const taken of [broker, pages, publication])
      if (taken !== undefined)
        this.#take(taken, files, lines, ({ notAfter }) => ({ ends: moment(notAfter) }));
    this.#settle(lines);
  }

  /** Puts what the sources say now into force, and tells followers in the same turn. `lines` are logged when they have followed. */
  #settle(lines: (() => void)[], areSourcesNew = false): void {
    if (!this.#isOpen) return;
    this.record.write();
    const { trust, svid } = this.#sources;
    const [before, sha256Before] = [this.#inForce, this.bundleSha256];
    this.#inForce = trust.current();
    const isBundleNew = this.bundleSha256 !== sha256Before;
    if (isBundleNew) this.#bundles = this.#inForce.map(({ bundle }) => bundle);
    for (const { bundle, source, sha256, isFile } of this.#inForce) {
      const { trustDomain } = bundle;
      if (isFile || before.some((old) => old.sha256 === sha256 && old.bundle.trustDomain === trustDomain))
        continue;
      const fields = { key: source.key, trustDomain, sha256, authorities: authoritiesOf(bundle).join(' ') };
      lines.push(() => this.#log('info', 'a bundle came into force', fields));
    }
    if (svid?.look(this.#now()) === true)
      lines.push(() =>
        this.#log('info', 'an X.509-SVID came into force', { ends: moment(svid.value.notAfter) }),
      );
    const problems = this.problems();
    for (const why of problems)
      if (!this.#problemsTold.includes(why))
        this.#log('warn', 'a source of bundles or of the X.509-SVID fails', { why });
    this.#problemsTold = problems;
    if (lines.length === 0 && !areSourcesNew) return;
    this.#followed = Promise.all([...this.#followers].map((follower) => follower({ isBundleNew })));
    // Whoever reads such a line may connect by what is new at once.
    void this.#followed.then(() => {
      for (const line of lines) line();
    });
  }

  #take<T>(
    taken: TakenFiles<T>,
    files: ReadonlyMap<string, FileContent>,
    lines: (() => void)[],
    facts: (value: T) => Record<string, string | number>,
  ): Outcome {
    const outcome = taken.offer(files);
    const [{ key, path }] = taken.places;
    const fields = { key, file: path };
    if (outcome === 'taken') {
      const all = { ...fields, ...facts(taken.value) };
      lines.push(() => this.#log('info', 'a file came into force', all));
    }
    if (outcome === 'put-back') this.#log('info', 'a file is what is in force again', fields);
    else if (outcome === 'refused')
      this.#log('error', 'a file was refused: the one before it stays in force', {
        ...fields,
        why: taken.refusal,
      });
    return outcome;
  }
}
