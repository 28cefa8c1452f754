import { existsSync, readFileSync } from 'node:fs';
import { decode, encode } from 'cborg';
import { describe, expect, it } from 'vitest';
import { createNitro, nitroPcrs } from '../../../test/fakes/identity/enclaves.ts';
import type { Failure } from '../../common/errors/failure.ts';
import { appraiseNitro } from './nitro.ts';

const [nitro, other, weak] = await Promise.all([createNitro(), createNitro(), createNitro('P-256')]);
const binding = Buffer.alloc(32, 7);
const source = { name: 'nitro', type: 'nitro', roots: [nitro.root], require: {}, pcrs: [0, 8] } as const;
const good = nitro.document(binding);
const payload = nitro.payload(binding);
const bytes = (...parts: (Uint8Array | number[])[]) => Buffer.concat(parts.map((part) => Buffer.from(part)));

function outcome(content: Buffer, evidence = {}, settings = {}) {
  try {
    return appraiseNitro({ content, binding, now: Date.now(), ...evidence }, { ...source, ...settings });
  } catch (error) {
    return `${(error as Failure).reason}: ${(error as Failure).message}`;
  }
}

describe('a Nitro attestation document under a test root', () => {
  const [header, , , signature] = decode(good, { useMaps: true });
  const sub = 'i-0123456789abcdef0-enc0123456789abcdef';

  it.each([
    ['untagged', good],
    ['tagged', bytes([0xd2], good)],
    ['an indefinite-length array', bytes([0x9f], good.subarray(1), [0xff])],
    ['an indefinite-length map', nitro.seal(bytes([0xbf], payload.subarray(1), [0xff]))],
    [
      'indefinite-length text',
      nitro.seal(bytes([0xaa], payload.subarray(1), [0x7f], encode('a'), encode('b'), [0xff, 0])),
    ],
    [
      'indefinite-length bytes',
      bytes(
        good.subarray(0, -98),
        [0x5f],
        encode(signature.subarray(0, 9)),
        encode(signature.subarray(9)),
        [0xff],
      ),
    ],
  ])('returns the configured PCRs as claims for this CBOR encoding: %s', (_, content) => {
    expect(outcome(content)).toEqual({
      sub,
      claims: { module_id: sub, pcr0: '01'.repeat(48), pcr8: '09'.repeat(48) },
    });
  });

  it.each([
    ['another nonce', nitro.document(Buffer.alloc(32)), /^EVIDENCE_WRONG_HOLDER.*nonce/],
    ['no nonce', nitro.document(null, { user_data: binding }), /^EVIDENCE_WRONG_HOLDER.*nonce/],
    ['another root', other.document(binding), /^EVIDENCE_UNTRUSTED.*chain/],
    ['the signature of another enclave', other.seal(payload), /^EVIDENCE_INVALID.*invalid signature/],
    [
      'a changed payload',
      bytes(encode([header, new Map(), nitro.payload(binding, { module_id: 'x' }), signature])),
      /invalid signature/,
    ],
    [
      'debug mode',
      nitro.document(binding, { pcrs: nitroPcrs().set(0, Buffer.alloc(48)) }),
      /^EVIDENCE_INVALID.*debug mode/,
    ],
    ['a short PCR', nitro.document(binding, { pcrs: nitroPcrs().set(8, Buffer.alloc(32)) }), /no valid PCR8/],
    ['a control character in the module id', nitro.document(binding, { module_id: 'a\nb' }), /module_id/],
    ['another digest', nitro.document(binding, { digest: 'SHA256' }), /digest/],
    ['another algorithm', nitro.seal(payload, encode(new Map([[1, -7]]))), /ES384/],
    [
      'a critical header',
      nitro.seal(
        payload,
        encode(
          new Map<number, unknown>([
            [1, -35],
            [2, [9]],
          ]),
        ),
      ),
      /ES384/,
    ],
    [
      'a duplicate key',
      nitro.seal(bytes([0xaa], payload.subarray(1), encode('nonce'), encode(binding))),
      /^EVIDENCE_INVALID.*duplicate/,
    ],
    [
      'a byte string as a key',
      nitro.seal(bytes([0xaa], payload.subarray(1), [0x40, 0])),
      /text or integer keys/,
    ],
    ['trailing bytes', bytes(good, [0]), /^EVIDENCE_INVALID.*trailing/],
    ['trailing bytes in the payload', nitro.seal(bytes(payload, [0])), /payload.*trailing/],
    ['deep nesting', Buffer.alloc(16_000, 0x81), /^EVIDENCE_INVALID.*nested too deeply/],
    ['a missing last byte', good.subarray(0, -1), /^EVIDENCE_INVALID.*truncated/],
    ['an unterminated string', bytes([0x5f, 0x41, 0]), /^EVIDENCE_INVALID.*truncated/],
    ['no bytes', bytes(), /^EVIDENCE_INVALID.*truncated/],
    [
      'too many bytes',
      nitro.document(binding, { user_data: Buffer.alloc(16_384) }),
      /^EVIDENCE_INVALID.*larger than/,
    ],
  ])('rejects a document with %s', (_, content, expected) => {
    expect(outcome(content)).toMatch(expected);
  });

  it("rejects the document if only AWS's built-in root is trusted, its chain has expired, or its key is P-256", () => {
    expect(outcome(good, {}, { roots: [] })).toMatch(/^EVIDENCE_UNTRUSTED/);
    expect(outcome(good, { now: Date.now() + 86_400_000 })).toMatch(/^EVIDENCE_EXPIRED/);
    expect(outcome(weak.document(binding), {}, { roots: [weak.root] })).toMatch(/P-384/);
  });
});

const VECTORS = new URL('../../../../shared/vectors/attestation/nitro/', import.meta.url);
describe.skipIf(!existsSync(VECTORS))(
  'verification of real AWS Nitro attestation documents (skipped when ../shared/vectors is absent)',
  () => {
    function sample(name: string, settings = {}, evidence = {}) {
      const content = readFileSync(new URL(name, VECTORS));
      const fields = decode(decode(content, { useMaps: true })[2], { useMaps: true });
      const own = { now: fields.get('timestamp'), binding: Buffer.from(fields.get('nonce') ?? binding) };
      return outcome(content, { ...own, ...evidence }, { roots: [], ...settings });
    }

    it('accepts a document under the pinned root, only within its validity period', () => {
      expect(sample('valid.cose')).toMatchObject({ sub: expect.stringMatching(/^i-\w+-enc\w+$/) });
      expect(sample('valid.cose', {}, { now: Date.UTC(2023, 0) })).toMatch(/^EVIDENCE_EXPIRED/);
      expect(sample('valid.cose', { roots: [nitro.root] })).toMatch(/^EVIDENCE_UNTRUSTED/);
    });

    it('refuses debug mode', () => {
      expect(sample('debug-mode.cose')).toMatch(/^EVIDENCE_INVALID.*debug mode/);
    });

    it('parses a document with an indefinite-length CBOR map, and rejects it only because it has no nonce', () => {
      expect(sample('valid-2026-indefinite-map.cose')).toMatch(/^EVIDENCE_WRONG_HOLDER.*nonce/);
    });
  },
);
