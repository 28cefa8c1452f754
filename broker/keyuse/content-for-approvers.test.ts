import { describe, expect, it } from 'vitest';
import { contentForApprovers, factsForApprovers } from './content-for-approvers.ts';

const bytes = (text: string): Uint8Array => Buffer.from(text);

describe('content shown to approvers', () => {
  it.each([
    ['plain text', bytes('pay 10 €\n')],
    ['invalid UTF-8', Buffer.from([0xff, 0x00])],
    ['a control character', bytes('pay\u0007')],
    ['a right-to-left override', bytes('pay \u202e01 ')],
    ['a zero-width character', bytes('pay\u200b')],
    ['more than 16 KiB', bytes('x'.repeat(16 * 1024))],
  ])('attaches a message that has %s', (_what, content) => {
    expect(contentForApprovers({ kind: 'message', bytes: content })).toMatchObject({
      content: { kind: 'attached', bytes: content.length },
      attachment: content,
    });
  });

  it('marks the content as not shown if the request supplies only a digest', () => {
    expect(contentForApprovers({ kind: 'digest', bytes: new Uint8Array(32) }).content.kind).toBe('not-shown');
  });

  it('shows the same content when a certificate is requested again later', () => {
    const facts = { dns: ['a.example'], lifetime: 60n, notBefore: new Date(0), notAfter: new Date(60_000) };
    const later = { ...facts, notBefore: new Date(5_000), notAfter: new Date(65_000) };
    expect(factsForApprovers('x509', later)).toEqual(factsForApprovers('x509', facts));
    expect(factsForApprovers('x509', facts)).toMatchObject({
      content: { kind: 'attached' },
      attachment: bytes('{"dns":["a.example"],"lifetime":60}'),
    });
    expect(factsForApprovers('x509', { ...facts, lifetime: 61n })).not.toEqual(
      factsForApprovers('x509', facts),
    );
  });

  it('shows different content for JWTs that differ only in a claim named notAfter or in the JSON type of a value', () => {
    const show = (claims: object) => factsForApprovers('jwt', { claims, lifetime: 60 });
    expect(show({ sub: 'x', notAfter: '2026' })).not.toEqual(show({ sub: 'x', notAfter: '2099' }));
    expect(show({ amount: 100 })).not.toEqual(show({ amount: '100' }));
    expect(show({ aud: 'x' })).not.toEqual(show({ aud: ['x'] }));
    expect(factsForApprovers('dsse', { bytes: 2n ** 60n })).not.toEqual(
      factsForApprovers('dsse', { bytes: String(2n ** 60n) }),
    );
  });
});
