// Tests budget and guard recovery for a stale state when pruned audit entries are missing from the archive.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import { AgedLog, DAY_MS } from '../../../test/fakes/audit/aged-log.ts';
import { draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import type { Approvals } from '../../approvals/request/approval-requirement.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { StateDifferences } from '../../server/recovery/differences.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { GuardRows } from '../../state/tables/guard-rows.ts';
import { openEnforcement } from './open-enforcement.ts';

const use = (amount: number) =>
  draftOf('a', {
    inputs: { charges: ['', ['life', 'r', amount, 0]], guards: [['height', 'm', `${amount}`]] },
  });

let aged: AgedLog;
let audit: Sequencer;
let stateDirectory: string;
beforeEach(async () => {
  aged = new AgedLog();
  audit = await aged.begin(use(5));
  await audit.retention.run();
  stateDirectory = mkdtempSync(join(tmpdir(), 'lastmile-consumption-'));
  return async () => {
    await aged.close();
    rmSync(stateDirectory, { recursive: true });
  };
});

/** @returns how much of the budget is used after a start with this state */
async function start(store: StateStore): Promise<number | undefined> {
  const others = { approvals: {} as Approvals, differences: new StateDifferences(), log: () => undefined };
  await (await openEnforcement({ ...others, audit, store, stateDirectory })).close();
  return new BudgetRows(store).used('life', '');
}

it('rebuilding the usage counter database (limits.db) preserves spent budgets even if the state database is outdated', async () => {
  const [one, other] = [new StateStore(':memory:'), new StateStore(':memory:')];
  expect([await start(one), await start(other)]).toEqual([5, 5]);
  await audit.append(use(3));
  audit.retention.configure(undefined);
  rmSync(join(stateDirectory, 'limits.db'));
  expect([await start(one), await start(one), await start(other)]).toEqual([8, 8, 8]);
});

it.each(['kept', 'lost'])(
  'refuses to start if usage missing from the state database is only in an unavailable audit archive (limits.db %s)',
  async (index) => {
    if (index === 'kept') await start(new StateStore(':memory:'));
    const store = new StateStore(':memory:');
    audit.retention.configure(undefined);
    await expect(start(store)).rejects.toThrow(/the archive lacks/);
    audit.retention.configure({ keepMs: 7 * DAY_MS, archive: aged.archive });
    expect(await start(store)).toBe(5);
    expect(new GuardRows(store).heads()).toHaveLength(1);
  },
);
