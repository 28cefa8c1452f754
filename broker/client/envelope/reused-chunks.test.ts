import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';

const cwd = mkdtempSync(join(tmpdir(), 'lastmile-chunks-'));
afterAll(() => rmSync(cwd, { recursive: true }));

const content = randomBytes(2_500_000);
writeFileSync(join(cwd, 'file'), content);
// The consumer lets the event loop turn before it uses a chunk.
writeFileSync(
  join(cwd, 'hash.mjs'),
  `import { createHash } from 'node:crypto';
  import { fileChunks, inputChunks } from '${new URL('reused-chunks.ts', import.meta.url)}';
  const [path, limit] = process.argv.slice(2);
  const chunks = path === '-' ? inputChunks(process.stdin) : fileChunks(path);
  const hash = createHash('sha256');
  const buffers = new Set();
  if (limit) await chunks.next();
  else for await (const chunk of chunks) {
    await new Promise(setImmediate);
    hash.update(chunk);
    buffers.add(chunk.buffer);
  }
  console.log(hash.digest('hex'), buffers.size);`,
);

function run(script, input) {
  const program = `hash() { "$0" hash.mjs "$@"; }; ${script}`;
  return execFileSync('bash', ['-c', program, process.execPath], { cwd, input, encoding: 'utf8' });
}

const hashOf = (bytes) => createHash('sha256').update(bytes).digest('hex');

it.each([
  ['a file', 'hash file', content],
  ['a redirected file', 'hash - <file', content],
  ['the rest of a redirected file', '{ head -c 7 >/dev/null; hash -; } <file', content.subarray(7)],
  ['a pipe', 'cat file | hash -', content],
  ['a pipe with a name', 'hash <(cat file)', content],
  ['a named pipe', 'mkfifo fifo; cat file >fifo & hash fifo', content],
])('reads %s through one buffer', (_name, script, expected) => {
  expect(run(script)).toBe(`${hashOf(expected)} 1\n`);
});

it('reads a socket through one buffer', () => {
  expect(run('hash -', content)).toBe(`${hashOf(content)} 1\n`);
});

it.each(['hash - </dev/null', ': | hash -', 'hash <(:)'])('finds the end of an empty input: %s', (script) => {
  expect(run(script)).toBe(`${hashOf('')} 0\n`);
});

it('lets the process exit if a pipe is left unread', () => {
  expect(run('yes | hash - first')).toBe(`${hashOf('')} 0\n`);
});
