/**
 * Defines the schema of lastmile.yaml, which refers to secrets but never contains them. `npm run docs` generates
 * docs/reference/configuration.md and the JSON Schema from the descriptions.
 */

import { z } from 'zod';
import { isFirmwareCondition } from '../../../hsm-adapters/firmware.ts';
import { PROFILE_NAMES } from '../../../hsm-adapters/profiles/profiles.ts';
import { commandName } from '../../common/command-hint.ts';
import { credential, markAsPath, path, program } from '../../common/config/paths.ts';
import { duration, listenAddress, logOrigin, network, region, size } from '../../common/config/values.ts';
import { anomalyDetectionSchema } from '../../incident/findings/config.ts';
import { reconciliationSchema } from '../../incident/reconciliation/config.ts';
import { attestationSchema } from './attestation.ts';
import { brokerEvidenceSchema } from './broker-evidence.ts';
import { clusterSchema } from './cluster.ts';
import { egressSchema } from './egress.ts';
import { destinationSchema, witnessesSchema } from './pages-and-egress.ts';
import { peopleCaSchema } from './people-ca.ts';
import { overridesSchema } from './profile-overrides.ts';
import { otlpSchema, sinksSchema, tracesSchema } from './sinks.ts';
import { trustDomainName, trustDomainsSchema, workloadApiSchema } from './trust-domains.ts';

const pin = z
  .strictObject({
    file: path('pin')
      .optional()
      .describe(
        'A file of mode 0400 or 0600, in UTF-8, or in UTF-16 with a byte-order mark. The mark and trailing newlines are not part of the PIN.',
      ),
    sealed: path('sealed-pin')
      .optional()
      .describe(
        `The encrypted PIN from ${commandName('pin seal')}. The token waits until custodians unseal it into \`file\`, which must be on tmpfs or ramfs.`,
      ),
    credential: credential('pin-credential')
      .optional()
      .describe('The name of a systemd credential (`LoadCredential=`), read from `$CREDENTIALS_DIRECTORY`.'),
    command: program('pin-command')
      .optional()
      .describe(
        'The absolute path and arguments of a program that prints the PIN. It runs without a shell, and only the worker reads its output.',
      ),
  })
  .describe(
    'The source of the user PIN. Set exactly one of `file`, `credential` and `command`. The PIN itself cannot be written here.',
  );

const token = z.strictObject({
  name: z
    .string()
    .regex(/^[a-z0-9][a-z0-9-]{0,62}$/, 'must be 1 to 63 of a-z, 0-9 and dash')
    .describe(
      `The name that identifies the token in commands such as ${commandName('tokens')} and ${commandName('keys create --token')}.`,
    ),
  module: path('module').describe('The absolute path of the PKCS#11 library.'),
  profile: z
    .enum(PROFILE_NAMES)
    .default('generic')
    .describe('The HSM profile, which describes the module’s known capabilities and quirks.'),
  overrides: overridesSchema.optional(),
  serial: z
    .string()
    .min(1)
    .max(16)
    .optional()
    .describe('The token’s serial number, in quotes. Set either this or `label`. Slot numbers are not used.'),
  label: z
    .string()
    .min(1)
    .max(32)
    .optional()
    .describe('The token’s label. Rejected at startup if two tokens have this label.'),
  identity: z
    .string()
    .regex(
      /^[A-Za-z0-9][A-Za-z0-9._-]{0,15}$/,
      'must be 1 to 16 letters, digits, dots, dashes and underscores',
    )
    .optional()
    .describe(
      'Replaces a serial that is blank, all zeros or `unknown`. Requires `label`. Keys are filed under it, so it must be unique to the device and never change.',
    ),
  pin,
  next_pin: pin
    .optional()
    .describe(
      `The source of the new PIN for ${commandName('tokens change-pin')}. After the change, the broker logs in with it until you move it to \`pin\`.`,
    ),
  require: z
    .strictObject({
      firmware: z
        .string()
        .refine(isFirmwareCondition, 'must be a condition on a version, such as ">=7.8.4"')
        .optional()
        .describe(
          'A comparison operator (`>=`, `>`, `=`, `<=` or `<`) and a version, in quotes. PKCS#11 reports only the major and minor version, so a token that reports `7.8` does not satisfy `>=7.8.4`.',
        ),
      mode: z
        .literal('fips')
        .optional()
        .describe(
          '`fips` requires the token to report a NIST (CMVP) validation. Only modules that implement PKCS#11 3.2 or later can report one.',
        ),
    })
    .optional()
    .describe(
      `Conditions on the properties that the token reports, as shown by ${commandName('tokens list')}. A token that fails them is never sent the PIN and is not used; ${commandName('status')} shows why.`,
    ),
  region: region()
    .optional()
    .describe('The device’s region. Required if the broker has a `region`, and not allowed otherwise.'),
  sessions: z
    .int()
    .min(1)
    .max(1024)
    .default(8)
    .describe('The number of PKCS#11 sessions to keep open, which limits concurrent operations.'),
  directory: path('token-directory')
    .default('.')
    .describe('The worker’s working directory, for modules that read relative paths.'),
  environment: markAsPath('module-variable', z.record(z.string(), z.string().max(4096)))
    .default({})
    .describe(
      'Environment variables for the module, such as `SOFTHSM2_CONF`. The worker inherits no others. Never put a PIN here.',
    ),
  groups: z
    .array(z.string().regex(/^[a-z_][a-z0-9_-]{0,31}$/, 'must be the name of a group'))
    .max(16)
    .default([])
    .describe(
      'Supplementary groups for the worker, if the module requires them. openCryptoki requires `pkcs11`.',
    ),
  hang_limit: duration({ min: '1s', max: '10m' })
    .prefault('10s')
    .describe(
      'If one PKCS#11 call takes longer than this, the broker treats the module as hung, kills the worker and starts a new one.',
    ),
});

const dnsName = (meaning: string) =>
  z
    .string()
    .regex(
      /^(?=.{1,253}$)[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$/,
      'must be a DNS name in lower case',
    )
    .describe(meaning);

const pages = z
  .strictObject({
    address: listenAddress()
      .prefault('127.0.0.1:7445')
      .describe('The IP address and port to listen on for browsers.'),
    name: dnsName(
      'The DNS name in the pages’ URL. Passkeys are bound to it, so every approver must enrol again if it changes.',
    ),
    public_port: z
      .int()
      .min(1)
      .max(65_535)
      .optional()
      .describe(
        'The port in the pages’ URL, if traffic is forwarded from another port. Defaults to the port of `address`.',
      ),
    certificate: path('certificate').describe(
      'A PEM file with a certificate for `name` that browsers trust, and its intermediates. Reloaded when it changes.',
    ),
    key: path('private-key').describe('A PEM file of mode 0400 or 0600 with the certificate’s private key.'),
  })
  .describe(
    'The web pages on which approvers review requests and approve them with passkeys. The control gateway serves them. Disabled if omitted.',
  );

const publication = z
  .strictObject({
    ...pages.shape,
    address: listenAddress()
      .prefault('127.0.0.1:7446')
      .describe('The IP address and port to listen on for verifiers.'),
    name: dnsName(
      'The DNS name in published URLs. JWT issuer URLs contain it, so changing it changes the issuers.',
    ),
    public_port: pages.shape.public_port.describe(
      'The port in published URLs, if traffic is forwarded from another port. Defaults to the port of `address`.',
    ),
    certificate: path('certificate').describe(
      'A PEM file with a certificate for `name` that verifiers trust, and its intermediates. Reloaded when it changes.',
    ),
  })
  .describe(
    'Serves public keys (JWKS) and their status to unauthenticated verifiers, from a separate process. The policy’s `keys` section selects the keys to publish. Disabled if omitted.',
  );

export const configSchema = z.strictObject({
  version: z.literal(1).describe('The version of the file format.'),
  profile: z
    .enum(['development', 'production'])
    .describe(
      `The deployment profile. \`development\` listens on loopback only. \`production\` rejects the development files that ${commandName('init')} creates, and any file that other users can modify, directly or through a parent directory.`,
    ),
  trust_domain: trustDomainName().describe('The SPIFFE trust domain of the broker and its operators.'),
  region: region()
    .optional()
    .describe(
      'The broker’s region. The broker uses tokens in other regions only for rules with `other-regions`.',
    ),
  trust_bundle: path('trust-bundle')
    .optional()
    .describe(
      'A file with the trust domain’s authorities: PEM roots, or a SPIFFE bundle (JWKS), which can also contain JWT-SVID keys. Reloaded atomically when it changes; connections that depend on a removed root are closed. Omit it to get the bundle from `workload_api`.',
    ),
  trust_domains: trustDomainsSchema,
  people_ca: peopleCaSchema,
  workload_api: workloadApiSchema,
  broker: z
    .strictObject({
      certificate: path('certificate')
        .describe(
          'A PEM file with the broker’s X.509-SVID and its intermediates. Reloaded when it changes, once it matches the key. Omit it to get the SVID from `workload_api`.',
        )
        .optional(),
      key: path('private-key')
        .optional()
        .describe('A PEM file of mode 0400 or 0600 with the certificate’s private key.'),
      dns_name: dnsName(
        'A DNS name that appears only in this certificate. Standard gRPC clients verify it.',
      ).optional(),
      evidence: brokerEvidenceSchema,
    })
    .prefault({})
    .describe('The broker’s TLS server identity and hardware evidence.'),
  listen: z
    .strictObject({
      workloads: listenAddress()
        .prefault('127.0.0.1:7443')
        .describe('The address for workloads. It serves key use only.'),
      gateways: z
        .int()
        .min(1)
        .max(64)
        .default(1)
        .describe('The number of gateway processes that share the `workloads` port.'),
      balancers: z
        .array(network())
        .max(256)
        .default([])
        .describe(
          'The addresses or networks of load balancers, such as `10.0.3.0/28`. Their connections to `listen.workloads` must start with a PROXY v2 header, and all other connections must not. Rules, limits and audit entries use the client address from the header.',
        ),
      control: listenAddress()
        .prefault('127.0.0.1:7444')
        .describe('The address for operators and auditors. Keep it on loopback or on a separate network.'),
      pages: pages.optional(),
      publication: publication.optional(),
      metrics: listenAddress()
        .optional()
        .describe(
          'The address that serves `/metrics`, `/livez` and `/readyz`, such as `127.0.0.1:9464`. A separate process serves them over plain HTTP without authentication. Disabled if omitted.',
        ),
    })
    .prefault({})
    .describe('The IP addresses and ports to listen on. Port 0 selects a free port.'),
  administrators: z
    .array(z.string().min(1).max(2048))
    .min(1)
    .max(64)
    .describe(
      'SPIFFE IDs that may call every Admin and Audit method, even before the policy defines any roles. If the policy has `governance`, adding one needs a restart.',
    ),
  attestation: attestationSchema,
  policy: path('policy').describe(
    'The policy file, reloaded atomically when it changes. In a cluster, [editing it has no effect](../guides/cluster.md#change-the-policy).',
  ),
  state: path('state-directory').describe(
    'The directory for persistent state: the key catalog, freezes, counters and login attempts.',
  ),
  data_id: z
    .string()
    .regex(
      /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/,
      'must be the ID of the state directory, a UUID in lower case',
    )
    .optional()
    .describe(
      'Pins the ID of the `state` directory. The broker then [refuses to start without its data](../guides/backup-restore.md#notice-missing-data).',
    ),
  audit: z
    .strictObject({
      directory: path('log-directory').describe('The directory for the audit log.'),
      origin: logOrigin()
        .optional()
        .describe(
          'A unique name for this audit log, such as `example.org/lastmile/1`. It is the first line of every checkpoint. Set either this or `origin_file`.',
        ),
      origin_file: path('origin')
        .optional()
        .describe(
          'A file that contains the origin, so that the brokers of a cluster can share lastmile.yaml. Such a member refuses to start if it has lost its data.',
        ),
      key: z
        .string()
        .regex(/^lastmile\/[A-Za-z0-9._-]{1,64}$/, 'must be a key under `lastmile/`, such as lastmile/log')
        .default('lastmile/log')
        .describe(
          'The Ed25519 or ES256 key that signs checkpoints. Keys under `lastmile/` cannot be used by workloads.',
        ),
      create_key: z
        .enum(['Ed25519', 'ES256'])
        .optional()
        .describe(
          'Create `audit.key` with this algorithm at the first start. In a cluster, the first member creates it. It has no effect after a restore, or once the broker has had a log key.',
        ),
      checkpoint_interval: duration({ min: '100ms', max: '1h' })
        .prefault('1s')
        .describe('How often to sign a checkpoint if the log has grown.'),
      heads_interval: duration({ min: '1s', max: '1d' })
        .prefault('5m')
        .describe(
          'How often to write a `log.heads` entry, which commits to the head of every per-subject chain. An idle log gets one too, so monitors can use it as a heartbeat.',
        ),
      public_tiles: z
        .boolean()
        .default(false)
        .describe(
          'Serves the checkpoint and the hash tiles without authentication, under `/log/` on `listen.publication`. They reveal how fast the log grows, but not the content of its entries.',
        ),
      compression: z
        .enum(['none', 'zstd'])
        .default('none')
        .describe(
          'With `zstd`, the broker compresses the full entry bundles in the log, and those that it archives. Hashes, proofs and served bytes do not change.',
        ),
      witnesses: witnessesSchema,
      retention: z
        .strictObject({
          keep: duration({ min: '7d', max: '36500d' }).describe(
            'The minimum time that entries stay in the audit log.',
          ),
          archive: path('log-directory').describe(
            'The directory that receives older entries. It must exist and be dedicated to this log. Lastmile never deletes entries from it.',
          ),
        })
        .optional()
        .describe(
          'Moves old entries and evidence to an archive, and keeps their hashes. If omitted, the log keeps everything.',
        ),
      refusal_window: duration({ min: '1s', max: '1h' })
        .prefault('60s')
        .describe('Repeats of the same refusal within this time are combined into one entry.'),
      refusal_quota: size({ min: '16KiB', max: '1GiB' })
        .prefault('1MiB')
        .describe(
          'The audit log space that one workload’s refusals may use per hour. Beyond it, the broker closes the workload’s connections.',
        ),
      sinks: sinksSchema,
    })
    .describe('The tamper-evident audit log.'),
  courier: z
    .strictObject({
      destinations: z
        .array(destinationSchema)
        .min(1)
        .max(32)
        .describe('The recipients of notifications. The egress process cannot notify any other address.'),
      give_up_after: duration({ min: '1m', max: '30d' })
        .prefault('1d')
        .describe(
          'How long to retry a notification. After that, it is dropped and the operational log reports it.',
        ),
    })
    .optional()
    .describe(
      'Sends notifications when an approval request is pending, approved or rejected, and when emergency access is used.',
    ),
  egress: egressSchema,
  tokens: z
    .array(token)
    .min(1)
    .max(64)
    .describe('The HSM tokens that hold keys. Each has its own worker process.'),
  reconciliation: reconciliationSchema,
  anomaly_detection: anomalyDetectionSchema,
  cluster: clusterSchema,
  isolation: z
    .strictObject({
      mode: z
        .enum(['users', 'shared', 'auto'])
        .optional()
        .describe(
          '`users` runs each child process as its own user, which requires starting the broker as root. `shared` runs all processes as one user, which `status` reports. `auto` selects `users` if possible. Production accepts only `users`, its default; development defaults to `auto`.',
        ),
      uid_base: z
        .int()
        .min(1000)
        .max(2_000_000_000)
        .default(64_000)
        .describe('The first user id of the range assigned to child processes.'),
    })
    .prefault({})
    .describe('Isolates the broker’s processes from each other by user id.'),
  limits: z
    .strictObject({
      max_deadline: duration({ min: '100ms', max: '10m' })
        .prefault('30s')
        .describe('The maximum request deadline. It also applies to requests that set none.'),
      max_connections: z
        .int()
        .min(1)
        .max(1_000_000)
        .default(4096)
        .describe(
          'The maximum number of established connections per gateway. Pending handshakes have a separate limit.',
        ),
      max_connections_per_address: z
        .int()
        .min(1)
        .max(1_000_000)
        .default(1024)
        .describe('The maximum number of established connections per gateway from one IP address.'),
      max_connection_age: duration({ min: '5s', max: '30d' })
        .optional()
        .describe(
          'The age by which a workload’s connection is ended gracefully, so that a load balancer can spread clients again. Disabled if omitted.',
        ),
      max_streams_per_connection: z
        .int()
        .min(1)
        .max(65_536)
        .default(256)
        .describe('The maximum number of concurrent HTTP/2 streams per connection.'),
      max_stream_in_flight: z
        .int()
        .min(1)
        .max(65_536)
        .default(256)
        .describe(
          'The maximum number of unanswered messages on one `SignStream`. At the limit, the gateway stops reading the stream.',
        ),
      max_requests_per_workload: z
        .int()
        .min(1)
        .max(16_384)
        .default(1024)
        .describe(
          'The maximum number of concurrent requests per SPIFFE ID and gateway. Further requests from that workload get `BUSY`; other workloads are unaffected.',
        ),
    })
    .prefault({})
    .describe('Limits on the resources that callers can occupy.'),
  telemetry: z
    .strictObject({
      metrics_file: path('metrics')
        .optional()
        .describe(
          'A file to which metrics are written in the Prometheus text format, for the node exporter’s textfile collector, such as `/var/lib/prometheus/node-exporter/lastmile.prom`. Its directory must exist. Disabled if omitted.',
        ),
      interval: duration({ min: '1s', max: '1h' }).prefault('15s').describe('How often to export metrics.'),
      otlp: otlpSchema,
      traces: tracesSchema,
      log_level: z
        .enum(['info', 'warn', 'error'])
        .default('info')
        .describe(
          'The minimum level of the operational log on standard error. A few startup and upgrade lines are always written. The audit log is unaffected.',
        ),
    })
    .prefault({})
    .describe(
      'Metrics, traces and the operational log. Metrics and traces contain no workload or key names.',
    ),
});

export type ConfigDocument = z.output<typeof configSchema>;
