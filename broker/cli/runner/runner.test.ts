import { mkdtempDisposableSync, readFileSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { Command } from 'commander';
import { describe, expect, test } from 'vitest';
import { OUT } from '../shared/common-options.ts';
import { onDemand } from './connections.ts';
import { commandsOf } from './runner.ts';

async function run(declared, argv = [], { isTTY = false, wrap = (connection) => connection } = {}) {
  const seen = { stdout: '', stderr: '', events: [], beside: [], error: undefined };
  const stream = (name) =>
    new Writable({
      write(chunk, _encoding, done) {
        seen[name] += chunk;
        done();
      },
    });
  const context = {
    stdout: Object.assign(stream('stdout'), { isTTY }),
    stderr: stream('stderr'),
    cwd: '/',
    onOmissions: (omissions) => seen.beside.push(...omissions),
  };
  const connection = wrap({
    addOptions: (command) => command.option('--json'),
    open(_context, _flags, use) {
      seen.events.push('open');
      return use({}).finally(() => seen.events.push('close'));
    },
  });
  const program = new Command().exitOverride();
  commandsOf(program, context)('ask', { description: '', examples: [''], connection, ...declared });
  await program.parseAsync(['ask', ...argv], { from: 'user' }).catch((error) => {
    seen.error = error;
  });
  return seen;
}

const OLDER = { what: 'older rows', count: 7, advice: '--all lists them' };
const NOTE = 'not included: older rows (7); --all lists them\n';
const LISTING = {
  options: { '--format <name>': '', ...OUT },
  run: async () => ({ rows: ['a'] }),
  text: () => 'a\n',
  formats: { csv: () => ['row\r\n', 'a\r\n'] },
};
const refuse = () => {
  throw new Error('refused');
};

test('gives a command its arguments and flags by name', async () => {
  const declared = {
    arguments: { '<key-name>': '', '[files...]': '' },
    options: { '--no-wait': '', '--max-age <n>': { help: '', parse: Number, default: 1 } },
    run: async (_client, { args, flags }) => ({ ...args, ...flags }),
  };
  const { stdout } = await run(declared, ['k', '--max-age', '3', '--json']);
  expect(JSON.parse(stdout)).toEqual({ keyName: 'k', files: [], wait: true, maxAge: 3, json: true });
});

test('does not connect if the command line is refused, or the command does not ask', async () => {
  expect(await run({ ...LISTING, prepare: refuse })).toMatchObject({
    events: [],
    error: { message: 'refused' },
  });
  expect(await run(LISTING, [], { wrap: onDemand })).toMatchObject({ events: [], stdout: 'a\n' });
});

test('prints the result and closes the connection although the verdict fails', async () => {
  const seen = await run({ ...LISTING, verdict: refuse });
  expect(seen).toMatchObject({ stdout: 'a\n', events: ['open', 'close'], error: { message: 'refused' } });
});

test('waits for a verdict that is asynchronous', async () => {
  expect((await run({ ...LISTING, verdict: async () => refuse() })).error).toMatchObject({
    message: 'refused',
  });
});

test('writes the data before the JSON, unless the command asks for it last', async () => {
  const declared = { ...LISTING, json: () => 1, data: () => 'data' };
  const argv = ['--json', '--out', '-'];
  expect((await run(declared, argv)).stdout).toBe('data1\n');
  expect((await run({ ...declared, writesDataLast: true }, argv)).stdout).toBe('1\ndata');
});

test('keeps omissions out of a file that the command writes to standard output', async () => {
  const declared = { ...LISTING, options: { '--cbom <file>': '' }, text: () => '', omissions: () => [OLDER] };
  expect(await run(declared, ['--cbom', '-'])).toMatchObject({ stdout: '', stderr: NOTE });
});

test('escapes terminal sequences in text, but not in bytes', async () => {
  expect((await run({ ...LISTING, text: () => '\u001b[2J' })).stdout).not.toContain('\u001b');
  expect((await run({ ...LISTING, text: () => Buffer.from('\u001b') })).stdout).toBe('\u001b');
});

test.each([
  ['a terminal', true, [], 'brief\n'],
  ['a terminal with --details', true, ['--details'], 'a\n'],
  ['a terminal with --format', true, ['--format', 'table'], 'a\n'],
  ['a pipe', false, [], 'a\n'],
])('chooses between the summary and the whole text for %s', async (_name, isTTY, argv, text) => {
  expect((await run({ ...LISTING, brief: () => 'brief\n' }, argv, { isTTY })).stdout).toBe(text);
});

test('writes the whole of a private report to its file, even from a terminal', async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-runner-'));
  const file = join(directory.path, 'report');
  const report = { ...LISTING, brief: () => 'brief\n', printsToOut: true, isPrivate: true };
  expect((await run(report, ['--out', file], { isTTY: true })).stdout).toBe('');
  expect(readFileSync(file, 'utf8')).toBe('a\n');
  expect(statSync(file).mode & 0o777).toBe(0o600);
});

describe('what a result leaves out', () => {
  const cut = { ...LISTING, omissions: () => [OLDER, { what: 'nothing', count: 0 }] };

  test('ends the text', async () => {
    expect(await run(cut)).toMatchObject({ stdout: `a\n${NOTE}`, stderr: '' });
  });

  test('is a key of a JSON object, and is reported beside an array', async () => {
    expect(JSON.parse((await run(cut, ['--json'])).stdout)).toEqual({ rows: ['a'], omissions: [OLDER] });
    const { stdout, beside } = await run({ ...cut, json: ({ rows }) => rows }, ['--json']);
    expect([JSON.parse(stdout), beside]).toEqual([['a'], [OLDER]]);
  });

  test('goes to standard error beside a format for programs, and beside data', async () => {
    expect(await run(cut, ['--format', 'csv'])).toMatchObject({ stdout: 'row\r\na\r\n', stderr: NOTE });
    expect(await run({ ...cut, text: undefined, data: () => 'x' })).toMatchObject({
      stdout: 'x',
      stderr: NOTE,
    });
  });

  test('includes what the connection noticed', async () => {
    const { stdout } = await run({ ...LISTING, run: async (_client, { context }) => context.omit(OLDER) });
    expect(stdout).toBe(`a\n${NOTE}`);
  });
});
