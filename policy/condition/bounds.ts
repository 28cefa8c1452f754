/**
 * Restricts CEL to a safe subset and bounds an expression's worst-case cost before it is ever evaluated.
 *
 * Excluded: `cel.bind`, which can double a string at every step; `split`, `join` and `json`, whose results can exceed
 * the request; and accessors' time zone arguments, which depend on the host (rules use `windows` instead).
 */

import type { ASTNode } from '@marcbachmann/cel-js';
import { RE2JSException } from 're2js';
import { parseInstant } from '../names/instant.ts';
import { MAX_FACT_ENTRIES } from './facts.ts';
import { LinearPattern, MAX_PATTERN_PROGRAM } from './linear-pattern.ts';

export class BoundsError extends Error {
  override readonly name = 'BoundsError';
  /** Offset in the expression, UTF-16 code units. */
  readonly offset: number;
  constructor(offset: number, message: string) {
    super(message);
    this.offset = offset;
  }
}

/** A type error from `checkFacts`. A stored policy may have these, so they do not refuse an active one. */
export class FactError extends BoundsError {}

const MAX_COMPREHENSION_DEPTH = 2;
/** Evaluation steps for the worst-case request. This takes about 100 ms if every step raises an error. */
const MAX_COST = 2_000_000;
const MAX_PATTERN_LENGTH = 512;

export const COMPREHENSIONS: ReadonlySet<string> = new Set(['all', 'exists', 'exists_one', 'map', 'filter']);
/** Cost of each function in steps. Functions that scan a string are priced for the longest allowed string. */
const FUNCTIONS: ReadonlyMap<string, number> = new Map([
  ...['has', 'bool', 'int', 'uint', 'double', 'dyn', 'type', 'timestamp', 'duration'].map(
    (name): [string, number] => [name, 4],
  ),
  ['string', 16],
  ['bytes', 256],
  ['size', 256],
]);
const METHODS: ReadonlyMap<string, number> = new Map([
  ...['startsWith', 'endsWith'].map((name): [string, number] => [name, 16]),
  ...['contains', 'indexOf', 'lastIndexOf', 'lowerAscii', 'upperAscii', 'trim', 'substring', 'size'].map(
    (name): [string, number] => [name, 256],
  ),
  ['matches', 4096],
  ['hasItem', 4096],
  ...['getFullYear', 'getMonth', 'getDate', 'getDayOfMonth', 'getDayOfWeek'].map((name): [string, number] => [
    name,
    4,
  ]),
  ...['getHours', 'getMinutes', 'getSeconds', 'getMilliseconds'].map((name): [string, number] => [name, 4]),
]);
const WITHOUT_ARGUMENTS = /^(?:get[A-Z]|size$)/;
const COMPARISON_COST = 16;

/** CEL's duration syntax. Unlike durations elsewhere in a policy, its largest unit is the hour. */
const CEL_DURATION = /^[+-]?(?:\d+(?:\.\d+)?(?:h|ms|m|s|us|µs|ns))+$/;

interface Measure {
  readonly cost: number;
  /** Maximum number of entries, if the value is a list or a map. */
  readonly length: number;
}

export interface Uses {
  now: boolean;
}

/**
 * Call before type checking. Also replaces each `matches` pattern with a `LinearPattern`, so that the library's
 * backtracking matcher never runs. @throws BoundsError
 */
export function bindExpression(root: ASTNode): Uses {
  const uses: Uses = { now: false };
  const { cost } = measure(root, 0, uses);
  if (cost > MAX_COST) throw new BoundsError(0, 'could take too long to evaluate; do less work inside loops');
  return uses;
}

function measure(node: ASTNode, depth: number, uses: Uses): Measure {
  const inner = (child: ASTNode): Measure => measure(child, depth, uses);
  const sum = (children: readonly ASTNode[], own: number): Measure => ({
    cost: children.reduce((total, child) => total + inner(child).cost, own),
    length: MAX_FACT_ENTRIES,
  });
  switch (node.op) {
    case 'value':
      return { cost: 1, length: MAX_FACT_ENTRIES };
    case 'id':
      if (node.args === 'now') uses.now = true;
      return { cost: 1, length: MAX_FACT_ENTRIES };
    case '.':
      return sum([node.args[0]], 2);
    case '[]':
      if (isRequest(node.args[0]))
        throw new BoundsError(
          node.pos,
          '`request` cannot be indexed; write `request.` followed by a field name',
        );
      return sum(node.args, 2);
    case 'list':
      return { ...sum(node.args, 1), length: node.args.length };
    case 'map':
      return { ...sum(node.args.flat(), 1), length: node.args.length };
    case '+': {
      const [left, right] = node.args.map(inner);
      const length = (left?.length ?? 0) + (right?.length ?? 0);
      return { cost: (left?.cost ?? 0) + (right?.cost ?? 0) + length / 8 + COMPARISON_COST, length };
    }
    case '?:': {
      const [condition, yes, no] = node.args.map(inner);
      const cost = (condition?.cost ?? 0) + (yes?.cost ?? 0) + (no?.cost ?? 0);
      return { cost: cost + 1, length: Math.max(yes?.length ?? 0, no?.length ?? 0) };
    }
    case 'in': {
      const [value, list] = node.args.map(inner);
      const length = list?.length ?? 0;
      return { cost: (value?.cost ?? 0) + (list?.cost ?? 0) + 2 * length + COMPARISON_COST, length: 0 };
    }
    case '!_':
    case '-_':
      return sum([node.args], 1);
    case '==':
    case '!=':
    case '<':
    case '<=':
    case '>':
    case '>=':
      return sum(node.args, COMPARISON_COST);
    case '-':
    case '*':
    case '/':
    case '%':
    case '||':
    case '&&':
      return sum(node.args, 2);
    case 'call':
      return callCost(node.args[0], node.args[1], node.pos, sum);
    case 'rcall': {
      const [name, receiver, args] = node.args;
      if (COMPREHENSIONS.has(name)) return loopCost(inner(receiver), args, depth, uses, node.pos, name);
      return methodCost(name, receiver, args, node.pos, sum);
    }
    default:
      throw new BoundsError(node.pos, `\`${node.op}\` is not supported`);
  }
}

type Sum = (children: readonly ASTNode[], own: number) => Measure;

function loopCost(
  range: Measure,
  args: readonly ASTNode[],
  depth: number,
  uses: Uses,
  offset: number,
  name: string,
): Measure {
  if (depth + 1 > MAX_COMPREHENSION_DEPTH) {
    throw new BoundsError(offset, `loops are nested more than ${MAX_COMPREHENSION_DEPTH} deep`);
  }
  const body = args.slice(1).reduce((total, child) => total + measure(child, depth + 1, uses).cost, 2);
  const isList = name === 'map' || name === 'filter';
  return { cost: range.cost + range.length * body + 2, length: isList ? range.length : 0 };
}

function callCost(name: string, args: readonly ASTNode[], offset: number, sum: Sum): Measure {
  const own = FUNCTIONS.get(name);
  if (own === undefined) throw new BoundsError(offset, `unknown function \`${name}\``);
  if (name === 'timestamp' || name === 'duration') {
    const text = args[0]?.op === 'value' ? args[0].args : undefined;
    const isNumber = name === 'timestamp' && typeof text === 'bigint';
    if (typeof text !== 'string' && !isNumber) {
      throw new BoundsError(offset, `${name}() requires a string literal, not a computed value`);
    }
    if (name === 'timestamp' && typeof text === 'string' && parseInstant(text) === undefined) {
      throw new BoundsError(offset, 'timestamp() requires a string such as "2026-12-24T12:00:00Z"');
    }
    if (name === 'duration' && typeof text === 'string' && !CEL_DURATION.test(text)) {
      throw new BoundsError(
        offset,
        'duration() requires a string such as "15m", "720h" or "1h30m"; days are not supported',
      );
    }
  }
  return sum(args, own);
}

function methodCost(
  name: string,
  receiver: ASTNode,
  args: readonly ASTNode[],
  offset: number,
  sum: Sum,
): Measure {
  const own = METHODS.get(name);
  if (own === undefined) throw new BoundsError(offset, `unknown method \`${name}\``);
  if (args.length > 0 && WITHOUT_ARGUMENTS.test(name)) {
    throw new BoundsError(
      offset,
      `${name}() takes no arguments; times are in UTC, so use \`windows\` for other time zones`,
    );
  }
  const total = sum([receiver, ...args], own);
  if (name === 'matches') bindPattern(args[0], offset);
  return total;
}

function bindPattern(argument: ASTNode | undefined, offset: number): void {
  const pattern = argument?.op === 'value' ? argument.args : undefined;
  if (argument === undefined || typeof pattern !== 'string') {
    throw new BoundsError(offset, 'matches() requires a string literal, not a computed pattern');
  }
  if (pattern.length > MAX_PATTERN_LENGTH) {
    throw new BoundsError(argument.pos, `the pattern is longer than ${MAX_PATTERN_LENGTH} characters`);
  }
  try {
    const linear = new LinearPattern(pattern);
    if (linear.programSize > MAX_PATTERN_PROGRAM) {
      throw new BoundsError(argument.pos, 'the pattern is too large after its repetitions are expanded');
    }
    // Mutating the node is safe: it was parsed for this expression only and has not been checked yet.
    (argument as { args: unknown }).args = linear;
  } catch (error) {
    if (!(error instanceof RE2JSException)) throw error;
    throw new BoundsError(argument.pos, `the pattern is not valid RE2: ${error.message}`);
  }
}

function isRequest(node: ASTNode): boolean {
  return node.op === 'id' && node.args === 'request';
}
