/** Finds what an expression reads as a whole. Only `hasItem()` and tests of presence are sound on a partial list. */

import type { ASTNode } from '@marcbachmann/cel-js';

export type Path = readonly string[];

/** Returns paths such as `claims.sso.groups`. A computed index ends a path, which then covers everything below it. */
export function wholeReads(part: unknown): Path[] {
  if (Array.isArray(part)) return part.flatMap(wholeReads);
  if (typeof part !== 'object' || part === null || !('op' in part)) return [];
  const node = part as ASTNode;
  const path = pathOf(node);
  if (path !== undefined) return path[0] === 'claims' || path[0] === 'subject' ? [path] : [];
  if (node.op === 'rcall' && node.args[0] === 'hasItem') {
    return [...unlessPath(node.args[1]), ...wholeReads(node.args[2])];
  }
  if (node.op === 'call' && node.args[0] === 'has') return node.args[1].flatMap(unlessPath);
  if (node.op === 'in') return [...wholeReads(node.args[0]), ...unlessPath(node.args[1])];
  return wholeReads(node.args);
}

function unlessPath(node: ASTNode): Path[] {
  return pathOf(node) === undefined ? wholeReads(node) : [];
}

/** Returns the names in `a.b["c"]`, or undefined for any other kind of expression. */
export function pathOf(node: ASTNode): Path | undefined {
  if (node.op === 'id') return [node.args];
  if (node.op === '.') return extended(node.args[0], node.args[1]);
  if (node.op === '[]' && node.args[1].op === 'value') {
    return extended(node.args[0], String(node.args[1].args));
  }
  return undefined;
}

function extended(parent: ASTNode, name: string): Path | undefined {
  const path = pathOf(parent);
  return path && [...path, name];
}
