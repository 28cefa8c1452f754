/**
 * Pins the bytes of the state that is encoded in another field, in the tables and in the journal. Stored journals
 * contain these bytes and calls, so never update an expectation.
 */

import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { Destructions } from '../../../broker/keys/destruction/destructions.ts';
import { KeyCatalog } from '../../../broker/keys/key-catalog.ts';
import { KeyLifecycle } from '../../../broker/keys/lifecycle/key-lifecycle.ts';
import { Retirement } from '../../../broker/keys/retirement/retirement.ts';
import { confirmed, isConfirmed } from '../../../broker/keys/rotation/rollout-wait.ts';
import { callOf, decodeCall, encodeCall } from '../../../broker/state/cluster/call.ts';
import { stepOf } from '../../../broker/state/cluster/ports.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { portOf } from '../../../broker/state/sqlite/port.ts';
import { ApprovalRows } from '../../../broker/state/tables/approval-rows.ts';
import { DestructionRows } from '../../../broker/state/tables/destruction-rows.ts';
import { EarlierMemberRows } from '../../../broker/state/tables/earlier-member-rows.ts';
import { isRetired, KeyRows, stateStamp } from '../../../broker/state/tables/key-rows.ts';
import { Dismissals } from '../../../broker/state/tables/object-dismissals.ts';
import { PoolClaimRows } from '../../../broker/state/tables/pool-claim-rows.ts';
import { RestoreRows } from '../../../broker/state/tables/restore-rows.ts';
import { RotationRows } from '../../../broker/state/tables/rotation-rows.ts';
import { SharedApprovalRows } from '../../../broker/state/tables/shared-approval-rows.ts';
import { approvalRow, keyRow } from '../../fakes/cluster/absences.ts';

const NOW = '2027-01-02T03:04:05.678Z';

let store: StateStore;
let journal: string[];

beforeEach(() => {
  vi.useFakeTimers({ now: Date.parse(NOW), toFake: ['Date'] });
  store = new StateStore(':memory:');
  journal = [];
  store.sharing = {
    async call(Rows, method, parameters) {
      const call = callOf(Rows, method, ...parameters);
      if (stepOf(call.port, method) === 'local') return new Rows(store)[method](...parameters);
      const text = encodeCall(call);
      journal.push(text);
      // A returning member encodes the calls of its lost records again.
      expect(encodeCall(decodeCall(text))).toBe(text);
      return new Rows(store)[method](...decodeCall(text).parameters);
    },
  };
});

afterEach(() => {
  store.close();
  vi.useRealTimers();
});

function column(query: string): unknown[] {
  return store
    .sql(query)
    .all()
    .flatMap((row) => Object.values(row));
}

async function keyParts(state: string, purpose = 'encrypt') {
  new KeyRows(store).insert({ ...keyRow('k', state), purpose });
  const catalog = await KeyCatalog.open(portOf(KeyRows, store));
  return { catalog, lifecycle: new KeyLifecycle(catalog, {}) };
}

it('stores a rollback, a resumption and a retirement in the zone of the time', async () => {
  const { catalog, lifecycle } = await keyParts('active', 'sign');
  const retirement = new Retirement({
    catalog: { find: () => ({}), changeStates: catalog.changeStates.bind(catalog) },
    freezes: { isFrozen: () => false },
    sharedUses: { awaitedLog: () => undefined },
  });
  const stored = [];
  const marks = [];
  for (const step of ['roll-back', 'resume', 'roll-back', 'retire', 'resume', 'retire', 'destroy']) {
    if (step === 'retire') await retirement.retire(catalog.find('k', 1));
    else await lifecycle.change(step, 'k', 1);
    stored.push(column('SELECT state, state_since FROM key_version').join(' '));
    const remembered = catalog.find('k', 1);
    await catalog.reload();
    expect(catalog.find('k', 1)).toEqual(remembered);
    expect(remembered.stateSince).toBe(NOW);
    marks.push(remembered.stateMark ?? 'none');
  }
  expect(marks).toEqual(['rolled-back', 'resumed', 'rolled-back', 'retired', 'none', 'retired', 'none']);
  expect(stored).toMatchInlineSnapshot(`
    [
      "deactivated 2027-01-02T03:04:05.678+00:00",
      "active 2027-01-02T03:04:05.678+00:00",
      "deactivated 2027-01-02T03:04:05.678+00:00",
      "deactivated 2027-01-02T03:04:05.678-00:00",
      "deactivated 2027-01-02T03:04:05.678Z",
      "deactivated 2027-01-02T03:04:05.678-00:00",
      "destroy-scheduled 2027-01-02T03:04:05.678Z",
    ]
  `);
  expect(journal).toMatchInlineSnapshot(`
    [
      "["keys","changeStates",["list","k",["list",{"version":1,"from":"active","since":"2026-01-01T00:00:00.000Z","to":"deactivated"}],"2027-01-02T03:04:05.678+00:00",["undefined"]]]",
      "["keys","changeStates",["list","k",["list",{"version":1,"from":"deactivated","since":"2027-01-02T03:04:05.678+00:00","to":"active"}],"2027-01-02T03:04:05.678+00:00",["undefined"]]]",
      "["keys","changeStates",["list","k",["list",{"version":1,"from":"active","since":"2027-01-02T03:04:05.678+00:00","to":"deactivated"}],"2027-01-02T03:04:05.678+00:00",["undefined"]]]",
      "["keys","changeStates",["list","k",["list",{"version":1,"from":"deactivated","since":"2027-01-02T03:04:05.678+00:00","to":"deactivated","rewritesTime":true}],"2027-01-02T03:04:05.678-00:00",["undefined"]]]",
      "["keys","changeStates",["list","k",["list",{"version":1,"from":"deactivated","to":"deactivated","rewritesTime":true}],"2027-01-02T03:04:05.678Z",["undefined"]]]",
      "["keys","changeStates",["list","k",["list",{"version":1,"from":"deactivated","since":"2027-01-02T03:04:05.678Z","to":"deactivated","rewritesTime":true}],"2027-01-02T03:04:05.678-00:00",["undefined"]]]",
      "["keys","changeStates",["list","k",["list",{"version":1,"from":"deactivated","to":"destroy-scheduled"}],"2027-01-02T03:04:05.678Z",["undefined"]]]",
    ]
  `);
});

it('sends a rolled-back version with its stored time when a token is removed', async () => {
  const { catalog, lifecycle } = await keyParts('active');
  const { objects } = await lifecycle.change('roll-back', 'k', 1);
  await catalog.takeOff(objects[0].tokenSerial, []);
  expect(journal.at(-1)).toMatchInlineSnapshot(
    `"["keys","takeOff",["list","s",["list",{"name":"k","version":1,"purpose":"encrypt","algorithms":["list","A256GCM"],"spec":{"type":"aes"},"state":"deactivated","stateSince":"2027-01-02T03:04:05.678+00:00","compromisedAt":"","createdAt":"2026-01-01T00:00:00.000Z","provenance":"created","verify":"","decryptOnly":false,"rawSigning":false,"madeWith":1,"objects":["list",{"tokenSerial":"s","ckaId":"k","publicKey":["bytes",""],"proof":["bytes",""]}],"id":"k#1","takenOff":["list"]}],"2027-01-02T03:04:05.678Z"]]"`,
  );
});

it("stores a rotation's confirmation as its token, and lets it lapse with the version", async () => {
  const rotations = portOf(RotationRows, store);
  const terms = { overlapMs: 1, isPaused: false, by: 'b', reason: 'r', algorithm: '', plan: '' };
  new RotationRows(store).begin({ key: 'k', version: 2, step: 'activate', since: 1, ...terms });
  const [begun] = await rotations.all();
  expect(await rotations.change(confirmed(begun), begun)).toBe(true);
  const [agreed] = await rotations.all();
  expect(await rotations.change({ ...agreed, version: 3 }, agreed)).toBe(true);
  const [replaced] = await rotations.all();
  expect([begun, agreed, replaced].map(isConfirmed)).toEqual([false, true, false]);

  expect([agreed.confirmedVersion, agreed.token]).toEqual([2, undefined]);

  // Recovery writes without a port.
  new RotationRows(store).change(replaced);
  expect(column('SELECT token FROM rotation')).toEqual(['confirmed 2']);
  expect(await rotations.end('k', replaced)).toBe(true);
  expect(journal).toMatchInlineSnapshot(`
    [
      "["rotations","change",["list",{"key":"k","version":2,"step":"activate","since":1,"overlapMs":1,"by":"b","reason":"r","algorithm":"","plan":"","isPaused":false,"token":"confirmed 2"},{"key":"k","version":2,"step":"activate","since":1,"overlapMs":1,"by":"b","reason":"r","algorithm":"","plan":"","isPaused":false}]]",
      "["rotations","change",["list",{"key":"k","version":3,"step":"activate","since":1,"overlapMs":1,"by":"b","reason":"r","algorithm":"","plan":"","token":"confirmed 2","isPaused":false},{"key":"k","version":2,"step":"activate","since":1,"overlapMs":1,"by":"b","reason":"r","algorithm":"","plan":"","token":"confirmed 2","isPaused":false}]]",
      "["rotations","end",["list","k",{"key":"k","version":3,"step":"activate","since":1,"overlapMs":1,"by":"b","reason":"r","algorithm":"","plan":"","token":"confirmed 2","isPaused":false}]]",
    ]
  `);
});

it('sends a confirmed rotation with its token when it activates a version', async () => {
  const { catalog } = await keyParts('pre-activation');
  const rotations = new RotationRows(store);
  const terms = { overlapMs: 1, isPaused: false, by: 'b', reason: 'r', algorithm: '', plan: '' };
  rotations.begin(confirmed({ key: 'k', version: 1, step: 'activate', since: 1, ...terms }));
  await catalog.changeStates(catalog.versions('k'), 'active', [], rotations.all()[0]);
  expect(journal).toMatchInlineSnapshot(`
    [
      "["keys","changeStates",["list","k",["list",{"version":1,"from":"pre-activation","since":"2026-01-01T00:00:00.000Z","to":"active"}],"2027-01-02T03:04:05.678Z",{"key":"k","version":1,"step":"activate","since":1,"overlapMs":1,"by":"b","reason":"r","algorithm":"","plan":"","token":"confirmed 1","isPaused":false}]]",
    ]
  `);
});

it("stores an adopted version's extra usages in its spec", async () => {
  const { catalog } = await keyParts('active');
  const objects = [{ ...catalog.find('k', 1).objects[0], ckaId: 'other' }];
  await catalog.add({ ...catalog.find('k', 1), version: 2, id: 'k#2', extraUsages: ['wrap'], objects });
  await catalog.reload();
  expect(catalog.find('k', 2)).toMatchObject({ extraUsages: ['wrap'] });
  expect(catalog.find('k', 2).spec).toEqual({ type: 'aes' });
  await catalog.takeOff('s', []);
  expect(column('SELECT spec FROM key_version WHERE version = 2')).toMatchInlineSnapshot(`
    [
      "{"type":"aes","extraUsages":["wrap"]}",
    ]
  `);
  expect(journal).toMatchInlineSnapshot(`
    [
      "["keys","insert",["list",{"name":"k","version":2,"purpose":"encrypt","algorithms":["list","A256GCM"],"spec":"{\\"type\\":\\"aes\\",\\"extraUsages\\":[\\"wrap\\"]}","state":"active","stateSince":"2026-01-01T00:00:00.000Z","compromisedAt":"","createdAt":"2026-01-01T00:00:00.000Z","provenance":"created","verify":"","decryptOnly":false,"rawSigning":false,"madeWith":1,"objects":["list",{"tokenSerial":"s","ckaId":"other","publicKey":["bytes",""],"proof":["bytes",""],"takenOffAt":""}],"id":"k#2","takenOff":["list"],"extraUsages":["list","wrap"]}]]",
      "["keys","takeOff",["list","s",["list",{"name":"k","version":1,"purpose":"encrypt","algorithms":["list","A256GCM"],"spec":{"type":"aes"},"state":"active","stateSince":"2026-01-01T00:00:00.000Z","compromisedAt":"","createdAt":"2026-01-01T00:00:00.000Z","provenance":"created","verify":"","decryptOnly":false,"rawSigning":false,"madeWith":1,"objects":["list",{"tokenSerial":"s","ckaId":"k","publicKey":["bytes",""],"proof":["bytes",""]}],"id":"k#1","takenOff":["list"]},{"name":"k","version":2,"purpose":"encrypt","algorithms":["list","A256GCM"],"spec":{"type":"aes"},"state":"active","stateSince":"2026-01-01T00:00:00.000Z","compromisedAt":"","createdAt":"2026-01-01T00:00:00.000Z","provenance":"created","verify":"","decryptOnly":false,"rawSigning":false,"madeWith":1,"objects":["list",{"tokenSerial":"s","ckaId":"other","publicKey":["bytes",""],"proof":["bytes",""]}],"id":"k#2","extraUsages":["list","wrap"],"takenOff":["list"]}],"2027-01-02T03:04:05.678Z"]]",
    ]
  `);
});

it('stores a dismissed object as a lost version of no key', async () => {
  await new Dismissals(store).add({ key: 'k', version: 3, tokenSerial: 's', ckaId: 'ab' });
  expect(column('SELECT name, version FROM key_lost')).toEqual(['dismissed ["k",3,"s","ab"]', 3]);
  expect(journal).toMatchInlineSnapshot(`
    [
      "["keys","putLostVersion",["list","dismissed [\\"k\\",3,\\"s\\",\\"ab\\"]",3]]",
    ]
  `);
});

it("stores a destruction's overrides among its token serials", async () => {
  const destructions = new Destructions({
    ...(await keyParts('deactivated')),
    store: portOf(DestructionRows, store),
    terms: () => ({ destroyAfterMs: 1000 }),
    clock: { now: () => 1, earliestNow: () => 1, uncertaintyMs: () => 0 },
  });
  const request = { key: 'k', version: 1, abandoned: 2, by: 'b', reason: 'r' };
  const overrides = { without: ['gap-1', 'a.example/log'], despiteReads: true };
  await destructions.begin({ ...request, ...overrides });
  await destructions.close();
  expect(new DestructionRows(store).all()).toEqual([{ ...request, ...overrides, dueAt: 1001, done: [] }]);
  expect(column('SELECT done FROM key_destruction')).toMatchInlineSnapshot(`
    [
      "["without gap-1","without a.example/log","despite reads"]",
    ]
  `);
  expect(journal.at(-1)).toMatchInlineSnapshot(
    `"["destructions","put",["list",{"key":"k","version":1,"abandoned":2,"by":"b","reason":"r","dueAt":1001,"done":["list","without gap-1","without a.example/log","despite reads"]}]]"`,
  );
});

it('stores a refused decryption among the token serials', async () => {
  const plans = portOf(DestructionRows, store);
  await plans.add({ key: 'k', version: 1, dueAt: 1, abandoned: 0, done: [], by: 'b', reason: 'r' });
  const refused = { workload: 'w', at: 'then', scheduledAt: NOW };
  await plans.putDone('k', 1, { refused });
  await plans.putDone('k', 1, 'cafe');
  expect(await plans.find('k', 1)).toMatchObject({ done: ['cafe'], refusals: [refused] });
  expect(column('SELECT done FROM key_destruction')).toMatchInlineSnapshot(`
    [
      "["refused {\\"workload\\":\\"w\\",\\"at\\":\\"then\\",\\"scheduledAt\\":\\"2027-01-02T03:04:05.678Z\\"}","cafe"]",
    ]
  `);
  expect(journal).toMatchInlineSnapshot(`
    [
      "["destructions","add",["list",{"key":"k","version":1,"dueAt":1,"abandoned":0,"done":["list"],"by":"b","reason":"r"}]]",
      "["destructions","putDone",["list","k",1,"refused {\\"workload\\":\\"w\\",\\"at\\":\\"then\\",\\"scheduledAt\\":\\"2027-01-02T03:04:05.678Z\\"}"]]",
      "["destructions","putDone",["list","k",1,"cafe"]]",
    ]
  `);
});

it("stores an approval's opening facts in its quorum", async () => {
  const facts = { claimSets: [{ issuer: 'ci', claims: { run: '7' } }], digest: 'ab' };
  const opened = (id, facts) => ({ ...approvalRow(id), quorum: '{"approvals":2}', facts });
  await portOf(ApprovalRows, store).insert(opened('a', facts), undefined);
  await portOf(SharedApprovalRows, store).publish(opened('b', facts), undefined, 1, undefined);
  await portOf(ApprovalRows, store).insert(opened('c', undefined), undefined);
  new ApprovalRows(store).insert(opened('d', facts), undefined);
  expect(new ApprovalRows(store).find('a')).toMatchObject({ quorum: '{"approvals":2}', facts });
  expect(column('SELECT quorum FROM approval ORDER BY id')).toMatchInlineSnapshot(`
    [
      "{"approvals":2,"facts":{"claimSets":[{"issuer":"ci","claims":{"run":"7"}}],"digest":"ab"}}",
      "{"approvals":2,"facts":{"claimSets":[{"issuer":"ci","claims":{"run":"7"}}],"digest":"ab"}}",
      "{"approvals":2}",
      "{"approvals":2,"facts":{"claimSets":[{"issuer":"ci","claims":{"run":"7"}}],"digest":"ab"}}",
    ]
  `);
  expect(journal).toMatchInlineSnapshot(`
    [
      "["approvals","insert",["list",{"id":"a","requestKey":"a","act":"{}","catalogEntry":"","quorum":"{\\"approvals\\":2,\\"facts\\":{\\"claimSets\\":[{\\"issuer\\":\\"ci\\",\\"claims\\":{\\"run\\":\\"7\\"}}],\\"digest\\":\\"ab\\"}}","why":"","openedAt":1,"notAfter":2},["undefined"]]]",
      "["sharedApprovals","publish",["list",{"id":"b","requestKey":"b","act":"{}","catalogEntry":"","quorum":"{\\"approvals\\":2,\\"facts\\":{\\"claimSets\\":[{\\"issuer\\":\\"ci\\",\\"claims\\":{\\"run\\":\\"7\\"}}],\\"digest\\":\\"ab\\"}}","why":"","openedAt":1,"notAfter":2},["undefined"],1,["undefined"]]]",
      "["approvals","insert",["list",{"id":"c","requestKey":"c","act":"{}","catalogEntry":"","quorum":"{\\"approvals\\":2}","why":"","openedAt":1,"notAfter":2},["undefined"]]]",
    ]
  `);
});

it('keeps the stored time of a retired version that a restore schedules for destruction', () => {
  const keys = new KeyRows(store);
  keys.insert(keyRow('k', 'destroying'));
  const settings = { ...keys.settings('k', 1), state: 'destroy-scheduled' };
  keys.putSettings(settings, { stateSince: NOW, stateMark: 'retired' });
  const [row] = keys.all();
  const stored = '2027-01-02T03:04:05.678-00:00';
  expect(column('SELECT state_since FROM key_version')).toEqual([stored]);
  expect([row.stateSince, stateStamp(row), isRetired(row)]).toEqual([NOW, stored, false]);
});

it('stores pool claims in two guard histories', () => {
  new PoolClaimRows(store).keep({
    key: 'k',
    state: 'claimed',
    version: 1,
    workload: 'w',
    request: 'ab',
    id: '',
    label: '',
  });
  const query = 'SELECT history, CAST(hash AS TEXT), CAST(content AS TEXT) FROM guard_value ORDER BY history';
  const claim = '{"key":"k","state":"claimed","version":1,"workload":"w","request":"ab","id":"","label":""}';
  expect(column(query)).toEqual([-2, 'w ab', 'k', -1, 'k', claim]);
});

it("stores earlier members with a restore's totals, and returns the totals without them", () => {
  const named = new Map([['b', undefined]]);
  const row = { origin: 'a', predecessor: '', at: NOW, numberFloor: 1, sums: '{"uses":[]}' };
  new EarlierMemberRows(store).record({ ownOrigin: 'a', at: NOW, named, isNothingLost: false }, row);
  const members = `[{"origin":"b","leftAt":"${NOW}","lastRecord":1}]`;
  expect(column('SELECT sums FROM restore')).toEqual([`{"uses":[],"members":${members}}`]);
  expect(new RestoreRows(store).last()).toEqual(row);
});
