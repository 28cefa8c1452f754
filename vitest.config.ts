/** Sorts the test files into suites by their folders and tags. See docs/contributing/testing.md. */

import { globSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { resolve } from 'node:path';
import { defineConfig } from 'vitest/config';
import { BaseSequencer, type ProjectConfig, type TestSpecification } from 'vitest/node';
import { CHILDREN, THREADS } from './test/fakes/runner/start-from-build.ts';

const ROOT = import.meta.dirname;
const MINUTE = 60_000;
const BUILT_CHILDREN = { env: { CHILDREN_FROM: 'build' } };
const BUILD = 'test/fakes/runner/run-cache.ts';
/** Runs files after all others, and one at a time. */
const ALONE = { sequence: { groupOrder: 1 }, maxWorkers: 1 };

/** The first match gives a file its settings, and its suite unless a tag names another. */
const FOLDERS = [
  { suite: 'simulator', path: /^test\/simulator\// },
  { suite: 'integration', path: /^test\/(integration|fault)\//, test: BUILT_CHILDREN },
  { suite: 'with-tools', path: /^test\/with-tools\//, test: BUILT_CHILDREN },
  {
    suite: 'journeys',
    path: /^test\/journeys\//,
    test: { testTimeout: 20 * MINUTE, hookTimeout: 20 * MINUTE },
  },
  {
    suite: 'counterparts-slow',
    path: /^test\/counterparts\/slow\//,
    test: { fileParallelism: false, hookTimeout: 60 * MINUTE },
  },
  { suite: 'counterparts', path: /^test\/counterparts\//, test: { hookTimeout: 10 * MINUTE } },
];

/** All other files are unit tests, which need no build and share a process. */
const UNIT = {
  suite: 'unit',
  test: { globalSetup: [], isolate: false, setupFiles: ['test/fakes/reset-between-files.ts'] },
};

const SUITE_TAGS = ['smoke', 'acceptance', 'heavy', 'slow'];
const SETTING_TAGS = ['isolated', 'from-sources', 'alone'];

/** Reads the file's `@module-tag` lines. Vitest's own filter would load every file to skip most of them. */
function tagsOf(file: string): string[] {
  return readFileSync(resolve(ROOT, file), 'utf8').match(/(?<=^\/\/ @module-tag )\S+/gm) ?? [];
}

/** Returns the file's project, without files. Its name is `SUITE:SETTINGS`. */
function projectOf(file: string) {
  const folder = FOLDERS.find(({ path }) => path.test(file)) ?? UNIT;
  const tags = tagsOf(file);
  const suites = SUITE_TAGS.filter((tag) => tags.includes(tag));
  if (suites.length > 1) throw new Error(`${file} has the suite tags ${suites.join(' and ')}; keep one`);
  const settings = [folder.suite, ...SETTING_TAGS.filter((tag) => tags.includes(tag))];
  const name = `${suites[0] ?? folder.suite}:${settings.join('+')}`;

  const test: ProjectConfig = { name, globalSetup: BUILD, ...folder.test };
  if (tags.includes('heavy')) test.globalSetup = BUILD;
  if (tags.includes('isolated')) test.isolate = true;
  if (tags.includes('alone')) Object.assign(test, ALONE);
  if (tags.includes('from-sources')) test.env = {};
  return { extends: true as const, test };
}

function projects() {
  const byName = new Map<unknown, ReturnType<typeof projectOf>>();
  const exclude = ['**/node_modules', 'dist', 'release'];
  for (const file of globSync('**/*.test.{ts,mts,cts}', { cwd: ROOT, exclude })) {
    const own = projectOf(file);
    const project = byName.getOrInsert(own.test.name, own);
    project.test.include ??= [];
    project.test.include.push(file);
  }
  return [...byName.values()];
}

/** A fresh clone has no timings, and would start a small file last even if it takes minutes. */
class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    const first = sorted.filter(({ moduleId }) => tagsOf(moduleId).includes('starts-first'));
    return [...first, ...sorted.filter((file) => !first.includes(file))];
  }
}

export default defineConfig({
  plugins: [THREADS, CHILDREN],
  test: {
    projects: projects(),
    tags: [...SUITE_TAGS, ...SETTING_TAGS, 'starts-first'].map((name) => ({ name })),
    reporters: ['minimal', './.ci/progress.ts'],
    setupFiles: ['test/fakes/runner/setup.ts'],
    pool: 'forks',
    // Many tests wait for a timer or another process, so one file for each processor would leave them idle.
    maxWorkers: Math.ceil(availableParallelism() * 1.5),
    sequence: { sequencer: LongestFirst },
    // These only end a test that hangs. No test may depend on the machine's speed.
    testTimeout: 5 * MINUTE,
    hookTimeout: 5 * MINUTE,
    expect: { poll: { timeout: 30_000 } },
  },
});
