/** Knows the cluster's members: those recorded in the journal, or the list in lastmile.yaml until there are any. */

import { createPublicKey, type KeyObject } from 'node:crypto';
import { type MemberRow, MemberRows, presentMembers } from '../../tables/member-rows.ts';
import type { FormerMember, RejectedChange } from '../cluster.ts';
import type { Replica } from '../replica.ts';
import type { Members } from './statements.ts';

/** @param text 32 bytes in base64 @throws if they are not an Ed25519 public key */
export function publicKeyOf(text: string): KeyObject {
  const x = Buffer.from(text, 'base64').toString('base64url');
  return createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x } });
}

export class Roster {
  readonly #replica: Replica;
  readonly #listed: () => Members;
  #rows: readonly MemberRow[] = [];
  #recorded: Members | undefined;
  rejectedChange: RejectedChange | undefined;

  constructor(replica: Replica, listed: () => Members) {
    this.#replica = replica;
    this.#listed = listed;
    this.reload();
  }

  /** Call it whenever the table may have changed. */
  reload(): void {
    this.#rows = new MemberRows(this.#replica.store).all();
    const keys = presentMembers(this.#rows).map(
      ({ origin, publicKey }) => [origin, publicKeyOf(publicKey)] as const,
    );
    this.#recorded = this.#rows.length === 0 ? undefined : new Map(keys);
    if (this.rejectedChange && this.removed(this.rejectedChange.broker)) this.rejectedChange = undefined;
  }

  get isRecorded(): boolean {
    return this.#recorded !== undefined;
  }

  members(): Members {
    return this.#recorded ?? this.#listed();
  }

  /** Returns the member's row if it was removed. */
  removed(origin: string): MemberRow | undefined {
    return this.#rows.find((row) => row.origin === origin && row.removal !== undefined);
  }

  /** Every broker appends a record when it starts, so the journal also knows those that a file has dropped. */
  former(): readonly FormerMember[] {
    const members = this.members();
    const known = new Set([...this.#rows.map(({ origin }) => origin), ...this.#replica.authors()]);
    return [...known]
      .filter((origin) => !members.has(origin))
      .map((origin) => {
        const removal = this.removed(origin)?.removal;
        return { origin, removedAt: removal?.at, lastHeartbeat: removal?.lastHeartbeat };
      });
  }
}
