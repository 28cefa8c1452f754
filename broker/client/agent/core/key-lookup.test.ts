import { expect, it, vi } from 'vitest';
import { LastmileClient } from '../../client.ts';
import { acknowledgeNext, lookUpKey } from './key-lookup.ts';

it('acknowledges a prepared version that is older than an adopted one', async () => {
  const watchKeys = vi.fn(() => ({ next: async () => undefined }));
  const versions = ['active', 'pre-activation', 'deactivated'].map((state) => ({ state }));
  await acknowledgeNext({ watchKeys } as never, { key: 'k', versions } as never, {} as never);
  expect(watchKeys).toHaveBeenCalledOnce();
});

it('looks a key up with the options of a key use', async () => {
  const unary = vi.fn(async () => ({ cursor: 'c', keys: [{ key: 'k', versions: [] }] }));
  const options = { deadlineMs: 7, requestId: 'order-4711-attempt-1', context: { tool: 't' } };
  expect(await lookUpKey(new LastmileClient({ unary }), 'k', options)).toMatchObject({ key: 'k' });
  expect(unary.mock.calls[0][2]).toMatchObject({ deadlineMs: 7 });
});
