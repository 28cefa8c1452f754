/** Finds who approved changes. */

import { type Change, entriesOf, type Logs } from '../log-records.ts';

export interface Approved {
  /** The ids of the approvers whose votes the change used. Empty if it needed no approval. */
  readonly approvedBy: readonly string[];
  /** True if it needed approval, and some of the votes are pruned or in a log that was not read. */
  readonly hasUnknownApprovers: boolean;
}

const VOTES = {
  kind: 'approval',
  operation: ['Approvals.Approve', 'Approvals.CopyVote'],
  decision: 'allow',
  reason: '',
};
const IDS_PER_QUERY = 50;

export class Votes {
  readonly #byApproval: ReadonlyMap<unknown, Awaited<ReturnType<typeof entriesOf>>>;

  private constructor(votes: Awaited<ReturnType<typeof entriesOf>>) {
    this.#byApproval = Map.groupBy(votes, ({ detail }): unknown => detail.approval);
  }

  static async read(logs: Logs, changes: readonly Change[]): Promise<Votes> {
    const ids = [...new Set(changes.flatMap((change) => approvalIdOf(change) ?? []))];
    const votes = [];
    for (let i = 0; i < ids.length; i += IDS_PER_QUERY) {
      votes.push(...(await entriesOf(logs, { ...VOTES, approval: ids.slice(i, i + IDS_PER_QUERY) })));
    }
    return new Votes(votes);
  }

  /** @param entries those of one change. Only the member that was asked to make it cites the votes that counted. */
  of(entries: readonly Change[]): Approved {
    const citing = entries.find(({ detail }) => detail.approval?.votes !== undefined);
    const [id] = entries.flatMap((entry) => approvalIdOf(entry) ?? []);
    if (id === undefined) return { approvedBy: [], hasUnknownApprovers: false };
    const cited = citing?.detail.approval?.votes;
    const cast = this.#byApproval.get(id) ?? [];
    const counted = cited
      ? cast.filter(({ origin, leaf }) => origin === citing?.origin && cited.includes(leaf))
      : cast;
    const approvedBy = [...new Set(counted.flatMap(({ detail }) => detail.approver ?? []))];
    return { approvedBy, hasUnknownApprovers: counted.length < (cited?.length ?? 1) };
  }
}

export function approvalIdOf({ detail }: Change): string | undefined {
  const id = detail['approvalId'] ?? detail.approval?.id;
  return typeof id === 'string' ? id : undefined;
}
