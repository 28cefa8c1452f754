// @module-tag heavy

import { afterAll, afterEach, beforeEach, expect, it } from 'vitest';
import { IssuingFixture } from '../../../test/fakes/certificates/issuing-fixture.ts';
import { ParentCa } from '../../../test/fakes/certificates/parent-ca.ts';
import { cutOff } from '../../../test/fakes/cluster/keys-cluster.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { scheduleClock } from '../../../test/fakes/key-use/schedule-clock.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { CertificateRows } from '../../state/tables/certificate-rows.ts';
import { CrlRows } from '../../state/tables/crl-rows.ts';
import { UnsentCertificateRows } from '../../state/tables/unsent-certificate-rows.ts';
import { Certificates } from './certificates.ts';

type Broker = MemoryMember & {
  readonly certificates: Certificates;
  readonly audit: { size: number };
  /** Its next signature waits for `first`. */
  readonly signing: { first: (() => Promise<unknown>) | undefined };
};

const parent = await ParentCa.make();
/** Signs for both brokers. */
let ca: IssuingFixture;
let all: MemoryCluster;
/** The leader, which has the longer audit log. */
let a: Broker;
let b: Broker;

async function open(member: MemoryMember, logSize: number): Promise<Broker> {
  const { store, cluster } = member;
  const audit = { size: logSize };
  const signing: Broker['signing'] = { first: undefined };
  const { ownSigning } = ca.keyUse;
  const certificates = new Certificates({
    cluster,
    store: portOf(CertificateRows, store),
    crlStore: portOf(CrlRows, store),
    unsent: new UnsentCertificateRows(store),
    catalog: ca.catalog,
    profiles: () => ca.policy.certificateProfiles,
    signing: {
      rejectionReason: (asked) => ownSigning.rejectionReason(asked),
      sign: async (asked) => {
        const { first } = signing;
        signing.first = undefined;
        await first?.();
        return ownSigning.sign(asked);
      },
    },
    audit,
    clock: scheduleClock(() => ca.clock.now()),
    after: (milliseconds, run) => ca.clock.after(milliseconds, run),
    log: () => undefined,
  });
  await certificates.publishTo({ origin: 'http://pki.example.org', outlet: () => undefined });
  return { ...member, certificates, audit, signing };
}

function at({ certificates }: Broker): IssuingFixture {
  ca.certificates = certificates;
  return ca;
}

const crlAt = ({ certificates }: Broker) => certificates.crls()[0];
const known = ({ store }: Broker) => new CertificateRows(store).count({ liveAt: 0 });

beforeEach(async () => {
  ca = await new IssuingFixture().start(parent);
  await ca.certificates.close();
  all = new MemoryCluster(['a', 'b']);
  const [first, second] = await all.startAll();
  [a, b] = [await open(first!, 1000), await open(second!, 5)];
  await once(b, () => crlAt(b)?.number === 1000);
});
afterEach(async () => {
  for (const { certificates } of [a, b]) await certificates.close();
  await all[Symbol.asyncDispose]();
  await ca.close();
});
afterAll(() => parent[Symbol.dispose]());

it('one broker revokes a certificate that another issued, and both then have the CRL with the next CRL number', async () => {
  const leaf = await at(a).issue();
  await a.certificates.settled();
  expect(await at(b).revoke({ serials: [leaf.serialNumber] })).toMatchObject({
    revoked: 1,
    crls: [{ number: 1001, revoked: 1, problem: '' }],
  });
  await a.cluster.catchUp();
  expect(crlAt(a)).toMatchObject({ number: 1001, revoked: 1 });
});

it('concurrent revocations at two brokers both appear on the final CRL', async () => {
  const [one, other] = [await at(a).issue(), await at(a).issue()];
  await a.certificates.settled();
  a.audit.size = 5000;
  a.signing.first = () => at(b).revoke({ serials: [other.serialNumber] });
  const { crls } = await at(a).revoke({ serials: [one.serialNumber] });
  expect(crls).toMatchObject([{ revoked: 2 }]);
  for (const broker of [a, b]) await broker.cluster.catchUp();
  expect([crlAt(a), crlAt(b)]).toMatchObject([{ revoked: 2, problem: '' }, crlAt(a)]);
});

it('issues a certificate during a database outage, and shares it with the other brokers afterwards, even across a restart', async () => {
  await cutOff(b);
  const leaf = await at(b).issue();
  await b.certificates.close();
  await expectAlarm('certificates-unreplicated', b.certificates.alarms());
  expect(warningsOf(b.certificates.alarms())).toEqual([
    expect.stringContaining('could not be replicated to the other brokers'),
  ]);
  b = await open(b, 5);
  await cutOff(b, false);
  ca.clock.advance(2000);
  await once(a, () => known(a) === 1);
  expect(await at(a).revoke({ serials: [leaf.serialNumber] })).toMatchObject({ revoked: 1 });
});

it('reports a revocation during a database outage as unavailable, and publishes it later', async () => {
  const leaf = await at(b).issue();
  await b.certificates.settled();
  await cutOff(b);
  await expect(at(b).revoke({ serials: [leaf.serialNumber] })).rejects.toMatchObject({
    reason: 'STATE_UNAVAILABLE',
  });
  await cutOff(b, false);
  await once(a, () => new CertificateRows(a.store).count({ liveAt: 0, isRevoked: true }) === 1);
  ca.clock.advance(2000);
  await once(b, () => crlAt(b)?.revoked === 1);
});

it('another broker renews the CRL if the leader does not', async () => {
  await a.certificates.close();
  ca.clock.jump(13 * 3_600_000);
  await b.certificates.refresh(false);
  expect(crlAt(b)?.number).toBe(1000);
  ca.clock.jump(5000);
  await b.certificates.refresh(false);
  expect(crlAt(b)?.number).toBe(1001);
});

it("writes nothing to the cluster's shared database while no CRL is due for renewal", async () => {
  const { version } = all.database.head;
  ca.clock.advance(10_000);
  for (const { certificates } of [a, b])
    await Promise.all([certificates.refresh(false), certificates.settled()]);
  expect(all.database.head.version).toBe(version);
});

it('a member reports a CRL that the leader dated in the future', async () => {
  ca.clock.jump(-3_600_000);
  await b.certificates.refresh(false);
  expect((await expectAlarm('crl-future-dated', b.certificates.alarms())).about).toEqual(['ca@1']);
});
