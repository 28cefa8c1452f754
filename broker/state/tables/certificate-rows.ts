/** Stores issued certificates with their recipients and revocation status. Times are Unix milliseconds. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/** Fields taken from the certificate. They also appear as `detail.certificate` in its audit entry. */
export type CertificateSummary = {
  /** Lower-case hex, whole octets, no leading zero octet. */
  readonly serial: string;
  /** The authorityKeyIdentifier's keyIdentifier, in lower-case hex. With `serial` it identifies the certificate. */
  readonly authorityKeyId: string;
  /** A digest of the issuer's name, which is the same for all of that issuer's keys. */
  readonly issuerName: string;
  readonly profile: string;
  /** For display: the first subject alternative name, or the subject. */
  readonly name: string;
  readonly notBefore: number;
  readonly notAfter: number;
};

export type IssuedCertificate = CertificateSummary & {
  readonly key: string;
  readonly version: number;
  /** The recipient's SPIFFE ID. Empty if the certificate is known only from a file. */
  readonly workload: string;
  /**
   * The credential's SHA-256 (hex). On insert, the hashes of its evidence follow, separated by spaces. A filter matches
   * any of them, but reads return only the first.
   */
  readonly credential: string;
  readonly issuedAt: number;
};

export interface CertificateRow extends IssuedCertificate {
  /** A sequence number over issuances and revocations. Revoking gives a row a new one, and none is reused. */
  readonly change: number;
  /** 0 if the certificate is not revoked. */
  readonly revokedAt: number;
  /** CRLReason (RFC 5280, section 5.3.1). */
  readonly reasonCode: number;
}

export type RevokedCertificate = Omit<CertificateRow, 'change'>;

/** One batch of `lastmile certificates revoke`. It also appears as `detail.revocation` in the audit entries. */
export type Revocation = {
  readonly at: number;
  readonly reasonCode: number;
  readonly serials: { readonly [authorityKeyId: string]: readonly string[] };
  /** The certificates to revoke that have no row yet. Each replaces a row with its serial that expires earlier. */
  readonly adopted: readonly IssuedCertificate[];
};

/** A certificate must match every field that is set. */
export interface CertificateFilter {
  /** Not expired at this time. */
  readonly liveAt: number;
  readonly serial?: string | undefined;
  readonly workload?: string | undefined;
  readonly credential?: string | undefined;
  readonly key?: string | undefined;
  readonly version?: number | undefined;
  /** Inclusive lower bound on `issuedAt`. */
  readonly since?: number | undefined;
  readonly isRevoked?: boolean | undefined;
  /** Exclusive upper bound on `change`. */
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

  /** Inserts certificates, leaving existing rows unchanged. @returns the number inserted */
  add(certificates: readonly IssuedCertificate[]): number {
    const insert = this.#store.sql(
      `INSERT INTO certificate (${ISSUED}) VALUES (:serial, :authorityKeyId, :issuerName, :profile, :name, :notBefore,
       :notAfter, :key, :version, :workload, :credential, :issuedAt) ON CONFLICT DO NOTHING`,
    );
    return this.#store.transaction(() => certificates.filter((one) => insert.run(one).changes > 0).length);
  }

  /** Revokes certificates. An earlier revocation is never overwritten. @returns the number newly revoked */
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

  /** Ordered by descending `change`. */
  select(filter: CertificateFilter, limit: number): readonly CertificateRow[] {
    const { where, values } = conditionsOf(filter);
    return this.#rows(`${where} ORDER BY change DESC LIMIT ?`, ...values, limit);
  }

  count(filter: CertificateFilter): number {
    const { where, values } = conditionsOf(filter);
    return this.#number('count(*)', where, ...values);
  }

  /** Ordered by ascending `change`. Safe as a cursor: a lower number never appears later. */
  changedAfter(change: number, limit: number): readonly CertificateRow[] {
    return this.#rows('change > ? ORDER BY change LIMIT ?', change, limit);
  }

  /** Like `changedAfter`, for one issuer's revoked certificates that are unexpired at `liveAt`. */
  revokedAfter(issuerName: string, liveAt: number, change: number, limit: number): readonly CertificateRow[] {
    const where = 'issuer_name = ? AND revoked_at > 0 AND not_after >= ? AND change > ?';
    return this.#rows(`${where} ORDER BY change LIMIT ?`, issuerName, liveAt, change, limit);
  }

  /** Returns the `change` of the issuer's last revocation, or 0. */
  lastRevocation(issuerName: string): number {
    return this.#number('max(change)', 'issuer_name = ? AND revoked_at > 0', issuerName);
  }

  /** Returns the latest expiry among the revoked, or unrevoked, certificates of an issuer key. 0 if there are none. */
  lastExpiry(authorityKeyId: string, isRevoked: boolean): number {
    return this.#number(
      'max(not_after)',
      'authority_key_id = ? AND (revoked_at > 0) = ?',
      authorityKeyId,
      Number(isRevoked),
    );
  }

  hasExpired(before: number): boolean {
    return (
      this.#store.sql('SELECT 1 FROM certificate WHERE revoked_at = 0 AND not_after < ?').get(before) !==
      undefined
    );
  }

  /** Keeps revoked certificates, so that a wrong clock cannot undo a revocation. */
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

/** Lists every revoked certificate in the local state or replica. */
export function revokedSerials(store: StateStore) {
  const query = 'SELECT authority_key_id AS authorityKeyId, serial FROM certificate WHERE revoked_at > 0';
  return store.sql(query).all() as unknown as readonly Pick<CertificateRow, 'authorityKeyId' | 'serial'>[];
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

/** Returns the names of the keys that issued the stored certificates. It reads one row for each issuer key. */
export function issuingKeys(store: StateStore): string[] {
  const rows = store
    .sql(
      `WITH RECURSIVE issuer (id) AS (
         SELECT min(authority_key_id) FROM certificate
         UNION ALL
         SELECT (SELECT min(authority_key_id) FROM certificate WHERE authority_key_id > id) FROM issuer WHERE id IS NOT NULL
       )
       SELECT (SELECT key FROM certificate WHERE authority_key_id = id LIMIT 1) AS key FROM issuer WHERE id IS NOT NULL`,
    )
    .all();
  return rows.map(({ key }) => String(key));
}
