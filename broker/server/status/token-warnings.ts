/** Warns about unavailable tokens and missing replicas, which cause no errors while another replica serves. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { lastmile } from '../../common/command-hint.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import { isDestroyedOrDestroying } from '../../keys/key-state.ts';
import { isLost, mayServe, type Replica, replicasOf } from '../../keys/replicas.ts';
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
  return [
    ...unusableKeyWarnings(holdings, keys),
    ...tokens.flatMap((token) => warningsForToken(token, holdings, keys)),
    ...missingTokenWarnings(holdings, tokens),
    ...underReplicatedWarnings(holdings),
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

/** Counts the key versions with no usable replica, and those with fewer usable replicas than they were created with. */
export function countReplicaShortages({ catalog, keys }: Omit<Sources, 'tokens'>): {
  readonly unusable: number;
  readonly short: number;
} {
  let unusable = 0;
  let short = 0;
  for (const version of catalog.all()) {
    if (isDestroyedOrDestroying(version.state)) continue;
    const live = replicasOf(version, keys).filter(mayServe).length;
    if (live === 0) unusable += 1;
    if (live < version.madeWith) short += 1;
  }
  return { unusable, short };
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
  const unusable = keys.report(token).unusable;
  if (unusable.size > 0)
    found.push(
      `token ${name} cannot use: ${listed([...unusable.keys()])}; ${lastmile`tokens status ${name}`} says why`,
    );
  if (concerned.length === 0 && holdings.length > 0) found.push(`token ${name} holds no key`);
  return found;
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
  return [...bySerial].map(
    ([serial, found]) =>
      `no configured token has serial ${serial}, which held replicas of: ${names(found.map(({ holding }) => holding))}; if it is permanently gone, ${lastmile`keys take-off ${serial} --reason '…'`}`,
  );
}

function underReplicatedWarnings(holdings: readonly VersionReplicas[]): readonly string[] {
  const found = holdings.filter(({ version }) => version.objects.length < version.madeWith);
  if (found.length === 0) return [];
  const counted = found.map(
    ({ version }) => `${version.id} (${version.objects.length} of ${version.madeWith})`,
  );
  const bind = lastmile`keys bind KEY@VERSION --token TOKEN --reason '…'`;
  return [
    `keys with fewer replicas than they were created with: ${listed(counted)}; restore them from the HSM's backup and run ${bind}, or rotate their keys and re-encrypt their data before you destroy them`,
  ];
}

const MAX_LISTED = 16;

function names(holdings: readonly VersionReplicas[]): string {
  return listed(holdings.map(({ version }) => version.id));
}

export function listed(all: readonly string[]): string {
  const rest = all.length - MAX_LISTED;
  return rest <= 0 ? all.join(', ') : `${all.slice(0, MAX_LISTED).join(', ')} and ${rest} more`;
}
