import { expect, it } from 'vitest';
import { AgedLog } from '../../../../test/fakes/audit/aged-log.ts';
import { draftOf } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { parseEntry } from '../../entry/entry-format.ts';
import { BatchBuilder } from '../../write/batch.ts';
import { lastUseAfter } from './last-use.ts';
import { formatSnapshot, parseSnapshot } from './snapshot.ts';
import { SubjectHeads } from './subject-heads.ts';

const DENIAL = draftOf('api', { decision: 'deny' });
const HEAD = { subject: DENIAL.subject, seq: 7, head: 'A'.repeat(43), leaf: 7 };
const throughSnapshot = (head: object) =>
  [...parseSnapshot(8, Buffer.concat([...formatSnapshot(8, [head])]))].flat();

it("an entry names its subject's latest key use, even after that was pruned and the broker crashed", async () => {
  const aged = new AgedLog();
  const first = await aged.begin(draftOf('api'), DENIAL);
  await first.retention.run();
  expect(first.reader.prunedBefore).toBe(256);
  aged.storage = aged.storage.afterCrash('promised');
  const log = await aged.reopen();
  const lastUseOf = async (draft: object) =>
    parseEntry(await log.reader.getEntry((await log.append(draft)).leafIndex)).lastUse;
  expect(await lastUseOf(DENIAL)).toBe(2);
  expect(await lastUseOf(draftOf('newcomer'))).toBe(-1);
  await log.close();
});

it('an entry or a snapshot without `lastUse` counts as a possible key use', () => {
  expect(lastUseAfter(DENIAL, 7)).toBe(7);
  const heads = new SubjectHeads();
  heads.set(throughSnapshot(HEAD)[0]);
  const builder = new BatchBuilder(8, heads);
  builder.add(DENIAL, 0);
  expect(parseEntry(builder.seal().body.subarray(2)).lastUse).toBe(7);
});

it.each([8, -2, '3', null])('a snapshot with the impossible latest use %j is damaged', (lastUse) => {
  expect(() => throughSnapshot({ ...HEAD, lastUse })).toThrow('damaged');
});
