// @module-tag heavy

import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { CommandLine } from '../../../test/fakes/command-line.ts';
import { SvidIssuer } from '../../../test/fakes/svid-files.ts';
import { ProgressLine } from '../shared/progress.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
beforeEach(() => cli.forgetWhatWas());
const run = (line: string) => cli.run(line.split(' '));

async function changed(line: string): Promise<boolean> {
  const { code, out, err } = await run(`${line} --json`);
  expect(code, err).toBe(0);
  return JSON.parse(out).changed;
}

it('`init` keeps a development instance', async () => {
  expect(await changed('init --directory dev')).toBe(true);
  mkdirSync(cli.path('dev/pki'), { recursive: true });
  for (const name of ['lastmile.yaml', 'pki/DEVELOPMENT']) writeFileSync(cli.path(`dev/${name}`), '');
  expect(await changed('init --directory dev')).toBe(false);
  expect(cli.calls).toHaveLength(1);
});

it('`cluster key` creates its key once', async () => {
  expect(await changed('cluster key member.key --origin a')).toBe(true);
  expect(await changed('cluster key member.key --origin a')).toBe(false);
});

it('`keys pool fill` shows its progress, also without a terminal', async () => {
  const start = vi.spyOn(ProgressLine.prototype, 'start');
  onTestFinished(() => start.mockRestore());
  for (const method of ['ListKeyVersions', 'GetKey', 'CreateKey']) cli.answers(method, {});
  const fill = 'keys pool fill dns/keys --algorithm ES256 --size 2';
  expect((await run(fill)).err).toBe('generating key 1 of 2\ngenerating key 2 of 2\n');
  expect(start).toHaveBeenCalledWith('keys pool fill');
  expect((await run(`${fill} --json`)).err).toBe('');
});

describe('keys import --if-absent', () => {
  const IMPORT = 'keys import a/b --if-absent --purpose sign --algorithm ES256 --token a';
  const WRAPPED = '--wrapped same.pub --unwrapping-key 01 --mechanism aes-kwp';
  beforeEach(() => {
    writeFileSync(cli.path('same.pub'), 'SAME\r\n');
    writeFileSync(cli.path('other.pub'), 'OTHER\n');
    const version = {
      key: 'a/b',
      version: 1,
      purpose: 'sign',
      algorithms: ['ES256'],
      publicKeyPem: 'SAME\n',
    };
    const objects = [
      { label: 'old', ckaId: '0a', key: 'a/b', version: 1 },
      { label: 'other', ckaId: '0b', key: 'c/d', version: 1 },
    ];
    cli.answers('GetKey', { versions: [version] });
    cli.answers('ListTokenObjects', { objects });
    cli.answers('ImportKey', { version, log: {} });
  });

  it.each([
    ['--label old', false],
    ['--cka-id 0A', false],
    [`${WRAPPED} --public-key same.pub`, false],
    ['--label new --next', true],
  ])('with %s reports changed: %s', async (flags, expected) => {
    expect(await changed(`${IMPORT} ${flags}`)).toBe(expected);
  });

  it.each([
    ['--label other', 'none of its versions'],
    [`${WRAPPED} --public-key other.pub`, 'none of its versions'],
    ['--label old --purpose mac', 'its purpose is sign'],
    [WRAPPED, 'needs --public-key'],
  ])('refuses %s', async (flags, message) => {
    expect((await run(`${IMPORT} ${flags}`)).err).toContain(message);
  });
});

describe('ca issue --if-absent', async () => {
  const ID = 'spiffe://example.org/bob';
  const issuer = await SvidIssuer.create();
  const bob = await issuer.issue(ID);
  const expired = await issuer.issue(ID, { notAfter: new Date(Date.now() - 1000) });
  for (const [name, svid] of Object.entries({ bob, expired, mixed: { ...bob, key: expired.key } })) {
    writeFileSync(cli.path(`${name}.pem`), svid.certificate);
    writeFileSync(cli.path(`${name}_key.pem`), svid.key);
    execFileSync('openssl', `req -new -subj /CN=x -key ${name}_key.pem -out ${name}.csr`.split(' '), {
      cwd: cli.cwd,
    });
  }

  it.each(['--out bob.pem', '--out bob.pem --csr bob.csr'])('keeps %s without the CA', async (flags) => {
    expect(await changed(`ca issue ${ID} --if-absent ${flags}`)).toBe(false);
  });

  it.each([
    [`${ID}by --out bob.pem`, 'another identity'],
    [`${ID} --out bob.pem --dns a.example`, 'lacks the name'],
    [`${ID} --out bob.pem --csr mixed.csr`, "the CSR's key"],
    [`${ID} --out expired.pem`, 'has expired'],
    [`${ID} --out mixed.pem`, 'does not certify'],
  ])('refuses %s', async (words, message) => {
    expect(await run(`ca issue --if-absent ${words}`)).toMatchObject({
      code: 1,
      err: expect.stringContaining(message),
    });
  });
});
