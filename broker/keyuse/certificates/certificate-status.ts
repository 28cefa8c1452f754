/** Answers from memory whether a certificate that one of the broker's keys signed is still valid. */

import type { OwnCertificate } from '../../identity/identity.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { CertificateRows, type Revocation, revokedSerials } from '../../state/tables/certificate-rows.ts';

interface CertificateStatusOptions {
  readonly store: StateStore;
  readonly cluster: Pick<Cluster, 'follow' | 'unsent'> | undefined;
  readonly catalog: Pick<KeyCatalog, 'withKeyDigest'>;
}

export class CertificateStatus {
  readonly #options: CertificateStatusOptions;
  /** Serials by authority key identifier. Expired ones stay, because a derived certificate can outlive its origin. */
  readonly #revoked = new Map<string, Set<string>>();
  readonly #subscription: Disposable | undefined;

  constructor(options: CertificateStatusOptions) {
    this.#options = options;
    this.#load();
    this.#subscription = options.cluster?.follow(CertificateRows, (calls) => {
      if (calls.length === 0) this.#load();
      for (const call of calls) if (call.method === 'revoke') this.revoke(...call.parameters);
    });
  }

  /** Takes effect at once, whether or not the revocation can be stored. */
  revoke({ serials }: Pick<Revocation, 'serials'>): void {
    for (const [authorityKeyId, ofKey] of Object.entries(serials))
      for (const serial of ofKey) this.#add(authorityKeyId, serial);
  }

  isRevoked(authorityKeyId: string, serial: string): boolean {
    return this.#revoked.get(authorityKeyId)?.has(serial) === true;
  }

  /** Returns a predicate such as `was revoked`, or undefined for a valid certificate. */
  problemOf({ issuerKey, authorityKeyId, serial }: OwnCertificate): string | undefined {
    if (this.isRevoked(authorityKeyId, serial)) return 'was revoked';
    const versions = this.#options.catalog.withKeyDigest(issuerKey);
    if (versions.some(({ compromisedAt }) => compromisedAt !== '')) return 'is from a compromised CA key';
    return undefined;
  }

  #load(): void {
    const { store, cluster } = this.#options;
    for (const { authorityKeyId, serial } of revokedSerials(store)) this.#add(authorityKeyId, serial);
    for (const call of cluster?.unsent(CertificateRows) ?? [])
      if (call.method === 'revoke') this.revoke(...call.parameters);
  }

  #add(authorityKeyId: string, serial: string): void {
    const serials = this.#revoked.get(authorityKeyId) ?? new Set();
    this.#revoked.set(authorityKeyId, serials.add(serial));
  }

  [Symbol.dispose](): void {
    this.#subscription?.[Symbol.dispose]();
  }
}
