import { Writable } from 'node:stream';
import { expect, test } from 'vitest';
import { writeAhead } from './write-ahead.ts';

test('no more is called written than fits the buffer of a stream that takes nothing', () => {
  const stream = new Writable({ highWaterMark: 100, write: () => undefined });
  writeAhead(stream);
  const written: number[] = [];
  for (const number of [1, 2, 3, 4]) stream.write(Buffer.alloc(40), () => written.push(number));
  expect(written).toEqual([1, 2]);
});

test('a stream that is over fails the write, as it would have', async () => {
  const stream = new Writable({ write: () => undefined });
  writeAhead(stream);
  stream.destroy();
  const error = await new Promise((resolve) => stream.write(Buffer.alloc(1), resolve));
  expect(error).toMatchObject({ code: 'ERR_STREAM_DESTROYED' });
});

test('a writer that does not ask when its message is written, or names an encoding, is served as before', async () => {
  const taken: string[] = [];
  const stream = new Writable({
    write: (chunk: Buffer, _encoding, done) => {
      taken.push(chunk.toString());
      done();
    },
  });
  writeAhead(stream);
  stream.write(Buffer.from('a'));
  await new Promise((resolve) => stream.write('62', 'hex', resolve));
  expect(taken).toEqual(['a', 'b']);
});

test('two copies of this client in one process, which both hear of a stream, write a message once', () => {
  const stream = new Writable({ highWaterMark: 100, write: () => undefined });
  writeAhead(stream);
  writeAhead(stream);
  const written: number[] = [];
  stream.write(Buffer.alloc(40), () => written.push(1));
  expect([written, stream.writableLength]).toEqual([[1], 40]);
});
