/** Where this broker and its tokens stand, and which of them may have a key. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';

export class Regions {
  /** Undefined: nor has any token one. */
  readonly own: string | undefined;
  /** By the policy in force. */
  readonly residencyOf: (key: string) => string | undefined;

  constructor(own?: string, residencyOf: Regions['residencyOf'] = () => undefined) {
    this.own = own;
    this.residencyOf = residencyOf;
  }

  /** A token without a region may stand anywhere, and so has no key that is pinned. */
  admits(key: string, { region }: TokenAdapter): boolean {
    const residency = this.residencyOf(key);
    return residency === undefined || residency === region;
  }

  /** Those of this broker's region, where there is any among them. */
  nearest<T extends { readonly token: TokenAdapter }>(all: readonly T[]): readonly T[] {
    if (this.own === undefined) return all;
    const near = all.filter(({ token }) => token.region === this.own);
    return near.length === 0 ? all : near;
  }

  /**
   * Those of these tokens that a version of the key is put on.
   *
   * @param areNamed by an operator, who is told of one that is elsewhere; otherwise such a one is left out
   * @throws Failure CONFLICT
   */
  homes(key: string, tokens: readonly TokenAdapter[], areNamed: boolean): readonly TokenAdapter[] {
    const homes = tokens.filter((token) => this.admits(key, token));
    if (homes.length === tokens.length || (homes.length > 0 && !areNamed)) return homes;
    const others = tokens
      .filter((token) => !homes.includes(token))
      .map(
        ({ name, region }) => `token ${name} ${region === undefined ? 'has no `region`' : `is in ${region}`}`,
      );
    throw new Failure(
      'CONFLICT',
      `${key} has \`residency: ${this.residencyOf(key)}\`, and ${others.join(', ')}: name tokens of that region`,
    );
  }
}
