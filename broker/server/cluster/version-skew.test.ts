import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { releaseAway } from '../../../test/fakes/instance/versions.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { VersionSkewMonitor } from './version-skew.ts';

type Sources = Parameters<typeof VersionSkewMonitor.open>[1];

let root: string;
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'lastmile-skew-'));
});
afterEach(() => {
  vi.useRealTimers();
  rmSync(root, { recursive: true });
});

async function running(
  { cluster }: MemoryMember,
  build: string,
  administrators: string[],
  modules: Record<string, string>,
) {
  const attestation = {
    hardware: [],
    statements: [],
    issuers: [{ name: 'ci', jwks: { file: `/${cluster.origin}/jwks.json` } }],
  };
  const software = await VersionSkewMonitor.open(cluster, {
    stateDirectory: mkdtempSync(join(root, 'state-')),
    log: vi.fn(),
    program: { build },
    configuration: {
      current: { administrators, attestation } as unknown as Sources['configuration']['current'],
    },
    tls: { bundleSha256: '00' },
    tokens: {
      all: Object.entries(modules).map(([serial, moduleSha256]) => ({
        info: { serial, moduleSha256 } as TokenAdapter['info'],
      })),
    },
  });
  cluster.announce();
  return software;
}

it('warns about a peer with a different build or configuration while it is running', async () => {
  await using all = new MemoryCluster();
  const [a, b, c] = (await all.startAll()) as [MemoryMember, MemoryMember, MemoryMember];
  await using own = await running(a, 'one', ['x', 'y'], { 1: 'old', 2: 'old' });
  await using _same = await running(b, 'one', ['y', 'x'], { 1: 'old' });
  await using _other = await running(c, 'two', ['x'], { 1: 'old', 2: 'new' });
  await once(a, () => a.cluster.peers().every(({ isLive, reports }) => isLive && 'software' in reports));
  expect(warningsOf(own.alarms())).toEqual([
    expect.stringContaining(
      'c differs from this broker in its build, `administrators`, the module of token 2;',
    ),
  ]);
  await expectAlarm('cluster-members-differ', own.alarms());
  await all.stop(c);
  await once(a, () => a.cluster.peers().some(({ hasStopped }) => hasStopped));
  expect(warningsOf(own.alarms())).toEqual([]);
});

it('raises a critical alarm while a member from outside the window runs', async () => {
  await using all = new MemoryCluster(['a', 'b']);
  const [a, b] = await all.startAll();
  await using own = await running(a, 'one', [], {});
  await using _other = await running(b, 'two', [], {});
  async function alarmsBeside(version) {
    b.cluster.report('status', () => ({ version }));
    b.cluster.announce();
    await once(a, () => a.cluster.peers()[0].reports['status']?.version === version);
    return own.alarms();
  }

  expect(await alarmsBeside(releaseAway(-1))).toMatchObject([{ id: 'cluster-upgrading' }]);
  for (const version of [releaseAway(-2), releaseAway(2), 'unreadable']) {
    const critical = { id: 'cluster-member-unsupported', severity: 'critical', about: ['b'] };
    expect(await alarmsBeside(version)).toMatchObject([critical]);
  }
  await expectRemedy(
    'cluster-member-unsupported',
    () => own.alarms(),
    async () => {
      await all.stop(b);
      await once(a, () => a.cluster.peers()[0].hasStopped);
    },
  );
});

describe('during an upgrade', () => {
  const HOUR = 3_600_000;
  const OLD = { build: 'old', node: '24' };
  const NEW = { build: 'new', node: '26' };
  let peer: object | undefined;
  let polled: () => void;

  async function start(program, administrators = []) {
    let report: () => unknown;
    const cluster = {
      peers: () => (peer === undefined ? [] : [peer]),
      report: (_, read) => {
        report = read;
        return new DisposableStack();
      },
      watch: (listener) => {
        polled = listener;
        return new DisposableStack();
      },
    };
    const attestation = { hardware: [], statements: [], issuers: [] };
    const monitor = await VersionSkewMonitor.open(cluster, {
      program,
      configuration: { current: { administrators, attestation } },
      tls: { bundleSha256: '00' },
      tokens: { all: [] },
      stateDirectory: root,
      log: vi.fn(),
    });
    return Object.assign(monitor, { report });
  }

  async function runAtPeer(program, administrators = []): Promise<void> {
    await using monitor = await start(program, administrators);
    peer = { origin: 'b', isLive: true, reports: { software: monitor.report() } };
  }

  /** Starts the broker, reads its alarms and stops it. */
  async function idsAt(program = NEW): Promise<string[]> {
    await using monitor = await start(program);
    return monitor.alarms().map(({ id }) => id);
  }

  beforeEach(async () => {
    vi.useFakeTimers({ toFake: ['Date'] });
    peer = undefined;
    await runAtPeer(OLD);
  });

  it('another release and Node need nobody, unless anything else differs too', async () => {
    await using monitor = await start(NEW);
    expect(await expectAlarm('cluster-upgrading', monitor.alarms())).toMatchObject({ severity: 'info' });
    await runAtPeer(OLD, ['mallory']);
    expect(monitor.alarms()).toMatchObject([{ id: 'cluster-members-differ' }]);
  });

  it('the day starts even if nobody reads the alarms, and no restart extends it', async () => {
    const first = await start(NEW);
    polled();
    await first[Symbol.asyncDispose]();
    vi.advanceTimersByTime(23 * HOUR);
    for (const restarting of [{ isLive: false }, { reports: {} }]) {
      Object.assign(peer, { isLive: true }, restarting);
      expect(await idsAt()).toEqual([]);
    }
    await runAtPeer(OLD);
    expect(await idsAt()).toEqual(['cluster-upgrading']);
    vi.advanceTimersByTime(HOUR);
    expect(await idsAt()).toEqual(['cluster-members-differ']);
  });

  it('the next upgrade gets its own day, whichever member goes first', async () => {
    await idsAt();
    vi.advanceTimersByTime(30 * HOUR);
    await runAtPeer(NEW);
    expect(await idsAt()).toEqual([]);
    await runAtPeer({ ...NEW, build: 'newer' });
    expect(await idsAt()).toEqual(['cluster-upgrading']);
    vi.advanceTimersByTime(30 * HOUR);
    expect(await idsAt({ ...NEW, build: 'newest' })).toEqual(['cluster-upgrading']);
  });

  it('a start that a wrong clock dated in the future hides nothing', async () => {
    await idsAt();
    vi.setSystemTime(Date.now() - 48 * HOUR);
    expect(await idsAt()).toEqual(['cluster-members-differ']);
  });

  it('a damaged file does not stop the start', async () => {
    writeFileSync(join(root, 'release-skew.json'), '{"since":');
    expect(await idsAt()).toEqual(['cluster-upgrading']);
  });
});
