import { once } from 'node:events';
import { createConnection } from 'node:net';
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { bindSocket } from '../../../broker/api/gateway/parent/listening-sockets.ts';
import { systemTimers } from '../../../hsm-adapters/processes/child-process.ts';
import { createTestPki } from '../../fakes/pki.ts';
import {
  brokerSvid,
  call,
  connect,
  type FakeBroker,
  method,
  openStream,
  startFakeBroker,
  workloadSvid,
} from './edge.ts';

const running: FakeBroker[] = [];
afterEach(async () => {
  await Promise.all(running.splice(0).map((broker) => broker.stop()));
});

async function start(...options: Parameters<typeof startFakeBroker>): Promise<FakeBroker> {
  const broker = await startFakeBroker(...options);
  running.push(broker);
  return broker;
}

describe('a gateway process', () => {
  it("cancels a dead gateway's requests, closes its connections and restarts it on the same port", async () => {
    const broker = await start();
    broker.answer = () => undefined;
    const svid = await workloadSvid(broker.pki);
    const client = connect(broker, svid);
    const pending = call(client, method('Sign').path, Buffer.from('x'));
    await broker.until(() => broker.requests.length === 1);
    const { request, reply } = broker.requests[0]!;
    const { pid } = broker.gateway.processes()[0]!;
    process.kill(pid!, 'SIGKILL');
    expect(await pending).toMatchObject({ error: { code: 14 } });
    await broker.until(() => broker.closed.includes(request.connection) && broker.cancelled.includes(reply));

    await broker.until(() => broker.log.filter((line) => line === 'listening').length === 2);
    broker.answer = (again, answer) => answer.ok(again.payload);
    // The dead process's answer must not reach a request of its successor that has the same number.
    reply.ok(Buffer.from('of the dead'));
    const second = connect(broker, svid);
    expect(await call(second, method('Sign').path, Buffer.from('back'))).toEqual({ ok: Buffer.from('back') });
    expect(broker.requests.at(-1)!.request.connection).not.toBe(request.connection);
    expect(broker.gateway.processes()[0]).toMatchObject({ restarts: 1, isListening: true });
    client.close();
    second.close();
  });

  it('refuses connections until the broker is ready, and then uses the certificates of that moment', async () => {
    const socket = bindSocket({ host: '127.0.0.1', port: 0 });
    const ready = Promise.withResolvers();
    const starting = start({}, 1, undefined, {}, { socket, ready: ready.promise });
    // Two gateways start in turn meanwhile, so the first has had time to listen.
    await start();
    const { pki } = await start();
    const early = createConnection(socket.port, socket.host);
    await expect(once(early, 'connect')).rejects.toMatchObject({ code: 'ECONNREFUSED' });

    const { certificatePem, keyPem } = await brokerSvid(pki);
    ready.resolve({ certificate: certificatePem, key: keyPem, trustBundle: [pki.rootPem] });
    const client = connect(await starting, await workloadSvid(pki), pki.rootPem);
    expect(await call(client, method('Sign').path, Buffer.from('x'))).toEqual({ ok: Buffer.from('x') });
    client.close();
    socket.close();
  });

  it('queues new connections while the gateway restarts', async () => {
    const broker = await start();
    const svid = await workloadSvid(broker.pki);
    process.kill(broker.gateway.processes()[0]!.pid!, 'SIGKILL');
    await broker.until(() => !broker.gateway.processes()[0]!.isListening);
    const client = connect(broker, svid);
    expect(await call(client, method('Sign').path, Buffer.from('x'), 20_000)).toEqual({
      ok: Buffer.from('x'),
    });
    client.close();
  });

  it('replaces a gateway that hangs, but not one that answers', async () => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
    onTestFinished(() => void vi.useRealTimers());
    const broker = await start();
    const svid = await workloadSvid(broker.pki);
    const gateway = () => broker.gateway.processes()[0]!;
    const sign = async () => {
      const client = connect(broker, svid);
      const result = await call(client, method('Sign').path, Buffer.from('x'), 20_000);
      client.close();
      expect(result).toEqual({ ok: Buffer.from('x') });
    };
    const { pid } = gateway();
    for (let i = 0; i < 3; i++) {
      vi.advanceTimersByTime(20_000);
      // The second call's frames follow the answer to the ping.
      await sign();
      await sign();
    }
    expect(gateway()).toMatchObject({ pid, restarts: 0 });

    process.kill(pid!, 'SIGSTOP');
    vi.advanceTimersByTime(21_000);
    expect(gateway().isListening).toBe(false);
    await sign();
    expect(gateway()).toMatchObject({ isListening: true, restarts: 1 });
  });

  it('replaces a gateway that does not acknowledge new limits, and its successor enforces them', async () => {
    const broker = await start({ maxDeadlineMs: 1000 });
    process.kill(broker.gateway.processes()[0]!.pid!, 'SIGSTOP');
    vi.useFakeTimers({ toFake: ['setTimeout'] });
    const confirmed = broker.gateway.setLimits({
      maxConnections: 8,
      maxConnectionsPerAddress: 8,
      maxStreamInFlight: 8,
      maxRequestsPerWorkload: 8,
      maxDeadlineMs: 600_000,
    });
    vi.runAllTimers().useRealTimers();
    await confirmed;
    const client = connect(broker, await workloadSvid(broker.pki));
    await call(client, method('Sign').path, Buffer.from('x'), 300_000);
    expect(Math.ceil((broker.requests[0]!.request.deadline - performance.now()) / 200_000)).toBe(2);
    client.close();
  });

  it('caps the restart delay at one second after repeated crashes', async () => {
    const broker = await start();
    const isListening = () => broker.gateway.processes()[0]!.isListening;
    using after = vi.spyOn(systemTimers, 'after');
    for (let death = 0; death < 8; death++) {
      process.kill(broker.gateway.processes()[0]!.pid!, 'SIGKILL');
      await broker.until(() => !isListening());
      await broker.until(isListening);
    }
    // The default backoff would reach 6.4 s after the eighth crash.
    expect(Math.max(...after.mock.calls.map(([delayMs]) => delayMs))).toBe(1_000);
  });

  it('shares one port between several gateway processes', async () => {
    const broker = await start({}, 2);
    expect(new Set(broker.gateway.processes().map(({ pid }) => pid)).size).toBe(2);
    const svid = await workloadSvid(broker.pki);
    const clients = Array.from({ length: 16 }, () => connect(broker, svid));
    for (const client of clients) {
      expect(await call(client, method('Sign').path, Buffer.from('x'))).toEqual({ ok: Buffer.from('x') });
    }
    expect(new Set(broker.opened.keys()).size).toBe(16);
    for (const client of clients) client.close();
  });

  it.each([1, 2])('refuses a port that another broker is using (%i gateways)', async (count) => {
    const first = await start({}, count);
    await expect(startFakeBroker({ port: first.gateway.port }, count)).rejects.toThrow(
      `127.0.0.1:${first.gateway.port} is in use`,
    );
  });

  it('the control gateway serves Admin and Audit, but not key use', async () => {
    const broker = await start({ role: 'control' });
    const client = connect(broker, await workloadSvid(broker.pki));
    for (const name of ['GetStatus', 'Query']) {
      expect(await call(client, method(name).path, Buffer.from('x'))).toEqual({ ok: Buffer.from('x') });
    }
    for (const name of ['Sign', 'Decrypt']) {
      expect(await call(client, method(name).path, Buffer.from('x'))).toMatchObject({ error: { code: 12 } });
    }
    client.close();
  });

  it('a drain finishes in-flight calls, rejects new ones and exits', async () => {
    const broker = await start();
    broker.answer = () => undefined;
    const client = connect(broker, await workloadSvid(broker.pki));
    const begun = call(client, method('Sign').path, Buffer.from('x'));
    const stream = openStream(client);
    const ended = new Promise<{ code: number }>((resolve) => stream.on('status', resolve));
    stream.on('error', () => undefined);
    const answers: Buffer[] = [];
    stream.on('data', (bytes: Buffer) => answers.push(bytes));
    stream.write(Buffer.from('in the stream'));
    await broker.until(() => broker.requests.length === 2);
    const drained = broker.gateway.drain();
    for (const { reply, payload } of broker.requests) reply.ok(payload);
    expect(await begun).toEqual({ ok: Buffer.from('x') });
    expect((await ended).code).toBe(8);
    expect(answers).toEqual([Buffer.from('in the stream')]);
    await drained;
    expect(broker.gateway.processes()[0]!.pid).toBeUndefined();
    expect(broker.cancelled).toEqual([]);
    expect(await call(client, method('Sign').path, Buffer.from('x'), 500)).toHaveProperty('error');
    client.close();
  });

  it('attributes requests from two workloads at the same IP address to their own client certificates', async () => {
    const pki = await createTestPki({ trustDomain: 'example.org' });
    const broker = await start({}, 1, pki);
    const clients = await Promise.all(
      ['ns/a', 'ns/b'].map(async (path) => connect(broker, await workloadSvid(pki, path))),
    );
    for (const client of clients) await call(client, method('Sign').path, Buffer.from('x'));
    const seen = broker.requests.map(({ request }) =>
      broker.opened.get(request.connection)!.chain[0]!.toString('hex'),
    );
    expect(new Set(seen).size).toBe(2);
    for (const client of clients) client.close();
  });
});
