/** Implements group commit: concurrent callers share one durable write. */

import { SerialWork } from '../../base/serial-work.ts';

/**
 * A batch holds the items from one event loop turn, or those that arrived during the previous write. `write` must
 * return one result per item, in order. If it rejects, all calls in the batch reject.
 */
export function groupCommit<In, Out>(
  write: (items: readonly In[]) => Promise<readonly Out[]>,
): (item: In) => Promise<Out> {
  let next: { readonly items: In[]; readonly results: Promise<readonly Out[]> } | undefined;
  const writes = new SerialWork();
  const writeSoon = (items: readonly In[]): Promise<readonly Out[]> => {
    const nextTurn = new Promise(setImmediate);
    return writes.enqueue(async () => {
      await nextTurn;
      next = undefined;
      return await write(items);
    });
  };
  return async (item) => {
    if (next === undefined) {
      const items: In[] = [];
      next = { items, results: writeSoon(items) };
    }
    const index = next.items.push(item) - 1;
    return (await next.results)[index] as Out;
  };
}
