import { expect, it } from 'vitest';
import { CUT_OFF, cutOffSubject } from '../../state/cut-offs.ts';
import { policyMetrics } from './policy-metrics.ts';

it('counts the cut-off of an incident as a freeze, but not that of a removed workload', () => {
  const cutOff = { workload: 'spiffe://example.org/w', time: '2027-01-09T10:00:00.000Z', admitted: [] };
  const list = () =>
    [cutOff, { ...cutOff, isRemoval: true }].map((one) => ({ kind: CUT_OFF, subject: cutOffSubject(one) }));
  const metrics = policyMetrics({ enforcement: {}, freezes: { list } }, undefined);
  expect(metrics.freezes()).toMatchObject({ [CUT_OFF]: 1, key: 0 });
});
