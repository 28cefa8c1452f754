import { appendFileSync, copyFileSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { UseMeter, WorkerMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { sumRecords } from '../../evidence/reports/dossier/usage-counts.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import { problemsOf, reconciliationAlarms, sharedCountAlarm } from './alarms.ts';
import type { UsageCountSource } from './config.ts';
import { Reconciler } from './reconciler.ts';
import { recordNeededFrom } from './records.ts';
import { TokenAccount } from './token-account.ts';

const GRACE_MS = 1000;
/** Keys are named after their CKA_ID. */
const [KEY, LOG_KEY] = ['aa', 'ff'];

let fixture: AuditLogFixture;
let file: string;
let versions: KeyVersion[];
let counts: UsageCountSource[];
let broker: Awaited<ReturnType<typeof start>>;

function versionOf(ckaId: string, more: Partial<KeyVersion> = {}): KeyVersion {
  const objects = [{ tokenSerial: 'S1', ckaId, publicKey: Buffer.of(), proof: Buffer.of() }];
  return {
    name: ckaId,
    version: 1,
    id: `${ckaId}#1`,
    state: 'active',
    objects,
    takenOff: [],
    ...more,
  } as KeyVersion;
}

const line = (ckaId = KEY, serial = 'S1'): string => `2026-03-01T12:00:00Z ${serial} ${ckaId} sign\n`;
const tokenLogs = (text = line()): void => appendFileSync(file, text);

const sleep = vi.fn(async (ms: number) => {
  fixture.clock.advance(ms);
});
const log = vi.fn((_level, message) => expect.fail(message));

async function start() {
  const audit = await fixture.open();
  const meter = new UseMeter();
  const worker = {
    calls: {} as Record<string, number>,
    counters: {} as Record<string, number>,
    absent: [] as string[],
    untestedCounters: undefined as Record<string, number> | undefined,
  };
  const metered = new WorkerMeter(meter.of('S1'), () => {
    metered.counted(
      Buffer.from(JSON.stringify({ calls: worker.calls, counters: worker.counters, absent: worker.absent })),
    );
    worker.calls = {};
  });
  const told: string[] = [];
  const named = (name: string) => versions.filter((version) => version.name === name);
  const pause = vi.fn(() => () => undefined);
  const reconciler = new Reconciler({
    audit,
    meter,
    catalog: { all: () => versions, versions: named, find: (name) => named(name)[0] },
    tokens: () => [{ name: 'a', serial: 'S1', pause }],
    settings: () => ({ intervalMs: 60_000, tokens: counts, entryGraceMs: GRACE_MS }),
    selfTestsEnded: async () => void Object.assign(worker.counters, worker.untestedCounters),
    logKey: LOG_KEY,
    firstLeaf: audit.size,
    isSuccessor: false,
    onFindings: (findings) => told.push(...findings.map(({ kind }) => kind)),
    log,
    now: () => fixture.clock.now(),
    sleep,
  });
  audit.onSequenced = (entry) => reconciler.entered(entry);
  /** @returns a function that makes the worker respond */
  const ask = (ckaId = KEY) => {
    metered.bound(1, ckaId);
    const object = metered.object(1)!;
    object.asked(1, ckaId === LOG_KEY);
    return (logged = line(ckaId)) => {
      tokenLogs(logged);
      worker.calls[ckaId] = (worker.calls[ckaId] ?? 0) + 1;
      object.done(1);
    };
  };
  const use = async (logged?: string) => {
    ask()(logged);
    const attempts = [{ token: 'S1', outcome: 'ok', performed: 'yes', micros: 1 }] as const;
    await audit.append(draftOf('api', { key: KEY, version: 1, attempts }));
  };
  await reconciler.reconcile();
  return { audit, reconciler, worker, metered, told, ask, use, pause };
}

async function restart(how: 'in order' | 'crashed', meanwhile = (): void => undefined): Promise<void> {
  if (how === 'in order') await broker.reconciler.close(Promise.resolve());
  await broker.audit.close();
  meanwhile();
  broker = await start();
}

/** Open findings and problems after one more round. */
async function round(): Promise<string[]> {
  const { reconciler } = broker;
  await reconciler.reconcile();
  const findings = reconciler.accounts.flatMap((account) => account.findings);
  return [
    ...findings.map(({ kind, ckaId, count }) => `${kind} ${ckaId || '-'} ${count}`),
    ...problemsOf(reconciler),
  ];
}

const acknowledge = () => broker.reconciler.acknowledge(broker.reconciler.accounts);

beforeEach(async () => {
  fixture = new AuditLogFixture();
  file = join(mkdtempSync(join(tmpdir(), 'lastmile-hsm-')), 'log');
  tokenLogs(`before ${line().slice(21)}`);
  versions = [versionOf(KEY), versionOf(LOG_KEY)];
  counts = [{ name: 'a', log: file, delayMs: 0 }];
  broker = await start();
});

afterEach(async () => {
  await fixture.close();
  rmSync(join(file, '..'), { recursive: true });
});

it("audit log pruning keeps the latest reconciliation entry only while the broker is configured to read an HSM's usage counts", async () => {
  const { reader } = broker.audit;
  expect(await recordNeededFrom(reader)).toBe(reader.size - 1);
  counts = [];
  await round();
  expect(await recordNeededFrom(reader)).toBe(reader.size);
});

describe('reconciliation between broker and worker', () => {
  it.each([0, 2])(
    'notifies once of a mismatch if the token worker counts %i HSM calls where the broker saw one',
    async (calls) => {
      await broker.use();
      broker.worker.calls[KEY] = calls;
      await round();
      expect(await round()).toEqual(['worker-differs aa 1']);
      expect(broker.told).toEqual(['worker-differs']);
    },
  );

  it('reports a request with no audit entry after the grace period', async () => {
    await broker.use();
    broker.ask()();
    expect(await round()).toEqual([]);
    for (let i = 0; i < 2; i++) {
      fixture.clock.advance(GRACE_MS);
      await round();
    }
    expect(await round()).toEqual(['no-entry aa 1']);
  });

  it('raises no finding if a token worker dies before reporting its HSM calls, and audits those calls as unreported', async () => {
    await broker.use();
    broker.metered.ended();
    expect(await round()).toEqual([]);
    const [last] = await broker.audit.reader.query({ limit: 1 });
    expect(last?.entry.detail?.['keys']).toEqual([
      { ckaId: KEY, key: 'aa#1', entries: 1, unreported: 1, token: 1 },
    ]);
  });

  it.each([{ aa: -1 }, { aa: 2 ** 52 }, { bb: 1 }])(
    "rejects a token worker's call counts if they are negative, implausibly large or for an unknown key: %j",
    async (calls) => {
      await broker.use();
      Object.assign(broker.worker.calls, calls);
      await expect(broker.metered.count()).rejects.toThrow('token worker:');
    },
  );

  it('writes no reconciliation record if the only HSM calls signed audit log checkpoints', async () => {
    const { size } = broker.audit;
    broker.ask(LOG_KEY)();
    await round();
    expect(broker.audit.size).toBe(size);
  });
});

describe("reconciliation with the HSM's own usage log", () => {
  it('raises no finding for log lines that are incomplete, concern other tokens or keys, or predate a key’s import', async () => {
    tokenLogs(`${line(KEY, 'S2')}${line('bb')}${line('-')}${line('cc')}now S1 A`);
    versions.push(versionOf('cc', { provenance: 'bound', createdAt: new Date().toISOString() }));
    expect(await round()).toEqual([]);
    tokenLogs(`A\r\n${line('cc')}`);
    expect(await round()).toEqual(['around-the-broker aa 1', 'around-the-broker cc 1']);
  });

  it.each([renameSync, copyFileSync])(
    'counts every line when the log file is rotated with %o',
    async (rotate) => {
      tokenLogs(line().repeat(5000));
      rotate(file, `${file}.1`);
      writeFileSync(file, '');
      await round();
      appendFileSync(`${file}.1`, line());
      tokenLogs();
      expect(await round()).toEqual(['around-the-broker aa 5002']);
    },
  );

  it.each([
    ['truncated', () => writeFileSync(file, '')],
    ['replaced', () => writeFileSync(file, line().repeat(3))],
    ['garbled', () => tokenLogs('signed\n')],
  ])(
    'raises a finding for a %s usage log, and still detects later key use that bypasses the broker',
    async (_how, spoil) => {
      spoil();
      await broker.use();
      await round();
      tokenLogs();
      expect(await round()).toEqual(['count-broken - 1', 'around-the-broker aa 1']);
    },
  );

  it('reports a missing or stalled log, and catches up afterwards', async () => {
    await broker.use('');
    expect(await round()).toEqual([expect.stringContaining('lacks 1 of the broker’s own calls')]);
    renameSync(file, `${file}.away`);
    expect(await round()).toEqual([
      expect.stringContaining('cannot be read: ENOENT'),
      expect.stringContaining('lacks 1'),
    ]);
    await restart('in order', () => renameSync(`${file}.away`, file));
    tokenLogs();
    expect(await round()).toEqual([]);
  });

  it('a change of the log raises no alarm, but leaves a doubt for dossiers, unlike a restart', async () => {
    const uncounted = async () => (await sumRecords(broker.audit.reader.queries(), KEY, 'S1', 0)).uncounted;
    await restart('in order');
    await broker.use();
    await round();
    expect(await uncounted()).toBe(0);
    tokenLogs();
    renameSync(file, `${file}.moved`);
    file = `${file}.moved`;
    counts = [{ name: 'a', log: file, delayMs: 0 }];
    expect(await round()).toEqual([]);
    await broker.use();
    await round();
    expect(await uncounted()).toBe(1);
  });

  it("waits for a collector's next heartbeat, but not for ever", async () => {
    const heartbeat = () => `# heartbeat time=${new Date().toISOString()} token=S1 max-silence=60\n`;
    tokenLogs(heartbeat());
    sleep.mockClear().mockImplementationOnce(async () => {
      fixture.clock.advance(50_000);
      tokenLogs(line() + heartbeat());
    });
    expect(await round()).toEqual(['around-the-broker aa 1']);
    expect(sleep).toHaveBeenCalledTimes(1);
    fixture.clock.advance(1000);
    await round();
    expect(sleep).toHaveBeenCalledTimes(5);
  });

  it("still detects a key use that bypasses the broker after an operator acknowledges that the HSM's log missed an earlier call", async () => {
    await broker.use('');
    await round();
    await acknowledge();
    tokenLogs();
    expect(await round()).toEqual(['around-the-broker aa 1']);
  });
});

it('reports a usage counter that decreased, and keys without a counter', async () => {
  counts = [{ name: 'a', counter: 0x8000_0101, delayMs: 0 }];
  expect(await round()).toEqual([expect.stringContaining('no key has that counter')]);
  broker.worker.counters = { aa: 7 };
  expect(await round()).toEqual([expect.stringMatching(/cannot be detected .* ff#1/)]);
  broker.worker.counters = { aa: 6, ff: 1 };
  expect(await round()).toEqual(['count-broken aa 1']);
});

describe('counters from a NetHSM', () => {
  const LATER = '9999-01-01T00:00:00.000Z';

  beforeEach(async () => {
    counts = [{ name: 'a', counter: 'api', delayMs: 0 }];
    broker.worker.counters = { aa: 7, ff: 7 };
    expect(await round()).toEqual([]);
  });

  it('pauses for every used key on demand, but only a few times in a scheduled round', async () => {
    const ids = Array.from({ length: 40 }, (_, i) => `b${i}`);
    versions.push(...ids.map((id) => versionOf(id)));
    const pausesOf = async (run: () => Promise<void>) => {
      for (const id of ids) {
        broker.reconciler.accounts[0].meter.of(id).asked += 1;
        broker.worker.counters[id] = 0;
      }
      broker.pause.mockClear();
      await run();
      return broker.pause.mock.calls.length;
    };
    const { reconciler } = broker;
    expect(await pausesOf(() => reconciler.schedule())).toBe(4);
    expect(await pausesOf(() => Promise.all([reconciler.schedule(), reconciler.reconcile()]))).toBe(10);
    expect(await pausesOf(() => reconciler.schedule())).toBe(4);
    await reconciler.close(Promise.resolve());
  });

  it('a power cut is one gap and no finding, also for a counter that only lags, and counting goes on', async () => {
    versions.push(versionOf('bb'));
    broker.worker.counters['bb'] = 3;
    await round();
    await broker.use();
    broker.worker.counters = { aa: 7, bb: 0, ff: 2 };
    const gap = expect.stringMatching(/has a gap, .*: the counter of aa#1 lost uses[^;]*$/);
    expect(await round()).toEqual([gap]);
    broker.worker.counters = { aa: 8, bb: 1, ff: 2 };
    expect(await round()).toEqual(['around-the-broker aa 1', 'around-the-broker bb 1', gap]);
  });

  it('uses that the hourly save lost are a gap, and do not cover a later bypass', async () => {
    await broker.use();
    await broker.use();
    broker.worker.counters['aa'] = 8;
    const gap = expect.stringMatching(/has a gap, .*: the counter of aa#1 lost uses[^;]*$/);
    expect(await round()).toEqual([gap]);
    broker.worker.counters['aa'] = 9;
    expect(await round()).toEqual(['around-the-broker aa 1', gap]);
  });

  it.each([2, 7])('a counter that is briefly %i instead of 8 is no gap and no finding', async (stale) => {
    await broker.use();
    broker.worker.counters['aa'] = stale;
    sleep.mockImplementationOnce(async (ms) => {
      fixture.clock.advance(ms);
      broker.worker.counters['aa'] = 8;
    });
    expect(await round()).toEqual([]);
    broker.worker.counters['aa'] = 8;
    expect(await round()).toEqual([]);
    // The next dip gets its own second reading.
    broker.worker.counters['aa'] = 2;
    sleep.mockImplementationOnce(async () => void Object.assign(broker.worker.counters, { aa: 8 }));
    expect(await round()).toEqual([]);
  });

  it('does not pass a round in which a counter fell too late for a second reading', async () => {
    broker.worker.counters['aa'] = 2;
    sleep.mockImplementationOnce(async (ms) => {
      fixture.clock.advance(ms);
      broker.worker.counters = { aa: 7, ff: 2 };
    });
    expect(await round()).toEqual([expect.stringContaining('the counter of ff#1 is too low')]);
  });

  it.each([
    [
      'generated since counting began',
      { provenance: 'created', createdAt: LATER },
      ['around-the-broker bb 1'],
    ],
    ['generated earlier', { provenance: 'created', createdAt: '2000-01-01T00:00:00.000Z' }, []],
    ['imported', { provenance: 'bound', createdAt: LATER }, []],
  ] as const)('judges the first reading of a key that was %s', async (_, facts, found) => {
    versions.push(versionOf('bb', facts));
    broker.worker.counters['bb'] = 1;
    expect(await round()).toEqual(found);
  });

  it.each(['deactivated', 'destroying', 'destroyed'] as const)(
    'detects the use of a %s version that is still on the token',
    async (state) => {
      versions[0] = versionOf(KEY, { state });
      broker.worker.counters['aa'] = 8;
      expect(await round()).toEqual(['around-the-broker aa 1']);
    },
  );

  it('expects no counter of a destroyed version only if the token says that it is absent', async () => {
    delete broker.worker.counters['aa'];
    broker.worker.absent = ['aa'];
    const unobserved = [expect.stringMatching(/cannot be detected .* aa#1/)];
    expect(await round()).toEqual(unobserved);
    versions[0] = versionOf(KEY, { state: 'destroyed' });
    broker.worker.absent = [];
    expect(await round()).toEqual(unobserved);
    broker.worker.absent = ['aa'];
    expect(await round()).toEqual([]);
  });
});

it('reads the usage counters only after the self-tests, which find the objects', async () => {
  counts = [{ name: 'a', counter: 0x8000_0101, delayMs: 0 }];
  broker.worker.untestedCounters = { aa: 7, ff: 1 };
  expect(await round()).toEqual([]);
});

describe('reconciliation across restarts', () => {
  it('keeps 300 findings across a crash until they are acknowledged, and the audit log still shows them afterwards', async () => {
    const ids = Array.from({ length: 300 }, (_, i) => i.toString(16).padStart(32, '0'));
    versions.push(...ids.map((id) => versionOf(id)));
    tokenLogs(ids.map((id) => line(id)).join(''));
    await round();
    await restart('crashed');
    expect(await acknowledge()).toHaveLength(300);
    await restart('crashed');
    expect(await round()).toEqual([]);
    expect((await fixture.verify()).reconciliation).toMatchObject({
      findings: 300,
      omitted: 280,
      lines: expect.arrayContaining(['280 more reconciliation findings are not shown']),
    });
  });

  it('reports an unaudited HSM operation near a crash as inconclusive, and one after the restart as a bypass of the broker', async () => {
    await broker.use();
    broker.ask(LOG_KEY)();
    await restart('crashed');
    expect(await round()).toEqual([]);
    await broker.use();
    await restart('crashed', tokenLogs);
    tokenLogs();
    expect(await round()).toEqual(['undecided aa 1', 'around-the-broker aa 1']);
  });

  it.each(['before', 'after'])(
    "does not mistake a new broker process's key self-tests for direct HSM access if a live upgrade fails %s the hand-over",
    async (when) => {
      const giveUp = broker.reconciler.suspendForUpgrade();
      tokenLogs();
      expect(await round()).toEqual([]);
      await broker.audit.append(
        draftOf('api', { kind: 'key-proof', key: KEY, version: 1, detail: { token: 'S1' } }),
      );
      if (when === 'before') giveUp();
      else await restart('in order');
      expect(await round()).toEqual([]);
      tokenLogs();
      expect(await round()).toEqual(['around-the-broker aa 1']);
    },
  );
});

describe('reconciliation alarms', () => {
  const alarms = () => reconciliationAlarms(broker.reconciler);
  const afterRound = () => round().then(alarms);

  it('shows few of many findings, but each kind', async () => {
    const ids = Array.from({ length: 50 }, (_, i) => i.toString(16).padStart(32, '0'));
    versions.push(...ids.map((id) => versionOf(id)));
    tokenLogs(ids.map((id) => line(id)).join(''));
    await round();
    tokenLogs('garbled\n');
    await expectAlarm('reconciliation-mismatch', await afterRound());
    expect(alarms()).toHaveLength(7);
    expect(alarms().at(-1).summary).toBe('open reconciliation findings: 51');
  });

  it('gives an unreadable count and a short count their own remedies', async () => {
    await broker.use('');
    await round();
    renameSync(file, `${file}.away`);
    expect(warningsOf(await afterRound())).toEqual([
      expect.stringContaining('cannot be read'),
      expect.stringContaining('its count lacks'),
    ]);
    await expectRemedy('usage-count-unreadable', afterRound, () => renameSync(`${file}.away`, file));
    await expectRemedy('usage-count-short', afterRound, () => tokenLogs());
  });

  it('reports an overdue round and a silent worker', async () => {
    fixture.clock.jump(86_400_000);
    await expectAlarm('reconciliation-overdue', alarms());
    vi.spyOn(broker.metered, 'count').mockReturnValueOnce(new Promise(() => undefined));
    await expectAlarm('reconciliation-worker-silent', await afterRound());
    expect(await afterRound()).toEqual([]);
  });

  it('reports an unreadable last record until a restart', async () => {
    await restart('in order', () => {
      log.mockImplementationOnce((_level, message) => expect(message).toContain('cannot resume'));
      vi.spyOn(TokenAccount.prototype, 'restore').mockImplementationOnce(() => {
        throw new Error('damaged');
      });
    });
    await expectRemedy('reconciliation-not-resumed', afterRound, () => restart('in order'));
  });

  it('names the settings for a count that brokers share', async () => {
    await expectAlarm('usage-count-shared', [sharedCountAlarm('a')]);
  });
});
