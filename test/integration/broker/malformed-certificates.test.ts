/** OpenSSL parses some fields only when they are read, so Node's getters can throw for a peer's certificate. */

import { createPrivateKey, sign, X509Certificate } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { afterAll, expect, it } from 'vitest';
import { connect } from '../../../broker/client/client.ts';
import { encodeDer } from '../../../broker/common/text/der.ts';
import { readServerCertificate } from '../../../broker/identity/x509/server-certificate.ts';
import { issuersOf } from '../../../broker/keyuse/certificates/issuance/issuer.ts';
import { startInstance } from '../../fakes/instance/instance.ts';

const instance = await startInstance();
afterAll(() => instance.stop());
const pki = (name: string) => readFileSync(join(instance.directory, 'pki', name), 'utf8');
const key = pki('payments.key');
const ECDSA_WITH_SHA256 = Buffer.from('300a06082a8648ce3d040302', 'hex');
const EC_POINT = Buffer.from('03420004', 'hex');

/** Damages the byte at `offset` from `marker`, and has the instance's CA sign the result. */
function damaged(file: string, marker: string | Buffer, offset: number): string {
  const { raw } = new X509Certificate(pki(file));
  const body = Buffer.from(raw.subarray(4, 8 + raw.readUInt16BE(6)));
  body[body.indexOf(marker) + offset] = 0x7f;
  const signature = encodeDer(0x03, Buffer.of(0), sign('sha256', body, createPrivateKey(pki('ca.key'))));
  return String(new X509Certificate(encodeDer(0x30, body, ECDSA_WITH_SHA256, signature)));
}

const badNames = damaged('payments.crt', 'spiffe://', -1);
const children = () => readFileSync(`/proc/${instance.pid}/task/${instance.pid}/children`, 'utf8');

async function callWith(certificateFile: string): Promise<void> {
  const svid = { certificateFile, keyFile: key, trustBundleFile: pki('ca.crt') };
  await using client = await connect({
    profile: 'payments',
    instance: instance.directory,
    svid,
    deadlineMs: 30_000,
  });
  await client.sign({ key: 'payments/jwt', message: 'hello' });
}

function handshake(port: number, cert: string): Promise<unknown> {
  const socket = connectTls({
    host: '127.0.0.1',
    port,
    cert,
    key,
    ALPNProtocols: ['h2'],
    rejectUnauthorized: false,
    ciphers: 'DEFAULT@SECLEVEL=0',
  });
  socket.on('data', () => socket.destroy());
  socket.on('error', () => socket.destroy());
  return new Promise((resolve) => socket.on('close', resolve));
}

it.each([
  ['names', badNames],
  ['dates', damaged('payments.crt', Buffer.from('301e170d', 'hex'), 20)],
  ['names and an issuer like it', badNames + damaged('ca.crt', 'spiffe://', -1)],
  ['names and issuer’s key', badNames + damaged('ca.crt', EC_POINT, 3)],
])('the gateways refuse a certificate with malformed %s, and stay up', async (_, chain) => {
  const before = children();
  await handshake(instance.workloadsPort, chain);
  await handshake(instance.controlPort, chain);
  await expect(callWith(chain)).rejects.toMatchObject({ reason: expect.stringMatching(/^SVID_/) });
  await callWith(pki('payments.crt'));
  expect(children()).toBe(before);
});

it('finds no SPIFFE ID in a server certificate with malformed names', () => {
  expect(readServerCertificate(badNames, key).uri).toBeUndefined();
});

it('reports an issuer with a malformed key as unreadable', () => {
  const issuer = damaged('ca.crt', EC_POINT, 3);
  expect(() => issuersOf({ issuer })).toThrow('cannot be read');
});

it('reads Node’s `subjectAltName` in one place only', () => {
  const cwd = join(import.meta.dirname, '../../..');
  const readers = globSync('{broker,hsm-adapters}/**/*.ts', { cwd })
    .filter((file) => !file.endsWith('.test.ts'))
    .filter((file) =>
      /(?<!OID)\.subjectAltName|subjectAltName }/.test(readFileSync(join(cwd, file), 'utf8')),
    );
  expect(readers).toEqual(['broker/common/text/alternative-names.ts']);
});
