/**
 * Repeats one job with the SDK, or with Node's own cryptography: `service.ts JOB COUNT BYTES`.
 * The programs in the other languages have the same jobs, except for the last three.
 */

import assert from 'node:assert/strict';
import * as crypto from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from '../../../broker/client/client.ts';

const [job = '', count = '', bytes = ''] = process.argv.slice(2);
const message = Buffer.alloc(Number(bytes), 7);
const secret = crypto.randomBytes(32);
const { privateKey, publicKey } = crypto.generateKeyPairSync('ec', { namedCurve: 'P-256' });
const cache = job.match(/seal-cached|write-sealed/)
  ? { dataKeyCache: { maxAgeMs: 600_000, maxUses: 10_000 } }
  : {};
await using client = await connect({ profile: 'payments', deadlineMs: 28_000, ...cache });
const SIGNING = { key: 'payments/jwt', message };
const key = 'payments/data';
const signature =
  job === 'verify' ? (await client.sign(SIGNING)).signature : crypto.sign('sha256', message, privateKey);

async function seal(): Promise<void> {
  const { ciphertext } = await client.seal({ key, plaintext: message });
  assert(message.equals((await client.open({ key, ciphertext })).plaintext));
}

const JOBS: Readonly<Record<string, (index: number) => unknown>> = {
  sign: () => client.sign(SIGNING),
  verify: () => client.verify({ ...SIGNING, signature }),
  'sign-jwt': () =>
    client.signJwt({ key: 'payments/statements', claims: { aud: 'bank' }, lifetimeSeconds: 60 }),
  mac: () => client.mac({ key: 'payments/webhook', message }),
  async encrypt() {
    const { ciphertext } = await client.encrypt({ key, plaintext: message });
    assert(message.equals((await client.decrypt({ key, ciphertext })).plaintext));
  },
  seal,
  'seal-cached': seal,
  'plain-sign': () => crypto.sign('sha256', message, privateKey),
  'plain-verify': () => assert(crypto.verify('sha256', message, publicKey, signature)),
  'plain-mac': () => crypto.createHmac('sha256', secret).update(message).digest(),
  'plain-encrypt'() {
    const iv = crypto.randomBytes(12);
    const cipher = crypto.createCipheriv('aes-256-gcm', secret, iv);
    const ciphertext = cipher.update(message);
    cipher.final();
    const decipher = crypto.createDecipheriv('aes-256-gcm', secret, iv).setAuthTag(cipher.getAuthTag());
    assert(message.equals(decipher.update(ciphertext)));
    decipher.final();
  },
  'sign-certificate': () =>
    client.signCertificate({ key: 'payments/ca', profile: 'leaf', csr: readFileSync('api.csr', 'utf8') }),
  'sign-at-once': () => client.sign(SIGNING),
  /** Writes each value as a file, and prints it as a record. */
  async 'write-sealed'(id) {
    const { ciphertext } = await client.seal({ key, plaintext: message });
    writeFileSync(`sealed/${id}`, ciphertext);
    process.stdout.write(`${JSON.stringify({ id, ciphertext: ciphertext.toBase64() })}\n`);
  },
};

const once = JOBS[job];
assert(once, `unknown job ${job}`);
let started = 0;
async function lane(work: (index: number) => unknown): Promise<void> {
  while (started < Number(count)) await work(started++);
}
if (job !== 'write-sealed') await once(0);
const before = process.cpuUsage();
await Promise.all(Array.from({ length: job === 'sign-at-once' ? 16 : 1 }, () => lane(once)));
const { user, system } = process.cpuUsage(before);
process.stderr.write(`cpu_ms ${(user + system) / 1000}\n`);
