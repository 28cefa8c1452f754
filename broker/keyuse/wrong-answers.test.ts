// @module-tag heavy

import { describe, expect, it, vi } from 'vitest';
import { callerOf, callFor, failureOf, KEYS } from '../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../test/fakes/monitoring/alarms.ts';
import type { FakeToken } from '../../test/fakes/tokens/fake-token.ts';
import { inTime, twoTokens } from '../../test/fakes/tokens/half-working.ts';
import { Failure } from '../common/errors/failure.ts';
import { callsOfUse } from '../incident/reconciliation/entry-calls.ts';
import { KNOWN_ANSWER_MS } from '../keys/tokens/known-answers.ts';
import { sickTokenAlarms } from '../server/status/sick-tokens.ts';
import { WorkloadUse } from './steps/perform.ts';

const world = twoTokens();
const REJECTED = {
  reason: 'CIPHERTEXT_REJECTED',
  performed: 'unknown',
  ckr: 'CKR_ENCRYPTED_DATA_INVALID',
} as const;
const request = { key: KEYS.mac, version: 0, algorithm: 'HS256', message: Buffer.from('m') };

const mac = async () => (await inTime(world.fixture.keyUse.macs.compute(callerOf(), callFor(), request))).mac;
const verify = (given: Uint8Array) =>
  inTime(world.fixture.keyUse.macs.verify(callerOf(), callFor(), { ...request, mac: given }));
const states = () => world.fixture.tokens.map(({ state }) => state);
const lastAttempts = () => world.fixture.log.uses.at(-1).attempts;

/** Gives a wrong MAC for the callers' message, and the right one for the self-test's. */
function wrongForCallers(token: FakeToken): void {
  const sign = token.sign.bind(token);
  token.sign = async (operation, context) => {
    const made = Buffer.from(await sign(operation, context));
    return context.isOwn ? made : made.reverse();
  };
}

describe('a MAC', () => {
  it('is computed once on each of two tokens, and audited so', async () => {
    await mac();
    expect([world.toOne.callers, world.toTwo.callers]).toEqual([1, 1]);
    expect(lastAttempts().filter(({ confirms }) => confirms)).toHaveLength(1);
    const audited: number[] = [];
    callsOfUse(world.fixture.log.uses[0], world.fixture.catalog, (_serial, _id, calls) =>
      audited.push(calls),
    );
    expect(audited).toEqual([1, 1]);
  });

  it.each([
    [
      'is frozen',
      () => world.fixture.freezes.put({ kind: 'token', subject: 'two', reason: 'r', by: 'b', since: 's' }),
    ],
    ['has no free session', () => Object.assign(world.two, { isGeneratingKey: true })],
    ['is in another region', () => Object.assign(world.two, { region: 'far' })],
  ])('is computed twice on one token if the other %s', async (_, arrange) => {
    arrange();
    await mac();
    expect([world.toOne.callers, world.toTwo.callers].sort()).toEqual([0, 2]);
    expect(lastAttempts()).toEqual([expect.not.objectContaining({ calls: 1 })]);
  });

  it('awaits its first computation if the deadline passes before the second is sent', async () => {
    Object.assign(world.two, { region: 'far' });
    const distances = [world.toOne, world.toTwo];
    for (const distance of distances) distance.ms = () => 100;
    const recheck = vi.spyOn(WorkloadUse.prototype, 'recheck').mockImplementation(() => {
      if (distances.some(({ callers }) => callers > 0)) throw new Failure('DEADLINE_EXCEEDED', 'too late');
    });
    const failure = await failureOf(
      inTime(world.fixture.keyUse.macs.compute(callerOf(), callFor(40), request)),
    );
    recheck.mockRestore();
    expect(failure).toMatchObject({ reason: 'DEADLINE_EXCEEDED', performed: 'unknown' });
    expect(lastAttempts()).toMatchObject([{ outcome: 'failed', calls: 1 }]);
  });

  it('is not confirmed on a token that is usually far slower', async () => {
    world.toTwo.ms = () => 90;
    for (let i = 0; i < 60; i++) await mac();
    const before = world.toTwo.callers;
    for (let i = 0; i < 20; i++) await mac();
    expect(world.toTwo.callers - before).toBeLessThan(3);
  });

  it.each([
    ['always', () => true],
    ['once', (index: number) => index === 0],
    ['twice', (index: number) => index < 2],
  ])('is right although one token is wrong %s, and only that token is quarantined', async (_, isWrong) => {
    const right = await mac();
    world.fixture.forgetWhatWas();
    world.one.fault = ({ index }) => (isWrong(index) ? 'wrong-bytes' : undefined);
    expect(await mac()).toEqual(right);
    expect(states()).toEqual(['blocked', 'ready']);
    expect(lastAttempts()).toContainEqual(
      expect.objectContaining({ token: world.one.info.serial, outcome: 'mismatch' }),
    );
  });

  it('is computed again on the first token if the peer fails', async () => {
    const right = await mac();
    world.one.fault = () => ({ reason: 'SESSION_LOST', performed: 'no' });
    for (let i = 0; i < 4; i++) expect(await mac()).toEqual(right);
    expect(states()).toEqual(['ready', 'ready']);
  });

  it('is withheld if the tokens differ and each passes its test, which raises an alarm and quarantines neither', async () => {
    wrongForCallers(world.one);
    expect(await failureOf(mac())).toMatchObject({ reason: 'INTERNAL', performed: 'yes' });
    expect(states()).toEqual(['ready', 'ready']);
    expect((await expectAlarm('tokens-disagree', sickTokenAlarms(world.fixture))).about).toEqual([
      `${KEYS.mac}@1`,
    ]);

    world.one.drain();
    expect(sickTokenAlarms(world.fixture)).toEqual([]);
    await mac();
  });

  it('raises no alarm if a freeze stops the tokens from computing it again', async () => {
    world.one.fault = () => {
      queueMicrotask(() =>
        world.fixture.freezes.put({ kind: 'key', subject: KEYS.mac, reason: 'r', by: 'b', since: 's' }),
      );
      return undefined;
    };
    wrongForCallers(world.one);
    expect((await failureOf(mac())).reason).toBe('KEY_UNUSABLE');
    expect(sickTokenAlarms(world.fixture)).toEqual([]);
  });

  it('is withheld if both tokens contradict themselves', async () => {
    let count = 0;
    for (const token of world.fixture.tokens) token.sign = async () => Buffer.alloc(32, ++count);
    expect(await failureOf(mac())).toMatchObject({ reason: 'INTERNAL', performed: 'yes' });
    expect(states()).toEqual(['blocked', 'blocked']);
  });
});

describe('the verification of a MAC', () => {
  it('accepts a valid MAC of an earlier version that one token misses', async () => {
    const valid = await mac();
    await inTime(world.fixture.administration.prepareNext(KEYS.mac, []));
    await world.fixture.catalog.changeStates([world.fixture.catalog.find(KEYS.mac, 2)], 'active');
    world.one.fault = () => 'wrong-bytes';
    for (let i = 0; i < 6; i++) expect(await verify(valid)).toMatchObject({ valid: true, version: 1 });
    expect(states()).toEqual(['blocked', 'ready']);
  });

  it('refuses an invalid MAC after one call on each token', async () => {
    expect(await verify(Buffer.alloc(32))).toMatchObject({ valid: false });
    expect([world.toOne.callers, world.toTwo.callers]).toEqual([1, 1]);
    expect(states()).toEqual(['ready', 'ready']);
  });
});

describe('a rejected AES-GCM ciphertext', () => {
  /** Rejects the next `times` ciphertexts of callers, on whichever token. */
  function reject(times: number): void {
    let left = times;
    for (const token of world.fixture.tokens) {
      const decrypt = token.decrypt.bind(token);
      token.decrypt = (operation, context) => {
        token.fault = () => (!context.isOwn && left-- > 0 ? REJECTED : undefined);
        return decrypt(operation, context);
      };
    }
  }

  it('is decrypted by a peer, which triggers a test and quarantines nobody', async () => {
    reject(1);
    await inTime(world.use('decrypt'));
    expect(lastAttempts()).toMatchObject([{ reason: 'CIPHERTEXT_REJECTED' }, { outcome: 'ok' }]);
    expect(world.fixture.log.of('key-proof')).toMatchObject([{ detail: { token: lastAttempts()[0].token } }]);
    expect(states()).toEqual(['ready', 'ready']);
  });

  it('stays rejected if the peer rejects it too', async () => {
    reject(2);
    expect((await inTime(failureOf(world.use('decrypt')))).reason).toBe('CIPHERTEXT_REJECTED');
    expect([world.toOne.callers, world.toTwo.callers]).toEqual([1, 1]);
  });
});

it('asks no peer for a use that allows no extra send', async () => {
  const allows = vi.spyOn(WorkloadUse.prototype, 'allowsExtraSend').mockReturnValue(false);
  await verify(Buffer.alloc(32));
  let isFirst = true;
  for (const token of world.fixture.tokens) {
    token.fault = () => {
      const fault = isFirst ? REJECTED : undefined;
      isFirst = false;
      return fault;
    };
  }
  await inTime(failureOf(world.use('decrypt')));
  expect(world.toOne.callers + world.toTwo.callers).toBe(2);
  await mac();
  allows.mockRestore();
  expect(lastAttempts()).toHaveLength(1);
});

describe('a lone token', () => {
  it('is one whose peer is too busy to confirm', async () => {
    world.two.isGeneratingKey = true;
    world.one.fault = () => 'wrong-bytes';
    await vi.advanceTimersByTimeAsync(KNOWN_ANSWER_MS);
    await mac();
    await vi.advanceTimersByTimeAsync(100);
    expect(states()).toEqual(['blocked', 'ready']);
  });

  it('repeats the known-answer test of a key in use, and is quarantined for a wrong answer', async () => {
    world.two.drain();
    await vi.advanceTimersByTimeAsync(KNOWN_ANSWER_MS);
    for (let i = 0; i < 5; i++) await mac();
    expect(world.toOne.own).toBe(1);

    world.one.fault = () => 'wrong-bytes';
    await vi.advanceTimersByTimeAsync(KNOWN_ANSWER_MS);
    await mac();
    await vi.advanceTimersByTimeAsync(100);
    expect(world.one.findings).toEqual([
      expect.stringContaining(`it no longer gives the known answer of ${KEYS.mac}#1; its results since`),
    ]);
  });
});
