import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { bundleJson, jwtKey, x509Key } from '../../../test/fakes/identity/bundles.ts';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { BundleEndpoint } from './bundle-endpoint.ts';
import { emptyBundle } from './spiffe-bundle.ts';

const [a, b] = [jwtKey('a'), jwtKey('b')];
const large = x509Key(await createTestPki({ trustDomain: 'partner.org', subject: `CN=${'x'.repeat(2000)}` }));
let directory: string;
let answer: string;
let fetches: number;
let endpoint: BundleEndpoint;

const open = (ca = (): string | undefined => undefined) =>
  new BundleEndpoint({
    url: 'https://partner.org',
    spiffeId: undefined,
    ca,
    first: emptyBundle('partner.org'),
    file: join(directory, 'bundles', 'partner.json'),
    fetch: async () => {
      fetches += 1;
      return Buffer.from(answer);
    },
    changed: () => undefined,
  });

async function serving(text: string) {
  answer = text;
  await endpoint.refresh();
  return endpoint.bundle.jwtAuthorities;
}

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  directory = mkdtempSync(join(tmpdir(), 'lastmile-bundles-'));
  [endpoint, fetches] = [open(), 0];
});
afterEach(() => {
  vi.useRealTimers();
  rmSync(directory, { recursive: true });
});

test('unknown JWT keys cause at most one fetch of the trust bundle every 10 seconds', async () => {
  answer = `\ufeff${bundleJson([a])}`;
  for (let second = 0; second < 20; second++, vi.advanceTimersByTime(1000)) await endpoint.missed();
  expect([fetches, endpoint.bundle.jwtAuthorities]).toEqual([2, [a]]);
});

test.each([
  ['a lower sequence number', bundleJson([b], 4), 'is 4, but the current one is 5'],
  ['a missing sequence number', bundleJson([b]), 'is missing'],
  ['a new key under the old sequence number', bundleJson([a, b], 5), 'new authorities'],
  ['an empty response', '', 'not JSON'],
  ['a bundle too large for a frame', bundleJson(Array(12).fill(large), 6), 'more than 56 KiB'],
])(
  'rejects %s from the bundle endpoint and keeps the current bundle, even after a restart',
  async (_name, text, why) => {
    await serving(bundleJson([a], 5));
    endpoint = open();
    await endpoint.recall();
    expect(await serving(text)).toEqual([a]);
    expect(endpoint.problem).toContain(why);
    expect([await serving(bundleJson([b], 6)), endpoint.problem]).toEqual([[b], '']);
  },
);

test('discards a response if the server’s trusted roots changed during the fetch', async () => {
  let roots = 'stolen';
  endpoint = open(() => roots);
  const served = serving(bundleJson([a], 9));
  [roots, answer] = ['good', bundleJson([b], 2)];
  expect(await served).toEqual([b]);
});

test('stops trusting a key removed from a fetched bundle, even if its sequence number is unchanged and saving to disk fails', async () => {
  writeFileSync(join(directory, 'bundles'), '');
  await serving(bundleJson([a, b], 5));
  expect(await serving(bundleJson([b], 5))).toEqual([b]);
  expect(endpoint.problem).toContain('EEXIST');
});

test.each([
  [bundleJson([a], 1, 90), [90, 90]],
  [bundleJson([a]), [300]],
  [bundleJson([a], 1, 0), [30]],
  [bundleJson([a], 1, 10 ** 12), [3600]],
  ['broken', [2, 4, 8, 16, 32, 64, 128, 256, 300, 300]],
])(
  'polls a trust bundle at its refresh hint, clamped to between 30 s and 1 h, and backs off after failed fetches (case %#)',
  async (text, seconds) => {
    await serving(text);
    for (const [i, wait] of seconds.entries()) {
      await vi.advanceTimersByTimeAsync(wait * 1000 - 1);
      expect(fetches).toBe(i + 1);
      await vi.advanceTimersByTimeAsync(1);
      expect(fetches).toBe(i + 2);
    }
    endpoint.close();
    expect(vi.getTimerCount()).toBe(0);
  },
);
