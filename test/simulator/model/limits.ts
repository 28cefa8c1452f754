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
  /** A crash loses the count of the last two minutes' repeated denials. */
  countedDenials: 'concepts/audit-log.md#denial-floods',
  /** A restore loses the restrictions, policies, imports and pool keys that are newer than the backup, and prints its date. */
  changesAfterBackup: 'guides/backup-restore.md#state-after-a-restore',
  /** Without a majority of correct clocks to compare with, a broker believes its machine's. */
  wrongClock: 'runbooks/wrong-clock.md#impact',
  /** Time that a broker did not see pass delays the next period of a calendar limit. */
  unseenTime: 'reference/limits-and-guards.md#calendar-limits',
  /** A recovery freezes rules with guards. Whoever unfreezes one vouches that no earlier value will come again. */
  unfrozenGuards: 'runbooks/machine-lost.md#5-resume-encryption-and-rotation',
  /** The count of outstanding ciphertexts misses the old copies of rewrapped ones, even if the new one was lost. */
  oldCopies: 'guides/retire-keys.md#re-encrypt-data',
};

export type Limit = keyof typeof LIMITS;
