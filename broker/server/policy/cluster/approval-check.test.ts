import { hash } from 'node:crypto';
import { expect, it } from 'vitest';
import { compilePolicy } from '../../../../policy/decide/compile.ts';
import { Person } from '../../../../test/fakes/approvals/approval-fixture.ts';
import { file, SETTLE } from '../../../../test/fakes/approvals/quorum-policy.ts';
import { approvalDocument, approvalId } from '../../../approvals/request/approval-request.ts';
import { checkActivationApproval } from './approval-check.ts';

it('a member accepts an activation under `all` only if the signatures fill every seat', async () => {
  const [sam, sue, eve] = ['sam', 'sue', 'eve'].map((id) => new Person(id));
  const groups = { engineering: ['eve'], security: ['sam', 'sue'] };
  const active = compilePolicy(
    file({
      approvers: [sam, sue, eve].map(({ id, key, spiffeId }) => ({ id, keys: [key], spiffeId })),
      groups,
      governance: { all: Object.keys(groups).map((of) => ({ approvals: 1, of })), within: '1h' },
    }),
    { file: 'p.yaml' },
  );
  const text = `in force: ${active.hash}\nproposed: next\n`;
  const act = approvalDocument({
    v: 1,
    origin: 'log',
    requester: SETTLE,
    operation: 'policy.activate',
    key: '',
    version: 0,
    algorithm: '',
    content: { kind: 'shown', type: 'policy', text, sha256: hash('sha256', text, 'base64url') },
    rule: 'governance',
    all: active.governance.all,
    authority: '',
    notBefore: '2026-03-01T12:00:00Z',
    notAfter: '2026-03-01T13:00:00Z',
    uses: 1,
    nonce: '',
  });
  const check = async (...people: Person[]) => {
    const votes = await Promise.all(
      people.map(async (one) => ({
        approver: one.id,
        key: JSON.stringify(active.approvers.get(one.id).keys[0]),
        signature: JSON.stringify(await one.sign(act)),
      })),
    );
    return checkActivationApproval(active, {
      hash: 'next',
      by: SETTLE,
      agreement: { id: approvalId(act), act, votes },
    });
  };
  expect(await check(sam, sue)).toContain('has 1 of the 2 signatures');
  expect(await check(sam, sue, eve)).toBeUndefined();
});
