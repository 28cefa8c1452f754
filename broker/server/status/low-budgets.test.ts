import { expect, it } from 'vitest';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { lowBudgetAlarms, lowCounterCount } from './low-budgets.ts';

it('warns instead of failing the status if the budgets cannot be read', async () => {
  const low = () => Promise.reject(new Error('database disk image is malformed'));
  const { summary } = await expectAlarm('budgets-unreadable', await lowBudgetAlarms({ low }));
  expect(summary).toBe('the budgets cannot be read: database disk image is malformed');
});

it('says when a lost count ends, and joins the budgets after the third', async () => {
  const resetsAt = '2030-01-01T00:00:00.000Z';
  const counters = [...'abcde'].map((limit) => ({ limit, subject: '', resetsAt, isLost: true }));
  const alarms = await lowBudgetAlarms({ low: async () => ({ counters, omitted: 1 }) });
  expect(lowCounterCount(alarms)).toBe(6);
  expect((await expectAlarm('budget-count-lost', alarms)).remedy).toContainEqual({
    untilMs: Date.parse(resetsAt),
  });
  expect(await expectAlarm('budget-low', alarms)).toMatchObject({
    about: ['d', 'e'],
    summary: expect.stringContaining('3 besides those shown'),
  });
});
