import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { Failure } from '../common/errors/failure.ts';
import { StateStore } from '../state/sqlite/database.ts';
import { EncryptionRows } from '../state/tables/encryption-rows.ts';
import { EncryptionCounter, MAX_ENCRYPTIONS, WARN_ENCRYPTIONS } from './gcm-limits.ts';
import { PendingReservations } from './pending-reservations.ts';

const UNAVAILABLE = { reason: 'STATE_UNAVAILABLE' };
const cluster: { writeBlockedReason: string | undefined } = { writeBlockedReason: undefined };
const log = vi.fn();
let directory: string;
let rows: EncryptionRows;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-pending-'));
  rows = new EncryptionRows(new StateStore(':memory:'));
  cluster.writeBlockedReason = 'read-only';
  log.mockClear();
});
afterEach(() => rmSync(directory, { recursive: true }));

function start(): EncryptionCounter {
  const counter = new EncryptionCounter(
    {
      reserved: async (name, version) => rows.reserved(name, version),
      async reserve(...parameters) {
        if (cluster.writeBlockedReason !== undefined) throw new Failure('STATE_UNAVAILABLE', 'no database');
        return rows.reserve(...parameters);
      },
    },
    log,
  );
  counter.share(cluster, new PendingReservations(directory, log));
  return counter;
}

it('allows exactly 4,096 concurrent encryptions for each version after a start without the database', async () => {
  const counter = start();
  for (const version of [1, 2]) {
    const outcomes = await Promise.allSettled(Array.from({ length: 4100 }, () => counter.take('k', version)));
    expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(4096);
    await expect(counter.take('k', version)).rejects.toMatchObject(UNAVAILABLE);
  }
});

it('counts the blocks of crashed processes once, when the database is back', async () => {
  await start().take('k', 1);
  await start().take('k', 1);
  await start().sendPending();
  cluster.writeBlockedReason = undefined;
  const counter = start();
  await Promise.all([counter.sendPending(), counter.sendPending()]);
  await start().sendPending();
  expect(rows.reserved('k', 1)).toBe(2 * 4096);
});

it('stops a crash loop after 64 blocks of one version', async () => {
  for (let i = 0; i < 64; i++) await start().take('k', 1);
  await expect(start().take('k', 1)).rejects.toMatchObject(UNAVAILABLE);
  await start().take('k', 2);
});

it('reserves nothing locally for a version that has reached half of its limit', async () => {
  rows.reserve('k', 1, WARN_ENCRYPTIONS, MAX_ENCRYPTIONS);
  await expect(start().take('k', 1)).rejects.toMatchObject(UNAVAILABLE);
});

it('stays within the limit if the other members exhaust the version meanwhile', async () => {
  await start().take('k', 1);
  rows.reserve('k', 1, MAX_ENCRYPTIONS - 2 ** 24, MAX_ENCRYPTIONS);
  cluster.writeBlockedReason = undefined;
  await expect(start().take('k', 1)).rejects.toMatchObject({ reason: 'KEY_UNUSABLE' });
  await start().sendPending();
  expect(rows.reserved('k', 1)).toBe(MAX_ENCRYPTIONS - 2 ** 24 + 4096);
});

it('reserves nothing locally after another error than an outage', async () => {
  cluster.writeBlockedReason = undefined;
  vi.spyOn(rows, 'reserve').mockReturnValue(undefined);
  await expect(start().take('k', 1)).rejects.toMatchObject({ reason: 'KEY_UNUSABLE' });
});

it('allows no encryption until the block is stored', async () => {
  const counter = start();
  rmSync(directory, { recursive: true });
  await expect(counter.take('k', 1)).rejects.toMatchObject(UNAVAILABLE);
  mkdirSync(directory);
  await counter.take('k', 1);
});

it.each(['', '[{"name":"k","version":1,"count":-4096}]'])(
  'needs the database if the file holds %j',
  async (text) => {
    const file = join(directory, 'pending-encryptions.json');
    writeFileSync(file, text);
    const counter = start();
    await expect(counter.take('k', 1)).rejects.toMatchObject(UNAVAILABLE);
    expect(log).toHaveBeenCalledWith('warn', expect.stringContaining('delete the file'), expect.anything());
    expect(readFileSync(file, 'utf8')).toBe(text);
    cluster.writeBlockedReason = undefined;
    await counter.take('k', 1);
  },
);
