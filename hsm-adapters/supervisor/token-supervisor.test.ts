import { describe, expect, test } from 'vitest';
import { FakeLedger } from '../../test/fakes/tokens/fake-token-worker.ts';
import {
  answered,
  failureOf,
  find,
  openToken,
  serve,
  sign,
} from '../../test/fakes/tokens/token-supervisor-fixture.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';

describe('configuration', () => {
  test.each([['NODE_OPTIONS'], ['LD_PRELOAD'], ['UV_THREADPOOL_SIZE'], ['OPENSSL_CONF']])(
    'rejects a token configuration that sets the environment variable %s',
    (name) => {
      expect(() => openToken({ config: { environment: { [name]: 'x' } } })).toThrow(
        `\`${name}\` may not be set`,
      );
    },
  );

  test('rejects an unknown HSM profile name and lists the available profiles', async () => {
    expect(() => openToken({ config: { profile: 'softhsm3' } })).toThrow('available profiles: softhsm2');
  });

  test('passes the worker its configuration, and none of the broker’s environment', async () => {
    const { worker } = openToken({ config: { environment: { SOFTHSM2_CONF: 'softhsm2.conf' } } });
    expect(worker.spec.env).toEqual({
      MALLOC_ARENA_MAX: '2',
      MALLOC_MMAP_THRESHOLD_: '2097152',
      MALLOC_TRIM_THRESHOLD_: '2097152',
      SOFTHSM2_CONF: 'softhsm2.conf',
      UV_THREADPOOL_SIZE: '4',
    });
    expect(worker.spec.flags).toContain('--allow-fs-read=/etc/example/pin');
    const start: unknown = JSON.parse(worker.received(WorkerFrame.Start)[0]!.payload.toString());
    expect(start).toEqual({
      token: 'one',
      module: '/usr/lib/example/module.so',
      profile: 'generic',
      label: 'demo',
      pin: { file: '/etc/example/pin' },
      sessions: 2,
    });
  });
});

describe('login', () => {
  test('records a login attempt before sending the PIN to the token worker, and records the outcome afterwards', async () => {
    const supervised = openToken();
    await find(supervised);
    expect(supervised.ledger.events).toEqual(['attempt cafe0001 file:/etc/example/pin']);
    expect(supervised.worker.received(WorkerFrame.Login)).toHaveLength(1);
    supervised.worker.say(WorkerFrame.LoggedIn, 0, { outcome: 'accepted' });
    expect(supervised.ledger.events[1]).toBe('accepted cafe0001 file:/etc/example/pin');
    expect(supervised.token).toMatchObject({ state: 'ready', loginGeneration: 1, capacity: 2 });
  });

  test('does not log in if the attempt cannot be recorded', async () => {
    const supervised = openToken();
    supervised.ledger.refusal = new Error('disk full');
    await find(supervised);
    expect(supervised.worker.received(WorkerFrame.Login)).toHaveLength(0);
    expect(supervised.worker.kills).toEqual(['the login attempt could not be recorded: disk full']);
    expect(supervised.token.state).toBe('down');
  });

  test('does not retry a rejected PIN, even after a restart, until unblocked', async () => {
    const supervised = openToken();
    await find(supervised);
    supervised.worker.say(WorkerFrame.LoggedIn, 0, { outcome: 'rejected', ckr: 'CKR_PIN_INCORRECT' });
    expect(supervised.token.state).toBe('blocked');
    expect(supervised.token.advice).toContain('CKR_PIN_INCORRECT');
    expect(supervised.worker.isRunning).toBe(false);
    expect(await failureOf(sign(supervised))).toMatchObject({
      reason: 'TOKEN_LOGIN_BLOCKED',
      performed: 'no',
    });

    const later = openToken({ ledger: supervised.ledger });
    await find(later);
    expect(later.token.state).toBe('blocked');
    expect(later.worker.logins).toBe(0);

    await later.token.unblock();
    expect(later.token.state).toBe('starting');
    await find(later);
    expect(later.worker.logins).toBe(1);
    expect(supervised.worker.logins).toBe(1);
  });

  test('tries a new PIN file after the PIN from the old one was rejected', async () => {
    const ledger = new FakeLedger();
    await ledger.recordOutcome('cafe0001', 'file:/etc/example/old', 'rejected');
    const supervised = openToken({ ledger });
    await find(supervised);
    expect(supervised.worker.received(WorkerFrame.Login)).toHaveLength(1);
  });

  test.each([
    ['generic', {}, 0],
    ['softhsm2', {}, 1],
    ['softhsm2', { pinCountLow: true }, 0],
    ['softhsm2', { pinFinalTry: true }, 0],
  ])(
    'after an interrupted login, a token with profile %s and PIN flags %j gets %d new login attempts',
    async (profile, flags, logins) => {
      const ledger = new FakeLedger();
      await ledger.recordAttempt('cafe0001', 'file:/etc/example/pin');
      const supervised = openToken({ ledger, config: { profile } });
      await find(supervised, flags);
      expect(supervised.worker.received(WorkerFrame.Login)).toHaveLength(logins);
      expect(supervised.token.state).toBe(logins === 1 ? 'starting' : 'blocked');
    },
  );

  test('blocks the token if the worker dies during C_Login', async () => {
    const supervised = openToken();
    await find(supervised);
    supervised.worker.exit({ signal: 'SIGSEGV' });
    supervised.worker.respawn();
    await find(supervised);
    expect(supervised.worker.logins).toBe(1);
    expect(supervised.token.state).toBe('blocked');
  });

  test('does not log in if the PIN is locked', async () => {
    const supervised = openToken();
    await find(supervised, { pinLocked: true });
    expect(supervised.worker.logins).toBe(0);
    expect(supervised.token.state).toBe('blocked');
  });

  test('does not log in if the serial differs from the configured one', async () => {
    const supervised = openToken({ config: { serial: 'cafe0001', label: undefined } });
    await find(supervised, { serial: 'cafe0002' });
    expect(supervised.worker.logins).toBe(0);
    expect(supervised.worker.kills).toHaveLength(1);
  });

  test('records a login that succeeds after a quarantine, and keeps the token blocked', async () => {
    const supervised = openToken();
    await find(supervised);
    supervised.worker.lingers = true;
    supervised.token.quarantine('random numbers repeat');
    supervised.worker.say(WorkerFrame.LoggedIn, 0, { outcome: 'accepted' });
    expect(supervised.ledger.events.at(-1)).toBe('accepted cafe0001 file:/etc/example/pin');
    expect(supervised.token).toMatchObject({ state: 'blocked', loginGeneration: 0 });
    supervised.worker.exit();
    expect(supervised.token.state).toBe('blocked');
  });
});

describe('slow storage of login attempts (the login ledger)', () => {
  /** Delays its replies until the test releases them. */
  function withLateLedger(method: 'finding' | 'recordAttempt' | 'clear', ledger = new FakeLedger()) {
    const answer = Promise.withResolvers<void>();
    const asked = ledger[method].bind(ledger) as (...parameters: unknown[]) => Promise<never>;
    ledger[method] = async (...parameters: unknown[]) => {
      const given = await asked(...parameters);
      await answer.promise;
      return given;
    };
    const answers = async (): Promise<void> => {
      answer.resolve();
      await answered();
    };
    return { ...openToken({ ledger }), answers };
  }

  test('tells the worker to log in to the token only after the login attempt is stored', async () => {
    const supervised = withLateLedger('recordAttempt');
    await find(supervised);
    expect([supervised.worker.logins, supervised.token.state]).toEqual([0, 'starting']);
    await supervised.answers();
    expect(supervised.worker.logins).toBe(1);
  });

  test('kills a worker that sends a duplicate "token found" message while its login attempt is being stored', async () => {
    const supervised = withLateLedger('recordAttempt');
    await find(supervised);
    await find(supervised);
    expect(supervised.worker.kills).toEqual(['token worker: unexpected Found frame']);
    supervised.worker.exit();
    await supervised.answers();
    expect(supervised.worker.logins).toBe(0);
  });

  test.each<[string, (supervised: ReturnType<typeof openToken>) => unknown, string]>([
    ['quarantined', ({ token }) => token.quarantine('wrong bytes'), 'blocked'],
    ['closed', ({ token }) => token.close(), 'down'],
    ['left without a worker', ({ worker }) => worker.exit({ signal: 'SIGSEGV' }), 'down'],
  ])(
    'does not log in if the token is %s while the broker waits for the store',
    async (_what, happens, state) => {
      const supervised = withLateLedger('finding');
      await find(supervised);
      await happens(supervised);
      await supervised.answers();
      expect([supervised.worker.logins, supervised.token.state]).toEqual([0, state]);
    },
  );

  test('a storage response that arrives after a worker has crashed does not make the replacement worker log in', async () => {
    const supervised = withLateLedger('finding');
    await find(supervised);
    supervised.worker.exit({ signal: 'SIGSEGV' });
    supervised.worker.respawn();
    await supervised.answers();
    expect(supervised.worker.logins).toBe(0);
  });

  test('two concurrent requests to unblock a token leave its new worker running', async () => {
    const ledger = new FakeLedger();
    await ledger.recordOutcome('cafe0001', 'file:/etc/example/pin', 'rejected');
    const supervised = withLateLedger('clear', ledger);
    await find(supervised);
    expect(supervised.token.state).toBe('blocked');
    const both = [supervised.token.unblock(), supervised.token.unblock()];
    await supervised.answers();
    await Promise.all(both);
    expect([supervised.worker.isRunning, supervised.token.state]).toEqual([true, 'starting']);
    await serve(supervised);
  });
});
