import { expect, it } from 'vitest';
import { listKeys } from './listing.ts';

it('does not make a bind wait for the index of a large token, and uses the index once it is ready', async () => {
  const reads = Promise.withResolvers<void>();
  const cryptoki = {
    findObjects: async () => Array.from({ length: 100 }, (_, i) => i),
    attribute: (_session, handle) => reads.promise.then(() => Buffer.of(handle)),
  };
  const listing = await listKeys(cryptoki, (read) => read('session'));
  const find = () => listing({ ckaId: '07', kind: 'private' });
  expect(find()).toBeUndefined();
  reads.resolve();
  await expect.poll(find).toEqual({ handle: 7, beside: [7] });
});
