/**
 * Maps the source to the tests that run it in real processes. Imports cannot, because the harness imports everything.
 * test/conformance/features.test.ts keeps the table complete.
 */

export interface Feature {
  /** Prefixes of paths. A file belongs to the features with the longest prefix that it has. */
  readonly sources: readonly string[];
  /** Whole words of a test's path, such as `audit` for test/fault/audit/ and for audit-bundle.test.ts. */
  readonly topics: readonly string[];
}

const words = (text: string): string[] => text.split(' ');
const commands = (names: string): string[] => words(names).map((name) => `broker/cli/commands/${name}`);

export const FEATURES: Readonly<Record<string, Feature>> = {
  'key use': {
    sources: [
      ...words('broker/keyuse/ broker/api/workload/ broker/common/crypto/'),
      ...commands('sign mac verify random public-key'),
    ],
    topics: words(
      'integration/broker typed policy-enforcement cryptography lost-response journeys/service simulator',
    ),
  },
  encryption: {
    sources: ['broker/client/envelope/', ...commands('encrypt decrypt re-encrypt')],
    topics: words('ciphertexts envelopes cryptography migrate migration'),
  },
  certificates: {
    sources: [
      ...words('broker/keyuse/certificates/ broker/keyuse/renewal/'),
      ...commands('ca/ certificates sign-certificate sign-ssh-certificate'),
    ],
    topics: words(
      'certificate certificates own-ca issuing renewal revocation linters step-ca krill ml-dsa-issuer',
    ),
  },
  keys: {
    sources: ['broker/keys/', ...commands('keys/ rotate/ inventory/')],
    topics: words('key keys rotation destruction import dnssec estate years simulator'),
  },
  HSMs: {
    sources: ['hsm-adapters/', 'broker/keys/tokens/', ...commands('tokens/ drain doctor/ pin/')],
    topics: words('pkcs11 hsm nethsm token tokens modules pin first-hour unknown-device kryoptic isolation'),
  },
  policy: {
    sources: [
      ...words('policy/ broker/server/policy/ broker/keyuse/enforcement/'),
      ...commands('policy/ tenants workload/'),
    ],
    topics: words('policy governance tenants rules zones workload-commands simulator journeys/limits'),
  },
  approvals: {
    sources: ['broker/approvals/', 'broker/api/approver-pages/', ...commands('approvals/')],
    topics: words('approvals approvers governance one-operator journeys/release gate high-value'),
  },
  identity: {
    sources: [
      ...words('broker/identity/ broker/client/identity/ broker/client/workload-api/'),
      ...commands('identity/ login/ client/ whoami'),
    ],
    topics: words('identity attestation tpm spire svids oidc keycloak cosign kubernetes-node high-value'),
  },
  audit: {
    sources: [
      ...words('broker/audit/ broker/cli/proof/ broker/cli/reports/ broker/cli/document/'),
      'broker/evidence/',
      ...commands('audit/ receipt'),
    ],
    topics: words('audit log prove verifier ocsf clickhouse quiet-year key-attestation yubihsm'),
  },
  incidents: {
    sources: [
      ...words('broker/incident/ broker/cli/investigation/'),
      ...words('broker/evidence/find/ broker/evidence/impact/ broker/evidence/query/'),
      ...commands('incident findings/ freeze unfreeze'),
    ],
    topics: words(
      'incident freeze containment conclusions key-compromise runbooks stolen-files stolen-data-keys',
    ),
  },
  console: { sources: ['broker/console/', ...commands('console')], topics: ['console'] },
  'state and clusters': {
    sources: ['broker/state/', 'broker/server/cluster/', ...commands('cluster/')],
    topics: words('cluster old-instances older-state zones simulator'),
  },
  'backup and recovery': {
    sources: ['broker/server/backup/', 'broker/server/recovery/', ...commands('backup restore')],
    topics: words('backup host-loss runbooks fault/broker'),
  },
  upgrades: {
    sources: ['broker/server/upgrade/', ...commands('upgrade')],
    topics: words('upgrade old-instances later-releases rollback'),
  },
  'the API': {
    sources: words('broker/api/ broker/proto/'),
    topics: words('gateway contract integration/broker generated-clients grpcurl client hostile-connections'),
  },
  monitoring: {
    sources: words('broker/api/egress/ broker/common/telemetry/ deploy/prometheus/ deploy/grafana/'),
    topics: words('egress traces metrics prometheus paging health'),
  },
  'the server': {
    sources: [
      'broker/server/',
      'broker/base/',
      'broker/common/',
      'broker/main.ts',
      ...commands('serve config/ status/ clock'),
    ],
    topics: words('start integration/broker fault/broker isolation production soak file-attributes'),
  },
  'the CLI': {
    sources: words('broker/cli/ deploy/bin/ deploy/launcher/'),
    topics: words('start command-line commands help-examples first-steps first-production closed-pipe'),
  },
  'client libraries': {
    sources: words(
      'broker/client/ deploy/clients/ deploy/pack-client.ts deploy/examples/ deploy/test-vectors/',
    ),
    topics: words('client clients library sdk'),
  },
  'the agent': { sources: ['broker/client/agent/'], topics: words('agent vault gpg') },
  deployment: {
    sources: ['deploy/', 'broker/cli/broker-files/', ...commands('init/')],
    topics: words('package deploy container kubernetes ansible offline-host production'),
  },
  'the checks': { sources: words('.ci/ vitest.config.ts'), topics: words('integration/ci journeys/harness') },
};

export function hasTopic(testPath: string, topic: string): boolean {
  return new RegExp(`[/-]${topic}[/.-]`).test(`/${testPath}`);
}

export function featuresOf(path: string): Feature[] {
  const features = Object.values(FEATURES);
  const prefixes = features.flatMap(({ sources }) => sources).filter((prefix) => path.startsWith(prefix));
  const [longest] = prefixes.sort((a, b) => b.length - a.length);
  if (longest === undefined) return [];
  return features.filter(({ sources }) => sources.includes(longest));
}
