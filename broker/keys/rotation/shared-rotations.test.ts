// @module-tag heavy

import { afterEach, beforeEach, expect, it } from 'vitest';
import { planOfKeys } from '../../../test/conformance/state/rotation-store.ts';
import { cutOff, type KeysBroker, KeysCluster } from '../../../test/fakes/cluster/keys-cluster.ts';
import { once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { rotationAlarms } from '../../server/status/rotations.ts';
import { announceCapabilities } from '../../state/capabilities/members.ts';
import { planRotation } from './plan-rotation.ts';

const HOUR = 3_600_000;
const asked = { key: 'k', by: 'alice', reason: 'old' };
const jwts = {
  key: 'k',
  version: 1,
  operation: 'sign-jwt',
  generation: 0,
  token: '',
  uses: 1,
  unexpiring: 0,
  pinnedAt: '',
};

let all: KeysCluster;
/** The leader. */
let a: KeysBroker;
let b: KeysBroker;

beforeEach(async () => {
  all = new KeysCluster();
  [a, b] = await all.two();
  await a.create('k');
  await b.cluster.catchUp();
});
afterEach(() => all[Symbol.asyncDispose]());

const reached = (broker: KeysBroker, ...states: string[]) =>
  once(broker, () => broker.states('k').join() === states.join());
const waits = (broker: KeysBroker, words: string) =>
  once(broker, () =>
    `${broker.rotations.of('k')?.problem}${broker.rotations.of('k')?.awaited}`.includes(words),
  );

it("has the leader apply another member's changes, once it has announced that it can", async () => {
  const request = { ...asked, overlapMs: HOUR, changes: { verify: 'sampled' } };
  await expect(b.rotations.begin(request)).rejects.toThrow('upgrade and start a');
  const [plan, keys] = [
    {
      id: 'p',
      selectors: [],
      startedAt: 0,
      deadline: 0,
      atMost: 0,
      algorithm: '',
      isPaused: false,
      ...asked,
    },
    [
      {
        key: 'k',
        version: 1,
        place: 0,
        rotation: planRotation(request, 0, { ...b, terms: () => undefined }),
      },
    ],
  ];
  await expect(b.plans.add(plan, keys)).rejects.toThrow('upgrade and start a');
  announceCapabilities(a.cluster);
  a.cluster.announce();
  await once(b, () => b.cluster.peers().some(({ reports }) => 'features' in reports));
  await b.rotations.begin(request);
  await reached(b, 'active', 'pre-activation');
  expect(b.catalog.find('k', 2)?.verify).toBe('sampled');
});

it('accepts one of two concurrent rotations, and runs it on the leader', async () => {
  const begun = await Promise.allSettled(
    [a, b].map(({ rotations }) => rotations.begin({ ...asked, overlapMs: HOUR })),
  );
  expect(begun.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
  await once(b, () => b.rotations.of('k')?.step === 'activate');
  expect(b.states('k')).toEqual(['active', 'pre-activation']);
  expect([b.token.count('generate'), all.token.objects.length]).toEqual([0, 2]);
});

it.each(['generate', 'sign'] as const)(
  'a new leader completes a key rotation if the previous leader stops during a %s call to the token',
  async (call) => {
    const held = a.token.hold(call);
    const begun = b.rotations.begin({ ...asked, overlapMs: 0, keepMs: 0 });
    await held.reached;
    await all.members.stop(a);
    await begun;
    await reached(b, 'active', 'active');
    held.release();
    await all.stop(a);
    expect(all.token.objects).toHaveLength(2);
    // Only the stopped broker knows how the old version was used there.
    await waits(b, 'broker a has not reported its uses of the key: it is not running');
    await expectAlarm('key-change-awaits-member', rotationAlarms(b.rotations, Date.now()));
    a = await all.start('a', { store: a.store });
    await reached(b, 'deactivated', 'active');
    await once(b, () => b.rotations.of('k') === undefined);
  },
);

it.each([
  ['paused', () => b.rotations.pause('k', true)],
  ['rolled back', () => b.rotations.rollBack('k')],
])('aborts an activation in progress if the rotation is %s at another broker', async (_, stop) => {
  await b.rotations.begin({ ...asked, overlapMs: HOUR });
  await once(b, () => b.rotations.of('k')?.step === 'activate');
  const held = a.token.hold('sign');
  all.clock.jump(HOUR);
  await b.rotations.pause('k', false);
  await held.reached;
  await stop();
  held.release();
  await a.rotations.close();
  expect(a.audit.entries.at(-1)).toMatchObject({ operation: 'Admin.ActivateKeyVersion', reason: 'CONFLICT' });
  expect(a.states('k')).toEqual(['active', 'pre-activation']);
});

it('a rotation waits until a workload at a non-leader broker fetches the new version, and that broker reports the wait', async () => {
  const connection = {};
  b.consumers.looked('api', connection, 'k', 1);
  await b.rotations.begin({ ...asked, overlapMs: 0 });
  await waits(b, 'api has not fetched version 2');
  await expectAlarm('rotation-awaits-clients', rotationAlarms(b.rotations, Date.now()));
  b.consumers.looked('api', connection, 'k', 2);
  all.clock.advance(5000);
  await reached(b, 'active', 'active');
  expect(a.consumers.of('k').consumers).toMatchObject([{ workload: 'api', knownVersion: 2 }]);
});

it("accepts a rotation confirmation at any broker, and keeps the old version while another broker's workload signs with it", async () => {
  for (const { policy } of [a, b])
    policy.current = policyOf(
      'version: 1\nrules: []\nkeys: [{ id: k, keys: [k], rotation: { needs: distribution } }]',
    );
  await b.rotations.begin({ ...asked, overlapMs: 0, keepMs: 0 });
  await waits(b, 'version 2 must be distributed');
  b.consumers.used('api', {}, 'k', 1, true, false);
  await b.rotations.confirm('k', 2);
  await waits(b, 'version 1 still signs for api');
  await expectAlarm('rotation-awaits-signers', rotationAlarms(b.rotations, Date.now()));
  expect(a.states('k')).toEqual(['active', 'active']);
  all.clock.jump(60_000);
  a.rotations.recheck();
  await reached(b, 'deactivated', 'active');
});

it('keeps the old version active until the JWTs of all brokers have expired', async () => {
  const now = all.clock.now();
  a.ownLog.uses.push({ ...jwts, expiresAt: now - HOUR });
  b.ownLog.uses.push({ ...jwts, expiresAt: now + HOUR });
  await b.rotations.begin({ ...asked, overlapMs: 0 });
  await waits(b, 'the last JWT or certificate of version 1');
  expect(b.rotations.of('k')?.dueAt).toBe(now + HOUR);
  expect(a.states('k')).toEqual(['active', 'active']);
});

it("activates a replacement key version when a compromise is reported to a broker that is not the cluster's leader", async () => {
  await b.lifecycle.change('compromise', 'k', 1);
  await b.rotations.replaceLost({ ...asked, version: 1, wasActive: true });
  await reached(b, 'compromised', 'active');
});

it('the leader carries out a bulk key rotation that was created and resumed at another broker', async () => {
  const [plan, [key]] = planOfKeys('p', ['k']);
  const rotation = { ...key!.rotation, overlapMs: 0 };
  await b.plans.add({ ...plan, algorithm: '', isPaused: true }, [{ ...key!, rotation }]);
  await a.cluster.catchUp();
  expect(a.plans.progress('p').keys).toMatchObject([{ state: 'waits' }]);
  await b.plans.resume('p');
  await once(b, () => b.plans.progress('p').open === 0);
  expect([b.states('k'), b.token.count('generate')]).toEqual([['active', 'active'], 0]);
});

it('refuses to pause a rotation during a database outage, and does not store the pause after the database returns', async () => {
  await a.rotations.begin({ ...asked, overlapMs: HOUR });
  const { version } = all.members.database.head;
  await cutOff(a);
  await expect(a.rotations.pause('k', true)).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE' });
  await cutOff(a, false);
  await a.cluster.catchUp();
  expect(all.members.database.head.version).toBe(version);
});
