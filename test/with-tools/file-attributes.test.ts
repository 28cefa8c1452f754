import { execFileSync, spawn } from 'node:child_process';
import { chownSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterAll, expect, it, vi } from 'vitest';
import { canCopyAttributes, copyAttributes } from '../../broker/cli/input/file-attributes.ts';
import { replaceFileHeader, writeOutput } from '../../broker/cli/input/files.ts';

vi.mock('node:child_process', { spy: true });

const cwd = mkdtempSync(join(tmpdir(), 'file-attributes-'));
afterAll(() => rmSync(cwd, { recursive: true }));

// Node has no API for extended attributes.
const python = (code) => execFileSync('python3', ['-c', `import os; ${code}`], { cwd, encoding: 'utf8' });
/** u::r--,u:1234:r--,g::---,m::r--,o::--- as Linux stores it. */
const ACL = '02000000 01000400ffffffff 02000400d2040000 04000000ffffffff 10000400ffffffff 20000000ffffffff';

const path = join(cwd, 'f');
const context = { cwd, stderr: new PassThrough() };
const properties = () => {
  const { uid, gid, mode } = statSync(path);
  const attributes = python('print(sorted((name, os.getxattr("f", name)) for name in os.listxattr("f")))');
  return { uid, gid, mode: mode & 0o777, attributes };
};

function createFile() {
  rmSync(path, { force: true });
  writeFileSync(path, 'old rest');
  python('os.setxattr("f", "user.case", b"12")');
  python(`os.setxattr("f", "system.posix_acl_access", bytes.fromhex("${ACL}"))`);
  if (process.getuid() === 0) chownSync(path, 4321, 4321);
}

it.each([
  [
    're-encrypt',
    () => replaceFileHeader(path, async () => ({ length: 3, make: async () => Buffer.from('new') })),
  ],
  ['--out', () => writeOutput(context, 'f', [Buffer.from('new rest')])],
])('rewriting a file with %s keeps its owner, mode, ACL and extended attributes', async (_name, rewrite) => {
  createFile();
  const before = properties();
  await rewrite();
  expect([readFileSync(path, 'utf8'), properties()]).toEqual(['new rest', { ...before, mode: 0o440 }]);
});

it('a decrypted output file inherits neither the owner nor the ACL of the file that it overwrites', async () => {
  createFile();
  await writeOutput(context, 'f', [Buffer.from('secret')], 0o600);
  expect(properties()).toMatchObject({
    uid: process.getuid(),
    mode: 0o600,
    attributes: expect.not.stringContaining('posix_acl'),
  });
});

/** Copies the attributes of eight files at once. Each has its own, and every other one has an ACL. */
async function copyMany(prefix, targetOf = (name) => `${name}.new`) {
  const names = Array.from({ length: 8 }, (_, index) => `${prefix}${index}`);
  await using stack = new AsyncDisposableStack();
  const pairs = [];
  for (const name of names) {
    const from = stack.use(await open(join(cwd, name), 'w'));
    pairs.push([from, stack.use(await open(join(cwd, targetOf(name)), 'a'))]);
  }
  const list = JSON.stringify(names);
  python(`[os.setxattr(f, "user.name", f.encode()) for f in ${list}]`);
  python(`[os.setxattr(f, "system.posix_acl_access", bytes.fromhex("${ACL}")) for f in ${list}[::2]]`);
  await canCopyAttributes();
  vi.mocked(spawn).mockClear();
  const results = await Promise.allSettled(pairs.map(([from, to]) => copyAttributes(from, to, 0o440)));
  const processes = vi.mocked(spawn).mock.calls.length;
  const all = 'all = lambda f: os.path.exists(f) and {n: os.getxattr(f, n) for n in os.listxattr(f)}';
  const differing = python(`${all}; print(*[f for f in ${list} if all(f) != all(f + ".new")], end="")`);
  return { processes, differing, failed: names.filter((_, index) => results[index].status === 'rejected') };
}

it('files that are replaced together share one process, and each keeps its own attributes', async () => {
  expect(await copyMany('a')).toEqual({ processes: 1, differing: '', failed: [] });
});

it('a file whose attributes cannot be kept fails alone', async () => {
  // A pipe takes no `user.` attributes. Its reader lets the writers open it.
  execFileSync('mkfifo', ['pipe'], { cwd });
  await using _reader = await open(join(cwd, 'pipe'), 'r+');
  const result = await copyMany('b', (name) => (name === 'b3' ? 'pipe' : `${name}.new`));
  expect(result).toMatchObject({ differing: 'b3', failed: ['b3'] });
});
