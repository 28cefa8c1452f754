/**
 * Sends CRLs and certificates to one process of the publication gateway. It keeps a cursor and pages through the store,
 * so the broker holds no list of certificates and sends none twice.
 */

import type { PublishedCertificate, SendCertificateUpdate } from '../../proto/certificate-update.ts';
import type { CertificateRow, CertificateStore } from '../../state/tables/certificate-rows.ts';
import type { Crl } from './crl.ts';
import type { IssuerKeys } from './issuer-keys.ts';

const PAGE = 1000;
const PART_BYTES = 512 << 10;

interface FeedSources {
  readonly store: CertificateStore;
  readonly clock: { now(): number };
  readonly keys: IssuerKeys;
  readonly crls: () => readonly Crl[];
}

export class PublicationFeed {
  readonly outlet: SendCertificateUpdate;
  /** The cRLNumber served at each path. */
  readonly numbers = new Map<string, number>();
  /** The number of certificates for which the gateway had no capacity. */
  dropped = 0;
  readonly #sources: FeedSources;
  #change = 0;
  /** One certificate from each issuer key, by `authorityKeyId`. */
  readonly #issuers = new Map<string, CertificateRow>();

  constructor(sendUpdate: SendCertificateUpdate, sources: FeedSources) {
    this.outlet = sendUpdate;
    this.#sources = sources;
  }

  /** Resolves when the gateway is up to date or has exited. Calls must not overlap. @throws if the store fails */
  async sync(): Promise<void> {
    const { store, clock, keys, crls } = this.#sources;
    for (let isComplete = false; !isComplete;) {
      // Send CRLs before each page, so that a revocation does not wait for a new process to receive all certificates.
      const paths = await this.#sendCrls();
      const rows = await store.changedAfter(this.#change, PAGE);
      const now = clock.now();
      const live = rows.filter(({ notAfter }) => notAfter >= now);
      for (const row of live) this.#issuers.set(row.authorityKeyId, row);
      const ending = crls().filter(({ isEnding, signer }) => isEnding && signer !== undefined);
      const compromised = [...this.#issuers.values()].filter((row) => keys.isCompromised(row));
      const renewNow = [...compromised, ...ending.map(({ owner }) => owner)].map((one) =>
        base64url(one.authorityKeyId),
      );
      isComplete = rows.length < PAGE;
      const certificates = live.map(published);
      const dropped = await this.outlet({
        kind: 'state',
        now,
        crls: paths,
        certificates,
        isComplete,
        renewNow,
      });
      if (dropped === undefined) return;
      this.dropped = dropped;
      this.#change = rows.at(-1)?.change ?? this.#change;
    }
  }

  /** Sends the CRLs that changed, and returns the paths of all CRLs to serve. */
  async #sendCrls(): Promise<readonly string[]> {
    for (const { owner, served } of this.#sources.crls()) {
      if (served === undefined) this.numbers.delete(owner.path);
      if (served === undefined || this.numbers.get(owner.path) === served.number) continue;
      const { path, der, number } = served;
      for (let at = 0; at < der.length; at += PART_BYTES) {
        const base64 = Buffer.from(der.subarray(at, at + PART_BYTES)).toString('base64');
        await this.outlet({ kind: 'crl', path, base64, isLast: at + PART_BYTES >= der.length });
      }
      this.numbers.set(path, number);
    }
    return [...this.numbers.keys()];
  }
}

/** The id uses the DER serial, with a leading zero octet if the first bit is set (RFC 9773, section 4.1). */
function published({
  authorityKeyId,
  serial,
  notBefore,
  notAfter,
  revokedAt,
}: CertificateRow): PublishedCertificate {
  const id = `${base64url(authorityKeyId)}.${base64url(/^[0-7]/.test(serial) ? serial : `00${serial}`)}`;
  return [id, notBefore, notAfter, revokedAt > 0];
}

function base64url(hex: string): string {
  return Buffer.from(hex, 'hex').toString('base64url');
}
