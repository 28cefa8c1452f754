/** The import rules: layers, process boundaries, and which folder may use which package. Type-only imports count. */

import type { Arrow } from './source-files.ts';

/**
 * The modules of `broker/`, lowest layer first. A module imports only from lower layers, `policy/` and `hsm-adapters/`.
 * Those two stand on the lowest layer, which imports nothing of ours.
 */
const LAYERS = [
  ['base'],
  ['proto'],
  ['common'],
  ['audit', 'state', 'client'],
  ['identity', 'approvals', 'keys'],
  ['keyuse', 'incident'],
  ['api'],
  ['server'],
  ['evidence'],
  ['console'],
  ['cli'],
  ['main.ts'],
];

const BASE = 'broker/base/';
const ALGORITHMS = 'hsm-adapters/algorithms.ts';
const ADAPTER = ['hsm-adapters/adapter.ts', 'hsm-adapters/firmware.ts', 'hsm-adapters/usages.ts', ALGORITHMS];
const OPEN_HISTORY = 'broker/cli/investigation/query/open-history.ts';
/** The only file of the request steps that an operation may import. */
const OPERATION_TYPES = 'broker/keyuse/steps/operation.ts';
const PROCESSES = 'hsm-adapters/processes/';
const CONFIG_SCHEMA = [
  'broker/server/config/',
  'broker/incident/findings/config.ts',
  'broker/incident/reconciliation/config.ts',
];

/** Folders that may import only themselves and the listed prefixes. Every matching entry applies. */
const CONFINED: Record<string, string[]> = {
  // Every module and process may load these helpers, `policy/` too, so they do no I/O.
  [BASE]: ['node:crypto'],
  // Pure: the same policy and request always give the same decision.
  'policy/': [
    // For digests only.
    'node:crypto',
    ALGORITHMS,
    BASE,
  ],
  'hsm-adapters/': ['node:', BASE],
  [ALGORITHMS]: [BASE],
  [PROCESSES]: ['node:'],
  'hsm-adapters/pkcs11/': [
    'node:',
    BASE,
    ...ADAPTER,
    PROCESSES,
    'hsm-adapters/protocol/',
    'hsm-adapters/profiles/',
  ],
  // Published as a package of its own.
  'broker/proto/': ['node:', BASE],
  'broker/client/': [
    'node:',
    'broker/proto/',
    'broker/common/backoff.ts',
    BASE,
    'broker/common/text/',
    'broker/common/fs/background-output.ts',
    'broker/common/fs/standard-streams.ts',
    'broker/common/fs/unfinished-files.ts',
    'broker/common/http/send.ts',
  ],
  // Auditors run these on a copy of the log, without a broker.
  'broker/audit/tlog/': ['node:crypto', 'broker/base/decode.ts'],
  'broker/audit/entry/': ['broker/audit/tlog/', 'broker/common/errors/', 'broker/proto/'],
  // Runs in a browser.
  'broker/api/approver-pages/pages/': ['broker/proto/page-calls.ts', 'policy/operations.ts'],
  // Sandboxed processes. hsm-adapters/processes/role-code.ts lists the files that each may read.
  'broker/identity/credential-key.ts': ['node:', 'broker/common/text/'],
  'broker/identity/x509/': [
    'node:',
    'broker/identity/credential-key.ts',
    'broker/identity/identity.ts',
    'policy/names/',
    'broker/common/text/',
  ],
  'broker/api/gateway/child/': [
    'node:',
    'broker/api/gateway/protocol.ts',
    'broker/api/gateway/refusal.ts',
    'broker/base/methods.ts',
    'broker/common/fair-queue.ts',
    'broker/identity/identity.ts',
    'broker/identity/x509/',
    'broker/proto/',
    'policy/names/',
    PROCESSES,
  ],
  'broker/api/egress/child/': [
    'node:',
    'broker/api/egress/',
    'broker/common/backoff.ts',
    'broker/common/http/',
    'broker/base/decode.ts',
    'broker/base/serial-work.ts',
    'broker/common/text/',
    PROCESSES,
  ],
  'broker/api/egress/ocsf/': ['node:crypto', 'broker/common/text/', 'policy/names/peer-address.ts'],
};

/** Files and packages that only the listed prefixes may import. A package that is not listed may not be imported. */
const IMPORTERS: Record<string, string[]> = {
  // Other code sees typed fields.
  'broker/state/encodings/': ['broker/state/tables/', 'broker/state/cluster/journal-parameters.ts'],
  // Other commands are plain clients of the API.
  'broker/server/': [
    'broker/main.ts',
    'broker/cli/commands/cluster/cluster.ts',
    ...[
      'backup.ts',
      'ca/',
      'client/',
      'config/',
      'demo/',
      'doctor/',
      'init/',
      'pin/',
      'policy/overlay-policy.ts',
      'policy/policy-check.ts',
      'restore.ts',
      'serve.ts',
      'status/certificates.ts',
      'upgrade.ts',
      'workload/',
    ].map((name) => `broker/cli/commands/${name}`),
    'broker/cli/broker-files/',
    'broker/cli/shared/local-tasks.ts',
    'broker/cli/shared/write-files.ts',
    'broker/cli/commands/audit/attest/expectation.ts',
    // Posture judges a setting by its declaration on the schema.
    'broker/evidence/reports/posture/checks.ts',
    'broker/evidence/reports/posture/drift.ts',
  ],
  // A setting is declared once, on the schema. Other code gets its value from config.ts, and a verdict on a change from
  // changes.ts, governed-settings.ts or security-drift.ts.
  'broker/common/config/setting.ts': CONFIG_SCHEMA,
  'broker/common/config/security-rules.ts': [...CONFIG_SCHEMA, 'broker/common/config/setting.ts'],
  'broker/server/config/schema.ts': ['broker/server/config/'],
  'broker/server/config/setting-tree.ts': ['broker/server/config/'],
  'broker/console/': ['broker/cli/commands/console.ts'],
  // The printing of reports and the shared code stand beside the commands.
  'broker/cli/commands/': ['broker/cli/command-list.ts'],
  // Only key use handles an approval's uses itself. Every other change goes through `withApproval`.
  'broker/approvals/request/approval-requirement.ts': ['broker/approvals/', 'broker/keyuse/'],
  'broker/approvals/approval-service.ts': [
    'broker/approvals/',
    'broker/api/approver-pages/server/',
    'broker/api/control/approvals-service.ts',
    'broker/api/control/audit/review-service.ts',
    'broker/api/workload/own-approvals.ts',
    'broker/server/wiring/',
  ],
  // Only the policy pipeline decides which approval a policy needs. Peers verify its document.
  'policy/decide/governance.ts': ['broker/server/policy/policy-pipeline.ts'],
  'broker/server/policy/proposal.ts': [
    'broker/server/policy/policy-pipeline.ts',
    'broker/server/policy/cluster/approval-check.ts',
  ],
  // Callers ask `members.ts` or `RollbackTarget`, so that the row decides who is too old.
  'broker/state/capabilities/table.ts': ['broker/state/capabilities/', 'broker/server/upgrade/rollback.ts'],
  // Commands get their logs from `withHistory`, so that every answer has its gaps.
  'broker/cli/investigation/query/archived-log.ts': [OPEN_HISTORY],
  'broker/cli/investigation/query/broker-queries.ts': [
    OPEN_HISTORY,
    // These follow one log, fetch cited entries, or build a `History` on a connection that the CA opened.
    'broker/cli/commands/audit/query/tail.ts',
    'broker/cli/commands/findings/findings.ts',
    'broker/cli/commands/ca/remote-holders.ts',
  ],
  'broker/audit/query/index/search.ts': [
    'broker/audit/',
    OPEN_HISTORY,
    'broker/cli/investigation/query/archived-log.ts',
    // Verifies the copy against the member's last heartbeat instead.
    'broker/cli/commands/cluster/final-copy.ts',
  ],
  // Only `countRequests` counts the denials in a log.
  'broker/audit/query/denials.ts': [
    'broker/audit/query/request-counts.ts',
    // These read entries one by one, without a log to query.
    'broker/cli/commands/audit/bundle/check.ts',
    'broker/cli/commands/audit/query/listing.ts',
    'broker/incident/findings/feed.ts',
    // These only tell key use from other operations.
    'broker/cli/commands/keys/unused/usage.ts',
    'broker/evidence/query/merged-repeats.ts',
    // These build filters and labels from the reasons.
    'broker/console/views/finding-links.ts',
    'broker/console/views/parts.ts',
    'broker/console/views/workload.ts',
    'broker/evidence/document/activity.ts',
    'broker/evidence/reports/dossier/collect.ts',
    'broker/evidence/reports/periodic/periodic.ts',
  ],
  // `History` chooses the checks for gaps. An impact assessment also tells gaps in its window from earlier ones.
  'broker/audit/history/gap-search.ts': ['broker/audit/history/', 'broker/incident/impact/'],
  'broker/audit/history/whole-copy.ts': ['broker/audit/history/'],
  // A bundle is verified without its log.
  'broker/audit/history/log-gaps.ts': ['broker/audit/history/', 'broker/cli/commands/audit/bundle/check.ts'],
  // Operations get `useKey` from their assembly, and cannot take or skip a single step.
  [OPERATION_TYPES]: ['broker/keyuse/', 'broker/api/workload/key-use.ts'],
  'broker/keyuse/steps/': ['broker/api/workload/key-use.ts', 'broker/keyuse/certificates/issuer-signing.ts'],
  // The other side of a process boundary is reached through its pipe.
  'broker/api/gateway/child/': [],
  'broker/api/egress/child/': [],
  'broker/identity/bundles/fetcher/child/': [],
  'broker/identity/bundles/workload-api/child/': [],
  'broker/identity/verifier/child/': [],
  'hsm-adapters/pkcs11/': [],
  // Untrusted JWTs are parsed in the verifier process, never in the broker.
  'broker/identity/jwt/compact-jwt.ts': [
    'broker/identity/verifier/child/',
    'broker/identity/jwt/registered-claims.ts',
    'broker/identity/oidc/mapped-claims.ts',
  ],
  // So are hardware evidence and signed statements.
  'broker/identity/statement/verify/': ['broker/identity/verifier/child/'],
  'broker/identity/tpm/': ['broker/identity/verifier/child/'],
  'broker/identity/enclave/': ['broker/identity/verifier/child/'],
  // The broker process opens no outbound HTTP connection.
  'broker/common/http/connect.ts': [
    'broker/common/http/',
    'broker/api/egress/child/',
    'broker/identity/bundles/fetcher/child/',
  ],
  'broker/common/http/send.ts': ['broker/client/', 'broker/cli/commands/login/'],
  'broker/common/http/http-client.ts': ['broker/api/egress/child/', 'broker/identity/bundles/fetcher/child/'],

  '@exodus/bytes': ['broker/base/decode.ts'],
  '@grpc/': ['broker/api/gateway/child/', 'broker/client/'],
  '@marcbachmann/cel-js': ['policy/condition/'],
  '@noble/curves': ['broker/evidence/proof/signed-digest.ts'],
  '@opentelemetry/': ['broker/common/telemetry/', 'broker/cli/shared/tracing.ts'],
  '@peculiar/asn1-': [
    'broker/identity/enclave/snp.ts',
    'broker/identity/hardware/crl.ts',
    'broker/identity/x509/',
    'broker/keyuse/certificates/',
  ],
  '@peculiar/x509': ['broker/server/ca/'],
  '@phala/dcap-qvl': ['broker/identity/enclave/'],
  '@sigstore/': ['broker/identity/statement/verify/'],
  '@simplewebauthn/server': ['broker/approvals/signatures/'],
  'age-encryption': ['broker/cli/commands/pin/'],
  asn1js: ['broker/evidence/find/signed-files/'],
  cborg: ['broker/identity/enclave/'],
  commander: ['broker/cli/'],
  'csv-parse': ['broker/cli/input/list.ts'],
  'graphene-pk11': ['hsm-adapters/pkcs11/doctor/'],
  jose: ['broker/identity/verifier/', 'broker/identity/proof/', 'broker/approvals/signatures/'],
  'lru-cache': ['broker/', 'policy/'],
  'openid-client': ['broker/cli/commands/login/'],
  pg: ['broker/state/cluster/postgres/'],
  pino: ['broker/common/telemetry/'],
  pkcs11js: ['hsm-adapters/pkcs11/cryptoki/'],
  protobufjs: [
    'broker/proto/',
    'broker/client/workload-api/',
    'broker/client/agent/',
    'broker/common/telemetry/',
    'broker/api/egress/child/sinks/otlp.ts',
    'broker/api/gateway/child/',
  ],
  'rate-limiter-flexible': ['broker/keyuse/enforcement/'],
  re2js: ['policy/condition/'],
  'reflect-metadata': ['broker/server/ca/'],
  'shamir-secret-sharing': ['broker/cli/commands/pin/'],
  yaml: ['policy/source/', 'broker/cli/commands/policy/policy-trust.ts', 'broker/client/agent/core/'],
  zod: ['broker/', 'policy/source/', 'policy/schema/', 'policy/replay/'],
};

/** Folders that may not import the listed prefixes. */
const EXCLUDED: Record<string, string[]> = {
  // It knows no terminal. `LAYERS` keeps the CLI out of it, and `IMPORTERS` the option parser.
  'broker/evidence/': ['node:console', 'node:process', 'node:readline', 'node:tty'],
  // An operation reaches a token only as the `GuardedToken` that `useKey` hands it.
  'broker/keyuse/operations/': [
    'broker/keys/token-keys.ts',
    'broker/keys/tokens/',
    'broker/keyuse/enforcement/enforcer.ts',
    'broker/keyuse/certificates/issuer-signing.ts',
    'hsm-adapters/supervisor/',
  ],
};

const isUnder = (path: string, prefixes: string[]) => prefixes.some((prefix) => path.startsWith(prefix));
const moduleOf = (path: string) => (path.startsWith('broker/') ? path.split('/')[1] : undefined);
const layerOf = (module: string) => LAYERS.findIndex((layer) => layer.includes(module));

/** Returns the rule that this import breaks, if any. */
export function violation({ from, to }: Arrow): string | undefined {
  const isPackage = !/^(node:|(broker|policy|hsm-adapters|test|bench|deploy)\/)/.test(to);
  if (isPackage && !isUnder(to, Object.keys(IMPORTERS))) return 'list this package in IMPORTERS';
  if (/^(test|bench|deploy)\//.test(to)) return 'the product does not import from test/, bench/ or deploy/';
  for (const [target, importers] of Object.entries(IMPORTERS)) {
    if (to === OPERATION_TYPES && target !== to) continue;
    if (!to.startsWith(target) || isUnder(from, [target, ...importers])) continue;
    return `only ${[...(isPackage ? [] : [target]), ...importers].join(', ')} may import ${target}`;
  }
  for (const [folder, allowed] of Object.entries(CONFINED)) {
    if (isPackage || !from.startsWith(folder) || isUnder(to, [folder, ...allowed])) continue;
    return `${folder} may import only ${[folder, ...allowed].join(', ')}`;
  }
  for (const [folder, excluded] of Object.entries(EXCLUDED)) {
    if (from.startsWith(folder) && isUnder(to, excluded)) return `${folder} may not import ${to}`;
  }
  const [importer, imported] = [moduleOf(from), moduleOf(to)];
  if (importer === undefined) return undefined;
  if (layerOf(importer) < 0) return `add ${importer} to LAYERS`;
  if (imported === undefined || imported === importer || layerOf(imported) < layerOf(importer))
    return undefined;
  return `${imported} is not in a layer below ${importer}`;
}
