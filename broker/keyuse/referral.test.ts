// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { AdapterError } from '../../hsm-adapters/adapter.ts';
import {
  callerOf,
  callFor,
  everyUse,
  failureOf,
  KEYS,
  KeyUseFixture,
  OTHER,
  USES,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import type { FakeToken } from '../../test/fakes/tokens/fake-token.ts';
import { Regions } from '../keys/regions/regions.ts';
import { MAX_LISTED_VERSIONS, MemberFitness } from '../keys/tokens/member-fitness.ts';
import { WorkloadUse } from './steps/perform.ts';

const REFERRAL = {
  reason: 'TOKEN_UNREACHABLE',
  performed: 'no',
  metadata: { cause: 'key-served-elsewhere' },
};

let fixture: KeyUseFixture;
let token: FakeToken;
let uses: Awaited<ReturnType<typeof everyUse>>;
let peer: { isLive: boolean; reports: Record<string, unknown> };
/** Returns what this member would put in a heartbeat now. */
let ownReports: () => Record<string, unknown>;

async function open(tokens: string[]): Promise<void> {
  fixture = new KeyUseFixture(tokens);
  token = fixture.token;
  uses = await everyUse(fixture);
  const cluster = {
    report: (name, value) => {
      ownReports = () => JSON.parse(JSON.stringify({ [name]: value() }));
      return { [Symbol.dispose]: () => undefined };
    },
    peers: () => [peer],
  };
  const { keys, pool } = fixture;
  fixture.members = new MemberFitness({
    cluster,
    keys,
    fitness: pool.fitness,
    isServing: (one) => one.isLive,
  });
  peer = { isLive: true, reports: ownReports() };
}
beforeEach(() => open(['one']));
afterEach(() => fixture.close());

function lose(key: string, number = 1): void {
  const { id, objects } = fixture.catalog.find(key, number);
  token.remove(objects.find(({ tokenSerial }) => tokenSerial === token.knownSerial).ckaId);
  fixture.keys.revoke(fixture.keys.bindings(id)[0], id, 'the object is gone');
}
async function rotate(key: string): Promise<void> {
  const before = fixture.catalog.find(key, 0);
  await fixture.catalog.changeStates([await fixture.administration.prepareNext(key, [])], 'active');
  await fixture.catalog.changeStates([before], 'deactivated');
  fixture.forgetWhatWas();
}
function slowDown(ms: number): void {
  const operation = { version: fixture.catalog.find(KEYS.sign, 1), call: 'sign', algorithm: 'ES256' };
  fixture.pool.health(token).slowOperations.set(operation, ms);
}
const peerIsAsSick = () => {
  peer = { isLive: true, reports: ownReports() };
};
const freeze = (kind, subject) => fixture.freezes.put({ kind, subject, reason: 'r', by: 'b', since: 's' });
const causeOf = async (use: Promise<unknown>) => (await failureOf(use)).metadata.cause;

describe('a caller is sent to another member', () => {
  it.each(USES)('for `%s`, if the only token is down', async (name) => {
    token.setState('blocked');
    expect(await failureOf(uses[name]())).toMatchObject(REFERRAL);
    expect(fixture.log.refusals).toMatchObject([{ decision: 'allow', performed: 'no' }]);
  });

  it('for the key that this member has lost, and for no other', async () => {
    lose(KEYS.sign);
    expect(await failureOf(uses.sign())).toMatchObject(REFERRAL);
    await uses.encrypt();
    expect(token.count('sign')).toBe(0);
  });

  it('by the request that finds the key missing', async () => {
    token.fault = () => ({ reason: 'KEY_MISSING_ON_TOKEN', performed: 'no' });
    expect(await failureOf(uses.sign())).toMatchObject(REFERRAL);
  });

  it('once the token is marked, but not by a request that may have used the key', async () => {
    token.fault = ({ kind }) =>
      kind === 'sign' ? { reason: 'SESSION_LOST', performed: 'unknown', ckr: 'CKR_DEVICE_ERROR' } : undefined;
    const first = await failureOf(uses.sign());
    expect(first.performed).toBe('unknown');
    expect(first.metadata.cause).toBeUndefined();
    fixture.pool.marks.restore(token, {
      key: KEYS.encrypt,
      version: 1,
      call: 'encrypt',
      algorithm: 'A256GCM',
      why: 'x',
    });
    expect(await failureOf(uses.encrypt())).toMatchObject(REFERRAL);
    await uses.decrypt();
  });

  it('for the key that is slow here, and for no other', async () => {
    slowDown(600);
    expect(await failureOf(uses.sign(callerOf(), callFor(2_000)))).toMatchObject(REFERRAL);
    await uses.encrypt(callerOf(), callFor(2_000));
    expect(ownReports()['serving-tokens']).toEqual({
      'serial-one': { isSlow: false, unusable: [], slow: [{ version: `${KEYS.sign}#1`, ms: 600 }] },
    });
  });

  it('whose token is slow too, only if that one can answer in time', async () => {
    slowDown(600);
    peerIsAsSick();
    slowDown(6000);
    expect(await failureOf(uses.sign(callerOf(), callFor(5_000)))).toMatchObject(REFERRAL);
    await uses.sign(callerOf(), callFor(2_000));
  });

  it('from a slow token, only if the deadline is in danger', async () => {
    fixture.pool.health(token).foundSlow(600);
    await uses.sign(callerOf(), callFor(10_000));
    expect(await failureOf(uses.sign(callerOf(), callFor(2_000)))).toMatchObject(REFERRAL);
  });

  it('to a slow member, if this one has no token at all', async () => {
    fixture.pool.health(token).foundSlow(600);
    peerIsAsSick();
    lose(KEYS.sign);
    expect(await failureOf(uses.sign())).toMatchObject(REFERRAL);
  });

  it('before a re-encryption decrypts, if it cannot encrypt here', async () => {
    await rotate(KEYS.encrypt);
    lose(KEYS.encrypt, 2);
    expect(await failureOf(uses['re-encrypt']())).toMatchObject(REFERRAL);
    expect(token.count('decrypt')).toBe(0);
  });

  it('once its connection has needed an earlier MAC version that is lost here', async () => {
    await rotate(KEYS.mac);
    lose(KEYS.mac, 1);
    const caller = callerOf();
    const request = { key: KEYS.mac, version: 0, algorithm: 'HS256', message: Buffer.from('new') };
    const { mac } = await fixture.keyUse.macs.compute(caller, callFor(), request);
    const verifyNew = (by) => fixture.keyUse.macs.verify(by, callFor(), { ...request, mac });
    expect(await verifyNew(caller)).toMatchObject({ valid: true });
    expect(await failureOf(uses['verify-mac'](caller))).toMatchObject({ reason: 'KEY_UNUSABLE' });
    expect(await failureOf(uses['verify-mac'](caller))).toMatchObject(REFERRAL);
    expect(await verifyNew(callerOf())).toMatchObject({ valid: true });
  });
});

describe('a caller stays', () => {
  it.each([
    ['has lost the key too', peerIsAsSick],
    ['does not serve', () => Object.assign(peer, { isLive: false })],
    ['sends no report', () => Object.assign(peer, { reports: { tokens: { 'serial-one': {} } } })],
    ['sends a report that cannot be read', () => Object.assign(peer, { reports: { 'serving-tokens': 7 } })],
  ])('if the other member %s', async (_what, change) => {
    lose(KEYS.sign);
    change();
    expect(await failureOf(uses.sign())).toMatchObject({ reason: 'KEY_UNUSABLE', metadata: {} });
  });

  it('and is served, if the other member is as slow', async () => {
    fixture.pool.health(token).foundSlow(600);
    peerIsAsSick();
    await uses.sign(callerOf(), callFor(2_000));
    expect(token.count('sign')).toBe(1);
  });

  it('if the other member would fail the first half of its re-encryption too', async () => {
    await rotate(KEYS.encrypt);
    lose(KEYS.encrypt, 1);
    peerIsAsSick();
    lose(KEYS.encrypt, 2);
    expect(await failureOf(uses['re-encrypt']())).toMatchObject({ reason: 'KEY_UNUSABLE' });
  });

  it('if the other member would do the first half of its re-encryption worse', async () => {
    await rotate(KEYS.encrypt);
    peer.reports['serving-tokens']['serial-one'].isSlow = true;
    lose(KEYS.encrypt, 2);
    expect(await failureOf(uses['re-encrypt']())).toMatchObject({ reason: 'KEY_UNUSABLE' });
  });

  it("if the other member's token is outside the key's residency", async () => {
    token.region = 'eu';
    fixture.keys.regions = new Regions('eu', () => 'eu');
    lose(KEYS.sign);
    peer.reports['serving-tokens']['serial-one'].region = 'us';
    expect((await failureOf(uses.sign())).reason).toBe('KEY_UNUSABLE');
    peer = {
      isLive: true,
      reports: { 'serving-tokens': { 'serial-one': { region: 'eu', isSlow: false, unusable: [] } } },
    };
    expect(await failureOf(uses.sign())).toMatchObject(REFERRAL);
  });

  it("if the token fails only its request, and passes the broker's own test", async () => {
    const sign = token.sign.bind(token);
    token.sign = (operation, context) =>
      context.isOwn
        ? sign(operation, context)
        : Promise.reject(new AdapterError('KEY_UNUSABLE', 'no', { performed: 'no' }));
    expect((await failureOf(uses.sign())).reason).toBe('KEY_UNUSABLE');
  });

  it.each([
    [{ earlier: { isCounted: true } }, {}, false],
    [{ earlier: { isCounted: true } }, undefined, true],
    [{ earlier: { isCounted: true }, storedDigest: 'x' }, {}, true],
    [{}, {}, true],
  ])('if only this member knows what its earlier try has paid (%j, %j)', (request, allowance, mayMove) => {
    const permitted = { caller: callerOf(), call: { request } };
    expect(new WorkloadUse({}, permitted, { allowance }, {}).mayBeReferred).toBe(mayMove);
  });

  it("if the other member's only copy is on a token that is frozen here", async () => {
    await fixture.close();
    await open(['one', 'two']);
    await freeze('token', 'two');
    lose(KEYS.sign);
    peer.reports['serving-tokens']['serial-one'].unusable.push(fixture.catalog.find(KEYS.sign, 1).id);
    expect((await failureOf(uses.sign())).reason).toBe('KEY_UNUSABLE');
  });

  it('if the policy denies it, or its key or every token is frozen', async () => {
    lose(KEYS.sign);
    expect((await failureOf(uses.sign(callerOf(OTHER)))).reason).toBe('POLICY_DENIED');
    await freeze('key', KEYS.sign);
    expect(await causeOf(uses.sign())).toBe('frozen');
    await freeze('token', 'one');
    expect(await failureOf(uses.encrypt())).toMatchObject({ reason: 'TOKEN_UNREACHABLE' });
    expect(await causeOf(uses.encrypt())).toBeUndefined();
  });

  it('if its key is frozen while the token fails', async () => {
    const held = token.hold('sign');
    token.fault = () => ({ reason: 'KEY_MISSING_ON_TOKEN', performed: 'no' });
    const signing = failureOf(uses.sign());
    await held.reached;
    await freeze('key', KEYS.sign);
    held.release();
    expect((await signing).metadata.cause).toBe('frozen');
  });

  it('if healthy tokens are only busy', async () => {
    token.fault = () => ({ reason: 'QUEUE_FULL', performed: 'no' });
    expect(await causeOf(uses.sign())).toBe('token-overloaded');
  });
});

it('leaves a token out of the heartbeat if it fails more versions than the limit', async () => {
  const names = Array.from({ length: MAX_LISTED_VERSIONS + 1 }, (_, index) => `app/many-${index}`);
  for (const name of names) await fixture.create(name, 'HS256');
  for (const name of names.slice(1)) lose(name);
  expect(ownReports()['serving-tokens']['serial-one'].unusable).toHaveLength(MAX_LISTED_VERSIONS);
  lose(names[0]);
  expect(ownReports()).toEqual({ 'serving-tokens': {} });
});
