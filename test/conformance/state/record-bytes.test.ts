/**
 * Pins what the records in the bearer table store, replicate and log. Members of the previous release execute these calls and
 * read these rows, so never update the expected text.
 */

import { afterEach, beforeEach, expect, test } from 'vitest';
import { RunActors } from '../../../broker/approvals/run-actors.ts';
import { WaitingJobs } from '../../../broker/approvals/waiting-jobs.ts';
import { canonicalize } from '../../../broker/audit/entry/canonical.ts';
import { ObjectClaims, recordLoss } from '../../../broker/keys/object-claims.ts';
import { TypedKeys } from '../../../broker/keys/typed-keys.ts';
import { Successors } from '../../../broker/keyuse/renewal/successors.ts';
import { BearerReplay } from '../../../broker/server/recovery/bearer-tokens.ts';
import { encodeCall } from '../../../broker/state/cluster/call.ts';
import { nameOfPort } from '../../../broker/state/cluster/ports.ts';
import { PLAN_CHANGES } from '../../../broker/state/records/namespaces.ts';
import { RecordStore } from '../../../broker/state/records/record-store.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { BearerRows } from '../../../broker/state/tables/bearer-rows.ts';

const START = 1_800_000_000_000;
const DAY = 86_400_000;
const [FIRST, SECOND, THIRD] = ['a', 'b', 'c'].map((digit) => digit.repeat(64));
const LINE = { workload: 'spiffe://example.org/host', firstKey: FIRST };
const TOKEN = {
  issuer: 'ci',
  claims: { user_id: '7', run_id: '41', pipeline_id: '42', actor: 'é"ve', sha: 'f' },
};
const APPROVERS = new Map([['eve', { alsoActsAs: [{ issuer: 'ci', claim: 'user_id', value: '7' }] }]]);
const CLUSTER = { peers: () => [], catchUp: () => Promise.resolve() };

let store: StateStore;
let calls: string[];

beforeEach(() => {
  store = new StateStore(':memory:');
  calls = [];
  store.sharing = {
    async call(Rows, method, parameters) {
      const isWrite = method === 'put' || method === 'bind';
      if (isWrite) calls.push(encodeCall({ port: nameOfPort(Rows), method, parameters }));
      return new Rows(store)[method](...parameters);
    },
  };
});
afterEach(() => store.close());

function rowsOf(state: StateStore): string[] {
  const rows = state.sql('SELECT * FROM bearer ORDER BY digest').all();
  return rows.map((row) => Object.values(row).join(' | '));
}

const written = () => ['calls', ...calls, 'rows', ...rowsOf(store)].join('\n');

/** Replays an entry with these rows into an empty state, and returns the kinds of difference that it reports. */
function expectRecovery(bound: unknown): string[] {
  const restored = new StateStore(':memory:');
  const replay = new BearerReplay(new BearerRows(restored));
  const detail = JSON.parse(canonicalize({ bound }));
  replay.replayEntry({ kind: 'attestation', leaf: 0, time: new Date(START).toISOString(), detail });
  const kinds = [];
  replay.settle({ add: (kind) => kinds.push(kind) });
  expect(rowsOf(restored)).toEqual(rowsOf(store));
  restored.close();
  return kinds;
}

test('run actors', async () => {
  const actors = new RunActors({ state: store, policy: () => ({ approvers: APPROVERS }) });
  const bound = await actors.recordApprovers([TOKEN]);
  await actors.record([TOKEN]);
  expect(written()).toMatchInlineSnapshot(`
    "calls
    ["bearers","put",["list",{"digest":"run_id/PZFPk0jJzA_4p5cWcAufzU0vPnEWCABOuPE4vLp_FNk/hc9kd61DbdIhIEUswEhnk5qJBlXw9a0jEqigMW_NCdc","number":0,"holder":"{\\"claims\\":{\\"actor\\":\\"é\\\\\\"ve\\",\\"user_id\\":\\"7\\"},\\"issuer\\":\\"ci\\"}","pod":"","at":0,"expires":9007199254740991}]]
    ["bearers","put",["list",{"digest":"pipeline_id/c0dctApWjo2ooEXO0RATfhWfiQrE2og7axfcZRs6gEk/hc9kd61DbdIhIEUswEhnk5qJBlXw9a0jEqigMW_NCdc","number":0,"holder":"{\\"claims\\":{\\"actor\\":\\"é\\\\\\"ve\\",\\"user_id\\":\\"7\\"},\\"issuer\\":\\"ci\\"}","pod":"","at":0,"expires":9007199254740991}]]
    rows
    pipeline_id/c0dctApWjo2ooEXO0RATfhWfiQrE2og7axfcZRs6gEk/hc9kd61DbdIhIEUswEhnk5qJBlXw9a0jEqigMW_NCdc | 0 | {"claims":{"actor":"é\\"ve","user_id":"7"},"issuer":"ci"} |  | 0 | 9007199254740991
    run_id/PZFPk0jJzA_4p5cWcAufzU0vPnEWCABOuPE4vLp_FNk/hc9kd61DbdIhIEUswEhnk5qJBlXw9a0jEqigMW_NCdc | 0 | {"claims":{"actor":"é\\"ve","user_id":"7"},"issuer":"ci"} |  | 0 | 9007199254740991"
  `);
  expect(canonicalize(bound)).toMatchInlineSnapshot(
    `"[{"at":0,"digest":"run_id/PZFPk0jJzA_4p5cWcAufzU0vPnEWCABOuPE4vLp_FNk/hc9kd61DbdIhIEUswEhnk5qJBlXw9a0jEqigMW_NCdc","expires":9007199254740991,"holder":"{\\"claims\\":{\\"actor\\":\\"é\\\\\\"ve\\",\\"user_id\\":\\"7\\"},\\"issuer\\":\\"ci\\"}","number":0,"pod":""},{"at":0,"digest":"pipeline_id/c0dctApWjo2ooEXO0RATfhWfiQrE2og7axfcZRs6gEk/hc9kd61DbdIhIEUswEhnk5qJBlXw9a0jEqigMW_NCdc","expires":9007199254740991,"holder":"{\\"claims\\":{\\"actor\\":\\"é\\\\\\"ve\\",\\"user_id\\":\\"7\\"},\\"issuer\\":\\"ci\\"}","number":0,"pod":""}]"`,
  );
  expect(expectRecovery(bound)).toEqual(['actor', 'actor']);
});

test('waiting jobs', async () => {
  const jobs = new WaitingJobs(store);
  const open = { row: { id: 'approval', notAfter: START } };
  expect([await jobs.join(open, 'x/1'), await jobs.join(open, 'x/1')]).toEqual([true, false]);
  await jobs.join(open, 'y');
  expect([await jobs.leave(open, 'x/1'), await jobs.leave(open, 'y')]).toEqual([false, true]);
  expect(written()).toMatchInlineSnapshot(`
    "calls
    ["bearers","put",["list",{"digest":"asked/approval/x/1","number":0,"holder":"x/1","pod":"","at":0,"expires":1800000000000}]]
    ["bearers","put",["list",{"digest":"asked/approval/y","number":0,"holder":"y","pod":"","at":0,"expires":1800000000000}]]
    ["bearers","put",["list",{"digest":"cancelled/approval/x/1","number":0,"holder":"x/1","pod":"","at":0,"expires":1800000000000}]]
    ["bearers","put",["list",{"digest":"cancelled/approval/y","number":0,"holder":"y","pod":"","at":0,"expires":1800000000000}]]
    rows
    asked/approval/x/1 | 0 | x/1 |  | 0 | 1800000000000
    asked/approval/y | 0 | y |  | 0 | 1800000000000
    cancelled/approval/x/1 | 0 | x/1 |  | 0 | 1800000000000
    cancelled/approval/y | 0 | y |  | 0 | 1800000000000"
  `);
});

test('renewals and their retries', async () => {
  let now = START + 0.5;
  const clock = { now: () => now, earliestNow: () => now - 1000 };
  const successors = new Successors(store, clock, () => 7 * DAY);
  const first = await successors.bind(LINE, FIRST, SECOND, START + DAY);
  await successors.bind(LINE, SECOND, THIRD, START + 2 * DAY);
  now += DAY;
  const retried = await successors.bind(LINE, SECOND, THIRD, START + 3 * DAY);
  expect(await successors.bind(LINE, FIRST, THIRD, START + DAY)).toBeUndefined();
  expect(successors.linesOf(LINE.workload)).toEqual([{ ...LINE, renewedAt: START + DAY }]);
  expect(written()).toMatchInlineSnapshot(`
    "calls
    ["bearers","bind",["list",["list",["list",{"digest":"renewal/C_Hen0eu6_BK6jK8srK2Jvmm2ABLAUVNx1UXRNCE3xk/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa","holder":"bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb","at":1800000000000,"expires":2115446400000,"pod":"","rebindsPerHour":0,"issuedAt":9007199254740991}]],1799999999000]]
    ["bearers","bind",["list",["list",["list",{"digest":"renewal/C_Hen0eu6_BK6jK8srK2Jvmm2ABLAUVNx1UXRNCE3xk/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb","holder":"cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc","at":1800000000000,"expires":1802764800000,"pod":"","rebindsPerHour":0,"issuedAt":9007199254740991}]],1799999999000]]
    ["bearers","bind",["list",["list",["list",{"digest":"renewal/C_Hen0eu6_BK6jK8srK2Jvmm2ABLAUVNx1UXRNCE3xk/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb","holder":"cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc","at":1800086400000,"expires":1802851200000,"pod":"","rebindsPerHour":0,"issuedAt":9007199254740991}]],1800086399000]]
    ["bearers","bind",["list",["list",["list",{"digest":"renewal/retries/C_Hen0eu6_BK6jK8srK2Jvmm2ABLAUVNx1UXRNCE3xk/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/1800086400000","holder":"cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc","at":1800086400000,"expires":1802764800000,"pod":"","rebindsPerHour":0,"issuedAt":9007199254740991}]],1800086399000]]
    ["bearers","bind",["list",["list",["list",{"digest":"renewal/C_Hen0eu6_BK6jK8srK2Jvmm2ABLAUVNx1UXRNCE3xk/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa","holder":"cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc","at":1800086400000,"expires":2115446400000,"pod":"","rebindsPerHour":0,"issuedAt":9007199254740991}]],1800086399000]]
    rows
    renewal/C_Hen0eu6_BK6jK8srK2Jvmm2ABLAUVNx1UXRNCE3xk/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa | 0 | bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb |  | 1800000000000 | 2115446400000
    renewal/C_Hen0eu6_BK6jK8srK2Jvmm2ABLAUVNx1UXRNCE3xk/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb | 0 | cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc |  | 1800000000000 | 1802764800000
    renewal/retries/C_Hen0eu6_BK6jK8srK2Jvmm2ABLAUVNx1UXRNCE3xk/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/1800086400000 | 0 | cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc |  | 1800086400000 | 1802764800000"
  `);
  const bound = [...first, ...retried].map((row) => ({ ...row }));
  expect(canonicalize(bound)).toMatchInlineSnapshot(
    `"[{"at":1800000000000,"digest":"renewal/C_Hen0eu6_BK6jK8srK2Jvmm2ABLAUVNx1UXRNCE3xk/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa","expires":2115446400000,"holder":"bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb","number":0,"pod":""},{"at":1800000000000,"digest":"renewal/C_Hen0eu6_BK6jK8srK2Jvmm2ABLAUVNx1UXRNCE3xk/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb","expires":1802764800000,"holder":"cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc","number":0,"pod":""},{"at":1800086400000,"digest":"renewal/retries/C_Hen0eu6_BK6jK8srK2Jvmm2ABLAUVNx1UXRNCE3xk/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/1800086400000","expires":1802764800000,"holder":"cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc","number":0,"pod":""}]"`,
  );
  expect(expectRecovery(bound)).toEqual(['renewal', 'renewal', 'renewal']);
});

test('object claims', async () => {
  const claims = new ObjectClaims(store, CLUSTER);
  await claims.claimForImport({ serial: 's', ckaId: '01', label: 'counts' });
  const longId = { serial: 's', ckaId: 'ab'.repeat(16), label: 'ignored' };
  expect(await claims.claimForRemoval(longId, claims.losses())).toBe(true);
  expect(written()).toMatchInlineSnapshot(`
    "calls
    ["bearers","bind",["list",["list",["list",{"pod":"","at":0,"expires":9007199254740991,"digest":"object/317f829ade99cb21f992d25ba12ad7caccb0ecd567de5e5e99626768ea38cff1","holder":"import","rebindsPerHour":0,"issuedAt":9007199254740991}]],0]]
    ["bearers","bind",["list",["list",["list",{"pod":"","at":0,"expires":9007199254740991,"digest":"object/4839afe325a8b26d7ae19a3990d5a34b517230a8f2d05c2c3a6a5da969fb738f","holder":"removal","rebindsPerHour":0,"issuedAt":9007199254740991}]],0]]
    rows
    object/317f829ade99cb21f992d25ba12ad7caccb0ecd567de5e5e99626768ea38cff1 | 0 | import |  | 0 | 9007199254740991
    object/4839afe325a8b26d7ae19a3990d5a34b517230a8f2d05c2c3a6a5da969fb738f | 0 | removal |  | 0 | 9007199254740991"
  `);
});

test('losses of records, and their digest, which a state file stores', () => {
  expect(encodeCall(recordLoss()).replace(/[0-9a-f-]{36}/, 'UUID')).toMatchInlineSnapshot(
    `"["bearers","put",["list",{"pod":"","at":0,"expires":9007199254740991,"digest":"object/losses/UUID","number":0,"holder":""}]]"`,
  );
  for (const digest of ['object/losses/2', 'object/losses/1'])
    new BearerRows(store).put({
      digest,
      number: 0,
      holder: '',
      pod: '',
      at: 0,
      expires: Number.MAX_SAFE_INTEGER,
    });
  expect(new ObjectClaims(store, CLUSTER).losses()).toMatchInlineSnapshot(
    `"8666940b4dcac6c45b56807bda2c530337b7c9d32021f39a10d4a7582f57b140"`,
  );
});

test('typed keys', async () => {
  await new TypedKeys({ store, cluster: undefined }).mark('team/ca', () => true);
  expect(written()).toMatchInlineSnapshot(`
    "calls
    ["bearers","put",["list",{"digest":"typed/team/ca","number":0,"holder":"team/ca","pod":"","at":0,"expires":9007199254740991}]]
    rows
    typed/team/ca | 0 | team/ca |  | 0 | 9007199254740991"
  `);
});

test("a plan's changes", async () => {
  await new RecordStore(store).insert(PLAN_CHANGES, { plan: '0a', changes: { modulusBits: 3072 } });
  expect(written()).toContain('plan-changes/0a | 0 | {"modulusBits":3072} |  | 0 | 9007199254740991');
});
