/** Rewrites a condition as alternatives, each a list of comparisons between an expression and literals. */

import { type ASTNode, evaluate, parse } from '@marcbachmann/cel-js';
import { textOf } from './implication.ts';

/** Durations and timestamps are in seconds, and a list of strings is JSON. */
export interface Literal {
  readonly type: 'number' | 'duration' | 'timestamp' | 'string' | 'list' | 'boolean';
  readonly value: number | string | boolean;
}

export interface Comparison {
  /** A field such as `request.jwt.amount`, or else the `textOf` an expression. */
  readonly subject: string;
  readonly operator: '<' | '<=' | '>' | '>=' | 'in' | TextOperator;
  /** The comparison is true if it is true for one of them. */
  readonly literals: readonly Literal[];
  /** The result that the condition needs. An error is neither. */
  readonly result: boolean;
  /** The test as written, and the value that it must have. Absent for a fact that is in no condition. */
  readonly source?: { readonly node: ASTNode; readonly value: boolean };
}

type TextOperator = (typeof TEXT_OPERATORS)[number];
export type Alternatives = readonly (readonly Comparison[])[];
type Relation = Omit<Comparison, 'result' | 'source'>;

/** No literal contains it, so appending it gives a string that no condition names. */
export const UNUSED_CHARACTER = '\0';
const TEXT_OPERATORS = ['startsWith', 'endsWith', 'contains'] as const;
const MAX_ALTERNATIVES = 64;
/** Up to here, a number and its neighbours are exact. */
const MAX_NUMBER = 2 ** 50;
const MIRRORED = { '<': '>', '<=': '>=', '>': '<', '>=': '<=', in: 'in' } as const;
/** These return one of the types of `Literal`. Other types, such as `uint`, have their own equality. */
const CONVERSIONS = ['size', 'int', 'double', 'string', 'lowerAscii', 'upperAscii'];

/**
 * The condition, which must parse, has the value `result` only if all comparisons of some alternative have theirs.
 * A condition that fails has neither value.
 */
export function alternativesOf(condition: string, result: boolean): Alternatives {
  return expand(parse(condition).ast, result);
}

/** Returns a comparison that is true. */
export function fact(
  subject: string,
  operator: Comparison['operator'],
  values: readonly (string | number | boolean)[],
): Comparison {
  const literals = values.map((value) => ({ type: typeof value as Literal['type'], value }));
  return { subject, operator, literals, result: true };
}

/** Returns the subject of `"item" in list`. */
export function membership(item: string, list: string): string {
  return `${JSON.stringify(item)} in ${list}`;
}

/** Returns the field that the comparison requires to be absent, as `!has(field)` does. */
export function absentField({ subject, literals }: Comparison): string | undefined {
  if (!subject.startsWith('has(') || literals[0]?.value !== false) return undefined;
  return subject.slice('has('.length, -1);
}

function expand(node: ASTNode, result: boolean): Alternatives {
  if (node.op === '!_') return expand(node.args, !result);
  if (node.op !== '&&' && node.op !== '||') return [[comparisonOf(node, result)]];
  const left = expand(node.args[0], result);
  const right = expand(node.args[1], result);
  const needsBoth = (node.op === '&&') === result;
  if (!needsBoth) return [...left, ...right];
  if (left.length * right.length > MAX_ALTERNATIVES) return [[comparisonOf(node, result)]];
  return left.flatMap((one) => right.map((other) => [...one, ...other]));
}

function comparisonOf(node: ASTNode, value: boolean): Comparison {
  const source = { node, value };
  const result = node.op === '!=' ? !value : value;
  const relation = relationOf(node);
  if (relation !== undefined) return { ...relation, result, source };
  // Any other test is a boolean of unknown meaning, which still excludes its own negation.
  return { ...fact(testName(node), 'in', [result]), source };
}

/** Gives `a != b` the name of `a == b`. */
function testName(node: ASTNode): string {
  if (node.op === '==' || node.op === '!=') return `==(${node.args.map(textOf).sort()})`;
  if (node.op !== 'in') return fieldOf(node) ?? presenceName(node) ?? textOf(node);
  const item = literalOf(node.args[0]);
  const list = fieldOf(node.args[1]);
  return item?.type === 'string' && list !== undefined ? membership(String(item.value), list) : textOf(node);
}

function presenceName(node: ASTNode): string | undefined {
  if (node.op !== 'call' || node.args[0] !== 'has') return undefined;
  const [argument] = node.args[1];
  const field = argument && fieldOf(argument);
  return field === undefined ? undefined : `has(${field})`;
}

function relationOf(node: ASTNode): Relation | undefined {
  switch (node.op) {
    case '<':
    case '<=':
    case '>':
    case '>=': {
      const bound = inEitherOrder(node.op, ...node.args);
      return typeof bound?.literals[0]?.value === 'number' ? bound : undefined;
    }
    case '==':
    case '!=':
      return inEitherOrder('in', ...node.args);
    case 'in':
      return node.args[1].op === 'list' ? relate(node.args[0], 'in', node.args[1].args) : undefined;
    case 'rcall': {
      const operator = TEXT_OPERATORS.find((name) => name === node.args[0]);
      return operator && relate(node.args[1], operator, node.args[2]);
    }
    default:
      return undefined;
  }
}

function inEitherOrder(operator: keyof typeof MIRRORED, left: ASTNode, right: ASTNode): Relation | undefined {
  return relate(left, operator, [right]) ?? relate(right, MIRRORED[operator], [left]);
}

function relate(
  node: ASTNode,
  operator: Relation['operator'],
  items: readonly ASTNode[],
): Relation | undefined {
  const literals = items.flatMap((item) => literalOf(item) ?? []);
  if (literals.length < items.length) return undefined;
  const subject = fieldOf(node) ?? conversionOf(node);
  return subject === undefined ? undefined : { subject, operator, literals };
}

function conversionOf(node: ASTNode): string | undefined {
  if (node.op !== 'call' && node.op !== 'rcall') return undefined;
  if (!CONVERSIONS.includes(node.args[0])) return undefined;
  const argument = node.op === 'call' ? node.args[1][0] : node.args[1];
  const field = argument && fieldOf(argument);
  return field === undefined ? textOf(node) : `${node.args[0]}(${field})`;
}

/** Spells `a["b"]` as `a.b`. */
export function fieldOf(node: ASTNode): string | undefined {
  if (node.op === 'id') return node.args;
  if (node.op !== '.' && node.op !== '[]') return undefined;
  const parent = fieldOf(node.args[0]);
  if (parent === undefined) return undefined;
  const step = node.args[1];
  const name = typeof step === 'string' ? step : literalOf(step)?.value;
  if (typeof name === 'string' && /^\w+$/.test(name)) return `${parent}.${name}`;
  const isIndex = typeof step !== 'string' && step.op === 'value' && typeof step.args === 'bigint';
  return `${parent}[${isIndex ? step.args : textOf(step)}]`;
}

function literalOf(node: ASTNode): Literal | undefined {
  switch (node.op) {
    case 'value':
      return scalarOf(node.args);
    case '-_': {
      const positive = literalOf(node.args);
      return positive?.type === 'number' ? scalarOf(-positive.value) : undefined;
    }
    case 'list': {
      const items = node.args.map(literalOf);
      if (items.some((item) => item?.type !== 'string')) return undefined;
      return { type: 'list', value: JSON.stringify(items.map((item) => item?.value)) };
    }
    case 'call':
      return timeOf(...node.args);
    default:
      return undefined;
  }
}

function scalarOf(value: unknown): Literal | undefined {
  if (typeof value === 'boolean') return { type: 'boolean', value };
  if (typeof value === 'string') {
    return value.includes(UNUSED_CHARACTER) ? undefined : { type: 'string', value };
  }
  if (typeof value !== 'number' && typeof value !== 'bigint') return undefined;
  return Math.abs(Number(value)) <= MAX_NUMBER ? { type: 'number', value: Number(value) } : undefined;
}

function timeOf(type: string, [argument]: readonly ASTNode[]): Literal | undefined {
  if (type !== 'duration' && type !== 'timestamp') return undefined;
  const text = argument?.op === 'value' ? argument.args : undefined;
  // Leaves out fractions of a second, which would be rounded.
  if (typeof text !== 'string' || !/^(?:(?:\d{1,7}[hms]){1,3}|[\dTZ:+-]+)$/.test(text)) return undefined;
  try {
    return { type, value: Number(evaluate(`${type}(text)`, { text })) / 1000 };
  } catch (_invalid) {
    return undefined;
  }
}
