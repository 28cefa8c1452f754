import { once } from 'node:events';
import net from 'node:net';
import { afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { SvidIssuer } from '../../../test/fakes/identity/svid-files.ts';
import { refusal } from '../../../test/fakes/network/fake-broker.ts';
import { OK, random, TransportFixture } from '../../../test/fakes/network/transport-fixture.ts';

let issuer: SvidIssuer;
let fixture: TransportFixture;
beforeAll(async () => {
  issuer = await SvidIssuer.create();
});
beforeEach(async () => {
  fixture = await TransportFixture.start(issuer);
});
afterEach(() => fixture.stop());

describe('deadline and abort', () => {
  it('a deadline propagates to the broker and leaves the outcome unknown', async () => {
    const t = await fixture.open();
    // Connect first, so that the handshake does not count against the deadline.
    await random(t);
    const remainingMs = Promise.withResolvers<number>();
    let cancelled: Promise<void> | undefined;
    fixture.broker.answers.set('GenerateRandom', (_request, call) => {
      remainingMs.resolve(Number(call.deadline) - Date.now());
      cancelled = call.cancelled;
      return new Promise(() => undefined);
    });
    await expect(random(t, { deadlineMs: 1000 })).rejects.toMatchObject({
      reason: 'DEADLINE_EXCEEDED',
      performed: 'unknown',
    });
    expect(await remainingMs.promise).toBeLessThanOrEqual(1000);
    await cancelled;
  });

  it('a deadline that passes while connecting reports that nothing was performed', async () => {
    const silent = net.createServer(() => undefined);
    silent.listen(0, '127.0.0.1');
    await once(silent, 'listening');
    const t = await fixture.open({ target: `127.0.0.1:${(silent.address() as net.AddressInfo).port}` });
    await expect(random(t, { deadlineMs: 200 })).rejects.toMatchObject({
      reason: 'DEADLINE_EXCEEDED',
      performed: 'no',
    });
    silent.close();
  });

  it('an abort cancels the call even while the client is probing the broker to learn why the connection failed', async () => {
    const abort = new AbortController();
    let connections = 0;
    // The first connection is gRPC's, and the second is the diagnosis.
    const server = net.createServer((socket) => (++connections === 1 ? socket.destroy() : abort.abort()));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const t = await fixture.open({ target: `127.0.0.1:${server.address().port}`, maxAttempts: 1 });
    const outcome = random(t, { signal: abort.signal, deadlineMs: 60_000 }).finally(() => server.close());
    await expect(outcome).rejects.toMatchObject({ reason: 'CANCELLED', performed: 'no' });
  });

  it.each([30, 365_000])('a deadline of %i days does not overflow', async (days) => {
    const seen = Promise.withResolvers<Date | number>();
    fixture.broker.answers.set('GenerateRandom', (_request, call) => {
      seen.resolve(call.deadline);
      return OK;
    });
    const outcome = random(await fixture.open(), { deadlineMs: days * 86_400_000 });
    expect(Number(await seen.promise)).toBeGreaterThan(Date.now() + 23 * 86_400_000);
    await outcome;
  });

  it('an abort in flight cancels the call at the broker', async () => {
    const abort = new AbortController();
    let cancelled: Promise<void> | undefined;
    fixture.broker.answers.set('GenerateRandom', (_request, call) => {
      cancelled = call.cancelled;
      abort.abort(new Error('enough'));
      return new Promise(() => undefined);
    });
    const error = await random(await fixture.open(), { signal: abort.signal }).catch((e: unknown) => e);
    expect(error).toMatchObject({ reason: 'CANCELLED', performed: 'unknown', cause: { message: 'enough' } });
    await cancelled;
  });

  it('an abort between attempts ends the retries at once', async () => {
    const abort = new AbortController();
    fixture.broker.answers.set('GenerateRandom', () => {
      throw refusal('BUSY', 'no');
    });
    const t = await fixture.open(
      {},
      {
        backoff: () => {
          queueMicrotask(() => abort.abort());
          return 4000;
        },
      },
    );
    await expect(random(t, { signal: abort.signal })).rejects.toMatchObject({
      reason: 'CANCELLED',
      performed: 'no',
    });
  });

  it('an abort before the call sends nothing', async () => {
    const t = await fixture.open();
    await expect(random(t, { signal: AbortSignal.abort() })).rejects.toMatchObject({
      reason: 'CANCELLED',
      performed: 'no',
    });
    expect(fixture.broker.handshakes).toBe(0);
  });
});
