import { X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { serveHere } from '../../../../test/fakes/agent/agent.ts';
import { ecKey, standInBroker } from '../../../../test/fakes/agent/p11-kit.ts';
import { createTestPki } from '../../../../test/fakes/pki.ts';
import { PKCS11 } from './service.ts';

const ca = await createTestPki({ trustDomain: 'example.org', subject: 'CN=root' });
const EXPIRED = { notBefore: new Date('2020-01-01'), notAfter: new Date('2021-01-01') };
const uri = (version) => `pkcs11:token=lastmile;object=ec@${version}\n`;

/** Runs the agent's polls until the check passes. */
const until = (check) =>
  vi.waitFor(
    () => {
      vi.advanceTimersByTime(2000);
      check();
    },
    { timeout: 60_000, interval: 10 },
  );

async function setUp() {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'performance'] });
  const home = mkdtempSync(join(tmpdir(), 'lastmile-current-'));
  const path = (name) => join(home, name);
  const read = (name) => readFileSync(path(name), 'utf8');
  const broker = standInBroker();
  const key = broker.keys['ec']!;
  key.versions.push(ecKey());
  key.rotation = { needs: 'certificate', mayConfirm: true };
  const certify = async (of, dates = {}) => {
    const publicKey = new Uint8Array(of.export({ type: 'spki', format: 'der' }));
    const { certificatePem } = await ca.issue({
      publicKey,
      subject: 'CN=leaf',
      spiffeId: 'spiffe://example.org/a',
      ...dates,
    });
    writeFileSync(path('certs/tls.pem'), certificatePem);
    return String(new X509Certificate(certificatePem));
  };
  mkdirSync(path('certs'));
  const first = await certify(key.versions[0]);
  const command = `cd ${home} && test ! -e broken && echo reloading >&2 && cat current/ec/key.uri >> reloads`;
  const start = () =>
    serveHere(PKCS11, broker.client, [
      '--certificates',
      path('certs'),
      '--current',
      path('current'),
      '--reload-command',
      command,
    ]);
  let agent = await start();
  onTestFinished(() => {
    agent.stop();
    vi.useRealTimers();
    rmSync(home, { recursive: true });
  });
  const restart = async () => {
    agent.stop();
    agent = await start();
  };
  const logged = (text) => until(() => expect(agent.log.join('\n')).toContain(text));
  const reloaded = (...versions) =>
    until(() =>
      expect([read('reloads'), existsSync(path('current/@reload'))]).toEqual([
        versions.map(uri).join(''),
        false,
      ]),
    );
  return { broker, key, first, path, read, certify, restart, logged, reloaded };
}

test('tells the broker when a new key version has a certificate, and runs --reload-command after rotation, rollback and renewal', async () => {
  const { broker, key, first, read, certify, restart, reloaded } = await setUp();
  const second = await certify(key.versions[1]);
  await until(() => expect(broker.confirmKeyVersion.mock.calls[0]?.[0]).toEqual({ key: 'ec', version: 2 }));
  expect(read('current/ec/key.uri')).toBe(uri(1));
  key.active = 2;
  await reloaded(2);
  for (const include of ['nginx.conf', 'apache.conf']) {
    const [, file, , keyUri] = read(`current/ec/${include}`).split('"');
    expect(readFileSync(file!, 'utf8')).toBe(second);
    expect(keyUri).toContain(uri(2).trim());
  }
  key.active = 1;
  await restart();
  await reloaded(2, 1);
  expect(read('current/ec/certificate.pem')).toBe(first);
  const renewed = await certify(key.versions[0]);
  await reloaded(2, 1, 1);
  expect(read('current/ec/certificate.pem')).toBe(renewed);
});

test.each([
  ['a certificate for another key', ({ certify }) => certify(ecKey()), 'tls.pem matches no key version'],
  ['an expired certificate', ({ certify, key }) => certify(key.versions[1], EXPIRED), 'tls.pem expired on'],
  ['an expired renewal', ({ certify, key }) => certify(key.versions[0], EXPIRED), 'tls.pem expired on'],
  [
    'a missing folder',
    ({ path }) => rmSync(path('certs'), { recursive: true }),
    'cannot read the certificate folder',
  ],
])(
  'keeps key.uri and certificate.pem at the old key version after finding %s, even once the next version is active',
  async (_, spoil, cause) => {
    const server = await setUp();
    await spoil(server);
    await server.logged(cause);
    server.key.active = 2;
    await server.logged('ec stays at version 1');
    expect(server.broker.confirmKeyVersion).not.toHaveBeenCalled();
    expect([server.read('current/ec/key.uri'), server.read('current/ec/certificate.pem')]).toEqual([
      uri(1),
      server.first,
    ]);
  },
);

test('picks up a key rotation after a broker outage, and retries a failed --reload-command after an agent restart', async () => {
  const { broker, key, path, certify, restart, logged, reloaded } = await setUp();
  writeFileSync(path('broken'), '');
  broker.listKeys.mockRejectedValueOnce(new Error('unreachable'));
  await certify(key.versions[1]);
  key.active = 2;
  await logged('exited with 1');
  await restart();
  await logged('the reload command failed');
  rmSync(path('broken'));
  await reloaded(2);
  await logged('reloading');
});

test.each([
  [['--reload-command', 'true'], 'needs --current'],
  [['--current', 'current'], 'needs --certificates'],
  [['--certificates', import.meta.dirname, '--current', import.meta.filename], 'not a writable folder'],
])(
  'refuses to start if --reload-command or --current lacks a required option or a writable folder (case %#)',
  async (args, problem) => {
    await expect(serveHere(PKCS11, standInBroker().client, args)).rejects.toThrow(problem);
  },
);
