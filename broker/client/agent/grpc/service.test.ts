import { once } from 'node:events';
import { createConnection } from 'node:net';
import type { Readable } from 'node:stream';
import { afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { serveHere } from '../../../../test/fakes/agent/agent.ts';
import { sendFrames, socketClient } from '../../../../test/fakes/agent/agent-grpc.ts';
import { SvidIssuer, writeSvidFiles } from '../../../../test/fakes/identity/svid-files.ts';
import { type Answer, refusal } from '../../../../test/fakes/network/fake-broker.ts';
import { PAYMENTS, TransportFixture } from '../../../../test/fakes/network/transport-fixture.ts';
import { codec, declaredMethods } from '../../../proto/codec.ts';
import type { SignStreamResponse__Output } from '../../../proto/gen/lastmile/v1/SignStreamResponse.ts';
import { LastmileError } from '../../client.ts';
import { fromStatus } from '../../transport/errors.ts';
import { AgentClient } from '../core/agent.ts';
import { GRPC } from './service.ts';
import { callStatus, rpcStatus } from './status.ts';

const SIGN = '/lastmile.v1.KeyUse/Sign';
const REQUEST = { key: 'a/b', algorithm: 'ES256', message: Buffer.from('m') };
const SIGNED = { signature: Buffer.from('signature'), version: 1 };
const encode = (type: string, message: object) => codec(`lastmile.v1.${type}`).encode(message);

let issuer: SvidIssuer;
let fixture: TransportFixture;
let agent: Awaited<ReturnType<typeof serveHere>>;
let client: ReturnType<typeof socketClient>;

async function start(...args: string[]): Promise<void> {
  agent = await serveHere(
    GRPC,
    new AgentClient(await fixture.open({ maxAttempts: 1, deadlineMs: 60_000 })),
    args,
  );
  client = socketClient(agent.socket);
}

function stop(): void {
  client[Symbol.dispose]();
  agent.stop();
}

const sign = (fields = {}, options = {}) =>
  client.call(SIGN, encode('SignRequest', { ...REQUEST, ...fields }), options);

beforeAll(async () => {
  issuer = await SvidIssuer.create();
});
beforeEach(async () => {
  fixture = await TransportFixture.start(issuer);
  fixture.broker.answers.set('Sign', () => SIGNED);
  await start();
});
afterEach(async () => {
  stop();
  await fixture.stop();
});

test('forwards every unary method of KeyUse', async () => {
  const methods = declaredMethods().filter(({ service, streaming }) => service === 'KeyUse' && !streaming);
  const called: string[] = [];
  for (const { name } of methods) {
    fixture.broker.answers.set(name, () => ({ version: called.push(name) }));
    await client.call(`/lastmile.v1.KeyUse/${name}`, Buffer.alloc(0));
  }
  expect(called).toEqual(methods.map(({ name }) => name));
  expect(called).toContain('WatchKeys');
});

test.each(['Encrypt', 'Decrypt', 'ReEncrypt', 'GenerateDataKey'])(
  'forwards the encryption context of %s, and fails if the broker ignores it',
  async (name) => {
    const request = encode(`${name}Request`, { key: 'a/b', encryptionContext: { customer: 'acme' } });
    const call = () => client.call(`/lastmile.v1.KeyUse/${name}`, request);
    fixture.broker.answers.set(name, ({ encryptionContext }) => ({
      encryptionContextBound: encryptionContext.customer === 'acme',
    }));
    expect(codec(`lastmile.v1.${name}Response`).decode(await call()).encryptionContextBound).toBe(true);
    fixture.broker.answers.set(name, () => ({ version: 1 }));
    await expect(call()).rejects.toThrow('ignored the encryption context');
  },
);

test("forwards the caller's request id, emergency flag, context, deadline and cancellation", async () => {
  const arrived = new Promise<Parameters<Answer>>((resolve) =>
    fixture.broker.answers.set('Sign', (request, call) => {
      resolve([request, call]);
      return call.cancelled.then(() => SIGNED);
    }),
  );
  const fields = { requestId: Buffer.alloc(20, 7), emergency: true, context: { tool: 'pay', ticket: 'T-1' } };
  const abort = new AbortController();
  const signing = sign(fields, { deadlineMs: 3_600_000, signal: abort.signal });
  const [request, { deadline, cancelled }] = await arrived;
  expect(request).toMatchObject({ ...REQUEST, ...fields });
  expect(Math.round((Number(deadline) - Date.now()) / 600_000)).toBe(6);
  abort.abort();
  await expect(signing).rejects.toMatchObject({ reason: 'CANCELLED' });
  await cancelled;
});

test('an agent started with --wait-for-approval 0 waits for approval only if the request sets waitForApproval', async () => {
  stop();
  await start('--wait-for-approval', '0');
  fixture.broker.answers.set('Sign', ({ waitForApproval }) => {
    if (waitForApproval) return SIGNED;
    throw refusal('APPROVAL_REQUIRED', 'no', 'ask', { approval: 'a-1', state: 'open' });
  });
  const options = { deadlineMs: 60_000 };
  await expect(sign({}, options)).rejects.toMatchObject({ metadata: { approval: 'a-1' } });
  await expect(sign({ waitForApproval: true }, options)).resolves.toEqual(encode('SignResponse', SIGNED));
  expect(agent.log).toContain('grpc: Sign with a/b: waiting for approval a-1');
});

test.each(['POLICY_DENIED', 'A_NEWER_REASON'])(
  'passes the broker error %s to the caller with its message and metadata, and logs it once',
  async (reason) => {
    fixture.broker.answers.set('Sign', () => Promise.reject(refusal(reason, 'no', 'why', { rule: 'r' })));
    const error = await sign().catch((thrown) => thrown);
    expect(error).toMatchObject({ message: 'why', performed: 'no', metadata: { rule: 'r' } });
    expect(error.metadata.reason ?? error.reason).toBe(reason);
    expect(agent.log).toHaveLength(1);
  },
);

test('tells a stock client not to retry a decryption that has spent a guess', () => {
  const pushbackOf = (metadata: Record<string, string>) =>
    callStatus(
      new LastmileError('TOKEN_UNREACHABLE', 'away', { code: 'UNAVAILABLE', performed: 'unknown', metadata }),
    ).metadata.get('grpc-retry-pushback-ms');
  expect([pushbackOf({ attempts_left: '9' }), pushbackOf({})]).toEqual([['-1'], []]);
});

test('suggests a retry only if the key was not used', () => {
  const detailsOf = (performed: 'no' | 'unknown') =>
    rpcStatus(new LastmileError('RATE_LIMITED', 'slow', { performed, metadata: { retry_after: '2.5s' } }))
      .details;
  const [, retry] = detailsOf('no') as { value: Buffer }[];
  expect(codec('google.rpc.RetryInfo').decode(retry!.value)).toMatchObject({
    retryDelay: { seconds: 2, nanos: 5e8 },
  });
  expect(detailsOf('unknown')).toHaveLength(1);
});

describe('invalid requests', () => {
  const framed = (body: Buffer, length = body.length, flag = 0) => {
    const header = Buffer.from([flag, 0, 0, 0, 0]);
    header.writeUInt32BE(length, 1);
    return Buffer.concat([header, body]);
  };
  const valid = encode('SignRequest', REQUEST);

  test.each([
    ['a truncated message', SIGN, framed(valid.subarray(0, 3)), 3, 'not a valid protobuf'],
    ['a truncated frame', SIGN, framed(valid, 100), 12, 'no request message'],
    ['an oversized frame', SIGN, framed(valid, 3 << 20), 8, 'larger than max'],
    ['a second message', SIGN, Buffer.concat([framed(valid), framed(valid)]), 12, 'second request'],
    [
      'a short request id',
      SIGN,
      framed(encode('SignRequest', { requestId: Buffer.from('x') })),
      3,
      '16 to 64 bytes',
    ],
    ['an unknown method', '/lastmile.v1.KeyUse/Export', framed(valid), 12, 'does not serve'],
    ['a call of another service', '/lastmile.v1.Attestation/Attest', framed(valid), 12, 'does not serve'],
  ])('rejects and logs %s, and serves the next request', async (_name, path, body, code, logged) => {
    expect(await sendFrames(agent.socket, path, body)).toBe(code);
    expect(agent.log[0]).toContain(logged);
    await sign();
  });

  test('logs a connection that is not HTTP/2 and keeps serving', async () => {
    const socket = createConnection(agent.socket);
    socket.write('GET / HTTP/1.1\r\n\r\n');
    await once(socket.resume(), 'close');
    expect(agent.log).toEqual([expect.stringContaining('not HTTP/2')]);
    await sign();
  });
});

test('reports an unreachable broker', async () => {
  await fixture.broker.stop();
  await expect(sign()).rejects.toMatchObject({
    code: 'UNAVAILABLE',
    metadata: { reason: 'BROKER_UNREACHABLE' },
  });
  expect(agent.log).toEqual([expect.stringContaining('BROKER_UNREACHABLE')]);
});

test("fails a sign call with SVID_EXPIRED and logs the error if the agent's SVID has expired", async () => {
  stop();
  const [notBefore, notAfter] = [new Date(Date.now() - 7_200_000), new Date(Date.now() - 3_600_000)];
  writeSvidFiles(
    fixture.directory,
    await issuer.issue(PAYMENTS, { notBefore, notAfter }),
    issuer.certificate,
  );
  await start();
  await expect(sign()).rejects.toMatchObject({ code: 'UNAUTHENTICATED', reason: 'SVID_EXPIRED' });
  expect(agent.log).toEqual([expect.stringContaining('SVID_EXPIRED')]);
});

describe('SignStream', () => {
  const message = (requestId: string, more = {}) =>
    encode('SignStreamRequest', { requestId, sign: REQUEST, ...more });

  function open(...messages: Buffer[]) {
    const stream = client.stream('/lastmile.v1.KeyUse/SignStream');
    const outcomes: Record<string, string> = {};
    stream.on('data', (bytes) => {
      const { requestId, error } = codec<never, SignStreamResponse__Output>(
        'lastmile.v1.SignStreamResponse',
      ).decode(bytes);
      outcomes[requestId] = error ? fromStatus(error).reason : 'signed';
    });
    const code = new Promise((resolve) =>
      stream.on('error', () => undefined).on('status', (status) => resolve(status.code)),
    );
    for (const each of messages) stream.write(each);
    return { stream, outcomes, code };
  }

  beforeEach(() => {
    fixture.broker.signStream = (stream) =>
      stream
        .on(
          'data',
          ({ requestId, sign }) => sign.key !== 'slow' && stream.write({ requestId, signed: SIGNED }),
        )
        .on('end', () => stream.end());
  });

  test('fails an empty or timed-out request without ending the stream', async () => {
    const slow = message('slow', { sign: { ...REQUEST, key: 'slow' }, timeoutMs: 50 });
    const { stream, outcomes, code } = open(message('empty', { sign: null }), slow, message('good'));
    stream.end();
    expect(await code).toBe(0);
    await expect
      .poll(() => outcomes)
      .toEqual({ empty: 'REQUEST_INVALID', slow: 'DEADLINE_EXCEEDED', good: 'signed' });
  });

  test.each([
    ['a malformed message', Buffer.from([10, 9, 1])],
    ['a missing correlation id', message('')],
    ['a long correlation id', message('x'.repeat(65))],
  ])('answers earlier requests, then ends with INVALID_ARGUMENT after %s', async (_name, bad) => {
    const { outcomes, code } = open(message('before'), bad, message('after'));
    expect(await code).toBe(3);
    await expect.poll(() => outcomes).toEqual({ before: 'signed' });
    expect(agent.log).toEqual([expect.stringContaining('REQUEST_INVALID')]);
  });

  test("closes the broker's stream when the caller cancels", async () => {
    const opened = new Promise<Readable>((resolve) => (fixture.broker.signStream = resolve));
    const { stream } = open(message('1'));
    const upstream = await opened;
    stream.cancel();
    await once(upstream.resume(), 'end');
    expect(agent.log).toEqual([expect.stringContaining('CANCELLED')]);
  });
});
