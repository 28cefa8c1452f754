import { expect, test } from 'vitest';
import { LogFileHandler } from './log-file-handler.ts';

test.each(['tile/entries/000', 'tile/0/../entries/000', 'heads/256', 'treehead', 'checkpoint\n'])(
  'a publication gateway that asks for %j has broken the protocol',
  (path) => {
    expect(() => new LogFileHandler(undefined, () => undefined).want(path)).toThrow('not public');
  },
);

test('it has one read under way at most, and one that fails is a 503', async () => {
  const { promise, resolve } = Promise.withResolvers<number>();
  const inlet = new LogFileHandler(() => Promise.reject(new Error('EIO')), resolve);
  inlet.want('tile/0/x001/002.p/3');
  expect(() => inlet.want('checkpoint')).toThrow('at once');
  expect(await promise).toBe(503);
});
