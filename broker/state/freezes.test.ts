import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { AnswerLost, awkward } from '../../test/fakes/cluster/awkward-store.ts';
import { freezesIn } from '../../test/fakes/cluster/stores.ts';
import { FREEZE_KINDS, Freezes } from './freezes.ts';
import { RestrictionWrites } from './restriction-writes.ts';
import { StateStore } from './sqlite/database.ts';
import { asPort } from './sqlite/port.ts';
import { FreezeRows } from './tables/freeze-rows.ts';

const row = (kind: string, subject: string) => ({
  kind,
  subject,
  reason: 'drill',
  by: 'alice',
  since: 'now',
});

describe('Freezes', () => {
  let store: StateStore;
  beforeEach(() => {
    store = new StateStore(':memory:');
  });
  afterEach(() => store.close());

  it.each(FREEZE_KINDS)(
    'freezes a %s immediately, without affecting other kinds or subjects',
    async (kind) => {
      const freezes = freezesIn(store);
      expect(freezes.isFrozen(kind, 'x')).toBe(false);
      await freezes.put(row(kind, 'x'));
      for (const asked of FREEZE_KINDS) expect(freezes.isFrozen(asked, 'x')).toBe(asked === kind);
      expect(freezes.isFrozen(kind, 'y')).toBe(false);
    },
  );

  it.each([
    ['approver', 'anna'],
    ['workload', 'spiffe://example.org/human/anna'],
    ['trust-domain', 'example.org'],
  ] as const)(
    'a freeze of kind %s blocks the approver that it matches, and no other approver',
    async (kind, subject) => {
      const freezes = freezesIn(store);
      const anna = { id: 'anna', spiffeId: 'spiffe://example.org/human/anna' };
      const others = [{ id: 'ben', spiffeId: 'spiffe://example.com/human/ben' }, { id: 'carl' }];
      await freezes.put(row('key', 'anna'));
      expect(freezes.isApproverFrozen(anna)).toBe(false);
      await freezes.put(row(kind, subject));
      expect(freezes.isApproverFrozen(anna)).toBe(true);
      expect(freezes.isApproverFrozen({ id: 'anna' })).toBe(kind === 'approver');
      expect(others.some((other) => freezes.isApproverFrozen(other))).toBe(false);
    },
  );

  it('persists freezes and unfreezes across a restart', async () => {
    const before = freezesIn(store);
    await before.put(row('key', 'a'));
    await before.put(row('key', 'b'));
    expect(await before.lift(before.get('key', 'b')!)).toBe(true);
    const after = freezesIn(store);
    expect([after.isFrozen('key', 'a'), after.isFrozen('key', 'b')]).toEqual([true, false]);
    expect(after.list()).toEqual([row('key', 'a')]);
  });

  it('a request to lift a freeze has no effect if that freeze was already lifted or a newer freeze replaced it', async () => {
    const freezes = freezesIn(store);
    const [older, newer] = [row('key', 'a'), { ...row('key', 'a'), since: 'later', by: 'bob' }];
    await freezes.put(older);
    await freezes.put(newer);
    expect(await freezes.lift(older)).toBe(false);
    expect(freezes.isFrozen('key', 'a')).toBe(true);
    expect(freezesIn(store).list()).toEqual([newer]);
    expect(await freezes.lift(newer)).toBe(true);
    expect(await freezes.lift(newer)).toBe(false);
  });

  it('enforces a freeze whose write fails, and reports the failure', async () => {
    const freezes = freezesIn(store);
    store.close();
    await expect(freezes.put(row('key', 'a'))).rejects.toThrow('only the audit log keeps the change');
    expect(freezes.isFrozen('key', 'a')).toBe(true);
    store = new StateStore(':memory:');
  });

  it('keeps a freeze if the unfreeze cannot be persisted', async () => {
    const freezes = freezesIn(store);
    await freezes.put(row('key', 'a'));
    store.close();
    await expect(freezes.lift(freezes.get('key', 'a')!)).rejects.toThrow();
    expect(freezes.isFrozen('key', 'a')).toBe(true);
    store = new StateStore(':memory:');
  });
});

describe('Freezes with a shared store', () => {
  it('enforces a freeze before the store confirms the write, and keeps enforcing it if that confirmation is lost', async () => {
    const rows = new FreezeRows(new StateStore(':memory:'));
    const writes = new RestrictionWrites();
    let isLost = true;
    const freezes = new Freezes(awkward(asPort(rows), { isLost: () => isLost }), writes, []);
    const freezing = freezes.put(row('key', 'a'));
    expect(freezes.isFrozen('key', 'a')).toBe(true);
    await expect(freezing).rejects.toMatchObject({ performed: 'yes', metadata: { durable: 'no' } });
    expect(freezes.isFrozen('key', 'a')).toBe(true);
    expect(writes.isSettled).toBe(false);
    isLost = false;
    await writes.settle();
    expect(writes.isSettled).toBe(true);
    expect(rows.all()).toEqual([row('key', 'a')]);
  });

  it("keeps a key frozen, and stores the freeze again, if the store's response to an unfreeze is lost", async () => {
    const rows = new FreezeRows(new StateStore(':memory:'));
    const writes = new RestrictionWrites();
    const store = awkward(asPort(rows), { isLost: (method) => method === 'remove' });
    const freezes = new Freezes(store, writes, []);
    await freezes.put(row('key', 'a'));
    await expect(freezes.lift(freezes.get('key', 'a')!)).rejects.toThrow(AnswerLost);
    expect(freezes.isFrozen('key', 'a')).toBe(true);
    await writes.settle();
    expect(rows.all()).toEqual([row('key', 'a')]);
  });

  it('keeps a freeze that is set while an older one is being lifted', async () => {
    for (let round = 0; round < 20; round++) {
      const rows = new FreezeRows(new StateStore(':memory:'));
      const writes = new RestrictionWrites();
      const freezes = new Freezes(awkward(asPort(rows)), writes, []);
      await freezes.put(row('key', 'a'));
      const lifting = freezes.lift(freezes.get('key', 'a')!);
      const newer = { ...row('key', 'a'), by: 'bob' };
      await freezes.put(newer);
      expect(await lifting).toBe(false);
      await nextTurn();
      expect(writes.isSettled).toBe(true);
      expect(freezes.isFrozen('key', 'a')).toBe(true);
      expect(rows.all()).toEqual([newer]);
    }
  });

  it("an unfreeze that finds another broker's newer freeze keeps it, and only a second unfreeze lifts it", async () => {
    const rows = new FreezeRows(new StateStore(':memory:'));
    const freezes = new Freezes(asPort(rows), new RestrictionWrites(), []);
    await freezes.put(row('key', 'a'));
    const elsewhere = { ...row('key', 'a'), by: 'bob' };
    rows.put(elsewhere);
    expect(await freezes.lift(freezes.get('key', 'a')!)).toBe(false);
    expect(freezes.get('key', 'a')).toEqual(elsewhere);
    expect(await freezes.lift(freezes.get('key', 'a')!)).toBe(true);
    expect([freezes.isFrozen('key', 'a'), rows.all()]).toEqual([false, []]);
  });
});
