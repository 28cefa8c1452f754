import { afterEach, expect, it } from 'vitest';
import { AuditLogFixture } from '../../../test/fakes/audit/audit-log-fixture.ts';
import type { EntryDraft } from '../entry/entry.ts';
import { useTotals } from './use-totals.ts';

const API = 'spiffe://example.org/api';
const asked = { key: 'app/k', version: 2, since: undefined, before: undefined, isVisible: () => true };
const { signal } = new AbortController();
let fixture: AuditLogFixture;
afterEach(() => fixture.close());

async function logOf(drafts: readonly Partial<EntryDraft>[]) {
  fixture = new AuditLogFixture();
  const log = await fixture.open();
  const use = { kind: 'key-use', subject: API, operation: 'encrypt', key: 'app/k', version: 2 } as const;
  await Promise.all(
    drafts.map((more) => log.append({ ...use, decision: 'allow', performed: 'yes', ...more })),
  );
  return log.reader;
}

it("totals a key version's successful and failed uses by operation, ignoring other versions, denials and idempotent retries", async () => {
  const prepared = (version: number) =>
    ({ kind: 'method', operation: 'Admin.PrepareKeyVersion', detail: { settings: { version } } }) as const;
  const log = await logOf([
    { operation: 'not read' },
    prepared(2),
    {},
    prepared(3),
    {},
    { performed: 'unknown', reason: 'TOKEN_UNREACHABLE' },
    { reason: 'KEY_UNUSABLE' },
    { performed: 'no', repeats: 2 },
    { decision: 'deny', performed: 'no' },
    { version: 1 },
    { key: 'app/other' },
    { operation: 're-encrypt', version: 3, inputs: { pinned: 2 } },
  ]);
  expect((await useTotals(log, asked, Number.POSITIVE_INFINITY, signal)).totals).toMatchObject([
    { workload: API, operation: 're-encrypt', released: 1, failed: 0 },
    { workload: API, operation: 'encrypt', released: 2, failed: 2 },
  ]);
  for (const none of [{ since: '2999-01-01T00:00:00.000Z' }, { isVisible: () => false }])
    expect((await useTotals(log, { ...asked, ...none }, 0, signal)).totals).toEqual([]);
});

it.each([
  ['the time budget runs out', 0, 1],
  ['there are many workloads', Number.POSITIVE_INFINITY, 1200],
])(
  'key use totals add up correctly across two result pages when the first page ends because %s',
  async (_why, stopAt, workloads) => {
    const log = await logOf(Array.from({ length: 1200 }, (_, i) => ({ subject: `${API}${i % workloads}` })));
    const first = await useTotals(log, asked, stopAt, signal);
    const second = await useTotals(log, { ...asked, before: first.continueBefore }, stopAt, signal);
    expect(second.continueBefore).toBeUndefined();
    expect([...first.totals, ...second.totals].reduce((sum, { released }) => sum + released, 0)).toBe(1200);
  },
);

it('stops reading at the creation of a key whose first version is not 1', async () => {
  const created = {
    kind: 'method',
    operation: 'Admin.CreateKey',
    detail: { settings: { version: 2 } },
  } as const;
  const log = await logOf([{ operation: 'not read' }, created, {}]);
  const { totals } = await useTotals(log, asked, Number.POSITIVE_INFINITY, signal);
  expect(totals).toMatchObject([{ operation: 'encrypt', released: 1 }]);
});
