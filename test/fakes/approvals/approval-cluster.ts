/**
 * The approval services of three brokers on an in-memory database. They share one fixture's approvers and policy, and
 * each has its own log and clock.
 */

import type { ApprovalService } from '../../../broker/approvals/approval-service.ts';
import { SharedApprovals } from '../../../broker/approvals/cluster/shared-approvals.ts';
import { contentProof } from '../../../broker/approvals/request/approval-request.ts';
import type { ApprovalRequirement } from '../../../broker/approvals/request/approval-requirement.ts';
import type { ApprovalNotification, ApprovalView } from '../../../broker/approvals/views/approval-view.ts';
import { portOf } from '../../../broker/state/sqlite/port.ts';
import { ApprovalRows } from '../../../broker/state/tables/approval-rows.ts';
import { SqliteWriter } from '../../../broker/state/tables/writes.ts';
import { FakeLog } from '../audit/fake-log.ts';
import { MemoryCluster, type MemoryMember } from '../cluster/memory-cluster.ts';
import { scheduleClock } from '../key-use/schedule-clock.ts';
import { ApprovalFixture, failureOf, SETTLE } from './approval-fixture.ts';

export class ApprovingBroker {
  readonly member: MemoryMember;
  readonly log: FakeLog;
  readonly told: ApprovalNotification[] = [];
  readonly #fixture: ApprovalFixture;
  service!: ApprovalService;
  /** How far this broker's clock is ahead of the fixture's. */
  aheadMs = 0;
  isOutvoted = false;
  /** Defaults to the fixture's policy. */
  policy: ApprovalFixture['policy'] | undefined;

  constructor(fixture: ApprovalFixture, member: MemoryMember) {
    this.#fixture = fixture;
    this.member = member;
    this.log = Object.assign(new FakeLog(), { origin: member.cluster.origin });
  }

  /** Starts or restarts the service. */
  async start(): Promise<void> {
    const fixture = this.#fixture;
    const { store, cluster } = this.member;
    await this.service?.close();
    fixture.log = this.log;
    this.service = await fixture.another({
      store: portOf(ApprovalRows, store),
      writer: new SqliteWriter(store),
      state: store,
      others: new SharedApprovals(cluster, store),
      policy: () => this.policy ?? fixture.policy,
      clock: {
        ...scheduleClock(
          () => fixture.now + this.aheadMs,
          () => (this.isOutvoted ? Number.POSITIVE_INFINITY : 0),
        ),
        stoppedMs: () => fixture.stoppedMs,
        outvotedByMs: () => (this.isOutvoted ? this.aheadMs : undefined),
      },
      notify: async (notice) => void this.told.push(notice),
    });
  }

  /** Requests a use, and returns the id of the required approval. */
  async ask(asked: ApprovalRequirement): Promise<string> {
    const failure = await failureOf(this.service.take(asked));
    if (failure.reason !== 'APPROVAL_REQUIRED') throw failure;
    return failure.metadata['approval']!;
  }

  async seen(id: string): Promise<ApprovalView> {
    return (await this.service.get(id, { spiffeId: SETTLE }))!;
  }

  async approve(id: string, who: number): Promise<ApprovalView> {
    const person = this.#fixture.people[who]!;
    const signature = await person.sign((await this.seen(id)).document);
    const content = await this.service.attachment(id, person.id);
    return this.service.approve(id, person.id, signature, person.voter, content && contentProof(id, content));
  }

  reject(id: string, who = 2): Promise<ApprovalView> {
    return this.service.reject(id, 'not ours', this.#fixture.people[who]!.voter);
  }

  /** Catches up with the other brokers, then runs a complete tick. */
  async tick(): Promise<void> {
    await this.member.cluster.catchUp();
    await this.service.tick();
    await this.service.tick();
  }
}

export interface ApprovalCluster extends AsyncDisposable {
  readonly fixture: ApprovalFixture;
  readonly memory: MemoryCluster;
  /** `a` (the leader), `b` and `c`. */
  readonly brokers: readonly [ApprovingBroker, ApprovingBroker, ApprovingBroker];
}

export async function startApprovalCluster(): Promise<ApprovalCluster> {
  const opened = new AsyncDisposableStack();
  const fixture = opened.adopt(await ApprovalFixture.start(), (open) => open.close());
  const memory = opened.use(new MemoryCluster());
  const brokers = (await memory.startAll()).map((member) => new ApprovingBroker(fixture, member));
  for (const broker of brokers) {
    await broker.start();
    opened.defer(() => broker.service.close());
  }
  return {
    fixture,
    memory,
    brokers: brokers as [ApprovingBroker, ApprovingBroker, ApprovingBroker],
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}
