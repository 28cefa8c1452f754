import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { failure, failureOf, openToken, serve, sign } from '../../test/fakes/token-supervisor-fixture.ts';
import type { NewObject } from '../adapter.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';
import { RequestTable } from './request-table.ts';
import { RsaGenerationTracker } from './rsa-generation.ts';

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

test.each([
  [{ op: 'bind', ref: 1, query: { ckaId: '01', kind: 'private' } }, 1],
  [{ op: 'generate', object: EC }, 0],
] as const)('extends the hang limit of operations only during a change: %j', async (request, reports) => {
  const { timers } = await serve(openToken());
  const hangs = vi.fn();
  const table = new RequestTable(timers, { cancel: vi.fn(), hangs });
  const tracker = new RsaGenerationTracker(table, (_, decode) => table.administration(120, decode, vi.fn()));
  void tracker.administer(request, String);
  void table.operation({ deadline: Number.POSITIVE_INFINITY }, 10, String, vi.fn());
  timers.advance(10);
  expect(hangs).toHaveBeenCalledTimes(reports);
});
