import { beforeEach, expect, it } from 'vitest';
import {
  answered,
  DATA,
  failureOf,
  openToken,
  serve,
  sign,
} from '../../test/fakes/token-supervisor-fixture.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';

const SELF_TEST = Buffer.from('self-test');
const ckr = '0x80000004';
let supervised: ReturnType<typeof openToken>;

const sent = () => supervised.worker.received(WorkerFrame.Sign);
const selfTest = () =>
  supervised.token.sign(
    { object: 7, algorithm: 'ES256', data: SELF_TEST },
    { deadline: Number.POSITIVE_INFINITY, isOwn: true },
  );

async function reply(outcome: 'passes' | 'fails', performed = 'unknown'): Promise<void> {
  const { id } = sent().at(-1)!;
  if (outcome === 'passes') supervised.worker.say(WorkerFrame.Done, id, DATA);
  else
    supervised.worker.say(WorkerFrame.Failed, id, {
      reason: 'INVARIANT_BROKEN',
      performed,
      message: 'C_Sign',
      ckr,
    });
  await answered();
}

async function request(replay: 'passes' | 'fails', performed?: string) {
  const failure = failureOf(sign(supervised));
  await reply('fails', performed);
  expect(sent().at(-1)!.payload.subarray(9)).toEqual(SELF_TEST);
  await reply(replay);
  return await failure;
}

beforeEach(async () => {
  supervised = await serve(openToken({ config: { overrides: { maxMessageBytes: 256 } } }));
});

async function passSelfTest(): Promise<void> {
  await Promise.all([selfTest(), reply('passes')]);
}

it('does not blame the token for an unknown code while the self-test passes', async () => {
  await passSelfTest();
  for (let i = 0; i < 10; i++)
    expect(await request('passes')).toMatchObject({ reason: 'INVARIANT_BROKEN', ckr });
  expect([supervised.token.state, supervised.worker.kills]).toEqual(['ready', []]);
});

it('blames the token if the self-test fails too, and replaces the worker the third time', async () => {
  await passSelfTest();
  for (const performed of ['no', 'unknown'])
    expect(await request('fails', performed)).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed, ckr });
  expect([supervised.token.state, supervised.worker.kills]).toEqual(['degraded', []]);
  await request('fails');
  expect(supervised.worker.kills).toEqual([expect.stringContaining(ckr)]);
});

it('does not blame the token if the caller’s deadline cuts the self-test short', async () => {
  await passSelfTest();
  const failure = failureOf(sign(supervised));
  await reply('fails');
  supervised.timers.advance(500);
  expect([(await failure).reason, supervised.token.state]).toEqual(['INVARIANT_BROKEN', 'ready']);
});

it('never restarts the worker for a key that fails its first self-test', async () => {
  for (let i = 0; i < 5; i++) {
    const [failure] = await Promise.all([failureOf(selfTest()), reply('fails')]);
    expect(failure.reason).toBe('TOKEN_UNREACHABLE');
  }
  expect([sent().length, supervised.worker.kills]).toEqual([5, []]);
});

it('sends a message of exactly the device’s limit to the worker, and no longer one', async () => {
  const signBytes = (bytes: number) =>
    supervised.token.sign({ object: 7, algorithm: 'HS256', data: Buffer.alloc(bytes) }, { deadline: 2000 });
  expect(await failureOf(signBytes(257))).toMatchObject({
    reason: 'OPERATION_UNSUPPORTED',
    performed: 'no',
    message: expect.stringMatching(/257 bytes.*at most 256 for HS256: send a hash/),
  });
  await Promise.all([signBytes(256), reply('passes')]);
  expect(sent()).toHaveLength(1);
});
