/** Finds the pairs of a tenant's rule and a rule of the platform in which one holds the other to its terms. */

import { rulesOverlap } from '../load/lint-rules.ts';
import type { LoadedPolicy } from '../load/load.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { differsForRaw, heldOperations, holdsOnlyAsDecrypt } from '../load/raw-decryption.ts';
import { RuleIndex } from '../load/rule-search.ts';
import { TermOverlaps } from '../load/term-overlap.ts';
import { parseKeyPattern, patternsOverlap } from '../rule/pattern.ts';
import { isIdOf } from '../tenant.ts';
import { Precedence } from './precedence.ts';

export interface TenantOverlap {
  readonly tenantRule: string;
  readonly platformRule: string;
  /** True if the platform's rule holds the tenant's. Otherwise only the tenant's holds the platform's. */
  readonly isPlatformStricter: boolean;
}

const STRING = /"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'/g;
const ALWAYS_DEFINED =
  /\b(?:key\.name|workload\.(?:id|trustDomain)|request\.(?:bytes|operation|algorithm)|startsWith|endsWith|in)\b/g;

type Rules = Pick<LoadedPolicy, 'rules' | 'tenants'>;

/** Returns the ids of the tenants' rules that have an overlap by their names alone, whatever their terms. */
export function overlappingRules(policy: Rules): Set<string> {
  if (policy.tenants.length === 0) return new Set();
  const search = new OverlapSearch(policy);
  return new Set(search.tenantRules.filter((rule) => search.find(rule, () => true)).map(({ id }) => id));
}

/** Lists, for these tenants' rules, the overlaps that can change a decision at `now` or later. */
export function* overlapsOf(policy: Rules, ids: ReadonlySet<string>, now?: number): Generator<TenantOverlap> {
  if (ids.size === 0) return;
  const search = new OverlapSearch(policy);
  const overlaps = new TermOverlaps([], now);
  const covers = new Map<LoadedRule, LoadedRule>();
  const coverOf = (rule: LoadedRule): LoadedRule => covers.getOrInsertComputed(rule, asCover);
  for (const rule of search.tenantRules.filter(({ id }) => ids.has(id))) {
    const found = new Set<LoadedRule>();
    search.find(rule, (other) => {
      const mayShare = sharedOperations(rule, other).some((operation) =>
        overlaps.mayShare(coverOf(rule), coverOf(other), operation),
      );
      if (mayShare) found.add(other);
      return false;
    });
    for (const other of found) {
      const isPlatformStricter = search.holds(other, rule);
      yield { tenantRule: rule.id, platformRule: other.id, isPlatformStricter };
    }
  }
}

class OverlapSearch {
  /** As if no overlap lasted. */
  readonly #precedence: Precedence;
  readonly tenantRules: readonly LoadedRule[];
  /** The platform's allow rules for each tenant's keys. */
  readonly #byTenant: readonly (readonly [Rules['tenants'][number], RuleIndex])[];

  constructor({ rules, tenants }: Rules) {
    this.#precedence = new Precedence({ tenants });
    const allows = rules.filter(({ effect }) => effect === 'allow');
    this.tenantRules = allows.filter((rule) => this.#precedence.isOfTenant(rule));
    const platform = allows.filter((rule) => !this.#precedence.isOfTenant(rule));
    this.#byTenant = tenants.map((tenant) => {
      const own = { text: '', segments: [...parseKeyPattern(tenant.prefix).segments, '**'], exact: false };
      const near = platform.filter(({ keys }) => keys.some((key) => patternsOverlap(key, own)));
      return [tenant, new RuleIndex(near, ['workloads', 'keys'])];
    });
  }

  /** Returns the first overlapping rule of the platform that `accepts` takes. */
  find(rule: LoadedRule, accepts: (other: LoadedRule) => boolean): LoadedRule | undefined {
    const [, platform] = this.#byTenant.find(([tenant]) => isIdOf(tenant, rule.id)) ?? [];
    return platform?.find(rule, (other) => {
      return (this.holds(other, rule) || this.holds(rule, other)) && accepts(other);
    });
  }

  /** True if `holder` holds `rule` for some name and operation. */
  holds(holder: LoadedRule, rule: LoadedRule): boolean {
    if (!this.#precedence.holds(holder, rule)) return false;
    return rulesOverlap({ ...holder, operations: heldOperations(holder) }, rule);
  }
}

function sharedOperations(a: LoadedRule, b: LoadedRule): LoadedRule['operations'] {
  const theirs = heldOperations(b);
  return heldOperations(a).filter((operation) => theirs.includes(operation));
}

/** Drops the terms that can keep two rules apart, but exclude no request from a rule's cover. */
function asCover(rule: LoadedRule): LoadedRule {
  if (rule.dynamic === undefined) return rule;
  const { typed, identity, when } = rule.dynamic;
  const dynamic = {
    ...rule.dynamic,
    when: when !== undefined && coversOnlyIfTrue(rule, when) ? when : undefined,
    networks: undefined,
    identity: identity && { ...identity, subjects: undefined },
    typed: { ...typed, ...(typed.ssh && { ssh: { ...typed.ssh, criticalOptions: undefined } }) },
  };
  return { ...rule, dynamic };
}

/** A rule also covers a request on which its condition fails, so the condition must read nothing that can be absent. */
function coversOnlyIfTrue(rule: LoadedRule, condition: string): boolean {
  if (holdsOnlyAsDecrypt(rule) && differsForRaw(condition)) return false;
  return !/[a-z]/i.test(condition.replace(STRING, '').replace(ALWAYS_DEFINED, ''));
}
