import { relative } from 'node:path';
import { defineConfig, type Plugin, type TestProjectInlineConfiguration } from 'vitest/config';

/** Unit tests that replace modules or process-wide state, and so need a process of their own. */
const ISOLATED = [
  'broker/in-force/files-in-force.test.ts',
  'broker/files/private-database.test.ts',
  'broker/telemetry/metrics.test.ts',
];

/** The integration tests of `npm test`: sign, encrypt, deny, freeze, approve, rotate, audit verify, restart, isolation. */
const SMOKE = [
  'test/integration/broker/{algorithms,ciphertexts,policy,freeze,key-versions,audit}.test.ts',
  'test/integration/approvals/approvals.test.ts',
  'test/integration/isolation/{build-grants,intruders}.test.ts',
];

/** The history checker needs PostgreSQL, and minutes. */
const CLUSTER_FAULTS = 'test/fault/cluster/**/*.test.ts';

/** Starts the broker's threads from the run's build (test/fakes/run-cache.ts): from sources, each start strips types again. */
const threadsFromBuild: Plugin = {
  name: 'threads-from-build',
  transform(code, id) {
    if (!/\/broker\/(policy-in-force\/reader|verify\/verifying-thread)\.ts$/.test(id)) return undefined;
    const built = `/build/${relative(import.meta.dirname, id).replace(/\.ts$/, '.js')}`;
    return code.replaceAll('import.meta.url', `('file://' + process.env.RUN_CACHE + '${built}')`);
  },
};

function project(name: string, test: TestProjectInlineConfiguration['test']): TestProjectInlineConfiguration {
  return { extends: true, test: { name, ...test } };
}

export default defineConfig({
  plugins: [threadsFromBuild],
  test: {
    globalSetup: 'test/fakes/run-cache.ts',
    pool: 'forks',
    // Vitest keeps one processor free, which of two is half.
    maxWorkers: '100%',
    passWithNoTests: false,
    // These only end a test that hangs. No test may depend on the machine's speed.
    testTimeout: 120_000,
    hookTimeout: 240_000,
    expect: { poll: { timeout: 30_000 } },
    projects: [
      project('unit', {
        include: [
          '{broker,policy,hsm-adapters,bench}/**/*.test.ts',
          'test/{property,fuzz,conformance}/**/*.test.ts',
        ],
        exclude: ISOLATED,
        isolate: false,
        setupFiles: 'test/fakes/reset-between-files.ts',
      }),
      project('unit-isolated', { include: ISOLATED }),
      project('smoke', { include: SMOKE }),
      project('integration', {
        include: ['test/{integration,fault}/**/*.test.ts'],
        exclude: [...SMOKE, CLUSTER_FAULTS],
      }),
      project('all', { include: ['test/with-tools/**/*.test.ts', CLUSTER_FAULTS] }),
      // Where nothing is cached, each counterpart is built first.
      project('counterparts', { include: ['test/counterparts/*.test.ts'], hookTimeout: 600_000 }),
      project('counterparts-slow', {
        include: ['test/counterparts/slow/*.test.ts'],
        fileParallelism: false,
        hookTimeout: 3_600_000,
      }),
    ],
  },
});
