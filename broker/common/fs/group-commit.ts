/** Lets many share one durable write. */

/**
 * `write` is given all items that came in one turn of the event loop, or while the write before was under way, and returns a
 * result for each in their order. When it rejects, so do all of them.
 */
export function groupCommit<In, Out>(
  write: (items: readonly In[]) => Promise<readonly Out[]>,
): (item: In) => Promise<Out> {
  let next: { readonly items: In[]; readonly results: Promise<readonly Out[]> } | undefined;
  let last: Promise<unknown> = Promise.resolve();
  const writeSoon = async (items: readonly In[]): Promise<readonly Out[]> => {
    await Promise.allSettled([last, new Promise(setImmediate)]);
    next = undefined;
    return await write(items);
  };
  return async (item) => {
    if (next === undefined) {
      const items: In[] = [];
      next = { items, results: writeSoon(items) };
      last = next.results;
    }
    const place = next.items.push(item) - 1;
    return (await next.results)[place] as Out;
  };
}
