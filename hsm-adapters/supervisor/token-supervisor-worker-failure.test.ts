import { describe, expect, test } from 'vitest';
import { FAKE_INFO } from '../../test/fakes/tokens/fake-token-worker.ts';
import {
  DATA,
  failure,
  failureOf,
  openToken,
  serve,
  sign,
} from '../../test/fakes/tokens/token-supervisor-fixture.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';

describe('the back-off', () => {
  type Supervised = ReturnType<typeof openToken>;
  const lastId = ({ worker }: Supervised, type: number): number => worker.received(type).at(-1)!.id;

  async function servedOnce(): Promise<Supervised> {
    const supervised = await serve(openToken());
    const signed = sign(supervised);
    supervised.worker.say(WorkerFrame.Done, lastId(supervised, WorkerFrame.Sign), DATA);
    await signed;
    return supervised;
  }

  test('is reset by a worker that has served a caller, but not by its idle successor', async () => {
    const supervised = await servedOnce();
    expect(supervised.worker.wasServing).toBe(true);
    supervised.worker.exit({ signal: 'SIGSEGV' });
    supervised.worker.respawn();
    await serve(supervised);
    expect(supervised.worker.wasServing).toBe(false);
  });

  test('is not reset by administration, a self-test or a failed operation', async () => {
    const supervised = await serve(openToken());
    const { token, worker, timers } = supervised;
    const destroyed = token.administration.destroy({ ckaId: '01', kind: 'private' });
    worker.say(WorkerFrame.DoneJson, lastId(supervised, WorkerFrame.Administer), Buffer.from('null'));
    await destroyed;
    const context = { deadline: timers.now() + 500, isOwn: true } as const;
    const tested = token.sign({ object: 7, algorithm: 'ES256', data: DATA }, context);
    worker.say(WorkerFrame.Done, lastId(supervised, WorkerFrame.Sign), DATA);
    await tested;
    const refused = sign(supervised);
    worker.say(WorkerFrame.Failed, lastId(supervised, WorkerFrame.Sign), failure('CANCELLED'));
    await failureOf(refused);
    expect([token.state, worker.wasServing]).toEqual(['ready', false]);
  });

  test('is not reset by a worker that served and then lost its device', async () => {
    const { worker } = await servedOnce();
    worker.say(WorkerFrame.Gone, 0, failure('TOKEN_UNREACHABLE'));
    expect(worker.wasServing).toBe(false);
  });
});

describe('worker failure', () => {
  test('still reports the number of earlier worker restarts while the token worker is down', async () => {
    const supervised = await serve(openToken());
    supervised.worker.exit({ signal: 'SIGSEGV' });
    supervised.worker.respawn();
    await serve(supervised);
    supervised.worker.exit({ signal: 'SIGSEGV' });
    expect([supervised.token.worker, supervised.token.restarts]).toEqual([undefined, 1]);
  });

  test('reports in-flight operations as possibly performed, and logs in again', async () => {
    const supervised = await serve(openToken());
    const lost = sign(supervised);
    supervised.worker.exit({ signal: 'SIGSEGV' });
    expect(await failureOf(lost)).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'unknown' });
    expect(supervised.token).toMatchObject({ state: 'down', inFlight: 0, worker: undefined });
    expect(supervised.token.info?.serial).toBe('cafe0001');
    expect(await failureOf(sign(supervised))).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
    supervised.worker.respawn();
    await serve(supervised);
    expect(supervised.token.loginGeneration).toBe(2);
    expect(supervised.token.worker?.restarts).toBe(1);
    expect(supervised.states).toEqual([
      'starting',
      'starting',
      'ready',
      'down',
      'starting',
      'starting',
      'ready',
    ]);
  });

  test('kills a hung worker after the hang timeout, while a request with a shorter deadline times out earlier', async () => {
    const supervised = await serve(openToken());
    const short = sign(supervised, { ms: 400 });
    const long = sign(supervised, { ms: 60_000 });
    supervised.timers.advance(999);
    expect(await failureOf(short)).toMatchObject({ reason: 'DEADLINE_EXCEEDED' });
    expect(supervised.worker.kills).toEqual([]);
    supervised.timers.advance(1);
    expect(supervised.worker.kills).toEqual(['the module has not answered for 1000 ms']);
    expect(supervised.token.state).toBe('down');
    supervised.worker.exit();
    expect(await failureOf(long)).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'unknown' });
  });

  test('does not treat slow key administration, or requests queued behind it, as a hang', async () => {
    const supervised = await serve(openToken());
    const before = sign(supervised, { ms: 60_000 });
    const made = supervised.token.administration.destroy({ ckaId: '01', kind: 'private' });
    const behind = sign(supervised, { ms: 60_000 });
    supervised.timers.advance(11_000);
    expect(supervised.worker.kills).toEqual([]);
    const [administer] = supervised.worker.received(WorkerFrame.Administer);
    supervised.worker.say(WorkerFrame.DoneJson, administer!.id, Buffer.from('null'));
    await made;
    for (const { id } of supervised.worker.received(WorkerFrame.Sign))
      supervised.worker.say(WorkerFrame.Done, id, DATA);
    await Promise.all([before, behind]);
  });

  test('kills a worker that is not ready within 30 seconds', async () => {
    const supervised = openToken();
    supervised.timers.advance(30_000);
    expect(supervised.worker.kills).toEqual(['not ready 30000 ms after its start']);
  });

  test('reports a crash loop', async () => {
    const supervised = openToken();
    for (let turn = 0; turn < 3; turn += 1) {
      supervised.worker.say(WorkerFrame.Gone, 0, {
        ...failure('TOKEN_UNREACHABLE'),
        message: 'no token with label `demo`',
      });
      supervised.worker.exit();
      supervised.worker.respawn();
    }
    supervised.worker.exit({ code: 1 });
    expect(supervised.token.state).toBe('down');
    expect(supervised.token.advice).toContain('died 4 times in a row');
  });

  test.each<[string, number, number, object | Uint8Array]>([
    ['a result for an unknown request', WorkerFrame.Done, 99, DATA],
    ['a failure for an unknown request', WorkerFrame.Failed, 99, failure('CANCELLED')],
    ['JSON instead of bytes', WorkerFrame.DoneJson, 1, {}],
    ['an empty signature', WorkerFrame.Done, 1, Buffer.alloc(0)],
    ['an unknown failure reason', WorkerFrame.Failed, 1, failure('POLICY_DENIED')],
    ['a failure with an invalid `performed`', WorkerFrame.Failed, 1, failure('CANCELLED', 'yes')],
    ['a frame that only the broker sends', WorkerFrame.Login, 0, DATA],
    ['a second Found frame', WorkerFrame.Found, 0, FAKE_INFO],
    ['a second LoggedIn frame', WorkerFrame.LoggedIn, 0, { outcome: 'accepted' }],
    ['broken JSON', WorkerFrame.Failed, 1, Buffer.from('{')],
  ])('kills a worker that sends %s', async (_what, type, id, payload) => {
    const supervised = await serve(openToken());
    const lost = sign(supervised);
    expect(supervised.worker.received(WorkerFrame.Sign)[0]?.id).toBe(1);
    supervised.worker.say(type, id, payload);
    expect(supervised.worker.kills).toHaveLength(1);
    supervised.worker.exit();
    expect(await failureOf(lost)).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'unknown' });
    expect(supervised.token.loginGeneration).toBe(1);
  });

  test('blocks the token if the worker reports an unexpected fault (INVARIANT_BROKEN)', async () => {
    const supervised = await serve(openToken());
    supervised.worker.say(WorkerFrame.Gone, 0, failure('INVARIANT_BROKEN'));
    expect(supervised.token.state).toBe('blocked');
    expect(await failureOf(sign(supervised))).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
  });
});
