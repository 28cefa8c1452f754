/** A token's account against a usage log with heartbeats and gaps, on a fake clock. */

import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { UseMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { reconciliationAlarms } from './alarms.ts';
import { TokenAccount } from './token-account.ts';

let path: string;
let now: number;
let versions: ReturnType<typeof versionOf>[];
let account: TokenAccount;

const versionOf = (ckaId: string, type = 'ec') => ({
  id: `${ckaId}#1`,
  state: 'active',
  spec: { type },
  objects: [{ tokenSerial: 'S1', ckaId }],
  takenOff: [],
});
const newAccount = () => new TokenAccount('S1', new UseMeter().of('S1'), { all: () => versions }, () => now);

function pass(seconds: number): void {
  now += seconds * 1000;
  vi.setSystemTime(Date.now() + seconds * 1000);
}

const append = (line: string) => appendFileSync(path, `${line}\n`);
const logged = (text = '00aa sign key-type=asymmetric') => append(`T S1 ${text}`);
const gap = () => append('# gap token=S1 reason=62 entries overflowed');
const heartbeat = (token = 'S1') =>
  append(`# heartbeat time=${new Date().toISOString()} token=${token} max-silence=60 id-bytes=2`);

function use(count = 1, ckaId = '00aa'): void {
  account.meter.of(ckaId).asked += count;
  account.meter.of(ckaId).done += count;
}

/** Returns the findings and the problems after one reading. */
async function read(): Promise<string[]> {
  const reading = { pause: () => () => undefined, isAlone: () => true, isOnDemand: false };
  await account.compareToken({ name: 'a', log: path, delayMs: 0 }, reading);
  const findings = account.findings.map(({ kind, ckaId, count }) => `${kind} ${ckaId} ${count}`);
  const problems = [account.readProblem, account.gap, account.shortfall];
  return [...findings, ...problems.filter((problem) => problem !== undefined)];
}

/** Like a round of the reconciler, which reads again after the next heartbeat. */
async function round(): Promise<string[]> {
  await read();
  pass(1);
  heartbeat();
  pass(1);
  return await read();
}

function restart(): void {
  const record = JSON.parse(JSON.stringify(account.record().record));
  account = newAccount();
  account.restore(record);
}

const alarms = () => reconciliationAlarms({ accounts: [account], silent: [] });

beforeEach(async () => {
  vi.useFakeTimers({ toFake: ['Date'] });
  path = join(mkdtempSync(join(tmpdir(), 'lastmile-heartbeats-')), 'log');
  now = 0;
  versions = [versionOf('00aa')];
  account = newAccount();
  gap();
  heartbeat();
  expect(await round()).toEqual([]);
});

afterEach(() => {
  vi.useRealTimers();
  rmSync(join(path, '..'), { recursive: true });
});

it('reports a silent collector while the keys are idle, also after a restart, until its next heartbeat', async () => {
  const { until } = account;
  pass(58);
  expect(await read()).toEqual([]);
  heartbeat('S2');
  pass(2);
  restart();
  expect(await read()).toEqual([expect.stringContaining('collector has been silent since')]);
  expect(account.record().record).toMatchObject({ until, problem: expect.stringContaining('silent') });
  await expectRemedy(
    'usage-count-unreadable',
    () => read().then(alarms),
    () => heartbeat(),
  );
});

it('reports a silent collector although the wall clock was set back', async () => {
  now += 61_000;
  expect(await read()).toEqual([expect.stringContaining('silent')]);
});

it('expects no heartbeat from a log that has never had one', async () => {
  path = `${path}.other`;
  writeFileSync(path, '# heartbeat\n');
  await read();
  pass(3600);
  expect(await read()).toEqual([]);
});

it('takes no late line for a bypass, even if an operator acknowledged the silence', async () => {
  use(2);
  for (let i = 0; i < 3; i++) {
    pass(100);
    expect(await read()).toEqual([expect.stringMatching(/^its log collector has been silent since \S+$/)]);
  }
  account.acknowledge();
  logged();
  logged();
  expect(await round()).toEqual([]);
  logged();
  expect(await round()).toEqual(['around-the-broker 00aa 1']);
});

it('reports a gap as a warning until it is acknowledged, also after a restart', async () => {
  use(100);
  gap();
  expect(await round()).toEqual([expect.stringMatching(/has a gap.*overflowed$/)]);
  restart();
  await round();
  expect(alarms().map(({ id }) => id)).toEqual(['usage-count-gap']);
  await expectAlarm('usage-count-gap', alarms());
  account.acknowledge();
  expect(await round()).toEqual([]);
});

it('has a gap in exactly one durable record, even if it is acknowledged first', async () => {
  gap();
  await round();
  account.acknowledge();
  account.record();
  const { record, recorded } = account.record();
  expect(record.problem).toContain('has a gap');
  recorded();
  expect(account.record().record.problem).toBeUndefined();
});

it('lets the calls that a gap lost hide no later bypass, and takes none of the later calls for one', async () => {
  use(100);
  gap();
  await read();
  pass(1);
  heartbeat();
  use(3);
  await read();
  pass(1);
  for (let i = 0; i < 3; i++) logged();
  heartbeat();
  use(2);
  pass(1);
  await read();
  for (let i = 0; i < 2; i++) logged();
  account.acknowledge();
  expect(await round()).toEqual([]);
  logged();
  expect(await round()).toEqual(['around-the-broker 00aa 1']);
});

it.each([false, true])('a busy key excuses no bypass long after a gap (restart: %s)', async (restarts) => {
  use(100);
  gap();
  await read();
  if (restarts) restart();
  use(80);
  for (let i = 0; i < 80; i++) logged();
  account.acknowledge();
  // One line is always outstanding, so the key is never idle.
  use();
  const busyRound = async () => {
    await read();
    pass(1);
    logged();
    heartbeat();
    use();
    pass(1);
    return await read();
  };
  for (let i = 0; i < 3; i++) expect(await busyRound()).toEqual([]);
  for (let i = 0; i < 10; i++) logged();
  expect(await busyRound()).toEqual(['around-the-broker 00aa 9']);
  logged();
  expect(await round()).toEqual(['around-the-broker 00aa 10']);
});

it('a restart just after a gap hides no more bypasses than the gap lost calls', async () => {
  use(5);
  gap();
  await read();
  expect(account.record().record.keys).toEqual([{ ckaId: '00aa', key: '00aa#1', doubtful: 5, maybeLost: 5 }]);
  restart();
  for (let i = 0; i < 20; i++) logged();
  account.acknowledge();
  expect(await round()).toEqual(['around-the-broker 00aa 15']);
});

it('still finds a bypass whose line follows a gap', async () => {
  gap();
  logged();
  expect(await round()).toEqual(['around-the-broker 00aa 1', expect.stringContaining('has a gap')]);
});

it('takes a malformed heartbeat for a gap', async () => {
  append('# heartbeat time=soon token=S1 max-silence=60');
  expect(await round()).toEqual([expect.stringContaining('a heartbeat is malformed')]);
});

it('ignores the uses of a key of another type with the same ID', async () => {
  versions.push(versionOf('00bb', 'hmac'));
  logged('00aa sign-hmac key-type=hmac');
  logged('00bb sign-ecdsa key-type=asymmetric');
  expect(await round()).toEqual([]);
  logged('00bb sign-hmac key-type=hmac');
  expect(await round()).toEqual(['around-the-broker 00bb 1']);
});

it('reports an idle key whose ID is too long for the log, until it is destroyed', async () => {
  versions.push(versionOf('00bb01'));
  expect(await round()).toEqual([expect.stringMatching(/^cannot be detected .* 00bb01#1$/)]);
  versions[1].state = 'destroyed';
  expect(await round()).toEqual([]);
});

it('reports a key that the log names by another ID, even after an acknowledgement', async () => {
  versions.push(versionOf('00bb'));
  use(1, '00bb');
  logged('00cc sign-ecdsa');
  await round();
  account.acknowledge();
  expect(await round()).toEqual([expect.stringMatching(/^cannot be detected .* 00bb#1$/)]);
});
