/** Refuses a deny rule that denies less than its reader expects, unless it says so in `except-operations`. */

import { OPERATION_ALGORITHMS, type Operation } from '../operations.ts';
import type { Report } from '../source/report.ts';
import { isIdOf, type Tenant } from '../tenant.ts';
import { algorithmsOf, type Loophole, loopholesOf } from './equivalent-operations.ts';
import { excludedOperations } from './excluded-operations.ts';
import type { LoadedRule } from './load-rule.ts';
import { LoopholeSearch, type Opener } from './loophole-search.ts';

const MAX_NAMED_OPENERS = 3;

interface OpenLoophole extends Loophole {
  readonly openers: readonly Opener[];
}

export function checkDenials(
  rules: readonly LoadedRule[],
  tenants: readonly Tenant[],
  now: number | undefined,
  report: Report,
): void {
  const files = Map.groupBy(rules, ({ id }) => tenants.find((tenant) => isIdOf(tenant, id)));
  for (const [tenant, own] of files) {
    const search = new LoopholeSearch(
      own.map(withoutExcluded),
      tenant === undefined ? tenants : undefined,
      now,
    );
    for (const rule of own) {
      if (rule.effect !== 'deny') continue;
      if (!rule.deniesAll) checkAlgorithms(rule, report);
      checkLoopholes(rule, search, report);
    }
  }
}

function withoutExcluded(rule: LoadedRule): LoadedRule {
  const excluded = excludedOperations(rule);
  if (excluded.length === 0) return rule;
  return { ...rule, operations: rule.operations.filter((operation) => !excluded.includes(operation)) };
}

function checkAlgorithms(rule: LoadedRule, report: Report): void {
  if (rule.algorithms === undefined) return;
  for (const operation of rule.operations) {
    if (algorithmsOf(rule, operation).length > 0) continue;
    report.refuseIfNew(
      ['deny-algorithms', rule.id, operation],
      ['rules', rule.index, 'algorithms'],
      `the rule \`${rule.id}\` never denies \`${operation}\`, which none of its algorithms supports: remove \`algorithms\`, or add those to deny of ${OPERATION_ALGORITHMS[operation].join(', ')}`,
    );
  }
}

/** Each opener is a finding of its own, so that no change can add one. They share a message, because one edit fixes all. */
function checkLoopholes(written: LoadedRule, search: LoopholeSearch, report: Report): void {
  const rule = withoutExcluded(written);
  const loopholes = openLoopholes(rule, search);
  if (loopholes.length === 0) return;
  const causes = [...Map.groupBy(loopholes, ({ why }) => why).values()].map(describeCause);
  const open = [...new Set(loopholes.map(({ operation }) => operation))];
  const isInCondition = open.some((operation) => written.operations.includes(operation));
  const edits = isInCondition ? describeConditionEdits(rule, open) : describeEdits(rule, open, search);
  const message = `the rule \`${rule.id}\` ${causes.join('; it ')}: ${edits}`;
  for (const { operation, openers } of loopholes) {
    for (const { kind, id } of openers) {
      const opener = kind === 'rule' ? id : `${kind} ${id}`;
      report.refuseIfNew(
        ['open-operation', rule.id, opener, operation],
        ['rules', rule.index, 'operations'],
        message,
      );
    }
  }
}

function openLoopholes(rule: LoadedRule, search: LoopholeSearch): OpenLoophole[] {
  return loopholesOf(rule)
    .map((loophole) => ({ ...loophole, openers: search.openers(rule, loophole) }))
    .filter(({ openers }) => openers.length > 0);
}

/** @param loopholes have the same `denied` and `why` */
function describeCause(loopholes: readonly OpenLoophole[]): string {
  const [{ denied, why }] = loopholes as [OpenLoophole];
  const openers = [...new Set(loopholes.flatMap((one) => one.openers.map(describeOpener)))];
  const named = openers.slice(0, MAX_NAMED_OPENERS);
  if (openers.length > named.length) named.push(`${openers.length - named.length} more`);
  const operations = loopholes.map(({ operation }) => `\`${operation}\``).join(', ');
  return `denies \`${denied}\`, but ${named.join(' and ')} may allow ${operations} to the same caller, which ${why}`;
}

function describeOpener({ kind, id }: Opener): string {
  if (kind === 'unfinished search') return 'other rules, too many to compare,';
  return kind === 'platform' ? 'the platform' : `the ${kind} \`${id}\``;
}

function exceptField({ exceptOperations = [] }: LoadedRule, more: readonly Operation[]): string {
  return `\`except-operations: [${[...new Set([...exceptOperations, ...more])].join(', ')}]\``;
}

function describeConditionEdits(rule: LoadedRule, open: readonly Operation[]): string {
  const names = open.map((operation) => `\`${operation}\``).join(', ');
  const meant = `\`operations: [${rule.operations.join(', ')}]\` and ${exceptField(rule, open)}`;
  return `add ${names} to the test of \`request.operation\` in \`when\`, or, if that is meant, write ${meant}`;
}

function describeEdits(rule: LoadedRule, open: readonly Operation[], search: LoopholeSearch): string {
  const except = (more: readonly Operation[]): string => exceptField(rule, more);
  const operations = [...rule.operations, ...open];
  // The added operations have equivalents of their own, which the author did not set out to deny.
  const further = openLoopholes({ ...rule, operations }, search).map(({ operation }) => operation);
  const closing = `\`operations: [${operations.join(', ')}]\`${further.length > 0 ? ` and ${except(further)}` : ''}`;
  return `write ${closing}, or, if that is meant, only ${except(open)}`;
}
