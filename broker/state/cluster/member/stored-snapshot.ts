/** Checks the descriptor of the database's snapshot at each poll, and reports a signer that was removed. */

import type { JournalPoll, Signed } from '../journal.ts';
import type { RemovedSenders } from './removed-senders.ts';
import { publicKeyOf } from './roster.ts';
import { type SnapshotParts, verifySnapshot } from './snapshots.ts';
import { readStatement } from './statements.ts';

export interface StoredSnapshotOptions extends SnapshotParts {
  readonly removedSenders: RemovedSenders;
}

interface Verdict {
  /** Everything that the verdict depends on. */
  readonly inputs: string;
  readonly signature: string;
  readonly version: number | undefined;
}

export class StoredSnapshot {
  readonly #options: StoredSnapshotOptions;
  #last: Verdict | undefined;
  /** The time of the previous poll, in Unix milliseconds. */
  #polledAt = 0;

  constructor(options: StoredSnapshotOptions) {
    this.#options = options;
  }

  /** Returns undefined if the snapshot is missing or invalid. The poll must be consistent with the replica. */
  validVersion(poll: JournalPoll, cluster: string): number | undefined {
    const { snapshot, base, epoch } = poll;
    const members = [...this.#options.statements.members().keys()];
    const inputs = JSON.stringify([snapshot, base, epoch, members]);
    if (inputs !== this.#last?.inputs) {
      const signature = Buffer.from(snapshot?.statement.signature ?? []).toString('hex');
      const writtenAfter = signature === this.#last?.signature ? 0 : this.#polledAt;
      if (snapshot !== undefined) this.#reportIfRemoved(snapshot.statement, cluster, writtenAfter);
      this.#last = { inputs, signature, version: this.#verify(poll, cluster) };
    }
    this.#polledAt = Date.now();
    return this.#last.version;
  }

  #verify(poll: JournalPoll, cluster: string): number | undefined {
    const { statements, replica } = this.#options;
    const snapshot = verifySnapshot(statements, cluster, poll);
    if (typeof snapshot === 'string') return undefined;
    const { position } = snapshot.statement;
    return replica.contains(position) ? position.version : undefined;
  }

  /** A snapshot from before the removal raises no alert. One that does not verify has no time, and counts as new. */
  #reportIfRemoved(signed: Signed, cluster: string, writtenAfter: number): void {
    const { roster, removedSenders } = this.#options;
    const removed = roster.removed(signed.origin);
    if (removed === undefined) return;
    const { publicKey } = removed;
    const read = publicKey === '' ? '' : readStatement('snapshot', cluster, signed, publicKeyOf(publicKey));
    const signedAt = typeof read === 'string' ? Date.now() : (read.time ?? 0);
    removedSenders.note(signed.origin, 'snapshot', Math.max(signedAt, writtenAfter));
  }
}
