// This file is long because the Router and HeldRequests tests share one router and its fakes.

import { setImmediate as nextTurn } from 'node:timers/promises';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import type { Place } from '../../../policy/names/share.ts';
import { FakeLog } from '../../../test/fakes/audit/fake-log.ts';
import { API, callerOf, isSettled } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import { HEALTH_CHECK, methodsOf } from '../../base/methods.ts';
import { asFailure, Failure } from '../../common/errors/failure.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import { codec } from '../../proto/codec.ts';
import type { Handler, KeyUseHandlers } from './handler.ts';
import { HeldRequests } from './held-requests.ts';
import { Unreadable } from './messages.ts';
import { Router } from './router.ts';

const CONNECTION = 7;
/** The peer of a copy that is outside its workload's networks. */
const ELSEWHERE = '198.51.100.9:1';
const UNTIED = '198.51.100.7:1';
const PLACE_OF: Record<string, Place> = { [ELSEWHERE]: 'outside', [UNTIED]: 'untied' };
const numberOf = (name: string): number =>
  [...methodsOf('workload'), ...methodsOf('control')].find((method) => method.name === name)!.number;

/** Records the broker's responses to one request. */
class Answer {
  readonly sent: unknown[] = [];
  #arrive: () => void = () => undefined;
  readonly arrived = new Promise<void>((resolve) => {
    this.#arrive = resolve;
  });

  ok(bytes: Uint8Array): void {
    this.sent.push({ ok: Buffer.from(bytes).toString() });
    this.#arrive();
  }

  fail(code: number, message: string, statusBytes: Uint8Array): void {
    const { details } = codec<object, { details: { value: Uint8Array }[] }>('google.rpc.Status').decode(
      statusBytes,
    );
    const info = codec<object, object>('google.rpc.ErrorInfo').decode(details[0]!.value);
    this.sent.push({ code, message, ...info });
    this.#arrive();
  }
}

let log: FakeLog;
let handler: Handler;
let closed: number[];
let internal: [string, unknown][];
let ended: [string, string | undefined][];
let keyUses: object[];
let isServing: boolean;
let router: Router;

beforeEach(() => {
  log = new FakeLog();
  closed = [];
  internal = [];
  ended = [];
  keyUses = [];
  isServing = true;
  handler = async () => Buffer.from('done');
  const unary: Handler = (caller, call, payload) => handler(caller, call, payload);
  router = new Router({
    keyUse: new Proxy({} as KeyUseHandlers, {
      get: (_target, name) =>
        name === 'signStream'
          ? (...[caller, call, deadline, payload, onFailure]: Parameters<KeyUseHandlers['signStream']>) =>
              handler(caller, call(deadline), payload).catch((error: unknown) => {
                onFailure(asFailure(error));
                return Buffer.from('an error of its own');
              })
          : unary,
    }),
    operators: new Map([['/lastmile.v1.Admin/GetStatus', unary]]),
    audit: log,
    placeOf: (_workload, peer) => PLACE_OF[peer] ?? 'inside',
    onOverQuota: (connection) => closed.push(connection),
    onInternalError: (method, error) => internal.push([method, error]),
    notServing: () =>
      isServing ? [] : ['the log cannot be written: /var/lib/x', 'sink ü is behind; 3 wait'],
    onEnd: ({ name }, reason) => ended.push([name, reason]),
    keyUses: { began: (operation) => operation, ended: (use) => keyUses.push(use) },
  });
  router.opened(CONNECTION, callerOf());
});

function ask(name: string, payload: Uint8Array = new Uint8Array(1), connection = CONNECTION): Answer {
  const answer = new Answer();
  const request = { connection, method: numberOf(name), deadline: performance.now() + 60_000, payload };
  router.handle(request, answer);
  return answer;
}

it('endWait hurries a call that waits for approval, and no other', async () => {
  const calls: Call[] = [];
  handler = (_caller, call) => {
    call.waitsForApproval = calls.push(call) < 3;
    return new Promise(() => undefined);
  };
  const [waiting, , working] = [ask('Sign'), ask('Sign'), ask('Sign')] as const;
  await vi.waitFor(() => expect(calls).toHaveLength(3));
  router.endWait(waiting);
  router.endWait(working);
  expect(calls.map(({ isHurried }) => isHurried)).toEqual([true, false, false]);
});

it('reports each key use with its first work for a token and its cause, but no watch or wait for approvers', async () => {
  handler = async (_caller, call) => {
    for (const operation of ['first', 'second']) call.onTokenWork?.(operation);
    throw new Failure('BUSY', 'no room', { because: 'token-overloaded' });
  };
  for (const name of ['Sign', 'SignStream', 'WatchKeys', 'GetStatus']) await ask(name).arrived;
  handler = async (_caller, call) => {
    call.waitsForApproval = true;
    throw new Failure('DEADLINE_EXCEEDED', 'nobody approved');
  };
  await ask('Sign').arrived;
  const use = {
    workload: API,
    begun: 'first',
    reason: 'BUSY',
    cause: 'token-overloaded',
    isCancelled: false,
  };
  expect(keyUses).toMatchObject([use, use]);
});

it('serves reflection only to an authenticated caller', async () => {
  const listServices = Buffer.from([0x3a, 0]);
  const { chain } = await (await createTestPki({ trustDomain: 'example.org' })).issue({
    subject: 'CN=job',
    selfSigned: true,
  });
  router.opened(8, { peer: '192.0.2.1:1', certificate: chain[0]! });
  const known = ask('ServerReflectionInfo', listServices);
  const unknown = ask('ServerReflectionInfo', listServices, 8);
  await Promise.all([known.arrived, unknown.arrived]);
  expect(known.sent).toEqual([{ ok: expect.stringContaining('lastmile.v1.KeyUse') }]);
  expect(unknown.sent).toMatchObject([{ reason: 'CREDENTIAL_MISSING' }]);
});

describe('gRPC health checks', () => {
  const check = (service: string): Answer => {
    const answer = new Answer();
    const payload = codec<object, object>('grpc.health.v1.HealthCheckRequest').encode({ service });
    router.handle({ connection: CONNECTION, method: HEALTH_CHECK.number, deadline: 0, payload }, answer);
    return answer;
  };
  const told = (status: number) => [
    {
      ok:
        Buffer.from(
          codec<object, object>('grpc.health.v1.HealthCheckResponse').encode({ status }),
        ).toString() + (status === 1 ? '' : 'the log cannot be written; sink ? is behind'),
    },
  ];

  it.each([
    ['', true, 1],
    ['', false, 2],
    ['lastmile.v1.KeyUse', false, 2],
    ['lastmile.v1.Admin', false, 1],
    ['lastmile.v1.Audit', false, 1],
  ])('reports the status of service “%s” (key use available: %s)', (service, serves, status) => {
    isServing = serves;
    expect(check(service).sent).toEqual(told(status));
  });

  it('leaves a health check out of the audit log and does not report it as a completed request', () => {
    check('');
    expect([log.entries, log.refusals, ended]).toEqual([[], [], []]);
  });
});

describe('the onEnd callback', () => {
  it('receives the method and the failure reason returned to the caller', async () => {
    await ask('Verify').arrived;
    handler = async () => {
      throw new Failure('POLICY_DENIED', 'no');
    };
    await ask('Verify').arrived;
    await ask('SignStream').arrived;
    handler = async () => {
      throw new Unreadable(new Error('garbage'));
    };
    await ask('Sign').arrived;
    await isSettled(Promise.resolve());
    expect(ended).toEqual([
      ['Verify', undefined],
      ['Verify', 'POLICY_DENIED'],
      ['SignStream', 'POLICY_DENIED'],
      ['Sign', 'REQUEST_INVALID'],
    ]);
  });
});

describe('request dispatch', () => {
  it('passes the connection’s caller, the deadline and the payload to the handler', async () => {
    let seen: [string, number, number] | undefined;
    handler = async (caller, call, payload) => {
      seen = [caller.identity.spiffeId.id, call.deadline, payload.length];
      return Buffer.from('done');
    };
    const before = performance.now();
    const answer = ask('Sign', new Uint8Array(5));
    await answer.arrived;
    expect(answer.sent).toEqual([{ ok: 'done' }]);
    expect(seen![0]).toBe(API);
    expect(seen![1]).toBeGreaterThanOrEqual(before + 60_000);
    expect(seen![2]).toBe(5);
  });

  it('rejects requests on an unauthenticated or closed connection', async () => {
    let calls = 0;
    handler = async () => {
      calls++;
      return new Uint8Array();
    };
    router.closed(CONNECTION);
    for (const connection of [CONNECTION, 8]) {
      const answer = ask('Sign', new Uint8Array(), connection);
      await answer.arrived;
      expect(answer.sent).toMatchObject([
        { code: 16, reason: 'SVID_MISSING', metadata: { performed: 'no' } },
      ]);
    }
    expect(calls).toBe(0);
  });

  it('rejects an unknown or unserved method', async () => {
    const answer = new Answer();
    router.handle({ connection: CONNECTION, method: 250, deadline: 0, payload: new Uint8Array() }, answer);
    const unserved = ask('Freeze');
    await Promise.all([answer.arrived, unserved.arrived]);
    expect(answer.sent).toHaveLength(1);
    expect(unserved.sent).toMatchObject([{ code: 12, reason: 'OPERATION_UNSUPPORTED' }]);
  });

  it('cancelling one request aborts its handler and leaves other requests running', async () => {
    const calls: Call[] = [];
    handler = (_caller, call) => {
      calls.push(call);
      return new Promise((_resolve, reject) =>
        call.addEventListener('abort', () => reject(new Failure('CANCELLED', 'gone'))),
      );
    };
    const [first, second] = [ask('Sign'), ask('Sign')];
    expect(router.openRequests).toBe(2);
    router.cancel(first);
    await first.arrived;
    expect(first.sent).toMatchObject([{ code: 1, reason: 'CANCELLED' }]);
    expect(calls.map(({ aborted }) => aborted)).toEqual([true, false]);
    router.cancel(second);
    await second.arrived;
    expect(await isSettled(second.arrived)).toBe(true);
    expect(router.openRequests).toBe(0);
  });
});

describe('handler errors', () => {
  it.each([
    [new Failure('BUSY', 'later', { performed: 'no' }), 8, 'BUSY', 'no'],
    [new Failure('TOKEN_UNREACHABLE', 'away', { performed: 'unknown' }), 14, 'TOKEN_UNREACHABLE', 'unknown'],
    [new AuditError('AUDIT_UNAVAILABLE', 'the disk of this machine'), 14, 'AUDIT_UNAVAILABLE', 'no'],
    [new AuditError('AUDIT_INCONSISTENT', 'the disk of this machine'), 15, 'AUDIT_INCONSISTENT', 'no'],
    [new AuditError('KEY_UNUSABLE', 'written, not signed'), 9, 'KEY_UNUSABLE', 'no'],
    [Object.assign(new Error('CKR_PIN_INCORRECT'), { code: 7 }), 13, 'INTERNAL', 'unknown'],
    ['a string', 13, 'INTERNAL', 'unknown'],
  ] as const)(
    'maps %s to its gRPC status without leaking details',
    async (error, code, reason, performed) => {
      handler = () => Promise.reject(error);
      const answer = ask('Sign');
      await answer.arrived;
      expect(answer.sent).toMatchObject([{ code, reason, domain: 'lastmile', metadata: { performed } }]);
      expect(JSON.stringify(answer.sent)).not.toMatch(/CKR_|disk of this/);
      expect(internal).toEqual(reason === 'INTERNAL' ? [['/lastmile.v1.KeyUse/Sign', error]] : []);
    },
  );

  it('reports a synchronous throw as an internal error', async () => {
    handler = () => {
      throw new TypeError('a bug');
    };
    const answer = ask('GetStatus');
    await answer.arrived;
    expect(answer.sent).toMatchObject([{ code: 13, message: 'internal error' }]);
    expect(internal).toMatchObject([['/lastmile.v1.Admin/GetStatus', new TypeError('a bug')]]);
  });

  it('reports an internal error in a stream to the operator and keeps the stream open', async () => {
    handler = () => Promise.reject(new TypeError('a bug'));
    const answer = ask('SignStream');
    await answer.arrived;
    expect(answer.sent).toEqual([{ ok: 'an error of its own' }]);
    expect(internal).toMatchObject([['/lastmile.v1.KeyUse/SignStream', new TypeError('a bug')]]);
  });
});

describe('audit log quotas', () => {
  it.each(['Sign', 'SignStream'])(
    'after a call to %s, disconnects a workload that has exceeded its audit log quota, but no other workload',
    async (method) => {
      log.overQuota.add(API);
      router.opened(8, callerOf('spiffe://example.org/ns/quiet'));
      const [flood, quiet] = [ask(method), ask(method, new Uint8Array(1), 8)];
      await Promise.all([flood.arrived, quiet.arrived]);
      await isSettled(flood.arrived);
      expect(closed).toEqual([CONNECTION]);
    },
  );

  it("disconnects a copy that floods from outside the networks, but neither the original nor a role's holder", async () => {
    const peer = '203.0.113.9:1';
    log.overQuota.add(`${API} ${peer}`);
    for (const connection of [8, 9]) router.opened(connection, { ...callerOf(), peer });
    const answers = [ask('Sign'), ask('Sign', new Uint8Array(1), 8), ask('GetStatus', new Uint8Array(1), 9)];
    await Promise.all(answers.map(({ arrived }) => arrived));
    expect(closed).toEqual([8]);
  });
});

describe('the limit on payload bytes of pending requests', () => {
  const megabytes = (count: number) => new Uint8Array(count << 20);

  it("rejects only the workload that exceeds it, until that workload's pending requests are answered", async () => {
    let release = (): void => undefined;
    const held = new Promise<void>((resolve) => {
      release = resolve;
    });
    handler = async () => {
      await held;
      return Buffer.from('done');
    };
    router.opened(8, callerOf('spiffe://example.org/ns/quiet'));
    const waiting = [ask('Sign', megabytes(16)), ask('Sign', megabytes(16))];
    const over = ask('Sign', megabytes(1));
    await over.arrived;
    expect(over.sent).toMatchObject([{ code: 8, reason: 'BUSY', metadata: { performed: 'no' } }]);
    expect(ended).toEqual([[expect.any(String), 'BUSY']]);
    const quiet = ask('Sign', megabytes(16), 8);
    release();
    await Promise.all([...waiting, quiet].map(({ arrived }) => arrived));
    await isSettled(quiet.arrived);
    const after = ask('Sign', megabytes(32));
    await after.arrived;
    expect(after.sent).toEqual([{ ok: 'done' }]);
  });
});

describe("a copy outside its workload's networks", () => {
  beforeEach(() => router.opened(8, { ...callerOf(), peer: ELSEWHERE }));

  it.each([ELSEWHERE, UNTIED])(
    "has its own limit on pending bytes at %s, apart from the original's and a role's",
    async (peer) => {
      router.opened(8, { ...callerOf(), peer });
      const { promise, resolve } = Promise.withResolvers<Buffer>();
      handler = () => promise;
      const copy = [32 << 20, 1].map((bytes) => ask('Sign', new Uint8Array(bytes), 8));
      const others = [ask('Sign'), ask('GetStatus', new Uint8Array(1), 8)];
      resolve(Buffer.from('done'));
      await Promise.all([...copy, ...others].map(({ arrived }) => arrived));
      expect(copy.flatMap(({ sent }) => sent)).toMatchObject([{ ok: 'done' }, { reason: 'BUSY' }]);
      expect(others.flatMap(({ sent }) => sent)).toEqual([{ ok: 'done' }, { ok: 'done' }]);
    },
  );

  it('is reported to handlers and to the gateway', async () => {
    handler = async (_caller, call) => Buffer.from(String(call.isOutside));
    const answers = [ask('Sign', new Uint8Array(1), 8), ask('Sign')];
    await Promise.all(answers.map(({ arrived }) => arrived));
    expect(answers.flatMap(({ sent }) => sent)).toEqual([{ ok: 'true' }, { ok: 'false' }]);
    expect([8, CONNECTION, 99].map((one) => router.placeOf(one, undefined))).toEqual([
      'outside',
      'inside',
      'inside',
    ]);
  });

  it("neither queues nor throttles the original's requests behind its own", async () => {
    vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    for (let i = 0; i < 2_100; i++) ask('GetPublicKey', new Uint8Array(1), 8);
    ask('ListKeys');
    while (ended.length < 2_101) await nextTurn();
    expect(ended.findIndex(([name]) => name === 'ListKeys')).toBeLessThan(64);
    const later = ask('ListKeys');
    while (ended.length < 2_102) await nextTurn();
    expect([later.sent, router.openRequests]).toEqual([[{ ok: 'done' }], 99]);
  });
});

describe('unparsable requests', () => {
  it('counts the rejection in the audit log before responding', async () => {
    handler = () => Promise.reject(new Unreadable(new Error('truncated')));
    const answer = ask('Sign');
    await answer.arrived;
    expect(answer.sent).toMatchObject([{ code: 3, reason: 'REQUEST_INVALID' }]);
    expect(log.refusals).toMatchObject([
      { subject: API, operation: 'KeyUse.Sign', decision: 'deny', reason: 'REQUEST_INVALID' },
    ]);
  });
});

describe('cancelled pending requests', () => {
  it("their payloads count against the workload's limit on pending bytes until their handlers return", async () => {
    let finish: () => void = () => undefined;
    const held = new Promise<void>((resolve) => {
      finish = resolve;
    });
    handler = () => held.then(() => Buffer.from('done'));
    const megabyte = new Uint8Array(1 << 20);
    const waiting = Array.from({ length: 32 }, () => ask('Sign', megabyte));
    const refused = ask('Sign', megabyte);
    await refused.arrived;
    expect(refused.sent).toMatchObject([{ code: 8, reason: 'BUSY' }]);
    // A cancelled request may still be queued and holding its payload.
    for (const answer of waiting) router.cancel(answer);
    const stillRefused = ask('Sign', megabyte);
    await stillRefused.arrived;
    expect(stillRefused.sent).toMatchObject([{ reason: 'BUSY' }]);
    finish();
    await Promise.all(waiting.map(({ arrived }) => arrived));
    const served = ask('Sign', megabyte);
    await served.arrived;
    expect(served.sent).toEqual([{ ok: 'done' }]);
  });
});

describe('the global pending byte limit', () => {
  it("still serves an operator's small request while workloads flood the broker with large ones", async () => {
    const finish: (() => void)[] = [];
    handler = () => new Promise((resolve) => finish.push(() => resolve(Buffer.from('done'))));
    const payload = new Uint8Array(16 << 20);
    for (let i = 0; i < 20; i++) {
      const connection = 100 + (i >> 1);
      router.opened(connection, callerOf(`spiffe://example.org/ns/flood-${connection}`));
      ask('Sign', payload, connection);
    }
    const operator = ask('GetStatus');
    while (finish.length < router.openRequests) await nextTurn();
    for (const one of finish) one();
    await operator.arrived;
    expect(operator.sent).toEqual([{ ok: 'done' }]);
  });
});

describe('rejection throttling', () => {
  it.each([
    ['GetPublicKey', 'refused'],
    ['WatchKeys', 'refused'],
    ['WatchKeys', 'answered at once'],
  ])('delays its responses to a caller that floods it with %s calls that are %s', async (name, how) => {
    vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    if (how === 'refused') handler = () => Promise.reject(new Failure('REQUEST_INVALID', 'no'));
    for (let i = 0; i < 2_100; i++) ask(name);
    while (ended.length < 2_100) await nextTurn();
    expect(router.openRequests).toBe(99);
    vi.advanceTimersByTime(200);
    expect(router.openRequests).toBe(0);
  });

  it('answers thousands of waiting WatchKeys long polls without throttling them', async () => {
    vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    const tell: (() => void)[] = [];
    handler = () => new Promise((resolve) => tell.push(() => resolve(Buffer.from('news'))));
    for (let i = 0; i < 2_100; i++) ask('WatchKeys');
    while (tell.length < 2_100) await nextTurn();
    vi.advanceTimersByTime(10_000);
    for (const one of tell) one();
    while (ended.length < 2_100) await nextTurn();
    expect(router.openRequests).toBe(0);
  });

  it('discards a deliberately delayed denial if its caller cancels, so that later requests do not wait behind it', async () => {
    handler = () => Promise.reject(new Failure('POLICY_DENIED', 'no'));
    // Every caller cancels, as with a deadline of a few milliseconds.
    for (let round = 0; round < 4; round++) {
      const answers = Array.from({ length: 1_500 }, () => ask('Sign', new Uint8Array()));
      while (ended.length < (round + 1) * 1_500) await nextTurn();
      for (const answer of answers) router.cancel(answer);
      expect(router.openRequests).toBe(0);
    }
    const [one, other] = [ask('Sign'), ask('Sign')];
    await Promise.all([one.arrived, other.arrived]);
  });

  it('ends denied requests without a throttling delay if the client has already cancelled them', async () => {
    const refuse: (() => void)[] = [];
    handler = () =>
      new Promise((_resolve, reject) => refuse.push(() => reject(new Failure('POLICY_DENIED', 'no'))));
    const answers = Array.from({ length: 3_000 }, () => ask('Sign', new Uint8Array()));
    while (refuse.length < answers.length) await nextTurn();
    for (const answer of answers) router.cancel(answer);
    for (const now of refuse) now();
    while (ended.length < answers.length) await nextTurn();
    expect(router.openRequests).toBe(0);
  });
});

describe('router shutdown', () => {
  it('wakes long-polling calls, finishes in-flight requests and rejects new ones', async () => {
    handler = (_caller, call) =>
      new Promise((resolve) => call.atAnswerTime(() => resolve(Buffer.from(`hurried: ${call.isHurried}`))));
    const begun = ask('Sign');
    await nextTurn();
    const idle = router.close();
    const late = ask('Sign');
    await idle;
    expect([begun.sent, late.sent]).toMatchObject([
      [{ ok: 'hurried: true' }],
      [{ reason: 'BUSY', metadata: { performed: 'no' } }],
    ]);
  });

  it('fails a Sign call that is still running at forced shutdown with TOKEN_UNREACHABLE and an unknown outcome', async () => {
    handler = () => new Promise(() => undefined);
    const hanging = ask('Sign');
    await nextTurn();
    expect(await isSettled(router.close())).toBe(false);
    router.abandon();
    expect(hanging.sent).toMatchObject([{ reason: 'TOKEN_UNREACHABLE', metadata: { performed: 'unknown' } }]);
  });
});

describe('HeldRequests', () => {
  let held: HeldRequests;
  beforeEach(() => {
    held = new HeldRequests();
    held.opened(1, callerOf());
  });
  const hold = (connection: number, bytes = 1): Answer => {
    const answer = new Answer();
    held.handle(
      { connection, method: numberOf('Sign'), deadline: 42, payload: new Uint8Array(bytes) },
      answer,
    );
    return answer;
  };

  it('passes buffered requests to the router with their original deadline, except cancelled or unauthenticated ones', async () => {
    handler = async (_caller, call) => Buffer.from(String(call.deadline));
    const [cancelled, kept, nobodys] = [hold(1), hold(1), hold(2)];
    held.cancel(cancelled);
    held.releaseTo(router);
    await kept.arrived;
    expect([cancelled.sent, kept.sent, nobodys.sent]).toMatchObject([
      [],
      [{ ok: '42' }],
      [{ reason: 'SVID_MISSING' }],
    ]);
  });

  it('limits the bytes of buffered requests per workload and in total', () => {
    const first = hold(1, 15 << 20);
    expect(hold(1, 1 << 20).sent).toMatchObject([{ reason: 'BUSY', metadata: { performed: 'no' } }]);
    held.cancel(first);
    const refusals = Array.from({ length: 9 }, (_, i) => {
      held.opened(10 + i, callerOf(`${API}-${i}`));
      return hold(10 + i, 15 << 20).sent.length;
    });
    expect(refusals).toEqual([0, 0, 0, 0, 0, 0, 0, 0, 1]);
  });
});
