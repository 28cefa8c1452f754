import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ChangeApprovals } from '../../../broker/approvals/governed-change.ts';
import type {
  ApprovalRequirement,
  ApprovalUse,
} from '../../../broker/approvals/request/approval-requirement.ts';
import { canonicalize } from '../../../broker/audit/entry/canonical.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';
import { PolicyHistory, policyHash } from '../../../broker/server/policy/history.ts';
import { PolicyHolder } from '../../../broker/server/policy/policy-holder.ts';
import { RecoveryHold } from '../../../broker/server/policy/recovery-hold.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { asPort } from '../../../broker/state/sqlite/port.ts';
import { PolicyRows, type PolicyStore } from '../../../broker/state/tables/policy-rows.ts';
import { FakePolicyLog } from '../policy/fake-policy-log.ts';

export const ALICE = 'spiffe://example.org/human/alice';
export const BOB = 'spiffe://example.org/human/bob';
const KEYS = ['11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo', '8cX41WaGXcaVRbp4OU-ue2sWEOvCxRPfvsVB1ZDwVlg'];

const GOVERNANCE = 'governance: { approvals: 2, of: security, within: 1d }\n';
/** Returns a policy with one rule that allows `operations`. By default, changing it needs two approvals. */
export function policy(operations: string, governance: string = GOVERNANCE): string {
  return `version: 1
approvers:
${['anna', 'ben']
  .map(
    (id, i) => `  - id: ${id}
    keys: [{ method: jws, publicKey: '{"kty":"OKP","crv":"Ed25519","x":"${KEYS[i]}"}' }]
    spiffeId: spiffe://example.org/human/${id}
`,
  )
  .join('')}groups: { security: [anna, ben] }
${governance}rules:
  - id: signs
    workloads: [spiffe://example.org/w]
    keys: [k]
    operations: [${operations}]
`;
}
export const ONE: string = policy('sign');
export const TWO: string = policy('sign, verify');
export const UNGOVERNED: string = policy('sign', '');
export const hashOf = (text: string): string => policyHash(Buffer.from(text));

/** Fake approvers. An approval matches only an identical requirement, ignoring `why`. */
export class People implements ChangeApprovals {
  readonly asked: ApprovalRequirement[] = [];
  /** Calls of `take`. */
  taken = 0;
  /** If set, rejects every approval, including one in use. */
  rejection: Failure | undefined;
  readonly #ids: string[] = [];
  readonly #approved = new Map<string, number>();

  async requestApproval(approvalRequirement: ApprovalRequirement) {
    // The stated reason is not part of the signed document.
    const act = canonicalize(JSON.parse(JSON.stringify({ ...approvalRequirement, why: undefined })));
    if (!this.#ids.includes(act)) {
      this.#ids.push(act);
      this.asked.push(approvalRequirement);
    }
    const id = `a-${this.#ids.indexOf(act) + 1}`;
    return { id, isApproved: this.left(id) > 0 };
  }

  async openWithAnyContent() {
    return this.asked;
  }

  async isApproved({ content, requester }: ApprovalRequirement) {
    return this.asked.some(
      (one, i) =>
        one.requester === requester &&
        canonicalize(one.content) === canonicalize(content) &&
        this.left(`a-${i + 1}`) > 0,
    );
  }

  async take(approvalRequirement: ApprovalRequirement): Promise<ApprovalUse> {
    this.taken++;
    const { id } = await this.requestApproval(approvalRequirement);
    const uses = this.#approved.get(id) ?? 0;
    if (uses === 0) {
      throw new Failure('APPROVAL_REQUIRED', 'approvals are missing', { metadata: { approval: id } });
    }
    this.#approved.set(id, uses - 1);
    return {
      id,
      use: 1,
      votes: [7, 8],
      isEmergency: false,
      record: { id, votes: [7, 8] },
      rejectionReason: () => this.rejection,
      keep: () => undefined,
      release: async () => void this.#approved.set(id, (this.#approved.get(id) ?? 0) + 1),
    };
  }

  approve(id: string): void {
    this.#approved.set(id, 1);
  }

  left(id: string): number {
    return this.#approved.get(id) ?? 0;
  }
}

/** A file-backed PolicyHolder with its audit log, state and approvers. The file initially contains `ONE`. */
export class GovernanceFixture {
  readonly directory: string;
  readonly log = new FakePolicyLog();
  readonly people = new People();
  rows = new PolicyRows(new StateStore(':memory:'));
  /** Wraps the store for the next holder. */
  reach: (store: PolicyStore) => PolicyStore = (store) => store;
  #holder: PolicyHolder | undefined;

  private constructor(directory: string) {
    this.directory = directory;
  }

  static async make(): Promise<GovernanceFixture> {
    const fixture = new GovernanceFixture(await mkdtemp(join(tmpdir(), 'policy-governance-')));
    await writeFile(fixture.file, ONE);
    return fixture;
  }

  get file(): string {
    return join(this.directory, 'policy.yaml');
  }

  /** Simulates a broker restart: closes the previous holder and opens a new one. */
  async open(approvals: () => People | undefined = () => this.people): Promise<PolicyHolder> {
    this.#holder?.close();
    this.#holder = await PolicyHolder.open({
      file: this.file,
      history: await PolicyHistory.open(join(this.directory, 'policies')),
      hold: await RecoveryHold.open(join(this.directory, 'policies')),
      administrators: [ALICE, BOB],
      trustDomain: 'example.org',
      audit: this.log,
      store: this.reach(asPort(this.rows)),
      approvals,
      log: () => undefined,
    });
    return this.#holder;
  }

  async close(): Promise<void> {
    this.#holder?.close();
    await rm(this.directory, { recursive: true });
  }
}

export const propose = (
  held: PolicyHolder,
  text: string,
  by: string = ALICE,
): ReturnType<PolicyHolder['propose']> => held.propose(Buffer.from(text), by);
