/** Finds the other rules that cover what `workload add` is asked to allow. */

import type { LoadedPolicy } from '../../../../policy/load/load.ts';
import type { LoadedRule } from '../../../../policy/load/load-rule.ts';
import { isOrdinary, isStrict } from '../../../../policy/load/strict-rule.ts';
import { coveredOperations } from '../../../../policy/operations.ts';
import {
  matchesPattern,
  parseKeyPattern,
  patternCovers,
  patternsOverlap,
} from '../../../../policy/rule/pattern.ts';
import type { SourceIssue } from '../../../../policy/source/source-issue.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';

interface AccessRequest {
  readonly name: string;
  readonly spiffeId: string;
  /** The ids of the rules that the command writes. */
  readonly ids: readonly string[];
  /** A key's name, or the pattern of a pool. */
  readonly keys: string;
  readonly operations: readonly string[];
}

interface Cover {
  readonly rule: LoadedRule;
  /** Those of the request that the rule lists. */
  readonly operations: readonly string[];
}

interface AllowingRule {
  readonly rule: string;
  readonly operations: readonly string[];
  /** True if it may allow only some of those requests. */
  readonly isConditional: boolean;
}

/** Returns the other ordinary rules that allow some of the request. */
export function allowingRules(policy: LoadedPolicy, request: AccessRequest): AllowingRule[] {
  return coversOf(policy, request)
    .filter(({ rule }) => isOrdinary(rule))
    .map(({ rule, operations }) => ({
      rule: rule.id,
      operations,
      isConditional: !coversWholly(rule, request),
    }));
}

export function allowingText({ rule, operations, isConditional }: AllowingRule): string {
  return `the rule ${rule} already allows ${operations.join(', ')}${isConditional ? ' on its own terms' : ''}`;
}

/**
 * @param policy with the new rule
 * @param issues the loader's, each at the rule whose terms would be void. Only it knows whether two rules are apart
 * @throws CliError if the new rule or its terms would have no effect, or if it would void a stricter rule
 */
export function refuseCoveredRequest(
  policy: LoadedPolicy,
  issues: readonly SourceIssue[],
  request: AccessRequest,
): void {
  const covers = coversOf(policy, request);
  const whole = covers.filter(({ rule }) => coversWholly(rule, request));
  const denial = whole.find(({ rule }) => rule.effect === 'deny');
  if (denial !== undefined) throw deniedError(denial, request);
  const hasIssue = ({ index }: LoadedRule): boolean =>
    issues.some(({ path }) => path.startsWith(`rules[${index}]`));
  const voided = covers
    .map(({ rule, operations }) => ({ rule, operations: operations.filter((one) => one !== 'verify') }))
    .find(({ rule, operations }) => isStrict(rule) && operations.length > 0 && hasIssue(rule));
  if (voided !== undefined) throw voidedError(voided, request);
  const isNeedless = policy.rules.some((rule) => request.ids.includes(rule.id) && hasIssue(rule));
  if (isNeedless && whole[0] !== undefined) throw needlessError(whole[0], request);
}

function coversOf({ rules }: LoadedPolicy, request: AccessRequest): Cover[] {
  const workload = request.spiffeId.split('/').slice(2);
  const keys = parseKeyPattern(request.keys);
  return rules.flatMap((rule) => {
    if (request.ids.includes(rule.id)) return [];
    if (!rule.workloads.some((pattern) => matchesPattern(pattern, workload))) return [];
    if (!rule.keys.some((pattern) => patternsOverlap(pattern, keys))) return [];
    const listed: readonly string[] = coveredOperations(rule);
    const operations = request.operations.filter((operation) => listed.includes(operation));
    return operations.length === 0 ? [] : { rule, operations };
  });
}

function coversWholly({ dynamic, algorithms, keys }: LoadedRule, request: AccessRequest): boolean {
  if (dynamic !== undefined || algorithms !== undefined) return false;
  return keys.some((pattern) => patternCovers(pattern, parseKeyPattern(request.keys)));
}

function deniedError({ rule, operations }: Cover, { name, keys }: AccessRequest): CliError {
  const problem = `the rule ${rule.id} denies ${operations.join(', ')} with ${keys} to ${name}`;
  return new CliError(EXIT.failed, `${problem}, so nothing was changed`, {
    advice: 'use another key; or narrow that rule, activate the policy and repeat this command',
  });
}

function needlessError({ rule, operations }: Cover, request: AccessRequest): CliError {
  const problem = `the rule ${rule.id} already allows ${request.name} ${operations.join(', ')} with ${request.keys}, without conditions`;
  return new CliError(
    EXIT.failed,
    `${problem}: those of a new rule would never apply, so nothing was changed`,
    {
      advice: [
        useExistingRule(request),
        `to apply the conditions, take the workload or the key out of ${rule.id}, activate the policy and repeat this command`,
      ],
    },
  );
}

function useExistingRule({ name, spiffeId }: AccessRequest): string {
  return `${name} needs no second rule; if it has no credentials yet, run ${lastmile`client add ${name} --spiffe-id ${spiffeId}`}`;
}

function voidedError({ rule, operations }: Cover, request: AccessRequest): CliError {
  const { name, keys } = request;
  const terms = strictTerms(rule);
  const problem = `the rule ${rule.id} already covers ${operations.join(', ')} with ${keys} for ${name}`;
  const exception = `to allow some requests without its ${terms}, write a narrower rule, and list it in \`alternatives\` of ${rule.id}`;
  return new CliError(
    EXIT.failed,
    `${problem}, and a plain rule would void its ${terms}, so nothing was changed`,
    {
      advice: [useExistingRule(request), exception],
    },
  );
}

function strictTerms({ dynamic }: LoadedRule): string {
  const terms = {
    quorum: dynamic?.quorum !== undefined,
    limits: dynamic?.limits.length,
    guards: dynamic?.guards.length,
    windows: dynamic?.schedule.windows.length,
  };
  const present = Object.entries(terms).flatMap(([term, isSet]) => (isSet ? term : []));
  return new Intl.ListFormat('en-GB').format(present);
}
