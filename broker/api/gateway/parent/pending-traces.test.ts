import { expect, it } from 'vitest';
import { METHODS } from '../../../base/methods.ts';
import { RequestTrace } from '../../../common/telemetry/traces/request-trace.ts';
import { PendingTraces } from './pending-traces.ts';

it("ends each request's trace once and limits open traces, even if the gateway confirms the response twice or never", () => {
  const ended: RequestTrace[] = [];
  const departures = new PendingTraces();
  const answer = (id: number): void => {
    const trace = new RequestTrace(0, '');
    const context = { traceId: 'a'.repeat(32), parentId: undefined };
    trace.admit({ sample: () => context, record: (one) => void ended.push(one) }, 'w', METHODS[0]!);
    departures.await(id, trace);
  };
  answer(0);
  answer(0);
  expect(ended).toHaveLength(1);
  departures.onDeparted(Buffer.alloc(3 * 12));
  expect(ended).toHaveLength(2);
  for (let id = 0; id < 10_000; id++) answer(id);
  expect(ended).toHaveLength(2 + 10_000 - 4096);
  departures.endAll();
  expect([ended.length, new Set(ended).size]).toEqual([10_002, 10_002]);
});
