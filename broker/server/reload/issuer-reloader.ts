/** Updates the verifiers when `attestation`, a file or JWK Set that it names, or a trust bundle's JWT keys change. */

import { hash } from 'node:crypto';
import { systemTimers, type Timers } from '../../../hsm-adapters/processes/child-process.ts';
import { treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { decodePem, decodeText } from '../../base/decode.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { configuredPathProblem } from '../../common/config/file-checks.ts';
import { readContent } from '../../common/fs/file-content.ts';
import { WatchedFiles } from '../../common/fs/watched-files.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { logAlarm } from '../../common/telemetry/log-alarm.ts';
import type { Fetch } from '../../identity/bundles/fetcher/protocol.ts';
import { UNTRUSTED_ROOT } from '../../identity/bundles/fetcher/protocol.ts';
import type { HardwareSource } from '../../identity/hardware/source.ts';
import { MAX_JWKS_BYTES } from '../../identity/jwt/jwks.ts';
import { readJwksUri } from '../../identity/oidc/discovery.ts';
import type { JwksSource } from '../../identity/oidc/issuer.ts';
import { type CachedJwks, JwksCache } from '../../identity/oidc/jwks-cache.ts';
import type { StatementSource } from '../../identity/statement/source.ts';
import { HardwareAppraiser } from '../../identity/verifier/parent/hardware-appraiser.ts';
import { JwtAppraiser } from '../../identity/verifier/parent/jwt-appraiser.ts';
import { StatementAppraiser } from '../../identity/verifier/parent/statement-appraiser.ts';
import { VerifierProcess } from '../../identity/verifier/parent/verifier-process.ts';
import type { LastmileConfig } from '../config/config.ts';
import { configuredUsers } from '../config/process-users.ts';
import type { PreparedReload, ReloadableComponent } from '../config/reloadable.ts';
import { itemKey } from '../config/security-settings.ts';
import { readHardwareSource } from './hardware-files.ts';
import { SourceReloader } from './source-reloader.ts';
import { readStatementSource } from './statement-files.ts';
import type { TlsReloader } from './tls-reloader.ts';
import { jwksAlarms, missingJwtKeysAlarm } from './trust-alarms.ts';

interface IssuersOptions {
  readonly config: LastmileConfig;
  readonly tls: Pick<TlsReloader, 'bundles' | 'follow' | 'missedJwtKey'> & {
    readonly failingSourceOf?: TlsReloader['failingSourceOf'];
    readonly fetcher: { readonly fetch: Fetch };
  };
  readonly log: Log;
  readonly timers?: Timers;
  readonly verifier?: IssuerReloader['verifier'];
}

const FETCH_LIMIT_MS = 5_000;

export class IssuerReloader implements ReloadableComponent {
  readonly appraiser: JwtAppraiser;
  readonly verifier: Pick<VerifierProcess, 'trust' | 'ask' | 'status'>;
  readonly hardware: HardwareAppraiser;
  readonly statements: StatementAppraiser;
  readonly #hardwareFiles: SourceReloader<'hardware', HardwareSource>;
  readonly #statementFiles: SourceReloader<'statements', StatementSource>;
  readonly #options: IssuersOptions;
  #attestation: LastmileConfig['attestation'];
  /** Keyed by the JSON of the JWKS source, so that an issuer keeps its cached keys when its other settings change. */
  #caches: ReadonlyMap<string, JwksCache> = new Map();
  #watched: WatchedFiles | undefined;
  #audit: Pick<AuditLog, 'append'> | undefined;
  /** The digest of each issuer's keys in its latest audit entry. */
  readonly #recorded = new Map<string, string>();
  #logged: readonly string[] = [];
  readonly #followers = new Set<() => void>();

  private constructor(options: IssuersOptions) {
    const { config, log, timers = systemTimers } = options;
    const user = configuredUsers(config.isolation).verifier;
    this.#options = options;
    this.#attestation = { ...config.attestation, jwtSvid: false, issuers: [] };
    const common = { user, root: treeRoot(), timers, log };
    this.verifier = options.verifier ?? new VerifierProcess(common);
    this.appraiser = new JwtAppraiser(this.verifier);
    this.hardware = new HardwareAppraiser({
      tpm: new VerifierProcess({ ...common, name: 'tpm-verifier' }),
      enclave: new VerifierProcess({ ...common, name: 'enclave-verifier' }),
    });
    this.#hardwareFiles = new SourceReloader('hardware', readHardwareSource, log, () => this.#changed());
    this.statements = new StatementAppraiser(new VerifierProcess({ ...common, name: 'statement-verifier' }));
    this.#statementFiles = new SourceReloader('statements', readStatementSource, log, () => this.#changed());
  }

  /** Tries each JWK Set once. A failure is only a warning, so that other workloads are still served. */
  static async open(options: IssuersOptions, held: IssuerReloader['held'] = {}): Promise<IssuerReloader> {
    const opened = new IssuerReloader(options);
    options.tls.follow(() => opened.#changed());
    const applyHardware = await opened.#hardwareFiles.prepare(options.config, false);
    const applyStatements = await opened.#statementFiles.prepare(options.config, false);
    const caches = await opened.#cachesFor(options.config, held);
    await Promise.all([
      applyHardware(),
      applyStatements(),
      opened.#apply(options.config.attestation, caches),
    ]);
    return opened;
  }

  /** Audits each issuer's keys now and on every change. Returns a function that stops it. */
  recordTo(audit: Pick<AuditLog, 'append'>): () => void {
    this.#audit = audit;
    this.#record();
    return () => {
      this.#audit = undefined;
    };
  }

  /** Calls `follower` whenever `trustFiles` may have changed. Returns a function that stops it. */
  follow(follower: () => void): () => void {
    this.#followers.add(follower);
    return () => this.#followers.delete(follower);
  }

  /** Returns the active keys, certificates or fingerprints of each loaded trust file, by configuration key. */
  trustFiles(): ReadonlyMap<string, readonly unknown[] | undefined> {
    const files = new Map<string, readonly unknown[] | undefined>();
    for (const { issuer, file, cache } of this.#issuers()) {
      if (file === undefined) continue;
      if (cache.keys.length === 0 && cache.problem !== '') continue;
      files.set(`${itemKey('attestation.issuers', issuer.name)}.jwks_file`, cache.keys);
    }
    for (const source of this.#hardwareFiles.sources) {
      const key = itemKey('attestation.hardware', source.name);
      files.set(`${key}.roots`, source.roots);
      if ('intermediates' in source) files.set(`${key}.intermediates`, source.intermediates);
      if (source.type === 'tpm') files.set(`${key}.ek_file`, source.eks);
    }
    for (const { name, publicKeys, trustedRoot } of this.#statementFiles.sources) {
      const source = itemKey('attestation.statements', name);
      files.set(`${source}.public_keys`, publicKeys);
      files.set(`${source}.sigstore.trusted_root`, [trustedRoot]);
    }
    return files;
  }

  /** An upgrade passes these to the new broker's `open`, in case a JWK Set is unreachable at that time. */
  get held(): Readonly<Record<string, CachedJwks>> {
    return Object.fromEntries([...this.#caches].map(([id, cache]) => [id, cache.held]));
  }

  /** Loads every JWK Set and every file of a source now. */
  async poll(): Promise<void> {
    await Promise.all([
      this.#hardwareFiles.poll(),
      this.#statementFiles.poll(),
      ...[...this.#caches.values()].map((cache) => cache.refresh()),
    ]);
  }

  alarms(): readonly Alarm[] {
    const found = this.#issuers().flatMap(({ issuer, cache }) =>
      jwksAlarms(`attestation.issuers[${issuer.name}]`, cache),
    );
    const hasJwtKeys = this.#options.tls.bundles.some(({ jwtAuthorities }) => jwtAuthorities.length > 0);
    if (this.#attestation.jwtSvid && !hasJwtKeys) found.push(missingJwtKeysAlarm());
    return [...found, ...this.#hardwareFiles.alarms(), ...this.#statementFiles.alarms()];
  }

  /** @throws Error if a JWK Set or a source that `next` adds cannot be loaded */
  async prepare(next: LastmileConfig): Promise<PreparedReload> {
    const applyHardware = await this.#hardwareFiles.prepare(next, true);
    const applyStatements = await this.#statementFiles.prepare(next, true);
    const caches = await this.#cachesFor(next);
    const undo = () => closeAllBut(caches, this.#caches);
    for (const { name, jwks } of next.attestation.issuers) {
      const { problem } = caches.get(JSON.stringify(jwks))!;
      if (problem === '' || this.#caches.has(JSON.stringify(jwks))) continue;
      undo();
      throw new Error(`attestation.issuers[${name}]: ${problem}`);
    }
    return {
      undo,
      commit: () => Promise.all([applyHardware(), applyStatements(), this.#apply(next.attestation, caches)]),
    };
  }

  close(): Promise<void> {
    this.#hardwareFiles.close();
    this.#statementFiles.close();
    return this.#apply({ ...this.#attestation, jwtSvid: false, issuers: [] }, new Map());
  }

  async #cachesFor(
    { attestation }: LastmileConfig,
    held: IssuerReloader['held'] = {},
  ): Promise<ReadonlyMap<string, JwksCache>> {
    const { timers = systemTimers } = this.#options;
    const open = async (source: JwksSource) => {
      const cache = new JwksCache(
        {
          source,
          timers,
          load: () => this.#load(source),
          changed: () => void this.#changed(),
        },
        held[JSON.stringify(source)],
      );
      await cache.refresh();
      return cache;
    };
    const sources = [...new Map(attestation.issuers.map(({ jwks }) => [JSON.stringify(jwks), jwks]))];
    return new Map(
      await Promise.all(
        sources.map(async ([id, source]) => [id, this.#caches.get(id) ?? (await open(source))] as const),
      ),
    );
  }

  async #load(source: JwksSource): Promise<Buffer> {
    const { file = '', url, caFile, tokenFile, discoveryOf, egress } = source;
    if (url === undefined) return await this.#read('jwks', file);
    const ca = caFile && decodePem(await this.#read('roots', caFile), caFile);
    const token = tokenFile && decodeText(await this.#read('password', tokenFile), tokenFile).trim();
    if (token !== undefined && !/^[!-~]+$/.test(token))
      throw new Error(`${tokenFile} must contain one bearer token and nothing else`);
    const get = (from: string, bearerToken: string | undefined) =>
      this.#options.tls.fetcher
        .fetch(from, { ca, bearerToken, egress, maxBytes: MAX_JWKS_BYTES, timeoutMs: FETCH_LIMIT_MS })
        .catch((cause: Error) => {
          if (![...UNTRUSTED_ROOT.values()].includes(cause.message)) throw cause;
          throw new Error(`${cause.message}; name its root in \`jwks_ca\``, { cause });
        });
    if (discoveryOf === undefined) return await get(url, token);
    const uri = await get(url, token)
      .then((document) => readJwksUri(document, discoveryOf))
      .catch((cause: Error) => {
        throw new Error(`OpenID discovery: ${cause.message}`, { cause });
      });
    // A Kubernetes API server advertises a different address for itself. Send the bearer token to another origin only
    // if `jwks_ca` authenticates it as the same party.
    return await get(uri.href, ca !== undefined || uri.origin === new URL(url).origin ? token : undefined);
  }

  async #read(kind: 'jwks' | 'roots' | 'password', path: string): Promise<Buffer> {
    const { bytes, problem } = await readContent(path, MAX_JWKS_BYTES);
    if (bytes === undefined) throw new Error(problem);
    const rejectionReason = configuredPathProblem({ kind, path, key: '', yaml: [] }, this.#options.config);
    if (rejectionReason !== undefined) throw new Error(rejectionReason);
    return bytes;
  }

  async #apply(
    attestation: LastmileConfig['attestation'],
    caches: ReadonlyMap<string, JwksCache>,
  ): Promise<void> {
    closeAllBut(this.#caches, caches);
    [this.#attestation, this.#caches] = [attestation, caches];
    const ofFiles = this.#issuers().filter(({ file }) => file !== undefined);
    this.#watched?.close();
    this.#watched = new WatchedFiles({
      paths: ofFiles.map(({ file }) => file!),
      maxBytes: MAX_JWKS_BYTES,
      changed: async () => void (await Promise.all(ofFiles.map(({ cache }) => cache.refresh()))),
      onError: (message, error) => this.#options.log('warn', message, { error: String(error) }),
    });
    await Promise.all([this.#changed(), ofFiles.length > 0 && this.#watched.start()]);
  }

  #issuers() {
    return this.#attestation.issuers.map(({ jwks, ...issuer }) => ({
      issuer,
      file: jwks.file,
      cache: this.#caches.get(JSON.stringify(jwks))!,
    }));
  }

  async #changed(): Promise<void> {
    const { tls, log } = this.#options;
    const { audience, jwtSvid } = this.#attestation;
    const alarms = this.alarms();
    for (const one of alarms) if (!this.#logged.includes(one.summary)) logAlarm(log, one);
    const notes = this.#issuers().flatMap(({ issuer, cache }) =>
      cache.skipped.flatMap(({ message, isExpected }) =>
        isExpected ? `attestation.issuers[${issuer.name}]: ${message}` : [],
      ),
    );
    for (const note of notes) if (!this.#logged.includes(note)) log('info', note);
    this.#logged = [...alarms.map(({ summary }) => summary), ...notes];
    this.#record();
    for (const follower of this.#followers) follower();
    const trusted = this.appraiser.trust({
      audience,
      bundles: jwtSvid ? tls.bundles : [],
      issuers: this.#issuers(),
      missedBundleKey: (trustDomain) => tls.missedJwtKey(trustDomain),
      failingSourceOf: (trustDomain) => tls.failingSourceOf?.(trustDomain),
    });
    await Promise.all([
      trusted,
      this.hardware.trust(this.#hardwareFiles.sources),
      this.statements.trust(this.#statementFiles.sources),
    ]);
  }

  /** Does not wait, so that a withdrawal takes effect at once. Entries that depend on a new key still follow this one. */
  #record(): void {
    const all = [
      ...this.#issuers().map(({ issuer, cache: { keys } }) => ({
        issuer,
        keys,
        kids: keys.map(({ kid = '' }) => kid.slice(0, 64).replace(/[^ -~]/g, '?')),
      })),
      ...this.#hardwareFiles.sources.map((source) => ({
        issuer: source,
        keys: source,
        kids: source.roots.slice(0, 32).map((root) => hash('sha256', Buffer.from(root, 'base64'))),
      })),
      ...this.#statementFiles.sources.map((source) => ({
        issuer: source,
        keys: source,
        kids: source.publicKeys.map((key) => hash('sha256', Buffer.from(key, 'base64'))),
      })),
    ];
    for (const { issuer, keys, kids } of all) {
      const sha256 = hash('sha256', JSON.stringify(keys));
      if (this.#audit === undefined || this.#recorded.get(issuer.name) === sha256) continue;
      this.#recorded.set(issuer.name, sha256);
      const detail = { issuer: issuer.name, kids, sha256 };
      this.#audit
        .append({
          kind: 'method',
          subject: 'lastmile',
          operation: 'renew-issuer-keys',
          decision: 'allow',
          performed: 'yes',
          detail,
        })
        .catch((error: unknown) => {
          this.#recorded.delete(issuer.name);
          this.#options.log('error', 'the keys of an issuer could not be written to the audit log', {
            issuer: issuer.name,
            error: String(error),
          });
        });
    }
  }
}

function closeAllBut(caches: ReadonlyMap<string, JwksCache>, kept: ReadonlyMap<string, JwksCache>): void {
  for (const [id, cache] of caches) if (!kept.has(id)) cache.close();
}
