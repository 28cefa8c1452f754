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
 * Some parameters have another form in the journal: see journal-parameters.ts.
 *
 * Each write declares its `Step` and its `Hold`. For a new one, also decide how it is resent (lost-calls.ts).
 */

import type { RowsClass, StateStore } from '../sqlite/database.ts';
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
import { HeldKeyRows } from '../tables/held-key-rows.ts';
import { KeyRows } from '../tables/key-rows.ts';
import { KeySetAgeRows } from '../tables/key-set-age-rows.ts';
import { MemberRows } from '../tables/member-rows.ts';
import { MinDecryptRows } from '../tables/min-decrypt-rows.ts';
import { PinRows } from '../tables/pin-rows.ts';
import { PlanRows } from '../tables/plan-rows.ts';
import { PoolClaimRows } from '../tables/pool-claim-rows.ts';
import { RenewalDismissalRows } from '../tables/renewal-dismissal-rows.ts';
import { RequestRows } from '../tables/request-rows.ts';
import { RotationRows } from '../tables/rotation-rows.ts';
import { SerialRows } from '../tables/serial-rows.ts';
import { SharedApprovalRows } from '../tables/shared-approval-rows.ts';
import { TokenRows } from '../tables/token-rows.ts';
import { WindowRows } from '../tables/window-rows.ts';
import { WriteRows } from '../tables/writes.ts';
import {
  destroysKey,
  reusesReservation,
  spendsPermanently,
  usesAnyEarlierApproval,
  usesEarlierApproval,
  widensPolicy,
} from './hold-conditions.ts';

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

/**
 * What a write does while a member is absent after a database failover. Every broker decides that when it applies the
 * write, so changing a released answer would fork a cluster of two releases.
 *
 * - `waits`: it is refused, because the member may have spent or changed the same thing in lost records.
 * - `proceeds`: it runs as usual.
 * - `limits itself`: it runs, and the method reads the absences to refuse a part of the call.
 * - a function: it waits if that returns true for its parameters.
 */
type Hold<P extends readonly unknown[] = readonly unknown[]> =
  'waits' | 'proceeds' | 'limits itself' | ((store: StateStore, ...parameters: P) => boolean);

/** A restriction takes effect at once, so it cannot wait. */
type Declaration<P extends readonly unknown[] = readonly unknown[]> =
  | 'local'
  | 'fresh'
  | readonly [step: 'spend' | 'change', hold: Hold<P>]
  | readonly [step: 'restrict', hold: 'proceeds'];

type Declarations<T> = {
  readonly [K in keyof T]: T[K] extends (...parameters: infer P) => unknown ? Declaration<P> : never;
};

interface SharedPort {
  readonly Rows: RowsClass;
  readonly methods: Readonly<Record<string, Declaration>>;
  /** The table that its writes create. They are refused until every member has announced the table's capability. */
  readonly firstUseTable?: FirstUseTable;
  /** Set if only some writes create that table. */
  readonly createsTable?: (parameters: readonly unknown[]) => boolean;
}

function hasChanges(rotation: unknown): boolean {
  return Reflect.get(Object(rotation), 'changes') !== undefined;
}

function port<T extends object>(Rows: RowsClass<T>, methods: NoInfer<Declarations<T>>): SharedPort {
  return { Rows, methods: methods as SharedPort['methods'] };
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
    begin: ['change', 'proceeds'],
    age: ['spend', 'proceeds'],
    end: ['restrict', 'proceeds'],
    markLost: ['restrict', 'proceeds'],
    skip: ['change', 'proceeds'],
  }),
  acceptedReads: {
    ...port(AcceptedReadRows, { versions: 'local', of: 'local', put: ['change', 'proceeds'] }),
    firstUseTable: 'key_accepted_read',
  },
  approvals: port(ApprovalRows, {
    inStates: 'local',
    find: 'local',
    changedSince: 'local',
    changedBefore: 'local',
    closedSince: 'local',
    rejected: 'local',
    openedSince: 'local',
    lastChange: 'local',
    attachment: 'local',
    votes: 'local',
    notices: 'local',
    progress: 'local',
    putProgress: 'local',
    insert: ['change', 'proceeds'],
    open: ['change', 'proceeds'],
    close: ['change', 'proceeds'],
    addVote: ['change', 'proceeds'],
    countVote: ['change', 'proceeds'],
    recount: ['change', 'proceeds'],
    takeUses: ['spend', usesAnyEarlierApproval],
    remove: ['change', 'proceeds'],
    prune: ['spend', 'proceeds'],
    putNotices: ['spend', 'proceeds'],
    removeNotice: ['spend', 'proceeds'],
  }),
  bearers: port(BearerRows, {
    last: 'local',
    under: 'local',
    moved: 'local',
    bind: ['spend', 'limits itself'],
    put: ['restrict', 'proceeds'],
  }),
  budgets: port(BudgetRows, {
    used: 'local',
    all: 'local',
    take: ['spend', 'waits'],
    giveBack: ['spend', 'proceeds'],
    spend: ['change', 'proceeds'],
    raise: ['restrict', 'proceeds'],
  }),
  certificates: port(CertificateRows, {
    select: 'local',
    count: 'local',
    changedAfter: 'local',
    revokedAfter: 'local',
    lastRevocation: 'local',
    lastExpiry: 'local',
    hasExpired: 'local',
    add: ['spend', 'proceeds'],
    revoke: ['restrict', 'proceeds'],
    prune: ['spend', 'proceeds'],
  }),
  consumers: port(ConsumerRows, {
    latest: 'local',
    put: ['spend', 'proceeds'],
    forget: ['spend', 'proceeds'],
  }),
  crls: port(CrlRows, { all: 'local', put: ['change', 'proceeds'], removeBelow: ['change', 'proceeds'] }),
  destructions: port(DestructionRows, {
    all: 'local',
    find: 'local',
    put: ['change', 'proceeds'],
    add: ['change', 'proceeds'],
    putDone: ['change', 'proceeds'],
    end: ['change', 'proceeds'],
    endUnlessWanted: ['change', 'proceeds'],
  }),
  encryptions: port(EncryptionRows, {
    reserved: 'local',
    count: 'local',
    reserve: ['spend', 'limits itself'],
    addUsed: ['spend', 'proceeds'],
    putCount: ['spend', 'proceeds'],
  }),
  finalLogs: port(FinalLogRows, {
    find: 'local',
    totals: 'local',
    addTotals: ['spend', 'proceeds'],
    finish: ['change', 'proceeds'],
  }),
  format: port(FormatRows, { switchOver: ['change', 'proceeds'] }),
  freezes: port(FreezeRows, {
    all: 'local',
    put: ['restrict', 'proceeds'],
    putClaim: ['restrict', 'proceeds'],
    remove: ['change', 'proceeds'],
  }),
  gaps: port(GapRows, { all: 'local', accept: ['change', 'proceeds'] }),
  guards: port(GuardRows, {
    progress: 'local',
    heads: 'local',
    // Called without uses, so it only stores how far this broker's audit log has been read.
    absorb: 'local',
    lacking: 'local',
    has: 'local',
    keep: ['restrict', 'proceeds'],
    add: ['restrict', 'proceeds'],
    take: ['spend', 'waits'],
    giveBack: ['spend', 'proceeds'],
  }),
  keys: port(KeyRows, {
    all: 'local',
    lostVersion: 'local',
    settings: 'local',
    isSymmetric: 'local',
    replicasOn: 'local',
    // The absent member may have used the version's number.
    insert: ['change', 'waits'],
    changeStates: ['change', destroysKey],
    restrict: ['restrict', 'proceeds'],
    putCompromised: ['change', 'proceeds'],
    addReplica: ['change', 'proceeds'],
    takeOff: ['change', 'proceeds'],
    putLostVersion: ['change', 'proceeds'],
    putSettings: ['change', 'proceeds'],
  }),
  keySetAges: port(KeySetAgeRows, { handOut: ['spend', 'proceeds'] }),
  members: port(MemberRows, { all: 'local', changedAt: 'local', change: ['change', 'proceeds'] }),
  minDecrypt: port(MinDecryptRows, { all: 'local', of: 'local', change: ['change', 'proceeds'] }),
  pins: port(PinRows, { all: 'local', put: 'local' }),
  plans: {
    ...port(PlanRows, {
      all: 'local',
      add: ['change', 'proceeds'],
      pause: ['change', 'proceeds'],
      cancel: ['change', 'proceeds'],
    }),
    firstUseTable: 'rotation_change',
    createsTable: ([, keys]) => Array.isArray(keys) && keys.some(({ rotation }) => hasChanges(rotation)),
  },
  policy: port(ActivationRows, {
    number: 'local',
    freshNumber: 'fresh',
    from: 'local',
    firstUnder: 'local',
    wasActivated: 'local',
    pendingProposal: 'local',
    text: 'local',
    activatedTexts: 'local',
    textsBefore: 'local',
    dropTexts: ['spend', 'proceeds'],
    putText: ['change', 'proceeds'],
    change: ['change', widensPolicy],
    propose: ['change', 'proceeds'],
    changeAfter: ['change', 'proceeds'],
    // It is idempotent, and founding a cluster must work while the database's standby is missing.
    found: ['restrict', 'proceeds'],
  }),
  poolClaims: port(PoolClaimRows, {
    find: 'local',
    ofRequest: 'local',
    names: 'local',
    unclaimed: 'local',
    take: ['change', 'waits'],
    release: ['change', 'proceeds'],
    keep: ['restrict', 'proceeds'],
    spend: ['restrict', 'proceeds'],
    spendUnclaimed: ['change', 'proceeds'],
  }),
  heldKeys: {
    ...port(HeldKeyRows, { all: 'local', replace: ['change', 'proceeds'] }),
    firstUseTable: 'key_held',
  },
  renewalDismissals: {
    ...port(RenewalDismissalRows, {
      all: 'local',
      put: ['change', 'proceeds'],
      remove: ['change', 'proceeds'],
    }),
    firstUseTable: 'renewal_dismissal',
  },
  requests: port(RequestRows, {
    secret: 'local',
    hasKeyedDigests: 'local',
    replaceSecret: ['change', 'proceeds'],
    // A stale read is safe, because later writes are conditional on the row being unchanged.
    find: 'local',
    isOvertaken: 'local',
    hasSurplus: 'local',
    put: ['spend', 'proceeds'],
    remove: ['spend', 'proceeds'],
    prune: ['spend', 'proceeds'],
  }),
  rotations: {
    ...port(RotationRows, {
      all: 'local',
      begin: ['change', 'proceeds'],
      change: ['change', 'proceeds'],
      end: ['change', 'proceeds'],
    }),
    firstUseTable: 'rotation_change',
    createsTable: ([row]) => hasChanges(row),
  },
  serials: port(SerialRows, {
    turn: 'local',
    isDrained: 'local',
    plan: 'local',
    takeTurn: ['change', 'proceeds'],
    endTurn: ['change', 'proceeds'],
    putRefusal: ['restrict', 'proceeds'],
    unblock: ['change', 'proceeds'],
    putDrain: ['restrict', 'proceeds'],
    removeDrain: ['change', 'proceeds'],
    putHold: ['restrict', 'proceeds'],
    beginPlan: ['change', 'proceeds'],
    beginChange: ['change', 'proceeds'],
    endPlan: ['change', 'proceeds'],
    release: ['change', 'proceeds'],
  }),
  sharedApprovals: port(SharedApprovalRows, {
    lostVotes: 'local',
    forgettable: 'local',
    publish: ['change', 'proceeds'],
    tally: ['change', 'proceeds'],
    takeUse: ['spend', usesEarlierApproval],
    forget: ['spend', 'proceeds'],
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
    putFinding: ['restrict', 'proceeds'],
    clearFinding: ['change', 'proceeds'],
  }),
  windows: port(WindowRows, {
    rows: 'local',
    lastNumber: 'local',
    oldest: 'local',
    withheld: 'local',
    counters: 'local',
    subjects: 'local',
    take: ['spend', 'limits itself'],
    giveBack: ['spend', 'proceeds'],
    lease: ['spend', 'limits itself'],
    prune: ['spend', 'proceeds'],
  }),
  writes: port(WriteRows, {
    refusal: 'local',
    within: ['spend', 'proceeds'],
    write: ['spend', reusesReservation],
    reserve: ['spend', spendsPermanently],
  }),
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
  const declaration = declarationOf(name, method);
  return typeof declaration === 'object' ? declaration[0] : declaration;
}

/** Returns undefined unless the method is a write that this version knows. */
export function holdOf(name: string, method: string): Hold | undefined {
  const declaration = declarationOf(name, method);
  return typeof declaration === 'object' ? declaration[1] : undefined;
}

function declarationOf(name: string, method: string): Declaration | undefined {
  const methods = Object.hasOwn(SHARED_PORTS, name) ? SHARED_PORTS[name]?.methods : undefined;
  return methods !== undefined && Object.hasOwn(methods, method) ? methods[method] : undefined;
}
