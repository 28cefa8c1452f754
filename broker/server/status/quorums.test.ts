import { expect, it } from 'vitest';
import { compilePolicy } from '../../../policy/decide/compile.ts';
import { GROUPS, policyOf, QUORUM, RULE } from '../../../test/fakes/approvals/quorum-policy.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { guardingOnly } from '../../../test/fakes/policy/lifecycle-methods.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { quorumAlarms } from './quorums.ts';

const policy = compilePolicy(
  policyOf(
    QUORUM,
    {},
    {
      groups: { ...GROUPS, 'on-call': ['anna'] },
      governance: { approvals: 3, of: ['treasury', 'on-call'], within: '1d' },
      lifecycle: [
        {
          id: 'new-keys',
          ...guardingOnly('Admin.CreateKey'),
          keys: ['**'],
          quorum: { ...QUORUM, approvals: 1 },
        },
      ],
    },
  ),
  { hash: 'h' },
);

it.each([
  [[], undefined],
  // An approver in two groups counts once.
  [['ben'], 'governance (2 of 3)'],
  [['anna', 'ben'], `governance (1 of 3), ${RULE.id} (1 of 2)`],
  [['anna', 'ben', 'cleo'], `governance (0 of 3), new-keys (0 of 1), ${RULE.id} (0 of 2)`],
])(
  'with the approvers %j frozen, warns that these rules can no longer reach their quorum: %s',
  (frozen: string[], named) => {
    const warnings = warningsOf(quorumAlarms(policy, ({ id }) => frozen.includes(id)));
    expect(warnings).toEqual(named === undefined ? [] : [expect.stringContaining(`for: ${named}; `)]);
  },
);

it('names the approvers to unfreeze', async () => {
  const alarm = await expectAlarm(
    'quorum-frozen',
    quorumAlarms(policy, ({ id }) => id === 'ben'),
  );
  expect(commandsOf(alarm)).toEqual([['unfreeze', 'approver', 'ben', '--reason', 'advised']]);
});
