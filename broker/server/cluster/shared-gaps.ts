/** Replicates accepted gaps, and repeats each in this broker's audit log, so that its copies and backups have it too. */

import { gapRequest } from '../../api/control/audit/gap-approval.ts';
import type { GapRecord } from '../../api/control/audit/gap-service.ts';
import type { Clearance } from '../../approvals/governed-change.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { ACCEPTED_GAP, acceptedGapsIn, contains, copiedGapEntry } from '../../audit/query/accepted-gaps.ts';
import type { AcceptedGap } from '../../audit/query/queries.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import type { ApprovalStore } from '../../state/tables/approval-rows.ts';
import { type GapAcceptance, GapRows } from '../../state/tables/gap-rows.ts';
import { checkShownApproval, signedApproval } from '../policy/cluster/approval-check.ts';
import { acceptedPolicy, type OwnText } from './membership-approval.ts';

interface SharedGapsOptions {
  readonly cluster: Pick<Cluster, 'catchUp' | 'watch'>;
  readonly store: StateStore;
  readonly votes: Pick<ApprovalStore, 'find' | 'votes'>;
  readonly audit: Pick<AuditLog, 'append'> & { readonly reader: Pick<LogReader, 'queries' | 'history'> };
}

export class SharedGaps implements GapRecord, Disposable {
  readonly #options: SharedGapsOptions;
  readonly #rows: GapRows;
  readonly #watching: Disposable;
  /** The intervals that this broker's log is known to cover. */
  #logged: readonly AcceptedGap[] = [];
  #isLogging = false;

  constructor(options: SharedGapsOptions) {
    this.#options = options;
    this.#rows = new GapRows(options.store);
    options.audit.reader.history.includeSharedGaps(() => this.#rows.all());
    // The next poll repeats a failed attempt, and `status` reports a log that cannot be written.
    this.#watching = options.cluster.watch(() => void this.#logNewGaps().catch(() => undefined));
  }

  async read(): ReturnType<GapRecord['read']> {
    const { cluster, store } = this.#options;
    await cluster.catchUp();
    const policy = await acceptedPolicy(store);
    if (policy === undefined) {
      throw new Failure('CONFLICT', 'the cluster has no policy yet', { because: 'policy-unavailable' });
    }
    return { gaps: this.#rows.all(), policy };
  }

  async add(gap: AcceptedGap, clearance: Clearance): Promise<void> {
    const { store, votes } = this.#options;
    const approval = await signedApproval(votes, clearance);
    clearance.recheck();
    await portOf(GapRows, store).accept({ gap, approval });
  }

  [Symbol.dispose](): void {
    this.#watching[Symbol.dispose]();
  }

  async #logNewGaps(): Promise<void> {
    if (this.#isLogging || this.#unlogged().length === 0) return;
    const { audit } = this.#options;
    this.#isLogging = true;
    try {
      this.#logged = await acceptedGapsIn(audit.reader.queries());
      for (const gap of this.#unlogged()) {
        await audit.append(copiedGapEntry(gap));
        this.#logged = [...this.#logged, gap];
      }
      audit.reader.history.refresh();
    } finally {
      this.#isLogging = false;
    }
  }

  #unlogged(): AcceptedGap[] {
    return this.#rows.all().filter((gap) => !this.#logged.some((one) => contains(one, gap)));
  }
}

/** Implements `GapReview`. It keeps no list of used approvals, because accepting an interval again has no effect. */
export async function reviewGapAcceptance(
  store: StateStore,
  acceptance: GapAcceptance,
  ownText?: OwnText,
): Promise<string | undefined> {
  const policy = await acceptedPolicy(store, ownText);
  if (policy === undefined) return "precedes the cluster's first policy";
  // The sender chooses the whole argument, which may be null.
  if (!ACCEPTED_GAP.safeParse(acceptance?.gap).success) return 'is malformed';
  return checkShownApproval(policy, acceptance.approval, () => gapRequest(acceptance.gap));
}
