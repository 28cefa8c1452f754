import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { connect, type LastmileClient } from '../../../broker/client/client.ts';
import { type ControlClient, connectControl } from '../../../broker/client/control-client.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, PAYMENTS, readProfile, workload } from '../../fakes/instance/instance-clients.ts';
import { createTestPki, type IssuedSvid, type TestPki } from '../../fakes/pki.ts';
import { until } from '../../fault/broker/harness.ts';

const ADMINISTRATOR = 'spiffe://example.org/human/operator';
const MESSAGE = Buffer.from('a message');

let instance: RunningInstance;
let old: LastmileClient;
let next: TestPki;
let server: IssuedSvid;
const sockets: TLSSocket[] = [];
const file = (name: string): string => join(instance.directory, 'pki', name);
const brokerId = (): string => readProfile(instance, 'payments').brokerId;

beforeAll(async () => {
  instance = await startInstance();
  // The certificates became valid an hour ago, so less than a third of their lifetime remains.
  const notAfter = new Date(Date.now() + 20 * 60_000);
  next = await createTestPki({ trustDomain: 'example.org', subject: 'CN=next root', notAfter });
  const { brokerDnsName } = readProfile(instance, 'payments');
  server = await next.issue({ spiffeId: brokerId(), dnsNames: [brokerDnsName], notAfter });
  old = await workload(instance, 'payments');
  await old.sign({ key: 'payments/jwt', algorithm: 'ES256', message: MESSAGE });
});
afterAll(async () => {
  old?.close();
  for (const socket of sockets) socket.destroy();
  await instance?.stop();
});

async function files(svid: IssuedSvid, name: string, roots: string) {
  const [certificateFile, keyFile, trustBundleFile] = ['crt', 'key', 'roots'].map((end) =>
    file(`${name}.${end}`),
  ) as [string, string, string];
  await writeFile(certificateFile, svid.certificatePem);
  await writeFile(keyFile, svid.keyPem, { mode: 0o600 });
  await writeFile(trustBundleFile, roots);
  return { certificateFile, keyFile, trustBundleFile };
}

async function newcomer(name: string, roots: string): Promise<LastmileClient> {
  const svid = await files(await next.issue({ spiffeId: PAYMENTS }), name, roots);
  return connect({ target: `127.0.0.1:${instance.workloadsPort}`, brokerId: brokerId(), svid });
}

async function newOperator(): Promise<ControlClient> {
  const svid = await files(await next.issue({ spiffeId: ADMINISTRATOR }), 'new-operator', next.rootPem);
  return connectControl({ target: `127.0.0.1:${instance.controlPort}`, brokerId: brokerId(), svid });
}

const sign = async (client: LastmileClient): Promise<void> => {
  await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: MESSAGE });
};

/** Opens an idle HTTP/2 connection with the payments workload's original SVID. */
async function rawConnection(): Promise<TLSSocket> {
  const socket = connectTls({
    host: '127.0.0.1',
    port: instance.workloadsPort,
    ALPNProtocols: ['h2'],
    ca: [readFileSync(file('ca.crt')), next.rootPem],
    cert: readFileSync(file('payments.crt')),
    key: readFileSync(file('payments.key')),
    checkServerIdentity: () => undefined,
  });
  sockets.push(socket);
  socket.on('error', () => undefined);
  // A paused socket would never report the close.
  socket.resume();
  await once(socket, 'secureConnect');
  return socket;
}

const RELOADED = (key: string): RegExp =>
  new RegExp(`"key":"${key.replace('.', '\\.')}".*"msg":"a file was reloaded"`);

describe('reloading TLS files', () => {
  test('trusts an added root and keeps serving clients of the first root', async () => {
    await appendFile(file('ca.crt'), next.rootPem);
    await instance.says(RELOADED('trust_bundle'));
    const client = await newcomer('both', readFileSync(file('ca.crt'), 'utf8'));
    await sign(client);
    client.close();
    await sign(old);
    // The audit log records which trust bundle decisions used.
    const sha256 = createHash('sha256')
      .update(readFileSync(file('ca.crt')))
      .digest('hex');
    const reader = await operator(instance, 'auditor');
    try {
      // The entry is written in the background, so poll for it.
      const told = async () =>
        (await entries(reader, { kind: 'software-generation' })).map(({ detail }) => detail?.['trustBundle']);
      await until('the root is on record', async () => (await told()).includes(sha256));
      expect(new Set(await told()).size).toBe(2);
    } finally {
      reader.close();
    }
  });

  test('rejects and logs a new certificate whose private key is not yet written, and keeps the previous certificate', async () => {
    const before = await rawConnection();
    await writeFile(file('broker.crt'), server.certificatePem);
    await instance.says(/"msg":"a file was rejected: the previous version stays active"/);
    expect((await rawConnection()).getPeerX509Certificate()?.raw).toEqual(
      before.getPeerX509Certificate()?.raw,
    );
  });

  test('presents the new certificate to new connections once its key is written, and keeps existing connections open', async () => {
    const before = await rawConnection();
    await writeFile(file('broker.key'), server.keyPem, { mode: 0o600 });
    await instance.says(RELOADED('broker.certificate'));
    const after = await rawConnection();
    expect(after.getPeerX509Certificate()?.raw).toEqual(server.chain[0]);
    expect(before.destroyed).toBe(false);
    await sign(old);
  });

  test('immediately closes only the connections that depend on a removed root', async () => {
    const doomed = await rawConnection();
    const stays = await newcomer('stays', next.rootPem);
    await sign(stays);
    await writeFile(file('ca.crt'), next.rootPem);
    await once(doomed, 'close');
    await sign(stays);
    await expect(sign(old)).rejects.toMatchObject({ name: 'LastmileError' });
    expect(instance.output()).toContain('closed connections whose authority was removed');
    stays.close();
    const client = await newOperator();
    try {
      const { warnings } = await client.admin('GetStatus', {});
      expect(warnings.filter((warning) => /was rejected|expires/.test(warning))).toEqual([
        expect.stringMatching(/^broker\.certificate: the certificate expires/),
        expect.stringMatching(/^trust_bundle: the root CN=next root expires/),
      ]);
    } finally {
      client.close();
    }
  });

  test('lists only current CAs in the handshake', async () => {
    const { stdout } = spawnSync(
      'openssl',
      [
        's_client',
        '-connect',
        `127.0.0.1:${instance.workloadsPort}`,
        '-alpn',
        'h2',
        '-CAfile',
        file('ca.crt'),
      ],
      { input: '', encoding: 'utf8' },
    );
    const names = /Acceptable client certificate CA names\n([\s\S]*?)\nRequested/.exec(stdout)?.[1];
    expect(names ?? 'none').toMatch(/^(CN ?= ?next root|none)$/);
  });

  test('logs a rejected certificate and key pair only once', async () => {
    expect(await readFile(file('broker.crt'), 'utf8')).toBe(server.certificatePem);
    expect(instance.output().match(/"msg":"a file was rejected/g)).toHaveLength(1);
  });
});
