// @module-tag heavy

import { expect, it, onTestFinished } from 'vitest';
import { IssuingFixture } from '../../../test/fakes/certificates/issuing-fixture.ts';
import { ParentCa } from '../../../test/fakes/certificates/parent-ca.ts';
import { callAdmin, operatorServicesOf } from '../../../test/fakes/key-use/operator-services.ts';

const AHEAD_MS = 400 * 86_400_000;

it("revokes a certificate that only an outvoted clock shows as expired, at the majority's time", async () => {
  using parent = await ParentCa.make();
  const ca = await new IssuingFixture().start(parent);
  onTestFinished(() => ca.close());
  const leaf = await ca.issue();
  const now = leaf.validFromDate.getTime();
  const clock = { now: () => now + AHEAD_MS, outvotedByMs: () => AHEAD_MS };
  await callAdmin({ ...operatorServicesOf(ca), clock }, 'RevokeCertificates', {
    certificates: [leaf.raw],
    reason: 'stolen',
  });
  expect(await ca.certificates.store.changedAfter(0, 1)).toMatchObject([{ revokedAt: now }]);
});
