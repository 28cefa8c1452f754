/** Maps the issuer certificates in profiles to key versions in the catalog, by public key. */

import type { CertificateProfile } from '../../../policy/decision.ts';
import { isProfileFor } from '../../../policy/tenant.ts';
import { everyObject, type KeyCatalog, type KeyVersion } from '../../keys/key-catalog.ts';
import type { Issuer } from './issuance/issuer.ts';

export interface IssuerKey {
  readonly profile: CertificateProfile;
  readonly issuer: Issuer;
  readonly version: KeyVersion;
}

export class IssuerKeys {
  readonly #catalog: KeyCatalog;

  constructor(catalog: KeyCatalog) {
    this.#catalog = catalog;
  }

  /** Returns each issuer certificate of these profiles whose key is in the catalog. */
  async of(profiles: readonly CertificateProfile[]): Promise<readonly IssuerKey[]> {
    const below = profiles.filter(({ issuer }) => issuer !== 'self');
    if (below.length === 0) return [];
    // Loaded lazily, because a broker that signs no certificates does not need it.
    const { issuersOf } = await import('./issuance/issuer.ts');
    return below.flatMap((profile) =>
      issuersOf(profile).flatMap((issuer) => {
        const versions = this.#catalog
          .withPublicKey(issuer.spki)
          .filter(({ name }) => isProfileFor(profile, name));
        const version = versions.find(({ state }) => state === 'active') ?? versions[0];
        return version === undefined ? [] : [{ profile, issuer, version }];
      }),
    );
  }

  /** True if this key is marked as compromised under any of its names. */
  isCompromised({ key, version }: { readonly key: string; readonly version: number }): boolean {
    const found = this.#catalog.find(key, version);
    const same =
      found === undefined
        ? []
        : everyObject(found).flatMap(({ publicKey }) => this.#catalog.withPublicKey(publicKey));
    return same.some(({ compromisedAt }) => compromisedAt !== '');
  }
}
