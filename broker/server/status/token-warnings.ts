/** Warns about unavailable tokens and missing replicas, which cause no errors while another replica serves. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { isPoolKeyName } from '../../../policy/names/pool-key-name.ts';
import { commandName, lastmile } from '../../common/command-hint.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import { isDestroyedOrDestroying } from '../../keys/key-state.ts';
import { isLost, mayServe, needsToken, type Replica, replicasOf } from '../../keys/replicas.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import { hiddenBusWarnings } from './unit-sandbox.ts';

interface Sources {
  readonly tokens: readonly TokenAdapter[];
  readonly catalog: Pick<KeyCatalog, 'all'>;
  readonly keys: Pick<TokenKeys, 'tokenOf' | 'bindings' | 'report' | 'isUntested' | 'isRefuted' | 'tokens'>;
}

interface VersionReplicas {
  readonly version: KeyVersion;
  readonly replicas: readonly Replica[];
}

/** Returns warnings in order of severity. Each names the affected tokens and keys, up to `MAX_LISTED` keys. */
export function tokenWarnings({ tokens, catalog, keys }: Sources): readonly string[] {
  const holdings = catalog
    .all()
    .filter(({ state }) => !isDestroyedOrDestroying(state))
    .map((version): VersionReplicas => ({ version, replicas: replicasOf(version, keys) }));
  const needed = holdings.filter(({ version }) => needsToken(version));
  return [
    ...unusableKeyWarnings(needed, keys),
    ...tokens.flatMap((token) => warningsForToken(token, holdings, keys)),
    ...missingTokenWarnings(holdings, tokens),
    ...underReplicatedWarnings(needed, tokens),
  ];
}

/** A key can be outside its allowed regions if it was pinned after its creation, or restored elsewhere. */
export function residencyWarnings(
  catalog: Sources['catalog'],
  keys: Pick<TokenKeys, 'tokens' | 'regions'>,
): readonly string[] {
  const pinned = catalog
    .all()
    .filter(
      ({ name, state }) => keys.regions.residencyOf(name) !== undefined && !isDestroyedOrDestroying(state),
    );
  return keys.tokens.flatMap((token) => {
    const [first, ...more] = pinned.filter(
      ({ name, objects }) =>
        !keys.regions.admits(name, token) &&
        objects.some(({ tokenSerial }) => tokenSerial === token.knownSerial),
    );
    if (first === undefined) return [];
    return `token ${token.name} holds ${first.id}${more.length === 0 ? '' : ` and ${more.length} more`} outside the allowed residency, so those replicas are not used: ${lastmile`keys prepare ${first.name} --token OTHER --reason '…'`} creates a version in an allowed region; destroy this one when it is replaced`;
  });
}

/** Among the key versions that need a token, counts those with no usable replica, and those with too few. */
export function countReplicaShortages({ catalog, keys }: Omit<Sources, 'tokens'>): {
  readonly unusable: number;
  readonly short: number;
} {
  let unusable = 0;
  let short = 0;
  for (const version of catalog.all()) {
    if (!needsToken(version)) continue;
    const live = replicasOf(version, keys).filter(mayServe).length;
    if (live === 0) unusable += 1;
    if (live < expectedReplicas(version, keys.tokens)) short += 1;
  }
  return { unusable, short };
}

/** A replica that an operator took off is missed only while there are enough tokens to hold it again. */
function expectedReplicas({ madeWith, objects }: KeyVersion, tokens: readonly TokenAdapter[]): number {
  return Math.min(madeWith, Math.max(objects.length, tokens.length));
}

function unusableKeyWarnings(holdings: readonly VersionReplicas[], keys: Sources['keys']): readonly string[] {
  const found = holdings.filter(({ replicas }) => !replicas.some(mayServe));
  if (found.length === 0) return [];
  const warning = `no token can use: ${names(found)}; ${lastmile`keys list`} says why`;
  // Never suggest destroying a version whose token is only out of reach.
  if (!found.every(({ version }) => isLost(version, keys))) return [warning];
  const destroy = lastmile`keys destroy KEY@VERSION --reason '…'`;
  return [
    `${warning}; restore them from the HSM's backup; only if your records show that one was destroyed after the broker's own backup, deactivate it and repeat ${destroy}`,
  ];
}

function warningsForToken(
  token: TokenAdapter,
  holdings: readonly VersionReplicas[],
  keys: Sources['keys'],
): readonly string[] {
  const found: string[] = [];
  const { name, state, advice, info } = token;
  const isServing = state === 'ready' || state === 'degraded';
  const concerned = holdings.filter(({ replicas }) => replicas.some((replica) => replica.token === token));
  if (!isServing || state === 'degraded') {
    const short =
      isServing || concerned.length === 0 ? '' : `; keys that are missing a replica: ${names(concerned)}`;
    found.push(`token ${name} is ${state}${advice === undefined ? '' : `: ${advice}`}${short}`);
  }
  for (const serial of info?.namesakes ?? [])
    found.push(`another token has the label of token ${name}, with serial ${serial}: it is not used`);
  if (!isServing) return [...found, ...hiddenBusWarnings(token)];
  const unneeded = new Set(concerned.flatMap(({ version }) => (needsToken(version) ? [] : version.id)));
  const unusable = [...keys.report(token).unusable.keys()].filter((id) => !unneeded.has(id));
  if (unusable.length > 0) found.push(cannotUseWarning(token, unusable, keys));
  if (concerned.length === 0 && holdings.length > 0) found.push(emptyTokenWarning(name));
  return found;
}

function cannotUseWarning(token: TokenAdapter, ids: readonly string[], keys: Sources['keys']): string {
  const { name } = token;
  const warning = `token ${name} cannot use: ${listed(ids)}; ${lastmile`tokens status ${name}`} says why`;
  // Other failures end when a retest passes.
  if (!ids.some((id) => keys.isRefuted(token, id))) return warning;
  const readmit = lastmile`tokens readmit ${name} --reason '…'`;
  const destroy = lastmile`keys destroy KEY@VERSION --reason '…'`;
  return `${warning}; restore missing objects from the HSM's backup and run ${readmit}, which otherwise rotates their keys; for an earlier version without a backup, re-encrypt its data, deactivate it and run ${destroy}`;
}

function emptyTokenWarning(name: string): string {
  return `token ${name} holds no key; if it is a clone or was restored, ${lastmile`tokens readmit ${name} --reason '…'`} binds its copies; otherwise spread or move keys to it (docs/guides/replace-an-hsm.md)`;
}

function missingTokenWarnings(
  holdings: readonly VersionReplicas[],
  tokens: readonly TokenAdapter[],
): readonly string[] {
  const bySerial = Map.groupBy(
    holdings.flatMap((holding) =>
      holding.replicas.filter(({ state }) => state === 'gone').map(({ serial }) => ({ serial, holding })),
    ),
    ({ serial }) => serial,
  );
  // Another member has already accepted such a device. It is not gone, and its token's own warning says what to do.
  for (const { unrecognisedSerial } of tokens) bySerial.delete(unrecognisedSerial ?? '');
  return [...bySerial].flatMap(([serial, found]) => {
    const held = found.map(({ holding }) => holding);
    const gone = `no configured token has serial ${serial}, which held replicas of`;
    // `keys take-off` keeps a version's last replica.
    const removable = held.filter(({ version }) => version.objects.length > 1);
    if (removable.length > 0) {
      return `${gone}: ${names(removable)}; if it is permanently gone, ${lastmile`keys take-off ${serial} --reason '…'`}`;
    }
    const needed = held.filter(({ version }) => needsToken(version));
    if (needed.length === 0) return [];
    return `${gone}: ${names(needed)}; add that device or its clone as a token, or give up these versions (docs/guides/replace-an-hsm.md, "A device that is lost")`;
  });
}

function underReplicatedWarnings(
  holdings: readonly VersionReplicas[],
  tokens: readonly TokenAdapter[],
): readonly string[] {
  const found = holdings
    .map(({ version }) => version)
    .filter((version) => version.objects.length < expectedReplicas(version, tokens));
  const bind = lastmile`keys bind KEY@VERSION --token TOKEN --reason '…'`;
  return [...Map.groupBy(found, ({ name }) => isPoolKeyName(name))].map(([isPool, versions]) => {
    const counted = versions.map(({ id, objects, madeWith }) => `${id} (${objects.length} of ${madeWith})`);
    const otherwise = isPool
      ? `run ${commandName('keys deactivate')} for each once no program uses it, since pool keys are never rotated`
      : 'rotate their keys and re-encrypt their data before you destroy them';
    return `keys with fewer replicas than they were created with: ${listed(counted)}; restore them from the HSM's backup and run ${bind}, or ${otherwise}`;
  });
}

const MAX_LISTED = 16;

function names(holdings: readonly VersionReplicas[]): string {
  return listed(holdings.map(({ version }) => version.id));
}

export function listed(all: readonly string[]): string {
  const rest = all.length - MAX_LISTED;
  return rest <= 0 ? all.join(', ') : `${all.slice(0, MAX_LISTED).join(', ')} and ${rest} more`;
}
