/** Compares the access that a policy grants with the use that the audit log shows. */

import { escapedTerms } from '../load/lacking-terms.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { PatternIndex } from '../rule/pattern-index.ts';
import { isForEmergencies } from '../terms/emergency.ts';
import type { AccessModel } from './access-model.ts';

/** `uses` covers the review period. `lastUsed` (RFC 3339) covers the whole log, and is empty if never used. */
export interface Usage {
  readonly workload: string;
  readonly key: string;
  readonly operation: string;
  readonly uses: number;
  readonly lastUsed: string;
}

type Activity = Pick<Usage, 'uses' | 'lastUsed'>;
/** `frozen` lists the kinds of the freezes that stop the permission under any of its rules. */
type Granted = Usage & { readonly rules: string[]; frozen: string[] };

interface Wildcard {
  rule: string;
  pattern: string;
  known: number;
  /** The kinds of the freezes that stop every match. */
  frozen: string[];
}

interface Alternative {
  readonly rule: string;
  readonly alternative: string;
  /** Empty if a tenant has no such rule at present. */
  readonly lacks: readonly string[];
}

export interface SeenAccess {
  /** Every workload in the audit log, including those that were denied. */
  readonly workloads: readonly string[];
  readonly usage: readonly Usage[];
  readonly rules: ReadonlyMap<string, Activity>;
}

interface AccessReview {
  /** Allow rules that were not used in the period. Excludes rules with `verify`, which is not audited. */
  readonly unusedRules: readonly {
    readonly rule: string;
    readonly lastUsed: string;
    readonly isEmergency: boolean;
  }[];
  /** Least recently used first. */
  readonly unused: readonly Granted[];
  /** Wildcards also admit unknown identities. `known` counts the matches among those in the log or the policy. */
  readonly wildcards: readonly Readonly<Wildcard>[];
  /** Each rule that may serve another's requests, and the terms of that rule that it `lacks`. */
  readonly alternatives: readonly Alternative[];
  /** Uses in the period that the current policy no longer allows. */
  readonly withdrawn: readonly Usage[];
  readonly used: readonly Granted[];
  /** Permissions for `verify`, which does not use the token and is not audited. */
  readonly unrecorded: readonly Granted[];
}

const NEVER: Activity = { uses: 0, lastUsed: '' };

/** Rules that have expired grant nothing. */
export function reviewAccess(model: AccessModel, seen: SeenAccess): AccessReview {
  const grants = (rule: LoadedRule): boolean => rule.effect === 'allow' && !model.hasExpired(rule);
  const rules = model.loaded.rules.filter(grants);
  const named = rules.flatMap(({ workloads }) =>
    workloads.filter(({ exact }) => exact).map(({ text }) => text),
  );
  const workloads = [...new Set([...seen.workloads, ...named])].sort();
  const usage = Map.groupBy(seen.usage, idOf);
  const granted = new Map<string, Granted>();
  for (const workload of workloads) {
    for (const permission of model.permissions.of(workload)) {
      const { key, operation, rule } = permission;
      if (!grants(rule)) continue;
      const id = idOf({ workload, key, operation });
      const row = granted.get(id) ?? {
        workload,
        key,
        operation,
        ...sum(usage.get(id) ?? []),
        rules: [],
        frozen: [],
      };
      row.rules.push(rule.id);
      row.frozen = [...new Set([...row.frozen, ...model.freezesOn(workload, permission)])];
      granted.set(id, row);
    }
  }
  const {
    unused = [],
    used = [],
    unrecorded = [],
  } = Object.groupBy(granted.values(), ({ operation, uses }) => {
    if (operation === 'verify') return 'unrecorded';
    return uses === 0 ? 'unused' : 'used';
  });
  return {
    unusedRules: rules
      .filter(
        ({ id, operations }) => (seen.rules.get(id) ?? NEVER).uses === 0 && !operations.includes('verify'),
      )
      .map(({ id, dynamic }) => ({
        rule: id,
        lastUsed: (seen.rules.get(id) ?? NEVER).lastUsed,
        isEmergency: isForEmergencies(dynamic),
      }))
      .sort(byLastUse),
    unused: unused.sort(byLastUse),
    wildcards: wildcardsOf(model, rules, workloads),
    alternatives: rules.flatMap((rule) => alternativesOf(model, rule)),
    withdrawn: [...usage]
      .filter(([id]) => !granted.has(id))
      .map(([, rows]) => ({ ...rows[0]!, ...sum(rows) }))
      .filter(({ uses }) => uses > 0),
    used: used.sort((a, b) => b.uses - a.uses),
    unrecorded,
  };
}

function alternativesOf(model: AccessModel, rule: LoadedRule): Alternative[] {
  return (rule.alternatives ?? []).map((alternative) => {
    const other = model.ruleNamed(alternative);
    return { rule: rule.id, alternative, lacks: other === undefined ? [] : escapedTerms(rule, other) };
  });
}

function wildcardsOf(
  model: AccessModel,
  rules: readonly LoadedRule[],
  workloads: readonly string[],
): AccessReview['wildcards'] {
  const index = new PatternIndex();
  const rows: Wildcard[] = [];
  for (const rule of rules) {
    for (const pattern of rule.workloads.filter(({ exact }) => !exact)) {
      index.add(pattern, rows.length);
      rows.push({
        rule: rule.id,
        pattern: pattern.text,
        known: 0,
        frozen: model.frozen.ofIdentity(pattern.text),
      });
    }
  }
  for (const workload of workloads)
    for (const i of index.find(workload.split('/').slice(2))) rows[i]!.known++;
  return rows.sort((a, b) => a.known - b.known);
}

function idOf({ workload, key, operation }: Omit<Usage, keyof Activity>): string {
  return `${workload} ${key} ${operation}`;
}

function sum(rows: readonly Activity[]): Activity {
  return rows.reduce(
    (a, b) => ({ uses: a.uses + b.uses, lastUsed: (byLastUse(a, b) > 0 ? a : b).lastUsed }),
    NEVER,
  );
}

function byLastUse(a: { readonly lastUsed: string }, b: { readonly lastUsed: string }): number {
  return a.lastUsed < b.lastUsed ? -1 : Number(a.lastUsed > b.lastUsed);
}
