/** Remembers when each secret key last gave its known answer on a token, and so since when a failure casts doubt. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { type CommandLine, lastmileLine } from '../../base/command-hint.ts';
import type { KeyVersion } from '../key-catalog.ts';

export interface Doubt {
  readonly version: KeyVersion;
  /** RFC 3339. */
  readonly since: string;
  /** False if the token only returned a code that may also mean overload or a device fault. */
  readonly isCertain: boolean;
}

class TokenRecord {
  /** By version id: the wall-clock time at which the last passed test began, or else the first use. */
  readonly trustedAt = new Map<string, number>();
  readonly doubts = new Map<string, Doubt>();
}

/** Only versions that have answered a request are tracked, because the others have no results to doubt. */
export class ResultDoubts {
  readonly #records = new WeakMap<TokenAdapter, TokenRecord>();

  /** Call at a version's first use. It has passed its self-test before. */
  used(token: TokenAdapter, version: KeyVersion): void {
    this.#record(token).trustedAt.getOrInsert(version.id, Date.now());
  }

  passed(token: TokenAdapter, version: KeyVersion, beganAt: number): void {
    const { trustedAt } = this.#record(token);
    if (trustedAt.has(version.id)) trustedAt.set(version.id, beganAt);
  }

  end(token: TokenAdapter, version: KeyVersion): void {
    this.#record(token).doubts.delete(version.id);
  }

  failed(token: TokenAdapter, version: KeyVersion, isCertain: boolean): Doubt | undefined {
    const { trustedAt, doubts } = this.#record(token);
    const at = trustedAt.get(version.id);
    if (at === undefined) return undefined;
    const doubt = { version, since: `${new Date(at).toISOString().slice(0, 19)}Z`, isCertain };
    doubts.set(version.id, doubt);
    return doubt;
  }

  about(token: TokenAdapter, version: KeyVersion): Doubt | undefined {
    return this.#record(token).doubts.get(version.id);
  }

  /** The oldest comes first. A version may since have passed the self-test that binds it again. */
  of(token: TokenAdapter): Doubt[] {
    return [...this.#record(token).doubts.values()].sort((a, b) => a.since.localeCompare(b.since));
  }

  #record(token: TokenAdapter): TokenRecord {
    return this.#records.getOrInsertComputed(token, () => new TokenRecord());
  }
}

/** Returns the command that lists the uses in which the token took part since then, with any key. */
export function doubtedUses({ knownSerial = '' }: TokenAdapter, { since }: Doubt): CommandLine {
  return lastmileLine`audit query --kind key-use --token ${knownSerial} --since ${since} --all`;
}
