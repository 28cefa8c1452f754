import { createHash } from 'node:crypto';
import { chmod, mkdir, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { createTestPki, type IssuedSvid, type TestPki } from '../../../test/fakes/pki.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { type LastmileConfig, parseConfig } from '../config/config.ts';
import { type TlsChange, TlsError, TlsReloader } from './tls-reloader.ts';

const HOUR = 3_600_000;
const ID = 'spiffe://example.org/lastmile/broker';
const BASE = `${SMALLEST_CONFIG}tokens:
  - { name: first, module: /lib/m.so, label: first, pin: { file: pin } }
`;
const PAGES = `listen:
  pages: { name: approvals.example.org, certificate: pages.pem, key: pages.key }
`;

let old: TestPki;
let next: TestPki;
let first: IssuedSvid;
let second: IssuedSvid;
beforeAll(async () => {
  old = await createTestPki({ trustDomain: 'example.org', subject: 'CN=old' });
  next = await createTestPki({ trustDomain: 'example.org', subject: 'CN=next' });
  first = await old.issue({ spiffeId: ID });
  second = await next.issue({ spiffeId: ID });
});

let directory: string;
let tls: TlsReloader;
let now: number;
let changes: TlsChange[];
let lines: string[];
const at = (name: string): string => join(directory, name);
const put = (name: string, text: string): Promise<void> => writeFile(at(name), text, { mode: 0o600 });

async function putPair(svid: IssuedSvid, name = 'broker'): Promise<void> {
  await put(`${name}.pem`, svid.certificatePem);
  await put(`${name}.key`, svid.keyPem);
}

function configOf(text: string): LastmileConfig {
  return parseConfig(new TextEncoder().encode(text), { file: at('lastmile.yaml') });
}

async function open(text = BASE): Promise<TlsReloader> {
  tls?.close();
  tls = await TlsReloader.open({
    config: configOf(text),
    now: () => now,
    log: (level, message, fields = {}) =>
      lines.push(
        `${level} ${message} ${fields['key']} ${fields['why'] ?? fields['left'] ?? ''}`.replaceAll(
          directory,
          '',
        ),
      ),
  });
  tls.follow((change) => changes.push(change));
  return tls;
}

const warnings = (): string[] => warningsOf(tls.alarms()).map((warning) => warning.replaceAll(directory, ''));

/** Applies `change`, polls once and returns the warnings. The file watcher has its own tests. */
async function having(change: () => Promise<unknown>): Promise<string[]> {
  await change();
  await tls.poll();
  return warnings();
}

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'lastmile-tls-'));
  now = Date.now();
  changes = [];
  lines = [];
  await putPair(first);
  await put('bundle.pem', old.rootPem);
});
afterEach(async () => {
  tls?.close();
  await rm(directory, { recursive: true });
});

describe("the broker's certificate and key", () => {
  test('reloads both files together without a restart', async () => {
    await open();
    expect(warnings()).toEqual([]);
    const third = await old.issue({ spiffeId: ID });
    expect(await having(() => putPair(third))).toEqual([]);
    expect(tls.material('workload')).toMatchObject({ certificate: third.certificatePem, key: third.keyPem });
    expect(changes).toEqual([{ isBundleNew: false }]);
    expect(lines).toEqual(['info a file was reloaded broker.certificate ']);
  });

  test('logs the reload only after listeners have applied it', async () => {
    await open();
    const { promise, resolve } = Promise.withResolvers<void>();
    tls.follow(() => promise);
    await having(async () => putPair(await old.issue({ spiffeId: ID })));
    expect(changes).toHaveLength(1);
    expect(lines).toEqual([]);
    resolve();
    await vi.waitFor(() => expect(lines).toHaveLength(1), 30_000);
  });

  test('reloads the certificate, key and trust bundle when their directory symlink is replaced, as kubelet does for a Secret', async () => {
    const volume = async (version: string, svid: IssuedSvid, root: string): Promise<void> => {
      await mkdir(at(`..${version}`));
      for (const [name, text] of [
        ['broker.pem', svid.certificatePem],
        ['broker.key', svid.keyPem],
        ['bundle.pem', root],
      ] as const)
        await put(`..${version}/${name}`, text);
      await symlink(`..${version}`, at('..tmp'));
      await rename(at('..tmp'), at('..data'));
    };
    for (const name of ['broker.pem', 'broker.key', 'bundle.pem']) {
      await rm(at(name));
      await symlink(`..data/${name}`, at(name));
    }
    await volume('1', first, old.rootPem);
    await open();
    await tls.startWatching();
    const seen = new Promise<TlsChange>((resolve) => void tls.follow(resolve));
    await volume('2', second, old.rootPem + next.rootPem);
    expect(await seen).toEqual({ isBundleNew: true });
    expect(tls.material('control').certificate).toBe(second.certificatePem);
    expect(tls.bundle.roots).toHaveLength(2);
    expect(warnings()).toEqual([]);
  });

  test('rejects a certificate and key of which only one was replaced, and applies them once they match', async () => {
    await open();
    const third = await old.issue({ spiffeId: ID });
    const found = await having(() => put('broker.pem', third.certificatePem));
    expect(found).toEqual([
      expect.stringContaining(
        'broker.certificate: the file was rejected, and the previous version stays active: /broker.pem: the certificate does not match the private key;',
      ),
    ]);
    expect(tls.material('workload').certificate).toBe(first.certificatePem);
    expect(tls.files().map(({ place, refusal }) => [place.key, refusal !== ''])).toEqual([
      ['broker.certificate', true],
      ['broker.key', true],
      ['trust_bundle', false],
    ]);
    await tls.poll();
    await tls.poll();
    expect(lines.filter((line) => line.startsWith('error'))).toHaveLength(1);
    expect(await having(() => put('broker.key', third.keyPem))).toEqual([]);
    expect(changes).toHaveLength(1);
  });

  test('clears the warning when a rejected file is reverted', async () => {
    await open();
    await having(() => put('broker.pem', 'hello'));
    expect(warnings()[0]).toContain('contains no PEM certificate');
    expect(await having(() => put('broker.pem', first.certificatePem))).toEqual([]);
    expect(lines.at(-1)).toContain('info a file matches the active version again');
    expect(changes).toEqual([]);
  });

  test.each<[string, () => Promise<unknown>, string]>([
    ['missing', () => rm(at('broker.pem')), 'there is no file /broker.pem'],
    ['empty', () => put('broker.pem', ''), 'contains no PEM certificate'],
    [
      'truncated',
      () => put('broker.pem', second.certificatePem.slice(0, 300)),
      'in the middle of a certificate',
    ],
    ['too large', () => put('broker.pem', 'x'.repeat((1 << 20) + 1)), 'larger than 1048576 bytes'],
    [
      'a directory',
      () => rm(at('broker.key')).then(() => mkdir(at('broker.key'))),
      '/broker.key is not a file',
    ],
    [
      'for another SPIFFE ID',
      async () => putPair(await old.issue({ spiffeId: `${ID}-2` })),
      'clients know the broker as spiffe',
    ],
    [
      'without a SPIFFE ID',
      async () => putPair(await old.issue({ uris: [], dnsNames: ['a.example'] })),
      'is for no SPIFFE ID',
    ],
    [
      'expired',
      async () => putPair(await old.issue({ spiffeId: ID, notAfter: new Date(now - HOUR / 2) })),
      'expired at 20',
    ],
    [
      'too weak for TLS',
      async () => putPair(await old.issue({ spiffeId: ID, key: 'RSA-1024' })),
      'ee key too small',
    ],
    [
      'readable by others',
      async () => {
        await putPair(await old.issue({ spiffeId: ID }));
        await chmod(at('broker.key'), 0o640);
      },
      'can be read or changed by others',
    ],
  ])('keeps the old pair if a new file is %s', async (_what, change, why) => {
    await open();
    const found = await having(change);
    expect(found).toHaveLength(1);
    expect(found[0]).toContain(why);
    expect(tls.material('workload')).toMatchObject({ certificate: first.certificatePem, key: first.keyPem });
    expect(changes).toEqual([]);
  });

  test("applies a previously rejected pair once its validity period starts and the key file's permissions are fixed", async () => {
    await open();
    const later = await old.issue({
      spiffeId: ID,
      notBefore: new Date(now + 60_000),
      notAfter: new Date(now + 9 * HOUR),
    });
    expect((await having(() => putPair(later)))[0]).toContain('is not valid before');
    now += 61_000;
    await chmod(at('broker.key'), 0o644);
    expect((await having(async () => undefined))[0]).toContain('can be read or changed by others');
    expect(await having(() => chmod(at('broker.key'), 0o600))).toEqual([]);
    expect(changes).toHaveLength(1);
  });

  test('starts with an expired certificate, and reports it immediately', async () => {
    await putPair(await old.issue({ spiffeId: ID, notAfter: new Date(now - 120_000) }));
    await open();
    expect(tls.chain[0]!.validToDate.getTime()).toBeLessThan(now);
    expect(lines).toEqual(['error a certificate has expired broker.certificate 2 minutes ago']);
    expect(warnings()[0]).toMatch(
      /^broker\.certificate: the certificate expired .*, 2 minutes ago \(\/broker\.pem\)/,
    );
    expect(await having(() => putPair(first))).toEqual([]);
    expect(tls.chain[0]!.validToDate.getTime()).toBeGreaterThan(now);
  });

  test('refuses to start with a mismatched pair', async () => {
    await put('broker.key', second.keyPem);
    await expect(open()).rejects.toThrow(TlsError);
    await expect(open()).rejects.toThrow(/broker\.pem: the certificate does not match the private key/);
  });
});

describe('the TLS certificate of the approval web pages', () => {
  test('reloads the certificate, and sends it only to the control gateway', async () => {
    const names = { dnsNames: ['approvals.example.org'], uris: [] };
    await putPair(await old.issue(names), 'pages');
    await open(BASE + PAGES);
    const renewed = await next.issue(names);
    expect(await having(() => putPair(renewed, 'pages'))).toEqual([]);
    expect(tls.material('control').pages).toEqual({
      certificate: renewed.certificatePem,
      key: renewed.keyPem,
    });
    expect(tls.material('workload').pages).toBeUndefined();
    const found = await having(() => put('pages.key', first.keyPem));
    expect(found).toEqual([expect.stringMatching(/^listen\.pages\.certificate: the file was rejected/)]);
  });
});

describe('the trust bundle', () => {
  test('applies added and removed roots', async () => {
    await open();
    await having(() => put('bundle.pem', old.rootPem + next.rootPem));
    expect(tls.bundle.roots).toHaveLength(2);
    await having(() => put('bundle.pem', next.rootPem));
    expect(tls.bundle.roots.map(({ subject }) => subject)).toEqual(['CN=next']);
    expect(changes).toEqual([{ isBundleNew: true }, { isBundleNew: true }]);
  });

  test("removes a root even while the broker's key file is invalid", async () => {
    await put('bundle.pem', old.rootPem + next.rootPem);
    await open();
    const found = await having(async () => {
      await put('broker.key', 'half');
      await put('bundle.pem', next.rootPem);
    });
    expect(found[0]).toContain('broker.certificate: the file was rejected');
    expect(tls.bundle.roots).toHaveLength(1);
  });

  test.each<[string, () => Promise<unknown>, string]>([
    ['missing', () => rm(at('bundle.pem')), 'there is no file'],
    ['empty', () => put('bundle.pem', ''), 'has no PEM certificate'],
    [
      'truncated after its first root',
      () => put('bundle.pem', next.rootPem + old.rootPem.slice(0, 200)),
      'in the middle of a certificate',
    ],
    [
      'entirely expired',
      async () =>
        put(
          'bundle.pem',
          (await createTestPki({ trustDomain: 'example.org', notAfter: new Date(now - 60_000) })).rootPem,
        ),
      'all of its roots have expired',
    ],
  ])('keeps the old bundle if the new one is %s', async (_what, change, why) => {
    await open();
    const found = await having(change);
    expect(found).toHaveLength(1);
    expect(found[0]).toMatch(new RegExp(`^trust_bundle: the file was rejected.*${why}`));
    expect(tls.bundle.roots.map(({ subject }) => subject)).toEqual(['CN=old']);
  });
});

describe('expiry warnings', () => {
  test('warns in the last third of the lifetime and after expiry, with few log lines', async () => {
    // The broker's certificate is valid for two hours, one of which has passed.
    await put('bundle.pem', await old.rootUntil(new Date(now + 90 * HOUR)));
    await open();
    const look = async (minutes: number): Promise<string[]> => {
      now += minutes * 60_000;
      return having(async () => undefined);
    };
    expect(await look(19)).toEqual([]);
    const [ending, ...others] = await look(2);
    expect(others).toEqual([]);
    expect(ending).toMatch(
      /^broker\.certificate: the certificate expires 20.*Z, in 3\d minutes \(\/broker\.pem\): once it has expired, clients and operators cannot connect/,
    );
    for (let minute = 0; minute < 20; minute++) await look(1);
    expect(lines).toEqual([
      expect.stringMatching(/^warn a certificate expires soon.* broker\.certificate in 3\d minutes$/),
      expect.stringMatching(/^warn a certificate expires soon.* broker\.certificate in 19 minutes$/),
    ]);
    expect((await look(20))[0]).toMatch(
      /^broker\.certificate: the certificate expired .*, 1 minute ago \(\/broker\.pem\)/,
    );
    expect(lines.at(-1)).toBe('error a certificate has expired broker.certificate 1 minute ago');
  });

  test("warns of a root CA's expiry only if open connections depend on it or no other root in the bundle lasts longer", async () => {
    const soon = await createTestPki({
      trustDomain: 'example.org',
      subject: 'CN=soon',
      notAfter: new Date(now + HOUR / 4),
    });
    await put('bundle.pem', old.rootPem + soon.rootPem);
    await open();
    const { roots } = tls.bundle;
    expect(tls.expiries().map(({ what }) => what)).toEqual(['the certificate', 'the root CN=old']);
    expect(warnings()).toEqual([]);
    let resting = 1;
    tls.countConnectionsBy((authority) =>
      authority === createHash('sha256').update(roots[1]!.raw).digest('hex') ? resting : 0,
    );
    expect(warnings()).toEqual([
      expect.stringMatching(
        /^trust_bundle: the root CN=soon expires .* in 1\d minutes \(\/bundle\.pem\): 1 open connection depends on it/,
      ),
    ]);
    resting = 0;
    now += HOUR * 0.9;
    expect(warnings().filter((warning) => warning.startsWith('trust_bundle'))).toEqual([
      expect.stringContaining('and no other root of the bundle lasts longer'),
    ]);
  });
});

describe('alarms', () => {
  const alarms = () => tls.poll().then(() => tls.alarms());

  test('a rejected file and an unused block last until the file is repaired', async () => {
    await open();
    await put('broker.pem', 'hello');
    await expectRemedy('tls-file-rejected', alarms, () => putPair(first));
    await put('bundle.pem', `${old.rootPem}\n${next.rootPem.replaceAll(/^/gm, '  ')}`);
    await expectRemedy('trust-material-skipped', alarms, () => put('bundle.pem', old.rootPem));
  });

  test('a certificate gets more severe as it ages, until it is replaced', async () => {
    const start = now + HOUR;
    const issue = (from: number) =>
      old.issue({ spiffeId: ID, notBefore: new Date(from), notAfter: new Date(from + 100 * HOUR) });
    const root = await createTestPki({ trustDomain: 'example.org', notAfter: new Date(now + 900 * HOUR) });
    await put('bundle.pem', root.rootPem);
    await putPair(await issue(start));
    await open();
    await expectRemedy('tls-certificate-not-yet-valid', alarms, ({ remedy }) => {
      now = remedy[1].untilMs;
    });
    const replaceAt = async (hours: number) => {
      now = start + hours * HOUR;
      await putPair(await issue(start));
      await open();
      return async () => putPair(await issue(now));
    };
    await expectRemedy('tls-certificate-renewable', alarms, await replaceAt(70));
    await expectRemedy('tls-certificate-expiring', alarms, await replaceAt(76));
    await expectRemedy('tls-certificate-about-to-expire', alarms, await replaceAt(91));
    await expectRemedy('tls-certificate-expired', alarms, await replaceAt(101));
  });

  test('a short-lived root needs nobody before it has expired', async () => {
    await open();
    now += 0.9 * HOUR;
    expect(tls.alarms().map(({ about, severity }) => `${about} ${severity}`)).toEqual([
      'broker.certificate critical',
      'trust_bundle info',
    ]);
  });
});
