/** Adds the charges of dry-run rules to a reservation, because such a rule may share a named limit with enforced ones. */

import type { Allowance, DryRunOutcome } from '../../../policy/decision.ts';
import type { Performed } from '../../proto/reasons.ts';
import type { Admission } from './rate-limits/memory-limits.ts';
import type { Releases } from './releases.ts';
import type { UseReservation } from './reservation.ts';

type Admitted = Admission & { readonly ok: true };

export class DryRunReservation implements UseReservation {
  /** The reservation of the deciding rule. */
  readonly enforced: UseReservation;
  readonly rule: string;
  readonly allowance: Allowance | undefined;
  readonly charges: UseReservation['charges'];
  readonly guards: UseReservation['guards'];
  readonly approval: UseReservation['approval'];
  readonly record: UseReservation['record'];
  observed: readonly DryRunOutcome[] = [];
  readonly #releases: Releases;
  readonly #unsettled: Admitted[] = [];

  constructor(enforced: UseReservation, releases: Releases) {
    this.enforced = enforced;
    this.rule = enforced.rule;
    this.allowance = enforced.allowance;
    this.charges = enforced.charges;
    this.guards = enforced.guards;
    this.approval = enforced.approval;
    this.record = enforced.record;
    this.#releases = releases;
  }

  add(admission: Admitted): void {
    this.#unsettled.push(admission);
  }

  reserve(contentSha256: () => Uint8Array, token: string): Promise<void> | undefined {
    return this.enforced.reserve(contentSha256, token);
  }

  async settle(performed: Performed): Promise<void> {
    const admissions = this.#unsettled.splice(0);
    await this.enforced.settle(performed);
    if (performed === 'no') await this.#release(admissions);
  }

  async #release(admissions: readonly Admitted[]): Promise<void> {
    for (const admission of admissions) admission.release();
    const writes = admissions.flatMap(({ returns }) => returns ?? []);
    // `Releases` has reported the error.
    await this.#releases.write(writes).catch(() => undefined);
  }
}
