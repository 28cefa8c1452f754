/** Builds the alarms about witnesses. Having none is a risk that can be accepted, but one that fails is a fault. */

import { type Alarm, alarm } from '../../common/alarms/alarm.ts';

const CONFIGURE = 'docs/guides/witnesses.md#configure-the-broker';
const TROUBLESHOOT = 'docs/guides/witnesses.md#troubleshoot';
const NOT_WITNESSED = 'log is not witnessed: it proves nothing against the holder of its key';

const STEPS = {
  'witness-conflict': { page: TROUBLESHOOT, note: "check the log against the witness's checkpoint" },
  'witness-failing': {
    page: TROUBLESHOOT,
    note: 'restore access to the witness, or register the log with it',
  },
  'witness-lacks-next-key': {
    page: 'docs/guides/rotate-log-key.md',
    note: 'register the next key with the witness',
  },
} as const;

export type WitnessAlarmId = keyof typeof STEPS;

export function witnessAlarm(id: WitnessAlarmId, name: string, problem: string): Alarm {
  return alarm(id, { about: [name], summary: `the witness ${name} ${problem}`, remedy: [STEPS[id]] });
}

export function noWitnessAlarm(): Alarm {
  return alarm('log-not-witnessed', {
    summary: NOT_WITNESSED,
    remedy: [{ page: CONFIGURE, note: 'add a witness' }],
  });
}

export function missingQuorumAlarm(witnessedSize: number): Alarm {
  const partly = `log is not witnessed beyond its first ${witnessedSize} entries: too few witnesses cosign`;
  return alarm('witness-quorum-missing', {
    summary: witnessedSize === 0 ? NOT_WITNESSED : partly,
    remedy: [{ page: TROUBLESHOOT, note: 'get a quorum of the configured witnesses to cosign' }],
  });
}
