/** Verifies journal records and applies them to the replica. */

import { Failure } from '../../../common/errors/failure.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { AbsenceRows } from '../../tables/absence-rows.ts';
import { type GapAcceptance, GapRows } from '../../tables/gap-rows.ts';
import { MemberRows, type MembershipChange } from '../../tables/member-rows.ts';
import { type Call, decodeCall, isCallOf } from '../call.ts';
import { heldCallFailure } from '../holds.ts';
import { recordId, type StoredRecord } from '../journal.ts';
import { type Obstacle, obstacleOf } from '../obstacle.ts';
import { stepOf } from '../ports.ts';
import type { Outcome, Replica } from '../replica.ts';
import type { RemovedSenders } from './removed-senders.ts';
import { publicKeyOf, type Roster } from './roster.ts';
import { claimedAuthor, type Statement, type Statements } from './statements.ts';

/**
 * Returns why the change is not authorised, phrased to follow "the change". The replica is at the preceding record, and
 * every broker must reach the same result from it. It may read the replica, but must not wait for the cluster.
 * @throws if this broker cannot tell; it then retries
 */
export type MembershipReview = (change: MembershipChange, cluster: string) => Promise<string | undefined>;

/** Like `MembershipReview`, for the acceptance of a gap in an audit log. */
export type GapReview = (acceptance: GapAcceptance) => Promise<string | undefined>;

/** A record that has been persisted locally. */
export interface Applied {
  readonly id: string;
  readonly calls: readonly Call[];
  /** Undefined if the record had no effect, because it was superseded or its author was removed. */
  readonly outcomes: readonly Outcome[] | undefined;
  /** The epoch whose rollback recovery it has ended. */
  readonly goesOn?: string | undefined;
}

export interface ApplierOptions {
  readonly replica: Replica;
  readonly roster: Roster;
  readonly statements: Statements;
  readonly removedSenders: RemovedSenders;
  readonly reviewMembershipChange: MembershipReview;
  readonly reviewGapAcceptance: GapReview;
  /** Recognises the record that this broker has just signed, which needs no verification. */
  readonly signedHere: (id: string, signature: Uint8Array) => Statement<'record'> | undefined;
  readonly log: Log;
}

interface Verified {
  readonly id: string;
  readonly record: StoredRecord;
  readonly statement: Statement<'record'>;
  readonly calls: readonly Call[];
}

interface Progress {
  readonly applied: readonly Applied[];
  /** Why the next record is invalid. */
  readonly fault?: Obstacle | undefined;
}

export function tampered(what: string): Obstacle {
  return obstacleOf(
    'invalid-record',
    `in the shared database, ${what}`,
    'see docs/runbooks/database-restored.md',
  );
}

export class RecordApplier {
  readonly #options: ApplierOptions;
  readonly #cluster: string;

  constructor(options: ApplierOptions, cluster: string) {
    this.#options = options;
    this.#cluster = cluster;
  }

  /**
   * Applies, in one transaction, the records before the first that needs a review, or else that record.
   * @throws if the state cannot be written
   */
  async applyNext(records: readonly StoredRecord[]): Promise<Progress> {
    const { replica, roster } = this.#options;
    const applied: Applied[] = [];
    const obstacle = replica.store.transaction(() => this.#applyUntilObstacle(records, applied));
    if (obstacle === undefined) return { applied };
    if ('cause' in obstacle) return { applied, fault: obstacle };
    if (applied.length > 0) return { applied };
    const refusals = await this.#review(obstacle);
    const change = replica.store.transaction(() => this.#apply(obstacle, refusals));
    roster.reload();
    return { applied: [change] };
  }

  /** Returns a fault, or a record that needs a review. */
  #applyUntilObstacle(records: readonly StoredRecord[], applied: Applied[]): Obstacle | Verified | undefined {
    const { replica, roster, removedSenders } = this.#options;
    for (const record of records) {
      const version = replica.position.version + 1;
      if (record.version !== version) return tampered(`record ${version} is missing`);
      // The hash chain covers only the body, so the database could relabel a member's record to hide it.
      if (roster.removed(record.origin) !== undefined && claimedAuthor(record) === record.origin) {
        replica.append(record);
        removedSenders.hearRecord(this.#cluster, record);
        applied.push({ id: recordId(record), calls: [], outcomes: undefined });
        continue;
      }
      const verified = this.#verify(record);
      if ('cause' in verified) return verified;
      if (verified.calls.some(needsReview)) return verified;
      applied.push(this.#apply(verified));
    }
    return undefined;
  }

  #verify(record: StoredRecord): Verified | Obstacle {
    const { replica, statements, signedHere } = this.#options;
    const { version, origin } = record;
    const id = recordId(record);
    const own = origin === statements.origin ? signedHere(id, record.signature) : undefined;
    const statement = own ?? statements.read('record', this.#cluster, record);
    if (typeof statement === 'string') return tampered(`record ${version} ${statement}`);
    if (!replica.contains(statement.basis)) {
      return tampered(`record ${version} is based on a different history from this broker's`);
    }
    const calls = statement.calls.map(decodeCall);
    const unknown = calls.find(({ port, method }) => stepOf(port, method) === undefined);
    if (unknown !== undefined) {
      return obstacleOf(
        'unknown-step',
        `record ${version}, from ${origin}, has a step that this version of Lastmile does not know (${unknown.port}.${unknown.method})`,
        'upgrade this broker',
      );
    }
    return { id, record, statement, calls };
  }

  /** Returns the refusals of the record's unauthorised membership changes and acceptances of gaps. */
  async #review({ record: { origin }, calls }: Verified): Promise<ReadonlyMap<Call, Failure>> {
    const refusals = new Map<Call, Failure>();
    for (const call of calls) {
      const gapProblem = await this.#gapProblem(call, origin);
      if (gapProblem !== undefined) {
        refusals.set(
          call,
          new Failure('CONFLICT', `the acceptance ${gapProblem}`, { because: 'change-rejected' }),
        );
      }
      if (!isCallOf(call, MemberRows, 'change')) continue;
      const [change] = call.parameters;
      const why =
        formProblem(change, origin) ?? (await this.#options.reviewMembershipChange(change, this.#cluster));
      if (why === undefined) continue;
      this.#options.log('error', 'a change of membership was rejected', { broker: origin, why });
      this.#options.roster.rejectedChange = { broker: origin, why, at: Date.now() };
      refusals.set(
        call,
        new Failure('CONFLICT', `the change of membership ${why}`, { because: 'change-rejected' }),
      );
    }
    return refusals;
  }

  async #gapProblem(call: Call, broker: string): Promise<string | undefined> {
    if (!isCallOf(call, GapRows, 'accept')) return undefined;
    const why = await this.#options.reviewGapAcceptance(call.parameters[0]);
    if (why !== undefined) {
      this.#options.log('error', 'the acceptance of a gap was rejected', { broker, why });
    }
    return why;
  }

  #apply({ id, record, statement, calls }: Verified, refusals?: ReadonlyMap<Call, Failure>): Applied {
    const { replica, statements } = this.#options;
    const refusalOf = (call: Call): Failure | undefined =>
      refusals?.get(call) ?? this.#hold(record.origin, call);
    const outcomes = replica.apply(record, statement.number, calls, refusalOf);
    if (outcomes === undefined) return { id, calls, outcomes };
    if (statement.origin === statements.origin) for (const call of statement.calls) replica.dropUnsent(call);
    return { id, calls, outcomes, goesOn: statement.goesOn };
  }

  /** An absent member sends no new call that is held, so its held calls are those that it resends. */
  #hold(author: string, call: Call): Failure | undefined {
    const { store } = this.#options.replica;
    const failure = heldCallFailure(store, call);
    if (failure === undefined) return undefined;
    const absences = new AbsenceRows(store).unresolved();
    const isResent = absences.some(({ origin, state }) => origin === author && state === 'open');
    return isResent ? undefined : failure;
  }
}

function needsReview(call: Call): boolean {
  return isCallOf(call, MemberRows, 'change') || isCallOf(call, GapRows, 'accept');
}

/** A key that cannot be loaded would stop every broker. */
function formProblem(change: MembershipChange, author: string): string | undefined {
  try {
    if (change.broker !== author) return `names ${change.broker} as its author, but ${author} signed it`;
    if (!['add', 'remove'].includes(change.action) || Number.isNaN(new Date(change.at).getTime())) {
      return 'is malformed';
    }
    for (const { publicKey } of change.firstList) publicKeyOf(publicKey);
    if (change.action === 'add' || change.publicKey !== '') publicKeyOf(change.publicKey);
    return undefined;
  } catch {
    return 'is malformed';
  }
}
