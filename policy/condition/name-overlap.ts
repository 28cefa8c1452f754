/** Decides whether a key and a workload can match patterns and meet comparisons at once. Only "no" is proven. */

import { type ASTNode, parse, serialize } from '@marcbachmann/cel-js';
import type { Steps } from '../names/overlap.ts';
import { matchesPattern, type Pattern } from '../rule/pattern.ts';
import { type Alternatives, type Comparison, fact, fieldOf, membership } from './comparisons.ts';
import { hasValue, listedValues, mayAllHold } from './condition-overlap.ts';
import { Activation, type CompiledExpression, compileExpression } from './expression.ts';
import { textOf } from './implication.ts';

/** The names that match all of these patterns. */
export type Region = readonly Pattern[];
export type Regions = Readonly<Record<Variable, Region>>;

type Variable = keyof typeof NAMES;
type Segments = readonly string[];

/** `first` is the index of the pattern segment at which `path` starts. */
const NAMES = {
  key: { field: 'key.name', scheme: '', first: 0 },
  workload: { field: 'workload.id', scheme: 'spiffe://', first: 1 },
} as const;
const VARIABLES = ['key', 'workload'] as const;
const OTHER_VARIABLES = ['request', 'evidence', 'claims', 'subject', 'actor', 'connection', 'now'];
const NAME_FIELD = /^(?:key|workload)\.\w+(?:\[\d+\])?$/;
const STEPS_PER_EVALUATION = 5;

interface NameTest {
  readonly reads: readonly Variable[];
  readonly compiled: () => CompiledExpression | undefined;
}

const nameTests = new WeakMap<ASTNode, NameTest | undefined>();

export function namesMayFit(comparisons: readonly Comparison[], regions: Regions, steps: Steps): boolean {
  const read = VARIABLES.filter((variable) => comparisons.some(({ subject }) => subject.includes(variable)));
  const facts = read.flatMap((variable) => factsAbout(variable, regions[variable], comparisons));
  const isPossible = (all: readonly Comparison[]): boolean =>
    comparisons.every(({ source }) => source === undefined || mayHaveValue(source, all, steps));
  return mayAllHold(facts, steps, isPossible, comparisons);
}

/** Returns conditions that hold for every name that is in the region and meets the comparisons. */
function factsAbout(variable: Variable, region: Region, comparisons: readonly Comparison[]): Alternatives[] {
  const { field, scheme } = NAMES[variable];
  const own = comparisons.filter(({ subject }) => subject === field);
  const exact = region.find((pattern) => pattern.exact)?.text;
  const names = exact === undefined ? listedValues(own)?.map(({ value }) => String(value)) : [exact];
  const needed = [lengthsNeeded(variable, comparisons)];
  if (names !== undefined) {
    const fitting = names
      .map((name) => (name === '' ? [] : name.slice(scheme.length).split('/')))
      .filter((segments) => region.every((pattern) => matchesPattern(pattern, segments)));
    return [needed, fitting.map((segments) => factsOfName(variable, segments))];
  }
  const prefixes = own.filter(({ operator, result }) => operator === 'startsWith' && result);
  return [
    needed,
    [prefixes.flatMap(({ literals }) => factsOfPrefix(variable, String(literals[0]?.value)))],
    ...region.map((pattern) => casesOf(variable, pattern).map((one) => factsOfPattern(variable, one))),
  ];
}

/** A comparison with a segment that the name lacks is an error, which gives no result. */
function lengthsNeeded(variable: Variable, comparisons: readonly Comparison[]): Comparison[] {
  return comparisons.flatMap(({ subject }) => {
    const [, name, index] = /^(\w+)\.path\[(\d+)\]$/.exec(subject) ?? [];
    return name === variable ? fact(`size(${variable}.path)`, '>', [Number(index)]) : [];
  });
}

/** Tells the names in which the first `**` matches nothing from the others: `a/**` matches `a`, which has no slash. */
function casesOf(variable: Variable, { segments }: Pattern): Segments[] {
  const run = segments.indexOf('**');
  if (run < 0) return [segments];
  const cases = [segments.toSpliced(run, 0, '*'), segments.toSpliced(run, 1)];
  return cases.filter(({ length }) => length > NAMES[variable].first);
}

function factsOfName(variable: Variable, segments: Segments): Comparison[] {
  const { field, scheme, first } = NAMES[variable];
  return [
    fact(field, 'in', [scheme + segments.join('/')]),
    fact(`size(${variable}.path)`, 'in', [segments.length - first]),
    ...segments.map((segment, i) => fact(segmentField(variable, i), 'in', [segment])),
  ];
}

function factsOfPattern(variable: Variable, segments: Segments): Comparison[] {
  if (!segments.some(isWildcard)) return factsOfName(variable, segments);
  const { field, scheme, first } = NAMES[variable];
  const run = segments.indexOf('**');
  const head = run < 0 ? segments : segments.slice(0, run);
  const fewest = segments.filter((segment) => segment !== '**').length - first;
  const [prefix = '', ...parts] = (scheme + withoutRuns(segments)).split('*');
  const literals = segments.slice(first).filter((segment) => !isWildcard(segment));
  return [
    fact(field, 'startsWith', [prefix]),
    fact(field, 'endsWith', [parts.at(-1) ?? '']),
    ...parts.map((part) => fact(field, 'contains', [part])),
    fact(`size(${variable}.path)`, run < 0 ? 'in' : '>=', [fewest]),
    ...head.flatMap((segment, i) =>
      segment === '*' ? [] : fact(segmentField(variable, i), 'in', [segment]),
    ),
    ...literals.map((segment) => fact(membership(segment, `${variable}.path`), 'in', [true])),
  ];
}

/** Returns a glob for the pattern's names. A `**` may match nothing, and then takes a slash with it. */
function withoutRuns(segments: Segments): string {
  return segments
    .join('/')
    .replace(/^\*\*\//, '*')
    .replaceAll('/**', '*');
}

function factsOfPrefix(variable: Variable, prefix: string): Comparison[] {
  const segments = prefix.slice(NAMES[variable].scheme.length).split('/');
  return segments.map((segment, i) =>
    fact(segmentField(variable, i), i < segments.length - 1 ? 'in' : 'startsWith', [segment]),
  );
}

function segmentField(variable: Variable, index: number): string {
  const { first } = NAMES[variable];
  return index < first ? `${variable}.trustDomain` : `${variable}.path[${index - first}]`;
}

function isWildcard(segment: string): boolean {
  return segment.includes('*');
}

/** Decides a test that compares two parts of names, or that reads only names that are known in full. */
function mayHaveValue(
  { node, value }: NonNullable<Comparison['source']>,
  all: readonly Comparison[],
  steps: Steps,
): boolean {
  const about = (field: string) => all.filter(({ subject }) => subject === field);
  const onlyValue = (field: string): string | undefined => {
    const [only, other] = listedValues(about(field)) ?? [];
    return other === undefined && only?.type === 'string' ? String(only.value) : undefined;
  };
  const [left, right] = comparedNameFields(node);
  if (left !== undefined && right !== undefined) {
    if ((node.op === '==') === value) return hasValue(left, [...about(left), ...about(right)], steps);
    return onlyValue(left) === undefined || onlyValue(left) !== onlyValue(right);
  }
  const test = nameTests.getOrInsertComputed(node, nameTestOf);
  if (test === undefined || test.reads.some((one) => onlyValue(NAMES[one].field) === undefined)) return true;
  const compiled = test.compiled();
  if (compiled?.ok !== true) return true;
  steps.left -= STEPS_PER_EVALUATION;
  const names = { key: onlyValue('key.name') ?? '', spiffeId: onlyValue('workload.id') ?? '' };
  const result = compiled.expression.evaluate(
    new Activation({ ...names, operation: 'sign', algorithm: '' }, 0, false),
  );
  return result.ok && result.value === value;
}

function comparedNameFields(node: ASTNode): string[] {
  if (node.op !== '==' && node.op !== '!=') return [];
  return node.args.flatMap((side) => fieldOf(side) ?? []).filter((field) => NAME_FIELD.test(field));
}

/** Returns undefined if the test reads anything but names. */
function nameTestOf(node: ASTNode): NameTest | undefined {
  const text = textOf(node);
  const reads = (variable: string): boolean => text.includes(`id("${variable}")`);
  if (OTHER_VARIABLES.some(reads)) return undefined;
  let compiled: CompiledExpression | undefined;
  return { reads: VARIABLES.filter(reads), compiled: () => (compiled ??= compileAlone(node)) };
}

function compileAlone(node: ASTNode): CompiledExpression | undefined {
  const text = serialize(node);
  const compiled = compileExpression(text, 'condition');
  // The library's printer was not written for security decisions, so check what it printed.
  return compiled.ok && textOf(parse(text).ast) === textOf(node) ? compiled : undefined;
}
