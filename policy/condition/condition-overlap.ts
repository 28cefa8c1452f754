/**
 * Decides whether two conditions can both be true. The literals that an expression is compared with divide its values
 * into classes that no comparison tells apart, so it is enough to try one value of each class.
 */

import { type Overlap, overlapOfAll, overlapOfAny, type Steps } from '../names/overlap.ts';
import { FACTS_TYPE, OPERATION_CONTENTS, type Operation } from '../operations.ts';
import { alternativesOf, type Comparison, type Literal, UNUSED_CHARACTER } from './comparisons.ts';
import { typedShapes, WITH_ENCRYPTION_CONTEXT } from './fact-shapes.ts';

interface Circumstances {
  readonly operation: Operation;
  /** Matches the expressions that may have another value in each condition. */
  readonly unshared: RegExp | undefined;
  readonly steps: Steps;
}

const WHOLE_NUMBERS = /^request\.(?:bytes|version)$/;
const JWT = typedShapes().jwt;
const STANDARD_CLAIMS = Object.keys({ ...JWT.fields, ...JWT.absent });

/** An absent condition is always true. */
export function conditionOverlap(
  a: string | undefined,
  b: string | undefined,
  given: Circumstances,
): Overlap {
  const { unshared, steps } = given;
  const ours = a === undefined ? [[]] : alternativesOf(a);
  const theirs = b === undefined ? [[]] : alternativesOf(b);
  const separate = (one: Comparison): Comparison =>
    unshared?.test(one.subject) ? { ...one, subject: `other ${one.subject}` } : one;
  return overlapOfAny(ours, steps, (one) =>
    overlapOfAny(theirs, steps, (other) => {
      const bySubject = Map.groupBy([...one, ...other.map(separate)], ({ subject }) => subject);
      return overlapOfAll([...bySubject].map(([subject, all]) => subjectOverlap(subject, all, given)));
    }),
  );
}

function subjectOverlap(
  subject: string,
  comparisons: readonly Comparison[],
  { operation, steps }: Circumstances,
): Overlap {
  const meetsAll = (sample: Literal): boolean => comparisons.every((one) => meets(sample, one));
  if (subject === 'request.operation') {
    return meetsAll({ type: 'string', value: operation }) ? 'certain' : 'none';
  }
  const literals = comparisons.flatMap((one) => one.literals);
  const samples = samplesAround(literals);
  steps.left -= samples.length * literals.length;
  const fitting = samples
    .filter(meetsAll)
    .filter((sample) => !WHOLE_NUMBERS.test(subject) || isCount(sample));
  if (fitting.length === 0) return 'none';
  // Between different types, the real comparison may fail instead.
  const comparable = fitting.filter((sample) => literals.every((literal) => areComparable(sample, literal)));
  return comparable.some((sample) => canOccur(subject, sample, operation)) ? 'certain' : 'possible';
}

function samplesAround(literals: readonly Literal[]): Literal[] {
  const numbers = literals
    .flatMap(({ value }) => (typeof value === 'number' ? value : []))
    .sort((x, y) => x - y);
  const near = numbers.flatMap((one, i) => [
    one,
    Math.ceil(one) - 1,
    Math.floor(one) + 1,
    (one + (numbers[i + 1] ?? one)) / 2,
  ]);
  // NaN, as from `double("NaN")`, is neither above nor below a bound.
  const points = [...new Set([...near, 0, 1, Number.NaN])];
  const texts = literals.filter(({ type }) => type === 'string').map(({ value }) => value);
  return [
    ...literals,
    // A duration is ordered with the numbers, but equals none of them.
    ...points.flatMap((value): Literal[] => [
      { type: 'number', value },
      { type: 'duration', value },
    ]),
    ...['', ...texts].map((text): Literal => ({ type: 'string', value: `${text}${UNUSED_CHARACTER}` })),
  ];
}

function meets(sample: Literal, { operator, literals, result }: Comparison): boolean {
  if (operator === 'in') {
    return literals.some(({ type, value }) => type === sample.type && value === sample.value) === result;
  }
  const { type, value } = sample;
  const bound = literals[0]?.value;
  if (operator === 'startsWith') {
    return type === 'string' && String(value).startsWith(String(bound)) === result;
  }
  if (typeof value !== 'number' || typeof bound !== 'number') return false;
  if (value === bound) return operator.endsWith('=') === result;
  return (operator.startsWith('<') ? value < bound : value > bound) === result;
}

function areComparable(sample: Literal, literal: Literal): boolean {
  return sample.type === literal.type || (sample.type === 'duration' && isCount(literal));
}

function isCount({ type, value }: Literal): boolean {
  return type === 'number' && Number.isInteger(value) && Number(value) >= 0;
}

/** True only if a request can have this value, whatever its other fields are. */
function canOccur(subject: string, sample: Literal, operation: Operation): boolean {
  const { type, value } = sample;
  const facts = FACTS_TYPE[operation];
  if (subject === 'request.bytes') return facts === undefined && OPERATION_CONTENTS[operation][0] !== 'none';
  if (subject === `request.${facts}.lifetime`) {
    return type === 'duration' && Number.isInteger(value) && Number(value) > 0;
  }
  if (/^claims\.\w+\.\w+$/.test(subject)) return type === 'string';
  if (/^request\.encryption\.\w+$/.test(subject)) {
    return type === 'string' && WITH_ENCRYPTION_CONTEXT.includes(operation);
  }
  const claim = /^request\.jwt\.(\w+)$/.exec(subject)?.[1];
  return facts === 'jwt' && claim !== undefined && canBeClaim(claim, sample);
}

function canBeClaim(name: string, { type, value }: Literal): boolean {
  if (name === 'aud') return type === 'list';
  if (name === 'iss' || name === 'sub') return type === 'string';
  if (STANDARD_CLAIMS.includes(name)) return false;
  if (type === 'number') return Number.isInteger(value);
  return type !== 'duration' && type !== 'timestamp';
}
