/** Tests the steps for an exposed key that has the renewal CA's name, which `audit.key` allows. */

import { expect, it } from 'vitest';
import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import { draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { spread } from '../../../test/fakes/audit/spread-history.ts';
import { mergeFacts } from '../../incident/impact/assessment.ts';
import { assessImpact } from '../../incident/impact/impact.ts';
import { nextSteps } from './next-steps.ts';

const proof = (key: string) =>
  draftOf('api', { kind: 'key-proof', operation: 'prove', key, version: 1, performed: 'yes' });
const renewal = draftOf('api', {
  operation: 'sign-renewal',
  key: RENEWAL_CA_KEY,
  version: 1,
  performed: 'yes',
});

async function stepsFor(name: string, history: ReturnType<typeof draftOf>[]): Promise<string> {
  await using one = await spread(history, ['a'], () => 0);
  const facts = await assessImpact(one.logs, { suspects: [{ kind: 'key', name }], limit: 50 }, one.now);
  return nextSteps(mergeFacts(facts, 50)).join('\n');
}

it.each([RENEWAL_CA_KEY, 'lastmile/log'])(
  'replaces %s as the log key if the log has no other',
  async (key) => {
    const steps = await stepsFor(key, [proof(key)]);
    expect(steps).toContain('audit rotate-key');
    expect(steps).toContain('new verifier key');
    expect(steps).not.toContain('ca issue');
  },
);

it.each([
  ['the log has another key', proof('lastmile/log')],
  ['it has signed a renewal', renewal],
])('replaces the renewal CA if %s', async (_, evidence) => {
  const steps = await stepsFor(RENEWAL_CA_KEY, [proof(RENEWAL_CA_KEY), evidence]);
  expect(steps).toContain('ca issue');
  expect(steps).not.toContain('audit rotate-key');
});
