// @module-tag heavy

import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { SvidIssuer } from '../../../test/fakes/identity/svid-files.ts';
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
  expect((await run('init --directory dev --control-port 1')).err).toContain('not applied: --control-port');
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
  const WRAPPED = '--wrapped key.bin --unwrapping-key 01 --mechanism aes-kwp';
  beforeEach(() => {
    writeFileSync(cli.path('key.bin'), Buffer.alloc(40));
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

  describe('of a wrapped secret key', () => {
    const SECRET = `keys import a/b --if-absent --purpose mac --algorithm HS256 --token a ${WRAPPED}`;
    const version = { key: 'a/b', version: 1, purpose: 'mac', algorithms: ['HS256'], provenance: 'imported' };

    it('imports it once, and says that it compared no key material', async () => {
      cli.answers('GetKey', {});
      expect(await changed(SECRET)).toBe(true);
      cli.answers('GetKey', { versions: [version, { ...version, version: 2, provenance: 'created' }] });
      expect(await changed(SECRET)).toBe(false);
      expect((await run(SECRET)).err).toContain('cannot be compared');
    });

    it.each([
      ['a generated key', { provenance: 'created' }, '', 'none of its versions'],
      ['a later imported version', { version: 2 }, '', 'none of its versions'],
      ['another algorithm', { algorithms: ['HS512'] }, '', 'its algorithm is HS512'],
      ['--next', {}, ' --next', 'cannot recognise'],
    ])('refuses %s', async (_, other, flags, message) => {
      cli.answers('GetKey', { versions: [{ ...version, ...other }] });
      expect((await run(SECRET + flags)).err).toContain(message);
    });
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

it.each([
  ['policy reload', 'ReloadPolicy', { unchanged: true }, false],
  ['policy reload', 'ReloadPolicy', {}, true],
  ['policy activate --hash h --reason r', 'ActivatePolicy', { unchanged: true }, false],
  ['policy activate --hash h --reason r', 'ActivatePolicy', {}, true],
  ['policy activate --hash h --reason r', 'ActivatePolicy', { stage: { state: 'completed' } }, true],
  ['policy propose --reason r', 'ProposePolicy', {}, true],
  ['policy abort --reason r', 'AbortPolicyStage', { stage: {} }, true],
])('`%s` turns %s %j into changed: %s', async (line, method, answer, expected) => {
  cli.answers('GetPolicy', {});
  cli.answers(method, answer);
  expect(await changed(line)).toBe(expected);
});

it.each([true, false])('`tenants apply` and `cluster add` report unchanged: %s', async (unchanged) => {
  writeFileSync(cli.path('tenant.yaml'), 'version: 1\n');
  cli.answers('GetTenantPolicy', { content: Buffer.from('version: 1\n') });
  for (const method of ['SetTenantPolicy', 'AddClusterMember']) cli.answers(method, { unchanged });
  expect(await changed('tenants apply tenant.yaml --reason r')).toBe(!unchanged);
  expect(await changed('cluster add --origin a --public-key k --reason r')).toBe(!unchanged);
});

it('`keys create --if-absent` and `keys pool fill` report whether they created a key', async () => {
  const create = 'keys create a/b --if-absent --purpose sign --algorithm ES256';
  const fill = 'keys pool fill dns/keys --algorithm ES256 --size 1';
  const version = { version: 1, state: 'active', purpose: 'sign', algorithms: ['ES256'], verify: 'always' };
  for (const method of ['ListKeyVersions', 'GetKey']) cli.answers(method, {});
  cli.answers('CreateKey', { versions: [version], log: {} });
  expect(await changed(create)).toBe(true);
  expect(await changed(fill)).toBe(true);

  const { key } = cli.seen as { key: string };
  cli.answers('GetKey', { versions: [version] });
  cli.answers('ListKeyVersions', { keys: [{ ...version, key }], poolKeys: [{ key, state: 'unclaimed' }] });
  expect(await changed(create)).toBe(false);
  expect(await changed(fill)).toBe(false);
});
