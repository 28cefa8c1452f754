import { expect, test } from 'vitest';
import { AUDIENCE, FakeIssuer } from '../../../test/fakes/identity/issuers.ts';
import { appraiseJwt } from './child/appraise-jwt.ts';
import { HardwareAppraiser } from './parent/hardware-appraiser.ts';
import { JwtAppraiser } from './parent/jwt-appraiser.ts';
import { ProviderFailure } from './provider-failure.ts';

const outageOf = (appraisal: Promise<unknown>) =>
  appraisal.then(
    () => expect.unreachable(),
    (error) => (error instanceof ProviderFailure ? error.outage : undefined),
  );

test("a JWT-SVID with an unknown key is the provider's failure only while its bundle's source fails", async () => {
  let authorities = [];
  let failing: string | undefined;
  const appraiser = new JwtAppraiser({
    trust: async (all) => {
      authorities = all;
    },
    ask: (query) => appraiseJwt(query, authorities),
  });
  const [known, next] = [new FakeIssuer('jwt-svid'), new FakeIssuer('jwt-svid')];
  const bundles = [{ trustDomain: 'example.org', jwtAuthorities: [known.jwk] }];
  await appraiser.trust({ audience: AUDIENCE, bundles, issuers: [], failingSourceOf: () => failing });
  expect(await outageOf(next.showTo(appraiser))).toBeUndefined();

  failing = 'workload_api';
  const outage = await outageOf(next.showTo(appraiser));
  expect(outage).toMatchObject({
    fault: 'keys-unavailable',
    setting: 'workload_api',
    claimedId: next.spiffeId,
  });
  for (const claims of [{ aud: 'another' }, { exp: 1 }]) {
    expect(await outageOf(next.showTo(appraiser, next.mint(claims)))).toMatchObject({ claimedId: undefined });
    expect(await outageOf(known.showTo(appraiser, known.mint(claims)))).toBeUndefined();
  }
  failing = undefined;
  expect(outage.isOngoing()).toBe(false);
});

test.each([
  ['EVIDENCE_EXPIRED', { fault: 'collateral-unusable', provider: 'amd' }],
  ['EVIDENCE_UNVERIFIABLE', { fault: 'collateral-unusable', provider: 'amd' }],
  ['EVIDENCE_UNTRUSTED', undefined],
])('hardware evidence that is refused as %s has the outage %o', async (reason, expected) => {
  const verifier = { trust: async () => undefined, ask: async () => ({ reason, message: 'refused' }) };
  const appraiser = new HardwareAppraiser({ tpm: verifier, enclave: verifier });
  await appraiser.trust([{ name: 'amd', type: 'snp' }]);
  const bytes = Buffer.alloc(32);
  const presented = {
    kind: 'snp',
    content: bytes,
    challenge: bytes,
    jkt: 'k'.repeat(43),
    needsIdentity: true,
    now: 0,
  };
  expect(await outageOf(appraiser.appraise(presented))).toEqual(expected);
});
