import { expect, it } from 'vitest';
import { expectAlarm } from '../../../test/fakes/alarms.ts';
import { RequestCounter } from '../../common/telemetry/request-counter.ts';
import { wrongHolderAlarms } from './wrong-holders.ts';

it('raises a critical alarm for a credential that another holder presents', async () => {
  const requests = new RequestCounter();
  expect(wrongHolderAlarms(requests)).toEqual([]);
  requests.count('KeyUse.Sign', 'CREDENTIAL_WRONG_HOLDER');
  expect((await expectAlarm('credential-wrong-holder', wrongHolderAlarms(requests))).severity).toBe(
    'critical',
  );
});
