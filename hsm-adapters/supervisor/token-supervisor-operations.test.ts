import { describe, expect, test } from 'vitest';
import {
  DATA,
  failure,
  failureOf,
  openToken,
  serve,
  sign,
} from '../../test/fakes/tokens/token-supervisor-fixture.ts';
import { MAX_ATTEMPTS } from '../adapter.ts';
import { TIMED } from '../processes/frame-channel.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';

describe('operations', () => {
  test('matches out-of-order signatures to their requests', async () => {
    const supervised = await serve(openToken());
    const first = sign(supervised);
    const second = sign(supervised);
    const [one, two] = supervised.worker.received(WorkerFrame.Sign);
    expect(one?.payload.readUInt32BE(0)).toBe(7);
    expect(one?.payload.subarray(9).toString()).toBe(DATA.toString());
    expect(supervised.token.inFlight).toBe(2);
    supervised.worker.say(WorkerFrame.Done, two!.id, Buffer.from('two'));
    supervised.worker.say(WorkerFrame.Done, one!.id, Buffer.from('one'));
    expect(Buffer.from(await first).toString()).toBe('one');
    expect(Buffer.from(await second).toString()).toBe('two');
    expect(supervised.token.inFlight).toBe(0);
  });

  test('encodes encrypt, decrypt and random requests in the binary format that the worker expects', async () => {
    const supervised = await serve(openToken());
    const context = { deadline: supervised.timers.now() + 500 };
    const encrypted = supervised.token.encrypt(9, Buffer.from('plain'), Buffer.from('aad'), context);
    const [encrypt] = supervised.worker.received(WorkerFrame.Encrypt);
    expect(encrypt?.payload.readUInt32BE(0)).toBe(9);
    expect(encrypt?.payload.readUInt32BE(8)).toBe(3);
    expect(encrypt?.payload.subarray(12).toString()).toBe('aadplain');
    supervised.worker.say(
      WorkerFrame.Done,
      encrypt!.id,
      Buffer.concat([Buffer.from([0, 5]), Buffer.alloc(12, 1), Buffer.alloc(21, 2)]),
    );
    expect(await encrypted).toEqual({ session: 5, iv: Buffer.alloc(12, 1), sealed: Buffer.alloc(21, 2) });

    const decrypted = supervised.token.decrypt(
      {
        object: 9,
        algorithm: 'A256GCM',
        iv: Buffer.alloc(12, 1),
        sealed: Buffer.from('sealed'),
        associatedData: Buffer.from('aad'),
        notSession: 5,
      },
      context,
    );
    const [decrypt] = supervised.worker.received(WorkerFrame.Decrypt);
    expect(decrypt?.payload.readUInt16BE(9)).toBe(5);
    expect(decrypt?.payload[11]).toBe(12);
    expect(decrypt?.payload.readUInt32BE(24)).toBe(3);
    expect(decrypt?.payload.subarray(28).toString()).toBe('aadsealed');
    supervised.worker.say(WorkerFrame.Done, decrypt!.id, Buffer.alloc(0));
    expect(await decrypted).toHaveLength(0);

    const random = supervised.token.random(4, context);
    const [draw] = supervised.worker.received(WorkerFrame.Random);
    expect(draw?.payload.readUInt32BE(4)).toBe(4);
    supervised.worker.say(WorkerFrame.Done, draw!.id, Buffer.from('abcd'));
    expect(Buffer.from(await random).toString()).toBe('abcd');
  });

  test('rejects operations immediately until the token is ready', async () => {
    const supervised = openToken();
    expect(await failureOf(sign(supervised))).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
    expect(
      await failureOf(supervised.token.administration.destroy({ label: 'x', kind: 'secret' })),
    ).toMatchObject({
      reason: 'TOKEN_UNREACHABLE',
      performed: 'no',
    });
  });

  test('returns QUEUE_FULL at capacity, and recovers when operations finish', async () => {
    const supervised = await serve(openToken());
    const all = Array.from({ length: 8 }, () => sign(supervised));
    expect(await failureOf(sign(supervised))).toMatchObject({ reason: 'QUEUE_FULL', performed: 'no' });
    const frames = supervised.worker.received(WorkerFrame.Sign);
    expect(frames).toHaveLength(8);
    for (const { id } of frames) supervised.worker.say(WorkerFrame.Done, id, DATA);
    await Promise.all(all);
    const again = sign(supervised);
    supervised.worker.say(WorkerFrame.Done, supervised.worker.received(WorkerFrame.Sign)[8]!.id, DATA);
    await again;
  });

  test('rejects exactly at the deadline, and sends Cancel to the worker', async () => {
    const supervised = await serve(openToken());
    const late = sign(supervised, { ms: 100 });
    let settled = false;
    late.catch(() => {
      settled = true;
    });
    supervised.timers.advance(99);
    await Promise.resolve();
    expect(settled).toBe(false);
    supervised.timers.advance(1);
    expect(await failureOf(late)).toMatchObject({ reason: 'DEADLINE_EXCEEDED', performed: 'unknown' });
    expect(supervised.worker.received(WorkerFrame.Cancel)).toHaveLength(1);
    expect(supervised.token.inFlight).toBe(1);
    supervised.worker.say(
      WorkerFrame.Failed,
      supervised.worker.received(WorkerFrame.Sign)[0]!.id,
      failure('CANCELLED'),
    );
    expect(supervised.token.inFlight).toBe(0);
  });

  test('gives the worker a shorter deadline, so that it can report that a timed-out operation was not performed', async () => {
    const supervised = await serve(openToken());
    const late = sign(supervised, { ms: 100 });
    const [frame] = supervised.worker.received(WorkerFrame.Sign);
    expect(frame!.payload.readUInt32BE(5)).toBe(80);
    supervised.worker.say(WorkerFrame.Failed, frame!.id, failure('DEADLINE_EXCEEDED'));
    expect(await failureOf(late)).toMatchObject({ reason: 'DEADLINE_EXCEEDED', performed: 'no' });
  });

  test('does not send an expired or cancelled request to the worker', async () => {
    const supervised = await serve(openToken());
    expect(await failureOf(sign(supervised, { ms: 0 }))).toMatchObject({
      reason: 'DEADLINE_EXCEEDED',
      performed: 'no',
    });
    const gone = new AbortController();
    gone.abort();
    expect(await failureOf(sign(supervised, { signal: gone.signal }))).toMatchObject({
      reason: 'CANCELLED',
      performed: 'no',
    });
    expect(supervised.worker.received(WorkerFrame.Sign)).toHaveLength(0);
  });

  test('uses one timer for all deadlines, and does not leak it', async () => {
    const supervised = await serve(openToken());
    const before = supervised.timers.pending;
    const all = Array.from({ length: 8 }, (_, index) => sign(supervised, { ms: 500 + index }));
    expect(supervised.timers.pending).toBe(before + 1);
    for (const { id } of supervised.worker.received(WorkerFrame.Sign))
      supervised.worker.say(WorkerFrame.Done, id, DATA);
    await Promise.all(all);
    supervised.timers.advance(5_000);
    expect(supervised.timers.pending).toBe(before);
    expect(supervised.token.state).toBe('ready');
  });

  test.each([
    ['had not begun', 'Failed' as const, 'no'],
    ['was done already', 'Done' as const, 'unknown'],
  ])(
    'reports whether the key may have been used if a request is cancelled when the operation %s',
    async (_what, answer, performed) => {
      const supervised = await serve(openToken());
      const caller = new AbortController();
      const cancelled = sign(supervised, { signal: caller.signal });
      const [frame] = supervised.worker.received(WorkerFrame.Sign);
      caller.abort();
      expect(supervised.worker.received(WorkerFrame.Cancel).map(({ id }) => id)).toEqual([frame!.id]);
      supervised.worker.say(WorkerFrame[answer], frame!.id, answer === 'Done' ? DATA : failure('CANCELLED'));
      expect(await failureOf(cancelled)).toMatchObject({ reason: 'CANCELLED', performed });
    },
  );

  test('passes a worker’s failure reason and CKR code to the caller', async () => {
    const supervised = await serve(openToken());
    const refused = sign(supervised);
    const [frame] = supervised.worker.received(WorkerFrame.Sign);
    supervised.worker.say(WorkerFrame.Failed, frame!.id, {
      ...failure('KEY_MISSING_ON_TOKEN'),
      ckr: 'CKR_KEY_HANDLE_INVALID',
    });
    expect(await failureOf(refused)).toMatchObject({
      reason: 'KEY_MISSING_ON_TOKEN',
      ckr: 'CKR_KEY_HANDLE_INVALID',
    });
    expect(supervised.token.state).toBe('ready');
  });

  test('marks the token degraded after a device error, and ready after 16 successes', async () => {
    const supervised = await serve(openToken());
    const answer = async (say: (id: number) => void) => {
      const outcome = sign(supervised).catch(() => 'failed');
      say(supervised.worker.received(WorkerFrame.Sign).at(-1)!.id);
      await outcome;
    };
    await answer((id) =>
      supervised.worker.say(WorkerFrame.Failed, id, failure('CIPHERTEXT_REJECTED', 'unknown')),
    );
    expect(supervised.token.state).toBe('ready');
    const fault = { ...failure('TOKEN_UNREACHABLE', 'unknown'), ckr: 'CKR_DEVICE_ERROR' };
    await answer(async (id) => {
      supervised.worker.say(WorkerFrame.Failed, id, fault);
      for (let probe = 0; probe < MAX_ATTEMPTS; probe++) {
        await new Promise(setImmediate);
        supervised.worker.say(
          WorkerFrame.Failed,
          supervised.worker.received(WorkerFrame.Random)[probe].id,
          fault,
        );
      }
    });
    expect(supervised.token.state).toBe('degraded');
    for (let turn = 0; turn < 16; turn += 1)
      await answer((id) => supervised.worker.say(WorkerFrame.Done, id, DATA));
    expect(supervised.token.state).toBe('ready');
  });
});

describe('traced operations', () => {
  const operation = { object: 7, algorithm: 'ES256', data: DATA } as const;
  const timed = Buffer.concat([Buffer.alloc(16), DATA]);

  test("passes the worker's PKCS#11 call timings to the trace, and returns only the signature to the caller", async () => {
    const { token, worker, timers } = await serve(openToken());
    const heard: string[] = [];
    const trace = { calls: (name: string) => void heard.push(name), called: () => void heard.push('times') };
    const signed = token.sign(operation, { deadline: timers.now() + 500, trace });
    worker.say(WorkerFrame.Done | TIMED, worker.received(WorkerFrame.Sign | TIMED)[0]!.id, timed);
    expect([Buffer.from(await signed), heard]).toEqual([DATA, ['C_Sign', 'times']]);
  });

  test.each([
    ['unrequested', undefined, timed],
    ['truncated', { calls: () => undefined, called: () => undefined }, Buffer.alloc(15)],
  ])('kills a worker whose response has %s PKCS#11 call timings', async (_what, trace, payload) => {
    const { token, worker, timers } = await serve(openToken());
    const signed = token.sign(operation, { deadline: timers.now() + 500, trace });
    worker.say(
      WorkerFrame.Done | TIMED,
      worker.received(WorkerFrame.Sign | (trace ? TIMED : 0))[0]!.id,
      payload,
    );
    expect(worker.kills).toHaveLength(1);
    worker.exit();
    await expect(signed).rejects.toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'unknown' });
  });
});
