/** Defines the gRPC errors that a gateway returns without the broker. */

import { Metadata, status } from '@grpc/grpc-js';
import protobuf from 'protobufjs/minimal.js';
import type { Cause } from '../../../proto/causes.ts';
import { retryAfterMs } from '../../../proto/retry-delay.ts';
import type { ShedReason } from '../protocol.ts';

/** Only for requests that are not forwarded. The broker creates all other errors in broker/api/wire/status.ts. */
export interface CallFailure {
  readonly code: status;
  readonly details: string;
  readonly metadata: Metadata;
  /** Undefined if the broker may have received the call and counts it itself. */
  readonly shedAs?: ShedReason | undefined;
}

/** A request rejected here was not performed, unless it had already reached the broker. */
function local(
  code: status,
  reason: ShedReason,
  message: string,
  performed: 'no' | 'unknown' = 'no',
): CallFailure {
  const afterMs = retryAfterMs({ reason, performed, metadata: {} });
  const made = described(code, reason, message, { performed }, afterMs);
  return { ...made, shedAs: performed === 'no' ? reason : undefined };
}

function described(
  code: status,
  reason: string,
  message: string,
  metadata: Readonly<Record<string, string>>,
  afterMs?: number,
): CallFailure {
  const made = failure(code, message, encodeStatus(code, message, reason, metadata, afterMs));
  if (afterMs !== undefined) setRetryPushback(made, afterMs);
  return made;
}

/** A client with an unusable certificate keeps its connection this long, which limits how often it reconnects. */
export const REJECTED_CERTIFICATE_MS = 5_000;

export type ConnectionLimit = 'max_connections' | 'max_connections_per_address';

/** How long a connection beyond a limit fails its calls before it gets GOAWAY. */
export const OVER_LIMIT_MS = 1_000;

/** `performed` is `unknown` for calls that the broker may have received. */
export function tooManyConnections(limit: ConnectionLimit, performed: 'no' | 'unknown'): CallFailure {
  const message = `too many connections: limits.${limit} is reached, or the share of it that one SPIFFE ID may use; retry later, or share one connection between calls`;
  // A retry must come after the GOAWAY, which a sweep sends, so that it uses a new connection.
  const afterMs = performed === 'no' ? Math.round(OVER_LIMIT_MS * (1.5 + Math.random() / 2)) : undefined;
  return described(status.RESOURCE_EXHAUSTED, 'BUSY', message, { performed, limit }, afterMs);
}

/** Returns the headers of a trailers-only response. The message must be ASCII with no percent sign. */
export function trailersOf({ code, details, metadata }: CallFailure): Record<string, string> {
  const fields = Object.entries(metadata.getMap()).map(([name, value]) => [
    name,
    typeof value === 'string' ? value : value.toString('base64'),
  ]);
  return {
    'content-type': 'application/grpc',
    'grpc-status': String(code),
    'grpc-message': details,
    ...Object.fromEntries(fields),
  };
}

const CERTIFICATE_REASONS = ['SVID_EXPIRED', 'SVID_UNTRUSTED'].map((reason) => errorInfo(reason).finish());

/** True if the ErrorInfo of an encoded google.rpc.Status has a reason that only another certificate can cure. */
export function rejectsCertificate(statusBytes: Buffer): boolean {
  return CERTIFICATE_REASONS.some((fields) => statusBytes.includes(fields));
}

const REFERRAL = withEntry(
  protobuf.Writer.create(),
  'cause',
  'key-served-elsewhere' satisfies Cause,
).finish();

/** True if the ErrorInfo of an encoded google.rpc.Status sends the caller to another member. */
export function refersElsewhere(statusBytes: Buffer): boolean {
  return statusBytes.includes(REFERRAL);
}

/** The key of an ErrorInfo's metadata entry. */
const ATTEMPTS_LEFT = protobuf.Writer.create().uint32(10).string('attempts_left').finish();

/** True if the ErrorInfo of an encoded google.rpc.Status counts guesses, of which a retry would spend another. */
export function countsGuesses(statusBytes: Buffer): boolean {
  return statusBytes.includes(ATTEMPTS_LEFT);
}

/** Appends an entry to a google.rpc.ErrorInfo's metadata, which is field 3. */
function withEntry(info: protobuf.Writer, key: string, value: string): protobuf.Writer {
  return info.uint32(26).fork().uint32(10).string(key).uint32(18).string(value).ldelim();
}

/** Starts a google.rpc.ErrorInfo: reason 1, domain 2. */
function errorInfo(reason: string): protobuf.Writer {
  return protobuf.Writer.create().uint32(10).string(reason).uint32(18).string('lastmile');
}

/** Overrides the backoff of clients with a retry policy (gRFC A6). Undefined tells them not to retry. */
export function setRetryPushback({ metadata }: CallFailure, afterMs: number | undefined): void {
  metadata.set('grpc-retry-pushback-ms', String(afterMs ?? -1));
}

/** @param statusBytes an encoded google.rpc.Status */
export function failure(code: number, message: string, statusBytes: Uint8Array): CallFailure {
  const metadata = new Metadata();
  metadata.set('grpc-status-details-bin', Buffer.from(statusBytes));
  return { code, details: message, metadata };
}

export const TOO_LARGE: CallFailure = local(
  status.INVALID_ARGUMENT,
  'REQUEST_INVALID',
  'request is larger than 1 MiB: send the digest instead of the message, or encrypt locally with GenerateDataKey',
);
export const MALFORMED: CallFailure = local(
  status.INVALID_ARGUMENT,
  'REQUEST_INVALID',
  'this method takes exactly one request message',
);
/** The message is sent without percent-encoding, so it must be ASCII with no percent sign. */
export const INVALID_AUTHORITY: CallFailure = local(
  status.INVALID_ARGUMENT,
  'REQUEST_INVALID',
  "the client's server name is not a host name (for example, it is a SPIFFE ID), and gRPC sends it as :authority: " +
    "connect with the server's DNS name, and check the SPIFFE ID of its certificate in the verification callback",
);
export const TOO_FRAGMENTED: CallFailure = local(
  status.INVALID_ARGUMENT,
  'REQUEST_INVALID',
  'the request arrives a few bytes at a time: make the client write each message in one piece',
);
export const BUSY: CallFailure = local(status.RESOURCE_EXHAUSTED, 'BUSY', 'too many requests in flight');
export const DRAINING: CallFailure = local(
  status.RESOURCE_EXHAUSTED,
  'BUSY',
  'this gateway is being replaced: requests without a response were not performed, send them again',
);
export const RETIRED: CallFailure = local(
  status.RESOURCE_EXHAUSTED,
  'BUSY',
  'this connection is being replaced: requests without a response were not performed, send them again',
);
export const CERTIFICATE_EXPIRED: CallFailure = described(
  status.UNAUTHENTICATED,
  'SVID_EXPIRED',
  'your X.509-SVID or an authority of its chain has expired: renew it, and make the client load it for each new connection',
  { performed: 'no' },
);
export const DEADLINE: CallFailure = local(
  status.DEADLINE_EXCEEDED,
  'DEADLINE_EXCEEDED',
  'deadline exceeded',
  'unknown',
);
export const INCOMPLETE: CallFailure = local(
  status.DEADLINE_EXCEEDED,
  'DEADLINE_EXCEEDED',
  'the request was not fully received before its deadline',
);

/** Encodes google.rpc.Status like wire/status.ts: code 1, message 2, details 3 (Any: type_url 1, value 2). */
function encodeStatus(
  code: number,
  message: string,
  reason: string,
  metadata: Readonly<Record<string, string>>,
  afterMs: number | undefined,
): Uint8Array {
  const { Writer } = protobuf;
  const info = errorInfo(reason);
  for (const [key, value] of Object.entries(metadata)) withEntry(info, key, value);
  const made = Writer.create().uint32(8).int32(code).uint32(18).string(message);
  const detail = (type: string, value: Uint8Array): void => {
    made.uint32(26).fork().uint32(10).string(`type.googleapis.com/google.rpc.${type}`);
    made.uint32(18).bytes(value).ldelim();
  };
  detail('ErrorInfo', info.finish());
  if (afterMs !== undefined) {
    // RetryInfo: retry_delay 1 (Duration: seconds 1, nanos 2)
    const retry = Writer.create().uint32(10).fork();
    retry.uint32(8).int64(Math.floor(afterMs / 1000));
    retry.uint32(16).int32((afterMs % 1000) * 1_000_000);
    detail('RetryInfo', retry.ldelim().finish());
  }
  return made.finish();
}
