// @module-tag heavy

/** Compares what `policy check` says about a quorum bypass with the decisions on real requests. */

import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import { file, GROUPS, load, PEOPLE, QUORUM, RULE, SETTLE } from '../../fakes/approvals/quorum-policy.ts';
import { runsOf } from '../../fakes/runner/property-runs.ts';

const of = fc.constantFrom;
const words = (...parts) => fc.tuple(...parts).map((all) => all.join(' '));
const OPERATOR = of('<', '<=', '>', '>=', '==', '!=');
const NUMBER = of('-1', '1', '2', '1.5', '2.0');
const TEST = fc.oneof(
  words(of('request.jwt.a', 'request.jwt["a"]', 'request.jwt.b'), OPERATOR, NUMBER),
  words(NUMBER, OPERATOR, of('request.jwt.a')),
  words(of('double(request.jwt.a)'), OPERATOR, of('1.0', '2.0')),
  words(of('request.jwt.a'), of('== "x"', '!= "xy"', 'in ["x", "y"]', 'in [1, 2]', '== true', '!= ["x"]')),
  of('request.jwt.a.startsWith("x")', 'request.jwt.a', 'has(request.jwt.a)', 'request.jwt.a < request.jwt.b'),
);
const negated = (inner) =>
  fc.oneof(
    inner,
    inner.map((text) => `!(${text})`),
  );
const joined = (inner) => fc.oneof(inner, words(of('('), inner, of('&&', '||'), inner, of(')')));
const CONDITION = fc.record({ when: joined(negated(joined(TEST))) });
const NUMBERS = [-2n, -1n, 0n, 1n, 2n, 3n, 1.25, 1.5, 1.75];
const VALUES = [...NUMBERS, 2, 'x', 'xy', 'xz', 'y', 'NaN', '1', true, false, null, ['x']];
const CLAIMS = NUMBERS.flatMap((b) => [{ b }, ...VALUES.map((a) => ({ a, b }))]);

// Daylight saving time ends in Berlin on Sunday, 31 October 2027, at 01:00 UTC.
const START = Date.parse('2027-10-27T00:00:00Z');
const INSTANTS = Array.from({ length: 9 * 48 }, (_, i) => START + i * 1_800_000);
const WINDOW = fc
  .record(
    {
      zone: of('Europe/Berlin', 'Europe/Berlin', 'Pacific/Kiritimati', 'Pacific/Pago_Pago'),
      from: of('00:00', '02:00', '02:30', '22:00'),
      to: of('02:30', '03:00', '22:00', '24:00'),
      days: of('mon-fri', 'sat', 'sun'),
      dates: of(['10-31'], ['2027-10-28..2027-10-30'], ['2027-11-01']),
      except: of(['freeze']),
    },
    { requiredKeys: ['zone', 'from', 'to'] },
  )
  .filter(({ from, to }) => from !== to);
const SCHEDULE = fc.record(
  {
    windows: fc.array(WINDOW, { minLength: 1, maxLength: 2 }),
    'not-before': of('2027-10-29T22:00:00Z', '2027-10-31T00:30:00Z'),
    'not-after': of('2027-10-31T01:00:00Z', '2027-10-31T01:30:00Z', '2027-11-05T00:00:00Z'),
  },
  { requiredKeys: ['not-after'] },
);

function queryOf(facts, now) {
  const inputs = {
    now,
    clockDoubtMs: 0,
    bytes: 1,
    content: 'typed',
    version: 0,
    evidence: [],
    peerAddress: '',
  };
  const decisionInputs = { ...inputs, typed: { type: 'jwt', facts } };
  return { spiffeId: SETTLE, key: RULE.keys[0], operation: 'sign-jwt', algorithm: 'ES256', decisionInputs };
}

const windowOn = (days: string) => ({ windows: [{ days, zone: 'UTC' }] });

it.each([
  [
    'conditions',
    CONDITION,
    5000,
    CLAIMS.map((facts) => queryOf(facts, START)),
    [{ when: 'request.jwt.a' }, { when: '!request.jwt.a' }],
  ],
  ['schedules', SCHEDULE, 1500, INSTANTS.map((now) => queryOf({}, now)), [windowOn('mon'), windowOn('tue')]],
])(
  'never calls a hole between %s sound, and states a bypass only if a request shows it',
  async (_, terms, runs, queries, [one, opposite]) => {
    const seen = new Set<string>();
    const property = fc.property(terms, terms, (free, approved) => {
      const rule = { ...RULE, operations: ['sign-jwt'] };
      const rules = [
        { ...rule, id: 'free', ...free },
        { ...rule, ...approved, quorum: QUORUM },
      ];
      const calendars = { freeze: ['2027-10-30'] };
      const loaded = load(file({ approvers: PEOPLE, groups: GROUPS, calendars, rules }), { now: START });
      expect(loaded.issues).toEqual([]);
      const verdict = /bypasses|may bypass/.exec(JSON.stringify(loaded.warnings))?.[0] ?? 'sound';
      seen.add(verdict);
      if (verdict === 'may bypass') return;
      const policy = compileLoadedPolicy(loaded, '');
      const hasHole = queries.some((query) => policy.decide(query).alternatives?.length === 2);
      expect(verdict).toBe(hasHole ? 'bypasses' : 'sound');
    });
    await fc.assert(property, {
      numRuns: runsOf(runs),
      examples: [
        [one, opposite],
        [one, one],
      ],
    });
    expect([...seen]).toEqual(expect.arrayContaining(['sound', 'bypasses']));
  },
  300_000,
);
