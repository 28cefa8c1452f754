import { describe, expect, test } from 'vitest';
import { SerialWork } from './serial-work.ts';

type Submit = (queue: SerialWork, about: string, work: () => Promise<unknown>) => Promise<unknown>;

describe.each<[string, Submit]>([
  ['enqueue', (queue, about, work) => queue.enqueue(work, about)],
  ['inTurn', (queue, about, work) => queue.inTurn(about, work)],
])('%s', (_name, submit) => {
  test('a task waits for earlier tasks with its key, and for no others', async () => {
    const queue = new SerialWork();
    const gate = Promise.withResolvers<void>();
    const order: string[] = [];
    void submit(queue, 'a', () => gate.promise.then(() => order.push('first')));
    void submit(queue, 'a', async () => order.push('second'));
    await submit(queue, 'b', async () => order.push('other'));
    expect(queue.isDone).toBe(false);
    gate.resolve();
    await queue.settled();
    expect(order).toEqual(['other', 'first', 'second']);
    expect(queue.isDone).toBe(true);
  });

  test('a rejection reaches only its caller, and later tasks still run', async () => {
    const queue = new SerialWork();
    const reason = new Error('failed');
    const results = await Promise.allSettled([
      submit(queue, '', () => Promise.reject(reason)),
      queue.settled(),
      submit(queue, '', () => {
        throw reason;
      }),
      submit(queue, '', async () => 'done'),
    ]);
    expect(results).toEqual([
      { status: 'rejected', reason },
      { status: 'fulfilled', value: undefined },
      { status: 'rejected', reason },
      { status: 'fulfilled', value: 'done' },
    ]);
  });
});

test('on an idle queue, `inTurn` starts its task before it returns and `enqueue` does not', async () => {
  const started: string[] = [];
  const tasks = [
    new SerialWork().enqueue(async () => started.push('enqueue')),
    new SerialWork().inTurn('', async () => started.push('inTurn')),
  ];
  expect(started).toEqual(['inTurn']);
  await Promise.all(tasks);
});

test('work that an enqueued task queues starts after that task', async () => {
  const queue = new SerialWork();
  const order: string[] = [];
  await queue.enqueue(async () => {
    void queue.enqueue(async () => order.push('inner'));
    await new Promise(setImmediate);
    order.push('outer');
  });
  await queue.settled();
  expect(order).toEqual(['outer', 'inner']);
});
