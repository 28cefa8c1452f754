/** Tracks the jobs that have asked for a bound approval, so that it is withdrawn only when all of them are cancelled. */

import { WAITING_JOBS } from '../state/records/namespaces.ts';
import { RecordStore } from '../state/records/record-store.ts';
import type { StateStore } from '../state/sqlite/database.ts';
import type { OpenApproval } from './open-approvals.ts';
import { awaitStore } from './refusals.ts';

type JobEvent = keyof typeof WAITING_JOBS;

export class WaitingJobs {
  readonly #records: RecordStore;

  constructor(state: StateStore) {
    this.#records = new RecordStore(state);
  }

  /** Returns true the first time that the job asks. @throws Failure */
  join(open: OpenApproval, job: string): Promise<boolean> {
    return awaitStore(this.#mark('asked', open, job));
  }

  /** Returns true if no job needs the approval any more. @throws Failure */
  async leave(open: OpenApproval, job: string): Promise<boolean> {
    // Write first: of two jobs that are cancelled at once, the later one then sees both marks.
    await awaitStore(this.#mark('cancelled', open, job));
    return awaitStore(this.#areAllCancelled(open));
  }

  async #areAllCancelled(open: OpenApproval): Promise<boolean> {
    return this.#jobs('asked', open).isSubsetOf(this.#jobs('cancelled', open));
  }

  #jobs(event: JobEvent, { row }: OpenApproval): Set<string> {
    const marks = this.#records.list(WAITING_JOBS[event], { approvalId: row.id });
    return new Set(marks.map(({ job }) => job));
  }

  #mark(event: JobEvent, { row }: OpenApproval, job: string): Promise<boolean> {
    return this.#records.insert(WAITING_JOBS[event], { approvalId: row.id, job, notAfter: row.notAfter });
  }
}
