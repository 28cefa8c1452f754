/** Tells which way a mistaken test pushes the condition that contains it. */

import type { ASTNode } from '@marcbachmann/cel-js';

/** The result that an expression has more often than its author meant. */
export type Bias = 'true' | 'false' | 'either';

const NEGATED = { true: 'false', false: 'true', either: 'either' } as const;

/** Returns the bias of `root`, given that of `test`, which is one of its nodes. */
export function biasOf(root: ASTNode, test: ASTNode, bias: Bias): Bias {
  // A test that is an operand of anything but the logical operators can have any effect.
  return throughLogic(root, test, bias) ?? 'either';
}

function throughLogic(node: ASTNode, test: ASTNode, bias: Bias): Bias | undefined {
  if (node === test) return bias;
  if (node.op === '!_') return throughLogic(node.args, test, NEGATED[bias]);
  return monotonicOperands(node)
    .map((operand) => throughLogic(operand, test, bias))
    .find((found) => found !== undefined);
}

/** Returns the operands that can only make the node true by becoming true. */
function monotonicOperands(node: ASTNode): readonly ASTNode[] {
  if (node.op === '&&' || node.op === '||') return node.args;
  if (node.op === '?:') return node.args.slice(1);
  if (node.op === 'rcall' && ['exists', 'all'].includes(node.args[0])) return node.args[2];
  return [];
}
