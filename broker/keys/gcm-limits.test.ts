import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { AnswerLost, type Awkwardness, awkward } from '../../test/fakes/cluster/awkward-store.ts';
import { MemoryCluster, once } from '../../test/fakes/cluster/memory-cluster.ts';
import { encryptionsIn } from '../../test/fakes/cluster/stores.ts';
import { rejectionOf } from '../../test/fakes/runner/rejection.ts';
import { Failure } from '../common/errors/failure.ts';
import { StateStore } from '../state/sqlite/database.ts';
import { asPort, portOf } from '../state/sqlite/port.ts';
import { EncryptionRows } from '../state/tables/encryption-rows.ts';
import { EncryptionCounter, MAX_ENCRYPTIONS, RecentIvs, WARN_ENCRYPTIONS } from './gcm-limits.ts';

const BLOCK = 65_536;

const refusalOf = (use: Promise<void>): Promise<Failure> => rejectionOf(use, Failure);

describe('EncryptionCounter', () => {
  let directory: string;
  let store: StateStore;
  let warnings: [string, number][];
  const newCounter = (): EncryptionCounter =>
    encryptionsIn(store, (keyId, reserved) => warnings.push([keyId, reserved]));

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'lastmile-count-'));
    store = new StateStore(join(directory, 'state.db'));
    warnings = [];
  });
  afterEach(() => {
    store.close();
    rmSync(directory, { recursive: true });
  });

  it("persists a reservation against the key's AES-GCM limit before allowing each encryption", async () => {
    const counter = newCounter();
    expect(await counter.reserved('k', 1)).toBe(0);
    for (let used = 1; used <= 2 * BLOCK + 1; used++) {
      await counter.take('k', 1);
      if (used % 4096 === 0 || used % BLOCK <= 1) {
        expect(new EncryptionRows(store).reserved('k', 1)).toBeGreaterThanOrEqual(used);
      }
    }
    expect(await counter.reserved('k', 1)).toBe(3 * BLOCK);
  });

  it('counts a reserved block of encryptions as fully used after a crash, so it never undercounts', async () => {
    await newCounter().take('k', 1);
    store.close();
    store = new StateStore(join(directory, 'state.db'));
    const afterwards = newCounter();
    expect(await afterwards.reserved('k', 1)).toBe(BLOCK);
    await afterwards.take('k', 1);
    expect(await afterwards.reserved('k', 1)).toBe(2 * BLOCK);
  });

  it('allows no encryption if the reservation cannot be persisted', async () => {
    const counter = newCounter();
    store.close();
    await expect(counter.take('k', 1)).rejects.toThrow();
    store = new StateStore(join(directory, 'state.db'));
    expect(new EncryptionRows(store).reserved('k', 1)).toBe(0);
  });

  it('counts each key and version separately', async () => {
    const counter = newCounter();
    await counter.take('k', 1);
    await counter.take('k', 2);
    await counter.take('k2', 1);
    expect([
      await counter.reserved('k', 1),
      await counter.reserved('k', 2),
      await counter.reserved('k2', 1),
    ]).toEqual([BLOCK, BLOCK, BLOCK]);
    expect(await counter.reserved('k', 3)).toBe(0);
  });

  it('allows exactly 2^32 encryptions per key version, and still refuses more after a restart', async () => {
    new EncryptionRows(store).reserve('k', 1, MAX_ENCRYPTIONS - BLOCK, MAX_ENCRYPTIONS);
    const counter = newCounter();
    for (let i = 0; i < BLOCK; i++) await counter.take('k', 1);
    expect(await counter.reserved('k', 1)).toBe(MAX_ENCRYPTIONS);
    for (const asked of [counter, newCounter()]) {
      const refusal = await refusalOf(asked.take('k', 1));
      expect(refusal).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
      expect(refusal.message).toContain('new version');
    }
    expect(new EncryptionRows(store).reserved('k', 1)).toBe(MAX_ENCRYPTIONS);
  });

  it('refuses to encrypt when a key is too close to its AES-GCM usage limit to reserve another batch of encryptions', async () => {
    new EncryptionRows(store).reserve('k', 1, MAX_ENCRYPTIONS - BLOCK + 1, MAX_ENCRYPTIONS);
    expect((await refusalOf(newCounter().take('k', 1))).reason).toBe('KEY_UNUSABLE');
  });

  it('warns once when a key version reaches half of its maximum number of AES-GCM encryptions', async () => {
    new EncryptionRows(store).reserve('k', 1, WARN_ENCRYPTIONS - 2 * BLOCK, MAX_ENCRYPTIONS);
    const counter = newCounter();
    for (let i = 0; i < BLOCK; i++) await counter.take('k', 1);
    expect(warnings).toEqual([]);
    for (let i = 0; i < 2 * BLOCK; i++) await counter.take('k', 1);
    expect(warnings).toEqual([['k#1', WARN_ENCRYPTIONS]]);
  });
});

describe('EncryptionCounter with a shared store', () => {
  const awkwardCounter = (rows: EncryptionRows, awkwardness?: Awkwardness): EncryptionCounter =>
    new EncryptionCounter(awkward(asPort(rows), awkwardness), () => undefined);

  it('reserves only one block of encryption counts in the store for 1,000 concurrent encryptions', async () => {
    const rows = new EncryptionRows(new StateStore(':memory:'));
    const counter = awkwardCounter(rows);
    await Promise.all(Array.from({ length: 1000 }, () => counter.take('k', 1)));
    expect(rows.reserved('k', 1)).toBe(BLOCK);
  });

  it("reserves more of a key's AES-GCM usage limit in the database before concurrent encryptions exceed the amount reserved so far", async () => {
    const rows = new EncryptionRows(new StateStore(':memory:'));
    const counter = awkwardCounter(rows);
    let used = 0;
    const use = async (): Promise<void> => {
      await counter.take('k', 1);
      used += 1;
      expect(rows.reserved('k', 1)).toBeGreaterThanOrEqual(used);
    };
    for (let i = 0; i < BLOCK - 3; i++) await counter.take('k', 1);
    used = BLOCK - 3;
    await Promise.all(Array.from({ length: 10 }, use));
    expect(rows.reserved('k', 1)).toBe(2 * BLOCK);
  });

  it("lets only one of two competing brokers reserve the last encryptions left under a key's AES-GCM usage limit", async () => {
    const rows = new EncryptionRows(new StateStore(':memory:'));
    rows.reserve('k', 1, MAX_ENCRYPTIONS - BLOCK, MAX_ENCRYPTIONS);
    const outcomes = await Promise.allSettled(
      [awkwardCounter(rows), awkwardCounter(rows)].map((counter) => counter.take('k', 1)),
    );
    expect(outcomes.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
    expect(rows.reserved('k', 1)).toBe(MAX_ENCRYPTIONS);
  });

  it("fails an encryption if the database's reply to a counter reservation is lost, and reserves a new range for the next one", async () => {
    const rows = new EncryptionRows(new StateStore(':memory:'));
    let isLost = true;
    const counter = awkwardCounter(rows, { isLost: () => isLost });
    await expect(counter.take('k', 1)).rejects.toThrow(AnswerLost);
    isLost = false;
    await counter.take('k', 1);
    expect(rows.reserved('k', 1)).toBe(2 * BLOCK);
  });
});

describe('RecentIvs', () => {
  it('rejects a repeated IV for the same key, and an all-zero IV', () => {
    const ivs = new RecentIvs();
    const iv = randomBytes(12);
    expect(ivs.admit('k#1', iv)).toBe(true);
    expect(ivs.admit('k#1', Buffer.from(iv))).toBe(false);
    expect(ivs.admit('k#2', iv)).toBe(true);
    expect(ivs.admit('k#1', Buffer.alloc(12))).toBe(false);
  });

  it('rejects a repeated or all-zero 16-byte AES-GCM IV generated by an HSM', () => {
    const ivs = new RecentIvs();
    const admitted = [1, 1, 0].map((byte) => ivs.admit('k#1', Buffer.alloc(16, byte)));
    expect(admitted).toEqual([true, false, false]);
  });

  it.each([0, 8, 11, 17, 32])('rejects an AES-GCM IV with the invalid length of %i bytes', (bytes) => {
    expect(new RecentIvs().admit('k#1', Buffer.alloc(bytes, 1))).toBe(false);
  });

  it("compares an IV's bytes, not its backing buffer", () => {
    const ivs = new RecentIvs();
    const shared = randomBytes(36);
    expect(ivs.admit('k#1', shared.subarray(0, 12))).toBe(true);
    expect(ivs.admit('k#1', shared.subarray(12, 24))).toBe(true);
    expect(ivs.admit('k#1', new Uint8Array(shared.subarray(12, 24)))).toBe(false);
  });

  it('evicts the oldest IV at capacity', () => {
    const ivs = new RecentIvs(3);
    const [a, b, c, d] = [1, 2, 3, 4].map((value) => Buffer.alloc(12, value)) as [
      Buffer,
      Buffer,
      Buffer,
      Buffer,
    ];
    for (const iv of [a, b, c, d]) expect(ivs.admit('k#1', iv)).toBe(true);
    for (const iv of [b, c, d]) expect(ivs.admit('k#1', iv)).toBe(false);
    expect(ivs.admit('k#1', a)).toBe(true);
  });
});

describe('EncryptionCounter in a cluster', () => {
  async function start(all: MemoryCluster) {
    const members = await all.startAll();
    return members.map((member) => {
      const counter = new EncryptionCounter(portOf(EncryptionRows, member.store), () => undefined);
      counter.share(member.cluster);
      return { ...member, counter, rows: new EncryptionRows(member.store) };
    });
  }

  it("reserves part of a key's AES-GCM encryption limit in advance, and stores no exact usage count in the shared database", async () => {
    await using all = new MemoryCluster(['a', 'b']);
    const [a, b] = await start(all);
    for (const { counter } of [a!, b!]) counter.expect('k', 1);
    await once(a!, () => a!.rows.reserved('k', 1) === 2 * 4096);
    await a!.counter.take('k', 1);
    await once(b!, () => b!.rows.reserved('k', 1) === 2 * 4096 + BLOCK);
    a!.counter.mark(a!.rows)();
    expect(a!.rows.count('k', 1).used).toBe(0);
  });

  it('during a database outage, allows only the encryptions reserved in advance, then fails with STATE_UNAVAILABLE', async () => {
    await using all = new MemoryCluster(['a']);
    const a = (await start(all))[0]!;
    a.counter.expect('k', 1);
    await once(a, () => a.rows.reserved('k', 1) === 4096);
    a.line.isCut = true;
    await once(a, () => a.cluster.writeBlockedReason !== undefined);
    for (let used = 0; used < 4096; used++) await a.counter.take('k', 1);
    expect((await refusalOf(a.counter.take('k', 1))).reason).toBe('STATE_UNAVAILABLE');
    a.line.isCut = false;
    await once(a, () => a.cluster.writeBlockedReason === undefined);
    await a.counter.take('k', 1);
  });
});
