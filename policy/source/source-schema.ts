/** Validates a YAML file against a Zod schema, and reports errors with their source positions. */

import { z } from 'zod';
import type { Finding } from './finding.ts';
import { NO_SEPARATORS } from './near-misses.ts';
import { formatPath, type YamlPath, type YamlSource } from './source.ts';
import { nearestName, quoteSource, type SourceIssue } from './source-issue.ts';

type ReadSource<T> =
  { readonly ok: true; readonly value: T } | { readonly ok: false; readonly issues: readonly SourceIssue[] };

interface ReadSourceOptions {
  /** Names reserved for later versions. They are rejected as unsupported, never ignored. */
  readonly notYet?: ReadonlySet<string> | undefined;
  /** Receives the near misses of an otherwise valid file. If unset, near misses are errors. */
  readonly nearMisses?: Finding[] | undefined;
  /** Matches the paths, such as `tokens[0].pin`, whose values no message may quote. */
  readonly secrets?: RegExp | undefined;
  /** Validated instead of the file's value. It may only omit entries, so that errors keep their positions. */
  readonly value?: unknown;
}

const MAX_ISSUES = 50;
/** Free-text fields, which may start with any character. */
const PROSE: readonly unknown[] = ['description', 'owner', 'name'];

export function readSource<S extends z.ZodType>(
  source: YamlSource,
  schema: S,
  options: ReadSourceOptions = {},
): ReadSource<z.output<S>> {
  const parsed = schema.safeParse(options.value ?? source.value);
  const nearMisses = source.nearMisses((path, value) => {
    const expected = schemaAt(schema, path);
    if (typeof value === 'number') return expected instanceof z.ZodNumber && expected.isInt;
    return expected !== undefined && !(expected instanceof z.ZodUnknown) && !PROSE.includes(path.at(-1));
  });
  if (parsed.success && (nearMisses.length === 0 || options.nearMisses !== undefined)) {
    for (const one of nearMisses) options.nearMisses?.push(one);
    return { ok: true, value: parsed.data };
  }
  const first = nearMisses.slice(0, MAX_ISSUES).map(({ issue }) => issue);
  const others = zodIssuesToPositions(source, schema, parsed.error?.issues ?? [], options).filter(
    ({ path }) => !first.some((one) => one.path === path),
  );
  return { ok: false, issues: [...first, ...others] };
}

/** Returns at most `MAX_ISSUES` issues, in file order. */
function zodIssuesToPositions(
  source: YamlSource,
  schema: z.ZodType,
  issues: readonly z.core.$ZodIssue[],
  options: ReadSourceOptions = {},
): SourceIssue[] {
  const found: SourceIssue[] = [];
  for (const issue of issues.flatMap((one) => withinUnion(source, schema, one))) {
    if (found.length >= MAX_ISSUES) break;
    const converted =
      withoutSecret(source, schema, issue, options) ?? convert(source, schema, issue, options);
    found.push(...converted.slice(0, MAX_ISSUES - found.length));
  }
  return found.sort((a, b) => a.line - b.line || a.column - b.column);
}

/** For a mapping where text is also allowed, reports what is wrong with the mapping. */
function withinUnion(source: YamlSource, schema: z.ZodType, issue: z.core.$ZodIssue): z.core.$ZodIssue[] {
  if (issue.code !== 'invalid_union') return [issue];
  const path = pathOf(issue);
  const union = schemaAt(schema, path);
  if (!(union instanceof z.ZodUnion) || describe(source.valueAt(path)) !== 'a mapping') return [issue];
  const inner = issue.errors[union.options.findIndex((option) => option instanceof z.ZodObject)];
  return inner?.map((one) => ({ ...one, path: [...issue.path, ...one.path] })) ?? [issue];
}

function pathOf(issue: z.core.$ZodIssue): YamlPath {
  return issue.path.map((step) => (typeof step === 'number' ? step : String(step)));
}

/** Reports a value that is probably a secret without quoting it. Returns undefined for any other issue. */
function withoutSecret(
  source: YamlSource,
  schema: z.ZodType,
  issue: z.core.$ZodIssue,
  { secrets }: ReadSourceOptions,
): SourceIssue[] | undefined {
  const path = pathOf(issue);
  // A mapping with the field `credential` is the source of a secret, whatever its name.
  const isSource = [path, path.slice(0, -1)].some((at) => namesAt(schema, at).includes('credential'));
  if (!isSource && secrets?.test(formatPath(path)) !== true) return undefined;
  const name = quoteSource(formatPath(path));
  const known = namesAt(schema, path);
  if (issue.code === 'unrecognized_keys') {
    // YAML reads `{ hunter2 }` as a field without a value.
    if (issue.keys.every((key) => source.valueAt([...path, key]) !== null)) return undefined;
    return [source.issue(path, `${name} has an unknown field`, { expected: `one of ${known.join(', ')}` })];
  }
  if (issue.code !== 'invalid_type') return undefined;
  const value = source.valueAt(path);
  if (typeof value !== 'string' && typeof value !== 'number') return undefined;
  const expected = known.includes('credential')
    ? 'a mapping such as `{ file: PATH }`'
    : TYPE_NAMES[issue.expected];
  return [
    source.issue(path, `${name} is ${TYPE_NAMES[typeof value]}; put the secret in a file`, { expected }),
  ];
}

function convert(
  source: YamlSource,
  schema: z.ZodType,
  issue: z.core.$ZodIssue,
  options: ReadSourceOptions,
): SourceIssue[] {
  const path = pathOf(issue);
  const name = path.length === 0 ? 'the file' : quoteSource(formatPath(path));
  switch (issue.code) {
    case 'unrecognized_keys': {
      const known = namesAt(schema, path);
      return issue.keys.slice(0, MAX_ISSUES).map((key) => {
        const at = [...path, key];
        if (options.notYet?.has(key)) {
          return source.issue(at, `${quoteSource(key)} is not supported by this version`, { at: 'key' });
        }
        const nearest = nearestName(key, known);
        const expected = nearest === undefined && known.length > 0 ? `one of ${known.join(', ')}` : undefined;
        return source.issue(at, `unknown field ${quoteSource(key)}`, { at: 'key', nearest, expected });
      });
    }
    case 'invalid_type': {
      const value = source.valueAt(path);
      const expected = TYPE_NAMES[issue.expected] ?? issue.expected;
      if (value === undefined) return [source.issue(path, `${name} is missing`, { at: 'key', expected })];
      const quotes = expected === 'text' && (typeof value === 'number' || typeof value === 'boolean');
      const hint = quotes ? '; put it in quotes' : quotingHint(value, issue.expected);
      return [source.issue(path, `${name} is ${describe(value)}${hint}`, { expected })];
    }
    case 'invalid_value': {
      const value = source.valueAt(path);
      const values = issue.values.map(String);
      const expected = values.length === 1 ? values[0] : `one of ${values.join(', ')}`;
      if (value === undefined) return [source.issue(path, `${name} is missing`, { at: 'key', expected })];
      if (typeof value !== 'string')
        return [source.issue(path, `${name} is ${describe(value)}`, { expected })];
      if (values.includes(value))
        return [source.issue(path, `${name} is ${describe(value)}${REMOVE_QUOTES}`, { expected })];
      const message = options.notYet?.has(value)
        ? `${quoteSource(value)} is not supported by this version`
        : `${name} is ${quoteSource(value)}`;
      return [source.issue(path, message, { expected, nearest: nearestName(value, values) })];
    }
    case 'too_small':
    case 'too_big': {
      const bound = issue.code === 'too_small' ? issue.minimum : issue.maximum;
      const few = issue.code === 'too_small';
      const unit = UNITS[issue.origin] ?? '';
      return [
        source.issue(path, `${name} is too ${few ? 'small' : 'large'}`, {
          expected: `at ${few ? 'least' : 'most'} ${bound}${unit}`,
        }),
      ];
    }
    case 'invalid_key':
      return [source.issue(path, `${name} is not a valid name`, { at: 'key' })];
    default:
      return [source.issue(path, `${name} ${issue.message}`)];
  }
}

const TYPE_NAMES: Readonly<Record<string, string>> = {
  string: 'text',
  number: 'a number',
  int: 'a whole number',
  boolean: 'true or false',
  array: 'a list',
  object: 'a mapping',
  record: 'a mapping',
};
const UNITS: Readonly<Record<string, string>> = { string: ' characters', array: ' entries' };

const REMOVE_QUOTES = '; remove the quotes';

/** Suggests a fix for a string where the schema expects a number or a boolean. */
function quotingHint(value: unknown, expected: string): string {
  if (typeof value !== 'string') return '';
  if (expected === 'boolean') return /^(true|false)$/.test(value) ? REMOVE_QUOTES : '';
  if (expected !== 'number' && expected !== 'int') return '';
  if (/^\d{1,3}([\s,._'\u2019]\d{3}){1,6}$/.test(value)) return `; ${NO_SEPARATORS}`;
  return /^\d+$/.test(value) ? REMOVE_QUOTES : '';
}

function describe(value: unknown): string {
  if (value === null) return 'empty';
  if (Array.isArray(value)) return 'a list';
  if (typeof value === 'object') return 'a mapping';
  // A URL can be a credential.
  if (typeof value === 'string' && /^https:\/\/|:\/\/.*(@|password=)/.test(value)) return 'a URL';
  if (typeof value === 'string' && value.includes('-----BEGIN ')) return 'PEM text';
  if (typeof value === 'string') return `the text ${quoteSource(value)}`;
  return `${typeof value === 'boolean' ? '' : 'the number '}${String(value)}`;
}

/** Returns the schema's field names at `path`. Empty if it accepts any name. */
function namesAt(schema: z.ZodType, path: YamlPath): string[] {
  const at = mappingOf(schemaAt(schema, path));
  return at instanceof z.ZodObject ? Object.keys(at.shape) : [];
}

function schemaAt(schema: z.ZodType, path: YamlPath): unknown {
  let at: unknown = schema;
  for (const step of [...path, undefined]) {
    at = unwrap(at);
    if (step === undefined) break;
    at = mappingOf(at);
    if (at instanceof z.ZodObject) at = at.shape[step];
    else if (at instanceof z.ZodArray) at = at.element;
    else if (at instanceof z.ZodRecord) at = at.valueType;
    else return undefined;
  }
  return at;
}

function mappingOf(schema: unknown): unknown {
  return schema instanceof z.ZodUnion
    ? schema.options.find((option) => option instanceof z.ZodObject)
    : schema;
}

function unwrap(schema: unknown): unknown {
  let at = schema;
  for (;;) {
    if (at instanceof z.ZodOptional || at instanceof z.ZodDefault || at instanceof z.ZodPrefault)
      at = at.unwrap();
    else if (at instanceof z.ZodPipe) at = at.in;
    else return at;
  }
}
