// @module-tag heavy

import { expect, it } from 'vitest';
import { readPolicyRequest } from '../../../broker/api/approver-pages/pages/policy-request.ts';
import { gainedPowers, unnamed } from '../../fakes/policy/gained-powers.ts';
import { policyChanges, requestFor } from '../../fakes/policy/policy-requests.ts';
import { SEED } from '../../fakes/runner/seed.ts';

const CHANGES = 300;

it('a request names each power that the access model gains, with its holder, and the dangerous ones first', async () => {
  const kinds = new Set<string>();
  let harmless = 0;
  for (const { before, after } of policyChanges(SEED).take(CHANGES)) {
    const { text } = await requestFor(before, after);
    const { gains } = readPolicyRequest(text);
    const powers = gainedPowers(before, after);
    expect(unnamed(powers, gains).slice(0, 3), `${before}\n${after}\n${text}`).toEqual([]);
    const marks = gains.map(({ isDangerous }) => Number(isDangerous));
    expect(marks).toEqual(marks.toSorted().toReversed());
    expect(text).not.toMatch(/somebody may gain|undefined|\[object/);
    for (const { kind } of powers) kinds.add(kind);
    if (gains.length === 0) harmless++;
  }
  // Neither a generator that misses a kind of power nor a request that calls everything a gain may pass.
  expect(kinds).toEqual(new Set(['call', 'own', 'vote', 'use', 'fewer votes', 'destroy sooner']));
  expect(harmless).toBeGreaterThan(CHANGES / 20);
});
