/**
 * Type-checks an expression against `fact-shapes.ts`, to find mistakes that would silently make a rule match all
 * requests or none. Custom JWT claims are untyped, and so is `dyn()`, which authors can use to bypass the check.
 */

import type { ASTNode } from '@marcbachmann/cel-js';
import { nearestName } from '../source/source-issue.ts';
import { networkSearchedAsText, neverFoundInAddress } from './address-text.ts';
import { type Bias, biasOf } from './bias.ts';
import { FactError } from './bounds.ts';
import {
  BOOL,
  DURATION,
  type FactContext,
  INTEGER_SHAPE,
  type RecordShape,
  type Shape,
  TEXT,
  TIMESTAMP,
  UNKNOWN,
  variableShapes,
} from './fact-shapes.ts';
import { arithmeticResult, describeValues, itemOf, literal, mismatch, orderOf } from './fact-types.ts';
import { TypeErrorFormatter } from './type-errors.ts';

type Scope = ReadonlyMap<string, Shape>;

/** A probable mistake. `offset` is in UTF-16 code units. */
export interface FactWarning {
  readonly offset: number;
  readonly message: string;
  /** The effect on the whole expression. */
  readonly bias: Bias;
}

/** `root` must be the parser's unmodified tree. @throws FactError at the mistake, with a fix if there is one */
export function checkFacts(
  root: ASTNode,
  source: string,
  context: FactContext,
): { readonly shape: Shape; readonly warnings: readonly FactWarning[] } {
  const check = new FactCheck(root, source);
  const shape = check.shapeOf(root, new Map(Object.entries(variableShapes(context))));
  return { shape, warnings: check.warnings };
}

const COMPREHENSIONS: ReadonlySet<string> = new Set(['all', 'exists', 'exists_one', 'map', 'filter']);
const TEXT_METHODS: { readonly [name: string]: Shape } = {
  startsWith: BOOL,
  endsWith: BOOL,
  contains: BOOL,
  hasItem: BOOL,
  matches: BOOL,
  indexOf: INTEGER_SHAPE,
  lastIndexOf: INTEGER_SHAPE,
  lowerAscii: TEXT,
  upperAscii: TEXT,
  trim: TEXT,
  substring: TEXT,
};
/** The source text of a claim that providers send as a list. */
const LIST_CLAIM = /^(?:subject\.)?claims\b.*(?:groups|roles|entitlements|\bamr)\W*$/i;
const CONVERSIONS: { readonly [name: string]: Shape } = {
  size: INTEGER_SHAPE,
  int: INTEGER_SHAPE,
  uint: INTEGER_SHAPE,
  double: { kind: 'number' },
  string: TEXT,
  bool: BOOL,
  bytes: { kind: 'bytes' },
  duration: DURATION,
  timestamp: TIMESTAMP,
  has: BOOL,
};

function isAddress(shape: Shape | undefined): boolean {
  return shape?.kind === 'text' && shape.isAddress === true;
}

class FactCheck {
  readonly warnings: FactWarning[] = [];
  readonly #root: ASTNode;
  readonly #messages: TypeErrorFormatter;
  /** The string literals that each variable of an enclosing loop ranges over. */
  #loopTexts: ReadonlyMap<string, readonly string[]> = new Map();

  constructor(root: ASTNode, source: string) {
    this.#root = root;
    this.#messages = new TypeErrorFormatter(source);
  }

  shapeOf(node: ASTNode, scope: Scope): Shape {
    switch (node.op) {
      case 'value':
        return literal(node.args);
      case 'id':
        return scope.get(node.args) ?? UNKNOWN;
      case '.':
        return this.#member(node, node.args[0], node.args[1], scope);
      case '[]':
        return this.#index(node, node.args[0], node.args[1], scope);
      case 'list':
        return { kind: 'literal-list', items: node.args.map((item) => this.shapeOf(item, scope)) };
      case 'map':
        return this.#map(node.args, scope);
      case '?:': {
        const [condition, yes, no] = node.args;
        this.#mustBe(condition, this.shapeOf(condition, scope), ['bool'], 'a boolean');
        const [one, other] = [this.shapeOf(yes, scope), this.shapeOf(no, scope)];
        return one.kind === other.kind && one.kind !== 'record' ? one : UNKNOWN;
      }
      case '||':
      case '&&':
        for (const side of node.args) this.#mustBe(side, this.shapeOf(side, scope), ['bool'], 'a boolean');
        return BOOL;
      case '!_':
        this.#mustBe(node.args, this.shapeOf(node.args, scope), ['bool'], 'a boolean');
        return BOOL;
      case '-_':
        return this.#mustBe(node.args, this.shapeOf(node.args, scope), ['whole', 'number'], 'a number');
      case '==':
      case '!=':
        return this.#equality(node, scope);
      case 'in':
        return this.#membership(node, scope);
      case '<':
      case '<=':
      case '>':
      case '>=':
        return this.#order(node.op, node.args[0], node.args[1], scope);
      case '+':
      case '-':
      case '*':
      case '/':
      case '%':
        return this.#arithmetic(node.op, node.args[0], node.args[1], scope);
      case 'call':
        return this.#call(node.args[0], node.args[1], scope);
      case 'rcall':
        return this.#method(node, scope);
      default:
        return UNKNOWN;
    }
  }

  #member(node: ASTNode, object: ASTNode, name: string, scope: Scope): Shape {
    const shape = this.shapeOf(object, scope);
    if (shape.kind === 'unknown') return UNKNOWN;
    if (shape.kind !== 'record')
      throw this.#error(node, `${this.#messages.named(object, shape)}, which has no field \`${name}\``);
    return this.#field(node, object, shape, name);
  }

  #field(node: ASTNode, object: ASTNode, shape: RecordShape, name: string): Shape {
    const field = Object.hasOwn(shape.fields, name) ? shape.fields[name] : undefined;
    if (field !== undefined) return field;
    const absent =
      shape.absent !== undefined && Object.hasOwn(shape.absent, name) ? shape.absent[name] : undefined;
    if (absent === undefined && shape.rest !== undefined) return shape.rest;
    const known = Object.keys(shape.fields);
    const nearest = nearestName(name, known);
    const why =
      absent !== undefined
        ? `it ${absent}`
        : nearest === undefined
          ? `its fields are ${known.join(', ')}`
          : `did you mean \`${nearest}\`?`;
    throw this.#error(node, `\`${this.#messages.text(object)}\` has no field \`${name}\`: ${why}`);
  }

  #index(node: ASTNode, object: ASTNode, key: ASTNode, scope: Scope): Shape {
    const shape = this.shapeOf(object, scope);
    const index = this.shapeOf(key, scope);
    switch (shape.kind) {
      case 'unknown':
        return UNKNOWN;
      case 'list':
      case 'literal-list':
        this.#mustBe(key, index, ['whole'], 'an integer index');
        return shape.kind === 'list' ? shape.of : UNKNOWN;
      case 'record': {
        this.#mustBe(key, index, ['text'], 'a string key');
        const name = key.op === 'value' ? key.args : undefined;
        return typeof name === 'string' ? this.#field(node, object, shape, name) : UNKNOWN;
      }
      default:
        throw this.#error(node, `${this.#messages.named(object, shape)}, which cannot be indexed`);
    }
  }

  #map(entries: readonly (readonly [ASTNode, ASTNode])[], scope: Scope): Shape {
    const fields: Record<string, Shape> = {};
    let isKnown = true;
    for (const [key, value] of entries) {
      this.shapeOf(key, scope);
      const shape = this.shapeOf(value, scope);
      const name = key.op === 'value' ? key.args : undefined;
      if (typeof name === 'string') fields[name] = shape;
      else isKnown = false;
    }
    return isKnown ? { kind: 'record', fields, isLiteral: true } : UNKNOWN;
  }

  #equality(test: ASTNode & { readonly op: '==' | '!=' }, scope: Scope): Shape {
    const { op } = test;
    const [left, right] = test.args;
    const [a, b] = [this.shapeOf(left, scope), this.shapeOf(right, scope)];
    const obstacle = mismatch(a, b);
    if (obstacle === undefined) {
      this.#warnOfImpossibleValue(test, [left, a], [right, b]);
      return BOOL;
    }
    const always = op === '==' ? 'is never equal to' : 'is always unequal to';
    throw this.#error(left, this.#messages.comparison(op, always, [left, a], [right, b], obstacle));
  }

  #membership(test: ASTNode & { readonly op: 'in' }, scope: Scope): Shape {
    const [value, list] = test.args;
    const [a, b] = [this.shapeOf(value, scope), this.shapeOf(list, scope)];
    switch (b.kind) {
      case 'unknown':
        return BOOL;
      case 'list': {
        const obstacle = mismatch(a, b.of);
        if (obstacle === undefined) return BOOL;
        const what = typeof obstacle === 'string' ? obstacle : `each item is ${describeValues(b.of)}`;
        throw this.#error(
          value,
          `${this.#messages.named(value, a)}, and is never in \`${this.#messages.text(list)}\`: ${what}`,
        );
      }
      case 'literal-list': {
        const nodes = list.op === 'list' ? list.args : [];
        for (const [i, item] of b.items.entries()) {
          const obstacle = mismatch(a, item);
          const node = nodes[i] ?? list;
          if (obstacle === undefined) {
            this.#warnOfImpossibleValue(test, [value, a], [node, item]);
            continue;
          }
          throw this.#error(
            node,
            this.#messages.comparison('==', 'is never equal to', [value, a], [node, item], obstacle),
          );
        }
        return BOOL;
      }
      case 'record': {
        this.#mustBe(value, a, ['text'], 'a string key');
        const name = value.op === 'value' ? value.args : undefined;
        if (typeof name === 'string') this.#field(value, list, b, name);
        return BOOL;
      }
      default:
        throw this.#error(
          list,
          `${this.#messages.named(list, b)}, but \`in\` requires a list or a map${this.#containsHint(value, list, b)}`,
        );
    }
  }

  /** Warns about a comparison with a valid enumerated value that cannot occur for the rule's operations. */
  #warnOfImpossibleValue(
    test: ASTNode,
    ...[one, other]: readonly [readonly [ASTNode, Shape], readonly [ASTNode, Shape]]
  ): void {
    for (const [[fact, a], [, b]] of [
      [one, other],
      [other, one],
    ] as const) {
      if (a.kind !== 'text' || b.kind !== 'text' || a.possible === undefined || b.words?.length !== 1)
        continue;
      const [word = ''] = b.words ?? [];
      if (a.possible.includes(word)) continue;
      this.#warn(
        test,
        test.op === '!=' ? 'true' : 'false',
        `\`${this.#messages.text(fact)}\` is never "${word}" for the operations of the rule: remove this comparison, or add the operation that you meant to \`operations\``,
      );
    }
  }

  #containsHint(value: ASTNode, list: ASTNode, { kind }: Shape): string {
    const method = LIST_CLAIM.test(this.#messages.text(list)) ? 'hasItem' : 'contains';
    return kind === 'text'
      ? `: write \`${this.#messages.text(list)}.${method}(${this.#messages.text(value)})\``
      : '';
  }

  #order(op: string, left: ASTNode, right: ASTNode, scope: Scope): Shape {
    const [a, b] = [this.shapeOf(left, scope), this.shapeOf(right, scope)];
    if (a.kind === 'unknown' || b.kind === 'unknown') return BOOL;
    const [x, y] = [orderOf(a), orderOf(b)];
    // A duration may be compared with seconds.
    const isSeconds = (x === 'duration' && b.kind === 'whole') || (y === 'duration' && a.kind === 'whole');
    if (x !== undefined && (x === y || isSeconds)) return BOOL;
    throw this.#error(
      left,
      this.#messages.comparison(op, 'cannot be compared with', [left, a], [right, b], undefined),
    );
  }

  #arithmetic(op: string, left: ASTNode, right: ASTNode, scope: Scope): Shape {
    const [a, b] = [this.shapeOf(left, scope), this.shapeOf(right, scope)];
    if (a.kind === 'unknown' || b.kind === 'unknown') return UNKNOWN;
    const result = arithmeticResult(op, a, b);
    if (result !== undefined) return result;
    const kinds = [a.kind, b.kind].sort().join();
    const hint = kinds === 'number,whole' ? ': convert the integer with `double()`' : '';
    throw this.#error(
      left,
      `${this.#messages.named(left, a)}, and \`${op}\` cannot combine it with ${this.#messages.operand(right, b)}${hint}`,
    );
  }

  #call(name: string, args: readonly ASTNode[], scope: Scope): Shape {
    for (const arg of args) this.shapeOf(arg, scope);
    return Object.hasOwn(CONVERSIONS, name) ? (CONVERSIONS[name] ?? UNKNOWN) : UNKNOWN;
  }

  #method(node: ASTNode & { readonly op: 'rcall' }, scope: Scope): Shape {
    const [name, receiver, args] = node.args;
    const shape = this.shapeOf(receiver, scope);
    if (COMPREHENSIONS.has(name)) return this.#loop(name, receiver, shape, args, scope);
    const [first] = args.map((arg) => this.shapeOf(arg, scope));
    this.#warnOfAddressText(node, shape, first);
    if (name === 'size') {
      this.#mustBe(
        receiver,
        shape,
        ['text', 'list', 'literal-list', 'record', 'bytes'],
        'a string, list, map or bytes',
      );
      return INTEGER_SHAPE;
    }
    if (/^get[A-Z]/.test(name)) {
      this.#mustBe(receiver, shape, ['timestamp', 'duration'], 'a timestamp');
      return INTEGER_SHAPE;
    }
    this.#warnOfListText(node);
    const result = Object.hasOwn(TEXT_METHODS, name) ? TEXT_METHODS[name] : undefined;
    if (result === undefined || shape.kind === 'unknown') return result ?? UNKNOWN;
    if (shape.kind === 'list' || shape.kind === 'literal-list') {
      const each = `x.${name}(${args.map((arg) => this.#messages.text(arg)).join(', ')})`;
      throw this.#error(
        receiver,
        `${this.#messages.named(receiver, shape)}, which has no ${name}(): write \`${this.#messages.text(receiver)}.exists(x, ${each})\`, or \`all\``,
      );
    }
    this.#mustBe(receiver, shape, ['text'], 'a string');
    if (isAddress(shape)) this.#rejectMappedAddress(name, receiver, args);
    return result;
  }

  #warnOfAddressText(
    node: ASTNode & { readonly op: 'rcall' },
    shape: Shape,
    ofArgument: Shape | undefined,
  ): void {
    const [method, receiver, [argument]] = node.args;
    if (isAddress(shape)) {
      const message = this.#textsOf(argument)
        .map((text) => neverFoundInAddress(method, text))
        .find(Boolean);
      if (message !== undefined) this.#warn(node, 'false', message);
    }
    if (isAddress(ofArgument)) {
      const message = this.#textsOf(receiver)
        .map((text) => networkSearchedAsText(method, text))
        .find(Boolean);
      // The text of a network contains some addresses outside it, and the empty one.
      if (message !== undefined) this.#warn(node, 'either', message);
    }
  }

  #warnOfListText(node: ASTNode & { readonly op: 'rcall' }): void {
    const [method, receiver] = node.args;
    if (!['contains', 'matches', 'indexOf', 'lastIndexOf'].includes(method)) return;
    const claim = this.#messages.text(receiver);
    if (!LIST_CLAIM.test(claim)) return;
    this.#warn(
      node,
      method === 'contains' ? 'true' : 'either',
      `${method}() also finds a part of another item's name: test each item with \`${claim}.hasItem("NAME")\``,
    );
  }

  #warn(test: ASTNode, bias: Bias, message: string): void {
    this.warnings.push({ offset: test.start, message, bias: biasOf(this.#root, test, bias) });
  }

  /** Returns the string literals that the node is, lists or ranges over. */
  #textsOf(node: ASTNode | undefined): readonly string[] {
    if (node?.op === 'value' && typeof node.args === 'string') return [node.args];
    if (node?.op === 'list') return node.args.flatMap((item) => this.#textsOf(item));
    return (node?.op === 'id' && this.#loopTexts.get(node.args)) || [];
  }

  /** Listeners on `[::]` once reported IPv4 peers as IPv4-mapped IPv6 addresses, and rules relied on that form. */
  #rejectMappedAddress(method: string, receiver: ASTNode, [arg]: readonly ASTNode[]): void {
    const mapped =
      arg?.op === 'value' && typeof arg.args === 'string' ? /^::ffff:(.*)$/i.exec(arg.args) : null;
    if (mapped === null) return;
    const form = `${method}(${JSON.stringify(mapped[1])})`;
    throw this.#error(receiver, `IPv4 addresses have no \`::ffff:\` prefix: write \`${form}\``);
  }

  #loop(name: string, range: ASTNode, shape: Shape, args: readonly ASTNode[], scope: Scope): Shape {
    const [variable, ...bodies] = args;
    const item = itemOf(shape);
    if (item === undefined)
      throw this.#error(
        range,
        `${this.#messages.named(range, shape)}, but ${name}() requires a list or a map`,
      );
    const itemName = variable?.op === 'id' ? variable.args : '';
    const inner = new Map(scope).set(itemName, item);
    const outerTexts = this.#loopTexts;
    this.#loopTexts = new Map(outerTexts).set(itemName, this.#textsOf(range));
    const shapes = bodies.map((body) => this.shapeOf(body, inner));
    this.#loopTexts = outerTexts;
    const [predicate] = bodies;
    if (name !== 'map' && predicate !== undefined)
      this.#mustBe(predicate, shapes[0] ?? UNKNOWN, ['bool'], 'a boolean');
    if (name === 'map') return { kind: 'list', of: shapes.at(-1) ?? UNKNOWN };
    return name === 'filter' ? { kind: 'list', of: item } : BOOL;
  }

  #mustBe(node: ASTNode, shape: Shape, kinds: readonly Shape['kind'][], needed: string): Shape {
    if (shape.kind === 'unknown' || kinds.includes(shape.kind)) return shape;
    throw this.#error(node, `${this.#messages.named(node, shape)}, but must be ${needed}`);
  }

  #error(node: ASTNode, message: string): FactError {
    return new FactError(node.start, message);
  }
}
