/**
 * Makes a comparison of different types an evaluation error. CEL calls such values unequal, so a caller could evade
 * `role == "admin"` with `["admin"]`. A check only turns a result into an error, and never into another result.
 */

import type { ASTNode } from '@marcbachmann/cel-js';
import { FactsError } from './facts.ts';
import { TypeErrorFormatter } from './type-errors.ts';
import {
  BOOLEAN,
  LIST_CLAIM,
  MAP,
  NUMBER,
  STRING,
  structureOf,
  type TypeOf,
  typeConflict,
  typeOf,
  typeOfClaim,
} from './value-types.ts';

/** The library's type checker adds these to a node. It has no public way to replace an operator. */
interface CheckedNode<Handle> {
  handle: Handle;
  readonly checkedType?: { readonly keyType?: { readonly name: string } };
}
type Operator = (left: unknown, right: unknown, node: unknown, evaluator: unknown) => unknown;
type Method = (receiverAndArguments: unknown[], evaluator: unknown, node: unknown) => unknown;

interface Comparison {
  readonly nameOf: TypeOf;
  /** @throws FactsError if there is a conflict */
  refuse(conflict: readonly [string, string] | undefined): void;
}

const KEY_TYPES: Readonly<Record<string, string>> = {
  int: NUMBER,
  uint: NUMBER,
  double: NUMBER,
  bool: BOOLEAN,
};
const ANCHORED_METHODS: ReadonlySet<string> = new Set(['startsWith', 'endsWith', 'matches']);
const CLAIM_VARIABLES: ReadonlySet<string> = new Set(['claims', 'subject']);

/** Modifies the tree, which the library must have type-checked. */
export function requireEqualTypes(root: ASTNode, source: string): void {
  visit(root, CLAIM_VARIABLES, new TypeErrorFormatter(source));
}

/** Returns true if the value may come from one of `claimVariables`, and so may be the JSON text of a list. */
function visit(part: unknown, claimVariables: ReadonlySet<string>, source: TypeErrorFormatter): boolean {
  if (Array.isArray(part)) return part.map((one) => visit(one, claimVariables, source)).includes(true);
  if (typeof part !== 'object' || part === null) return false;
  const node = part as ASTNode;
  if (node.op === 'value') return false;
  if (node.op === 'id') return claimVariables.has(node.args);
  if (node.op !== 'rcall') {
    const readsClaims = visit(node.args, claimVariables, source);
    checkOperator(node, comparisonAt(node, readsClaims, source));
    return readsClaims;
  }
  const [method, receiver, args] = node.args;
  if (!visit(receiver, claimVariables, source)) return visit(args, claimVariables, source);
  if (ANCHORED_METHODS.has(method)) checkMethod(node, method, comparisonAt(node, true, source));
  // The first argument of a loop names its variable.
  const [first] = args;
  visit(args, first?.op === 'id' ? new Set(claimVariables).add(first.args) : claimVariables, source);
  return true;
}

function comparisonAt(node: ASTNode, readsClaims: boolean, source: TypeErrorFormatter): Comparison {
  return {
    nameOf: readsClaims ? typeOfClaim : typeOf,
    refuse(conflict) {
      if (conflict === undefined) return;
      const hint = conflict.includes(LIST_CLAIM) ? ': test it with hasItem()' : '';
      throw new FactsError(`cannot compare ${conflict.join(' with ')} in \`${source.text(node)}\`${hint}`);
    },
  };
}

function checkOperator(node: ASTNode, comparison: Comparison): void {
  switch (node.op) {
    case '==':
    case '!=':
      // `x == null` asks for the type.
      if (node.args.some(({ op, args }) => op === 'value' && args === null)) return;
      wrap<Operator>(node, (handle) => equality(node.op === '==', handle, comparison));
      return;
    case 'in':
      wrap<Operator>(node, (handle) => membership(keyTypeOf(node.args[1]), handle, comparison));
      return;
    case '[]':
      wrap<Operator>(node, (handle) => lookup(keyTypeOf(node.args[0]), handle, comparison));
      return;
    default:
  }
}

function wrap<Handle>(node: ASTNode, around: (handle: Handle) => Handle): void {
  const checked = node as unknown as CheckedNode<Handle>;
  if (typeof checked.handle !== 'function') throw new TypeError('the CEL library has no handler to check');
  checked.handle = around(checked.handle);
}

function equality(ifEqual: boolean, handle: Operator, { nameOf, refuse }: Comparison): Operator {
  return (left, right, node, evaluator) => {
    if (left === right || haveSameItems(left, right)) return ifEqual;
    refuse(typeConflict(left, right, nameOf));
    if (typeof left === typeof right && typeof left !== 'object') return !ifEqual;
    return handle(left, right, node, evaluator);
  };
}

/** The usual test of an audience then needs neither the check nor the library's slower comparison. */
function haveSameItems(a: unknown, b: unknown): boolean {
  if (!Array.isArray(a) || !Array.isArray(b)) return false;
  return a.length === b.length && a.every((item, i) => item === b[i]);
}

/** Like `exists`, an equal item outweighs an item of another type. */
function membership(keyType: string, handle: Operator, { nameOf, refuse }: Comparison): Operator {
  return (value, collection, node, evaluator) => {
    if (typeOf(collection) === MAP) refuse(keyConflict(nameOf(value), keyType));
    if (!Array.isArray(collection)) return handle(value, collection, node, evaluator);
    const isFound =
      typeof value === 'string' ? collection.includes(value) : handle(value, collection, node, evaluator);
    if (isFound) return true;
    for (const item of collection) refuse(typeConflict(value, item, nameOf));
    return false;
  };
}

/** The library converts the key of a map literal to a string, so that `["admin"]` would find `"admin"`. */
function lookup(keyType: string, handle: Operator, { nameOf, refuse }: Comparison): Operator {
  return (collection, key, node, evaluator) => {
    if (typeOf(collection) === MAP) refuse(keyConflict(nameOf(key), keyType));
    return handle(collection, key, node, evaluator);
  };
}

function keyTypeOf(map: ASTNode): string {
  const name = (map as unknown as CheckedNode<never>).checkedType?.keyType?.name ?? '';
  return KEY_TYPES[name] ?? STRING;
}

function keyConflict(given: string, expected: string): readonly [string, string] | undefined {
  return given === expected ? undefined : [given, expected];
}

/** The brackets and quotes of a list claim hide its items from these methods. A pattern may be written for them. */
function checkMethod(node: ASTNode, method: string, { nameOf, refuse }: Comparison): void {
  wrap<Method>(node, (handle) => (operands, evaluator, self) => {
    if (handle(operands, evaluator, self)) return true;
    const [text, argument] = operands;
    const items = structureOf(text as string);
    if (items === undefined) return false;
    const matches = (item: unknown): unknown => handle([String(item), argument], evaluator, self);
    if (method !== 'matches' || Object.values(items).some(matches)) refuse([nameOf(text), STRING]);
    return false;
  });
}
