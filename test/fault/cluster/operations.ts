/** Sends each operation that a limit can cover, and says what the caller received. */

import { createCipheriv } from 'node:crypto';
import type { CallOptions, LastmileClient } from '../../../broker/client/client.ts';
import { verdictOf } from '../../../broker/client/verification.ts';
import { CKK } from '../../../hsm-adapters/pkcs11/cryptoki/constants.ts';
import type { Operation } from '../../../policy/operations.ts';
import { SSH_REQUEST } from '../../fakes/certificates/ssh-request.ts';
import type { ClusterBroker } from '../../fakes/cluster/cluster.ts';
import { placeForeign } from '../../fakes/instance/instance-tokens.ts';
import {
  digest,
  fromDer,
  type Received,
  received,
  receivedCertificate,
  receivedJwt,
  receivedSshCertificate,
  signatureMarks,
} from './marks.ts';

const algorithm = 'ES256';
const POOL = 'reuse-pool';
const POOL_SIZE = 16;
/** More than any limit allows. */
const CIPHERTEXTS = 100;
const lifetimeSeconds = 600;

export const KEYS = {
  sign: 'reuse/raw',
  verify: 'reuse/raw',
  'sign-jwt': 'reuse/jwt',
  'sign-certificate': 'reuse/ca',
  'sign-dsse': 'reuse/dsse',
  'sign-ssh-certificate': 'reuse/ssh',
  encrypt: 'reuse/data',
  decrypt: 'reuse/data',
  're-encrypt': 'reuse/data',
  'generate-data-key': 'reuse/data',
  'decrypt-raw': 'reuse/legacy',
  mac: 'reuse/mac',
  'verify-mac': 'reuse/mac',
  'claim-key': `${POOL}/*`,
  random: undefined,
} as const satisfies Record<Operation, string | undefined>;

export async function createKeys(broker: ClusterBroker): Promise<void> {
  await placeForeign(
    { directory: broker.directory, token: 'a' },
    { make: 'hmac', keyType: CKK.AES, ckaId: 'c0', bytes: 32 },
  );
  const signing = [
    KEYS.sign,
    KEYS['sign-jwt'],
    KEYS['sign-certificate'],
    KEYS['sign-dsse'],
    KEYS['sign-ssh-certificate'],
  ];
  const lines = [
    ...signing.map((key) => `keys create ${key} --purpose sign --algorithm ${algorithm}`),
    `keys create ${KEYS.encrypt} --purpose encrypt --algorithm A256GCM`,
    `keys create ${KEYS.mac} --purpose mac --algorithm HS256`,
    `keys import ${KEYS['decrypt-raw']} --as-is --token a --cka-id c0 --purpose encrypt --algorithm A256GCM`,
    `keys pool fill ${POOL} --algorithm ES256 --size ${POOL_SIZE}`,
  ];
  for (const line of lines) {
    const { code, err } = await broker.type(`${line} --timeout 120`);
    if (code !== 0) throw new Error(`\`${line}\` fails: ${err}`);
  }
}

export async function encryptSamples(client: LastmileClient): Promise<Uint8Array[]> {
  const samples: Uint8Array[] = [];
  while (samples.length < CIPHERTEXTS)
    samples.push((await client.encrypt({ key: KEYS.encrypt, plaintext: String(samples.length) })).ciphertext);
  return samples;
}

interface Input {
  readonly number: number;
  /** The number as text. Guards read it. */
  readonly text: string;
  readonly ciphertext: Uint8Array;
}

/** The content is what the broker built or generated, and otherwise the caller's input. */
export const SEND: Record<
  Operation,
  (client: LastmileClient, input: Input, options: CallOptions) => Promise<Received>
> = {
  async 'sign-jwt'(client, { text }, options) {
    const { jwt, log } = await client.signJwt(
      { key: KEYS['sign-jwt'], claims: { sub: text }, lifetimeSeconds },
      options,
    );
    return receivedJwt(jwt, log);
  },
  async 'sign-certificate'(client, { text }, options) {
    const request = {
      key: KEYS['sign-certificate'],
      profile: 'reuse',
      publicKey: 'self',
      subject: [{ type: 'CN', value: text }],
    };
    const { certificate, log } = await client.signCertificate(request, options);
    return receivedCertificate(certificate, log);
  },
  async 'sign-ssh-certificate'(client, { text }, options) {
    const request = { ...SSH_REQUEST, key: KEYS['sign-ssh-certificate'], keyId: text, lifetimeSeconds };
    const { certificate, serial, log } = await client.signSshCertificate(request, options);
    return receivedSshCertificate(certificate, serial, log);
  },
  async 'sign-dsse'(client, { text }, options) {
    const request = { key: KEYS['sign-dsse'], payloadType: 'text/plain', payload: text };
    const { envelope, log } = await client.signDsse(request, options);
    const { signatures } = JSON.parse(Buffer.from(envelope).toString());
    const signed = `DSSEv1 10 text/plain ${text.length} ${text}`;
    return received(
      text,
      log,
      'sign-dsse',
      signatureMarks(signed, fromDer(Buffer.from(signatures[0].sig, 'base64'))),
    );
  },
  async sign(client, { text }, options) {
    const { signature, log } = await client.sign({ key: KEYS.sign, algorithm, message: text }, options);
    return received(text, log, 'sign', signatureMarks(text, signature));
  },
  async verify(client, { text }, options) {
    const signature = Buffer.alloc(64, 1);
    await client.verify({ key: KEYS.verify, algorithm, message: text, signature }, options).catch(verdictOf);
    return { content: text };
  },
  async encrypt(client, { text }, options) {
    const { ciphertext, log } = await client.encrypt({ key: KEYS.encrypt, plaintext: text }, options);
    // No record follows a request with a secret, so another ciphertext is another use.
    return received(digest(ciphertext), log, 'encrypt', [digest(ciphertext)]);
  },
  async decrypt(client, { ciphertext }, options) {
    const { log } = await client.decrypt({ key: KEYS.decrypt, ciphertext }, options);
    return received(digest(ciphertext), log, 'decrypt', [digest(ciphertext)]);
  },
  async 're-encrypt'(client, { ciphertext }, options) {
    const { ciphertext: next, log } = await client.reEncrypt({ key: KEYS.decrypt, ciphertext }, options);
    return received(digest(ciphertext), log, 're-encrypt', [digest(ciphertext), digest(next)]);
  },
  async 'decrypt-raw'(client, { number, text }, options) {
    const iv = Buffer.alloc(12);
    iv.writeUInt32BE(number);
    // `placeForeign` fills a secret key with sevens.
    const gcm = createCipheriv('aes-256-gcm', Buffer.alloc(32, 7), iv);
    const ciphertext = Buffer.concat([iv, gcm.update(text), gcm.final(), gcm.getAuthTag()]);
    const { log } = await client.decrypt(
      { key: KEYS['decrypt-raw'], raw: { version: 1 }, ciphertext },
      options,
    );
    return received(text, log, 'decrypt-raw');
  },
  async 'generate-data-key'(client, _, options) {
    const { wrapped, log } = await client.generateDataKey({ key: KEYS['generate-data-key'] }, options);
    return received(digest(wrapped), log, 'generate-data-key', [digest(wrapped)]);
  },
  async mac(client, { text }, options) {
    const { log } = await client.mac({ key: KEYS.mac, message: text }, options);
    return received(text, log, 'mac');
  },
  async 'verify-mac'(client, { text }, options) {
    const { log } = await client
      .verifyMac({ key: KEYS.mac, message: text, mac: Buffer.alloc(32) }, options)
      .catch(verdictOf);
    return received(text, log, 'verify-mac');
  },
  async random(client, _, options) {
    const { random, log } = await client.generateRandom(16, options);
    return received(digest(random), log, 'random');
  },
  async 'claim-key'(client, { text }, options) {
    const { key, log } = await client.claimKey(
      { pool: POOL, algorithm: 'ES256', label: Buffer.from(text) },
      options,
    );
    return received(key, log, 'claim-key', [key]);
  },
};
