import { Worker } from 'node:worker_threads';
import { afterAll, describe, expect, it, vi } from 'vitest';
import { SIGNATURE_ALGORITHMS } from '../../../hsm-adapters/algorithms.ts';
import { flipped, overDigest, rsa, signed } from '../../../test/fakes/key-use/verify-inputs.ts';
import { BatchWriter } from './batch.ts';
import { CheckCache } from './check.ts';
import { SignatureVerifier } from './signature-verifier.ts';
import type { VerifyInput } from './verify-input.ts';

/** Which verifications run on a worker thread, which run inline, and at what cost. */

const verifier = new SignatureVerifier({ threads: 1 });
afterAll(() => verifier.close());

describe('verification threads', () => {
  const good = signed('ES256', Buffer.from('threads'));

  it('rejects in-flight verifications when the thread dies, and replaces the thread', async () => {
    // Spying on postMessage is the only way to reach the worker from outside.
    const posting = vi.spyOn(Worker.prototype, 'postMessage');
    const mortal = new SignatureVerifier({ threads: 1 });
    try {
      expect(await mortal.verify(good)).toBe(true);
      const worker = posting.mock.contexts[0] as Worker;
      const inFlight = [mortal.verify(good), mortal.verify(good)];
      const settled = Promise.allSettled(inFlight);
      posting.mockImplementationOnce(() => void worker.terminate());
      for (const each of await settled) {
        expect(each).toMatchObject({ status: 'rejected', reason: { reason: 'thread-lost' } });
      }
      expect(await mortal.verify(good)).toBe(true);
      expect(posting.mock.contexts.at(-1)).not.toBe(worker);
    } finally {
      posting.mockRestore();
      await mortal.close();
    }
  });

  it('discards a thread that sends an unexpected response', async () => {
    const posting = vi.spyOn(Worker.prototype, 'postMessage');
    const mortal = new SignatureVerifier({ threads: 1 });
    try {
      const asked = [mortal.verify(good), mortal.verify(good)];
      const settled = Promise.allSettled(asked);
      posting.mockImplementationOnce(function (this: Worker) {
        this.emit('message', new Uint8Array([1]).buffer);
      });
      for (const each of await settled) {
        expect(each).toMatchObject({ status: 'rejected', reason: { reason: 'thread-lost' } });
      }
      expect(await mortal.verify(good)).toBe(true);
    } finally {
      posting.mockRestore();
      await mortal.close();
    }
  });

  it('batches the requests of one event loop turn and copies their bytes immediately', async () => {
    const posting = vi.spyOn(Worker.prototype, 'postMessage');
    try {
      const data = Uint8Array.from(good.data);
      const asked = Array.from({ length: 50 }, () => verifier.verify({ ...good, data }));
      data.fill(0);
      expect(await Promise.all(asked)).toEqual(asked.map(() => true));
      expect(posting).toHaveBeenCalledTimes(1);
    } finally {
      posting.mockRestore();
    }
  });

  it('rejects requests beyond its queue limits, then recovers', async () => {
    const small = new SignatureVerifier({ threads: 1, maxPending: 2, maxPendingBytes: 1000 });
    try {
      const huge = { ...good, data: new Uint8Array(1000) };
      await expect(small.verify(huge)).rejects.toMatchObject({ reason: 'queue-full' });
      const asked = [small.verify(good), small.verify(good)];
      await expect(small.verify(good)).rejects.toMatchObject({ reason: 'queue-full' });
      expect(await Promise.all(asked)).toEqual([true, true]);
      expect(await small.verify(good)).toBe(true);
    } finally {
      await small.close();
    }
  });

  it('rejects pending and later requests on close', async () => {
    const brief = new SignatureVerifier({ threads: 2 });
    const settled = Promise.allSettled([brief.verify(good), brief.verify(good)]);
    await brief.close();
    for (const each of await settled) expect(each).toMatchObject({ reason: { reason: 'closed' } });
    await expect(brief.verify(good)).rejects.toMatchObject({ reason: 'closed' });
  });
});

describe('inline verification when idle', () => {
  const small = signed('ES256', Buffer.from('alone'));

  /** Verifies the inputs in one event loop turn, checks each result and returns the number of batches sent to a thread. */
  async function posted(asked: readonly [VerifyInput, boolean][]): Promise<number> {
    const posting = vi.spyOn(Worker.prototype, 'postMessage');
    const inline = new SignatureVerifier({ threads: 1, isIdleInline: true });
    try {
      const verdicts = await Promise.all(asked.map(([input]) => inline.verify(input)));
      expect(verdicts).toEqual(asked.map(([, expected]) => expected));
      // A batch is posted once, however many requests it holds.
      return posting.mock.calls.length;
    } finally {
      posting.mockRestore();
      await inline.close();
    }
  }

  it.each(SIGNATURE_ALGORITHMS.filter((algorithm) => !/^ES256K|^ES384|^ES512|^ML/.test(algorithm)))(
    'accepts a valid %s signature and rejects altered ones on the main thread, without using a worker thread',
    async (algorithm) => {
      const good = signed(algorithm, Buffer.from('alone'));
      expect(await posted([[good, true]])).toBe(0);
      expect(await posted([[{ ...good, signature: flipped(good.signature, 9) }, false]])).toBe(0);
      expect(await posted([[{ ...good, data: flipped(good.data, 3) }, false]])).toBe(0);
      expect(await posted([[{ ...good, signature: good.signature.subarray(1) }, false]])).toBe(0);
    },
  );

  it.each([
    ['a slow curve', signed('ES512', Buffer.from('alone'))],
    ['ML-DSA', signed('ML-DSA-44', Buffer.from('alone'))],
    ['a long message', signed('ES256', Buffer.alloc(4097))],
    ['a large RSA key', signed('RS256', Buffer.from('alone'), rsa(4104))],
  ])('verifies on a worker thread instead of the main thread, given %s', async (_, input) => {
    expect(await posted([[input, true]])).toBe(1);
  });

  it('verifies an ES256 signature over a digest on the main thread', async () => {
    expect(await posted([[overDigest(small), true]])).toBe(0);
  });

  it('verifies only the first signature of an event loop turn on the main thread, and sends the rest to a worker thread', async () => {
    const bad: VerifyInput = { ...small, signature: flipped(small.signature, 9) };
    expect(
      await posted([
        [bad, false],
        [small, true],
        [bad, false],
      ]),
    ).toBe(1);
  });

  it('uses a thread while other requests are pending', async () => {
    const posting = vi.spyOn(Worker.prototype, 'postMessage');
    const inline = new SignatureVerifier({ threads: 1, isIdleInline: true });
    try {
      const first = [inline.verify(small), inline.verify(small)];
      await new Promise((resolve) => setImmediate(resolve));
      const before = posting.mock.calls.length;
      const next = inline.verify(small);
      await Promise.all([...first, next]);
      expect(posting.mock.calls.length).toBe(before + 1);
      expect(await inline.verify(small)).toBe(true);
      expect(posting.mock.calls.length).toBe(before + 1);
    } finally {
      posting.mockRestore();
      await inline.close();
    }
  });

  it('throws for an invalid key or a closed verifier', async () => {
    const inline = new SignatureVerifier({ threads: 1, isIdleInline: true });
    await expect(inline.verify({ ...small, publicKey: small.publicKey.subarray(1) })).rejects.toMatchObject({
      reason: 'key-rejected',
    });
    await inline.close();
    await expect(inline.verify(small)).rejects.toMatchObject({ reason: 'closed' });
  });
});

it('sends a public key to the thread once, and parses it once', async () => {
  const good = signed('ES256', Buffer.from('cached'));
  const input = { ...good, publicKey: Uint8Array.from(good.publicKey) };
  using addKey = vi.spyOn(BatchWriter.prototype, 'addKey');
  for (let i = 0; i < 3; i++) expect(await verifier.verify(input)).toBe(true);
  expect(addKey).toHaveBeenCalledTimes(1);
  const cache = new CheckCache();
  expect(cache.of(good.publicKey, 'ES256')).toBe(cache.of(good.publicKey, 'ES256'));
});
