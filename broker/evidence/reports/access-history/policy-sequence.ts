/** Orders the policies of a deployment. Every member of a cluster logs each activation that it follows, some late. */

import type { Change } from '../log-records.ts';

interface PolicyVersion {
  readonly hash: string;
  /** The members' entries for this activation. The first is that of the first member to enforce it. */
  readonly entries: Change[];
}

/** The longest that a running member is taken to lag, if it has the latest policy and repeats a superseded change. */
const MAX_LAG_MS = 60_000;

export class PolicySequence {
  readonly #versions: PolicyVersion[] = [];
  /** The index of the version that each member enforces. */
  readonly #positions = new Map<string, number>();

  /** Returns the new version, or undefined if the member only follows another, or restarts with its policy. */
  add(member: string, entry: Change): PolicyVersion | undefined {
    const hash = String(entry.detail['after']);
    const followed = this.#followed(member, entry, hash);
    this.#positions.set(member, followed ?? this.#versions.length);
    if (followed !== undefined) {
      this.#versions[followed]?.entries.push(entry);
      return undefined;
    }
    const version = { hash, entries: [entry] };
    this.#versions.push(version);
    return version;
  }

  #followed(member: string, entry: Change, hash: string): number | undefined {
    const position = this.#positions.get(member) ?? -1;
    const last = this.#versions.length - 1;
    if (this.#versions[last]?.hash === hash && position === last) return last;
    // A member that a rolled-back stage never reached has the latest policy, and has nothing to catch up with.
    const isCurrent = this.#versions[position]?.hash === this.#versions[last]?.hash;
    const later = this.#versions.map((_, i) => i).filter((i) => i > position);
    const matches = later.filter((i) => this.#versions[i]?.hash === hash);
    const recent = matches.find((i) => this.#wasActiveAround(i, entry));
    return isCurrent ? recent : (recent ?? matches.at(-1));
  }

  #wasActiveAround(index: number, { time }: Change): boolean {
    const replacedAt = this.#versions[index + 1]?.entries[0]?.time;
    return replacedAt === undefined || Date.parse(time) - Date.parse(replacedAt) < MAX_LAG_MS;
  }
}
