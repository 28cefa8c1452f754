import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import type { Attempt, EntryDraft } from '../entry/entry.ts';
import { BlockBuilder } from '../query/index/block.ts';
import type { Sequencer } from '../sequencer.ts';
import { rowOf } from '../write/batch.ts';
import { LogIndex } from './log-index.ts';

let fixture: AuditLogFixture;
beforeEach(() => {
  fixture = new AuditLogFixture();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await fixture.close();
});

const at = (token: string, performed: Attempt['performed'] = 'yes'): Attempt => ({
  token,
  performed,
  outcome: 'ok',
  micros: 1,
});
const use = (more: Partial<EntryDraft>): EntryDraft =>
  draftOf('api', {
    version: 1,
    generation: 3,
    attempts: [at('01')],
    output: { kind: 'signature', bytes: 64 },
    ...more,
  });
const DRAFTS = [
  use({ inputs: { expires: 9000 } }),
  use({ inputs: { expires: 5000, pinned: 1 }, attempts: [at('02', 'no'), at('01')] }),
  // No output was released, so there is nothing to expire.
  use({ attempts: [at('01', 'unknown')], output: undefined }),
  use({ version: 2 }),
  use({ key: 'another/key' }),
  use({ decision: 'deny', attempts: undefined }),
];
const sums = (times: number) => [
  {
    version: 1,
    token: '01',
    generation: 3,
    uses: 3 * times,
    unexpiring: 0,
    expiresAt: 9000,
    pinnedAt: expect.stringMatching(/Z$/),
  },
  { version: 2, uses: times, unexpiring: times, expiresAt: 0, pinnedAt: '' },
];

async function published(log: Sequencer): Promise<void> {
  const checkpoint = log.reader.getCheckpoint({ fresh: true });
  await new Promise(setImmediate);
  fixture.clock.advance(60_000);
  await checkpoint;
}

it('reports the same usage totals per key version before indexing, after it and after an index rebuild', async () => {
  const log = await fixture.open();
  for (const draft of DRAFTS) await log.append(draft);
  expect(await log.reader.versionUses('payments/jwt')).toMatchObject(sums(1));
  await published(log);
  for (const draft of DRAFTS) await log.append(draft);
  await published(log);
  expect(await log.reader.versionUses('payments/jwt')).toMatchObject(sums(2));
  await log.close();
  expect(await (await fixture.open()).reader.versionUses('payments/jwt')).toMatchObject(sums(2));
});

it('keeps key use totals in memory if the audit index cannot be written, and recomputes them at the next start', async () => {
  const log = await fixture.open();
  const save = vi.spyOn(LogIndex.prototype, 'save').mockImplementation(() => {
    throw new Error('the disk is full');
  });
  for (const times of [1, 2]) {
    for (const draft of DRAFTS) await log.append(draft);
    await published(log);
    expect(await log.reader.versionUses('payments/jwt')).toMatchObject(sums(times));
  }
  await log.close();
  expect(save).toHaveBeenCalledOnce();
  save.mockRestore();
  expect(await (await fixture.open()).reader.versionUses('payments/jwt')).toMatchObject(sums(2));
});

it('counts key uses that are logged while the index is being saved exactly once, and includes them in the next save', () => {
  const rows = [...DRAFTS, ...DRAFTS].map((draft, leaf) =>
    rowOf(
      { ...draft, v: 1, leaf, time: '2026-03-01T12:00:00.000Z', salt: '', seq: leaf, prev: '' },
      `hash ${leaf}`,
    ),
  );
  const index = new LogIndex(':memory:');
  const uses = () => index.versionUses('payments/jwt').reduce((sum, one) => sum + one.uses, 0);
  index.take(rows.slice(0, DRAFTS.length));
  const once = uses();
  expect(once).toBeGreaterThan(0);
  index.mark();
  index.take(rows.slice(DRAFTS.length));
  expect(uses()).toBe(2 * once);
  index.save();
  expect([index.size, index.lastHash, uses()]).toEqual([
    DRAFTS.length,
    `hash ${DRAFTS.length - 1}`,
    2 * once,
  ]);
  index.mark();
  index.save();
  expect([index.size, uses()]).toEqual([rows.length, 2 * once]);
  index.close();
});

it('still acknowledges, counts and finds an entry whose indexing throws', async () => {
  const log = await fixture.open();
  const add = vi.spyOn(BlockBuilder.prototype, 'add').mockImplementationOnce(() => {
    throw new Error('a mistake in a dimension');
  });
  await Promise.all(Array.from({ length: 200 }, () => DRAFTS.map((draft) => log.append(draft))).flat());
  expect(add.mock.results[0]?.type).toBe('throw');
  expect(await log.reader.versionUses('payments/jwt')).toMatchObject(sums(200));
  expect(await log.reader.query({ operation: 'log.open' })).toHaveLength(1);
});
