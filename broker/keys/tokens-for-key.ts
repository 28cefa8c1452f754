/** Selects the tokens on which a new key version is created. */

import { isServing, type TokenAdapter } from '../../hsm-adapters/adapter.ts';
import { needsKeyPerToken } from '../../hsm-adapters/algorithms.ts';
import { mustBeNamed, profileOf, roleRestriction } from '../../hsm-adapters/profiles/token-profile.ts';
import { lastmileLine } from '../base/command-hint.ts';
import type { Step } from '../base/remedy.ts';
import { remedyMetadata } from '../common/alarms/remedy-text.ts';
import { Failure } from '../common/errors/failure.ts';
import { Blocked, tokenBlocker } from './blockers/blocker.ts';
import type { KeyVersion } from './key-catalog.ts';
import type { NewKeyRequest } from './new-key-request.ts';
import { distinctPublicKeys } from './public-keys.ts';
import type { Regions } from './regions/regions.ts';
import { holdersOf } from './replicas.ts';
import type { TokenKeys } from './token-keys.ts';

interface Tokens {
  readonly tokens: readonly TokenAdapter[];
  readonly regions: Regions;
}

/** What decides which token gets a key that cannot be replicated. */
export interface TokenPreferences {
  readonly isFrozen: (token: TokenAdapter) => boolean;
  /** Counts the cluster's other members that have the token. */
  readonly peersWith: (token: TokenAdapter) => number;
}

/**
 * Returns the tokens that can generate a new key. A token that is down counts, so that no key silently lacks a replica.
 * @throws Failure OPERATION_UNSUPPORTED if there is none; CONFLICT for a residency violation
 */
export function ableTokens(request: NewKeyRequest, { tokens, regions }: Tokens): readonly TokenAdapter[] {
  const { name, algorithms, spec } = request;
  const inability = (token: TokenAdapter): string | undefined => {
    const restriction = roleRestriction(token);
    if (restriction !== undefined) return restriction;
    const { info } = token;
    const lacking = algorithms.find((algorithm) => info?.algorithms.includes(algorithm) === false);
    if (lacking !== undefined) return `${lacking}: token ${token.name} (${info!.model}) does not support it`;
    if (profileOf(token)?.makes.includes(spec.type) === false)
      return `token ${token.name} cannot generate ${spec.type} keys: create the key with the vendor's tools and import it`;
    return undefined;
  };
  const obstacle = (token: TokenAdapter): string | undefined => {
    const why = inability(token);
    if (why !== undefined || !mustBeNamed(token, tokens)) return why;
    return `token ${token.name} is a software token, so it gets the key only if the request names it`;
  };
  const homes = regions.homes(name, tokens, false);
  const able = homes.filter((token) => obstacle(token) === undefined);
  if (able.length === 0 && homes.length > 0) {
    const steps = homes
      .filter((token) => inability(token) === undefined)
      .map((token) => creationStep(request, token.name, 'a software token may hold the key'));
    throw new Failure('OPERATION_UNSUPPORTED', homes.map(obstacle).join('; '), {
      because: 'token-unsupported',
      metadata: remedyMetadata(steps),
    });
  }
  return able;
}

const KEEP_OPTIONS = 'add your other options to this command';

function creationStep({ name, purpose, algorithms }: NewKeyRequest, token: string, when: string): Step {
  const command = lastmileLine`keys create ${name} --purpose ${purpose} --algorithm ${algorithms} --token ${token}`;
  return { command, when, note: KEEP_OPTIONS };
}

/** Says how to create a version that would start in `state` without replicating it. */
export function singleTokenStep(request: NewKeyRequest, state: 'active' | 'pre-activation'): Step {
  const when = 'the tokens cannot replicate the key and one token is enough';
  if (state === 'active') return creationStep(request, 'TOKEN', when);
  return {
    command: lastmileLine`keys prepare ${request.name} --token TOKEN --reason '…'`,
    when,
    note: KEEP_OPTIONS,
  };
}

/** Names the `ableTokens` that can replicate the key to each other, or else the best one alone. */
export function defaultTokens(
  request: NewKeyRequest,
  keys: Tokens,
  preferences: TokenPreferences,
): readonly string[] {
  const replicating = replicatingTokens(request, keys);
  if (replicating.length > 1) return replicating.map(({ name }) => name);
  return bestTokens(ableTokens(request, keys), 1, keys.regions, preferences);
}

function replicatingTokens(request: NewKeyRequest, keys: Tokens): readonly TokenAdapter[] {
  return ableTokens(request, keys).filter((token) => canReplicate(token, request.spec));
}

function canReplicate(token: TokenAdapter, spec: NewKeyRequest['spec']): boolean {
  if (needsKeyPerToken(spec)) return false;
  const wrap = profileOf(token)?.keyWrap;
  if (wrap === undefined) return true;
  return wrap.aesKwp !== undefined && [wrap.wraps, wrap.unwraps].every((types) => types.includes(spec.type));
}

/** Prefers a token that is usable now, then one that more members reach, then a near one, then the configured order. */
function bestTokens(
  tokens: readonly TokenAdapter[],
  count: number,
  regions: Regions,
  { isFrozen, peersWith }: TokenPreferences,
): readonly string[] {
  const isUsable = (token: TokenAdapter): number => Number(isServing(token) && !isFrozen(token));
  const isNear = (token: TokenAdapter): number => Number(token.region === regions.own);
  return tokens
    .toSorted((a, b) => isUsable(b) - isUsable(a) || peersWith(b) - peersWith(a) || isNear(b) - isNear(a))
    .slice(0, count)
    .map(({ name }) => name);
}

/**
 * Names the tokens for the version after `newest`. It keeps them all if the broker can replicate the key there.
 * Otherwise neither a clone nor a new key type may add a public key, or make the rotation fail.
 * @throws Failure as `holdersOf` and `ableTokens`
 */
export function nextHolders(
  newest: KeyVersion,
  next: NewKeyRequest,
  keys: Pick<TokenKeys, 'tokens' | 'tokenOf' | 'regions'>,
  preferences: TokenPreferences,
): readonly string[] {
  const { spec } = next;
  const names = holdersOf(newest, keys);
  const holders = keys.tokens.filter(({ name }) => names.includes(name));
  if (names.length < 2 || holders.every((token) => canReplicate(token, spec))) return names;
  const keyPairs = distinctPublicKeys(newest).length;
  const keepsKeyPairs = needsKeyPerToken(spec) && keyPairs > 1;
  if (spec.type !== newest.spec.type && !keepsKeyPairs) {
    return defaultTokens(next, { tokens: holders, regions: keys.regions }, preferences);
  }
  const count = needsKeyPerToken(spec) ? keyPairs : newest.madeWith;
  if (names.length <= count) return names;
  return bestTokens(keys.regions.homes(newest.name, holders, false), count, keys.regions, preferences);
}

/** Names the token of a version that is on only one because it cannot be replicated to the others. Otherwise empty. */
export function soleToken(
  { spec, objects: [only, second] }: KeyVersion,
  keys: Pick<TokenKeys, 'tokens' | 'tokenOf'>,
): string {
  if (only === undefined || second !== undefined) return '';
  if (keys.tokens.length < 2 || keys.tokens.every((token) => canReplicate(token, spec))) return '';
  return keys.tokenOf(only.tokenSerial)?.name ?? '';
}

/**
 * Returns the serving tokens that could hold a key's next version alongside `holders`. There are none unless a new key
 * would get all `holders` too, so a key from a software token never reaches an HSM.
 */
export function spareTokens(
  request: NewKeyRequest,
  holders: readonly TokenAdapter[],
  keys: Tokens,
): readonly TokenAdapter[] {
  let usual: readonly TokenAdapter[];
  try {
    usual = replicatingTokens(request, keys);
  } catch (error) {
    // No token may generate this key.
    if (error instanceof Failure) return [];
    throw error;
  }
  if (!holders.every((token) => usual.includes(token))) return [];
  const others = usual.filter((token) => !holders.includes(token));
  // The replacement of a compromised version must not wait for a token that the key never had.
  return others.filter((token) => isServing(token) && token.info !== undefined);
}

/**
 * Selects `names`, or else `usual`, or else all tokens that need not be named. @throws Failure REQUEST_INVALID for an unknown name; CONFLICT
 * for a residency violation; TOKEN_UNREACHABLE if a token is not serving
 */
export function tokensFor(
  key: string,
  { tokens, regions }: Tokens,
  names: readonly string[],
  usual: () => readonly string[] = () => [],
): readonly TokenAdapter[] {
  const named = [...new Set(names.length === 0 ? usual() : names)].map((name) => {
    const token = tokens.find((candidate) => candidate.name === name);
    if (token === undefined)
      throw new Failure('REQUEST_INVALID', `there is no token ${JSON.stringify(name.slice(0, 64))}`);
    return token;
  });
  const wanted = named.length === 0 ? tokens.filter((token) => !mustBeNamed(token, tokens)) : named;
  const chosen = regions.homes(key, wanted, names.length > 0);
  const away = chosen.find((token) => !isServing(token) || token.info === undefined);
  if (away !== undefined) {
    const advice = `: ${away.advice ?? 'try again when it serves'}`;
    throw new Blocked({ ...tokenBlocker(away), advice }, 'TOKEN_UNREACHABLE');
  }
  if (chosen.length === 0) {
    throw new Failure('TOKEN_UNREACHABLE', 'no token is configured', { because: 'setting-conflict' });
  }
  return chosen;
}
