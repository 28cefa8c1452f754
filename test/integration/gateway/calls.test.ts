import { X509Certificate } from 'node:crypto';
import type { Metadata } from '@grpc/grpc-js';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { codec } from '../../../broker/proto/codec.ts';
import { MAX_FRAME_BYTES } from '../../../hsm-adapters/processes/frame-channel.ts';
import {
  call,
  connect,
  echo,
  type FakeBroker,
  method,
  type Outcome,
  openStream,
  startFakeBroker,
  workloadSvid,
} from './edge.ts';

const status = codec<
  { code: number; message: string },
  { code: number; message: string; details: { value: Uint8Array }[] }
>('google.rpc.Status');

let broker: FakeBroker;
let client: ReturnType<typeof connect>;
beforeAll(async () => {
  broker = await startFakeBroker();
  client = connect(broker, await workloadSvid(broker.pki));
});
afterAll(async () => {
  client.close();
  await broker.stop();
});
beforeEach(() => {
  broker.answer = echo;
  broker.requests.length = 0;
  broker.cancelled.length = 0;
});

function failed(outcome: Outcome): { code: number; details: string; status: Buffer | undefined } {
  if (!('error' in outcome)) throw new Error('was answered');
  const { code, details, metadata } = outcome.error;
  return { code, details, status: metadata.get('grpc-status-details-bin')[0] as Buffer | undefined };
}

describe('a unary call', () => {
  it('forwards the raw payload, method, connection and deadline, and returns the response', async () => {
    const payload = Buffer.from('any bytes at all, even these');
    expect(await call(client, method('Encrypt').path, payload, 5_000)).toEqual({ ok: payload });
    const seen = broker.requests[0]!;
    expect(seen.payload).toEqual(payload);
    expect(seen.request.method).toBe(method('Encrypt').number);
    const peer = broker.opened.get(seen.request.connection)!;
    expect(peer.peer).toMatch(/^127\.0\.0\.1:\d+$/);
    // Node's client sends its root along, and the gateway passes on what it was sent.
    expect(peer.chain.map((der) => new X509Certificate(der).ca)).toEqual([false, true]);
    const left = seen.request.deadline - performance.now();
    expect(left).toBeGreaterThan(0);
    expect(left).toBeLessThanOrEqual(5_000);
  });

  it('carries a message of a megabyte both ways', async () => {
    const payload = Buffer.alloc(1 << 20, 0xa5);
    expect(await call(client, method('Sign').path, payload)).toEqual({ ok: payload });
  });

  it('returns responses that are larger than one frame', async () => {
    broker.answer = ({ payload }, reply) => reply.ok(Buffer.alloc(MAX_FRAME_BYTES + 1, payload));
    const calls = ['abc', 'defgh'].map(async (text) => {
      const outcome = await call(client, method('Sign').path, Buffer.from(text));
      return 'ok' in outcome && Buffer.alloc(MAX_FRAME_BYTES + 1, text).equals(outcome.ok);
    });
    expect(await Promise.all(calls)).toEqual([true, true]);
  });

  it('caps the deadline at the configured maximum', async () => {
    await call(client, method('Sign').path, Buffer.from('x'), 3_600_000);
    expect(broker.requests[0]!.request.deadline - performance.now()).toBeLessThanOrEqual(10_000);
  });

  it('returns a failure with its code, message and details', async () => {
    const details = status.encode({ code: 7, message: 'denied' });
    broker.answer = (_request, reply) => reply.fail(7, 'denied: ünïcode', details);
    expect(failed(await call(client, method('Sign').path, Buffer.from('x')))).toEqual({
      code: 7,
      details: 'denied: ünïcode',
      status: details,
    });
  });

  it.each(['spiffe://example.org/lastmile/broker', 'a name/with a slash'])(
    'rejects a client that uses %s as the TLS server name, and explains that it must be a DNS name, not a SPIFFE ID',
    async (name) => {
      const misled = connect(broker, await workloadSvid(broker.pki), undefined, {
        'grpc.ssl_target_name_override': name,
        'grpc.default_authority': name,
      });
      for (const payload of ['x', 'y'.repeat(100_000)]) {
        const refusal = failed(await call(misled, method('Sign').path, Buffer.from(payload)));
        expect(refusal).toMatchObject({ code: 3, details: expect.stringMatching(/SPIFFE ID.*DNS name/) });
        const [detail] = status.decode(refusal.status!).details;
        expect(Buffer.from(detail!.value).toString()).toContain('REQUEST_INVALID');
      }
      expect(broker.requests).toEqual([]);
      misled.close();
    },
  );

  it('a standard gRPC client retries after the delay that the broker specifies, unless that delay exceeds its deadline', async () => {
    let refusals = 0;
    const answerAfter = (retryAfterMs: number | undefined) => {
      refusals = 0;
      broker.answer = (request, reply) => {
        if (refusals++ > 0) echo(request, reply);
        else reply.fail(8, 'later', status.encode({ code: 8, message: 'later' }), retryAfterMs);
      };
    };
    const retryPolicy = {
      maxAttempts: 3,
      // Its own back-off would take it past its deadline, almost always.
      initialBackoff: '3600s',
      maxBackoff: '3600s',
      backoffMultiplier: 1,
      retryableStatusCodes: ['RESOURCE_EXHAUSTED'],
    };
    const retrying = connect(broker, await workloadSvid(broker.pki), undefined, {
      'grpc.enable_retries': 1,
      'grpc.service_config': JSON.stringify({ methodConfig: [{ name: [{}], retryPolicy }] }),
    });
    answerAfter(20);
    expect(await call(retrying, method('Sign').path, Buffer.from('x'))).toEqual({ ok: Buffer.from('x') });
    expect(refusals).toBe(2);
    // The delay exceeds the deadline, so the caller gets the real error immediately instead of a timeout.
    answerAfter(3_600_000);
    expect(failed(await call(retrying, method('Sign').path, Buffer.from('x')))).toMatchObject({
      code: 8,
      details: 'later',
    });
    retrying.close();
  });

  it('cancels a timed-out call in the broker, and ignores its late response', async () => {
    broker.answer = () => undefined;
    // Connect first, so that the handshake does not count against the deadline.
    await new Promise((resolve) => client.waitForReady(Number.POSITIVE_INFINITY, resolve));
    const outcome = call(client, method('Sign').path, Buffer.from('x'), 1000);
    expect(failed(await outcome).code).toBe(4);
    await broker.until(() => broker.cancelled.length === 1);
    const { reply } = broker.requests[0]!;
    expect(broker.cancelled[0]).toBe(reply);
    reply.ok(Buffer.from('too late'));
    broker.answer = echo;
    expect(await call(client, method('Sign').path, Buffer.from('next'))).toEqual({ ok: Buffer.from('next') });
  });

  it('the gateway rejects a message that is too large to forward to the broker with REQUEST_INVALID', async () => {
    const refusal = failed(await call(client, method('Sign').path, Buffer.alloc(MAX_FRAME_BYTES)));
    expect(refusal.code).toBe(3);
    expect(status.decode(refusal.status!)).toMatchObject({ code: 3, message: refusal.details });
    expect(Buffer.from(status.decode(refusal.status!).details[0]!.value).toString()).toContain(
      'REQUEST_INVALID',
    );
    expect(broker.requests).toHaveLength(0);
  });

  it('rejects a 5 MiB message and keeps the connection usable', async () => {
    const refusal = failed(await call(client, method('Sign').path, Buffer.alloc(5 << 20)));
    expect(refusal).toMatchObject({ code: 3, details: expect.stringContaining('larger than 1 MiB') });
    expect(await call(client, method('Sign').path, Buffer.from('x'))).toEqual({ ok: Buffer.from('x') });
  });

  it.each(['Freeze', 'GetStatus', 'Query'])(
    'does not serve the operator method %s to workloads',
    async (name) => {
      expect(failed(await call(client, method(name).path, Buffer.alloc(0))).code).toBe(12);
      expect(broker.requests).toHaveLength(0);
    },
  );

  it('rejects a call with no message or two messages', async () => {
    const asIs = (bytes: Buffer) => bytes;
    for (const count of [0, 2]) {
      const code = await new Promise((resolve) => {
        const many = client.makeClientStreamRequest(method('Sign').path, asIs, asIs, (error) =>
          resolve(error?.code),
        );
        for (let i = 0; i < count; i++) many.write(Buffer.from('x'));
        many.end();
      });
      expect(code, `${count} messages`).toBe(3);
    }
  });
});

describe('SignStream', () => {
  it('forwards messages individually and returns responses in completion order', async () => {
    const held: (() => void)[] = [];
    broker.answer = (request, reply) => {
      const bytes = Buffer.from(request.payload);
      held.push(() => reply.ok(bytes));
      if (held.length === 3) for (const answer of held.reverse()) answer();
    };
    const stream = openStream(client);
    const answers: string[] = [];
    stream.on('data', (bytes: Buffer) => answers.push(bytes.toString()));
    for (const text of ['one', 'two', 'three']) stream.write(Buffer.from(text));
    stream.end();
    await new Promise((resolve) => stream.on('status', resolve));
    expect(answers).toEqual(['three', 'two', 'one']);
    expect(new Set(broker.requests.map(({ request }) => request.method))).toEqual(
      new Set([method('SignStream').number]),
    );
  });

  it('closes only after the last response is sent', async () => {
    broker.answer = () => undefined;
    const stream = openStream(client);
    let answered = 0;
    stream.on('data', () => answered++);
    const ended = new Promise<{ code: number }>((resolve) => stream.on('status', resolve));
    stream.write(Buffer.from('slow'));
    stream.end();
    await broker.until(() => broker.requests.length === 1);
    expect(
      await Promise.race([ended, call(client, method('Verify').path, Buffer.from('x'), 300)]),
    ).toHaveProperty('error');
    broker.requests[0]!.reply.ok(Buffer.from('done'));
    expect((await ended).code).toBe(0);
    expect(answered).toBe(1);
  });

  it('limits in-flight messages, and resumes as they complete', async () => {
    broker.answer = () => undefined;
    const stream = openStream(client);
    let answered = 0;
    stream.on('data', () => answered++);
    const total = 300;
    for (let i = 0; i < total; i++) stream.write(Buffer.from(`message ${i}`));
    stream.end();
    await broker.until(() => broker.requests.length === 64);
    // A round trip through the same gateway flushes any earlier messages.
    broker.answer = (request, reply) => {
      if (request.method === method('Verify').number) echo(request, reply);
    };
    await call(client, method('Verify').path, Buffer.from('x'));
    const ours = () =>
      broker.requests.filter(({ request }) => request.method === method('SignStream').number);
    expect(ours()).toHaveLength(64);
    broker.answer = echo;
    for (const { reply, payload } of ours()) reply.ok(payload);
    await new Promise((resolve) => stream.on('status', resolve));
    expect(ours()).toHaveLength(total);
    expect(answered).toBe(total);
  });

  it('applies backpressure to a stream that stops reading, and serves other clients', async () => {
    // The answers are far larger than what HTTP/2 lets wait at a client that does not read.
    broker.answer = (_request, reply) => reply.ok(Buffer.alloc(64 * 1024));
    const other = connect(broker, await workloadSvid(broker.pki, 'ns/other/sa/api'));
    const stream = openStream(other);
    stream.pause();
    for (let i = 0; i < 1000; i++) stream.write(Buffer.from('x'));
    await broker.until(() => broker.requests.length >= 64);
    for (let i = 0; i < 20; i++) await call(client, method('Sign').path, Buffer.from('y'));
    const fromStream = broker.requests.filter(
      ({ request }) => request.method === method('SignStream').number,
    );
    // 64 held back in the gateway, and what fits into the client's windows and buffers.
    expect(fromStream.length).toBeLessThan(200);
    stream.on('error', () => undefined);
    stream.cancel();
    other.close();
    // The gateway may forward more messages until the connection closes, and the next test would count them.
    await broker.until(() => broker.closed.includes(fromStream[0]!.request.connection));
  });

  it('cancels all pending requests when the stream is cancelled', async () => {
    broker.answer = () => undefined;
    const stream = openStream(client);
    stream.on('error', () => undefined);
    for (let i = 0; i < 10; i++) stream.write(Buffer.from('x'));
    await broker.until(() => broker.requests.length === 10);
    stream.cancel();
    // A cancellation from an earlier test may still arrive.
    const replies = broker.requests.map(({ reply }) => reply);
    await broker.until(() => replies.every((reply) => broker.cancelled.includes(reply)));
    expect(broker.cancelled.filter((reply) => replies.includes(reply))).toHaveLength(10);
  });

  it('fails the stream when the broker cannot decode a message', async () => {
    broker.answer = (_request, reply) =>
      reply.fail(3, 'malformed', status.encode({ code: 3, message: 'malformed' }));
    const stream = openStream(client);
    stream.on('error', () => undefined);
    stream.resume();
    const ended = new Promise<{ code: number; metadata: Metadata }>((resolve) =>
      stream.on('status', resolve),
    );
    stream.write(Buffer.from('garbage'));
    const { code, metadata } = await ended;
    expect(code).toBe(3);
    expect(metadata.get('grpc-status-details-bin')).toHaveLength(1);
  });
});
