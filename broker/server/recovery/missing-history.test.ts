import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { statePath } from '../../common/state-files/names.ts';
import { GuessCounter } from '../../keyuse/enforcement/guess-counter.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { SqliteWriter } from '../../state/tables/writes.ts';
import { type HistoryRecord, MissingHistory } from './missing-history.ts';

function newBroker({ label = 'old#1', provenance = 'bound', ckaId = 'ab' } = {}, recorded?: HistoryRecord) {
  const fixture = new KeyUseFixture();
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-history-'));
  onTestFinished(() => fixture.close());
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(statePath(directory, 'newStateMarker'), '');
  const list = vi.fn(async () => ({ objects: [{ ckaId: 'ab', label } as never], cursor: '' }));
  fixture.token.administration.list = list;
  const versions = [{ name: 'old', provenance, objects: [{ ckaId }], takenOff: [] } as never];
  const limit = { entry: 'recovery', max: 5, epoch: 1 };
  const budgets = portOf(BudgetRows, fixture.store);
  const policy = { current: { guessLimits: [limit], guessLimitOf: (): typeof limit | undefined => limit } };
  const open = () =>
    new MissingHistory({
      directory,
      recorded,
      record: async () => undefined,
      catalog: { all: () => versions, versions: () => versions },
      keys: { tokens: [fixture.token] },
      administration: fixture.administration,
      policy,
      budgets,
      log: () => undefined,
    });
  const history = open();
  const counter = new GuessCounter({ state: new SqliteWriter(fixture.store), budgets });
  counter.beforeGuess = (key) => history.beforeGuess(key);
  return {
    token: fixture.token,
    list,
    limit,
    policy,
    history,
    open,
    guess: () => counter.take('old', limit, 'digest'),
  };
}

it('locks the records of an earlier key until the epoch is raised, even if the limit enters the policy later', async () => {
  const { history, policy, limit, guess } = newBroker();
  const limited = policy.current;
  policy.current = { guessLimits: [], guessLimitOf: () => undefined };
  await history.search();
  policy.current = limited;
  await expect(guess()).rejects.toThrow('counters were lost');
  limit.entry = 'renamed';
  await expect(guess()).rejects.toThrow('counters were lost');
  limit.epoch = 2;
  await guess();
});

it('honours an epoch that was raised before the import', async () => {
  const { limit, guess } = newBroker(
    {},
    { history: 'discarded', why: '', epochs: [{ entry: 'recovery', epoch: 1 }] },
  );
  limit.epoch = 2;
  await guess();
});

it('locks a key that is unwrapped again, unless nothing was lost', async () => {
  const unwrapped = { provenance: 'imported', ckaId: 'cd' };
  const { history, guess } = newBroker(unwrapped);
  await expect(guess()).rejects.toMatchObject({ reason: 'BUSY' });
  await history.search();
  await expect(guess()).rejects.toThrow('counters were lost');
  await newBroker(unwrapped, { history: 'nothing-lost', why: '', epochs: [] }).guess();
});

it('does not lock keys that this broker created', async () => {
  const { history, guess } = newBroker({ provenance: 'created', ckaId: 'cd' });
  await history.search();
  expect(history.isAlerting).toBe(true);
  await expectAlarm('history-missing', history.alarms());
  await guess();
});

it('does not lock keys whose counters the cluster has', async () => {
  await newBroker({}, { history: 'missing', why: '', epochs: [], onlyLog: true }).guess();
});

it.each([{ label: 'Key #1' }, { provenance: 'created' }])(
  'searches once, and raises no alert for %j',
  async (object) => {
    const { history, open, list, guess } = newBroker(object);
    await history.search();
    await open().search();
    expect([history.isAlerting, list.mock.calls.length]).toEqual([false, 1]);
    await guess();
  },
);

it('searches a token that was down at the first start after a restart', async () => {
  const { history, open, token } = newBroker();
  token.setState('down');
  await history.search();
  token.setState('ready');
  const restarted = open();
  await restarted.search();
  expect([history.isAlerting, restarted.isAlerting]).toEqual([false, true]);
});

it('allows no guess at an imported key until the search has succeeded', async () => {
  const { history, list, guess } = newBroker();
  list.mockRejectedValueOnce(new Error('device error'));
  await history.search();
  await expect(guess()).rejects.toMatchObject({ reason: 'BUSY' });
  await history.search();
  await expect(guess()).rejects.toThrow('counters were lost');
});
