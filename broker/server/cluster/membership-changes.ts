/** Carries out an administrator's additions and removals of members. */

import { hash } from 'node:crypto';
import type {
  MembershipControl,
  MembershipRequest,
  RemovedMember,
} from '../../api/control/cluster/membership-service.ts';
import {
  type ChangeApprovals,
  governanceRequirement,
  withApproval,
} from '../../approvals/governed-change.ts';
import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Member } from '../../state/cluster/member/member.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import type { ApprovalStore } from '../../state/tables/approval-rows.ts';
import {
  type ListedMember,
  MemberRows,
  type MembershipChange,
  presentMembers,
  removedBy,
  rowsAfter,
} from '../../state/tables/member-rows.ts';
import { checkShownApproval, signedApproval } from '../policy/cluster/approval-check.ts';
import { acceptedPolicy, membershipRequest, type OwnText } from './membership-approval.ts';

const REPORT = 'member list';

interface MembershipChangesOptions {
  readonly member: Member;
  readonly store: StateStore;
  /** Returns `cluster.members`. */
  readonly listed: () => readonly ListedMember[];
  readonly ownText?: OwnText;
  readonly approvals: Pick<ChangeApprovals, 'take'>;
  readonly votes: Pick<ApprovalStore, 'find' | 'votes'>;
}

type Subject = Pick<MembershipChange, 'action' | 'origin' | 'publicKey' | 'lastHeartbeat' | 'replaces'>;

/** Reports a digest of `cluster.members` in every heartbeat, also the last one before a stop. */
export function announceMemberList(member: Member, listed: MembershipChangesOptions['listed']): void {
  member.report(REPORT, () => digestOf(listed()));
  member.announce();
}

export class MembershipChanges implements MembershipControl {
  readonly #options: MembershipChangesOptions;
  readonly #rows: MemberRows;

  constructor(options: MembershipChangesOptions) {
    this.#options = options;
    this.#rows = new MemberRows(options.store);
  }

  async add(
    { origin, publicKey }: ListedMember,
    replaced: string | undefined,
    request: MembershipRequest,
  ): ReturnType<MembershipControl['add']> {
    await this.#options.member.catchUp();
    const replaces = replaced === undefined ? undefined : this.#removalOf(replaced);
    const before = this.#rows.changedAt();
    await this.#change({ action: 'add', origin, publicKey, replaces }, request);
    return {
      members: presentMembers(this.#rows.all()).map((row) => ({
        origin: row.origin,
        publicKey: row.publicKey,
      })),
      addedAt: this.#rows.changedAt(),
      unchanged: this.#rows.changedAt() === before,
      removed: replaced === undefined ? undefined : this.#describeRemoved(replaced),
    };
  }

  async remove(origin: string, request: MembershipRequest): Promise<RemovedMember> {
    await this.#options.member.catchUp();
    const known = this.#options.member.hasRecordedMembers ? this.#rows.all() : this.#options.listed();
    const publicKey = known.find((one) => one.origin === origin)?.publicKey ?? '';
    request.note({ publicKey });
    await this.#change({ ...this.#removalOf(origin), action: 'remove', publicKey }, request);
    return this.#describeRemoved(origin);
  }

  /** A removal is final, so a mistyped origin is refused. */
  #removalOf(origin: string): NonNullable<MembershipChange['replaces']> {
    const { member } = this.#options;
    const known = [member, ...member.peers(), ...member.formerMembers()].map((one) => one.origin);
    if (!known.includes(origin)) {
      throw new Failure(
        'REQUEST_INVALID',
        `${origin} has never been a member: ${lastmile`status --all`} lists them`,
      );
    }
    return { origin, lastHeartbeat: member.lastHeartbeatOf(origin) };
  }

  async #change(subject: Subject, request: MembershipRequest): Promise<void> {
    const { member, store, listed, approvals } = this.#options;
    const { by, why, note, recheck } = request;
    const firstList = member.hasRecordedMembers ? [] : listed();
    const change = { ...subject, firstList, broker: member.origin, by, why, at: Date.now() };
    const rows = this.#rows.all();
    // Refuse an impossible change before anybody is asked to approve it.
    if (rowsAfter(rows, change) === rows) return note({ isChanged: false });
    if (firstList.length > 0) this.#requireIdenticalLists(removedBy(change));
    const policy = await acceptedPolicy(store, this.#options.ownText);
    if (policy === undefined) {
      throw new Failure('CONFLICT', 'the cluster has no policy yet', { because: 'policy-unavailable' });
    }
    const asked = membershipRequest(change, member.id);
    const requirement = governanceRequirement(policy, asked);
    await withApproval({ approvals, requirement, note, recheck }, async (clearance) => {
      const approval = await signedApproval(this.#options.votes, clearance);
      const problem = await checkShownApproval(policy, approval, () => asked);
      if (problem !== undefined) {
        throw new Failure('CONFLICT', `the change of membership ${problem}`, { because: 'change-rejected' });
      }
      clearance.recheck();
      await portOf(MemberRows, store).change({ ...change, approval });
    });
    note({ isChanged: true });
  }

  /** A member that has never run has no list to compare. */
  #requireIdenticalLists(removed: string | undefined): void {
    const { member, listed } = this.#options;
    const own = digestOf(listed());
    const differing = member
      .peers()
      .filter(({ origin, silentMs }) => origin !== removed && Number.isFinite(silentMs))
      .filter(({ reports }) => reports[REPORT] !== own)
      .map(({ origin }) => origin);
    if (differing.length === 0) return;
    throw new Failure(
      'CONFLICT',
      `the first change records cluster.members, but ${differing.join(', ')} has not reported the same list as this broker: make the lists identical, then reload or start each broker`,
      { because: 'membership-mismatch' },
    );
  }

  #describeRemoved(origin: string): RemovedMember {
    const added = presentMembers(this.#rows.all()).filter(({ addedBy }) => addedBy === origin);
    return {
      origin,
      addedMembers: added.map((row) => row.origin),
      isAwaited: this.#options.member.awaited().includes(origin),
    };
  }
}

function digestOf(members: readonly ListedMember[]): string {
  return hash(
    'sha256',
    JSON.stringify(members.map(({ origin, publicKey }) => [origin, publicKey])),
    'base64url',
  );
}
