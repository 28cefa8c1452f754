/** Runs `npm run check:change` in a small repository whose checks only record that they ran. */

import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';

const MAIN = join(import.meta.dirname, '../../../.ci/change/main.ts');
const SOURCE = 'broker/audit/write/writer.ts';
const SMOKE = 'test/integration/start/smoke.test.ts';

const TESTS = [
  ['unit', 'broker/audit/write/neighbour.test.ts', ''],
  ['heavy', 'broker/audit/write/writer.test.ts', ''],
  ['heavy', 'broker/audit/write/large.test.ts', ''],
  ['unit', 'broker/keys/direct.test.ts', "import '../audit/write/writer.ts';"],
  ['unit', 'broker/keys/indirect.test.ts', "import './catalog.ts';"],
  ['unit', 'test/conformance/pages.test.ts', "globSync('*.md');"],
  ['unit', 'test/conformance/methods.test.ts', ''],
  ['smoke', SMOKE, ''],
  ['integration', 'test/integration/audit/a.test.ts', ''],
  ['integration', 'test/integration/audit/b.test.ts', ''],
  ['integration', 'test/integration/identity/guide.test.ts', "read('docs/guides/login.md');"],
  ['journeys', 'test/journeys/zones.test.ts', "import './pages.ts';\nfollow('login');"],
  ['slow', 'test/journeys/quiet-year.test.ts', "import './pages.ts';\nfollow('other');"],
];

let root: string;

function write(path: string, text: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text, { mode: 0o755 });
}
const stub = (path: string, code = 0) => write(path, `#!/bin/sh\necho "${path} $*" >>calls\nexit ${code}\n`);
const edit = (path: string) => appendFileSync(join(root, path), '\n');

function commit(): void {
  const identity = ['-c', 'user.name=a', '-c', 'user.email=a@example.org', '-c', 'commit.gpgsign=false'];
  execFileSync('git', ['add', '--all'], { cwd: root });
  execFileSync('git', [...identity, 'commit', '--quiet', '--message=a'], { cwd: root });
}

function check(...args: string[]) {
  write('calls', '');
  const env = { PATH: `${join(root, 'stubs')}:${dirname(process.execPath)}:${process.env['PATH']}` };
  const ended = spawnSync(process.execPath, [MAIN, ...args], { cwd: root, env, encoding: 'utf8' });
  const calls = readFileSync(join(root, 'calls'), 'utf8');
  return { ...ended, calls, tests: calls.match(/\S+\.test\.ts/g) ?? [] };
}

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'lastmile-change-'));
  execFileSync('git', ['init', '--quiet'], { cwd: root });
  write('.gitignore', 'calls\n');
  for (const path of ['.ci/lint.sh', '.ci/python.sh', 'deploy/bootstrap.sh', 'stubs/tsc', 'stubs/npm'])
    stub(path);
  write('test/conformance/reference/main.ts', '');
  const listed = TESTS.map(([suite, path]) => ({ file: join(root, path), projectName: `${suite}:unit` }));
  write('stubs/vitest', `#!/bin/sh\necho '${JSON.stringify(listed)}'\n`);
  for (const [, path, text] of TESTS) write(path, text);
  write(SOURCE, '');
  write('broker/keys/catalog.ts', "import '../audit/write/writer.ts';");
  write('test/journeys/pages.ts', `read(\`docs/guides/\${page}.md\`);`);
  write('docs/guides/login.md', '');
  commit();
});
afterEach(() => rmSync(root, { recursive: true }));

test('runs the checks, the unit tests beside and directly importing a changed file, and smoke', () => {
  edit(SOURCE);
  const { status, stdout, tests } = check();
  expect(stdout.match(/(?<=^check: ).*(?=: passed in)/gm)).toEqual([
    'lint',
    'types',
    'documents in sync',
    '4 test files',
  ]);
  expect(tests).toEqual([
    'broker/audit/write/neighbour.test.ts',
    'broker/audit/write/writer.test.ts',
    'broker/keys/direct.test.ts',
    SMOKE,
  ]);
  expect(status).toBe(0);
});

test("names the folders and slow files of the changed file's feature, and runs them with --covering", () => {
  edit(SOURCE);
  expect(check().stdout.match(/(?<=^ {4}).*/gm)).toEqual([
    'test/integration/audit/ (2 files)',
    'test/journeys/quiet-year.test.ts',
  ]);
  expect(check('--covering').calls.match(/(?<=test:file -- ).*/g)).toEqual([
    '--project=integration:* test/integration/audit/a.test.ts test/integration/audit/b.test.ts',
    '--project=slow:* test/journeys/quiet-year.test.ts',
  ]);
});

test('finds the tests that name a changed page, in full or through a template', () => {
  edit('docs/guides/login.md');
  const { stdout, tests } = check();
  expect(tests).toEqual(['test/conformance/pages.test.ts', SMOKE]);
  expect(stdout.match(/(?<=^ {4}).*/gm)).toEqual([
    'test/integration/identity/guide.test.ts',
    'test/journeys/zones.test.ts',
  ]);
});

test('checks the generated types after a change to a .proto file', () => {
  write('broker/proto/lastmile/v1/admin.proto', '');
  expect(check().tests).toEqual(['test/conformance/methods.test.ts', SMOKE]);
});

test('runs a changed integration test, and only names a changed journey', () => {
  edit('test/integration/audit/a.test.ts');
  edit('test/journeys/zones.test.ts');
  const { stdout, tests } = check();
  expect(tests).toEqual(['test/integration/audit/a.test.ts', SMOKE]);
  expect(stdout).toContain('test/journeys/zones.test.ts');
});

test('checks the uncommitted changes, or else the last commit, or the given revision', () => {
  rmSync(join(root, SOURCE));
  commit();
  edit('docs/guides/login.md');
  commit();
  const [ofSource, ofPage] = ['broker/keys/direct.test.ts', 'test/conformance/pages.test.ts'];
  expect(check().tests).toEqual([ofPage, SMOKE]);
  write('new.py', '');
  expect(check()).toMatchObject({ tests: [SMOKE], calls: expect.stringContaining('.ci/python.sh') });
  expect(check('HEAD~1').tests).toContain(ofSource);
  expect(check('HEAD~1').tests).not.toContain(ofPage);
  expect(check('HEAD~2..').tests).toEqual(expect.arrayContaining([ofSource, ofPage]));
});

test('runs no test after a failed check, and no covering test after a failed quick one', () => {
  edit(SOURCE);
  stub('.ci/lint.sh', 1);
  expect(check()).toMatchObject({ status: 1, tests: [], stdout: expect.stringMatching(/FAILED: lint\n$/) });
  stub('.ci/lint.sh');
  stub('deploy/bootstrap.sh', 1);
  expect(check('--covering')).toMatchObject({ status: 1, calls: expect.not.stringContaining('test:file') });
});

test('--list names the tests and runs nothing', () => {
  expect(check('--list')).toMatchObject({ status: 0, calls: '', stdout: expect.stringContaining(SMOKE) });
});

test.each([
  ['nowhere', 'is not a commit'],
  ['docs/guides/login.md', 'is not a commit'],
  ['HEAD HEAD', 'name one commit'],
  ['--typo', '--typo'],
])('rejects `%s` before it runs anything', (line, reason) => {
  const stderr = expect.stringContaining(reason);
  expect(check(...line.split(' '))).toMatchObject({ status: 2, calls: '', stderr });
});
