import { Duplex } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { serveFrames } from '../../../broker/client/agent/pkcs11/frames.ts';
import { PKCS11 } from '../../../broker/client/agent/pkcs11/service.ts';
import { serveHere } from '../../fakes/agent/agent.ts';
import {
  ay,
  CALLS,
  connectRpc,
  frame,
  HANDSHAKE,
  mechanism,
  message,
  standInBroker,
  template,
  u32,
  u64,
} from '../../fakes/agent/p11-kit.ts';
import { runsOf } from '../../fakes/runner/property-runs.ts';

const bytes = (maxLength: number) => fc.uint8Array({ maxLength }).map((array) => Buffer.from(array));

/** Valid exchanges on session 1, in which objects 1 and 2 are the EC key and object 5 is the private RSA key. */
const EXCHANGES = [
  [
    message('FindObjectsInit', 1, template(3, 'ec')),
    message('FindObjects', 1, u32(9)),
    message('FindObjectsFinal', 1),
  ],
  [message('GetAttributeValue', 1, 1, ...[2, 3, 64, 0x40000600, 0].map(u32))],
  [message('SignInit', 1, mechanism(0x1041), 1), message('Sign', 1, ay(Buffer.alloc(32)), u32(64))],
  [
    message('SignInit', 1, mechanism(0x43, Buffer.concat([0x250, 2, 32].map(u64))), 5),
    message('SignUpdate', 1, ay('data')),
    message('SignFinal', 1, u32(256)),
  ],
  [message('VerifyInit', 1, mechanism(0x1044), 2), message('Verify', 1, ay('data'), ay(Buffer.alloc(64, 7)))],
  [message('DigestInit', 1, mechanism(0x250)), message('Digest', 1, ay('data'), u32(32))],
  [
    message('GenerateRandom', 1, u32(8)),
    message('GetMechanismInfo', 0, 1),
    message('Login', 1, 1, ay('pin')),
  ],
];

const mutated = (body: Buffer) =>
  fc.oneof(
    { weight: 3, arbitrary: fc.constant(body) },
    fc.nat(body.length).map((length) => body.subarray(0, length)),
    bytes(8).map((tail) => Buffer.concat([body, tail])),
    {
      weight: 3,
      arbitrary: fc
        .tuple(fc.integer({ min: 4, max: body.length - 1 }), fc.nat(255))
        .map(([at, value]) => Buffer.from(body).fill(value, at, at + 1)),
    },
  );
const names = Object.keys(CALLS).filter(
  (name) => !/^(Initialize|Finalize|CloseSession)$/.test(name),
) as (keyof typeof CALLS)[];
const exchange = fc.oneof(
  { weight: 4, arbitrary: fc.constantFrom(...EXCHANGES).chain((bodies) => fc.tuple(...bodies.map(mutated))) },
  fc.tuple(fc.constantFrom(...names), bytes(40)).map(([name, rest]) => [message(name, 1, rest)]),
);

test('every mutated call gets a reply, and none causes an internal error', async () => {
  const broker = standInBroker();
  using agent = await serveHere(PKCS11, broker.client);
  const results = new Set<string>();
  const property = fc.property(fc.array(exchange, { maxLength: 6 }), async (exchanges) => {
    const rpc = await connectRpc(agent.socket);
    await rpc.ok('Initialize', ...HANDSHAKE);
    await rpc.find(await rpc.open(), 3);
    for (const body of exchanges.flat()) results.add((await rpc.send(body)).result);
    expect(results).not.toContain('GENERAL_ERROR');
    expect(await rpc.find(await rpc.open(), 3)).toEqual([1, 5, 3, 7]);
    rpc.socket.destroy();
  });
  await fc.assert(property, { numRuns: runsOf(2000) });
  expect(results.size).toBeGreaterThan(8);
  expect(broker.sign).toHaveBeenCalled();
});

test('parses the same frames for any chunking and any trailing bytes', async () => {
  const property = fc.property(
    fc.array(bytes(50)),
    bytes(30),
    fc.integer({ min: 1, max: 40 }),
    async (bodies, garbage, size) => {
      const socket = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() });
      const seen: Buffer[] = [];
      serveFrames(
        socket,
        (request) => seen.splice(seen.length, 0, request.take(request.remaining)),
        () => undefined,
      );
      const stream = Buffer.concat([Buffer.of(0), ...bodies.map((body) => frame(16, body)), garbage]);
      for (let at = 0; at < stream.length; at += size) socket.emit('data', stream.subarray(at, at + size));
      socket.destroy();
      await nextTurn();
      expect(seen.slice(0, bodies.length)).toEqual(bodies);
    },
  );
  await fc.assert(property, { numRuns: runsOf(2000) });
});
