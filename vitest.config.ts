import { defineConfig } from 'vitest/config';

// Three sets: `unit` (beside the source) and `integration` (processes and SoftHSM2) are what `npm test`
// runs; `all` is what needs more than SoftHSM2 and is installed by `npm run test:all`.
const shared = {
  pool: 'forks' as const,
  passWithNoTests: false,
  testTimeout: 60_000,
  hookTimeout: 120_000,
};

/** The history checker needs PostgreSQL, and minutes. */
const CLUSTER_FAULTS = 'test/fault/cluster/**/*.test.ts';

export default defineConfig({
  test: {
    globalSetup: 'test/fakes/run-cache.ts',
    projects: [
      {
        extends: true,
        test: {
          ...shared,
          name: 'unit',
          // Vitest keeps one processor free, which of two is half.
          maxWorkers: '100%',
          include: [
            '{broker,policy,hsm-adapters,bench}/**/*.test.ts',
            'test/{property,fuzz,conformance}/**/*.test.ts',
          ],
        },
      },
      {
        extends: true,
        test: {
          ...shared,
          name: 'integration',
          include: ['test/{integration,fault}/**/*.test.ts'],
          exclude: [CLUSTER_FAULTS],
          // One file alone leaves a processor idle for half of its time. Each has its own directories and ports.
          maxWorkers: 2,
          sequence: { groupOrder: 1 },
        },
      },
      {
        extends: true,
        test: {
          ...shared,
          name: 'all',
          include: ['test/with-tools/**/*.test.ts', CLUSTER_FAULTS],
          fileParallelism: false,
        },
      },
      {
        extends: true,
        test: {
          ...shared,
          name: 'counterparts',
          include: ['test/counterparts/*.test.ts'],
          fileParallelism: false,
          // Where nothing is cached, each is built first.
          hookTimeout: 600_000,
        },
      },
      {
        extends: true,
        test: {
          ...shared,
          name: 'counterparts-slow',
          include: ['test/counterparts/slow/*.test.ts'],
          fileParallelism: false,
          hookTimeout: 3_600_000,
        },
      },
    ],
  },
});
