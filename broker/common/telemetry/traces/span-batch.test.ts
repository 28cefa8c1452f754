import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { spansIn } from '../../../../test/integration/traces/collector.ts';
import { METHODS } from '../../../base/methods.ts';
import { RequestTrace } from './request-trace.ts';
import { SpanBatch } from './span-batch.ts';

const CONTEXT = { traceId: 'ab'.repeat(16), parentId: 'cd'.repeat(8) };

function begin(batch: SpanBatch, method = 'Sign', arrivedAt = performance.now()): RequestTrace {
  const trace = new RequestTrace(arrivedAt, '');
  const found = METHODS.find(({ name }) => name === method)!;
  trace.admit({ sample: () => CONTEXT, record: (...all) => batch.add(...all) }, 'w', found);
  return trace;
}

function spansOf(method: string, act: (trace: RequestTrace) => void) {
  const batch = new SpanBatch({});
  const trace = begin(batch, method);
  act(trace);
  if (trace.answered()) trace.departed();
  return spansIn(batch.take().body);
}

it('nests each span within its parent for any times that a gateway or worker reports', async () => {
  const moment = fc.oneof(fc.double(), fc.constantFrom(Number.NaN, Number.POSITIVE_INFINITY, -1e300));
  await fc.assert(
    fc.property(moment, moment, moment, moment, (arrived, began, ended, departed) => {
      const batch = new SpanBatch({});
      const trace = begin(batch, 'Sign', arrived);
      trace.enter('token', 'a');
      trace.called(began, ended);
      trace.answered();
      trace.departed(departed);
      const spans = spansIn(batch.take().body);
      const moments = [...spans.map(({ start }) => start), ...spans.map(({ end }) => end).reverse()];
      expect(moments).toHaveLength(8);
      expect(moments).toEqual(moments.toSorted((a, b) => Number(a - b)));
      for (const one of moments) expect(Math.abs(Number(one) / 1e6 - Date.now())).toBeLessThan(2 * 3_600_000);
    }),
  );
});

it.each([0, 127, 128, 16_383, 16_384, 2 ** 32, Number.MAX_SAFE_INTEGER])(
  'encodes the audit log index %i exactly as a span attribute',
  (leaf) => {
    const [, broker] = spansOf('Sign', (trace) => trace.recorded(leaf));
    expect(broker?.attributes).toEqual({ 'lastmile.log.leaf_index': leaf });
  },
);

it('a batch of 1,500 trace spans contains each span once, and none is left over for the next batch', () => {
  const batch = new SpanBatch({ 'host.name': 'here' });
  for (let i = 0; i < 500; i++) {
    const trace = begin(batch);
    trace.enter('token', 't'.repeat(63));
    trace.leave('TOKEN_UNREACHABLE');
    trace.answered();
    trace.departed();
  }
  const { body, spans } = batch.take();
  expect(spans).toBe(1500);
  expect(new Set(spansIn(body).map(({ spanId }) => spanId)).size).toBe(1500);
  expect(spansIn(body).at(-1)).toMatchObject({
    resource: { 'host.name': 'here', 'service.name': 'lastmile' },
    attributes: { 'lastmile.token': 't'.repeat(63), 'error.type': 'TOKEN_UNREACHABLE' },
  });
  expect(batch.take()).toEqual({ body: Buffer.alloc(0), spans: 0 });
});

it('a cancelled signing request marks its current span CANCELLED, but a cancelled decryption exports no internal timing spans', () => {
  const leave = (trace: RequestTrace): void => {
    trace.enter('queue');
    trace.reason = 'CANCELLED';
  };
  expect(spansOf('Sign', leave).at(-1)).toMatchObject({ name: 'queue', error: 'CANCELLED' });
  for (const method of ['Decrypt', 'ReEncrypt']) expect(spansOf(method, leave)).toHaveLength(2);
});

it('exports no internal timing spans for a decryption whose ciphertext was rejected, even if the final error is different', () => {
  const rejected = (trace: RequestTrace): void => {
    trace.enter('token', 'a');
    trace.leave('CIPHERTEXT_REJECTED');
    trace.enter('entry');
    trace.reason = 'AUDIT_UNAVAILABLE';
  };
  expect(spansOf('Decrypt', rejected)).toHaveLength(2);
});

it('records at most 32 processing steps as spans per request, and no spans for a WatchKeys request', () => {
  const many = (trace: RequestTrace): void => {
    for (let i = 0; i < 1000; i++) trace.enter('consume');
  };
  expect(spansOf('Sign', many)).toHaveLength(2 + 32);
  expect(spansOf('WatchKeys', many)).toEqual([]);
});
