import { expect, onTestFinished, test } from 'vitest';
import { AuditLogFixture } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { type FindingDetail, findingEntry } from '../../incident/findings/records.ts';
import { findingsOf } from './log-records.ts';

test('a finding that the broker acknowledged itself is not reported as open', async () => {
  const fixture = new AuditLogFixture();
  onTestFinished(() => fixture.close());
  const log = await fixture.open();
  for (const more of [{ id: 'a', expected: 'pinned' }, { id: 'b' }])
    await log.append(findingEntry({ signal: 'new-measurement', key: '', ...more } as FindingDetail));
  const findings = await findingsOf([{ origin: 'a', log: log.reader.queries() }], []);
  expect(findings.map(({ acknowledged }) => acknowledged?.reason).sort()).toEqual(['pinned', undefined]);
});

test.each([true, undefined])(
  'an acknowledged anomaly finding is reported as misuse only if the acknowledgement says so (misuse: %s)',
  async (misuse) => {
    const fixture = new AuditLogFixture();
    onTestFinished(() => fixture.close());
    const log = await fixture.open();
    await log.append(findingEntry({ id: 'a', signal: 'canary', key: '' } as FindingDetail));
    const closing = {
      leaf: 99,
      outcome: 'done',
      operation: 'Admin.AcknowledgeAnomalies',
      detail: { ids: ['a'], misuse },
    };
    const findings = await findingsOf([{ origin: 'a', log: log.reader.queries() }], [closing]);
    expect(findings).toMatchObject([{ acknowledged: { leaf: 99 }, misuse: misuse === true }]);
  },
);
