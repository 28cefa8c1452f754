/** The workloads whose budgets last a quarter or a year. */

export const LONG_PERIOD_MAX = 2;
const MONTHS: Readonly<Record<string, number>> = { quarterly: 3, yearly: 12 };

/** Numbers the period of the workload's budget that contains `time`. Undefined for other workloads. */
export function longPeriodOf(workload: string, time: number): number | undefined {
  if (!(workload in MONTHS)) return undefined;
  const date = new Date(time);
  return Math.floor((12 * date.getUTCFullYear() + date.getUTCMonth()) / MONTHS[workload]);
}
