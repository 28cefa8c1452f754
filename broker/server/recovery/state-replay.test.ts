// @module-tag heavy

// This file is long because all row types are recovered from one audit log into one state, and must not interfere with
// each other.

import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { planOfKeys } from '../../../test/conformance/state/rotation-store.ts';
import { AuditLogFixture } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { FakeClock } from '../../../test/fakes/audit/fake-clock.ts';
import { encryptionsIn, freezesIn, ledgerIn } from '../../../test/fakes/cluster/stores.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { runsOf } from '../../../test/fakes/runner/property-runs.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { TokenAuditor } from '../../keys/tokens/token-audit.ts';
import { RestrictionWrites } from '../../state/restriction-writes.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { AcceptedReadRows } from '../../state/tables/accepted-read-rows.ts';
import { DestructionRows } from '../../state/tables/destruction-rows.ts';
import { EncryptionRows } from '../../state/tables/encryption-rows.ts';
import { FreezeRows } from '../../state/tables/freeze-rows.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { LogRows } from '../../state/tables/log-rows.ts';
import { MinDecryptRows } from '../../state/tables/min-decrypt-rows.ts';
import { PlanRows } from '../../state/tables/plan-rows.ts';
import { RotationRows } from '../../state/tables/rotation-rows.ts';
import { KnownTokenRows, TokenRows } from '../../state/tables/token-rows.ts';
import { StateDifferences } from './differences.ts';
import { replayEntry, replayState, StateProgressMark } from './state-replay.ts';

const OPERATOR = 'spiffe://example.org/human/operator';
const TENANT = 'spiffe://example.org/human/tess';
const WORKLOAD = 'spiffe://example.org/ns/payments/sa/api';
const PIN = 'file:/etc/lastmile/pin';

let directory: string;
let fixture: AuditLogFixture;
let log: Sequencer;
let store: StateStore;
let writes: RestrictionWrites;

const file = (name: string): string => join(directory, name);

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-state-'));
  fixture = new AuditLogFixture();
  log = await fixture.open();
  store = new StateStore(file('state.db'));
  writes = new RestrictionWrites();
});
afterEach(async () => {
  store.close();
  await fixture.close();
  rmSync(directory, { recursive: true });
});

function newMark(
  logSize = () => log.settledSize,
  alongside: () => () => void = () => () => undefined,
): StateProgressMark {
  return new StateProgressMark({ store, writes, logSize, logRoot: () => '', alongside });
}

const markAt = (size: number): Promise<void> => newMark(() => size).mark();

/** Marks the state as consistent with the current log, and saves a copy. */
async function copyState(): Promise<void> {
  await markAt(log.size);
  store.close();
  copyFileSync(file('state.db'), file('copy.db'));
  store = new StateStore(file('state.db'));
}

async function putBackTheCopy(): Promise<StateDifferences> {
  store.close();
  for (const suffix of ['', '-wal', '-shm']) rmSync(file(`state.db${suffix}`), { force: true });
  copyFileSync(file('copy.db'), file('state.db'));
  store = new StateStore(file('state.db'));
  return await replay();
}

async function replay(): Promise<StateDifferences> {
  const differences = new StateDifferences();
  await replayState({ store, audit: log, differences, labels: new Map([['hsm-a', 'prod']]) });
  return differences;
}

async function operatorChange(
  operation: string,
  detail: NonNullable<EntryDraft['detail']>,
  more: Partial<EntryDraft> = {},
): Promise<void> {
  await log.append({
    kind: 'method',
    subject: OPERATOR,
    operation,
    decision: 'allow',
    performed: 'yes',
    ...more,
    detail,
  });
}

const freeze = (what: string, whom: string) =>
  operatorChange('Admin.Freeze', { what, whom, why: 'stolen' }, { kind: 'freeze' });
const token = (operation: string, name: string, more: object = {}) =>
  operatorChange(operation, { token: name, why: 'x', ...more }, { kind: 'token' });

function addKey(name: string, type: 'aes' | 'ec', settings: object = {}): void {
  new KeyRows(store).insert({
    name,
    version: 1,
    purpose: type === 'aes' ? 'encrypt' : 'sign',
    algorithms: [type === 'aes' ? 'A256GCM' : 'ES256'],
    spec: JSON.stringify({ type }),
    state: 'active',
    stateSince: '2026-11-21T00:00:00.000Z',
    compromisedAt: '',
    createdAt: '2026-11-21T00:00:00.000Z',
    provenance: 'created',
    verify: 'always',
    decryptOnly: false,
    rawSigning: false,
    madeWith: 2,
    objects: ['dead', 'cafe'].map((tokenSerial) => ({
      tokenSerial,
      ckaId: name,
      publicKey: new Uint8Array(),
      proof: new Uint8Array(),
      takenOffAt: '',
    })),
    ...settings,
  });
}

describe('recovery of a state database that is older than the audit log', () => {
  it('restores freezes with their reason and author', async () => {
    await copyState();
    await freeze('workload', WORKLOAD);
    await freeze('key', 'payments/jwt');
    const differences = await putBackTheCopy();
    expect(freezesIn(store, writes).isFrozen('workload', WORKLOAD)).toBe(true);
    expect(new FreezeRows(store).all().map(({ kind, reason, by }) => [kind, reason, by])).toEqual([
      ['key', 'stolen', OPERATOR],
      ['workload', 'stolen', OPERATOR],
    ]);
    expect(warningsOf(differences.alarms())[0]).toMatch(
      /^the state was older than the log when the broker started \(entries \d+ to \d+, from 20.*Z on\); restored from the log: 2 freezes;/,
    );
    await expectAlarm('state-behind-log', differences.alarms());
    expect(replayEntry(differences)).toMatchObject({
      kind: 'log',
      operation: 'state.replay',
      detail: { freeze: { count: 2, names: [`workload ${WORKLOAD}`, 'key payments/jwt'] } },
    });
    // A second replay finds no differences.
    expect((await replay()).isEmpty).toBe(true);
  });

  it.each([
    ["an operator's freeze replaces a tenant's", TENANT, OPERATOR, 'operators'],
    ["a tenant's freeze does not replace an operator's", OPERATOR, TENANT, 'shop.owners'],
  ])(
    "keeps the operator's freeze if the database and the audit log hold different freezes of one key: %s",
    async (_, stored, subject, rule) => {
      new FreezeRows(store).put({ kind: 'key', subject: 'shop/k', reason: '', by: stored, since: '2026' });
      await copyState();
      await operatorChange(
        'Admin.Freeze',
        { what: 'key', whom: 'shop/k' },
        { kind: 'freeze', subject, rule },
      );
      await putBackTheCopy();
      expect(new FreezeRows(store).all()).toMatchObject([{ by: OPERATOR }]);
    },
  );

  it('restores the freezes that were never lifted, and never lifts a freeze that the database still has', async () => {
    const held = { kind: 'workload', subject: 'a', reason: '', by: OPERATOR, since: '2026' };
    new FreezeRows(store).put(held);
    await copyState();
    const unfreeze = (whom: string, more: Partial<EntryDraft>, detail: object = {}) =>
      operatorChange(
        'Admin.Unfreeze',
        { what: 'workload', whom, why: '', ...detail },
        { kind: 'unfreeze', ...more },
      );
    for (const whom of ['b', 'c', 'd']) await freeze('workload', whom);
    await unfreeze('a', {});
    await unfreeze('b', {});
    // The outcome of the first unfreeze is unknown, and the second failed.
    await unfreeze('c', { performed: 'unknown' }, { stage: 'begun' });
    await unfreeze('d', { performed: 'no', reason: 'INTERNAL' });
    const differences = await putBackTheCopy();
    expect(
      new FreezeRows(store)
        .all()
        .map(({ subject }) => subject)
        .sort(),
    ).toEqual(['a', 'c', 'd']);
    expect(warningsOf(differences.alarms())[0]).toContain(
      'restored from the log: 2 freezes; not restored: a lifted restriction',
    );
  });

  it('reports nothing if a crash kept a second freeze out of the log', async () => {
    await freeze('workload', 'a');
    await operatorChange('Admin.Unfreeze', { what: 'workload', whom: 'a' }, { kind: 'unfreeze' });
    new FreezeRows(store).put({ kind: 'workload', subject: 'a', reason: '', by: OPERATOR, since: '2999' });
    expect(warningsOf((await replay()).alarms())).toEqual([]);
    expect(new FreezeRows(store).all()).toMatchObject([{ since: '2999' }]);
  });

  it.each([
    ['before', '2000', ['lifted']],
    ['after', '2999', []],
  ])('reports a finding only if it is older than the unblocking: stored %s', async (_, at, reported) => {
    await token('quarantine-cleared', 'aa');
    new TokenRows(store).putFinding('aa', 'wrong result');
    store.sql('UPDATE token_finding SET at = ?').run(at);
    expect(Object.keys((await replay()).detail())).toEqual(reported);
  });

  it('reports nothing if a crash interrupted a raise of min_decrypt_version that followed a lowering', async () => {
    await operatorChange('Admin.LowerMinDecryptVersion', { minDecryptVersion: 1 }, { key: 'k' });
    await operatorChange(
      'Admin.RaiseMinDecryptVersion',
      { minDecryptVersion: 3, stage: 'begun' },
      { key: 'k', performed: 'unknown' },
    );
    new MinDecryptRows(store).change('k', 1, 3);
    expect(warningsOf((await replay()).alarms())).toEqual([]);
  });

  it.each([
    ['keeps the author of a freeze that a restore repeated, and reports nothing', 'lastmile', TENANT, true],
    ["takes a freeze's author only from the broker's own entry", OPERATOR, OPERATOR, false],
  ])('%s', async (_, subject, by, isEmpty) => {
    const first = { by: TENANT, since: '2026' };
    new FreezeRows(store).put({ kind: 'key', subject: 'shop/k', reason: '', ...first });
    await operatorChange(
      'Admin.Freeze',
      { what: 'key', whom: 'shop/k', ...first },
      { kind: 'freeze', subject },
    );
    expect((await replay()).isEmpty).toBe(isEmpty);
    expect(new FreezeRows(store).all()).toMatchObject([{ by }]);
  });

  it('asks why the state is old, except at the first start after a restore', async () => {
    await copyState();
    await freeze('workload', 'a');
    await operatorChange('state.restore', {}, { kind: 'log', subject: 'lastmile' });
    expect(warningsOf((await putBackTheCopy()).alarms())[0]).toContain('this is expected after a restore');
    await freeze('workload', 'b');
    expect(warningsOf((await putBackTheCopy()).alarms())[0]).toContain('find out why');
  });

  it('ignores denied freeze requests', async () => {
    await copyState();
    await operatorChange(
      'Admin.Freeze',
      { what: 'workload', whom: WORKLOAD },
      { decision: 'deny', performed: 'no' },
    );
    await operatorChange('Admin.Freeze', { what: 'key', whom: 'k' }, { kind: 'freeze', decision: 'deny' });
    expect((await putBackTheCopy()).isEmpty).toBe(true);
    expect(new FreezeRows(store).all()).toEqual([]);
  });

  it('takes drained tokens out of service again, even if the audit log does not show that the drain completed', async () => {
    await copyState();
    await token('Admin.DrainToken', 'hsm-a');
    await token('Admin.DrainToken', 'hsm-b', {});
    await token('Admin.UndrainToken', 'hsm-b');
    const begun = log.size;
    await operatorChange(
      'Admin.DrainToken',
      { token: 'hsm-c', stage: 'begun' },
      { kind: 'token', performed: 'unknown' },
    );
    await operatorChange('Admin.DrainToken', { token: 'hsm-c', begun }, { kind: 'token', performed: 'no' });
    await operatorChange(
      'Admin.DrainToken',
      { token: 'hsm-d', stage: 'begun' },
      { kind: 'token', performed: 'unknown' },
    );
    const differences = await putBackTheCopy();
    expect([...new TokenRows(store).drains()].sort()).toEqual(['hsm-a', 'hsm-d']);
    expect(warningsOf(differences.alarms())[0]).toContain('2 tokens out of service');
  });

  it('restores token quarantines unless an operator cleared them', async () => {
    await copyState();
    const found = (serial: string, operation = 'quarantine', decision: 'allow' | 'deny' = 'deny') =>
      log.append({
        kind: 'token',
        subject: 'lastmile',
        operation,
        decision,
        performed: 'yes',
        detail: { token: serial, finding: 'wrong bytes' },
      });
    await found('cafe');
    await found('beef');
    await found('beef', 'quarantine-cleared', 'allow');
    const differences = await putBackTheCopy();
    expect([new TokenRows(store).finding('cafe'), new TokenRows(store).finding('beef')]).toEqual([
      'wrong bytes',
      undefined,
    ]);
    expect(warningsOf(differences.alarms())[0]).toContain('a finding against a token');
  });

  describe('recovery of token state from the audit log', () => {
    let clock: FakeClock;
    let journal: TokenAuditor;
    const ledgerOf = (name = 'hsm-a') => journal.ledger(ledgerIn(store, writes), name);
    beforeEach(() => {
      clock = new FakeClock();
      journal = new TokenAuditor({
        audit: log,
        clock,
        onFailure: (error) => {
          throw error;
        },
      });
    });
    const written = async (): Promise<void> => {
      clock.advance(2000);
      await log.publish();
    };

    it('restores from the audit log the block on retrying a PIN whose last login was rejected or never finished', async () => {
      await ledgerOf().recordAttempt('cafe', PIN, false);
      await ledgerOf().recordOutcome('cafe', PIN, 'accepted');
      await written();
      await copyState();
      await ledgerOf().recordAttempt('cafe', PIN, false);
      await ledgerOf().recordOutcome('cafe', PIN, 'rejected');
      await ledgerOf().recordAttempt('beef', PIN, false);
      await ledgerOf().recordAttempt('f00d', PIN, false);
      await ledgerOf().recordOutcome('f00d', PIN, 'accepted');
      await written();
      const differences = await putBackTheCopy();
      expect(
        await Promise.all(['cafe', 'beef', 'f00d'].map((serial) => ledgerOf().lookup(serial, PIN))),
      ).toEqual(['rejected', 'unfinished', 'clear']);
      expect(warningsOf(differences.alarms())[0]).toContain('2 logins that must not be retried');
    });

    it('restoring an older state database does not block a rejected PIN that an operator has since unblocked', async () => {
      await copyState();
      await ledgerOf().recordAttempt('cafe', PIN, false);
      await ledgerOf().recordOutcome('cafe', PIN, 'rejected');
      await ledgerOf().clear('cafe');
      await written();
      expect((await putBackTheCopy()).isEmpty).toBe(true);
      expect(await ledgerOf().lookup('cafe', PIN)).toBe('clear');
    });

    it('blocks only the rejected PIN when two very long PIN file paths differ in their last character', async () => {
      const long = `file:/${'x'.repeat(3000)}`;
      const other = `${long.slice(0, -1)}y`;
      await copyState();
      for (const pin of [long, other]) await ledgerOf().recordAttempt('cafe', pin, false);
      await ledgerOf().recordOutcome('cafe', long, 'rejected');
      await ledgerOf().recordOutcome('cafe', other, 'accepted');
      await written();
      await putBackTheCopy();
      expect(await Promise.all([long, other].map((pin) => ledgerOf().lookup('cafe', pin)))).toEqual([
        'rejected',
        'clear',
      ]);
    });

    it('keeps a successful login recorded in the database if a crash lost only its audit entry', async () => {
      await copyState();
      const inner = ledgerIn(store, writes);
      await ledgerOf().recordAttempt('cafe', PIN, false);
      await written();
      await inner.recordOutcome('cafe', PIN, 'accepted');
      expect((await replay()).isEmpty).toBe(true);
      expect(await inner.lookup('cafe', PIN)).toBe('clear');
    });

    it("recovers a token's most recent serial number from the audit log after an older state database is restored", async () => {
      new KnownTokenRows(store).putKnownSerial('hsm-a', 'prod', 'dead');
      await copyState();
      ledgerOf().rememberSerial('hsm-a', 'prod', 'cafe');
      ledgerOf('hsm-x').rememberSerial('hsm-x', 'other', 'beef');
      await written();
      const differences = await putBackTheCopy();
      expect(new KnownTokenRows(store).knownSerial('hsm-a', 'prod')).toBe('cafe');
      expect(differences.detail()).toMatchObject({ 'known-token': { count: 1, names: ['hsm-a: cafe'] } });
    });
  });

  it('restores key settings from the audit log only if they are stricter than those in the state database', async () => {
    addKey('payments/data', 'aes');
    addKey('payments/raw', 'ec', { rawSigning: true, verify: 'never' });
    addKey('payments/strict', 'ec', { verify: 'always' });
    await copyState();
    const settings = (key: string, said: object) =>
      operatorChange('Admin.CreateKey', { settings: { version: 1, ...said } }, { key });
    const loose = { state: 'active', verify: 'never', decryptOnly: false, rawSigning: true };
    await settings('payments/data', { ...loose, decryptOnly: true });
    await settings('payments/raw', {
      state: 'compromised',
      verify: 'sampled',
      decryptOnly: false,
      rawSigning: false,
    });
    await settings('payments/strict', loose);
    await settings('payments/new', loose);
    const differences = await putBackTheCopy();
    expect(
      new KeyRows(store)
        .all()
        .map(({ name, state, verify, decryptOnly, rawSigning }) => [
          name,
          state,
          verify,
          decryptOnly,
          rawSigning,
        ]),
    ).toEqual([
      ['payments/data', 'active', 'always', true, false],
      ['payments/raw', 'compromised', 'sampled', false, false],
      ['payments/strict', 'active', 'always', false, false],
    ]);
    expect(warningsOf(differences.alarms())[0]).toContain(
      '2 settings of keys; not restored: a key that is only in the log',
    );
    // A lost version's number is never reused.
    expect(['payments/new', 'payments/raw'].map((name) => new KeyRows(store).lostVersion(name))).toEqual([
      1, 0,
    ]);
  });

  it('restores key states from the audit log, including a compromise or suspension that was logged as started but not finished', async () => {
    for (const name of ['next', 'begun', 'refused', 'both', 'resumed']) addKey(name, 'ec');
    addKey('next', 'ec', { version: 2, state: 'pre-activation', objects: [] });
    await copyState();
    const change = (key: string, version: number, state: string, more: object = {}) =>
      operatorChange('Admin.CompromiseKeyVersion', { version, state, ...more }, { key });
    const said = { verify: 'always', decryptOnly: false, rawSigning: false };
    await change('next', 2, 'active', { settings: { version: 2, state: 'active', ...said } });
    await change('next', 1, 'deactivated', { settings: { version: 1, state: 'deactivated', ...said } });
    await change('begun', 1, 'compromised', { stage: 'begun' });
    const refused = async (key: string, state: string): Promise<void> => {
      const begun = log.size;
      await change(key, 1, state, { stage: 'begun' });
      await operatorChange('Admin.SuspendKeyVersion', { version: 1, state, begun }, { key, performed: 'no' });
    };
    await refused('refused', 'compromised');
    // The outcome of one change must not settle another.
    await change('both', 1, 'compromised', { stage: 'begun' });
    await refused('both', 'suspended');
    await change('resumed', 1, 'suspended', { stage: 'begun' });
    await change('resumed', 1, 'active', { settings: { version: 1, state: 'active', ...said } });
    await putBackTheCopy();
    const states = new KeyRows(store).all().map(({ name, version, state }) => `${name}#${version} ${state}`);
    expect(states).toEqual([
      'begun#1 compromised',
      'both#1 compromised',
      'next#1 deactivated',
      'next#2 active',
      'refused#1 active',
      'resumed#1 active',
    ]);
  });

  it('reapplies the cancellation of a key destruction, and keeps the compromise time of a key scheduled for destruction', async () => {
    for (const name of ['again', 'back', 'before', 'begun', 'since'])
      addKey(name, 'ec', { state: 'destroy-scheduled' });
    for (const name of ['lost', 'refused']) addKey(name, 'ec', { state: 'deactivated' });
    await copyState();
    const said = { version: 1, verify: 'always', decryptOnly: false, rawSigning: false };
    const change = (key: string, state: string) =>
      operatorChange('Admin.DestroyKeyVersion', { settings: { ...said, state } }, { key });
    await change('back', 'deactivated');
    await change('lost', 'compromised');
    await change('lost', 'destroy-scheduled');
    // This destruction was cancelled before it began, but that was detected too late to audit.
    await change('before', 'deactivated');
    for (const key of ['again', 'before', 'begun', 'since'])
      await operatorChange(
        'Admin.DestroyKeyVersion',
        { version: 1, state: 'destroying', stage: 'begun' },
        { key, performed: 'unknown' },
      );
    for (const key of ['again', 'since']) await change(key, 'deactivated');
    await change('again', 'destroy-scheduled');
    await putBackTheCopy();
    const rows = new KeyRows(store).all();
    expect(rows.map(({ name, state, compromisedAt }) => [name, state, compromisedAt !== ''])).toEqual([
      ['again', 'destroy-scheduled', false],
      ['back', 'deactivated', false],
      ['before', 'deactivated', false],
      ['begun', 'destroy-scheduled', false],
      ['lost', 'destroy-scheduled', true],
      ['refused', 'deactivated', false],
      ['since', 'deactivated', false],
    ]);
  });

  it('marks a key as `destroying` if deletion began on a token, but not if a freeze may have stopped it first', async () => {
    const step = (key: string, detail: object) =>
      operatorChange(
        'Admin.DestroyKeyVersion',
        { version: 1, stage: 'begun', ...detail },
        { key, subject: 'lastmile', performed: 'unknown' },
      );
    for (const name of ['frozen', 'touched']) addKey(name, 'ec', { state: 'destroy-scheduled' });
    addKey('written', 'ec', { state: 'destroying' });
    await copyState();
    for (const key of ['frozen', 'touched', 'written']) await step(key, { state: 'destroying' });
    await freeze('key', 'frozen');
    await step('touched', { token: 'dead' });
    await operatorChange(
      'Admin.DestroyKeyVersion',
      { version: 1, token: 'dead', begun: log.size - 1 },
      { key: 'touched' },
    );
    await putBackTheCopy();
    expect(new KeyRows(store).all().map(({ state }) => state)).toEqual([
      'destroy-scheduled',
      'destroying',
      'destroying',
    ]);
  });

  it('restores the oldest key version allowed to decrypt from the audit log, applying unconfirmed increases and never lowering it', async () => {
    new MinDecryptRows(store).change('lifted', 1, 3);
    await copyState();
    const change = async (
      way: string,
      key: string,
      minDecryptVersion: number,
      performed?: 'yes' | 'no' | 'unknown',
    ) => {
      const operation = `Admin.${way}MinDecryptVersion`;
      await operatorChange(operation, { minDecryptVersion, stage: 'begun' }, { key, performed: 'unknown' });
      if (performed)
        await operatorChange(operation, { minDecryptVersion, begun: log.size - 1 }, { key, performed });
    };
    for (const key of ['raised', 'refused', 'unapproved']) await change('Raise', key, 3, 'yes');
    for (const key of ['begun', 'lowered']) await change('Raise', key, 4);
    await change('Raise', 'unknown', 4, 'unknown');
    await change('Raise', 'refused', 4, 'no');
    for (const end of ['no', 'unknown', undefined] as const) await change('Lower', 'unapproved', 1, end);
    for (const key of ['lowered', 'lifted']) await change('Lower', key, 2, 'yes');
    const differences = await putBackTheCopy();
    expect(
      new MinDecryptRows(store)
        .all()
        .map(({ key, version }) => `${key} ${version}`)
        .join(', '),
    ).toBe('begun 4, lifted 3, lowered 2, raised 3, refused 3, unapproved 3, unknown 4');
    expect(differences.detail()).toMatchObject({ 'key-settings': { count: 6 }, lifted: { count: 1 } });
  });

  it("state recovery discards a key's stored destruction date if the audit log shows that the destruction was rescheduled", async () => {
    const plan = (key: string): void =>
      new DestructionRows(store).put({
        ...{ key, version: 1, dueAt: 1, abandoned: 3, done: [], by: OPERATOR, reason: '' },
      });
    const planned = () => new DestructionRows(store).all().map(({ key }) => key);
    const settings = (state: string) => ({
      settings: { version: 1, state, verify: 'always', decryptOnly: false, rawSigning: false },
    });
    const destroy = async (key: string, performed: 'yes' | 'no', change?: () => void): Promise<void> => {
      const begun = log.size;
      const about = { version: 1, why: 'old' };
      await operatorChange(
        'Admin.DestroyKeyVersion',
        { ...about, stage: 'begun' },
        { key, performed: 'unknown' },
      );
      fixture.clock.advance(10);
      change?.();
      fixture.clock.advance(10);
      const made = performed === 'yes' ? settings('destroy-scheduled') : {};
      await operatorChange('Admin.DestroyKeyVersion', { ...about, ...made, begun }, { key, performed });
    };
    const stateSince = new Date(fixture.clock.now()).toISOString();
    for (const key of ['again', 'kept', 'refused'])
      addKey(key, 'ec', { state: 'destroy-scheduled', stateSince });
    // Cancelled, but its schedule has not been removed yet.
    addKey('back', 'ec', { state: 'deactivated', stateSince });
    for (const key of ['again', 'back', 'kept', 'refused']) plan(key);
    for (const key of ['again', 'kept']) {
      new AcceptedReadRows(store).put(key, 1, stateSince, [{ origin: 'a', leaf: 1 }]);
    }
    await copyState();
    fixture.clock.advance(1000);
    await operatorChange('Admin.ResumeKeyVersion', settings('deactivated'), { key: 'again' });
    await destroy('again', 'yes');
    await destroy('back', 'yes');
    await destroy('refused', 'no');
    const differences = await putBackTheCopy();
    expect(planned()).toEqual(['kept', 'refused']);
    expect(new AcceptedReadRows(store).versions()).toEqual([{ key: 'kept', version: 1 }]);
    expect(new KeyRows(store).all().map(({ state }) => state)).toEqual(Array(4).fill('destroy-scheduled'));
    expect(differences.detail()).toMatchObject({ destruction: { names: ['again#1'] } });
    // A broker killed just after scheduling already has the current schedule in its state.
    addKey('seen', 'ec', { state: 'deactivated' });
    await destroy('seen', 'yes', () => {
      const at = new Date(fixture.clock.now()).toISOString();
      new KeyRows(store).changeStates(
        'seen',
        [{ version: 1, from: 'deactivated', to: 'destroy-scheduled' }],
        at,
      );
      plan('seen');
    });
    expect((await replay()).isEmpty).toBe(true);
    expect(planned()).toEqual(['kept', 'refused', 'seen']);
  });

  it('recovers from the audit log that a bulk key rotation was cancelled, paused or resumed', async () => {
    for (const id of ['cancelled', 'paused', 'resumed']) new PlanRows(store).add(...planOfKeys(id, [id]));
    await copyState();
    for (const [method, plan] of [
      ['Cancel', 'cancelled'],
      ['Resume', 'cancelled'],
      ['Pause', 'paused'],
      ['Pause', 'resumed'],
      ['Resume', 'resumed'],
    ] as const)
      await operatorChange(`Admin.${method}RotationPlan`, { plan });
    await putBackTheCopy();
    expect(new RotationRows(store).all().map(({ key }) => key)).toEqual(['paused', 'resumed']);
    expect(new PlanRows(store).all().map(({ isPaused }) => isPaused)).toEqual([false, true, false]);
  });

  it("reapplies a key rotation's rollback or pause from the audit log after an older state database is restored", async () => {
    const rows = new RotationRows(store);
    const rotation = (key: string, since = 1_700_000_000_000) => ({
      ...{ key, version: 2, step: 'activate', since, overlapMs: 5, keepMs: undefined, waitMs: undefined },
      ...{ isPaused: false, by: OPERATOR, reason: '', algorithm: '', plan: '' },
    });
    for (const key of ['back', 'paused', 'begun', 'resumed', 'refused']) rows.begin(rotation(key));
    // Started after the rotation that was rolled back.
    rows.begin(rotation('again', Date.now() + 3_600_000));
    await copyState();
    const change = (method: string, key: string, more: object = {}, entry: Partial<EntryDraft> = {}) =>
      operatorChange(`Admin.${method}Rotation`, { why: 'x', ...more }, { key, ...entry });
    await change('Pause', 'back');
    await change('RollBack', 'back');
    await change('RollBack', 'again');
    await change('Pause', 'paused');
    await change('RollBack', 'begun', { stage: 'begun' }, { performed: 'unknown' });
    await change('Pause', 'resumed');
    await change('Resume', 'resumed');
    const begun = log.size;
    await change('RollBack', 'refused', { stage: 'begun' }, { performed: 'unknown' });
    await change('RollBack', 'refused', { begun }, { performed: 'no' });
    const differences = await putBackTheCopy();
    expect(new RotationRows(store).all().map(({ key, isPaused }) => [key, isPaused])).toEqual([
      ['again', false],
      ['paused', true],
      ['refused', false],
      ['resumed', false],
    ]);
    expect(warningsOf(differences.alarms())[0]).toContain('3 rotations that were paused or rolled back');
  });

  it('crash recovery marks a key version as compromised if the audit log shows an unfinished request to do so', async () => {
    addKey('begun', 'ec');
    const change = async (more: object, performed: 'no' | 'unknown'): Promise<void> =>
      operatorChange(
        'Admin.CompromiseKeyVersion',
        { version: 1, state: 'compromised', ...more },
        { key: 'begun', performed },
      );
    const first = log.size;
    await change({ stage: 'begun' }, 'unknown');
    await newMark().mark();
    expect(new LogRows(store).progress('state')).toBeLessThanOrEqual(first);
    await change({ begun: first }, 'no');
    await newMark().mark();
    expect(new LogRows(store).progress('state')).toBe(log.size);
    await change({ stage: 'begun' }, 'unknown');
    await newMark().mark();
    await replay();
    expect(new KeyRows(store).settings('begun', 1)?.state).toBe('compromised');
  });

  it("repeats audited removals of key replicas in an outdated state database, but keeps a key's last replica", async () => {
    for (const name of ['a', 'b', 'c']) addKey(name, 'ec');
    new KeyRows(store).takeOff('cafe', [{ name: 'c', version: 1 }], '2026');
    await copyState();
    await operatorChange('Admin.TakeOffReplicas', { token: 'dead', takenOff: ['a#1'], count: 1 });
    const differences = await putBackTheCopy();
    const on = (name: string) =>
      new KeyRows(store)
        .all()
        .find((row) => row.name === name)!
        .objects.filter(({ takenOffAt }) => takenOffAt === '')
        .map(({ tokenSerial }) => tokenSerial);
    expect([on('a'), on('b'), on('c')]).toEqual([['cafe'], ['cafe', 'dead'], ['dead']]);
    expect(warningsOf(differences.alarms())[0]).toContain('a removed replica');
    // If the entry's key list is truncated, the removal applies to all keys.
    await copyState();
    await operatorChange('Admin.TakeOffReplicas', { token: 'dead', takenOff: ['b#1'], count: 99 });
    await putBackTheCopy();
    expect([on('a'), on('b'), on('c')]).toEqual([['cafe'], ['cafe'], ['dead']]);
  });

  it("restores a key replica that was bound to a replacement token, and that token's accepted firmware version", async () => {
    addKey('a', 'ec');
    new KnownTokenRows(store).putDevice('hsm-a', { serial: 'f00d', firmware: '7.7', mode: 'unknown' });
    await copyState();
    const copy = { version: 1, copyOf: 'dead' };
    await operatorChange('Admin.BindKeyVersion', { ...copy, serial: 'f00d' }, { key: 'a' });
    await operatorChange('Admin.BindKeyVersion', { ...copy, serial: 'bad' }, { key: 'a', performed: 'no' });
    await operatorChange(
      'device',
      { name: 'hsm-a', token: 'f00d', firmware: '7.9', mode: 'fips' },
      { kind: 'token' },
    );
    expect(warningsOf((await putBackTheCopy()).alarms())[0]).toContain('a replica that was bound again');
    expect(new KeyRows(store).all()[0]!.objects.map(({ tokenSerial }) => tokenSerial)).toEqual([
      'cafe',
      'dead',
      'f00d',
    ]);
    expect(new KnownTokenRows(store).devices('hsm-a')).toEqual([
      { serial: 'f00d', firmware: '7.9', mode: 'fips' },
    ]);
  });

  describe('recovery of counters and restrictions from the audit log', () => {
    const encrypts = (key: string, attempts: number, operation = 'encrypt') =>
      log.append({
        kind: 'key-use',
        subject: WORKLOAD,
        operation,
        key,
        version: 1,
        algorithm: 'A256GCM',
        decision: 'allow',
        performed: 'yes',
        // A peer's check follows each attempt, and is no encryption.
        attempts: Array.from({ length: 2 * attempts }, (_, index) => ({
          token: 'cafe',
          outcome: 'ok' as const,
          confirms: index % 2 === 1 ? (true as const) : undefined,
          performed: 'yes' as const,
          micros: 1,
        })),
      });

    it("restores a key's encryption count from the audit log, adding a margin for unaudited encryptions", async () => {
      addKey('payments/data', 'aes');
      await copyState();
      const counter = encryptionsIn(store);
      for (let i = 0; i < 3; i++) {
        await counter.take('payments/data', 1);
        await encrypts('payments/data', 1);
      }
      await encrypts('payments/data', 2, 'generate-data-key');
      expect(new EncryptionRows(store).reserved('payments/data', 1)).toBe(65_536);
      const differences = await putBackTheCopy();
      // Five, plus one block for encryptions that may not have been audited.
      expect(new EncryptionRows(store).reserved('payments/data', 1)).toBe(65_541);
      expect(warningsOf(differences.alarms())[0]).toContain('a count of encryptions');
      expect((await replay()).isEmpty).toBe(true);
    });

    it('does not count encryptions twice if the database is up to date', async () => {
      addKey('payments/data', 'aes');
      const counter = encryptionsIn(store);
      const mark = newMark(
        () => log.size,
        () => counter.mark(new EncryptionRows(store)),
      );
      for (let i = 0; i < 5; i++) {
        await counter.take('payments/data', 1);
        await encrypts('payments/data', 1);
        if (i === 2) await mark.mark();
      }
      expect((await replay()).isEmpty).toBe(true);
      expect(new EncryptionRows(store).reserved('payments/data', 1)).toBe(65_536);
      const used = store.sql('SELECT used FROM encryption_count').get() as { used: number };
      expect(used.used).toBe(5);
    });

    it('ignores keys without an encryption limit', async () => {
      addKey('payments/jwt', 'ec');
      await copyState();
      await log.append({
        kind: 'key-proof',
        subject: 'lastmile',
        operation: 'prove',
        key: 'payments/jwt',
        version: 1,
        decision: 'allow',
      });
      expect((await putBackTheCopy()).isEmpty).toBe(true);
      expect(new EncryptionRows(store).reserved('payments/jwt', 1)).toBe(0);
    });
  });

  it('restores freezes and token drains from the audit log after the database is deleted', async () => {
    await freeze('workload', WORKLOAD);
    await token('Admin.DrainToken', 'hsm-a');
    store.close();
    for (const suffix of ['', '-wal', '-shm']) rmSync(file(`state.db${suffix}`), { force: true });
    store = new StateStore(file('state.db'));
    expect(warningsOf((await replay()).alarms())[0]).toContain('a freeze, a token out of service');
    expect(freezesIn(store, writes).isFrozen('workload', WORKLOAD)).toBe(true);
  });

  it('recovery of the state database fails if the audit log has failed its consistency checks', async () => {
    const failure = { reason: 'AUDIT_INCONSISTENT' };
    const audit = { reader: log.reader, failure } as unknown as Sequencer;
    await expect(
      replayState({ store, audit, differences: new StateDifferences(), labels: new Map() }),
    ).rejects.toBe(failure);
  });

  it("warns, but keeps the state database's contents, if the database has seen more audit entries than the log contains", async () => {
    new FreezeRows(store).put({ kind: 'key', subject: 'k', reason: '', by: '', since: '' });
    await markAt(log.size + 10);
    const differences = await replay();
    expect(warningsOf(differences.alarms())).toEqual([
      expect.stringContaining('has seen more entries than the log has'),
    ]);
    await expectAlarm('state-ahead-of-log', differences.alarms());
    expect(new FreezeRows(store).all()).toHaveLength(1);
  });
});

describe('a freeze whose write fails', () => {
  it('is written again before the state database is marked as up to date with the audit log', async () => {
    const freezes = freezesIn(store, writes);
    const mark = newMark();
    store
      .sql(
        'CREATE TRIGGER full BEFORE INSERT ON freeze BEGIN SELECT RAISE(ABORT, ?); END'.replace(
          '?',
          "'disk full'",
        ),
      )
      .run();
    const row = { kind: 'workload', subject: WORKLOAD, reason: '', by: OPERATOR, since: '2026' };
    await expect(freezes.put(row)).rejects.toThrow('the state cannot be written');
    expect(freezes.isFrozen('workload', WORKLOAD)).toBe(true);
    await expect(mark.mark()).rejects.toThrow('disk full');
    expect(new LogRows(store).progress('state')).toBe(0);
    store.sql('DROP TRIGGER full').run();
    await mark.mark();
    expect(new LogRows(store).progress('state')).toBe(log.size);
    expect(new FreezeRows(store).all()).toEqual([row]);
  });

  it('does not retry the write after the freeze is lifted', async () => {
    const freezes = freezesIn(store, writes);
    store
      .sql("CREATE TRIGGER full BEFORE INSERT ON freeze BEGIN SELECT RAISE(ABORT, 'disk full'); END")
      .run();
    const row = { kind: 'workload', subject: WORKLOAD, reason: '', by: OPERATOR, since: '2026' };
    await expect(freezes.put(row)).rejects.toThrow();
    store.sql('DROP TRIGGER full').run();
    expect(await freezes.lift(row)).toBe(true);
    await markAt(log.size);
    expect(new FreezeRows(store).all()).toEqual([]);
  });
});

describe('recovery after random operations and backup times', () => {
  const step = fc.record({
    what: fc.constantFrom('freeze', 'unfreeze', 'drain', 'undrain', 'find', 'clear', 'copy', 'mark'),
    whom: fc.constantFrom('a', 'b', 'c'),
  });

  it('every current freeze, drain and quarantine survives restoring an older state database', async () => {
    await fc.assert(
      fc.property(fc.array(step, { minLength: 3, maxLength: 25 }), async (steps) => {
        store.close();
        for (const suffix of ['', '-wal', '-shm']) rmSync(file(`state.db${suffix}`), { force: true });
        store = new StateStore(file('state.db'));
        await markAt(log.size);
        await copyState();
        for (const { what, whom } of steps) {
          if (what === 'freeze') {
            new FreezeRows(store).put({ kind: 'key', subject: whom, reason: '', by: OPERATOR, since: '' });
            await freeze('key', whom);
          } else if (what === 'unfreeze') {
            new FreezeRows(store).remove({ kind: 'key', subject: whom, reason: '', by: OPERATOR, since: '' });
            await operatorChange('Admin.Unfreeze', { what: 'key', whom }, { kind: 'unfreeze' });
          } else if (what === 'drain') {
            new TokenRows(store).putDrain(whom);
            await token('Admin.DrainToken', whom);
          } else if (what === 'undrain') {
            new TokenRows(store).removeDrain(whom);
            await token('Admin.UndrainToken', whom);
          } else if (what === 'find' || what === 'clear') {
            if (what === 'find') new TokenRows(store).putFinding(whom, 'x');
            else new TokenRows(store).clearFinding(whom);
            // The row has the real date, which is later than that of the log's fake clock.
            store.sql("UPDATE token_finding SET at = '2000'").run();
            await log.append({
              kind: 'token',
              subject: 'lastmile',
              operation: what === 'find' ? 'quarantine' : 'quarantine-cleared',
              decision: what === 'find' ? 'deny' : 'allow',
              performed: 'yes',
              detail: { token: whom, finding: 'x' },
            });
          } else if (what === 'copy') await copyState();
          else await markAt(log.size);
        }
        const forbidden = (): Record<string, string[]> => ({
          frozen: new FreezeRows(store)
            .all()
            .map(({ subject }) => subject)
            .sort(),
          drained: [...new TokenRows(store).drains()].sort(),
          found: ['a', 'b', 'c'].filter((serial) => new TokenRows(store).finding(serial) !== undefined),
        });
        const now = forbidden();
        // Replaying over the current state changes nothing.
        expect((await replay()).isEmpty).toBe(true);
        expect(forbidden()).toEqual(now);
        const differences = await putBackTheCopy();
        const after = forbidden();
        const lifted = JSON.stringify(differences.detail()['lifted'] ?? '');
        for (const [kind, subjects] of Object.entries(now))
          expect(after[kind]).toEqual(expect.arrayContaining(subjects));
        // Any extra restriction must come from the copy, and is reported.
        for (const [kind, subjects] of Object.entries(after))
          for (const subject of subjects)
            if (now[kind]?.includes(subject) !== true) expect(lifted).toContain(` ${subject}`);
      }),
      { numRuns: runsOf(25) },
    );
  });
});
