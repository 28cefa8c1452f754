import { afterEach, beforeEach, expect, it } from 'vitest';
import { AuditLogFixture } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { auditedChange } from '../../../audit/entry/audited-change.ts';
import type { EntryDraft } from '../../../audit/entry/entry.ts';
import type { Sequencer } from '../../../audit/sequencer.ts';
import type { Logs } from '../log-records.ts';
import { doneChanges, findAccessChanges } from './access-changes.ts';

const OWN = { subject: 'lastmile', decision: 'allow' } as const;
const SINCE = new Date(0).toISOString();
let fixtures: AuditLogFixture[];
let log: Sequencer;

beforeEach(async () => {
  fixtures = [new AuditLogFixture(), new AuditLogFixture()];
  log = await fixtures[0]!.open();
});
afterEach(() => Promise.all(fixtures.map((fixture) => fixture.close())));

const manifest = (detail: EntryDraft['detail'], to = log) =>
  to.append({ ...OWN, kind: 'software-generation', operation: 'start', performed: 'yes', detail });

async function listed(...more: Logs) {
  const logs = [{ origin: 'a', log: log.reader.queries() }, ...more];
  const changes = await findAccessChanges(logs, SINCE, await doneChanges(logs, SINCE));
  return changes.flatMap(({ change }) => change.detail['differences'] ?? []);
}

it('lists changed trust files, but no plain restart and no refreshed bundle', async () => {
  await manifest({ trustBundle: '1', trustFiles: { a: '1', b: '1' } });
  await manifest({ trustBundle: '2', trustFiles: { a: '1', b: '1' } });
  await manifest({ trustBundle: '2', trustFiles: { a: '2', c: '1' } });
  expect(await listed()).toEqual(['a changed', 'b removed', 'c added']);
});

it('uses the combined digest of entries without `trustFiles`, and lists no change of format', async () => {
  await manifest({ trustBundle: '1' });
  await manifest({ trustBundle: '2' });
  await manifest({ trustBundle: '2', trustFiles: { a: '1' } });
  expect(await listed()).toEqual(['a trust bundle or people_ca changed']);
});

it('lists the edits of lastmile.yaml, whoever reloaded them', async () => {
  await manifest({ configuration: 'first' });
  for (const by of ['file change', 'spiffe://example.org/operator']) {
    const detail = { by, changes: `keys of ${by}` };
    await auditedChange(log, { ...OWN, kind: 'method', operation: 'configure', detail }, () =>
      manifest({ configuration: by }),
    );
  }
  await manifest({ configuration: 'restarted' });
  expect(await listed()).toEqual([
    'keys of file change',
    'keys of spiffe://example.org/operator',
    'lastmile.yaml changed',
  ]);
});

it.each([
  ['a restored log with its predecessor', 'a', ['a changed']],
  ['no broker with another', undefined, []],
])('compares %s', async (_name, origin, differences) => {
  const other = await fixtures[1]!.open();
  await manifest({ trustFiles: { a: '1' } });
  fixtures[1]!.clock.jump(1000);
  if (origin)
    await other.append({
      ...OWN,
      kind: 'log',
      operation: 'log.restore',
      detail: { predecessor: { origin } },
    });
  await manifest({ trustFiles: { a: '2' } }, other);
  expect(await listed({ origin: 'b', log: other.reader.queries() })).toEqual(differences);
});
