// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  callerOf,
  callFor,
  failureOf,
  isSettled,
  KeyUseFixture,
  OTHER,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import type { FakeToken } from '../../test/fakes/tokens/fake-token.ts';
import { Regions } from './regions/regions.ts';
import { isLost, replicasOf } from './replicas.ts';

const KEYS = Array.from({ length: 12 }, (_, i) => `app/k${String(i).padStart(2, '0')}`);
const LAST = 'app/k11';

let fixture: KeyUseFixture;
let one: FakeToken;
let two: FakeToken;
let resume: PromiseWithResolvers<void>;

beforeEach(async () => {
  fixture = new KeyUseFixture();
  [one, two] = fixture.tokens as [FakeToken, FakeToken];
  resume = Promise.withResolvers();
  for (const key of KEYS) await fixture.create(key, 'ES256');
});
afterEach(() => {
  resume.resolve();
  return fixture.close();
});

const versionOf = (key: string) => fixture.catalog.find(key, 0)!;
const ckaIdOf = (key: string) => versionOf(key).objects[0]!.ckaId;
const tested = () => fixture.log.of('key-proof').map(({ key, version }) => `${key}#${version}`);
const sign = (key = LAST, caller = callerOf(), call = callFor()) =>
  fixture.keyUse.signing.sign(caller, call, {
    key,
    version: 0,
    algorithm: 'ES256',
    content: { kind: 'message', bytes: Buffer.from('m') },
    der: false,
  });
const lastAttempts = () =>
  fixture.log.uses.at(-1)!.attempts!.map(({ token, outcome }) => `${token} ${outcome}`);

/** Logs in again, and holds the look-ups of `held` until `resume`. Returns those that have started. */
function logIn(token: FakeToken, held = KEYS.slice(0, 1)): readonly string[] {
  const started: string[] = [];
  const { bind } = token.administration;
  token.administration.bind = async (ref, query, publicKey) => {
    const key = held.find((name) => ckaIdOf(name) === query.ckaId);
    if (key !== undefined) {
      started.push(key);
      await resume.promise;
    }
    return bind(ref, query, publicKey);
  };
  token.login();
  return started;
}

async function tick(times = 1): Promise<void> {
  for (let i = 0; i < times; i++) {
    fixture.keys.retrySelfTests();
    await fixture.keys.settled();
  }
}

describe('with one serving token', () => {
  beforeEach(() => two.setState('down'));

  it('tests only the requested version, once for all its requests, and audits that before the use', async () => {
    logIn(one);
    await Promise.all(Array.from({ length: 20 }, () => sign()));
    expect(tested()).toEqual([`${LAST}#1`]);
    expect(fixture.log.entries[0]).toMatchObject({ kind: 'key-proof', decision: 'allow' });
    expect(fixture.keys.untested(one)).toHaveLength(KEYS.length - 1);
    resume.resolve();
    await fixture.keys.settled();
    expect(tested()).toHaveLength(KEYS.length);
  });

  it('starts no test for a request that the policy denies', async () => {
    logIn(one);
    expect(await failureOf(sign(LAST, callerOf(OTHER)))).toMatchObject({ reason: 'POLICY_DENIED' });
    expect(one.count('bind')).toBe(0);
  });

  it('never uses a version that fails, and does not test it again for each request', async () => {
    one.replaceKey(ckaIdOf(LAST));
    logIn(one);
    for (let i = 0; i < 5; i++)
      expect(await failureOf(sign())).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
    expect(one.count('sign')).toBe(1);
  });

  it('runs as many demanded tests at once as the token has sessions, and lets workloads take turns', async () => {
    const started = logIn(one, KEYS);
    const use = async (subject: string, key: string) =>
      fixture.pool.release(await fixture.pool.choose(subject, versionOf(key), callFor()));
    const all = Promise.all([...KEYS.slice(1, -1).map((key) => use('many', key)), use('single', LAST)]);
    expect(await isSettled(all)).toBe(false);
    expect(started).toHaveLength(1 + one.capacity);
    resume.resolve();
    await all;
    expect(started.indexOf(LAST)).toBeLessThan(started.indexOf('app/k09'));
  });

  it("serves a workload's other keys while one of its requests waits for a test", async () => {
    logIn(one);
    const waiting = sign(KEYS[0]);
    await sign();
    expect(await isSettled(waiting)).toBe(false);
    resume.resolve();
    await waiting;
  });

  it('ends the wait at the deadline, on cancellation and at shutdown', async () => {
    logIn(one);
    const choose = async (call = callFor()) => fixture.pool.choose('a', versionOf(KEYS[0]!), call);
    expect(await failureOf(choose(callFor(1)))).toMatchObject({
      reason: 'DEADLINE_EXCEEDED',
      performed: 'no',
    });
    const call = callFor();
    const cancelled = failureOf(choose(call));
    call.cancel();
    expect(await cancelled).toMatchObject({ reason: 'CANCELLED' });
    const waiting = Array.from({ length: 2048 }, () => failureOf(choose()));
    expect((await failureOf(choose())).message).toContain('too much work is waiting for self-tests');
    fixture.pool.close();
    expect((await Promise.all(waiting))[0]!.message).toContain('shutting down');
  });

  it('tests the version of a queued request again after a login', async () => {
    fixture.pool.health(one).isPaused = true;
    const queued = sign();
    expect(await isSettled(queued)).toBe(false);
    fixture.pool.health(one).isPaused = false;
    logIn(one);
    await queued;
    expect(tested()).toEqual([`${LAST}#1`]);
  });

  it('reports an untested version as neither live nor lost', () => {
    logIn(one);
    expect(replicasOf(versionOf(LAST), fixture.keys).map(({ state }) => state)).toEqual(['untested', 'away']);
    const onlyHere = { ...versionOf(LAST), objects: versionOf(LAST).objects.slice(0, 1) };
    expect(isLost(onlyHere, fixture.keys)).toBe(false);
  });

  it('finds a missing key again by itself, with back-off and one audit entry for its absence', async () => {
    const backup = one.seenAnew();
    one.remove(ckaIdOf(LAST));
    one.login();
    await fixture.keys.settled();
    fixture.forgetWhatWas();
    await tick(28);
    expect(one.count('bind')).toBe(6);
    expect(tested()).toEqual([]);
    one.restore(backup);
    await tick(12);
    expect(fixture.keys.report(one).proven).toContain(`${LAST}#1`);
  });

  it("drops a key's last binding after a refusal, and retests it at most once in each tick", async () => {
    const { id } = versionOf(LAST);
    const refuse = () => fixture.keys.refused(fixture.keys.bindings(id)[0]!, id, 'its self-test failed');
    refuse();
    expect(fixture.keys.report(one).proven).not.toContain(id);
    await sign();
    refuse();
    expect(await failureOf(sign())).toMatchObject({ reason: 'KEY_UNUSABLE' });
    expect(tested()).toEqual([id]);
    await tick();
    await sign();
    expect(one.boundRefs).toBe(KEYS.length);
  });
});

describe('with two tokens', () => {
  it('does not wait for a slow token', async () => {
    logIn(one, KEYS);
    logIn(two);
    await sign();
    expect(lastAttempts()).toEqual(['serial-two ok']);
    await fixture.keys.test(versionOf('app/k05'));
    expect(fixture.keys.bindings('app/k05#1').map(({ token }) => token.name)).toEqual(['two']);
  });

  it('fails over to a token on which the version is untested', async () => {
    logIn(two, KEYS);
    one.fault = () => ({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
    const signing = sign();
    expect(await isSettled(signing)).toBe(false);
    resume.resolve();
    await signing;
    expect(lastAttempts()).toEqual(['serial-one failed', 'serial-two ok']);
  });

  it("waits for the test in the broker's region instead of leaving it", async () => {
    fixture.keys.regions = new Regions('eu');
    one.region = 'eu';
    two.region = 'us';
    logIn(one);
    const binding = await fixture.pool.choose('a', versionOf(LAST), callFor());
    fixture.pool.release(binding);
    expect(binding.token.name).toBe('one');
  });
});

describe('background tests', () => {
  it('start with the log key, then the default versions', async () => {
    await fixture.administration.prepareNext(KEYS[0]!, []);
    await fixture.create('lastmile/log', 'Ed25519', { tokens: ['one'] });
    one.login();
    await fixture.keys.settled();
    expect(tested()).toEqual(['lastmile/log#1', ...KEYS.map((key) => `${key}#1`), `${KEYS[0]}#2`]);
  });

  it('take an eighth of the sessions, and half while an operator waits', async () => {
    one.capacity = 16;
    const started = logIn(one, KEYS);
    expect(await isSettled(fixture.keys.settled())).toBe(false);
    expect(started).toHaveLength(2);
    const remaining = fixture.keys.testRemaining(one);
    expect(await isSettled(remaining)).toBe(false);
    expect(started).toHaveLength(8);
    expect(fixture.keys.isProving(one)).toBe(true);
    resume.resolve();
    await remaining;
    expect(fixture.keys.untested(one)).toEqual([]);
    expect(fixture.keys.isProving(one)).toBe(false);
  });

  it('stop at shutdown', async () => {
    logIn(one);
    const stopped = fixture.keys.stopBackground();
    resume.resolve();
    await stopped;
    expect(tested()).toEqual([`${KEYS[0]}#1`]);
  });

  it('do not bind a version that was destroyed during its test', async () => {
    const version = versionOf(KEYS[0]!);
    const gate = one.hold('bind');
    one.login();
    await gate.reached;
    await fixture.catalog.changeStates([version], 'destroyed');
    fixture.keys.forget(version);
    gate.release();
    await fixture.keys.settled();
    expect(fixture.keys.bindings(version.id)).toEqual([]);
  });

  it('mark an interrupted test in the audit log, but not one that found another key', async () => {
    one.replaceKey(ckaIdOf(LAST));
    one.fault = ({ index }) =>
      index === 0 ? { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' } : undefined;
    one.login();
    await fixture.keys.settled();
    const failed = fixture.log.of('key-proof').filter(({ decision }) => decision === 'deny');
    expect(failed.map(({ key, reason }) => [key, reason])).toEqual([
      [KEYS[0], 'TOKEN_UNREACHABLE'],
      [LAST, undefined],
    ]);
  });
});

it('tests every key in a new worker in parallel, and reports a failure', async () => {
  const worker = one.seenAnew();
  worker.replaceKey(ckaIdOf(LAST));
  const started = logIn(worker, KEYS);
  const has = new Set<number>();
  const failure = fixture.keys.selfTestInWorker(one, worker, has);
  expect(started).toHaveLength(worker.capacity);
  resume.resolve();
  expect(await failure).toMatch(/^app\/k11#1: .*it is another key/);
  expect(has.size).toBe(KEYS.length - 1);
});
