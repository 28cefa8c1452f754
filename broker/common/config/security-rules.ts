/** Says for each key of lastmile.yaml which change weakens the broker, or why no change does. */

import { hash } from 'node:crypto';
import { isLoopback, type ListenAddress } from './values.ts';

export type Direction = 'weaker' | 'stronger' | 'changed';

export interface SecurityRule {
  /** Judges two different values. Null stands for an unset key. Returns undefined if they are equivalent. */
  readonly judge: (before: unknown, after: unknown) => Direction | undefined;
  /** Returns the part of a configured value that is reported. It must remove secrets. */
  readonly report?: (value: never) => unknown;
  /** The effective value of an unset key, if the schema has no default for it. */
  readonly unset?: unknown;
  /** The digest of the file's active content is reported instead of its path. */
  readonly isTrustFile?: true;
}

type Entry = SecurityRule | { readonly irrelevant: string };

const irrelevant = (reason: string): Entry => ({ irrelevant: reason });
const weakerIf = (isWeaker: boolean): Direction => (isWeaker ? 'weaker' : 'stronger');
const digest = (value: unknown): string => hash('sha256', JSON.stringify(value)).slice(0, 32);
const sorted = (items: readonly unknown[]): string[] => [...new Set(items.map(String))].sort();
const hasExtra = (these: unknown[], others: unknown[]) => these.some((item) => !others.includes(item));

const reversed = (rule: SecurityRule): SecurityRule => ({ ...rule, judge: (a, b) => rule.judge(b, a) });

const ANY: SecurityRule = { judge: () => 'changed' };
const ANY_MEMBER: SecurityRule = { ...ANY, report: sorted };
const TRUST_FILE: SecurityRule = { ...ANY, isTrustFile: true };

const ADDING_WEAKENS: SecurityRule = {
  judge(before, after) {
    if (before === null) return 'weaker';
    return after === null ? 'stronger' : 'changed';
  },
};
const REMOVING_WEAKENS = reversed(ADDING_WEAKENS);
/** For a recipient of notifications or metrics: a new one may be a leak. */
const RECIPIENT: SecurityRule = { judge: (_before, after) => (after === null ? 'weaker' : 'changed') };

const HIGHER_WEAKENS: SecurityRule = {
  judge: (before, after) =>
    typeof before === 'number' && typeof after === 'number' ? weakerIf(after > before) : 'changed',
};
const LOWER_WEAKENS = reversed(HIGHER_WEAKENS);
const PATCH_LEVEL: SecurityRule = { ...LOWER_WEAKENS, unset: 0 };

const MORE_WEAKENS: SecurityRule = {
  report: sorted,
  unset: [],
  judge: (before, after) =>
    Array.isArray(before) && Array.isArray(after) ? weakerIf(hasExtra(after, before)) : 'changed',
};
const FEWER_WEAKENS = reversed(MORE_WEAKENS);

function strongestFirst(...values: readonly unknown[]): SecurityRule {
  const rank = (value: unknown) => (values.includes(value) ? values.indexOf(value) : undefined);
  return { judge: (before, after) => HIGHER_WEAKENS.judge(rank(before), rank(after)) };
}
const ON_WEAKENS: SecurityRule = { ...strongestFirst(false, true), unset: false };
const OFF_WEAKENS = strongestFirst(true, false);
const SIGNAL = strongestFirst('freeze', 'notify', 'off');

/** For a list whose first matching item applies. Added and removed items have their own rule. */
const ORDER: SecurityRule = {
  judge(before, after) {
    if (!Array.isArray(before) || !Array.isArray(after)) return 'changed';
    const kept = before.filter((name) => after.includes(name));
    const reordered = after.filter((name) => before.includes(name));
    return kept.every((name, i) => name === reordered[i]) ? undefined : 'changed';
  },
};

const REQUIRED_CLAIMS: SecurityRule = {
  report: (claims: Record<string, readonly string[]>) =>
    Object.fromEntries(Object.entries(claims).map(([name, values]) => [name, sorted(values)])),
  judge(before, after) {
    const required = new Map(Object.entries(after ?? {}));
    for (const [name, values] of Object.entries(before ?? {})) {
      const allowed = required.get(name);
      if (!Array.isArray(allowed) || !Array.isArray(values)) return 'weaker';
      if (hasExtra(allowed, values)) return 'weaker';
    }
    return 'stronger';
  },
};

/** The interface decides who can connect. The port does not. */
const INTERFACE: SecurityRule = {
  report: ({ host }: ListenAddress) => (isLoopback(host) ? 'loopback' : host),
  judge(before, after) {
    if (before === null || after === null) return 'changed';
    if (before === 'loopback') return 'weaker';
    return after === 'loopback' ? 'stronger' : 'changed';
  },
};

/** A path or query can select another party's keys, but can also hold a token, so only its digest is reported. */
const ENDPOINT: SecurityRule = {
  ...ANY,
  report(text: string) {
    const url = URL.parse(text);
    if (url === null || url.host === '') return digest(text);
    return `${url.protocol}//${url.host} ${digest(url.pathname + url.search)}`;
  },
};
const COMMAND: SecurityRule = {
  ...ANY,
  report: ([program, ...parameters]: readonly string[]) => `${program} ${digest(parameters)}`,
};

const FILE_NAME = /^\.{0,2}\/|\.(conf|cfg|ini|json|toml|ya?ml|so)$/;
/** A value that names no file may be a PIN, which could be guessed from its digest. */
const ENVIRONMENT: SecurityRule = {
  ...ANY,
  report: (variables: Record<string, string>) =>
    sorted(
      Object.entries(variables).map(([name, value]) =>
        FILE_NAME.test(value) ? `${name} ${digest(value)}` : name,
      ),
    ),
};

const ITEM_NAME = irrelevant('it identifies the item, so a new name counts as a removed and an added item');
const OWN_CREDENTIAL = irrelevant('the broker presents it to others, and renewing it is routine');
const PIN_SOURCE = irrelevant('a PIN change moves it, and the token checks the PIN');
const CAPACITY = irrelevant('it affects speed and availability, but no decision or record');
const ENCODING = irrelevant('it changes the encoding of entries, but not their content');
const PORT = irrelevant('the port does not decide who can connect');
const TRACES = irrelevant('traces name no workload or key, and decide nothing');

/** `server/config/changes.ts` does not compile if a key is missing. The rule of a group or item judges its presence. */
const RULES = {
  version: irrelevant('it has one valid value'),
  profile: strongestFirst('production', 'development'),
  region: ANY,
  trust_domain: ANY,
  trust_bundle: TRUST_FILE,
  'trust_domains[]': ADDING_WEAKENS,
  'trust_domains[].name': ITEM_NAME,
  'trust_domains[].bundle_file': TRUST_FILE,
  'trust_domains[].endpoint': ANY,
  'trust_domains[].endpoint.url': ENDPOINT,
  'trust_domains[].endpoint.profile': ANY,
  'trust_domains[].endpoint.ca': TRUST_FILE,
  'trust_domains[].endpoint.spiffe_id': ANY,
  // Removing it lifts the prefix limit from a CA that a trusted root may have certified.
  people_ca: ANY,
  'people_ca.file': TRUST_FILE,
  'people_ca.prefix': ANY,
  workload_api: ANY,
  'workload_api.socket': ANY,
  'workload_api.spiffe_id': ANY,
  'broker.certificate': OWN_CREDENTIAL,
  'broker.key': OWN_CREDENTIAL,
  'broker.dns_name': OWN_CREDENTIAL,
  'broker.evidence': REMOVING_WEAKENS,
  'broker.evidence.from': ANY,
  'broker.evidence.tcti': ANY,
  'broker.evidence.ek_certificate_file': OWN_CREDENTIAL,
  'broker.evidence.endorsement_password_file': OWN_CREDENTIAL,
  'broker.evidence.kind': ANY,
  'broker.evidence.command': COMMAND,
  'listen.workloads': INTERFACE,
  'listen.gateways': CAPACITY,
  // Without its entry, a balancer's clients all get its address, which a rule may allow.
  'listen.balancers': ANY_MEMBER,
  'listen.control': INTERFACE,
  'listen.pages': ADDING_WEAKENS,
  'listen.pages.address': INTERFACE,
  'listen.pages.name': ANY,
  'listen.pages.public_port': PORT,
  'listen.pages.certificate': OWN_CREDENTIAL,
  'listen.pages.key': OWN_CREDENTIAL,
  'listen.publication': ANY,
  'listen.publication.address': INTERFACE,
  'listen.publication.name': ANY,
  'listen.publication.public_port': PORT,
  'listen.publication.certificate': OWN_CREDENTIAL,
  'listen.publication.key': OWN_CREDENTIAL,
  'listen.metrics': INTERFACE,
  administrators: MORE_WEAKENS,
  'attestation.self_signed': ON_WEAKENS,
  'attestation.audience': ANY,
  'attestation.credential_lifetime': HIGHER_WEAKENS,
  'attestation.jwt_svid': ON_WEAKENS,
  'attestation.hardware': ORDER,
  'attestation.hardware[]': ADDING_WEAKENS,
  'attestation.hardware[].name': ITEM_NAME,
  'attestation.hardware[].type': ANY,
  'attestation.hardware[].roots': TRUST_FILE,
  'attestation.hardware[].intermediates': TRUST_FILE,
  'attestation.hardware[].ek_file': { ...REMOVING_WEAKENS, isTrustFile: true },
  'attestation.hardware[].ek_certificate': {
    ...strongestFirst('required', 'allow-expired', 'optional'),
    unset: 'required',
  },
  'attestation.hardware[].pcrs': ANY_MEMBER,
  'attestation.hardware[].tcb_statuses': { ...MORE_WEAKENS, unset: ['UpToDate'] },
  // Vendors sign and regularly refresh collateral and CRLs, so both compare by source.
  'attestation.hardware[].collateral': ANY_MEMBER,
  'attestation.hardware[].min_tcb.bootloader': PATCH_LEVEL,
  'attestation.hardware[].min_tcb.tee': PATCH_LEVEL,
  'attestation.hardware[].min_tcb.snp': PATCH_LEVEL,
  'attestation.hardware[].min_tcb.microcode': PATCH_LEVEL,
  'attestation.hardware[].min_tcb.fmc': PATCH_LEVEL,
  'attestation.hardware[].min_tcb': REMOVING_WEAKENS,
  'attestation.hardware[].vmpl': { ...ANY, unset: 0 },
  'attestation.hardware[].crls': FEWER_WEAKENS,
  'attestation.hardware[].measures_workload': ON_WEAKENS,
  'attestation.hardware[].require': REQUIRED_CLAIMS,
  'attestation.hardware[].spiffe_id': ADDING_WEAKENS,
  'attestation.statements': ORDER,
  'attestation.statements[]': ADDING_WEAKENS,
  'attestation.statements[].name': ITEM_NAME,
  'attestation.statements[].predicate_type': ANY,
  'attestation.statements[].public_keys': TRUST_FILE,
  'attestation.statements[].sigstore': ANY,
  'attestation.statements[].sigstore.trusted_root': TRUST_FILE,
  'attestation.statements[].sigstore.issuer': ENDPOINT,
  'attestation.statements[].sigstore.identity': ANY,
  'attestation.statements[].sigstore.repository_id': REMOVING_WEAKENS,
  'attestation.statements[].issued_at': ANY,
  'attestation.statements[].record': ANY,
  'attestation.issuers[]': ADDING_WEAKENS,
  'attestation.issuers[].name': ITEM_NAME,
  'attestation.issuers[].type': ANY,
  'attestation.issuers[].issuer': ENDPOINT,
  'attestation.issuers[].audience': ANY,
  'attestation.issuers[].extra_audiences': MORE_WEAKENS,
  'attestation.issuers[].extra_headers': MORE_WEAKENS,
  'attestation.issuers[].jwks_file': TRUST_FILE,
  'attestation.issuers[].jwks_url': ENDPOINT,
  'attestation.issuers[].jwks_ca': TRUST_FILE,
  'attestation.issuers[].jwks_token_file': OWN_CREDENTIAL,
  'attestation.issuers[].jwks_refresh': HIGHER_WEAKENS,
  'attestation.issuers[].jwks_max_age': HIGHER_WEAKENS,
  'attestation.issuers[].spiffe_id': ANY,
  'attestation.issuers[].require': REQUIRED_CLAIMS,
  'attestation.issuers[].record': ANY_MEMBER,
  'attestation.issuers[].record_items': irrelevant(
    'a condition that needs an omitted item denies the request',
  ),
  // `observed` satisfies more rules.
  'attestation.issuers[].strength': strongestFirst('said', 'observed'),
  'attestation.issuers[].vouches_for': ANY,
  'attestation.issuers[].max_lifetime': HIGHER_WEAKENS,
  'attestation.issuers[].rebind': strongestFirst('never', 'same-pod'),
  'attestation.issuers[].rebinds_per_hour': HIGHER_WEAKENS,
  policy: irrelevant('posture compares the active policy itself'),
  state: ANY,
  data_id: REMOVING_WEAKENS,
  'audit.directory': ANY,
  'audit.origin': ANY,
  'audit.origin_file': irrelevant('`audit.origin` has its content'),
  'audit.key': ANY,
  'audit.checkpoint_interval': HIGHER_WEAKENS,
  'audit.create_key': irrelevant('it has no effect after the first start'),
  'audit.heads_interval': HIGHER_WEAKENS,
  'audit.public_tiles': ON_WEAKENS,
  'audit.compression': ENCODING,
  'audit.witnesses': REMOVING_WEAKENS,
  'audit.witnesses.policy': TRUST_FILE,
  'audit.witnesses.ca': TRUST_FILE,
  'audit.witnesses.timeout': LOWER_WEAKENS,
  'audit.retention': ADDING_WEAKENS,
  'audit.retention.keep': LOWER_WEAKENS,
  'audit.retention.archive': ANY,
  'audit.refusal_window': HIGHER_WEAKENS,
  'audit.refusal_quota': HIGHER_WEAKENS,
  // A further sink is a further copy of the log. Redirecting an existing one is drift.
  'audit.sinks[]': REMOVING_WEAKENS,
  'audit.sinks[].name': ITEM_NAME,
  'audit.sinks[].format': ANY,
  'audit.sinks[].url': ENDPOINT,
  'audit.sinks[].file': ANY,
  'audit.sinks[].ca': TRUST_FILE,
  'audit.sinks[].certificate': OWN_CREDENTIAL,
  'audit.sinks[].key': OWN_CREDENTIAL,
  'audit.sinks[].headers_file': OWN_CREDENTIAL,
  'audit.sinks[].facility': { ...ANY, unset: 'local0' },
  'audit.sinks[].max_message': ANY,
  'audit.sinks[].first_entry': HIGHER_WEAKENS,
  'audit.sinks[].mandatory': OFF_WEAKENS,
  'audit.sinks[].max_lag': HIGHER_WEAKENS,
  'audit.sinks[].interval': HIGHER_WEAKENS,
  'audit.sinks[].timeout': CAPACITY,
  'audit.sinks[].queue_size': CAPACITY,
  courier: RECIPIENT,
  'courier.destinations[]': RECIPIENT,
  'courier.destinations[].name': ITEM_NAME,
  'courier.destinations[].events': FEWER_WEAKENS,
  'courier.destinations[].groups': ANY_MEMBER,
  'courier.destinations[].chat': ANY,
  'courier.destinations[].chat.format': ANY,
  'courier.destinations[].chat.url.file': ANY,
  'courier.destinations[].chat.url.credential': ANY,
  'courier.destinations[].chat.ca': TRUST_FILE,
  'courier.destinations[].webhook': ANY,
  'courier.destinations[].webhook.url': ENDPOINT,
  'courier.destinations[].webhook.secret.file': OWN_CREDENTIAL,
  'courier.destinations[].webhook.secret.credential': OWN_CREDENTIAL,
  'courier.destinations[].webhook.ca': TRUST_FILE,
  'courier.destinations[].hook': COMMAND,
  'courier.destinations[].timeout': LOWER_WEAKENS,
  'courier.give_up_after': LOWER_WEAKENS,
  egress: ANY,
  'egress.proxy': ENDPOINT,
  'egress.no_proxy': ANY_MEMBER,
  'tokens[]': ANY,
  'tokens[].name': ITEM_NAME,
  'tokens[].module': ANY,
  'tokens[].profile': ANY,
  'tokens[].overrides': ANY,
  'tokens[].serial': ANY,
  'tokens[].label': ANY,
  'tokens[].identity': ANY,
  'tokens[].pin.file': PIN_SOURCE,
  'tokens[].pin.sealed': { ...REMOVING_WEAKENS, report: () => true },
  'tokens[].pin.credential': PIN_SOURCE,
  'tokens[].pin.command': PIN_SOURCE,
  'tokens[].next_pin': PIN_SOURCE,
  'tokens[].next_pin.file': PIN_SOURCE,
  'tokens[].next_pin.sealed': PIN_SOURCE,
  'tokens[].next_pin.credential': PIN_SOURCE,
  'tokens[].next_pin.command': PIN_SOURCE,
  'tokens[].require': REMOVING_WEAKENS,
  'tokens[].require.firmware': REMOVING_WEAKENS,
  'tokens[].require.mode': REMOVING_WEAKENS,
  'tokens[].region': ANY,
  'tokens[].sessions': CAPACITY,
  'tokens[].directory': ANY,
  'tokens[].environment': ENVIRONMENT,
  'tokens[].groups': MORE_WEAKENS,
  'tokens[].hang_limit': CAPACITY,
  'reconciliation.interval': HIGHER_WEAKENS,
  'reconciliation.tokens[]': ANY,
  'reconciliation.tokens[].name': ITEM_NAME,
  'reconciliation.tokens[].log': ANY,
  'reconciliation.tokens[].counter': ANY,
  'reconciliation.tokens[].delay': HIGHER_WEAKENS,
  'reconciliation.tokens[].without_other_brokers': ANY,
  'anomaly_detection.enabled': OFF_WEAKENS,
  'anomaly_detection.learning_period': HIGHER_WEAKENS,
  'anomaly_detection.acknowledge_pinned': ON_WEAKENS,
  'anomaly_detection.signals.first-use': SIGNAL,
  'anomaly_detection.signals.new-issuer': SIGNAL,
  'anomaly_detection.signals.new-network': SIGNAL,
  'anomaly_detection.signals.new-measurement': SIGNAL,
  'anomaly_detection.signals.denial-burst': SIGNAL,
  'anomaly_detection.signals.unusual-rate': SIGNAL,
  'anomaly_detection.signals.unusual-hour': SIGNAL,
  'anomaly_detection.signals.decryption-spike': SIGNAL,
  'anomaly_detection.signals.canary': SIGNAL,
  cluster: ANY,
  'cluster.name': ANY,
  'cluster.key': irrelevant('`cluster.members` has its public key'),
  'cluster.members[]': ADDING_WEAKENS,
  'cluster.members[].origin': ITEM_NAME,
  'cluster.members[].public_key': ANY,
  'cluster.added_at': irrelevant('it applies only while the broker joins'),
  'cluster.database.hosts': ANY_MEMBER,
  'cluster.database.name': ANY,
  'cluster.database.user': OWN_CREDENTIAL,
  'cluster.database.password': OWN_CREDENTIAL,
  'cluster.database.password.file': OWN_CREDENTIAL,
  'cluster.database.password.credential': OWN_CREDENTIAL,
  'cluster.database.tls': strongestFirst('verify', 'verify-ca', 'none'),
  'cluster.database.ca': TRUST_FILE,
  'cluster.database.server_name': ANY,
  'cluster.database.certificate': OWN_CREDENTIAL,
  'cluster.database.key': OWN_CREDENTIAL,
  'cluster.database.never_promoted': MORE_WEAKENS,
  'cluster.database.timeout': CAPACITY,
  'cluster.grace': HIGHER_WEAKENS,
  'cluster.accept': MORE_WEAKENS,
  'isolation.mode': strongestFirst('users', 'auto', 'shared'),
  'isolation.uid_base': ANY,
  'limits.max_deadline': CAPACITY,
  'limits.max_connections': CAPACITY,
  'limits.max_connections_per_address': HIGHER_WEAKENS,
  'limits.max_connection_age': CAPACITY,
  'limits.max_streams_per_connection': CAPACITY,
  'limits.max_stream_in_flight': CAPACITY,
  'limits.max_requests_per_workload': HIGHER_WEAKENS,
  // Alerts depend on metrics.
  'telemetry.metrics_file': REMOVING_WEAKENS,
  'telemetry.interval': HIGHER_WEAKENS,
  'telemetry.otlp': RECIPIENT,
  'telemetry.otlp.url': ENDPOINT,
  'telemetry.otlp.ca': TRUST_FILE,
  'telemetry.otlp.certificate': OWN_CREDENTIAL,
  'telemetry.otlp.key': OWN_CREDENTIAL,
  'telemetry.otlp.headers_file': OWN_CREDENTIAL,
  'telemetry.otlp.timeout': CAPACITY,
  'telemetry.otlp.metrics': OFF_WEAKENS,
  'telemetry.traces': TRACES,
  'telemetry.traces.ratio': TRACES,
  'telemetry.traces.follow_callers': TRACES,
  'telemetry.traces.per_workload': TRACES,
  'telemetry.log_level': irrelevant('the audit log is unaffected'),
} satisfies Record<string, Entry>;

export type ClassifiedKey = keyof typeof RULES;

const BY_KEY: ReadonlyMap<string, Entry> = new Map(Object.entries(RULES));

/** Turns `tokens[a].module` into `tokens[].module`. */
export const schemaKeyOf = (key: string): string => key.replace(/\[.*?\]/g, '[]');

/** Returns undefined for a mandatory group, an unordered list of named items, and a key of another release. */
export const securityRuleOf = (key: string): Entry | undefined => BY_KEY.get(schemaKeyOf(key));
