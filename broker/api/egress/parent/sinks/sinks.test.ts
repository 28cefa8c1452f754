// @module-tag heavy

// Uses a real audit log and queue. The pipe and the receiver are stubbed.

import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../../test/fakes/audit/audit-log-fixture.ts';
import { sinkOf } from '../../../../../test/fakes/audit/sinks.ts';
import { expectAlarm, expectRemedy } from '../../../../../test/fakes/monitoring/alarms.ts';
import type { Sequencer } from '../../../../audit/sequencer.ts';
import { warningsOf } from '../../../../common/alarms/alarm.ts';
import { DeliveryError } from '../../child/outbound/delivery-error.ts';
import { BatchQueue } from '../../child/sinks/batch-queue.ts';
import { Sender } from '../../child/sinks/sender.ts';
import type { SinkConfig } from '../../sink-protocol.ts';
import type { FeedSources } from './sink-feed.ts';
import { loadSinkCode, Sinks } from './sinks.ts';

await loadSinkCode();

let fixture: AuditLogFixture;
let log: Sequencer;
let directory: string;
let received: number[];
let isDown: boolean;
let refusal: string;
let rejected: number;
let retryAfterMs: number | undefined;
let sender: Sender | undefined;
let sinks: Sinks | undefined;
let put: FeedSources['put'];

beforeEach(async () => {
  fixture = new AuditLogFixture();
  log = await fixture.open();
  directory = mkdtempSync(join(tmpdir(), 'lastmile-sink-'));
  [received, isDown, rejected, retryAfterMs] = [[], false, 0, undefined];
  refusal = 'ECONNREFUSED';
  put = ({ after }, body) => sender!.put(after, Buffer.from(body ?? []));
});
afterEach(async () => {
  await stop();
  await fixture.close();
  rmSync(directory, { recursive: true, maxRetries: 5 });
});

async function stop(): Promise<void> {
  sinks?.close();
  await sender?.finish();
}

/** Simulates a restart of the broker and the egress process. */
async function start(changes: Partial<SinkConfig> = {}): Promise<Sinks> {
  await stop();
  const config = sinkOf({ intervalMs: 5, ...changes });
  sender = new Sender(config, new BatchQueue(directory, config.queueBytes), async (entries, warn) => {
    if (rejected > 0) warn(rejected, ': "too old"');
    rejected = 0;
    if (isDown) throw new DeliveryError(refusal, retryAfterMs);
    received.push(...entries.map(({ fields }) => fields.leaf));
  });
  sinks = new Sinks([config], {
    reader: log.reader,
    put: (...call) => put(...call),
    now: () => fixture.clock.now(),
    log: () => undefined,
    diskOf: async (file) => (file.startsWith('/audit/') ? 'log' : undefined),
  });
  return sinks;
}

const range = (from: number, to = log.size) => Array.from({ length: to - from }, (_, i) => from + i);
const grow = (count: number) => Promise.all(range(0, count).map(() => log.append(draftOf('a'))));
const until = (status: object) => vi.waitFor(() => expect(sinks!.status()).toMatchObject([status]), 20_000);
const caughtUp = () => until({ state: 'ok', nextLeaf: log.size });
const batchFiles = () =>
  readdirSync(directory)
    .filter((file) => file.endsWith('.jsonl'))
    .sort()
    .map((file) => join(directory, file));

it('warns about audit entries that a sink rejects, and continues without resending them', async () => {
  await grow(5);
  rejected = 2;
  await start();
  await caughtUp();
  await grow(5);
  await caughtUp();
  expect(received).toEqual(range(0));
  expect(warningsOf(sinks.alarms())).toEqual([
    expect.stringMatching(/^sink siem: the collector rejected 2 of the entries 0 to \d+, .*: "too old";/),
  ]);
  await expectRemedy(
    'sink-entries-rejected',
    () => sinks.alarms(),
    () => start().then(caughtUp),
  );
});

it('sends audit entries to a sink once and in order across a restart, whether or not a checkpoint covers them yet', async () => {
  await grow(600);
  await log.publish();
  await grow(2_000);
  await (await start({ firstLeaf: 100 })).flush(20_000);
  expect(received).toEqual(range(100));
  await start();
  await grow(5);
  await caughtUp();
  expect([received, batchFiles()]).toEqual([range(100), []]);
});

it('an unreachable audit sink has a bounded queue, blocks log pruning but not key use, and catches up later', async () => {
  await grow(1_000);
  await log.publish();
  isDown = true;
  const running = await start({ queueBytes: 1 });
  await until({ state: 'failing' });
  fixture.clock.jump(61_000);
  expect([batchFiles().length, running.neededFrom(), running.isStoppingKeyUse]).toEqual([1, 0, false]);
  expect(warningsOf(running.alarms())).toEqual([
    expect.stringContaining(
      'sink siem is failing: ECONNREFUSED; 1001 entries are waiting, the oldest for 61 s;',
    ),
  ]);
  await expectRemedy(
    'sink-behind',
    () => running.alarms(),
    async () => {
      isDown = false;
      await caughtUp();
    },
  );
  expect([received, running.neededFrom(), warningsOf(running.alarms())]).toEqual([range(0), log.size, []]);
});

const DAMAGE: Record<string, (files: readonly string[]) => void> = {
  'its first batch is gone': (files) => rmSync(files[0]!),
  'a batch in the middle is changed': (files) => writeFileSync(files[1]!, '{}\n'),
  'its last batch is gone': (files) => rmSync(files[2]!),
  'its position is garbled': () => writeFileSync(join(directory, 'position.json'), '{"num'),
  'its directory is gone': () => rmSync(directory, { recursive: true }),
};
it.each(Object.keys(DAMAGE).flatMap((what) => [[what, 'runs'] as const, [what, 'restarts'] as const]))(
  "a sink's disk queue loses no audit entries when %s and the egress process %s",
  async (what, courier) => {
    await grow(700);
    await log.publish();
    isDown = true;
    await start();
    await until({ state: 'failing' });
    DAMAGE[what]!(batchFiles());
    if (courier === 'restarts') await start();
    isDown = false;
    await caughtUp();
    expect(received).toEqual(range(0));
  },
);

it('still reports an audit sink as failing after the sending process restarts, as long as no delivery has succeeded', async () => {
  isDown = true;
  const running = await start();
  await until({ state: 'failing' });
  await sender!.finish();
  const untried = new Sender(
    sinkOf(),
    new BatchQueue(directory, 1 << 20),
    () => new Promise(() => undefined),
  );
  let calls = 0;
  put = () => {
    calls += 1;
    return untried.put(undefined, Buffer.alloc(0));
  };
  await vi.waitUntil(() => calls > 1, 20_000);
  expect(running.status()).toMatchObject([{ state: 'failing' }]);
});

it('a batch whose acknowledgement was lost is not queued twice', async () => {
  const plain = put;
  put = async (request, body) => {
    const answer = await plain(request, body);
    if (body !== undefined) throw new Error('the egress process exited');
    return answer;
  };
  await start();
  await caughtUp();
  expect(received).toEqual([0]);
});

it("a sink's disk queue ignores a batch of audit entries that does not continue from the last queued entry", async () => {
  const body = Buffer.from('{"leaf":9,"salt":"b","time":""}\n');
  expect(await new BatchQueue(directory, 1_000).put('a', body)).toMatchObject({ bytes: 0, last: undefined });
});

it.each([2, 30])(
  'after the audit log is restored from an older copy and gains %i entries, a sink receives every entry from the first changed one',
  async (count) => {
    await grow(9);
    const older = fixture.storage.copy();
    fixture.clock.jump(1);
    await grow(10);
    await start();
    await caughtUp();
    fixture.clock.jump(1);
    log = await fixture.open({ storage: older });
    await grow(count);
    await start();
    await caughtUp();
    expect(received).toEqual([...range(0, 20), ...range(10)]);
  },
);

it('reports how many entries were pruned while a sink was not configured', async () => {
  await (await start()).flush(20_000);
  await stop();
  await grow(300);
  Object.defineProperty(log.reader, 'prunedBefore', { value: 256 });
  const running = await start();
  await caughtUp();
  expect([received, warningsOf(running.alarms())]).toEqual([
    [0, ...range(256)],
    [expect.stringContaining('is missing 255 entries')],
  ]);
  await expectRemedy(
    'sink-entries-pruned',
    () => sinks.alarms(),
    () => start().then(caughtUp),
  );
});

it('a mandatory audit sink blocks key use until it first reports status and while it lags beyond maxLag, even after a restart', async () => {
  isDown = true;
  let running = await start({ isMandatory: true });
  const atStart = running.alarms();
  expect(running.isStoppingKeyUse).toBe(true);
  await until({ state: 'failing' });
  expect(running.isStoppingKeyUse).toBe(false);
  expect(await expectAlarm('sink-stops-key-use', atStart)).toMatchObject({ severity: 'critical' });
  fixture.clock.jump(60_001);
  expect(running.isStoppingKeyUse).toBe(true);
  running = await start({ isMandatory: true });
  await running.settled(20_000);
  expect(running.obstacles()).toEqual([expect.stringContaining('the mandatory sink siem is failing')]);
  isDown = false;
  await caughtUp();
  expect(await expectAlarm('sink-stops-key-use', atStart)).toMatchObject({ severity: 'critical' });
  fixture.clock.jump(60_001);
  expect(running.isStoppingKeyUse, 'an idle log').toBe(false);
});

it.each([
  ['a full disk of the log', '/audit/siem.jsonl', 'ENOSPC', 'disk of /audit/siem.jsonl', 'full log disk'],
  [
    'another full disk',
    '/mnt/siem.jsonl',
    'user 7 cannot create /mnt/siem.jsonl: EDQUOT',
    'disk of /mnt/',
    undefined,
  ],
  ['an unwritable file', '/audit/siem.jsonl', 'EACCES', 'append to /audit/siem.jsonl', undefined],
  ["a receiver's full disk", undefined, 'HTTP 507: "write: ENOSPC"', 'repair the receiver', undefined],
])('the alarm about a sink leads to %s', async (_, file, failure, note, suspect) => {
  [isDown, refusal] = [true, failure];
  await start({ file });
  await until({ state: 'failing' });
  const { remedy, follows } = await expectAlarm('sink-behind', sinks.alarms());
  expect(remedy[0].note).toContain(note);
  expect(follows?.[0].name).toBe(suspect);
});

it.each([
  ['its queue cannot be written: ENOSPC', 'disk of the state', 'disk-almost-full'],
  ['the egress process is not running', "the broker's host", 'egress-down'],
])('does not blame the receiver if %s', async (failure, note, cause) => {
  put = () => Promise.reject(new Error(failure));
  await start({ isMandatory: true });
  await until({ state: 'failing' });
  const { remedy, follows } = await expectAlarm('sink-stops-key-use', sinks.alarms());
  expect(remedy[0].note).toContain(note);
  expect(follows).toMatchObject([{ ids: [cause] }]);
});

it('retries early if a sink that key use depends on responds with a `Retry-After` of one hour', async () => {
  [isDown, retryAfterMs] = [true, 3_600_000];
  await start({ isMandatory: true, maxLagMs: 400 });
  await until({ state: 'failing' });
  isDown = false;
  await caughtUp();
});

it.each([
  ['hangs', () => new Promise(() => undefined)],
  ['sends invalid replies', async () => ({ last: { leaf: -1 } })],
])(
  'a mandatory sink blocks key use when the egress process %s, even with a stopped wall clock',
  async (_how, broken) => {
    const running = await start({ isMandatory: true, maxLagMs: 50 });
    await caughtUp();
    put = broken;
    await grow(1);
    await vi.waitUntil(() => running.isStoppingKeyUse, 20_000);
    expect(running.neededFrom()).toBe(1);
  },
);

it('the settings that the alarms of a sink name end those alarms', async () => {
  const reset = () => sinks.configure([sinkOf()]);
  await start({ firstLeaf: 1000 });
  await expectRemedy('sink-starts-beyond-log', () => sinks.alarms(), reset);
  isDown = true;
  await start({ isMandatory: true });
  await until({ state: 'failing' });
  await expectRemedy('sink-stops-key-use', () => sinks.alarms(), reset);
});
