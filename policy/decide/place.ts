/** Decides what a caller's address means beyond one request: whether it alone caused a denial, and where a workload works. */

import { LRUCache } from 'lru-cache';
import type { Decision, KeyUseQuery } from '../decision.ts';
import { NetworkSet } from '../names/network.ts';
import { coveredOperations, type Operation } from '../operations.ts';
import { type Pattern, patternCovers } from '../rule/pattern.ts';
import { MAX_DRY_RUN_MS } from '../terms/dry-run.ts';
import { overrides } from '../terms/emergency.ts';
import type { CompiledRule } from './compiled-rule.ts';

const SAMPLE_CACHE_SIZE = 1024;

/** One operation of an allow rule on one of its key patterns. `random` has no key. */
interface Grant {
  readonly rule: CompiledRule;
  readonly operation: Operation;
  readonly keys: Pattern | undefined;
}

type GrantTest = (grant: Grant) => boolean;

/** Repeats a denied request from other addresses. It serves one policy. */
export class OtherAddresses {
  readonly #samples = new LRUCache<string, readonly string[]>({ max: SAMPLE_CACHE_SIZE });

  /** See `PolicySet.isDeniedOnlyByAddress`. `rules` must include every rule that `decide` can consider. */
  wouldAllow(
    query: KeyUseQuery,
    rules: readonly CompiledRule[],
    decide: (query: KeyUseQuery) => Decision,
  ): boolean {
    const { decisionInputs } = query;
    const placed = rules.filter(hasNetworks);
    if (decisionInputs === undefined || placed.length === 0) return false;
    if (decide(query).effect === 'allow') return false;
    return this.#samplesFor(placed).some(
      (peerAddress) =>
        decide({ ...query, decisionInputs: { ...decisionInputs, peerAddress } }).effect === 'allow',
    );
  }

  #samplesFor(rules: readonly CompiledRule[]): readonly string[] {
    const name = rules.map(({ index }) => index).join();
    const samples =
      this.#samples.get(name) ?? NetworkSet.samples(rules.flatMap(({ dynamic }) => dynamic?.networks ?? []));
    this.#samples.set(name, samples);
    return samples;
  }
}

/** See `PolicySet.worksFrom`. `rules` are all allow and deny rules of the workload. */
export function worksFrom(
  rules: readonly CompiledRule[],
  spiffeId: string,
  address: string,
  now: number,
): boolean {
  // A dry run neither ties a workload nor frees it.
  const enforced = rules.filter((rule) => rule.effect === 'allow' && !isDryRun(rule, now));
  const denies = rules.filter((rule) => isStandingDenial(rule, now));
  const everywhere = denies.filter((deny) => !hasNetworks(deny));
  const here = denies.filter(
    ({ dynamic }) => dynamic?.networks !== undefined && dynamic.networks.has(address) !== false,
  );

  const isUsable = (grant: Grant): boolean => !hasExpired(grant.rule, now) && !isDenied(grant, everywhere);
  const isHere = (grant: Grant): boolean => admits(grant.rule, address, now) && !isDenied(grant, here);
  // A workload that can do nothing at present keeps its place, and gains no other.
  const countsAmong = (allows: readonly CompiledRule[]): GrantTest =>
    anyGrant(allows, isUsable) ? isUsable : () => true;
  const worksUnder = (allows: readonly CompiledRule[]): boolean => {
    const counts = countsAmong(allows);
    return anyGrant(allows, (grant) => isHere(grant) && counts(grant));
  };

  const own = enforced.filter((rule) => namesExactly(rule, spiffeId));
  const untied = own.filter((rule) => !hasNetworks(rule));
  if (own.length > 0 && !anyGrant(untied, countsAmong(own))) return worksUnder(own);
  const allows = enforced.length > 0 ? enforced : rules.filter(({ effect }) => effect === 'allow');
  return allows.length === 0 || worksUnder(allows);
}

/** Stops at the first match, because the router calls `worksFrom` for every request. */
function anyGrant(allows: readonly CompiledRule[], test: GrantTest): boolean {
  return allows.some((rule) => grantsOf(rule).some(test));
}

export function namesExactly({ workloads }: Pick<CompiledRule, 'workloads'>, spiffeId: string): boolean {
  return workloads.some(({ exact, text }) => exact && text === spiffeId);
}

function hasNetworks({ dynamic }: CompiledRule): boolean {
  return dynamic?.networks !== undefined;
}

function hasExpired({ dynamic }: CompiledRule, now: number): boolean {
  return (dynamic?.schedule.notAfter ?? Number.POSITIVE_INFINITY) <= now;
}

function isDryRun({ dynamic }: CompiledRule, now: number): boolean {
  const leftMs = (dynamic?.observeUntil ?? now) - now;
  return leftMs > 0 && leftMs <= MAX_DRY_RUN_MS;
}

function admits(rule: CompiledRule, address: string, now: number): boolean {
  const networks = rule.dynamic?.networks;
  return networks === undefined || isDryRun(rule, now) || networks.has(address) === true;
}

/** True for an active deny rule that no time of day and no content of a request escapes. */
function isStandingDenial(rule: CompiledRule, now: number): boolean {
  const { effect, dynamic } = rule;
  if (effect !== 'deny') return false;
  if (dynamic === undefined) return true;
  if (dynamic.hasCondition || dynamic.schedule.windows.length > 0) return false;
  return (dynamic.schedule.notBefore ?? now) <= now && !hasExpired(rule, now);
}

function grantsOf(rule: CompiledRule): Grant[] {
  const patterns = rule.keys.length === 0 ? [undefined] : rule.keys;
  return rule.operations.flatMap((operation) => patterns.map((keys) => ({ rule, operation, keys })));
}

function isDenied(grant: Grant, denies: readonly CompiledRule[]): boolean {
  return denies.some((deny) => coversGrant(deny, grant));
}

function coversGrant(deny: CompiledRule, { rule, operation, keys }: Grant): boolean {
  if (overrides(rule, deny) || !coveredOperations(deny).includes(operation)) return false;
  if (keys !== undefined && !deny.keys.some((wide) => patternCovers(wide, keys))) return false;
  const { algorithms } = deny;
  if (algorithms === undefined) return true;
  return rule.algorithms?.every((algorithm) => algorithms.includes(algorithm)) === true;
}
