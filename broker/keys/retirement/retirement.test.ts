// @module-tag heavy

import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { People } from '../../../test/fakes/approvals/approvers.ts';
import { type KeysBroker, KeysCluster } from '../../../test/fakes/cluster/keys-cluster.ts';
import { once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { openRetirement, type RetirementComponents } from '../../server/wiring/retirement.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { isRetired } from '../../state/tables/key-rows.ts';
import { isVerifying, publishedKeys } from '../publication/key-set.ts';
import { keyStatuses } from '../publication/key-status.ts';
import { destructionObstacle } from './retirement.ts';

const DAY = 86_400_000;
const DESTROY = '{ after: 30d, destroy: true }';
const APPROVAL = `
approvers:
  - { id: bob, spiffeId: none, keys: [{ method: sshsig, publicKey: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJl3dIeudNqd0DPMRD6OIh65tjkxFNOtwGcWB2gCgPhk" }] }
groups: { owners: [bob] }
lifecycle: [{ id: destroying, methods: [Admin.DestroyKeyVersion], quorum: { approvals: 1, of: owners, within: 15m } }]`;

let all: KeysCluster;
let a: KeysBroker;
let b: KeysBroker;
let retiring: RetirementComponents;
let people: People;
/** Holds certificates. A replica accepts writes only from the journal. */
let store: StateStore;
let now: number;
let unseenMs: number;
const clusterPolicy = { enforcesActivePolicy: true };

beforeEach(async () => {
  all = new KeysCluster();
  [a, b] = await all.two();
  await once(a, () => a.cluster.isLeader);
  store = new StateStore(':memory:');
  people = new People();
  now = Date.now();
  unseenMs = 0;
  clusterPolicy.enforcesActivePolicy = true;
  await a.create('k');
  await a.lifecycle.change('deactivate', 'k', 1);
  setPolicy('{ after: 30d }');
  retiring = openRetirement({
    ...a,
    store,
    clusterPolicy,
    trustDomain: 'example.org',
    approvals: { take: (asked) => people.take(asked), isApproved: async () => people.left > 0 },
    clock: { now: () => now, earliestNow: () => now - unseenMs },
  });
});
afterEach(async () => {
  await retiring[Symbol.asyncDispose]();
  store.close();
  await all[Symbol.asyncDispose]();
});

function setPolicy(retire: string, more = ''): void {
  const keys = `keys: [{ id: old, keys: [k, box, mac], publish: { as: k }, retire: ${retire} }]`;
  a.policy.current = policyOf(`version: 1\nrules: []\n${keys}${more}`);
}
const listed = ({ catalog }: KeysBroker) => publishedKeys(catalog.all(), a.policy.current);
const published = (broker = a) =>
  listed(broker)
    .filter(isVerifying)
    .map(({ version }) => version.version);
async function pass(days: number): Promise<void> {
  now += days * DAY;
  await retiring.schedule.run();
}

it('unpublishes a version at both brokers, keeps its status, and publishes it again when it is resumed', async () => {
  const statuses = keyStatuses(listed(a));
  await pass(29);
  expect(published()).toEqual([1]);
  await pass(2);
  await once(b, () => isRetired(b.catalog.find('k', 1)!));
  expect([published(a), published(b), keyStatuses(listed(b))]).toEqual([[], [], statuses]);
  await b.lifecycle.change('resume', 'k', 1);
  expect([published(b), b.states('k')]).toEqual([[1], ['deactivated']]);
});

it("counts from the expiry of a peer's last JWT", async () => {
  const use = { key: 'k', version: 1, operation: 'sign-jwt', generation: 0, token: '', pinnedAt: '' };
  b.ownLog.uses.push({ ...use, uses: 1, unexpiring: 0, expiresAt: now + 10 * DAY });
  await pass(39);
  expect(published()).toEqual([1]);
  await pass(1);
  expect(published()).toEqual([]);
});

it('keeps a CA version whose CRL covers a certificate that no audit log shows', async () => {
  store.sql("INSERT INTO crl VALUES ('/k.crl', 'k', 1, 'aa', 1, 0, 0, 0, 0, x'00')").run();
  store
    .sql("INSERT INTO certificate VALUES (1, '01', 'aa', '', '', '', 0, ?, 'k', 1, '', '', 0, 0, 0)")
    .run(now + 90 * DAY);
  await pass(119);
  expect(published()).toEqual([1]);
  await pass(1);
  expect(published()).toEqual([]);
});

it('waits for an absent peer, and says so', async () => {
  await all.stop(b);
  await once(a, () => !a.cluster.peers()[0]?.isLive);
  await pass(31);
  expect([published(), warningsOf(retiring.schedule.alarms())]).toEqual([
    [1],
    [expect.stringContaining('not running')],
  ]);
});

it.each<[string, () => unknown]>([
  ['by time that the broker has not seen pass', () => (unseenMs = 2 * DAY)],
  ['under a staged policy', () => (clusterPolicy.enforcesActivePolicy = false)],
  ['of a frozen key', () => vi.spyOn(a.freezes, 'isFrozen').mockReturnValue(true)],
  ['without the setting', () => (a.policy.current = policyOf('version: 1\nrules: []'))],
])('retires nothing %s', async (_when, arrange) => {
  arrange();
  await pass(31);
  expect(isRetired(a.catalog.find('k', 1)!)).toBe(false);
});

it('retires a rolled-back version only once another is active', async () => {
  const activateNext = async () =>
    a.lifecycle.change('activate', 'k', (await a.administration.prepareNext('k', [])).version);
  await activateNext();
  await a.lifecycle.change('roll-back', 'k', 2);
  await pass(31);
  expect(published()).toEqual([2]);
  await activateNext();
  await pass(1);
  expect(published()).toEqual([3]);
});

it('destroys no decryption or MAC key', async () => {
  setPolicy(DESTROY);
  await a.create('box', 'A256GCM');
  await a.create('mac', 'HS256');
  for (const key of ['box', 'mac']) await a.lifecycle.change('deactivate', key, 1);
  await pass(31);
  expect(['k', 'box', 'mac'].flatMap(a.states)).toEqual(['destroy-scheduled', 'deactivated', 'deactivated']);
});

it('leaves the log key alone', () => {
  expect(retiring.retirement.obstacle({ ...a.catalog.find('k', 1)!, name: 'lastmile/log' })).toMatch(
    'reserved',
  );
});

it('leaves the destruction of an imported version to an operator', () => {
  expect(destructionObstacle({ ...a.catalog.find('k', 1)!, provenance: 'bound' })).toMatch('keys destroy');
});

it('requests the approval of a destruction once a day, and schedules it once approved', async () => {
  setPolicy(DESTROY, APPROVAL);
  await pass(31);
  await pass(0.5);
  expect([published(), a.states('k'), people.asked.length]).toEqual([[], ['deactivated'], 1]);
  expect(warningsOf(retiring.schedule.alarms())).toEqual([expect.stringContaining('k#1 needs approval')]);
  await pass(0.5);
  await expectRemedy(
    'retirement-needs-approval',
    () => retiring.schedule.alarms(),
    async ({ about }) => {
      expect(about).toEqual(['k']);
      people.approve(people.asked[1]);
      await pass(0.1);
    },
  );
  expect([a.states('k'), warningsOf(retiring.schedule.alarms())]).toEqual([['destroy-scheduled'], []]);
  expect(a.audit.of('method').at(-1)).toMatchObject({ detail: { approval: { id: 'a-1' } } });
});

it('schedules no destruction if the policy drops it during the checks', async () => {
  setPolicy(DESTROY);
  vi.spyOn(a.destructions, 'check').mockImplementation(async () => setPolicy('{ after: 30d }'));
  await pass(31);
  expect([published(), a.states('k')]).toEqual([[], ['deactivated']]);
});

it.each(['{}', '{ after: 0s }', '{ after: 3651d }', '{ after: soon }'])('refuses retire: %s', (retire) => {
  expect(() => setPolicy(retire)).toThrow('after');
});
