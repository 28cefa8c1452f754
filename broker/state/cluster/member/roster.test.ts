// @module-tag heavy

/** Membership that is recorded in the journal, and lists that differ between brokers. */

import { generateKeyPairSync } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { MemoryCluster, type MemoryMember, once } from '../../../../test/fakes/cluster/memory-cluster.ts';
import { publicKeyText } from '../../../server/cluster/member-key.ts';
import { portOf } from '../../sqlite/port.ts';
import { FreezeRows } from '../../tables/freeze-rows.ts';
import { MemberRows } from '../../tables/member-rows.ts';
import { callOf, encodeCall } from '../call.ts';
import { Statements } from './statements.ts';

let all: MemoryCluster;
let a: MemoryMember;
let b: MemoryMember;
let c: MemoryMember;

async function start(options = {}) {
  all = new MemoryCluster();
  [a, b, c] = (await all.startAll(options)) as [MemoryMember, MemoryMember, MemoryMember];
}
afterEach(() => all[Symbol.asyncDispose]());

const FREEZE = { kind: 'key', subject: 'k', reason: 'drill', by: 'alice', since: 'now' } as const;
const keyOf = (origin: string) => publicKeyText(all.privateKeys.get(origin)!);
const peersOf = ({ cluster }: MemoryMember) => cluster.peers().map(({ origin }) => origin);

function change(at: MemoryMember, action: 'add' | 'remove', origin: string, more = {}) {
  const isRecorded = new MemberRows(at.store).all().length > 0;
  const firstList = isRecorded
    ? []
    : [...all.members.keys()].map((one) => ({ origin: one, publicKey: keyOf(one) }));
  const asked = { action, origin, publicKey: keyOf(origin), firstList, by: 'alice', why: 'test' };
  return portOf(MemberRows, at.store).change({
    ...asked,
    broker: at.cluster.origin,
    at: Date.now(),
    ...more,
  });
}

/** Returns the list with which the new host starts. */
function newHost(origin: string, ...others: string[]) {
  const { privateKey, publicKey } = generateKeyPairSync('ed25519');
  all.privateKeys.set(origin, privateKey);
  return new Map([...others.map((one) => [one, all.members.get(one)!] as const), [origin, publicKey]]);
}

describe('a cluster', () => {
  beforeEach(() => start());

  test('an added member joins although no other list names it', async () => {
    const list = newHost('d', 'a', 'b', 'c');
    await change(b, 'add', 'd');
    const d = await all.start('d', { members: () => list, addedAt: b.cluster.version });
    await portOf(FreezeRows, d.store).put(FREEZE);
    await c.cluster.catchUp();
    expect(new FreezeRows(c.store).all()).toHaveLength(1);
    expect(peersOf(c)).toEqual(['a', 'b', 'd']);
    expect(new MemberRows(c.store).all().at(-1)).toMatchObject({ origin: 'd', addedBy: 'b' });
  });

  test('a new member refuses a snapshot from before its addition', async () => {
    const list = newHost('d', 'a', 'b', 'c');
    const old = all.database.content.snapshot!;
    await change(b, 'add', 'd');
    const journal = all.database.connect();
    const { poll } = journal;
    journal.poll = async (from) => ({ ...(await poll(from)), snapshot: old });
    const addedAt = b.cluster.version;
    const joining = all.start('d', { members: () => list, addedAt, journal, snapshotWaitMs: 0 });
    await expect(joining).rejects.toThrow('needs at least');
  });

  test('a broker with another key than the recorded one does not start, and writes nothing', async () => {
    newHost('d');
    await change(b, 'add', 'd');
    const list = newHost('d', 'a', 'b', 'c');
    const joining = all.start('d', { members: () => list, addedAt: b.cluster.version });
    await expect(joining).rejects.toThrow('has another key for d');
    expect(all.database.content.heartbeats.has('d')).toBe(false);
  });

  test('a broker that only its own list names does not start, and writes nothing', async () => {
    await change(a, 'add', 'c');
    const list = newHost('d', 'a', 'b', 'c');
    // The heartbeats refuse it first if they already show the change, and otherwise the journal does.
    await expect(all.start('d', { members: () => list })).rejects.toThrow(
      /d is not a member|do not count d as a member/,
    );
    expect(all.database.content.heartbeats.has('d')).toBe(false);
  });

  test('a removed member stops, and does not start again even without the database', async () => {
    await change(a, 'remove', 'c');
    expect(await c.cluster.excluded).toEqual({
      refusal: expect.objectContaining({ message: expect.stringContaining('c was removed') }),
      rejoins: false,
    });
    expect(c.cluster.viewAgeMs()).toBe(Number.POSITIVE_INFINITY);
    await all.stop(c);
    const journal = all.database.connect();
    journal.isCut = true;
    await expect(all.start('c', { store: c.store, journal })).rejects.toThrow('c was removed');
    expect(a.cluster.formerMembers()).toMatchObject([{ origin: 'c', removedAt: expect.any(Number) }]);
    expect(a.cluster.removedWriters.size).toBe(0);
    await expect(change(a, 'add', 'c')).rejects.toThrow('final');
  });

  test('a member that was removed while it was stopped writes nothing when it starts', async () => {
    await all.stop(a);
    await change(b, 'remove', 'a');
    const heartbeat = all.database.content.heartbeats.get('a');
    await expect(all.start('a', { store: a.store })).rejects.toThrow('a was removed');
    expect(all.database.content.heartbeats.get('a')).toBe(heartbeat);
    await once(b, () => b.cluster.isLeader);
  });

  test("a removed member's later record has no effect, stops nobody and is reported", async () => {
    await all.stop(c);
    await change(a, 'remove', 'c');
    const { cluster } = all.database.content;
    const record = {
      cluster: cluster!,
      number: 2 ** 52,
      basis: all.database.head,
      time: Date.now() + 60_000,
    };
    const calls = [encodeCall(callOf(FreezeRows, 'put', FREEZE))];
    all.database.add(
      new Statements('c', all.privateKeys.get('c')!, () => all.members).sign('record', { ...record, calls }),
    );
    await b.cluster.catchUp();
    expect(new FreezeRows(b.store).all()).toEqual([]);
    expect([...b.cluster.removedWriters.keys()]).toEqual(['c']);
  });

  test("the database cannot hide a member's record by labelling it as a removed member's", async () => {
    await all.stop(c);
    await change(a, 'remove', 'c');
    b.line.isCut = true;
    await portOf(FreezeRows, a.store).put(FREEZE);
    Object.assign(all.database.content.records.at(-1)!, { origin: 'c' });
    b.line.isCut = false;
    await once(
      b,
      () =>
        !/cannot be reached/.test(b.cluster.writeBlockedReason ?? '') &&
        b.cluster.peers()[0]!.version >= a.cluster.version,
    );
    expect(b.cluster.writeBlockedReason).toMatch('is from "c"');
  });

  test('a member refuses a snapshot that undoes a removal', async () => {
    await all.stop(c);
    await change(a, 'remove', 'c');
    await b.cluster.catchUp();
    await all.stop(b);
    a.store.applying(() => a.store.sql('UPDATE cluster_member SET removal = NULL').run());
    await portOf(FreezeRows, a.store).put(FREEZE);
    await change(a, 'add', 'c', {
      origin: 'd',
      publicKey: publicKeyText(generateKeyPairSync('ed25519').privateKey),
    });
    const { version } = a.cluster;
    await once(a, () => all.database.content.snapshot!.version >= version);
    await a.line.prune(version);
    await expect(all.start('b', { store: b.store })).rejects.toThrow(
      'contradicts what this broker knows of c',
    );
  });

  test("a removed member's later heartbeat is reported", async () => {
    await all.stop(c);
    await change(a, 'remove', 'c', { at: Date.now() - 60_000 });
    await once(b, () => b.cluster.removedWriters.has('c'));
    expect(peersOf(b)).toEqual(['a']);
  });

  test.each([
    ['another author', { broker: 'b' }, 'a signed it'],
    ['an invalid key', { publicKey: 'AAAA' }, 'malformed'],
    ['an invalid time', { at: Number.NaN }, 'malformed'],
    ['an unknown action', { action: 'promote' }, 'malformed'],
    ["a member's key", { origin: 'e', publicKey: undefined }, 'belongs to c'],
  ])('an addition with %s has no effect', async (_, more, why) => {
    newHost('d');
    await expect(
      change(a, 'add', 'd', {
        ...more,
        publicKey: 'publicKey' in more ? (more.publicKey ?? keyOf('c')) : keyOf('d'),
      }),
    ).rejects.toThrow(why);
    await b.cluster.catchUp();
    expect(new MemberRows(b.store).all()).toEqual([]);
  });

  test('a broker does not remove itself', async () => {
    await expect(change(a, 'remove', 'a')).rejects.toThrow('cannot remove itself');
  });

  test('a broker that every running peer has dropped from its list does not start until one lists it again', async () => {
    await all.stop(c);
    const list = new Map(all.members);
    all.members.delete('c');
    const isDropped = (origin: string) =>
      /"members":\["a","b"\]/.test(Buffer.from(all.database.content.heartbeats.get(origin)!.body).toString());
    await once(a, () => isDropped('a') && isDropped('b'));
    await expect(all.start('c', { store: c.store, members: () => list })).rejects.toThrow(
      'do not count c as a member',
    );
    expect(a.cluster.formerMembers()).toEqual([{ origin: 'c' }]);
    all.members.set('c', list.get('c')!);
    await once(a, () => !isDropped('a') && !isDropped('b'));
    c = await all.start('c', { store: c.store });
    expect(a.cluster.formerMembers()).toEqual([]);
  });

  test('a broker whose list lacks a working member counts its replica as stale at once', async () => {
    await all.stop(b);
    const short = new Map(all.members);
    b = await all.start('b', { store: b.store, members: () => short });
    const list = newHost('d', 'a', 'b', 'c');
    all.members.set('d', list.get('d')!);
    await once(a, () =>
      /"members":\[.*"d"\]/.test(Buffer.from(all.database.content.heartbeats.get('a')!.body).toString()),
    );
    await all.start('d');
    await once(b, () => b.cluster.viewAgeMs() === Number.POSITIVE_INFINITY);
    expect(b.cluster.divergence).toContain('"d", which is not among');
    short.set('d', list.get('d')!);
    await once(b, () => Number.isFinite(b.cluster.viewAgeMs()));
  });
});

test("a change that the other brokers' review rejects adds nobody there", async () => {
  await start({ reviewMembershipChange: async () => 'has no approval' });
  await all.stop(c);
  c = await all.start('c', { store: c.store });
  newHost('d');
  await change(c, 'add', 'd');
  await a.cluster.catchUp();
  expect(peersOf(a)).toEqual(['b', 'c']);
  expect(a.logged).toContain('a change of membership was rejected');
});
