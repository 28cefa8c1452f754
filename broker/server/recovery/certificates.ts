/** Certificates: without its row a revoked one is on no CRL, and an issued one escapes a revocation of all that a workload got. */

import { digestsOf } from '../../audit/entry/digests.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type {
  CertificateRows,
  CertificateSummary,
  IssuedCertificate,
  Revocation,
} from '../../state/tables/certificate-rows.ts';
import type { CrlRows } from '../../state/tables/crl-rows.ts';
import type { Differences, Replayer } from './differences.ts';
import { placeOf, stageOf } from './restrictions.ts';

const BATCH = 4096;

/** Writes as it reads, for a log may tell of millions. What it writes twice changes nothing. */
export class CertificateReplay implements Replayer {
  readonly #certificates: CertificateRows;
  readonly #crls: CrlRows;
  readonly #issued: IssuedCertificate[] = [];
  #added = 0;
  readonly #revoked: Parameters<Differences['add']>[] = [];
  /** The last cRLNumber that was signed, by path. */
  readonly #numbers = new Map<string, number>();

  constructor(certificates: CertificateRows, crls: CrlRows) {
    this.#certificates = certificates;
    this.#crls = crls;
  }

  look(entry: Entry): void {
    const { operation, detail, key = '', version = 0, subject: workload } = entry;
    if (detail === undefined) return;
    const { certificate, revocation, path, number } = detail;
    if (operation === 'sign-certificate' && certificate !== undefined) {
      const issuedAt = Date.parse(entry.time);
      this.#issued.push({
        ...(certificate as CertificateSummary),
        key,
        version,
        workload,
        credential: digestsOf(entry).join(' '),
        issuedAt,
      });
      if (this.#issued.length >= BATCH) this.#flush();
    } else if (operation === 'Admin.RevokeCertificates' && stageOf(entry) === 'begun') {
      // Nothing refuses a revocation once it is begun: it holds however it ended.
      this.#flush();
      const count = this.#certificates.revoke(revocation as Revocation);
      if (count > 0) this.#revoked.push(['revocation', `of entry ${entry.leaf}`, placeOf(entry), count]);
    } else if (operation === 'sign-crl' && entry.output !== undefined) {
      this.#numbers.set(String(path), Number(number));
    }
  }

  settle(differences: Differences): void {
    this.#flush();
    if (this.#added > 0) differences.add('certificate', 'of sign-certificate', undefined, this.#added);
    for (const found of this.#revoked) differences.add(...found);
    // Verifiers may have seen a later one: none is served until the next is signed.
    for (const [path, number] of this.#numbers) this.#crls.removeBelow(path, number);
  }

  #flush(): void {
    this.#added += this.#certificates.add(this.#issued.splice(0));
  }
}
