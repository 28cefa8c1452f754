/** The frames between broker and gateway, and the configuration that a gateway starts with. */

import { BROKEN_RULES } from '../../identity/identity.ts';

/**
 * What a gateway and the broker say to each other. Payload layouts:
 *
 * | frame           | direction | id         | payload |
 * | --- | --- | --- | --- |
 * | Configure       | broker →  | 0          | JSON `GatewayConfiguration` |
 * | Listening       | ← gateway | 0          | JSON `{ address, port, pagesPort? }` |
 * | ListenFailed    | ← gateway | 0          | JSON `{ code, message, isPages? }` |
 * | Open            | ← gateway | connection | u16be peer length · peer · (u32be length · DER)*, leaf first |
 * | Client          | ← gateway | connection | ASCII: the first word of `user-agent`, before the first request |
 * | Closed          | ← gateway | connection | – |
 * | Reject          | broker →  | connection | UTF-8 reason: the gateway closes that connection |
 * | Request         | ← gateway | request    | u32be connection · u8 method · u32be milliseconds left · protobuf bytes |
 * | RequestWithMetadata | ← gateway | request | the same, with u16be length · credential · u16be length · proof before the protobuf bytes |
 * | Attested        | broker →  | connection | ASCII SPIFFE ID: a connection with a self-signed certificate counts under it from now on |
 * | Cancel          | ← gateway | request    | – |
 * | Reply           | broker →  | request    | protobuf bytes; for a health check, followed by why it is not serving, in printable ASCII |
 * | Departed        | ← gateway | 0          | (u32be request · moment)*: the answers to these `TIMED` requests were handed to HTTP/2 then |
 * | Failure         | broker →  | request    | u8 gRPC code · i32be milliseconds until a retry, or -1 · u16be message length · message · google.rpc.Status bytes |
 * | Refused         | ← gateway | count      | UTF-8 reason: so many handshakes were refused since the last such frame |
 * | Shed            | ← gateway | count      | u8 method · ASCII reason: so many calls were refused by the gateway itself since the last such frame |
 * | Certificates    | broker →  | renewal    | JSON `TlsMaterial`: for new connections |
 * | Accept          | broker →  | 0          | –: a gateway that was started `isWaiting` accepts connections from now on |
 * | Limits          | broker →  | renewal    | JSON `GatewayLimits`: for new connections and calls; answered by `Renewed` |
 * | Drain           | broker →  | milliseconds for connections that have asked nothing yet | –: stop accepting, finish, close |
 * | Draining        | ← gateway | 0          | –: it accepts no more, and has sent GOAWAY |
 * | PageCall        | ← gateway | page call  | JSON `PageCall` (proto/page-calls.ts) |
 * | PageAnswer      | broker →  | page call  | JSON `PageAnswer` |
 * | RefusedPeer     | ← gateway | 0          | JSON `RefusedPeer`: one of those counted, for the operator's log |
 * | Renewed         | ← gateway | renewal    | –: new connections get what that `Certificates` frame brought |
 * | Documents       | broker →  | frames that follow | the next part of JSON `StaticDocument[]`: with the last one, all that is served |
 * | Update          | broker →  | 0          | JSON `CertificateUpdate`; the next one comes after Updated |
 * | Updated         | → broker  | certificates without room | –: it is served |
 * | Vouched         | broker →  | 0          | –: the documents still hold; each is served for its `maxAgeSeconds` after this |
 * | Published       | ← gateway | 0          | –: nothing older than those documents is served any more |
 * | Answered        | ← gateway | count      | HTTP status: so many requests were answered so since the last such frame |
 * | WantLogFile     | ← gateway | 0          | a `PUBLIC_LOG_PATH`; the next one comes after LogFile |
 * | LogFile         | broker →  | HTTP status | the file |
 * | Health          | broker →  | renewal    | JSON `string[]`: why no key is used now; answered by `Renewed` |
 * | Metrics         | broker →  | renewal    | gzip of the text that Prometheus reads; answered by `Renewed` |
 *
 * Those from Documents to LogFile are the publication gateway's, which of the others knows those about its listener alone: Configure,
 * Listening, ListenFailed, Refused, Certificates, Limits, Renewed, Accept, Drain. Health and Metrics are the metrics gateway's,
 * which sends Listening, ListenFailed and Renewed, and nothing that a request causes.
 *
 * While `isTracing`, both kinds of Request are `TIMED`, and begin with `ARRIVAL_BYTES`: a moment (shared-clock.ts) · u8 length ·
 * the caller's `traceparent`, unchecked, in a field of `MAX_TRACEPARENT_BYTES`.
 *
 * A message of SignStream is a Request of its own: the stream lives in the gateway, which keeps at most
 * `maxStreamInFlight` of them unanswered and stops reading the stream beyond that, or while its reader is slow.
 */
export const EdgeFrame = {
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
  PageAnswer: 15,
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
} as const;

/** How a gateway gets its connections. */
export interface Inherited {
  /** Its listening sockets, bound already: that of `host` and `port`, then that of the pages. It has no others. */
  readonly descriptors: readonly number[];
  /** Another broker's gateways still accept from them: this one begins at `Accept`. */
  readonly isWaiting: boolean;
}

/** The first product of a `user-agent` (RFC 9110, section 10.1.5), cut to 64 harmless characters; empty: it names none. */
export function clientOf(userAgent = ''): string {
  return /^[\w.+/-]{1,64}/.exec(userAgent)?.[0] ?? '';
}

export interface TlsMaterial {
  /** PEM. */
  readonly certificate: string;
  readonly key: string;
  /** PEM certificates of the trust domain's roots. */
  readonly trustBundle: readonly string[];
  /** The other trust domains that this listener serves. PEM, one root each. */
  readonly federated?: readonly { readonly trustDomain: string; readonly roots: readonly string[] }[];
  /** For the pages, where there are any: a certificate that browsers trust. PEM. */
  readonly pages?: { readonly certificate: string; readonly key: string } | undefined;
}

/** HTTPS for whoever shows no certificate, on a port of its own: the approvers' pages, or what is published. */
export interface HttpsConfiguration {
  readonly host: string;
  /** 0: any free one. */
  readonly port: number;
  /** The DNS name in the address bar: requests for another name are refused. */
  readonly name: string;
  /** The port in the address bar, where something forwards it; undefined: the one that is listened on. */
  readonly publicPort?: number | undefined;
}

/** As in the address bar: what passkeys are bound to. */
export function httpsOrigin(name: string, port: number): string {
  return `https://${httpsAuthority(name, port)}`;
}

/** The same without `https://`, as requests say it in `Host`. */
export function httpsAuthority(name: string, port: number): string {
  return port === 443 ? name : `${name}:${port}`;
}

export interface GatewayConfiguration {
  readonly role: 'workload' | 'control';
  readonly trustDomain: string;
  readonly host: string;
  /** 0: any free one. */
  readonly port: number;
  readonly tls: TlsMaterial;
  /** The control gateway alone, and only with `tls.pages`. */
  readonly pages?: HttpsConfiguration | undefined;
  readonly maxConnections: number;
  readonly maxConnectionsPerAddress: number;
  readonly maxStreamsPerConnection: number;
  readonly maxStreamInFlight: number;
  readonly maxRequestsPerWorkload: number;
  /** Upper bound for every deadline, and the deadline of callers that give none. */
  readonly maxDeadlineMs: number;
  /** `attestation.self_signed`: a client with a self-signed certificate may connect, to attest. Never to the control gateway. */
  readonly allowsSelfSigned?: boolean | undefined;
  /** `listen.balancers`: who says in a PROXY header whose connection it is. For the workloads' gateway alone. */
  readonly balancers?: readonly string[] | undefined;
  /** `telemetry.traces`: it tells when requests arrive and answers leave. */
  readonly isTracing?: boolean | undefined;
}

/** What can change while a gateway serves. Lower ones end no connection that is open. */
export type GatewayLimits = Pick<
  GatewayConfiguration,
  | 'maxConnections'
  | 'maxConnectionsPerAddress'
  | 'maxStreamInFlight'
  | 'maxRequestsPerWorkload'
  | 'maxDeadlineMs'
  | 'allowsSelfSigned'
  | 'balancers'
  | 'isTracing'
>;

/** What the publication gateway starts with. */
export interface PublicationConfiguration extends HttpsConfiguration {
  readonly tls: Pick<TlsMaterial, 'certificate' | 'key'>;
  readonly maxConnections: number;
}

/** What the metrics gateway starts with. */
export interface MetricsConfiguration {
  readonly host: string;
  readonly port: number;
  /** As in a Health frame. */
  readonly notServing: readonly string[];
}

/** Of all documents together, as JSON. */
export const MAX_DOCUMENTS_BYTES: number = 16 << 20;

/** Where the publication gateway and the control gateway serve the log (c2sp.org/tlog-tiles). */
export const LOG_PREFIX = '/log/';
/** What strangers may have of it: no entry bundle. */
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

/** What the publication gateway answers with: counted by these. */
export const ANSWERS = ['200', '304', '400', '404', '405', '421', '503'] as const;
export type Answer = (typeof ANSWERS)[number];

/** Why a gateway refuses a call without the broker. */
export const SHED_REASONS = ['BUSY', 'REQUEST_INVALID', 'DEADLINE_EXCEEDED'] as const;
export type ShedReason = (typeof SHED_REASONS)[number];

/** What precedes the message in a Failure. */
export const FAILURE_HEADER_BYTES = 7;

/** What precedes the protobuf bytes in a Request. */
export const REQUEST_HEADER_BYTES = 9;

/** Version 00 has 55. One more shows whether a later version goes on as it may. */
export const MAX_TRACEPARENT_BYTES = 56;
/** What precedes a Request that is `TIMED`. */
export const ARRIVAL_BYTES: number = 8 + 1 + MAX_TRACEPARENT_BYTES;
/** Of each request in Departed. */
export const DEPARTURE_BYTES = 12;

/** Of `lastmile-credential` and of `lastmile-proof`, each. */
export const MAX_METADATA_BYTES = 8192;

/** All that can precede the protobuf bytes of a request. */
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

/** A connection that was refused for its certificate, as the gateway saw it. */
export interface RefusedPeer {
  readonly reason: Refusal;
  readonly why: string;
  /** `address:port`. */
  readonly peer: string;
  /** SHA-256 of the leaf's DER, hex. */
  readonly certificate?: string | undefined;
  /** What the certificate says, and nobody has vouched for. */
  readonly claimedSpiffeId?: string | undefined;
}
/** In JSON. */
export const MAX_REFUSED_PEER_BYTES = 8 * 1024;

export interface EdgeRequest {
  /** Unique in the broker among open connections of all gateways. */
  readonly connection: number;
  readonly method: number;
  /** On the broker's monotonic clock (`performance.now()`), milliseconds. */
  readonly deadline: number;
  readonly payload: Buffer;
  /** The metadata `lastmile-credential`, unverified. Each message of a stream has that of its stream. */
  readonly credential?: string;
  /** The metadata `lastmile-proof`, likewise. */
  readonly proof?: string;
}
