// @module-tag heavy

/** Compares the loader's refusal of overlapping rules with the decisions on real requests. */

import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import { OverlapSearch } from '../../../policy/load/overlap-search.ts';
import { load, NOW, RULE, SETTLE } from '../../fakes/approvals/quorum-policy.ts';
import { LIMIT, policyWith } from '../../fakes/policy/overlapping-rules.ts';
import { id } from '../../fakes/policy/tenant-policy.ts';
import { runsOf } from '../../fakes/runner/property-runs.ts';

const of = fc.constantFrom;
const words = (...parts) => fc.tuple(...parts).map((all) => all.join(' '));
const negated = (inner) =>
  fc.oneof(
    inner,
    inner.map((text) => `!(${text})`),
  );
const joined = (inner) => fc.oneof(inner, words(of('('), inner, of('&&', '||'), inner, of(')')));
const conditionOf = (test) => joined(negated(joined(test)));

const OPERATOR = of('<', '<=', '>', '>=', '==', '!=');
const NUMBER = of('-1', '1', '2', '1.5', '2.0');
const CLAIM_TEST = fc.oneof(
  words(of('request.jwt.a', 'request.jwt["a"]', 'request.jwt.b'), OPERATOR, NUMBER),
  words(NUMBER, OPERATOR, of('request.jwt.a')),
  words(of('double(request.jwt.a)'), OPERATOR, of('1.0', '2.0')),
  words(of('request.jwt.a'), of('== "x"', '!= "xy"', 'in ["x", "y"]', 'in [1, 2]', '== true', '!= ["x"]')),
  words(of('request.jwt.a'), of('.startsWith("x")', '.endsWith("y")', '.contains("z")', '!= null')),
  words(of('request.jwt.a'), of('<', '==', '!='), of('request.jwt.b')),
  of('request.jwt.a', 'has(request.jwt.a)', 'size(request.jwt.a) == 1', '"x" in request.jwt.a'),
);
const NUMBERS = [-2n, -1n, 0n, 1n, 2n, 3n, 1.25, 1.5, 1.75];
const VALUES = [...NUMBERS, 2, 'x', 'xy', 'xz', 'xzy', 'y', 'NaN', '1', true, false, null, ['x'], { x: 1n }];
const CLAIMS = NUMBERS.flatMap((b) => [{ b }, ...VALUES.map((a) => ({ a, b }))]);

const PATTERN = fc
  .array(of('a', 'b', '*', '**'), { minLength: 1, maxLength: 3 })
  .map((segments) => segments.join('/'))
  .filter((text) => !text.includes('**/**'));
const PATTERNS = fc.uniqueArray(PATTERN, { minLength: 1, maxLength: 2 });
const PART = of('key.path[0]', 'key.path[1]', 'workload.path[0]', 'workload.path[1]');
const TEXT = of('a', 'b', 'a/', '/b', 'a/b', 'a/a', '/a/');
const NAME_TEST = fc.oneof(
  fc
    .tuple(of('startsWith', 'endsWith', 'contains', 'matches'), TEXT)
    .map(([test, text]) => `key.name.${test}("${text}")`),
  TEXT.map((text) => `workload.id.startsWith("${id(text.replace(/^\//, ''))}")`),
  words(of('key.name'), of('== "a"', '!= "a/b"', 'in ["a/a", "b"]')),
  words(of('workload.id'), of('==', '!='), of(`"${id('a')}"`, `"${id('a/b')}"`)),
  words(PART, of('==', '!='), fc.oneof(PART, of('"a"', '"b"'))),
  words(of('size(key.path)', 'workload.path.size()'), OPERATOR, of('1', '2')),
  words(of('"a"', '"b"'), of('in key.path', 'in workload.path')),
);
const NAMED = fc.record(
  { keys: PATTERNS, workloads: PATTERNS.map((all) => all.map(id)), when: conditionOf(NAME_TEST) },
  { requiredKeys: ['keys', 'workloads'] },
);
const pathsOf = (length: number): string[] =>
  ['a', 'b', 'ab'].flatMap((first) =>
    length === 1 ? first : pathsOf(length - 1).map((rest) => `${first}/${rest}`),
  );
const NAMES = [1, 2, 3].flatMap(pathsOf);

function queryOf(facts: object, spiffeId: string = SETTLE, key: string = RULE.keys[0]) {
  const inputs = { now: NOW, clockDoubtMs: 0, bytes: 1, content: 'typed', version: 0, evidence: [] };
  const decisionInputs = { ...inputs, peerAddress: '', typed: { type: 'jwt', facts } };
  return { spiffeId, key, operation: 'sign-jwt', algorithm: 'ES256', decisionInputs };
}

/** Loads rules as the active policy, so that findings do not hide them. */
function loadActive(terms: readonly object[]) {
  const loaded = load(policyWith(terms), { isInForce: true });
  expect(loaded.issues).toEqual([]);
  const overlaps = loaded.tolerated
    .filter((one) => one.id[0] === 'overlap')
    .map(({ issue }) => issue.message);
  return { loaded, overlaps };
}

const limits = [LIMIT];
const DENY = { effect: 'deny', operations: ['all'] };

it.each([
  ['claims', fc.record({ when: conditionOf(CLAIM_TEST) }), 2500, CLAIMS.map((facts) => queryOf(facts))],
  ['names', NAMED, 1200, NAMES.flatMap((workload) => NAMES.map((key) => queryOf({}, id(workload), key)))],
])(
  'accepts no rules on %s that one request matches',
  async (_, terms, runs, queries) => {
    const seen = new Set<boolean>();
    const denies = fc.array(terms, { maxLength: 1 });
    const property = fc.property(terms, terms, denies, (free, strict, denied) => {
      const { loaded, overlaps } = loadActive([
        free,
        { ...strict, limits },
        ...denied.map((one) => ({ ...one, ...DENY })),
      ]);
      seen.add(overlaps.length > 0);
      if (overlaps.length > 0) return;
      const policy = compileLoadedPolicy(loaded, '');
      expect(queries.find((query) => policy.decide(query).alternatives?.length === 2)).toBeUndefined();
    });
    await fc.assert(property, { numRuns: runsOf(runs) });
    expect(seen.size).toBe(2);
  },
  300_000,
);

it('advises only edits that load', async () => {
  let conditions = 0;
  const property = fc.property(NAMED, NAMED, (free, named) => {
    const strict = { ...named, limits };
    const { loaded, overlaps } = loadActive([free, strict]);
    if (overlaps.length === 0 || loaded.tolerated.length > 1) return;
    const errorsOf = (...terms: object[]) => load(policyWith(terms)).issues;
    expect(errorsOf(free, { ...strict, alternatives: ['r0'] })).toEqual([]);
    const [, added, appended] = /add `when: '(.*)'` to `r0`|append `(.*?)`/.exec(overlaps.join()) ?? [];
    if ((added ?? appended) === undefined) return;
    conditions++;
    expect(errorsOf({ ...free, when: added ?? `(${free.when}) ${appended}` }, strict)).toEqual([]);
  });
  await fc.assert(property, { numRuns: runsOf(500) });
  expect(conditions).toBeGreaterThan(0);
}, 300_000);

it('finds with its indexes the overlaps that comparing every pair finds', async () => {
  const rule = fc.record(
    {
      keys: PATTERNS,
      workloads: PATTERNS.map((all) => all.map(id)),
      when: fc.oneof(joined(joined(CLAIM_TEST)), joined(NAME_TEST)),
      limits: of(limits, ['shared'], ['shared', 'other']),
      networks: of(['10.0.0.0/8'], ['10.1.0.0/16'], ['10.2.0.0/16', '2001:db8::/32']),
      subjects: PATTERNS.map((all) => all.map(id)),
      algorithms: of(['ES256'], ['ES384'], ['ES256', 'ES384']),
      jwt: fc.record({ subjects: fc.array(of('a', 'a*', 'ab', '*b', 'b*'), { minLength: 1, maxLength: 2 }) }),
      'not-before': of('2030-01-01T00:00:00Z', '2031-01-01T00:00:00Z'),
      'not-after': of('2031-06-01T00:00:00Z', '2040-01-01T00:00:00Z'),
    },
    { requiredKeys: ['keys', 'workloads'] },
  );
  const property = fc.property(fc.array(rule, { minLength: 300, maxLength: 300 }), (terms) => {
    const { rules } = loadActive(terms).loaded;
    const found: string[] = [];
    const unfinished = new OverlapSearch(rules, NOW).search(rules, ({ strict, other }) => {
      found.push([strict.id, other.id].sort().join());
      return false;
    });
    const plain = new OverlapSearch(rules, NOW);
    const expected = rules.flatMap((a, i) =>
      rules.slice(0, i).flatMap((b) => (plain.between(a, b) ? [a.id, b.id].sort().join() : [])),
    );
    expect(unfinished).toBeUndefined();
    expect(new Set(found).symmetricDifference(new Set(expected))).toEqual(new Set());
    expect(expected.length).toBeGreaterThan(0);
  });
  await fc.assert(property, { numRuns: runsOf(3), endOnFailure: true });
}, 300_000);
