import 'reflect-metadata';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ExtendedKeyUsage, KeyUsageFlags } from '@peculiar/x509';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { createTestPki, type IssuedSvid, type IssueOptions } from '../../../test/fakes/pki.ts';
import { withCauses } from '../../common/alarms/causes.ts';
import { parseConfig } from '../config/config.ts';
import { TlsReloader } from './tls-reloader.ts';

const HOUR = 3_600_000;
const START = Math.floor(Date.now() / 1000) * 1000;
const hours = (from: number, to: number) => ({
  notBefore: new Date(START + from * HOUR),
  notAfter: new Date(START + to * HOUR),
});
const BASE = `${SMALLEST_CONFIG}tokens:
  - { name: first, module: /lib/m.so, label: first, pin: { file: pin } }
`;
const { serverAuth, clientAuth } = ExtendedKeyUsage;

const root = (subject: string, to = 900) =>
  createTestPki({ trustDomain: 'example.org', subject, ...hours(-1, to) });
const issue = (authority, options: IssueOptions = {}): Promise<IssuedSvid> =>
  authority.issue({ spiffeId: 'spiffe://example.org/lastmile/broker', ...hours(-1, 100), ...options });
const leafOf = ({ certificatePem }: IssuedSvid) => certificatePem.split(/(?=-----BEGIN)/)[0];

const old = await root('CN=old');
const next = await root('CN=next');
const issuing = await old.intermediate({ subject: 'CN=issuing', ...hours(-1, 500) });
const present = await issue(old, hours(-1, 10));
const whole = await issue(issuing);
const leafOnly = { ...whole, certificatePem: leafOf(whole) };
const foreign = await issue(next);

let directory: string;
let tls: TlsReloader;
let now: number;
let lines: string[];
const put = (name: string, text: string) => writeFile(join(directory, name), text, { mode: 0o600 });
const configOf = (text: string) => parseConfig(Buffer.from(text), { file: join(directory, 'lastmile.yaml') });
const alarms = () => [...tls.alarms(), ...tls.chainAlarms()];
const ids = () => alarms().map(({ id }) => id);

async function putPair(svid: IssuedSvid, name = 'broker'): Promise<void> {
  await put(`${name}.pem`, svid.certificatePem);
  await put(`${name}.key`, svid.keyPem);
}

async function open(text = BASE): Promise<void> {
  const log = (level, message, fields) => lines.push(`${level} ${message} ${fields?.why ?? ''}`);
  tls = await TlsReloader.open({ config: configOf(text), now: () => now, log });
}

const renew = (svid: IssuedSvid) => putPair(svid).then(() => tls.poll());
const trust = (...roots) =>
  put('bundle.pem', roots.map((one) => one.rootPem).join('')).then(() => tls.poll());

function expectPresented({ certificatePem, keyPem }: IssuedSvid): void {
  for (const role of ['workload', 'control'] as const)
    expect(tls.material(role)).toMatchObject({ certificate: certificatePem, key: keyPem });
}

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'lastmile-svid-'));
  now = START;
  lines = [];
  await putPair(present);
  await put('bundle.pem', old.rootPem);
});
afterEach(async () => {
  tls.close();
  await rm(directory, { recursive: true });
});

describe('while the present chain verifies', () => {
  const under = async (options) => issue(await old.intermediate({ ...hours(-1, 500), ...options }));

  test.each<[string, () => IssuedSvid | Promise<IssuedSvid>, string]>([
    ['lacks its intermediate', () => leafOnly, 'has the certificate of "CN=issuing"'],
    ['has a foreign root', () => foreign, 'has the certificate of "CN=next"'],
    ['has another root of the same name', async () => issue(await root('CN=old')), '"CN=old"'],
    ['is self-signed', () => issue(old, { selfSigned: true }), 'does not lead to an authority'],
    ['has an intermediate that is not valid yet', () => under(hours(1, 500)), 'not valid yet'],
    ['has an expired intermediate', () => under(hours(-2, -1)), 'expired'],
    ['has an intermediate for clients', () => under({ extendedKeyUsage: [clientAuth] }), 'for servers'],
    ['is for clients', () => issue(old, { extendedKeyUsage: [clientAuth] }), 'lacks serverAuth'],
    ['cannot sign', () => issue(old, { keyUsage: KeyUsageFlags.keyAgreement }), 'lacks digitalSignature'],
    ['is an authority', () => issue(old, { isCa: true }), 'an authority certificate'],
  ])('keeps it if the new one %s, until a good one supersedes that', async (_what, create, why) => {
    await open();
    await renew(await create());
    expectPresented(present);
    expect(alarms()).toMatchObject([{ id: 'tls-file-rejected', summary: expect.stringContaining(why) }]);
    await renew(whole);
    expectPresented(whole);
    expect(ids()).toEqual([]);
  });

  test.each<[string, () => Promise<IssuedSvid>]>([
    ['is only for servers', () => issue(old, { extendedKeyUsage: [serverAuth], keyUsageCritical: false })],
    ['has an intermediate only for servers', () => under({ extendedKeyUsage: [serverAuth] })],
    [
      'is out of order, with certificates that nobody needs',
      async () => ({
        ...whole,
        certificatePem: [leafOf(whole), next.rootPem, old.rootPem, issuing.certificatePem].join('\n'),
      }),
    ],
  ])('takes one that %s, as TLS clients do', async (_what, create) => {
    await open();
    const svid = await create();
    await renew(svid);
    expectPresented(svid);
    expect(ids()).toEqual([]);
  });

  test('rotates the root if the certificate comes first', async () => {
    await open();
    await renew(foreign);
    await trust(old, next);
    expectPresented(foreign);
    expect(ids()).toEqual([]);
  });

  test('rotates the root if the bundle comes first, or both come together', async () => {
    await open();
    await trust(old, next);
    await renew(foreign);
    await trust(next);
    expectPresented(foreign);
    await putPair(whole);
    await trust(old);
    expectPresented(whole);
    expect(lines.filter((line) => !line.startsWith('info'))).toEqual([]);
  });

  test('completes a chain from the bundle, but only up to a root', async () => {
    const unrooted = await next.intermediate({ subject: 'CN=unrooted', ...hours(-1, 500) });
    await put('bundle.pem', old.rootPem + issuing.certificatePem + unrooted.certificatePem);
    await open();
    await renew(await issue(unrooted));
    expectPresented(present);
    await renew(leafOnly);
    expectPresented(leafOnly);
  });

  test('takes the new one once its intermediate is valid', async () => {
    await open();
    const early = await under(hours(1, 500));
    await renew(early);
    now += HOUR;
    await tls.poll();
    expectPresented(early);
  });

  test.each(['leaf', 'root'])('takes the new one just before the present %s expires', async (which) => {
    if (which === 'root') await put('bundle.pem', await old.rootUntil(new Date(START + 5 * HOUR)));
    const end = START + (which === 'root' ? 5 : 10) * HOUR;
    await open();
    now = end - 31_000;
    await renew(leafOnly);
    expectPresented(present);
    now = end - 29_000;
    await tls.poll();
    expectPresented(leafOnly);
    expect(ids()).toContain('broker-certificate-invalid');
  });

  test('takes the new one once the bundle drops the present root', async () => {
    await open();
    await renew(leafOnly);
    await trust(next);
    expectPresented(leafOnly);
    expect(ids()).toEqual(['broker-certificate-invalid']);
  });

  test('keeps it on the listeners that share its files, and on no others', async () => {
    await putPair(present, 'pages');
    await open(`${BASE}listen:
  pages: { name: localhost, certificate: pages.pem, key: pages.key }
  publication: { address: "127.0.0.1:0", name: localhost, certificate: broker.pem, key: broker.key }
`);
    await putPair(foreign, 'pages');
    await renew(foreign);
    expect(tls.material('publication').certificate).toBe(present.certificatePem);
    expect(tls.material('control').pages?.certificate).toBe(foreign.certificatePem);
  });

  test('keeps it if lastmile.yaml names other files, until the bundle has their root', async () => {
    await open();
    await putPair(foreign, 'other');
    const reload = await tls.prepare(configOf(BASE.replaceAll('broker.', 'other.')));
    await reload?.commit();
    expectPresented(present);
    expect(ids()).toEqual(['tls-file-rejected']);
    await trust(old, next);
    expectPresented(foreign);
    expect(ids()).toEqual([]);
  });
});

describe('a present chain that does not verify', () => {
  test('is served at a start, with a critical alarm and one line in the log', async () => {
    await putPair(leafOnly);
    await open();
    await tls.poll();
    expectPresented(leafOnly);
    expect(alarms()).toMatchObject([{ severity: 'critical' }]);
    expect(lines).toEqual([expect.stringMatching(/^error .* has the certificate of "CN=issuing"/)]);
    await expectRemedy('broker-certificate-invalid', alarms, () => renew(whole));
  });

  test('raises the alarm if the bundle drops its root, and gives way to any renewal', async () => {
    await open();
    await trust(next);
    expect(ids()).toEqual(['broker-certificate-invalid']);
    await renew(whole);
    expectPresented(whole);
    await expectRemedy('broker-certificate-invalid', alarms, () => trust(old, next));
  });

  test('is an effect of an expired root', async () => {
    await put('bundle.pem', await old.rootUntil(new Date(START + HOUR)));
    await open();
    now += 2 * HOUR;
    expect(withCauses(alarms())).toMatchObject([
      { id: 'tls-certificate-expired' },
      { id: 'broker-certificate-invalid', cause: { id: 'tls-certificate-expired' } },
    ]);
  });
});
