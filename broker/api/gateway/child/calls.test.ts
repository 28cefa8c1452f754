// This file is long because all per-call resource tests share its grpc-js fake.

import { EventEmitter } from 'node:events';
import type { ServerHttp2Stream } from 'node:http2';
import type { Metadata, ServerInterceptingCallInterface } from '@grpc/grpc-js';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { methodsOf } from '../../../base/methods.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { encodeStatus, wireStatus } from '../../wire/status.ts';
import { type GatewayConfiguration, GatewayFrame, REQUEST_HEADER_BYTES } from '../protocol.ts';
import { Calls } from './calls.ts';
import type { Connection } from './listener.ts';
import { MemoryQuota, Workload } from './workload.ts';

type Started = Parameters<ServerInterceptingCallInterface['start']>[0];
type Status = Parameters<ServerInterceptingCallInterface['sendStatus']>[0];

class FakeStream extends EventEmitter {
  readableLength = 0;
  writableCorked = 0;

  cork(): void {
    this.writableCorked += 1;
  }

  uncork(): void {
    this.writableCorked -= 1;
  }
}

/** A test-controlled grpc-js call and its underlying HTTP/2 stream. */
class FakeCall {
  readonly stream = new FakeStream();
  listener: Started | undefined;
  readonly messages: { bytes: Buffer; taken: () => void }[] = [];
  readonly statuses: Status[] = [];
  reads = 0;
  start = (listener: Started) => {
    this.listener = listener;
    listener.onReceiveMetadata(undefined as unknown as Metadata);
  };
  startRead = () => {
    this.reads += 1;
  };
  sendMetadata = () => undefined;
  sendMessage = (bytes: Buffer, taken: () => void) => this.messages.push({ bytes, taken });
  sendStatus = (status: Status) => this.statuses.push(status);
  getConnectionInfo = () => ({});
  getDeadline = () => Number.POSITIVE_INFINITY;

  /** Delivers the first `bytes` bytes of a message of length `of`. */
  arrive(bytes: number, of = bytes): void {
    const head = Buffer.alloc(5);
    head.writeUInt32BE(of, 1);
    this.stream.emit('data', Buffer.concat([head, Buffer.alloc(bytes)]));
  }

  receive(text: string): void {
    if (this.reads === 0) throw new Error('was not asked for a message');
    this.arrive(text.length);
    this.reads -= 1;
    this.listener!.onReceiveMessage(Buffer.from(text));
  }
}

const IN_FLIGHT = 4;
const MOST = 100;
let sent: { type: number; id: number; payload: Buffer }[];
let pendingBytes: number;
let destroyed: boolean;
let calls: Calls;
let held: MemoryQuota;
let workload: Workload;
let connection: Omit<Connection, 'workload'> & { workload: Workload };
let arriving: FakeCall;
let left: unknown[];

afterEach(() => vi.useRealTimers());
const retireSoon = vi.fn(() => 300);

beforeEach(() => {
  // Time advances only when a test advances it.
  vi.useFakeTimers({ toFake: ['performance', 'Date', 'setTimeout', 'clearTimeout'] });
  const ofWorkload = MemoryQuota.ofAll().ofWorkload();
  held = ofWorkload.ofConnection();
  workload = new Workload('spiffe://example.org/a', ofWorkload, {
    maxRequestsPerWorkload: MOST,
    maxStreamsPerConnection: 256,
  });
  sent = [];
  retireSoon.mockClear();
  left = [];
  pendingBytes = 0;
  destroyed = false;
  connection = {
    number: 7,
    hasSentRequest: false,
    held,
    workload,
    socket: { destroy: () => (destroyed = true) },
  } as unknown as typeof connection;
  calls = new Calls(
    { maxStreamInFlight: IN_FLIGHT, maxDeadlineMs: 1_000 } as GatewayConfiguration,
    {
      send: (type, id, ...parts) => {
        sent.push({ type, id, payload: Buffer.concat(parts) });
      },
      get pendingBytes() {
        return pendingBytes;
      },
    },
    { find: () => connection },
    {
      take: () => ({ stream: arriving.stream as unknown as ServerHttp2Stream, headerBytes: 100 }),
      leave: (stream) => void left.push(stream),
    },
    { retireSoon },
  );
});

const methods = new Map(methodsOf('workload').map((method) => [method.path, method]));

function begin(name: 'Sign' | 'SignStream' | 'WatchKeys' | 'ServerReflectionInfo'): FakeCall {
  const call = new FakeCall();
  arriving = call;
  const { path } = methodsOf('workload').find((method) => method.name === name)!;
  const intercepted = calls.interceptor(methods)(
    { path } as Parameters<ReturnType<Calls['interceptor']>>[0],
    call as unknown as ServerInterceptingCallInterface,
  );
  intercepted.start(undefined as unknown as Started);
  return call;
}

function unary(name: 'Sign' | 'WatchKeys' = 'Sign'): FakeCall {
  const call = begin(name);
  call.receive('request');
  call.listener!.onReceiveHalfClose();
  return call;
}

const requests = () => sent.filter(({ type }) => type === GatewayFrame.Request);
const cancels = () => sent.filter(({ type }) => type === GatewayFrame.Cancel).map(({ id }) => id);

it('reads one reflection message at a time, and reserves memory for its response until the client has read it', () => {
  const call = begin('ServerReflectionInfo');
  call.receive('x');
  calls.reply(requests()[0]!.id, Buffer.alloc(50_000));
  expect(call.reads).toBe(0);
  expect(held.bytes).toBeGreaterThan(50_000);
  call.messages[0]!.taken();
  expect(call.reads).toBe(1);
  expect(held.bytes).toBeLessThan(10_000);
});

it('reports calls rejected for overload to the broker as one aggregated count', () => {
  for (let i = 0; i < MOST + 3; i++) begin('Sign');
  calls.sweep(performance.now());
  calls.sweep(performance.now());
  const { number } = methods.get('/lastmile.v1.KeyUse/Sign')!;
  expect(sent.filter(({ type }) => type === GatewayFrame.Shed)).toEqual([
    { type: GatewayFrame.Shed, id: 3, payload: Buffer.concat([Buffer.of(number), Buffer.from('BUSY')]) },
  ]);
});

describe('unary calls', () => {
  it('forwards a call to the broker as a frame with the connection number, method, remaining time and payload', () => {
    unary();
    const { payload } = requests()[0]!;
    expect(payload.readUInt32BE(0)).toBe(7);
    expect(payload.readUInt8(4)).toBe(methods.get('/lastmile.v1.KeyUse/Sign')!.number);
    expect(payload.readUInt32BE(5)).toBe(1_000);
    expect(payload.subarray(REQUEST_HEADER_BYTES).toString()).toBe('request');
  });

  it('cancels an unanswered request shortly after its deadline', () => {
    const call = unary();
    calls.sweep(performance.now() + 1_900);
    expect(call.statuses).toEqual([]);
    calls.sweep(performance.now() + 2_100);
    expect(call.statuses).toMatchObject([{ code: 4 }]);
    expect(cancels()).toEqual([requests()[0]!.id]);
    calls.reply(requests()[0]!.id, Buffer.from('late'));
    expect(call.messages).toEqual([]);
  });

  it('rejects a request immediately when the pipe to the broker is full', () => {
    pendingBytes = 1 << 30;
    expect(unary().statuses).toMatchObject([{ code: 8 }]);
    expect(requests()).toEqual([]);
  });

  it('the gateway sends the broker no cancellation when a call closes after its response was sent', () => {
    const call = unary();
    calls.reply(requests()[0]!.id, Buffer.from('answer'));
    call.listener!.onCancel();
    expect(cancels()).toEqual([]);
    expect(call.statuses).toMatchObject([{ code: 0 }]);
  });
});

describe('streaming calls', () => {
  it('pauses reading at the in-flight limit, counting responses the client has not read', () => {
    const call = begin('SignStream');
    for (let i = 0; i < IN_FLIGHT; i++) call.receive(`${i}`);
    expect(call.reads).toBe(0);
    for (const { id } of requests()) calls.reply(id, Buffer.from('answer'));
    expect(call.reads, 'answered, not taken').toBe(0);
    call.messages[0]!.taken();
    expect(call.reads).toBe(1);
  });

  it('holds back responses that arrive together until the next tick, so that they share one write', async () => {
    const call = begin('SignStream');
    for (let i = 0; i < IN_FLIGHT; i++) call.receive(`${i}`);
    for (const { id } of requests()) calls.reply(id, Buffer.from('answer'));
    expect(call.messages).toHaveLength(IN_FLIGHT);
    expect(call.stream.writableCorked).toBe(1);
    await new Promise((resolve) => process.nextTick(resolve));
    expect(call.stream.writableCorked).toBe(0);
  });

  it('pauses reading while the pipe to the broker is full, then resumes', () => {
    const call = begin('SignStream');
    pendingBytes = 1 << 30;
    call.receive('x');
    expect(call.reads).toBe(0);
    calls.sweep(performance.now());
    expect(call.reads).toBe(0);
    pendingBytes = 0;
    calls.sweep(performance.now());
    expect(call.reads).toBe(1);
  });

  it('disconnects a client that reads no response for 30 seconds', () => {
    const call = begin('SignStream');
    call.receive('x');
    calls.reply(requests()[0]!.id, Buffer.from('answer'));
    calls.sweep(performance.now() + 29_000);
    expect(destroyed).toBe(false);
    calls.sweep(performance.now() + 31_000);
    expect(destroyed).toBe(true);
  });

  it('does not time out the connection of an idle client that has read every response', () => {
    const call = begin('SignStream');
    call.receive('x');
    calls.reply(requests()[0]!.id, Buffer.from('answer'));
    call.messages[0]!.taken();
    calls.sweep(performance.now() + 3_600_000);
    expect(destroyed).toBe(false);
  });

  it('cancels the other requests when one message fails the stream', () => {
    const call = begin('SignStream');
    for (const text of ['a', 'b', 'c']) call.receive(text);
    const [a, b, c] = requests().map(({ id }) => id);
    calls.fail(b!, Buffer.from([3, 255, 255, 255, 255, 0, 3, ...Buffer.from('bad'), 8, 3]));
    expect(call.statuses).toMatchObject([{ code: 3, details: 'bad' }]);
    expect(cancels()).toEqual([a, c]);
    calls.reply(a!, Buffer.from('late'));
    expect(call.messages).toEqual([]);
  });

  it('rejects a new stream while the gateway drains', () => {
    calls.drain();
    const call = begin('SignStream');
    expect(call.statuses).toMatchObject([{ code: 8 }]);
    expect(call.reads).toBe(0);
  });
});

describe('gateway memory quotas', () => {
  const MIB = 1 << 20;
  const REQUEST_INVALID = 3;
  const DEADLINE_EXCEEDED = 4;
  const RESOURCE_EXHAUSTED = 8;

  it('rejects an over-quota message from its length prefix, before buffering it', () => {
    const first = Array.from({ length: 7 }, () => begin('Sign'));
    for (const call of first) call.arrive(1, 2 * MIB);
    const late = begin('Sign');
    late.arrive(1, 2 * MIB);
    expect(first.flatMap(({ statuses }) => statuses)).toEqual([]);
    expect(late.statuses).toMatchObject([{ code: RESOURCE_EXHAUSTED }]);
    expect(held.bytes).toBeLessThan(15 * MIB);
    for (const call of [...first, late]) call.listener!.onCancel();
    expect(held.bytes).toBe(0);
  });

  it("counts a stream's unread bytes and declared message lengths against the memory quota", () => {
    const stream = begin('SignStream');
    stream.stream.readableLength = 60_000;
    calls.sweep(performance.now());
    expect(held.bytes).toBeGreaterThan(60_000);
    stream.arrive(1, 2 * MIB);
    expect(held.bytes).toBeGreaterThan(2 * MIB);
    stream.listener!.onCancel();
    expect(held.bytes).toBe(0);
  });

  it('counts a compressed message against the quota at its maximum decompressed size', () => {
    const call = begin('Sign');
    call.stream.emit('data', Buffer.from([1, 0, 0, 16, 0]));
    expect(held.bytes).toBeGreaterThan(3 * MIB);
  });

  it('rejects an oversized length prefix immediately as invalid', () => {
    const call = begin('Sign');
    call.arrive(1, 0xffffffff);
    expect(call.statuses).toMatchObject([{ code: REQUEST_INVALID }]);
    expect(held.bytes).toBeLessThan(MIB);
  });

  it('does not forward a rejected request when more data arrives', () => {
    const call = begin('Sign');
    call.receive('one');
    call.arrive(3);
    call.listener!.onReceiveMessage(Buffer.from('two'));
    call.listener!.onReceiveHalfClose();
    expect(call.statuses).toMatchObject([{ code: REQUEST_INVALID }]);
    expect(requests()).toEqual([]);
  });

  it.each(['Sign', 'SignStream'] as const)(
    'does not count data against the quota if it arrives after %s is cancelled',
    (name) => {
      const call = begin(name);
      call.listener!.onCancel();
      for (let late = 0; late < 3; late++) call.arrive(10, MIB / 2);
      expect(held.bytes).toBe(0);
    },
  );

  it('does not forward a request when grpc-js reports half-close after cancellation', () => {
    const call = begin('Sign');
    call.receive('request');
    call.listener!.onCancel();
    call.listener!.onReceiveHalfClose();
    expect(requests()).toEqual([]);
  });

  it('counts unread responses against the quota, and disconnects a client that reads none', () => {
    const call = unary();
    calls.reply(requests()[0]!.id, Buffer.alloc(MIB));
    expect(held.bytes).toBeGreaterThan(MIB);
    calls.sweep(performance.now() + 31_000);
    expect(destroyed).toBe(true);
    call.listener!.onCancel();
    expect(held.bytes).toBe(0);
  });

  it.each(['Sign', 'SignStream'] as const)(
    "times out a partly received %s message, measuring from the arrival of the call's headers",
    (name) => {
      const call = begin(name);
      call.arrive(1, 10);
      calls.sweep(performance.now() + 900);
      expect(call.statuses).toEqual([]);
      calls.sweep(performance.now() + 1_100);
      expect(call.statuses).toMatchObject([{ code: DEADLINE_EXCEEDED }]);
      call.listener!.onCancel();
      expect(left, 'the rest is not waited for').toEqual([call.stream]);
    },
  );

  it('does not time out a stream that is idle between messages', () => {
    const call = begin('SignStream');
    call.receive('x');
    calls.reply(requests()[0]!.id, Buffer.from('answer'));
    call.messages[0]!.taken();
    calls.sweep(performance.now() + 3_600_000);
    expect(call.statuses).toEqual([]);
  });
});

describe('WatchKeys long polls', () => {
  const statuses = (watches: readonly FakeCall[]) => watches.map((call) => call.statuses[0]?.code);

  it('limits watches separately from requests', () => {
    workload.connections = 1;
    const watches = Array.from({ length: 5 }, () => begin('WatchKeys'));
    expect(statuses(watches)).toEqual([undefined, undefined, undefined, undefined, 8]);
    expect(workload.requests).toBe(0);
    for (const call of watches) call.listener!.onCancel();
    expect(unary('WatchKeys').statuses).toEqual([]);
  });

  it("limits one workload to half of the gateway's concurrent WatchKeys calls, so that another workload can still make one", () => {
    workload.connections = 4_096;
    for (let i = 0; i < 2_100; i++) unary('WatchKeys');
    expect(requests()).toHaveLength(2_048);
    workload = new Workload('spiffe://example.org/b', MemoryQuota.ofAll().ofWorkload(), {
      maxRequestsPerWorkload: MOST,
      maxStreamsPerConnection: 256,
    });
    workload.connections = 1;
    connection.workload = workload;
    unary('WatchKeys');
    expect(requests()).toHaveLength(2_049);
  });

  it('closes watches immediately when the gateway drains', () => {
    workload.connections = 1;
    const [watch, request] = [unary('WatchKeys'), unary()];
    calls.drain();
    expect(statuses([watch, request])).toEqual([8, undefined]);
  });
});

describe('a flood from one workload', () => {
  const RESOURCE_EXHAUSTED = 8;

  it('rejects calls over the workload limit until a slot is released', () => {
    const first = Array.from({ length: MOST }, unary);
    expect(first.flatMap(({ statuses }) => statuses)).toEqual([]);
    const late = begin('Sign');
    expect(late.statuses).toMatchObject([{ code: RESOURCE_EXHAUSTED }]);
    late.listener!.onCancel();
    first[0]!.listener!.onCancel();
    expect(unary().statuses).toEqual([]);
  });

  it('pauses streams at the workload limit and resumes them as slots are released', () => {
    const stream = begin('SignStream');
    for (let i = 0; i < MOST; i++) unary();
    stream.receive('x');
    expect(stream.reads, 'full').toBe(0);
    calls.reply(requests()[0]!.id, Buffer.from('answer'));
    workload.end(connection);
    workload.end(connection);
    expect(stream.reads).toBe(1);
  });

  it('does not delay another workload when the broker is slow', () => {
    pendingBytes = 1 << 20;
    for (let i = 0; i < 50; i++) unary();
    workload = new Workload('spiffe://example.org/b', MemoryQuota.ofAll().ofWorkload(), {
      maxRequestsPerWorkload: MOST,
      maxStreamsPerConnection: 256,
    });
    connection.workload = workload;
    unary();
    expect(requests()).toEqual([]);
    pendingBytes = 0;
    vi.runOnlyPendingTimers();
    expect(requests()).toHaveLength(51);
    expect(requests().findIndex(({ id }) => id === 51)).toBeLessThanOrEqual(1);
  });

  it('discards requests that are cancelled before they reach the broker', () => {
    pendingBytes = 1 << 20;
    const given = Array.from({ length: 50 }, () => unary());
    const kept = unary();
    for (const call of given) call.listener!.onCancel();
    expect(cancels(), 'the broker has never heard of them').toEqual([]);
    calls.sweep(performance.now());
    expect(calls.unsent).toBe(1);
    pendingBytes = 0;
    vi.runOnlyPendingTimers();
    expect(requests().map(({ id }) => id)).toEqual([51]);
    kept.listener!.onCancel();
    expect(cancels()).toEqual([51]);
  });
});

describe('a failure that sends the caller to another member', () => {
  function failWith(failure: Failure) {
    const call = begin('SignStream');
    call.receive('x');
    const status = wireStatus(failure);
    const header = Buffer.alloc(7);
    header.writeUInt8(status.code);
    header.writeInt32BE(900, 1);
    calls.fail(requests()[0].id, Buffer.concat([header, encodeStatus(status)]));
    return Number(call.statuses[0].metadata.get('grpc-retry-pushback-ms')[0]);
  }

  it('retires the connection, and times the retry just after the GOAWAY', () => {
    const pushbackMs = failWith(new Failure('TOKEN_UNREACHABLE', 'go', { because: 'key-served-elsewhere' }));
    expect(retireSoon).toHaveBeenCalledWith(connection);
    expect(pushbackMs).toBeGreaterThanOrEqual(400);
    expect(pushbackMs).toBeLessThanOrEqual(500);
  });

  it('is told from another outage by its cause, and not by its message', () => {
    expect(failWith(new Failure('TOKEN_UNREACHABLE', 'cause key-served-elsewhere'))).toBe(900);
    expect(retireSoon).not.toHaveBeenCalled();
  });
});
