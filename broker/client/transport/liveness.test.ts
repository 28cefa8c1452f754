// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { SvidIssuer } from '../../../test/fakes/identity/svid-files.ts';
import { NetworkPath } from '../../../test/fakes/network/network-path.ts';
import { OK, TransportFixture } from '../../../test/fakes/network/transport-fixture.ts';
import { LastmileClient } from '../client.ts';
import { Liveness } from './liveness.ts';

describe('Liveness', () => {
  beforeEach(() => void vi.useFakeTimers());
  afterEach(() => void vi.useRealTimers());

  const after = (ms, value?) => new Promise((resolve) => setTimeout(resolve, ms, value));

  it.each([
    ['is silent while a new one answers', true, 60_000, true],
    ['answers the ping', false, 100, true],
    ['answers the ping late, but before a new one does', false, 550, true],
    ['is silent, as a new one is', false, 60_000, false],
  ])('a connection that %s is dead: %s', async (_, isDead, pingMs, isReplaceable) => {
    const onDead = vi.fn();
    const liveness = new Liveness({
      ping: (onAnswer) => clearTimeout.bind(undefined, setTimeout(onAnswer, pingMs)),
      isReplaceable: () => after(100, isReplaceable),
      onDead,
      wall: Date.now,
    });
    // The request's deadline is shorter than the silence that starts a check.
    liveness.expect();
    liveness.settled();
    await vi.advanceTimersByTimeAsync(3000);
    expect([liveness.isDead, onDead.mock.calls.length]).toEqual([isDead, Number(isDead)]);
  });

  it('pings no connection that answers, or that has no request', async () => {
    const ping = vi.fn();
    const liveness = new Liveness({ ping, wall: Date.now });
    liveness.expect();
    liveness.heard();
    liveness.settled();
    await vi.advanceTimersByTimeAsync(60_000);
    expect([ping.mock.calls, vi.getTimerCount(), liveness.isIdle]).toEqual([[], 0, true]);
  });
});

describe('a client with one target whose connection is silently dropped', async () => {
  const issuer = await SvidIssuer.create();
  let fixture: TransportFixture;
  let path: NetworkPath;
  let client: LastmileClient;
  let suspendedMs: number;
  beforeEach(async () => {
    fixture = await TransportFixture.start(issuer);
    path = await NetworkPath.to([fixture.broker.port]);
    suspendedMs = 0;
    const options = { target: `127.0.0.1:${path.ports[0]}`, deadlineMs: 600_000 };
    const start = Date.now();
    client = new LastmileClient(await fixture.open(options, { wall: () => start + suspendedMs }));
  });
  afterEach(async () => {
    await path[Symbol.asyncDispose]();
    await fixture.stop();
  });

  it('repeats its calls and stream requests on a new connection', async () => {
    fixture.broker.signStream = (stream) => {
      stream.on('data', ({ requestId }) => stream.write({ requestId, signed: OK }));
      stream.on('end', () => stream.end());
    };
    await using stream = client.signStream();
    const onRetry = vi.fn();
    const both = () =>
      Promise.all([
        client.generateRandom(1, { onRetry }),
        stream.sign({ key: 'k', algorithm: 'ES256', message: 'm' }, { onRetry }),
      ]);
    await both();
    path.forget();
    onRetry.mockClear();
    await both();
    const first = onRetry.mock.calls.filter(([retry]) => retry === 1);
    expect(first.map(([, error]) => error.reason)).toEqual(['CONNECTION_LOST', 'CONNECTION_LOST']);
  });

  it('loses no request on it after the process was suspended', async () => {
    await client.generateRandom(1);
    path.forget();
    suspendedMs = 60_000;
    const performed = [];
    await client.generateRandom(1, { onRetry: (_, error) => performed.push(error.performed) });
    expect(performed).not.toContain('unknown');
  });
});
