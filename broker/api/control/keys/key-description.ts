/** Converts key versions to the messages that operators see. */

import { unverifiedAttributes } from '../../../../hsm-adapters/profiles/template-changes.ts';
import { profileOf } from '../../../../hsm-adapters/profiles/token-profile.ts';
import { recordedExcess } from '../../../../hsm-adapters/usages.ts';
import type { Destructions } from '../../../keys/destruction/destructions.ts';
import { type KeyVersion, publishKey } from '../../../keys/key-catalog.ts';
import { isHoldable, shownState } from '../../../keys/key-hold.ts';
import { isPublished } from '../../../keys/key-state.ts';
import type { MinDecryptVersions } from '../../../keys/lifecycle/min-decrypt-versions.ts';
import { distinctPublicKeys } from '../../../keys/public-keys.ts';
import { replicasOf } from '../../../keys/replicas.ts';
import type { TokenKeys } from '../../../keys/token-keys.ts';
import type { TypedKeys } from '../../../keys/typed-keys.ts';
import type { Freezes } from '../../../state/freezes.ts';
import { isRetired, isRolledBack } from '../../../state/tables/key-rows.ts';

export interface KeyDescriptionServices {
  readonly keys: TokenKeys;
  readonly minDecrypt: MinDecryptVersions;
  readonly typedKeys: Pick<TypedKeys, 'has'>;
  readonly freezes: Freezes;
  readonly encryptionsReserved: (name: string, version: number) => Promise<number>;
  /** Returns where external verifiers can fetch the public key, or an empty string if it is not published. */
  readonly publishedAt: (name: string) => string;
  readonly destructions: Pick<Destructions, 'list'>;
}

/** Returns scheduled destruction times and obstacles by version id. Call it once when describing many versions. */
export function destructionTimes({
  destructions,
}: KeyDescriptionServices): ReadonlyMap<
  string,
  { readonly at: string; readonly postponed: string; readonly problem: string }
> {
  return new Map(
    destructions
      .list()
      .map(({ key, version, dueAt, postponed, problem }) => [
        `${key}#${version}`,
        { at: new Date(dueAt).toISOString(), postponed, problem },
      ]),
  );
}

export async function describeVersion(
  version: KeyVersion,
  services: KeyDescriptionServices,
  destroyAt = destructionTimes(services),
) {
  const tokenName = (serial: string): string => services.keys.tokenOf(serial)?.name ?? serial;
  const destruction = version.state === 'destroy-scheduled' ? destroyAt.get(version.id) : undefined;
  const publicKeys = distinctPublicKeys(version);
  const { pem, kid } = published(publicKeys.length === 1 ? publicKeys[0] : undefined, version);
  return {
    key: version.name,
    version: version.version,
    purpose: version.purpose,
    algorithms: version.algorithms,
    state: stateText(version, services),
    createdAt: version.createdAt,
    provenance: version.provenance,
    // The catalog stores serials, but operators know tokens by name.
    tokens: version.objects.map((object) => tokenName(object.tokenSerial)).sort(),
    provenOn: services.keys
      .bindings(version.id)
      .map(({ token }) => token.name)
      .sort(),
    verify: version.verify,
    publicKeyPem: pem,
    kid,
    encryptionsReserved: await services.encryptionsReserved(version.name, version.version),
    decryptOnly: version.decryptOnly,
    retired: isRetired(version),
    rolledBack: isRolledBack(version),
    minDecryptVersion: version.purpose === 'encrypt' ? services.minDecrypt.of(version.name) : 0,
    rawSigning: version.rawSigning,
    typedOnly: !version.rawSigning && services.typedKeys.has(version.name),
    extraUsages: recordedExcess(version.spec, version.extraUsages ?? [], version.purpose),
    onceExtractable: services.keys.wasExtractable(version.id),
    madeWith: version.madeWith,
    replicas: replicasOf(version, services.keys).map(({ serial, publicKey, token, state, why }) => {
      const own =
        publicKeys.length === 1
          ? { pem, kid }
          : published(publicKey.length === 0 ? undefined : publicKey, version);
      const profile = token && profileOf(token);
      return {
        serial,
        token: token?.name ?? '',
        state,
        why,
        publicKeyPem: own.pem,
        kid: own.kid,
        unverifiedAttributes:
          profile === undefined ? [] : unverifiedAttributes(profile, token?.settings?.overrides),
      };
    }),
    publicKeys: publicKeys.length,
    publishedAt: isPublished({ ...version, state: shownState(version) })
      ? services.publishedAt(version.name)
      : '',
    destroyAt: destruction?.at ?? '',
    destroyPostponed: destruction?.postponed ?? '',
    destroyHeld: destroyAt.get(version.id)?.problem ?? '',
  };
}

function stateText({ name, state, hold }: KeyVersion, { freezes }: KeyDescriptionServices): string {
  const parts: string[] = [state];
  if (hold === 'superseded' && isHoldable(state)) parts.push('held');
  if (freezes.isFrozen('key', name)) parts.push('frozen');
  return parts.join(', ');
}

/** Returns the PEM and key id. Both are empty without `spki`, which means the version has no public key or several. */
function published(
  spki: Uint8Array | undefined,
  { algorithms }: KeyVersion,
): { readonly pem: string; readonly kid: string } {
  return spki === undefined ? { pem: '', kid: '' } : publishKey(spki, algorithms);
}
