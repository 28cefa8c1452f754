import { expect, it } from 'vitest';
import { TokenMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';
import { CounterBatches } from './counter-batches.ts';

it('reads every counter, and pauses the token only for keys that were used since the previous round', () => {
  const meter = new TokenMeter();
  const batches = new CounterBatches();
  const all = Array.from({ length: 40 }, (_, i) => String(i));
  const paused = () => {
    const plan = batches.plan('api', all, (ckaId) => meter.of(ckaId), false);
    expect(plan.flatMap(({ ckaIds }) => ckaIds).sort()).toEqual(all.toSorted());
    return plan.filter(({ needsPause }) => needsPause).map(({ ckaIds }) => ckaIds.join(' '));
  };
  for (const ckaId of all) Object.assign(meter.of(ckaId), { asked: 1, own: 1 });
  expect(paused()).toEqual([]);
  for (const ckaId of all.slice(0, 5)) meter.of(ckaId).asked += 1;
  meter.of('4').pending = 1;
  expect(paused()).toEqual(['0 1 2 3', '4']);
  expect(paused()).toEqual(['4']);
});

it('pauses four times in a scheduled round, and for each of 400 busy keys once in 25 rounds', () => {
  const meter = new TokenMeter();
  const batches = new CounterBatches();
  const all = Array.from({ length: 400 }, (_, i) => String(i));
  for (const ckaId of all) meter.of(ckaId).pending = 1;
  const paused = Array.from({ length: 50 }, () => {
    const plan = batches.plan('api', all, (ckaId) => meter.of(ckaId), false);
    expect(plan.flatMap(({ ckaIds }) => ckaIds).sort()).toEqual(all.toSorted());
    const pauses = plan.filter(({ needsPause }) => needsPause);
    expect(pauses).toHaveLength(4);
    return pauses.flatMap(({ ckaIds }) => ckaIds);
  });
  expect(paused.flat()).toEqual([...all, ...all]);
});
