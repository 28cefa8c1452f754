import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { STATE_SCHEMA, StateStore } from '../../state/sqlite/database.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { historyRows } from '../../state/tables/count-history.ts';
import { claimLogFormat } from './log-format.ts';
import { parsedOnce, RollbackTarget, rollbackBlocker } from './rollback.ts';

let logDirectory: string;
beforeEach(async () => {
  logDirectory = mkdtempSync(join(tmpdir(), 'lastmile-way-back-'));
  await claimLogFormat(logDirectory);
});
afterEach(() => rmSync(logDirectory, { recursive: true }));

const from = (stateSchema: number) =>
  rollbackBlocker({ logDirectory, stateDirectory: '/state', stateSchema });

it('allows rollback to an earlier build that uses the same storage formats', async () => {
  expect(await from(STATE_SCHEMA)).toBe('');
});

it('names the state database backup needed for a rollback if only the database schema changed', async () => {
  expect(await from(STATE_SCHEMA - 1)).toContain(`/state/state.schema-${STATE_SCHEMA - 1}.db`);
});

it.each([STATE_SCHEMA, STATE_SCHEMA - 1])(
  'offers no rollback if the audit log gains a new entry kind',
  async (schema) => {
    const file = join(logDirectory, 'format');
    writeFileSync(file, readFileSync(file, 'utf8').replace(' freeze:rule', ''));
    expect(await from(schema)).toMatch(
      /cannot read the log, which now has a newer format.*stay on this build/,
    );
  },
);

it('warns of a rollback to a build without capabilities only while a count is carried', async () => {
  const store = new StateStore(':memory:');
  onTestFinished(() => store.close());
  const data = { store, catalog: { all: () => [] }, activePolicy: async () => undefined };
  const warnings = () => new RollbackTarget({ features: [] }).problems('warns', data);
  const carryUntil = (until: number) =>
    new BudgetRows(store).raise(historyRows({ links: [{ to: 'new', from: 'old', until }], retired: [] }));
  expect(await warnings()).toEqual([]);
  carryUntil(1);
  expect(await warnings()).toEqual([]);
  carryUntil(Number.MAX_SAFE_INTEGER);
  expect(await warnings()).toEqual([expect.stringContaining('forgets what renamed')]);
});

it('leaves no rejection unhandled if the state database fails', async () => {
  const store = new StateStore(':memory:');
  store.close();
  const data = { store, catalog: { all: () => [] }, activePolicy: async () => undefined };
  // Vitest fails the run on an unhandled rejection.
  await expect(new RollbackTarget({ features: [] }).problems('warns', data)).rejects.toThrow();
});

it('parses each active policy once for all polls, and again after a failure', async () => {
  let hash = 'first';
  const parse = vi.fn(async (parsed: string) => ({ parsed }) as never);
  const activePolicy = parsedOnce(() => hash, parse);
  await Promise.all([activePolicy(), activePolicy()]);
  expect(await activePolicy()).toEqual({ parsed: 'first' });
  expect(parse).toHaveBeenCalledOnce();

  hash = 'second';
  parse.mockRejectedValueOnce(new Error('EIO'));
  await expect(activePolicy()).rejects.toThrow('EIO');
  expect(await activePolicy()).toEqual({ parsed: 'second' });
});
