/** Which tokens a use may reach by their regions: those of the broker's own and of `other-regions`, within the key's residency. */

import type { TokenAdapter } from '../../hsm-adapters/adapter.ts';
import type { Allowance, Decision, PolicySet } from '../../policy/decision.ts';
import { ANY_REGION } from '../../policy/names/region.ts';
import { Failure } from '../common/errors/failure.ts';
import type { KeyVersion } from '../keys/key-catalog.ts';
import type { TokenKeys } from '../keys/token-keys.ts';
import type { Consumed } from './enforcement/consumed.ts';
import type { Permitted } from './use.ts';

type Rules = Pick<Allowance, 'rule' | 'rules'>;

export class TokenReach {
  readonly #keys: TokenKeys;
  readonly #policy: () => PolicySet;

  constructor(keys: TokenKeys, policy: () => PolicySet) {
    this.#keys = keys;
    this.#policy = policy;
  }

  /** Before anything is paid, or anybody asked to agree: why this broker has no token for any rule that holds. */
  objection(version: KeyVersion, decision: Decision): Failure | undefined {
    if (!this.#counts(version) || decision.effect === 'deny') return undefined;
    const holders = this.#holders(version);
    const reaches = (rules: Rules) => holders.some((token) => this.#mayUse(token, version, rules));
    return holders.length === 0 || (decision.alternatives ?? [decision]).some(reaches)
      ? undefined
      : this.#outOfReach(version);
  }

  /** `only` for the pool, by the rule that was paid for. @throws Failure */
  within({ version, only }: Permitted, { allowance, rule }: Consumed): ReadonlySet<string> | undefined {
    return this.#counts(version) ? this.#serials(version, only, allowance ?? { rule }) : only;
  }

  /** The same for what the broker signs by itself, under no rule: the residency alone counts. @throws Failure */
  withinResidency(version: KeyVersion, only: ReadonlySet<string>): ReadonlySet<string> | undefined {
    return this.#counts(version) ? this.#serials(version, only, undefined) : only;
  }

  /** Just before a frame leaves: the policy, or the token's region, may have changed during a wait. @throws Failure */
  recheck(version: KeyVersion | undefined, token: TokenAdapter): void {
    if (version !== undefined && !this.#keys.regions.admits(version.name, token))
      throw new Failure('TOKEN_UNREACHABLE', 'the key has just been pinned to another region: try again');
  }

  #counts(version: KeyVersion | undefined): boolean {
    const { regions } = this.#keys;
    return (
      regions.own !== undefined || (version !== undefined && regions.residencyOf(version.name) !== undefined)
    );
  }

  #serials(version: KeyVersion | undefined, only: ReadonlySet<string> | undefined, rules: Rules | undefined) {
    const holders = this.#holders(version).filter(({ knownSerial = '' }) => only?.has(knownSerial) ?? true);
    const reached = holders.filter((token) => this.#mayUse(token, version, rules));
    if (reached.length === 0 && holders.length > 0) throw this.#outOfReach(version, holders);
    return new Set(reached.flatMap(({ knownSerial }) => knownSerial ?? []));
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
    return by.rules === undefined ? allows(by.rule) : allows(by.rules.actor) && allows(by.rules.subject);
  }

  /** As for a token that is away: another broker may have one. */
  #outOfReach(version: KeyVersion | undefined, holders = this.#holders(version)): Failure {
    const { regions } = this.#keys;
    const text =
      version === undefined || holders.some((token) => regions.admits(version.name, token))
        ? `no token of this broker's region, ${regions.own}, can do it, and the rule does not allow the region of one that can (other-regions)`
        : `the key is pinned to region ${regions.residencyOf(version.name)}, and this broker has it on no token there`;
    return new Failure('TOKEN_UNREACHABLE', text);
  }
}
