// @module-tag heavy

// This file is long because it tests every event that can interfere with a rotation against the same plan.

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import type { KeyPolicy } from '../../../policy/decision.ts';
import { awkward } from '../../../test/fakes/cluster/awkward-store.ts';
import { failureOf, isSettled, KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { withoutUses } from '../../../test/fakes/key-use/rotating-fixture.ts';
import { scheduleClock } from '../../../test/fakes/key-use/schedule-clock.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { rotationAlarms } from '../../server/status/rotations.ts';
import { RestrictionWrites } from '../../state/restriction-writes.ts';
import { asPort } from '../../state/sqlite/port.ts';
import { ConsumerRows } from '../../state/tables/consumer-rows.ts';
import { RotationRows, type RotationStore } from '../../state/tables/rotation-rows.ts';
import { KeyConsumers } from '../consumers/key-consumers.ts';
import { KeyLifecycle } from '../lifecycle/key-lifecycle.ts';
import { Rotations, type RotationsOptions } from './key-rotation.ts';

const KEY = 'app/sign';
const ALICE = 'spiffe://example.org/human/alice';
const HOUR = 3_600_000;
const YEAR = 8760 * HOUR;
const asked = { key: KEY, by: ALICE, reason: 'a year old', overlapMs: HOUR, keepMs: 2 * HOUR };

let fixture: KeyUseFixture;
let options: RotationsOptions;
let rotations: Rotations;
let consumers: KeyConsumers;
let now = 0;
let uncertaintyMs = 0;
let unseenMs = 0;
let terms: KeyPolicy | undefined;

beforeEach(async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  now = 1_800_000_000_000;
  uncertaintyMs = 0;
  unseenMs = 0;
  terms = undefined;
  fixture = new KeyUseFixture();
  consumers = new KeyConsumers({
    store: asPort(new ConsumerRows(fixture.store)),
    now: () => now,
    after: () => () => undefined,
    log: () => undefined,
  });
  const { catalog, administration, keys, log: audit, store } = fixture;
  options = {
    ...withoutUses(fixture),
    store: asPort(new RotationRows(store)),
    catalog,
    terms: () => terms,
    consumers,
    administration,
    lifecycle: new KeyLifecycle(catalog, keys),
    audit,
    clock: scheduleClock(
      () => now,
      () => uncertaintyMs,
      () => unseenMs,
    ),
    log: () => undefined,
  };
  await fixture.create(KEY, 'ES256');
  rotations = await Rotations.open(options);
});
afterEach(async () => {
  await rotations.close();
  vi.useRealTimers();
  await fixture.close();
});

const states = (): readonly string[] => fixture.catalog.versions(KEY).map(({ state }) => state);
const current = (): number | undefined => fixture.catalog.find(KEY, 0)?.version;
/** Advances the clock and the timers, and lets due steps finish. */
async function pass(ms: number): Promise<void> {
  now += ms;
  await vi.advanceTimersByTimeAsync(ms);
  // Poll until the rotation and the key states stop changing.
  while (true) {
    const before = JSON.stringify([rotations.list(), states()]);
    for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setImmediate(resolve));
    if (JSON.stringify([rotations.list(), states()]) === before) return;
  }
}

describe('a rotation', () => {
  it('creates a key version, activates it after a delay, and deactivates the old version after a second delay', async () => {
    expect(await rotations.begin(asked)).toMatchObject({
      version: 2,
      step: 'activate',
      dueAt: now + HOUR,
      problem: '',
    });
    expect([states(), current()]).toEqual([['active', 'pre-activation'], 1]);
    await pass(HOUR - 1);
    expect(current()).toBe(1);
    await pass(1);
    expect([states(), current()]).toEqual([['active', 'active'], 2]);
    expect(rotations.list()).toMatchObject([{ step: 'deactivate', dueAt: now + 2 * HOUR }]);
    await pass(2 * HOUR);
    expect([states(), current()]).toEqual([['deactivated', 'active'], 2]);
    expect(rotations.list()).toEqual([]);
    expect(fixture.log.of('method').map(({ operation, performed }) => `${operation} ${performed}`)).toEqual([
      'Admin.PrepareKeyVersion unknown',
      'Admin.PrepareKeyVersion yes',
      'Admin.ActivateKeyVersion unknown',
      'Admin.ActivateKeyVersion yes',
      'Admin.DeactivateKeyVersion unknown',
      'Admin.DeactivateKeyVersion yes',
    ]);
    expect(fixture.log.of('method').at(-1)).toMatchObject({
      subject: 'lastmile',
      detail: { by: ALICE, why: 'a year old', settings: { version: 1, state: 'deactivated' } },
    });
  });

  it('rejects a second concurrent rotation, and an unknown key', async () => {
    await rotations.begin(asked);
    expect(await failureOf(rotations.begin(asked))).toMatchObject({ reason: 'CONFLICT' });
    expect(await failureOf(rotations.begin({ ...asked, key: 'app/none' }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    expect(states()).toHaveLength(2);
  });

  it('finishes on activation if no earlier version is active', async () => {
    await rotations.begin(asked);
    await options.lifecycle.change('deactivate', KEY, 1);
    await pass(HOUR);
    expect([states(), rotations.list()]).toEqual([['deactivated', 'active'], []]);
  });

  it('activates the new key version immediately if the only earlier version is deactivated', async () => {
    await options.lifecycle.change('deactivate', KEY, 1);
    await rotations.begin({ ...asked, overlapMs: undefined });
    expect([current(), rotations.list()]).toEqual([2, []]);
  });

  it('leaves the old key version active alongside the new one if the rotation sets no delay for deactivating it', async () => {
    await rotations.begin({ ...asked, keepMs: undefined });
    await pass(HOUR);
    expect([states(), rotations.list()]).toEqual([['active', 'active'], []]);
  });

  it('uses the next key version that an operator is creating at the same time, instead of creating another', async () => {
    const held = fixture.token.hold('generate-replicated');
    const prepared = fixture.administration.prepareNext(KEY, []);
    await held.reached;
    const begun = rotations.begin(asked);
    held.release();
    expect([await begun, await prepared]).toMatchObject([{ step: 'activate', problem: '' }, { version: 2 }]);
  });

  it('needs no overlap with a deactivated version that is suspended', async () => {
    for (const way of ['deactivate', 'suspend'] as const) await options.lifecycle.change(way, KEY, 1);
    await rotations.begin({ ...asked, overlapMs: undefined });
    await pass(0);
    expect([states(), rotations.list()]).toEqual([['suspended', 'active'], []]);
  });

  it('does not deactivate a key version if the version that replaces it is suspended at the same moment, even in a rollback', async () => {
    const { audit, lifecycle } = options;
    const append: typeof audit.append = async (draft) => {
      const appended = await audit.append(draft);
      const isBegun = draft.performed === 'unknown';
      if (isBegun && draft.operation === 'Admin.DeactivateKeyVersion')
        await lifecycle.change('suspend', KEY, draft.detail?.['rolledBack'] ? 1 : 2);
      return appended;
    };
    await rotations.close();
    rotations = await Rotations.open({ ...options, audit: { append } });
    await rotations.begin({ ...asked, overlapMs: 0, keepMs: 0 });
    expect([states(), rotations.list()]).toMatchObject([
      ['active', 'suspended'],
      [{ problem: expect.stringContaining('not active') }],
    ]);
    await lifecycle.change('resume', KEY, 2);
    expect(await failureOf(rotations.rollBack(KEY))).toMatchObject({ reason: 'CONFLICT' });
    expect(states()).toEqual(['suspended', 'active']);
  });

  it("that changes the key's algorithm leaves the last version with the old algorithm active, even after another rotation", async () => {
    await rotations.begin({ ...asked, changes: { algorithm: 'ES384' } });
    expect(fixture.catalog.find(KEY, 2)?.algorithms).toEqual(['ES384']);
    await pass(4 * HOUR);
    expect([states(), rotations.list()]).toEqual([['active', 'active'], []]);
    await rotations.begin(asked);
    await pass(HOUR);
    await pass(2 * HOUR);
    expect(states()).toEqual(['active', 'deactivated', 'active']);
  });

  it('reports a token that is down, and continues when it returns', async () => {
    fixture.tokens[1]!.setState('down');
    expect(await rotations.begin(asked)).toMatchObject({
      step: 'prepare',
      problem: expect.stringContaining('two'),
    });
    await pass(60_000);
    expect(states()).toEqual(['active']);
    expect(fixture.log.of('method')).toEqual([]);
    fixture.tokens[1]!.setState('ready');
    await pass(60_000);
    expect(rotations.list()).toMatchObject([{ step: 'activate', problem: '' }]);
    expect(states()).toEqual(['active', 'pre-activation']);
  });

  it('activates the new key version only once its prerequisites are met, and writes no audit entries while it waits', async () => {
    let rejectionReason: string | undefined = 'nobody has certified it';
    const { catalog, keys } = fixture;
    await rotations.close();
    const lifecycle = new KeyLifecycle(catalog, keys, () => rejectionReason);
    rotations = await Rotations.open({ ...options, lifecycle });
    expect(await rotations.begin({ ...asked, overlapMs: 0 })).toMatchObject({ problem: rejectionReason });
    await pass(60_000);
    expect(fixture.log.of('method')).toHaveLength(2);
    rejectionReason = undefined;
    await pass(60_000);
    expect(current()).toBe(2);
  });

  it('does not count unseen time towards `keep`', async () => {
    await rotations.begin({ ...asked, overlapMs: 0 });
    now += YEAR;
    unseenMs = YEAR;
    await pass(60_000);
    expect(states()).toEqual(['active', 'active']);
    expect(rotations.of(KEY)?.problem).toMatch(/postponed until.*clock accept/);
    await expectRemedy(
      'key-change-postponed',
      () => rotationAlarms(rotations, now),
      ({ remedy }) => {
        expect(remedy.at(-1).untilMs).toBeGreaterThanOrEqual(now + 2 * HOUR - 60_000);
        return pass(2 * HOUR);
      },
    );
    expect(states()).toEqual(['deactivated', 'active']);
  });

  it('stops reporting a postponement once a fast clock is corrected', async () => {
    const { dueAt } = await rotations.begin(asked);
    now += YEAR;
    unseenMs = YEAR;
    await pass(60_000);
    expect(rotations.of(KEY)?.problem).toMatch(/postponed until/);
    now -= YEAR;
    unseenMs = 0;
    await pass(60_000);
    expect(rotations.of(KEY)).toMatchObject({ step: 'activate', dueAt, problem: '' });
    await pass(HOUR);
    expect(current()).toBe(2);
  });

  it('is not prolonged by downtime before it began', async () => {
    unseenMs = YEAR;
    await rotations.begin(asked);
    await pass(HOUR);
    expect(current()).toBe(2);
  });

  it('restarts a step dated in the future once the clock is certain', async () => {
    const { dueAt } = await rotations.begin(asked);
    now -= YEAR;
    uncertaintyMs = YEAR;
    await pass(60_000);
    expect(rotations.of(KEY)?.dueAt).toBe(dueAt);
    uncertaintyMs = 0;
    await pass(60_000);
    await pass(HOUR);
    expect(current()).toBe(2);
  });

  it('ignores a cache expiry that was recorded under a wrong date', async () => {
    const publication = { as: 'app', maxAgeMs: HOUR };
    terms = { id: 'a', publication, rotation: {} } as KeyPolicy;
    await options.keySetAges.handOut('app', HOUR, now + YEAR);
    expect(await rotations.begin(asked)).toMatchObject({ dueAt: now + HOUR });
  });

  it('does not advance while the clock is uncertain', async () => {
    await rotations.begin(asked);
    uncertaintyMs = Number.POSITIVE_INFINITY;
    await pass(2 * HOUR);
    expect([current(), rotations.list()]).toMatchObject([1, [{ problem: 'the clock is uncertain' }]]);
    await expectAlarm('key-change-clock-uncertain', rotationAlarms(rotations, now));
    uncertaintyMs = 0;
    await pass(60_000);
    expect(current()).toBe(2);
  });

  it.each([true, false])(
    'is paused even if saving the pause fails, and its latest state is saved once the database recovers (still paused: %s)',
    async (isPaused) => {
      const writes = new RestrictionWrites();
      await rotations.close();
      rotations = await Rotations.open({ ...options, writes });
      await rotations.begin({ ...asked, keepMs: HOUR });
      fixture.store.sql('PRAGMA query_only = 1').run();
      await expect(rotations.pause(KEY, true)).rejects.toMatchObject({ metadata: { durable: 'no' } });
      fixture.store.sql('PRAGMA query_only = 0').run();
      await rotations.withStepsSuspended([KEY], async () => undefined);
      await pass(HOUR);
      expect(current()).toBe(1);
      if (!isPaused) await rotations.pause(KEY, false);
      await writes.settle();
      expect(await options.store.all()).toMatchObject([{ isPaused }]);
    },
  );

  it('does not advance while paused', async () => {
    await rotations.begin(asked);
    expect(await rotations.pause(KEY, true)).toMatchObject({ isPaused: true });
    await pass(2 * HOUR);
    expect(current()).toBe(1);
    await rotations.pause(KEY, false);
    await pass(0);
    expect(current()).toBe(2);
    expect(await failureOf(rotations.pause('app/none', true))).toMatchObject({ reason: 'CONFLICT' });
  });

  it('allows rollback only while the previous version is active', async () => {
    await rotations.begin(asked);
    await rotations.rollBack(KEY);
    expect([states(), rotations.list()]).toEqual([['active', 'pre-activation'], []]);
    // The next rotation reuses the prepared version.
    expect(await rotations.begin({ ...asked, overlapMs: 0 })).toMatchObject({
      version: 2,
      step: 'deactivate',
    });
    await rotations.rollBack(KEY);
    expect([states(), current()]).toEqual([['active', 'deactivated'], 1]);
    await rotations.begin({ ...asked, overlapMs: 0 });
    await options.lifecycle.change('deactivate', KEY, 1);
    expect(await failureOf(rotations.rollBack(KEY))).toMatchObject({ reason: 'CONFLICT' });
    expect(current()).toBe(3);
  });
});

describe('rotation settings in the policy', () => {
  const silent = { everyMs: undefined, overlapMs: undefined, keepMs: undefined };
  const rotation = { ...silent, waitLimitMs: undefined, lookbackMs: undefined, afterLimit: undefined };
  const ask = { key: KEY, by: ALICE, reason: 'old' };

  it("uses the policy's settings unless the operator overrides them", async () => {
    expect(await rotations.begin(ask)).toMatchObject({ overlapMs: 24 * HOUR, keepMs: undefined });
    await rotations.rollBack(KEY);
    terms = { id: 'a', publication: undefined, rotation: { ...rotation, overlapMs: HOUR, keepMs: 3 * HOUR } };
    expect(await rotations.begin(ask)).toMatchObject({ overlapMs: HOUR, keepMs: 3 * HOUR });
    await rotations.rollBack(KEY);
    expect(await rotations.begin({ ...ask, overlapMs: 5, keepMs: 6 })).toMatchObject({
      overlapMs: 5,
      keepMs: 6,
    });
  });

  it('refuses to activate a new key version before cached copies of the JWKS can expire, unless no version is active', async () => {
    terms = { id: 'a', publication: { as: 'a', maxAgeMs: 30 * HOUR, verifiers: [] }, rotation };
    expect(await failureOf(rotations.begin({ ...ask, overlapMs: HOUR }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    expect(await rotations.begin(ask)).toMatchObject({ overlapMs: 30 * HOUR });
    await rotations.rollBack(KEY);
    await options.lifecycle.change('compromise', KEY, 1);
    await rotations.replaceLost({ ...ask, version: 1, wasActive: true });
    expect(current()).toBe(2);
  });

  it('says how to end a rotation whose next version is deactivated', async () => {
    await rotations.begin({ ...ask, overlapMs: HOUR });
    await fixture.catalog.changeStates([fixture.catalog.find(KEY, 2)], 'deactivated');
    await pass(HOUR);
    expect(rotations.of(KEY).problem).toContain(`keys rotation roll-back ${KEY}`);
    await expectAlarm('rotation-version-lost', rotationAlarms(rotations, now));
    await rotations.rollBack(KEY);
    expect(rotations.of(KEY)).toBeUndefined();
  });

  it('replaces no lost version for a requester whose approval has lapsed', async () => {
    await options.lifecycle.change('compromise', KEY, 1);
    const recheck = () => {
      throw new Error('rejected');
    };
    await expect(rotations.replaceLost({ ...ask, version: 1, wasActive: true }, recheck)).rejects.toThrow(
      'rejected',
    );
    expect(fixture.catalog.versions(KEY)).toHaveLength(1);
  });

  it('rotates a key repeatedly by age, but not while the clock is uncertain', async () => {
    const age = now - Date.parse(fixture.catalog.find(KEY, 0)!.createdAt);
    terms = {
      id: 'a',
      publication: undefined,
      rotation: { ...rotation, everyMs: age + HOUR, overlapMs: 0, keepMs: 0 },
    };
    await pass(HOUR - 1000);
    expect([rotations.list(), states()]).toEqual([[], ['active']]);
    uncertaintyMs = Number.POSITIVE_INFINITY;
    await pass(HOUR);
    expect(states()).toEqual(['active']);
    uncertaintyMs = 0;
    await pass(HOUR);
    // The test clock is far ahead of the one that timestamps keys, so each new version is already due.
    expect([states()[0], states().at(-1)]).toEqual(['deactivated', 'active']);
    expect(states().length).toBeGreaterThan(2);
    expect(fixture.log.of('method')[0]).toMatchObject({ detail: { by: 'lastmile' } });
  });

  it('rotates a version that was created in the future', async () => {
    now = Date.now() - YEAR;
    using _date = vi.spyOn(Date, 'now').mockImplementation(() => now);
    terms = { id: 'a', publication: undefined, rotation: { ...rotation, everyMs: HOUR, overlapMs: HOUR } };
    await pass(60_000);
    expect(rotations.of(KEY)?.reason).toMatch('in the future');
  });

  it('defers automatic rotation for a week after a restore, to avoid reusing a version number', async () => {
    await rotations.close();
    terms = { id: 'a', publication: undefined, rotation: { ...rotation, everyMs: HOUR, overlapMs: HOUR } };
    now = Date.now() + 2 * HOUR;
    rotations = await Rotations.open({ ...options, restoredAt: now - 1000 });
    await pass(HOUR / 2);
    expect(states()).toEqual(['active']);
    now += 7 * 24 * HOUR;
    await pass(HOUR / 2);
    expect(states()).toEqual(['active', 'pre-activation']);
  });
});

describe('replacing a compromised version', () => {
  const lost = { key: KEY, by: ALICE, reason: 'stolen', version: 1, wasActive: true };
  /** Marks the version as compromised, as the operator's command does. */
  const giveUp = async (version: number): Promise<void> => {
    const wasActive = fixture.catalog.find(KEY, version)?.state === 'active';
    await options.lifecycle.change('compromise', KEY, version);
    await rotations.replaceLost({ ...lost, version, wasActive });
  };
  it('creates and activates a new key version immediately if the compromised one was the only active version', async () => {
    await rotations.replaceLost(lost);
    expect(states()).toEqual(['active']);
    await options.lifecycle.change('compromise', KEY, 1);
    await rotations.replaceLost(lost);
    expect([states(), current(), rotations.list()]).toEqual([['compromised', 'active'], 2, []]);
  });

  it('finishes creating the replacement during shutdown', async () => {
    const held = fixture.token.hold('generate-replicated');
    const given = giveUp(1);
    await held.reached;
    const closed = rotations.close();
    expect(await isSettled(closed)).toBe(false);
    held.release();
    await Promise.all([closed, given]);
    expect(states()).toEqual(['compromised', 'pre-activation']);
  });

  it('immediately activates the next key version if a rotation has already created it', async () => {
    await rotations.begin(asked);
    await options.lifecycle.change('compromise', KEY, 1);
    uncertaintyMs = Number.POSITIVE_INFINITY;
    await rotations.replaceLost(lost);
    expect(states()).toEqual(['compromised', 'active']);
  });

  it.each(['suspend', 'deactivate'] as const)(
    'creates no replacement if an operator had disabled the key: %s',
    async (way) => {
      await rotations.begin({ ...asked, overlapMs: 0, keepMs: 0 });
      await options.lifecycle.change(way, KEY, 2);
      const before = states().slice(1);
      await giveUp(1);
      expect([states(), current()]).toEqual([['compromised', ...before], undefined]);
    },
  );

  it('does not activate the new key version ahead of schedule if the old version is suspended rather than compromised', async () => {
    await rotations.begin(asked);
    await options.lifecycle.change('suspend', KEY, 1);
    for (const isPaused of [true, false]) await rotations.pause(KEY, isPaused);
    await pass(0);
    await pass(HOUR - 1);
    expect([states(), current()]).toEqual([['suspended', 'pre-activation'], undefined]);
  });

  it.each([
    ['that is paused', { overlapMs: HOUR }, 1, 2],
    ['whose earlier version is already compromised', { overlapMs: 0 }, 2, 3],
  ])(
    'activates a replacement if a key version is marked compromised during a paused rotation %s',
    async (_which, more, last, next) => {
      await rotations.begin({ ...asked, ...more });
      await rotations.pause(KEY, true);
      for (let version = 1; version <= last; version++) await giveUp(version);
      expect([current(), rotations.list()]).toEqual([next, []]);
    },
  );

  it('prepares another version if the pending one is compromised', async () => {
    await rotations.begin(asked);
    await giveUp(2);
    expect(states()).toEqual(['active', 'compromised', 'pre-activation']);
    expect(rotations.list()).toMatchObject([
      { version: 3, step: 'activate', dueAt: now + HOUR, problem: '' },
    ]);
    await giveUp(3);
    await giveUp(1);
    expect([current(), rotations.list()]).toEqual([4, []]);
  });

  it('keeps the old version active if the newly activated one is compromised', async () => {
    await rotations.begin({ ...asked, overlapMs: 0 });
    await options.lifecycle.change('compromise', KEY, 2);
    await pass(2 * HOUR);
    expect([states(), current()]).toEqual([['active', 'compromised'], 1]);
    expect(rotations.list()).toMatchObject([{ problem: expect.stringContaining('#2 is compromised') }]);
  });
});

describe('crash recovery', () => {
  /** The external side effects of a step. The test crashes before and after each call of each one. */
  const DEEDS = ['begin', 'change', 'end', 'append', 'prepareNext', 'lifecycle'] as const;
  const moments = DEEDS.flatMap((deed) =>
    [1, 2, 3, 4, 5, 6].flatMap((count) =>
      (['before', 'after'] as const).map((when) => ({ deed, count, when })),
    ),
  );

  it.each(moments)(
    'a rotation resumes after the broker crashes $when a state-changing call (`$deed`, call number $count)',
    async ({ deed, count, when }) => {
      let left = count;
      let isDead = false;
      const dying = <T extends object>(target: T, names: Readonly<Record<string, string>>): T =>
        new Proxy(target, {
          get: (object, name) => {
            const value: unknown = Reflect.get(object, name, object);
            if (typeof value !== 'function') return value;
            if (name === 'check' || name === 'checkNext') return value.bind(object);
            return async (...parameters: unknown[]) => {
              if (isDead) throw new Error('the broker has ended');
              const isMoment = names[String(name)] === deed && --left === 0;
              if (isMoment && when === 'before') isDead = true;
              if (isDead) throw new Error('the broker has ended');
              const answer: unknown = await Reflect.apply(value, object, parameters);
              if (isMoment) isDead = true;
              if (isDead) throw new Error('the broker has ended');
              return answer;
            };
          },
        });
      const mortal = await Rotations.open({
        ...options,
        store: dying<RotationStore>(options.store, { begin: 'begin', change: 'change', end: 'end' }),
        audit: dying(options.audit, { append: 'append' }),
        administration: dying(options.administration, { prepareNext: 'prepareNext' }),
        lifecycle: dying(options.lifecycle, { change: 'lifecycle' }),
      });
      await mortal.begin({ ...asked, overlapMs: 0, keepMs: 0 }).catch(() => undefined);
      await mortal.close();
      rotations = await Rotations.open(options);
      await pass(0);
      if (fixture.catalog.versions(KEY).length === 1) {
        // The rotation was never stored, so there is nothing to resume.
        expect([deed, when]).toEqual(['begin', 'before']);
        return;
      }
      expect([states(), current(), rotations.list()]).toEqual([['deactivated', 'active'], 2, []]);
    },
  );
});

it('does not start a second rotation on retry if the database stored the first one but its response was lost', async () => {
  let lost = 0;
  const isLost = (method: string): boolean => method === 'begin' && lost++ === 0;
  const careless = await Rotations.open({ ...options, store: awkward(options.store, { isLost }) });
  await expect(careless.begin(asked)).rejects.toThrow('got lost');
  expect(await failureOf(careless.begin(asked))).toMatchObject({ reason: 'CONFLICT' });
  expect(careless.list()).toHaveLength(1);
  await careless.close();
});
