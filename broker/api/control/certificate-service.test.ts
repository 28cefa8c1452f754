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

it('counts the revocations that no CRL lists, also when the request is repeated, but no logins', async () => {
  using parent = await ParentCa.make();
  const ca = await new IssuingFixture().start(parent);
  onTestFinished(() => ca.close());
  const leaf = await ca.issue();
  const [{ change: _change, revokedAt: _at, reasonCode: _code, ...like }] =
    await ca.certificates.store.changedAfter(0, 1);
  await ca.certificates.store.add([
    { ...like, authorityKeyId: 'aa', serial: '41' },
    { ...like, authorityKeyId: 'aa', serial: '42', name: 'URI:spiffe://example.org/sso/operator/u1' },
  ]);
  const services = { ...operatorServicesOf(ca), peoplePrefix: () => 'spiffe://example.org/sso' };
  const revoke = (request: object) =>
    callAdmin(services, 'RevokeCertificates', { reason: 'stolen', ...request });
  const selection = { key: 'ca' };
  expect(await revoke({ selection, dryRun: true })).toMatchObject({ revoked: 3, withoutCrl: 1 });
  expect(await revoke({ selection })).toMatchObject({ revoked: 3, withoutCrl: 1 });
  expect(await revoke({ selection })).toMatchObject({ revoked: 0, withoutCrl: 1 });
  expect(await revoke({ serials: ['41'] })).toMatchObject({ withoutCrl: 1 });
  expect(await revoke({ serials: ['42'], dryRun: true })).toMatchObject({ withoutCrl: 0 });
  expect(await revoke({ certificates: [leaf.raw] })).toMatchObject({ withoutCrl: 0 });
});
