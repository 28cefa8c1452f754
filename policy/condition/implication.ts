/** Proves from their structure that one condition is stricter than another. Whatever it cannot prove counts as false. */

import { type ASTNode, parse } from '@marcbachmann/cel-js';
import { LRUCache } from 'lru-cache';

type Formula = { readonly op: '&&' | '||'; readonly operands: readonly Formula[] } | Test;

/** A condition without an outer `&&` or `||`. */
interface Test {
  readonly op: 'test';
  /** The same for every spelling of the test. */
  readonly text: string;
  readonly constraint: Constraint | undefined;
}

/** Compares the expression `subject` with literals. */
type Constraint = { readonly subject: string } & (
  | { readonly kind: 'below' | 'above'; readonly bound: bigint; readonly isInclusive: boolean }
  | { readonly kind: 'among'; readonly values: ReadonlySet<string> }
  | { readonly kind: 'prefix'; readonly prefix: string }
);

/** Bounds one proof to about a millisecond. */
const MAX_STEPS = 10_000;

// The diff compares each rule several times.
const formulas = new LRUCache<string, Formula>({ max: 1024 });

/** True only if `wide` is true whenever `narrow` is true, and `narrow` is false whenever `wide` is false. */
export function implies(narrow: string, wide: string): boolean {
  if (narrow === wide) return true;
  const premise = parsed(narrow);
  const conclusion = parsed(wide);
  if (premise === undefined || conclusion === undefined) return false;
  return proves(premise, conclusion, { left: MAX_STEPS });
}

function proves(narrow: Formula, wide: Formula, steps: { left: number }): boolean {
  if (steps.left-- <= 0) return false;
  if (wide.op === '&&') return wide.operands.every((one) => proves(narrow, one, steps));
  if (narrow.op === '||') return narrow.operands.every((one) => proves(one, wide, steps));
  if (narrow.op === '&&' && narrow.operands.some((one) => proves(one, wide, steps))) return true;
  if (wide.op === '||') return wide.operands.some((one) => proves(narrow, one, steps));
  if (narrow.op !== 'test' || wide.op !== 'test') return false;
  return narrow.text === wide.text || isWithin(narrow.constraint, wide.constraint);
}

function isWithin(narrow: Constraint | undefined, wide: Constraint | undefined): boolean {
  if (narrow === undefined || narrow.subject !== wide?.subject) return false;
  if (narrow.kind === 'among') return wide.kind === 'among' && narrow.values.isSubsetOf(wide.values);
  if (narrow.kind === 'prefix') return wide.kind === 'prefix' && narrow.prefix.startsWith(wide.prefix);
  if (wide.kind !== narrow.kind) return false;
  if (narrow.bound === wide.bound) return wide.isInclusive || !narrow.isInclusive;
  return narrow.kind === 'below' ? narrow.bound < wide.bound : narrow.bound > wide.bound;
}

function parsed(condition: string): Formula | undefined {
  try {
    const formula = formulas.get(condition) ?? formulaOf(parse(condition).ast);
    formulas.set(condition, formula);
    return formula;
  } catch (_invalid) {
    return undefined;
  }
}

function formulaOf(node: ASTNode): Formula {
  if (node.op !== '&&' && node.op !== '||') {
    return { op: 'test', text: textOf(node), constraint: constraintOf(node) };
  }
  const operands = node.args.map(formulaOf).flatMap((one) => (one.op === node.op ? one.operands : one));
  return { op: node.op, operands };
}

/** Returns the same text for every spelling. Takes a node or one of its arguments. */
export function textOf(part: unknown): string {
  if (typeof part === 'string') return JSON.stringify(part);
  if (Array.isArray(part)) return `[${part.map(textOf).join()}]`;
  const { op, args, input, start, end } = part as ASTNode;
  // The spelling of a number tells its type.
  if (op === 'value' && typeof args !== 'string') return input.slice(start, end);
  return `${op}(${textOf(args)})`;
}

function constraintOf(node: ASTNode): Constraint | undefined {
  switch (node.op) {
    case '<':
    case '<=':
    case '>':
    case '>=':
      return boundOf(node.op, ...node.args);
    case '==':
      return among(node.args[0], [node.args[1]]);
    case 'in':
      return node.args[1].op === 'list' ? among(node.args[0], node.args[1].args) : undefined;
    case 'rcall':
      return prefixOf(...node.args);
    default:
      return undefined;
  }
}

function boundOf(operator: string, subject: ASTNode, { op, args: bound }: ASTNode): Constraint | undefined {
  if (op !== 'value' || typeof bound !== 'bigint') return undefined;
  const kind = operator.startsWith('<') ? 'below' : 'above';
  return { subject: textOf(subject), kind, bound, isInclusive: operator.endsWith('=') };
}

function among(subject: ASTNode, items: readonly ASTNode[]): Constraint | undefined {
  const values = items.flatMap((item) => stringIn(item) ?? []);
  if (values.length < items.length) return undefined;
  return { subject: textOf(subject), kind: 'among', values: new Set(values) };
}

function prefixOf(method: string, subject: ASTNode, [argument]: readonly ASTNode[]): Constraint | undefined {
  const prefix = argument && stringIn(argument);
  if (method !== 'startsWith' || prefix === undefined) return undefined;
  return { subject: textOf(subject), kind: 'prefix', prefix };
}

function stringIn({ op, args }: ASTNode): string | undefined {
  return op === 'value' && typeof args === 'string' ? args : undefined;
}
