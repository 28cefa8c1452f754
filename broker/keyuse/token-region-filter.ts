/** Restricts a use to tokens in the broker's region or the rule's `other-regions`, and in the key's residency. */

import type { TokenAdapter } from '../../hsm-adapters/adapter.ts';
import { rulesOf } from '../../policy/decide/delegation.ts';
import type { Allowance, Decision, PolicySet } from '../../policy/decision.ts';
import { ANY_REGION } from '../../policy/names/region.ts';
import { Failure } from '../common/errors/failure.ts';
import type { KeyVersion } from '../keys/key-catalog.ts';
import type { TokenKeys } from '../keys/token-keys.ts';
import type { Permitted } from './use.ts';

type Rules = Pick<Allowance, 'rule' | 'rules' | 'joined'>;

export class TokenRegionFilter {
  readonly #keys: TokenKeys;
  readonly #policy: () => PolicySet;

  constructor(keys: TokenKeys, policy: () => PolicySet) {
    this.#keys = keys;
    this.#policy = policy;
  }

  /** Fails if no matching rule can reach a token with the key. Runs before any reservation or approval request. */
  rejectionReason(version: KeyVersion, decision: Decision): Failure | undefined {
    if (!this.#isRestricted(version) || decision.effect === 'deny') return undefined;
    const holders = this.#holders(version);
    const reaches = (rules: Rules) => holders.some((token) => this.#mayUse(token, version, rules));
    return holders.length === 0 || (decision.alternatives ?? [decision]).some(reaches)
      ? undefined
      : this.#outOfReach(version);
  }

  /** Returns the serials of the tokens that the pool may choose. Without `rules`, only residency applies. @throws Failure */
  within(version: KeyVersion | undefined, only: Permitted['only'], rules?: Rules): Permitted['only'] {
    if (!this.#isRestricted(version)) return only;
    const holders = this.#holders(version).filter(({ knownSerial = '' }) => only?.has(knownSerial) ?? true);
    const reached = holders.filter((token) => this.#mayUse(token, version, rules));
    if (reached.length === 0 && holders.length > 0) throw this.#outOfReach(version, holders);
    return new Set(reached.flatMap(({ knownSerial }) => knownSerial ?? []));
  }

  /** Runs just before a send: the policy or the token's region may have changed during a wait. @throws Failure */
  recheck(version: KeyVersion | undefined, token: TokenAdapter): void {
    if (version !== undefined && !this.#keys.regions.admits(version.name, token)) {
      throw new Failure('TOKEN_UNREACHABLE', 'the key has just been pinned to another region: try again', {
        because: 'changed-concurrently',
      });
    }
  }

  #isRestricted(version: KeyVersion | undefined): boolean {
    const { regions } = this.#keys;
    return (
      regions.own !== undefined || (version !== undefined && regions.residencyOf(version.name) !== undefined)
    );
  }

  #holders(version: KeyVersion | undefined): readonly TokenAdapter[] {
    return (
      version?.objects.flatMap(({ tokenSerial }) => this.#keys.tokenOf(tokenSerial) ?? []) ??
      this.#keys.tokens
    );
  }

  #mayUse(token: TokenAdapter, version: KeyVersion | undefined, by: Rules | undefined): boolean {
    const { regions } = this.#keys;
    if (version !== undefined && !regions.admits(version.name, token)) return false;
    if (by === undefined || token.region === regions.own) return true;
    const allows = (rule: string): boolean =>
      this.#policy()
        .otherRegions.get(rule)
        ?.some((region) => region === ANY_REGION || region === token.region) === true;
    return rulesOf(by).every(allows);
  }

  /** Uses the same reason as an unreachable token, because another broker may have a suitable one. */
  #outOfReach(version: KeyVersion | undefined, holders = this.#holders(version)): Failure {
    const { regions } = this.#keys;
    const text =
      version === undefined || holders.some((token) => regions.admits(version.name, token))
        ? `no token in this broker's region, ${regions.own}, can serve the request, and the rule does not allow the region of one that can (other-regions)`
        : `the key is pinned to region ${regions.residencyOf(version.name)}, and no token of this broker in that region has it`;
    return new Failure('TOKEN_UNREACHABLE', text);
  }
}
