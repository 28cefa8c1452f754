import { describe, expect, it } from 'vitest';
import { canonicalEncoder } from './canonical.ts';
import { codec } from './codec.ts';

describe('the canonical form of a request', () => {
  const { decode } = codec<object, object>('lastmile.v1.SignRequest');
  const encode = canonicalEncoder('lastmile.v1.SignRequest', ['requestId', 'waitForApproval']);
  /** Encodes a field's tag followed by its content. */
  const field = (number: number, wireType: 0 | 2, ...content: readonly number[]): number[] => [
    ...[(number << 3) | wireType].flatMap((tag) => (tag < 128 ? [tag] : [(tag & 127) | 128, tag >> 7])),
    ...content,
  ];
  const key = field(1, 2, 1, 0x6b);

  it('ignores field order, explicit defaults and unknown fields', () => {
    const usual = encode(decode(Uint8Array.from([...key, ...field(2, 0, 3)])));
    const reversed = [...field(2, 0, 3), ...field(6, 0, 0), ...field(3, 2, 0), ...field(31, 0, 9), ...key];
    expect(encode(decode(Uint8Array.from(reversed)))).toEqual(usual);
  });

  it('excludes only request_id and wait_for_approval', () => {
    const usual = encode(decode(Uint8Array.from(key)));
    expect(encode(decode(Uint8Array.from([...key, ...field(14, 2, 1, 7), ...field(15, 0, 1)])))).toEqual(
      usual,
    );
    expect(encode(decode(Uint8Array.from([...key, ...field(16, 0, 1)])))).not.toEqual(usual);
    expect(encode(decode(Uint8Array.from([...key, ...field(2, 0, 1)])))).not.toEqual(usual);
  });

  it('distinguishes an absent message, an empty message and an empty digest', () => {
    const forms = [[], field(4, 2, 0), field(5, 2, 0)].map((content) =>
      encode(decode(Uint8Array.from([...key, ...content]))).toString('hex'),
    );
    expect(new Set(forms).size).toBe(3);
  });

  it('canonicalises nested messages', () => {
    const certificate = codec<object, object>('lastmile.v1.SignCertificateRequest');
    const canonical = canonicalEncoder('lastmile.v1.SignCertificateRequest', ['requestId']);
    const form = (publicKey: object): string =>
      canonical(certificate.decode(certificate.encode({ key: 'k', publicKey }))).toString('hex');
    expect(form({ dnsNames: ['a'] })).toBe(form({ dnsNames: ['a'], spki: Buffer.alloc(0), uris: [] }));
    expect(form({ dnsNames: ['a'] })).not.toBe(form({ dnsNames: ['b'] }));
    expect(form({ subject: [{ type: 'CN', value: 'a' }] })).not.toBe(form({ subject: [] }));
  });
});

it('omits an excluded field of a nested message', () => {
  const encodeSign = canonicalEncoder('lastmile.v1.SignRequest', ['toolIsDefault']);
  expect(encodeSign({ context: { tool: 'sh', toolIsDefault: true } })).toEqual(
    encodeSign({ context: { tool: 'sh' } }),
  );
});
