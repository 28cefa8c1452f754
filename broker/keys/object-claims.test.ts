/** Member `a` deletes the object of its failed key creation, while an operator may import it at `b`. */

import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { ABSENCE } from '../../test/fakes/cluster/absences.ts';
import { cutOff, type KeysBroker, KeysCluster } from '../../test/fakes/cluster/keys-cluster.ts';
import { Failure } from '../common/errors/failure.ts';
import { portOf } from '../state/sqlite/port.ts';
import { AbsenceRows } from '../state/tables/absence-rows.ts';
import { BearerRows } from '../state/tables/bearer-rows.ts';
import { KeyAdministration } from './key-administration.ts';
import { recordLoss } from './object-claims.ts';
import { UnfinishedObjects } from './unfinished-objects.ts';
import { UnknownVersions } from './unknown/unknown-versions.ts';

const GONE = { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' } as const;
const MAC_KEY = { purpose: '', algorithms: ['HS256'], verify: '' };

let all: KeysCluster;
let a: KeysBroker;
let b: KeysBroker;
let directory: Awaited<ReturnType<typeof mkdtempDisposable>>;

beforeEach(async () => {
  directory = await mkdtempDisposable(join(tmpdir(), 'lastmile-claims-'));
  all = new KeysCluster();
  [a, b] = await all.two();
  await a.create('k', 'HS256');
});
afterEach(async () => {
  vi.restoreAllMocks();
  await all[Symbol.asyncDispose]();
  await directory.remove();
});

/** Each call stands for a new process of `a`. */
function start(): KeyAdministration {
  const { catalog, keys, encryptions, sharedKeys } = a;
  const unfinished = new UnfinishedObjects({ ...a, directory: directory.path, claims: sharedKeys.claims });
  return new KeyAdministration(catalog, keys, encryptions, 'lastmile/log', undefined, sharedKeys, unfinished);
}

async function sweep(): Promise<string[]> {
  const started = start();
  await started.removeLeftovers();
  return started.alarms().map(({ id }) => id);
}

/** The token drops out after it has created version 2. Returns that object's CKA_ID. */
async function leaveObject(): Promise<string> {
  a.token.fault = ({ kind }) => (kind === 'generate' ? undefined : GONE);
  await expect(start().prepareNext('k', [])).rejects.toMatchObject({ reason: GONE.reason });
  a.token.fault = () => undefined;
  expect(all.token.objects).toHaveLength(2);
  return all.token.objects[1];
}

const claimForRemoval = (object) => a.sharedKeys.claims.claimForRemoval(object, a.sharedKeys.claims.losses());

const importAtPeer = (ckaId: string) =>
  b.administration.importKey({ ...MAC_KEY, key: 'other', token: 'one', source: { ckaId } });

it('deletes and audits the object once the token is back, even after a restart', async () => {
  const ckaId = await leaveObject();
  expect([await sweep(), all.token.objects.length]).toEqual([[], 1]);
  expect(a.audit.of('token').at(-1)).toMatchObject({ operation: 'remove-unfinished', detail: { ckaId } });
});

it('deletes a key whose unwrapping lost its response', async () => {
  const { administration } = a.token;
  vi.spyOn(administration, 'importWrapped').mockImplementation(async ({ object }) => {
    await administration.generate(object);
    throw new Failure(GONE.reason, 'the token is gone');
  });
  const source = { blob: Buffer.of(1), unwrappingKeyId: '01', mechanism: 'aes-kwp', publicKeyPem: '' };
  await expect(start().importKey({ ...MAC_KEY, key: 'j', token: 'one', source })).rejects.toThrow('gone');
  expect(all.token.objects).toHaveLength(2);
  expect([await sweep(), all.token.objects.length]).toEqual([[], 1]);
});

it('keeps an object that a peer is importing', async () => {
  const ckaId = await leaveObject();
  const held = b.token.hold('sign');
  const importing = importAtPeer(ckaId);
  await held.reached;
  await a.cluster.catchUp();
  const writes = vi.spyOn(BearerRows.prototype, 'bind');
  expect(await sweep()).toEqual(['leftover-may-be-used']);
  expect(writes).not.toHaveBeenCalled();
  held.release();
  await importing;
  await a.cluster.catchUp();
  expect([await sweep(), all.token.objects.length]).toEqual([[], 2]);
});

describe('a peer that has seen the object', () => {
  let unknown: UnknownVersions;
  let ckaId: string;

  beforeEach(async () => {
    ckaId = await leaveObject();
    unknown = new UnknownVersions({ ...b, claims: b.sharedKeys.claims, peers: b.sharedKeys });
    await unknown.tick();
    await vi.waitFor(() => expect(unknown.known('k')).toMatchObject([{ ckaId }]));
    // The peer's patience with a new object must not run out by itself.
    vi.spyOn(performance, 'now').mockReturnValue(performance.now());
  });
  afterEach(() => unknown[Symbol.dispose]());

  function runOutOfPatience(): void {
    const catchUp = b.sharedKeys.catchUp.bind(b.sharedKeys);
    vi.spyOn(b.sharedKeys, 'catchUp').mockImplementation(() => {
      vi.mocked(performance.now).mockReturnValue(performance.now() + 5001);
      return catchUp();
    });
  }

  async function nextNumber(): Promise<number> {
    await unknown.lookFor('k', 'secret');
    return unknown.freeNumber('k', 2);
  }

  it('uses its number once it is deleted', async () => {
    await sweep();
    expect(await nextNumber()).toBe(2);
  });

  it('skips its number while it is still on the token', async () => {
    await claimForRemoval({ serial: a.token.knownSerial, ckaId });
    expect(await nextNumber()).toBe(3);
  });

  it('skips its number if another object has taken that label', async () => {
    await sweep();
    all.token.place({ ...b.catalog.find('k', 1), ckaId: 'ab'.repeat(16), label: 'k#2' });
    runOutOfPatience();
    expect(await nextNumber()).toBe(3);
  });

  it('skips its number if it vanished without a claim, which may be a fault of the token', async () => {
    all.token.remove(ckaId);
    runOutOfPatience();
    expect(await nextNumber()).toBe(3);
  });
});

it('refuses to import or adopt an object that a peer is deleting, and lists it without holding its key', async () => {
  const ckaId = await leaveObject();
  using unknown = new UnknownVersions({ ...b, claims: b.sharedKeys.claims, peers: undefined });
  expect((await unknown.search(['k'])).objects).toMatchObject([{ ckaId }]);
  const held = a.token.hold('destroy');
  const sweeping = sweep();
  await held.reached;

  await expect(importAtPeer(ckaId)).rejects.toThrow('is left from a failed key creation');
  const attributes = await b.administration.readObject(b.token, { ckaId, kind: 'secret' });
  const request = { ...b.catalog.find('k', 1), number: 2 };
  const adopting = b.administration.adoptUnknown(request, [{ token: b.token, attributes }], 'suspended');
  await expect(adopting).rejects.toThrow('is left from a failed key creation');
  expect(unknown.known('k')).toEqual([]);
  expect((await unknown.search(['k'])).objects).toMatchObject([{ ckaId }]);
  held.release();
  expect([await sweeping, all.token.objects.length]).toEqual([[], 1]);
});

it('grants only one of two simultaneous claims', async () => {
  const object = { serial: 'first', ckaId: 'ab'.repeat(16) };
  const [removal, importing] = await Promise.allSettled([
    claimForRemoval(object),
    b.sharedKeys.claims.claimForImport(object),
  ]);
  expect(removal).toEqual({ status: 'fulfilled', value: importing.status === 'rejected' });
});

it('keeps an object that was imported without a claim during the sweep', async () => {
  const ckaId = await leaveObject();
  const held = a.token.hold('bind');
  const sweeping = sweep();
  await held.reached;
  vi.spyOn(b.sharedKeys.claims, 'claimForImport').mockResolvedValue();
  // The catalog follows the replica with a delay, which here lasts until the sweep waits for it.
  const waited = Promise.withResolvers<void>();
  const reload = a.catalog.reload.bind(a.catalog);
  vi.spyOn(a.catalog, 'reload').mockImplementation((name) => waited.promise.then(() => reload(name)));
  const catchUp = a.cluster.catchUp.bind(a.cluster);
  await importAtPeer(ckaId);
  vi.spyOn(a.cluster, 'catchUp').mockImplementation(() => {
    waited.resolve();
    return catchUp();
  });
  held.release();
  const alarms = await sweeping.finally(waited.resolve);
  expect([alarms, all.token.objects.length]).toEqual([[], 2]);
});

it.each(['before', 'during'])(
  'keeps the object if the cluster gives up records %s the claim',
  async (when) => {
    const ckaId = await leaveObject();
    const giveUp = () => portOf(BearerRows, b.store).put(...recordLoss().parameters);
    if (when === 'before') await giveUp();
    const { catchUp } = a.cluster;
    vi.spyOn(a.cluster, 'catchUp').mockImplementation(async () => {
      if (a.sharedKeys.claims.purposeOf({ serial: a.token.info.serial, ckaId }) === 'removal') await giveUp();
      await catchUp.call(a.cluster);
    });
    expect([await sweep(), all.token.objects.length]).toEqual([['leftover-may-be-used'], 2]);
    if (when === 'before') expect(await importAtPeer(ckaId)).toMatchObject({ id: 'other#1' });
  },
);

it('keeps an object that a peer imported while its creation was still running', async () => {
  const held = a.token.hold('sign');
  const preparing = start().prepareNext('k', []);
  await held.reached;
  await importAtPeer(all.token.objects[1]);
  await a.cluster.catchUp();
  a.token.fault = ({ kind }) => (kind === 'sign' ? GONE : undefined);
  held.release();
  await expect(preparing).rejects.toMatchObject({ reason: GONE.reason });
  expect([await sweep(), all.token.objects.length]).toEqual([[], 2]);
});

it('keeps the object of a stored version that cannot be read back', async () => {
  vi.spyOn(a.catalog, 'reload').mockRejectedValueOnce(new Error('disk I/O error'));
  await start().prepareNext('k', []);
  expect([a.states('k'), await sweep(), all.token.objects.length]).toEqual([
    ['active', 'pre-activation'],
    [],
    2,
  ]);
});

it('waits for the database, and for an absent member', async () => {
  await leaveObject();
  await cutOff(a);
  expect([await sweep(), all.token.objects.length]).toEqual([['leftover-not-removed'], 2]);
  await cutOff(a, false);
  const absences = portOf(AbsenceRows, a.store);
  await absences.begin(['gone'], ABSENCE);
  expect([await sweep(), all.token.objects.length]).toEqual([['leftover-not-removed'], 2]);
  await absences.end('gone', [ABSENCE.epoch]);
  expect([await sweep(), all.token.objects.length]).toEqual([[], 1]);
});

it("keeps the object if the database's response to its creation was lost", async () => {
  const lost = new Failure('STATE_UNAVAILABLE', 'no response', { performed: 'unknown' });
  vi.spyOn(a.catalog, 'add').mockRejectedValue(lost);
  await expect(start().prepareNext('k', [])).rejects.toThrow('cannot tell whether');
  expect([await sweep(), all.token.objects.length]).toEqual([['leftover-may-be-used'], 2]);
});

it.each([
  ['a copy on a clone', { serial: 'clone' }],
  ['another object with the same short CKA_ID', { label: 'foreign' }],
])('lets an operator import %s of a deleted object', async (_, difference) => {
  const object = { serial: 'first', ckaId: '0101', label: 'k#2~00000001' };
  expect(await claimForRemoval(object)).toBe(true);
  await expect(b.sharedKeys.claims.claimForImport(object)).rejects.toMatchObject({ reason: 'CONFLICT' });
  await expect(b.sharedKeys.claims.claimForImport({ ...object, ...difference })).resolves.toBeUndefined();
});
