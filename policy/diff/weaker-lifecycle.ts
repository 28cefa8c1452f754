/** Finds the `lifecycle` rules that no longer guard a method on some key with as strong a quorum. */

import { compileLoadedPolicy } from '../decide/compile.ts';
import { requiredApprovalRules } from '../decide/rule-quorum.ts';
import { refusedPolicy } from '../load/load.ts';
import type { LoadedLifecycleRule } from '../load/load-quorum.ts';
import type { PolicyText } from '../load/policy-text.ts';
import { parseKeyPattern } from '../rule/pattern.ts';
import { LIFECYCLE_METHODS } from '../schema/quorum-schema.ts';
import { SIDES, type Side } from './compared-rules.ts';
import type { RuleTerms } from './directions.ts';
import { looserTermReasons } from './looser-terms.ts';
import type { PolicyChange, Weakening } from './policy-change.ts';
import { type Labelled, nameClasses } from './sample-names.ts';
import { resolvedQuorum, widerTerms, writtenPolicy } from './wider-terms.ts';

type Guard = ReturnType<typeof requiredApprovalRules>[number];

interface RulePattern extends Labelled {
  readonly side: Side;
  readonly rule: LoadedLifecycleRule;
}

const EVERY_KEY = parseKeyPattern('**');
const STEPS_PER_CLASS = 1000;

/** Asks both policies which rules guard each method, so a rule may be renamed, split or merged freely. */
export function* weakerLifecycle(change: PolicyChange): Generator<Weakening> {
  const compared = new Map<string, string[]>();
  const reasonsOf = (was: Guard, heir: Guard): string[] =>
    compared.getOrInsertComputed(`${was.rule} ${heir.rule}`, () => looserQuorum(change, was, heir));
  for (const { matches } of nameClasses(rulePatterns(change), 1, change.budget)) {
    change.budget.spend(STEPS_PER_CLASS);
    const oldGuards = guardsOf(change, 'before', matches);
    const newGuards = guardsOf(change, 'after', matches);
    for (const method of LIFECYCLE_METHODS) {
      const heirs = newGuards(method);
      for (const was of oldGuards(method)) {
        // A method with several rules is refused, so one strong heir is enough.
        if (heirs.some((heir) => reasonsOf(was, heir).length === 0)) continue;
        const { rule } = was;
        const [heir] = heirs;
        if (heir === undefined) yield { rule, reason: `${method} no longer needs its votes` };
        else if (heir.rule === rule) yield* reasonsOf(was, heir).map((reason) => ({ rule, reason }));
        else yield { rule, reason: `${method} needs the votes of ${heir.rule} instead` };
      }
    }
  }
}

function rulePatterns(change: PolicyChange): RulePattern[] {
  return SIDES.flatMap((side) =>
    change[side].loaded.lifecycle.flatMap((rule) =>
      (rule.keys ?? [EVERY_KEY]).map((pattern) => ({ pattern, isWanted: side === 'before', side, rule })),
    ),
  );
}

/** Looks up the rules that guard a method on the keys that have exactly these `matches`. */
function guardsOf(
  change: PolicyChange,
  side: Side,
  matches: readonly RulePattern[],
): (method: string) => readonly Guard[] {
  const lifecycle = matches
    .filter((one) => one.side === side)
    .map(({ rule }) => ({ ...rule, keys: undefined }));
  const { tenants } = change[side].loaded;
  const policy = compileLoadedPolicy({ ...refusedPolicy([]), lifecycle, tenants }, '');
  return (method) => requiredApprovalRules(policy, method, 'any');
}

function looserQuorum({ before, after }: PolicyChange, was: Guard, heir: Guard): string[] {
  const old = termsOf(before, was);
  const next = termsOf(after, heir);
  return looserTermReasons(old, next, widerTerms(old, next));
}

function termsOf(text: PolicyText, { rule, quorum }: Guard): RuleTerms {
  const written = writtenPolicy(text).lifecycle?.find(({ id }) => id === rule);
  return { quorum: resolvedQuorum(text, written?.quorum, quorum) };
}
