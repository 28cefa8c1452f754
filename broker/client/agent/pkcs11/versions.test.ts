import { X509Certificate } from 'node:crypto';
import { expect, it, vi } from 'vitest';
import { stubAgent } from '../../../../test/fakes/agent/stub-agent.ts';
import { createCa } from '../../../server/ca/pki.ts';
import { CERTIFICATES_OPTION } from './certificates.ts';
import { KeyVersions } from './versions.ts';

const certificateFrom = async (time: number) =>
  new X509Certificate((await createCa('web', 'example.org', time)).certificatePem);

it.each([
  ['a valid certificate', 1, Date.now(), 'certificate'],
  ['an expired certificate', 0, Date.UTC(2001, 0), 'certificate'],
  ['a certificate that is not valid yet', 0, Date.now() + 86_400_000, 'certificate'],
  ['a certificate, if it needs distribution', 0, Date.now(), 'distribution'],
])('for a next version with %s, sends %i confirmations', async (_what, count, issuedAt, needs) => {
  const current = await certificateFrom(Date.now());
  const next = await certificateFrom(issuedAt);
  const published = {
    version: 1,
    activeVersions: [1],
    algorithms: ['ES256'],
    pem: String(current),
    otherJwks: [],
    needs,
    mayConfirm: true,
    next: { version: 2, jwks: [next.publicKey.export({ format: 'jwk' })] },
  };
  const confirmKeyVersion = vi.fn(async () => undefined);
  const { agent } = await stubAgent([CERTIFICATES_OPTION], [], [], {
    getPublicKey: async () => published,
    confirmKeyVersion,
  });
  const versions = new KeyVersions(agent, 'web/tls', vi.fn());
  await versions.update([current, next]);
  expect(versions.shown.version).toBe(1);
  expect(confirmKeyVersion).toHaveBeenCalledTimes(count);
});
