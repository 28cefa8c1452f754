/** Which versions of the catalog stand behind the issuers of certificate profiles, which name them by their public keys alone. */

import type { CertificateProfile } from '../../../policy/decision.ts';
import { isProfileFor } from '../../../policy/tenant.ts';
import { everyObject, type KeyCatalog, type KeyVersion } from '../../keys/key-catalog.ts';
import type { Issuer } from './issuance/issuer.ts';

export interface IssuerKey {
  readonly profile: CertificateProfile;
  readonly issuer: Issuer;
  readonly version: KeyVersion;
}

const textOf = (spki: Uint8Array): string => Buffer.from(spki).toString('latin1');

export class IssuerKeys {
  readonly #catalog: KeyCatalog;
  /** Several versions where one key is bound under several names. Undefined: the catalog has changed. */
  #byPublicKey: ReadonlyMap<string, readonly { readonly version: KeyVersion }[]> | undefined;

  constructor(catalog: KeyCatalog) {
    this.#catalog = catalog;
    catalog.follow(() => {
      this.#byPublicKey = undefined;
    });
  }

  /** Each certificate of their issuers whose key is in the catalog. */
  async of(profiles: readonly CertificateProfile[]): Promise<readonly IssuerKey[]> {
    const below = profiles.filter(({ issuer }) => issuer !== 'self');
    if (below.length === 0) return [];
    // Not loaded by a broker that signs no certificates.
    const { issuersOf } = await import('./issuance/issuer.ts');
    return below.flatMap((profile) =>
      issuersOf(profile).flatMap((issuer) => {
        const versions = this.#having(issuer.spki).filter(({ name }) => isProfileFor(profile, name));
        const version = versions.find(({ state }) => state === 'active') ?? versions[0];
        return version === undefined ? [] : [{ profile, issuer, version }];
      }),
    );
  }

  /** Whether somebody else may have this key, under whichever of its names that was said. */
  isCompromised({ key, version }: { readonly key: string; readonly version: number }): boolean {
    const found = this.#catalog.find(key, version);
    const same =
      found === undefined ? [] : everyObject(found).flatMap(({ publicKey }) => this.#having(publicKey));
    return same.some(({ compromisedAt }) => compromisedAt !== '');
  }

  #having(spki: Uint8Array): readonly KeyVersion[] {
    this.#byPublicKey ??= Map.groupBy(
      this.#catalog
        .all()
        .flatMap((version) => everyObject(version).map(({ publicKey }) => ({ version, publicKey }))),
      ({ publicKey }) => textOf(publicKey),
    );
    return (this.#byPublicKey.get(textOf(spki)) ?? []).map(({ version }) => version);
  }
}
