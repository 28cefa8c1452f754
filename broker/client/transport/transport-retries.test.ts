// @module-tag heavy

import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { SvidIssuer } from '../../../test/fakes/identity/svid-files.ts';
import { FakeBroker, refusal } from '../../../test/fakes/network/fake-broker.ts';
import { BROKER, OK, random, TransportFixture } from '../../../test/fakes/network/transport-fixture.ts';
import { unaryMethod } from '../unary-method.ts';
import { jitteredBackoff } from './retry.ts';

const TAG = { mac: Buffer.alloc(32, 1) };
const mac = (transport, options = {}) =>
  transport.unary(unaryMethod('KeyUse', 'Mac'), { key: 'k', message: Buffer.from('m') }, options);

let issuer: SvidIssuer;
let fixture: TransportFixture;
beforeAll(async () => {
  issuer = await SvidIssuer.create();
});
beforeEach(async () => {
  fixture = await TransportFixture.start(issuer);
});
afterEach(() => fixture.stop());

describe('retries', () => {
  it('retries transient errors until the call succeeds', async () => {
    let calls = 0;
    fixture.broker.answers.set('GenerateRandom', () => {
      if (++calls < 4) throw refusal(['BUSY', 'TOKEN_UNREACHABLE', 'AUDIT_UNAVAILABLE'][calls - 1]!, 'no');
      return OK;
    });
    const retries: unknown[] = [];
    const answer = random(await fixture.open(), { onRetry: (...told: unknown[]) => void retries.push(told) });
    await expect(answer).resolves.toMatchObject({ random: OK.random });
    expect(calls).toBe(4);
    expect(retries).toMatchObject([
      [1, { reason: 'BUSY' }],
      [2, {}],
      [3, {}],
    ]);
  });

  it.each([
    ['POLICY_DENIED', 'no'],
    ['RATE_LIMITED', 'no'],
    ['INTERNAL', 'unknown'],
    ['KEY_UNUSABLE', 'yes'],
  ])('does not retry a call that fails with %s and `performed: %s`', async (reason, performed) => {
    let calls = 0;
    fixture.broker.answers.set('GenerateRandom', () => {
      calls++;
      throw refusal(reason, performed);
    });
    await expect(random(await fixture.open())).rejects.toMatchObject({ reason, performed });
    expect(calls).toBe(1);
  });

  it.each([
    ['TOKEN_UNREACHABLE', 'unknown'],
    ['AUDIT_UNAVAILABLE', 'yes'],
    ['BUSY', 'unknown'],
  ])(
    'reuses the request ID when it retries a call that failed with %s (operation performed: %s)',
    async (reason, performed) => {
      const ids: string[] = [];
      fixture.broker.answers.set('Mac', (request) => {
        ids.push(Buffer.from((request as { requestId: Uint8Array }).requestId).toString('hex'));
        if (ids.length < 3) throw refusal(reason, performed);
        return TAG;
      });
      await expect(mac(await fixture.open())).resolves.toMatchObject(TAG);
      expect(ids).toHaveLength(3);
      expect(new Set(ids).size).toBe(1);
      expect(ids[0]).toMatch(/^[0-9a-f]{32}$/);
    },
  );

  it('generates a request ID per call, or validates and uses the caller’s', async () => {
    const ids: Buffer[] = [];
    fixture.broker.answers.set('Mac', (request) => {
      ids.push(Buffer.from((request as { requestId: Uint8Array }).requestId));
      return TAG;
    });
    const t = await fixture.open();
    const requestId = Buffer.from('chosen by its caller');
    for (const options of [{}, {}, { requestId }]) await mac(t, options);
    expect(ids[0]).not.toEqual(ids[1]);
    expect(ids[2]).toEqual(requestId);
    for (const wrong of [Buffer.alloc(15), Buffer.alloc(65), Buffer.alloc(0)])
      await expect(mac(t, { requestId: wrong })).rejects.toMatchObject({
        reason: 'REQUEST_INVALID',
        performed: 'no',
      });
    expect(ids).toHaveLength(3);
  });

  it('retries under the same request ID when the connection breaks mid-request', async () => {
    const ids: string[] = [];
    fixture.broker.answers.set('Mac', (request) => {
      ids.push(Buffer.from((request as { requestId: Uint8Array }).requestId).toString('hex'));
      if (ids.length > 1) return TAG;
      fixture.broker.cut();
      return new Promise(() => undefined);
    });
    await expect(mac(await fixture.open())).resolves.toMatchObject(TAG);
    expect(ids).toEqual([ids[0], ids[0]]);
  });

  it.each(['GenerateDataKey', 'GenerateRandom'])(
    'retries %s without a request ID, and ignores the caller’s',
    async (name) => {
      const ids: number[] = [];
      fixture.broker.answers.set(name, (request) => {
        ids.push(request.requestId.length);
        if (ids.length % 2 === 1) throw refusal('TOKEN_UNREACHABLE', 'unknown');
        return {};
      });
      const transport = await fixture.open();
      const method = unaryMethod('KeyUse', name);
      const requestId = Buffer.from('chosen by its caller');
      await transport.unary(method, { length: 32 }, {});
      await transport.unary(method, { length: 32 }, { requestId });
      await transport.unary(method, { length: 32, requestId }, {});
      expect(ids).toEqual([0, 0, 0, 0, 0, 0]);
    },
  );

  it.each(['ListKeys', 'WatchKeys', 'GetPublicKey', 'GetReceipt', 'GetTrail'])(
    'retries %s after a lost connection',
    async (name) => {
      let calls = 0;
      fixture.broker.answers.set(name, () => {
        if (++calls > 1) return {};
        fixture.broker.cut();
        return new Promise(() => undefined);
      });
      const t = await fixture.open();
      await t.unary(unaryMethod('KeyUse', name), {}, {});
      expect(calls).toBe(2);
    },
  );

  it('does not retry CreateKey after a lost connection, because the call has no idempotency key and may have run', async () => {
    let calls = 0;
    fixture.broker.answers.set('CreateKey', () => {
      calls++;
      fixture.broker.cut();
      return new Promise(() => undefined);
    });
    const t = await fixture.open();
    await expect(t.unary(unaryMethod('Admin', 'CreateKey'), {}, {})).rejects.toMatchObject({
      reason: 'CONNECTION_LOST',
      performed: 'unknown',
    });
    expect(calls).toBe(1);
  });

  it('reports an unknown outcome if any earlier attempt may have been performed', async () => {
    let calls = 0;
    fixture.broker.answers.set('GenerateRandom', () => {
      throw ++calls === 1 ? refusal('TOKEN_UNREACHABLE', 'unknown') : refusal('POLICY_DENIED', 'no');
    });
    await expect(random(await fixture.open())).rejects.toMatchObject({
      reason: 'POLICY_DENIED',
      performed: 'unknown',
    });
    calls = 0;
    const cancelled = new AbortController();
    fixture.broker.answers.set('GenerateRandom', () => {
      setImmediate(() => cancelled.abort());
      throw refusal('TOKEN_UNREACHABLE', 'unknown');
    });
    const t = await fixture.open({}, { backoff: () => 60_000 });
    await expect(random(t, { signal: cancelled.signal, deadlineMs: 120_000 })).rejects.toMatchObject({
      reason: 'CANCELLED',
      performed: 'unknown',
    });
  });

  it('throws the last error when the deadline leaves no time for another attempt', async () => {
    fixture.broker.answers.set('GenerateRandom', () => {
      throw refusal('BUSY', 'no');
    });
    const t = await fixture.open({}, { backoff: (n) => (n < 2 ? 1 : 10_000) });
    await expect(random(t)).rejects.toMatchObject({ reason: 'BUSY' });
  });

  it('stops after maxAttempts', async () => {
    let calls = 0;
    fixture.broker.answers.set('GenerateRandom', () => {
      calls++;
      throw refusal('BUSY', 'no');
    });
    await expect(random(await fixture.open({ maxAttempts: 3 }))).rejects.toMatchObject({ reason: 'BUSY' });
    expect(calls).toBe(3);
  });

  it('backs off exponentially with full jitter, up to one second', () => {
    expect([0, 1, 5, 20].map((n) => jitteredBackoff(n, () => 1))).toEqual([20, 40, 640, 1000]);
    expect(jitteredBackoff(5, () => 0)).toBe(0);
  });

  it.each([
    ['during the handshake', (broker: FakeBroker) => broker.handshakes > 1],
    ['with the client connected', (broker: FakeBroker) => broker.accepted.length > 1],
  ])('reconnects to a broker that stops %s and restarts on the same port', async (_, isTimeToStop) => {
    const identity = await issuer.issue(BROKER);
    const t = await fixture.open();
    const { port } = fixture.broker;
    let isCut = false;
    fixture.broker.answers.set('GenerateRandom', () => {
      if (isCut) throw refusal('BUSY', 'no');
      isCut = true;
      fixture.broker.cut();
      return new Promise(() => undefined);
    });
    const pending = random(t, { deadlineMs: 20_000 });
    while (!isTimeToStop(fixture.broker)) await nextTurn();
    await fixture.broker.stop();
    fixture.broker = await FakeBroker.start(identity, issuer.certificate, { port });
    fixture.broker.answers.set('GenerateRandom', () => OK);
    await expect(pending).resolves.toMatchObject({ random: OK.random });
  });

  it('reports BROKER_UNREACHABLE when the broker stays down', async () => {
    const { target } = fixture.broker;
    await fixture.broker.stop();
    await expect(random(await fixture.open({ target, maxAttempts: 3 }))).rejects.toMatchObject({
      reason: 'BROKER_UNREACHABLE',
      performed: 'no',
      message: expect.stringContaining('ECONNREFUSED'),
    });
  });
});
