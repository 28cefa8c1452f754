/** The commands that check a change. */

import type { TestFile } from '../test-files.ts';

export interface Step {
  readonly name: string;
  readonly command: readonly [program: string, ...args: string[]];
}

const ALWAYS: readonly Step[] = [
  { name: 'lint', command: ['bash', '.ci/lint.sh'] },
  { name: 'types', command: ['bash', '-c', 'tsc --noEmit && tsc -p tsconfig.pages.json'] },
  { name: 'documents in sync', command: ['node', 'test/conformance/reference/main.ts', '--check'] },
];

const OTHER_LANGUAGES = [
  { name: 'python', extension: '.py' },
  { name: 'go', extension: '.go' },
  { name: 'java', extension: '.java' },
];

export function staticSteps(paths: readonly string[]): Step[] {
  const changed = OTHER_LANGUAGES.filter(({ extension }) => paths.some((path) => path.endsWith(extension)));
  return [...ALWAYS, ...changed.map(({ name }): Step => ({ name, command: ['bash', `.ci/${name}.sh`] }))];
}

export function quickStep(files: readonly TestFile[]): Step {
  const suites = new Set(files.map(({ suite }) => suite));
  const needsOpenSc = suites.has('integration') || suites.has('acceptance');
  const bootstrap = needsOpenSc ? ['deploy/bootstrap.sh', '--opensc'] : ['deploy/bootstrap.sh'];
  // Vitest runs every file whose path contains a filter, so keep the slower suites out.
  const projects = [...suites].map((suite) => `--project=${suite}:*`);
  return {
    name: `${files.length} test files`,
    command: ['bash', ...bootstrap, '--', 'vitest', 'run', ...projects, ...files.map(({ path }) => path)],
  };
}

/** Returns a step for each suite, because two suites at once miss deadlines. */
export function coveringSteps(files: readonly TestFile[]): Step[] {
  return [...Map.groupBy(files, ({ suite }) => suite)].map(([suite, own]) => ({
    name: `covering tests of ${suite}`,
    command: [
      'npm',
      'run',
      '--silent',
      'test:file',
      '--',
      `--project=${suite}:*`,
      ...own.map(({ path }) => path),
    ],
  }));
}
