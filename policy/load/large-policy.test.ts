// @module-tag heavy

import { expect, it } from 'vitest';
import { file } from '../../test/fakes/approvals/quorum-policy.ts';
import { compilePolicy } from '../decide/compile.ts';

it('loads a policy with separate settings for each of 3,000 keys', () => {
  const keys = Array.from({ length: 3000 }, (_, i) => ({
    id: `k${i}`,
    keys: [`app/k${i}`],
    residency: 'eu',
  }));
  expect(compilePolicy(file({ keys }), { hash: 'h' }).keyTerms('app/k2999')?.id).toBe('k2999');
});
