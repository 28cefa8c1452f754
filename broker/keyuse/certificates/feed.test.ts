// @module-tag heavy

import { afterAll, afterEach, beforeEach, expect, it } from 'vitest';
import { IssuingFixture } from '../../../test/fakes/certificates/issuing-fixture.ts';
import { ParentCa, renewalPathOf } from '../../../test/fakes/certificates/parent-ca.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { RenewalInfo } from '../../api/gateway/child/publication/renewal-info.ts';
import { StaticDocuments } from '../../api/gateway/child/publication/static-documents.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';

const DAY = 86_400_000;
const parent = await ParentCa.make();
let ca: IssuingFixture;
let leaf: Awaited<ReturnType<IssuingFixture['issue']>>;
beforeEach(async () => {
  ca = await new IssuingFixture().start(parent);
  leaf = await ca.issue();
});
afterEach(() => ca.close());
afterAll(() => parent[Symbol.dispose]());

const ask = (of = leaf) => ca.get(renewalPathOf(of));
/** Start and end, in days from the certificate's notBefore. */
function windowOf(of = leaf): number[] {
  const { start, end } = JSON.parse(String(ask(of).body)).suggestedWindow as Record<'start' | 'end', string>;
  return [start, end].map((time) => (Date.parse(time) - of.validFromDate.getTime()) / DAY);
}
const sent = (): number[] =>
  ca.updates.splice(0).flatMap((update) => (update.kind === 'state' && update.certificates.length) || []);

it("suggests an ARI renewal window in the last third of a certificate's lifetime, and returns 404 after expiry", async () => {
  expect([windowOf(), ask().retryAfter]).toEqual([[20, 25], 3600]);
  await ca.pass(32 * DAY);
  expect([ask().status, await ca.certificates.store.count({ liveAt: 0 })]).toEqual(['404', 0]);
});

it('serves renewal information for the example certificate ID of RFC 9773, section 4.1, and 404 for malformed variants', async () => {
  const {
    change: _change,
    revokedAt: _at,
    reasonCode: _code,
    ...like
  } = (await ca.certificates.store.changedAfter(0, 1))[0]!;
  await ca.certificates.issued({
    ...like,
    authorityKeyId: '69885b6b87464041e1b37b847ba0ae2cde01c8d4',
    serial: '87654321',
  });
  const keyId = 'aYhba4dGQEHhs3uEe6CuLN4ByNQ';
  expect(ca.get(`/renewalInfo/${keyId}.AIdlQyE`).status).toBe('200');
  for (const id of [
    '',
    '.',
    keyId,
    `${keyId}.h2VDIQ`,
    `${keyId}=.AIdlQyE=`,
    `${keyId}.AIdlQyE/`,
    'AAAA.AIdlQyE',
    '%',
  ])
    expect(ca.get(`/renewalInfo/${id}`), id).toMatchObject({ status: '404', retryAfter: 60 });
});

it.each([
  ['it is revoked', () => ca.revoke({ certificates: [leaf.raw] })],
  ['its issuer is compromised', () => ca.bring(1, 'compromised')],
  ['its issuer is deactivated', () => ca.bring(1, 'deactivated')],
])(
  "suggests immediate renewal of a certificate when %s, leaving other certificates' windows unchanged",
  async (_when, change) => {
    await ca.certify(await ca.administration.prepareNext('ca', []));
    await ca.bring(2, 'active');
    const other = await ca.issue();
    await change();
    await ca.pass(0);
    expect([windowOf(), windowOf(other)]).toEqual([
      [-2 / 24, -1 / 24],
      [20, 25],
    ]);
  },
);

it('sends a new gateway the renewal information of all certificates in batches of 1,000, and afterwards only changes', async () => {
  await ca.issueMany(2500);
  ca.replaceGateway();
  sent();
  expect(ask().status).toBe('503');
  await ca.pass(0);
  expect(sent()).toEqual([1000, 1000, 501]);
  await ca.issue();
  await ca.pass(0);
  expect(ca.updates.filter(({ kind }) => kind === 'crl')).toEqual([]);
  expect(sent()).toEqual([1]);
});

it('the gateway returns 503 for CRLs and certificate renewal queries after a minute without an update from the broker', async () => {
  await ca.certificates.close();
  ca.clock.jump(60_000);
  expect([ask().status, await ca.verdict(leaf)]).toEqual(['503', '503']);
});

it("a renewal information lookup returns 503, not 404, for a certificate that did not fit in the gateway's full cache", async () => {
  ca.replaceGateway(new StaticDocuments(() => 0, new RenewalInfo(1)));
  const second = await ca.issue();
  await ca.pass(0);
  expect([ask().status, ask(second).status, warningsOf(ca.certificates.alarms())]).toEqual([
    '200',
    '503',
    [expect.stringContaining('no capacity')],
  ]);
  await expectAlarm('renewal-info-dropped', ca.certificates.alarms());
  await ca.pass(31 * DAY);
  const third = await ca.issue();
  await ca.pass(0);
  expect([ask(third).status, ask(second).status, warningsOf(ca.certificates.alarms())]).toEqual([
    '200',
    '404',
    [],
  ]);
});
