/**
 * Compares a broker that has 3,000 key versions with smaller ones. docs/contributing/measurements.md describes the setup.
 *
 * - A start counts from spawning `lastmile serve`, and a worker restart from the crash, including back-off. The client
 *   retries every 20 ms.
 * - Calls per test are the difference between 3,000 and 30 versions, divided by 2,970. The listing of the token's keys
 *   that also follows a login is counted apart, in the same way.
 * - "Undisturbed" is the rate before the crash, or while the plan that rotates all other keys is paused.
 *   `estate_*_versions_per_s` shows whether signing starves that work.
 * - CPU time covers the broker, its children and any agent. A new key counts until its watcher has seen it and they are
 *   idle, with five samples a round. Each watcher has its own identity, connection and keys.
 *
 * The token's delay is off while an estate is created, and while the background tests finish between samples.
 */

import type { NetworkSettings } from '../network-hsm.ts';
import { median, rate } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { newKeyCost, transitCost } from './catalog-cost.ts';
import { Estate, TEAMS } from './estate.ts';

const NEW_KEYS_PER_ROUND = 5;

/** Collects each measure's samples, and reports their medians. */
class Figures {
  readonly #samples = new Map<string, { unit: string; values: number[] }>();

  add(name: string, value: number, unit: string): void {
    const earlier = this.#samples.get(name)?.values ?? [];
    this.#samples.set(name, { unit, values: [...earlier, value] });
  }

  /** Adds the milliseconds of two estates, and their ratio. */
  compare(name: string, large: number, small: number, smallSize: number): void {
    this.add(`${name}_ms_${smallSize}`, small, 'ms');
    this.add(`${name}_ms_3000`, large, 'ms');
    this.add(`${name}_3000_vs_${smallSize}`, large / small, 'ratio');
  }

  rows(): Row[] {
    return [...this.#samples].map(([name, { unit, values }]) => ({
      measure: `estate_${name}`,
      value: median(values),
      unit,
    }));
  }
}

export async function estateRows(settings: NetworkSettings): Promise<readonly Row[]> {
  await using resources = new AsyncDisposableStack();
  const figures = new Figures();
  const large = await Estate.open(3000, settings, resources);
  await measureRestarts(large, figures, settings);
  await measureCatalogCosts(large, figures, settings);
  // This comes last, because it adds versions.
  await measureRotation(large, figures, settings);
  return figures.rows();
}

/** Returns the time to the first signature, and the device's count of calls before the start. */
async function restart(estate: Estate): Promise<{ ms: number; callsBefore: number }> {
  await estate.stop();
  const callsBefore = estate.device.calls;
  const ms = await estate.timeStart();
  await estate.finishTests();
  return { ms, callsBefore };
}

async function measureRestarts(large: Estate, figures: Figures, settings: NetworkSettings): Promise<void> {
  await using resources = new AsyncDisposableStack();
  const { rounds, seconds } = settings;
  const small = await Estate.open(30, settings, resources);
  for (let round = 0; round < rounds; round++) {
    const smallStart = await restart(small);
    const smallCalls = await small.callsApartFromListing(smallStart.callsBefore);
    const smallWorkerMs = await small.timeWorkerRestart();
    await small.finishTests();
    const largeStart = await restart(large);
    const largeCalls = await large.callsApartFromListing(largeStart.callsBefore);
    figures.compare('start', largeStart.ms, smallStart.ms, 30);
    // The difference leaves out the login. Rounding leaves out a few health probes and sessions.
    const perVersion = (kind: keyof typeof largeCalls): number =>
      Number(((largeCalls[kind] - smallCalls[kind]) / (large.versions - small.versions)).toFixed(1));
    figures.add('calls_per_test', perVersion('others'), '1');
    figures.add('calls_per_listed_key', perVersion('listing'), '1');

    // The first load warms up the new broker.
    await large.load(seconds);
    const undisturbed = rate(await large.load(seconds));
    figures.compare('worker_restart', await large.timeWorkerRestart(), smallWorkerMs, 30);
    const { signing, before, after, elapsed } = await signBesideWork(large, seconds);
    if (after.untestedKeys === 0)
      throw new Error('the background tests ended within the sample: lower --seconds');
    figures.add('undisturbed_ops_per_s', undisturbed, '1/s');
    figures.add('testing_vs_undisturbed', signing / undisturbed, 'ratio');
    figures.add('testing_versions_per_s', (before.untestedKeys - after.untestedKeys) / elapsed, '1/s');
    await large.finishTests();
  }
}

/** Returns the signing rate, and the token's status around it, which shows how far other work got in `elapsed` seconds. */
async function signBesideWork(estate: Estate, seconds: number) {
  const before = await estate.token();
  const began = performance.now();
  const signing = rate(await estate.load(seconds));
  const after = await estate.token();
  return { signing, before, after, elapsed: (performance.now() - began) / 1000 };
}

async function measureCatalogCosts(
  large: Estate,
  figures: Figures,
  settings: NetworkSettings,
): Promise<void> {
  await using resources = new AsyncDisposableStack();
  const { rounds, seconds } = settings;
  const small = await Estate.open(300, settings, resources);
  // Otherwise V8 would have compiled more of one broker's code than of the other's.
  await restart(small);
  await restart(large);
  const alternate = async (
    name: string,
    samples: number,
    ofLarge: () => Promise<number>,
    ofSmall: () => Promise<number>,
  ) => {
    for (const warmUp of [ofLarge, ofSmall, ofLarge, ofSmall]) await warmUp();
    for (let i = 0; i < samples; i++) figures.compare(name, await ofLarge(), await ofSmall(), 300);
  };
  await alternate(
    'transit_cpu',
    rounds,
    await transitCost(large, seconds, resources),
    await transitCost(small, seconds, resources),
  );
  await alternate(
    'new_key_cpu',
    rounds * NEW_KEYS_PER_ROUND,
    await newKeyCost(large, TEAMS, resources),
    await newKeyCost(small, TEAMS / 10, resources),
  );
}

/** One plan covers every team's keys. It is paused for the undisturbed samples. */
async function measureRotation(
  estate: Estate,
  figures: Figures,
  { rounds, seconds }: NetworkSettings,
): Promise<void> {
  const { operator } = estate;
  const reason = 'a benchmark';
  const settings = { selectors: ['teams/**'], overlapSeconds: 0, noWait: true };
  const { plan } = await operator.admin('StartRotationPlan', { settings, reason });
  for (let round = 0; round < rounds; round++) {
    await operator.admin('PauseRotationPlan', { plan, reason });
    // The key that was being generated is finished during this load.
    await estate.load(1);
    const undisturbed = rate(await estate.load(seconds));
    await operator.admin('ResumeRotationPlan', { plan, reason });
    const { signing, before, after, elapsed } = await signBesideWork(estate, seconds);
    const created = after.keys.length - before.keys.length;
    if (created === 0) throw new Error('the rotation created no version within the sample: raise --seconds');
    figures.add('rotating_vs_undisturbed', signing / undisturbed, 'ratio');
    figures.add('rotating_versions_per_s', created / elapsed, '1/s');
  }
}
