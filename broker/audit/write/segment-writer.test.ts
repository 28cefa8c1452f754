import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import type { Sequencer } from '../sequencer.ts';
import { readSegment, SEGMENTS } from './segment.ts';

let fixture: AuditLogFixture;
let log: Sequencer;
beforeEach(async () => {
  fixture = new AuditLogFixture();
  log = await fixture.open();
  vi.spyOn(performance, 'now').mockImplementation(() => fixture.clock.now());
});
afterEach(async () => {
  vi.restoreAllMocks();
  await fixture.close();
});

/** Returns the number of entries in each write, excluding the one that opened the log. */
async function writes(): Promise<number[]> {
  // More event loop turns than a write to this storage needs.
  for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setImmediate(resolve));
  const [name] = await fixture.storage.list(SEGMENTS);
  const { batches } = readSegment(await fixture.storage.read(`${SEGMENTS}/${name}`));
  return batches.slice(1).map(({ entries }) => entries.length);
}

it('batches waiting audit entries into one write at the earliest of their deadlines, and acknowledges none before that write', async () => {
  const acknowledged = vi.fn();
  const all = [8, 3, 5].map((ms) => log.append(draftOf('a'), ms).then(acknowledged));
  fixture.clock.advance(2);
  expect(await writes()).toEqual([]);
  expect(acknowledged).not.toHaveBeenCalled();
  fixture.clock.advance(1);
  await Promise.all(all);
  expect(await writes()).toEqual([3]);
});

it('an urgent audit entry is written together with those waiting in a batch, and the next entry starts a new batch timer', async () => {
  await Promise.all([log.append(draftOf('a'), 2), log.append(draftOf('b'))]);
  const later = log.append(draftOf('a'), 8);
  fixture.clock.advance(7);
  expect(await writes()).toEqual([2]);
  fixture.clock.advance(1);
  await later;
  expect(await writes()).toEqual([2, 1]);
});

it('closing the audit log writes the entries that were waiting to be batched', async () => {
  const waiting = log.append(draftOf('a'), 8);
  await log.close();
  expect(await waiting).toEqual({ leafIndex: 1 });
});
