// @module-tag heavy

import { expect, it } from 'vitest';
import { load } from '../../test/fakes/approvals/quorum-policy.ts';
import { LIMIT, overlapErrors, policyWith } from '../../test/fakes/policy/overlapping-rules.ts';
import { id } from '../../test/fakes/policy/tenant-policy.ts';

/** Comparing every pair of these would exceed the search's bound. */
const COUNT = 4500;
const limits = [LIMIT];
const many = (terms: (i: number) => object) => Array.from({ length: COUNT }, (_, i) => terms(i));
const starAt = (i: number) => ['a', 'b', 'c', 'd'].with(i % 4, '*').join('/');
const hour = (i: number) => new Date(Date.UTC(2030, 0, 1, i)).toISOString();

it.each<[string, (i: number) => object]>([
  ['a wildcard inside the workload', (i) => ({ workloads: [id(`ns/*/sa/n${i}`)] })],
  ['wildcards at any position', (i) => ({ keys: [`${starAt(i)}/n${i}/${starAt(i >> 2)}`] })],
  ['any prefix', (i) => ({ keys: [i % 2 ? `**/n${i}` : `a/b/n${i}`] })],
  [
    'a grid of keys and workloads',
    (i) => ({ keys: [`k${i % 67}/*`], workloads: [id(`w${Math.floor(i / 67)}`)] }),
  ],
  ['two patterns', (i) => ({ keys: [`a/n${i}`, `n${i}/*`] })],
  ['a claim', (i) => ({ when: `claims.ci.repository == "n${i}"` })],
  ['a prefix of a claim', (i) => ({ when: `request.jwt.sub.startsWith("n${i}/")` })],
  ['tiers', (i) => ({ when: `request.jwt.n > ${i} && request.jwt.n <= ${i + 1}` })],
  ['networks', (i) => ({ networks: [`10.${i >> 8}.${i & 255}.0/24`] })],
  ['audiences', (i) => ({ jwt: { audiences: [`https://n${i}.example/*`] } })],
  ['subjects', (i) => ({ subjects: [id(`n${i}/*`)] })],
  ['dates', (i) => ({ 'not-before': hour(i), 'not-after': hour(i + 1) })],
])('finds the one overlap among thousands of rules that differ in %s', (_name, terms) => {
  expect(overlapErrors([...many((i) => ({ ...terms(i), limits })), terms(COUNT - 2)])).toEqual([
    expect.stringContaining(`\`r${COUNT}\` may allow requests of the rule \`r${COUNT - 2}\``),
  ]);
});

it('accepts thousands of overlapping rules with the same terms', () => {
  expect(overlapErrors(many((i) => ({ when: `request.bytes > ${i}`, limits: ['shared'] })))).toEqual([]);
});

it('refuses a policy whose search does not finish', () => {
  const choices = [1, 2, 3, 4, 5, 6].map((n) => `(request.jwt.a${n} == 1 || request.jwt.a${n} == 2)`);
  const rules = many((i) => ({ when: [...choices, `request.jwt.n == ${i}`].join(' && '), limits }));
  expect(overlapErrors(rules.slice(0, 3))).toEqual([]);
  expect(overlapErrors(rules.slice(0, 20))).toEqual([expect.stringContaining('cannot prove')]);
});

it('says that the search for a warning is incomplete only if it reaches its bound', () => {
  const warnings = (key: (i: number) => string) =>
    JSON.stringify(load(policyWith(many((i) => ({ keys: [key(i)] })).slice(0, 700))).warnings);
  expect(warnings((i) => `*/n${i}`)).not.toContain('is incomplete');
  expect(warnings((i) => `**/n${i}/**`)).toContain('is incomplete');
});
