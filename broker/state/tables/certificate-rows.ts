/** The certificates that were issued, who got them, and which are revoked. Times are milliseconds of the Unix epoch. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/** What a certificate says of itself; `detail.certificate` of its entry. */
export type CertificateSummary = {
  /** Lower-case hex, whole octets, no leading zero octet. */
  readonly serial: string;
  /** keyIdentifier of its authorityKeyIdentifier, lower-case hex. With `serial` it names the certificate. */
  readonly authorityKeyId: string;
  /** A digest of its issuer's name, which all keys of that issuer share. */
  readonly issuerName: string;
  readonly profile: string;
  /** For people: its first alternative name, or its subject. */
  readonly name: string;
  readonly notBefore: number;
  readonly notAfter: number;
};

export type IssuedCertificate = CertificateSummary & {
  readonly key: string;
  readonly version: number;
  /** SPIFFE ID. Empty: it is known from a file alone. */
  readonly workload: string;
  /** SHA-256, hex. Given with those of its evidence behind it, after spaces: a filter finds each, and the first is read back. */
  readonly credential: string;
  readonly issuedAt: number;
};

export interface CertificateRow extends IssuedCertificate {
  /** Orders all issuances and revocations. A row gets a higher one when it is revoked, and no number comes twice. */
  readonly change: number;
  /** 0: it is not revoked. */
  readonly revokedAt: number;
  /** CRLReason (RFC 5280, section 5.3.1). */
  readonly reasonCode: number;
}

export type RevokedCertificate = Omit<CertificateRow, 'change'>;

/** One step of `lastmile certificates revoke`; `detail.revocation` of its entries. */
export type Revocation = {
  readonly at: number;
  readonly reasonCode: number;
  /** By `authorityKeyId`. */
  readonly serials: { readonly [authorityKeyId: string]: readonly string[] };
  /** Those of them that have no row yet. One takes the place of a row with its serial that expires sooner. */
  readonly adopted: readonly IssuedCertificate[];
};

/** All that is given has to hold. */
export interface CertificateFilter {
  /** Not expired at this time. */
  readonly liveAt: number;
  readonly serial?: string | undefined;
  readonly workload?: string | undefined;
  readonly credential?: string | undefined;
  readonly key?: string | undefined;
  readonly version?: number | undefined;
  /** Of `issuedAt`, inclusive. */
  readonly since?: number | undefined;
  readonly isRevoked?: boolean | undefined;
  /** Of `change`, exclusive. */
  readonly before?: number | undefined;
}

export type CertificateStore = Port<CertificateRows>;

const CONDITIONS: Readonly<Record<keyof CertificateFilter, string>> = {
  liveAt: 'not_after >= ?',
  serial: 'serial = ?',
  workload: 'workload = ?',
  credential: "instr(' ' || certificate.credential || ' ', ' ' || ? || ' ')",
  key: 'key = ?',
  version: 'version = ?',
  since: 'issued_at >= ?',
  isRevoked: '(revoked_at > 0) = ?',
  before: 'change < ?',
};
const ISSUED =
  'serial, authority_key_id, issuer_name, profile, name, not_before, not_after, key, version, workload, credential, issued_at';
const SELECT = `SELECT change, serial, authority_key_id AS authorityKeyId, issuer_name AS issuerName, profile, name,
  not_before AS notBefore, not_after AS notAfter, key, version, workload, substr(credential, 1, 64) AS credential, issued_at AS issuedAt,
  revoked_at AS revokedAt, reason_code AS reasonCode FROM certificate`;

export class CertificateRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** One that is there stays as it is. @returns how many were new */
  add(certificates: readonly IssuedCertificate[]): number {
    const insert = this.#store.sql(
      `INSERT INTO certificate (${ISSUED}) VALUES (:serial, :authorityKeyId, :issuerName, :profile, :name, :notBefore,
       :notAfter, :key, :version, :workload, :credential, :issuedAt) ON CONFLICT DO NOTHING`,
    );
    return this.#store.transaction(() => certificates.filter((one) => insert.run(one).changes > 0).length);
  }

  /** The first revocation of a certificate stands. @returns how many were not revoked before */
  revoke({ at, reasonCode, serials, adopted }: Revocation): number {
    const replace = this.#store.sql(
      `REPLACE INTO certificate (${ISSUED}, revoked_at, reason_code)
       SELECT ${ISSUED}, ?, ? FROM certificate WHERE serial = ? AND authority_key_id = ? AND revoked_at = 0`,
    );
    const removeShorter = this.#store.sql(
      'DELETE FROM certificate WHERE serial = ? AND authority_key_id = ? AND not_after < ?',
    );
    return this.#store.transaction(() => {
      for (const one of adopted) removeShorter.run(one.serial, one.authorityKeyId, one.notAfter);
      this.add(adopted);
      return Object.entries(serials).flatMap(([keyId, ofKey]) =>
        ofKey.filter((serial) => replace.run(at, reasonCode, serial, keyId).changes > 0),
      ).length;
    });
  }

  /** The highest `change` first. */
  select(filter: CertificateFilter, limit: number): readonly CertificateRow[] {
    const { where, values } = conditionsOf(filter);
    return this.#rows(`${where} ORDER BY change DESC LIMIT ?`, ...values, limit);
  }

  count(filter: CertificateFilter): number {
    const { where, values } = conditionsOf(filter);
    return this.#number('count(*)', where, ...values);
  }

  /** The lowest `change` first. Whoever has read up to a number never finds a lower one later. */
  changedAfter(change: number, limit: number): readonly CertificateRow[] {
    return this.#rows('change > ? ORDER BY change LIMIT ?', change, limit);
  }

  /** The same for what one issuer has revoked, and had not expired at `liveAt`. */
  revokedAfter(issuerName: string, liveAt: number, change: number, limit: number): readonly CertificateRow[] {
    const where = 'issuer_name = ? AND revoked_at > 0 AND not_after >= ? AND change > ?';
    return this.#rows(`${where} ORDER BY change LIMIT ?`, issuerName, liveAt, change, limit);
  }

  /** `change` of an issuer's last revocation; 0: there was none. */
  lastRevocation(issuerName: string): number {
    return this.#number('max(change)', 'issuer_name = ? AND revoked_at > 0', issuerName);
  }

  /** When the last of the revoked, or of the other, certificates of an issuer's key expires; 0: there is none. */
  lastExpiry(authorityKeyId: string, isRevoked: boolean): number {
    return this.#number(
      'max(not_after)',
      'authority_key_id = ? AND (revoked_at > 0) = ?',
      authorityKeyId,
      Number(isRevoked),
    );
  }

  /** Whether `prune` would forget any. */
  hasExpired(before: number): boolean {
    return (
      this.#store.sql('SELECT 1 FROM certificate WHERE revoked_at = 0 AND not_after < ?').get(before) !==
      undefined
    );
  }

  /** Forgets up to `limit` that expired before a time. Never a revoked one: a wrong clock must not undo a revocation. */
  prune(expiredBefore: number, limit: number): void {
    this.#store
      .sql(
        `DELETE FROM certificate WHERE change IN
         (SELECT change FROM certificate WHERE revoked_at = 0 AND not_after < ? ORDER BY not_after, change LIMIT ?)`,
      )
      .run(expiredBefore, limit);
  }

  #rows(where: string, ...values: readonly (string | number)[]): readonly CertificateRow[] {
    return this.#store.sql(`${SELECT} WHERE ${where}`).all(...values) as unknown as readonly CertificateRow[];
  }

  #number(what: string, where: string, ...values: readonly (string | number)[]): number {
    return Number(
      this.#store.sql(`SELECT ${what} AS found FROM certificate WHERE ${where}`).get(...values)?.['found'],
    );
  }
}

function conditionsOf(filter: CertificateFilter) {
  const given = (Object.keys(CONDITIONS) as (keyof CertificateFilter)[]).filter(
    (name) => filter[name] !== undefined,
  );
  return {
    where: given.map((name) => CONDITIONS[name]).join(' AND '),
    values: given
      .map((name) => filter[name])
      .map((value) => (typeof value === 'string' ? value : Number(value))),
  };
}
