/**
 * Defines the schema of lastmile.yaml, which refers to secrets but never contains them. Each key is declared once, with
 * `setting`. `npm run docs` generates docs/reference/configuration.md and the JSON Schema from the declarations.
 */

import { z } from 'zod';
import { LOGINS } from '../../../hsm-adapters/adapter.ts';
import { isFirmwareCondition } from '../../../hsm-adapters/firmware.ts';
import { PROFILE_NAMES } from '../../../hsm-adapters/profiles/profiles.ts';
import { commandName } from '../../base/command-hint.ts';
import { credential, markAsPath, path, program } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { group, LIVE, restart, setting } from '../../common/config/setting.ts';
import {
  duration,
  itemName,
  listenAddress,
  logOrigin,
  network,
  region,
  size,
} from '../../common/config/values.ts';
import { looksLikeCredential, looksLikePath } from '../../common/text/secret-path.ts';
import { anomalyDetectionSchema } from '../../incident/findings/config.ts';
import { reconciliationSchema, usageApiSchema } from '../../incident/reconciliation/config.ts';
import { acceptedRisksSchema } from './accepted-risks.ts';
import { attestationSchema } from './attestation.ts';
import { brokerEvidenceSchema } from './broker-evidence.ts';
import { clusterSchema } from './cluster.ts';
import { egressSchema } from './egress.ts';
import { destinationSchema, witnessesSchema } from './pages-and-egress.ts';
import { peopleCaSchema } from './people-ca.ts';
import { overridesSchema } from './profile-overrides.ts';
import { renewalSchema } from './renewal.ts';
import { otlpSchema, sinksSchema, tracesSchema } from './sinks.ts';
import { BUNDLE_SOURCE, trustDomainName, trustDomainsSchema, workloadApiSchema } from './trust-domains.ts';

const RESTART_FOR_LISTENER = restart('listeners are opened at startup');
const RESTART_FOR_PASSKEYS = restart('passkeys are bound to the origin of the approval pages');
const RESTART_FOR_ISSUERS = restart('issuer URLs contain the publication address');
const RESTART_FOR_LOG = restart('it identifies the audit log');
const RESTART_FOR_USERS = restart('a process cannot change its user');

const PIN_SOURCE = rules.irrelevant('a PIN change moves it, and the token checks the PIN');
const PORT = rules.irrelevant('the port does not decide who can connect');

const pin = group({
  file: setting(path('pin').optional(), {
    description:
      'A file of mode 0400 or 0600, in UTF-8, or in UTF-16 with a byte-order mark. The mark and trailing newlines are not part of the PIN.',
    reload: LIVE,
    security: { ...PIN_SOURCE, isSecret: (file: string) => !looksLikePath(file) },
  }),
  sealed: setting(path('sealed-pin').optional(), {
    description: `The encrypted PIN from ${commandName('pin seal')}. The token waits until custodians unseal it into \`file\`, which must be on tmpfs or ramfs.`,
    reload: LIVE,
    security: { ...rules.REMOVING_WEAKENS, report: () => true },
  }),
  credential: setting(credential('pin-credential').optional(), {
    description: 'The name of a systemd credential (`LoadCredential=`), read from `$CREDENTIALS_DIRECTORY`.',
    reload: LIVE,
    security: { ...PIN_SOURCE, isSecret: (name: string) => !looksLikeCredential(name) },
  }),
  command: setting(program('pin-command').optional(), {
    description:
      'The absolute path and arguments of a program that prints the PIN. It runs without a shell, and only the worker reads its output.',
    reload: LIVE,
    security: { ...PIN_SOURCE, isSecret: () => true },
  }),
}).describe(
  'The source of the user PIN. Set exactly one of `file`, `credential` and `command`. The PIN itself cannot be written here.',
);

const tokenIdentity = z
  .string()
  .regex(
    /^[A-Za-z0-9][A-Za-z0-9._-]{0,15}$/,
    'must be 1 to 16 letters, digits, dots, dashes and underscores',
  );

const firmwareCondition = z
  .string()
  .refine(isFirmwareCondition, 'must be a condition on a version, such as ">=7.8.4"');

const tokenRequirements = group({
  firmware: setting(firmwareCondition.optional(), {
    description:
      'A comparison operator (`>=`, `>`, `=`, `<=` or `<`) and a version, in quotes. PKCS#11 reports only the major and minor version, so a token that reports `7.8` does not satisfy `>=7.8.4`.',
    reload: LIVE,
    security: rules.REMOVING_WEAKENS,
  }),
  mode: setting(z.literal('fips').optional(), {
    description:
      '`fips` requires the token to report a NIST (CMVP) validation. Only modules that implement PKCS#11 3.2 or later can report one.',
    reload: LIVE,
    security: rules.REMOVING_WEAKENS,
  }),
});

const environment = markAsPath('module-variable', z.record(z.string(), z.string().max(4096)));

const systemGroups = z
  .array(z.string().regex(/^[a-z_][a-z0-9_-]{0,31}$/, 'must be the name of a group'))
  .max(16);

const token = group({
  name: setting(itemName(), {
    description: `The name that identifies the token in commands such as ${commandName('tokens')} and ${commandName('keys create --token')}.`,
    reload: LIVE,
    security: rules.ITEM_NAME,
  }),
  module: setting(path('module'), {
    description: 'The absolute path of the PKCS#11 library.',
    reload: LIVE,
    security: rules.ANY,
  }),
  profile: setting(z.enum(PROFILE_NAMES).default('generic'), {
    description: 'The HSM profile, which describes the module’s known capabilities and quirks.',
    reload: LIVE,
    security: rules.ANY,
  }),
  overrides: overridesSchema,
  serial: setting(z.string().min(1).max(16).optional(), {
    description:
      'The token’s serial number, in quotes. Set either this or `label`. Slot numbers are not used.',
    reload: LIVE,
    security: rules.ANY,
  }),
  label: setting(z.string().min(1).max(32).optional(), {
    description: 'The token’s label. Rejected at startup if two tokens have this label.',
    reload: LIVE,
    security: rules.ANY,
  }),
  identity: setting(tokenIdentity.optional(), {
    description:
      'Replaces a serial that is blank, all zeros or `unknown`. Requires `label`. Keys are filed under it, so it must be unique to the device and never change.',
    reload: LIVE,
    security: rules.ANY,
  }),
  login: setting(z.enum(LOGINS).optional(), {
    description:
      'How the worker logs in. The default is `user`. `crypto-user` is Luna’s role that uses keys but cannot create or destroy them. `none` is for a token that requires no login, and replaces `pin`.',
    reload: LIVE,
    security: rules.ANY,
  }),
  pin: pin.prefault({}),
  next_pin: setting(pin.optional(), {
    description: `The source of the new PIN for ${commandName('tokens change-pin')}. After the change, the broker logs in with it until you move it to \`pin\`.`,
    reload: LIVE,
    security: PIN_SOURCE,
  }),
  require: setting(tokenRequirements.optional(), {
    description: `Conditions on the properties that the token reports, as shown by ${commandName('tokens list')}. A token that fails them is never sent the PIN and is not used; ${commandName('status')} shows why.`,
    reload: LIVE,
    security: rules.REMOVING_WEAKENS,
  }),
  usage_api: setting(usageApiSchema.optional(), {
    description:
      'For a NetHSM in `reconciliation.tokens`: the REST API from which the worker reads each key’s usage counter, with the PIN. Only a worker with this setting keeps its network permission.',
    reload: LIVE,
    security: rules.ANY,
  }),
  region: setting(region().optional(), {
    description: 'The device’s region. Required if the broker has a `region`, and not allowed otherwise.',
    reload: LIVE,
    security: rules.ANY,
  }),
  sessions: setting(z.int().min(1).max(1024).default(8), {
    description: 'The number of PKCS#11 sessions to keep open, which limits concurrent operations.',
    reload: LIVE,
    security: rules.CAPACITY,
  }),
  directory: setting(path('token-directory').default('.'), {
    description: 'The worker’s working directory, for modules that read relative paths.',
    reload: LIVE,
    security: rules.ANY,
  }),
  environment: setting(environment.default({}), {
    description:
      'Environment variables for the module, such as `SOFTHSM2_CONF`. The worker inherits no others. Never put a PIN here.',
    reload: LIVE,
    security: rules.ENVIRONMENT,
  }),
  groups: setting(systemGroups.default([]), {
    description:
      'Supplementary groups for the worker, if the module requires them. openCryptoki requires `pkcs11`.',
    reload: LIVE,
    security: rules.MORE_WEAKENS,
  }),
  hang_limit: setting(duration({ min: '1s', max: '10m' }).prefault('10s'), {
    description:
      'If one PKCS#11 call takes longer than this, the broker treats the module as hung, kills the worker and starts a new one. Key administration gets 12 times as long, and key generation at least 11 minutes.',
    reload: LIVE,
    security: rules.CAPACITY,
  }),
});

const dnsName = () =>
  z
    .string()
    .regex(
      /^(?=.{1,253}$)[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$/,
      'must be a DNS name in lower case',
    );

const pages = group({
  address: setting(listenAddress().prefault('127.0.0.1:7445'), {
    description: 'The IP address and port to listen on for browsers.',
    reload: RESTART_FOR_LISTENER,
    security: rules.INTERFACE,
  }),
  name: setting(dnsName(), {
    description:
      'The DNS name in the pages’ URL. Passkeys are bound to it, so every approver must enrol again if it changes.',
    reload: RESTART_FOR_PASSKEYS,
    security: rules.ANY,
  }),
  public_port: setting(z.int().min(1).max(65_535).optional(), {
    description:
      'The port in the pages’ URL, if traffic is forwarded from another port. Defaults to the port of `address`.',
    reload: RESTART_FOR_PASSKEYS,
    security: PORT,
  }),
  certificate: setting(path('certificate'), {
    description:
      'A PEM file with a certificate for `name` that browsers trust, and its intermediates. Reloaded when it changes.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
  key: setting(path('private-key'), {
    description: 'A PEM file of mode 0400 or 0600 with the certificate’s private key.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
});

const publication = group({
  ...pages.shape,
  address: setting(listenAddress().prefault('127.0.0.1:7446'), {
    description: 'The IP address and port to listen on for verifiers.',
    reload: RESTART_FOR_LISTENER,
    security: rules.INTERFACE,
  }),
  name: setting(dnsName(), {
    description:
      'The DNS name in published URLs. JWT issuer URLs contain it, so changing it changes the issuers.',
    reload: RESTART_FOR_ISSUERS,
    security: rules.ANY,
  }),
  public_port: setting(z.int().min(1).max(65_535).optional(), {
    description:
      'The port in published URLs, if traffic is forwarded from another port. Defaults to the port of `address`.',
    reload: RESTART_FOR_ISSUERS,
    security: PORT,
  }),
  certificate: setting(path('certificate'), {
    description:
      'A PEM file with a certificate for `name` that verifiers trust, and its intermediates. Reloaded when it changes.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
});

const dataId = z
  .string()
  .regex(
    /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/,
    'must be the ID of the state directory, a UUID in lower case',
  );

const logKey = z
  .string()
  .regex(/^lastmile\/[A-Za-z0-9._-]{1,64}$/, 'must be a key under `lastmile/`, such as lastmile/log');

const retention = group({
  keep: setting(duration({ min: '7d', max: '36500d' }), {
    description: 'The minimum time that entries stay in the audit log.',
    reload: LIVE,
    security: rules.LOWER_WEAKENS,
  }),
  archive: setting(path('log-directory'), {
    description:
      'The directory that receives older entries. It must exist and be dedicated to this log. Lastmile never deletes entries from it.',
    reload: LIVE,
    security: rules.ANY,
  }),
});

const courier = group({
  destinations: setting(z.array(destinationSchema).min(1).max(32), {
    description: 'The recipients of notifications. The egress process cannot notify any other address.',
    reload: LIVE,
    security: rules.RECIPIENT,
  }),
  give_up_after: setting(duration({ min: '1m', max: '30d' }).prefault('1d'), {
    description:
      'How long to retry a notification. After that, it is dropped and the operational log reports it.',
    reload: LIVE,
    security: rules.LOWER_WEAKENS,
  }),
});

export const configSchema = group({
  version: setting(z.literal(1), {
    description: 'The version of the file format.',
    reload: restart('it determines how the file is parsed'),
    security: rules.irrelevant('it has one valid value'),
  }),
  profile: setting(z.enum(['development', 'production']), {
    description: `The deployment profile. \`development\` listens on loopback only. \`production\` rejects the development files that ${commandName('init')} creates, and any file that other users can modify, directly or through a parent directory.`,
    reload: restart('the startup checks depend on it'),
    security: rules.strongestFirst('production', 'development'),
  }),
  trust_domain: setting(trustDomainName(), {
    description: 'The SPIFFE trust domain of the broker and its operators.',
    reload: restart('the policy and all connections depend on it'),
    security: rules.ANY,
  }),
  region: setting(region().optional(), {
    description:
      'The broker’s region. The broker uses tokens in other regions only for rules with `other-regions`.',
    reload: restart('the region is a property of the machine'),
    security: rules.ANY,
  }),
  trust_bundle: setting(path('trust-bundle').optional(), {
    description:
      'A file with the trust domain’s authorities: PEM roots, or a SPIFFE bundle (JWKS), which can also contain JWT-SVID keys. Reloaded atomically when it changes; connections that depend on a removed root are closed. Omit it to get the bundle from `workload_api`.',
    reload: BUNDLE_SOURCE,
    security: rules.TRUST_FILE,
  }),
  trust_domains: trustDomainsSchema,
  people_ca: peopleCaSchema,
  renewal: renewalSchema,
  workload_api: workloadApiSchema,
  broker: group({
    certificate: setting(path('certificate').optional(), {
      description:
        'A PEM file with the broker’s X.509-SVID and its intermediates. Reloaded when it changes, once it matches the key. Omit it to get the SVID from `workload_api`.',
      reload: LIVE,
      security: rules.OWN_CREDENTIAL,
    }),
    key: setting(path('private-key').optional(), {
      description: 'A PEM file of mode 0400 or 0600 with the certificate’s private key.',
      reload: LIVE,
      security: rules.OWN_CREDENTIAL,
    }),
    dns_name: setting(dnsName().optional(), {
      description: 'A DNS name that appears only in this certificate. Standard gRPC clients verify it.',
      reload: LIVE,
      security: rules.OWN_CREDENTIAL,
    }),
    evidence: brokerEvidenceSchema,
  })
    .prefault({})
    .describe('The broker’s TLS server identity and hardware evidence.'),
  listen: group({
    workloads: setting(listenAddress().prefault('127.0.0.1:7443'), {
      description: 'The address for workloads. It serves key use only.',
      reload: RESTART_FOR_LISTENER,
      security: rules.INTERFACE,
    }),
    gateways: setting(z.int().min(1).max(64).default(1), {
      description: 'The number of gateway processes that share the `workloads` port.',
      reload: RESTART_FOR_LISTENER,
      security: rules.CAPACITY,
    }),
    balancers: setting(z.array(network()).max(256).default([]), {
      description:
        'The addresses or networks of load balancers, such as `10.0.3.0/28`. Their connections to `listen.workloads` must start with a PROXY v2 header, and all other connections must not. Rules, limits and audit entries use the client address from the header.',
      reload: LIVE,
      // Without its entry, a balancer's clients all get its address, which a rule may allow.
      security: rules.ANY_MEMBER,
    }),
    control: setting(listenAddress().prefault('127.0.0.1:7444'), {
      description: 'The address for operators and auditors. Keep it on loopback or on a separate network.',
      reload: RESTART_FOR_LISTENER,
      security: rules.INTERFACE,
    }),
    pages: setting(pages.optional(), {
      description:
        'The web pages on which approvers review requests and approve them with passkeys. The control gateway serves them. Disabled if omitted.',
      reload: RESTART_FOR_LISTENER,
      security: rules.ADDING_WEAKENS,
    }),
    publication: setting(publication.optional(), {
      description:
        'Serves public keys (JWKS) and their status to unauthenticated verifiers, from a separate process. The policy’s `keys` section selects the keys to publish. Disabled if omitted.',
      reload: RESTART_FOR_LISTENER,
      security: rules.ANY,
    }),
    metrics: setting(listenAddress().optional(), {
      description:
        'The address that serves `/metrics`, `/livez` and `/readyz`, such as `127.0.0.1:9464`. A separate process serves them over plain HTTP without authentication. Disabled if omitted.',
      reload: RESTART_FOR_LISTENER,
      security: rules.INTERFACE,
    }),
  })
    .prefault({})
    .describe('The IP addresses and ports to listen on. Port 0 selects a free port.'),
  administrators: setting(z.array(z.string().min(1).max(2048)).min(1).max(64), {
    description:
      'SPIFFE IDs that may call every Admin and Audit method, even before the policy defines any roles. If the policy has `governance`, adding one needs a restart.',
    reload: { kind: 'governed', as: 'administrators' },
    security: rules.MORE_WEAKENS,
  }),
  attestation: attestationSchema,
  policy: setting(path('policy'), {
    description:
      'The policy file, reloaded atomically when it changes. In a cluster, [editing it has no effect](../guides/cluster.md#change-the-policy).',
    reload: restart('the policy is updated by editing the existing file'),
    security: rules.irrelevant('posture compares the active policy itself'),
  }),
  state: setting(path('state-directory'), {
    description: 'The directory for persistent state: the key catalog, freezes, counters and login attempts.',
    reload: restart('the state database is open and locked'),
    security: rules.ANY,
  }),
  data_id: setting(dataId.optional(), {
    description:
      'Pins the ID of the `state` directory. The broker then [refuses to start without its data](../guides/backup-restore.md#notice-missing-data).',
    reload: LIVE,
    security: rules.REMOVING_WEAKENS,
  }),
  audit: group({
    directory: setting(path('log-directory'), {
      description: 'The directory for the audit log.',
      reload: RESTART_FOR_LOG,
      security: rules.ANY,
    }),
    origin: setting(logOrigin().optional(), {
      description:
        'A unique name for this audit log, such as `example.org/lastmile/1`. It is the first line of every checkpoint. Set either this or `origin_file`.',
      reload: RESTART_FOR_LOG,
      security: rules.ANY,
    }),
    origin_file: setting(path('origin').optional(), {
      description:
        'A file that contains the origin, so that the brokers of a cluster can share lastmile.yaml. Such a member refuses to start if it has lost its data.',
      reload: RESTART_FOR_LOG,
      security: rules.irrelevant('`audit.origin` has its content'),
    }),
    key: setting(logKey.default('lastmile/log'), {
      description:
        'The Ed25519 or ES256 key that signs checkpoints. Keys under `lastmile/` cannot be used by workloads.',
      reload: RESTART_FOR_LOG,
      security: rules.ANY,
    }),
    create_key: setting(z.enum(['Ed25519', 'ES256']).optional(), {
      description:
        'Create `audit.key` with this algorithm at the first start. In a cluster, the first member creates it. It has no effect after a restore, or once the broker has had a log key.',
      reload: LIVE,
      security: rules.irrelevant('it has no effect after the first start'),
    }),
    checkpoint_interval: setting(duration({ min: '100ms', max: '1h' }).prefault('1s'), {
      description: 'How often to sign a checkpoint if the log has grown.',
      reload: LIVE,
      security: rules.HIGHER_WEAKENS,
    }),
    heads_interval: setting(duration({ min: '1s', max: '1d' }).prefault('5m'), {
      description:
        'How often to write a `log.heads` entry, which commits to the head of every per-subject chain. An idle log gets one too, so monitors can use it as a heartbeat.',
      reload: LIVE,
      security: rules.HIGHER_WEAKENS,
    }),
    public_tiles: setting(z.boolean().default(false), {
      description:
        'Serves the checkpoint and the hash tiles without authentication, under `/log/` on `listen.publication`. They reveal how fast the log grows, but not the content of its entries.',
      reload: LIVE,
      security: rules.ON_WEAKENS,
    }),
    compression: setting(z.enum(['none', 'zstd']).default('none'), {
      description:
        'With `zstd`, the broker compresses the full entry bundles in the log, and those that it archives. Hashes, proofs and served bytes do not change.',
      reload: LIVE,
      security: rules.irrelevant('it changes the encoding of entries, but not their content'),
    }),
    witnesses: witnessesSchema,
    retention: setting(retention.optional(), {
      description:
        'Moves old entries and evidence to an archive, and keeps their hashes. If omitted, the log keeps everything.',
      reload: LIVE,
      security: rules.ADDING_WEAKENS,
    }),
    refusal_window: setting(duration({ min: '1s', max: '1h' }).prefault('60s'), {
      description: 'Repeats of the same refusal within this time are combined into one entry.',
      reload: LIVE,
      security: rules.HIGHER_WEAKENS,
    }),
    refusal_quota: setting(size({ min: '16KiB', max: '1GiB' }).prefault('1MiB'), {
      description:
        'The audit log space that one workload’s refusals may use per hour. Beyond it, the broker closes the workload’s connections.',
      reload: LIVE,
      security: rules.HIGHER_WEAKENS,
    }),
    sinks: sinksSchema,
  }).describe('The tamper-evident audit log.'),
  courier: setting(courier.optional(), {
    description:
      'Sends notifications when an approval request is pending, approved or rejected, and when emergency access is used.',
    reload: LIVE,
    security: rules.RECIPIENT,
  }),
  egress: egressSchema,
  tokens: setting(z.array(token).min(1).max(64), {
    description: 'The HSM tokens that hold keys. Each has its own worker process.',
    reload: LIVE,
    security: rules.ANY,
  }),
  pin_max_age: setting(duration({ min: '1d', max: '3650d' }).prefault('365d'), {
    description:
      'How long a token’s PIN may go [without a recorded change](../guides/pin-age.md) before `pin-old` warns.',
    reload: LIVE,
    security: rules.HIGHER_WEAKENS,
  }),
  reconciliation: reconciliationSchema,
  anomaly_detection: anomalyDetectionSchema,
  accepted_risks: acceptedRisksSchema,
  cluster: clusterSchema,
  isolation: group({
    mode: setting(z.enum(['users', 'shared', 'auto']).optional(), {
      description:
        '`users` runs each child process as its own user, which requires starting the broker as root. `shared` runs all processes as one user, which in production must not be root. `auto` selects `users` if possible. Production defaults to `users` and refuses `auto`, the default in development.',
      reload: RESTART_FOR_USERS,
      security: rules.strongestFirst('users', 'auto', 'shared'),
    }),
    uid: setting(z.int().min(1).max(2_147_483_647).optional(), {
      description:
        'With `shared`, the only user id that may start the broker. Commands that root runs then accept that user’s files. Omit it if the platform assigns the id.',
      reload: RESTART_FOR_USERS,
      security: rules.ANY,
    }),
    gid: setting(z.int().min(1).max(2_147_483_647).optional(), {
      description: 'That user’s own group id, which may read the broker’s secrets. Defaults to `uid`.',
      reload: RESTART_FOR_USERS,
      security: rules.ANY,
    }),
    uid_base: setting(z.int().min(1000).max(2_000_000_000).default(64_000), {
      description: 'The first user id of the range assigned to child processes.',
      reload: RESTART_FOR_USERS,
      security: rules.ANY,
    }),
  })
    .prefault({})
    .describe('Isolates the broker’s processes from each other by user id.'),
  limits: group({
    max_deadline: setting(duration({ min: '100ms', max: '10m' }).prefault('30s'), {
      description:
        'The maximum request deadline. It also applies to requests that set none. Operators’ calls that wait for key generation may take an hour instead.',
      reload: LIVE,
      security: rules.CAPACITY,
    }),
    max_connections: setting(z.int().min(1).max(1_000_000).default(4096), {
      description:
        'The maximum number of established connections per gateway. Pending handshakes have a separate limit.',
      reload: LIVE,
      security: rules.CAPACITY,
    }),
    max_connections_per_address: setting(z.int().min(1).max(1_000_000).default(1024), {
      description: 'The maximum number of established connections per gateway from one IP address.',
      reload: LIVE,
      security: rules.HIGHER_WEAKENS,
    }),
    max_connection_age: setting(duration({ min: '5s', max: '30d' }).optional(), {
      description:
        'The age by which a workload’s connection is ended gracefully, so that a load balancer can spread clients again. Disabled if omitted.',
      reload: LIVE,
      security: rules.CAPACITY,
    }),
    max_streams_per_connection: setting(z.int().min(1).max(65_536).default(256), {
      description: 'The maximum number of concurrent HTTP/2 streams per connection.',
      reload: restart('gateways set it when their HTTP/2 server starts'),
      security: rules.CAPACITY,
    }),
    max_stream_in_flight: setting(z.int().min(1).max(65_536).default(256), {
      description:
        'The maximum number of unanswered messages on one `SignStream`. At the limit, the gateway stops reading the stream.',
      reload: LIVE,
      security: rules.CAPACITY,
    }),
    max_requests_per_workload: setting(z.int().min(1).max(16_384).default(1024), {
      description:
        'The maximum number of concurrent requests per SPIFFE ID and gateway. Further requests from that workload get `BUSY`; other workloads are unaffected.',
      reload: LIVE,
      security: rules.HIGHER_WEAKENS,
    }),
  })
    .prefault({})
    .describe('Limits on the resources that callers can occupy.'),
  telemetry: group({
    metrics_file: setting(path('metrics').optional(), {
      description:
        'A file to which metrics are written in the Prometheus text format, for the node exporter’s textfile collector, such as `/var/lib/prometheus/node-exporter/lastmile.prom`. Its directory must exist. Disabled if omitted.',
      reload: LIVE,
      // Alerts depend on metrics.
      security: rules.REMOVING_WEAKENS,
    }),
    interval: setting(duration({ min: '1s', max: '1h' }).prefault('15s'), {
      description: 'How often to export metrics.',
      reload: LIVE,
      security: rules.HIGHER_WEAKENS,
    }),
    otlp: otlpSchema,
    traces: tracesSchema,
    log_level: setting(z.enum(['info', 'warn', 'error']).default('info'), {
      description:
        'The minimum level of the operational log on standard error. A few startup and upgrade lines are always written. The audit log is unaffected.',
      reload: LIVE,
      security: rules.irrelevant('the audit log is unaffected'),
    }),
  })
    .prefault({})
    .describe(
      'Metrics, traces and the operational log. Metrics and traces contain no workload or key names.',
    ),
});

export type ConfigDocument = z.output<typeof configSchema>;
