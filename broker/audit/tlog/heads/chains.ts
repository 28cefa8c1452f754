/** Verifies each subject's hash chain: sequence numbers, `prev` hashes, `lastUse`, and the heads in `log.heads`. */

import type { Findings } from '../findings.ts';
import { isCount, TlogError } from '../hash.ts';
import { type Commitment, commitmentOf, HEADS_OPERATION } from './commitment.ts';
import type { SubjectHead } from './heads-map.ts';
import { isLastUse, lastUseAfter, NO_USE } from './last-use.ts';
import { parseSnapshot } from './snapshot.ts';
import { SubjectHeads } from './subject-heads.ts';

interface EntryFields {
  readonly leaf: number;
  readonly seq: number;
  readonly prev: string;
  readonly subject: string;
  readonly time: string;
  readonly kind?: unknown;
  readonly operation?: unknown;
  readonly lastUse?: unknown;
}

/** JSON-serializable. */
export interface ChainsState {
  readonly heads: readonly SubjectHead[];
  readonly lastUnread: number;
  readonly commitments: Chains['commitments'];
}

export class Chains {
  /** The number of verified `log.heads` entries, and the latest one. */
  readonly commitments: { count: number; newest: Commitment | undefined } = { count: 0, newest: undefined };
  #heads = new SubjectHeads();
  /** Leaf index of the last skipped entry, or -1 if none was skipped. */
  #lastUnread = -1;

  get subjects(): number {
    return this.#heads.subjects;
  }

  isAfterGap(leafIndex: number): boolean {
    return leafIndex > 0 && this.#lastUnread === leafIndex - 1;
  }

  /** Records that the entries before `end` were skipped. Any subject may have had entries among them. */
  skipTo(end: number): void {
    this.#lastUnread = end - 1;
  }

  /** Later entries and commitments are checked against the snapshot. @throws TlogError if it is damaged */
  resume(size: number, snapshot: Uint8Array): void {
    const heads = new SubjectHeads();
    for (const line of parseSnapshot(size, snapshot)) for (const head of line) heads.set(head);
    this.#heads = heads;
    this.#lastUnread = -1;
  }

  get state(): ChainsState {
    return { heads: this.#heads.all(), lastUnread: this.#lastUnread, commitments: this.commitments };
  }

  static from({ heads, lastUnread, commitments }: ChainsState): Chains {
    const chains = new Chains();
    for (const head of heads) chains.#heads.set(head);
    chains.#lastUnread = lastUnread;
    Object.assign(chains.commitments, commitments);
    return chains;
  }

  clone(): Chains {
    const chains = Chains.from({ heads: [], lastUnread: this.#lastUnread, commitments: this.commitments });
    chains.#heads = this.#heads.clone();
    return chains;
  }

  /** @param hash the entry's leaf hash, base64url */
  check(entry: EntryFields, hash: string, leafIndex: number, findings: Findings): void {
    const { subject, seq, prev } = entry;
    if (entry.operation === HEADS_OPERATION) this.#checkCommitment(entry, leafIndex, findings);
    const head = this.#heads.get(subject);
    const due = head === undefined ? 0 : head.seq + 1;
    const mayHaveMissed = (head?.leaf ?? -1) < this.#lastUnread;
    if (mayHaveMissed ? seq < due : seq !== due)
      findings.add('chain', `entry number ${seq} of ${subject}, where number ${due} is expected`, leafIndex);
    const isNext = seq === due || !mayHaveMissed;
    if (isNext ? prev !== (head?.head ?? '') : prev === '')
      findings.add('chain', `the entry is not linked to the previous entry of ${subject}`, leafIndex);
    if (prev === head?.head && hidesUse(entry, head)) {
      findings.add('chain', `the entry's lastUse hides a key use of ${subject}`, leafIndex);
    }
    const lastUse = lastUseAfter(entry, leafIndex);
    this.#heads.set({ subject: head?.subject ?? subject, seq, head: hash, leaf: leafIndex, lastUse });
  }

  #checkCommitment(entry: EntryFields, leafIndex: number, findings: Findings): void {
    try {
      const commitment = commitmentOf(entry);
      if (commitment === undefined) return;
      if (this.#lastUnread >= 0) {
        findings.add(
          'unchecked-heads',
          `${HEADS_OPERATION} cannot be recomputed without the entries before it`,
          leafIndex,
        );
        return;
      }
      const { root, subjects } = this.#heads.hash();
      if (root !== commitment.root || subjects !== commitment.subjects)
        throw new TlogError(
          `${HEADS_OPERATION} commits to chain heads that do not match the preceding entries: a bundle that relies on it may omit entries`,
        );
      this.commitments.count++;
      this.commitments.newest = commitment;
    } catch (error) {
      if (!(error instanceof TlogError)) throw error;
      findings.add('heads', error.message, leafIndex);
    }
  }
}

/** A higher or absent `lastUse` only proves less. */
function hidesUse({ lastUse }: EntryFields, previous: SubjectHead): boolean {
  return isLastUse(lastUse) && lastUse < (previous.lastUse ?? NO_USE);
}

/** Returns the whole parsed entry, or undefined if it is not a version 1 entry. */
export function readFields(bytes: Uint8Array): EntryFields | undefined {
  let value: unknown;
  try {
    value = JSON.parse(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString());
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
  if (typeof value !== 'object' || value === null) return undefined;
  const { v, leaf, seq, prev, subject, time } = value as Partial<Record<keyof EntryFields | 'v', unknown>>;
  if (v !== 1 || !isCount(leaf) || !isCount(seq)) return undefined;
  if (typeof prev !== 'string' || typeof subject !== 'string' || typeof time !== 'string') return undefined;
  // Two subjects with lone surrogates could have the same UTF-8 encoding, and therefore the same map key.
  return subject.isWellFormed() ? (value as EntryFields) : undefined;
}
