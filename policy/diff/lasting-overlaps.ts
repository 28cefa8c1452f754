/**
 * Carries the overlaps between tenants and the platform that an older release activated through a policy change. They
 * keep their decisions until the platform's part changes. A tenant's change can end one, but never add or widen one.
 */

import { overlappingRules, overlapsOf } from '../decide/tenant-overlaps.ts';
import { changesPlatform } from '../load/change.ts';
import { rulesOverlap } from '../load/lint-rules.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import type { PolicyText } from '../load/policy-text.ts';
import { canonical } from '../names/canonical.ts';
import { isIdOf, type Tenant } from '../tenant.ts';
import { STATIC_FIELDS } from '../terms/rule-terms.ts';
import { json } from '../terms/sorted.ts';
import { listOf } from './diff-parts.ts';
import { admitsOtherEvidence, isWithin } from './restrictive-change.ts';
import { resolvedTerms, widerTerms } from './wider-terms.ts';

export interface EndingOverlap {
  readonly tenantRule: string;
  /** Absent in the diff of a tenant's change, which the tenant's owners may read. */
  readonly platformRule?: string;
  readonly isPlatformStricter: boolean;
  /** Set if only the texts are known, and so not whether the overlap has lasted. */
  readonly isAssumed?: true;
}

export type StoredText = PolicyText & { readonly bytes: Uint8Array };

/** Returns the tenants' rules whose overlaps still last in `after`. */
export function lastingAfter(before: StoredText, after: StoredText): Set<string> {
  const { lasting = new Set() } = before.loaded;
  if (lasting.size === 0 || changesPlatform(before.bytes, after.bytes)) return new Set();
  const old = byId(before);
  const next = byId(after);
  const denies = before.loaded.rules.filter(({ effect }) => effect === 'deny');
  const lifted = denies.filter((deny) => !deniesAsMuch(deny, next.get(deny.id)));
  const lasts = (id: string): boolean => {
    const was = old.get(id);
    const now = next.get(id);
    const tenant = after.loaded.tenants.find((one) => isIdOf(one, id));
    if (was === undefined || now?.effect !== 'allow' || tenant === undefined) return false;
    if (lifted.some((deny) => rulesOverlap(deny, now))) return false;
    // New terms would be a new overlap, because the platform's rule lacks them.
    return (
      strictTerms(was) === strictTerms(now) &&
      !isWider({ text: before, rule: was }, { text: after, rule: now }, tenant)
    );
  };
  return new Set([...lasting].filter(lasts));
}

/** Lists the overlaps that last in `before`, and whose rules hold each other in `after`. */
export function endingOverlaps(before: StoredText, after: StoredText, now?: number): EndingOverlap[] {
  const isOfPlatform = changesPlatform(before.bytes, after.bytes);
  const { lasting } = before.loaded;
  if (lasting === undefined) {
    const assumed = isOfPlatform ? overlappingRules(before.loaded) : new Set<string>();
    return [...overlapsOf(after.loaded, assumed, now)].map((one) => ({ ...one, isAssumed: true }));
  }
  const ending = [...overlapsOf(after.loaded, lasting.difference(after.loaded.lasting ?? new Set()), now)];
  return isOfPlatform ? ending : ending.map(({ platformRule: _hidden, ...rest }) => rest);
}

export function endingOverlapLine({
  tenantRule,
  platformRule,
  isPlatformStricter,
  isAssumed,
}: EndingOverlap): string {
  const other = platformRule === undefined ? 'a rule of the platform' : `the platform's rule ${platformRule}`;
  const effect = isPlatformStricter
    ? `${tenantRule} no longer serves the requests that ${other} covers`
    : `the terms of ${tenantRule} now hold for ${other} too`;
  return `an overlap ends${isAssumed ? ', if it has lasted since the upgrade' : ''}: ${effect}`;
}

function byId({ loaded }: PolicyText): Map<string, LoadedRule> {
  return new Map(loaded.rules.map((rule) => [rule.id, rule]));
}

function deniesAsMuch(was: LoadedRule, now: LoadedRule | undefined): boolean {
  if (now?.effect !== 'deny' || !isWithin(was, now)) return false;
  return now.dynamic === undefined || canonical(json(now.dynamic)) === canonical(json(was.dynamic ?? null));
}

function strictTerms({ dynamic }: LoadedRule): string {
  const { quorum, limits = [], guards = [], schedule } = dynamic ?? {};
  return canonical(json({ quorum, limits, guards, windows: schedule?.windows ?? [] }));
}

interface RuleInText {
  readonly text: PolicyText;
  readonly rule: LoadedRule;
}

function isWider(was: RuleInText, now: RuleInText, { prefix }: Tenant): boolean {
  if (!isWithin(now.rule, was.rule) || admitsOtherEvidence(was.rule, now.rule)) return true;
  return now.rule.operations.some((operation) => {
    const termsOf = ({ text, rule }: RuleInText) => {
      const fields = Object.entries(listOf(text.document['rules'])[rule.index] ?? {});
      const written = Object.fromEntries(fields.filter(([field]) => !STATIC_FIELDS.has(field)));
      const terms = resolvedTerms(text, rule, written, { operation, key: prefix.split('/') });
      // Who the tenant's approvers are, and which of its rules stand beside this one, is no part of the overlap.
      return { ...terms, quorum: undefined, alternatives: undefined };
    };
    const becomesEmergency = now.rule.dynamic?.isEmergency && !was.rule.dynamic?.isEmergency;
    return becomesEmergency || widerTerms(termsOf(was), termsOf(now)).length > 0;
  });
}
