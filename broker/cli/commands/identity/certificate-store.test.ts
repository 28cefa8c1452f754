import { createPrivateKey, createPublicKey, generateKeyPairSync, type KeyObject } from 'node:crypto';
import * as fs from 'node:fs';
import promises from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { CertificateStore } from './certificate-store.ts';

let root: string;
/** The keys that the broker was asked to certify. A public key stands in for its certificate. */
let asked: string[];

const at = (name: string) => join(root, name);
const read = (name: string) => fs.readFileSync(at(name), 'utf8');
const certificateFor = (key: KeyObject) =>
  createPublicKey(key).export({ type: 'spki', format: 'pem' }).toString();
const isPair = (host = 'host') =>
  read(`${host}/a.pem`) === certificateFor(createPrivateKey(read(`${host}/a.key`)));
const stored = (host = 'host') => fs.readdirSync(at(`${host}/a.key.d`)).sort();
const TIDY = ['current', 'lock', expect.stringMatching(/^pair-/)];

async function certify(key: KeyObject): Promise<string> {
  asked.push(certificateFor(key));
  return certificateFor(key);
}

const loseResponse = (key: KeyObject) => certify(key).then(() => Promise.reject(new Error('lost')));

function renew(how = certify, host = 'host', waitMs = 60_000) {
  return new CertificateStore({ certificate: at(`${host}/a.pem`), key: at(`${host}/a.key`) }).renew(
    how,
    waitMs,
  );
}

function installByHand(): string {
  const { privateKey } = generateKeyPairSync('ed25519');
  fs.writeFileSync(at('host/a.key'), privateKey.export({ type: 'pkcs8', format: 'pem' }));
  fs.writeFileSync(at('host/a.pem'), certificateFor(privateKey));
  return certificateFor(privateKey);
}

function restoreFileSystem(): void {
  vi.restoreAllMocks();
  syncBuiltinESMExports();
}

beforeEach(() => {
  root = fs.mkdtempSync(join(tmpdir(), 'certificate-store-'));
  asked = [];
  fs.mkdirSync(at('host'));
  installByHand();
});
afterEach(() => {
  restoreFileSystem();
  fs.rmSync(root, { recursive: true });
});

it("uses a new key each time, keeps each file's mode, and leaves no earlier key", async () => {
  fs.chmodSync(at('host/a.key'), 0o440);
  fs.chmodSync(at('host/a.pem'), 0o644);
  expect([await renew(), await renew()]).toEqual([true, true]);
  expect(new Set(asked).size).toBe(2);
  expect([read('host/a.pem'), isPair(), stored()]).toEqual([asked[1], true, TIDY]);
  expect(['a.key', 'a.pem'].map((name) => fs.statSync(at(`host/${name}`)).mode & 0o777)).toEqual([
    0o440, 0o644,
  ]);
});

it.each(['first', 'later'])(
  'has a pair, and offers no second key, after a crash in a %s renewal',
  async (which) => {
    if (which === 'later') await renew();
    asked = [];
    const old = read('host/a.pem');
    const crashes: { host: string; offered: string | undefined }[] = [];
    for (const name of ['open', 'rename', 'symlink', 'rm', 'writeFile'] as const) {
      const real: (...args: never[]) => unknown = promises[name];
      vi.spyOn(promises, name).mockImplementation(((...args: never[]) => {
        const host = `crash-${crashes.length}`;
        fs.cpSync(at('host'), at(host), { recursive: true, verbatimSymlinks: true });
        crashes.push({ host, offered: asked[0] });
        return real(...args);
      }) as never);
    }
    syncBuiltinESMExports();
    await renew();
    restoreFileSystem();

    expect(crashes.length).toBeGreaterThan(15);
    for (const { host, offered } of crashes) {
      expect(isPair(host), host).toBe(true);
      const mustRepeat = offered !== undefined && read(`${host}/a.pem`) === old;
      await renew(certify, host);
      expect([isPair(host), asked.at(-1) === offered, stored(host)], host).toEqual([true, mustRepeat, TIDY]);
    }
  },
);

it('leaves plain files after a lost response, and then offers the same key', async () => {
  await expect(renew(loseResponse)).rejects.toThrow('lost');
  expect(fs.lstatSync(at('host/a.key')).isFile()).toBe(true);
  await renew();
  expect(asked[1]).toBe(asked[0]);
});

function failing(call: 'rename' | 'symlink', name: string, code: string): void {
  const real = promises[call];
  vi.spyOn(promises, call).mockImplementation(async (from, to) => {
    if (String(to).endsWith(name)) throw Object.assign(new Error(code), { code });
    return await real(from, to);
  });
  syncBuiltinESMExports();
}

it.each([
  ['a mounted key', 'rename', 'a.key', 'EBUSY', 'a.key is mounted as a single file'],
  ['a mounted certificate', 'rename', 'a.pem', 'EBUSY', 'a.pem is mounted as a single file'],
  ['an immutable certificate', 'rename', 'a.pem', 'EPERM', 'EPERM'],
  ['a certificate on a file system without links', 'symlink', '.a.pem.link', 'EPERM', 'EPERM'],
])('asks for nothing with %s, and leaves the files as they are', async (_name, call, name, code, message) => {
  failing(call, name, code);
  await expect(renew()).rejects.toThrow(message);
  const files = fs.readdirSync(at('host'), { withFileTypes: true }).filter((one) => !one.isDirectory());
  expect(files.map((one) => [one.name, one.isFile()]).sort()).toEqual([
    ['a.key', true],
    ['a.pem', true],
  ]);
  expect([asked, isPair(), stored()]).toEqual([[], true, ['lock']]);
});

it('asks for nothing if the link to the current pair cannot be replaced', async () => {
  await renew();
  failing('rename', 'current', 'EPERM');
  await expect(renew()).rejects.toThrow('EPERM');
  expect([asked.length, isPair()]).toEqual([1, true]);
});

it('asks once if two renewals run at once', async () => {
  expect((await Promise.all([renew(), renew()])).sort()).toEqual([false, true]);
  expect([asked.length, isPair()]).toEqual([1, true]);
});

it('gives up waiting for a renewal that does not end', async () => {
  await renew(async (key) => {
    await expect(renew(certify, 'host', 0)).rejects.toThrow('still renewing');
    return certify(key);
  });
});

it.each([[[]], [['a.key']], [['a.key', 'a.pem']]])(
  'drops the pending key when new credentials replace the links %j, and overwrite the rest',
  async (replaced) => {
    await renew();
    await expect(renew(loseResponse)).rejects.toThrow('lost');
    for (const name of replaced) fs.rmSync(at(`host/${name}`));
    installByHand();
    await renew();
    expect([new Set(asked).size, read('host/a.pem'), isPair(), stored()]).toEqual([3, asked[2], true, TIDY]);
  },
);

it('keeps credentials that were installed during the request', async () => {
  let installed = '';
  const changed = await renew((key) => {
    installed = installByHand();
    return certify(key);
  });
  expect([changed, read('host/a.pem')]).toEqual([false, installed]);
});

it('renews a directory that was moved without its links', async () => {
  await renew();
  await promises.cp(at('host'), at('moved'), { recursive: true, dereference: true });
  await renew(certify, 'moved');
  expect([read('moved/a.pem'), isPair('moved'), stored('moved')]).toEqual([asked[1], true, TIDY]);
});

it("renews the files that the user's own links name", async () => {
  fs.mkdirSync(at('linked'));
  for (const name of ['a.pem', 'a.key']) fs.symlinkSync(`../host/${name}`, at(`linked/${name}`));
  await renew(certify, 'linked');
  await renew(certify, 'linked');
  expect([read('host/a.pem'), isPair('linked')]).toEqual([asked[1], true]);
});

it('keeps both parts in a file that has both', async () => {
  await new CertificateStore({ certificate: at('host/a.key'), key: at('host/a.key') }).renew(certify, 0);
  expect(read('host/a.key')).toContain(asked[0]);
  expect(certificateFor(createPrivateKey(read('host/a.key')))).toBe(asked[0]);
});
