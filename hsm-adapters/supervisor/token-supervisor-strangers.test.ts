import { describe, expect, test } from 'vitest';
import { FakeLedger } from '../../test/fakes/tokens/fake-token-worker.ts';
import { failureOf, find, openToken, serve, sign } from '../../test/fakes/tokens/token-supervisor-fixture.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';

const NEW_SERIAL = 'cafe0002';

/** A token whose label an earlier broker pinned to a different serial. */
async function replaced(options: Parameters<typeof openToken>[0] = {}) {
  const { ledger } = await serve(openToken());
  ledger.events.length = 0;
  const supervised = openToken({ ...options, ledger });
  await find(supervised, { serial: NEW_SERIAL });
  return supervised;
}

describe('an unrecognised serial under a known label', () => {
  test('blocks a token whose serial number has changed, without sending it the PIN or recording a login attempt', async () => {
    const { token, worker, ledger } = await replaced();
    expect(worker.logins).toBe(0);
    expect(ledger.events).toEqual([]);
    expect(token.state).toBe('blocked');
    expect(token.unrecognisedSerial).toBe(NEW_SERIAL);
    expect(token.knownSerial).toBe('cafe0001');
    expect(worker.isRunning).toBe(false);
    expect(token.advice).toContain(`lastmile tokens accept one=${NEW_SERIAL} --reason`);
    expect(token.advice).toContain('cafe0001');
  });

  test('sends no PIN to a drained token, and keeps it drained after an operator accepts the new serial', async () => {
    const supervised = await replaced({ isDrained: true });
    expect(supervised.worker.logins).toBe(0);
    await supervised.token.accept(NEW_SERIAL);
    await find(supervised, { serial: NEW_SERIAL });
    supervised.worker.say(WorkerFrame.LoggedIn, 0, { outcome: 'accepted' });
    expect(supervised.token.state).toBe('draining');
  });

  test('keeps the token blocked if an operator unblocks it without accepting the new serial', async () => {
    const supervised = await replaced();
    await supervised.token.unblock();
    expect(supervised.token.state).toBe('blocked');
    expect(supervised.worker.isRunning).toBe(false);
    expect(supervised.ledger.events).toEqual([]);
  });

  test('logs in to the token once an operator accepts its new serial number, and then treats the old serial number as unrecognised', async () => {
    const supervised = await replaced();
    await supervised.token.accept(NEW_SERIAL);
    expect(supervised.token.knownSerial).toBe(NEW_SERIAL);
    expect(supervised.token.unrecognisedSerial).toBeUndefined();
    await serve(supervised, { serial: NEW_SERIAL });
    const later = openToken({ ledger: supervised.ledger });
    await find(later);
    expect(later.token.unrecognisedSerial).toBe('cafe0001');
  });

  test('an operator cannot accept a serial that the token does not report, or accept a token that is already in service', async () => {
    const supervised = await replaced();
    for (const serial of ['cafe0001', 'cafe0003', ''])
      expect(await failureOf(supervised.token.accept(serial))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(supervised.token.knownSerial).toBe('cafe0001');
    expect(supervised.worker.isRunning).toBe(false);
    const serving = await serve(openToken());
    expect(await failureOf(serving.token.accept('cafe0001'))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(serving.token.state).toBe('ready');
  });

  test('the token stays blocked if an operator accepts its new serial number but that number cannot be saved', async () => {
    const supervised = await replaced();
    supervised.ledger.refusal = new Error('disk full');
    await expect(supervised.token.accept(NEW_SERIAL)).rejects.toThrow('disk full');
    expect(supervised.token.state).toBe('blocked');
    expect(supervised.worker.isRunning).toBe(false);
  });

  test('does not log in if the serial changes across a worker restart', async () => {
    const supervised = await serve(openToken());
    supervised.worker.exit({ signal: 'SIGSEGV' });
    supervised.worker.respawn();
    await find(supervised, { serial: NEW_SERIAL });
    expect(supervised.token.unrecognisedSerial).toBe(NEW_SERIAL);
    expect(supervised.worker.logins).toBe(1);
  });

  test('pins the serial on first use', async () => {
    const ledger = new FakeLedger();
    const supervised = openToken({ ledger });
    expect(supervised.token.knownSerial).toBeUndefined();
    await find(supervised);
    expect(ledger.knownSerial('one', 'demo')).toBe('cafe0001');
    expect(supervised.worker.logins).toBe(1);
  });

  test('does not log in to a new token if its serial number cannot be saved for later comparison', async () => {
    const ledger = new FakeLedger();
    ledger.rememberSerial = () => {
      throw new Error('the log cannot be read');
    };
    const supervised = openToken({ ledger });
    const { worker, token } = supervised;
    await find(supervised);
    expect(worker.logins).toBe(0);
    expect(worker.kills).toHaveLength(1);
    expect(token.advice).toContain('the log cannot be read');
  });

  test('trusts a configured serial over the pinned one', async () => {
    const { ledger } = await serve(openToken());
    const supervised = openToken({ ledger, config: { serial: NEW_SERIAL, label: undefined } });
    expect(supervised.token.knownSerial).toBe(NEW_SERIAL);
    await serve(supervised, { serial: NEW_SERIAL });
  });

  test('remembers the expected serial number separately for each token label', async () => {
    const { ledger } = await serve(openToken());
    await serve(openToken({ ledger, config: { label: 'other' } }), { serial: NEW_SERIAL, label: 'other' });
    await serve(openToken({ ledger }));
  });

  test('sends the pinned serial to the worker, to disambiguate duplicate labels', async () => {
    const { ledger } = await serve(openToken());
    const { worker } = openToken({ ledger });
    const [start] = worker.received(WorkerFrame.Start);
    expect(JSON.parse(start!.payload.toString('utf8'))).toMatchObject({ label: 'demo', known: 'cafe0001' });
  });

  test('fails operations with TOKEN_UNREACHABLE, not a login error', async () => {
    expect(await failureOf(sign(await replaced()))).toMatchObject({
      reason: 'TOKEN_UNREACHABLE',
      performed: 'no',
    });
  });
});

describe('a token that fails the requirements in lastmile.yaml', () => {
  const config = { require: { firmware: '>=7.8.4', mode: 'fips' } } as const;

  test.each([
    [
      { firmware: '7.7', mode: 'fips' },
      'requires firmware >=7.8.4, but the token reports "7.7": login withheld',
    ],
    [
      { firmware: '7.8', mode: 'fips' },
      'the token reports "7.8", which is not precise enough to decide: login withheld',
    ],
    [{ firmware: '7.9', mode: 'unknown' }, 'requires the mode fips'],
  ] as const)(
    'is blocked with an explanation if it reports %j, and the broker neither sends it a PIN nor records its serial',
    async (info, why) => {
      const { token, worker, ledger, ...rest } = openToken({ config });
      await find({ token, worker, ledger, ...rest }, info);
      expect(worker.logins).toBe(0);
      expect(ledger.events).toEqual([]);
      expect(token).toMatchObject({
        state: 'blocked',
        knownSerial: undefined,
        unrecognisedSerial: undefined,
        info,
      });
      expect(token.advice).toContain(why);
      expect(token.advice).toContain('lastmile tokens unblock one --reason');
      expect(await failureOf(token.random(8, { deadline: 500 }))).toMatchObject({ performed: 'no' });
    },
  );

  test('enters service only after its firmware is updated and it is unblocked, and unblocking leaves its login records unchanged', async () => {
    const supervised = openToken({ config });
    await find(supervised, { firmware: '7.7', mode: 'fips' });
    await supervised.token.unblock();
    expect(supervised.ledger.events).toEqual([]);
    await find(supervised, { firmware: '7.7', mode: 'fips' });
    expect(supervised.token.state).toBe('blocked');
    await supervised.token.unblock();
    await serve(supervised, { firmware: '7.9', mode: 'fips' });
  });

  test('is blocked if it reconnects with downgraded firmware', async () => {
    const supervised = await serve(openToken({ config }), { firmware: '7.9', mode: 'fips' });
    supervised.worker.exit({ signal: 'SIGSEGV' });
    supervised.worker.respawn();
    await find(supervised, { firmware: '7.7', mode: 'fips' });
    expect(supervised.token.state).toBe('blocked');
    expect(supervised.worker.logins).toBe(1);
  });
});

describe('a token with a known serial but a changed firmware version or FIPS mode', () => {
  test.each([{ firmware: '9.9' }, { mode: 'fips' }] as const)(
    'is not logged in to after being drained, until an operator accepts the changed firmware or mode: %o',
    async (change) => {
      const { ledger } = await serve(openToken());
      const supervised = openToken({ ledger, isDrained: true });
      const { token, worker } = supervised;
      await find(supervised, change);
      await token.unblock();
      await token.reconnect();
      await find(supervised, change);
      expect([worker.logins, token.unrecognisedSerial]).toEqual([0, 'cafe0001']);
      expect(token.advice).toContain('lastmile tokens readmit one --accept cafe0001/');
      await token.accept('cafe0001');
      await find(supervised, change);
      expect(worker.logins).toBe(1);
    },
  );

  test('receives no PIN if its firmware version changes between an operator accepting the token and the next login', async () => {
    const supervised = await replaced();
    await supervised.token.accept(NEW_SERIAL);
    await find(supervised, { serial: NEW_SERIAL, firmware: '9.9' });
    expect([supervised.worker.logins, supervised.token.unrecognisedSerial]).toEqual([0, NEW_SERIAL]);
  });

  test('logs in and records the new firmware if the token was not drained', async () => {
    const { ledger } = await serve(openToken());
    const { token } = await serve(openToken({ ledger }), { firmware: '9.9' });
    expect(token.devices).toEqual([{ serial: 'cafe0001', firmware: '9.9', mode: 'unknown' }]);
  });
});

describe('reconnect', () => {
  test('detects a device swapped under a running worker, without reporting the token down', async () => {
    const supervised = await serve(openToken());
    await supervised.token.reconnect();
    await find(supervised, { serial: NEW_SERIAL });
    expect(supervised.token.unrecognisedSerial).toBe(NEW_SERIAL);
    expect(supervised.states).not.toContain('down');
  });

  test('reconnecting to a token does not lift its quarantine, even one that starts during the reconnection', async () => {
    const { token, worker } = await serve(openToken());
    const reconnecting = token.reconnect();
    token.quarantine('wrong bytes');
    await reconnecting;
    await token.reconnect();
    expect([token.state, worker.isRunning]).toEqual(['blocked', false]);
  });
});
