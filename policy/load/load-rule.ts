/** Loads and validates one rule of a policy file. */

import { canonicalAlgorithmName } from '../../hsm-adapters/algorithms.ts';
import { ALL_OPERATIONS, OPERATIONS, type Operation, withOperationsExpanded } from '../operations.ts';
import { loadPatterns } from '../rule/load-patterns.ts';
import { type Pattern, parseKeyPattern, parseSpiffeIdPattern } from '../rule/pattern.ts';
import { NONE } from '../schema/quorum-schema.ts';
import type { ParsedRule, RuleDocument } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource } from '../source/source-issue.ts';
import { loadTerms } from '../terms/rule-terms.ts';
import type { DynamicParts, RuleContext } from '../terms/term.ts';
import { checkCertificateRule } from './check-certificate-rule.ts';
import { loadExceptOperations } from './except-operations.ts';
import { loadDormancy, loadFreshness } from './load-schedule.ts';

/** A validated rule, as plain data that can cross threads. Expressions are source text that is known to compile. */
export interface LoadedRule {
  readonly index: number;
  readonly id: string;
  readonly effect: 'allow' | 'deny';
  readonly workloads: readonly Pattern[];
  readonly keys: readonly Pattern[];
  readonly operations: readonly Operation[];
  /** Set for `operations: [all]`. `operations` then lists those that this release has. */
  readonly deniesAll?: true;
  /** The operations that a deny rule deliberately leaves open. Decisions do not read it. */
  readonly exceptOperations?: readonly Operation[] | undefined;
  /** Set for `bind: none` in the quorum, which only declares the author's intent. */
  readonly bindsNothing?: true;
  /** Undefined matches every algorithm. */
  readonly algorithms: readonly string[] | undefined;
  /** The broker freezes the rule after it has been unused for this long. Decisions do not read it. */
  readonly dormantAfterMs?: number | undefined;
  /** The rule allows nothing on a broker whose local replica is older than this. */
  readonly freshnessMs?: number | undefined;
  /** The broker uses this to select a token. Decisions do not read it. */
  readonly otherRegions?: readonly string[] | undefined;
  /** The ids of the rules that may serve this rule's requests on easier terms, sorted. */
  readonly alternatives?: readonly string[];
  /** Undefined if the rule has no dynamic terms, which is the common case. */
  readonly dynamic: DynamicParts | undefined;
}

export function loadRule(parsed: ParsedRule, index: number, context: RuleContext): LoadedRule {
  const rule = withOperationsExpanded(parsed);
  const position = parsed.operations.indexOf(ALL_OPERATIONS);
  if (position < 0) return loadExpanded(rule, index, context);
  const problem = problemWithAll(parsed);
  if (problem === undefined) return { ...loadExpanded(rule, index, context), deniesAll: true };
  context.report.refuse(['rules', index, 'operations', position], problem);
  // Loading the rest would add errors about operations that the author never named.
  const { id, effect } = rule;
  return {
    index,
    id,
    effect,
    workloads: [],
    keys: [],
    operations: [],
    algorithms: undefined,
    dynamic: undefined,
  };
}

function problemWithAll({ effect, operations }: ParsedRule): string | undefined {
  if (effect === 'allow') {
    return 'only a deny rule can have `all`, because an upgrade must not grant new operations: list the operations to allow';
  }
  if (operations.length === 1) return undefined;
  return '`all` covers every operation that uses a key: write `operations: [all]`, and deny `random` in a separate rule';
}

function loadExpanded(rule: RuleDocument, index: number, context: RuleContext): LoadedRule {
  const { report } = context;
  const path = ['rules', index];
  checkRandom(rule, path, report);
  checkCertificateRule(rule, path, context);
  if (rule.effect === 'allow' && rule.operations.includes('sign-ssh-certificate') && rule.ssh === undefined)
    report.refuse(
      [...path, 'operations'],
      '`sign-ssh-certificate` needs constraints: add `ssh` with `principals` and `maxLifetime`',
    );
  const loaded = {
    index,
    id: rule.id,
    effect: rule.effect,
    ...(rule.quorum?.bind === NONE && { bindsNothing: true as const }),
    workloads: loadPatterns(rule.workloads, parseSpiffeIdPattern, [...path, 'workloads'], report),
    keys: loadPatterns(rule.keys ?? [], parseKeyPattern, [...path, 'keys'], report),
    operations: OPERATIONS.filter((operation) => rule.operations.includes(operation)),
    exceptOperations: loadExceptOperations(rule, path, report),
    algorithms:
      rule.algorithms === undefined ? undefined : [...new Set(rule.algorithms.map(canonicalAlgorithmName))],
    otherRegions: rule['other-regions'] && [...new Set(rule['other-regions'])].sort(),
    dormantAfterMs: loadDormancy(rule, [...path, 'dormant-after'], report),
    freshnessMs: loadFreshness(rule, [...path, 'freshness'], report),
    ...(rule.alternatives && { alternatives: [...new Set(rule.alternatives)].sort() }),
  };
  if (rule.effect === 'deny' && loaded.otherRegions !== undefined)
    report.refuseAtKey([...path, 'other-regions'], 'a deny rule cannot have `other-regions`');
  return { ...loaded, dynamic: loadTerms(rule, path, context, loaded) };
}

function checkRandom(rule: RuleDocument, path: YamlPath, report: Report): void {
  if (rule.operations.includes('random')) {
    const alone = 'uses no key or algorithm: write it as a separate rule with `operations: [random]`';
    if (rule.operations.length > 1) report.refuse([...path, 'operations'], `\`random\` ${alone}`);
    else if (rule.keys !== undefined)
      report.refuse([...path, 'keys'], `a rule for \`random\` ${alone}, without \`keys\``);
    else if (rule.algorithms !== undefined) {
      report.refuse([...path, 'algorithms'], `a rule for \`random\` ${alone}, without \`algorithms\``);
    }
  } else if (rule.keys === undefined) {
    report.refuse(
      [...path, 'keys'],
      `${quoteSource(`rules[${path[1]}].keys`)} is missing`,
      'a list of key names or patterns',
    );
  }
}
