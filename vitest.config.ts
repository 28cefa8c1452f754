import { availableParallelism } from 'node:os';
import { matchesGlob, relative } from 'node:path';
import { defineConfig, type Plugin, type TestProjectInlineConfiguration } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';

/**
 * The files that only `.ci/run --slow` runs, by suite: `npm run test:demos` and so on. To move a file here, add its path.
 * It keeps the settings of its project below. One test of every security check must stay in the default run.
 */
export const SLOW = {
  demos: [
    'test/with-tools/attestation-demo.test.ts',
    'test/with-tools/audit/demo.test.ts',
    'test/with-tools/cluster/demo.test.ts',
    'test/with-tools/identity-demo.test.ts',
    'test/with-tools/incident-demo.test.ts',
  ],
  drills: [
    'test/with-tools/rotation/advisory.test.ts',
    'test/with-tools/rotation/incident.test.ts',
    'test/with-tools/rotation/rotate-all.test.ts',
  ],
  sweeps: [
    'test/fault/audit/every-step.test.ts',
    'test/fault/broker/destruction.test.ts',
    'test/fault/broker/kill.test.ts',
    'test/fault/broker/rotation.test.ts',
    'test/with-tools/tokens/killed-changes.test.ts',
    'test/with-tools/tokens/random-kills.test.ts',
    'test/with-tools/upgrade/kill.test.ts',
  ],
  containers: ['test/with-tools/container/images.test.ts', 'test/with-tools/deploy/kubernetes.test.ts'],
  long: [
    // Any other file that does not fit the default run's budget.
    'broker/server/policy/cluster/policy-texts.test.ts',
    'test/counterparts/agent-openpgp-import.test.ts',
    'test/counterparts/agent-other-programs.test.ts',
    'test/fault/broker/lost-response.test.ts',
    'test/fault/broker/refusal-flood.test.ts',
    'test/fault/cluster/checker.test.ts',
    'test/fault/tokens/drain.test.ts',
    'test/fault/tokens/module-faults.test.ts',
    'test/fault/tokens/trouble.test.ts',
    'test/fuzz/policy/files.test.ts',
    'test/integration/agent/rotation.test.ts',
    'test/integration/approvals/two-of-three-guide.test.ts',
    'test/integration/audit/ground-truth.test.ts',
    'test/integration/audit/questions.test.ts',
    'test/integration/audit/reports-partial-log.test.ts',
    'test/integration/audit/reports.test.ts',
    'test/integration/backup/first-start.test.ts',
    'test/integration/backup/guides.test.ts',
    'test/integration/broker/command-line.test.ts',
    'test/integration/broker/first-production.test.ts',
    'test/integration/broker/first-steps.test.ts',
    'test/integration/broker/help-examples.test.ts',
    'test/integration/broker/key-dossier.test.ts',
    'test/integration/broker/key-pool.test.ts',
    'test/integration/broker/large-deployment.test.ts',
    'test/integration/broker/own-ca.test.ts',
    'test/integration/broker/readmitted-token.test.ts',
    'test/integration/broker/replaced-token.test.ts',
    'test/integration/broker/rotation-guide.test.ts',
    'test/integration/broker/workload-commands.test.ts',
    'test/integration/broker/workstation.test.ts',
    'test/integration/ci/run.test.ts',
    'test/integration/hsm/first-hour.test.ts',
    'test/integration/hsm/module-behaviours.test.ts',
    'test/integration/identity/certificates-guide.test.ts',
    'test/integration/identity/guide.test.ts',
    'test/integration/identity/new-credentials.test.ts',
    'test/integration/old-instances/work-under-way.test.ts',
    'test/integration/pkcs11/doctor-overrides.test.ts',
    'test/integration/pkcs11/doctor.test.ts',
    'test/integration/runbooks/approvers.test.ts',
    'test/integration/runbooks/disk-full.test.ts',
    'test/integration/runbooks/snapshot-reverted.test.ts',
    'test/integration/runbooks/tokens.test.ts',
    'test/integration/runbooks/wrong-clock.test.ts',
    'test/integration/start/demo.test.ts',
    'test/integration/upgrade/guide.test.ts',
    'test/journeys/clients.test.ts',
    'test/journeys/cluster-incident.test.ts',
    'test/journeys/conclusions.test.ts',
    'test/journeys/dnssec.test.ts',
    'test/journeys/estate.test.ts',
    'test/journeys/first-hour-nethsm.test.ts',
    'test/journeys/first-hour-yubihsm.test.ts',
    'test/journeys/high-value.test.ts',
    'test/journeys/key-compromise.test.ts',
    'test/journeys/later-releases.test.ts',
    'test/journeys/migration.test.ts',
    'test/journeys/offline-host.test.ts',
    'test/journeys/quiet-year.test.ts',
    'test/journeys/release.test.ts',
    'test/journeys/rotation.test.ts',
    'test/journeys/rules.test.ts',
    'test/journeys/service.test.ts',
    'test/journeys/years.test.ts',
    'test/journeys/zones.test.ts',
    'test/with-tools/approvals-pages/walkthrough.test.ts',
    'test/with-tools/client-package.test.ts',
    'test/with-tools/cluster/guides.test.ts',
    'test/with-tools/cluster/mixed-rollback.test.ts',
    'test/with-tools/cluster/old-journals.test.ts',
    'test/with-tools/cluster/release-jobs.test.ts',
    'test/with-tools/cluster/rolling-upgrade.test.ts',
    'test/with-tools/console/overview.test.ts',
    'test/with-tools/console/views.test.ts',
    'test/with-tools/deploy/minimal-host.test.ts',
    'test/with-tools/deploy/release.test.ts',
    'test/with-tools/modules/doctor-tpm2.test.ts',
    'test/with-tools/modules/doctor.test.ts',
    'test/with-tools/modules/nss-envelopes.test.ts',
    'test/with-tools/prometheus/alerts.test.ts',
    'test/with-tools/soak.test.ts',
    'test/with-tools/tokens/network-token.test.ts',
    'test/with-tools/tpm-guide.test.ts',
    'test/with-tools/upgrade/bad-input.test.ts',
    'test/with-tools/upgrade/supervision.test.ts',
  ],
};

/** Unit tests that replace modules or process-wide state, and so need a process of their own. */
const ISOLATED = [
  'broker/server/reload/stale-files.test.ts',
  'broker/common/fs/private-database.test.ts',
  'broker/common/telemetry/metrics.test.ts',
];

/** The unit tests that take the most processor time. They run in the suite `integration`, to keep `npm test` quick. */
const HEAVY = [
  'bench/simulate.test.ts',
  'broker/api/control/keys/readmission-service.test.ts',
  'broker/api/control/keys/unknown-version-service.test.ts',
  'broker/api/control/restrictive-changes.test.ts',
  'broker/api/control/tenant-service.test.ts',
  'broker/api/egress/parent/sinks/sinks.test.ts',
  'broker/approvals/approval-service-requests.test.ts',
  'broker/approvals/approval-service-uses.test.ts',
  'broker/approvals/audit/logged-use.test.ts',
  'broker/approvals/bound-claims.test.ts',
  'broker/approvals/cluster/shared-approvals.test.ts',
  'broker/approvals/cluster/shared-uses.test.ts',
  'broker/approvals/late-store.test.ts',
  'broker/approvals/request/approval-request.test.ts',
  'broker/approvals/run-actors.test.ts',
  'broker/approvals/signatures/vote-signature.test.ts',
  'broker/approvals/snapshots.test.ts',
  'broker/approvals/state-check.test.ts',
  'broker/audit/entry/json-bytes.test.ts',
  'broker/audit/heads/log-heads.test.ts',
  'broker/audit/query/index/rollups.test.ts',
  'broker/audit/query/index/search.test.ts',
  'broker/audit/retention/retention.test.ts',
  'broker/audit/tlog/verify/verify-log.test.ts',
  'broker/cli/commands/audit/attest/broker-appraiser.test.ts',
  'broker/cli/commands/audit/audit-verbs.test.ts',
  'broker/cli/commands/audit/bundle/check.test.ts',
  'broker/cli/commands/audit/find.test.ts',
  'broker/cli/commands/audit/impact.test.ts',
  'broker/cli/commands/audit/query/all-clear.test.ts',
  'broker/cli/commands/ca/life-cycle.test.ts',
  'broker/cli/commands/ca/own-ca.test.ts',
  'broker/cli/commands/init/init-overlay.test.ts',
  'broker/cli/commands/operator-verbs.test.ts',
  'broker/cli/commands/workload/add.test.ts',
  'broker/cli/input/file-forms.test.ts',
  'broker/cli/site/site.test.ts',
  'broker/cli/commands/ca/renewal.test.ts',
  'broker/cli/commands/client/add-client.test.ts',
  'broker/cli/commands/client/sso/set-up.test.ts',
  'broker/cli/commands/cluster/final-log.test.ts',
  'broker/cli/commands/init/init-own-ca.test.ts',
  'broker/cli/commands/pin/pin.test.ts',
  'broker/cli/commands/policy/policy-verbs.test.ts',
  'broker/cli/commands/re-encrypt/re-encrypt.test.ts',
  'broker/cli/commands/workload-verbs.test.ts',
  'broker/cli/commands/workload/raw-signing.test.ts',
  'broker/cli/console/views/views.test.ts',
  'broker/cli/investigation/impact/one-verdict.test.ts',
  'broker/cli/program.test.ts',
  'broker/cli/reports/posture/checks.test.ts',
  'broker/cli/reports/posture/policy-drift.test.ts',
  'broker/cli/reports/posture/settings-drift.test.ts',
  'broker/cli/reports/reports.test.ts',
  'broker/client/agent/run-services.test.ts',
  'broker/client/client.test.ts',
  'broker/client/identity/attester.test.ts',
  'broker/client/identity/hardware.test.ts',
  'broker/client/identity/open.test.ts',
  'broker/client/sign-stream.test.ts',
  'broker/client/transport/liveness.test.ts',
  'broker/client/transport/transport-renewal.test.ts',
  'broker/client/transport/transport-retries.test.ts',
  'broker/client/transport/transport.test.ts',
  'broker/common/config/file-checks.test.ts',
  'broker/common/crypto/ecdsa-digest.test.ts',
  'broker/identity/credential/exchange.test.ts',
  'broker/identity/credential/hardware-exchange.test.ts',
  'broker/identity/enclave/intel.test.ts',
  'broker/identity/enclave/snp.test.ts',
  'broker/identity/jwt/strict-json.test.ts',
  'broker/identity/x509/rsassa-pss.test.ts',
  'broker/identity/x509/x509-svid.test.ts',
  'broker/incident/findings/monitor.test.ts',
  'broker/incident/impact/assessment.test.ts',
  'broker/incident/impact/derived.test.ts',
  'broker/incident/impact/impact.test.ts',
  'broker/incident/impact/limited-records.test.ts',
  'broker/keys/cluster/shared-keys.test.ts',
  'broker/keys/destruction/data-loss.test.ts',
  'broker/keys/destruction/destructions.test.ts',
  'broker/keys/key-creation.test.ts',
  'broker/keys/lifecycle/key-lifecycle.test.ts',
  'broker/keys/log-key/log-key-rotation.test.ts',
  'broker/keys/retirement/retirement.test.ts',
  'broker/keys/rotation/bulk/rotation-plans.test.ts',
  'broker/keys/rotation/consumer-wait.test.ts',
  'broker/keys/rotation/key-rotation.test.ts',
  'broker/keys/rotation/lifecycle-model.test.ts',
  'broker/keys/rotation/rollout-wait.test.ts',
  'broker/keys/rotation/shared-rotations.test.ts',
  'broker/keys/self-test-on-demand.test.ts',
  'broker/keys/token-keys.test.ts',
  'broker/keys/tokens/cluster/shared-tokens.test.ts',
  'broker/keys/tokens/token-health.test.ts',
  'broker/keyuse/certificates/crl.test.ts',
  'broker/keyuse/certificates/derived-certificates.test.ts',
  'broker/keyuse/certificates/feed.test.ts',
  'broker/keyuse/certificates/issuance/constrained-issuer.test.ts',
  'broker/keyuse/certificates/issuance/csr-signature.test.ts',
  'broker/keyuse/certificates/issuance/sign-certificate-profile.test.ts',
  'broker/keyuse/certificates/issuance/sign-certificate.test.ts',
  'broker/keyuse/certificates/issuer-csr.test.ts',
  'broker/keyuse/certificates/shared-certificates.test.ts',
  'broker/keyuse/enforcement/calendar-limits.test.ts',
  'broker/keyuse/enforcement/cluster-stores.test.ts',
  'broker/keyuse/enforcement/guards/guards.test.ts',
  'broker/keyuse/enforcement/rate-limits/cluster/shared-limits.test.ts',
  'broker/keyuse/enforcement/rate-limits/memory-limits.test.ts',
  'broker/keyuse/enforcement/rate-limits/usage-index.test.ts',
  'broker/keyuse/idempotency/retry.test.ts',
  'broker/keyuse/idempotency/secret-requests.test.ts',
  'broker/keyuse/key-use-attempts.test.ts',
  'broker/keyuse/key-use-between-trips.test.ts',
  'broker/keyuse/key-use-identity.test.ts',
  'broker/keyuse/key-use-refusals.test.ts',
  'broker/keyuse/key-use-release.test.ts',
  'broker/keyuse/key-use-states.test.ts',
  'broker/keyuse/operations/usable-keys.test.ts',
  'broker/keyuse/operations/version-search.test.ts',
  'broker/keyuse/self-certification.test.ts',
  'broker/server/cluster/former-members.test.ts',
  'broker/server/cluster/membership-changes.test.ts',
  'broker/server/dev/clients.test.ts',
  'broker/server/dev/instance.test.ts',
  'broker/server/dev/renew.test.ts',
  'broker/server/policy/administrators.test.ts',
  'broker/server/policy/cluster/amendments.test.ts',
  'broker/server/policy/cluster/cluster-policy.test.ts',
  'broker/server/policy/cluster/staged-rollout.test.ts',
  'broker/server/policy/policy-governance.test.ts',
  'broker/server/policy/policy-holder.test.ts',
  'broker/server/policy/proposal.test.ts',
  'broker/server/recovery/policies.test.ts',
  'broker/server/recovery/state-replay.test.ts',
  'broker/server/status/cluster-status.test.ts',
  'broker/server/upgrade/next-index.test.ts',
  'broker/state/cluster/member/failover.test.ts',
  'broker/state/cluster/member/member.test.ts',
  'broker/state/cluster/member/replicator.test.ts',
  'broker/state/cluster/member/roster.test.ts',
  'broker/state/cluster/member/snapshots.test.ts',
  'broker/state/cluster/shared-freezes.test.ts',
  'hsm-adapters/pkcs11/worker/object-walk.test.ts',
  'policy/diff/diff-access.test.ts',
  'policy/diff/other-gains.test.ts',
  'policy/load/large-policy.test.ts',
  'policy/load/lint-alternatives.test.ts',
  'policy/load/rule-search.test.ts',
  'policy/replay/suggest.test.ts',
  'test/conformance/advised-commands.test.ts',
  'test/conformance/client-package.test.ts',
  'test/conformance/documented-commands.test.ts',
  'test/conformance/rsa-floor.test.ts',
  'test/conformance/rule-terms.test.ts',
  'test/conformance/secret-paths.test.ts',
  'test/conformance/state/ways.test.ts',
  'test/fuzz/identity/enclave.test.ts',
  'test/fuzz/identity/jwt.test.ts',
  'test/fuzz/policy/expressions.test.ts',
  'test/fuzz/policy/files.test.ts',
  'test/fuzz/typed/csr.test.ts',
  'test/property/policy/authority-parts.test.ts',
  'test/property/policy/authority.test.ts',
  'test/property/policy/decide.test.ts',
  'test/property/policy/diff-gains.test.ts',
  'test/property/policy/diff-windows.test.ts',
  'test/property/policy/fact-check.test.ts',
  'test/property/policy/moments.test.ts',
  'test/property/policy/one-decision.test.ts',
  'test/property/policy/same-limits.test.ts',
  'test/property/policy/tenants.test.ts',
  'test/property/secrets.test.ts',
  'test/property/tlog.test.ts',
];

/** Conformance tests that read the build, and so run as integration tests. */
const READ_BUILD = ['test/conformance/{packaged-docs,supply-chain}.test.ts'];

/** The integration test of `npm test`, which signs through a real broker. */
const QUICK_SMOKE = 'test/integration/broker/algorithms.test.ts';

/** What a fresh machine runs: sign, encrypt, deny, freeze, approve, rotate, audit verify, restart, isolation. */
const SMOKE = [
  'test/integration/broker/{algorithms,ciphertexts,policy,freeze,key-versions,audit}.test.ts',
  'test/integration/approvals/approvals.test.ts',
  'test/integration/isolation/{build-grants,intruders}.test.ts',
];

/** The history checker needs PostgreSQL, and minutes. */
const CLUSTER_FAULTS = 'test/fault/cluster/**/*.test.ts';

/** Runs after the other files of its suite, because it reads back all that its load wrote, which grows with elapsed time. */
const ROTATION_JOURNEY = 'test/journeys/rotation.test.ts';

/** Integration tests of the sandbox around the sources, which need child processes that run from them. */
const FROM_SOURCES = ['test/integration/isolation/**/*.test.ts', 'test/integration/egress/intruder.test.ts'];

/**
 * Makes these modules find their programs in the run's build (test/fakes/run-cache.ts). From the sources, every thread and
 * child process would strip types and load hundreds of files again. A run of only unit tests has no build.
 */
function startingFromBuild(modules: RegExp): Plugin {
  return {
    name: `starting-from-build:${modules.source}`,
    transform(code, id) {
      if (!modules.test(id)) return undefined;
      const built = `/build/${relative(import.meta.dirname, id).replace(/\.ts$/, '.js')}`;
      // The module decides when it runs, because vitest caches this transform across runs.
      const url = `(process.env.RUN_CACHE ? 'file://' + process.env.RUN_CACHE + '${built}' : import.meta.url)`;
      return code.replaceAll('import.meta.url', url);
    },
  };
}
const THREADS = startingFromBuild(
  /\/broker\/(server\/policy\/reader|common\/crypto\/verifier-thread-handle)\.ts$/,
);
const CHILDREN = startingFromBuild(/\/hsm-adapters\/processes\/(isolation|role-code)\.ts$/);

/** Files that take minutes. A fresh clone has no timings, and would start these small files last. */
const LONGEST =
  /\/(cluster\/(checker|demo)|journeys\/(containment|rotation|production|migration|estate|high-value|years)|first-hour(-\w+)?|cluster-incident|go-client|transparency-log|agent-pkcs11-tools|every-step|fault\/broker\/destruction|fuzz\/policy\/files|rotate-all|advisory|images|release|kill|killed-changes|module-faults|trouble|replaced-token|approvals\/approvals)\.test\.ts$/;

/** Uses the default ports, so it runs while the fresh machine beside it in .ci/run is still installing packages. */
const FIRST = /\/npm-start\.test\.ts$/;

class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number =>
      FIRST.test(moduleId) ? 0 : LONGEST.test(moduleId) ? 1 : 2;
    return (await super.sort(files)).sort((a, b) => rank(a) - rank(b));
  }
}

/** Bundles the product once, if the run has a file of a project that does not opt out. */
const BUILD = 'test/fakes/run-cache.ts';

/** Unit tests need no build, and share a process. */
const UNIT = { globalSetup: [], isolate: false, setupFiles: ['test/fakes/reset-between-files.ts'] };

/** Returns the project `name` without its slow files, and a project `SUITE:name` for each slow suite that has some. */
function project(
  name: string,
  test: NonNullable<TestProjectInlineConfiguration['test']>,
  plugins: Plugin[] = [],
): TestProjectInlineConfiguration[] {
  const { include = [], exclude = [] } = test;
  const matches = (file: string, patterns: string[]): boolean =>
    patterns.some((pattern) => matchesGlob(file, pattern));
  const parts = [
    { name, include, exclude: [...exclude, '**/node_modules/**', ...Object.values(SLOW).flat()] },
  ];
  for (const [suite, files] of Object.entries(SLOW)) {
    const own = files.filter((file) => matches(file, include) && !matches(file, exclude));
    if (own.length > 0) parts.push({ name: `${suite}:${name}`, include: own, exclude: [] });
  }
  return parts.map((part) => ({ extends: true, plugins, test: { globalSetup: BUILD, ...test, ...part } }));
}

export default defineConfig({
  plugins: [THREADS],
  test: {
    reporters: ['minimal', './.ci/progress.ts'],
    setupFiles: ['test/fakes/setup.ts'],
    pool: 'forks',
    // Many tests wait for a timer or another process, so one file for each processor would leave them idle.
    maxWorkers: Math.ceil(availableParallelism() * 1.5),
    sequence: { sequencer: LongestFirst },
    passWithNoTests: false,
    // These only end a test that hangs. No test may depend on the machine's speed.
    testTimeout: 300_000,
    hookTimeout: 300_000,
    expect: { poll: { timeout: 30_000 } },
    projects: [
      project('unit', {
        include: [
          '{broker,policy,hsm-adapters,bench}/**/*.test.ts',
          'test/{property,fuzz,conformance}/**/*.test.ts',
        ],
        exclude: [...ISOLATED, ...HEAVY, ...READ_BUILD],
        ...UNIT,
      }),
      project('unit-isolated', { include: ISOLATED, globalSetup: [] }),
      project('smoke', { include: [QUICK_SMOKE] }),
      project('integration-smoke', { include: SMOKE, exclude: [QUICK_SMOKE] }),
      project('integration-unit', { include: HEAVY, ...UNIT }),
      project(
        'integration',
        {
          include: ['test/{integration,fault}/**/*.test.ts', ...READ_BUILD],
          exclude: [...SMOKE, ...FROM_SOURCES, CLUSTER_FAULTS],
        },
        [CHILDREN],
      ),
      project('integration-sources', { include: FROM_SOURCES, exclude: SMOKE }),
      project('all', { include: ['test/with-tools/**/*.test.ts', CLUSTER_FAULTS] }, [CHILDREN]),
      project('journeys', {
        include: ['test/journeys/**/*.test.ts'],
        exclude: [ROTATION_JOURNEY],
        testTimeout: 1_200_000,
        hookTimeout: 1_200_000,
      }),
      project('journeys-alone', {
        include: [ROTATION_JOURNEY],
        sequence: { groupOrder: 1 },
        testTimeout: 1_200_000,
        hookTimeout: 1_200_000,
      }),
      // Where nothing is cached, each counterpart is built first.
      project('counterparts', { include: ['test/counterparts/*.test.ts'], hookTimeout: 600_000 }),
      project('counterparts-slow', {
        include: ['test/counterparts/slow/*.test.ts'],
        fileParallelism: false,
        hookTimeout: 3_600_000,
      }),
    ].flat(),
  },
});
