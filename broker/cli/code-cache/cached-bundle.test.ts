import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { CACHED_BUNDLE, CachedBundle } from './cached-bundle.ts';

let root: string;
const at = (...path: string[]) => join(root, ...path);
const cacheFiles = () => fs.readdirSync(at('code-cache')).map((name) => at('code-cache', name));
const put = (word: string) => fs.writeFileSync(at(CACHED_BUNDLE, 'a.cjs'), `exports.say = () => '${word}';`);
const said = () => new CachedBundle(root).require('./a.cjs').say();

/** Makes the cache hold the compiled code of another program of the same length. Returns the cache's file. */
function plant(): string {
  put('evil');
  said();
  const [evil] = cacheFiles();
  put('good');
  said();
  const good = cacheFiles().find((file) => file !== evil);
  fs.renameSync(evil, good);
  // V8 remembers what it has compiled under a file's name.
  fs.renameSync(root, `${root}-moved`);
  const moved = good.replace(root, `${root}-moved`);
  root = `${root}-moved`;
  return moved;
}

beforeEach(() => {
  root = fs.mkdtempSync(join(tmpdir(), 'cached-bundle-'));
  fs.mkdirSync(at(CACHED_BUNDLE), { recursive: true });
});
afterEach(() => fs.rmSync(root, { recursive: true }));

it("runs the owner's cached code, also inside functions", () => {
  plant();
  expect(said()).toBe('evil');
});

it('does not take a changed program of the same length for the cached one', () => {
  for (const word of ['old', 'new']) {
    put(word);
    expect(said()).toBe(word);
  }
  expect(cacheFiles()).toHaveLength(2);
});

it.each([
  ['its group can write the file', (file) => fs.chmodSync(file, 0o664)],
  ['others can write the file', (file) => fs.chmodSync(file, 0o646)],
  ['its group can write the directory', () => fs.chmodSync(at('code-cache'), 0o775)],
  ['the checksum of the file is wrong', (file) => fs.appendFileSync(file, Buffer.alloc(8))],
  ['the file is empty', (file) => fs.truncateSync(file)],
  ['the file is a link', (file) => moveBehindLink(file)],
  ['the directory is a link', () => moveBehindLink(at('code-cache'))],
])('ignores the cache if %s', (_name, change) => {
  change(plant());
  expect(said()).toBe('good');
});

it.runIf(process.geteuid?.() === 0).each([
  ['file', (file) => file],
  ['directory', () => at('code-cache')],
])('ignores the cache if another user owns the %s', (_name, pick) => {
  fs.chownSync(pick(plant()), 64_123, 0);
  expect(said()).toBe('good');
});

it.runIf(process.geteuid?.() === 0)("creates no cache for another user's code", () => {
  put('good');
  fs.chownSync(at(CACHED_BUNDLE), 64_123, 0);
  expect([said(), fs.existsSync(at('code-cache'))]).toEqual(['good', false]);
});

it('fills a cache that everyone can read, whatever the umask, and runs nothing meanwhile', () => {
  fs.writeFileSync(at(CACHED_BUNDLE, 'b.cjs'), 'throw new Error("ran");');
  const umask = process.umask(0o077);
  try {
    new CachedBundle(root).compileAll();
  } finally {
    process.umask(umask);
  }
  expect([at('code-cache'), ...cacheFiles()].map((path) => fs.statSync(path).mode & 0o777)).toEqual([
    0o755, 0o644,
  ]);
});

function moveBehindLink(path: string): void {
  fs.renameSync(path, at('target'));
  fs.symlinkSync(at('target'), path);
}
