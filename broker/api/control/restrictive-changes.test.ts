// @module-tag heavy

import { afterAll, afterEach, beforeEach, expect, it, vi } from 'vitest';
import { IssuingFixture } from '../../../test/fakes/certificates/issuing-fixture.ts';
import { ParentCa } from '../../../test/fakes/certificates/parent-ca.ts';
import { failureOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { callAdmin, operatorServicesOf } from '../../../test/fakes/key-use/operator-services.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { StateDifferences } from '../../server/recovery/differences.ts';
import { KeySettingsReplay } from '../../server/recovery/keys.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';

const parent = await ParentCa.make();
let ca: IssuingFixture;
beforeEach(async () => {
  ca = await new IssuingFixture().start(parent);
});
afterEach(async () => {
  vi.restoreAllMocks();
  await ca.close();
});
afterAll(() => parent[Symbol.dispose]());

const IN_EFFECT = { performed: 'yes', message: expect.stringContaining("the state's disk is full") };
const CHANGES = [
  ['CompromiseKeyVersion', 'compromised'],
  ['SuspendKeyVersion', 'suspended'],
  ['DeactivateKeyVersion', 'deactivated'],
];

/** Fails every state write with SQLite's disk-full error until the returned function is called. */
function fillDisk(): () => void {
  const sql = ca.store.sql.bind(ca.store);
  const spy = vi.spyOn(ca.store, 'sql').mockImplementation((text) => {
    if (/^\s*SELECT/.test(text)) return sql(text);
    throw Object.assign(new Error('database or disk is full'), { errcode: 13 });
  });
  return () => spy.mockRestore();
}
const change = (method: string, services = operatorServicesOf(ca)) =>
  callAdmin(services, method, { key: 'ca', version: 1, reason: 'incident' });
const stored = () => new KeyRows(ca.store).settings('ca', 1)?.state;

it.each(CHANGES)(
  '%s disables the key even while the disk is full, and the change is saved once space is freed',
  async (method, state) => {
    const makeRoom = fillDisk();
    expect(await failureOf(change(method))).toMatchObject(IN_EFFECT);
    await ca.catalog.reload();
    expect([ca.catalog.find('ca', 1)?.state, stored()]).toEqual([state, 'active']);
    await expect(ca.writes.settle()).rejects.toThrow('disk is full');
    makeRoom();
    expect((await failureOf(ca.issue())).reason).toBe('KEY_UNUSABLE');
    await ca.writes.settle();
    expect([stored(), ca.writes.isSettled]).toEqual([state, true]);
  },
);

it.each(CHANGES)(
  'recovers the key state set by %s from the audit log if a full disk prevented the database write',
  async (method, state) => {
    const makeRoom = fillDisk();
    await failureOf(change(method));
    makeRoom();
    const replay = new KeySettingsReplay(new KeyRows(ca.store));
    for (const [leaf, draft] of ca.log.entries.entries())
      replay.replayEntry({ ...draft, leaf, time: 'then' } as Entry);
    replay.settle(new StateDifferences());
    expect(stored()).toBe(state);
  },
);

it('a key version suspended while the disk is full can be resumed only after space is freed, and then stays active', async () => {
  const makeRoom = fillDisk();
  await failureOf(change('SuspendKeyVersion'));
  expect(await failureOf(change('ResumeKeyVersion'))).toMatchObject({
    reason: 'STATE_UNAVAILABLE',
    message: IN_EFFECT.message,
  });
  expect(ca.catalog.find('ca', 1)?.state).toBe('suspended');
  makeRoom();
  await change('ResumeKeyVersion');
  await ca.writes.settle();
  expect([ca.catalog.find('ca', 1)?.state, stored()]).toEqual(['active', 'active']);
});

it('CompromiseKeyVersion requests a replacement key version even when the disk is full', async () => {
  const services = operatorServicesOf(ca);
  const replaceLost = vi.spyOn(services.rotations, 'replaceLost');
  fillDisk();
  await failureOf(change('CompromiseKeyVersion', services));
  expect(replaceLost.mock.calls).toMatchObject([[{ key: 'ca', version: 1, wasActive: true }]]);
});

it('CompromiseKeyVersion takes effect while the audit log is unwritable, and is audited later', async () => {
  ca.log.rejection = () => new AuditError('AUDIT_UNAVAILABLE', 'no space left');
  expect(await failureOf(change('CompromiseKeyVersion'))).toMatchObject({ performed: 'yes' });
  expect(stored()).toBe('compromised');
  ca.log.rejection = () => undefined;
  await ca.writes.settle();
  expect(ca.log.of('method').at(-1)).toMatchObject({
    operation: 'Admin.CompromiseKeyVersion',
    performed: 'yes',
    detail: { settings: { state: 'compromised' } },
  });
});

it('a revocation on a full disk appears once on the CRL and is persisted later', async () => {
  const [lost, kept] = [await ca.issue(), await ca.issue()];
  const makeRoom = fillDisk();
  for (const _ of [1, 2])
    expect(await failureOf(ca.revoke({ serials: [lost.serialNumber] }))).toMatchObject(IN_EFFECT);
  expect([await ca.verdict(lost), await ca.verdict(kept)]).toEqual(['revoked', 'good']);
  expect(ca.certificates.crls()).toMatchObject([{ revoked: 1 }]);
  makeRoom();
  await ca.writes.settle();
  await ca.restart();
  expect(await ca.verdict(lost)).toBe('revoked');
});
