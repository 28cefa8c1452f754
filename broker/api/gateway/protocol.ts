/** Defines the frames between the broker and its gateways, and the gateways' configuration. */

import { BROKEN_RULES } from '../../identity/identity.ts';
import type { RenewalMaterial } from '../../identity/x509/client-trust.ts';

/**
 * Frame types and payload layouts. A count covers the time since the previous frame of its kind.
 *
 * | frame               | sender  | id          | payload |
 * | ---                 | ---     | ---         | --- |
 * | Configure           | broker  | 0           | JSON `GatewayConfiguration` |
 * | Listening           | gateway | 0           | JSON `{ address, port, pagesPort? }` |
 * | ListenFailed        | gateway | 0           | JSON `{ code, message, isPages? }` |
 * | Open                | gateway | connection  | u16be peer length · peer · (u32be length · DER)*, leaf first |
 * | Place               | broker  | connection  | u8 index in `PLACES`. It answers Open, and follows each change |
 * | Client              | gateway | connection  | ASCII: the first word of `user-agent`, sent before the first request |
 * | Closed              | gateway | connection  | none |
 * | Reject              | broker  | connection  | UTF-8 reason: close the connection |
 * | Request             | gateway | request     | u32be connection · u8 method · u32be milliseconds left · protobuf bytes |
 * | RequestWithMetadata | gateway | request     | as Request, with u16be length · credential · u16be length · proof before the protobuf bytes |
 * | Attested            | broker  | connection  | ASCII SPIFFE ID that a self-signed connection now counts against |
 * | Cancel              | gateway | request     | none |
 * | EndWait             | gateway | request     | none: its connection got GOAWAY, so it must stop waiting for approval |
 * | Reply               | broker  | request     | protobuf bytes. A health check appends its not-serving reasons in printable ASCII |
 * | ReplyPart           | broker  | request     | the next part of a response that exceeds one frame. The other parts and the final Reply follow directly |
 * | Departed            | gateway | 0           | (u32be request · timestamp)*: when each `TIMED` request's response was handed to HTTP/2 |
 * | Failure             | broker  | request     | u8 gRPC code · i32be retry delay in milliseconds, or -1 · u16be message length · message · google.rpc.Status bytes |
 * | Refused             | gateway | count       | UTF-8 reason for the refused handshakes |
 * | Shed                | gateway | count       | u8 method · ASCII reason for the calls that the gateway rejected |
 * | Certificates        | broker  | update      | JSON `TlsMaterial` for new connections |
 * | Accept              | broker  | 0           | none: a gateway started with `isWaiting` begins to accept |
 * | Limits              | broker  | update      | JSON `GatewayLimits` for new connections and calls |
 * | Drain               | broker  | linger ms   | none: stop accepting, finish and exit. Idle connections get the linger time to send a request |
 * | Draining            | gateway | 0           | none: it has stopped accepting and sent GOAWAY |
 * | PageCall            | gateway | page call   | JSON `PageCall` (proto/page-calls.ts) |
 * | PageResponse          | broker  | page call   | JSON `PageResponse` |
 * | RefusedPeer         | gateway | 0           | JSON `RefusedPeer`: details of one counted refusal, for the operational log |
 * | RefusedClient       | gateway | 0           | JSON `RefusedClient`: what a client proved in a handshake that it finished and that was refused |
 * | Ping                | both    | 0           | none: the gateway answers each with one of its own |
 * | Renewed             | gateway | update      | none: acknowledges Certificates, Limits, Health or Metrics |
 * | Documents           | broker  | parts left  | the next part of JSON `StaticDocument[]`. The last part replaces all documents |
 * | Update              | broker  | 0           | JSON `CertificateUpdate`. The next one waits for Updated |
 * | Updated             | gateway | dropped     | none: the update is served. The id counts certificates that did not fit |
 * | Vouched             | broker  | 0           | none: the documents are current, and each is served for another `maxAgeSeconds` |
 * | Published           | gateway | 0           | none: no older document is served any more |
 * | Answered            | gateway | count       | the HTTP status of the counted responses |
 * | WantLogFile         | gateway | 0           | a `PUBLIC_LOG_PATH`. The next one waits for LogFile |
 * | LogFile             | broker  | HTTP status | the file |
 * | Health              | broker  | update      | JSON `string[]`: the reasons why key use is stopped |
 * | Metrics             | broker  | update      | gzipped Prometheus exposition text |
 * | Sockets             | broker  | count       | none: how many connections its limit of open files allows. Every kind of gateway gets this |
 * | Full                | gateway | its limit   | the `Capacity` that bars new connections from now on, or none |
 *
 * The publication gateway uses Documents through LogFile, plus the listener frames: Configure, Listening, ListenFailed,
 * Refused, Certificates, Limits, Renewed, Accept and Drain. Health and Metrics go to the metrics gateway, which sends
 * only Listening, ListenFailed and Renewed, and never a frame caused by a request.
 *
 * If `isTracing` is set, both kinds of Request are `TIMED` and start with `ARRIVAL_BYTES`: a timestamp
 * (shared-clock.ts) · u8 length · the caller's unvalidated `traceparent`, in a field of `MAX_TRACEPARENT_BYTES`.
 *
 * Each SignStream message is a separate Request. The gateway owns the stream. It stops reading while
 * `maxStreamInFlight` messages are pending or the client is slow to read responses.
 */
export const GatewayFrame = {
  Configure: 1,
  Listening: 2,
  ListenFailed: 3,
  Open: 4,
  Closed: 5,
  Reject: 6,
  Request: 7,
  Cancel: 8,
  Reply: 9,
  Failure: 10,
  Refused: 11,
  Certificates: 12,
  Drain: 13,
  PageCall: 14,
  PageResponse: 15,
  RefusedPeer: 16,
  Renewed: 17,
  Documents: 18,
  Published: 19,
  Answered: 20,
  Vouched: 21,
  Client: 22,
  Update: 23,
  Updated: 24,
  Accept: 25,
  Draining: 26,
  Limits: 27,
  RequestWithMetadata: 28,
  Attested: 29,
  WantLogFile: 30,
  LogFile: 31,
  Health: 32,
  Metrics: 33,
  Shed: 35,
  Departed: 34,
  ReplyPart: 36,
  EndWait: 37,
  RefusedClient: 38,
  Sockets: 39,
  Full: 40,
  Ping: 41,
  Place: 42,
} as const;

export interface InheritedSockets {
  /** Bound sockets: first for `host` and `port`, then for the pages. The gateway has no other sockets. */
  readonly descriptors: readonly number[];
  /** True if another broker's gateways still accept on these sockets. This gateway starts at `Accept`. */
  readonly isWaiting: boolean;
}

/** Returns the first product (RFC 9110, section 10.1.5), limited to 64 safe characters, or an empty string. */
export function clientOf(userAgent = ''): string {
  return /^[\w.+/-]{1,64}/.exec(userAgent)?.[0] ?? '';
}

export interface TlsMaterial {
  /** PEM. */
  readonly certificate: string;
  readonly key: string;
  /** PEM certificates of the trust domain's roots. */
  readonly trustBundle: readonly string[];
  /** `people_ca`, for the control listener only. */
  readonly people?: { readonly roots: readonly string[]; readonly prefix: string } | undefined;
  readonly renewal?: RenewalMaterial | undefined;
  /** The other trust domains that this listener serves. Each of `roots` is one PEM certificate. */
  readonly federated?: readonly { readonly trustDomain: string; readonly roots: readonly string[] }[];
  /** A browser-trusted certificate and key in PEM for the approvers' pages, if they are enabled. */
  readonly pages?: { readonly certificate: string; readonly key: string } | undefined;
}

/** An HTTPS listener without client certificates, on its own port, for the approvers' pages or published documents. */
export interface HttpsConfiguration {
  readonly host: string;
  /** 0 selects any free port. */
  readonly port: number;
  /** The public DNS name. Requests for other names are rejected. */
  readonly name: string;
  /** The public port, if it is forwarded. Defaults to the listening port. */
  readonly publicPort?: number | undefined;
}

/** Returns the web origin, to which passkeys are bound. */
export function httpsOrigin(name: string, port: number): string {
  return `https://${httpsAuthority(name, port)}`;
}

export function httpsAuthority(name: string, port: number): string {
  return port === 443 ? name : `${name}:${port}`;
}

export interface GatewayConfiguration {
  readonly role: 'workload' | 'control';
  readonly trustDomain: string;
  readonly host: string;
  /** 0 selects any free port. */
  readonly port: number;
  readonly tls: TlsMaterial;
  /** Only for the control gateway. Requires `tls.pages`. */
  readonly pages?: HttpsConfiguration | undefined;
  readonly maxConnections: number;
  readonly maxConnectionsPerAddress: number;
  readonly maxStreamsPerConnection: number;
  readonly maxStreamInFlight: number;
  readonly maxRequestsPerWorkload: number;
  /** The maximum deadline, and the default for callers that set none. */
  readonly maxDeadlineMs: number;
  /** 0 means no limit, because a Limits frame cannot unset a value. Only for the workload gateway. */
  readonly maxConnectionAgeMs?: number | undefined;
  /** `attestation.self_signed`: admits self-signed clients so that they can attest. Never for the control gateway. */
  readonly allowsSelfSigned?: boolean | undefined;
  /** `listen.balancers`: the addresses trusted to name the client in a PROXY header. Only for the workload gateway. */
  readonly balancers?: readonly string[] | undefined;
  /** `telemetry.traces`: makes the gateway report request and response times. */
  readonly isTracing?: boolean | undefined;
}

/** The settings that can change at run time. Only a lower `maxConnectionAgeMs` ends open connections. */
export type GatewayLimits = Pick<
  GatewayConfiguration,
  | 'maxConnections'
  | 'maxConnectionsPerAddress'
  | 'maxStreamInFlight'
  | 'maxRequestsPerWorkload'
  | 'maxDeadlineMs'
  | 'maxConnectionAgeMs'
  | 'allowsSelfSigned'
  | 'balancers'
  | 'isTracing'
>;

export interface PublicationConfiguration extends HttpsConfiguration {
  readonly tls: Pick<TlsMaterial, 'certificate' | 'key'>;
  readonly maxConnections: number;
}

export interface MetricsConfiguration {
  readonly host: string;
  readonly port: number;
  /** As in a Health frame. */
  readonly notServing: readonly string[];
}

/** The total size of all documents, as JSON. */
export const MAX_DOCUMENTS_BYTES: number = 16 << 20;

/** The URL prefix under which the publication and control gateways serve the audit log (c2sp.org/tlog-tiles). */
export const LOG_PREFIX = '/log/';
/** The paths that anonymous clients may read. Entry bundles are excluded. */
export const PUBLIC_LOG_PATH: RegExp = /^(checkpoint|tile\/\d\/(x\d{3}\/){0,5}\d{3}(\.p\/\d{1,3})?)$/;

export function logFileHeaders(
  path: string,
  bytes: number,
  audience: 'public' | 'private',
): Record<string, string> {
  const isTile = path.startsWith('tile/');
  return {
    'content-type': isTile ? 'application/octet-stream' : 'text/plain; charset=utf-8',
    'content-length': String(bytes),
    'cache-control': isTile && audience === 'public' ? 'public, max-age=31536000, immutable' : 'no-store',
    'x-content-type-options': 'nosniff',
  };
}

export const PUBLICATION_HTTP_STATUSES = ['200', '304', '400', '404', '405', '421', '503'] as const;
export type PublicationHttpStatus = (typeof PUBLICATION_HTTP_STATUSES)[number];

export const SHED_REASONS = ['BUSY', 'REQUEST_INVALID', 'DEADLINE_EXCEEDED'] as const;
export type ShedReason = (typeof SHED_REASONS)[number];

/** Why a gateway drops new connections. All but the first are keys of `limits`. */
export const CAPACITIES = ['descriptors', 'max_connections', 'max_connections_per_address'] as const;
export type Capacity = (typeof CAPACITIES)[number];

/** With fewer free sockets, handshakes evict each other, so the gateway counts as out of descriptors. */
export const MIN_FREE_SOCKETS = 8;

export const FAILURE_HEADER_BYTES = 7;

export const REQUEST_HEADER_BYTES = 9;

/** Version 00 is 55 bytes. One more byte shows whether a later version continues with a valid separator. */
export const MAX_TRACEPARENT_BYTES = 56;
export const ARRIVAL_BYTES: number = 8 + 1 + MAX_TRACEPARENT_BYTES;
export const DEPARTURE_BYTES = 12;

/** The limit for each of `lastmile-credential` and `lastmile-proof`. */
export const MAX_METADATA_BYTES = 8192;

export const MAX_REQUEST_PREFIX_BYTES: number =
  ARRIVAL_BYTES + REQUEST_HEADER_BYTES + 2 * (2 + MAX_METADATA_BYTES);

/** Why a handshake or a connection was refused: the keys of `refused_handshakes` in `status`. */
export const REFUSALS = [
  'no-certificate',
  'untrusted',
  'expired',
  'not-yet-valid',
  'not-an-x509-svid',
  ...BROKEN_RULES,
  'ambiguous-issuer',
  'foreign-trust-domain',
  'broker-not-believed',
  'handshake-timeout',
  'not-attested',
  'not-tls',
  'proxy-missing',
  'proxy-unexpected',
  'proxy-malformed',
  'too-many-connections',
  'other',
] as const;
export type Refusal = (typeof REFUSALS)[number];

export interface RefusedPeer {
  readonly reason: Refusal;
  readonly why: string;
  /** `address:port`. */
  readonly peer: string;
  /** SHA-256 of the leaf's DER, hex. */
  readonly certificate?: string | undefined;
  /** The SPIFFE ID in the certificate. It is unverified. */
  readonly claimedSpiffeId?: string | undefined;
}
/** Measured as JSON. */
export const MAX_REFUSED_PEER_BYTES = 8 * 1024;

/** The faults of a chain that a client's operator cannot have caused by retiring it. */
export const CHAIN_FAULTS = [
  'root-expired',
  'root-removed',
  'intermediate-expired',
  'not-yet-valid',
] as const;
export type ChainFault = (typeof CHAIN_FAULTS)[number];

/** Unlike `RefusedPeer`, it holds only what the client has proved. It is used for an alarm, and grants nothing. */
export interface RefusedClient {
  readonly reason: Refusal;
  /** `credentialKeyOf` the key that signed the handshake. */
  readonly key: string;
  /** Set if that key's certificate leads to a current or recently removed root. */
  readonly chain?: ProvenChain | undefined;
}

interface ProvenChain {
  readonly spiffeId: string;
  /** Hex SHA-256 of the root's DER. */
  readonly root: string;
  readonly fault?: ChainFault | undefined;
}

export interface GatewayRequest {
  /** Unique in the broker among open connections of all gateways. */
  readonly connection: number;
  readonly method: number;
  /** On the broker's monotonic clock (`performance.now()`), milliseconds. */
  readonly deadline: number;
  readonly payload: Buffer;
  /** The unverified `lastmile-credential` metadata. Each stream message inherits its stream's value. */
  readonly credential?: string;
  /** The unverified `lastmile-proof` metadata, inherited in the same way. */
  readonly proof?: string;
}
