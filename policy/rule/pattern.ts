/**
 * Parses and matches patterns for SPIFFE IDs and key names. Each segment is a literal, `*` (exactly one segment) or
 * `**` (zero or more). Wildcards are not allowed inside a segment or in the trust domain.
 *
 * A pattern has at most 30 segments, so the matcher's state set fits in one integer and matching takes linear time.
 */

import { MAX_KEY_NAME_LENGTH, RESERVED_KEY_PREFIX } from '../names/key-name.ts';
import { MAX_SPIFFE_ID_BYTES, type SpiffeId } from '../names/spiffe-id.ts';

export interface Pattern {
  readonly text: string;
  readonly segments: readonly string[];
  readonly exact: boolean;
}

export class PatternError extends Error {
  override readonly name = 'PatternError';
  readonly expected: string | undefined;
  constructor(message: string, expected?: string) {
    super(message);
    this.expected = expected;
  }
}

const MAX_PATTERN_SEGMENTS = 30;
const TRUST_DOMAIN = /^[a-z0-9._-]{1,255}$/;
const SEGMENT = /^[A-Za-z0-9._-]+$/;
const SCHEME = 'spiffe://';

/** Parses `spiffe://example.org/ns/payments/sa/*`. The first segment is the trust domain. @throws PatternError */
export function parseSpiffeIdPattern(text: string): Pattern {
  const example = 'spiffe://trust-domain/path, such as spiffe://example.org/ns/payments/sa/*';
  if (text.length > MAX_SPIFFE_ID_BYTES) throw new PatternError('is longer than 2048 characters');
  if (!text.startsWith(SCHEME)) throw new PatternError('does not start with `spiffe://`', example);
  const segments = text.slice(SCHEME.length).split('/');
  const [trustDomain = '', ...path] = segments;
  if (trustDomain.includes('*'))
    throw new PatternError('has a wildcard in the trust domain, which must be literal', example);
  if (!TRUST_DOMAIN.test(trustDomain)) {
    throw new PatternError(
      'has a trust domain with characters other than a-z, 0-9, dot, dash and underscore',
      example,
    );
  }
  if (path.length === 0) {
    throw new PatternError('is a trust domain, not a workload', `${text}/** for all of its workloads`);
  }
  return checkedPattern(text, segments, 1);
}

/** Parses a pattern such as `payments/*`. @throws PatternError */
export function parseKeyPattern(text: string): Pattern {
  if (text.length > MAX_KEY_NAME_LENGTH)
    throw new PatternError(`is longer than ${MAX_KEY_NAME_LENGTH} characters`);
  const segments = text.split('/');
  if (segments[0] === 'lastmile') {
    throw new PatternError(
      `matches keys under \`${RESERVED_KEY_PREFIX}\`, which are reserved for the broker and cannot be used by workloads`,
    );
  }
  return checkedPattern(text, segments, 0);
}

function checkedPattern(text: string, segments: readonly string[], firstOfPath: number): Pattern {
  if (segments.length > MAX_PATTERN_SEGMENTS)
    throw new PatternError(`has more than ${MAX_PATTERN_SEGMENTS} segments`);
  for (const [i, segment] of segments.entries()) {
    if (i < firstOfPath) continue;
    if (segment === '') throw new PatternError('has an empty segment, or a slash at its start or end');
    if (segment === '.' || segment === '..') throw new PatternError('has a dot segment');
    if (segment === '**' && segments[i - 1] === '**')
      throw new PatternError('has `**` twice in a row; remove one');
    if (segment === '*' || segment === '**') continue;
    if (segment.includes('*'))
      throw new PatternError('has a wildcard inside a segment; `*` must be a whole segment');
    if (!SEGMENT.test(segment)) {
      throw new PatternError('has a character other than letters, digits, dot, dash, underscore and slash');
    }
  }
  return { text, segments, exact: !segments.includes('*') && !segments.includes('**') };
}

export function spiffeIdSegments(id: SpiffeId): readonly string[] {
  return [id.trustDomain, ...id.segments];
}

/** Returns the segments before the first wildcard. It is among the `prefixesOf` every name that matches. */
export function literalPrefix({ text, exact }: Pattern): string {
  return exact ? text : text.slice(0, Math.max(0, text.indexOf('*') - 1));
}

/** For `a/b`, returns the empty string, `a` and `a/b`. */
export function prefixesOf(name: string): readonly string[] {
  const segments = name.split('/');
  return ['', ...segments.map((_, i) => segments.slice(0, i + 1).join('/'))];
}

/** `segments` must come from a well-formed name, because an empty segment would match `*`. */
export function matchesPattern(pattern: Pattern, segments: readonly string[]): boolean {
  // Bit i is set if the pattern's first i segments match the input so far.
  let states = withEmptyRuns(pattern, 1);
  for (const segment of segments) {
    states = step(pattern, states, segment);
    if (states === 0) return false;
  }
  return (states & (1 << pattern.segments.length)) !== 0;
}

// Adds the states reached by letting `**` match zero segments. Patterns never have two `**` in a row.
function withEmptyRuns(pattern: Pattern, states: number): number {
  let reached = states;
  for (let i = 0; i < pattern.segments.length; i++) {
    if ((reached & (1 << i)) !== 0 && pattern.segments[i] === '**') reached |= 1 << (i + 1);
  }
  return reached;
}

/** Advances the states by one segment. An undefined `segment` is an arbitrary one, which only wildcards match. */
function step(pattern: Pattern, states: number, segment: string | undefined): number {
  let next = 0;
  for (let i = 0; i < pattern.segments.length; i++) {
    if ((states & (1 << i)) === 0) continue;
    const expected = pattern.segments[i];
    if (expected === '**') next |= 1 << i;
    else if (expected === '*' || expected === segment) next |= 1 << (i + 1);
  }
  return withEmptyRuns(pattern, next);
}

/** True if some name matches both patterns. Exact, except that it ignores the length limit on names. */
export function patternsOverlap(a: Pattern, b: Pattern): boolean {
  if (a.exact && b.exact) return a.text === b.text;
  if (a.exact) return matchesPattern(b, a.segments);
  if (b.exact) return matchesPattern(a, b.segments);
  // Bit j of row i is set if some name prefix takes `a` to segment i and `b` to segment j.
  const rows = new Array<number>(a.segments.length + 1).fill(0);
  rows[0] = 1;
  for (let i = 0; i <= a.segments.length; i++) {
    const left = a.segments[i];
    for (let j = 0; j <= b.segments.length; j++) {
      const row = rows[i] ?? 0;
      if ((row & (1 << j)) === 0) continue;
      const right = b.segments[j];
      if (left === '**') rows[i + 1] = (rows[i + 1] ?? 0) | (1 << j);
      if (right === '**') rows[i] = (rows[i] ?? 0) | (1 << (j + 1));
      if (left === undefined || right === undefined) continue;
      // A `**` that consumes a segment does not advance.
      if (left === '**' && right !== '**') rows[i] = (rows[i] ?? 0) | (1 << (j + 1));
      else if (right === '**' && left !== '**') rows[i + 1] = (rows[i + 1] ?? 0) | (1 << j);
      else if (left === right || left === '*' || right === '*')
        rows[i + 1] = (rows[i + 1] ?? 0) | (1 << (j + 1));
    }
  }
  return ((rows[a.segments.length] ?? 0) & (1 << b.segments.length)) !== 0;
}

/** May return a false negative if the cover needs several wildcards together, so do not use it to decide requests. */
export function patternCovers(wide: Pattern, narrow: Pattern): boolean {
  let states = withEmptyRuns(wide, 1);
  for (const segment of narrow.segments) {
    if (segment === '**') {
      let runs = 0;
      for (let i = 0; i < wide.segments.length; i++) {
        if ((states & (1 << i)) !== 0 && wide.segments[i] === '**') runs |= 1 << i;
      }
      states = withEmptyRuns(wide, runs);
    } else {
      states = step(wide, states, segment === '*' ? undefined : segment);
    }
    if (states === 0) return false;
  }
  return (states & (1 << wide.segments.length)) !== 0;
}
