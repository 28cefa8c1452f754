import { expect, it, onTestFinished } from 'vitest';
import { compilePolicy } from '../../policy/decide/compile.ts';
import { ApprovalFixture, approvalRequirement } from '../../test/fakes/approvals/approval-fixture.ts';
import { ANNA, BEN, file, person } from '../../test/fakes/approvals/quorum-policy.ts';
import { checkSoleVoter } from './sole-voter.ts';

const ROOT = 'spiffe://example.org/root';
const BENS = 'spiffe://example.org/ben';
const METHOD = 'Admin.DestroyKeyVersion';

function vote({
  anna = {},
  ben = { spiffeId: BENS },
  approvals = 1,
  requester = ROOT,
  rule = 'l',
}): string | undefined {
  const quorum = { approvals, of: 'g', within: '1h' };
  const text = file({
    approvers: [person('anna', ANNA, anna), person('ben', BEN, ben)],
    groups: { g: ['anna', 'ben'] },
    lifecycle: [{ id: 'l', methods: [METHOD], quorum }],
    governance: quorum,
  });
  const policy = compilePolicy(text, { hash: 'h', isInForce: true, administrators: [ROOT, BENS] });
  const required = policy.lifecycleQuorum(METHOD, 'k');
  if (required === undefined) throw new Error('no quorum');
  return checkSoleVoter('anna', required.quorum, { requester, rule }, policy);
}

it("refuses the only vote on an operator's request if the active policy states no identity of the voter", async () => {
  expect(vote({})).toContain('may be the requester');
  const fixture = await ApprovalFixture.start();
  onTestFinished(() => fixture.close());
  const [alice] = fixture.people;
  fixture.approvers.set(alice.id, { ...alice.approver, spiffeId: undefined });
  fixture.roles = ['administrators'];
  const { allowance, ...request } = approvalRequirement();
  const alone = { ...request, allowance: { ...allowance, quorum: { ...allowance.quorum, approvals: 1 } } };
  const { id } = await fixture.service.requestApproval(alone);
  const { document } = await fixture.service.get(id, { approver: alice.id });
  await expect(
    fixture.service.approve(id, alice.id, await alice.sign(document), alice.voter),
  ).rejects.toThrow('may be the requester');
});

it('refuses that vote under `governance` too, if approvers who state an identity can meet its quorum', () => {
  expect(vote({ rule: 'governance' })).toContain('may be the requester');
  expect(vote({ rule: 'governance', ben: { spiffeId: 'none' } })).toContain('may be the requester');
  expect(vote({ ben: {} })).toContain('may be the requester');
});

it.each([
  ['states a SPIFFE ID', { anna: { spiffeId: 'spiffe://example.org/anna' } }],
  ['states that they have none', { anna: { spiffeId: 'none' } }],
  ['needs a second person', { approvals: 2 }],
  ['votes on the request of another approver', { requester: BENS }],
  ["votes on the broker's own request", { requester: 'spiffe://example.org/lastmile/retirement' }],
  ['votes under `governance`, where nobody else could correct the policy', { rule: 'governance', ben: {} }],
])('accepts a voter who %s', (_, facts) => {
  expect(vote(facts)).toBeUndefined();
});
