/** Expands a policy over the existing keys into individual permissions, each with the rule that grants it. */

import { compileLoadedPolicy, evadesGuessLimit } from '../decide/compile.ts';
import { isDryRun, Precedence } from '../decide/precedence.ts';
import type { PolicySet } from '../decision.ts';
import type { LoadedPolicy } from '../load/load.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import type { Operation } from '../operations.ts';
import { matchesPattern } from '../rule/pattern.ts';
import { overrides } from '../terms/emergency.ts';

/** An operation that some version of a key currently supports. */
export interface KeyAbility {
  readonly key: string;
  readonly operation: string;
  readonly algorithms: readonly string[];
  /** True if the key was created with `--raw-signing`. */
  readonly rawSigning: boolean;
  /** True if the key has made a typed signature, which has ended its raw signing. */
  readonly typedOnly: boolean;
  /** True if a hold since a restore keeps every such version from the operation. */
  readonly held?: boolean;
}

/** One operation on one key that an allow rule grants. `key` is empty for `random`. */
export interface Permission {
  readonly key: string;
  readonly operation: Operation;
  readonly rule: LoadedRule;
  /** For each allowed algorithm, the conditional deny rules that may match. */
  readonly denies: readonly (readonly LoadedRule[])[];
  /** True for a dry run beside an enforced rule, which serves nothing before it ends. */
  readonly onlyRecords: boolean;
  /** The rules whose terms also apply to the requests that they cover. */
  readonly holders: readonly LoadedRule[];
}

const RANDOM: KeyAbility = {
  key: '',
  operation: 'random',
  algorithms: [''],
  rawSigning: false,
  typedOnly: false,
};
const ANY_IDENTITY = { now: 0, clockDoubtMs: 0, evidence: [] };

/** Lists permissions by querying the compiled policy, so that a review always agrees with real decisions. */
export class Permissions {
  readonly loaded: LoadedPolicy;
  readonly policy: PolicySet;
  readonly #abilities: readonly KeyAbility[];
  readonly #byKey: ReadonlyMap<string, readonly KeyAbility[]>;
  readonly #rules: ReadonlyMap<string, LoadedRule>;
  /** Undefined if no rule can affect another. */
  readonly #precedence: Precedence | undefined;
  readonly #named = new Map<LoadedRule, readonly KeyAbility[]>();

  /** @throws PolicyError */
  constructor(loaded: LoadedPolicy, abilities: readonly KeyAbility[]) {
    this.loaded = loaded;
    this.policy = compileLoadedPolicy(loaded, '');
    this.#rules = new Map(loaded.rules.map((rule) => [rule.id, rule]));
    const hasPeers = loaded.tenants.length > 0 || loaded.rules.some(isDryRun);
    this.#precedence = hasPeers ? new Precedence(loaded) : undefined;
    this.#abilities = abilities.filter(
      ({ key, operation, rawSigning, typedOnly }) =>
        operation !== 'sign' || rawSigning || (!typedOnly && this.policy.takesRawSigning(key)),
    );
    this.#byKey = Map.groupBy(this.#abilities, ({ key }) => key);
  }

  /** Yields a workload's permissions, except those that an unconditional deny rule overrides. */
  *of(spiffeId: string): Generator<Permission> {
    for (const { id } of this.policy.ownRules(spiffeId, ANY_IDENTITY)) {
      const rule = this.#rules.get(id)!;
      yield* this.through(spiffeId, rule);
    }
  }

  /** Like `of`, for one allow rule, and optionally one key. */
  *through(spiffeId: string, rule: LoadedRule, onlyKey?: string): Generator<Permission> {
    const abilities = onlyKey === undefined ? this.#namedBy(rule) : this.abilitiesOf(onlyKey);
    for (const { key, algorithms, ...ability } of abilities) {
      const operation = rule.operations.find((name) => name === ability.operation);
      if (operation === undefined) continue;
      const hasGuessLimit = this.policy.guessLimitOf(key) !== undefined;
      const denies = algorithms
        .filter((algorithm) => !(hasGuessLimit && evadesGuessLimit(operation, algorithm)))
        .map((algorithm) => this.policy.applicableRuleIds({ spiffeId, key, operation, algorithm }))
        .filter((ids) => ids.includes(rule.id))
        .map((ids) => ids.map((other) => this.#rules.get(other)!).filter(({ effect }) => effect === 'deny'))
        .map((rules) => rules.filter((deny) => !overrides(rule, deny)))
        .filter((rules) => rules.every(({ dynamic }) => dynamic !== undefined));
      if (denies.length === 0) continue;
      yield { key, operation, rule, denies, ...this.#restraints(spiffeId, key, operation, rule) };
    }
  }

  #restraints(
    spiffeId: string,
    key: string,
    operation: Operation,
    rule: LoadedRule,
  ): Pick<Permission, 'onlyRecords' | 'holders'> {
    const precedence = this.#precedence;
    if (precedence === undefined) return { onlyRecords: false, holders: [] };
    const ids = this.policy.allowRuleIds(spiffeId, key, operation);
    const peers = ids.flatMap((id) => this.#rules.get(id) ?? []).filter((peer) => !isDryRun(peer));
    // Without the broker's word on which overlaps last, the upper bound is that all do.
    const isKnown = (peer: LoadedRule): boolean =>
      this.loaded.lasting !== undefined || precedence.isOfTenant(peer) === precedence.isOfTenant(rule);
    const holders = peers.filter((peer) => precedence.holds(peer, rule) && isKnown(peer));
    return {
      onlyRecords: isDryRun(rule) && peers.length > 0,
      holders: operation === 'verify' ? [] : holders,
    };
  }

  abilitiesOf(key: string): readonly KeyAbility[] {
    return this.#byKey.get(key) ?? [];
  }

  #namedBy(rule: LoadedRule): readonly KeyAbility[] {
    if (rule.operations.includes('random')) return [RANDOM];
    const named =
      this.#named.get(rule) ??
      this.#abilities.filter(({ key }) =>
        rule.keys.some((pattern) => matchesPattern(pattern, key.split('/'))),
      );
    this.#named.set(rule, named);
    return named;
  }
}
