/** Defines the messages to the fetcher, which downloads bundles and JWKS so that the broker never connects out. */

import type { Egress } from '../../../common/http/proxy.ts';

export const FetchFrame = {
  /** To the fetcher: a `FetchRequest` as JSON. */
  Get: 1,
  /** To the broker: the body of a 200 response. */
  Body: 2,
  /** To the broker: an error message. */
  Failed: 3,
} as const;

/** The whole message for each error code that means an untrusted root. Node's own adds an option that users cannot pass. */
export const UNTRUSTED_ROOT: ReadonlyMap<string | undefined, string> = new Map([
  ['DEPTH_ZERO_SELF_SIGNED_CERT', 'self-signed certificate'],
  ['UNABLE_TO_GET_ISSUER_CERT', 'unable to get issuer certificate'],
  ['UNABLE_TO_VERIFY_LEAF_SIGNATURE', 'unable to verify the first certificate'],
]);

interface FetchOptions {
  /** PEM roots that replace the public roots for verifying the server. */
  readonly ca?: string | undefined;
  /** For `https_spiffe`: the server's X.509-SVID must have this ID and chain to `ca`. Its host name is not checked. */
  readonly spiffeId?: string | undefined;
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

/** Fetches a configured `https` or loopback `http` URL without following redirects. Errors are descriptive. */
export type Fetch = (url: string, options: FetchOptions) => Promise<Buffer>;
