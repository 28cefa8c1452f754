/** Validates and evaluates the CEL expressions in a rule's terms. */

import type { Bias } from '../condition/bias.ts';
import {
  compileExpression,
  type Evaluation,
  type Expression,
  type ExpressionKind,
} from '../condition/expression.ts';
import type { RuleDocument } from '../schema/schema.ts';
import type { YamlPath } from '../source/source.ts';
import type { EvaluationContext } from './evaluation-context.ts';
import type { DynamicParts, RuleContext } from './term.ts';

export function checkExpression(
  text: string,
  kind: ExpressionKind,
  path: YamlPath,
  rule: RuleDocument,
  { report, profiles, sources, expressions }: RuleContext,
): void {
  const { operations } = rule;
  const cacheKey = `${kind} ${operations.join()} ${text}`;
  let compiled = expressions.get(cacheKey);
  if (compiled === undefined) {
    compiled = compileExpression(text, kind, { profiles: [...profiles], operations, sources });
    expressions.set(cacheKey, compiled);
  }
  if (!compiled.ok) {
    const { offset, message } = compiled;
    const words = `invalid expression: ${message}${positionSuffix(text, offset)}`;
    if (compiled.isFactError === true) report.refuseWithinIfNew(path, offset, words);
    else report.refuseWithin(path, offset, words);
    return;
  }
  for (const { message, offset, bias } of compiled.warnings) {
    const words = `${message}${positionSuffix(text, offset)}`;
    const harm = harmOf(bias, rule);
    const id = ['mistaken-test', rule.id, message];
    if (harm === undefined) report.warn(path, words);
    else report.refuseIfNew(id, path, `the rule \`${rule.id}\` ${harm}: ${words}`);
  }
}

/** Returns undefined if the mistake cannot allow more than the author meant. */
function harmOf(bias: Bias, { effect, quorum, limits, guards, windows }: RuleDocument): string | undefined {
  if (effect === 'deny') return bias === 'true' ? undefined : 'may deny less than it says';
  if (bias !== 'false') return 'may allow more than it says';
  // Another rule may serve the requests that this one misses, without these terms.
  const isStrict = [quorum, limits, guards, windows].some((term) => term !== undefined);
  return isStrict ? 'may miss requests that its terms should hold for' : undefined;
}

// Issues in a multi-line expression point at its start, so add the position within it.
function positionSuffix(text: string, offset: number): string {
  if (!text.trimEnd().includes('\n')) return '';
  const before = text.slice(0, offset).split('\n');
  return ` (line ${before.length}, column ${(before.at(-1)?.length ?? 0) + 1} of the expression)`;
}

/** The loader has checked that it compiles. Compiling ten thousand at once would stall the broker during a reload. */
export class LazyExpression {
  readonly #text: string;
  readonly #kind: ExpressionKind;
  #compiled: Expression | string | undefined;

  constructor(text: string, kind: ExpressionKind) {
    this.#text = text;
    this.#kind = kind;
  }

  evaluate(context: EvaluationContext): Evaluation {
    const { activation } = context;
    if (typeof activation === 'string') return { ok: false, message: activation };
    const compiled = this.#expression();
    return typeof compiled === 'string' ? { ok: false, message: compiled } : compiled.evaluate(activation);
  }

  get usesNow(): boolean {
    const compiled = this.#expression();
    return typeof compiled === 'string' || compiled.usesNow;
  }

  #expression(): Expression | string {
    if (this.#compiled === undefined) {
      const result = compileExpression(this.#text, this.#kind);
      this.#compiled = result.ok ? result.expression : result.message;
    }
    return this.#compiled;
  }
}

/** Returns every expression of a rule. Evidence whose claims one of them reads must meet the rule's `evidence`. */
export function expressionsOf({ when = '', guards, identity }: DynamicParts): string[] {
  return [
    when,
    ...guards.map(({ expression }) => expression),
    ...(identity?.statements ?? []).map(({ subject }) => subject),
  ];
}
