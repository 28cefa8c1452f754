import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { createServer } from 'node:tls';
import { afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { SvidIssuer } from '../../../test/fakes/identity/svid-files.ts';
import { DEAD_ENDS, type DeadEnd, HangingBalancer } from '../../../test/fakes/network/dead-ends.ts';
import { BROKER, OK, random, TransportFixture } from '../../../test/fakes/network/transport-fixture.ts';
import { SignStream } from '../sign-stream.ts';

let issuer: SvidIssuer;
let fixture: TransportFixture;
beforeAll(async () => {
  issuer = await SvidIssuer.create();
});
beforeEach(async () => {
  fixture = await TransportFixture.start(issuer);
});
afterEach(() => fixture.stop());

const targetOf = ({ port }: { port: number }) => `127.0.0.1:${port}`;
const brokerPort = () => Number(fixture.broker.target.split(':')[1]);
/** Sooner than any limit on connecting, or the keepalive, would end them. */
const socketsEnd = (end: DeadEnd) => vi.waitFor(() => expect(end.clientSockets()).toEqual([]), 3000);
const UNSENT = { reason: 'DEADLINE_EXCEEDED', performed: 'no' };

describe.each(DEAD_ENDS)('a target that %s', (_, start) => {
  it('is left for the next one, even if every deadline is shorter than the limit on connecting', async () => {
    await using end = await start();
    const target = `${targetOf(end)},${fixture.broker.target}`;
    const transport = await fixture.open({ target, deadlineMs: 300 }, { firstTarget: 0 });
    await expect(random(transport)).rejects.toMatchObject(UNSENT);
    await vi.waitFor(() => random(transport), 8000);
    await socketsEnd(end);
  });

  it("loses a closed client's socket, and keeps that of another client", async () => {
    await using end = await start();
    const closed = await fixture.open({ target: targetOf(end), deadlineMs: 100 });
    const other = await fixture.open({ target: targetOf(end), deadlineMs: 100 });
    await expect(random(other)).rejects.toMatchObject(UNSENT);
    await vi.waitFor(() => expect(end.clientSockets()).toHaveLength(1));
    const others = end.clientSockets();
    await expect(random(closed)).rejects.toMatchObject(UNSENT);
    await vi.waitFor(() => expect(end.clientSockets()).toHaveLength(2));
    closed.close();
    expect(end.clientSockets()).toEqual(others);
  });
});

it('dials a single target again if its first handshake gets no answer', async () => {
  await using balancer = await HangingBalancer.start();
  const transport = await fixture.open({ target: targetOf(balancer), deadlineMs: 300 });
  await expect(random(transport)).rejects.toMatchObject(UNSENT);
  const [hung] = balancer.clientSockets();
  balancer.forwardTo(brokerPort());
  await vi.waitFor(() => random(transport), 9000);
  expect(balancer.clientSockets()).not.toContain(hung);
});

it('keeps a patient call waiting for a single target, even without retries', async () => {
  await using balancer = await HangingBalancer.start();
  const transport = await fixture.open({ target: targetOf(balancer), deadlineMs: 60_000, maxAttempts: 1 });
  const accepted = balancer.nextConnection();
  const call = random(transport);
  await accepted;
  balancer.forwardTo(brokerPort());
  expect((await call).random).toEqual(OK.random);
});

it('closes the socket to a server that completes TLS and then sends nothing', async () => {
  const { certificate, key } = await issuer.issue(BROKER);
  await using server = createServer({ cert: certificate, key, ALPNProtocols: ['h2'] });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const transport = await fixture.open({ target: targetOf(server.address() as AddressInfo) });
  const abort = new AbortController();
  const call = random(transport, { signal: abort.signal });
  const [socket]: Socket[] = await once(server, 'secureConnection');
  await once(socket, 'data');
  const ended = new Promise((resolve) => socket.on('error', () => undefined).once('close', resolve));
  abort.abort();
  await expect(call).rejects.toMatchObject({ reason: 'CANCELLED' });
  transport.close();
  await ended;
});

it('lets a running call finish after `close`, however long it takes, and then ends its socket', async () => {
  await using balancer = await HangingBalancer.start();
  balancer.forwardTo(brokerPort());
  const transport = await fixture.open({ target: targetOf(balancer) });
  fixture.broker.answers.set('GenerateRandom', async () => {
    transport.close();
    // Longer than the time that a closed connection gets.
    await new Promise((resolve) => setTimeout(resolve, 600));
    return OK;
  });
  expect((await random(transport)).random).toEqual(OK.random);
  await socketsEnd(balancer);
});

describe('a connection that has gone silent', () => {
  async function silenced(balancer: HangingBalancer) {
    balancer.forwardTo(brokerPort());
    const transport = await fixture.open({ target: targetOf(balancer) });
    await random(transport);
    balancer.hang();
    return transport;
  }

  it('ends with `close`, and so does the probe of its target', async () => {
    await using balancer = await HangingBalancer.start();
    const transport = await silenced(balancer);
    const [connection] = balancer.clientSockets();
    await vi.waitFor(async () => {
      await expect(random(transport, { deadlineMs: 100 })).rejects.toMatchObject({ performed: 'unknown' });
      expect(balancer.clientSockets()).toHaveLength(2);
    }, 9000);
    transport.close();
    expect(balancer.clientSockets()).toEqual([connection]);
    await socketsEnd(balancer);
  });

  it('does not hold up the end of a signing stream', async () => {
    await using balancer = await HangingBalancer.start();
    const transport = await silenced(balancer);
    const stream = new SignStream(transport, 1);
    const signing = stream.sign({ key: 'k', message: Buffer.from('m') }, { deadlineMs: 100 });
    await expect(signing).rejects.toMatchObject({ reason: 'DEADLINE_EXCEEDED' });
    transport.close();
    await Promise.all([stream.end(), socketsEnd(balancer)]);
  });
});
