import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit-log-fixture.ts';
import type { Attempt, EntryDraft } from '../entry/entry.ts';
import type { Sequencer } from '../sequencer.ts';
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
  // Nothing was released, so nothing of it lives.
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

it('uses of versions are the same before they are indexed, after that, and in an index that is built again', async () => {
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

it('they are read from the log where the index cannot be written', async () => {
  const log = await fixture.open();
  vi.spyOn(LogIndex.prototype, 'add').mockImplementation(() => {
    throw new Error('the disk is full');
  });
  for (const draft of DRAFTS) await log.append(draft);
  await published(log);
  expect(await log.reader.versionUses('payments/jwt')).toMatchObject(sums(1));
});

it('no entry is parsed for them while the index catches up with what was published', async () => {
  const log = await fixture.open();
  for (const draft of DRAFTS) await log.append(draft);
  const read = vi.spyOn(log.reader, 'read');
  const { add } = LogIndex.prototype;
  let meanwhile: Promise<unknown> | undefined;
  vi.spyOn(LogIndex.prototype, 'add').mockImplementationOnce(function (this: LogIndex, rows) {
    meanwhile = log.reader.versionUses('payments/jwt');
    add.call(this, rows);
  });
  await published(log);
  expect(await meanwhile).toMatchObject(sums(1));
  expect(read).not.toHaveBeenCalled();
});
