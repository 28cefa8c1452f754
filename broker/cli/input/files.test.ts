import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  linkSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import { expect, it, onTestFinished } from 'vitest';
import { FRAME_BYTES } from '../../client/envelope/frames.ts';
import { freedOnceWritten, writeOutput } from './files.ts';

/** The file `a` with the hard link `b`. */
function linked(mode) {
  const cwd = mkdtempSync(join(tmpdir(), 'lastmile-output-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, 'a'), 'old text');
  chmodSync(join(cwd, 'a'), mode);
  linkSync(join(cwd, 'a'), join(cwd, 'b'));
  const files = () =>
    readdirSync(cwd).map((name) => [
      readFileSync(join(cwd, name), 'utf8'),
      statSync(join(cwd, name)).mode & 0o777,
    ]);
  return { context: { cwd, stderr: new PassThrough() }, files };
}

it.each([
  ['new', 0o640, undefined],
  ['a longer new text', 0o640, undefined],
  ['a secret', 0o600, 0o600],
])(
  'overwriting an output file with %j updates all of its hard links and keeps its mode',
  async (text, mode, asked) => {
    const { context, files } = linked(mode);
    expect(await writeOutput(context, 'a', [Buffer.from(text)], asked)).toBe(text.length);
    expect(files()).toEqual(Array(2).fill([text, mode]));
    expect(context.stderr.read()).toBe(null);
  },
);

it('leaves an output file and its hard links unchanged if producing the new content fails midway', async () => {
  const { context, files } = linked(0o640);
  function* failing() {
    yield Buffer.from('new');
    throw new Error('rejected');
  }
  await expect(writeOutput(context, 'a', failing())).rejects.toThrow('rejected');
  expect(files()).toEqual(Array(2).fill(['old text', 0o640]));
});

it('never writes a secret into a file that others can read, and warns about its hard links', async () => {
  const { context, files } = linked(0o640);
  await writeOutput(context, 'a', [Buffer.from('secret')], 0o600);
  expect(files()).toEqual([
    ['secret', 0o600],
    ['old text', 0o640],
  ]);
  expect(String(context.stderr.read())).toContain('hard links');
});

it('frees written frames, but not the bytes that a stream still holds', async () => {
  const frame = Buffer.alloc(FRAME_BYTES, 'a');
  const held = [];
  const stdout = new Writable({ write: (chunk, _encoding, done) => done(void held.push(chunk)) });
  await writeOutput({ stdout }, '-', freedOnceWritten([frame]));
  expect([frame.length, held.join('')]).toEqual([0, 'a'.repeat(FRAME_BYTES)]);
});

it('keeps handling events, such as a signal, while a named pipe is full', async () => {
  const { context } = linked(0o600);
  execFileSync('mkfifo', ['pipe'], context);
  // The reader starts once this process has sent it a line. It fails if it had to start without one.
  const script = 'exec 3<pipe; read -t 10; status=$?; cat <&3 >/dev/null; exit $status';
  const reader = spawn('bash', ['-c', script], { cwd: context.cwd });
  const exit = once(reader, 'exit');
  function* content() {
    setImmediate(() => reader.stdin.on('error', () => undefined).end('\n'));
    yield Buffer.alloc(2 << 20);
  }
  expect(await writeOutput(context, 'pipe', content())).toBe(2 << 20);
  expect(await exit).toEqual([0, null]);
});

it('fails, and leaves no output file, if only a part of the last write fits', () => {
  const { context } = linked(0o600);
  const program = `import { writeOutput } from '${new URL('files.ts', import.meta.url)}';
    const parts = [Buffer.alloc(1000), Buffer.alloc(1000)];
    await writeOutput({ cwd: '.' }, 'out', [parts]).catch((error) => console.log(error.cause.code));`;
  const script = 'ulimit -f 1; exec "$0" --input-type=module -e "$1"';
  const output = execFileSync('bash', ['-c', script, process.execPath, program], context);
  expect([String(output), readdirSync(context.cwd)]).toEqual(['EFBIG\n', ['a', 'b']]);
});
