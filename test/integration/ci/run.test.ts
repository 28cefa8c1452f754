// @module-tag slow

/** Runs .ci/run with stub commands. Its last lines matter, because long output is truncated to them. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';

const BASIC = ['unit', 'heavy', 'integration'];
const DEFAULT = [...BASIC, 'simulator', 'with-tools', 'journeys'];
const SLOW = ['slow', 'counterparts'];

/** Records a suite's name and files, and copies the report that the test prepared for it. */
const VITEST = `
for word; do
  case "$word" in
    --outputFile.json=*) report="\${word#*=}" ;;
    *.test.ts) files="$files $word" ;;
  esac
done
suite="$(basename "$report" .json)"
echo "$suite$files" >>calls
cp "reports/$suite" "$report"`;

let clone: string;
beforeEach(() => {
  clone = join(mkdtempSync(join(tmpdir(), 'lastmile-ci-')), 'clone');
  cpSync(fileURLToPath(new URL('../../../.ci', import.meta.url)), join(clone, '.ci'), { recursive: true });
  for (const directory of ['bin', 'deploy', 'reports']) mkdirSync(join(clone, directory));
  writeFileSync(join(clone, 'calls'), '');
  program('bin/tsc', 'exit 0');
  program('bin/run-suite', VITEST);
  program('deploy/bootstrap.sh', 'if [ $# -gt 0 ]; then exec run-suite "$@"; fi');
  program('deploy/biome.sh', 'exit 0');
  for (const language of ['python', 'go', 'java']) program(`.ci/${language}.sh`, 'exit 0');
  writeFileSync(join(clone, '.ci/dense-code.ts'), '');
  program('bin/npm', 'if [ "$1" = test ]; then exec run-suite "$@"; fi; echo "$3" >>calls');
  for (const suite of [...DEFAULT, ...SLOW, 'counterparts:all']) report(suite, []);
  mkdirSync(join(clone, 'test/conformance/reference'), { recursive: true });
  writeFileSync(join(clone, 'test/conformance/reference/main.ts'), '');
});
afterEach(() => rmSync(dirname(clone), { recursive: true }));

function program(path: string, line: string): void {
  writeFileSync(join(clone, path), `#!/bin/sh\n${line}\n`, { mode: 0o755 });
}

interface File {
  readonly file: string;
  readonly startSeconds?: number;
  readonly seconds?: number;
  readonly passed?: readonly string[];
  readonly skipped?: readonly string[];
  readonly failed?: readonly string[];
  /** The error of each failed test, or of the file if no test failed. */
  readonly error?: string;
}

function report(suite: string, files: readonly File[]): void {
  const results = files.map(
    ({ file, startSeconds = 0, seconds = 1, passed = [], skipped = [], failed = [], error }) => ({
      name: join(clone, file),
      status: failed.length > 0 || error ? 'failed' : 'passed',
      message: error,
      startTime: startSeconds * 1000,
      endTime: (startSeconds + seconds) * 1000,
      assertionResults: [
        ...passed.map((title) => ({ title, ancestorTitles: [], status: 'passed' })),
        ...skipped.map((title) => ({ title: 'a case', ancestorTitles: [title], status: 'skipped' })),
        ...failed.map((title) => ({
          title,
          ancestorTitles: ['a subject'],
          status: 'failed',
          failureMessages: [error],
        })),
      ],
    }),
  );
  const count = (status: string): number =>
    results.flatMap((result) => result.assertionResults).filter((one) => one.status === status).length;
  const whole = {
    success: count('failed') === 0,
    numPassedTests: count('passed'),
    numFailedTests: count('failed'),
  };
  writeFileSync(
    join(clone, 'reports', suite),
    JSON.stringify({ ...whole, numPendingTests: 0, numTodoTests: 0, testResults: results }),
  );
}

async function run(
  env: Record<string, string> = {},
  args: readonly string[] = [],
): Promise<{ code: number | null; last: string[] }> {
  const path = `${join(clone, 'bin')}:${process.env['PATH'] ?? ''}`;
  const child = spawn(join(clone, '.ci/run'), args, {
    env: { ...process.env, PATH: path, ...env },
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  let said = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    said += text;
  });
  const code = await new Promise<number | null>((resolve) => child.once('close', resolve));
  return { code, last: said.trimEnd().split('\n') };
}

/** The npm scripts and the suites that ran. A suite's name is followed by the files that it was given. */
function calls(): string[] {
  return readFileSync(join(clone, 'calls'), 'utf8').match(/.+/g) ?? [];
}

/** Makes `vitest list` print 20 files for each slow suite. Returns them as `SUITE FILE`. */
function listSlowFiles(): string[] {
  const files = SLOW.flatMap((suite) =>
    Array.from({ length: 20 }, (_, index) => ({ suite, file: `${suite}-${index}.test.ts` })),
  );
  for (const { file } of files) writeFileSync(join(clone, file), '');
  const listed = files.map(({ suite, file }) => ({ file: join(clone, file), projectName: `${suite}:unit` }));
  program('bin/vitest', `echo '${JSON.stringify(listed)}'`);
  return files.map(({ suite, file }) => `${suite} ${file}`);
}

describe('.ci/run', () => {
  test.each([
    [['--basic'], BASIC],
    [[], DEFAULT],
    [['--slow'], ['site', ...SLOW, 'test:fresh']],
    [['--full'], ['site', ...DEFAULT, 'slow', 'counterparts:all', 'test:fresh']],
    [['--slow', 'counterparts'], ['counterparts']],
    [
      ['unit', 'with-tools'],
      ['unit', 'with-tools'],
    ],
  ])('with the arguments %j, runs each selected suite once', async (args, expected) => {
    expect((await run({}, args)).code).toBe(0);
    expect(calls().sort()).toEqual(expected.toSorted());
  });

  test('runs the unit suite with `npm test`', async () => {
    program('bin/npm', 'echo "npm $1"');
    expect((await run({}, ['unit'])).last).toContain('npm test');
  });

  test.each([[['slow']], [['--slow', '--full']], [['unit', 'typo']], [['']]])(
    'rejects the arguments %j before it runs anything',
    async (args) => {
      expect(await run({}, args)).toEqual({ code: 2, last: [''] });
    },
  );

  test.each([
    ['--slow --shard', 'needs K/N'],
    ['--slow --shard 2', 'needs K/N'],
    ['--slow --shard 0/6', 'needs K/N'],
    ['--slow --shard 1/0', 'needs K/N'],
    ['--slow --shard=a/b', 'needs K/N'],
    ['--slow --shard 1/99999999999999999999', 'needs K/N'],
    ['--slow --shard 7/6', 'choose from 1/6 to 6/6'],
    ['--shard 1/6', 'only the slow tier'],
    ['--full --shard 1/6', 'only the slow tier'],
    ['--slow site --shard 1/6', 'directly follow --slow'],
  ])('explains why it rejects `%s`', (line, reason) => {
    expect(spawnSync(join(clone, '.ci/run'), line.split(' '), { encoding: 'utf8' })).toMatchObject({
      status: 2,
      stdout: '',
      stderr: expect.stringContaining(reason),
    });
  });

  test('the shards together run each step and file of the slow tier once', async () => {
    const files = listSlowFiles();
    const output = [];
    for (const shard of ['1/3', '2/3', '3/3']) {
      const { code, last } = await run({}, ['--slow', '--shard', shard]);
      expect([code, last[0]]).toEqual([0, expect.stringContaining(`shard ${shard}`)]);
      output.push(...last);
    }
    expect(output.filter((line) => line === 'ci: lint')).toHaveLength(1);
    const ran = calls().flatMap((call) => {
      const [name, ...own] = call.split(' ');
      if (own.length === 0) return name;
      return own.map((file) => `${name} ${file}`);
    });
    expect(ran.sort()).toEqual(['site', 'test:fresh', ...files].sort());
  });

  test('balances the shards by times that only record-times.ts changes', async () => {
    listSlowFiles();
    const times = () => JSON.parse(readFileSync(join(clone, '.ci/slow-times.json'), 'utf8'));
    const record = (text) => {
      writeFileSync(join(clone, 'log'), text);
      return spawnSync(process.execPath, ['.ci/record-times.ts', 'log'], { cwd: clone }).status;
    };
    writeFileSync(join(clone, '.ci/slow-times.json'), '{ "deleted.test.ts": 5, "fresh": 7 }');
    report('slow', [{ file: 'slow-0.test.ts', passed: ['a'] }]);
    const { last } = await run({}, ['--slow', 'site', 'slow']);
    expect(Object.keys(times())).toEqual(['deleted.test.ts', 'fresh']);

    expect(record(last.join('\n'))).toBe(0);
    expect(times()).toEqual({ fresh: 7, 'slow-0.test.ts': expect.any(Number), site: expect.any(Number) });
    expect(record('no times')).toBe(2);
    expect(record('ci: time 100000 slow-0.test.ts')).toBe(0);
    expect((await run({}, ['--slow', '--shard', '2/3', '--list'])).last).toEqual(['slow slow-0.test.ts']);
  });

  test('divides time among the files that run side by side, and gives a lone file all of its own', () => {
    report('slow', [
      { file: 'short.test.ts', seconds: 10 },
      { file: 'long.test.ts', seconds: 30 },
      { file: 'alone.test.ts', startSeconds: 35, seconds: 20 },
    ]);
    const options = { cwd: clone, encoding: 'utf8' } as const;
    const { stdout } = spawnSync(process.execPath, ['.ci/count.mjs', 'reports/slow', '0'], options);
    expect(stdout.match(/^share .*/gm)).toEqual([
      'share 5000 short.test.ts',
      'share 25000 long.test.ts',
      'share 20000 alone.test.ts',
    ]);
  });

  test('an empty shard runs nothing', async () => {
    listSlowFiles();
    const { code, last } = await run({}, ['--slow', '--shard=1/999']);
    expect([code, last.at(-1)]).toEqual([0, '0 passed, 0 failed']);
  });

  test('a shard fails if the test files cannot be listed', async () => {
    program('bin/vitest', 'exit 1');
    const { code, last } = await run({}, ['--slow', '--shard', '1/2']);
    expect([code, last.at(-1)]).toEqual([1, '0 passed, 1 failed']);
  });

  test.each([
    ['lint', 'deploy/biome.sh'],
    ['dense code', '.ci/dense-code.ts'],
    ['python', '.ci/python.sh'],
    ['types', 'bin/tsc'],
    ['documents in sync', 'test/conformance/reference/main.ts'],
  ])('runs no test if the check "%s" fails', async (name, path) => {
    program(path, path.endsWith('.ts') ? 'process.exit(1)' : 'exit 1');
    const { code, last } = await run();
    expect(last.slice(-3)).toEqual(['ci: FAILED', `  ${name}`, '4 passed, 1 failed']);
    expect(code).toBe(1);
    expect(calls()).toEqual([]);
  });

  test.each(['go', 'java'])('fails if the %s linter does', async (language) => {
    program(`.ci/${language}.sh`, 'exit 1');
    const { code, last } = await run();
    expect([code, ...last.slice(-2)]).toEqual([1, `  ${language}`, '6 passed, 1 failed']);
  });

  test.each([
    ['slow', ''],
    ['full', 'full'],
  ])('prints and passes on the seed, and the %s tier has LASTMILE_TEST_RUNS=%j', async (tier, runs) => {
    program('bin/npm', 'echo "$LASTMILE_TEST_SEED:$LASTMILE_TEST_RUNS"');
    const { last } = await run({ LASTMILE_TEST_SEED: '77', LASTMILE_TEST_RUNS: '' }, [`--${tier}`, 'fresh']);
    expect(last).toContain(`ci: ${tier} tier, LASTMILE_TEST_SEED=77`);
    expect(last).toContain(`77:${runs}`);
  });

  test("prints each step's duration and then the test counts", async () => {
    report('unit', [{ file: 'test/integration/audit/a.test.ts', seconds: 7, passed: ['one', 'two'] }]);
    const { code, last } = await run();
    expect(last.at(-1)).toBe('9 passed, 0 failed');
    expect(code).toBe(0);
    const times = last.slice(last.indexOf('ci: it took') + 1, -1).join('\n');
    expect(times).toMatch(/ s {2}with-tools, of 14 min\n/);
    expect(times).toMatch(/^ +7 s {2}audit, of 4 min$/m);
    expect(times).toMatch(/ s {2}everything, of 70 min$/);
  });

  test('ends its output with the failures of every CI step, followed by the pass and fail totals', async () => {
    report('unit', [{ file: 'broker/a.test.ts', failed: ['holds', 'is\nkept'] }]);
    report('journeys', [{ file: 'b.test.ts', failed: ['signs'] }]);
    const { code, last } = await run();
    expect(last.slice(-5)).toEqual([
      'ci: FAILED',
      '  unit: broker/a.test.ts > a subject > holds',
      '  unit: broker/a.test.ts > a subject > is kept',
      '  journeys: b.test.ts > a subject > signs',
      '7 passed, 3 failed',
    ]);
    expect(code).toBe(1);
  });

  test('gives the error and source line of each failure', async () => {
    const stack = `\n    at ${clone}/node_modules/chai.js:1:1\n    at ${clone}/a.test.ts:87:37`;
    report('unit', [
      { file: 'a.test.ts', failed: ['signs'], error: `AssertionError: expected 0\nto be 1${stack}` },
      { file: 'b.test.ts', error: 'the broker did not start' },
    ]);
    expect((await run()).last.slice(-3)).toEqual([
      '  unit: a.test.ts > a subject > signs: AssertionError: expected 0 to be 1 at a.test.ts:87:37',
      '  unit: b.test.ts: the broker did not start',
      '7 passed, 2 failed',
    ]);
  });

  test('warns but passes when a test area exceeds its time budget, summing its time over all CI steps', async () => {
    const half = { file: 'test/with-tools/audit/a.test.ts', seconds: 181, passed: ['one'] };
    report('unit', [half]);
    report('with-tools', [half]);
    const { code, last } = await run();
    expect(last.slice(-2)).toEqual([
      'ci: warning: audit took 362 s, over its budget of 4 min',
      '9 passed, 0 failed',
    ]);
    expect(code).toBe(0);
  });

  test('in a plain clone, passes and names the tests that lacked the outside vectors', async () => {
    const title = 'real quotes (needs ../shared/vectors)';
    report('unit', [{ file: 'a.test.ts', skipped: [title, title, 'needs root'] }]);
    const { code, last } = await run({ LASTMILE_TEST_VECTORS: '' }, ['unit']);
    expect(last.slice(-3)).toEqual([
      expect.stringContaining('skipped for lack of ../shared/vectors'),
      `  a.test.ts > ${title}`,
      '0 passed, 0 failed',
    ]);
    expect(code).toBe(0);
  });

  test.each([
    ['optional', false, ''],
    ['required', true, ''],
    ['optional', true, 'optional'],
    ['required', false, 'required'],
  ])(
    'the outside vectors are %s (folder: %s, LASTMILE_TEST_VECTORS=%j)',
    async (expected, hasFolder, set) => {
      if (hasFolder) mkdirSync(join(clone, '../shared/vectors'), { recursive: true });
      program('bin/npm', 'echo "vectors: $LASTMILE_TEST_VECTORS"');
      const { last } = await run({ LASTMILE_TEST_VECTORS: set }, ['--slow', 'fresh']);
      expect(last).toContain(`vectors: ${expected}`);
    },
  );

  test('lists the 20 slowest files of all suites', async () => {
    const files = Array.from({ length: 24 }, (_, index) => ({ file: `f${index + 1}`, seconds: index + 1 }));
    report('unit', files.slice(0, 12));
    report('integration', files.slice(12));
    const { last } = await run();
    const listed = last.slice(last.indexOf('ci: slowest files') + 1, last.indexOf('ci: it took'));
    expect(listed.map((line) => line.trim())).toEqual(
      files
        .slice(4)
        .reverse()
        .map(({ file, seconds }) => `${seconds} s  ${file}`),
    );
  });

  test('terminating the CI script also stops the running step', async () => {
    program('bin/run-suite', 'case "$*" in *with-tools*) echo $$ >pid; exec sleep 300 ;; esac');
    const env = { ...process.env, PATH: `${join(clone, 'bin')}:${process.env['PATH']}` };
    // Every descendant inherits descriptor 3, so `close` waits for the last one.
    const child = spawn(join(clone, '.ci/run'), { env, stdio: ['ignore', 'ignore', 'ignore', 'pipe'] });
    await expect.poll(() => readFileSync(join(clone, 'pid'), 'utf8'), { timeout: 120_000 }).toMatch(/\d/);
    child.kill();
    expect(await once(child, 'close')).toEqual([130, null]);
  });

  test('prints a summary and fails the remaining steps when its time limit is reached', async () => {
    const { last } = await run({ LASTMILE_CI_SECONDS: '0' });
    expect(last.at(-1)).toBe('0 passed, 5 failed');
    const named = await run({ LASTMILE_CI_SECONDS: '0' }, ['unit', 'with-tools']);
    expect(named.last.at(-1)).toBe('0 passed, 2 failed');
    expect(calls()).toEqual([]);
  });
});
