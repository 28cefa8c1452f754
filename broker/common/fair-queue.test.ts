import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { FairQueue } from './fair-queue.ts';

const takeOne = <T>(queue: FairQueue<T>): T | undefined => {
  let found: T | undefined;
  queue.take((item) => {
    found = item;
    return true;
  });
  return found;
};

describe('FairQueue', () => {
  it("serves a caller's items promptly even if another caller has a long backlog", () => {
    const queue = new FairQueue<string>(() => 1);
    for (let i = 0; i < 100; i++) queue.push('flood', `flood ${i}`);
    for (let i = 0; i < 5; i++) takeOne(queue);
    queue.push('quiet', 'quiet 0');
    queue.push('quiet', 'quiet 1');
    expect([takeOne(queue), takeOne(queue), takeOne(queue), takeOne(queue)]).toEqual(
      expect.arrayContaining(['quiet 0', 'quiet 1']),
    );
  });

  it("keeps a caller's order and turn while its first item cannot be served, and others come and go", () => {
    const queue = new FairQueue<string>(() => 1);
    for (const item of ['served', 'served', 'blocked']) queue.push('a', item);
    takeOne(queue);
    takeOne(queue);
    for (const _ of [1, 2, 3]) queue.push('b', 'other');
    while (queue.take((item) => item === 'other'));
    expect(queue.lengthOf('a')).toBe(1);
    queue.push('a', 'later');
    expect([takeOne(queue), takeOne(queue)]).toEqual(['blocked', 'later']);
  });

  it('serves callers in proportion to their weights', () => {
    const queue = new FairQueue<string>((flow) => (flow === 'heavy' ? 3 : 1));
    for (let i = 0; i < 400; i++) {
      queue.push('heavy', 'heavy');
      queue.push('light', 'light');
    }
    const first = Array.from({ length: 400 }, () => takeOne(queue));
    expect(first.filter((item) => item === 'heavy').length).toBeGreaterThanOrEqual(298);
    expect(first.filter((item) => item === 'heavy').length).toBeLessThanOrEqual(302);
  });

  it('a caller gains no priority by having been idle, or by emptying its queue and refilling it immediately', () => {
    const queue = new FairQueue<string>(() => 1);
    for (let i = 0; i < 50; i++) queue.push('a', 'a');
    for (let i = 0; i < 40; i++) takeOne(queue);
    for (let i = 0; i < 50; i++) queue.push('b', 'b');
    const next = Array.from({ length: 10 }, () => takeOne(queue));
    expect(next.filter((item) => item === 'b').length).toBeLessThanOrEqual(6);
    const again = new FairQueue<string>(() => 1);
    again.push('b', 'b 0');
    again.push('a', 'a 0');
    const order = [takeOne(again)];
    again.push('b', 'b 1');
    order.push(takeOne(again), takeOne(again));
    expect(order).toEqual(['b 0', 'a 0', 'b 1']);
  });

  it('skips an item that cannot be served yet, and keeps it in the queue', () => {
    const queue = new FairQueue<string>(() => 1);
    queue.push('stuck', 'stuck');
    queue.push('free', 'free');
    const serve = (item: string): boolean => item === 'free';
    expect(queue.take(serve)).toBe(true);
    expect(queue.take(serve)).toBe(false);
    expect(takeOne(queue)).toBe('stuck');
    expect(queue.size).toBe(0);
  });

  it("removing all items of the first caller keeps the other callers' items in order", () => {
    const queue = new FairQueue<string>(() => 1);
    queue.push('gone', 'gone');
    queue.push('waits', 'waits 0');
    queue.push('waits', 'waits 1');
    queue.sweep((item) => item === 'gone');
    expect(queue.lengthOf('waits')).toBe(2);
    queue.push('waits', 'waits 2');
    expect(queue.flows).toBe(1);
    expect([takeOne(queue), takeOne(queue), takeOne(queue)]).toEqual(['waits 0', 'waits 1', 'waits 2']);
  });

  it('under random insertions and removals, dequeues each remaining item exactly once, in order for each caller', async () => {
    await fc.assert(
      fc.property(fc.array(fc.tuple(fc.nat(5), fc.boolean()), { maxLength: 200 }), (steps) => {
        const queue = new FairQueue<{ flow: string; n: number }>((flow) => Number(flow) + 1);
        const given: { flow: string; n: number }[] = [];
        let n = 0;
        let swept = 0;
        for (const [flow, push] of steps) {
          if (push) queue.push(String(flow), { flow: String(flow), n: n++ });
          else if (flow === 5) {
            const before = queue.size;
            queue.sweep((item) => item.n % 7 === 3);
            swept += before - queue.size;
          } else queue.take((item) => given.push(item) > 0);
        }
        while (queue.take((item) => given.push(item) > 0));
        expect(queue.size).toBe(0);
        expect(given.length + swept).toBe(n);
        expect(new Set(given.map((item) => item.n)).size).toBe(given.length);
        for (const flow of ['0', '1', '2', '3', '4', '5']) {
          const numbers = given.filter((item) => item.flow === flow).map((item) => item.n);
          expect(numbers).toEqual(numbers.toSorted((a, b) => a - b));
        }
      }),
    );
  });
});

it('charges a flow no turn for an item that is dropped', () => {
  const queue = new FairQueue<string>(() => 1);
  for (const item of ['late', 'late', 'late', 'a', 'a']) queue.push('a', item);
  for (const item of ['b', 'b', 'b', 'b']) queue.push('b', item);
  const served: string[] = [];
  while (served.length < 4) queue.take((item) => (item === 'late' ? 'dropped' : served.push(item) > 0));
  expect(served.toSorted()).toEqual(['a', 'a', 'b', 'b']);
});
