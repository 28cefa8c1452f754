/**
 * Decides whether several conditions can be true at once. Only "no" is proven. The literals that an expression is
 * compared with divide its values into classes that no comparison tells apart, so one value of each class is enough.
 */

import type { Steps } from '../names/overlap.ts';
import {
  type Alternatives,
  absentField,
  type Comparison,
  type Literal,
  UNUSED_CHARACTER,
} from './comparisons.ts';

const WHOLE_NUMBERS = /^(?:request\.(?:bytes|version)$|size\()/;

/**
 * Tries each choice of one alternative per condition. True once `steps` is spent.
 * @param isPossible has the last word on a choice whose comparisons do not contradict each other
 */
export function mayAllHold(
  conditions: readonly Alternatives[],
  steps: Steps,
  isPossible: (comparisons: readonly Comparison[]) => boolean,
  chosen: readonly Comparison[] = [],
): boolean {
  const [first, ...rest] = conditions;
  if (first === undefined) return !readsAbsentField(chosen) && isPossible(chosen);
  return first.some((alternative) => {
    if (--steps.left < 0) return true;
    const all = [...chosen, ...alternative];
    const subjects = new Set(alternative.map(({ subject }) => subject));
    for (const subject of subjects) {
      const own = all.filter((one) => one.subject === subject);
      if (!hasValue(subject, own, steps)) return false;
    }
    return mayAllHold(rest, steps, isPossible, all);
  });
}

/** A comparison with an absent field is an error, which gives no result. */
function readsAbsentField(comparisons: readonly Comparison[]): boolean {
  return comparisons.some((one) => {
    const field = absentField(one);
    return field !== undefined && comparisons.some(({ subject }) => `${subject}.`.startsWith(`${field}.`));
  });
}

/** False only if no value of any type gives all comparisons their results. */
export function hasValue(subject: string, comparisons: readonly Comparison[], steps: Steps): boolean {
  steps.left--;
  if (comparisons.length === 1) return true;
  const isWhole = WHOLE_NUMBERS.test(subject);
  const literalCount = comparisons.reduce((sum, { literals }) => sum + literals.length, 0);
  return samplesFor(comparisons).some((sample) => {
    steps.left -= literalCount / 100;
    return (!isWhole || isCount(sample)) && comparisons.every((one) => meets(sample, one));
  });
}

/** Returns the values that `==` or `in` limits the subject to, if it does. */
export function listedValues(comparisons: readonly Comparison[]): readonly Literal[] | undefined {
  const lists = comparisons.filter(({ operator, result }) => operator === 'in' && result);
  return lists.sort((a, b) => a.literals.length - b.literals.length)[0]?.literals;
}

function samplesFor(comparisons: readonly Comparison[]): readonly Literal[] {
  const listed = listedValues(comparisons);
  if (listed !== undefined) return listed;
  const literals = comparisons.flatMap((one) => one.literals);
  const numbers = literals
    .flatMap(({ value }) => (typeof value === 'number' ? value : []))
    .sort((x, y) => x - y);
  const near = numbers.flatMap((one, i) => [
    one,
    Math.ceil(one) - 1,
    Math.floor(one) + 1,
    (one + (numbers[i + 1] ?? one)) / 2,
  ]);
  // NaN, as from `double("NaN")`, is neither above nor below a bound. It also stands for null, maps and other lists.
  const points = [...new Set([...near, 0, Number.NaN])];
  return [
    { type: 'string', value: unlistedText(comparisons) },
    // Durations and timestamps are ordered like numbers, but equal none of them.
    ...points.flatMap((value) =>
      (['number', 'duration', 'timestamp'] as const).map((type) => ({ type, value })),
    ),
  ];
}

/** Returns a string that has the required parts, and otherwise nothing that a condition names. */
function unlistedText(comparisons: readonly Comparison[]): string {
  const required = (wanted: Comparison['operator']): string[] =>
    comparisons
      .filter(({ operator, result }) => operator === wanted && result)
      .map(({ literals }) => String(literals[0]?.value))
      .sort((a, b) => b.length - a.length);
  const [prefix = ''] = required('startsWith');
  const [suffix = ''] = required('endsWith');
  return [prefix, ...required('contains'), suffix].join(UNUSED_CHARACTER);
}

function meets({ type, value }: Literal, { operator, literals, result }: Comparison): boolean {
  const bound = literals[0]?.value;
  switch (operator) {
    case 'in':
      return literals.some((one) => one.value === value && one.type === type) === result;
    case 'startsWith':
    case 'endsWith':
      return type === 'string' && String(value)[operator](String(bound)) === result;
    case 'contains':
      return type === 'string' && String(value).includes(String(bound)) === result;
    default:
      if (typeof value !== 'number' || typeof bound !== 'number') return false;
      if (value === bound) return operator.endsWith('=') === result;
      return (operator.startsWith('<') ? value < bound : value > bound) === result;
  }
}

function isCount({ type, value }: Literal): boolean {
  return type === 'number' && Number.isInteger(value) && Number(value) >= 0;
}
