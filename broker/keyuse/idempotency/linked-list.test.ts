import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { LinkedList, type ListNode } from './linked-list.ts';

test('keeps the same order as a Map under appends and removals, even during iteration', async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(7)), (values) => {
      const line = new LinkedList<number>();
      const nodes = new Map<number, ListNode<number>>();
      for (const value of values) {
        const node = nodes.get(value);
        if (node === undefined) nodes.set(value, line.append(value));
        else {
          line.remove(node);
          nodes.delete(value);
        }
        expect([line.size, ...line]).toEqual([nodes.size, ...nodes.keys()]);
      }
      for (const value of line) line.remove(nodes.get(value)!);
      expect([line.size, ...line]).toEqual([0]);
    }),
  );
});
