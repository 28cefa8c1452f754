/** Carries the alarms whose causes a new broker process would not find again. */

import { egressAlarms } from '../../api/egress/parent/egress-alarms.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { AlarmId } from '../../common/alarms/kinds/table.ts';
import { markAlarms } from '../status/mark-alarms.ts';
import { wrongHolderAlarms } from '../status/wrong-holders.ts';
import type { BrokerComponents } from './parts.ts';

const OF_SINKS: readonly AlarmId[] = ['sink-entries-pruned', 'sink-entries-rejected'];
/** Only a person can tell that these are dealt with. Their remedies say to restart the broker then. */
const NEED_REVIEW: readonly AlarmId[] = [
  ...OF_SINKS,
  'credential-wrong-holder',
  'notifications-lost',
  'reconciliation-not-resumed',
  'state-ahead-of-log',
  'state-behind-log',
  'state-replay-incomplete',
];

/** Stores this run's alarms that need a review, and returns those from before a crash or an upgrade. */
export function unreviewedAlarms(parts: BrokerComponents): Alarm[] {
  const found = [
    ...parts.state.differences.alarms(),
    ...wrongHolderAlarms(parts.requests),
    ...parts.sinks.alarms(),
    ...egressAlarms(parts.pagesAndEgress.egress?.status()),
    ...parts.reconciling.alarms(),
  ].filter(({ id }) => NEED_REVIEW.includes(id));
  function isOpen({ id, about }: Alarm): boolean {
    if (!OF_SINKS.includes(id)) return true;
    return parts.configuration.current.audit.sinks.some(({ name }) => about.includes(name));
  }
  return parts.carried
    .untilStopRequest(found, isOpen)
    .map((one) => ({ ...one, summary: `in an earlier run of the broker: ${one.summary}` }));
}

/** Includes the PIN changes that failed before the start. */
export function workerAlarms({ tokens: { workers }, carried }: BrokerComponents): Alarm[] {
  const found = workers.alarms();
  const failed = found.filter(({ id }) => id === 'pin-change-failed');
  const isOpen = ({ about }: Alarm): boolean =>
    workers.tokens.some((token) => about.includes(token.name) && workers.pins.isUnattended(token));
  return [...new Set([...found, ...carried.whileOpen('pins', failed, isOpen)])];
}

/** Adds no earlier alarm, because `restoreMarks` has turned those back into marks. */
export function storedMarkAlarms({ tokens, pool, carried }: BrokerComponents): Alarm[] {
  return carried.whileOpen('marks', markAlarms(tokens.all, pool.marks), () => false);
}

/** Call before the first read of the alarms. The self-tests at startup neither encrypt nor try every algorithm. */
export function restoreMarks({ tokens, pool, carried }: BrokerComponents): void {
  for (const { about, marks = [] } of carried.earlierOf('marks')) {
    const token = tokens.all.find(({ name }) => about.includes(name));
    if (token === undefined) continue;
    for (const mark of marks) pool.marks.restore(token, mark);
  }
}

/** Alarms are stored when they are read, so call this at shutdown for the unread alarms. */
export function storeUnreadAlarms(parts: BrokerComponents): void {
  for (const read of [unreviewedAlarms, workerAlarms, storedMarkAlarms]) {
    try {
      read(parts);
    } catch (error) {
      parts.log('warn', 'cannot check some alarms before the stop', { error: String(error) });
    }
  }
}
