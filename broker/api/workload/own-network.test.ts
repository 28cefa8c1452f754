import { expect, it, vi } from 'vitest';
import { callerOf, callFor } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { onlyFromOwnNetwork } from './own-network.ts';

const PAYLOAD = Buffer.from('request');

function guarded(isOutside: boolean, identify = async () => undefined) {
  const handler = vi.fn(async (_caller, _call, payload) => payload);
  const stopsAtAddress = vi.fn(() => isOutside);
  const refuse = vi.fn(async (_caller, _call, _operation, failure) => failure);
  const serve = onlyFromOwnNetwork(
    { callerValidator: { identify, refuse }, stopsAtAddress },
    'read',
    handler,
  );
  return { answer: serve(callerOf(), callFor(), PAYLOAD), handler, stopsAtAddress, refuse };
}

it("serves a caller inside its workload's networks", async () => {
  expect(await guarded(false).answer).toBe(PAYLOAD);
});

it('refuses and audits a caller outside, before the handler can charge the workload', async () => {
  const { answer, handler, refuse } = guarded(true);
  await expect(answer).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
  expect(refuse).toHaveBeenCalledOnce();
  expect(handler).not.toHaveBeenCalled();
});

it('reports no address for a credential that is no longer valid', async () => {
  const { answer, stopsAtAddress } = guarded(true, () => Promise.reject(new Error('frozen')));
  await expect(answer).rejects.toThrow('frozen');
  expect(stopsAtAddress).not.toHaveBeenCalled();
});
