/**
 * Converts the facts that users write for `policy test` and `policy explain` to the broker's form. Rejects facts that
 * the broker never produces, which could satisfy a condition that no real request satisfies.
 */

import {
  type EncryptionContext,
  encryptionContextProblem,
  nonEmptyContext,
} from '../../broker/base/context-limits.ts';
import { isRecord } from '../../broker/base/unknown.ts';
import { schemeOf } from '../../hsm-adapters/algorithms.ts';
import type { Facts, FactValue } from '../decision.ts';
import { parseInstant } from '../names/instant.ts';
import type { FactsType } from '../operations.ts';
import { nearestName, quoteSource } from '../source/source-issue.ts';
import { type Shape, type TypedFactsShapes, typedShapes, WITH_ENCRYPTION_CONTEXT } from './fact-shapes.ts';

interface FactProblem {
  readonly path: readonly (string | number)[];
  readonly message: string;
}

type ParsedFacts =
  | { readonly ok: true; readonly facts: Facts }
  | { readonly ok: false; readonly problems: readonly FactProblem[] };

const SHAPES: TypedFactsShapes = typedShapes();
const NO_NAMES = { dns: [], uri: [], email: [], ip: [] } as const;

/** `written` is parsed YAML or JSON, whose depth the caller must bound. `now` is in Unix milliseconds. */
export function parseSimulatedFacts(type: FactsType, written: unknown, now: number): ParsedFacts {
  if (!isRecord(written)) return { ok: false, problems: [{ path: [], message: 'must be a mapping' }] };
  const problems: FactProblem[] = [];
  const facts = convert(normalizeAudience(type, written), SHAPES[type], [], problems) as Facts;
  if (problems.length > 0) return { ok: false, problems };
  return { ok: true, facts: Object.freeze({ ...defaultFacts(type, facts, now), ...facts }) };
}

/** Returns why no real request can have this encryption context, if that is so. */
export function simulatedEncryptionProblem(
  encryption: EncryptionContext | undefined,
  operation: string,
  algorithm = '',
): string | undefined {
  if (nonEmptyContext(encryption) === undefined) return undefined;
  if (!WITH_ENCRYPTION_CONTEXT.includes(operation) || schemeOf(algorithm) === 'oaep') {
    return `an encryption context applies only to ${WITH_ENCRYPTION_CONTEXT.join(', ')} with A256GCM`;
  }
  return encryptionContextProblem(encryption);
}

/** Wraps a single audience in a list, as the broker does for real requests. */
function normalizeAudience(
  type: FactsType,
  written: Readonly<Record<string, unknown>>,
): Readonly<Record<string, unknown>> {
  const { aud } = written;
  return type === 'jwt' && typeof aud === 'string' ? { ...written, aud: [aud] } : written;
}

/** Returns the defaults that the broker adds to a request. */
function defaultFacts(type: FactsType, { lifetime }: Facts, now: number): Facts {
  if (type === 'x509') return NO_NAMES;
  if (type === 'dsse') return {};
  if (type === 'ssh') return { type: 'user', keyId: '', extensions: {}, criticalOptions: {} };
  const iat = BigInt(Math.floor(now / 1000));
  const exp = typeof lifetime === 'bigint' ? { exp: iat + lifetime } : {};
  return { header: { typ: 'JWT' }, aud: [], iat, ...exp };
}

function convert(
  value: unknown,
  shape: Shape,
  path: FactProblem['path'],
  problems: FactProblem[],
): FactValue {
  const wrong = (message: string): FactValue => {
    problems.push({ path, message });
    return null;
  };
  switch (shape.kind) {
    case 'text':
      if (typeof value !== 'string') return wrong('must be a string');
      if (shape.words?.includes(value) === false) return wrong(`must be one of ${shape.words.join(', ')}`);
      return value;
    case 'whole':
      return Number.isSafeInteger(value) ? BigInt(value as number) : wrong('must be a whole number');
    case 'duration':
      return Number.isSafeInteger(value)
        ? BigInt(value as number)
        : wrong('must be a whole number of seconds');
    case 'bool':
      return typeof value === 'boolean' ? value : wrong('must be true or false');
    case 'timestamp': {
      const at = typeof value === 'string' ? parseInstant(value) : undefined;
      return at === undefined ? wrong('must be a timestamp such as 2026-12-24T12:00:00Z') : new Date(at);
    }
    case 'list':
      if (!Array.isArray(value)) return wrong('must be a list');
      return Object.freeze(
        value.map((one: unknown, i): FactValue => convert(one, shape.of, [...path, i], problems)),
      );
    case 'record':
      return isRecord(value) ? convertRecord(value, shape, path, problems) : wrong('must be a mapping');
    default:
      return factOf(value);
  }
}

function convertRecord(
  value: Readonly<Record<string, unknown>>,
  shape: Extract<Shape, { readonly kind: 'record' }>,
  path: FactProblem['path'],
  problems: FactProblem[],
): FactValue {
  const { fields, rest, absent = {} } = shape;
  const converted: [string, FactValue][] = [];
  for (const [name, member] of Object.entries(value)) {
    const at = [...path, name];
    const field = Object.hasOwn(fields, name) ? fields[name] : undefined;
    if (field === undefined && Object.hasOwn(absent, name))
      problems.push({ path: at, message: `cannot be set: it ${absent[name]}` });
    else if (field === undefined && rest === undefined) {
      const nearest = nearestName(name, Object.keys(fields));
      const hint =
        nearest === undefined
          ? `the fields are ${Object.keys(fields).join(', ')}`
          : `did you mean \`${nearest}\`?`;
      problems.push({ path: at, message: `unknown field ${quoteSource(name)}: ${hint}` });
    } else converted.push([name, convert(member, field ?? rest ?? { kind: 'unknown' }, at, problems)]);
  }
  return Object.freeze(Object.fromEntries(converted));
}

/** Converts an untyped YAML or JSON value; whole numbers become CEL integers. The caller must bound its depth. */
function factOf(value: unknown): FactValue {
  if (typeof value === 'number') return Number.isSafeInteger(value) ? BigInt(value) : value;
  if (Array.isArray(value)) return Object.freeze(value.map(factOf));
  if (typeof value !== 'object' || value === null) return value as string | boolean | null;
  return Object.freeze(
    Object.fromEntries(Object.entries(value).map(([name, member]) => [name, factOf(member)])),
  );
}
