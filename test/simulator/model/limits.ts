/**
 * The model's only exceptions. Each is a limit that the manual states, in the named section.
 * Never add one to silence a fault: fix the product, or state the limit in the manual first.
 */
export const LIMITS = {
  /** A single broker cannot notice that its disk was reverted, so everything since the snapshot is lost. */
  revertedBroker: 'runbooks/snapshot-reverted.md#impact',
  /** A reverted member cannot notice the loss of entries that none of its heartbeats had reported. */
  sinceLastHeartbeat: 'concepts/cluster-consistency.md#reverted-members',
  /** A member that starts just after another has crashed may have no token for about a minute. */
  unconfirmedStart: 'concepts/cluster-consistency.md#after-a-failover',
  /** A record is lost if the database and the only member that holds it both fail. */
  lostRecords: 'concepts/cluster-consistency.md#journal-invariants',
  /** A crash loses the count of the last two minutes' repeated denials. */
  countedDenials: 'concepts/audit-log.md#denial-floods',
  /** A restore loses the restrictions, policies, imports and pool keys that are newer than the backup, and prints its date. */
  changesAfterBackup: 'reference/recovery.md#state-after-a-restore',
  /** A restore holds a key whose HSMs have a newer version, or have not been searched for one. */
  heldByRestore: 'reference/recovery.md#held-keys',
  /** Without a majority of correct clocks to compare with, a broker believes its machine's. */
  wrongClock: 'runbooks/wrong-clock.md#impact',
  /** Time that a broker did not see pass delays the next period of a calendar limit. */
  unseenTime: 'reference/limits-and-guards.md#calendar-limits',
  /** A recovery freezes rules with guards. Whoever unfreezes one vouches that no earlier value will come again. */
  unfrozenGuards: 'runbooks/machine-lost.md#5-resume-encryption-and-rotation',
  /** Nothing shows the need for an old copy or a MAC that nobody has read since the last rewrap, or for 30 days. */
  unreadCopies: 'reference/key-destruction.md#what-the-broker-cannot-see',
  /** A read from before the version's replacement only makes `keys destroy` warn. */
  readBeforeReplacement: 'reference/key-destruction.md#what-the-broker-cannot-see',
  /** A date cannot show that a read is old enough while a clock is in doubt, or for 30 days after a log's dates catch up. */
  doubtfulReads: 'reference/key-destruction.md#gaps-in-the-search-for-reads',
  /** A public key verifies signatures without the broker, so they stop no destruction. */
  oldSignatures: 'reference/key-destruction.md#what-the-broker-cannot-see',
  /** The broker does not know the expiry of a JWT whose audit entry it has lost. */
  unknownJwts: 'reference/key-destruction.md#retirement',
  /** The count of outstanding ciphertexts can be too high once entries are pruned, lost or at a former member. */
  countIsUpperBound: 'concepts/cluster-consistency.md#outstanding-ciphertexts',
  /** An answer is incomplete if entries are pruned, lost or at a former member. */
  incompleteHistory: 'guides/query-audit-log.md#accept-a-gap',
  /** An answer is incomplete while a member is down, cut off or recovering. */
  unreadMember: 'guides/cluster.md#read-the-whole-cluster',
  /** A recovery counts budgets and guesses as spent. */
  spentByRecovery: 'reference/recovery.md#state-after-a-restore',
  /** Adopting a version of a key with a limit on guesses locks all its records. */
  adoptedRecords: 'runbooks/snapshot-reverted.md#3-adopt-or-dismiss-them',
  /** A guess that fails over to another HSM counts twice. */
  repeatedGuess: 'guides/passcode-recovery.md#escrow-and-recover',
  /** A cluster can admit less than a rate limit allows, because of leases and outages, and more in its first period. */
  clusterRate: 'concepts/cluster-consistency.md#rate-limits',
  /** A retry fails once the key version that was approved, or that its document names, has been replaced. */
  boundVersion: 'concepts/idempotency.md#result-of-a-recognised-retry',
  /** A restart or a freeze can start a waiting period again. */
  restartedWait: 'reference/policy.md#waiting-period',
  /** A cluster keeps the objects of a key whose creation a crash interrupted, and warns about them. */
  leftoverObjects: 'concepts/key-lifecycle.md#crash-safety',
  /** After three retries of one renewal, the broker dates the line by the first attempt. */
  futileRetries: 'guides/renew-automatically.md#list-the-hosts',
  /** Scheduled work is late for a reason that `status` names, such as a freeze or unseen time. */
  delayedWork: 'concepts/key-lifecycle.md#wrong-dates',

  // refusals.ts says which refusals each of these explains.
  /** A broker that is down answers nothing. */
  brokerDown: 'guides/cluster.md#sizing',
  /** Without the database, a member changes nothing, learns nothing, and stops serving after its grace period. */
  databaseOutage: 'concepts/cluster-consistency.md#during-a-database-outage',
  /** A member that starts without the database has no token. */
  loginDuringOutage: 'concepts/cluster-consistency.md#tokens',
  /** Whatever an absent member could have spent waits for it. */
  absentMember: 'concepts/cluster-consistency.md#after-a-failover',
  /** Nothing is spent while a failover could lose the record. */
  asynchronousDatabase: 'concepts/cluster-consistency.md#journal-invariants',
  /** A restored state that disagrees with the audit log stops approvals until an operator accepts it. */
  stoppedApprovals: 'reference/approval-requests.md#failure-behaviour',
  /** A key version fails while none of its HSMs works. */
  hsmDown: 'runbooks/hsm-down.md#impact',
};

export type Limit = keyof typeof LIMITS;
