// @module-tag heavy

/** Additions and removals, on three brokers with an in-memory database and real approver signatures. */

import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { afterEach, describe, expect, test } from 'vitest';
import { once } from '../../../test/fakes/cluster/memory-cluster.ts';
import {
  APPROVERS,
  OPERATOR,
  type PolicyBroker,
  PolicyCluster,
  signing,
} from '../../../test/fakes/cluster/policy-cluster.ts';
import { governanceRequirement } from '../../approvals/governed-change.ts';
import { callOf, encodeCall } from '../../state/cluster/call.ts';
import { resendingOf } from '../../state/cluster/lost-calls.ts';
import { publicKeyOf } from '../../state/cluster/member/roster.ts';
import { Statements } from '../../state/cluster/member/statements.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { AbsenceRows } from '../../state/tables/absence-rows.ts';
import { ActivationRows } from '../../state/tables/activation-rows.ts';
import { FreezeRows } from '../../state/tables/freeze-rows.ts';
import { type ListedMember, MemberRows, type MembershipChange } from '../../state/tables/member-rows.ts';
import { activatedText, compressPolicy } from '../policy/cluster/policy-compression.ts';
import { publicKeyText } from './member-key.ts';
import { acceptedPolicy, membershipRequest, reviewMembershipChange } from './membership-approval.ts';
import { announceMemberList, MembershipChanges } from './membership-changes.ts';

const REQUEST = { by: OPERATOR, why: 'CHG-1', note: () => undefined, recheck: () => undefined };

let all: PolicyCluster;
let a: PolicyBroker;
let b: PolicyBroker;
let c: PolicyBroker;
let lists: Map<string, readonly ListedMember[]>;
afterEach(() => all[Symbol.asyncDispose]());

function entryOf(origin: string): ListedMember {
  const { privateKeys } = all.members;
  if (!privateKeys.has(origin)) privateKeys.set(origin, generateKeyPairSync('ed25519').privateKey);
  return { origin, publicKey: publicKeyText(privateKeys.get(origin)!) };
}

async function startBroker(broker: PolicyBroker, more = {}): Promise<void> {
  const store = broker.member?.store ?? new StateStore(':memory:');
  await broker.start({
    store,
    reviewMembershipChange: (...asked) => reviewMembershipChange(store, ...asked),
    ...more,
  });
  announceMemberList(broker.member.cluster, () => lists.get(broker.origin)!);
}

async function start(isGoverned: boolean, more = {}): Promise<void> {
  all = new PolicyCluster(signing(['k'], isGoverned));
  [a, b, c] = all.brokers;
  lists = new Map(['a', 'b', 'c'].map((origin) => [origin, ['a', 'b', 'c'].map(entryOf)]));
  for (const broker of all.brokers) await startBroker(broker, more);
  for (const broker of [a, b]) await broker.until(() => reported(broker, 'member list').every(Boolean));
}

const reported = ({ member }: PolicyBroker, name: string) =>
  member.cluster.peers().map(({ reports }) => reports[name]);

function at({ origin, member: { cluster, store } }: PolicyBroker): MembershipChanges {
  const { signers } = all;
  return new MembershipChanges({
    member: cluster,
    store,
    listed: () => lists.get(origin)!,
    approvals: signers,
    votes: signers,
  });
}

async function peersOf({ member: { cluster } }: PolicyBroker): Promise<string> {
  await cluster.catchUp();
  return cluster
    .peers()
    .map(({ origin }) => origin)
    .join(' ');
}

describe('without governance', () => {
  test("a change is reviewed with the broker's own copy of the policy if the shared text was overwritten", async () => {
    await start(false);
    const { store } = a.member;
    const { hash } = (await acceptedPolicy(store))!;
    const text = await activatedText(portOf(ActivationRows, store), hash);
    store.applying(() => store.sql("UPDATE policy_text SET packed = x'00'").run());
    await expect(acceptedPolicy(store)).rejects.toThrow('lacks its text');
    expect(await acceptedPolicy(store, async () => text)).toMatchObject({ hash });
  });

  test('an addition returns what the new broker needs to join, also when it is repeated later', async () => {
    await start(false);
    const added = await at(b).add(entryOf('d'), undefined, REQUEST);
    await portOf(FreezeRows, a.member.store).put({
      kind: 'key',
      subject: 'k',
      reason: '',
      by: '',
      since: '',
    });
    expect(await at(a).add(entryOf('d'), undefined, REQUEST)).toEqual({ ...added, unchanged: true });
    expect(added.unchanged).toBe(false);
    expect(added.members).toEqual(['a', 'b', 'c', 'd'].map(entryOf));
    expect(added.addedAt).toBe(a.member.cluster.version - 1);
    const members = new Map(added.members.map(({ origin, publicKey }) => [origin, publicKeyOf(publicKey)]));
    const d = await all.members.start('d', { members: () => members, addedAt: added.addedAt });
    expect(d.cluster.hasRecordedMembers).toBe(true);
  });

  test('recording an unchanged list also publishes a snapshot', async () => {
    await start(false);
    const { addedAt } = await at(b).add(entryOf('c'), undefined, REQUEST);
    await once(a.member, () => all.members.database.content.snapshot!.version >= addedAt);
    expect(addedAt).toBeGreaterThan(0);
  });

  test('the first change needs identical lists, except at the member that it removes', async () => {
    await start(false);
    lists.set('c', ['b', 'a', 'c'].map(entryOf));
    await c.stop();
    await expect(at(a).add(entryOf('d'), undefined, REQUEST)).rejects.toThrow(
      'c has not reported the same list',
    );
    lists.set('b', []);
    await a.until(() => reported(a, 'member list')[0] !== reported(b, 'member list')[0]);
    await expect(at(a).remove('c', REQUEST)).rejects.toThrow('but b has not reported');
    lists.set('b', lists.get('a')!);
    await a.until(() => reported(a, 'member list')[0] === reported(b, 'member list')[0]);
    await at(a).add(entryOf('d'), 'c', REQUEST);
    lists.set('a', []);
    await at(a).add(entryOf('e'), undefined, REQUEST);
    expect(await peersOf(b)).toBe('a d e');
    expect(b.member.cluster.formerMembers()).toMatchObject([
      { origin: 'c', lastHeartbeat: { hasStopped: true } },
    ]);
  });

  test('a removal lists the members that it added, and does not end the wait for an absent member', async () => {
    await start(false);
    await at(b).add(entryOf('d'), undefined, REQUEST);
    await b.stop();
    await portOf(AbsenceRows, a.member.store).begin(['b'], { epoch: 'e', version: 0, root: '', since: 0 });
    const removed = { origin: 'b', addedMembers: ['d'], isAwaited: true };
    expect([await at(a).remove('b', REQUEST), await at(c).remove('b', REQUEST)]).toEqual([removed, removed]);
  });

  test('a replacement that a failover has lost is resent like a removal, unless it was refused', async () => {
    await start(false);
    await at(a).add(entryOf('d'), 'c', REQUEST);
    const resent = (replaced: string) => {
      const change = { ...entryOf('d'), ...{ firstList: [], broker: 'a', by: OPERATOR, why: '', at: 0 } };
      const lost = callOf(MemberRows, 'change', { ...change, action: 'add', replaces: { origin: replaced } });
      return resendingOf(a.member.store, [lost]).calls.length;
    };
    expect([resent('c'), resent('b')]).toEqual([1, 0]);
  });

  test('removes a member that the files have dropped, but no origin that was never a member', async () => {
    await start(false);
    await portOf(FreezeRows, c.member.store).put({
      kind: 'key',
      subject: 'k',
      reason: '',
      by: '',
      since: '',
    });
    await c.stop();
    await Promise.all([a, b].map(peersOf));
    all.members.members.delete('c');
    for (const origin of ['a', 'b']) lists.set(origin, ['a', 'b'].map(entryOf));
    const before = reported(a, 'member list')[0];
    await a.until(() => reported(a, 'member list')[0] !== before);
    await expect(at(a).remove('cc', REQUEST)).rejects.toThrow('has never been a member');
    await expect(at(a).add(entryOf('d'), 'cc', REQUEST)).rejects.toThrow('has never been a member');
    await at(a).remove('c', REQUEST);
    await expect(at(b).add(entryOf('c'), undefined, REQUEST)).rejects.toThrow('is final');
  });
});

describe('under governance', () => {
  const additionAt = (broker: string): MembershipChange => ({
    ...entryOf('d'),
    ...{ action: 'add', firstList: lists.get('a')!, broker, by: OPERATOR, why: '', at: Date.now() },
  });

  async function approvalOf(change: MembershipChange, cluster = a.member.cluster.id, people = APPROVERS) {
    const policy = (await acceptedPolicy(a.member.store))!;
    const requirement = governanceRequirement(policy, membershipRequest(change, cluster))!;
    return all.signers.approve((await all.signers.requestApproval(requirement)).id, people);
  }

  test('a replacement needs one approval, which a starting broker verifies too', async () => {
    await start(true);
    await b.stop();
    await expect(at(a).add(entryOf('d'), 'a', REQUEST)).rejects.toThrow('cannot remove itself');
    expect(all.signers.acts.size).toBe(0);
    await expect(at(a).add(entryOf('d'), 'c', REQUEST)).rejects.toMatchObject({
      reason: 'APPROVAL_REQUIRED',
    });
    const [id, act] = [...all.signers.acts][0]!;
    expect(JSON.parse(JSON.parse(act).content.text)).toEqual({
      ...{ action: 'add', cluster: a.member.cluster.id, member: 'd', publicKey: entryOf('d').publicKey },
      ...{ replaces: 'c', presentMembers: lists.get('a') },
    });
    await all.signers.approve(id, APPROVERS.slice(1));
    await expect(at(a).add(entryOf('d'), 'c', REQUEST)).rejects.toThrow('1 of the 2 signatures');
    expect(a.member.cluster.rejectedChange).toBeUndefined();
    await all.signers.approve(id);
    await at(a).add(entryOf('d'), 'c', REQUEST);
    await startBroker(b);
    expect(await peersOf(b)).toBe('a d');
    await expect(at(a).remove('d', REQUEST)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
  });

  test('a member without the votes for exactly its change adds nobody', async () => {
    await start(true);
    const change = additionAt('c');
    const approval = await approvalOf(change);
    const different = 'for a different change';
    const attempts: [Partial<MembershipChange>, string][] = [
      [{ approval: undefined }, 'has no approval'],
      [{ approval: { ...approval, votes: approval.votes.slice(1) } }, '1 of the 2 signatures'],
      [{ approval: { ...approval, votes: [{ approver: 'anna', key: '{', signature: '' }] } }, 'malformed'],
      [{ approval: await approvalOf(change, 'test other') }, different],
      [{ origin: 'e' }, different],
      [{ publicKey: entryOf('e').publicKey }, different],
      [{ action: 'remove' }, different],
      [{ replaces: { origin: 'b' } }, different],
      [{ firstList: ['a', 'b', 'c', 'e'].map(entryOf) }, different],
      [{ by: 'spiffe://example.org/other' }, different],
    ];
    for (const [more, why] of attempts) {
      await expect(
        portOf(MemberRows, c.member.store).change({ ...change, approval, ...more }),
      ).rejects.toThrow(why);
      expect(await peersOf(a)).toBe('b c');
      expect(a.member.cluster.rejectedChange).toMatchObject({
        broker: 'c',
        why: expect.stringContaining(why),
      });
    }
    await at(a)
      .remove('c', REQUEST)
      .catch(() => all.signers.approve([...all.signers.acts.keys()].at(-1)!));
    await at(a).remove('c', REQUEST);
    expect(a.member.cluster.rejectedChange).toBeUndefined();
  });

  test('an activation without votes does not lift governance for a later addition', async () => {
    await start(true);
    await b.stop();
    const text = await compressPolicy(Buffer.from(signing(['k'])));
    const inForce = {
      id: randomUUID(),
      hash: text.hash,
      before: a.hash,
      way: 'at-once',
      by: OPERATOR,
      why: '',
      origin: 'c',
      differences: [],
      furtherDifferences: 0,
    } as const;
    await portOf(ActivationRows, c.member.store).change({ number: 2, inForce }, text);
    await expect(portOf(MemberRows, c.member.store).change(additionAt('c'))).rejects.toThrow(
      'has no approval',
    );
    const { store } = b.member;
    const starting = await all.members.start('b', {
      store,
      reviewMembershipChange: (...asked) => reviewMembershipChange(store, ...asked),
    });
    expect(starting.cluster.rejectedChange?.broker).toBe('c');
    expect(starting.cluster.hasRecordedMembers).toBe(false);
  });

  test.each(['c', 'd'])(
    'the database alone adds nobody, even with valid votes, in the name of %s',
    async (author) => {
      await start(true);
      const change = additionAt(author);
      const calls = [
        encodeCall(callOf(MemberRows, 'change', { ...change, approval: await approvalOf(change) })),
      ];
      const { database, privateKeys, members } = all.members;
      const record = { cluster: a.member.cluster.id, number: 2 ** 52, basis: database.head, time: 0, calls };
      database.add(new Statements(author, privateKeys.get('d')!, () => members).sign('record', record));
      await a.until(() => a.member.cluster.writeBlockedReason !== undefined);
      expect(new MemberRows(a.member.store).all()).toEqual([]);
    },
  );
});
