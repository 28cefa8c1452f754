/** Loads and validates lastmile.yaml. */

import { createHash } from 'node:crypto';
import { dirname, resolve } from 'node:path';
import type { PinReference, TokenConfig } from '../../../hsm-adapters/adapter.ts';
import {
  formatPath,
  parseYamlSource,
  type YamlPath,
  type YamlSource,
} from '../../../policy/source/source.ts';
import { formatSourceIssue, type SourceIssue } from '../../../policy/source/source-issue.ts';
import { readSource } from '../../../policy/source/source-schema.ts';
import { readWitnessPolicyFile, type WitnessPolicyFile } from '../../audit/witness/policy-file.ts';
import { commandName, lastmile } from '../../base/command-hint.ts';
import { messageOf } from '../../base/unknown.ts';
import type { FileFinding, Findings } from '../../common/config/file-checks.ts';
import {
  checkConfiguredPaths,
  findMisplacedSecret,
  findUnreadable,
} from '../../common/config/file-checks.ts';
import { type ConfiguredPath, configuredPathsOf, markedValues } from '../../common/config/paths.ts';
import { logOrigin } from '../../common/config/values.ts';
import { deniedMessage } from '../../common/fs/file-content.ts';
import { isDenied, readBytesSync, readTextSync } from '../../common/text/read-file.ts';
import { looksLikeCredential, looksLikePath } from '../../common/text/secret-path.ts';
import { toReconciliation, toUsageApi } from '../../incident/reconciliation/config.ts';
import { explainUnacceptable, withoutEmptiedMappings } from './accepted-risks.ts';
import { toAttestation } from './attestation.ts';
import { toBrokerEvidence } from './broker-evidence.ts';
import { checkDocument } from './checks.ts';
import { toCluster } from './cluster.ts';
import { toEgress } from './egress.ts';
import { toDestination, toHttpsListener } from './pages-and-egress.ts';
import { explainFixedField, toOverrides } from './profile-overrides.ts';
import { toRenewal } from './renewal.ts';
import { type ConfigDocument, configSchema } from './schema.ts';
import { toOtlp, toSink } from './sinks.ts';
import { toTrustDomains } from './trust-domains.ts';

/** The validated content of lastmile.yaml. All paths are absolute. */
export interface LastmileConfig extends ReturnType<typeof toConfig> {
  /** `audit.witnesses` with its policy file loaded. Set by `loadConfig`, but not by `parseConfig`. */
  readonly witnesses?: {
    readonly policy: WitnessPolicyFile;
    readonly caFile: string | undefined;
    readonly timeoutMs: number;
  };
}

/** Reports every problem in an invalid configuration, each with its file, line and column. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
  readonly issues: readonly SourceIssue[];
  constructor(issues: readonly SourceIssue[], cause?: unknown) {
    super(issues.map(formatSourceIssue).join('\n'), cause === undefined ? undefined : { cause });
    this.issues = issues;
  }
}

export const MAX_CONFIG_BYTES: number = 1024 * 1024;

/**
 * Also checks the named files: missing ones, secrets that other users can read, and development keys in production.
 * A missing PIN file affects only its token, whose worker reports it. @throws ConfigError
 */
export function loadConfig(
  path: string,
  bytes: Uint8Array = readConfigBytes(path),
  shown: string = path,
): LastmileConfig {
  return checkFiles(parse(bytes, resolve(path), shown, readOrigin, true), []);
}

/** Like `loadConfig`, but ignores the secrets that no backup needs, because the backup's unit hides them. @throws ConfigError */
export function loadBackupConfig(path: string): LastmileConfig {
  const hidden = ['webhook-secret', 'webhook-credential', 'password', 'password-credential'] as const;
  return checkFiles(parse(readConfigBytes(path), resolve(path), path, readOrigin, true), hidden);
}

function checkFiles(
  { config, source, document }: ReturnType<typeof parse>,
  ignored: readonly ConfiguredPath['kind'][],
): LastmileConfig {
  const findings = new Issues(source);
  const places = config.places.filter(({ kind }) => !ignored.includes(kind));
  checkConfiguredPaths(places, config, findings);
  findings.throwIfAny();
  const { witnesses } = document.audit;
  if (witnesses === undefined) return config;
  const at = (file: string): string => resolve(config.directory, file);
  try {
    const policy = readWitnessPolicyFile(at(witnesses.policy));
    return {
      ...config,
      witnesses: { policy, caFile: witnesses.ca && at(witnesses.ca), timeoutMs: witnesses.timeout },
    };
  } catch (cause) {
    const file = at(witnesses.policy);
    const message = isDenied(file)
      ? deniedMessage(file, config.file)
      : `${witnesses.policy}: ${messageOf(cause)}`;
    throw new ConfigError([source.issue(['audit', 'witnesses', 'policy'], message)], cause);
  }
}

/**
 * Like `loadConfig`, for the broker itself, which must be able to read every input. Other commands need fewer files:
 * the backup's unit hides the secrets. @throws ConfigError
 */
export function loadOwnConfig(path: string, bytes: Uint8Array = readConfigBytes(path)): LastmileConfig {
  const config = loadConfig(path, bytes);
  const issues = config.places.flatMap((place) => {
    const problem = findUnreadable(place, config);
    return problem === undefined ? [] : [parse(bytes, config.file, path).source.issue(place.yaml, problem)];
  });
  if (issues.length > 0) throw new ConfigError(issues);
  return config;
}

/** Loads `candidate` as if it had been moved to `destination`. Messages name the candidate. @throws ConfigError */
export function loadCandidateConfig(candidate: string, destination: string): LastmileConfig {
  return loadConfig(destination, readConfigBytes(candidate), candidate);
}

/** @throws ConfigError */
export function readConfigBytes(path: string): Uint8Array {
  try {
    return readBytesSync(resolve(path), MAX_CONFIG_BYTES);
  } catch (cause) {
    const why = messageOf(cause);
    throw new ConfigError(
      [
        {
          file: path,
          line: 1,
          column: 1,
          path: '',
          message: `cannot be read: ${why}${remedyFor(path, cause)}`,
        },
      ],
      cause,
    );
  }
}

export function issueAt(
  { file }: LastmileConfig,
  { key, yaml }: ConfiguredPath,
  message: string,
  candidate: string,
): SourceIssue {
  return parse(readConfigBytes(candidate), file, candidate).source.issue(yaml, `${key}: ${message}`);
}

function remedyFor(path: string, cause: unknown): string {
  const { code } = cause as NodeJS.ErrnoException;
  if (code === 'EACCES') {
    return `; this is user id ${process.getuid?.()}: run the command as the file's owner, or as root. For a broker without root, run ${lastmile`config share ${path}`} as root`;
  }
  if (code !== 'ENOENT') return '';
  return `; put it there (in a container, mount its directory), or create one with ${commandName('init')} (${commandName('init --production')} for a production instance)`;
}

/**
 * Like `loadConfig`, but reads no files. `shown` is the file name for messages, and `origin` stands in for the content
 * of `audit.origin_file`. @throws ConfigError
 */
export function parseConfig(
  bytes: Uint8Array,
  options: { file: string; shown?: string; origin?: string },
): LastmileConfig {
  return parse(bytes, resolve(options.file), options.shown ?? options.file, () => options.origin).config;
}

function readOrigin(file: string): string {
  if (isDenied(file)) throw new Error(deniedMessage(file));
  const origin = readTextSync(file).trim();
  if (logOrigin().safeParse(origin).success) return origin;
  throw new Error(`${file} must contain only the origin: 1 to 255 characters without spaces and plus signs`);
}

/** Returns the content of `audit.origin_file`, or undefined if it is not known. */
type OriginReader = (file: string) => string | undefined;

/** Fills in `audit.origin`, so that checks, reloads and posture reports treat both forms alike. */
function withOrigin(
  document: ConfigDocument,
  directory: string,
  originIn: OriginReader,
  findings: Findings,
): ConfigDocument {
  const { audit } = document;
  if ((audit.origin === undefined) === (audit.origin_file === undefined)) {
    findings.add(['audit'], 'needs exactly one of `origin` and `origin_file`');
  }
  if (audit.origin_file === undefined || audit.origin !== undefined) return document;
  try {
    return { ...document, audit: { ...audit, origin: originIn(resolve(directory, audit.origin_file)) } };
  } catch (error) {
    findings.add(['audit', 'origin_file'], messageOf(error));
    return document;
  }
}

function parse(
  bytes: Uint8Array,
  file: string,
  shown: string,
  originIn: OriginReader = () => undefined,
  expectsFiles = false,
): { config: LastmileConfig; source: YamlSource; document: ConfigDocument } {
  const parsed = parseYamlSource(bytes, { file: shown, maxBytes: MAX_CONFIG_BYTES });
  if (!parsed.ok) throw new ConfigError(parsed.issues);
  const { source } = parsed;
  const written = withoutEmptiedMappings(source.value);
  const read = readSource(source, configSchema, { secrets: SECRET_SETTINGS, value: written });
  if (!read.ok) throw new ConfigError(read.issues.map(explainFixedField).map(explainUnacceptable));
  refuseMisplacedSecrets(source, read.value, dirname(file), expectsFiles);
  const findings = new Issues(source);
  const document = withOrigin(read.value, dirname(file), originIn, findings);
  checkDocument(document, findings);
  findings.throwIfAny();
  return {
    config: toConfig(document, written, file, createHash('sha256').update(bytes).digest('hex')),
    source,
    document,
  };
}

/** The settings in which people write a secret by mistake. */
const SECRET_SETTINGS = /(^|\.)(pin|next_pin|key|\w*(token|password|headers)_file)\b|\.database$/;

function refuseMisplacedSecrets(
  source: YamlSource,
  document: ConfigDocument,
  directory: string,
  expectsFiles: boolean,
): void {
  const findings = new Issues(source);
  for (const { kind, value, yaml } of markedValues(configSchema, document, [])) {
    if (typeof value !== 'string') continue;
    const problem = findMisplacedSecret(kind, value, directory, !expectsFiles);
    if (problem !== undefined) findings.add(yaml, `\`${formatPath(yaml)}\` ${problem}`);
  }
  findings.throwIfAny();
}

class Issues implements Findings {
  readonly #issues: SourceIssue[] = [];
  readonly #source: YamlSource;

  constructor(source: YamlSource) {
    this.#source = source;
  }

  add(path: YamlPath, message: FileFinding, expected?: string): void {
    if (message !== undefined) this.#issues.push(this.#source.issue(path, message, { expected }));
  }

  throwIfAny(): void {
    if (this.#issues.length > 0) throw new ConfigError(this.#issues);
  }
}

/** Gives each setting the name and form that its consumers use. `LastmileConfig` is derived from the result. */
function toConfig(document: ConfigDocument, written: unknown, file: string, sha256: string) {
  const directory = dirname(file);
  const at = (path: string): string => resolve(directory, path);
  const { broker, listen, isolation, limits, telemetry } = document;
  const tokens: readonly TokenConfig[] = document.tokens.map((token) => toToken(token, at));
  const places: readonly ConfiguredPath[] = [
    { kind: 'configuration', key: '', yaml: [], path: file },
    ...configuredPathsOf(configSchema, document, directory),
  ];
  return {
    file,
    /** The base directory for relative paths. */
    directory,
    /** The hex SHA-256 of the file, recorded in the runtime manifest. */
    sha256,
    profile: document.profile,
    /** If undefined, no token has a region either. */
    region: document.region,
    trustDomain: document.trust_domain,
    trustBundle: document.trust_bundle && at(document.trust_bundle),
    /** All accepted trust domains, starting with `trustDomain`. */
    trustDomains: toTrustDomains(document, at),
    peopleCa: document.people_ca && { ...document.people_ca, file: at(document.people_ca.file) },
    renewal: toRenewal(document),
    workloadApi: document.workload_api && {
      socket: document.workload_api.socket,
      spiffeId: document.workload_api.spiffe_id,
    },
    broker: {
      /** If `certificate` and `key` are undefined, the Workload API supplies them. */
      certificate: broker.certificate && at(broker.certificate),
      key: broker.key && at(broker.key),
      dnsName: broker.dns_name,
      ...(broker.evidence && { evidence: toBrokerEvidence(broker.evidence, at) }),
    },
    listen: {
      ...listen,
      pages: listen.pages && toHttpsListener(listen.pages, at),
      publication: listen.publication && toHttpsListener(listen.publication, at),
    },
    courier: document.courier && {
      destinations: document.courier.destinations.map((destination) =>
        toDestination(destination, at, document.profile),
      ),
      giveUpAfterMs: document.courier.give_up_after,
    },
    egress: toEgress(document.egress),
    administrators: document.administrators as readonly string[],
    attestation: toAttestation(document, at),
    policy: at(document.policy),
    state: at(document.state),
    dataId: document.data_id,
    audit: toAudit(document, at),
    tokens,
    pinMaxAgeMs: document.pin_max_age,
    reconciliation: toReconciliation(document, at),
    anomalyDetection: document.anomaly_detection,
    acceptedRisks: document.accepted_risks,
    cluster: toCluster(document, at),
    isolation: {
      mode: isolation.mode ?? (document.profile === 'production' ? 'users' : 'auto'),
      uidBase: isolation.uid_base,
      ...(isolation.uid !== undefined && {
        user: { uid: isolation.uid, gid: isolation.gid ?? isolation.uid },
      }),
    },
    /** A cluster's members compare a digest of this object, so its names and their order must stay. */
    limits: {
      maxDeadlineMs: limits.max_deadline,
      maxConnections: limits.max_connections,
      maxConnectionsPerAddress: limits.max_connections_per_address,
      /** 0 means no limit. */
      maxConnectionAgeMs: limits.max_connection_age ?? 0,
      maxStreamsPerConnection: limits.max_streams_per_connection,
      maxStreamInFlight: limits.max_stream_in_flight,
      maxRequestsPerWorkload: limits.max_requests_per_workload,
    },
    telemetry: {
      metricsFile: telemetry.metrics_file === undefined ? undefined : at(telemetry.metrics_file),
      intervalMs: telemetry.interval,
      otlp: toOtlp(telemetry, at),
    },
    logLevel: telemetry.log_level,
    /** The input to `changesBetween`. */
    settings: { parsed: document, written },
    /** Every configured path, including lastmile.yaml itself. */
    places,
  } as const;
}

function toAudit({ audit }: ConfigDocument, at: (path: string) => string) {
  return {
    directory: at(audit.directory),
    /** Empty if it is in `originFile` and `parseConfig` was not given it. */
    origin: audit.origin ?? '',
    originFile: audit.origin_file && at(audit.origin_file),
    key: audit.key,
    checkpointIntervalMs: audit.checkpoint_interval,
    createKey: audit.create_key,
    headsIntervalMs: audit.heads_interval,
    hasPublicTiles: audit.public_tiles,
    compression: audit.compression,
    retention: audit.retention && { keepMs: audit.retention.keep, archive: at(audit.retention.archive) },
    refusalWindowMs: audit.refusal_window,
    refusalQuotaBytesPerHour: audit.refusal_quota,
    sinks: audit.sinks.map((sink) => toSink(sink, at)),
  } as const;
}

function toToken(token: ConfigDocument['tokens'][number], at: (path: string) => string): TokenConfig {
  return {
    name: token.name,
    module: token.module,
    profile: token.profile,
    serial: token.serial,
    label: token.label,
    pin: token.login === 'none' ? { kind: 'none' } : pinReference(token.pin, at),
    ...(token.login === 'crypto-user' && { role: token.login }),
    nextPin: token.next_pin && pinReference(token.next_pin, at),
    require: token.require,
    region: token.region,
    sessions: token.sessions,
    directory: at(token.directory),
    environment: token.environment,
    groups: token.groups,
    hangLimitMs: token.hang_limit,
    ...(token.usage_api && { usageApi: toUsageApi(token.usage_api, at(token.directory), token.environment) }),
    ...(token.identity === undefined ? {} : { identity: token.identity }),
    ...(token.overrides === undefined ? {} : { overrides: toOverrides(token.overrides) }),
  };
}

function pinReference(
  pin: ConfigDocument['tokens'][number]['pin'],
  at: (path: string) => string,
): PinReference {
  if (pin.file !== undefined) {
    return {
      kind: 'file',
      path: at(pin.file),
      ...(pin.sealed && { sealed: at(pin.sealed) }),
      ...(!looksLikePath(pin.file) && { mayBeSecret: true }),
    };
  }
  if (pin.credential !== undefined) {
    return {
      kind: 'credential',
      name: pin.credential,
      encrypted: at(`credentials/${pin.credential}`),
      ...(!looksLikeCredential(pin.credential) && { mayBeSecret: true }),
    };
  }
  return { kind: 'command', argv: pin.command ?? [] };
}
