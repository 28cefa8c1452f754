import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { everyUse, KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { alarm } from '../../common/alarms/alarm.ts';
import { RequestCounter } from '../../common/telemetry/request-counter.ts';
import { TokenMarks } from '../../keys/tokens/token-marks.ts';
import { PinChanges } from '../../keys/tokens/workers/pin-changes.ts';
import { StateDifferences } from '../recovery/differences.ts';
import { CarriedAlarms } from '../status/carried-alarms.ts';
import {
  restoreMarks,
  storedMarkAlarms,
  storeUnreadAlarms,
  unreviewedAlarms,
  workerAlarms,
} from './earlier-alarms.ts';

let directory: string;
let carried: CarriedAlarms;

async function reopen(): Promise<void> {
  await carried[Symbol.asyncDispose]();
  carried = await CarriedAlarms.open(directory, vi.fn());
}

async function restartOnRequest(): Promise<void> {
  carried.noteStopRequest();
  await reopen();
}

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-alarms-'));
  carried = await CarriedAlarms.open(directory, vi.fn());
});
afterEach(async () => {
  await carried[Symbol.asyncDispose]();
  rmSync(directory, { recursive: true });
});

const raising = (id, ...about) => ({
  alarms: () => [alarm(id, { about, summary: id, remedy: [{ page: 'docs/runbooks/alerts.md' }] })],
});

const unreviewed = (parts = {}) =>
  unreviewedAlarms({
    carried,
    state: { differences: new StateDifferences() },
    requests: new RequestCounter(),
    sinks: { alarms: () => [] },
    reconciling: { alarms: () => [] },
    pagesAndEgress: {},
    configuration: { current: { audit: { sinks: [{ name: 'siem' }] } } },
    ...parts,
  }).map(({ id }) => id);

const requests = new RequestCounter();
requests.count('KeyUse.Sign', 'CREDENTIAL_WRONG_HOLDER');
const egress = { status: () => ({ isReady: false, lost: 1, failing: [] }) };

it.each([
  ['state-ahead-of-log', { state: { differences: raising('state-ahead-of-log') } }],
  ['state-behind-log', { state: { differences: raising('state-behind-log') } }],
  ['state-replay-incomplete', { state: { differences: raising('state-replay-incomplete') } }],
  ['sink-entries-pruned', { sinks: raising('sink-entries-pruned', 'siem') }],
  ['sink-entries-rejected', { sinks: raising('sink-entries-rejected', 'siem') }],
  ['reconciliation-not-resumed', { reconciling: raising('reconciliation-not-resumed') }],
  ['notifications-lost', { pagesAndEgress: { egress } }],
  ['credential-wrong-holder', { requests }],
])('%s outlasts crashes and upgrades, and ends with a requested restart', async (id, parts) => {
  expect(unreviewed(parts)).toEqual([]);
  for (let i = 0; i < 2; i++) {
    await reopen();
    expect(unreviewed()).toEqual([id]);
  }
  await restartOnRequest();
  expect(unreviewed()).toEqual([]);
});

it('keeps an unreviewed event beside later ones of its kind, up to ten', async () => {
  const lose = (lost) =>
    unreviewed({ pagesAndEgress: { egress: { status: () => ({ lost, failing: [] }) } } });
  for (let run = 0; run < 13; run++) {
    expect(lose(500 - run)).toHaveLength(Math.min(run, 10));
    await reopen();
  }
  expect(carried.earlierOf('unreviewed').at(-1).summary).toContain('500');
});

it('stores the other alarms at shutdown if one source cannot be read', async () => {
  const workers = { tokens: [], ...raising('pin-change-failed', 'a') };
  const differences = { alarms: () => expect.fail('the state is unreadable') };
  const log = vi.fn();
  storeUnreadAlarms({ carried, log, state: { differences }, tokens: { workers, all: [] }, pool: {} });
  await reopen();
  expect(carried.earlierOf('pins')).toHaveLength(1);
  expect(log).toHaveBeenCalledOnce();
});

it('ends the earlier alarm of a sink that is renamed', async () => {
  unreviewed({ sinks: raising('sink-entries-rejected', 'former-siem') });
  await reopen();
  expect(unreviewed()).toEqual([]);
});

it.each([
  ['the token is unblocked', ({ pins, token }) => pins.unblocked(token)],
  ['the PIN is changed', ({ row }) => Object.assign(row, { step: 'done' })],
  ['the token is removed', ({ workers }) => workers.tokens.pop()],
])('keeps a failed PIN change through a restart, until %s', async (_, end) => {
  const token = { name: 'a', current: {} };
  const row = { serial: '1', step: 'none' };
  const pins = new PinChanges({ pins: { rowOf: () => row } });
  const workers = { tokens: [token], pins, alarms: () => [] };
  const alarms = (more = {}) => workerAlarms({ carried, tokens: { workers: { ...workers, ...more } } });
  const before = alarms(raising('pin-change-failed', 'a'));
  expect(before).toHaveLength(1);
  await restartOnRequest();
  expect(alarms()).toEqual(before);
  end({ pins, token, row, workers });
  expect(alarms()).toEqual([]);
});

it('keeps a mark through a restart, until its retest passes', async () => {
  const fixture = new KeyUseFixture();
  onTestFinished(() => fixture.close());
  await everyUse(fixture);
  const { token, keys, catalog, encryptions } = fixture;
  const refusal = { reason: 'KEY_UNUSABLE', performed: 'no', ckr: 'CKR_MECHANISM_PARAM_INVALID' };
  token.fault = ({ kind }) => (kind === 'encrypt' ? refusal : undefined);
  let { marks } = fixture.pool;
  const parts = () => ({ carried, catalog, tokens: { all: fixture.tokens }, pool: { marks } });
  await marks.readmit(token);
  const before = storedMarkAlarms(parts());
  await expectAlarm('token-marked', before);

  await restartOnRequest();
  marks = new TokenMarks({
    keys,
    catalog,
    encryptions,
    audit: fixture.log,
    origin: fixture.log.origin,
    log: vi.fn(),
  });
  restoreMarks(parts());
  await marks.tick();
  expect(storedMarkAlarms(parts())).toEqual(before);
  token.fault = () => undefined;
  await marks.tick();
  expect(storedMarkAlarms(parts())).toEqual([]);
});
