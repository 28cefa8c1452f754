import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, expect, it, vi } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

const shell = await CommandLine.start();
afterAll(() => shell.stop());
const FILE = shell.path('a+ca@2.csr');
const CREATED = { version: 2, requests: [{ der: Buffer.alloc(100, 1) }], log: { leafIndex: 1 } };
const create = vi.fn(() => CREATED);
shell.broker.answers.set('CreateCsr', create);
const REFUSED = { code: 2, err: expect.stringContaining('a+ca@2.csr`, which is not a CSR') };

beforeEach(() => {
  create.mockReset();
  rmSync(FILE, { force: true });
});

it.each(['a/ca', 'a/ca@2'])('`keys csr %s` keeps a foreign file, and asks for no CSR', async (key) => {
  writeFileSync(FILE, 'notes');
  expect(await shell.run(['keys', 'csr', key])).toMatchObject(REFUSED);
  expect(create).not.toHaveBeenCalled();
  expect(readFileSync(FILE, 'utf8')).toBe('notes');
});

it('`keys csr` keeps a foreign file that appears during the request', async () => {
  create.mockImplementation(() => {
    writeFileSync(FILE, 'notes');
    return CREATED;
  });
  expect(await shell.run(['keys', 'csr', 'a/ca'])).toMatchObject(REFUSED);
  expect(readFileSync(FILE, 'utf8')).toBe('notes');
});

it('`keys csr` replaces an empty file and its own, and says so', async () => {
  writeFileSync(FILE, '');
  for (const what of ['an empty file', 'an earlier CSR']) {
    expect(await shell.run(['keys', 'csr', 'a/ca'])).toMatchObject({
      code: 0,
      err: expect.stringContaining(what),
    });
  }
});

it('`keys csr` creates a missing --out-dir', async () => {
  expect(await shell.run(['keys', 'csr', 'a/ca', '--out-dir', 'new/csrs'])).toMatchObject({ code: 0 });
  expect(readFileSync(shell.path('new/csrs/a+ca@2.csr'), 'utf8')).toContain('CERTIFICATE REQUEST');
});
