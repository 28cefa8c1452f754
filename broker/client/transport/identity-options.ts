/** The options of `connect` that say who the workload is. Apart from callbacks they are plain JSON. */

import type { SvidFiles } from './svid.ts';

/** The X.509-SVID and the trust bundle from the SPIFFE Workload API. The key is never written to a file. */
export interface WorkloadApiSvid {
  /** `unix:///path` or `tcp://IP:port`; `true`: the value of SPIFFE_ENDPOINT_SOCKET. */
  readonly workloadApi: string | true;
  /** Which one, where the agent has several for this process; default: the first. */
  readonly spiffeId?: string | undefined;
}

/** For a workload without an X.509-SVID: the client makes a certificate over a key of its own. Needs `evidence`. */
export interface SelfSigned {
  /** CA certificates of the broker's trust domain, PEM. Read again when it changes. */
  readonly trustBundleFile: string;
  /**
   * Where the key is kept (P-256, PEM; created with mode 0600 if missing). Default: in memory only, which is safer. Give it
   * where several processes show the same bearer token, because the broker accepts a bearer token with one key only.
   */
  readonly keyFile?: string | undefined;
}

interface OfKind {
  /** Default `oidc`. */
  readonly kind?: 'oidc' | 'jwt-svid' | undefined;
}

/**
 * Where a JWT comes from; asked again for each attestation. `audience` is `attestation.audience` of the broker. The client
 * appends `#` and the thumbprint of its key to it, so that the JWT is of no use with any other key.
 */
export type EvidenceSource =
  /** Such as a Kubernetes projected service-account token. */
  | ({ readonly from: 'file'; readonly path: string } & OfKind)
  /** An environment variable, such as one of GitLab CI's `id_tokens`. */
  | ({ readonly from: 'variable'; readonly name: string } & OfKind)
  /** GitHub Actions; the job needs `permissions: id-token: write`. */
  | { readonly from: 'github'; readonly audience: string }
  /** A JWT-SVID. `address` defaults to SPIFFE_ENDPOINT_SOCKET. */
  | {
      readonly from: 'workload-api';
      readonly audience: string;
      readonly address?: string | undefined;
      readonly spiffeId?: string | undefined;
    }
  /** `keyThumbprint` (RFC 7638) is for the issuer's `cnf.jkt`, or for an audience `AUDIENCE#THUMBPRINT`. */
  | ({
      readonly from: 'callback';
      readonly get: (request: {
        readonly keyThumbprint: string;
        readonly signal: AbortSignal;
      }) => string | Promise<string>;
    } & OfKind);

/** A JWT that is about to be sent: decoded, not verified, and without its signature. */
export interface ShownEvidence {
  readonly of: 'workload' | 'subject';
  readonly kind: string;
  /** In words, such as "the file `token`". */
  readonly source: string;
  readonly header: Readonly<Record<string, unknown>>;
  readonly claims: Readonly<Record<string, unknown>>;
}

export const PROOF_MODES = ['when-required', 'always', 'never'] as const;

/** Exactly one of `svid` and `selfSigned`. With `evidence` or `onBehalfOf` the client attests, and renews its credential. */
export interface IdentityOptions {
  /** Followed when it changes, without a restart and without a failed call; see `SvidState`. */
  readonly svid?: SvidFiles | WorkloadApiSvid | undefined;
  readonly selfSigned?: SelfSigned | undefined;
  /** Of the workload itself, at most 4. An empty list attests with the X.509-SVID alone. */
  readonly evidence?: EvidenceSource | readonly EvidenceSource[] | undefined;
  /** The token of the subject that every call acts for. For several subjects, see `LastmileClient.onBehalfOf`. */
  readonly onBehalfOf?: EvidenceSource | undefined;
  /**
   * When requests are signed with the workload's key, and plaintexts come back sealed. `when-required`, the default: from the first
   * request on that a rule with `proof: required` denies; that request is sent again. `always` spares that denial.
   */
  readonly proof?: (typeof PROOF_MODES)[number] | undefined;
  /** For logs and diagnosis: called with each JWT before it is sent. Must not throw. */
  readonly onEvidence?: (evidence: ShownEvidence) => void;
  /** Where environment variables are looked up; default `process.env`. */
  readonly env?: Readonly<Record<string, string | undefined>>;
}
