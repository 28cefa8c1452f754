/** Recognises two spellings of one expression. */

import { type ASTNode, parse } from '@marcbachmann/cel-js';
import { textOf } from './implication.ts';

/** Ignores spaces, comments, quotes and redundant brackets, and reads `a["b"]` as `a.b`. The expression must be valid. */
export function normalSpelling(expression: string): string {
  return spell(parse(expression).ast);
}

function spell(part: unknown): string {
  if (Array.isArray(part)) return `[${part.map(spell).join()}]`;
  if (typeof part === 'string') return textOf(part);
  const node = part as ASTNode;
  if (node.op === 'value') return textOf(node);
  if (node.op === '[]' && node.args[1].op === 'value' && typeof node.args[1].args === 'string') {
    return `.(${spell([node.args[0], node.args[1].args])})`;
  }
  return `${node.op}(${spell(node.args)})`;
}
