import { describe, expect, it } from 'vitest';
import { compilePolicy } from './compile.ts';

const CALLER = 'spiffe://example.org/workload/orders';
const NOW = Date.parse('2027-03-01T12:00:00Z');
const PAST = '2027-02-28T12:00:00Z';
const DRY_RUN = { mode: 'observe', until: '2027-03-02T12:00:00Z' };
const ADDRESSES = { home: '10.0.0.7', office: '10.1.0.7', away: '192.0.2.7', unknown: '' };
const EVERYWHERE = Object.keys(ADDRESSES);

const PLAIN = { id: 'plain', workloads: [CALLER], keys: ['plain'], operations: ['sign'] };
const TIED = { ...PLAIN, id: 'tied', keys: ['tied'], networks: ['10.0.0.0/24'] };
const WILDCARD = { id: 'wildcard', workloads: ['spiffe://example.org/workload/*'], operations: ['random'] };
const OFFICE = { networks: ['10.1.0.0/24'] };

function placesWith(rules: object[]): string[] {
  const policy = compilePolicy(Buffer.from(JSON.stringify({ version: 1, rules })), { hash: '' });
  return EVERYWHERE.filter((name) => policy.worksFrom(CALLER, ADDRESSES[name], NOW));
}

describe('a workload whose own rules all have `networks`', () => {
  it.each<[string, object[]]>([
    ['a wildcard rule', [TIED, WILDCARD]],
    ['a wildcard rule with other networks', [TIED, { ...WILDCARD, ...OFFICE }]],
    [
      'a wildcard rule that names another workload exactly',
      [TIED, { ...WILDCARD, workloads: [`${CALLER}-2`, 'spiffe://example.org/**'] }],
    ],
    ['a wildcard rule, if its own has expired', [{ ...TIED, 'not-after': PAST }, WILDCARD]],
    ['a wildcard rule and an expired rule of its own', [TIED, { ...PLAIN, 'not-after': PAST }, WILDCARD]],
    [
      'a wildcard rule, if its own is denied',
      [TIED, { ...PLAIN, effect: 'deny', keys: ['tied'], operations: ['all'] }, WILDCARD],
    ],
    ['a dry run for the same key', [TIED, { ...PLAIN, keys: TIED.keys, ...DRY_RUN }]],
    ['a dry run with other networks', [TIED, { ...PLAIN, ...OFFICE, ...DRY_RUN }]],
    ['a dry run and a wildcard rule', [TIED, { ...PLAIN, ...DRY_RUN }, WILDCARD]],
  ])('gains no place by %s', (_, rules) => {
    expect(placesWith(rules)).toEqual(['home']);
  });

  it('works in the networks of each', () => {
    expect(placesWith([TIED, { ...PLAIN, ...OFFICE }, WILDCARD])).toEqual(['home', 'office']);
  });
});

it('counts wildcard rules for a workload that has no rule of its own', () => {
  const others = { ...TIED, workloads: [`${CALLER}-2`] };
  expect(placesWith([others, { ...WILDCARD, ...OFFICE }])).toEqual(['office']);
  expect(placesWith([others, WILDCARD])).toEqual(EVERYWHERE);
});

it('counts wildcard rules for a workload that has a rule without `networks`', () => {
  const banned = { ...PLAIN, id: 'banned', effect: 'deny', operations: ['all'], networks: ['192.0.2.0/24'] };
  expect(placesWith([PLAIN, banned])).toEqual(['home', 'office']);
  expect(placesWith([PLAIN, banned, WILDCARD])).toEqual(EVERYWHERE);
});

it('lets a dry run neither tie a workload nor free one that a wildcard rule ties', () => {
  expect(placesWith([{ ...TIED, ...DRY_RUN }, WILDCARD])).toEqual(EVERYWHERE);
  expect(
    placesWith([
      { ...PLAIN, ...DRY_RUN },
      { ...WILDCARD, ...OFFICE },
    ]),
  ).toEqual(['office']);
});
