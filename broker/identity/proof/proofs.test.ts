// Covers misuse of proofs by a compromised gateway, and malformed proofs from clients.

import { generateKeyPairSync, randomUUID } from 'node:crypto';
import * as fc from 'fast-check';
import { EmbeddedJWK, jwtVerify, SignJWT } from 'jose';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { PLACES, type Place } from '../../../policy/names/share.ts';
import { parseSpiffeId } from '../../../policy/names/spiffe-id.ts';
import { METHODS } from '../../base/methods.ts';
import { type ProofContext, streamProof, unaryProof } from '../../client/proof/make-proof.ts';
import { SealKey } from '../../client/proof/seal-key.ts';
import { Failure } from '../../common/errors/failure.ts';
import { codec } from '../../proto/codec.ts';
import { signWithKey } from '../../proto/key-signature.ts';
import { proofDigest } from '../../proto/proof-format.ts';
import type { Caller } from '../caller.ts';
import { NonceNeeded, ProofVerifier } from './proofs.ts';
import { ReplayCache } from './replay-cache.ts';

const BROKER = 'spiffe://example.org/lastmile/broker';
const BODY = Buffer.from('request');
const ec = (namedCurve = 'P-256') => generateKeyPairSync('ec', { namedCurve });
const [own, other] = [ec(), ec()];
const jwk = own.publicKey.export({ format: 'jwk' });
let now: number;
let proofs: ProofVerifier;
let nonce: string | undefined;

const proving = (name = 'Sign', more: Partial<ProofContext> = {}): ProofContext => ({
  key: own.privateKey,
  htu: `${BROKER}/lastmile.v1.KeyUse/${name}`,
  nonce,
  now,
  ...more,
});

function send(
  proof: string,
  { name = 'Sign', payload = BODY as Uint8Array, credential = '', key = own.publicKey } = {},
): Caller | Failure {
  const identity = {
    spiffeId: parseSpiffeId('spiffe://example.org/a'),
    credential: { sha256: 'of all renewals' },
  };
  try {
    const request = { proof, payload, credential: credential || undefined };
    return proofs.prove(
      { identity } as Caller,
      key,
      request,
      METHODS.find((method) => method.name === name)!,
    );
  } catch (error) {
    if (error instanceof Failure) return error;
    throw error;
  }
}

/** Returns true if the proof is accepted, otherwise the rejection reason. */
function outcome(...sent: Parameters<typeof send>) {
  const result = send(...sent);
  return result instanceof Failure ? result.reason : result.isProven;
}

const rightClaims = () => ({
  htm: 'POST',
  htu: proving().htu,
  iat: now / 1000,
  jti: randomUUID(),
  nonce,
  rqh: proofDigest(BODY),
});

function signedTexts(...parts: string[]): string {
  const input = parts.map((text) => Buffer.from(text).toString('base64url')).join('.');
  return `${input}.${signWithKey(own.privateKey, Buffer.from(input)).toString('base64url')}`;
}
const HEADER = { typ: 'dpop+jwt', alg: 'ES256', jwk };
const madeWith = (header: object, claims: object) =>
  signedTexts(JSON.stringify({ ...HEADER, ...header }), JSON.stringify({ ...rightClaims(), ...claims }));

/** Returns the malleated form (r, n − s) of an ECDSA signature, which needs no key to compute. */
function malleated(proof: string): string {
  const at = proof.lastIndexOf('.') + 1;
  const signature = Buffer.from(proof.slice(at), 'base64url');
  const order = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
  signature.write(
    (order - BigInt(`0x${signature.toString('hex', 32)}`)).toString(16).padStart(64, '0'),
    32,
    'hex',
  );
  return proof.slice(0, at) + signature.toString('base64url');
}

beforeEach(() => {
  now = 1_800_000_000_000;
  proofs = new ProofVerifier(
    () => BROKER,
    () => now,
  );
  const first = send(unaryProof(proving('Sign', { nonce: undefined }), BODY));
  expect(first).toBeInstanceOf(NonceNeeded);
  nonce = (first as Failure).metadata['nonce'];
});

describe('unary request proofs', () => {
  it.each([
    ['ES256', own],
    ['ES384', ec('P-384')],
    ['ES512', ec('P-521')],
    ['PS256', generateKeyPairSync('rsa', { modulusLength: 2048 })],
    ['Ed25519', generateKeyPairSync('ed25519')],
    ['EdDSA', generateKeyPairSync('ed25519')],
  ])(
    "interoperates with jose's DPoP proofs in both directions: %s",
    async (alg, { privateKey, publicKey: key }) => {
      const theirs = await new SignJWT(rightClaims())
        .setProtectedHeader({ typ: 'dpop+jwt', alg, jwk: key.export({ format: 'jwk' }) })
        .sign(privateKey);
      const ours = unaryProof(proving('Sign', { key: privateKey }), BODY);
      expect([outcome(theirs, { key }), outcome(ours, { key })]).toEqual([true, true]);
      expect((await jwtVerify(ours, EmbeddedJWK, { typ: 'dpop+jwt' })).payload['htm']).toBe('POST');
    },
  );

  it('binds the proof to the method, body, credential and key', () => {
    const credential = 'for alice';
    const proof = unaryProof(proving('Sign', { credential }), BODY);
    for (const change of [
      { name: 'Mac' },
      { name: 'SignStream' },
      { payload: Buffer.from('other') },
      { credential: 'for bob' },
      { credential: '' },
    ])
      expect(outcome(proof, { credential, ...change })).toBe('PROOF_MISMATCH');
    expect(outcome(unaryProof(proving(), BODY), { credential })).toBe('PROOF_MISMATCH');
    expect(outcome(unaryProof(proving('Sign', { key: other.privateKey }), BODY))).toBe('PROOF_INVALID');
    expect(outcome(proof, { credential })).toBe(true);
  });

  it.each([
    [{ alg: 'none' }, {}, 'INVALID'],
    [{ alg: 'HS256' }, {}, 'INVALID'],
    [{ typ: 'JWT' }, {}, 'INVALID'],
    [{ crit: ['b64'] }, {}, 'INVALID'],
    [{ jku: 'https://evil.example' }, {}, 'INVALID'],
    [{ jwk: null }, {}, 'INVALID'],
    [{ jwk: { ...jwk, x: jwk.y } }, {}, 'INVALID'],
    [{ jwk: { ...jwk, d: 'AA' } }, {}, 'INVALID'],
    [{}, { jti: 'short' }, 'INVALID'],
    [{}, { jti: 'j'.repeat(65) }, 'INVALID'],
    [{}, { iat: 'now' }, 'INVALID'],
    [{}, { seal: jwk }, 'INVALID'],
    [{}, { htm: 'GET' }, 'MISMATCH'],
    [{}, { htu: 'spiffe://example.org/staging/lastmile.v1.KeyUse/Sign' }, 'MISMATCH'],
    [{}, { rqh: undefined }, 'MISMATCH'],
    [{}, { iat: 1_800_000_031 }, 'EXPIRED'],
    [{}, { iat: 1_799_999_969 }, 'EXPIRED'],
  ])('rejects a correctly signed proof with an invalid header or claim: %#', (header, claims, reason) => {
    expect(outcome(madeWith({}, {}))).toBe(true);
    expect(outcome(madeWith(header, claims))).toBe(`PROOF_${reason}`);
  });

  it('rejects a replay throughout the validity window, even with a malleated signature', () => {
    const proof = unaryProof(proving('Sign', { now: now + 30_000 }), BODY);
    expect(outcome(proof)).toBe(true);
    expect(send(malleated(proof))).toMatchObject({
      reason: 'PROOF_REPLAYED',
      metadata: { workload: 'spiffe://example.org/a' },
    });
    for (let i = 0; i < 60; i++) {
      now += 1000;
      expect(outcome(proof)).toBe('PROOF_REPLAYED');
    }
    now += 1;
    expect(outcome(proof)).toBe('PROOF_EXPIRED');
  });

  it('does not blame the clocks for `iat` in milliseconds', () => {
    expect(send(madeWith({}, { iat: now }))).toMatchObject({
      message: expect.stringContaining('milliseconds'),
    });
  });

  it('rejects a replay after a clock rollback, or at another or restarted broker', () => {
    const proof = unaryProof(proving(), BODY);
    expect(outcome(proof)).toBe(true);
    for (const step of [100_000, -100_000]) {
      now += step;
      expect(outcome(proof)).toBe('PROOF_EXPIRED');
    }
    proofs = new ProofVerifier(
      () => BROKER,
      () => now,
    );
    expect(outcome(proof)).toBe('PROOF_EXPIRED');
    expect(send(proof)).not.toBeInstanceOf(NonceNeeded);
  });

  it('rejects arbitrary text or JSON with PROOF_INVALID', async () => {
    await fc.assert(
      fc.property(fc.oneof(fc.string(), fc.json()), (text) => {
        for (const proof of [text, signedTexts(text, '{}'), signedTexts(JSON.stringify(HEADER), text)])
          expect(outcome(proof)).toBe('PROOF_INVALID');
      }),
    );
  });
});

describe('stream proofs', () => {
  const { encode } = codec<object, object>('lastmile.v1.SignStreamRequest');
  function stream(credential = '') {
    const { proof, signed } = streamProof(proving('SignStream', { credential: credential || undefined }));
    const messages = ['a', 'b', 'c'].map((requestId) => signed(encode({ requestId, sign: { key: 'k' } })));
    const pass = (payload: Uint8Array | undefined, as = { proof, credential }) =>
      outcome(as.proof, { name: 'SignStream', payload: payload!, credential: as.credential });
    return { proof, messages, pass };
  }

  it.each([
    ['accepts messages in order', [0, 1, 2], [true, true, true]],
    ['rejects a repeated message', [0, 0, 1], [true, 'PROOF_REPLAYED', 'PROOF_MISMATCH']],
    ['rejects a message after a gap', [0, 2], [true, 'PROOF_MISMATCH']],
    ['rejects reordered messages', [1, 0], ['PROOF_MISMATCH', 'PROOF_MISMATCH']],
    [
      'rejects a replay of the entire stream',
      [0, 1, 2, 0, 1],
      [true, true, true, 'PROOF_REPLAYED', 'PROOF_MISMATCH'],
    ],
  ])("verification of a stream's signed messages %s", (_, order, expected) => {
    const { messages, pass } = stream();
    expect(order.map((i) => pass(messages[i]))).toEqual(expected);
  });

  it('rejects a message from another stream, without a proof, or with an added field', () => {
    expect(stream().pass(stream().messages[0])).toBe('PROOF_INVALID');
    expect(stream().pass(encode({ requestId: 'a' }))).toBe('PROOF_MISSING');
    const added = encode({ sign: { key: 'treasury' } });
    const [before, after] = [stream(), stream()];
    expect(before.pass(Buffer.concat([added, before.messages[0]!]))).toBe('PROOF_INVALID');
    expect(after.pass(Buffer.concat([after.messages[0]!, added]))).toBe('PROOF_INVALID');
  });

  it('rejects a message with any byte changed', async () => {
    await fc.assert(
      fc.property(fc.nat(), fc.integer({ min: 1, max: 255 }), (at, bits) => {
        const {
          messages: [message],
          pass,
        } = stream();
        message![at % message!.length]! ^= bits;
        expect(pass(message)).toMatch(/^PROOF_(INVALID|MISSING)$/);
      }),
    );
  });

  it('rejects a proof of possession that is replayed to open another stream, is used with another credential or has expired', () => {
    const { proof, messages, pass } = stream('for alice');
    expect(pass(messages[0])).toBe(true);
    expect(pass(messages[0], { proof: malleated(proof), credential: 'for alice' })).toBe('PROOF_REPLAYED');
    expect(pass(messages[1], { proof, credential: 'for bob' })).toBe('PROOF_MISMATCH');
    now += 119_999;
    expect(pass(messages[1])).toBe(true);
    now += 1;
    expect(pass(messages[2])).toBe('PROOF_EXPIRED');
    now += 60_000;
    expect(pass(messages[0])).toBe('PROOF_EXPIRED');
  });
});

describe("a response encrypted to the client's ephemeral key", () => {
  const ask = (seal: object) => send(unaryProof(proving('Decrypt'), BODY, seal), { name: 'Decrypt' });

  it("decrypts only with the request's key and a full-length tag", async () => {
    const key = new SealKey();
    const jwe = await (ask(key.jwk) as Caller).seal!(BODY);
    expect(key.open(jwe)).toEqual(BODY);
    expect(() => new SealKey().open(jwe)).toThrow(/authenticate/);
    expect(() => key.open(jwe.slice(0, -6))).toThrow(/tag length/);
  });

  it('requires a valid P-256 public key', () => {
    for (const seal of [
      {},
      { ...jwk, x: jwk.y },
      { ...jwk, d: 'AA' },
      ec('P-384').publicKey.export({ format: 'jwk' }),
    ])
      expect(ask(seal)).toMatchObject({ reason: 'PROOF_INVALID' });
  });
});

it("counts the proofs of a copy outside the networks apart from the original's", () => {
  let place: Place = 'inside';
  proofs = new ProofVerifier(
    () => BROKER,
    () => now,
    () => place,
  );
  nonce = (send(unaryProof(proving('Sign', { nonce: undefined }), BODY)) as Failure).metadata['nonce'];
  const add = vi.spyOn(ReplayCache.prototype, 'add');
  onTestFinished(() => add.mockRestore());
  for (place of PLACES) send(unaryProof(proving(), BODY));
  expect(new Set(add.mock.calls.map(([share]) => share)).size).toBe(3);
});

it("the proof replay cache caps each workload's entries, keeps room for other workloads, and returns BUSY instead of evicting", () => {
  const memory = new ReplayCache<true>(2000);
  const fill = (workload: string): number => {
    let count = 0;
    expect(() => {
      for (; count < 5000; count++) memory.add(workload, `${workload}${count}`, true, now + count * 50);
    }).toThrow(expect.objectContaining({ reason: 'BUSY' }));
    return count;
  };
  expect(['a', 'b', 'c', 'd', 'e'].map(fill)).toEqual([500, 500, 500, 300, 2]);
  expect(Array.from({ length: 100 }, (_, i) => fill(`${i}/`)).slice(-2)).toEqual([2, 0]);
  expect(memory.get('a0')).toBe(true);
  memory.forgetExpired(now + 30_000);
  expect(fill('a')).toBe(500);
});
