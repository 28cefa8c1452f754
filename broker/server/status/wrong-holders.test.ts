import { expect, it, onTestFinished } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { RequestCounter } from '../../common/telemetry/request-counter.ts';
import { EarlierWrongHolders, wrongHolderAlarms } from './wrong-holders.ts';

it('raises a critical alarm for a credential that another holder presents', async () => {
  const requests = new RequestCounter();
  expect(wrongHolderAlarms(requests)).toEqual([]);
  requests.count('KeyUse.Sign', 'CREDENTIAL_WRONG_HOLDER');
  expect((await expectAlarm('credential-wrong-holder', wrongHolderAlarms(requests))).severity).toBe(
    'critical',
  );
});

it('finds a refusal from before the start in the audit log, and reports it for an hour', async () => {
  const fixture = new AuditLogFixture();
  onTestFinished(() => fixture.close());
  const audit = await fixture.open();
  const refuse = (reason, more = {}) => audit.append(draftOf('api', { decision: 'deny', reason, ...more }));
  await refuse('CREDENTIAL_WRONG_HOLDER');
  await refuse('EVIDENCE_REPLAYED', { operation: 'Attestation.RenewCertificate' });
  const earlier = new EarlierWrongHolders(audit.reader, fixture.clock);
  const requests = new RequestCounter();
  const [found, ...others] = await earlier.alarms(requests);
  expect([found.summary, others]).toEqual([expect.stringContaining('CREDENTIAL_WRONG_HOLDER'), []]);
  expect(await earlier.alarms(requests, [found])).toEqual([]);
  fixture.clock.jump(found.remedy.at(-1).untilMs - fixture.clock.now());
  expect(await earlier.alarms(requests)).toEqual([]);
});
