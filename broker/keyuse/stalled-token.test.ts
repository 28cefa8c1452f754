// @module-tag heavy

import { describe, expect, it, vi } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KEYS,
  USES,
  type UseName,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../test/fakes/monitoring/alarms.ts';
import { DEADLINE_MS, inTime, NEAR_MS, twoTokens } from '../../test/fakes/tokens/half-working.ts';
import { callsOfUse } from '../incident/reconciliation/entry-calls.ts';
import { FITNESS } from '../keys/tokens/token-fitness.ts';
import { MAX_PAUSE_MS } from '../keys/tokens/token-trials.ts';
import { sickTokenAlarms } from '../server/status/sick-tokens.ts';
import { SECOND_ATTEMPT_BURST, Stalls } from './stalls.ts';
import { WorkloadUse } from './steps/perform.ts';

const world = twoTokens();
const STALL_MS = 3000;
const alarms = () => sickTokenAlarms(world.fixture);
const freeze = (subject: string) =>
  world.fixture.freezes.put({ kind: 'token', subject, reason: 'r', by: 'b', since: 's' });

/** Sends 40 requests a second, and returns the reasons of those that failed. */
async function load(name: UseName, seconds: number, deadlineMs = DEADLINE_MS): Promise<string[]> {
  const failed: string[] = [];
  const running: Promise<unknown>[] = [];
  for (let sent = 0; sent < 40 * seconds; sent++) {
    running.push(world.use(name, deadlineMs).catch((error) => failed.push(error.reason)));
    await vi.advanceTimersByTimeAsync(25);
  }
  await inTime(Promise.all(running));
  return failed;
}

/** Stalls the next call, on whichever token gets it. */
function stallNextCall(): void {
  let isFirst = true;
  const ms = () => {
    const delay = isFirst ? STALL_MS : NEAR_MS;
    isFirst = false;
    return delay;
  };
  world.toOne.ms = ms;
  world.toTwo.ms = ms;
}

describe('a second attempt', () => {
  it.each(USES)('answers `%s` in time, and the entry accounts for every call on its token', async (name) => {
    stallNextCall();
    await inTime(world.use(name));
    await vi.advanceTimersByTimeAsync(2 * STALL_MS);

    const [entry, ...others] = world.fixture.log.uses;
    expect(others).toEqual([]);
    expect(entry.attempts.filter(({ reason }) => reason === 'SUPERSEDED')).toMatchObject([
      { outcome: 'failed' },
    ]);
    expect(entry.attempts.at(-1).outcome).toBe('ok');
    if (name === 'random' || name === 'data-key') return;
    const audited = new Map<string, number>();
    callsOfUse(entry, world.fixture.catalog, (serial, _, calls) =>
      audited.set(serial, (audited.get(serial) ?? 0) + calls),
    );
    expect(audited.get(world.one.info.serial)).toBeGreaterThanOrEqual(world.toOne.callers);
    expect(audited.get(world.two.info.serial)).toBeGreaterThanOrEqual(world.toTwo.callers);
  });

  it('sends nothing more for the attempt that it superseded', async () => {
    stallNextCall();
    await inTime(world.use('encrypt', 5000));
    await vi.advanceTimersByTimeAsync(2 * STALL_MS);
    expect([world.toOne.callers, world.toTwo.callers].sort()).toEqual([1, 2]);
  });

  it.each([1, 2, 3])('quarantines no token whose call %i of a re-encryption stalls', async (stalled) => {
    let calls = 0;
    world.toOne.ms = () => (++calls === stalled ? STALL_MS : NEAR_MS);
    world.toTwo.ms = world.toOne.ms;
    await inTime(world.use('re-encrypt', 5000));
    await vi.advanceTimersByTimeAsync(STALL_MS);
    expect(world.fixture.tokens.flatMap(({ findings }) => findings)).toEqual([]);
  });

  it('does not reject a ciphertext that the first attempt goes on to decrypt', async () => {
    stallNextCall();
    let calls = 0;
    const rejected = {
      reason: 'CIPHERTEXT_REJECTED',
      performed: 'unknown',
      ckr: 'CKR_ENCRYPTED_DATA_INVALID',
    };
    for (const token of world.fixture.tokens) {
      const decrypt = token.decrypt.bind(token);
      token.decrypt = (operation, context) => {
        token.fault = () => (!context.isOwn && ++calls === 2 ? rejected : undefined);
        return decrypt(operation, context);
      };
    }
    await inTime(world.use('decrypt', 5000));
    expect(world.fixture.log.uses[0].attempts).toMatchObject([{ ckr: rejected.ckr }, { outcome: 'ok' }]);
  });

  it('starts in time on a token whose first response of that kind had stalled', async () => {
    const { fixture, one, two } = world;
    const version = await inTime(fixture.create('app/other', 'ES384'));
    const operation = { version, call: 'sign', algorithm: 'ES384' };
    fixture.pool.health(one).usual.add(operation, 1900);
    fixture.pool.health(two).usual.add(operation, NEAR_MS);
    world.toOne.ms = () => STALL_MS;
    const content = { kind: 'message', bytes: Buffer.from('m') };
    const request = { key: 'app/other', version: 0, algorithm: 'ES384', content, der: false };
    await inTime(
      Promise.all(
        [1, 2, 3, 4].map(() => fixture.keyUse.signing.sign(callerOf(), callFor(DEADLINE_MS), request)),
      ),
    );
    expect(world.toOne.callers).toBeGreaterThan(0);
  });

  it('leaves the first attempt its whole deadline', async () => {
    let calls = 0;
    world.toOne.ms = () => (calls++ === 0 ? 1900 : STALL_MS);
    world.toTwo.ms = world.toOne.ms;
    await inTime(world.use('sign'));
    expect(world.fixture.log.uses[0].attempts).toMatchObject([{ reason: 'SUPERSEDED' }, { outcome: 'ok' }]);
  });

  it('releases no result that fails its check', async () => {
    stallNextCall();
    let signatures = 0;
    for (const token of world.fixture.tokens)
      token.fault = () => (++signatures === 2 ? 'wrong-bytes' : undefined);
    await inTime(world.use('sign', 5000));
    expect(world.fixture.log.uses[0].attempts).toMatchObject([{ outcome: 'mismatch' }, { outcome: 'ok' }]);
  });

  it('does not start after a freeze of the key', async () => {
    stallNextCall();
    const signing = failureOf(world.use('sign'));
    await vi.advanceTimersByTimeAsync(1);
    world.fixture.freezes.put({ kind: 'key', subject: KEYS.sign, reason: 'r', by: 'b', since: 's' });
    await inTime(signing);
    expect(world.toOne.callers + world.toTwo.callers).toBe(1);
  });

  it('does not wait behind another stalled call', async () => {
    for (const token of world.fixture.tokens) token.capacity = 1;
    world.toOne.ms = () => STALL_MS;
    world.toTwo.ms = () => STALL_MS;
    await inTime(Promise.all([failureOf(world.use('sign')), failureOf(world.use('sign'))]));
    expect([world.toOne.callers, world.toTwo.callers]).toEqual([1, 1]);
  });

  it('is not made for an RSA decryption', async () => {
    const { fixture } = world;
    await inTime(fixture.create('app/rsa', 'RSA-OAEP-256'));
    const request = {
      key: 'app/rsa',
      version: 0,
      algorithm: '',
      plaintext: Buffer.from('a'),
      associatedData: Buffer.alloc(0),
    };
    stallNextCall();
    await inTime(failureOf(fixture.keyUse.encryption.encrypt(callerOf(), callFor(DEADLINE_MS), request)));
    expect(world.toOne.callers + world.toTwo.callers).toBe(1);
  });

  it.each([
    ['a plain use', {}, {}, true],
    ['an approved use', { approval: {} }, {}, false],
    ['a guarded use', { allowance: { guards: [{}] } }, {}, false],
    ['a use that has spent a guess', {}, { guesses: [{}] }, false],
    ['a use of a guess-limited key', {}, { key: 'app/passcodes' }, false],
  ])('is allowed for %s: %j %j %s', (_, reservation, permitted, isAllowed) => {
    const policy = { guessLimitOf: (key) => (key === 'app/passcodes' ? { max: 3 } : undefined) };
    const use = new WorkloadUse(
      { policy: () => policy },
      { key: KEYS.sign, call: callFor(), caller: callerOf(), ...permitted },
      reservation,
      {},
    );
    expect(use.allowsExtraSend()).toBe(isAllowed);
  });

  it("is not made once the workload's budget is spent", async () => {
    const spent = vi.spyOn(Stalls.prototype, 'hasBudget').mockReturnValue(false);
    stallNextCall();
    expect((await inTime(failureOf(world.use('sign')))).reason).toBe('DEADLINE_EXCEEDED');
    spent.mockRestore();
  });

  it('has a budget for each workload, which refills', async () => {
    const stalls = new Stalls(world.fixture.pool);
    let made = 0;
    for (; stalls.hasBudget(API); made++) stalls.charge(API);
    expect(made).toBe(SECOND_ATTEMPT_BURST);
    expect(stalls.hasBudget('another')).toBe(true);
    await vi.advanceTimersByTimeAsync(101);
    expect(stalls.hasBudget(API)).toBe(true);
  });
});

describe('a token whose every operation is slow', () => {
  it.each(['sign', 'encrypt', 'mac', 'random'] as const)(
    'fails no `%s`, gets no request as a trial, and returns by itself',
    async (name) => {
      world.toOne.ms = () => STALL_MS;
      expect(await load(name, 14)).toEqual([]);
      expect(alarms().map(({ id }) => id)).toEqual(['token-slow']);
      await expectAlarm('token-slow', alarms());
      const before = world.toOne.callers;
      expect(await load(name, 4)).toEqual([]);
      expect(world.toOne.callers).toBe(before);

      world.toOne.ms = () => NEAR_MS;
      await vi.advanceTimersByTimeAsync(MAX_PAUSE_MS + 2 * STALL_MS);
      expect(alarms()).toEqual([]);
      await load(name, 3);
      expect(world.toOne.callers).toBeGreaterThan(before);
      expect(world.one.findings).toEqual([]);
    },
  );

  it('takes the retry after an error of the other token', async () => {
    world.fixture.pool.health(world.one).foundSlow(STALL_MS);
    world.two.fault = () => ({ reason: 'SESSION_LOST', performed: 'no' });
    await inTime(world.use('sign'));
    expect([world.toOne.callers, world.toTwo.callers]).toEqual([1, 1]);
  });

  it('still serves a patient caller if no other token can, and then the alarm is critical', async () => {
    freeze('two');
    world.toOne.ms = () => STALL_MS;
    await inTime(failureOf(world.use('sign')));
    await vi.advanceTimersByTimeAsync(3 * STALL_MS);
    expect(await expectAlarm('key-slow', alarms())).toMatchObject({ severity: 'critical' });
    await inTime(world.use('sign', 5000));
  });
});

describe('a healthy token', () => {
  it('is not slow after one stalled trial', async () => {
    let calls = 0;
    freeze('two');
    world.toOne.ms = () => (calls++ < 2 ? STALL_MS : NEAR_MS);
    await inTime(failureOf(world.use('sign')));
    for (let second = 0; second < 10; second++) {
      await vi.advanceTimersByTimeAsync(1000);
      expect(world.fixture.pool.fitness.of(world.one)).toBe(FITNESS.fit);
    }
  });

  it('is not slow because of impatient callers, who cause few tests', async () => {
    expect(new Set(await load('sign', 20, 5))).toEqual(new Set(['DEADLINE_EXCEEDED']));
    expect(alarms()).toEqual([]);
    expect(world.toOne.own).toBeGreaterThan(0);
    expect(world.toOne.own).toBeLessThan(8);
  });

  it('is not slow while a flood queues inside a device that runs one command at a time', async () => {
    freeze('two');
    world.one.capacity = 300;
    let freeAt = 0;
    world.toOne.ms = () => {
      freeAt = Math.max(freeAt, performance.now()) + NEAR_MS;
      return freeAt - performance.now();
    };
    let wasSlow = false;
    const watch = setInterval(() => {
      wasSlow ||= alarms().length > 0;
    }, 100);
    const end = performance.now() + 8000;
    const flood = Array.from({ length: 280 }, async () => {
      while (performance.now() < end) await world.use('decrypt', 30_000);
    });
    await inTime(Promise.all([...flood, failureOf(world.use('decrypt', 50))]));
    clearInterval(watch);
    expect(world.toOne.own).toBeGreaterThan(0);
    expect(wasSlow).toBe(false);
  });

  it.each([
    ['sign', 1],
    ['encrypt', 2],
    ['decrypt', 1],
    ['mac', 2],
    ['verify-mac', 1],
  ] as const)('makes no more calls for `%s` than %i', async (name, calls) => {
    await load(name, 20);
    const { toOne, toTwo } = world;
    expect(toOne.callers + toTwo.callers).toBe(800 * calls);
    // Each token runs the known-answer test of the two secret keys once.
    expect(toOne.own + toTwo.own).toBe(name === 'sign' ? 0 : 4);
  });
});
