/** Defines the `connect` options that identify the workload. Except for callbacks, they are plain JSON. */

import type { SvidFiles } from './svid.ts';

/** Gets the X.509-SVID and trust bundle from the SPIFFE Workload API. The key is never written to a file. */
export interface WorkloadApiSvid {
  /** `unix:///path` or `tcp://IP:port`. With `true`, the address comes from SPIFFE_ENDPOINT_SOCKET. */
  readonly workloadApi: string | true;
  /** Selects an SVID if the agent has several for this process. Defaults to the first. */
  readonly spiffeId?: string | undefined;
}

/** Generates a key and a self-signed certificate, for a workload without an X.509-SVID. Requires `evidence`. */
export interface SelfSigned {
  /** A PEM file with the CA certificates of the broker's trust domain. It is reloaded when it changes. PEM text works too. */
  readonly trustBundleFile: string;
  /**
   * A PEM file for the P-256 key, created with mode 0600 if it is missing. By default the key stays in memory, which is
   * safer. Set this if several processes present the same bearer token, because the broker binds each token to one key.
   */
  readonly keyFile?: string | undefined;
}

interface JwtKindOption {
  /** The kind of JWT. Defaults to `oidc`. */
  readonly kind?: 'oidc' | 'jwt-svid' | undefined;
}

/**
 * A source of JWTs, read again for each attestation. Set `audience` to the broker's `attestation.audience`. The client
 * appends `#` and its key's thumbprint, which makes the JWT useless with any other key.
 */
export type EvidenceSource =
  /** A file, such as a Kubernetes projected service-account token. */
  | ({ readonly from: 'file'; readonly path: string } & JwtKindOption)
  /** An environment variable, such as one of GitLab CI's `id_tokens`. */
  | ({ readonly from: 'variable'; readonly name: string } & JwtKindOption)
  /** GitHub Actions; the job needs `permissions: id-token: write`. */
  | { readonly from: 'github'; readonly audience: string }
  /** A JWT-SVID from the SPIFFE Workload API. `address` defaults to SPIFFE_ENDPOINT_SOCKET. */
  | {
      readonly from: 'workload-api';
      readonly audience: string;
      readonly address?: string | undefined;
      readonly spiffeId?: string | undefined;
    }
  /**
   * A program that prints a JWT, such as a cloud's CLI, run without a shell. `{audience}` in an argument becomes
   * `AUDIENCE#THUMBPRINT`, and `{audience_urlencoded}` the same, percent-encoded. With neither, the JWT is a
   * bearer token.
   */
  | {
      readonly from: 'command';
      readonly kind: 'oidc';
      readonly audience?: string | undefined;
      readonly command: readonly string[];
    }
  /** Your own function. Put `keyThumbprint` (RFC 7638) in `cnf.jkt`, or in the audience as `AUDIENCE#THUMBPRINT`. */
  | ({
      readonly from: 'callback';
      readonly get: (request: {
        readonly keyThumbprint: string;
        readonly signal: AbortSignal;
      }) => string | Promise<string>;
    } & JwtKindOption);

/** A source of hardware evidence. It is called for each attestation, after the broker has issued a challenge. */
export type HardwareEvidenceSource =
  /** A TPM 2.0, through tpm2-tools. `tcti` selects the device, such as `device:/dev/tpmrm0`. */
  | {
      readonly from: 'tpm';
      readonly tcti?: string | undefined;
      /** An EK certificate that the TPM does not store, followed by any issuers, as PEM or DER. */
      readonly ekCertificateFile?: string | undefined;
      /** A file with the password of the endorsement hierarchy. */
      readonly endorsementPasswordFile?: string | undefined;
    }
  /** Your own function. Use the 32-byte `binding` as the Nitro nonce, or as the start of the report data. */
  | {
      readonly from: 'callback';
      readonly kind: 'nitro' | 'sgx' | 'tdx' | 'snp';
      readonly get: (request: {
        readonly binding: Uint8Array;
        readonly signal: AbortSignal;
      }) => Uint8Array | Promise<Uint8Array>;
    }
  /** A program and its arguments, run without a shell. It reads LASTMILE_BINDING (hex) and prints the evidence. */
  | {
      readonly from: 'command';
      readonly kind: 'nitro' | 'sgx' | 'tdx' | 'snp';
      readonly command: readonly string[];
    };

/** A JWT that the client is about to send. It is decoded but not verified, and its signature is omitted. */
export interface ShownEvidence {
  readonly of: 'workload' | 'subject';
  readonly kind: string;
  /** A description of the source, such as "the file `token`". */
  readonly source: string;
  readonly header: Readonly<Record<string, unknown>>;
  readonly claims: Readonly<Record<string, unknown>>;
}

export const PROOF_MODES = ['when-required', 'always', 'never'] as const;

/**
 * Identifies the workload. Set exactly one of `svid` and `selfSigned`. With `evidence` or `onBehalfOf`, the client also
 * attests and renews its credential automatically.
 */
export interface IdentityOptions {
  /** The workload's X.509-SVID. The client picks up renewals without a restart or a failed call; see `SvidState`. */
  readonly svid?: SvidFiles | WorkloadApiSvid | undefined;
  /** Use this instead of `svid` if the workload has only a JWT or hardware evidence. */
  readonly selfSigned?: SelfSigned | undefined;
  /** Up to 4 sources of the workload's evidence. With an empty list, the client attests with its X.509-SVID alone. */
  readonly evidence?:
    | EvidenceSource
    | HardwareEvidenceSource
    | readonly (EvidenceSource | HardwareEvidenceSource)[]
    | undefined;
  /** Files of signed in-toto statements, such as build provenance, for rules with `statements`. */
  readonly statements?: readonly string[] | undefined;
  /** Restricts the statements that list this subject (`sha256:HEX`) to it. By default, the broker selects the subject. */
  readonly statementSubject?: string | undefined;
  /** The token of a subject on whose behalf every call is made. For several, see `LastmileClient.onBehalfOf`. */
  readonly onBehalfOf?: EvidenceSource | undefined;
  /**
   * When to sign requests with the workload's key and receive plaintexts encrypted. `when-required` (default) starts
   * after the first denial by a `proof: required` rule, and resends that request. `always` avoids that denial.
   */
  readonly proof?: (typeof PROOF_MODES)[number] | undefined;
  /** Called with each JWT before it is sent, for logging and debugging. Must not throw. */
  readonly onEvidence?: (evidence: ShownEvidence) => void;
  /** The environment variables to read. Defaults to `process.env`. */
  readonly env?: Readonly<Record<string, string | undefined>>;
}
