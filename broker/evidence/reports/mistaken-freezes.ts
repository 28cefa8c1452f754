/** Recognises a lifted freeze that concerned no request of an incident, as after a mistyped name. */

import { assessImpact } from '../../incident/impact/impact.ts';
import { holdsCredentials } from '../../incident/impact/recovery.ts';
import type { ImpactQuery } from '../../incident/impact/report.ts';
import { countsOf, type Logs } from './log-records.ts';

type Selector = Pick<ImpactQuery, 'suspects' | 'claims'>;

interface Frozen {
  readonly kind: string;
  readonly name: string;
}

/**
 * Returns those of `lifted` that the verdict ignores. The period has no end, because a request after the unfreeze may be
 * an attacker's. If the logs lack part of the period, the report has that gap, and so never says "contained".
 */
export async function mistakenFreezes<T extends Frozen>(
  logs: Logs,
  lifted: readonly T[],
  since: string,
  now: number,
): Promise<T[]> {
  if (lifted.length === 0) return [];
  // One count spares most workloads their own assessment.
  const workload = lifted.filter(({ kind }) => kind === 'workload').map(({ name }) => name);
  const rows = workload.length > 0 ? await countsOf(logs, { workload, since }, 'workload') : [];
  const active = new Set(rows.map((row) => row.workload));
  const mistaken: T[] = [];
  for (const one of lifted.filter(({ name }) => !active.has(name))) {
    const selector = selectorOf(one);
    if (selector !== undefined && (await isUninvolved(logs, selector, since, now))) mistaken.push(one);
  }
  return mistaken;
}

/** The broker refuses a mistyped name of any other kind. */
function selectorOf({ kind, name }: Frozen): Selector | undefined {
  if (kind === 'workload' || kind === 'subject' || kind === 'credential') {
    return { suspects: [{ kind, name }] };
  }
  return kind === 'claim' ? claimSelector(name) : undefined;
}

/** @param text `ISSUER:NAME=VALUE` */
export function claimSelector(text: string): Selector | undefined {
  const [, issuer, claim = '', value = ''] = /^([^:]+):([^=]+)=(.+)$/s.exec(text) ?? [];
  if (issuer === undefined) return undefined;
  return { suspects: [{ kind: 'issuer', name: issuer }], claims: new Map([[claim, [value]]]) };
}

/** An assessment also finds the requests of derived logins, which have another name. */
async function isUninvolved(logs: Logs, selector: Selector, since: string, now: number): Promise<boolean> {
  const assessed = await assessImpact(logs, { ...selector, since, limit: 1 }, now);
  if (assessed.some(({ facts }) => facts.activity.length > 0)) return false;
  const isUnknownName = assessed.every(({ unmatched }) => unmatched.length > 0);
  if (selector.suspects.every(holdsCredentials)) {
    // Replacing a real workload's credentials is a response, and its verdict rests on the cut-off.
    return isUnknownName || !assessed.some(({ facts }) => facts.suspects.some(({ recovery }) => recovery));
  }
  // An entry may lack a credential's key or a claim, which any further gap can mean.
  return isUnknownName && assessed.every(({ facts, unmatched }) => facts.gaps.length === unmatched.length);
}
