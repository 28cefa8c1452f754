import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import {
  failure,
  failureOf,
  openToken,
  serve,
  sign,
} from '../../test/fakes/tokens/token-supervisor-fixture.ts';
import type { NewObject } from '../adapter.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';

type Supervised = Awaited<ReturnType<typeof serve>>;

const named = { ckaId: '01'.repeat(16), label: 'k', purpose: 'sign' } as const;
const RSA: NewObject = { ...named, spec: { type: 'rsa', modulusBits: 4096 } };
const EC: NewObject = { ...named, spec: { type: 'ec', curve: 'P-256' } };

async function administered({ worker }: Supervised): Promise<readonly number[]> {
  await nextTurn();
  return worker.received(WorkerFrame.Administer).map(({ id }) => id);
}

test.each([
  ['an RSA key', ({ token }: Supervised) => token.administration.generate(RSA)],
  ['a replicated RSA key', ({ token }: Supervised) => token.administration.generateReplicated(RSA, [])],
  ['a replica transport key', ({ token }: Supervised) => token.administration.openReplicaTransport()],
])('generating %s waits for running operations, and marks the token busy', async (_, make) => {
  const supervised = await serve(openToken());
  const { token, worker } = supervised;
  const signatures = [sign(supervised), sign(supervised)];
  const made = failureOf(make(supervised));
  expect(token.isGeneratingKey).toBe(true);
  for (const { id } of worker.received(WorkerFrame.Sign)) {
    expect(await administered(supervised)).toEqual([]);
    worker.say(WorkerFrame.Done, id, Buffer.from('signed'));
  }
  await Promise.all(signatures);
  const [id] = await administered(supervised);
  expect(token.isGeneratingKey).toBe(true);
  worker.say(WorkerFrame.Failed, id!, failure('OPERATION_UNSUPPORTED'));
  await made;
  expect(token.isGeneratingKey).toBe(false);
});

test('starts RSA generation after 250 ms even if the token never becomes idle', async () => {
  const supervised = await serve(openToken());
  void Promise.allSettled([sign(supervised), supervised.token.administration.generate(RSA)]);
  supervised.timers.advance(249);
  expect(await administered(supervised)).toHaveLength(0);
  supervised.timers.advance(1);
  expect(await administered(supervised)).toHaveLength(1);
});

test('starts EC generation immediately, without marking the token busy', async () => {
  const supervised = await serve(openToken());
  void Promise.allSettled([sign(supervised), supervised.token.administration.generate(EC)]);
  expect(await administered(supervised)).toHaveLength(1);
  expect(supervised.token.isGeneratingKey).toBe(false);
});

const MINUTE = 60_000;
const QUERY = { ckaId: '01', kind: 'private' } as const;

test.each([
  ['an RSA key', ({ token }: Supervised) => token.administration.generate(RSA)],
  ['an EC key', ({ token }: Supervised) => token.administration.generate(EC)],
  ['a replicated key', ({ token }: Supervised) => token.administration.generateReplicated(RSA, [])],
  ['a replica transport key', ({ token }: Supervised) => token.administration.openReplicaTransport()],
])('generating %s hangs after eleven minutes, whatever waits behind it', async (_, make) => {
  const supervised = await serve(openToken());
  const { token, timers, worker } = supervised;
  const { administration } = token;
  void Promise.allSettled([
    make(supervised),
    sign(supervised),
    administration.bind(1, QUERY),
    administration.destroy(QUERY),
  ]);
  timers.advance(10 * MINUTE);
  void Promise.allSettled([administration.generate(EC)]);
  expect(worker.kills).toEqual([]);
  timers.advance(MINUTE);
  expect(worker.kills).toEqual(['the module has not answered for 660000 ms']);
});

test('the hang limits of waiting requests start when a generation ends', async () => {
  const supervised = await serve(openToken());
  const { token, timers, worker } = supervised;
  void Promise.allSettled([
    token.administration.generate(RSA),
    token.administration.generate(RSA),
    sign(supervised),
  ]);
  for (const id of await administered(supervised)) {
    timers.advance(10 * MINUTE);
    worker.say(WorkerFrame.Failed, id, failure('OPERATION_UNSUPPORTED'));
  }
  timers.advance(999);
  expect(worker.kills).toEqual([]);
  timers.advance(1);
  expect(worker.kills).toEqual(['the module has not answered for 1000 ms']);
});

test('a look-up does not extend the hang limit of operations', async () => {
  const supervised = await serve(openToken());
  void Promise.allSettled([supervised.token.administration.bind(1, QUERY), sign(supervised)]);
  supervised.timers.advance(1000);
  expect(supervised.worker.kills).toHaveLength(1);
});
