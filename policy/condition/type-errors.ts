/** Formats type errors in conditions, quoting the operand, naming its type and suggesting a fix. */

import type { ASTNode } from '@marcbachmann/cel-js';
import type { Shape } from './fact-shapes.ts';
import { describeShape, mismatch } from './fact-types.ts';

export class TypeErrorFormatter {
  readonly #source: string;

  constructor(source: string) {
    this.#source = source;
  }

  comparison(
    op: string,
    how: string,
    [left, a]: readonly [ASTNode, Shape],
    [right, b]: readonly [ASTNode, Shape],
    obstacle: string | true | undefined,
  ): string {
    if (typeof obstacle === 'string')
      return `\`${this.text(left)}\` ${how} \`${this.text(right)}\`: ${obstacle}`;
    const form =
      this.#suggestFix(op, [left, a], [right, b]) ??
      this.#suggestFix(mirroredOperator(op), [right, b], [left, a]);
    const hint = form === undefined ? '' : `: write \`${form}\``;
    return `${this.named(left, a)}, and ${how} ${this.operand(right, b)}${hint}`;
  }

  #suggestFix(
    op: string,
    [fact, a]: readonly [ASTNode, Shape],
    [other, b]: readonly [ASTNode, Shape],
  ): string | undefined {
    const [left, right] = [this.text(fact), this.text(other)];
    if (b.kind === 'null') return op === '==' ? `!has(${left})` : op === '!=' ? `has(${left})` : undefined;
    if (a.kind === 'list' && mismatch(a.of, b) === undefined) {
      if (op === '==') return `${right} in ${left}`;
      return op === '!=' ? `!(${right} in ${left})` : undefined;
    }
    const isLiteral = other.op === 'value';
    if (a.kind === 'duration' && b.kind === 'whole')
      return `${left} ${op} duration("${isLiteral ? right : '900'}s")`;
    if (a.kind === 'duration' && b.kind === 'text' && isLiteral) return `${left} ${op} duration(${right})`;
    if (a.kind === 'timestamp' && b.kind === 'text' && isLiteral) return `${left} ${op} timestamp(${right})`;
    if (a.kind === 'whole' && b.kind === 'text' && isLiteral && /^"\d+"$/.test(right))
      return `${left} ${op} ${right.slice(1, -1)}`;
    if (a.kind === 'bool' && (right === '"true"' || right === '"false"'))
      return (right === '"true"') === (op === '==') ? left : `!${left}`;
    return undefined;
  }

  /** Describes an operand by its type, and also quotes it unless it is a literal. */
  operand(node: ASTNode, shape: Shape): string {
    return node.op === 'value' || node.op === 'list'
      ? describeShape(shape)
      : `\`${this.text(node)}\`, ${describeShape(shape)}`;
  }

  named(node: ASTNode, shape: Shape): string {
    return `\`${this.text(node)}\` is ${describeShape(shape)}`;
  }

  text({ start, end }: ASTNode): string {
    const text = this.#source.slice(start, end).replace(/\s+/g, ' ');
    return text.length > 60 ? `${text.slice(0, 60)}…` : text;
  }
}

function mirroredOperator(op: string): string {
  const opposite: { readonly [op: string]: string } = { '<': '>', '<=': '>=', '>': '<', '>=': '<=' };
  return opposite[op] ?? op;
}
