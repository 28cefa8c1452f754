/** Judges random sequences of edits by a ledger of the counters that each request was ever charged to. */

import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { type CarryPlan, planCarry } from './carry.ts';
import { readActivePolicy } from './change.ts';
import type { CountHistory } from './counts.ts';
import type { LoadedPolicy } from './load.ts';

const WORKLOADS = ['a', 'b', 'c'].map((name) => `spiffe://example.org/${name}`);
const NOW = Date.parse('2027-03-10T12:00:00Z');

/** Gives each workload to one rule or to none. Each rule has a limit of its own, or a named one. */
const shapes = fc.record({
  rules: fc.array(fc.constantFrom('r', 's', 't', undefined), { minLength: 3, maxLength: 3 }),
  names: fc.record({ r: fc.constantFrom('', '', 'l'), s: fc.constantFrom('', 'l', 'm'), t: fc.constant('') }),
});

function policyOf(
  { rules, names }: { rules: (string | undefined)[]; names: Record<string, string> },
  by: string,
) {
  const limit = { max: 5, per: 'life', by };
  const ids = [...new Set(rules)].filter((id) => id !== undefined);
  const document = {
    version: 1,
    limits: Object.fromEntries(ids.flatMap((id) => (names[id] ? [[names[id], limit]] : []))),
    rules: ids.map((id) => ({
      id,
      workloads: WORKLOADS.filter((_workload, i) => rules[i] === id),
      keys: ['k'],
      operations: ['sign-jwt'],
      limits: [names[id] || limit],
      guards: [{ unique: 'request.jwt.payout' }],
    })),
  };
  const { loaded } = readActivePolicy(Buffer.from(JSON.stringify(document)), {});
  expect(loaded.issues).toEqual([]);
  return loaded;
}

function idOf({ rules }: LoadedPolicy, workload: string, list: 'limits' | 'guards'): string | undefined {
  return rules.find(({ workloads }) => workloads.some(({ text }) => text === workload))?.dynamic?.[list][0]
    ?.id;
}

function withPlan({ links, retired }: CountHistory, plan: CarryPlan): CountHistory {
  return { links: [...links, ...plan.links], retired: [...retired, ...plan.retired] };
}

/** Yields each change that is accepted, with the history after it. */
function* accepted(policies: readonly LoadedPolicy[]) {
  let [before] = policies as [LoadedPolicy];
  let countHistory: CountHistory = { links: [], retired: [] };
  for (const after of policies) {
    const plan = planCarry(before, after, { countHistory, now: NOW });
    if (plan.refusals.length > 0) continue;
    countHistory = withPlan(countHistory, plan);
    yield { before, after, countHistory };
    before = after;
  }
}

async function forSequences(by: string, check: (policies: readonly LoadedPolicy[]) => void): Promise<void> {
  const sequences = fc.array(shapes, { minLength: 2, maxLength: 6 });
  const property = fc.asyncProperty(sequences, async (all) => check(all.map((shape) => policyOf(shape, by))));
  await fc.assert(property, { seed: 132, numRuns: 100 });
}

it.each(['limits', 'guards'] as const)("a workload's %s count all of its earlier uses", async (list) => {
  await forSequences('workload', (policies) => {
    const ledger = new Map(WORKLOADS.map((workload) => [workload, new Set<string>()]));
    for (const { after, countHistory } of accepted(policies)) {
      for (const [workload, charged] of ledger) {
        const id = idOf(after, workload, list);
        if (id === undefined) continue;
        charged.add(id);
        const counted = [id, ...countHistory.links.filter(({ to }) => to === id).map(({ from }) => from)];
        expect(counted).toEqual(expect.arrayContaining([...charged]));
      }
    }
  });
});

it.each(['workload', 'key'])('each accepted edit of limits by %s can be rolled back', async (by) => {
  await forSequences(by, (policies) => {
    for (const { before, after, countHistory } of accepted(policies)) {
      expect(planCarry(after, before, { countHistory, now: NOW }).refusals).toEqual([]);
    }
  });
});
