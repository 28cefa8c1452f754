/** Finds the parts of a typed request's content that an expression can read. */

import type { ASTNode } from '@marcbachmann/cel-js';
import type { ContentRead, ContentStep } from '../decision.ts';
import { COMPREHENSIONS } from './bounds.ts';

type Path = ContentRead['path'];
/** The path that each variable stands for. Other variables hold nothing of the request. */
type Scope = ReadonlyMap<string, Path | undefined>;

/** The items of a list. */
export const ITEMS = { items: true, members: false } as const;
/** The members of an object. */
export const MEMBERS = { items: false, members: true } as const;
const ITEMS_OR_MEMBERS = { items: true, members: true } as const;

/** Returns paths below `request.TYPE`. Where the use of a value is not known, all of the value counts as read. */
export function contentReads(root: ASTNode, type: string): ContentRead[] {
  return readsOf(root, new Map([['request', []]]))
    .filter(({ path: [field] }) => field === type || typeof field !== 'string')
    .map(({ path, needs }) => ({ path: path.slice(1), needs }));
}

function readsOf(node: ASTNode, scope: Scope): ContentRead[] {
  return readAs(node, scope, (path) => [valueAt(path)]);
}

/** If `node` selects a part of the request, `use` says what is read of that part. */
function readAs(node: ASTNode, scope: Scope, use: (path: Path) => ContentRead[]): ContentRead[] {
  const path = pathOf(node, scope);
  if (path === undefined) return operandReads(node, scope);
  return [...use(path), ...indexReads(node, scope)];
}

function operandReads(node: ASTNode, scope: Scope): ContentRead[] {
  switch (node.op) {
    case 'value':
    case 'id':
      return [];
    case 'in':
      return membershipReads(node.args[0], node.args[1], scope);
    case 'call':
      return callReads(node.args[0], node.args[1], scope);
    case 'rcall': {
      const [name, receiver, args] = node.args;
      if (COMPREHENSIONS.has(name)) return loopReads(name, receiver, args, scope);
      return callReads(name, [receiver, ...args], scope);
    }
    default:
      return [node.args as unknown]
        .flat(2)
        .filter((operand) => typeof operand === 'object')
        .flatMap((operand) => readsOf(operand as ASTNode, scope));
  }
}

/** `in` compares the items of a list, and the names of an object. */
function membershipReads(wanted: ASTNode, container: ASTNode, scope: Scope): ContentRead[] {
  const name = literalName(wanted) ?? MEMBERS;
  const use = (path: Path) => [valueAt([...path, ITEMS]), presenceAt([...path, name])];
  return [...readsOf(wanted, scope), ...readAs(container, scope, use)];
}

function callReads(name: string, args: readonly ASTNode[], scope: Scope): ContentRead[] {
  const use = (path: Path): ContentRead[] => {
    if (name === 'has') return [presenceAt(path)];
    return name === 'size' ? [presenceAt([...path, ITEMS_OR_MEMBERS])] : [valueAt(path)];
  };
  return args.flatMap((argument) => readAs(argument, scope, use));
}

/** A loop's variable is each item of a list, or each name of an object. `filter` also returns the items. */
function loopReads(name: string, range: ASTNode, args: readonly ASTNode[], scope: Scope): ContentRead[] {
  const [variable, ...body] = args;
  const rangePath = pathOf(range, scope);
  const inner = new Map(scope).set(String(variable?.args), rangePath && [...rangePath, ITEMS]);
  const use = (path: Path) => [
    presenceAt([...path, ITEMS_OR_MEMBERS]),
    ...(name === 'filter' ? [valueAt([...path, ITEMS])] : []),
  ];
  return [...readAs(range, scope, use), ...body.flatMap((part) => readsOf(part, inner))];
}

/** Returns the path of `a.b[c]`, or undefined for any other kind of expression. */
function pathOf(node: ASTNode, scope: Scope): Path | undefined {
  if (node.op === 'id') return scope.get(node.args);
  if (node.op !== '.' && node.op !== '[]') return undefined;
  const parent = pathOf(node.args[0], scope);
  const step: ContentStep = node.op === '.' ? node.args[1] : (literalName(node.args[1]) ?? ITEMS_OR_MEMBERS);
  return parent && [...parent, step];
}

/** Returns what the computed indexes of a path read. */
function indexReads(node: ASTNode, scope: Scope): ContentRead[] {
  if (node.op === '.') return indexReads(node.args[0], scope);
  if (node.op !== '[]') return [];
  return [...indexReads(node.args[0], scope), ...readsOf(node.args[1], scope)];
}

function literalName(node: ASTNode): string | undefined {
  if (node.op !== 'value') return undefined;
  return typeof node.args === 'string' || typeof node.args === 'bigint' ? String(node.args) : undefined;
}

export function valueAt(path: Path): ContentRead {
  return { path, needs: 'value' };
}

export function presenceAt(path: Path): ContentRead {
  return { path, needs: 'presence' };
}
