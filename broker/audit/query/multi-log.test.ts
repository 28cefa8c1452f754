import { afterAll, beforeAll, expect, it } from 'vitest';
import { signatureDraft } from '../../../test/fakes/audit/aged-log.ts';
import { AuditLogFixture } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { History } from '../history/history.ts';
import { mergedLog, originOf } from './multi-log.ts';
import { allPages, countAll } from './queries.ts';

const USES = { kind: 'key-use' };
const ORDER = [...'aabcacccbaabbbbbca'];
const fixtures = { a: new AuditLogFixture(), b: new AuditLogFixture(), c: new AuditLogFixture() };
const logs = [];

beforeAll(async () => {
  const open = {};
  for (const [origin, fixture] of Object.entries(fixtures)) {
    open[origin] = await fixture.open();
    logs.push({ origin, log: open[origin].reader.queries({}) });
  }
  for (const [i, origin] of ORDER.entries()) {
    for (const { clock } of Object.values(fixtures)) await clock.advance(1);
    await open[origin].append(signatureDraft('spiffe://example.org/api', `${i}`));
  }
});
afterAll(() => Promise.all(Object.values(fixtures).map((fixture) => fixture.close())));

it.each([1, 2, 5, 50])(
  "a query across several brokers' audit logs returns each entry once, in time order, in pages of %i",
  async (limit) => {
    for (const oldestFirst of [true, false]) {
      const pages = await Array.fromAsync(allPages(mergedLog(logs), USES, { limit, oldestFirst }));
      const origins = pages.flatMap(({ entries }) => entries.map(({ entry }) => originOf(entry)));
      expect(origins).toEqual(oldestFirst ? ORDER : ORDER.toReversed());
    }
  },
);

it('sums counts across logs', async () => {
  expect(await countAll(mergedLog(logs), USES, ['workload'])).toMatchObject({
    total: ORDER.length,
    groups: [{ count: ORDER.length }],
  });
});

it('a query across several audit logs reports a broker that could not be read, and names the log that was pruned', async () => {
  const pruned = { ...logs[1].log, page: async () => ({ start: { prunedBefore: 256 } }) };
  const history = new History([
    { ...logs[0], unread: ['c is missing'] },
    { origin: 'b', log: pruned },
  ]);
  expect(await history.gaps({ about: 'selected-logs' })).toMatchObject([
    { message: expect.stringMatching(/^b: .*pruned/) },
    { message: 'c is missing' },
  ]);
});
