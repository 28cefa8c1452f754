// @module-tag heavy

import { afterEach, beforeEach, expect, test } from 'vitest';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { appraised } from '../../../test/fakes/identity/attested.ts';
import { keySubject } from '../freezes.ts';
import { RestrictionWrites } from '../restriction-writes.ts';
import { type FreezeRow, FreezeRows } from '../tables/freeze-rows.ts';
import { SharedFreezes } from './shared-freezes.ts';

function brokerOf(member: MemoryMember) {
  const writes = new RestrictionWrites();
  const sent = { times: 0 };
  const sending = { wasDelayed: member.cluster.unsentCount > 0, onSent: () => void sent.times++ };
  return {
    ...member,
    writes,
    sent,
    freezes: new SharedFreezes(member.store, member.cluster, writes, sending),
  };
}
type Broker = ReturnType<typeof brokerOf>;

let all: MemoryCluster;
let a: Broker;
let b: Broker;
beforeEach(async () => {
  all = new MemoryCluster(['a', 'b']);
  [a, b] = (await all.startAll()).map(brokerOf) as [Broker, Broker];
});
afterEach(() => all[Symbol.asyncDispose]());

const row = (by = 'alice'): FreezeRow => ({ kind: 'rule', subject: 'r', reason: 'drill', by, since: 'now' });
const holds = ({ freezes }: Broker) => freezes.isFrozen('rule', 'r') && freezes.rules.has('r');
const inTouch = (one: Broker) =>
  once(one, () => one.cluster.writeBlockedReason === undefined && one.cluster.unsentCount === 0);

test('a freeze applies locally at once, replicates, and can be lifted from another broker', async () => {
  const freezing = a.freezes.put(row());
  expect(holds(a)).toBe(true);
  await freezing;
  await a.cluster.confirmed(4000);
  expect(holds(b)).toBe(true);
  expect(await b.freezes.lift(b.freezes.get('rule', 'r')!)).toBe(true);
  await a.cluster.catchUp();
  expect([a, b].map(holds)).toEqual([false, false]);
  expect([a.freezes.rules.size, a.sent.times]).toEqual([0, 0]);
});

test.each([true, false])(
  'a new freeze survives a concurrent unfreeze of the older one at another broker (unfreeze first: %s)',
  async (isLiftingFirst) => {
    await a.freezes.put(row());
    await b.cluster.catchUp();
    const older = b.freezes.get('rule', 'r')!;
    const steps = [() => b.freezes.lift(older), () => a.freezes.put(row('bob'))];
    await Promise.all((isLiftingFirst ? steps : steps.toReversed()).map((step) => step()));
    for (const one of [a, b]) await one.cluster.catchUp();
    expect([a, b].map(({ freezes }) => freezes.list())).toEqual([[row('bob')], [row('bob')]]);
    expect(await b.freezes.lift(older)).toBe(false);
  },
);

test('a freeze during a database outage cannot be lifted during it, survives a restart, and reaches the other broker afterwards', async () => {
  a.line.isCut = true;
  await a.freezes.put(row());
  await expect(a.freezes.lift(row())).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE' });
  expect([a, b].map(holds)).toEqual([true, false]);
  await all.stop(a);
  const journal = Object.assign(all.database.connect(), { isCut: true });
  a = brokerOf(await all.start('a', { store: a.store, journal }));
  expect([holds(a), a.freezes.isUnsent(row()), a.sent.times]).toEqual([true, true, 0]);
  journal.isCut = false;
  await once(b, () => holds(b));
  await once(a, () => a.sent.times === 1);
  expect(holds(a)).toBe(true);
});

test('a freeze that replicated late after an outage does not come back once another broker lifts it', async () => {
  a.line.isCut = true;
  await a.freezes.put(row());
  a.line.isCut = false;
  await once(b, () => holds(b));
  await inTouch(a);
  await b.freezes.lift(row());
  await a.writes.settle();
  for (const one of [a, b]) await one.cluster.catchUp();
  expect([a, b].map(holds)).toEqual([false, false]);
});

test("an unfreeze whose database write is unconfirmed takes effect only once it appears in the cluster's journal", async () => {
  await a.freezes.put(row());
  a.line.mishap = 'held up';
  await expect(a.freezes.lift(row())).rejects.toMatchObject({ performed: 'unknown' });
  expect(holds(a)).toBe(true);
  a.line.deliver();
  a.line.isCut = false;
  await once(a, () => !holds(a));
  await a.writes.settle();
  await b.cluster.catchUp();
  expect([a, b].map(holds)).toEqual([false, false]);
});

test('a freeze on an attestation claim made during a database outage applies locally at once, and reaches other brokers afterwards', async () => {
  const evidence = appraised({ kind: 'tpm', issuer: 'fleet', claims: { pcr7: 'ab' } });
  a.line.isCut = true;
  await a.freezes.put({ ...row(), kind: 'claim', subject: 'fleet:pcr7=ab' });
  expect(a.cluster.unsent(FreezeRows)).toMatchObject([{ method: 'putClaim' }]);
  expect([a, b].map(({ freezes }) => freezes.hasFrozenClaim(evidence))).toEqual([true, false]);
  a.line.isCut = false;
  await once(b, () => b.freezes.hasFrozenClaim(evidence));
  expect(b.freezes.hasFrozenClaim({ ...evidence, issuer: 'lab' })).toBe(false);
  await b.freezes.lift(b.freezes.list()[0]!);
  await a.cluster.catchUp();
  expect(a.freezes.hasFrozenClaim(evidence)).toBe(false);
});

test('a cut-off replicates after an outage, and can be lifted from another broker', async () => {
  const cutOff = { workload: 'spiffe://example.org/api', time: '2026-01-01T00:00:00.000Z', admitted: [] };
  const stored = { ...row(), kind: 'cut-off', subject: `${cutOff.workload}@${cutOff.time}` };
  a.line.isCut = true;
  await a.freezes.put(stored);
  expect([a, b].map(({ freezes }) => freezes.cutOffsOf(cutOff.workload))).toEqual([[cutOff], []]);
  a.line.isCut = false;
  await once(b, () => b.freezes.cutOffsOf(cutOff.workload).length > 0);
  await inTouch(a);
  await b.freezes.lift(stored);
  await a.cluster.catchUp();
  expect([a, b].map(({ freezes }) => freezes.cutOffsOf(cutOff.workload))).toEqual([[], []]);
});

test("a credential's key replicates, outlasts other freezes, and ends with the fingerprint", async () => {
  const fingerprint = { ...row(), kind: 'credential', subject: 'f' };
  await a.freezes.put(fingerprint);
  await a.freezes.put({ ...fingerprint, subject: keySubject('f', 'k') });
  await b.cluster.catchUp();
  expect(b.freezes.list()).toEqual([{ ...fingerprint, credentialKeys: ['k'] }]);
  const freezing = b.freezes.put(row());
  expect(b.freezes.isFrozen('credential', 'k')).toBe(true);
  await freezing;
  // An earlier version lifts only this row.
  await b.freezes.lift(fingerprint);
  await a.cluster.catchUp();
  expect(a.freezes.isFrozen('credential', 'k')).toBe(false);
});
