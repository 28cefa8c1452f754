// @module-tag heavy

import { execFileSync } from 'node:child_process';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { PassThrough } from 'node:stream';
import timers from 'node:timers/promises';
import { Command } from 'commander';
import { afterAll, afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import * as files from '../../../common/fs/replace-file.ts';
import { pemCertificates } from '../../../common/text/pem.ts';
import { credentialKeyOf } from '../../../identity/credential-key.ts';
import { createCa, issueX509Svid } from '../../../server/ca/pki.ts';
import * as connection from '../../shared/connection.ts';
import { spiffeIdIn } from './authority/identity-files.ts';
import { isIssuedBy } from './authority/own-ca.ts';
import { addCa } from './ca.ts';
import * as remote from './remote-holders.ts';

const DAY = 86_400_000;
const PASSPHRASE = 'a long passphrase';
const id = (path: string) => `spiffe://example.org/${path}`;
const IDS = { broker: id('broker'), operator: id('operator/alice'), orders: id('orders') };
const NAMES = ['broker', 'operator', 'orders'] as const;
const CONFIG = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`;
const cwd = mkdtempSync(join(tmpdir(), 'ca-life-'));
afterAll(() => rmSync(cwd, { recursive: true }));
const at = (name: string) => resolve(cwd, 'etc', name);
const read = (name: string) => readFileSync(at(name), 'utf8');
const put = (name: string, text: string | Buffer) => writeFileSync(at(name), text);
const certificate = (name: string) => new X509Certificate(read(`${name}.pem`));
const roots = (file = 'bundle.pem') => pemCertificates([read(file)]).blocks;
const isTrusted = (one: X509Certificate, file?: string) => roots(file).some((root) => isIssuedBy(one, root));
const works = (name: string) =>
  isTrusted(certificate(name)) && certificate(name).checkPrivateKey(createPrivateKey(read(`${name}.key`)));
const newCa = (age: number) => createCa('Lastmile bootstrap CA', 'example.org', Date.now() - age * DAY);
const old = await newCa(200);
const next = await newCa(0);
const foreign = await newCa(300);
const failure = (reason: LastmileError['reason']) =>
  new LastmileError(reason, 'no', { code: 'UNAUTHENTICATED', performed: 'no' });

let freezes: { kind?: string; subject: string; since?: string; credentialKeys: string[] }[];
let workloads: string[];
let peers: object;
/** The response to `Audit.Count` at an address. */
let countAt: (control: string | undefined) => object;
const freezeKey = (name: string) =>
  freezes.push({
    subject: 'another certificate',
    credentialKeys: [credentialKeyOf(certificate(name).publicKey)],
  });

async function issue(name: keyof typeof IDS, now = Date.now() - DAY, issuer = old) {
  const { certificatePem, keyPem } = await issueX509Svid(issuer, { spiffeId: IDS[name] }, now);
  put(`${name}.pem`, certificatePem);
  put(`${name}.key`, keyPem);
}

/** Returns the output and the warnings. */
async function ca(line: string) {
  const out = new PassThrough();
  const env = { LASTMILE_INSTANCE: 'etc', LASTMILE_CA_DIR: 'old', LASTMILE_CA_PASSPHRASE_FILE: 'passphrase' };
  const program = new Command().exitOverride();
  addCa(program, {
    cwd,
    env,
    stdin: new PassThrough(),
    stdout: out,
    stderr: out,
    warn: (text) => out.write(text),
  });
  await program.parseAsync(['ca', ...line.split(' ')], { from: 'user' });
  return (await out.end().toArray()).join('');
}

afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
  syncBuiltinESMExports();
});

beforeEach(async () => {
  vi.useFakeTimers({ toFake: ['performance'] });
  vi.spyOn(timers, 'setTimeout').mockImplementation(async (ms = 0) => vi.advanceTimersByTime(10 * ms));
  syncBuiltinESMExports();
  rmSync(cwd, { recursive: true });
  for (const name of ['client', '../old', '../next']) mkdirSync(at(name), { recursive: true });
  for (const [name, { keyPem, certificatePem }] of Object.entries({ old, next })) {
    const key = createPrivateKey(keyPem).export({
      type: 'pkcs8',
      format: 'pem',
      cipher: 'aes-256-cbc',
      passphrase: PASSPHRASE,
    });
    put(`../${name}/ca.key`, key + certificatePem);
  }
  put('../passphrase', PASSPHRASE);
  put('lastmile.yaml', CONFIG);
  put('bundle.pem', foreign.certificatePem + old.certificatePem);
  put('copy.pem', old.certificatePem);
  for (const name of NAMES) await issue(name);
  for (const name of ['operator', 'orders'])
    put(
      `client/${name}.json`,
      JSON.stringify({ certificate: `${name}.pem`, key: `${name}.key`, trustBundle: 'copy.pem' }),
    );
  freezes = [];
  peers = {};
  workloads = [IDS.orders];
  countAt = () => ({});
  // A broker that follows the instance's files at once.
  vi.spyOn(connection, 'withControlClient').mockImplementation(async (_context, flags, use) => {
    const caller = new X509Certificate(read(flags.certificate ?? 'operator.pem'));
    async function admin() {
      if (flags.control === 'lagging:1' || !isTrusted(caller)) throw failure('SVID_UNTRUSTED');
      if (!isTrusted(certificate('broker'), flags.trustBundle)) throw failure('BROKER_UNTRUSTED');
      if (certificate('broker').validToDate < new Date()) throw failure('BROKER_UNTRUSTED');
      const frozen = freezes.flatMap(({ subject, credentialKeys }) => [subject, ...credentialKeys]);
      if ([spiffeIdIn(caller), credentialKeyOf(caller.publicKey)].some((one) => frozen.includes(one)))
        throw failure('CREDENTIAL_FROZEN');
      const rules = [{ id: 'orders', workloads, keys: ['orders/jwt'], operations: ['sign'] }];
      const trustDomains = [{ name: 'example.org', x509Authorities: roots().length }];
      return { content: Buffer.from(JSON.stringify({ version: 1, rules })), freezes, trustDomains };
    }
    const empty = {
      groups: [],
      total: 0,
      continueBefore: 0,
      otherOrigins: [],
      formerMembers: [],
      start: { losses: [], acceptedGaps: [] },
    };
    const audit = async (method: string) =>
      method === 'Count' ? { ...empty, ...countAt(flags.control) } : peers;
    return use({ admin, audit } as never);
  });
});

describe('ca renew --if-due', () => {
  it('changes nothing and needs no CA while no certificate is due', async () => {
    expect(await ca('renew --if-due --ca-dir absent --json')).toMatch(/"changed": ?false/);
  });

  it('renews only the certificate that is due, once', async () => {
    await issue('orders', Date.now() - 150 * DAY);
    const before = NAMES.map((name) => read(`${name}.pem`));
    expect(await ca('renew --if-due --json')).toMatch(/"changed": ?true/);
    expect(NAMES.filter((name) => !before.includes(read(`${name}.pem`)))).toEqual(['orders']);
    expect(await ca('renew --if-due --json')).toMatch(/"changed": ?false/);
  });

  it('needs no CA for a frozen certificate, but fails if that one is named', async () => {
    await issue('orders', Date.now() - 150 * DAY);
    freezeKey('orders');
    expect(await ca('renew --if-due --ca-dir absent')).toContain('No certificate');
    await expect(ca('renew orders --if-due')).rejects.toThrow('no certificate was renewed');
  });

  it("needs no CA for another issuer's certificate", async () => {
    await issue(
      'orders',
      Date.now() - 150 * DAY,
      await createCa('Other', 'example.org', Date.now() - 200 * DAY),
    );
    expect(await ca('renew --if-due --ca-dir absent')).toContain('No certificate');
  });

  it('ignores the stale copy of a workload that renews itself', async () => {
    await issue('orders', Date.now() - 150 * DAY);
    put('lastmile.yaml', `${read('lastmile.yaml')}renewal: { workloads: [${IDS.orders}] }\n`);
    expect(await ca('renew --if-due --ca-dir absent')).toContain('No certificate');
  });

  it("renews the broker's certificate if it lacks the configured name", async () => {
    put('lastmile.yaml', CONFIG.replace('broker.key', 'broker.key, dns_name: new.example.org'));
    await ca('renew --if-due');
    expect(certificate('broker').checkHost('new.example.org')).toBeDefined();
  });

  it("replaces the broker's missing key", async () => {
    rmSync(at('broker.key'));
    await ca('renew --if-due');
    expect(works('broker')).toBe(true);
  });
});

describe('ca renew', () => {
  it.each(NAMES)('never renews the frozen key of %s, and replaces it only by name', async (name) => {
    const before = certificate(name);
    freezeKey(name);
    await ca('renew');
    await ca('renew --new-key');
    await expect(ca(`renew ${name}`)).rejects.toThrow('no certificate was renewed');
    expect(certificate(name).raw).toEqual(before.raw);
    await ca(`renew ${name} --new-key`);
    expect(certificate(name).subjectAltName).toBe(before.subjectAltName);
    expect(certificate(name).publicKey.equals(before.publicKey)).toBe(false);
    expect(works(name)).toBe(true);
  });

  it.each(['workload', 'cut-off'])(
    'dates a new key after the %s freeze, and renews no old one',
    async (kind) => {
      const since = new Date(Date.now() - 5000).toISOString();
      const subject = kind === 'workload' ? IDS.orders : `${IDS.orders}@${since}`;
      freezes.push({ kind, subject, since, credentialKeys: [] });
      await expect(ca('renew orders')).rejects.toThrow('no certificate was renewed');
      await ca('renew orders --new-key');
      expect(certificate('orders').validFromDate.getTime()).toBeGreaterThan(Date.parse(since));
      expect(certificate('orders').validFromDate.getTime()).toBeLessThanOrEqual(Date.now());
    },
  );

  it('does not postdate a certificate for a freeze from a fast clock', async () => {
    const since = new Date(Date.now() + DAY).toISOString();
    freezes.push({ kind: 'workload', subject: IDS.orders, since, credentialKeys: [] });
    await ca('renew orders --new-key');
    expect(certificate('orders').validFromDate.getTime()).toBeLessThan(Date.now());
  });

  it('gives an expired administrator a new key if it cannot check the old one', async () => {
    for (const name of NAMES) await issue(name, Date.now() - 100 * DAY);
    const { publicKey } = certificate('operator');
    await ca('renew broker operator');
    expect(certificate('operator').publicKey.equals(publicKey)).toBe(false);
  });

  it('takes a remote key from a CSR, unless that key is frozen', async () => {
    const request = (key: string) =>
      execFileSync('openssl', `req -new -subj /CN=x ${key}`.split(' '), { cwd, stdio: 'pipe' });
    request('-key etc/orders.key -out leaked.csr');
    request('-newkey ed25519 -noenc -keyout new.key -out new.csr');
    freezeKey('orders');
    rmSync(at('orders.key'));
    await expect(ca('renew orders --new-key')).rejects.toThrow('no certificate');
    expect(await ca('renew orders --csr new.csr')).toContain('copy these');
    await expect(ca('renew orders --csr leaked.csr')).rejects.toThrow('no certificate');
    expect(certificate('orders').checkPrivateKey(createPrivateKey(read('../new.key')))).toBe(true);
  });

  it('gives no new key to a removed identity', async () => {
    workloads = [id('other')];
    await expect(ca('renew orders --new-key')).rejects.toThrow('no certificate');
  });

  it.each([['renew'], ['renew --export due', 'sign due --out done', 'renew --import done']])(
    '`%s` repairs future dates and a missing DNS name',
    async (...lines) => {
      put('lastmile.yaml', CONFIG.replace('broker.key', 'broker.key, dns_name: new.example.org'));
      await issue('orders', Date.now() + 400 * DAY);
      for (const line of lines) await ca(line);
      expect(certificate('broker').checkHost('new.example.org')).toBeDefined();
      expect(certificate('orders').subjectAltName).toBe(`URI:${IDS.orders}`);
      expect(certificate('orders').validFromDate.getTime()).toBeLessThan(Date.now());
    },
  );

  it('works on a restored host whose first administrator has left, and names what it cannot reach', async () => {
    put('lastmile.yaml', CONFIG.replace('administrators: [', `$&"${id('left')}", `));
    freezes.push({ subject: id('left'), credentialKeys: [] });
    for (const name of ['client', 'broker.key']) rmSync(at(name), { recursive: true });
    expect(await ca('renew')).toContain(`no certificate for them: ${IDS.operator}, ${IDS.orders};`);
    expect(works('broker')).toBe(true);
  });
});

describe('ca replace', () => {
  function expectReplaced() {
    expect(read('bundle.pem')).toBe(foreign.certificatePem + next.certificatePem);
    expect(read('copy.pem')).toBe(next.certificatePem);
    expect(NAMES.filter(works)).toEqual(NAMES);
  }

  it.each([0, 1, 2, 3, 4, 5, 6, 7])(
    'locks nobody out if interrupted after %i writes, and resumes',
    async (writes) => {
      let left = writes;
      vi.spyOn(files, 'replaceFile').mockImplementation(async (file, content) => {
        if (left-- === 0) throw new Error('interrupted');
        writeFileSync(file, content);
        return true;
      });
      await expect(ca('replace next --yes')).rejects.toThrow('interrupted');
      expect(NAMES.filter(works)).toEqual(NAMES);
      expect(isTrusted(certificate('broker'), 'copy.pem')).toBe(true);
      await ca('replace next --yes');
      expectReplaced();
    },
  );

  it('works when the old CA is lost and every certificate has expired', async () => {
    rmSync(at('../old'), { recursive: true });
    for (const name of NAMES) await issue(name, Date.now() - 100 * DAY);
    await ca('replace next --yes');
    expectReplaced();
  });

  it('lists the certificates, and changes nothing without consent', async () => {
    expect(await ca('replace new --dry-run')).toMatch(/orders\.pem +move/);
    await expect(ca('replace new')).rejects.toThrow('confirmation is required');
    expect(existsSync(at('../new'))).toBe(false);
  });

  it.each([
    ['frozen', () => freezeKey('orders')],
    ['removed', () => workloads.fill(id('other/*'))],
    ['foreign', () => issue('orders', Date.now(), foreign)],
  ])('does not move a %s certificate', async (_what, prepare) => {
    await prepare();
    const before = read('orders.pem');
    expect(await ca('replace next --yes')).toContain('no longer trusts');
    expect(read('orders.pem')).toBe(before);
  });

  it('stops for a remote workload, and keeps the old root until it has moved', async () => {
    workloads.push(id('fleet/*'));
    const seen = ({ certificatePem }: typeof old, time: number) => ({
      spiffeId: id('fleet/1'),
      peer: '192.0.2.1',
      ca: remote.authorityOf(new X509Certificate(certificatePem)),
      first: time,
      last: time,
    });
    vi.spyOn(remote, 'readSightings').mockResolvedValue([seen(old, 1)]);
    await expect(ca('replace next --yes --until move')).rejects.toThrow('cannot have the new root');
    expect(await ca('replace next --yes')).toMatch(/fleet\/1 +not on this host.*--until move/s);
    await expect(ca('replace next --yes --until retire')).rejects.toThrow('fleet/1 at 192.0.2.1');
    expect(roots()).toHaveLength(3);
    vi.spyOn(remote, 'readSightings').mockResolvedValue([seen(old, 1), seen(next, 2)]);
    await ca('replace next --yes --until retire');
    expectReplaced();
  });

  it('keeps the old root for a remote caller that only another member has seen', async () => {
    workloads.push(id('fleet/*'));
    put('client/cluster.json', '{"controls":["other:1"]}');
    const authority = remote.authorityOf(new X509Certificate(old.certificatePem));
    const time = new Date().toISOString();
    const groups = ['192.0.2.1', '127.0.0.1'].map((peer) => ({
      values: [id('fleet/1'), peer, authority],
      count: 1,
      firstAt: time,
      lastAt: time,
    }));
    countAt = (control) => (control === 'other:1' ? { groups } : {});
    await expect(ca('replace next --yes')).rejects.toThrow(/last used it: \S+fleet\/1 at 192.0.2.1$/);
    expect(roots()).toHaveLength(3);
  });

  it.each(['replace next --dry-run', 'renew'])(
    '`ca %s` warns that lost entries may hide callers',
    async (line) => {
      expect(await ca(line)).not.toContain('may be missing');
      const losses = [{ leaf: 7, since: '', until: new Date().toISOString() }];
      countAt = () => ({ start: { losses, acceptedGaps: [] } });
      expect(await ca(line)).toMatch(/callers on other hosts may be missing.*may be lost/);
    },
  );

  it('moves nothing until every listed member accepts the new CA', async () => {
    put('client/cluster.json', '{"controls":["lagging:1"]}');
    await expect(ca('replace next --yes')).rejects.toThrow('at lagging:1 does not accept');
    expect(isIssuedBy(certificate('orders'), old.certificatePem)).toBe(true);
  });

  it('moves nothing until a member that only its peers name accepts the new CA', async () => {
    put('client/cluster.json', '{"controls":["listed:1"]}');
    peers = { otherOrigins: ['new'], otherAddresses: [{ origin: 'new', address: 'lagging:1' }] };
    await expect(ca('replace next --yes')).rejects.toThrow('at lagging:1 does not accept');
  });

  it('does not return to a retired CA', async () => {
    await ca('replace next --yes');
    await expect(ca('replace old --yes')).rejects.toThrow('an earlier CA');
  });
});

it('only `ca passphrase` opens a CA whose passphrase lost its invalid bytes, and no new one may have any', async () => {
  const key = createPrivateKey(old.keyPem).export({
    type: 'pkcs8',
    format: 'pem',
    cipher: 'aes-256-cbc',
    passphrase: 'a gr\ufffdner passphrase',
  });
  put('../old/ca.key', key + old.certificatePem);
  put('../passphrase', Buffer.from('a grüner passphrase\r\n', 'latin1'));
  put('../second', 'a grüner passphrase');
  await expect(ca('renew')).rejects.toMatchObject({
    message: expect.stringContaining('is not valid UTF-8 text'),
    advice: expect.stringContaining('ca passphrase'),
  });
  await expect(ca('passphrase --new-passphrase-file passphrase')).rejects.toThrow('is not valid UTF-8 text');
  expect(await ca('passphrase --new-passphrase-file second')).toContain('also open with other passphrases');
  expect(await ca('renew --ca-passphrase-file second')).not.toContain('skipped');
});

it('`ca passphrase` keeps the CA, and ends the old passphrase', async () => {
  put('../second', 'another long passphrase');
  await ca('passphrase --new-passphrase-file second');
  await expect(ca('renew')).rejects.toThrow('the passphrase is wrong');
  expect(await ca('renew --ca-passphrase-file second')).not.toContain('skipped');
});

it.each([
  ['renew absent', 'no certificate for "absent"'],
  ['renew --csr a.csr', 'exactly one'],
  ['replace old --yes', 'holds the current CA'],
  ['replace etc/ca --yes', 'must be outside'],
  ['replace passphrase --yes', 'not a directory'],
  ['passphrase', 'give --new-passphrase-file'],
])('refuses `ca %s`', async (line, message) => {
  await expect(ca(line)).rejects.toThrow(message);
});

it('renews, rekeys and moves the PEM text in a profile, and prints none of it', async () => {
  const before = {
    target: 'a:1',
    certificate: read('orders.pem'),
    key: read('orders.key'),
    trustBundle: read('copy.pem'),
  };
  put('client/orders.json', JSON.stringify(before));
  const profile = () => JSON.parse(read('client/orders.json'));
  let said = await ca('renew orders --new-key');
  expect(said).toMatch(/restart them.*orders\.json#certificate/);
  expect(profile().key).not.toBe(before.key);
  said += await ca('replace next --yes');
  expect(pemCertificates([profile().trustBundle]).blocks).toHaveLength(2);
  said += await ca('replace next --yes --until move');
  said += await ca('replace next --yes --until retire');
  const { target, certificate, key, trustBundle } = profile();
  expect([target, trustBundle.trim()]).toEqual(['a:1', next.certificatePem.trim()]);
  expect(isIssuedBy(new X509Certificate(certificate), next.certificatePem)).toBe(true);
  expect(new X509Certificate(certificate).checkPrivateKey(createPrivateKey(key))).toBe(true);
  expect(said).not.toContain('BEGIN');
});
