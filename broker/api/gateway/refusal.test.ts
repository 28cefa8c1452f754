import { X509Certificate } from 'node:crypto';
import { expect, it } from 'vitest';
import { SvidIssuer } from '../../../test/fakes/identity/svid-files.ts';
import { refusedPeer } from './refusal.ts';

it('describes a refused client whose certificate has malformed alternative names', async () => {
  const id = 'spiffe://example.org/payments';
  const { certificate } = await (await SvidIssuer.create()).issue(id);
  const der = Buffer.from(new X509Certificate(certificate).raw);
  // The name's length now exceeds its extension.
  der[der.indexOf(id) - 1] = 0x7f;
  const leaf = new X509Certificate(der);
  expect(() => leaf.subjectAltName).toThrow();
  expect(refusedPeer({ reason: 'other' }, '127.0.0.1', leaf)).toEqual({
    reason: 'other',
    why: '',
    peer: '127.0.0.1',
    certificate: expect.stringMatching(/^[0-9a-f]{64}$/),
  });
});
