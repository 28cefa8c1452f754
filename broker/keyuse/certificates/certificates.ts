/** Records issued certificates and keeps the published CRLs and renewalInfo up to date. */

import type { CertificateProfile } from '../../../policy/decision.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { optionalCode } from '../../common/optional-code.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { SendCertificateUpdate } from '../../proto/certificate-update.ts';
import {
  CertificateRows,
  type CertificateStore,
  type IssuedCertificate,
} from '../../state/tables/certificate-rows.ts';
import { CrlRows } from '../../state/tables/crl-rows.ts';
import type { UnsentCertificateRows } from '../../state/tables/unsent-certificate-rows.ts';
import type { CertificateStatus } from './certificate-status.ts';
import { coalesced } from './coalesced.ts';
import type { Crl, CrlOptions, UnstoredRevocations } from './crl.ts';
import type { PublicationFeed } from './feed.ts';
import { IssuerKeys } from './issuer-keys.ts';

const TICK_MS = 2000;
/** How long a key's first certificates wait for its first CRL. */
const FIRST_CRL_MS = 2000;
/** Rows are kept for a day after their certificate expires. Each tick prunes at most `PRUNE_BATCH` of them. */
const RETENTION_MS = 86_400_000;
const PRUNE_BATCH = 2000;
/** Certificates per record in a cluster's journal. */
const REPLICATION_BATCH = 500;

export const loadCrlCode = optionalCode('CRLs', async () => {
  const [{ Crl }, { PublicationFeed }] = await Promise.all([import('./crl.ts'), import('./feed.ts')]);
  return { Crl, PublicationFeed };
});

interface CertificatesOptions extends CrlOptions {
  readonly catalog: KeyCatalog;
  readonly status?: CertificateStatus;
  /** Certificates pending replication. A broker that has left its cluster moves them into its own store. */
  readonly unsent?: UnsentCertificateRows;
  readonly profiles: () => readonly CertificateProfile[];
  /** Schedules `run` and returns a function that cancels it. */
  readonly after: (milliseconds: number, run: () => void) => () => void;
}

interface Gateway {
  /** For example `https://keys.example.org`. */
  readonly origin: string;
  /** Returns the channel to the current gateway process, if one is listening. Each process has its own. */
  readonly outlet: () => SendCertificateUpdate | undefined;
}

export class Certificates {
  readonly store: CertificateStore;
  readonly keys: IssuerKeys;
  readonly status: CertificateStatus | undefined;
  readonly unstored: UnstoredRevocations = new Set();
  readonly #options: CertificatesOptions;
  readonly #crls = new Map<string, Crl>();
  readonly #issued: IssuedCertificate[] = [];
  /** The `authorityKeyId` of each key whose certificates no longer wait for a first CRL. */
  readonly #pastFirstCrl = new Set<string>();
  /** The alarm for each background task whose last run failed. */
  readonly #problems = new Map<string, Alarm>();
  readonly #running = new Set<Promise<void>>();
  /** Undefined if publication is off, in which case no CRLs are signed. */
  #gateway: Gateway | undefined;
  #feed: PublicationFeed | undefined;
  #cancelTick: () => void;
  readonly #subscriptions = new DisposableStack();
  readonly #write = coalesced(async () => {
    const { cluster, unsent } = this.#options;
    const issued = this.#issued.splice(0);
    if (cluster === undefined || unsent === undefined) return void (await this.store.add(issued));
    unsent.keep(issued);
    void this.#send();
  });
  readonly #send = coalesced(() =>
    this.#runInBackground(
      'issued certificates could not be replicated to the other brokers',
      () => this.#replicatePending(),
      unreplicatedAlarm,
    ),
  );
  readonly #publish = coalesced(() =>
    this.#runInBackground('CRLs and renewalInfo cannot be published', () => this.#feedGateway()),
  );

  constructor(options: CertificatesOptions) {
    this.#options = options;
    this.store = options.store;
    this.status = options.status;
    this.keys = new IssuerKeys(options.catalog);
    options.catalog.follow(() => void this.refresh(false));
    this.#cancelTick = options.after(TICK_MS, () => this.#tick());
    const { cluster } = options;
    if (cluster === undefined) return;
    this.#subscriptions.use(cluster.follow(CertificateRows, () => void this.#publish()));
  }

  /** Starts signing CRLs and publishing to the gateway, without waiting for a token. @throws if the store fails */
  async publishTo(gateway: Gateway): Promise<void> {
    await loadCrlCode();
    const { cluster } = this.#options;
    this.#subscriptions.use(
      cluster?.follow(CrlRows, () => this.#loadCrls().then(() => void this.#publish())),
    );
    await this.#loadCrls();
    this.#gateway = gateway;
    void this.refresh(false);
  }

  async #loadCrls(): Promise<void> {
    const { Crl } = loadCrlCode.loaded();
    for (const row of await this.#options.crlStore.all()) {
      const known = this.#crls.get(row.path);
      if (known === undefined) this.#crls.set(row.path, new Crl(this.#options, this, row, row));
      else known.take(row);
    }
  }

  /** Resolves when `store` has all brokers' certificates so far, if the database is reachable. Never rejects. */
  async settled(): Promise<void> {
    const { cluster } = this.#options;
    if (cluster !== undefined) await Promise.allSettled([this.#send(), cluster.catchUp()]);
  }

  async #replicatePending(): Promise<void> {
    const { unsent } = this.#options;
    if (unsent === undefined || this.#subscriptions.disposed) return;
    // A certificate issued during this loop schedules another run.
    for (let isFull = true; isFull;) {
      const page = unsent.first(REPLICATION_BATCH);
      if (page.length === 0) return;
      await this.store.add(page.map(({ certificate }) => certificate));
      unsent.dropUpTo(page.at(-1)!.place);
      void this.#publish();
      isFull = page.length === REPLICATION_BATCH;
    }
  }

  /** Await this before returning a certificate, so that every issued one can be revoked. @throws if the store fails */
  async issued(certificate: Omit<IssuedCertificate, 'issuedAt'>): Promise<void> {
    const { clock, profiles } = this.#options;
    this.#issued.push({ ...certificate, issuedAt: Math.floor(clock.now()) });
    await this.#write();
    void this.#publish();
    if (this.#pastFirstCrl.has(certificate.authorityKeyId)) return;
    if (!profiles().some(({ id, crl }) => id === certificate.profile && crl !== undefined)) return;
    // A version signs no CRL until it is active, and a verifier that finds no CRL rejects the certificate.
    await this.refreshWithin(FIRST_CRL_MS);
    this.#pastFirstCrl.add(certificate.authorityKeyId);
  }

  /** Resolves once each due CRL is served or has failed. Never rejects. See `Crl.refresh` for `isUrgent`. */
  refresh(isUrgent: boolean): Promise<void> {
    return this.#runInBackground('the issuers that have CRLs cannot be read', async () => {
      if (this.#gateway === undefined) return;
      await this.#findSigners();
      // Run these independently, so that a hung token delays neither another issuer's CRL nor a withdrawal.
      await Promise.all([
        this.#publish(),
        ...[...this.#crls.values()].map((crl) => crl.refresh(isUrgent).then(this.#publish)),
      ]);
    });
  }

  /** Refreshes urgently. Resolves to false if that takes too long, while the refresh continues in the background. */
  refreshWithin(milliseconds: number): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    void this.refresh(true).then(() => resolve(true));
    return promise.finally(this.#options.after(milliseconds, () => resolve(false)));
  }

  /** Returns a PublishedCrl (admin.proto) for each CRL that is required, is still served, or has a problem. */
  crls() {
    const isFed = this.#feed?.outlet === this.#gateway?.outlet();
    return [...this.#crls.values()]
      .filter(({ served, signer, problem }) => served !== undefined || signer !== undefined || problem !== '')
      .map(({ owner: { path, ...owner }, served, problem }) => ({
        ...owner,
        url: `${this.#gateway?.origin}${path}`,
        number: served?.number ?? 0,
        revoked: served?.revoked ?? 0,
        nextUpdate: served === undefined ? '' : new Date(served.nextUpdate).toISOString(),
        isServed: isFed && served !== undefined && this.#feed?.numbers.has(path) === true,
        problem,
      }));
  }

  alarms(): readonly Alarm[] {
    const found = [...this.#problems.values(), ...[...this.#crls.values()].flatMap((crl) => crl.alarm ?? [])];
    const dropped = this.#feed?.dropped ?? 0;
    if (dropped === 0) return found;
    const summary = `the gateway had no capacity for the renewalInfo of ${dropped} certificates`;
    const note =
      'shorten `validity`, so that fewer than a million certificates are valid at once; the omitted ones must then expire';
    return [
      ...found,
      alarm('renewal-info-dropped', { summary, remedy: [{ setting: 'policy:certificateProfiles', note }] }),
    ];
  }

  /** Resolves when all background use of the store, the audit log and the tokens has ended. */
  async close(): Promise<void> {
    this.#gateway = undefined;
    this.#cancelTick();
    if (this.#options.cluster !== undefined) await this.#send();
    this.#subscriptions.dispose();
    await Promise.all(this.#running);
  }

  #tick(): void {
    const { after, clock, cluster } = this.#options;
    this.#cancelTick = after(TICK_MS, () => this.#tick());
    const expiredBefore = Math.max(0, clock.earliestNow() - RETENTION_MS);
    void this.#runInBackground('expired certificates cannot be pruned', async () => {
      if (cluster === undefined || (cluster.isLeader && (await this.store.hasExpired(expiredBefore))))
        await this.store.prune(expiredBefore, PRUNE_BATCH);
    });
    void this.#send();
    void this.refresh(false);
  }

  /** Profiles with the same issuer share a CRL, which gets their shortest validity. */
  async #findSigners(): Promise<void> {
    const { Crl } = loadCrlCode.loaded();
    const profiles = this.#options.profiles().filter(({ crl }) => crl !== undefined);
    const found = await this.keys.of(profiles.sort((a, b) => b.crl!.validity - a.crl!.validity));
    const signers = new Map(found.map((signer) => [signer.issuer.crlPath, signer]));
    for (const [path, { issuer, version }] of signers) {
      const authorityKeyId = Buffer.from(issuer.keyIdentifier).toString('hex');
      const owner = { path, key: version.name, version: version.version, authorityKeyId };
      if (!this.#crls.has(path)) this.#crls.set(path, new Crl(this.#options, this, owner));
    }
    for (const [path, crl] of this.#crls) crl.signer = signers.get(path);
  }

  async #feedGateway(): Promise<void> {
    const outlet = this.#gateway?.outlet();
    if (outlet === undefined) return;
    const { PublicationFeed } = loadCrlCode.loaded();
    if (this.#feed?.outlet !== outlet)
      this.#feed = new PublicationFeed(outlet, {
        ...this.#options,
        keys: this.keys,
        crls: () => [...this.#crls.values()],
      });
    await this.#feed.sync();
  }

  /** Runs a background task. A failure is reported as an alarm until a later tick succeeds. */
  async #runInBackground(
    what: string,
    work: () => Promise<void>,
    alarmOf: (summary: string) => Alarm = storeAlarm,
  ): Promise<void> {
    const done = work().then(
      () => void this.#problems.delete(what),
      (error: unknown) => {
        if (!this.#problems.has(what)) this.#options.log('error', what, { error: String(error) });
        this.#problems.set(what, alarmOf(`${what}: ${String(error)}`));
      },
    );
    this.#running.add(done);
    await done;
    this.#running.delete(done);
  }
}

function unreplicatedAlarm(summary: string): Alarm {
  return alarm('certificates-unreplicated', { summary, remedy: [{ page: 'docs/runbooks/partition.md' }] });
}

function storeAlarm(summary: string): Alarm {
  const page = 'docs/runbooks/alerts.md#published-keys-or-crls-are-stale';
  return alarm('certificate-store-failing', {
    summary,
    remedy: [{ page, note: 'repair the disk or the database' }],
  });
}
