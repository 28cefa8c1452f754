/** Runs the unit tests that `MUTATION_TESTS` names, without the build that the other suites share. */

import { join } from 'node:path';
import { defineConfig } from 'vitest/config';

const paths = process.env['MUTATION_TESTS']?.trim().split(/\s+/) ?? [];

// biome-ignore lint/style/noDefaultExport: Vitest reads the default export.
export default defineConfig({
  root: join(import.meta.dirname, '../..'),
  test: {
    include: paths.map((path) => (path.endsWith('.ts') ? path : join(path, '**/*.test.ts'))),
    strictTags: false,
    isolate: false,
    setupFiles: ['test/fakes/reset-between-files.ts'],
    testTimeout: 60_000,
    hookTimeout: 60_000,
  },
});
