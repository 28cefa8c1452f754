import { expect, it } from 'vitest';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { idleRuleAlarms, observingAlarms } from './policy-rules.ts';

it('asks for a change of the policy only once a dry run has ended', async () => {
  let now = 0;
  const alarms = () => observingAlarms({ observing: [{ rule: 'trial', until: 1000 }] }, now);
  await expectRemedy('rule-observing', alarms, ({ remedy }) => {
    now = remedy[0].untilMs;
  });
  expect((await expectAlarm('rule-observation-ended', alarms())).about).toEqual(['trial']);
});

it('raises an alarm instead of failing the status if the rules cannot be checked', async () => {
  const policy = { ruleIssues: () => Promise.reject(new Error('EIO')) };
  const { summary } = await expectAlarm('policy-unchecked', await idleRuleAlarms(policy, 'policy.yaml'));
  expect(summary).toContain('EIO');
});
