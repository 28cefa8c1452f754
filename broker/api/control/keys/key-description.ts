/** A version of a key as operators are shown it. */

import type { Destructions } from '../../../keys/destruction/destructions.ts';
import { type KeyVersion, publishKey } from '../../../keys/key-catalog.ts';
import type { MinDecryptVersions } from '../../../keys/lifecycle/min-decrypt-versions.ts';
import { distinctPublicKeys } from '../../../keys/public-keys.ts';
import { replicasOf } from '../../../keys/replicas.ts';
import type { TokenKeys } from '../../../keys/token-keys.ts';
import type { Freezes } from '../../../state/freezes.ts';

export interface DescribingServices {
  readonly keys: TokenKeys;
  readonly minDecrypt: MinDecryptVersions;
  readonly freezes: Freezes;
  readonly encryptionsReserved: (name: string, version: number) => Promise<number>;
  /** Where verifiers who are no clients find the public half of this key; empty: nowhere. */
  readonly publishedAt: (name: string) => string;
  readonly destructions: Pick<Destructions, 'list'>;
}

/** When versions are to be destroyed, by their ids: looked up once for all that are described together. */
export function destructionTimes({ destructions }: DescribingServices): ReadonlyMap<string, string> {
  return new Map(
    destructions
      .list()
      .map(({ key, version, dueAt }) => [`${key}#${version}`, new Date(dueAt).toISOString()]),
  );
}

/** `KeyVersion` of the contract. */
export async function describeVersion(
  version: KeyVersion,
  services: DescribingServices,
  destroyAt = destructionTimes(services),
): Promise<object> {
  const tokenName = (serial: string): string => services.keys.tokenOf(serial)?.name ?? serial;
  const publicKeys = distinctPublicKeys(version);
  const { pem, kid } = published(publicKeys.length === 1 ? publicKeys[0] : undefined, version);
  return {
    key: version.name,
    version: version.version,
    purpose: version.purpose,
    algorithms: version.algorithms,
    state: services.freezes.isFrozen('key', version.name) ? `${version.state}, frozen` : version.state,
    createdAt: version.createdAt,
    provenance: version.provenance,
    // By name, as an operator knows them: the catalog has them by serial.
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
    minDecryptVersion: version.purpose === 'encrypt' ? services.minDecrypt.of(version.name) : 0,
    rawSigning: version.rawSigning,
    madeWith: version.madeWith,
    replicas: replicasOf(version, services.keys).map(({ serial, publicKey, token, state, why }) => {
      const own = published(publicKey.length === 0 ? undefined : publicKey, version);
      return { serial, token: token?.name ?? '', state, why, publicKeyPem: own.pem, kid: own.kid };
    }),
    publicKeys: publicKeys.length,
    publishedAt: services.publishedAt(version.name),
    destroyAt: version.state === 'destroy-scheduled' ? (destroyAt.get(version.id) ?? '') : '',
  };
}

/** Of the one public key that there is; both empty where there is none, or where there are several. */
function published(
  spki: Uint8Array | undefined,
  { algorithms }: KeyVersion,
): { readonly pem: string; readonly kid: string } {
  return spki === undefined ? { pem: '', kid: '' } : publishKey(spki, algorithms);
}
