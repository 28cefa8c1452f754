import { describe, expect, test } from 'vitest';
import { FAKE_INFO } from '../../test/fakes/tokens/fake-token-worker.ts';
import {
  failure,
  failureOf,
  find,
  openToken,
  serve,
  sign,
} from '../../test/fakes/tokens/token-supervisor-fixture.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';

test('without a login, neither PIN flags nor an interrupted start block the token', async () => {
  const config = { profile: 'generic', pin: { kind: 'none' } } as const;
  const first = openToken({ config });
  await find(first);
  const second = openToken({ config, ledger: first.ledger });
  await find(second, { pinLocked: true, pinCountLow: true });
  expect(second.worker.received(WorkerFrame.Login)).toHaveLength(1);
});

test('a Crypto User sends no change to the device', async () => {
  const { token, worker } = await serve(openToken({ config: { profile: 'luna', role: 'crypto-user' } }));
  const refusal = failureOf(token.administration.destroyBound(1, new Uint8Array()));
  expect(worker.received(WorkerFrame.Administer)).toEqual([]);
  expect(await refusal).toMatchObject({ reason: 'OPERATION_UNSUPPORTED', performed: 'no' });
});

test('a profile without a Crypto User never sends that PIN as the ordinary user', () => {
  expect(() => openToken({ config: { profile: 'generic', role: 'crypto-user' } })).toThrow('profile');
});

describe('a device that never locks a user out', () => {
  const config = { profile: 'nethsm', label: FAKE_INFO.label, serial: undefined };

  /** Starts the next worker. Returns true if it was sent Login, which then has this outcome. */
  async function logsIn(supervised: ReturnType<typeof openToken>, outcome: string, info = {}) {
    const { worker } = supervised;
    worker.exit();
    worker.respawn();
    const before = worker.received(WorkerFrame.Login).length;
    await find(supervised, { model: 'NetHSM', ...info });
    if (worker.received(WorkerFrame.Login).length === before) return false;
    worker.say(WorkerFrame.LoggedIn, 0, { outcome });
    return true;
  }

  test('gets a refused PIN again after pauses that grow until a login succeeds', async () => {
    const supervised = openToken({ config });
    async function refusedAt(seconds: number): Promise<number[]> {
      const times: number[] = [];
      for (let second = 0; second < seconds; second++) {
        if (await logsIn(supervised, 'rejected')) times.push(second);
        expect([supervised.token.state, supervised.token.advice]).toEqual([
          'down',
          expect.stringContaining('login failed'),
        ]);
        supervised.timers.advance(1000);
      }
      return times;
    }
    expect(await refusedAt(59)).toEqual([0, 2, 6, 14, 29, 44]);
    expect(await logsIn(supervised, 'accepted')).toBe(true);
    expect(await refusedAt(3)).toEqual([0, 2]);
  });

  test('is not blocked by a login without an outcome', async () => {
    const supervised = openToken({ config });
    await find(supervised, { model: 'NetHSM' });
    expect(await logsIn(supervised, 'accepted')).toBe(true);
  });

  test('another model under its profile is blocked by a refused PIN', async () => {
    const supervised = openToken({ config });
    expect(await logsIn(supervised, 'rejected', { model: 'Luna' })).toBe(true);
    expect(supervised.token.state).toBe('blocked');
  });

  test('another model under its profile gets no PIN after a login without an outcome', async () => {
    const supervised = openToken({ config });
    await find(supervised, { model: 'Luna' });
    expect(await logsIn(supervised, 'accepted', { model: 'Luna' })).toBe(false);
  });

  test.each([
    [['rejected'], 'ready'],
    [['rejected', 'accepted'], 'ready'],
    [['rejected', 'accepted', 'accepted'], 'blocked'],
    [['accepted'], 'blocked'],
  ])('keeps the serial `unknown` only if no outage explains it: %j, then %s', async (outcomes, state) => {
    const supervised = openToken({ config });
    for (const outcome of outcomes) {
      expect(await logsIn(supervised, outcome, { serial: 'unknown' })).toBe(true);
      supervised.timers.advance(2000);
    }
    await logsIn(supervised, 'accepted');
    expect(supervised.token.state).toBe(state);
  });
});

const PER_SESSION = { config: { profile: 'nethsm' } };

test.each([
  ['replaced', ({ timers }) => timers.advance(1000)],
  ['reconnecting', ({ token }) => token.reconnect()],
  ['quarantined', ({ token }) => token.quarantine('a wrong signature')],
  ['closing', ({ token }) => token.close()],
])('records the rejected login of a later session while its worker is %s', async (_, end) => {
  const supervised = await serve(openToken(PER_SESSION));
  const { worker, ledger } = supervised;
  worker.lingers = true;
  void failureOf(sign(supervised));
  void end(supervised);
  expect(worker.kills).toEqual([]);
  worker.say(WorkerFrame.Gone, 0, failure('TOKEN_LOGIN_BLOCKED'));
  expect(await ledger.lookup('cafe0001', 'file:/etc/example/pin')).toBe('rejected');
  expect(worker.kills).toHaveLength(1);
});

test.each([
  ['kills a worker that keeps the PIN and does not exit in time', 5000, 1],
  ['does not kill the successor of a worker that exits in time', 4999, 0],
])('%s', async (_, exitsAfterMs, kills) => {
  const supervised = await serve(openToken(PER_SESSION));
  const { worker, timers, token } = supervised;
  void failureOf(sign(supervised));
  timers.advance(1000);
  expect(worker.received(WorkerFrame.Exit)).toHaveLength(1);
  timers.advance(exitsAfterMs);
  worker.exit();
  worker.respawn();
  await serve(supervised);
  timers.advance(5000);
  expect([token.state, worker.kills.length]).toEqual(['ready', kills]);
});

test('asks a quarantined worker that keeps the PIN to exit, because a closed channel would lose its rejection', async () => {
  const { worker, token } = await serve(openToken(PER_SESSION));
  worker.lingers = true;
  token.quarantine('a wrong signature');
  expect(worker.received(WorkerFrame.Exit)).toHaveLength(1);
});
