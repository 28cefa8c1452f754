import { hash } from 'node:crypto';
import { beforeEach, describe, expect, it } from 'vitest';
import { makeLogSigner } from '../../../../test/fakes/audit/log-signer.ts';
import { FakeWitness, witnessPolicyText } from '../../../../test/fakes/audit/witness.ts';
import { signNote } from '../../publish/signers.ts';
import { formatTreeHead } from '../checkpoint.ts';
import { combine, leafHash } from '../hash.ts';
import { formatSnapshot } from '../heads/snapshot.ts';
import { SubjectHeads } from '../heads/subject-heads.ts';
import { formatKeyList } from '../key-list.ts';
import { parseVerifierKey } from '../note.ts';
import { formatPruned, prunedBody } from '../pruned.ts';
import { tilePath } from '../tile.ts';
import { type HashTile, TreeEdge } from '../tree-edge.ts';
import { parseWitnessPolicy } from '../witness/policy.ts';
import { LogMonitor, type MonitorOptions } from './log-monitor.ts';

const origin = 'example.org/log';
const key = makeLogSigner(origin);
const START = Date.parse('2026-03-01T00:00:00Z');
const time = (afterMs: number) => new Date(START + afterMs).toISOString();
let now: number;

/** A log that the holder of its key can forge freely. */
class Log {
  readonly files = new Map<string, Uint8Array>();
  readonly heads = new SubjectHeads();
  readonly #entries: Buffer[] = [];
  readonly read = async (path: string) => this.files.get(path);

  get tree() {
    return { treeSize: this.#entries.length, rootHash: combine(this.#entries.map(leafHash)) };
  }

  add(count: number, subject = 'a', more: object = {}): this {
    for (let i = 0; i < count; i++) {
      const last = this.heads.get(subject);
      const place = { subject, leaf: this.#entries.length, seq: (last?.seq ?? -1) + 1 };
      const entry = {
        v: 1,
        kind: 'key-use',
        time: time(now - START),
        prev: last?.head ?? '',
        ...place,
        ...more,
      };
      this.#entries.push(Buffer.from(JSON.stringify(entry)));
      this.heads.set({ ...place, head: leafHash(this.#entries.at(-1)!).toString('base64url') });
    }
    return this;
  }

  own(operation: string, detail: object = {}): this {
    return this.add(1, 'lastmile', { kind: 'log', operation, detail });
  }

  commit({ root, subjects } = this.heads.hash()): this {
    return this.own('log.heads', { root, subjects, intervalMs: 10_000 });
  }

  async publish(signer = key): Promise<string> {
    const edge = new TreeEdge();
    const put = (tile: HashTile) => {
      this.files.set(tilePath(tile), tile.bytes);
      if (tile.level > 0) return;
      const entries = this.#entries.slice(256 * tile.index).slice(0, tile.width);
      const bundle = entries.flatMap((entry) => [Buffer.of(entry.length >> 8, entry.length), entry]);
      this.files.set(tilePath({ ...tile, level: 'entries' }), Buffer.concat(bundle));
    };
    for (const entry of this.#entries) edge.append(leafHash(entry), put);
    edge.partialTiles().forEach(put);
    const note = await signNote(formatTreeHead({ origin, ...this.tree }), [signer]);
    this.files.set('checkpoint', Buffer.from(note));
    return note;
  }
}

const OPTIONS = { origin, keys: [parseVerifierKey(key.verifierKey)], graceMs: 1000, now: () => now };
let log: Log;
let monitor: LogMonitor;

function restart(more: Partial<MonitorOptions> = {}): void {
  monitor = new LogMonitor({ ...OPTIONS, ...more }, JSON.parse(JSON.stringify(monitor.state)));
}

async function alarms(shown = log): Promise<string[]> {
  await monitor.check(shown);
  return monitor.alarms.map(({ kind }) => kind);
}

beforeEach(async () => {
  now = START;
  log = new Log().add(9).commit();
  await log.publish();
  monitor = new LogMonitor(OPTIONS);
  expect(await alarms()).toEqual([]);
  restart();
});

it('resumes from saved state without rereading entries', async () => {
  await log.add(600, 'b').commit().publish();
  await alarms();
  restart();
  await log.add(200).commit().publish();
  log.files.delete('tile/entries/001');
  expect(await alarms()).toEqual([]);
  expect(monitor.summary).toMatchObject({ entries: 812, subjects: 3, commitments: 3 });
});

it.each([
  ['roll-back', 9],
  ['fork', 10],
  ['fork', 300],
])(
  'raises a %s alarm that keeps both checkpoints and survives a restart if the log is replaced by another of %i entries',
  async (kind, size) => {
    const other = new Log().add(size);
    const checkpoints = [await log.publish(), await other.publish()];
    await alarms(other);
    restart();
    await alarms();
    expect(monitor.alarms).toMatchObject([{ kind, checkpoints }]);
  },
);

it.each(
  Object.entries({
    'a map that hides the newest entries': (map = log.heads.hash()) => log.add(1).commit(map),
    'a map that hides a subject': (map = log.heads.hash()) => log.add(1, 'thief').commit(map),
    'a chain that skips a number': () => log.add(1, 'a', { seq: 10 }),
    'an entry not linked to its chain': () => log.add(1, 'a', { prev: '' }),
    'an entry without a subject': () => log.add(1, 'a', { subject: null }),
  }),
)(
  "raises the `omission` alarm, which means that the log may be hiding a workload's entries, for %s",
  async (_, forge) => {
    await forge().publish();
    expect(await alarms()).toEqual(['omission']);
  },
);

it.each([
  ['unverified', 'a changed entry', () => log.files.get('tile/entries/000')!.subarray(-2, -1).fill(48)],
  ['unverified', 'a changed tile', () => log.files.get('tile/0/000')!.fill(0, 0, 8)],
  ['unverified', 'an untrusted signature', () => log.publish(makeLogSigner(origin))],
  ['unverified', 'a malformed checkpoint', () => log.files.set('checkpoint', Buffer.of(0))],
  ['missing', 'withheld entries', () => log.files.delete('tile/entries/001')],
])(
  'raises the `%s` alarm for %s, and accepts no new entries until the log is repaired',
  async (kind, _, damage) => {
    await log.add(600).commit().publish();
    await damage();
    expect([await alarms(), monitor.summary.entries]).toEqual([[kind], 10]);
    await log.publish();
    expect([await alarms(), monitor.summary.entries]).toEqual([[], 611]);
  },
);

function dated(afterMs: number, write: () => Log): Log {
  now += afterMs;
  write();
  now -= afterMs;
  return log;
}

it.each(
  Object.entries({
    'a valid commitment that closes a period early': () => dated(60_000, () => log.commit()).add(1),
    'a valid commitment that opens a period late': () =>
      log.add(1) && dated(-60_000, () => log.commit()).add(1),
    'a use that is dated back': () => dated(-60_000, () => log.add(1)).commit(),
    'many small steps back': () => [-900, -1800].map((ms) => dated(ms, () => log.add(1)))[0]!,
    'a use without a time': () => log.add(1, 'a', { time: 'never' }).commit(),
    'a time in another zone': () => log.add(1, 'a', { time: '2026-03-01T12:00:00+12:00' }).commit(),
    'a log that is dated ahead': () => dated(301_000, () => log.add(1).commit()),
  }),
)(
  'raises a persistent `misdated` alarm for %s, which could hide a key use from an audit export',
  async (_, forge) => {
    await forge().publish();
    await alarms();
    restart();
    expect(await alarms()).toEqual(['misdated']);
  },
);

it('tolerates audit entries backdated by one second, and raises a single alarm for entries backdated by several seconds', async () => {
  await dated(-1000, () => log.add(1)).publish();
  expect(await alarms()).toEqual([]);
  await dated(-5000, () => log.add(1)).publish();
  await alarms();
  await dated(-4000, () => log.add(1)).publish();
  expect(await alarms()).toEqual(['misdated']);
});

it("raises an alarm for each entry that lacks a link to its caller's previous entry, and keeps at most 20 alarms", async () => {
  for (let leaf = 10; leaf < 40; leaf++) {
    await log.add(1, 'a', { prev: '' }).publish();
    await alarms();
    expect(monitor.alarms.at(-1)?.message).toContain(`entry ${leaf}:`);
  }
  expect(monitor.alarms).toHaveLength(20);
  expect(monitor.alarms[0]?.message).toContain('entry 10:');
});

describe('log key rotation', () => {
  const next = makeLogSigner(origin);
  async function handOver(tree = log.tree) {
    const list = await signNote(
      formatKeyList({ ...tree, key: next.verifierKey, retired: [key.verifierKey] }),
      [key],
    );
    await log.own('log.key-list', { list }).publish(next);
  }

  it('follows the rotation and stops trusting the old key', async () => {
    await handOver();
    expect(await alarms()).toEqual([]);
    restart();
    await log.add(1).publish(key);
    expect(await alarms()).toEqual(['unverified']);
    await log.publish(next);
    expect(await alarms()).toEqual([]);
  });

  it('raises an `unverified` alarm if the record of the rotation was signed for a different Merkle tree', async () => {
    await handOver(new Log().add(10).tree);
    expect(await alarms()).toEqual(['unverified']);
  });
});

it('raises a `silent` alarm if the log stops growing or stays closed for too long, even if an entry is dated in the future', async () => {
  await log.add(1, 'a', { time: time(1000) }).publish();
  await alarms();
  now += 12_000;
  expect(await alarms()).toEqual([]);
  now += 1;
  expect(await alarms()).toEqual(['silent']);
  await log.own('log.close').publish();
  expect(await alarms()).toEqual([]);
  now += 2001;
  expect(await alarms()).toEqual(['silent']);
  restart({ listed: { until: time(14_000), expires: time(1e9) } });
  expect(await alarms()).not.toContain('silent');
});

it.each([{ from: time(1) }, { until: time(0) }, { expires: time(-1) }])(
  "raises an `unlisted` alarm if an audit log is active outside the period stated in the cluster's list of logs: %j",
  async (bound) => {
    restart({ listed: { expires: time(1e9), ...bound } });
    expect(await alarms()).toEqual(['unlisted']);
  },
);

describe('monitoring with a witness policy', () => {
  const witnesses = [new FakeWitness('one'), new FakeWitness('two')];
  const witnessed = (note: string, by = witnesses) =>
    log.files.set('witnessed', Buffer.from(note + by.map((witness) => witness.cosign(note)).join('')));
  beforeEach(() => restart({ witnessPolicy: parseWitnessPolicy(witnessPolicyText(witnesses, 2)) }));

  it("raises an `unwitnessed` alarm if a checkpoint still lacks a quorum of cosignatures at the monitor's next poll", async () => {
    for (let i = 0; i < 3; i++, now += 1000) {
      witnessed(await log.publish());
      await log.add(1).publish();
      expect(await alarms()).toEqual([]);
    }
    const note = await log.add(1).publish();
    expect(await alarms()).toEqual(['unwitnessed']);
    witnessed(note, witnesses.slice(1));
    expect(await alarms()).toEqual(['unwitnessed']);
    witnessed(note);
    expect(await alarms()).toEqual([]);
  });

  it('raises a fork alarm when witnesses cosigned a different history', async () => {
    witnessed(await new Log().add(5, 'b').publish());
    expect(await alarms()).toEqual(['fork']);
  });
});

it.each([
  ['log.prune', ['omission'], []],
  ['no record', ['unverified'], ['unverified']],
])(
  'when unread entries are pruned with %s, a running monitor raises the alarms %j and a new monitor raises %j',
  async (operation, ...expected) => {
    const body = prunedBody('{}', []);
    log.files.set('heads/256', Buffer.concat([...formatSnapshot(256, log.add(246).heads.all())]));
    log.files.set('pruned', formatPruned(256, 256, body));
    await log
      .own(operation, { size: 256, sha256: hash('sha256', body) })
      .commit()
      .publish();
    log.files.delete('tile/entries/000');
    const following = await alarms();
    monitor = new LogMonitor(OPTIONS);
    expect([following, await alarms()]).toEqual(expected);
  },
);
