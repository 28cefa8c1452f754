import type {
  ApprovalRequirement,
  ApprovalUse,
} from '../../../broker/approvals/request/approval-requirement.ts';
import { canonicalize } from '../../../broker/audit/entry/canonical.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';

/** Fake approvers, whose approval covers only the exact request. */
export class People {
  readonly asked: ApprovalRequirement[] = [];
  readonly #approved = new Map<string, number>();

  async take(approvalRequirement: ApprovalRequirement): Promise<ApprovalUse> {
    const act = canonicalize(JSON.parse(JSON.stringify(approvalRequirement)));
    const uses = this.#approved.get(act) ?? 0;
    if (uses === 0) {
      this.asked.push(approvalRequirement);
      throw new Failure('APPROVAL_REQUIRED', 'missing', { metadata: { approval: `a-${this.asked.length}` } });
    }
    this.#approved.set(act, uses - 1);
    return {
      id: 'a-1',
      use: 1,
      votes: [4],
      isEmergency: false,
      record: { id: 'a-1', votes: [4] },
      rejectionReason: () => undefined,
      keep: () => undefined,
      release: async () => void this.#approved.set(act, uses),
    };
  }

  approve(approvalRequirement: ApprovalRequirement | undefined): void {
    this.#approved.set(canonicalize(JSON.parse(JSON.stringify(approvalRequirement))), 1);
  }

  get left(): number {
    return [...this.#approved.values()].reduce((sum, uses) => sum + uses, 0);
  }
}
