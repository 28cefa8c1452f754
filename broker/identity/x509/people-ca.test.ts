import { expect, test } from 'vitest';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { ClientTrust } from './client-trust.ts';
import { verifyX509Svid } from './x509-svid.ts';

const PREFIX = 'spiffe://example.org/sso';
const workloads = await createTestPki({ trustDomain: 'example.org' });
const people = await createTestPki({ trustDomain: 'example.org' });
const subordinate = await workloads.intermediate();

/** Only the control listener has a `prefix`. */
async function verify(ca, spiffeId: string, prefix?: string) {
  const trust = new ClientTrust('example.org', {
    trustBundle: [workloads.rootPem],
    people: { roots: [ca.certificatePem], prefix },
  });
  const { chain } = await ca.issue({ spiffeId });
  return verifyX509Svid(chain, trust.bundles[0], Date.now());
}

const OUT_OF_SCOPE = {
  reason: 'SVID_UNTRUSTED',
  message: expect.stringContaining('people CA is valid only'),
};

test.each([
  ['a root', people],
  ["an intermediate of the workloads' root", subordinate],
])('a people CA that is %s vouches only for IDs under its prefix', async (_, ca) => {
  expect((await verify(ca, `${PREFIX}/anna`, PREFIX)).credential.isFromPeopleCa).toBe(true);
  for (const spiffeId of ['spiffe://example.org/admin', `${PREFIX}-offline/anna`, PREFIX])
    await expect(verify(ca, spiffeId, PREFIX)).rejects.toMatchObject(OUT_OF_SCOPE);
});

test("other listeners reject the people CA, even if it chains to the workloads' root", async () => {
  await expect(verify(subordinate, `${PREFIX}/anna`)).rejects.toMatchObject(OUT_OF_SCOPE);
});
