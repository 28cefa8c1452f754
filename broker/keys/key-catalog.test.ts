import { describe, expect, it } from 'vitest';
import { awkward } from '../../test/fakes/cluster/awkward-store.ts';
import { catalogIn } from '../../test/fakes/cluster/stores.ts';
import { StateStore } from '../state/sqlite/database.ts';
import { asPort, type Port } from '../state/sqlite/port.ts';
import { KeyRows } from '../state/tables/key-rows.ts';
import { catalogEntryOf, KeyCatalog, type KeyVersion, type TokenObject } from './key-catalog.ts';
import { distinctPublicKeys } from './public-keys.ts';

const object = (tokenSerial: string): TokenObject => ({
  tokenSerial,
  ckaId: '01',
  publicKey: Buffer.from(`public on ${tokenSerial}`),
  proof: Buffer.alloc(0),
});
const MADE: KeyVersion = {
  name: 'treasury/settlement',
  version: 1,
  id: 'treasury/settlement#1',
  purpose: 'sign',
  algorithms: ['ES256', 'ES384'],
  spec: { type: 'ec', curve: 'P-256' },
  state: 'active',
  stateSince: '2026-11-21T08:00:00Z',
  compromisedAt: '',
  createdAt: '2026-11-21T08:00:00Z',
  provenance: 'generated',
  verify: 'always',
  decryptOnly: false,
  rawSigning: false,
  madeWith: 3,
  objects: [object('beef'), object('0abc'), object('cafe')],
  takenOff: [],
};

it('yields the same catalog entry for a new key and for one reloaded from the store', async () => {
  const store = new StateStore(':memory:');
  const catalog = catalogIn(store);
  await catalog.add(MADE);
  const before = catalog.find(MADE.name, 1);
  const after = catalogIn(store).find(MADE.name, 1);
  if (before === undefined || after === undefined) throw new Error('the key is not there');
  expect(after.objects.map(({ tokenSerial }) => tokenSerial)).not.toEqual(
    before.objects.map(({ tokenSerial }) => tokenSerial),
  );
  expect(catalogEntryOf(after)).toBe(catalogEntryOf(before));
  const moved = { ...MADE, objects: [object('beef'), object('0abc'), object('f00d')] };
  expect(catalogEntryOf(moved)).not.toBe(catalogEntryOf(before));
  store.close();
});

it.each([
  ['purpose', 'mac'],
  ['algorithms', ['ES256']],
  ['spec', { type: 'ec', curve: 'P-384' }],
  ['provenance', 'bound'],
  ['verify', 'never'],
  ['decryptOnly', true],
  ['rawSigning', true],
] as const)(
  "changing a key's %s changes the description of the key that approvers sign",
  (setting, value) => {
    expect(catalogEntryOf({ ...MADE, [setting]: value })).not.toBe(catalogEntryOf(MADE));
  },
);

describe("removing a lost token's replicas", () => {
  const two = async (): Promise<{ store: StateStore; catalog: KeyCatalog }> => {
    const store = new StateStore(':memory:');
    const catalog = catalogIn(store);
    const named = (name: string, serials: readonly string[], ckaId: string): KeyVersion => ({
      ...MADE,
      name,
      id: `${name}#1`,
      madeWith: serials.length,
      objects: serials.map((serial) => ({ ...object(serial), ckaId })),
    });
    await catalog.add(named('app/both', ['beef', 'cafe'], '01'));
    await catalog.add(named('app/last', ['cafe'], '02'));
    await catalog.add(named('app/other', ['beef'], '03'));
    return { store, catalog };
  };

  it('durably removes the token from every key for which it is not the last replica', async () => {
    const { store, catalog } = await two();
    const act = catalogEntryOf(catalog.find('app/both', 1)!);
    const { taken, kept } = await catalog.takeOff('cafe', []);
    expect(taken.map(({ id }) => id)).toEqual(['app/both#1']);
    expect(kept.map(({ id }) => id)).toEqual(['app/last#1']);
    for (const known of [catalog, catalogIn(store)]) {
      const both = known.find('app/both', 1)!;
      expect(both.madeWith).toBe(2);
      expect(both.objects.map(({ tokenSerial }) => tokenSerial)).toEqual(['beef']);
      expect(both.takenOff).toMatchObject([{ tokenSerial: 'cafe', ckaId: '01' }]);
      expect(catalogEntryOf(both)).toBe(act);
      expect(known.find('app/last', 1)?.objects).toHaveLength(1);
      expect(known.find('app/other', 1)?.takenOff).toEqual([]);
    }
    expect(await catalog.takeOff('cafe', [])).toMatchObject({ taken: [], kept: [{ name: 'app/last' }] });
    store.close();
  });

  it('removes no replica from keys that were not named, or if the token serial is unknown', async () => {
    const { store, catalog } = await two();
    expect((await catalog.takeOff('cafe', ['app/last'])).taken).toEqual([]);
    expect(await catalog.takeOff('f00d', [])).toEqual({ taken: [], kept: [] });
    expect(catalog.find('app/both', 1)?.objects).toHaveLength(2);
    store.close();
  });

  it("keeps a removed replica's public key for verification", async () => {
    const { store, catalog } = await two();
    await catalog.takeOff('cafe', []);
    const keys = distinctPublicKeys(catalog.find('app/both', 1)!).map((spki) => Buffer.from(spki).toString());
    expect(keys).toEqual(['public on beef', 'public on cafe']);
    store.close();
  });
});

describe('KeyCatalog with a shared store', () => {
  const rowsOf = (): KeyRows => new KeyRows(new StateStore(':memory:'));

  it("adds a key if only the store's response was lost, but not if the write failed", async () => {
    const rows = rowsOf();
    const isLost = (method: string): boolean => method === 'insert';
    const catalog = new KeyCatalog(awkward(asPort(rows), { isLost }), []);
    await catalog.add(MADE);
    expect(catalog.find(MADE.name, 1)).toEqual(MADE);
    const away = new KeyCatalog(awkward(asPort(rowsOf()), { isAway: isLost }), []);
    await expect(away.add(MADE)).rejects.toThrow('cannot be reached');
    expect(away.names()).toEqual([]);
  });

  it('fails to add a key if another broker has already stored the same key version with different token objects', async () => {
    const rows = rowsOf();
    const [one, other] = [0, 1].map(() => new KeyCatalog(awkward(asPort(rows)), []));
    await one!.add(MADE);
    const objects = MADE.objects.map((made) => ({ ...made, ckaId: 'ff' }));
    await expect(other!.add({ ...MADE, objects })).rejects.toThrow('UNIQUE');
    expect(other!.names()).toEqual([]);
  });

  it('keeps the last replica if another broker has removed the other one', async () => {
    const rows = rowsOf();
    const two = { ...MADE, objects: MADE.objects.slice(0, 2) };
    const catalog = new KeyCatalog(asPort(rows), []);
    await catalog.add(two);
    rows.takeOff('beef', [two], '2026');
    const { taken, kept } = await catalog.takeOff('0abc', []);
    expect([taken, kept.map(({ id }) => id)]).toEqual([[], [MADE.id]]);
    expect(catalog.find(MADE.name, 1)?.objects).toMatchObject([{ tokenSerial: '0abc' }]);
  });

  it('a slow catalog reload does not undo a concurrent change of a key version to compromised', async () => {
    const rows = rowsOf();
    const catalog = new KeyCatalog(awkward(asPort(rows)), []);
    await catalog.add(MADE);
    // The first read returns stale rows, after the change has been applied locally.
    const slow: Port<KeyRows> = awkward(asPort(rows), { turns: () => 0 });
    let isFirst = true;
    const late = new Proxy(slow, {
      get: (target, name) =>
        name !== 'all'
          ? Reflect.get(target, name)
          : async () => {
              const read = await target.all();
              if (isFirst) {
                isFirst = false;
                await changed;
              }
              return read;
            },
    });
    const followed = new KeyCatalog(late, rows.all());
    const reading = followed.reload();
    const changed = followed.changeStates([followed.find(MADE.name, 1)!], 'compromised');
    await Promise.all([reading, changed]);
    expect(followed.find(MADE.name, 1)?.state).toBe('compromised');
  });

  it("applies a key state change if only the store's reply was lost, but not if another writer changed the state first", async () => {
    const rows = rowsOf();
    let lost = 0;
    const isLost = (method: string): boolean => method === 'changeStates' && lost++ === 0;
    const catalog = new KeyCatalog(awkward(asPort(rows), { isLost }), []);
    await catalog.add(MADE);
    expect(await catalog.changeStates(catalog.versions(MADE.name), 'suspended')).toMatchObject([
      { state: 'suspended' },
    ]);
    rows.changeStates(MADE.name, [{ version: 1, from: 'suspended', to: 'compromised' }], '2026');
    expect(await catalog.changeStates(catalog.versions(MADE.name), 'active')).toBeUndefined();
    expect(catalog.find(MADE.name, 1)?.state).toBe('compromised');
  });
});
