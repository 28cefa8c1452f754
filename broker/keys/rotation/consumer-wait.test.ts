// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import type { KeyPolicy } from '../../../policy/decision.ts';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { withoutUses } from '../../../test/fakes/key-use/rotating-fixture.ts';
import { scheduleClock } from '../../../test/fakes/key-use/schedule-clock.ts';
import { commandsOf, expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { rotationAlarms } from '../../server/status/rotations.ts';
import { asPort } from '../../state/sqlite/port.ts';
import { ConsumerRows } from '../../state/tables/consumer-rows.ts';
import { RotationRows } from '../../state/tables/rotation-rows.ts';
import { problemText } from '../blockers/blocker.ts';
import { KeyConsumers } from '../consumers/key-consumers.ts';
import { KeyLifecycle } from '../lifecycle/key-lifecycle.ts';
import { Rotations, type RotationsOptions } from './key-rotation.ts';

const KEY = 'app/sign';
const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const asked = { key: KEY, by: 'spiffe://example.org/human/alice', reason: 'old', overlapMs: HOUR };
const [VERIFIER, OTHER] = ['spiffe://example.org/verifier', 'spiffe://example.org/other'];

let fixture: KeyUseFixture;
let consumers: KeyConsumers;
let options: RotationsOptions;
let rotations: Rotations;
let now: number;
let terms: KeyPolicy | undefined;
let stopped: object[];

beforeEach(async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  now = Date.parse('2030-01-01T00:00:00Z');
  terms = undefined;
  stopped = [];
  fixture = new KeyUseFixture();
  const { catalog, administration, keys, log: audit, store } = fixture;
  const clock = scheduleClock(() => now);
  const log = () => undefined;
  const after = () => () => undefined;
  consumers = new KeyConsumers({ store: asPort(new ConsumerRows(store)), now: clock.now, after, log });
  const lifecycle = new KeyLifecycle(catalog, keys);
  const plans = { ...withoutUses(fixture), store: asPort(new RotationRows(store)), terms: () => terms };
  const onStopped = (rotation: object): void => void stopped.push(rotation);
  options = { ...plans, catalog, consumers, administration, lifecycle, audit, clock, log, onStopped };
  await fixture.create(KEY, 'ES256');
  rotations = await Rotations.open(options);
});
afterEach(async () => {
  await rotations.close();
  vi.useRealTimers();
  await fixture.close();
});

const current = (): number | undefined => fixture.catalog.find(KEY, 0)?.version;
const problem = (): string | undefined => rotations.list()[0]?.problem;
const alarms = () => rotationAlarms(rotations, now);
async function pass(ms: number): Promise<void> {
  now += ms;
  await vi.advanceTimersByTimeAsync(ms);
  for (let turn = 0; turn < 40; turn++) await new Promise((resolve) => setImmediate(resolve));
}

describe('a rotation', () => {
  it('waits past the overlap until every verifier replica has fetched the new version', async () => {
    const [quick, slow] = [{}, {}];
    for (const replica of [quick, slow]) consumers.looked(VERIFIER, replica, KEY, 1);
    consumers.used('spiffe://example.org/signer', {}, KEY, 1, false);
    await rotations.begin(asked);
    consumers.looked(VERIFIER, quick, KEY, 2);
    await pass(HOUR - 1);
    consumers.looked(VERIFIER, slow, KEY, 1);
    await pass(1);
    expect([current(), problem()]).toEqual([
      1,
      expect.stringContaining(
        `${VERIFIER} has not fetched version 2; waiting until 2030-01-02T01:00:00.000Z`,
      ),
    ]);
    consumers.looked(VERIFIER, slow, KEY, 2);
    await pass(1);
    expect([current(), rotations.list()]).toEqual([2, []]);
  });

  it('immediately reports the workloads that have not fetched the new public key, the deadline, and the command that skips the wait', async () => {
    const awaited =
      /verifier has not fetched version 2.*until 2030-01-02T01:0[01].*keys activate app\/sign@2/;
    consumers.looked(VERIFIER, {}, KEY, 1);
    expect(problemText(rotations.activationBlocker(await rotations.begin(asked)))).toMatch(awaited);
    expect(warningsOf(rotationAlarms(rotations, Date.now()))).toEqual([expect.stringMatching(awaited)]);
    await pass(HOUR);
    expect((await rotations.pause(KEY, false)).problem).toMatch(awaited);
    await options.lifecycle.change('activate', KEY, 2);
    await pass(15_000);
    expect([current(), warningsOf(rotationAlarms(rotations, Date.now()))]).toEqual([2, []]);
  });

  it('needs a person only once the time in its alarm has passed', async () => {
    consumers.looked(VERIFIER, {}, KEY, 1);
    await rotations.begin(asked);
    await expectRemedy('rotation-awaits-clients', alarms, ({ remedy }) => pass(remedy[0].untilMs - now));
    const alarm = await expectAlarm('rotation-stopped', alarms());
    expect(commandsOf(alarm)).toEqual([['keys', 'rotation', 'resume', KEY, '--reason', 'advised']]);
  });

  it('pauses and names the workloads that have not fetched the new public key by the deadline, and completes when resumed', async () => {
    for (const workload of [VERIFIER, OTHER]) consumers.looked(workload, {}, KEY, 1);
    await rotations.begin(asked);
    await pass(HOUR);
    await rotations.pause(KEY, true);
    await rotations.pause(KEY, false);
    await pass(0);
    expect(current(), 'resumed before the time is over, it waits on').toBe(1);
    expect(stopped).toEqual([]);
    await pass(2 * DAY);
    expect(current()).toBe(1);
    expect(problem()).toContain(
      `${OTHER}, ${VERIFIER} have not fetched version 2, and the wait limit has passed`,
    );
    expect(problem()).toContain('keys rotation resume app/sign');
    await pass(HOUR);
    consumers.looked(VERIFIER, {}, KEY, 2);
    await pass(15_000);
    expect(problem()).not.toContain(VERIFIER);
    expect(stopped, 'told once, whoever is left').toMatchObject([{ key: KEY, version: 2 }]);
    await rotations.close();
    rotations = await Rotations.open(options);
    await pass(0);
    expect(current(), 'also after a restart').toBe(1);
    await rotations.pause(KEY, false);
    await pass(0);
    expect([current(), rotations.list()]).toEqual([2, []]);
  });

  it('with `afterLimit: activate`, activates the new version once the wait for recently seen workloads to fetch it times out', async () => {
    consumers.looked(VERIFIER, {}, KEY, 1);
    const rotation = { everyMs: undefined, overlapMs: undefined, keepMs: undefined };
    const waiting = { waitLimitMs: 2 * HOUR, lookbackMs: 30 * DAY, afterLimit: 'activate' } as const;
    terms = { id: 'a', publication: undefined, rotation: { ...rotation, ...waiting } };
    await pass(20 * DAY);
    await rotations.begin(asked);
    await pass(3 * HOUR - 1);
    expect(current()).toBe(1);
    expect(rotations.of(KEY)?.blocker).toMatchObject({ id: 'rotation-awaits-clients', goesOn: true });
    await pass(15_000);
    expect(current()).toBe(2);
  });

  it.each(['urgent', 'replacing a compromised version'])(
    'does not wait for consumers in a rotation that is %s',
    async (which) => {
      consumers.looked(VERIFIER, {}, KEY, 1);
      if (which === 'urgent') await rotations.begin({ ...asked, overlapMs: 0, isUrgent: true });
      else {
        await rotations.begin(asked);
        await options.lifecycle.change('compromise', KEY, 1);
        await rotations.replaceLost({ ...asked, version: 1, wasActive: true });
      }
      expect([current(), rotations.list()]).toEqual([2, []]);
    },
  );

  it('does not activate the new version if the key has more consuming workloads than the broker can track', async () => {
    const limits = { perKey: 2, total: 9, connections: 9 };
    const store = asPort(new ConsumerRows(fixture.store));
    const few = { store, now: () => now, after: () => () => undefined, log: () => undefined, limits };
    consumers = new KeyConsumers(few);
    await rotations.close();
    rotations = await Rotations.open({ ...options, consumers });
    for (let i = 0; i < 5; i++) consumers.looked(`spiffe://example.org/${i}`, {}, KEY, 2);
    await rotations.begin({ ...asked, overlapMs: 0 });
    expect(current()).toBe(1);
    expect(problem()).toMatch(/^untracked workloads have not fetched version 2/);
  });
});
