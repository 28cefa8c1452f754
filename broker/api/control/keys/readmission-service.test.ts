// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { failureOf, KeyUseFixture, policyOf } from '../../../../test/fakes/key-use/key-use-fixture.ts';
import {
  ALICE,
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../../test/fakes/key-use/operator-services.ts';
import { withoutUses } from '../../../../test/fakes/key-use/rotating-fixture.ts';
import { scheduleClock } from '../../../../test/fakes/key-use/schedule-clock.ts';
import { guardingOnlyYaml } from '../../../../test/fakes/policy/lifecycle-methods.ts';
import type { FakeToken } from '../../../../test/fakes/tokens/fake-token.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { catalogEntryOf } from '../../../keys/key-catalog.ts';
import { KeyLifecycle } from '../../../keys/lifecycle/key-lifecycle.ts';
import { Regions } from '../../../keys/regions/regions.ts';
import { Rotations } from '../../../keys/rotation/key-rotation.ts';
import { possibleCopies } from '../../../keys/tokens/cloned-keys.ts';
import { asPort } from '../../../state/sqlite/port.ts';
import { RotationRows } from '../../../state/tables/rotation-rows.ts';
import type { OperatorServices } from '../../operator-service.ts';

const KEY = 'app/key';
const HOUR = 3_600_000;

let fixture: KeyUseFixture;
let two: FakeToken;
let rotations: Rotations;
let services: OperatorServices;

beforeEach(async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] });
  fixture = new KeyUseFixture();
  fixture.policy = policyOf(OPERATORS_POLICY);
  two = fixture.tokens[1]!;
  rotations = await Rotations.open({
    ...fixture,
    ...withoutUses(fixture),
    store: asPort(new RotationRows(fixture.store)),
    terms: () => undefined,
    lifecycle: new KeyLifecycle(fixture.catalog, fixture.keys),
    audit: fixture.log,
    clock: scheduleClock(),
    log: () => undefined,
  });
  const take = () => Promise.reject(new Failure('APPROVAL_REQUIRED', 'missing'));
  services = operatorServicesOf(fixture, { rotations, approvals: () => ({ take }) });
});
afterEach(async () => {
  await rotations.close();
  vi.useRealTimers();
  await fixture.close();
});

const admin = (method: string, request: object = {}) =>
  callAdmin(services, method, { key: KEY, version: 1, token: 'two', reason: 'flashed', ...request });
const rotate = (overlapMs: number, keepMs?: number) =>
  rotations.begin({ key: KEY, by: ALICE, reason: 'old', overlapMs, keepMs });
/** Returns the state of each version and the number of tokens it is verified on. */
const versions = (): string[] =>
  fixture.catalog.versions(KEY).map(({ id, state }) => `${state} ${fixture.keys.bindings(id).length}`);

async function exchange({ isRestored = false } = {}): Promise<void> {
  const backup = two.seenAnew();
  two.initialiseAgain('new');
  if (isRestored) two.restore(backup);
  await admin('ReadmitToken', { accept: 'new/1.0/unknown' });
  await fixture.keys.settled();
}

function requireApproval(method: string): void {
  fixture.policy = policyOf(`${OPERATORS_POLICY}
approvers:
  - id: anna
    spiffeId: none
    keys: [{ method: jws, publicKey: '{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}' }]
groups: { security: [anna] }
lifecycle: [{ id: all, ${guardingOnlyYaml([method])}, quorum: { approvals: 1, of: security, within: 1d } }]
`);
}

describe('ReadmitToken', () => {
  it('refuses to return a reinitialised token to service unless the operator states its exact serial, firmware and FIPS mode', async () => {
    two.initialiseAgain('new');
    for (const accept of ['new', 'other/1.0/unknown', 'new/1.1/unknown', 'new/1.0/fips'])
      expect((await failureOf(admin('ReadmitToken', { accept }))).reason).toBe('CONFLICT');
    expect(await admin('GetReadmission')).toMatchObject({
      known: 'serial-two/1.0/unknown',
      found: 'new/1.0/unknown',
      needsAcceptance: true,
    });
  });

  it('is required for a reinitialised token that keeps its serial: AcceptToken fails with CONFLICT', async () => {
    two.initialiseAgain('serial-two');
    expect((await failureOf(admin('AcceptToken', { serial: 'serial-two' }))).reason).toBe('CONFLICT');
  });

  it('reports a missing pool key, but does not try to rotate it', async () => {
    const key = 'app/pool-es256-000001';
    two.remove((await fixture.create(key, 'ES256')).objects[1]!.ckaId);
    await admin('ReadmitToken');
    expect(await admin('GetReadmission')).toMatchObject({ missing: [{ key }], toReplace: [] });
  });

  it('detects missing keys on a live token without logging in again', async () => {
    await fixture.create('app/other', 'ES256');
    two.remove((await fixture.create(KEY, 'ES256')).objects[1]!.ckaId);
    await admin('ReadmitToken');
    expect(two.loginGeneration).toBe(1);
    expect(await admin('GetReadmission')).toMatchObject({
      proven: 1,
      missing: [{ key: KEY, inUse: true, leftOn: ['one'] }],
      toReplace: [KEY],
    });
  });
});

describe.each(['ES256', 'Ed25519', 'A256GCM', 'HS256'])(
  "registering a token's copy of an existing %s key version with BindKeyVersion",
  (algorithm) => {
    it('registers a key restored onto a replacement token as a replica, idempotently and without invalidating approvals', async () => {
      const before = await fixture.create(KEY, algorithm);
      await exchange({ isRestored: true });
      await admin('BindKeyVersion');
      expect(fixture.log.entries.at(-1)?.detail).toMatchObject({
        version: 1,
        serial: 'new',
        copyOf: expect.stringMatching(/^serial-/),
      });
      await admin('BindKeyVersion');
      await admin('ReplenishKey');
      expect(versions()).toEqual(['active 2']);
      await fixture.catalog.reload();
      expect(catalogEntryOf(fixture.catalog.find(KEY, 1)!)).toBe(catalogEntryOf(before));
    });

    it.each<[string, (ckaId: string) => void]>([
      ['a different key with the same attributes', (ckaId) => two.replaceKey(ckaId)],
      ['an extractable copy', (ckaId) => two.alter(ckaId, { extractable: true })],
      ['a missing object', (ckaId) => two.remove(ckaId)],
    ])('refuses to register %s as a replica', async (_, spoil) => {
      const { objects } = await fixture.create(KEY, algorithm);
      await exchange({ isRestored: true });
      spoil(objects[1]!.ckaId);
      expect((await failureOf(admin('BindKeyVersion'))).reason).toBe('KEY_UNUSABLE');
      expect(fixture.catalog.find(KEY, 1)?.objects).toEqual(objects);
      expect(two.boundRefs).toBe(0);
    });
  },
);

describe('a key that has lost a replica', () => {
  beforeEach(async () => void (await fixture.create(KEY, 'ES256')));

  it('gets exactly one new version on all its tokens, even if the operator calls ReplenishKey twice to restore redundancy', async () => {
    await exchange();
    for (const _ of [1, 2]) await admin('ReplenishKey', { overlapSeconds: 3600 });
    expect(versions()).toEqual(['active 1', 'pre-activation 2']);
  });

  it('rotates onto the new device even after the old replica is removed', async () => {
    await exchange();
    await fixture.administration.takeOff('serial-two', []);
    await rotate(0);
    expect(versions()).toEqual(['active 1', 'active 2']);
  });

  it("completes a rotation that a wiped token had blocked, once an operator replaces the token and asks to restore the key's replicas", async () => {
    two.initialiseAgain('new');
    expect((await rotate(0)).problem).toContain('token two is blocked');
    await exchange();
    expect(await admin('GetReadmission')).toMatchObject({ toReplace: [KEY] });
    await admin('ReplenishKey');
    expect(versions()).toEqual(['active 1', 'active 2']);
  });

  it.each([false, true])(
    'ReplenishKey replaces a version that awaits activation with a new one on all tokens (resuming after a crash: %s)',
    async (isHalfDone) => {
      await rotate(HOUR);
      await exchange();
      if (isHalfDone) await services.lifecycle.change('deactivate', KEY, 2);
      await admin('ReplenishKey');
      expect(versions()).toEqual(['active 1', 'deactivated 1', 'pre-activation 2']);
      await vi.advanceTimersByTimeAsync(HOUR);
      await vi.waitFor(() => expect(versions().at(-1)).toBe('active 2'), 30_000);
    },
  );

  it('gets a new version from ReplenishKey even while an earlier rotation is waiting to retire the old version', async () => {
    await rotate(0, HOUR);
    await exchange();
    await admin('ReplenishKey', { overlapSeconds: 60 });
    expect(versions()).toEqual(['active 1', 'active 1', 'pre-activation 2']);
  });

  it('switches to a new key version immediately if the lost replica was its only one', async () => {
    await fixture.create('app/sole', 'ES256', { tokens: ['two'] });
    await exchange();
    await admin('ReplenishKey', { key: 'app/sole' });
    expect(fixture.catalog.find('app/sole', 0)?.version).toBe(2);
  });

  it('stays suspended and gets no new version when ReplenishKey is called', async () => {
    await services.lifecycle.change('suspend', KEY, 1);
    await exchange();
    await admin('ReplenishKey');
    expect(versions()).toEqual(['suspended 1']);
  });

  it.each([
    ['BindKeyVersion', 'Admin.BindKeyVersion'],
    ['BindKeyVersion', 'Admin.ImportKey'],
    ['ReplenishKey', 'Admin.RotateKey'],
    ['ReplenishKey', 'Admin.PrepareKeyVersion'],
  ])(
    '%s fails with APPROVAL_REQUIRED and leaves the key unchanged if a rule requires approval for %s',
    async (method, rule) => {
      await rotate(HOUR);
      await exchange({ isRestored: true });
      requireApproval(rule);
      expect((await failureOf(admin(method))).reason).toBe('APPROVAL_REQUIRED');
      expect(versions()).toEqual(['active 1', 'pre-activation 1']);
    },
  );
});

describe('a clone', () => {
  const copies = async () => (await admin('GetReadmission', { findCopies: true })).copies;

  async function cloned(algorithm: string, key = KEY) {
    const version = await fixture.create(key, algorithm, { tokens: ['one'] });
    two.restore(fixture.token);
    return version;
  }

  it.each(['ES256', 'A256GCM', 'HS256'])('has its %s copy found and bound', async (algorithm) => {
    await cloned(algorithm);
    await fixture.create('app/later', algorithm, { tokens: ['one'] });
    expect(await copies()).toMatchObject([{ key: KEY, version: 1, obstacle: '' }]);
    expect(two.boundRefs).toBe(0);
    await admin('BindKeyVersion');
    expect(versions()).toEqual(['active 2']);
    expect(await copies()).toEqual([]);
  });

  it.each(['ES256', 'A256GCM', 'HS256'])(
    'with another %s key under the CKA_ID is refused',
    async (algorithm) => {
      two.replaceKey((await cloned(algorithm)).objects[0]!.ckaId);
      expect((await failureOf(admin('BindKeyVersion'))).reason).toBe('KEY_UNUSABLE');
    },
  );

  it('needs the approvals for binding', async () => {
    await cloned('ES256');
    requireApproval('Admin.BindKeyVersion');
    expect((await failureOf(admin('BindKeyVersion'))).reason).toBe('APPROVAL_REQUIRED');
  });

  it.each<[string, () => unknown]>([
    ['destroyed', () => fixture.catalog.changeStates(fixture.catalog.versions(KEY), 'destroyed')],
    ['residency', () => Object.assign(fixture.keys, { regions: new Regions('eu', () => 'eu') })],
    [
      'software',
      () => {
        Object.assign(fixture.token.info!, { custody: 'hardware' });
        Object.assign(two.info!, { custody: 'software' });
      },
    ],
  ])('reports the obstacle "%s"', async (obstacle, cause) => {
    await cloned('ES256');
    await cause();
    expect(await copies()).toMatchObject([{ obstacle: expect.stringContaining(obstacle) }]);
  });

  it('is searched in several calls if time runs out', async () => {
    await cloned('ES256', 'app/a');
    await cloned('ES256', 'app/b');
    expect(await possibleCopies(fixture, two, 0, 0)).toMatchObject({ copies: [{ key: 'app/a' }], cursor: 1 });
    expect(await possibleCopies(fixture, two, 1, 0)).toMatchObject({ copies: [{ key: 'app/b' }], cursor: 0 });
  });

  it.each([
    ['ES256', 2],
    ['Ed25519', 1],
  ])('gives the next %s version %i tokens, and one public key', async (algorithm, count) => {
    await cloned(algorithm);
    await admin('BindKeyVersion');
    await rotate(0);
    expect(versions()).toEqual(['active 2', `active ${count}`]);
  });
});
