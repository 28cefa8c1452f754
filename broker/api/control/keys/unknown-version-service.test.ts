// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { People } from '../../../../test/fakes/approvals/approvers.ts';
import { KeyUseFixture, policyOf } from '../../../../test/fakes/key-use/key-use-fixture.ts';
import {
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../../test/fakes/key-use/operator-services.ts';
import { guardingOnlyYaml } from '../../../../test/fakes/policy/lifecycle-methods.ts';
import type { LogQueries } from '../../../audit/query/queries.ts';
import type { KeyVersion } from '../../../keys/key-catalog.ts';
import { UnknownVersions } from '../../../keys/unknown/unknown-versions.ts';
import { GuessCounter } from '../../../keyuse/enforcement/guess-counter.ts';
import { adoptionParts } from '../../../server/wiring/adoption.ts';
import { portOf } from '../../../state/sqlite/port.ts';
import { BudgetRows } from '../../../state/tables/budget-rows.ts';
import { WriteRows } from '../../../state/tables/writes.ts';
import type { OperatorServices } from '../../operator-service.ts';

const KEY = 'app/key';
const required = { reason: 'APPROVAL_REQUIRED' };
let fixture: KeyUseFixture;
let people: People;
let services: OperatorServices;
let logged: { operation: string; detail: object }[];

beforeEach(() => {
  fixture = new KeyUseFixture();
  fixture.policy = policyOf(OPERATORS_POLICY);
  people = new People();
  logged = [];
  const page = async ({ operation }: { operation: string }) => ({
    entries: logged
      .filter((entry) => entry.operation === operation)
      .map((entry) => ({ entry, leafIndex: logged.indexOf(entry) })),
  });
  const adoption = adoptionParts(
    new UnknownVersions(fixture),
    fixture.store,
    () => ({ page }) as unknown as LogQueries,
  );
  services = operatorServicesOf(fixture, { approvals: () => people, adoption });
});
afterEach(() => fixture.close());

const admin = (method: string, request: object = {}) =>
  callAdmin(services, method, { key: KEY, reason: 'reverted', ...request });
const listed = async (more: object = {}) =>
  ((await admin('ListUnknownVersions', { keys: [KEY], ...more })) as { objects: object[] }).objects;
const adopt = async (more: object = {}) =>
  admin('AdoptUnknownVersions', { objects: await listed(), ...more });
const refusal = (text: string) => ({ versions: [], refused: [{ why: expect.stringContaining(text) }] });

async function forget(version: KeyVersion): Promise<void> {
  for (const table of ['key_version', 'token_object'])
    fixture.store.sql(`DELETE FROM ${table} WHERE version = ?`).run(version.version);
  fixture.keys.forget(version);
  await fixture.catalog.reload();
}

/** Creates versions 1 to `newest`, removes `lost` from the state, and returns the first lost one's CKA_ID. */
async function revert(algorithm: string, lost = [2], newest = Math.max(...lost)): Promise<string> {
  await fixture.create(KEY, algorithm);
  for (let version = 2; version <= newest; version++)
    await fixture.catalog.changeStates([await fixture.administration.prepareNext(KEY, [])], 'active');
  const versions = lost.map((version) => fixture.catalog.find(KEY, version)!);
  for (const version of versions) await forget(version);
  return versions[0]!.objects[0]!.ckaId;
}

function requireApproval(method: string): void {
  fixture.policy = policyOf(`${OPERATORS_POLICY}
approvers:
  - id: anna
    spiffeId: none
    keys: [{ method: jws, publicKey: '{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}' }]
groups: { security: [anna] }
lifecycle: [{ id: all, ${guardingOnlyYaml([`Admin.${method}`])}, quorum: { approvals: 1, of: security, within: 1d } }]
`);
}

describe('adoption', () => {
  it.each(['ES256', 'Ed25519', 'A256GCM', 'HS256'])(
    'keeps the numbers and replicas of nine %s versions below a newer one',
    async (algorithm) => {
      const lost = [2, 3, 4, 5, 6, 7, 8, 9, 10];
      await revert(algorithm, lost, 11);
      const common = { state: 'deactivated', provenance: 'adopted', provenOn: ['one', 'two'] };
      expect(await adopt()).toMatchObject({
        refused: [],
        versions: lost.map((version) => ({ version, ...common })),
      });
      expect(fixture.log.entries.flatMap(({ detail }) => detail?.['settings'] ?? [])).toHaveLength(9);
      expect(await listed()).toEqual([]);
    },
  );

  it('never leads to an active version', async () => {
    await revert('ES256');
    await adopt();
    for (const verb of ['Activate', 'Resume'])
      await expect(admin(`${verb}KeyVersion`, { version: 2 })).rejects.toMatchObject({ reason: 'CONFLICT' });
    for (const verb of ['Suspend', 'Resume']) await admin(`${verb}KeyVersion`, { version: 2 });
    expect(fixture.catalog.find(KEY, 2)?.state).toBe('deactivated');
  });

  it.each(['ES256', 'A256GCM', 'HS256'])('refuses %s replicas that are different keys', async (algorithm) => {
    const ckaId = await revert(algorithm);
    fixture.token.remove(ckaId);
    fixture.token.place({ ...fixture.catalog.find(KEY, 1)!, ckaId, label: `${KEY}#2` });
    expect(await adopt()).toMatchObject(refusal('KEY_UNUSABLE'));
    expect(fixture.catalog.find(KEY, 2)).toBeUndefined();
  });

  it('refuses an extractable object, and adopts the other versions', async () => {
    fixture.token.alter(await revert('A256GCM', [2, 3]), { extractable: true });
    expect(await adopt()).toMatchObject({ ...refusal('CKA_EXTRACTABLE'), versions: [{ version: 3 }] });
  });

  it('does not choose between objects that claim one number', async () => {
    await revert('Ed25519');
    fixture.token.place({ ...fixture.catalog.find(KEY, 1)!, ckaId: 'ab'.repeat(16), label: `${KEY}#2` });
    expect(await adopt()).toMatchObject(refusal('different CKA_IDs'));
  });

  it('refuses an object with another purpose than its key', async () => {
    const other = await fixture.create('app/other', 'ES256');
    await fixture.create(KEY, 'A256GCM');
    fixture.token.place({ ...other, ckaId: 'ab'.repeat(16), label: `${KEY}#2` });
    expect(await adopt()).toMatchObject(refusal('is for sign, not encrypt'));
  });

  it('refuses the log key', async () => {
    const key = 'lastmile/log';
    fixture.token.place({
      ...(await fixture.create(key, 'Ed25519')),
      ckaId: 'ab'.repeat(16),
      label: `${key}#2`,
    });
    expect(await adopt({ key, objects: await listed({ keys: [key] }) })).toMatchObject(refusal('--dismiss'));
  });

  it('refuses an object under another number or key than its label', async () => {
    const object = { version: 2, tokenSerial: 'serial-one', ckaId: await revert('ES256') };
    for (const request of [{ objects: [{ ...object, version: 3 }] }, { key: 'app/other', objects: [object] }])
      await expect(adopt(request)).rejects.toMatchObject({ reason: 'CONFLICT' });
  });

  it('recovers a key that the catalog lacks, which can then be rotated', async () => {
    await revert('HS512', [1]);
    expect(await adopt()).toMatchObject(refusal('--algorithm'));
    await adopt({ algorithms: ['HS512'] });
    expect(await fixture.administration.prepareNext(KEY, [])).toMatchObject({ version: 2, madeWith: 2 });
  });

  it('does not hide a prepared version', async () => {
    await revert('ES256', [3]);
    await fixture.catalog.changeStates([fixture.catalog.find(KEY, 2)!], 'pre-activation');
    await adopt();
    expect(() => fixture.administration.checkNext(KEY)).toThrow('#2 is prepared already');
  });

  it.each([
    { operation: 'Admin.CompromiseKeyVersion', detail: { version: 2 } },
    { operation: 'log.restore', detail: { lostCompromised: [`${KEY}#2`, 'app/other#3'] } },
  ])('keeps a compromise that $operation recorded', async (entry) => {
    await revert('ES256', [2, 3]);
    logged.push(entry);
    expect(await adopt()).toMatchObject({ versions: [{ state: 'compromised' }, { state: 'deactivated' }] });
  });

  it.each([
    { operation: 'Admin.SuspendKeyVersion', detail: { version: 2 } },
    { operation: 'Admin.DestroyKeyVersion', detail: { version: 2 } },
    { operation: 'log.restore', detail: { lostDisabled: [`${KEY}#2`] } },
  ])('keeps a version disabled after $operation, and resumes it only for reading', async (entry) => {
    await revert('ES256', [2, 3]);
    logged.push(
      { operation: 'Admin.ResumeKeyVersion', detail: { version: 2 } },
      entry,
      { operation: 'Admin.SuspendKeyVersion', detail: { version: 3 } },
      { operation: 'Admin.ResumeKeyVersion', detail: { version: 3 } },
    );
    expect(await adopt()).toMatchObject({ versions: [{ state: 'suspended' }, { state: 'deactivated' }] });
    await admin('ResumeKeyVersion', { version: 2 });
    expect(fixture.catalog.find(KEY, 2)?.state).toBe('deactivated');
  });

  it('locks guess-limited records until the epoch is raised', async () => {
    await revert('A256GCM');
    fixture.policy = policyOf(`${OPERATORS_POLICY}keys: [{ id: pins, keys: [${KEY}], maxDecryptions: 3 }]`);
    expect(await adopt()).toMatchObject({ recordsLocked: true });
    const { store, policy } = fixture;
    const guesses = new GuessCounter({ state: portOf(WriteRows, store), budgets: portOf(BudgetRows, store) });
    const limit = policy.guessLimitOf(KEY)!;
    await expect(guesses.take(KEY, limit, 'record')).rejects.toThrow('locked');
    await guesses.take(KEY, { ...limit, epoch: limit.epoch + 1 }, 'record');
  });

  it('adopts nothing if the lock cannot be stored', async () => {
    await revert('A256GCM');
    fixture.policy = policyOf(`${OPERATORS_POLICY}keys: [{ id: pins, keys: [${KEY}], maxDecryptions: 3 }]`);
    using _spend = vi.spyOn(BudgetRows.prototype, 'spend').mockRejectedValue(new Error('disk') as never);
    await expect(adopt()).rejects.toThrow();
    expect(fixture.catalog.find(KEY, 2)).toBeUndefined();
  });
});

describe('approvals', () => {
  it.each(['ImportKey', 'PrepareKeyVersion', 'CreateKey'])(
    'a rule for %s covers both changes, separately',
    async (method) => {
      await revert('ES256');
      requireApproval(method);
      const dismiss = async () => admin('DismissUnknownVersions', { objects: await listed() });
      await expect(dismiss()).rejects.toMatchObject(required);
      people.approve(people.asked[0]);
      await expect(adopt()).rejects.toMatchObject(required);
      await dismiss();
    },
  );

  it('an approval covers only the objects that it shows', async () => {
    const ckaId = await revert('Ed25519');
    requireApproval('ImportKey');
    await expect(adopt()).rejects.toMatchObject(required);
    people.approve(people.asked[0]);
    await expect(adopt({ objects: (await listed()).slice(1) })).rejects.toMatchObject(required);
    fixture.token.remove(ckaId);
    fixture.token.place({ ...fixture.catalog.find(KEY, 1)!, ckaId, label: `${KEY}#2` });
    await expect(adopt()).rejects.toMatchObject(required);
    people.approve(people.asked.at(-1));
    expect(await adopt()).toMatchObject({ versions: [{ version: 2 }] });
  });
});

it('a dismissal is audited, covers only its object, and leaves it adoptable', async () => {
  const ckaId = await revert('ES256');
  const objects = await listed();
  await admin('DismissUnknownVersions', { objects: objects.slice(0, 1) });
  expect(fixture.log.entries.at(-1)?.detail).toMatchObject({
    why: 'reverted',
    objects: [{ version: 2, ckaId }],
  });
  expect(await listed()).toEqual(objects.slice(1));
  expect(await listed({ withDismissed: true })).toMatchObject([{ dismissed: true }, { dismissed: false }]);
  expect(await adopt({ objects })).toMatchObject({ versions: [{ provenOn: ['one', 'two'] }] });
});

it.each([{ reason: ' ' }, { key: 'a b' }, { objects: [] }, { objects: Array(41).fill({}) }])(
  'rejects bad input %#',
  async (bad) => {
    await revert('ES256');
    await expect(adopt(bad)).rejects.toMatchObject({ reason: 'REQUEST_INVALID' });
  },
);
