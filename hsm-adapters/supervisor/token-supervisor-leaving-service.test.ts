import { describe, expect, test } from 'vitest';
import {
  answered,
  DATA,
  failure,
  failureOf,
  find,
  openToken,
  serve,
  sign,
} from '../../test/fakes/tokens/token-supervisor-fixture.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';

describe('quarantining or closing a token', () => {
  test('a quarantine blocks the token until it is unblocked', async () => {
    const supervised = await serve(openToken());
    const lost = sign(supervised);
    supervised.token.quarantine('a signature did not verify');
    expect(await failureOf(lost)).toMatchObject({ performed: 'unknown' });
    expect(supervised.token.state).toBe('blocked');
    expect(supervised.token.advice).toContain('a signature did not verify');
    expect(supervised.worker.isRunning).toBe(false);
    await supervised.token.unblock();
    await serve(supervised);
    expect(supervised.token.loginGeneration).toBe(2);
    expect(supervised.token.advice).toBe(undefined);
  });

  test('a quarantine survives a broker restart and prevents login', async () => {
    const supervised = await serve(openToken());
    supervised.token.quarantine('a signature did not verify');
    const later = openToken({ ledger: supervised.ledger });
    await find(later);
    expect(later.token.state).toBe('blocked');
    expect(later.token.advice).toContain('a signature did not verify');
    expect(later.worker.logins).toBe(0);
    await later.token.unblock();
    await serve(later);
    expect((await serve(openToken({ ledger: supervised.ledger }))).token.state).toBe('ready');
  });

  test('an unexpected fault in the worker (INVARIANT_BROKEN) blocks the token and is recorded as a finding', async () => {
    const supervised = await serve(openToken());
    supervised.worker.say(WorkerFrame.Gone, 0, failure('INVARIANT_BROKEN', 'unknown'));
    expect(supervised.token.state).toBe('blocked');
    expect(supervised.ledger.findings).toEqual(new Map([['cafe0001', 'because']]));
  });

  test('a token that has rejected its PIN and is also quarantined stays quarantined after the first unblock', async () => {
    const supervised = openToken();
    await find(supervised);
    supervised.worker.say(WorkerFrame.LoggedIn, 0, { outcome: 'rejected' });
    supervised.token.quarantine('a late answer did not verify');
    expect(supervised.token.advice).toContain('rejected the PIN');
    await supervised.token.unblock();
    await find(supervised);
    expect(supervised.token.state).toBe('blocked');
    expect(supervised.token.advice).toContain('a late answer did not verify');
  });

  test('a quarantine whose write fails still blocks the token, and is reported as not durable', async () => {
    const supervised = await serve(openToken());
    supervised.ledger.refusal = new Error('disk full');
    supervised.token.quarantine('a signature did not verify');
    expect(supervised.token.state).toBe('blocked');
    await answered();
    expect(supervised.token.advice).toContain('not durable');
  });

  test('close() finishes running operations, rejects new ones and stops the worker', async () => {
    const supervised = await serve(openToken());
    const last = sign(supervised);
    const closed = supervised.token.close();
    expect(supervised.token.state).toBe('draining');
    expect(await failureOf(sign(supervised))).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
    supervised.worker.say(WorkerFrame.Done, supervised.worker.received(WorkerFrame.Sign)[0]!.id, DATA);
    expect(await last).toEqual(DATA);
    await closed;
    expect(supervised.worker.received(WorkerFrame.Stop)).toHaveLength(1);
    expect(supervised.token.state).toBe('down');
    await supervised.token.unblock();
    expect(supervised.worker.isRunning).toBe(false);
  });

  test('close() abandons running operations after five seconds', async () => {
    const supervised = await serve(openToken({ config: { hangLimitMs: 60_000 } }));
    const lost = sign(supervised, { ms: 60_000 });
    const closed = supervised.token.close();
    supervised.timers.advance(5_000);
    await closed;
    expect(await failureOf(lost)).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'unknown' });
  });

  test('logs an exception from a token state callback, and does not call a callback that was unsubscribed', async () => {
    const supervised = openToken();
    supervised.token.watch(() => {
      throw new Error('oops');
    });
    let heard = 0;
    const leave = supervised.token.watch(() => {
      heard += 1;
    });
    leave();
    await serve(supervised);
    expect(heard).toBe(0);
    expect(supervised.worker.kills).toEqual([]);
    expect(supervised.log).toContain('token `one`: a watcher failed: oops');
  });
});

describe('draining a token', () => {
  test('a drained token still completes running requests and those sent to it directly, and is ready again after undrain', async () => {
    const supervised = await serve(openToken());
    const before = sign(supervised);
    supervised.token.drain();
    expect(supervised.token.state).toBe('draining');
    expect(supervised.token.advice).toContain('1 operations are still running');
    const during = sign(supervised);
    for (const { id } of supervised.worker.received(WorkerFrame.Sign)) {
      supervised.worker.say(WorkerFrame.Done, id, Buffer.from('signature'));
    }
    expect(Buffer.from(await before).toString()).toBe('signature');
    expect(Buffer.from(await during).toString()).toBe('signature');
    expect(supervised.token.advice).toContain('lastmile tokens undrain one');
    supervised.token.undrain();
    expect(supervised.token.state).toBe('ready');
    expect(supervised.states).toEqual(['starting', 'starting', 'ready', 'draining', 'ready']);
  });

  test('persists across worker and broker restarts', async () => {
    for (const supervised of [await serve(openToken()), openToken({ isDrained: true })]) {
      supervised.token.drain();
      supervised.worker.exit();
      expect(supervised.token.state).toBe('down');
      supervised.worker.respawn();
      await find(supervised);
      supervised.worker.say(WorkerFrame.LoggedIn, 0, { outcome: 'accepted' });
      expect(supervised.token.state).toBe('draining');
    }
  });

  test('ending a drain does not return a quarantined or closed token to service', async () => {
    const supervised = await serve(openToken());
    supervised.token.drain();
    supervised.token.quarantine('wrong bytes');
    expect(supervised.token.state).toBe('blocked');
    supervised.token.undrain();
    expect(supervised.token.state).toBe('blocked');
    const other = await serve(openToken());
    other.token.drain();
    await other.token.close();
    other.token.undrain();
    expect(other.token.state).toBe('down');
  });
});
