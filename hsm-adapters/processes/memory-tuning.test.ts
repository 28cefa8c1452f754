import { execFileSync } from 'node:child_process';
import { expect, onTestFinished, test, vi } from 'vitest';
import { countLargeBuffer, discard } from './memory-tuning.ts';

test('discard frees a large buffer, with or without its header', () => {
  const whole = Buffer.alloc(1 << 16);
  const framed = Buffer.alloc(1 << 16);
  discard(whole);
  discard(framed.subarray(5), 5);
  expect([whole.length, framed.length]).toEqual([0, 0]);
});

test('discard keeps a small buffer, and the memory around a slice', () => {
  const small = Buffer.alloc(100);
  const shared = Buffer.alloc(1 << 16);
  discard(small);
  discard(shared.subarray(1));
  discard(shared.subarray(6), 5);
  expect([small.length, shared.length]).toEqual([100, 1 << 16]);
});

test('countLargeBuffer collects the young generation once per 8 MiB, and never for small buffers', () => {
  const gc = vi.fn();
  vi.stubGlobal('gc', gc);
  onTestFinished(() => void vi.unstubAllGlobals());
  for (let count = 0; count < 10_000; count++) countLargeBuffer(4096);
  expect(gc).not.toHaveBeenCalled();
  for (let count = 0; count < 24; count++) countLargeBuffer(1 << 20);
  expect(gc.mock.calls.map(([{ type }]) => type)).toEqual(['minor', 'minor', 'minor']);
});

test('countLargeBuffer collects without --expose-gc, and leaves cached code valid', () => {
  const script = `
    import { cachedDataVersionTag } from 'node:v8';
    import { countLargeBuffer } from ${JSON.stringify(new URL('memory-tuning.ts', import.meta.url))};
    const tag = cachedDataVersionTag();
    countLargeBuffer(8 << 20);
    console.log('same flags:', cachedDataVersionTag() === tag);`;
  const flags = ['--trace-gc', '--input-type=module'];
  const output = execFileSync(process.execPath, [...flags, '--eval', script], { encoding: 'utf8' });
  // V8 gives this reason for a collection that the program asked for.
  expect(output).toMatch(/Scavenge.* testing/);
  expect(output).toContain('same flags: true');
});
