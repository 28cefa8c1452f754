import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { rewriteBeginning } from '../../broker/cli/input/files.ts';

const cwd = mkdtempSync(join(tmpdir(), 'file-attributes-'));
afterAll(() => rmSync(cwd, { recursive: true }));

// Node has no API for extended attributes.
const python = (code) => execFileSync('python3', ['-c', `import os; ${code}`], { cwd, encoding: 'utf8' });
/** u::r--,u:1234:r--,g::---,m::r--,o::--- as Linux stores it. */
const ACL = '02000000 01000400ffffffff 02000400d2040000 04000000ffffffff 10000400ffffffff 20000000ffffffff';

it('a rewritten file keeps its mode, ACL and extended attributes', async () => {
  const path = join(cwd, 'f');
  writeFileSync(path, 'old rest');
  python('os.setxattr("f", "user.case", b"12")');
  python(`os.setxattr("f", "system.posix_acl_access", bytes.fromhex("${ACL}"))`);
  const attributes = () =>
    python('print(sorted((name, os.getxattr("f", name)) for name in os.listxattr("f")))');
  const before = attributes();
  await rewriteBeginning(path, async () => ({ length: 3, make: async () => Buffer.from('new') }));
  expect([readFileSync(path, 'utf8'), statSync(path).mode & 0o777, attributes()]).toEqual([
    'new rest',
    0o440,
    before,
  ]);
});
