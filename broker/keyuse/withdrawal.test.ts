import { describe, expect, it, vi } from 'vitest';
import { ANNA, actingFor, appraised, BEN, withCredential } from '../../test/fakes/identity/attested.ts';
import { API, callerOf, callFor, OTHER, policyOf } from '../../test/fakes/key-use/key-use-fixture.ts';
import { ownApprovalHandlers } from '../api/workload/own-approvals.ts';
import { codec } from '../proto/codec.ts';
import { admissionUnder, isRequester } from './withdrawal.ts';

const job = (more = {}) => withCredential(callerOf(), { evidence: [appraised(more)] });
const delegate = (user: string) => withCredential(callerOf(), actingFor(user));
const OWN = { requester: API };
const FOR_ANNA = { ...OWN, onBehalfOf: { subject: ANNA } };
const OF_RUN = { ...OWN, bound: { run_id: '42', 'issued by': 'github' } };

function serve(caller, act, isInWrongNetwork = false) {
  const view = { id: 'a1', state: 'open', quorum: { approvals: 1 }, act };
  const withdraw = vi.fn(async () => ({ ...view, state: 'withdrawn' }));
  const identify = vi.fn();
  const handlers = ownApprovalHandlers(
    { get: async () => view, list: async (isVisible) => (isVisible(act) ? [view] : []), withdraw },
    { identify, refuse: async (_caller, _call, _method, failure) => failure },
    () => isInWrongNetwork,
    () => () => true,
  );
  async function call(method: string, request = {}) {
    const payload = codec(`lastmile.v1.${method}Request`).encode(request);
    return codec(`lastmile.v1.${method}Response`).decode(await handlers[method](caller, callFor(), payload));
  }
  return { call, withdraw, identify };
}

describe('listing and withdrawing an approval request', () => {
  it.each([
    ['the workload that opened it', callerOf(), OWN],
    ['the workload when it acts for the same user', delegate(ANNA), FOR_ANNA],
    ['the run that it is bound to', job(), OF_RUN],
  ])('is allowed to %s', async (_who, caller, act) => {
    const { call } = serve(caller, act);
    expect(await call('ListOwnApprovals')).toMatchObject({ approvals: [{ id: 'a1' }] });
    expect(await call('WithdrawOwnApproval', { id: 'a1' })).toMatchObject({
      approval: { state: 'withdrawn' },
    });
  });

  it.each([
    ['another workload', callerOf(OTHER), OWN],
    ['the workload when it acts for another user', delegate(BEN), FOR_ANNA],
    ["a user's delegate if the request is the workload's own", delegate(BEN), OWN],
    ['another run', job({ claims: { run_id: '43' } }), OF_RUN],
    ['a run with the same ID at another issuer', job({ issuer: 'gitlab' }), OF_RUN],
    ['a caller without the bound claim', callerOf(), OF_RUN],
  ])('is denied to %s', async (_who, caller, act) => {
    const { call, withdraw } = serve(caller, act);
    expect(isRequester(caller, act)).toBe(false);
    expect(await call('ListOwnApprovals')).toMatchObject({ approvals: [] });
    await expect(call('WithdrawOwnApproval', { id: 'a1' })).rejects.toMatchObject({
      reason: 'POLICY_DENIED',
      message: expect.stringContaining('another workload or run'),
    });
    expect(withdraw).not.toHaveBeenCalled();
  });

  it("withdraws nothing from an address at which the workload's rules allow nothing", async () => {
    const { call, withdraw } = serve(callerOf(), OWN, true);
    await expect(call('WithdrawOwnApproval', { id: 'a1' })).rejects.toMatchObject({
      reason: 'POLICY_DENIED',
    });
    expect(withdraw).not.toHaveBeenCalled();
  });

  it.each(['ListOwnApprovals', 'WithdrawOwnApproval'])('revalidates the caller in %s', async (method) => {
    const { call, identify } = serve(callerOf(), OWN);
    identify.mockRejectedValue(new Error('the caller is frozen'));
    await expect(call(method)).rejects.toThrow('the caller is frozen');
  });
});

it("admits only a caller with the requester's value of a claim that the rule compares with the request", () => {
  const rule = { id: 'r', workloads: [API], keys: ['a/b'], operations: ['sign'] };
  const policy = policyOf(
    JSON.stringify({ version: 1, rules: [{ ...rule, when: 'claims.github.sha == request.digest' }] }),
  );
  const admission = admissionUnder(() => policy, Date);
  const use = { rule: 'r', key: 'a/b', operation: 'sign', algorithm: 'ES256' };
  const askedAt = (sha: string) => [{ issuer: 'github', claims: { sha, run_id: '1' } }];
  const isAdmitted = admission(job({ claims: { sha: 'c1', run_id: '2' } }));
  expect(isAdmitted(use, askedAt('c1'))).toBe(true);
  expect(isAdmitted(use, askedAt('c2'))).toBe(false);
  expect(isAdmitted(use, undefined)).toBe(false);
  expect(admission(callerOf())(use, askedAt('c1'))).toBe(false);
});
