import type { Http2Session } from 'node:http2';
import { beforeEach, describe, expect, it } from 'vitest';
import { MemoryQuota, Workload } from './workload.ts';

const MOST = 1000;
const WIDEST = 256;
const COUNTS = { requests: 0, watches: 0 };

let workload: Workload;
beforeEach(() => {
  workload = new Workload('spiffe://example.org/a', MemoryQuota.ofAll().ofWorkload(), {
    maxRequestsPerWorkload: MOST,
    maxStreamsPerConnection: WIDEST,
  });
  workload.connections = 50;
});

class FakeSession {
  readonly told: unknown[] = [];
  pendingSettingsAck = false;
  settings = ({ maxConcurrentStreams }: { maxConcurrentStreams: number }) =>
    this.told.push(maxConcurrentStreams);
}

function calls(session: FakeSession, count: number, now = 0): void {
  for (let i = 0; i < count; i++) {
    workload.begin(COUNTS);
    workload.tell(session as unknown as Http2Session, now);
  }
}

describe('the global memory quota', () => {
  it('still allows a workload a small allocation after other workloads have taken all the memory they can', () => {
    const all = MemoryQuota.ofAll();
    const few = Array.from({ length: 6 }, () => all.ofWorkload());
    for (const one of few) while (one.ofConnection().tryReserve(64 << 10));
    const another = all.ofWorkload();
    expect(another.ofConnection().tryReserve(512 << 10)).toBe(true);
    expect(another.ofConnection().tryReserve(8 << 20), 'and not for much').toBe(false);
    expect(few.at(0)!.ofConnection().tryReserve(1)).toBe(false);
  });
});

describe('stream limits of an overloaded workload', () => {
  it('lowers maxConcurrentStreams once per connection, on its next call', () => {
    const [one, two] = [new FakeSession(), new FakeSession()];
    calls(one, MOST);
    expect(one.told).toEqual([]);
    calls(one, 2);
    calls(two, 2);
    expect([one.told, two.told]).toEqual([[MOST / 50], [MOST / 50]]);
  });

  it('raises the lowered limit on concurrent HTTP/2 streams again only after a sustained period without overload', () => {
    const session = new FakeSession();
    calls(session, MOST + 1);
    for (let i = 0; i < MOST; i++) workload.end(COUNTS);
    calls(session, 1, 5_000);
    expect(session.told).toHaveLength(1);
    calls(session, 1, 11_000);
    expect(session.told).toEqual([MOST / 50, WIDEST]);
  });

  it('sends no HTTP/2 SETTINGS frame until the client has acknowledged the previous one', () => {
    const session = new FakeSession();
    session.pendingSettingsAck = true;
    calls(session, MOST + 5);
    expect(session.told).toEqual([]);
    session.pendingSettingsAck = false;
    calls(session, 1);
    expect(session.told).toHaveLength(1);
  });

  it('allows at least four streams per connection', () => {
    workload.connections = 5_000;
    const session = new FakeSession();
    calls(session, MOST + 1);
    expect(session.told).toEqual([4]);
  });
});

it('connections that have not yet attested share 48 MiB of memory, with 32 KiB reserved for each connection', () => {
  const strangers = MemoryQuota.ofUnattested();
  const [greedy, ...others] = Array.from({ length: 1024 }, () => strangers.ofConnection());
  expect(greedy!.tryReserve(16 << 20)).toBe(true);
  expect(others.some((held) => held.tryReserve(33 << 10))).toBe(false);
  expect(others.every((held) => held.tryReserve(32 << 10))).toBe(true);
  const workload = MemoryQuota.ofAll().ofWorkload();
  greedy!.moveTo(workload);
  greedy!.release(1 << 20);
  expect([strangers.bytes, workload.bytes]).toEqual([1023 * (32 << 10), 15 << 20]);
});
