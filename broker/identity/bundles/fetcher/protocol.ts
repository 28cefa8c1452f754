/**
 * Defines the messages between the broker and the fetcher. The fetcher downloads bundles and JWKS because the broker
 * opens no outbound connections.
 */

import type { Egress } from '../../../common/http/proxy.ts';

export const FetchFrame = {
  /** To the fetcher: a `FetchRequest` as JSON. */
  Get: 1,
  /** To the broker: the body of a 200 response. */
  Body: 2,
  /** To the broker: an error message. */
  Failed: 3,
} as const;

interface FetchOptions {
  /** PEM roots that replace the public roots for verifying the server. */
  readonly ca?: string | undefined;
  /**
   * For the `https_spiffe` profile: the server must present an X.509-SVID with this ID that chains to `ca`. Its host
   * name is not checked.
   */
  readonly spiffeId?: string | undefined;
  /** Sent in `Authorization`. */
  readonly bearerToken?: string | undefined;
  readonly egress?: Egress | undefined;
  /** Limit on the response body; at most 2 MiB. */
  readonly maxBytes: number;
  /** Covers the whole request, from DNS lookup to the last byte. */
  readonly timeoutMs: number;
}

export interface FetchRequest extends FetchOptions {
  readonly url: string;
}

/**
 * Fetches a URL from lastmile.yaml, which must be `https`, or `http` on loopback. Does not follow redirects. Rejects
 * with a descriptive Error.
 */
export type Fetch = (url: string, options: FetchOptions) => Promise<Buffer>;
