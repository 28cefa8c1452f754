/** Finds the `lifecycle` rules that no longer guard a method on some key with as strong a quorum. */

import { compileLoadedPolicy } from '../decide/compile.ts';
import { requiredApprovalRules } from '../decide/rule-quorum.ts';
import type { PolicySet } from '../decision.ts';
import { refusedPolicy } from '../load/load.ts';
import type { LoadedLifecycleRule } from '../load/load-quorum.ts';
import type { PolicyText } from '../load/policy-text.ts';
import { parseKeyPattern } from '../rule/pattern.ts';
import { LIFECYCLE_METHODS } from '../schema/quorum-schema.ts';
import { higher, removedOr } from '../terms/direction.ts';
import { SIDES, type Side } from './compared-rules.ts';
import { fields, widenings } from './direction.ts';
import type { KeySettings, RuleTerms } from './directions.ts';
import { keyEntryPairs } from './key-entries.ts';
import { looserTermReasons } from './looser-terms.ts';
import type { PolicyChange, Weakening } from './policy-change.ts';
import { type Labelled, nameClasses } from './sample-names.ts';
import { resolvedQuorum, widerTerms, writtenPolicy } from './wider-terms.ts';

type Guard = ReturnType<typeof requiredApprovalRules>[number];

/** Maps each step of key management to the rules that guard it. */
type Guards = ReadonlyMap<string, readonly Guard[]>;

/** A pattern of a rule, or without `source`, of an entry of `keys` that schedules rotations sooner. */
interface KeyPattern extends Labelled {
  readonly source?: { readonly side: Side; readonly rule: LoadedLifecycleRule };
}

const EVERY_KEY = parseKeyPattern('**');
const ANY_KEY = 'any';
const STEPS_PER_CLASS = 1000;
const SCHEDULE = fields<{ every?: string | undefined; afterUses?: number | undefined }>({
  every: removedOr(higher),
  afterUses: removedOr(higher),
});

/** Asks both policies which rules guard each step, so a rule may be renamed, split or merged freely. */
export function* weakerLifecycle(change: PolicyChange): Generator<Weakening> {
  if (change.before.loaded.lifecycle.length === 0) return;
  const compared = new Map<string, string[]>();
  const reasonsOf = (was: Guard, heir: Guard): string[] =>
    compared.getOrInsertComputed(`${was.rule} ${heir.rule}`, () => looserQuorum(change, was, heir));
  for (const { matches } of nameClasses(keyPatterns(change), 1, change.budget)) {
    change.budget.spend(STEPS_PER_CLASS);
    const old = guardsOf(change, 'before', matches);
    const next = guardsOf(change, 'after', matches);
    for (const [step, guards] of old) {
      for (const was of guards) {
        const reasons = lostStep(step, was, next.get(step) ?? [], reasonsOf);
        yield* reasons.map((reason) => ({ rule: was.rule, reason }));
      }
    }
    if (matches.some(({ source }) => source === undefined)) yield* bypassedBySchedule(old);
  }
}

function lostStep(
  step: string,
  was: Guard,
  heirs: readonly Guard[],
  reasonsOf: (was: Guard, heir: Guard) => string[],
): string[] {
  // A step with several rules needs them all or is refused, so one strong heir is enough.
  if (heirs.some((heir) => reasonsOf(was, heir).length === 0)) return [];
  const [heir] = heirs;
  if (heir === undefined) return [`${step} no longer needs its votes`];
  if (heir.rule !== was.rule) return [`${step} needs the votes of ${heir.rule} instead`];
  return reasonsOf(was, heir);
}

function bypassedBySchedule(old: Guards): Weakening[] {
  const reason = 'a new or shorter schedule rotates its keys without votes';
  return (old.get('Admin.RotateKey') ?? []).map(({ rule }) => ({ rule, reason }));
}

function keyPatterns(change: PolicyChange): KeyPattern[] {
  const ofRules = SIDES.flatMap((side) =>
    change[side].loaded.lifecycle.flatMap((rule) =>
      (rule.keys ?? [EVERY_KEY]).map((pattern) => ({
        pattern,
        isWanted: side === 'before',
        source: { side, rule },
      })),
    ),
  );
  const scheduled = keyEntryPairs(change.before, change.after)
    .filter(
      ({ old, next }) =>
        widenings(SCHEDULE, scheduleOf(old?.settings), scheduleOf(next?.settings)).length > 0,
    )
    .flatMap(({ next }) => next?.keys ?? []);
  return [...ofRules, ...scheduled.map((pattern) => ({ pattern, isWanted: false }))];
}

function scheduleOf(settings: KeySettings | undefined) {
  return { every: settings?.rotation?.every, afterUses: settings?.rotation?.afterUses };
}

/** Looks up the rules for the keys that have exactly these `matches`. */
function guardsOf(change: PolicyChange, side: Side, matches: readonly KeyPattern[]): Guards {
  const rules = matches.flatMap(({ source }) => (source?.side === side ? source.rule : []));
  const lifecycle = rules.map((rule) => ({ ...rule, keys: undefined }));
  const { tenants } = change[side].loaded;
  const policy = compileLoadedPolicy({ ...refusedPolicy([]), lifecycle, tenants }, '');
  const required = (method: string): readonly Guard[] => requiredApprovalRules(policy, method, ANY_KEY);
  const guards = new Map<string, readonly Guard[]>(
    LIFECYCLE_METHODS.map((method) => [method, required(method)]),
  );
  return guards.set('importing a next version', importSteps(policy).flatMap(required));
}

/**
 * The broker treats the import of a next version as its preparation, unless a rule names `Admin.ImportKey`. If no rule
 * names either method, a rotation leaves that version to `Admin.ActivateKeyVersion`.
 */
function importSteps(policy: PolicySet): string[] {
  const named = ['Admin.ImportKey', 'Admin.PrepareKeyVersion'].find((method) =>
    policy.lifecycleQuorum(method, ANY_KEY),
  );
  return named === undefined ? ['Admin.PrepareKeyVersion', 'Admin.ActivateKeyVersion'] : [named];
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
