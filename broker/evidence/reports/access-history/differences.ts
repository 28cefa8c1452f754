/** Compares the access models before and after a step. */

import {
  administratorFacts,
  type FactDifference,
  factDifferences,
  freezeFacts,
} from '../../../../policy/diff/access-facts.ts';
import type { WrittenChange } from '../../../../policy/diff/fact-gains.ts';
import { policyDifferences } from '../../../../policy/diff/ranked-change.ts';
import type { PastPolicies } from './past-policies.ts';
import type { AccessState, AccessStep } from './steps.ts';

export interface Comparison {
  readonly differences: readonly FactDifference[];
  /** From `differingParts`. Both are empty if the policy did not change. */
  readonly written: WrittenChange;
}

const SAME_POLICY: WrittenChange = { before: { version: 1 }, after: { version: 1 } };

/** Returns undefined if a part that may have changed is not known in one of the models. */
export async function compareModels(
  step: AccessStep,
  policies: PastPolicies,
): Promise<Comparison | undefined> {
  const ofPolicy = await comparePolicies(step, policies);
  const ofAdministrators = administratorDifferences(step);
  if (ofPolicy === undefined || ofAdministrators === undefined) return undefined;
  return {
    ...ofPolicy,
    differences: [...ofAdministrators, ...ofPolicy.differences, ...freezeDifferences(step)],
  };
}

/** An administrator of one member can change what the whole cluster shares, so each member's list counts. */
export function administratorsOf({ administrators }: AccessState): string[] {
  return [...new Set([...administrators.values()].flatMap((own) => own ?? []))];
}

export function administratorDifferences({ before, after }: AccessStep): FactDifference[] | undefined {
  if (before.administrators === after.administrators) return [];
  const isKnown = [before, after].every(
    ({ administrators }) => ![...administrators.values()].includes(undefined),
  );
  if (!isKnown) return undefined;
  return factDifferences(
    administratorFacts(administratorsOf(before)),
    administratorFacts(administratorsOf(after)),
  );
}

export function freezeDifferences({ before, after }: AccessStep): FactDifference[] {
  if (after.freezes === undefined || after.freezes === before.freezes) return [];
  return factDifferences(freezeFacts(after.freezes.removed), freezeFacts(after.freezes.added));
}

async function comparePolicies(
  { before, after }: AccessStep,
  policies: PastPolicies,
): Promise<Comparison | undefined> {
  if (before.policy === after.policy) return { differences: [], written: SAME_POLICY };
  if (before.policy === undefined || after.policy === undefined) return undefined;
  const written = await policies.differingParts(before.policy, after.policy);
  return written && { differences: policyDifferences(written), written };
}
