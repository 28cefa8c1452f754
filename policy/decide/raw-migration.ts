/** Decides a re-encryption that gives a record its first context, which also needs permission to read the record. */

import type { Allowance, Decision, DecisionInputs, KeyUseQuery } from '../decision.ts';
import { allowances, rank, rulesOf } from './delegation.ts';

const NEEDED = {
  'decrypt-raw': 'a raw ciphertext needs the operation decrypt-raw',
  decrypt: 'adding an encryption context needs the operation decrypt without a context',
} as const;

/** Returns the operation that a migration needs besides `re-encrypt`, or undefined for any other request. */
export function readOperationOf(inputs: DecisionInputs | undefined): keyof typeof NEEDED | undefined {
  if (inputs?.isRawMigration === true) return 'decrypt-raw';
  if (inputs?.addsContext === true) return 'decrypt';
  return undefined;
}

/**
 * A use is charged to one rule. If two rules allow the halves, only one of them may have limits or a quorum.
 * Returns undefined if the request is no migration.
 */
export function decideMigration(
  query: KeyUseQuery,
  decide: (half: KeyUseQuery) => Decision,
): Decision | undefined {
  const operation = readOperationOf(query.decisionInputs);
  if (query.decisionInputs === undefined || operation === undefined) return undefined;

  const decisionInputs = { ...query.decisionInputs, isRawMigration: false, addsContext: false };
  const write = decide({ ...query, decisionInputs });
  if (write.effect === 'deny') return write;

  // The context belongs to the new ciphertext, and proves nothing about the old one.
  const unbound = { ...decisionInputs, encryption: undefined };
  const read = decide({ ...query, operation, decisionInputs: unbound });
  if (read.closedWindows !== undefined) return read;
  if (read.effect === 'deny') return { missing: [NEEDED[operation]], ...read };

  const observed = [...(read.observed ?? []), ...(write.observed ?? [])];
  const both = { ...write, ...read, ...(observed.length > 0 && { observed }) };
  if (read.alternatives === undefined && write.alternatives === undefined) return both;

  const alternatives = jointAllowances(allowances(read), allowances(write));
  const [best] = alternatives;
  if (best !== undefined) return { ...both, rule: best.rule, alternatives };
  const missing = [
    `rules ${read.rule} and ${write.rule} both have limits or a quorum, or one is for emergencies: allow both operations in one`,
  ];
  return { effect: 'deny', rule: '', policyHash: read.policyHash, missing };
}

/** Returns the ways to allow both halves with one charge, cheapest first. */
function jointAllowances(reads: readonly Allowance[], writes: readonly Allowance[]): Allowance[] {
  const joint: Allowance[] = [];
  for (const read of reads) {
    for (const write of writes) {
      const charged = chargedAllowance(read, write);
      if (charged === undefined) continue;
      joint.push({ ...charged, isOpenAt: (...at) => read.isOpenAt(...at) && write.isOpenAt(...at) });
    }
  }
  return joint.sort((a, b) => rank(a) - rank(b));
}

/** Returns the allowance to charge, or undefined if two different rules would both need a charge. */
function chargedAllowance(read: Allowance, write: Allowance): Allowance | undefined {
  if (includesRules(read, write)) return read;
  if (includesRules(write, read)) return write;
  if (addsNothing(write, read)) return read;
  if (addsNothing(read, write)) return write;
  return undefined;
}

function includesRules(wide: Allowance, narrow: Allowance): boolean {
  return new Set(rulesOf(wide)).isSupersetOf(new Set(rulesOf(narrow)));
}

/** True if charging only `charged` skips no limit, approval or emergency notification of the other half. */
function addsNothing({ limits, quorum, isBreakGlass }: Allowance, charged: Allowance): boolean {
  if (limits.length > 0 || quorum !== undefined) return false;
  return !isBreakGlass || charged.isBreakGlass === true;
}
