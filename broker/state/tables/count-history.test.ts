import { expect, it } from 'vitest';
import { FOREVER, type RetiredCount } from '../../../policy/load/counts.ts';
import { parseKeyPattern } from '../../../policy/rule/pattern.ts';
import { StateStore } from '../sqlite/database.ts';
import { BudgetRows } from './budget-rows.ts';
import { CountHistoryRows, historyRows } from './count-history.ts';
import { FreezeRows } from './freeze-rows.ts';

it('reads the links to one count, and none to a count whose id starts alike', () => {
  const store = new StateStore(':memory:');
  const links = ['a', 'a"', 'a","b', 'ab', 'ä~'].map((to) => ({ to, from: `ü${to}`, until: FOREVER }));
  new BudgetRows(store).raise(historyRows({ links, retired: [] }));
  const rows = new CountHistoryRows(store);
  for (const link of links) expect(rows.linksTo(link.to)).toEqual([link]);
});

it('gives a policy change the frozen rules and every retired count, but no expired link', () => {
  const store = new StateStore(':memory:');
  const retired: RetiredCount = {
    id: 'r',
    kind: 'limit',
    name: 'r',
    measure: '',
    written: '',
    epoch: 1,
    workloads: [],
    keys: [parseKeyPattern('a/*')],
    operations: ['sign'],
    until: 5,
  };
  new BudgetRows(store).raise(historyRows({ links: [{ to: 's', from: 'r', until: 5 }], retired: [retired] }));
  for (const kind of ['rule', 'key']) {
    new FreezeRows(store).put({ kind, subject: `a-${kind}`, reason: '', by: 'lastmile', since: '' });
  }
  expect(new CountHistoryRows(store).history(6)).toEqual({
    links: [],
    retired: [retired],
    frozenRules: ['a-rule'],
  });
});
