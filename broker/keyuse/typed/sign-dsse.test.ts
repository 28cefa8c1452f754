import { createHash, verify } from 'node:crypto';
import { dsse } from '@sigstore/core';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { typedSigner } from '../../../test/fakes/key-use/typed-signer.ts';
import { Failure } from '../../common/errors/failure.ts';
import { IN_TOTO_PAYLOAD_TYPE } from '../../identity/statement/in-toto.ts';
import { dsseRequest } from './sign-dsse.ts';

const A = 'a'.repeat(64);
const B = 'b'.repeat(64);
const STATEMENT = {
  _type: 'https://in-toto.io/Statement/v1',
  subject: [{ name: 'app.tar.gz', digest: { sha256: A } }],
  predicateType: 'https://slsa.dev/provenance/v1',
  predicate: { buildDefinition: { buildType: 'x', share: 0.5 } },
};

const request = (payload: unknown, payloadType = IN_TOTO_PAYLOAD_TYPE) =>
  dsseRequest({
    key: 'k',
    version: 0,
    algorithm: '',
    payloadType,
    payload:
      payload instanceof Uint8Array
        ? payload
        : Buffer.from(typeof payload === 'string' ? payload : JSON.stringify(payload)),
  });

function refusal(run: () => unknown): string {
  try {
    run();
  } catch (error) {
    if (error instanceof Failure && error.reason === 'REQUEST_INVALID') return error.message;
    throw error;
  }
  throw new Error('it was taken');
}

interface Envelope {
  readonly payloadType: string;
  readonly payload: string;
  readonly signatures: readonly [{ readonly keyid: string; readonly sig: string }];
}

const envelopeOf = (bytes: Uint8Array): Envelope =>
  JSON.parse(Buffer.from(bytes).toString('utf8')) as Envelope;

describe('a signed envelope', () => {
  test.each([
    ['ES256', 'sha256'],
    ['ES384', 'sha384'],
    ['Ed25519', null],
    ['RS256', 'sha256'],
  ])("the %s signature verifies over Sigstore's pre-authentication encoding", async (algorithm, hash) => {
    const signer = typedSigner(algorithm);
    const envelope = envelopeOf(await signer.sign(request(STATEMENT)));
    const payload = Buffer.from(envelope.payload, 'base64');
    expect(JSON.parse(payload.toString('utf8'))).toEqual(STATEMENT);
    const [{ keyid, sig }] = envelope.signatures;
    expect(keyid).toBe(signer.key.kid);
    const signed = dsse.preAuthEncoding(envelope.payloadType, payload);
    // Like Sigstore's verifiers, node:crypto expects DER for ECDSA by default.
    expect(verify(hash, signed, signer.publicKey, Buffer.from(sig, 'base64'))).toBe(true);
    expect(
      verify(hash, Buffer.concat([signed, Buffer.of(0)]), signer.publicKey, Buffer.from(sig, 'base64')),
    ).toBe(false);
  });

  test("matches Sigstore's pre-authentication encoding for any payload", async () => {
    const { key } = typedSigner('Ed25519');
    await fc.assert(
      fc.property(fc.uint8Array({ minLength: 1, maxLength: 300 }), async (payload) => {
        const { content } = await request(payload, 'application/octet-stream').build(key);
        expect(Buffer.from(content.bytes)).toEqual(
          dsse.preAuthEncoding('application/octet-stream', Buffer.from(payload)),
        );
      }),
    );
  });
});

describe('DSSE fields exposed to policy rules', () => {
  test("exposes an in-toto statement's predicate type and subjects", () => {
    const bytes = Buffer.from(JSON.stringify(STATEMENT));
    expect(request(bytes).facts).toEqual({
      payloadType: IN_TOTO_PAYLOAD_TYPE,
      bytes: BigInt(bytes.length),
      sha256: createHash('sha256').update(bytes).digest('hex'),
      statementType: 'https://in-toto.io/Statement/v1',
      predicateType: 'https://slsa.dev/provenance/v1',
      subjects: [{ name: 'app.tar.gz', digest: { sha256: A } }],
      subject: `sha256:${A}`,
    });
  });

  test('exposes only the type, size and digest of a payload whose type is not in-toto', () => {
    const { facts } = request(STATEMENT, 'application/json');
    expect(Object.keys(facts).sort()).toEqual(['bytes', 'payloadType', 'sha256']);
  });

  test("gives rules the same value for an in-toto statement's artefacts regardless of their order, names and duplicates", () => {
    const subject = (subjects: object[]) => request({ ...STATEMENT, subject: subjects }).facts.subject;
    const one = subject([
      { name: 'x', digest: { sha256: A, sha1: 'c'.repeat(40) } },
      { name: 'y', digest: { sha256: B } },
    ]);
    const other = subject([
      { name: 'z', digest: { sha256: B } },
      { name: 'z', digest: { sha1: 'c'.repeat(40), sha256: A } },
      { name: 'again', digest: { sha256: B } },
    ]);
    expect(one).toBe(other);
    expect(one).toBe(`sha1:${'c'.repeat(40)}+sha256:${A} sha256:${B}`);
  });

  test('condenses a long subject list into one digest', () => {
    const many = Array.from({ length: 256 }, (_, i) => ({
      name: `f${i}`,
      digest: { sha256: i.toString(16).padStart(64, '0') },
    }));
    const text = request({ ...STATEMENT, subject: many }).facts.subject;
    expect(text).toMatch(/^subjects-sha256:[0-9a-f]{64}$/);
    expect(request({ ...STATEMENT, subject: many.toReversed() }).facts.subject).toBe(text);
  });

  test('exposes the statement type and subject digest of an in-toto v0.1 statement', () => {
    const old = { ...STATEMENT, _type: 'https://in-toto.io/Statement/v0.1' };
    expect(request(old).facts).toMatchObject({ subject: `sha256:${A}`, statementType: old._type });
  });
});

describe('invalid DSSE requests', () => {
  const withSubject = (subject: unknown) => ({ ...STATEMENT, subject });
  const withDigest = (digest: unknown) => withSubject([{ name: 'x', digest }]);
  test.each([
    ['invalid JSON', 'not json', 'payload'],
    [
      'a duplicate member',
      '{"_type":"https://in-toto.io/Statement/v1","_type":"x"}',
      'duplicate member name',
    ],
    ['another type', { ...STATEMENT, _type: 'https://in-toto.io/Statement/v2' }, '`_type`'],
    ['no predicate type', { ...STATEMENT, predicateType: '' }, '`predicateType`'],
    ['a predicate type that is a list', { ...STATEMENT, predicateType: [] }, '`predicateType`'],
    ['no subject', withSubject([]), '`subject`'],
    ['a subject that is an object', withSubject({}), '`subject`'],
    ['too many subjects', withSubject(Array(257).fill(STATEMENT.subject[0])), '`subject`'],
    ['a subject without digest', withSubject([{ name: 'x' }]), '`digest`'],
    ['a subject with an empty digest', withDigest({}), '`digest`'],
    ['an upper-case digest', withDigest({ sha256: 'A'.repeat(64) }), 'lower-case'],
    ['a digest that is too short', withDigest({ sha256: 'a'.repeat(63) }), 'lower-case'],
    ['a digest that is a number', withDigest({ sha256: 1 }), 'lower-case'],
    ['an unknown digest with a space', withDigest({ dirHash: 'h1 x' }), 'printable'],
    ['a space in a digest algorithm name', withDigest({ 'const ructor': 'x' }), 'algorithm of a digest'],
    [
      'a nameless subject of version 0.1',
      {
        ...withDigest({ sha256: A }),
        _type: 'https://in-toto.io/Statement/v0.1',
        subject: [{ digest: { sha256: A } }],
      },
      '`name`',
    ],
    ['an array at the top level', [], 'not a JSON object'],
  ])('rejects a statement with %s', (_, payload, problem) => {
    expect(refusal(() => request(payload))).toContain(problem);
  });

  test.each([
    'application/vnd.in-toto+JSON',
    'Application/vnd.in-toto+json',
    'application/vnd.in-toto+json;v=1',
  ])('rejects a variant spelling of the in-toto payload type: %s', (payloadType) => {
    expect(refusal(() => request(STATEMENT, payloadType))).toContain('exactly');
  });

  test.each(['', 'a b', 'ä', 'x'.repeat(256), 'x\n'])('rejects the payload type %j', (payloadType) => {
    expect(refusal(() => request('x', payloadType))).toContain('payload_type');
  });

  test('rejects an empty payload and one over 512 KiB', () => {
    expect(refusal(() => request('', 'x'))).toBe('payload is empty');
    expect(refusal(() => request(new Uint8Array(512 * 1024 + 1), 'x'))).toBe('payload is over 512 KiB');
  });
});
