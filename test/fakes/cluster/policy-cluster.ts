/** The policy modules of three brokers, with an in-memory database, real approver signatures and a fake clock. */

import { randomUUID } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ChangeApprovals } from '../../../broker/approvals/governed-change.ts';
import { approvalDocument, approvalId } from '../../../broker/approvals/request/approval-request.ts';
import type {
  ApprovalRequirement,
  ApprovalUse,
} from '../../../broker/approvals/request/approval-requirement.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';
import { ClusterPolicy } from '../../../broker/server/policy/cluster/cluster-policy.ts';
import type { Rollout } from '../../../broker/server/policy/cluster/policy-changes.ts';
import { compressPolicy } from '../../../broker/server/policy/cluster/policy-compression.ts';
import { CountKeeper } from '../../../broker/server/policy/count-keeper.ts';
import { PolicyHistory } from '../../../broker/server/policy/history.ts';
import { PolicyHolder } from '../../../broker/server/policy/policy-holder.ts';
import { RecoveryHold } from '../../../broker/server/policy/recovery-hold.ts';
import { asPort, portOf } from '../../../broker/state/sqlite/port.ts';
import { type ActivationApproval, ActivationRows } from '../../../broker/state/tables/activation-rows.ts';
import type { ApprovalRow, ApprovalVoteRow } from '../../../broker/state/tables/approval-rows.ts';
import { PolicyCursorRows } from '../../../broker/state/tables/policy-cursor-rows.ts';
import { PolicyRows } from '../../../broker/state/tables/policy-rows.ts';
import { Person } from '../approvals/approval-fixture.ts';
import { FakePolicyLog } from '../policy/fake-policy-log.ts';
import { MemoryCluster, type MemoryMember, once } from './memory-cluster.ts';

export const OPERATOR = 'spiffe://example.org/human/operator';
export const WORKLOAD = 'spiffe://example.org/w';
export const APPROVERS: readonly Person[] = [new Person('anna'), new Person('ben')];

/** `WORKLOAD` may sign with these keys. */
export function signing(keys: readonly string[], isGoverned = false): string {
  return JSON.stringify({
    version: 1,
    approvers: APPROVERS.map(({ id, key, spiffeId }) => ({ id, keys: [key], spiffeId })),
    groups: { security: APPROVERS.map(({ id }) => id) },
    ...(isGoverned ? { governance: { approvals: 2, of: 'security', within: '1d' } } : {}),
    rules: keys.map((key) => ({ id: key, workloads: [WORKLOAD], keys: [key], operations: ['sign'] })),
  });
}

/** Approvals are looked up by content and are single-use. */
class Signers implements ChangeApprovals {
  readonly acts = new Map<string, string>();
  readonly #ids = new Map<string, string>();
  readonly #votes = new Map<string, ActivationApproval['votes']>();
  readonly unused = new Set<string>();

  async requestApproval({
    requester,
    operation,
    key,
    version,
    algorithm,
    content,
    allowance,
  }: ApprovalRequirement) {
    const shown = JSON.stringify(content);
    if (!this.#ids.has(shown)) {
      const act = approvalDocument({
        ...{
          v: 1,
          origin: 'a',
          requester,
          operation,
          key,
          version,
          algorithm,
          content,
          rule: allowance.rule,
        },
        ...{ authority: '', uses: 1, nonce: randomUUID() },
        ...{ notBefore: '2026-11-21T07:00:00Z', notAfter: '2026-11-22T07:00:00Z' },
      });
      this.#ids.set(shown, approvalId(act));
      this.acts.set(approvalId(act), act);
    }
    const id = this.#ids.get(shown)!;
    return { id, isApproved: this.unused.has(id) };
  }

  async openWithAnyContent(like: ApprovalRequirement) {
    return [...this.#ids.keys()].map((shown) => ({ ...like, content: JSON.parse(shown) }));
  }

  async isApproved({ content }: ApprovalRequirement) {
    return this.unused.has(this.#ids.get(JSON.stringify(content)) ?? '');
  }

  async take(approvalRequirement: ApprovalRequirement): Promise<ApprovalUse> {
    const { id } = await this.requestApproval(approvalRequirement);
    if (!this.unused.delete(id)) throw new Failure('APPROVAL_REQUIRED', 'approvals are missing');
    const release = async () => void this.unused.add(id);
    const nothing = () => undefined;
    return {
      id,
      use: 1,
      votes: [],
      isEmergency: false,
      record: { id },
      rejectionReason: nothing,
      keep: nothing,
      release,
    };
  }

  async approve(id: string, people: readonly Person[] = APPROVERS): Promise<ActivationApproval> {
    const act = this.acts.get(id)!;
    const votes = await Promise.all(
      people.map(async (one) => ({
        approver: one.id,
        key: JSON.stringify(one.key),
        signature: JSON.stringify(await one.sign(act)),
      })),
    );
    this.#votes.set(id, votes);
    this.unused.add(id);
    return { id, act, votes };
  }

  async find(id: string) {
    return { act: this.acts.get(id) } as ApprovalRow;
  }

  async votes([id]: readonly string[]) {
    return (this.#votes.get(id!) ?? []) as readonly ApprovalVoteRow[];
  }
}

class CountedLog extends FakePolicyLog {
  get size(): number {
    return this.entries.length;
  }
}

export class PolicyBroker {
  readonly origin: string;
  readonly file: string;
  readonly log = new CountedLog();
  administrators: readonly string[] = [OPERATOR];
  /** Added to the staleness of its local replica. */
  awayMs = 0;
  member!: MemoryMember;
  policy!: ClusterPolicy;
  history!: PolicyHistory;
  readonly #all: PolicyCluster;
  #isRunning = false;

  constructor(all: PolicyCluster, origin: string, text: string) {
    this.#all = all;
    this.origin = origin;
    mkdirSync(join(all.directory, origin));
    this.file = join(all.directory, origin, 'policy.yaml');
    writeFileSync(this.file, text);
  }

  get hash(): string {
    return this.policy.holder.current.hash;
  }

  /** `detail` of its entries of this operation. */
  recorded(operation: 'activate' | 'stage'): readonly Readonly<Record<string, unknown>>[] {
    return this.log.entries.flatMap((entry) =>
      entry.operation === operation && entry.decision === 'allow' ? [entry.detail!] : [],
    );
  }

  async start(more: Parameters<MemoryCluster['start']>[1] = {}): Promise<void> {
    const all = this.#all;
    this.member = await all.members.start(this.origin, {
      ...(this.member && { store: this.member.store }),
      ...more,
    });
    const { store, cluster } = this.member;
    const viewAgeMs = cluster.viewAgeMs.bind(cluster);
    cluster.viewAgeMs = () => viewAgeMs() + this.awayMs;
    // Avoids waiting a second for the next heartbeat.
    const beating = setInterval(() => cluster.announce(), 200);
    all.closing.defer(() => clearInterval(beating));
    const known = asPort(new PolicyRows(store));
    const common = { audit: this.log, approvals: () => all.signers, log: () => undefined };
    const history = await PolicyHistory.open(join(all.directory, this.origin, 'policies'));
    const hold = await RecoveryHold.open(join(all.directory, this.origin, 'policies'));
    this.history = history;
    const { file, administrators } = this;
    this.policy = await ClusterPolicy.open({
      ...common,
      cluster,
      store: portOf(ActivationRows, store),
      votes: all.signers,
      followed: new PolicyCursorRows(store),
      known,
      history,
      isFounder: this.origin === 'a',
      now: () => all.now,
      openHolder: (shared) =>
        PolicyHolder.open({
          hold,
          ...common,
          file,
          history,
          administrators,
          trustDomain: 'example.org',
          store: known,
          counts: new CountKeeper(store, common.audit),
          shared,
        }),
    });
    this.#isRunning = true;
  }

  async stop(): Promise<void> {
    if (!this.#isRunning) return;
    this.#isRunning = false;
    await this.policy[Symbol.asyncDispose]();
    await this.#all.members.stop(this.member);
  }

  /** Activates without a proposal, which would parse the policy again. */
  async activate(text: string, rollout?: Rollout): ReturnType<ClusterPolicy['activate']> {
    return this.policy.activate(await this.history.keep(Buffer.from(text)), OPERATOR, 'CHG-1', rollout);
  }

  until(holds: () => boolean): Promise<void> {
    return once(this.member, holds);
  }
}

export class PolicyCluster implements AsyncDisposable {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'policy-cluster-'));
  readonly closing = new AsyncDisposableStack();
  readonly members: MemoryCluster = this.closing.use(new MemoryCluster());
  readonly signers = new Signers();
  readonly brokers: readonly [PolicyBroker, PolicyBroker, PolicyBroker];
  /** Monotonic milliseconds. */
  now = 0;

  /** @param text each broker's policy file */
  constructor(text: string) {
    this.brokers = [
      new PolicyBroker(this, 'a', text),
      new PolicyBroker(this, 'b', text),
      new PolicyBroker(this, 'c', text),
    ];
  }

  /** Resolves when the brokers have discovered each other. */
  async start(brokers: readonly PolicyBroker[] = this.brokers): Promise<void> {
    for (const broker of brokers) await broker.start();
    const heard = ({ member }: PolicyBroker) => member.cluster.peers().filter(({ isLive }) => isLive).length;
    await Promise.all(brokers.map((one) => one.until(() => heard(one) >= brokers.length - 1)));
  }

  /** Activates a policy without its diff, which starts a thread. `a` and `b` must run, and need no approval. */
  async append(policy: string): Promise<void> {
    const [a, b] = this.brokers;
    const store = portOf(ActivationRows, b.member.store);
    const text = await compressPolicy(Buffer.from(policy));
    const { number, inForce } = (await store.from(await store.freshNumber())).at(-1)!;
    const change = { id: randomUUID(), hash: text.hash, before: inForce.hash, way: 'at-once' } as const;
    const isDone = await store.change({ number: number + 1, inForce: { ...inForce, ...change } }, text);
    if (!isDone) throw new Error(`change ${number + 1} was refused`);
    // A broker hears only of other brokers' calls, so this refused one tells `b`.
    await portOf(ActivationRows, a.member.store).change({ number, inForce });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const broker of this.brokers) await broker.stop();
    await this.closing.disposeAsync();
    rmSync(this.directory, { recursive: true });
  }
}
