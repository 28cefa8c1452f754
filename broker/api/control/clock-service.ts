/** Reports the broker's clock and implements Admin.AcceptClock, which declares the system time correct. */

import type { Failure } from '../../common/errors/failure.ts';
import { type OperatorMethods, requireReason } from './operator-methods.ts';

export interface OperatorClock {
  /** Returns Unix time in milliseconds. */
  now(): number;
  /** Returns the maximum error of `now` in milliseconds, or Infinity if it is unknown. */
  uncertaintyMs(): number;
  /** A clock that never steps needs neither of these. See `BrokerClock`. */
  unseenMs?(): number;
  datingFailure?(): Failure | undefined;
  accept(): void;
}

export function describeClock(clock: OperatorClock): {
  readonly now: string;
  readonly machine: string;
  readonly inDoubt: boolean;
  readonly doubtMs: number;
  readonly unseenMs: number;
  readonly datingProblem: string;
} {
  const uncertaintyMs = clock.uncertaintyMs();
  return {
    now: new Date(clock.now()).toISOString(),
    machine: new Date().toISOString(),
    inDoubt: uncertaintyMs > 0,
    doubtMs: Number.isFinite(uncertaintyMs) ? uncertaintyMs : 0,
    unseenMs: clock.unseenMs?.() ?? 0,
    datingProblem: clock.datingFailure?.()?.message ?? '',
  };
}

/** Accepting the clock can open or close time windows, so it is audited with the times before and after. */
export function serveClock({ serve, change, position }: OperatorMethods, clock: OperatorClock): void {
  serve('Admin', 'AcceptClock', async ({ reason }, permission) => {
    requireReason(reason);
    const before = describeClock(clock);
    const detail = {
      why: reason,
      clock: before.now,
      machine: before.machine,
      doubtMs: before.inDoubt && before.doubtMs === 0 ? 'unknown' : before.doubtMs,
      unseenMs: before.unseenMs,
    };
    const { value, leafIndex } = await change(permission, detail, () => {
      clock.accept();
      return describeClock(clock);
    });
    return { clock: value, log: position(leafIndex) };
  });
}
