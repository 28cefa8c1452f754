/**
 * Refuses a restriction that a slip of one letter keeps from an existing key. Any other name may be that of a key to come,
 * because a key is safe only if the rules that restrict it precede its creation.
 */

import { matchesPattern, type Pattern, parseKeyPattern } from '../rule/pattern.ts';
import type { Report } from '../source/report.ts';
import { quoteSource } from '../source/source-issue.ts';
import type { TenantOf } from './check-alternatives.ts';
import { rulesOverlap } from './lint-rules.ts';
import type { LoadedRule } from './load-rule.ts';
import { RuleIndex } from './rule-search.ts';
import { isStrict } from './strict-rule.ts';
import { isTypedOnlyRule } from './typed-only.ts';

/** Shorter words, such as `a` and `ca`, differ by one letter on purpose. */
const MIN_LETTERS = 3;

export function checkMisspeltKeys(
  rules: readonly LoadedRule[],
  knownKeys: readonly string[],
  tenantOf: TenantOf,
  report: Report,
): void {
  const keys = new KnownKeys(knownKeys);
  const allows = new RuleIndex(
    rules.filter(({ effect }) => effect === 'allow'),
    ['keys', 'workloads'],
  );
  /** A tenant's owners must not learn what another file allows. */
  const isOpen = (rule: LoadedRule, key: Pattern): boolean => {
    const meant = { ...rule, keys: [key] };
    const isInSameFile = ({ id }: LoadedRule): boolean => tenantOf(id) === tenantOf(rule.id);
    const opens = (other: LoadedRule) => other !== rule && isInSameFile(other) && rulesOverlap(meant, other);
    return allows.find(meant, opens) !== undefined;
  };
  for (const rule of rules.filter(isWrittenRestriction)) {
    for (const [i, pattern] of rule.keys.entries()) {
      const meant = keys
        .correctionsOf(pattern)
        .find((key) => !rule.keys.some(({ text }) => text === key.text) && isOpen(rule, key));
      if (meant === undefined) continue;
      report.refuseIfNew(
        ['misspelt-key', rule.id, pattern.text],
        ['rules', rule.index, 'keys', i],
        `${quoteSource(pattern.text)} in the rule \`${rule.id}\` matches no key, and another rule allows the similar ${quoteSource(meant.text)}: write ${quoteSource(meant.text)}, or create the new key first`,
      );
    }
  }
}

function isWrittenRestriction(rule: LoadedRule): boolean {
  return rule.effect === 'deny' ? !isTypedOnlyRule(rule) : isStrict(rule);
}

class KnownKeys {
  readonly #names: ReadonlySet<string>;
  readonly #paths: readonly (readonly string[])[];
  /** Lists each segment of a key under itself, and under what remains without one of its letters. */
  readonly #segments = new Map<string, Set<string>>();

  constructor(names: readonly string[]) {
    this.#names = new Set(names);
    this.#paths = names.map((name) => name.split('/'));
    for (const segment of new Set(this.#paths.flat())) {
      for (const form of formsOf(segment)) {
        this.#segments.getOrInsertComputed(form, () => new Set()).add(segment);
      }
    }
  }

  /** Returns the patterns that match a key and differ by one slip. None if `pattern` matches a key itself. */
  correctionsOf(pattern: Pattern): Pattern[] {
    if (this.#names.has(pattern.text)) return [];
    const { segments } = pattern;
    const candidates = segments.flatMap((written, i) =>
      this.#segmentsNear(written).map((meant) => parseKeyPattern(segments.with(i, meant).join('/'))),
    );
    if (candidates.length === 0 || this.#matches(pattern)) return [];
    return candidates.filter((candidate) => this.#matches(candidate));
  }

  #segmentsNear(written: string): string[] {
    const near = formsOf(written).flatMap((form) => [...(this.#segments.get(form) ?? [])]);
    return [...new Set(near)].filter((meant) => isSlip(written, meant));
  }

  #matches(pattern: Pattern): boolean {
    if (pattern.exact) return this.#names.has(pattern.text);
    return this.#paths.some((path) => matchesPattern(pattern, path));
  }
}

/** Digits stay, because they number keys on purpose. */
function formsOf(segment: string): string[] {
  const shorter = segment
    .matchAll(/[a-z]/gi)
    .map(({ index }) => segment.slice(0, index) + segment.slice(index + 1));
  return [segment, ...shorter];
}

/** A letter is missing, added or moved. Another letter in its place, as in `jwt` and `jws`, is usually meant. */
function isSlip(written: string, meant: string): boolean {
  if (written === meant || meant.length < MIN_LETTERS) return false;
  return written.length !== meant.length || [...written].sort().join() === [...meant].sort().join();
}
