/** Builds the RATE_LIMITED errors of the policy's limits, which name the limit and say when it recovers. */

import type { Limit } from '../../../policy/decision.ts';
import { describeRate, limitName } from '../../../policy/rule/describe-limit.ts';
import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import { formatWait } from '../../common/format-span.ts';
import type { Exhaustion } from './rule-refusals.ts';

const MONTHS = 'January February March April May June July August September October November December'.split(
  ' ',
);

/** @param penaltyMs the block that this refusal has earned the workload, if any */
export function limitFailure({ limit, retryAfterMs, period }: Exhaustion, penaltyMs = 0): Failure {
  const name = limitName(limit);
  const which = `the limit ${limit.name ?? `of the rule ${name}`} (${describeRate(limit)})`;
  if (retryAfterMs === undefined) {
    return new Failure('RATE_LIMITED', `${which} ${whyNever(limit)}`, { metadata: { limit: name } });
  }
  const waitMs = Math.max(retryAfterMs, penaltyMs);
  const metadata = { limit: name, retry_after: retryAfter(waitMs) };
  const state = limit.unit === 'bytes' ? 'has too little left for this request' : 'is used up';
  if (limit.calendar === undefined || period === undefined) {
    return new Failure('RATE_LIMITED', `${which} ${state}: try again in ${formatWait(waitMs)}`, { metadata });
  }
  const recovery = period.isPostponed
    ? `: the next ${limit.calendar.unit} opens late, because the broker's clock is uncertain; try again in ${formatWait(waitMs)}, or ask an operator to run ${lastmile`clock show`}`
    : ` until ${localTime(period.resetsAt, limit.calendar.zone)} (in ${formatWait(waitMs)})`;
  return new Failure('RATE_LIMITED', `${which} ${state}${recovery}`, { metadata });
}

/** The error for a workload that is blocked before its limits are checked. */
export function probingFailure(waitMs: number): Failure {
  const message = `limits have refused too many requests of this workload: try again in ${formatWait(waitMs)}`;
  return new Failure('RATE_LIMITED', message, { metadata: { retry_after: retryAfter(waitMs) } });
}

function whyNever({ perMs, calendar, unit }: Limit): string {
  if (perMs !== undefined || calendar !== undefined) return 'is smaller than this request';
  if (unit === 'bytes') return 'has too little left for this request, and never recovers';
  return 'is used up, and never recovers';
}

function retryAfter(waitMs: number): string {
  return `${Math.max(1, Math.ceil(waitMs)) / 1000}s`;
}

/** Returns, for example, `1 February 2027, 00:00 Europe/Berlin`. It avoids `Intl`, which would make refusals slow. */
function localTime(at: number, zone: string): string {
  const local = Temporal.Instant.fromEpochMilliseconds(Math.ceil(at)).toZonedDateTimeISO(zone);
  const time = local.toPlainTime().toString({ smallestUnit: 'minute' });
  return `${local.day} ${MONTHS[local.month - 1]} ${local.year}, ${time} ${zone}`;
}
