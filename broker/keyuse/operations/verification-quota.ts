/** Bounds pending `verify` requests, so that they cannot starve the broker's checks of new signatures. */

import { Failure } from '../../common/errors/failure.ts';
import { Refused, type Use } from '../use.ts';

const MAX_VERIFICATIONS = 512;
const MAX_VERIFICATIONS_PER_WORKLOAD = 128;
const MAX_VERIFICATION_BYTES = 16 * 1024 * 1024;

/** Counts pending verifications in total and per workload. */
export class VerificationQuota {
  readonly #byWorkload = new Map<string, number>();
  #count = 0;
  #bytes = 0;

  /** Returns the function that frees the slot. @throws Refused if the quota is full (BUSY) or the call has ended */
  admit(use: Use, bytes: number): () => void {
    const { id } = use.caller.identity.spiffeId;
    const mine = this.#byWorkload.get(id) ?? 0;
    if (use.call.aborted) throw new Refused(use, new Failure('CANCELLED', 'the caller went away'));
    if (performance.now() >= use.call.deadline)
      throw new Refused(use, new Failure('DEADLINE_EXCEEDED', 'the deadline passed'));
    if (
      mine >= MAX_VERIFICATIONS_PER_WORKLOAD ||
      this.#count >= MAX_VERIFICATIONS ||
      this.#bytes + bytes > MAX_VERIFICATION_BYTES
    ) {
      throw new Refused(use, new Failure('BUSY', 'too many signatures wait to be verified'));
    }
    this.#byWorkload.set(id, mine + 1);
    this.#count++;
    this.#bytes += bytes;
    return () => {
      this.#count--;
      this.#bytes -= bytes;
      const left = (this.#byWorkload.get(id) ?? 1) - 1;
      if (left === 0) this.#byWorkload.delete(id);
      else this.#byWorkload.set(id, left);
    };
  }
}
