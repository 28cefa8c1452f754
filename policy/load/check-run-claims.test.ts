import { expect, it } from 'vitest';
import {
  ANNA,
  BEN,
  PEOPLE,
  person,
  policyOf,
  QUORUM,
  refusals,
  warnings,
} from '../../test/fakes/approvals/quorum-policy.ts';
import { authorityOf } from '../decide/authority.ts';
import { diffPolicyTexts } from '../diff/diff.ts';
import { possibleGain } from '../diff/restrictive-change.ts';
import type { EvidenceSource } from '../names/identity-facts.ts';
import { readPolicyText } from './policy-text.ts';

const GRANT = { ...QUORUM, covers: 'rule', uses: 5 };
const LINK = { issuer: 'ci', claim: 'user_id', value: '12' };
const evidenceSources: EvidenceSource[] = [
  {
    kind: 'oidc',
    issuer: 'ci',
    strength: 'said',
    claims: ['pipeline_id', 'job_id', 'sha', 'user_id'],
    isForSubjects: false,
    idTemplate: 'spiffe://example.org/jobs/{project_id}',
  },
];
const under = (path: string) => ({ workloads: [`spiffe://example.org/${path}`] });
const linked = (anna: object, ben = { ...LINK, value: '13' }) =>
  policyOf(
    QUORUM,
    {},
    {
      approvers: [
        person('anna', ANNA, { alsoActsAs: [anna] }),
        person('ben', BEN, { alsoActsAs: [ben] }),
        PEOPLE[2],
      ],
    },
  );

it('refuses a standing grant for a CI identity that is not bound to a pipeline run or commit', () => {
  expect(refusals(policyOf(GRANT, under('github/65/74')))).toContain('bind: [run_id, sha]');
  expect(refusals(policyOf({ ...GRANT, bind: ['repository'] }, under('github/65/74')))).toContain(
    '`bind: none`',
  );
  expect(refusals(policyOf(GRANT, under('jobs/7')), { evidenceSources })).toContain(
    'bind: [pipeline_id, sha]',
  );
  expect(warnings(policyOf({ ...GRANT, bind: ['run_id'] }, under('github/65/74')))).toEqual([]);
  expect(warnings(policyOf(GRANT), { evidenceSources })).toEqual([]);
});

it.each([
  ['its exact ID', under('jobs/7')],
  ['a wildcard', under('**')],
  ['`evidence.issuer`', { evidence: { issuer: ['ci'] } }],
  ['a condition on its claims', { when: 'claims["ci"].user_id == "12"' }],
])('refuses any quorum that binds neither run nor commit, if the rule names a CI job by %s', (_, rule) => {
  const of = (quorum: object) => refusals(policyOf({ ...QUORUM, ...quorum }, rule), { evidenceSources });
  expect(of({})).toContain('bind: [pipeline_id, sha]');
  expect(of({ covers: 'manifest' })).toContain('bind: [pipeline_id, sha]');
  expect(of({ bind: ['user_id'] })).toContain('bind: [pipeline_id, sha]');
  for (const bind of [['pipeline_id'], ['ci:sha'], ['job_id'], 'none']) expect(of({ bind })).toBe('');
});

it('lets an active policy keep a quorum that is not bound, as a finding', () => {
  const { loaded } = readPolicyText(policyOf(QUORUM, under('gitlab/65/74')), { isInForce: true });
  expect(loaded.tolerated.map(({ id }) => id)).toEqual([['unbound-approval', 'settles']]);
});

it('refuses a quorum for CI jobs that an approver without a linked account can meet alone', () => {
  const job = { ...under('jobs/7'), evidence: { issuer: ['ci'] } };
  const approvers = [person('anna', ANNA, { alsoActsAs: [LINK] }), ...PEOPLE.slice(1)];
  const groups = { treasury: ['anna', 'ben', 'cleo'], linked: ['anna'], ciso: ['ben'] };
  const policy = (seats: object, rule: object = job) =>
    policyOf({ ...seats, within: '1h', bind: 'none' }, rule, { approvers, groups });
  const of = (...asked: Parameters<typeof policy>) => refusals(policy(...asked), { evidenceSources });
  const one = (group: string) => ({ approvals: 1, of: group });
  const two = { approvals: 2, of: 'treasury' };
  expect(of(one('treasury'))).toMatch(/`ben` could start a CI run.*`cleo` could start a CI run/s);
  expect(of({ any: [two, one('ciso')] })).toMatch(/^[^\n]*`ben` could start a CI run[^\n]*$/);
  expect([of(one('linked')), of(two), of(one('ciso'), {})]).toEqual(['', '', '']);
  const { loaded } = readPolicyText(policy(one('ciso')), { evidenceSources, isInForce: true });
  expect(loaded.tolerated.map(({ id }) => id[0])).toEqual(['unlinked-sole-voter']);
});

it('warns if `quorum.bind` names a claim that changes when a CI job is retried', () => {
  expect(warnings(policyOf({ ...QUORUM, bind: ['job_id'] })).join()).toContain('retried job');
});

it('rejects a rule that binds approvals to a JWT claim that the broker is not configured to record for any issuer', () => {
  expect(refusals(policyOf({ ...GRANT, bind: ['sha', 'ci:user_id'] }), { evidenceSources })).toBe('');
  expect(refusals(policyOf({ ...GRANT, bind: ['run_id'] }), { evidenceSources })).toContain('`run_id`');
});

it("rejects an approver's `alsoActsAs` entry with an unknown issuer or claim, or one that two approvers share", () => {
  expect(refusals(linked(LINK), { evidenceSources })).toBe('');
  expect(refusals(linked({ ...LINK, claim: 'actor_id' }), { evidenceSources })).toContain('`actor_id`');
  expect(refusals(linked({ ...LINK, issuer: 'gh' }), { evidenceSources })).toContain('no issuer `gh`');
  expect(refusals(linked(LINK, LINK))).toContain('the same person twice');
});

it("treats removing `quorum.bind` or an approver's `alsoActsAs` as a permissive policy change", () => {
  const without = readPolicyText(policyOf(QUORUM));
  expect(possibleGain(readPolicyText(policyOf({ ...QUORUM, bind: ['sha'] })), without)).toContain('`quorum`');
  expect(possibleGain(readPolicyText(linked(LINK)), without)).toContain('`approvers`');
});

it("refuses a policy in which an approver's own CI run could use a quorum rule without presenting the CI token that identifies the approver", () => {
  const approvers = [person('anna', ANNA, { alsoActsAs: [LINK] }), ...PEOPLE.slice(1)];
  const of = (quorum: object, rule = {}) =>
    refusals(policyOf({ ...QUORUM, bind: 'none', ...quorum }, rule, { approvers }), { evidenceSources });
  expect(of({}, under('jobs/7'))).toContain('issuer: [ci]');
  expect(of({ bind: ['sha'] })).toContain('issuer: [ci]');
  expect(of({}, { ...under('jobs/7'), evidence: { issuer: ['ci'] } })).toBe('');
  expect(of({ bind: ['ci:sha'] })).toBe('');
  expect(of({})).toBe('');
});

it('rejects two approvers whose linked accounts differ only in case', () => {
  expect(refusals(linked({ ...LINK, value: 'anna' }, { ...LINK, value: 'Anna' }))).toContain(
    'the same person twice',
  );
});

it('accepts `bind: none`, which voids no approval and gains nothing', () => {
  const grant = (bind?: unknown) => policyOf({ ...GRANT, bind }, under('github/65/74'));
  expect(warnings(grant('none'))).toEqual([]);
  const before = readPolicyText(grant(), { isInForce: true });
  const after = readPolicyText(grant('none'));
  const authority = ({ loaded }: typeof after) =>
    authorityOf(loaded, 'settles', 'spiffe://example.org/github/65/74', 'treasury/settlement');
  expect(authority(after)).toBe(authority(before));
  const gains = (old: typeof after) =>
    diffPolicyTexts(old, after).diff?.access.filter(({ change }) => change === 'gains');
  expect(gains(before)).toEqual([]);
  expect(gains(readPolicyText(grant(['sha'])))).toMatchObject([{ widenedBy: ['quorum.bind'] }]);
});
