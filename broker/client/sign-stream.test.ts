// @module-tag heavy

import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ServerDuplexStream } from '@grpc/grpc-js';
import { afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { SvidIssuer, writeSvidFiles } from '../../test/fakes/identity/svid-files.ts';
import { FakeBroker, refusal, statusMessage } from '../../test/fakes/network/fake-broker.ts';
import { openTransport } from './identity/open.ts';
import { SignStream } from './sign-stream.ts';
import type { SvidFiles } from './transport/svid.ts';
import type { Transport, TransportTestHooks } from './transport/transport.ts';

const BROKER = 'spiffe://example.org/lastmile/broker';
const PAYMENTS = 'spiffe://example.org/ns/payments/sa/api';

interface StreamRequest {
  requestId: string;
  sign: { key: string; requestId: Uint8Array; message: Buffer };
  timeoutMs: number;
}
type Stream = ServerDuplexStream<Record<string, unknown>, Record<string, unknown>>;

let issuer: SvidIssuer;
let directory: string;
let files: SvidFiles;
let broker: FakeBroker;
let transport: Transport;
/** Requests in arrival order, each with the stream to respond on. */
let received: { request: StreamRequest; stream: Stream }[];
let arrivals: (() => void)[];

beforeAll(async () => {
  issuer = await SvidIssuer.create();
});
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'sign-stream-'));
  files = writeSvidFiles(directory, await issuer.issue(PAYMENTS), issuer.certificate);
  broker = await FakeBroker.start(await issuer.issue(BROKER), issuer.certificate);
  received = [];
  arrivals = [];
  broker.signStream = (stream) => {
    stream.on('data', (request: unknown) => {
      received.push({ request: request as StreamRequest, stream });
      for (const arrive of arrivals.splice(0)) arrive();
    });
    stream.on('end', () => stream.end());
    // A client disconnect must not fail the test.
    stream.on('error', () => stream.destroy());
  };
});
afterEach(async () => {
  transport.close();
  await broker.stop();
  rmSync(directory, { recursive: true });
});

async function open(maxInFlight: number = 256, testHooks: TransportTestHooks = {}): Promise<SignStream> {
  transport = await openTransport({ target: broker.target, brokerId: BROKER, svid: files }, 4 << 20, {
    backoff: () => 1,
    ...testHooks,
  });
  return new SignStream(transport, maxInFlight);
}

async function arrived(count: number): Promise<void> {
  while (received.length < count) await new Promise<void>((resolve) => arrivals.push(resolve));
}

function sign(stream: SignStream, text: string, options = {}): Promise<string> {
  return stream
    .sign({ key: 'k', algorithm: 'ES256', message: Buffer.from(text), content: 'message' }, options)
    .then((signed) => signed.signature.toString());
}

function answer(index: number): void {
  const { request, stream } = received[index]!;
  stream.write({
    requestId: request.requestId,
    signed: {
      signature: Buffer.from(`signed ${request.sign.message}`),
      version: 1,
      log: { origin: 'o', leafIndex: 1 },
    },
  });
}

function refuse(index: number, reason: string, performed: string): void {
  const { request, stream } = received[index]!;
  stream.write({ requestId: request.requestId, error: statusMessage(reason, 'refused', { performed }) });
}

describe('SignStream', () => {
  it('correlates out-of-order responses on one connection', async () => {
    const stream = await open();
    const all = ['a', 'b', 'c'].map((text) => sign(stream, text));
    await arrived(3);
    for (const index of [2, 0, 1]) answer(index);
    expect(await Promise.all(all)).toEqual(['signed a', 'signed b', 'signed c']);
    expect(broker.accepted).toHaveLength(1);
    await stream.end();
  });

  it('coalesces concurrent requests into few writes, in order and with distinct IDs', async () => {
    let writes = 0;
    const count = (): void => {
      writes += 1;
    };
    subscribe('http2.client.stream.bodyChunkSent', count);
    onTestFinished(() => void unsubscribe('http2.client.stream.bodyChunkSent', count));
    const stream = await open();
    const texts = Array.from({ length: 200 }, (_, number) => String(number));
    const all = texts.map((text) => sign(stream, text));
    await arrived(texts.length);
    for (const index of texts.keys()) answer(index);
    await Promise.all(all);
    expect(received.map(({ request }) => String(request.sign.message))).toEqual(texts);
    const ids = received.map(({ request }) => Buffer.from(request.sign.requestId).toString('hex'));
    expect(new Set(ids.filter((id) => id.length === 32)).size).toBe(texts.length);
    expect(writes).toBeGreaterThan(0);
    expect(writes).toBeLessThan(10);
    await stream.end();
  });

  it('fails one request without affecting the others', async () => {
    const stream = await open();
    const refused = sign(stream, 'a');
    const fine = sign(stream, 'b');
    await arrived(2);
    refuse(0, 'POLICY_DENIED', 'no');
    await expect(refused).rejects.toMatchObject({ reason: 'POLICY_DENIED', code: 'PERMISSION_DENIED' });
    answer(1);
    await expect(fine).resolves.toBe('signed b');
  });

  it('retries transient errors with the same request ID, but not denials', async () => {
    const stream = await open();
    const busy = sign(stream, 'a');
    await arrived(1);
    refuse(0, 'BUSY', 'no');
    await arrived(2);
    answer(1);
    await expect(busy).resolves.toBe('signed a');
    const lost = sign(stream, 'b');
    await arrived(3);
    refuse(2, 'TOKEN_UNREACHABLE', 'unknown');
    await arrived(4);
    answer(3);
    await expect(lost).resolves.toBe('signed b');
    const ids = received.map(({ request }) => Buffer.from(request.sign.requestId).toString('hex'));
    expect(ids).toEqual([ids[0], ids[0], ids[2], ids[2]]);
    expect(ids[0]).not.toBe(ids[2]);
    expect(ids[0]).toHaveLength(32);
    const denied = sign(stream, 'c');
    await arrived(5);
    refuse(4, 'POLICY_DENIED', 'no');
    await expect(denied).rejects.toMatchObject({ reason: 'POLICY_DENIED', performed: 'no' });
    expect(received).toHaveLength(5);
  });

  it('limits in-flight requests to maxInFlight and sends the rest in order', async () => {
    const stream = await open(2);
    const all = ['a', 'b', 'c', 'd'].map((text) => sign(stream, text));
    await arrived(2);
    for (let index = 0; index < 4; index++) {
      await arrived(Math.min(4, index + 2));
      expect(received.length).toBeLessThanOrEqual(index + 2);
      answer(index);
    }
    expect(await Promise.all(all)).toEqual(['signed a', 'signed b', 'signed c', 'signed d']);
    expect(received.map(({ request }) => request.sign.message.toString())).toEqual(['a', 'b', 'c', 'd']);
  });

  it('skips a request that is cancelled while queued', async () => {
    const stream = await open(1);
    const abort = new AbortController();
    const first = sign(stream, 'a');
    const given = sign(stream, 'b', { signal: abort.signal });
    const third = sign(stream, 'c');
    await arrived(1);
    abort.abort();
    await expect(given).rejects.toMatchObject({ reason: 'CANCELLED', performed: 'no' });
    answer(0);
    await arrived(2);
    answer(1);
    expect(await Promise.all([first, third])).toEqual(['signed a', 'signed c']);
  });

  it('sends a deadline per request and times out only that request', async () => {
    const stream = await open();
    const fine = sign(stream, 'b', { deadlineMs: 60_000 });
    // Connect first, so that the handshake does not count against the short deadline.
    await arrived(1);
    const late = sign(stream, 'a', { deadlineMs: 1000 });
    await arrived(2);
    expect(received[0]!.request.timeoutMs).toBeGreaterThan(10_000);
    expect(received[1]!.request.timeoutMs).toBeLessThanOrEqual(1000);
    await expect(late).rejects.toMatchObject({ reason: 'DEADLINE_EXCEEDED', performed: 'unknown' });
    answer(1);
    answer(0);
    await expect(fine).resolves.toBe('signed b');
  });

  it('retries in-flight requests on a new stream when the connection breaks', async () => {
    const stream = await open();
    const lost = sign(stream, 'a');
    await arrived(1);
    broker.cut();
    await arrived(2);
    answer(1);
    await expect(lost).resolves.toBe('signed a');
    const next = sign(stream, 'b');
    await arrived(3);
    answer(2);
    await expect(next).resolves.toBe('signed b');
  });

  it('reports an unknown outcome for in-flight requests when the whole stream fails', async () => {
    const stream = await open();
    const lost = sign(stream, 'a');
    await arrived(1);
    received[0]!.stream.emit('error', refusal('KEY_UNUSABLE', 'no'));
    await expect(lost).rejects.toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'unknown' });
  });

  it('switches to a new connection after SVID renewal while the old one drains', async () => {
    let now = 0;
    const stream = await open(256, { now: () => now });
    const old = sign(stream, 'a');
    await arrived(1);
    writeSvidFiles(directory, await issuer.issue(PAYMENTS), issuer.certificate);
    now = 1000;
    // This call triggers a background check of the files. Later calls use the result.
    await sign(stream, 'b', { deadlineMs: 1 }).catch((error: unknown) =>
      expect(error).toMatchObject({ reason: 'DEADLINE_EXCEEDED' }),
    );
    for (let index = received.length; new Set(broker.acceptedSerials).size < 2; index = received.length) {
      const renewed = sign(stream, 'c');
      await arrived(index + 1);
      answer(index);
      await renewed;
    }
    answer(0);
    await expect(old).resolves.toBe('signed a');
    await stream.end();
  });

  it('does not retry on a connection that has received GOAWAY', async () => {
    const stream = await open();
    const [slow, refused] = [sign(stream, 'a'), sign(stream, 'b')];
    await arrived(2);
    broker.goAway();
    const { stream: draining, request } = received[1]!;
    draining.write({
      requestId: request.requestId,
      error: statusMessage('BUSY', 'ending', { performed: 'no' }),
    });
    await arrived(3);
    expect(received[2]!.stream === draining).toBe(false);
    answer(0);
    answer(2);
    expect(await Promise.all([slow, refused])).toEqual(['signed a', 'signed b']);
    await stream.end();
  });

  it('end() waits for in-flight requests and rejects new ones', async () => {
    const stream = await open();
    const last = sign(stream, 'a');
    await arrived(1);
    const ended = stream.end();
    await expect(sign(stream, 'b')).rejects.toMatchObject({ reason: 'CLIENT_CLOSED', performed: 'no' });
    answer(0);
    await expect(last).resolves.toBe('signed a');
    await ended;
  });

  it('end() opens no connection for an unused stream', async () => {
    const stream = await open();
    await stream.end();
    expect(broker.handshakes).toBe(0);
  });
});

it('sends `emergency` and `waitForApproval` with the request that sets them', async () => {
  const stream = await open();
  const calls = [sign(stream, 'a', { emergency: true, waitForApproval: true }), sign(stream, 'b')];
  await arrived(2);
  for (const { request, stream } of received)
    stream.write({ requestId: request.requestId, signed: { signature: request.sign.message } });
  await Promise.all(calls);
  expect(received.map(({ request }) => request.sign)).toMatchObject([
    { emergency: true, waitForApproval: true },
    { emergency: false, waitForApproval: false },
  ]);
});
