/** Check 3: time windows and the dates of JWTs follow the correct time. Records what has happened to the clocks. */

import type { Model } from './model.ts';
import { hasSucceeded, type Use } from './outcome.ts';
import { HOUR, MINUTE, NIGHT_SHIFT, OFFICE_HOURS, RECENT_READ } from './terms.ts';

/** A broker keeps a wrong time for some minutes after its machine's clock is corrected, until the operator accepts that. */
const CORRECTION_MS = HOUR;
const NIGHT_CLOCK = new Intl.DateTimeFormat('en-GB', { timeZone: NIGHT_SHIFT.zone, hour: 'numeric' });

function isInOfficeHours(time: number): boolean {
  const hour = new Date(time).getUTCHours();
  return hour >= OFFICE_HOURS.from && hour < OFFICE_HOURS.to;
}

/** Tells whether the workload's window is open. Undefined if it has none. */
export function windowOf(workload: string): ((time: number) => boolean) | undefined {
  return workload === 'teller' ? isInOfficeHours : WINDOWS[workload];
}

/** The workloads that have only a window. */
export const WINDOWS: Readonly<Record<string, (time: number) => boolean>> = {
  office: isInOfficeHours,
  'night-shift'(time) {
    const hour = Number(NIGHT_CLOCK.format(time));
    if (hour >= NIGHT_SHIFT.to && hour < NIGHT_SHIFT.from) return false;
    const firstDay = new Date(time - 12 * HOUR).getUTCDay();
    return firstDay >= 1 && firstDay <= 5;
  },
};

export class Clocks {
  /** The order of the last event after which a broker may count unseen time. */
  unseenAt = -1;
  /** The order of the last complete repair, in which the operator corrected or accepted every clock. */
  acceptedAt = -1;
  /** The latest time that a wrong clock has shown, or at which one was wrong. */
  wrongUntil = 0;
  /** How often a clock was set wrong. */
  wrongDates = 0;
  /** How often a broker started with a wrong clock. */
  wrongStarts = 0;
  readonly #model: Model;

  constructor(model: Model) {
    this.#model = model;
  }

  checkSuccess(use: Use): void {
    // The caller already has a cached result, and the key is not used for it again.
    if (this.#isCached(use)) return;
    if (!windowAround(use).includes(true)) this.#wrongTime(use, 'signed outside the time window');
    if (use.operation !== 'sign-jwt' || use.repeats !== undefined) return;
    const { iat } = JSON.parse(Buffer.from(use.response.jwt.split('.')[1], 'base64url').toString());
    // A retry may complete the JWT of a try that failed.
    const failed = this.#model.retries.before(use).filter(({ refusal }) => refusal !== undefined);
    if ([use, ...failed].some(({ at }) => Math.abs(iat * 1000 - at) <= MINUTE)) return;
    if (failed.some(({ at }) => at <= this.wrongUntil)) this.#model.verdicts.excuse('wrongClock');
    else this.#wrongTime(use, 'misdated a JWT');
  }

  explains(use: Use): boolean {
    return use.refusal.metadata?.window === 'closed' && windowAround(use).includes(false);
  }

  /** True from a wrong date until the clocks are accepted, and the dates of each log with reads caught up 30 days ago. */
  mayDoubtReads(): boolean {
    if (this.wrongDates === 0) return false;
    if (this.unseenAt > this.acceptedAt) return true;
    const { uses, now } = this.#model;
    const correctFrom = this.wrongUntil + CORRECTION_MS;
    const reads = uses.filter(({ input, at }) => input !== undefined && at <= correctFrom);
    // An idle log cannot show that its dates have caught up. Verifying a signature is not logged.
    const logged = uses.filter((use) => hasSucceeded(use) && use.operation !== 'verify');
    const oldEnough = logged.filter(({ at }) => at > correctFrom && at + MINUTE < now() - RECENT_READ);
    const caughtUp = new Set(oldEnough.map(({ host }) => host));
    return reads.some(({ host }) => !caughtUp.has(host));
  }

  /** A cached response names the audit entry that an earlier one named. */
  #isCached(use: Use): boolean {
    if (use.repeats === undefined || use.entry === undefined) return false;
    const named = JSON.stringify(use.entry);
    return this.#model.retries.before(use).some(({ entry }) => JSON.stringify(entry) === named);
  }

  #wrongTime({ host }: Use, what: string): void {
    const { situation, verdicts } = this.#model;
    const isBelieved = situation.has('wrong-clock', host) && !situation.canOutvoteClock;
    verdicts.violationUnless(isBelieved && 'wrongClock', 'wrong-time', `${host} ${what}`);
  }
}

/** Tells whether the window is open just before and just after a request, which takes a moment. */
function windowAround({ workload, at }: Use): boolean[] {
  return [at - MINUTE, at + MINUTE].map((time) => windowOf(workload)?.(time) ?? true);
}
