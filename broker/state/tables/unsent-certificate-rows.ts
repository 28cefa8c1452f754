/** The outbox of issued certificates that are pending replication. Issuance does not wait for the database. */

import type { StateStore } from '../sqlite/database.ts';
import type { IssuedCertificate } from './certificate-rows.ts';

export class UnsentCertificateRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Adds the certificates atomically. */
  keep(certificates: readonly IssuedCertificate[]): void {
    const insert = this.#store.sql('INSERT INTO certificate_unsent (certificate) VALUES (?)');
    this.#store.transaction(() => {
      for (const one of certificates) insert.run(JSON.stringify(one));
    });
  }

  /** Oldest first. */
  first(limit: number): readonly { readonly place: number; readonly certificate: IssuedCertificate }[] {
    return this.#store
      .sql('SELECT place, certificate FROM certificate_unsent ORDER BY place LIMIT ?')
      .all(limit)
      .map((row) => ({
        place: Number(row['place']),
        certificate: JSON.parse(String(row['certificate'])) as IssuedCertificate,
      }));
  }

  dropUpTo(place: number): void {
    this.#store.sql('DELETE FROM certificate_unsent WHERE place <= ?').run(place);
  }
}
