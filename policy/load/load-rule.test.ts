import { describe, expect, it } from 'vitest';
import { base, JWT, OK, policyBytes, refusals, rules } from '../../test/fakes/policy/rule-lines.ts';
import { loadPolicy } from './load.ts';

const NOW = Date.parse('2026-11-23T12:00:00Z');

describe('rule validation', () => {
  it.each([
    [
      'an unknown time zone',
      `{id: a, ${OK}, windows: [{zone: Mars/Base}]}`,
      '`Mars/Base` is not a known time zone',
    ],
    ['an offset as a time zone', `{id: a, ${OK}, windows: [{zone: "+01:00"}]}`, 'is not a known time zone'],
    [
      'invalid weekdays',
      `{id: a, ${OK}, windows: [{zone: UTC, days: weekdays}]}`,
      '`weekdays` is not a list or range of weekdays',
    ],
    [
      'an invalid time of day',
      `{id: a, ${OK}, windows: [{zone: UTC, from: "8:00"}]}`,
      '`8:00` is not a time of day',
    ],
    [
      'an empty window',
      `{id: a, ${OK}, windows: [{zone: UTC, from: "08:00", to: "08:00"}]}`,
      '`from` and `to` must differ',
    ],
    [
      'an unknown calendar',
      `{id: a, ${OK}, windows: [{zone: UTC, except: [holidays]}]}`,
      'there is no calendar `holidays`',
    ],
    [
      'an invalid date',
      `{id: a, ${OK}, windows: [{zone: UTC, dates: ["2026-02-30"]}]}`,
      '`2026-02-30` is not a date',
    ],
    ['a timestamp without a zone', `{id: a, ${OK}, not-after: "2026-12-01T00:00:00"}`, 'is not a timestamp'],
    [
      'a `not-after` that is not later than `not-before`',
      `{id: a, ${OK}, not-before: "2026-12-01T00:00:00Z", not-after: "2026-12-01T00:00:00Z"}`,
      'must be later than `not-before`',
    ],
    [
      'an invalid limit period',
      `{id: a, ${OK}, limits: [{max: 1, per: 1w, by: key}]}`,
      '`1w` is not a valid period for a limit',
    ],
    [
      'a limit period under one second',
      `{id: a, ${OK}, limits: [{max: 1, per: 500ms, by: key}]}`,
      'is not a valid period',
    ],
    ['a limit of zero', `{id: a, ${OK}, limits: [{max: 0, per: 1s, by: key}]}`, 'too small'],
    [
      'duplicate limits',
      `{id: a, ${OK}, limits: [{max: 1, per: 60s, by: key}, {max: 2, per: 1m, by: key}]}`,
      'an earlier limit has the same',
    ],
    [
      'a burst above the limit',
      `{id: a, ${OK}, limits: [{max: 1, per: 1s, by: key, burst: 2}]}`,
      '`burst` must be at most `max`',
    ],
    [
      'a burst in fixed windows',
      `{id: a, ${OK}, limits: [{max: 5, per: 1s, by: key, burst: 2, window: fixed}]}`,
      'smooth windows only',
    ],
    [
      'a per-key limit on `random`',
      '{id: a, workloads: ["spiffe://e.org/w"], operations: [random], limits: [{max: 5, per: 1s, by: key}]}',
      'uses no key to count by',
    ],
    ['an unsupported evidence kind', `{id: a, ${OK}, evidence: {has: [sev-snp]}}`, 'is `sev-snp`'],
    [
      'an unsupported evidence field',
      `{id: a, ${OK}, evidence: {is: [container-image]}}`,
      '`is` is not supported by this version',
    ],
    [
      'guards on raw signing',
      `{id: a, ${OK}, guards: [{monotonic: request.bytes}]}`,
      'require typed signing',
    ],
    [
      'a guard that is both monotonic and unique',
      `{id: a, ${JWT}, guards: [{monotonic: "1", unique: "2"}]}`,
      'exactly one of `monotonic` and `unique`',
    ],
    [
      'a duplicate guard',
      `{id: a, ${JWT}, guards: [{unique: request.jwt.a}, {unique: request.jwt.a}]}`,
      'this guard duplicates an earlier one',
    ],
    [
      'a guard of a wrong type',
      `{id: a, ${JWT}, guards: [{monotonic: request.operation}]}`,
      'but must be an integer',
    ],
    [
      '`jwt` constraints without `sign-jwt`',
      `{id: a, ${OK}, jwt: {issuers: [a]}}`,
      '`jwt` applies only to `sign-jwt`',
    ],
    ['empty `jwt` constraints', `{id: a, ${JWT}, jwt: {}}`, '`jwt` is empty'],
    [
      'an unknown certificate profile',
      `{id: a, ${base('sign-certificate')}, certificate: {profiles: [web]}}`,
      'there is no certificate profile `web`',
    ],
    [
      'limits in a deny rule',
      `{id: a, effect: deny, ${OK}, limits: [{max: 1, per: 1s, by: key}]}`,
      'a deny rule cannot have `limits`',
    ],
    [
      'guards in a deny rule',
      `{id: a, effect: deny, ${JWT}, guards: [{unique: request.jwt.a}]}`,
      'a deny rule cannot have `guards`',
    ],
    [
      '`jwt` constraints in a deny rule',
      `{id: a, effect: deny, ${JWT}, jwt: {issuers: [a]}}`,
      'a deny rule cannot have `jwt`; use `when` instead',
    ],
    [
      '`mode: observe` in a deny rule',
      `{id: a, effect: deny, ${OK}, mode: observe}`,
      'a deny rule is always enforced',
    ],
    ['`mode: observe` without `until`', `{id: a, ${OK}, mode: observe}`, '`mode: observe` needs an end time'],
    [
      '`until` without `mode: observe`',
      `{id: a, ${OK}, until: "2026-12-01T00:00:00Z"}`,
      '`until` requires `mode: observe`',
    ],
    [
      '`mode: observe` with wildcard workloads',
      '{id: a, workloads: ["spiffe://e.org/*"], keys: [k], operations: [sign], mode: observe, until: "2026-12-01T00:00:00Z"}',
      'does not allow wildcards in `workloads`',
    ],
    [
      '`mode: observe` with wildcard keys',
      '{id: a, workloads: ["spiffe://e.org/w"], keys: ["**"], operations: [sign], mode: observe, until: "2026-12-01T00:00:00Z"}',
      'does not allow wildcards in `keys`',
    ],
    [
      '`mode: observe` with guards',
      `{id: a, ${JWT}, guards: [{unique: request.jwt.a}], mode: observe, until: "2026-12-01T00:00:00Z"}`,
      '`guards` cannot be used with `mode: observe`',
    ],
    [
      'a misspelt limit field',
      `{id: a, ${OK}, limits: [{max: 1, per: 1s, by: key, burts: 2}]}`,
      'did you mean `burst`?',
    ],
  ])('rejects %s', (_, rule, message) => {
    expect(refusals(rules(rule), { now: NOW })).toContain(message);
  });

  it.each([
    ['in the past', '2026-11-23T12:00:00Z', 'has passed'],
    ['over 14 days away', '2026-12-07T12:00:00.001Z', 'more than 14 days away'],
    ['exactly 14 days away', '2026-12-07T12:00:00Z', ''],
  ])(
    "checks a dry-run rule's `until` date against the current time only if that time is supplied (the date is %s)",
    (_, until, message) => {
      const text = rules(`{id: a, ${OK}, mode: observe, until: "${until}"}`);
      expect(refusals(text)).toBe('');
      if (message === '') expect(refusals(text, { now: NOW })).toBe('');
      else expect(refusals(text, { now: NOW })).toContain(message);
    },
  );

  it('rejects an invalid `clock.maxDoubt`', () => {
    expect(refusals('version: 1\nclock: {maxDoubt: 10m}')).toContain(
      'p.yaml:2:19: `clock.maxDoubt` must be at most 5m',
    );
    expect(refusals('version: 1\nclock: {maxDoubt: soon}')).toContain('is not a duration');
  });

  it('rejects an invalid workload pattern or weight under `weights`, and an invalid date or name under `calendars`', () => {
    expect(refusals('version: 1\nweights: [{workloads: ["spiffe://*/x"], weight: 5}]')).toContain(
      'wildcard in the trust domain',
    );
    expect(refusals('version: 1\nweights: [{workloads: ["spiffe://e.org/x"], weight: 1001}]')).toContain(
      'at most 1000',
    );
    expect(refusals('version: 1\ncalendars: {a: [tomorrow]}')).toContain(
      'p.yaml:2:17: `tomorrow` is not a date',
    );
    expect(refusals('version: 1\ncalendars: {"a b": ["12-25"]}')).not.toBe('');
  });
});

describe('expression errors', () => {
  it.each([
    [
      'at the start of a plain scalar',
      `when: request.bytes + "a" == 1`,
      'p.yaml:8:11: invalid expression: no such overload',
    ],
    [
      'inside a plain scalar',
      'when: true && request.operaton == ""',
      'p.yaml:8:27: invalid expression: No such key: operaton',
    ],
    ['in double quotes', 'when: "true && request.operaton == \'\'"', 'p.yaml:8:28: invalid expression'],
    [
      'in single quotes',
      `when: 'true && nothing'`,
      'p.yaml:8:20: invalid expression: Unknown variable: nothing',
    ],
    [
      'in an escaped string at the string’s start',
      'when: "true && \\x6eothing"',
      'p.yaml:8:11: invalid expression',
    ],
    [
      'in a block scalar at the block’s start',
      'when: |\n      true &&\n      nothing',
      'p.yaml:8:11: invalid expression: Unknown variable: nothing (line 2, column 1 of the expression)',
    ],
  ])('reports the line and column of a CEL error %s', (_, written, expected) => {
    const text = `version: 1\n\nrules:\n  - id: a\n    workloads: ["spiffe://example.org/w"]\n    keys: [k]\n    operations: [sign]\n    ${written}\n`;
    expect(refusals(text)).toContain(expected);
  });

  it('rejects a field that the rule’s operations never provide', () => {
    expect(refusals(rules(`{id: a, ${OK}, when: 'request.jwt.a == 1'}`))).toContain(
      "has no field `jwt`: it exists only for `sign-jwt`, which is not in the rule's `operations`",
    );
    expect(refusals(rules(`{id: a, effect: deny, ${JWT}, when: 'request.dsse.a == 1'}`))).toContain(
      'exists only for `sign-dsse`',
    );
  });
});

it.each([
  [
    'its rule has different operations',
    `${JWT}, when: 'request.operation == "sign-jwt"'`,
    `${OK}, when: 'request.operation == "sign-jwt"'`,
  ],
  [
    'it is used as a condition instead of a guard',
    `${JWT}, guards: [{monotonic: request.bytes}]`,
    `${JWT}, when: request.bytes`,
  ],
])('reports a condition that is valid in one rule but not in a second rule, where %s', (_, right, wrong) => {
  const found = (...lines: string[]): string[] => {
    const { issues, warnings } = loadPolicy(policyBytes(rules(...lines)));
    return [...issues, ...warnings].map(({ path }) => path);
  };
  expect(found(`{id: a, ${right}}`)).toEqual([]);
  expect(found(`{id: a, ${right}}`, `{id: b, ${wrong}}`)).toContain('rules[1].when');
});
