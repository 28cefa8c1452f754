import { expect, it } from 'vitest';
import { expectAlarm } from '../../../test/fakes/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { lowBudgetAlarms } from './low-budgets.ts';

it('warns instead of failing the status if the budgets cannot be read', async () => {
  const low = () => Promise.reject(new Error('database disk image is malformed'));
  expect(warningsOf([await expectAlarm('budgets-unreadable', await lowBudgetAlarms({ low }))])).toEqual([
    'the budgets cannot be read: database disk image is malformed',
  ]);
});
