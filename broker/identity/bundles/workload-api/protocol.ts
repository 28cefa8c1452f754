/** What the broker and its Workload API client, a child process, say to each other. Payloads are JSON. */

export const WorkloadApiFrame = {
  /** To the child, once: a `Subscription`. */
  Subscribe: 1,
  /** To the broker: an `Update`. */
  Update: 2,
} as const;

export interface Subscription {
  /** `unix:///path` or `tcp://IP:port`. */
  readonly address: string;
  /** Whose bundles are wanted. */
  readonly trustDomains: readonly string[];
  /** Present when the broker wants an X.509-SVID: the one with this ID, or else the first. */
  readonly svid: { readonly spiffeId: string | undefined } | undefined;
}

/** A bundle of this length has been cut, and is refused: all have to fit into one frame. */
export const MAX_BUNDLE_LENGTH = 56 * 1024;

/** One message of a stream, or its end. */
export interface Update {
  readonly stream: 'x509' | 'jwt';
  /** PEM or JWKS, in the order of `trustDomains`; empty where the agent has none. */
  readonly bundles?: readonly string[];
  /** PEM. */
  readonly svid?: { readonly certificate: string; readonly key: string };
  /** Empty when all is well. */
  readonly problem: string;
}
