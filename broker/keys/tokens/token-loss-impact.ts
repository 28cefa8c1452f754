/** Computes the impact of losing a token: the keys that no other token serves, and the share of capacity lost. */

import { isServing, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { isLogKeyName } from '../../../policy/names/key-name.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { needsToken, replicasOf } from '../replicas.ts';
import type { TokenKeys } from '../token-keys.ts';
import { FITNESS, type TokenFitness } from './token-fitness.ts';
import type { TokenLoad } from './token-pool.ts';

interface Loss {
  /** The `name#version` of each key that no other token serves now. */
  readonly soleKeys: readonly string[];
  /** The same for each other key that it serves at the usual speed, while all other tokens are slow. */
  readonly keysLeftSlow: readonly string[];
  /** Its share of all serving capacity, from 0 to 1. 0 if it is not serving. */
  readonly capacity: number;
}

export interface LossSources {
  readonly catalog: Pick<KeyCatalog, 'all' | 'logKey'>;
  readonly keys: Pick<
    TokenKeys,
    'tokens' | 'tokenOf' | 'bindings' | 'report' | 'isRefuted' | 'isUntested' | 'test' | 'regions'
  >;
  readonly freezes: Pick<Freezes, 'isFrozen'>;
  readonly fitness: Pick<TokenFitness, 'bestOf'>;
  readonly tokenLoad: (token: TokenAdapter) => Pick<TokenLoad, 'serviceMs'>;
}

/** Tests the keys of `leaving` on the tokens that would take over. Until then, an untested replica does not count. */
export async function testOtherReplicas(
  leaving: readonly TokenAdapter[],
  { catalog, keys, freezes }: Pick<LossSources, 'catalog' | 'keys' | 'freezes'>,
): Promise<void> {
  const serials = new Set(leaving.map(({ knownSerial }) => knownSerial));
  const staying = keys.tokens.filter(
    (token) => !leaving.includes(token) && isServing(token) && !freezes.isFrozen('token', token.name),
  );
  const tests = catalog
    .all()
    .filter(
      (version) => needsToken(version) && version.objects.some(({ tokenSerial }) => serials.has(tokenSerial)),
    )
    .map((version) =>
      keys.test(
        version,
        staying.filter((token) => keys.regions.admits(version.name, token)),
        // Its own requester, so that the broker's other tests do not queue behind thousands of these.
        'drain',
      ),
    );
  await Promise.all(tests);
}

/** Skips drained tokens. Includes offline ones, because they may return at any time. */
export function tokenLossImpact({
  catalog,
  keys,
  freezes,
  fitness,
  tokenLoad,
}: LossSources): ReadonlyMap<TokenAdapter, Loss> {
  const serving = keys.tokens.filter((token) => isServing(token) && !freezes.isFrozen('token', token.name));
  const soleKeys = new Map<TokenAdapter, string[]>(
    keys.tokens.flatMap((token) => (token.state === 'draining' ? [] : [[token, []]])),
  );
  const keysLeftSlow = new Map<TokenAdapter, string[]>();
  const compare = (version: KeyVersion, live: readonly TokenAdapter[]): void => {
    for (const token of live) {
      const others = live.filter((other) => other !== token);
      const left = leftWithout(token, others, version, fitness);
      if (left === 'failing') soleKeys.get(token)?.push(version.id);
      if (left === 'slow') keysLeftSlow.getOrInsert(token, []).push(version.id);
    }
  };
  for (const version of catalog.all()) {
    // Skip the log key, because a drained token still signs checkpoints.
    if (isLogKeyName(version.name, catalog.logKey) || !needsToken(version)) continue;
    const holders = replicasOf(version, keys).filter(
      ({ token }) => token !== undefined && keys.regions.admits(version.name, token),
    );
    const live = holders.filter(({ state, token }) => state === 'live' && serving.includes(token!));
    if (live.length > 1) {
      compare(
        version,
        live.flatMap(({ token }) => token ?? []),
      );
      continue;
    }
    // If no token serves the key now, every token that might serve it again counts as its last.
    const last =
      live.length === 1 ? live : holders.filter(({ token }) => !keys.isRefuted(token!, version.id));
    for (const { token } of last) soleKeys.get(token!)?.push(version.id);
  }
  const measured = serving.map((token) => tokenLoad(token).serviceMs);
  // If any token has no latency measurement yet, compare by session count alone.
  const isMeasured = measured.every((ms) => ms > 0);
  const capacities = serving.map(({ capacity }, i) => (isMeasured ? capacity / measured[i]! : capacity));
  const all = capacities.reduce((sum, one) => sum + one, 0);
  return new Map(
    [...soleKeys].map(([token, sole]) => {
      const at = serving.indexOf(token);
      const capacity = (capacities[at] ?? 0) / (all || 1);
      return [token, { soleKeys: sole, keysLeftSlow: keysLeftSlow.get(token) ?? [], capacity }];
    }),
  );
}

/** Returns, per token, the `name#version` of each key that only `leaving` serve. Includes the log key. */
export function strandedWithout<Token extends TokenAdapter>(
  leaving: readonly Token[],
  { catalog, keys, freezes, fitness }: Omit<LossSources, 'tokenLoad'>,
): ReadonlyMap<Token, readonly string[]> {
  const stranded = new Map<Token, string[]>();
  if (leaving.length === 0) return stranded;
  const stays = (token: TokenAdapter) =>
    !leaving.some((one) => one === token) && !freezes.isFrozen('token', token.name);
  for (const version of catalog.all().filter(needsToken)) {
    const replicas = replicasOf(version, keys).filter(
      ({ token }) => token !== undefined && keys.regions.admits(version.name, token),
    );
    const staying = replicas.flatMap(({ state, token }) =>
      state === 'live' && token && stays(token) ? token : [],
    );
    for (const token of leaving) {
      if (!replicas.some((replica) => replica.token === token)) continue;
      if (keys.isRefuted(token, version.id)) continue;
      if (staying.length > 0 && leftWithout(token, staying, version, fitness) !== 'failing') continue;
      stranded.set(token, [...(stranded.get(token) ?? []), version.id]);
    }
  }
  return stranded;
}

/** Returns the worst that `others` do with an operation of the version for which `token` is better than all of them. */
function leftWithout(
  token: TokenAdapter,
  others: readonly TokenAdapter[],
  version: KeyVersion,
  fitness: LossSources['fitness'],
): 'failing' | 'slow' | undefined {
  const left = fitness.bestOf(others, version);
  if (left.every((one) => one === FITNESS.fit)) return undefined;
  const own = fitness.bestOf([token], version);
  // A token that is down or drained may return, and serve what the others fail.
  if (left.some((one, i) => one >= FITNESS.failing && own[i] !== FITNESS.failing)) return 'failing';
  return left.some((one, i) => one === FITNESS.slow && own[i] === FITNESS.fit) ? 'slow' : undefined;
}
