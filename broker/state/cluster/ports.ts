/**
 * Lists the replicated tables, and how each of their methods is executed in a cluster.
 *
 * A write is appended to the journal by method name, and every broker runs it on its replica in journal order. Such a
 * method must be deterministic: its result may depend only on its parameters and the shared tables, not on a clock, a
 * random number or `LOCAL_TABLES`. Once released, it must keep its name and behaviour, because brokers of two versions
 * run it side by side.
 *
 * Give every `LIMIT` a total order, check and write in one method, and write no record when idle. Use a new method for
 * a new kind of parameter: an older broker stops at an unknown method, but would ignore an unknown kind.
 *
 * For each new write, decide whether it waits for an absent member (holds.ts), and how it is resent (lost-calls.ts).
 */

import type { RowsClass } from '../sqlite/database.ts';
import type { FirstUseTable } from '../sqlite/first-use-tables.ts';
import { AbsenceRows } from '../tables/absence-rows.ts';
import { AcceptedReadRows } from '../tables/accepted-read-rows.ts';
import { ActivationRows } from '../tables/activation-rows.ts';
import { ApprovalRows } from '../tables/approval-rows.ts';
import { BearerRows } from '../tables/bearer-rows.ts';
import { BudgetRows } from '../tables/budget-rows.ts';
import { CertificateRows } from '../tables/certificate-rows.ts';
import { ConsumerRows } from '../tables/consumer-rows.ts';
import { CrlRows } from '../tables/crl-rows.ts';
import { DestructionRows } from '../tables/destruction-rows.ts';
import { EncryptionRows } from '../tables/encryption-rows.ts';
import { FinalLogRows } from '../tables/final-log-rows.ts';
import { FormatRows } from '../tables/format-rows.ts';
import { FreezeRows } from '../tables/freeze-rows.ts';
import { GapRows } from '../tables/gap-rows.ts';
import { GuardRows } from '../tables/guard-rows.ts';
import { KeyRows } from '../tables/key-rows.ts';
import { KeySetAgeRows } from '../tables/key-set-age-rows.ts';
import { MemberRows } from '../tables/member-rows.ts';
import { MinDecryptRows } from '../tables/min-decrypt-rows.ts';
import { PinRows } from '../tables/pin-rows.ts';
import { PlanRows } from '../tables/plan-rows.ts';
import { PoolClaimRows } from '../tables/pool-claim-rows.ts';
import { RequestRows } from '../tables/request-rows.ts';
import { RotationRows } from '../tables/rotation-rows.ts';
import { SerialRows } from '../tables/serial-rows.ts';
import { SharedApprovalRows } from '../tables/shared-approval-rows.ts';
import { TokenRows } from '../tables/token-rows.ts';
import { WindowRows } from '../tables/window-rows.ts';
import { WriteRows } from '../tables/writes.ts';

/**
 * How a method is executed.
 *
 * - `local`: runs on the local replica, even without the database. It may write only the broker's own tables.
 * - `fresh`: like `local`, after catching up with the journal. Refused without the database.
 * - `spend`: goes through the journal. Peers apply it within half a second, and before any write of their own.
 * - `change`: like `spend`, and notifies the peers immediately.
 * - `restrict`: a restrictive, idempotent `change`. It does not wait for a standby. If it cannot be sent, it stays in
 *   the local outbox and is sent first once the database is back.
 */
export type Step = 'local' | 'fresh' | 'spend' | 'change' | 'restrict';

interface SharedPort {
  readonly Rows: RowsClass;
  readonly steps: Readonly<Record<string, Step>>;
  /** The table that its writes create. They are refused until every member has announced the table's capability. */
  readonly firstUseTable?: FirstUseTable;
}

function port<T extends object>(Rows: RowsClass<T>, steps: NoInfer<Record<keyof T, Step>>): SharedPort {
  return { Rows, steps };
}

/** The keys are the port names in journal records. */
export const SHARED_PORTS: Readonly<Record<string, SharedPort>> = {
  absences: port(AbsenceRows, {
    all: 'local',
    unresolved: 'local',
    mayHaveSeen: 'local',
    earlierApprovals: 'local',
    countAfter: 'local',
    windowHolds: 'local',
    begin: 'change',
    age: 'spend',
    end: 'restrict',
    markLost: 'restrict',
    skip: 'change',
  }),
  acceptedReads: {
    ...port(AcceptedReadRows, { versions: 'local', of: 'local', put: 'change' }),
    firstUseTable: 'key_accepted_read',
  },
  approvals: port(ApprovalRows, {
    inStates: 'local',
    find: 'local',
    changedSince: 'local',
    changedBefore: 'local',
    closedSince: 'local',
    openedSince: 'local',
    hasBoundOrManifest: 'local',
    hasMember: 'local',
    hasSeats: 'local',
    lastChange: 'local',
    attachment: 'local',
    votes: 'local',
    notices: 'local',
    progress: 'local',
    putProgress: 'local',
    insert: 'change',
    open: 'change',
    close: 'change',
    addVote: 'change',
    countVote: 'change',
    recount: 'change',
    takeUses: 'spend',
    remove: 'change',
    prune: 'spend',
    putNotices: 'spend',
    removeNotice: 'spend',
  }),
  bearers: port(BearerRows, {
    last: 'local',
    under: 'local',
    moved: 'local',
    bind: 'spend',
    put: 'restrict',
  }),
  budgets: port(BudgetRows, {
    used: 'local',
    all: 'local',
    take: 'spend',
    giveBack: 'spend',
    spend: 'change',
    raise: 'restrict',
  }),
  certificates: port(CertificateRows, {
    select: 'local',
    count: 'local',
    changedAfter: 'local',
    revokedAfter: 'local',
    lastRevocation: 'local',
    lastExpiry: 'local',
    hasExpired: 'local',
    add: 'spend',
    revoke: 'restrict',
    prune: 'spend',
  }),
  consumers: port(ConsumerRows, { latest: 'local', put: 'spend', forget: 'spend' }),
  crls: port(CrlRows, { all: 'local', put: 'change', removeBelow: 'change' }),
  destructions: port(DestructionRows, {
    all: 'local',
    find: 'local',
    put: 'change',
    add: 'change',
    putDone: 'change',
    end: 'change',
    endUnlessWanted: 'change',
  }),
  encryptions: port(EncryptionRows, {
    reserved: 'local',
    count: 'local',
    reserve: 'spend',
    addUsed: 'spend',
    putCount: 'spend',
  }),
  finalLogs: port(FinalLogRows, { find: 'local', totals: 'local', addTotals: 'spend', finish: 'change' }),
  format: port(FormatRows, { switchOver: 'change' }),
  freezes: port(FreezeRows, { all: 'local', put: 'restrict', putClaim: 'restrict', remove: 'change' }),
  gaps: port(GapRows, { all: 'local', accept: 'change' }),
  guards: port(GuardRows, {
    progress: 'local',
    heads: 'local',
    // Called without uses, so it only stores how far this broker's audit log has been read.
    absorb: 'local',
    lacking: 'local',
    has: 'local',
    keep: 'restrict',
    add: 'restrict',
    take: 'spend',
    giveBack: 'spend',
  }),
  keys: port(KeyRows, {
    all: 'local',
    lostVersion: 'local',
    settings: 'local',
    isSymmetric: 'local',
    replicasOn: 'local',
    insert: 'change',
    changeStates: 'change',
    restrict: 'restrict',
    putCompromised: 'change',
    addReplica: 'change',
    takeOff: 'change',
    putLostVersion: 'change',
    putSettings: 'change',
  }),
  keySetAges: port(KeySetAgeRows, { handOut: 'spend' }),
  members: port(MemberRows, { all: 'local', changedAt: 'local', change: 'change' }),
  minDecrypt: port(MinDecryptRows, { all: 'local', of: 'local', change: 'change' }),
  pins: port(PinRows, { all: 'local', put: 'local' }),
  plans: port(PlanRows, { all: 'local', add: 'change', pause: 'change', cancel: 'change' }),
  policy: port(ActivationRows, {
    number: 'local',
    freshNumber: 'fresh',
    from: 'local',
    firstUnder: 'local',
    wasActivated: 'local',
    text: 'local',
    activatedTexts: 'local',
    textsBefore: 'local',
    // Older releases do not know these two steps, so they are sent only after the switch-over.
    dropTexts: 'spend',
    putText: 'change',
    change: 'change',
    propose: 'change',
    changeAfter: 'change',
    // It is idempotent, and founding a cluster must work while the database's standby is missing.
    found: 'restrict',
  }),
  // Older releases do not know this port, so it is written only once every member is upgraded.
  poolClaims: port(PoolClaimRows, {
    find: 'local',
    ofRequest: 'local',
    names: 'local',
    unclaimed: 'local',
    take: 'change',
    release: 'change',
    keep: 'restrict',
    spend: 'restrict',
    spendUnclaimed: 'change',
  }),
  requests: port(RequestRows, {
    secret: 'local',
    hasKeyedDigests: 'local',
    // Older releases do not know this step, so it is sent only once every member is upgraded.
    replaceSecret: 'change',
    // A stale read is safe, because later writes are conditional on the row being unchanged.
    find: 'local',
    isOvertaken: 'local',
    hasSurplus: 'local',
    put: 'spend',
    remove: 'spend',
    prune: 'spend',
  }),
  rotations: port(RotationRows, { all: 'local', begin: 'change', change: 'change', end: 'change' }),
  serials: port(SerialRows, {
    turn: 'local',
    isDrained: 'local',
    plan: 'local',
    takeTurn: 'change',
    endTurn: 'change',
    putRefusal: 'restrict',
    unblock: 'change',
    putDrain: 'restrict',
    removeDrain: 'change',
    putHold: 'restrict',
    beginPlan: 'change',
    beginChange: 'change',
    endPlan: 'change',
    release: 'change',
  }),
  sharedApprovals: port(SharedApprovalRows, {
    lostVotes: 'local',
    forgettable: 'local',
    publish: 'change',
    tally: 'change',
    takeUse: 'spend',
    forget: 'spend',
  }),
  tokens: port(TokenRows, {
    lastLogin: 'local',
    finding: 'local',
    findingTime: 'local',
    drains: 'local',
    beginLogin: 'local',
    putLoginOutcome: 'local',
    putLogin: 'local',
    clearLogins: 'local',
    putDrain: 'local',
    removeDrain: 'local',
    putFinding: 'restrict',
    clearFinding: 'change',
  }),
  windows: port(WindowRows, {
    rows: 'local',
    lastNumber: 'local',
    oldest: 'local',
    withheld: 'local',
    counters: 'local',
    take: 'spend',
    giveBack: 'spend',
    lease: 'spend',
    prune: 'spend',
  }),
  writes: port(WriteRows, { refusal: 'local', within: 'spend', write: 'spend', reserve: 'spend' }),
};

/** The tables that are local to one broker, each with the reason. All other tables are replicated. */
export const LOCAL_TABLES: Readonly<Record<string, string>> = {
  token_device: 'the devices behind a name in lastmile.yaml are specific to this machine',
  login_attempt: 'keyed by PIN source, which is specific to this machine; `login_turn` is shared',
  token_pin: 'names PIN sources on this machine; `pin_plan` is shared',
  token_drain: 'keyed by the name in lastmile.yaml; `token_out` is shared',
  token_followed: 'tracks how far this broker has applied those three shared tables to its own',
  written_by: 'records the version that last changed the schema of this file',
  token_known: 'the token behind a label is specific to this machine',
  signed_tree: 'each broker has its own audit log',
  log_progress: 'each broker has its own audit log',
  policy_followed: 'each broker verifies policy activations independently',
  policy_text_held: 'texts that the cluster has dropped, and that this broker still has to verify',
  policy_known: "compared with the activations in this broker's audit log",
  restore: "records which of this broker's audit logs replaced which",
  window_seen: 'each broker measures the age of a row on its own clock',
  certificate_unsent: 'the outbox of certificates that this broker has issued',
  cluster_absence_audited: 'each broker has its own audit log',
  cluster_copy: "this broker's last observation of the database, used to detect a rollback",
  cluster_record: "this broker's copy of the journal, used to restore the database",
  cluster_rejoin:
    'the last version of the history that this broker gave up, to which its audit log may refer',
  cluster_unsent: 'the outbox of restrictions that are pending replication',
};

const NAMES = new Map(Object.entries(SHARED_PORTS).map(([name, { Rows }]) => [Rows, name]));

/** @throws Error if `Rows` is not replicated */
export function nameOfPort(Rows: RowsClass): string {
  const name = NAMES.get(Rows);
  if (name === undefined) throw new Error(`${Rows.name} is not among the shared ports`);
  return name;
}

/** Returns undefined for a method that this version does not know. */
export function stepOf(name: string, method: string): Step | undefined {
  const steps = Object.hasOwn(SHARED_PORTS, name) ? SHARED_PORTS[name]?.steps : undefined;
  return steps !== undefined && Object.hasOwn(steps, method) ? steps[method] : undefined;
}
