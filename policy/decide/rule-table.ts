/** The rules of one policy, indexed by whom and what they are about: the part of compiling that grows with the file. */

import { TYPED_OPERATIONS } from '../decision.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { PatternIndex } from '../rule/pattern-index.ts';
import type { DecidingRule } from './deciding-rule.ts';
import { RuleAtMoment } from './rule-at-moment.ts';

/** Filled in the order of the file, then handed to `policySetOf`, which owns it from there on. */
export class RuleTable {
  readonly hash: string;
  /** The indexes hold places in this list. */
  readonly rules: DecidingRule[] = [];
  readonly byWorkload = new PatternIndex();
  readonly byKey = new PatternIndex();
  /** Keys of allow rules of typed signing. */
  readonly byTypedKey = new PatternIndex();
  readonly allowRules = new Map<
    string,
    { dormantAfterMs: number | undefined; notBefore: number | undefined }
  >();
  readonly observing: { readonly rule: string; readonly until: number }[] = [];

  /** @param hash of the policy: every decision names it */
  constructor(hash: string) {
    this.hash = hash;
  }

  add(rule: LoadedRule): void {
    const { id, index, effect, operations, dormantAfterMs, dynamic } = rule;
    this.rules.push({
      ...rule,
      dynamic: dynamic === undefined ? undefined : new RuleAtMoment(dynamic),
      decision: Object.freeze({ effect, rule: id, policyHash: this.hash }),
    });
    for (const pattern of rule.workloads) this.byWorkload.add(pattern, index);
    const isTyped = effect === 'allow' && TYPED_OPERATIONS.some((typed) => operations.includes(typed));
    for (const pattern of rule.keys) {
      this.byKey.add(pattern, index);
      if (isTyped) this.byTypedKey.add(pattern, index);
    }
    if (effect === 'allow')
      this.allowRules.set(id, { dormantAfterMs, notBefore: dynamic?.schedule.notBefore });
    if (dynamic?.observeUntil !== undefined) this.observing.push({ rule: id, until: dynamic.observeUntil });
  }
}
