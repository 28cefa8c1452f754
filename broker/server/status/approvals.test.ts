import { expect, it } from 'vitest';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { approvalAlarms } from './approvals.ts';

const HOUR = 3_600_000;
const backlog = () => ({ since: 0 });

it('reports a request that has been pending for over four hours', async () => {
  expect(approvalAlarms({ backlog }, 4 * HOUR)).toEqual([]);
  await expectAlarm('approvals-waiting', approvalAlarms({ backlog }, 4 * HOUR + 1));
});

it('leaves it to a person to accept a changed state', async () => {
  const { remedy } = await expectAlarm(
    'approvals-stopped',
    approvalAlarms({ backlog, stopped: 'edited' }, 0),
  );
  expect(remedy).toMatchObject([{ when: expect.any(String) }]);
});
