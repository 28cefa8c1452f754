/**
 * Indexes rules by the terms other than names that can keep two of them apart. It only saves time: a rule that a filter
 * rejects is one that `TermOverlaps` or `lackingTerms` would reject too.
 */

import type { Comparison } from '../condition/comparisons.ts';
import { listedValues } from '../condition/condition-overlap.ts';
import { parseNetwork } from '../names/network.ts';
import { literalPrefix } from '../rule/pattern.ts';
import { type Filter, MANY, PropertyIndex } from '../rule/postings.ts';
import { contentLists } from './content-overlap.ts';
import { strictTermsText } from './lacking-terms.ts';
import type { LoadedRule } from './load-rule.ts';
import { heldOperations, holdsOnlyAsDecrypt } from './raw-decryption.ts';
import type { TermOverlaps } from './term-overlap.ts';

type Point = string | number | bigint;
/** Includes both ends. All ranges of one property have the same type. */
type Range = readonly [Point, Point];
/** The ranges in which each property of a matching request lies. */
type Properties = Map<string, readonly Range[]>;

interface IndexedProperty {
  readonly index: PropertyIndex<number>;
  /** By the rule's position. */
  readonly cells: ReadonlyMap<number, readonly number[] | undefined>;
}

/** A range that spans more of the others is not worth indexing. */
const MAX_CELLS = 256;
/** No string in a rule is longer than a condition. */
const AFTER_EVERY_TEXT = '\uffff'.repeat(4096);
/** A raw decryption has these too, but with other values. */
const DIFFERENT_IF_RAW = ['text request.operation', 'number request.bytes'];

export class TermIndex {
  readonly #rules: readonly LoadedRule[];
  readonly #overlaps: TermOverlaps;
  #byRule: Map<LoadedRule, Filter[]> | undefined;

  constructor(rules: readonly LoadedRule[], overlaps: TermOverlaps) {
    this.#rules = rules;
    this.#overlaps = overlaps;
  }

  /** Builds the index on first use, because names alone tell most rules apart. */
  *filtersOf(rule: LoadedRule): Generator<Filter> {
    if (this.#rules.length < MANY) return;
    this.#byRule ??= this.#build();
    yield* this.#byRule.get(rule) ?? [];
  }

  #build(): Map<LoadedRule, Filter[]> {
    const rules = this.#rules;
    const byName = new Map<string, Map<number, readonly Range[]>>();
    for (const [position, rule] of rules.entries()) {
      for (const [name, ranges] of this.#propertiesOf(rule)) {
        byName.getOrInsertComputed(name, () => new Map()).set(position, ranges);
      }
    }
    const filters = rules.map((): Filter[] => []);
    for (const ranges of byName.values().filter(({ size }) => size >= MANY)) {
      const { index, cells } = indexRanges(ranges, rules.length);
      for (const [position, own] of cells) if (own !== undefined) filters[position]?.push(index.filter(own));
    }
    return new Map(rules.map((rule, position) => [rule, filters[position] ?? []]));
  }

  #propertiesOf(rule: LoadedRule): Properties {
    const { algorithms, dynamic } = rule;
    const properties = conditionProperties(this.#overlaps.alternativesOf(rule, true));
    // Without a range, the rules that have the same terms pass none of each other.
    properties.set(`terms ${strictTermsText(rule)}`, []);
    if (holdsOnlyAsDecrypt(rule)) for (const name of DIFFERENT_IF_RAW) properties.delete(name);
    const compared = heldOperations(rule);
    properties.set('operation', compared.map(pointRange));
    if (algorithms !== undefined) properties.set('algorithm', algorithms.map(pointRange));
    if (dynamic === undefined) return properties;
    const { schedule, networks, identity } = dynamic;
    const { notBefore = 0, notAfter = Number.POSITIVE_INFINITY } = schedule;
    properties.set('time', [[notBefore, notAfter]]);
    if (networks !== undefined) properties.set('network', networks.map(networkRange));
    if (identity?.subjects !== undefined) {
      const globs = identity.subjects.map((one) => (one.exact ? one.text : `${literalPrefix(one)}*`));
      properties.set('subject', globs.map(globRange));
    }
    // With several operations, two rules may share one that has no constraint.
    const [only, second] = compared;
    for (const [i, { globs }] of (only && second === undefined ? contentLists(rule, only) : []).entries()) {
      if (globs !== undefined) properties.set(`content ${only} ${i}`, globs.map(globRange));
    }
    return properties;
  }
}

/** Two ranges intersect only if one holds the other's start. A range's cells are therefore the starts that it holds. */
function indexRanges(byPosition: ReadonlyMap<number, readonly Range[]>, count: number): IndexedProperty {
  const all = [...byPosition.values()].flat();
  const starts = [...new Set(all.map(([from]) => from))].sort((a, b) => (a < b ? -1 : 1));
  const cellOf = new Map(starts.map((start, cell) => [start, cell]));
  const cellsOf = (ranges: readonly Range[]): number[] | undefined => {
    const found: number[] = [];
    for (const [from, to] of ranges) {
      for (let cell = cellOf.get(from) ?? 0; cell < starts.length && (starts[cell] ?? to) <= to; cell++) {
        if (found.push(cell) > MAX_CELLS) return undefined;
      }
    }
    return found;
  };
  const cells = new Map(byPosition.entries().map(([position, ranges]) => [position, cellsOf(ranges)]));
  const index = new PropertyIndex<number>();
  for (let position = 0; position < count; position++) index.add(position, cells.get(position));
  return { index, cells };
}

/** Returns the properties that every alternative of a condition restricts. */
function conditionProperties(alternatives: readonly (readonly Comparison[])[]): Properties {
  const [first = new Map(), ...others] = alternatives.map(alternativeProperties);
  const properties: Properties = new Map();
  for (const [name, ranges] of first) {
    if (others.every((other) => other.has(name))) {
      properties.set(name, [...ranges, ...others.flatMap((other) => other.get(name) ?? [])]);
    }
  }
  return properties;
}

function alternativeProperties(comparisons: readonly Comparison[]): Properties {
  const properties: Properties = new Map();
  // A negated comparison is true for too much, such as NaN or a value of another type.
  const affirmed = comparisons.filter(({ result }) => result);
  for (const [subject, own] of Map.groupBy(affirmed, (one) => one.subject)) {
    const listed = listedValues(own)?.map(({ value }) => value);
    const boundsOf = (...operators: string[]) =>
      own.filter(({ operator }) => operators.includes(operator)).map(({ literals }) => literals[0]?.value);
    const [prefix] = boundsOf('startsWith');
    if (listed?.every((value) => typeof value === 'number')) {
      properties.set(`number ${subject}`, listed.map(pointRange));
    } else if (listed !== undefined) {
      properties.set(`text ${subject}`, listed.map(String).map(pointRange));
    } else if (prefix !== undefined) {
      properties.set(`text ${subject}`, [prefixRange(String(prefix))]);
    } else if (boundsOf('<', '<=', '>', '>=').length > 0) {
      const from = Math.max(...boundsOf('>', '>=').map(Number));
      const to = Math.min(...boundsOf('<', '<=').map(Number));
      properties.set(`number ${subject}`, [[from, to]]);
    }
  }
  return properties;
}

function pointRange(point: Point): Range {
  return [point, point];
}

function globRange(glob: string): Range {
  const [prefix = ''] = glob.split('*', 1);
  return prefix === glob ? pointRange(glob) : prefixRange(prefix);
}

/** Ends at the first string after all that have the prefix. */
function prefixRange(prefix: string): Range {
  const stem = prefix.replace(/\uffff+$/, '');
  if (stem === '') return [prefix, AFTER_EVERY_TEXT];
  return [prefix, stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1)];
}

function networkRange(text: string): Range {
  const network = parseNetwork(text);
  if (typeof network === 'string') throw new RangeError(`${text} ${network}`);
  return [network.start, network.end - 1n];
}
