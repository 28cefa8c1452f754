/**
 * Says which allow rule holds another to its terms. The loader refuses overlaps among the enforced rules of one file,
 * but not between the platform and a tenant, or with a dry run that has ended. Decisions, the diff and reviews read this.
 */

import type { LoadedPolicy } from '../load/load.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { isOrdinary, isStrict } from '../load/strict-rule.ts';

type RankedRule = Pick<LoadedRule, 'id' | 'effect' | 'alternatives' | 'dynamic'>;

export function isDryRun({ dynamic }: Pick<LoadedRule, 'dynamic'>): boolean {
  return dynamic?.observeUntil !== undefined;
}

export class Precedence {
  readonly #tenants: ReadonlySet<string>;
  readonly #lasting: LoadedPolicy['lasting'];

  constructor({ tenants, lasting }: Pick<LoadedPolicy, 'tenants' | 'lasting'>) {
    this.#tenants = new Set(tenants.map(({ id }) => id));
    this.#lasting = lasting;
  }

  isOfTenant({ id }: Pick<LoadedRule, 'id'>): boolean {
    const dot = id.indexOf('.');
    return dot > 0 && this.#tenants.has(id.slice(0, dot));
  }

  /** Negative if `a` precedes `b`: the platform's rules come first, and in each file the dry runs come last, by id. */
  compare(a: RankedRule, b: RankedRule): number {
    const byFile = Number(this.isOfTenant(a)) - Number(this.isOfTenant(b));
    if (byFile !== 0) return byFile;
    if (!isDryRun(a) || !isDryRun(b)) return Number(isDryRun(a)) - Number(isDryRun(b));
    return a.id < b.id ? -1 : Number(a.id > b.id);
  }

  /** True if `rule` cannot serve alone a request that `holder` covers. A dry run holds only once it is enforced. */
  holds(holder: RankedRule, rule: RankedRule): boolean {
    if (rule.effect !== 'allow' || !isStrict(holder)) return false;
    const order = this.compare(holder, rule);
    if (order === 0 || holder.alternatives?.includes(rule.id)) return false;
    if (this.#isLasting(holder, rule)) return false;
    return order < 0 || isOrdinary(rule);
  }

  #isLasting(a: RankedRule, b: RankedRule): boolean {
    if (this.#lasting === undefined || this.isOfTenant(a) === this.isOfTenant(b)) return false;
    return this.#lasting.has(a.id) || this.#lasting.has(b.id);
  }
}
