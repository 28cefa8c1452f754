/**
 * Defines the schema of lastmile.yaml. `node broker/server/config/reference.ts` generates
 * docs/reference/configuration.md and the JSON Schema for editors from the descriptions.
 *
 * The configuration only refers to secrets and never contains them.
 */

import { z } from 'zod';
import { isFirmwareCondition } from '../../../hsm-adapters/firmware.ts';
import { PROFILE_NAMES } from '../../../hsm-adapters/profiles/profiles.ts';
import { commandName } from '../../common/command-hint.ts';
import { credential, leadsTo, path, program } from '../../common/config/paths.ts';
import { duration, listenAddress, logOrigin, network, region, size } from '../../common/config/values.ts';
import { reconciliationSchema } from '../../incident/reconciliation/config.ts';
import { attestationSchema } from './attestation.ts';
import { clusterSchema } from './cluster.ts';
import { egressSchema } from './egress.ts';
import { destinationSchema, witnessesSchema } from './pages-and-courier.ts';
import { otlpSchema, sinksSchema, tracesSchema } from './sinks.ts';
import { trustDomainName, trustDomainsSchema, workloadApiSchema } from './trust-domains.ts';

const pin = z
  .strictObject({
    file: path('pin')
      .optional()
      .describe(
        'A file of mode 0400 or 0600. UTF-8, or UTF-16 with a byte-order mark. The mark and final line ends are not part of the PIN.',
      ),
    credential: credential('pin-credential')
      .optional()
      .describe('The name of a systemd credential (`LoadCredential=`), read from `$CREDENTIALS_DIRECTORY`.'),
    command: program('pin-command')
      .optional()
      .describe(
        'A program by its absolute path, and its arguments. No shell. Its output goes to the worker alone.',
      ),
  })
  .describe(
    'Where the worker gets the user PIN. Exactly one of the three. A PIN itself is never written here.',
  );

const token = z.strictObject({
  name: z
    .string()
    .regex(/^[a-z0-9][a-z0-9-]{0,62}$/, 'must be 1 to 63 of a-z, 0-9 and dash')
    .describe(`What operators call it: ${commandName('tokens')}, ${commandName('keys create --token')}.`),
  module: path('module').describe('The PKCS#11 library, by its absolute path.'),
  profile: z.enum(PROFILE_NAMES).default('generic').describe('What is known about this module.'),
  serial: z
    .string()
    .min(1)
    .max(16)
    .optional()
    .describe('The serial number of the token, in quotes. This or `label`; the slot number does not matter.'),
  label: z
    .string()
    .min(1)
    .max(32)
    .optional()
    .describe('The label of the token. Refused at start when two have it.'),
  pin,
  next_pin: pin
    .optional()
    .describe(
      `Where the PIN comes from that ${commandName('tokens change-pin')} gives the token. It is used from that change on, until you make it \`pin\`.`,
    ),
  require: z
    .strictObject({
      firmware: z
        .string()
        .refine(isFirmwareCondition, 'must be a condition on a version, such as ">=7.8.4"')
        .optional()
        .describe(
          'A version behind `>=`, `>`, `=`, `<=` or `<`, in quotes. PKCS#11 tells two numbers of it: a token that says `7.8` does not fulfil `>=7.8.4`, for nobody can know.',
        ),
      mode: z
        .literal('fips')
        .optional()
        .describe(
          '`fips`: the token says that it is validated by NIST (CMVP), which modules can do from PKCS#11 3.2 on. Others do not fulfil it.',
        ),
    })
    .optional()
    .describe(
      `What the token has to say of itself (${commandName('tokens list')} shows it). Otherwise it gets no PIN and serves nothing, and ${commandName('status')} says why.`,
    ),
  region: region()
    .optional()
    .describe('Where the device stands. Every token has one where the broker has, and none otherwise.'),
  sessions: z
    .int()
    .min(1)
    .max(1024)
    .default(8)
    .describe('PKCS#11 sessions kept open: how many operations run at once.'),
  directory: path('token-directory')
    .default('.')
    .describe('Working directory of the worker. Some modules read relative paths.'),
  environment: leadsTo('module-variable', z.record(z.string(), z.string().max(4096)))
    .default({})
    .describe(
      'Variables that the module needs, such as `SOFTHSM2_CONF`. The worker has no others. Never a PIN.',
    ),
  groups: z
    .array(z.string().regex(/^[a-z_][a-z0-9_-]{0,31}$/, 'must be the name of a group'))
    .max(16)
    .default([])
    .describe('Groups that the worker keeps, where the module insists (openCryptoki: `pkcs11`).'),
  hang_limit: duration({ min: '1s', max: '10m' })
    .prefault('10s')
    .describe(
      'A single call that takes longer means that the module hangs: the worker is killed and replaced.',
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
    address: listenAddress().prefault('127.0.0.1:7445').describe('IP address and port, for browsers.'),
    name: dnsName(
      'The DNS name in the address bar. Passkeys are bound to it: with another name, everybody has to enrol again.',
    ),
    public_port: z
      .int()
      .min(1)
      .max(65_535)
      .optional()
      .describe('The port in the address bar, where something forwards it. Default: that of `address`.'),
    certificate: path('certificate').describe(
      'PEM file: a certificate for that name that browsers trust, and intermediates. Watched like that of the broker.',
    ),
    key: path('private-key').describe('PEM file with its private key, of mode 0400 or 0600.'),
  })
  .describe(
    'The pages on which approvers read acts and approve them with passkeys, served by the process of `control`. Without it there are none.',
  );

const publication = z
  .strictObject({
    ...pages.shape,
    address: listenAddress().prefault('127.0.0.1:7446').describe('IP address and port, for verifiers.'),
    name: dnsName(
      'The DNS name in the addresses of what is published. Issuers of tokens are named by it: with another name, they are others.',
    ),
    public_port: pages.shape.public_port.describe(
      'The port in those addresses, where something forwards it. Default: that of `address`.',
    ),
    certificate: path('certificate').describe(
      'PEM file: a certificate for that name that verifiers trust, and intermediates. Watched like that of the broker.',
    ),
  })
  .describe(
    'Where verifiers who are no clients ask for public keys (JWKS) and their status, served by a process of its own. What is published, `keys` of the policy says. Without it nothing is.',
  );

export const configSchema = z.strictObject({
  version: z.literal(1).describe('Of the format.'),
  profile: z
    .enum(['development', 'production'])
    .describe(
      `\`development\` listens on loopback only. \`production\` refuses what ${commandName('init')} makes for development, and every file that others can change, also by a directory on the way to it.`,
    ),
  trust_domain: trustDomainName().describe('The SPIFFE trust domain of the broker and its operators.'),
  region: region()
    .optional()
    .describe(
      'Where this broker stands. It uses the tokens of its own region, and those of another only where a rule has `other-regions`.',
    ),
  trust_bundle: path('trust-bundle')
    .optional()
    .describe(
      'File with its authorities: PEM roots, or a SPIFFE bundle (JWKS), which can hold the keys of JWT-SVIDs too. Watched, and taken up whole when it changes; connections that rest on a root that is gone are ended. This or `workload_api`.',
    ),
  trust_domains: trustDomainsSchema,
  workload_api: workloadApiSchema,
  broker: z
    .strictObject({
      certificate: path('certificate')
        .describe(
          'PEM file: the certificate of the broker, its X.509-SVID, and intermediates. Watched, and taken up when it and the key belong together. This or `workload_api`.',
        )
        .optional(),
      key: path('private-key').optional().describe('PEM file with its private key, of mode 0400 or 0600.'),
      dns_name: dnsName(
        'The DNS name that only this certificate has; stock gRPC clients check it.',
      ).optional(),
    })
    .prefault({})
    .describe('What the broker shows to its clients.'),
  listen: z
    .strictObject({
      workloads: listenAddress()
        .prefault('127.0.0.1:7443')
        .describe('Where workloads connect: key use and nothing else.'),
      gateways: z.int().min(1).max(64).default(1).describe('Processes that share that port.'),
      balancers: z
        .array(network())
        .max(256)
        .default([])
        .describe(
          'Addresses or networks, such as `10.0.3.0/28`, whose connections to `listen.workloads` begin with a PROXY header of version 2: the client that it names is the peer in rules, limits and entries. They are refused without one, and everybody else with one.',
        ),
      control: listenAddress()
        .prefault('127.0.0.1:7444')
        .describe('Where operators and auditors connect. Keep it on loopback or on a network of their own.'),
      pages: pages.optional(),
      publication: publication.optional(),
      metrics: listenAddress()
        .optional()
        .describe(
          'Where Prometheus and probes ask for `/metrics`, `/livez` and `/readyz`, such as `127.0.0.1:9464`. Plain HTTP without authentication, served by a process of its own. Without it nothing answers them.',
        ),
    })
    .prefault({})
    .describe('IP addresses and ports. Port 0 takes any that is free.'),
  administrators: z
    .array(z.string().min(1).max(2048))
    .min(1)
    .max(64)
    .describe(
      'SPIFFE IDs that may call all of Admin and Audit, so that there is somebody before there are roles. While the policy has `governance`, adding one needs a restart.',
    ),
  attestation: attestationSchema,
  policy: path('policy').describe(
    'The policy file. Watched, and reloaded whole when it changes. In a cluster it [changes nothing](cluster/policy.md).',
  ),
  state: path('state-directory').describe(
    'Directory for what the broker remembers: key catalog, freezes, counters, login attempts.',
  ),
  audit: z
    .strictObject({
      directory: path('log-directory').describe('Directory of the log.'),
      origin: logOrigin().describe(
        'The first line of checkpoints: a name for this log that no other log has, such as `example.org/lastmile/1`.',
      ),
      key: z
        .string()
        .regex(/^lastmile\/[A-Za-z0-9._-]{1,64}$/, 'must be a key under `lastmile/`, such as lastmile/log')
        .default('lastmile/log')
        .describe(
          'The Ed25519 key that signs checkpoints. Keys under `lastmile/` cannot be used by workloads.',
        ),
      checkpoint_interval: duration({ min: '100ms', max: '1h' })
        .prefault('1s')
        .describe('How often a grown log is signed.'),
      heads_interval: duration({ min: '1s', max: '1d' })
        .prefault('5m')
        .describe(
          'How often an entry `log.heads` commits to the end of every chain. Also in an idle log: monitors take it as the heartbeat.',
        ),
      public_tiles: z
        .boolean()
        .default(false)
        .describe(
          'Serves the checkpoint and the tiles of hashes to anybody, under `/log/` of `listen.publication`. They show how fast the log grows, and nothing of its entries.',
        ),
      witnesses: witnessesSchema,
      retention: z
        .strictObject({
          keep: duration({ min: '7d', max: '36500d' }).describe('How long entries stay in the log at least.'),
          archive: path('log-directory').describe(
            "Where older ones are moved: a directory that exists and is this log's alone. Lastmile deletes no entry from it.",
          ),
        })
        .optional()
        .describe(
          'Moves old entries and evidence to an archive; their hashes stay. Without it the log keeps everything.',
        ),
      refusal_window: duration({ min: '1s', max: '1h' })
        .prefault('60s')
        .describe('Repeats of a refusal within this time become one entry.'),
      refusal_quota: size({ min: '16KiB', max: '1GiB' })
        .prefault('1MiB')
        .describe(
          'Bytes of log that the refusals of one workload may fill in an hour; then its connections close.',
        ),
      sinks: sinksSchema,
    })
    .describe('The tamper-evident log.'),
  courier: z
    .strictObject({
      destinations: z
        .array(destinationSchema)
        .min(1)
        .max(32)
        .describe('Who is told. Nobody else can be: the process that calls out knows no other address.'),
      give_up_after: duration({ min: '1m', max: '30d' })
        .prefault('1d')
        .describe('What was not taken by then is given up, which the operator’s log says.'),
    })
    .optional()
    .describe(
      'Tells others that approvals wait for them, were given or refused, and that emergency access was used.',
    ),
  egress: egressSchema,
  tokens: z.array(token).min(1).max(64).describe('The HSM tokens that hold keys. One worker process each.'),
  reconciliation: reconciliationSchema,
  cluster: clusterSchema,
  isolation: z
    .strictObject({
      mode: z
        .enum(['users', 'shared', 'auto'])
        .optional()
        .describe(
          '`users`: every child process drops to a user of its own, which needs a start as root. `shared`: all run as one user, and `status` says so. `auto`: the first where possible. Default: `users` in production, where nothing else is accepted, and `auto` in development.',
        ),
      uid_base: z
        .int()
        .min(1000)
        .max(2_000_000_000)
        .default(64_000)
        .describe('The first of the user ids that child processes get.'),
    })
    .prefault({})
    .describe('User ids are the boundary between the processes.'),
  limits: z
    .strictObject({
      max_deadline: duration({ min: '100ms', max: '10m' })
        .prefault('30s')
        .describe('Upper bound for every deadline, and the deadline of callers that give none.'),
      max_connections: z
        .int()
        .min(1)
        .max(1_000_000)
        .default(4096)
        .describe(
          'Connections that one gateway has let in. Handshakes that are not finished have places of their own.',
        ),
      max_connections_per_address: z
        .int()
        .min(1)
        .max(1_000_000)
        .default(1024)
        .describe('Of them, from one IP address.'),
      max_streams_per_connection: z
        .int()
        .min(1)
        .max(65_536)
        .default(256)
        .describe('HTTP/2 streams at once on one connection.'),
      max_stream_in_flight: z
        .int()
        .min(1)
        .max(65_536)
        .default(256)
        .describe('Messages of one `SignStream` that are not answered yet; beyond that it is not read.'),
      max_requests_per_workload: z
        .int()
        .min(1)
        .max(16_384)
        .default(1024)
        .describe(
          'Requests of one SPIFFE ID that one gateway has open. Beyond it that workload, and nobody else, is told `BUSY`.',
        ),
    })
    .prefault({})
    .describe('Bounds on what one caller can hold.'),
  telemetry: z
    .strictObject({
      metrics_file: path('metrics')
        .optional()
        .describe(
          'File for metrics in the text format of Prometheus, for the textfile collector of a node exporter, such as `/var/lib/prometheus/node-exporter/lastmile.prom`. Its directory exists. Without it no file is written.',
        ),
      interval: duration({ min: '1s', max: '1h' }).prefault('15s').describe('How often it is written.'),
      otlp: otlpSchema,
      traces: tracesSchema,
      log_level: z
        .enum(['info', 'warn', 'error'])
        .default('info')
        .describe(
          'The least level of the operator’s log on standard error, but for a few lines about starts and upgrades. The audit log has no levels.',
        ),
    })
    .prefault({})
    .describe('What operators watch. Names no workload and no key.'),
});

export type ConfigDocument = z.output<typeof configSchema>;
