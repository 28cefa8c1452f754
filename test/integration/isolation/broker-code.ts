/**
 * What the process of a production broker may load. That process decides every request, so each entry is code that must be
 * trusted with all keys. Justify an addition in its commit, and prefer a child process (hsm-adapters/processes/role-code.ts).
 */

export interface BrokerCode {
  /** Folders, which end in `/`, and single modules without their extension. The longest entry of any list owns a file. */
  readonly own: readonly string[];
  readonly packages: readonly string[];
}

const under = (prefix: string, names: string): string[] =>
  names.split(/\s+/).map((name) => `${prefix}${name}`);

export const ALWAYS: BrokerCode = {
  own: [
    'broker/main',
    'deploy/launcher/',
    ...under('broker/api/', 'operator-service control/ wire/ workload/'),
    ...under(
      'broker/api/egress/',
      'notification protocol parent/egress-alarms parent/sinks/sink-alarms parent/sinks/sinks',
    ),
    ...under('broker/api/gateway/', 'protocol refusal parent/'),
    ...under('broker/', 'approvals/ audit/ base/ common/ identity/ keys/ keyuse/ proto/ state/'),
    // The workload listener derives the renewal CA's roots from the key catalog, without waiting.
    ...under(
      'broker/keyuse/certificates/issuance/',
      'certificate-lint certificate-names certificate-profile common-name der issuer ml-dsa subject-key tbs-certificate x509-algorithms',
    ),
    ...under('broker/cli/', 'command-list program commands/serve input/command-files input/dashed-files'),
    ...under('broker/cli/shared/', 'caveats common-options confirmations lazy local-tasks'),
    ...under('broker/cli/shared/', 'lost-output output progress root-instance secret-options unused-options'),
    ...under('broker/cli/shared/', 'output-guard output-target table-layout terminal-size'),
    'broker/client/agent/core/protected-files',
    'broker/client/default-instance',
    ...under('broker/incident/', 'anomaly/ findings/ reconciliation/'),
    ...under(
      'broker/server/',
      'metrics-listener new-broker old-broker preconditions serve serving standby stop-excluded',
    ),
    ...under('broker/server/', 'config/ policy/ process/ recovery/ reload/ status/ upgrade/ wiring/'),
    ...under(
      'broker/server/cluster/',
      'control-addresses former-members release-skew replica-wiring version-skew',
    ),
    'broker/server/policy/cluster/policy-compression',
    ...under(
      'hsm-adapters/',
      'adapter algorithms firmware pin-command-name processes/ profiles/ protocol/ supervisor/ usages',
    ),
    'policy/',
  ],
  packages: [
    // The command line, files and messages.
    ...['@exodus/bytes', 'commander', 'long', 'protobufjs', 'yaml', 'zod'],
    ...under('@protobufjs/', 'aspromise base64 codegen eventemitter fetch float path pool utf8'),
    // Conditions and rate limits.
    ...['@marcbachmann/cel-js', 'lru-cache', 'rate-limiter-flexible', 're2js'],
    // Certificates, votes and sealed results.
    ...under('@peculiar/', 'asn1-schema asn1-x509 utils'),
    ...['asn1js', 'jose', 'pvtsutils', 'pvutils', 'tslib'],
    // The operational log.
    ...['@pinojs/redact', 'atomic-sleep', 'on-exit-leak-free', 'pino', 'pino-std-serializers'],
    ...['quick-format-unescaped', 'safe-stable-stringify', 'sonic-boom', 'thread-stream'],
  ],
};

/** Parts of the folders above that belong to child processes or commands. */
export const NEVER: readonly string[] = [
  ...under('broker/audit/', 'fsck/ tlog/monitor/ tlog/verify/'),
  'policy/review/',
  ...under('broker/common/http/', 'connect http-client'),
  ...under('broker/identity/', 'enclave/ jwt/compact-jwt statement/verify/ tpm/ verifier/child/'),
  ...under('broker/identity/bundles/', 'fetcher/child/ workload-api/child/'),
];

/** Loaded only if lastmile.yaml or the policy turns the feature on. */
export const OPTIONAL = {
  // On by default.
  anomalies: {
    own: [
      ...under('broker/incident/anomaly/', 'detector finding-set workload'),
      ...under('broker/incident/findings/', 'feed sharing'),
    ],
    packages: [],
  },
  egress: { own: ['broker/api/egress/parent/'], packages: [] },
  sinks: { own: ['broker/api/egress/parent/sinks/'], packages: [] },
  otlp: {
    own: [
      'broker/api/egress/parent/otlp-queue',
      'broker/server/wiring/otlp-exporter',
      ...under('broker/common/telemetry/traces/', 'sampler span-batch'),
    ],
    packages: [],
  },
  publication: {
    own: [
      'broker/api/gateway/parent/publication-gateway',
      'broker/server/wiring/publication-service',
      ...under('broker/keys/publication/', 'key-status publication'),
      ...under('broker/keyuse/certificates/', 'crl feed'),
    ],
    packages: [],
  },
  reconciliation: { own: ['broker/incident/reconciliation/token-log'], packages: [] },
  renewal: { own: ['broker/keyuse/renewal/renewals'], packages: [] },
  certificates: {
    own: under('broker/keyuse/certificates/', 'csr-names find-certificates issuance/ issuer-csr tbs-crl'),
    packages: [],
  },
  cluster: {
    own: [
      ...under(
        'broker/',
        'approvals/cluster/ server/cluster/ server/policy/cluster/ state/cluster/postgres/',
      ),
    ],
    packages: [
      'pg',
      'pg-connection-string',
      'pg-int8',
      'pg-pool',
      'pg-protocol',
      'pg-types',
      'pgpass',
      'split2',
      'postgres-array',
      'postgres-bytea',
      'postgres-date',
      'postgres-interval',
      'xtend',
    ],
  },
  evidence: {
    own: [
      ...under('broker/client/identity/', 'command endorsement-keys tpm tpm2-tools'),
      'broker/client/transport/errors',
    ],
    packages: [],
  },
  metrics: {
    own: [],
    packages: [
      // sdk-node imports all its exporters. The broker starts none of them.
      ...under(
        '@opentelemetry/',
        'api api-config context-async-hooks core instrumentation propagator-b3 resources',
      ),
      ...under(
        '@opentelemetry/',
        'otlp-exporter-base otlp-grpc-exporter-base otlp-transformer semantic-conventions',
      ),
      ...under('@opentelemetry/sdk-', 'config logs metrics node trace'),
      ...under('@opentelemetry/exporter-', 'prometheus zipkin'),
      ...['logs', 'metrics', 'trace'].flatMap((signal) =>
        under(`@opentelemetry/exporter-${signal}-otlp-`, 'grpc http proto'),
      ),
      ...['@grpc/grpc-js', '@grpc/proto-loader', '@js-sdsl/ordered-map', 'lodash.camelcase'],
      ...['debug', 'import-in-the-middle', 'module-details-from-path', 'ms', 'require-in-the-middle'],
    ],
  },
  pages: {
    own: ['broker/api/approver-pages/server/'],
    packages: [
      '@hexagon/base64',
      '@levischuck/tiny-cbor',
      '@peculiar/asn1-android',
      '@peculiar/asn1-asym-key',
      '@peculiar/asn1-cms',
      '@peculiar/asn1-csr',
      '@peculiar/asn1-ecc',
      '@peculiar/asn1-pfx',
      '@peculiar/asn1-pkcs8',
      '@peculiar/asn1-pkcs9',
      '@peculiar/asn1-rsa',
      '@peculiar/asn1-x509-attr',
      '@peculiar/asn1-x509-post-quantum',
      '@peculiar/x509',
      '@simplewebauthn/server',
      'reflect-metadata',
      'tsyringe',
    ],
  },
} as const satisfies Record<string, BrokerCode>;

/** Packages that a build contains because another may require them later, and that the sources never load. */
export const ONLY_BUNDLED: readonly string[] = [
  '@grpc/grpc-js',
  '@grpc/proto-loader',
  '@js-sdsl/ordered-map',
  'lodash.camelcase',
  'pgpass',
  'split2',
];

export type Feature = keyof typeof OPTIONAL;

export function packageOf(module: string): string | undefined {
  return /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(module)?.[1];
}

const LISTS: readonly BrokerCode[] = [ALWAYS, ...Object.values(OPTIONAL)];
const ENTRIES = [...NEVER, ...LISTS.flatMap(({ own }) => own)].sort((a, b) => b.length - a.length);

/** Returns a module's package, or else the entry that owns it, or else its own path. */
export function entryOf(module: string): string {
  const owns = (entry: string) => (entry.endsWith('/') ? module.startsWith(entry) : module === `${entry}.ts`);
  return packageOf(module) ?? ENTRIES.find(owns) ?? module;
}

export function entriesFor(features: readonly Feature[]): string[] {
  const lists: BrokerCode[] = [ALWAYS, ...features.map((feature) => OPTIONAL[feature])];
  return lists.flatMap(({ own, packages }) => [...own, ...packages]);
}
