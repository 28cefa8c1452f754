/** Tracks the broker's X.509-SVID from the Workload API, and validates each update like a replaced certificate file. */

import type { AgentCache } from '../../identity/bundles/workload-api/parent/agent-cache.ts';
import type { ServerCertificate } from '../../identity/x509/server-certificate.ts';
import { type Hold, NotTaken } from './reloadable-file-set.ts';
import { readReplacementCertificate } from './replacement-certificate.ts';

export class OwnSvid {
  value: ServerCertificate;
  /** The reason why the agent's latest SVID was rejected, or empty if it is `value`. */
  refusal = '';
  readonly #cache: Pick<AgentCache, 'svid'>;

  /** `before` is the certificate that the broker currently presents. @throws NotTaken */
  constructor(
    cache: Pick<AgentCache, 'svid'>,
    trustDomain: string,
    before: ServerCertificate | undefined,
    now: number,
  ) {
    this.#cache = cache;
    this.value = this.#read(before, now);
    if (this.value.uri?.startsWith(`spiffe://${trustDomain}/`) !== true)
      throw new NotTaken(
        `workload_api: the X.509-SVID is for ${this.value.uri}, which is not in ${trustDomain}`,
      );
  }

  /** Continues with the certificate of the source that this one replaces, until `poll` takes the agent's. */
  inherit({ value }: { readonly value: ServerCertificate }): void {
    this.value = value;
  }

  /** Returns true if it switched to a new, valid SVID. Rechecks a rejected one, which may have become valid. */
  poll(now: number, hold: Hold<ServerCertificate>): boolean {
    this.refusal = '';
    if (this.#cache.svid?.certificate === this.value.certificate) return false;
    try {
      const next = this.#read(this.value, now);
      const why = hold(this.value, next);
      if (why !== undefined) throw new NotTaken(`workload_api: ${why}`);
      this.value = next;
    } catch (error) {
      if (!(error instanceof NotTaken)) throw error;
      this.refusal = error.message;
    }
    return this.refusal === '';
  }

  #read(before: ServerCertificate | undefined, now: number): ServerCertificate {
    const { certificate = '', key = '' } = this.#cache.svid ?? {};
    try {
      return readReplacementCertificate(certificate, key, before, now);
    } catch (cause) {
      if (!(cause instanceof NotTaken)) throw cause;
      throw new NotTaken(`workload_api: ${cause.message}`, { cause });
    }
  }
}
