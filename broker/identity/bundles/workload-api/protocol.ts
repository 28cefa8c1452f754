/** Defines the JSON messages between the broker and its Workload API client process. */

export const WorkloadApiFrame = {
  /** To the child, once: a `Subscription`. */
  Subscribe: 1,
  /** To the broker: an `Update`. */
  Update: 2,
} as const;

export interface Subscription {
  /** `unix:///path` or `tcp://IP:port`. */
  readonly address: string;
  readonly trustDomains: readonly string[];
  /** Set if the broker needs an X.509-SVID. Without `spiffeId`, the agent's first SVID is used. */
  readonly svid: { readonly spiffeId: string | undefined } | undefined;
}

/** The child truncates bundles to this length to fit one frame. The broker rejects any that reaches it. */
export const MAX_BUNDLE_LENGTH = 56 * 1024;

/** One message from a stream, or the error that ended the stream. */
export interface Update {
  readonly stream: 'x509' | 'jwt';
  /** PEM or JWKS, in the order of `trustDomains`; empty where the agent has none. */
  readonly bundles?: readonly string[];
  /** PEM. */
  readonly svid?: { readonly certificate: string; readonly key: string };
  readonly problem: string;
}
