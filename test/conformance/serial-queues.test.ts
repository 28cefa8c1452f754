// Checks that product code queues work with `SerialWork`. One rejection can stop a hand-made chain of promises.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { productFiles, withoutComments } from './source-files.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));

const CHAINS = [
  // A variable that is replaced by its own continuation.
  /(?<![\w.#])([\w.#]+) = \1\s*\.(?:then|catch|finally)\(/,
  // The start of a chain: a variable or field that holds a resolved promise.
  /(?:\blet \w+|^ +#?\w+)(?:: Promise<\w+>)? = Promise\.resolve\(\);/m,
  // A field that is continued, and then replaced by the completion of that continuation.
  /const (\w+) = (this\.#\w+)\s*\.then\([\s\S]*?\2 = (?:Promise\.allSettled\(\[\1\]|\1\.)/,
];

const EXEMPT = [
  // `#followed` is the latest notification, which waits for no earlier one.
  'broker/server/reload/tls-reloader.ts',
];

const hasChain = (source: string) => CHAINS.some((chain) => chain.test(withoutComments(source)));

test.each([
  'this.#work = this.#work\n  .then(run);',
  'member.turn = member.turn.finally(run);',
  'let last = Promise.resolve();',
  '  #tail: Promise<unknown> = Promise.resolve();',
  'const done = this.#queue.then(run);\nthis.#queue = Promise.allSettled([done]);',
  'const result = this.#work.then(run);\nthis.#work = result.catch(() => undefined);',
])('recognises %j as a hand-made queue', (source) => {
  expect(hasChain(source)).toBe(true);
});

test('no product file chains promises into a queue of its own', () => {
  const chaining = productFiles(root).filter(
    (path) => !EXEMPT.includes(path) && hasChain(readFileSync(join(root, path), 'utf8')),
  );
  expect(chaining, 'use SerialWork from broker/base/serial-work.ts').toEqual([]);
});
