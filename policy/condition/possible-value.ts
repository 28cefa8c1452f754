/** Tells whether a condition can still have a value when only some of its variables are known. */

import { type ASTNode, parse, serialize } from '@marcbachmann/cel-js';
import { type Activation, compileExpression } from './expression.ts';
import { type Path, pathOf } from './whole-reads.ts';

interface PartialFacts {
  readonly activation: Activation;
  /** Gets paths such as `request.jwt.aud`. A computed index ends a path. */
  readonly isUnknown: (path: Path) => boolean;
}

/** False only if no values of the unknown variables make the condition `wanted`. An error is neither value. */
export function mayBe(condition: string, wanted: boolean, facts: PartialFacts): boolean {
  return nodeMayBe(parse(condition).ast, wanted, facts);
}

function nodeMayBe(node: ASTNode, wanted: boolean, facts: PartialFacts): boolean {
  if (!readsUnknown(node, facts)) return evaluate(serialize(node), facts) === wanted;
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
    case '==':
    case '!=':
      // A missing claim fails the comparison, whatever it is compared with.
      return node.args.every((side) => readsUnknown(side, facts) || exists(side, facts));
    default:
      return true;
  }
}

function exists(node: ASTNode, facts: PartialFacts): boolean {
  return evaluate(`size([${serialize(node)}]) == 1`, facts) === true;
}

function evaluate(text: string, { activation }: PartialFacts): unknown {
  const compiled = compileExpression(text, 'condition');
  if (!compiled.ok) return undefined;
  const result = compiled.expression.evaluate(activation);
  return result.ok ? result.value : undefined;
}

function readsUnknown(part: unknown, facts: PartialFacts): boolean {
  if (Array.isArray(part)) return part.some((one) => readsUnknown(one, facts));
  if (typeof part !== 'object' || part === null || !('op' in part)) return false;
  const node = part as ASTNode;
  const path = pathOf(node);
  return path === undefined ? readsUnknown(node.args, facts) : facts.isUnknown(path);
}
