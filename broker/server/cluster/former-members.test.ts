// @module-tag heavy

/** What the brokers count, and what waits, after a member has left. */

import { createPublicKey, hash } from 'node:crypto';
import { afterEach, describe, expect, it } from 'vitest';
import { type KeysBroker, KeysCluster } from '../../../test/fakes/cluster/keys-cluster.ts';
import { MemoryCluster, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { NO_PEERS, SharedUses } from '../../keys/cluster/shared-uses.ts';
import { partOfOutstanding } from '../../keys/consumers/outstanding-ciphertexts.ts';
import { Replica } from '../../state/cluster/replica.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { EarlierMemberRows } from '../../state/tables/earlier-member-rows.ts';
import { isRetired } from '../../state/tables/key-rows.ts';
import { MemberRows } from '../../state/tables/member-rows.ts';
import { destructionAlarms } from '../status/destructions.ts';
import { rotationAlarms } from '../status/rotations.ts';
import { openRetirement } from '../wiring/retirement.ts';
import { FormerMembers } from './former-members.ts';
import { publicKeyText } from './member-key.ts';

const DAY = 86_400_000;
const { signal } = new AbortController();
const asked = { key: 'box', version: 1, abandoned: 0, by: 'alice', reason: 'old' };
const FINAL = { origin: 'b', size: 50, root: 'root', completeSince: '' };
const LOST = { ...FINAL, size: 0, root: '' };
const JWTS = { key: 'jwt', version: 1, operation: 'sign-jwt', generation: 0, token: '', pinnedAt: '' };

let all: KeysCluster;
let a: KeysBroker;
let b: KeysBroker;
afterEach(() => all[Symbol.asyncDispose]());

const bytes = (text: string) =>
  ({ kind: 'ciphertext', bytes: 1, sha256: hash('sha256', text, 'base64url') }) as const;
const entry = { subject: 'api', time: '2030-01-01T00:00:00.000Z' };
const version = (key: string) => a.catalog.find(key, 1)!;
const check = (more = {}) => a.destructions.check({ ...asked, ...more }, signal);

/** `b` has made two ciphertexts with box@1. */
async function start(options = {}): Promise<void> {
  all = new KeysCluster(['a', 'b', 'c']);
  all.members.members.delete('c');
  a = await all.start('a', options);
  b = await all.start('b', options);
  await once(a, () => a.cluster.isLeader && 'keyQuestions' in a.cluster.peers()[0]!.reports);
  await a.create('box', 'A256GCM');
  await a.create('jwt');
  await a.lifecycle.change('deactivate', 'box', 1);
  for (const text of ['x', 'y']) {
    b.ownLog.entries.push({ ...entry, operation: 'encrypt', version: 1, output: bytes(text) });
  }
}

async function remove(at = Date.now() + DAY): Promise<void> {
  await all.stop(b);
  const keyOf = (origin: string) => publicKeyText(all.members.privateKeys.get(origin)!);
  await portOf(MemberRows, a.store).change({
    action: 'remove',
    origin: 'b',
    publicKey: keyOf('b'),
    firstList: ['a', 'b'].map((origin) => ({ origin, publicKey: keyOf(origin) })),
    broker: 'a',
    by: 'alice',
    why: 'dead',
    at,
    lastHeartbeat: { time: 0, hasStopped: false, log: { size: 40, treeSize: 30, root: 'earlier' } },
  });
}

async function drop(at = Date.now() + DAY): Promise<void> {
  await all.stop(b);
  all.members.members.delete('b');
  a.ownLog.manifests.push(
    { time: '2020-01-01T00:00:00.000Z', detail: { peers: ['b'] } },
    { time: new Date(at).toISOString(), detail: { peers: [] } },
  );
}

async function restart(): Promise<void> {
  await all.stop(a);
  a = await all.start('a', { store: a.store });
}

async function restartUntil(problem: string): Promise<void> {
  await restart();
  await once(a, () => a.destructions.list()[0]!.problem.includes(problem));
}

async function totalsOfB(expiresAt = 0) {
  const outstanding = await partOfOutstanding(b.reader, version('box'), signal);
  const none = { byWorkload: [], digests: '0', moved: 0, movedDigests: '0' };
  const uses = [{ ...JWTS, uses: 7, unexpiring: 0, expiresAt }];
  return [
    { key: 'box', version: 1, totals: JSON.stringify({ uses: [], outstanding, exposed: 1 }) },
    { key: 'jwt', version: 1, totals: JSON.stringify({ uses, outstanding: none, exposed: 0 }) },
  ];
}

describe.each([
  ['removed by command', remove],
  ['dropped from the files', drop],
])('a member that was %s', (_, leave) => {
  it('blocks the destruction of a version that it may have encrypted with, unless it is named', async () => {
    await start();
    await leave();
    await expect(check()).rejects.toThrow(/cluster final-log DIR.*--despite-gaps/);
    await expect(check({ without: ['b', 'c'] })).rejects.toThrow('does not lack c');
    await a.destructions.begin({ ...asked, without: ['b'] });
    await all.stop(a);
    all.clock.jump(8 * DAY);
    a = await all.start('a', { store: a.store });
    await once(a, () => a.states('box')[0] === 'destroyed');
  });

  it('blocks the destruction of a signing version whatever the options, unless it is compromised', async () => {
    await start();
    await a.lifecycle.change('deactivate', 'jwt', 1);
    await leave();
    for (const more of [{}, { despiteGaps: true }, { without: ['b'] }]) {
      await expect(check({ key: 'jwt', ...more })).rejects.toThrow(
        /jwt@1 may have a valid JWT.*cluster final-log DIR.*cluster final-log --lost b/,
      );
    }
    await a.lifecycle.change('compromise', 'jwt', 1);
    await check({ key: 'jwt' });
    await a.destructions.begin({ ...asked, key: 'jwt' });
    all.clock.jump(8 * DAY);
    await restart();
    await once(a, () => a.states('jwt')[0] === 'destroyed');
  });

  it('blocks no version that was created later', async () => {
    await start();
    const leftAt = Date.now() + DAY;
    await leave(leftAt);
    const createdAt = (time: number) => ({ createdAt: new Date(time).toISOString() });
    expect(await a.sharedUses.uncounted(createdAt(leftAt))).toEqual([{ origin: 'b', isAwaited: true }]);
    expect(await a.sharedUses.uncounted(createdAt(leftAt + 1))).toEqual([]);
  });

  it('may have used a version that was adopted later, but does not delay its retirement', async () => {
    await start();
    const leftAt = Date.now() + DAY;
    await leave(leftAt);
    const adopted = { provenance: 'adopted', createdAt: new Date(leftAt + 1).toISOString() };
    expect(await a.sharedUses.uncounted(adopted)).toEqual([{ origin: 'b', isAwaited: true }]);
    expect(await a.sharedUses.awaitedLog(adopted)).toBeUndefined();
  });
});

it('a scheduled destruction waits for the log of a member that left, and then counts it', async () => {
  await start();
  await a.destructions.begin(asked);
  await remove();
  all.clock.jump(8 * DAY);
  await restartUntil('cluster final-log');
  await a.formerMembers.record(FINAL, await totalsOfB(), 2);
  await restartUntil('2 ciphertexts would be lost');
  expect(a.states('box')).toEqual(['destroy-scheduled']);
});

describe('the destruction of a signing version', () => {
  const ofJwt = { ...asked, key: 'jwt' };

  async function startDeactivated(): Promise<void> {
    await start();
    await a.lifecycle.change('deactivate', 'jwt', 1);
  }

  it('is refused for a valid JWT in the final log, and allowed if the log is lost', async () => {
    await startDeactivated();
    await remove();
    await a.formerMembers.record(LOST, [], 0);
    await check(ofJwt);
    await a.formerMembers.record(FINAL, await totalsOfB(Date.now() + DAY), 2);
    await expect(check(ofJwt)).rejects.toThrow('jwt@1 is valid until');
  });

  it('is refused if a member is removed while it is asked for its JWTs', async () => {
    await startDeactivated();
    a.sharedUses.usesAtPeers = () => remove().then(() => []);
    await expect(check(ofJwt)).rejects.toThrow('cluster final-log');
  });

  it('once scheduled, waits for the log, and then for the last JWT in it', async () => {
    await startDeactivated();
    await a.destructions.begin(ofJwt);
    await remove();
    await restartUntil('cluster final-log');
    await expectAlarm('key-change-awaits-final-log', destructionAlarms(a.destructions, Date.now()));
    all.clock.jump(8 * DAY);
    await restartUntil('cluster final-log');
    await a.formerMembers.record(FINAL, await totalsOfB(Date.now() + 10 * DAY), 2);
    await restartUntil('is valid until');
    const held = await expectAlarm('key-change-blocked', destructionAlarms(a.destructions, Date.now()));
    expect(commandsOf(held)).toContainEqual(expect.arrayContaining(['resume', 'jwt@1']));
    expect(a.states('jwt')).toEqual(['destroy-scheduled']);
    all.clock.jump(3 * DAY);
    await restart();
    await once(a, () => a.states('jwt')[0] === 'destroyed');
  });

  it('is not scheduled by the policy, although the version was retired before the member left', async () => {
    await startDeactivated();
    const now = Date.now() + 31 * DAY;
    await using retiring = openRetirement({
      ...a,
      trustDomain: 'example.org',
      approvals: {} as never,
      clock: { now: () => now, earliestNow: () => now },
    });
    await retiring.retirement.retire(version('jwt'));
    await remove();
    a.policy.current = policyOf(
      'version: 1\nrules: []\nkeys: [{ id: old, keys: [jwt], retire: { after: 30d, destroy: true } }]',
    );
    await retiring.schedule.run();
    await expectAlarm('key-change-awaits-final-log', retiring.schedule.alarms());
    expect(a.states('jwt')).toEqual(['deactivated']);
  });
});

it("counts a final log's totals, down to zero once a survivor has re-encrypted them", async () => {
  await start();
  await remove();
  const [box, jwt] = await totalsOfB();
  await a.formerMembers.record(FINAL, [box!], undefined);
  await expect(a.formerMembers.record(FINAL, [], 2)).rejects.toThrow('have not arrived');
  await expect(check()).rejects.toThrow('final-log');
  await a.formerMembers.record(FINAL, [jwt!], 2);
  await expect(check()).rejects.toThrow('2 ciphertexts would be lost');
  expect(await a.sharedUses.usesAtPeers([version('jwt')], 'live')).toMatchObject([{ uses: 7 }]);
  expect(await a.sharedUses.exposedAtPeers({ name: 'box', version: 1, isRsa: false }, signal)).toBe(1);
  for (const text of ['x', 'y']) {
    const moved = { input: bytes(text), output: bytes(`${text}2`), inputs: { pinned: 1 } };
    a.ownLog.entries.push({ ...entry, operation: 're-encrypt', version: 2, ...moved });
  }
  await check();
});

it('refuses a final log that is short, replaces a longer one, or belongs to a member', async () => {
  await start();
  await expect(a.formerMembers.record(FINAL, [], 0)).rejects.toThrow('not a former member');
  await remove();
  await expect(a.formerMembers.record({ ...FINAL, size: 39 }, [], 0)).rejects.toThrow('reported 40');
  await a.formerMembers.record(LOST, [], 0);
  await a.formerMembers.record(FINAL, await totalsOfB(), 2);
  for (const other of [LOST, { ...FINAL, root: 'other' }]) {
    await expect(a.formerMembers.record(other, [], 0)).rejects.toThrow('only a longer one');
  }
  await a.formerMembers.record({ ...FINAL, size: 51, root: 'longer' }, [], 0);
  await check();
});

it.each([LOST, { ...FINAL, completeSince: '2999-01-01T00:00:00.000Z' }])(
  'a log that is lost wholly or in part ends the waits, but a destruction must still name it (%#)',
  async (log) => {
    await start();
    await remove();
    await a.formerMembers.record(log, [], 0);
    expect(await a.sharedUses.awaitedLog(version('jwt'))).toBeUndefined();
    await expect(check()).rejects.toThrow(/is lost.*--despite-gaps/);
    await check({ without: ['b'] });
  },
);

it('forgets the final log of a dropped member that has run again', async () => {
  await start();
  const listed = new Map(all.members.members);
  await drop();
  await a.formerMembers.record(FINAL, [], 0);
  await check();
  all.members.members.set('b', listed.get('b')!);
  const lists = () => Buffer.from(all.members.database.content.heartbeats.get('a')!.body).toString();
  await once(a, () => lists().includes('"members":["a","b"]'));
  b = await all.start('b', { store: b.store });
  await a.cluster.catchUp();
  await drop();
  await expect(check()).rejects.toThrow('final-log');
});

it('a broker that joined later learns from its peers when a member was dropped', async () => {
  await start();
  await drop(Date.parse('2021-01-01T00:00:00.000Z'));
  const lastOfB = b.cluster.version;
  await a.cluster.catchUp();
  await a.formerMembers.list();
  all.members.members.set('c', createPublicKey(all.members.privateKeys.get('c')!));
  await a.formerMembers.record(LOST, [], 0);
  const lists = () => Buffer.from(all.members.database.content.heartbeats.get('a')!.body).toString();
  await once(a, () => lists().includes('"members":["a","c"]'));
  // `c` cannot verify the records of `b`, so it must start from a snapshot that has them.
  await once(a, () => all.members.database.content.snapshot!.version >= lastOfB);
  const c = await all.start('c');
  c.ownLog.manifests.push({ time: '2022-01-01T00:00:00.000Z', detail: { peers: ['a'] } });
  await once(c, () => JSON.stringify(c.cluster.peers()[0]?.reports).includes('2021-01-01'));
  expect(await c.formerMembers.list()).toMatchObject([{ origin: 'b', leftAt: '2021-01-01T00:00:00.000Z' }]);
});

it("scheduled retirement waits for the log, says how to end the wait, and then counts from that member's last JWT", async () => {
  await start();
  await a.lifecycle.change('deactivate', 'jwt', 1);
  await remove();
  a.policy.current = policyOf(
    'version: 1\nrules: []\nkeys: [{ id: old, keys: [jwt], retire: { after: 30d } }]',
  );
  let now = Date.now() + 31 * DAY;
  await using retiring = openRetirement({
    ...a,
    trustDomain: 'example.org',
    approvals: {} as never,
    clock: { now: () => now, earliestNow: () => now },
  });
  const isRetiredAfter = async (days: number) => {
    now += days * DAY;
    await retiring.schedule.run();
    return isRetired(version('jwt'));
  };
  expect(await isRetiredAfter(0)).toBe(false);
  expect([warningsOf(retiring.schedule.alarms()), a.audit.of('method')]).toEqual([
    [expect.stringContaining('cluster final-log DIR')],
    [],
  ]);
  await expect(retiring.retirement.retire(version('jwt'))).rejects.toThrow('final-log');
  await a.formerMembers.record(FINAL, await totalsOfB(now), 2);
  expect([await isRetiredAfter(29), await isRetiredAfter(2)]).toEqual([false, true]);
});

it("a rotation does not deactivate a version by the survivors' JWTs alone", async () => {
  await start();
  await remove();
  a.ownLog.uses.push({ ...JWTS, uses: 1, unexpiring: 0, expiresAt: 1 });
  await a.rotations.begin({ key: 'jwt', by: 'alice', reason: 'old', overlapMs: 0 });
  await once(a, () => a.rotations.of('jwt')?.problem.includes('cluster final-log') === true);
  await expectAlarm('key-change-awaits-final-log', rotationAlarms(a.rotations, Date.now()));
  expect(a.states('jwt')).toEqual(['active', 'active']);
});

describe('a broker that has left its cluster', () => {
  const at = '2999-01-01T00:00:00.000Z';
  const row = { origin: 'a', predecessor: '', at, numberFloor: 1, sums: '{}' };

  async function leave(clockTime = at): Promise<string[]> {
    await all.stop(b);
    await all.stop(a);
    a.store.sharing = undefined;
    new Replica(a.store).leave();
    const separation = { ownOrigin: 'a', at: clockTime, named: new Map(), isNothingLost: true };
    return new EarlierMemberRows(a.store).record(separation, row);
  }

  function standalone() {
    const entries = a.ownLog.manifests.map((entry) => ({ entry })).reverse();
    const reader = { queries: () => ({ page: async () => ({ entries }) }) as never };
    const former = new FormerMembers({ cluster: undefined, store: a.store, reader, generation: () => 0 });
    const uses = new SharedUses(NO_PEERS, a.consumers, a.reader, former);
    return { former, outstanding: () => uses.outstanding(version('box'), signal) };
  }

  it("awaits a peer's log, and then counts it", async () => {
    await start();
    expect(await leave()).toEqual(['b']);
    const { former, outstanding } = standalone();
    expect((await outstanding()).uncounted).toEqual([{ origin: 'b', isAwaited: true }]);
    await former.record(FINAL, await totalsOfB(), 2);
    expect(await outstanding()).toEqual({ total: 2, byWorkload: expect.anything(), movedElsewhere: 0 });
  });

  it("awaits a peer's log although a slow clock dated the departure before the version", async () => {
    await start();
    await leave('2001-01-01T00:00:00.000Z');
    expect((await standalone().outstanding()).uncounted).toEqual([{ origin: 'b', isAwaited: true }]);
  });

  it("keeps a removed member's time, heartbeat and final counts, also through a later restore", async () => {
    await start();
    await remove();
    await a.formerMembers.record(FINAL, await totalsOfB(), 2);
    const before = await a.formerMembers.list();
    expect(await leave()).toEqual([]);
    const separation = { ownOrigin: 'a', at, named: new Map([['b', at]]), isNothingLost: false };
    new EarlierMemberRows(a.store).record(separation, { ...row, origin: 'restored' });
    expect(await standalone().former.list()).toEqual(before);
    expect((await standalone().outstanding()).total).toBe(2);
  });

  it('finds the members that it did not store in its manifests', async () => {
    await start();
    await drop();
    await leave();
    a.store.sql('DELETE FROM cluster_origin').run();
    a.store.sql("UPDATE restore SET sums = '{}'").run();
    const { former, outstanding } = standalone();
    expect((await outstanding()).uncounted).toEqual([{ origin: 'b', isAwaited: true }]);
    await former.record(FINAL, await totalsOfB(), 2);
    expect((await outstanding()).total).toBe(2);
  });

  it('passes its former members on to a new cluster, and tells a broker that reuses an origin', async () => {
    await start();
    await leave();
    await using next = new MemoryCluster(['a', 'b', 'c']);
    const arrivals: string[] = [];
    const noting = (origin: string) => ({
      onArrival: async (how: string) => void arrivals.push(`${origin} ${how}`),
    });
    await next.start('a', { store: a.store });
    await next.start('c', noting('c'));
    await next.start('b', noting('b'));
    expect(arrivals).toEqual(['c joins', 'b joins', 'b reuses']);
  });
});
