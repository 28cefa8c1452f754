/** Fuzzes the SSH agent's framing and parsers, with a fixed seed. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { describeData, parseRequest, SshRequestError } from '../../../broker/client/agent/ssh/messages.ts';
import { SSH } from '../../../broker/client/agent/ssh/service.ts';
import { sshString, sshStrings } from '../../../broker/proto/ssh-format.ts';
import { serveHere } from '../../fakes/agent/agent.ts';
import { clientWith, keyVersion, LIST, signRequest, sshClient } from '../../fakes/agent/ssh-agent.ts';
import { runsOf } from '../../fakes/runner/property-runs.ts';

const key = keyVersion(1);
const bytes = fc.uint8Array({ maxLength: 300, size: 'max' }).map((array) => Buffer.from(array));
const data = fc.oneof(
  bytes,
  bytes.map((name) => Buffer.concat([sshString('session'), Buffer.of(50), sshString(name)])),
  bytes.map((name) => Buffer.concat([Buffer.from('SSHSIG'), sshStrings(name, '')])),
);
const valid = fc.oneof(
  fc.constant(LIST),
  data.map((content) => signRequest(key.blob, content)),
);
const mutated = fc.tuple(valid, fc.nat(), fc.nat(255), fc.nat(3)).map(([message, at, byte, cut]) => {
  const copy = Buffer.from(message);
  copy[at % copy.length] = byte;
  return copy.subarray(0, copy.length - cut);
});
const message = fc.oneof(bytes, valid, mutated);
const runs = (full: number) => ({ numRuns: runsOf(full) });

test('a request is parsed without loss, or refused with a typed error', async () => {
  const property = fc.property(message, (input) => {
    let request: ReturnType<typeof parseRequest>;
    try {
      request = parseRequest(input);
    } catch (error) {
      return error instanceof SshRequestError;
    }
    return input.equals(
      request.type === 'sign' ? signRequest(request.blob, request.data, request.flags) : LIST,
    );
  });
  await fc.assert(property, runs(5000));
});

test('describes any data to be signed in one printable line of at most 512 bytes', async () => {
  const property = fc.property(
    data.map(describeData),
    (text) => Buffer.byteLength(text) <= 512 && !/\p{C}/u.test(text),
  );
  await fc.assert(property, runs(5000));
});

test('every frame gets one answer, in order, however the stream is split', async () => {
  using agent = await serveHere(SSH, clientWith({ ec: [key] }).client, ['--ssh-key', 'ec']);
  const property = fc.property(
    fc.array(message),
    fc.integer({ min: 3, max: 700 }),
    async (messages, size) => {
      using client = sshClient(agent.socket);
      const stream = Buffer.concat([...messages, LIST].map(sshString));
      for (let at = 0; at < stream.length; at += size)
        await new Promise((done) =>
          client.socket.write(stream.subarray(at, at + size), () => setImmediate(done)),
        );
      for (const sent of messages) {
        const allowed = sent.equals(LIST) ? [12] : sent[0] === 13 ? [5, 14] : [5];
        expect(allowed).toContain((await client.next())![0]);
      }
      expect((await client.next())![0]).toBe(12);
    },
  );
  await fc.assert(property, runs(200));
});
