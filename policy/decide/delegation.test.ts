import { expect, test } from 'vitest';
import { ANNA, actingFor } from '../../test/fakes/identity/attested.ts';
import { NOON, queryAtNoon } from '../../test/fakes/policy/combined-rules.ts';
import { combineDecisions, subjectQuery } from './delegation.ts';

const attested = actingFor(ANNA);
const request = queryAtNoon('sign', 'ES256', { attested });
const QUORUM = { approvals: 2, groups: ['g'], methods: ['jws'], emergency: false };
const PLAIN = { effect: 'allow', rule: 'plain', policyHash: 'h' };
const allow = (rule: string, ...alternatives: object[]) => ({
  ...PLAIN,
  rule,
  alternatives: alternatives.map((terms) => ({
    rule,
    limits: [],
    guards: [],
    isOpenAt: () => true,
    ...terms,
  })),
});
const combine = (own, theirs) => combineDecisions(own, theirs, subjectQuery(request));
const combineTerms = (own, theirs) => combine(allow('own', own), allow('theirs', theirs));
const denial = (why: string) => ({
  effect: 'deny',
  rule: '',
  policyHash: 'h',
  missing: [expect.stringContaining(why)],
});
const numbered = (prefix: string, length: number) =>
  Array.from({ length }, (_, i) => ({ id: prefix + i, by: 'key' }));

test("the subject's rules see the subject's token, and none of the actor's evidence", () => {
  expect(subjectQuery(request)).toMatchObject({
    spiffeId: ANNA,
    actor: request.spiffeId,
    decisionInputs: { evidence: ['oidc'], attested: { evidence: [attested.onBehalfOf.evidence] } },
  });
});

test("a denial names the subject's deny rule, or what the subject lacks", () => {
  const denied = { ...PLAIN, effect: 'deny', rule: 'never' };
  expect(combine(PLAIN, denied)).toEqual(denied);
  expect(combine(PLAIN, { ...denied, rule: '', missing: ['rule p: proof'] })).toEqual(
    denial("the subject's rule p: proof"),
  );
});

test('a waiting request is no longer allowed once either rule expires', () => {
  const ending = allow('ending', { isOpenAt: (now, uncertaintyMs) => now + uncertaintyMs <= NOON });
  for (const { alternatives } of [combine(ending, PLAIN), combine(PLAIN, ending)]) {
    expect(alternatives[0].isOpenAt(NOON, 0)).toBe(true);
    expect(alternatives[0].isOpenAt(NOON, 1)).toBe(false);
  }
});

test.each(['limits', 'guards'])('the %s of both rules apply', (name) => {
  const own = { id: 'a', by: 'key', value: 1 };
  const theirs = { id: 'b', by: 'key', value: 2 };
  expect(combineTerms({ [name]: [own] }, { [name]: [theirs] }).alternatives).toMatchObject([
    { rule: 'own', rules: { actor: 'own', subject: 'theirs' }, [name]: [own, theirs] },
  ]);
});

test("a per-workload limit of a shared rule charges both the actor's and the subject's counter", () => {
  const shared = allow('shared', { limits: [{ id: 'a', by: 'workload' }] });
  expect(combine(shared, shared).alternatives[0].limits).toEqual([
    { id: 'a', by: 'workload' },
    { id: 'a', by: 'workload', isOfSubject: true },
  ]);
});

test('each guard of a shared rule must have one value for actor and subject', () => {
  const guarded = (value: number) =>
    allow('shared', {
      guards: [
        { id: 'a', value: 0 },
        { id: 'b', value },
      ],
    });
  expect(combine(guarded(1), guarded(1)).alternatives[0].guards).toMatchObject([{ value: 0 }, { value: 1 }]);
  expect(combine(guarded(1), guarded(2))).toEqual(denial('one value for the actor and another'));
});

test.each([
  ['limits', 10],
  ['guards', 8],
])('denies if the rules have more %s together than an audit entry holds', (name, max) => {
  const withTotal = (total: number) =>
    combineTerms({ [name]: numbered('a', 4) }, { [name]: numbered('b', total - 4) });
  expect(withTotal(max).alternatives[0][name]).toHaveLength(max);
  expect(withTotal(max + 1)).toEqual(
    denial(`rule own and the subject's rule theirs have more than ${max} ${name}`),
  );
});

test.each([{ groups: ['h'] }, { methods: ['sshsig'] }, { bind: ['sha'] }])(
  'denies if the quorums differ in %j',
  (change) => {
    expect(combineTerms({ quorum: QUORUM }, { quorum: QUORUM }).rule).toBe('own');
    expect(combineTerms({ quorum: QUORUM }, { quorum: { ...QUORUM, ...change } })).toEqual(
      denial('different quorums'),
    );
  },
);

test('compares the parts of `all`, but not their order', () => {
  const all = ['g', 'h'].map((group) => ({ approvals: 1, groups: [group] }));
  const own = { quorum: { ...QUORUM, all } };
  expect(combineTerms(own, { quorum: { ...QUORUM, all: all.toReversed() } }).rule).toBe('own');
  expect(combineTerms(own, { quorum: QUORUM })).toEqual(denial('different quorums'));
});

test('prefers a rule without a quorum, and uses an emergency rule last', () => {
  const emergency = { ...QUORUM, emergency: true };
  const { alternatives } = combine(PLAIN, allow('theirs', { quorum: emergency }, { quorum: QUORUM }, {}));
  expect(alternatives.map(({ quorum }) => quorum)).toEqual([undefined, QUORUM, emergency]);
});

test('reports the dry runs of both rules, and counts a shared limit once', () => {
  const outcome = { rule: 'trial', missing: [], limits: numbered('a', 1) };
  const dryRun = { ...PLAIN, observed: [outcome] };
  expect(combine(dryRun, dryRun).observed).toEqual([outcome, { ...outcome, limits: [] }]);
  expect(combine(PLAIN, PLAIN)).not.toHaveProperty('observed');
});
