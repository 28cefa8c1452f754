/** The term for `guards`. */

import type { Guard } from '../decision.ts';
import { type Operation, TYPED_OPERATIONS } from '../operations.ts';
import type { RuleDocument } from '../schema/schema.ts';
import type { YamlPath } from '../source/source.ts';
import type { EvaluationContext } from './evaluation-context.ts';
import { checkExpression, LazyExpression } from './expressions.ts';
import { sortedValues } from './sorted.ts';
import type { LoadedGuard, RuleContext, Term } from './term.ts';

type CompiledGuard = readonly [LoadedGuard, LazyExpression];

export const GUARDS: Term<'guards', 'guards'> = {
  load: (rule, path, context) => ({ guards: loadGuards(rule, path, context) }),
  references: () => [],
  stage: 'expression',
  allow({ guards }) {
    if (guards.length === 0) return undefined;
    const compiled = guards.map(
      (guard): CompiledGuard => [guard, new LazyExpression(guard.expression, guard.kind)],
    );
    return { gaps: (context, values) => evaluateGuards(compiled, context, values) };
  },
  deny: 'refused',
  readsClock: () => false,
  authority: ({ guards }) => ({ guards: sortedValues(guards) }),
  describe: ({ guards }) => guards.map(({ kind, expression }) => `${kind} ${expression}`),
};

/** Appends each guard's value to `values`, for the broker to compare with its history. Returns the failures. */
function evaluateGuards(
  guards: readonly CompiledGuard[],
  context: EvaluationContext,
  values: Guard[],
): string[] {
  const gaps: string[] = [];
  for (const [{ id, kind }, expression] of guards) {
    const result = expression.evaluate(context);
    if (!result.ok) gaps.push(`guard ${kind} failed: ${result.message}`);
    else if (typeof result.value !== 'boolean') values.push({ id, kind, value: result.value });
  }
  return gaps;
}

function loadGuards(rule: RuleDocument, path: YamlPath, context: RuleContext): LoadedGuard[] {
  const { report } = context;
  const guards: LoadedGuard[] = [];
  if (rule.guards !== undefined && !rule.operations.every((operation) => isTyped(operation))) {
    report.refuseAtKey(
      [...path, 'guards'],
      '`guards` require typed signing: the broker cannot inspect the content of other operations',
    );
    return [];
  }
  for (const [i, { monotonic, unique, epoch = 1, ...rest }] of (rule.guards ?? []).entries()) {
    rest satisfies Record<string, never>;
    const at = [...path, 'guards', i];
    if ((monotonic === undefined) === (unique === undefined)) {
      report.refuse(at, 'a guard must have exactly one of `monotonic` and `unique`');
      continue;
    }
    const kind = monotonic === undefined ? 'unique' : 'monotonic';
    const expression = monotonic ?? unique ?? '';
    checkExpression(expression, kind, [...at, kind], rule, context);
    const id = `${rule.id}/${epoch === 1 ? kind : `${kind}#${epoch}`}/${expression}`;
    if (guards.some((other) => other.id === id)) report.refuse(at, 'this guard duplicates an earlier one');
    guards.push({ id, kind, expression, ...(epoch > 1 && { epoch }) });
  }
  return guards;
}

function isTyped(operation: Operation): boolean {
  return (TYPED_OPERATIONS as readonly Operation[]).includes(operation);
}
