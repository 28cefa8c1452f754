import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { KeyUseQuery, PolicySet } from '../../policy/decision.ts';
import { OPERATIONS, type Operation } from '../../policy/operations.ts';
import {
  CertificateFixture,
  NONE,
  NOW,
  ROOT,
  SELF,
} from '../../test/fakes/certificates/certificate-fixture.ts';
import { SSH_REQUEST } from '../../test/fakes/certificates/ssh-request.ts';
import {
  API,
  callerOf,
  callFor,
  everyUse,
  KeyUseFixture,
  policyOf,
  SECRET,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import { typedSigner } from '../../test/fakes/key-use/typed-signer.ts';
import { parseCiphertext } from '../keys/ciphertext.ts';
import { type Applicant, certificateRequest } from './certificates/issuance/sign-certificate.ts';
import { dsseRequest } from './typed/sign-dsse.ts';
import { jwtRequest } from './typed/sign-jwt.ts';
import { sshCertificateRequest } from './typed/sign-ssh-certificate.ts';

/** Tests the size that `unit: bytes` and `request.bytes` count for each operation. */

const KEY = 'app/typed';
const CLAIMS = Buffer.from('{"sub":"a","scope":"read"}');
const PAYLOAD = Buffer.from('any payload');

let fixture: KeyUseFixture;
/** The policy queries, in order. */
let asked: KeyUseQuery[];
beforeEach(() => {
  fixture = new KeyUseFixture();
  asked = [];
  const policy = policyOf(`version: 1
certificateProfiles:
  - { id: root, issuer: self, validity: { max: 1d }, keyUsage: [digitalSignature] }
  - { id: web, issuer: self, validity: { max: 1d }, keyUsage: [digitalSignature] }
rules:
  - { id: all, workloads: ["${API}"], keys: ["app/**"], operations: [${OPERATIONS.filter((one) => one !== 'random').join(', ')}], ssh: { principals: [deploy], maxLifetime: 1h }, certificate: { profiles: [root, web] } }
  - { id: random, workloads: ["${API}"], operations: [random] }
`);
  const decide = (query: KeyUseQuery) => {
    asked.push(query);
    return policy.decide(query);
  };
  fixture.policy = new Proxy(policy, {
    get: (target, name) => {
      if (name === 'decide') return decide;
      if (name === 'takesRawSigning') return () => true;
      const value: unknown = Reflect.get(target, name);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  }) as PolicySet;
});
afterEach(() => fixture.close());

const named = { key: KEY, version: 0, algorithm: '' };
const certificate = (applicant: Applicant, profile = ROOT) =>
  certificateRequest({ ...named, profile: profile.id, applicant, lifetimeSeconds: 0 }, profile, NOW);

/** Returns one request per operation, with its expected size in bytes. */
async function everyOperation(): Promise<
  Readonly<Record<Exclude<Operation, 'claim-key'>, readonly [() => Promise<unknown>, number]>>
> {
  const uses = await everyUse(fixture);
  await fixture.create(KEY, 'ES256');
  const { keyUse } = fixture;
  const message = 'a message to authenticate'.length;
  const typed = (request: ReturnType<typeof jwtRequest>) => () =>
    keyUse.typedSigning.sign(callerOf(), callFor(), request);
  const verify = () =>
    keyUse.verification.verify(callerOf(), callFor(), {
      key: KEY,
      version: 0,
      algorithm: 'ES256',
      content: { kind: 'digest', bytes: Buffer.alloc(32) },
      signature: Buffer.alloc(64),
      der: false,
    });
  const box = { key: 'app/box', version: 0, algorithm: 'A256GCM', plaintext: SECRET };
  const sealed = await keyUse.encryption.encrypt(callerOf(), callFor(), {
    ...box,
    associatedData: Buffer.alloc(0),
  });
  const { ciphertext } = sealed;
  await fixture.create('app/rsa', 'RSA-OAEP-256', { tokens: ['one'] });
  const rsa = { ...box, key: 'app/rsa', algorithm: '', associatedData: Buffer.alloc(0) };
  const block = parseCiphertext(
    (await keyUse.encryption.encrypt(callerOf(), callFor(), rsa)).ciphertext,
  ).sealed;
  const raw = { ...rsa, ciphertext: block, raw: { version: 1, algorithm: '', iv: Buffer.alloc(0) } };
  return {
    sign: [uses.sign, message],
    verify: [verify, 32],
    'sign-jwt': [
      typed(jwtRequest({ ...named, claims: CLAIMS, lifetimeSeconds: 60, type: '' }, NOW)),
      CLAIMS.length,
    ],
    'sign-certificate': [typed(certificate(SELF)), 'DEExampleExample root'.length],
    'sign-dsse': [
      typed(dsseRequest({ ...named, payloadType: 'text/plain', payload: PAYLOAD })),
      PAYLOAD.length,
    ],
    'sign-ssh-certificate': [
      typed(sshCertificateRequest({ ...named, ...SSH_REQUEST }, API, NOW)),
      51 + 'deploy'.length,
    ],
    encrypt: [uses.encrypt, SECRET.length],
    decrypt: [uses.decrypt, ciphertext.length],
    're-encrypt': [uses['re-encrypt'], ciphertext.length],
    'decrypt-raw': [() => keyUse.encryption.decrypt(callerOf(), callFor(), raw), block.length],
    mac: [uses.mac, message],
    'verify-mac': [uses['verify-mac'], message],
    'generate-data-key': [uses['data-key'], 32],
    random: [uses.random, 32],
  };
}

describe('request size accounting', () => {
  it("passes each operation's input size or requested output length to the policy as a byte count", async () => {
    const every = await everyOperation();
    for (const operation of OPERATIONS) {
      // A claim has no content.
      if (operation === 'claim-key') continue;
      const [use, bytes] = every[operation];
      asked.length = 0;
      await use();
      expect(asked.length, operation).toBeGreaterThan(0);
      for (const query of asked)
        expect(query, operation).toMatchObject({ operation, decisionInputs: { bytes } });
      expect(bytes, operation).toBeGreaterThan(0);
    }
  });

  it('counts the size of a certificate request as the bytes of its CSR, or of its public key and names', async () => {
    const certificates = await CertificateFixture.make();
    try {
      const csr = certificates.csr('/CN=a', '');
      const web = certificates.web({ possession: 'none', extKeyUsage: ['clientAuth'] });
      expect(certificate({ kind: 'csr', der: csr }, web).bytes).toBe(csr.length);
      const spki = new Uint8Array(typedSigner('ES256').key.publicKey);
      const bare = { kind: 'public-key', spki, subject: [{ type: 'CN', value: 'é' }], names: NONE } as const;
      expect(certificate(bare, web).bytes).toBe(spki.length + 2 + 'Example'.length);
      const names = {
        dns: ['svc.example.org'],
        uri: [],
        email: ['a@example.org'],
        ip: ['10.0.0.1', '10.0.0.2'],
      };
      expect(certificate({ ...bare, names }, web).bytes).toBe(spki.length + 2 + 7 + 15 + 13 + 16);
    } finally {
      certificates.close();
    }
  });
});
