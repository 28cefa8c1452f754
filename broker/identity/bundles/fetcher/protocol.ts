/** What the broker and the fetcher say to each other. The fetcher gets bundles and JWKS, as the broker opens no connection. */

import type { Egress } from '../../../common/http/proxy.ts';

export const FetchFrame = {
  /** To the fetcher: a `FetchRequest` as JSON. */
  Get: 1,
  /** The body of an answer with status 200. */
  Body: 2,
  /** Why there is none, in words. */
  Failed: 3,
} as const;

interface FetchOptions {
  /** PEM roots that the server is verified with, instead of the public ones. */
  readonly ca?: string | undefined;
  /** Profile `https_spiffe`: the server must show an X.509-SVID with this ID under `ca`; its host name is not checked. */
  readonly spiffeId?: string | undefined;
  /** Sent in `Authorization`. */
  readonly bearerToken?: string | undefined;
  readonly egress?: Egress | undefined;
  /** Of the body; at most 2 MiB. */
  readonly maxBytes: number;
  /** For everything from the name lookup to the last byte. */
  readonly timeoutMs: number;
}

export interface FetchRequest extends FetchOptions {
  readonly url: string;
}

/** GET of a URL from lastmile.yaml: `https`, or `http` on loopback. Follows no redirect. Rejects with an Error that says why. */
export type Fetch = (url: string, options: FetchOptions) => Promise<Buffer>;
