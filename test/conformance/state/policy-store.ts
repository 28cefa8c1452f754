/** The conformance suites for active-policy stores and policy histories. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { PolicyHistory, type PolicyHistoryStore, policyHash } from '../../../broker/server/policy/history.ts';
import type { Activation, ActivationStore } from '../../../broker/state/tables/activation-rows.ts';
import type { KnownPolicy, PolicyStore } from '../../../broker/state/tables/policy-rows.ts';

const [one, two]: readonly KnownPolicy[] = [
  { hash: 'sha256:1', isGoverned: true },
  { hash: 'sha256:2', isGoverned: false },
];

/** @param make an empty store */
export function describePolicyStore(name: string, make: () => PolicyStore): void {
  describe(`the active policy in ${name}`, () => {
    let store: PolicyStore;
    beforeEach(() => {
      store = make();
    });

    it('starts with no policy, and records the start and the completion of a policy change idempotently', async () => {
      expect(await store.known()).toEqual({ active: undefined, next: undefined });
      for (let i = 0; i < 2; i++) await store.begin(one, two!);
      expect(await store.known()).toEqual({ active: one, next: two });
      for (let i = 0; i < 2; i++) await store.settle(two);
      expect(await store.known()).toEqual({ active: two, next: undefined });
      await store.settle(undefined);
      expect(await store.known()).toEqual({ active: undefined, next: undefined });
    });

    it('concurrent readers never see a half-written policy change', async () => {
      await store.settle(one);
      const [before, , ...seen] = await Promise.all([
        store.begin(one, two!).then(() => store.settle(two)),
        ...Array.from({ length: 20 }, () => store.known()),
      ]);
      expect(before).toBeUndefined();
      const steps = [
        { active: one, next: undefined },
        { active: one, next: two },
        { active: two, next: undefined },
      ];
      for (const known of seen) expect(steps).toContainEqual(known);
    });
  });
}

/** @param make an empty store */
export function describeActivatedStore(name: string, make: () => ActivationStore): void {
  describe(`the policy of a cluster in ${name}`, () => {
    const activation = (id: string): Activation => ({
      id,
      hash: id,
      before: '',
      way: 'at-once',
      by: '',
      why: '',
      origin: 'a',
      differences: [],
      furtherDifferences: 0,
    });
    const text = (hash: string) => ({ hash, packed: new Uint8Array(Buffer.from(hash)) });
    let store: ActivationStore;
    beforeEach(async () => {
      store = make();
      await store.found(activation('first'), text('first'));
    });

    it("keeps the cluster's first policy if it is initialised a second time", async () => {
      await store.found(activation('second'), text('second'));
      expect(await store.from(1)).toEqual([{ number: 1, inForce: activation('first') }]);
      expect([await store.text('first'), await store.text('second')]).toEqual([
        text('first').packed,
        undefined,
      ]);
    });

    it('accepts one of several concurrent changes', async () => {
      const ids = ['x', 'y', 'z'];
      const done = await Promise.all(
        ids.map((id) => store.change({ number: 2, inForce: activation(id) }, text(id))),
      );
      expect(done.filter(Boolean)).toHaveLength(1);
      expect(await store.from(2)).toEqual([{ number: 2, inForce: activation(ids[done.indexOf(true)]!) }]);
      expect(await store.change({ number: 4, inForce: activation('x') })).toBe(false);
      expect([await store.number(), await store.freshNumber()]).toEqual([2, 2]);
    });

    it('finds the first policy activation that a given approval authorised', async () => {
      const agreement = { id: 'approval', act: '', votes: [] };
      for (const [i, id] of ['x', 'y'].entries())
        await store.change({ number: i + 2, inForce: { ...activation(id), agreement } });
      expect([await store.firstUnder('approval'), await store.firstUnder('other')]).toEqual([2, undefined]);
    });

    it('keeps activated policies, and only the newest proposals', async () => {
      await store.propose(text('activated'));
      await store.change({ number: 2, inForce: activation('activated') }, text('activated'));
      await store.propose(text('first'));
      for (let i = 0; i <= 16; i++) await store.propose(text(`p${i}`));
      const kept = await Promise.all(['first', 'activated', 'p0', 'p1'].map((hash) => store.text(hash)));
      expect(kept.map((packed) => packed !== undefined)).toEqual([true, true, false, true]);
    });
  });
}

export function describePolicyHistory(
  name: string,
  reach: (history: PolicyHistoryStore) => PolicyHistoryStore,
): void {
  describe(`policy history in ${name}`, () => {
    const [first, second] = ['one', 'two'].map((text) => new Uint8Array(Buffer.from(text)));
    let directory: string;
    let history: PolicyHistoryStore;
    beforeEach(async () => {
      directory = await mkdtemp(join(tmpdir(), 'policy-history-'));
      history = reach(await PolicyHistory.open(directory));
    });
    afterEach(() => rm(directory, { recursive: true }));
    const kept = async (bytes: Uint8Array) => new Uint8Array((await history.read(policyHash(bytes))) ?? []);

    it('stores policies by hash under concurrent writes', async () => {
      const hashes = await Promise.all([first!, second!, first!].map((bytes) => history.keep(bytes)));
      expect(hashes).toEqual([first!, second!, first!].map(policyHash));
      expect(await history.list()).toEqual(new Set(hashes));
      expect(await kept(first!)).toEqual(first);
      expect(await history.read(policyHash(Buffer.from('three')))).toBeUndefined();
    });

    it('stores a proposed policy for retrieval, but lists it in the history only after it is activated', async () => {
      await history.keepProposed(first!);
      expect([await kept(first!), await history.list()]).toEqual([first, new Set()]);
      await history.keep(first!);
      await history.keepProposed(first!);
      expect([await kept(first!), await history.list()]).toEqual([first, new Set([policyHash(first!)])]);
    });
  });
}
