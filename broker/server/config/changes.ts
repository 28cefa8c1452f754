/** Diffs two versions of lastmile.yaml key by key, and defines which keys can be reloaded without a restart. */

import { isDeepStrictEqual } from 'node:util';
import type { ClassifiedKey } from '../../common/config/security-rules.ts';
import type { ListenAddress } from '../../common/config/values.ts';
import { looksLikeCredential, looksLikePath } from '../../common/text/secret-path.ts';
import type { ConfigDocument } from './schema.ts';

/** A list item that is identified by a field instead of by its position. */
type Named = { name: string } | { origin: string };

/** Key paths as the configuration reference spells them. A group counts as a key only if it is optional. */
type KeysOf<Group, Prefix extends string = ''> = {
  [Name in keyof Group & string]-?: KeysAt<Group[Name], `${Prefix}${Name}`>;
}[keyof Group & string];
type KeysAt<Value, Key extends string> = Key extends 'tokens[].overrides'
  ? Key
  : Value extends readonly (infer Item extends Named)[]
    ? `${Key}[]` | KeysOf<Item, `${Key}[].`>
    : Value extends string | number | boolean | undefined | readonly unknown[] | ListenAddress
      ? Key
      : string extends keyof Value
        ? Key
        : KeysOf<Value, `${Key}.`>;

/** Fails to compile for a key that `security-rules.ts` lacks. */
type Classified<Key extends ClassifiedKey> = Key;
type ConfigKey = Classified<KeysOf<ConfigDocument>>;

const LIVE = '';
const LISTENER = 'listeners are opened at startup';
const PASSKEYS = 'passkeys are bound to the origin of the approval pages';
const ISSUERS = 'issuer URLs contain the publication address';
const LOG = 'it identifies the audit log';
const CLUSTER = 'a broker can only join or leave a cluster while it is stopped';
const USERS = 'a process cannot change its user';

/** Why each key needs a restart, or `LIVE`. Type checking fails if a schema key is missing here. */
const NEEDS_RESTART: Readonly<Record<string, string>> = {
  version: 'it determines how the file is parsed',
  profile: 'the startup checks depend on it',
  region: 'the region is a property of the machine',
  trust_domain: 'the policy and all connections depend on it',
  trust_bundle: LIVE,
  'trust_domains[]': LIVE,
  'trust_domains[].name': LIVE,
  'trust_domains[].bundle_file': LIVE,
  'trust_domains[].endpoint': LIVE,
  'trust_domains[].endpoint.url': LIVE,
  'trust_domains[].endpoint.profile': LIVE,
  'trust_domains[].endpoint.ca': LIVE,
  'trust_domains[].endpoint.spiffe_id': LIVE,
  people_ca: LIVE,
  'people_ca.file': LIVE,
  'people_ca.prefix': LIVE,
  workload_api: LIVE,
  'workload_api.socket': LIVE,
  'workload_api.spiffe_id': LIVE,
  'broker.certificate': LIVE,
  'broker.key': LIVE,
  'broker.dns_name': LIVE,
  'broker.evidence': LIVE,
  'broker.evidence.from': LIVE,
  'broker.evidence.tcti': LIVE,
  'broker.evidence.ek_certificate_file': LIVE,
  'broker.evidence.endorsement_password_file': LIVE,
  'broker.evidence.kind': LIVE,
  'broker.evidence.command': LIVE,
  'listen.workloads': LISTENER,
  'listen.gateways': LISTENER,
  'listen.balancers': LIVE,
  'listen.control': LISTENER,
  'listen.pages': LISTENER,
  'listen.pages.address': LISTENER,
  'listen.pages.name': PASSKEYS,
  'listen.pages.public_port': PASSKEYS,
  'listen.pages.certificate': LIVE,
  'listen.pages.key': LIVE,
  'listen.publication': LISTENER,
  'listen.publication.address': LISTENER,
  'listen.publication.name': ISSUERS,
  'listen.publication.public_port': ISSUERS,
  'listen.publication.certificate': LIVE,
  'listen.publication.key': LIVE,
  'listen.metrics': LISTENER,
  administrators: LIVE,
  'attestation.self_signed': LIVE,
  'attestation.audience': LIVE,
  'attestation.credential_lifetime': LIVE,
  'attestation.jwt_svid': LIVE,
  'attestation.hardware[]': LIVE,
  'attestation.hardware[].name': LIVE,
  'attestation.hardware[].type': LIVE,
  'attestation.hardware[].roots': LIVE,
  'attestation.hardware[].intermediates': LIVE,
  'attestation.hardware[].ek_file': LIVE,
  'attestation.hardware[].ek_certificate': LIVE,
  'attestation.hardware[].pcrs': LIVE,
  'attestation.hardware[].tcb_statuses': LIVE,
  'attestation.hardware[].collateral': LIVE,
  'attestation.hardware[].min_tcb.bootloader': LIVE,
  'attestation.hardware[].min_tcb.tee': LIVE,
  'attestation.hardware[].min_tcb.snp': LIVE,
  'attestation.hardware[].min_tcb.microcode': LIVE,
  'attestation.hardware[].min_tcb.fmc': LIVE,
  'attestation.hardware[].min_tcb': LIVE,
  'attestation.hardware[].vmpl': LIVE,
  'attestation.hardware[].crls': LIVE,
  'attestation.hardware[].measures_workload': LIVE,
  'attestation.hardware[].require': LIVE,
  'attestation.hardware[].spiffe_id': LIVE,
  'attestation.statements[]': LIVE,
  'attestation.statements[].name': LIVE,
  'attestation.statements[].predicate_type': LIVE,
  'attestation.statements[].public_keys': LIVE,
  'attestation.statements[].sigstore': LIVE,
  'attestation.statements[].sigstore.trusted_root': LIVE,
  'attestation.statements[].sigstore.issuer': LIVE,
  'attestation.statements[].sigstore.identity': LIVE,
  'attestation.statements[].sigstore.repository_id': LIVE,
  'attestation.statements[].issued_at': LIVE,
  'attestation.statements[].record': LIVE,
  'attestation.issuers[]': LIVE,
  'attestation.issuers[].name': LIVE,
  'attestation.issuers[].type': LIVE,
  'attestation.issuers[].issuer': LIVE,
  'attestation.issuers[].audience': LIVE,
  'attestation.issuers[].extra_audiences': LIVE,
  'attestation.issuers[].extra_headers': LIVE,
  'attestation.issuers[].jwks_file': LIVE,
  'attestation.issuers[].jwks_url': LIVE,
  'attestation.issuers[].jwks_ca': LIVE,
  'attestation.issuers[].jwks_token_file': LIVE,
  'attestation.issuers[].jwks_refresh': LIVE,
  'attestation.issuers[].jwks_max_age': LIVE,
  'attestation.issuers[].spiffe_id': LIVE,
  'attestation.issuers[].require': LIVE,
  'attestation.issuers[].record': LIVE,
  'attestation.issuers[].record_items': LIVE,
  'attestation.issuers[].strength': LIVE,
  'attestation.issuers[].vouches_for': LIVE,
  'attestation.issuers[].max_lifetime': LIVE,
  'attestation.issuers[].rebind': LIVE,
  'attestation.issuers[].rebinds_per_hour': LIVE,
  policy: 'the policy is updated by editing the existing file',
  state: 'the state database is open and locked',
  data_id: LIVE,
  'audit.directory': LOG,
  'audit.origin': LOG,
  'audit.origin_file': LOG,
  'audit.key': LOG,
  'audit.checkpoint_interval': LIVE,
  'audit.create_key': LIVE,
  'audit.heads_interval': LIVE,
  'audit.public_tiles': LIVE,
  'audit.compression': LIVE,
  'audit.witnesses': LIVE,
  'audit.witnesses.policy': LIVE,
  'audit.witnesses.ca': LIVE,
  'audit.witnesses.timeout': LIVE,
  'audit.retention': LIVE,
  'audit.retention.keep': LIVE,
  'audit.retention.archive': LIVE,
  'audit.refusal_window': LIVE,
  'audit.refusal_quota': LIVE,
  'audit.sinks[]': LIVE,
  'audit.sinks[].name': LIVE,
  'audit.sinks[].format': LIVE,
  'audit.sinks[].url': LIVE,
  'audit.sinks[].file': LIVE,
  'audit.sinks[].ca': LIVE,
  'audit.sinks[].certificate': LIVE,
  'audit.sinks[].key': LIVE,
  'audit.sinks[].headers_file': LIVE,
  'audit.sinks[].facility': LIVE,
  'audit.sinks[].max_message': LIVE,
  'audit.sinks[].first_entry': LIVE,
  'audit.sinks[].mandatory': LIVE,
  'audit.sinks[].max_lag': LIVE,
  'audit.sinks[].interval': LIVE,
  'audit.sinks[].timeout': LIVE,
  'audit.sinks[].queue_size': LIVE,
  courier: LIVE,
  'courier.destinations[]': LIVE,
  'courier.destinations[].name': LIVE,
  'courier.destinations[].events': LIVE,
  'courier.destinations[].groups': LIVE,
  'courier.destinations[].chat': LIVE,
  'courier.destinations[].chat.format': LIVE,
  'courier.destinations[].chat.url.file': LIVE,
  'courier.destinations[].chat.url.credential': LIVE,
  'courier.destinations[].chat.ca': LIVE,
  'courier.destinations[].webhook': LIVE,
  'courier.destinations[].webhook.url': LIVE,
  'courier.destinations[].webhook.secret.file': LIVE,
  'courier.destinations[].webhook.secret.credential': LIVE,
  'courier.destinations[].webhook.ca': LIVE,
  'courier.destinations[].hook': LIVE,
  'courier.destinations[].timeout': LIVE,
  'courier.give_up_after': LIVE,
  egress: LIVE,
  'egress.proxy': LIVE,
  'egress.no_proxy': LIVE,
  'tokens[]': LIVE,
  'tokens[].name': LIVE,
  'tokens[].module': LIVE,
  'tokens[].profile': LIVE,
  'tokens[].overrides': LIVE,
  'tokens[].serial': LIVE,
  'tokens[].label': LIVE,
  'tokens[].identity': LIVE,
  'tokens[].pin.file': LIVE,
  'tokens[].pin.sealed': LIVE,
  'tokens[].pin.credential': LIVE,
  'tokens[].pin.command': LIVE,
  'tokens[].next_pin': LIVE,
  'tokens[].next_pin.file': LIVE,
  'tokens[].next_pin.sealed': LIVE,
  'tokens[].next_pin.credential': LIVE,
  'tokens[].next_pin.command': LIVE,
  'tokens[].require': LIVE,
  'tokens[].require.firmware': LIVE,
  'tokens[].require.mode': LIVE,
  'tokens[].region': LIVE,
  'tokens[].sessions': LIVE,
  'tokens[].directory': LIVE,
  'tokens[].environment': LIVE,
  'tokens[].groups': LIVE,
  'tokens[].hang_limit': LIVE,
  'reconciliation.interval': LIVE,
  'reconciliation.tokens[]': LIVE,
  'reconciliation.tokens[].name': LIVE,
  'reconciliation.tokens[].log': LIVE,
  'reconciliation.tokens[].counter': LIVE,
  'reconciliation.tokens[].delay': LIVE,
  'reconciliation.tokens[].without_other_brokers': LIVE,
  'anomaly_detection.enabled': LIVE,
  'anomaly_detection.learning_period': LIVE,
  'anomaly_detection.acknowledge_pinned': LIVE,
  'anomaly_detection.signals.first-use': LIVE,
  'anomaly_detection.signals.new-issuer': LIVE,
  'anomaly_detection.signals.new-network': LIVE,
  'anomaly_detection.signals.new-measurement': LIVE,
  'anomaly_detection.signals.denial-burst': LIVE,
  'anomaly_detection.signals.unusual-rate': LIVE,
  'anomaly_detection.signals.unusual-hour': LIVE,
  'anomaly_detection.signals.decryption-spike': LIVE,
  'anomaly_detection.signals.canary': LIVE,
  cluster: CLUSTER,
  'cluster.name': CLUSTER,
  'cluster.key': 'pending records are signed with it',
  'cluster.members[]': LIVE,
  'cluster.members[].origin': LIVE,
  'cluster.members[].public_key': LIVE,
  'cluster.added_at': LIVE,
  'cluster.database.hosts': LIVE,
  'cluster.database.name': LIVE,
  'cluster.database.user': LIVE,
  'cluster.database.password': LIVE,
  'cluster.database.password.file': LIVE,
  'cluster.database.password.credential': LIVE,
  'cluster.database.tls': LIVE,
  'cluster.database.ca': LIVE,
  'cluster.database.server_name': LIVE,
  'cluster.database.certificate': LIVE,
  'cluster.database.key': LIVE,
  'cluster.database.never_promoted': LIVE,
  'cluster.database.timeout': LIVE,
  'cluster.grace': LIVE,
  'cluster.accept': LIVE,
  'isolation.mode': USERS,
  'isolation.uid_base': USERS,
  'limits.max_deadline': LIVE,
  'limits.max_connections': LIVE,
  'limits.max_connections_per_address': LIVE,
  'limits.max_connection_age': LIVE,
  'limits.max_streams_per_connection': 'gateways set it when their HTTP/2 server starts',
  'limits.max_stream_in_flight': LIVE,
  'limits.max_requests_per_workload': LIVE,
  'telemetry.metrics_file': LIVE,
  'telemetry.interval': LIVE,
  'telemetry.otlp': LIVE,
  'telemetry.otlp.url': LIVE,
  'telemetry.otlp.ca': LIVE,
  'telemetry.otlp.certificate': LIVE,
  'telemetry.otlp.key': LIVE,
  'telemetry.otlp.headers_file': LIVE,
  'telemetry.otlp.timeout': LIVE,
  'telemetry.otlp.metrics': LIVE,
  'telemetry.traces': LIVE,
  'telemetry.traces.ratio': LIVE,
  'telemetry.traces.follow_callers': LIVE,
  'telemetry.traces.per_workload': LIVE,
  'telemetry.log_level': LIVE,
} satisfies Record<ConfigKey, string>;

/** These values may contain credentials, so they are never logged or returned to callers. */
const REDACTED_KEYS = /\.(url|jwks_url|hook|command|environment)$/;

function isRedacted(key: string, values: readonly unknown[]): boolean {
  const names = values.filter((value) => typeof value === 'string');
  if (key.endsWith('pin.file')) return !names.every(looksLikePath);
  if (key.endsWith('pin.credential')) return !names.every(looksLikeCredential);
  return REDACTED_KEYS.test(key);
}

/** Returns the reason for a restart, an empty string for a reloadable key, or undefined for a group. */
export function needsRestart(key: string): string | undefined {
  return NEEDS_RESTART[key];
}

export interface Settings {
  /** Normalised with defaults and units, so that `60s` equals `1m`. */
  readonly parsed: unknown;
  readonly written: unknown;
}

/** Mirrors `ConfigurationChange` in admin.proto. */
export interface ConfigChange {
  /** The key path, with list items identified by name: `tokens[a].sessions`. */
  readonly key: string;
  /** A description for display, such as `4 -> 8`, `added` or `removed`. */
  readonly change: string;
  /** The reason for the restart, or empty if the key is reloadable. */
  readonly needsRestart: string;
}

/** Lists the changed keys. Ignores comments and the order of keys, tokens and destinations. */
export function changesBetween(before: Settings, after: Settings, key = ''): readonly ConfigChange[] {
  if (isDeepStrictEqual(before.parsed, after.parsed)) return [];
  const general = key.replace(/\[.*?\]/g, '[]');
  const one = (change: string) => [{ key, change, needsRestart: NEEDS_RESTART[general]! }];
  const isList = `${general}[]` in NEEDS_RESTART;
  if (key !== '' && !isList && !Object.keys(NEEDS_RESTART).some((other) => other.startsWith(`${general}.`))) {
    return one(isRedacted(key, [before.parsed, after.parsed]) ? 'changed' : describe(before, after));
  }
  if (before.parsed === undefined) return one('added');
  if (after.parsed === undefined) return one('removed');
  const member = ({ parsed, written }: Settings, name: string): Settings => ({
    parsed: membersOf(parsed).get(name),
    written: membersOf(written).get(name),
  });
  const names = new Set([...membersOf(before.parsed).keys(), ...membersOf(after.parsed).keys()]);
  return [...names].flatMap((name) => {
    const inner = isList ? `${key}[${name}]` : key === '' ? name : `${key}.${name}`;
    return changesBetween(member(before, name), member(after, name), inner);
  });
}

function membersOf(value: unknown): ReadonlyMap<string, unknown> {
  if (Array.isArray(value))
    return new Map(value.map((item: Named) => ['name' in item ? item.name : item.origin, item]));
  return new Map(Object.entries(value ?? {}));
}

function describe(before: Settings, after: Settings): string {
  if (Array.isArray(before.parsed) && Array.isArray(after.parsed)) {
    const only = (mark: string, these: unknown[], others: unknown[]) =>
      these.filter((item) => !others.includes(item)).map((item) => `${mark}${item}`);
    return (
      [...only('+', after.parsed, before.parsed), ...only('-', before.parsed, after.parsed)].join(' ') ||
      'reordered'
    );
  }
  const shown = ({ parsed, written }: Settings) =>
    typeof written === 'object'
      ? JSON.stringify(written)
      : String(written ?? (parsed === undefined ? '(none)' : '(default)'));
  return `${shown(before)} -> ${shown(after)}`;
}
