/** Tells whether a condition can still have a value when only some of its variables are known. */

import { type ASTNode, parse, serialize } from '@marcbachmann/cel-js';
import { type Activation, compileExpression } from './expression.ts';
import { type Path, pathOf } from './whole-reads.ts';

interface PartialFacts {
  readonly activation: Activation;
  /** Gets paths such as `request.jwt.aud`. A computed index ends a path. */
  readonly isUnknown: (path: Path) => boolean;
  /** True if the value differs from the one that the unknown variables are known to fit. */
  readonly differs: (path: Path) => boolean;
}

/**
 * False if no values of the unknown variables make the condition `wanted`, or if that depends on comparing them with a
 * value that `differs`. An error is neither value.
 */
export function mayBe(condition: string, wanted: boolean, facts: PartialFacts): boolean {
  return nodeMayBe(parse(condition).ast, wanted, facts);
}

function nodeMayBe(node: ASTNode, wanted: boolean, facts: PartialFacts): boolean {
  if (!reads(node, facts.isUnknown)) return evaluate(serialize(node), facts) === wanted;
  const may = (part: ASTNode, value = wanted): boolean => nodeMayBe(part, value, facts);
  switch (node.op) {
    case '!_':
      return may(node.args, !wanted);
    case '&&':
    case '||': {
      const needsBoth = wanted === (node.op === '&&');
      return needsBoth ? node.args.every((part) => may(part)) : node.args.some((part) => may(part));
    }
    case '?:': {
      const [test, ifTrue, ifFalse] = node.args;
      return (may(test, true) && may(ifTrue)) || (may(test, false) && may(ifFalse));
    }
    default:
      return !reads(node, facts.differs);
  }
}

function evaluate(text: string, { activation }: PartialFacts): unknown {
  const compiled = compileExpression(text, 'condition');
  if (!compiled.ok) return undefined;
  const result = compiled.expression.evaluate(activation);
  return result.ok ? result.value : undefined;
}

function reads(part: unknown, isWanted: (path: Path) => boolean): boolean {
  if (Array.isArray(part)) return part.some((one) => reads(one, isWanted));
  if (typeof part !== 'object' || part === null || !('op' in part)) return false;
  const node = part as ASTNode;
  const path = pathOf(node);
  return path === undefined ? reads(node.args, isWanted) : isWanted(path);
}
