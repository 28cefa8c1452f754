import { expect, it, vi } from 'vitest';
import { API, callerOf, callFor, OTHER } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { codec } from '../../proto/codec.ts';
import { approvalsHandlers } from './approvals-service.ts';

function serve({
  methods = [],
  approver = undefined,
  view = { act: { requester: API } },
  isAdmitted = true,
}) {
  const approvals = {
    approverOf: () => approver,
    attachment: async () => Buffer.from('pay 100'),
    cursor: async () => 0,
    get: async (_id, who) => (who.approver ?? who.spiffeId) && view,
    history: vi.fn(async () => ({ views: [], isComplete: true })),
    pending: async () => ({ views: [], isOpenComplete: true, isApprovedComplete: false }),
    withdraw: vi.fn().mockRejectedValue(new Error('reached the store')),
  };
  const handlers = approvalsHandlers({
    approvals,
    callerValidator: { identify: vi.fn() },
    admission: () => () => isAdmitted,
    audit: { appendRefusal: vi.fn() },
    decideMethod: ({ method }) => ({ effect: methods.includes(method) ? 'allow' : 'deny' }),
  });
  const call = (method: string, id: string, payload = Buffer.alloc(0)) =>
    handlers.get(`/lastmile.v1.Approvals/${method}`)(callerOf(id), callFor(), payload);
  return { approvals, call };
}
const ALL = codec('lastmile.v1.ListApprovalsRequest').encode({ all: true });
const DENIED = { reason: 'POLICY_DENIED' };

it("withdrawing another's request needs Approvals.Withdraw, even for an approver who can see it", async () => {
  await expect(
    serve({ approver: 'bob', methods: ['Approvals.List'] }).call('Withdraw', OTHER),
  ).rejects.toMatchObject(DENIED);
  await expect(serve({ methods: ['Approvals.Withdraw'] }).call('Withdraw', OTHER)).rejects.toThrow(
    'reached the store',
  );
  await expect(serve({}).call('Withdraw', API)).rejects.toThrow('reached the store');
});

it.each(['Get', 'Withdraw'])(
  'denies %s to a requester whom the rule denies, and to another run',
  async (method) => {
    await expect(serve({ isAdmitted: false }).call(method, API)).rejects.toMatchObject(DENIED);
    const view = { act: { requester: API, bound: { run_id: '42' } } };
    await expect(serve({ view }).call(method, API)).rejects.toMatchObject(DENIED);
  },
);

it("listing everyone's requests needs Approvals.List", async () => {
  await expect(serve({}).call('List', OTHER, ALL)).rejects.toMatchObject(DENIED);
  const { approvals, call } = serve({ approver: 'bob' });
  await call('List', OTHER, ALL);
  expect(approvals.history.mock.lastCall[0]).toBe('bob');
});

it('gives open and approved requests a limit each, and says if either was reached', async () => {
  const answer = await serve({ approver: 'bob' }).call('List', OTHER);
  expect(codec('lastmile.v1.ListApprovalsResponse').decode(answer)).toMatchObject({ truncated: true });
});

it('gives a requester the content of its own key use, unless the rule denies it, and of no policy change', async () => {
  const fetch = (operation: string, isAdmitted = true) =>
    serve({ view: { act: { requester: API, operation } }, isAdmitted }).call('GetAttachment', API);
  expect(Buffer.from(await fetch('sign')).toString()).toContain('pay 100');
  await expect(fetch('sign', false)).rejects.toMatchObject(DENIED);
  await expect(fetch('policy.activate')).rejects.toMatchObject(DENIED);
});
