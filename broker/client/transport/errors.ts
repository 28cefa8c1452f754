/** What a call can fail with, read from the status that the broker answered or from the connection. */

import type { ServiceError } from '@grpc/grpc-js';
import { codec } from '../../proto/codec.ts';
import type { ErrorInfo, ErrorInfo__Output } from '../../proto/gen/google/rpc/ErrorInfo.ts';
import type { Status, Status__Output } from '../../proto/gen/google/rpc/Status.ts';
import { type Performed, REASONS, type Reason } from '../../proto/reasons.ts';
import { isTransient, limitHasRoomAfterMs } from '../../proto/retry-advice.ts';

/** What only this side of the connection can find out. */
export const CLIENT_REASONS = [
  /** No connection could be made; nothing was sent. */
  'BROKER_UNREACHABLE',
  /** The server is not the broker that was named: another SPIFFE ID, or a chain outside the trust bundle. */
  'BROKER_UNTRUSTED',
  /** The connection broke after the request was sent: whether the key was used is not known. */
  'CONNECTION_LOST',
  /** The server does not speak what this client speaks. */
  'PROTOCOL_MISMATCH',
  /** A file, variable, agent or issuer gave no JWT to attest with; the request was not sent. */
  'EVIDENCE_UNAVAILABLE',
  /** The client was closed. */
  'CLIENT_CLOSED',
] as const;
type ClientReason = (typeof CLIENT_REASONS)[number];

export type LastmileReason = Reason | ClientReason;

/** gRPC's status codes by number. Not imported from grpc-js, which is slow to load and which many commands never need. */
const GRPC_CODES = [
  'OK',
  'CANCELLED',
  'UNKNOWN',
  'INVALID_ARGUMENT',
  'DEADLINE_EXCEEDED',
  'NOT_FOUND',
  'ALREADY_EXISTS',
  'PERMISSION_DENIED',
  'RESOURCE_EXHAUSTED',
  'FAILED_PRECONDITION',
  'ABORTED',
  'OUT_OF_RANGE',
  'UNIMPLEMENTED',
  'INTERNAL',
  'UNAVAILABLE',
  'DATA_LOSS',
  'UNAUTHENTICATED',
] as const;

/** Name of a gRPC status code, such as `PERMISSION_DENIED`. */
export type GrpcCode = Exclude<(typeof GRPC_CODES)[number], 'OK'>;

/** The only error that calls of this client reject with. */
export class LastmileError extends Error {
  override readonly name: string = 'LastmileError';
  readonly reason: LastmileReason;
  /**
   * The gRPC status code's name, not its number: gRPC servers copy an integer `code` of any error that a handler
   * throws onto the wire as their own answer.
   */
  readonly code: GrpcCode;
  readonly performed: Performed;
  /** What ErrorInfo carried beside the reason: `retry_after`, `approval`. */
  readonly metadata: Readonly<Record<string, string>>;

  constructor(
    reason: LastmileReason,
    message: string,
    options: {
      code?: GrpcCode;
      performed: Performed;
      metadata?: Readonly<Record<string, string>>;
      cause?: unknown;
    },
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.reason = reason;
    this.code = options.code ?? 'UNAVAILABLE';
    this.performed = options.performed;
    this.metadata = options.metadata ?? {};
  }
}

/** The same error, where the client knows that another attempt may succeed: with a new credential, for example. */
export class Retryable extends LastmileError {
  constructor({ reason, message, code, performed, metadata, cause }: LastmileError) {
    super(reason, message, { code, performed, metadata, cause });
  }
}

/** Of options or a request that the client refuses before anything is sent. */
export function invalidRequest(message: string): LastmileError {
  return new LastmileError('REQUEST_INVALID', message, { code: 'INVALID_ARGUMENT', performed: 'no' });
}

/**
 * True when the very same call may be made again: time alone may cure it, and it provably did not run, or it carries an id
 * (`isNamed`) under which the broker uses nothing up twice.
 */
export function isRetryable(error: unknown, isNamed = false): error is LastmileError {
  if (!(error instanceof LastmileError)) return false;
  // The call waited for approvals at a broker that has ended: it goes on waiting at the next one.
  if (error.reason === 'APPROVAL_REQUIRED') return error.metadata['ask_again'] === 'true';
  const mayPass =
    error instanceof Retryable || isTransient(error.reason) || error.reason === 'BROKER_UNREACHABLE';
  if (error.performed === 'no') return mayPass;
  return isNamed && (mayPass || error.reason === 'CONNECTION_LOST');
}

/** Milliseconds after which a limit of the policy has room again; undefined: not refused by one, or used up for good. */
export function retryAfterMs(error: unknown): number | undefined {
  return error instanceof LastmileError ? limitHasRoomAfterMs(error) : undefined;
}

const statusCodec = codec<Status, Status__Output>('google.rpc.Status');
const errorInfoCodec = codec<ErrorInfo, ErrorInfo__Output>('google.rpc.ErrorInfo');
const ERROR_INFO = 'google.rpc.ErrorInfo';
const brokerReasons: ReadonlySet<string> = new Set(REASONS);

function codeName(code: number): GrpcCode {
  const name = GRPC_CODES[code];
  return name === undefined || name === 'OK' ? 'UNKNOWN' : name;
}

/** What the broker itself said about a failure: `google.rpc.Status` with an ErrorInfo of domain `lastmile`. */
export function fromStatus(status: Status__Output, cause?: unknown): LastmileError {
  const code = codeName(status.code);
  for (const detail of status.details) {
    if (!detail.type_url.endsWith(`/${ERROR_INFO}`)) continue;
    const info = errorInfoCodec.decode(detail.value);
    if (info.domain !== 'lastmile') continue;
    // A missing or new value of `performed` is read as the worse of what it may mean: no retry.
    const { performed: said, ...metadata } = info.metadata;
    const performed: Performed = said === 'no' || said === 'yes' ? said : 'unknown';
    if (!brokerReasons.has(info.reason)) {
      return new LastmileError('INTERNAL', status.message, {
        code,
        performed,
        metadata: { ...metadata, reason: info.reason },
        cause,
      });
    }
    return new LastmileError(info.reason as Reason, status.message, {
      code,
      performed,
      metadata,
      cause,
    });
  }
  return withoutDetails(code, status.message, cause);
}

/** @param error what grpc-js reports of a call that was handed to a connection */
export function fromServiceError(error: ServiceError): LastmileError {
  const [bytes] = error.metadata?.get('grpc-status-details-bin') ?? [];
  if (bytes !== undefined && typeof bytes !== 'string') {
    try {
      return fromStatus(statusCodec.decode(bytes), error);
    } catch (cause) {
      return new LastmileError('INTERNAL', `${error.details} (its details cannot be read)`, {
        code: codeName(error.code),
        performed: 'unknown',
        cause,
      });
    }
  }
  return withoutDetails(codeName(error.code), error.details, error);
}

/** grpc-js speaks these itself; the broker never answers without details. */
function withoutDetails(code: GrpcCode, details: string, cause: unknown): LastmileError {
  switch (code) {
    case 'UNAVAILABLE': {
      // Two texts of grpc-js prove that the request was never processed: it had no connection to put it on, or
      // the server reset the stream with REFUSED_STREAM (RFC 9113, section 8.7).
      const unsent =
        details.startsWith('No connection established') || details === 'Stream refused by server';
      return unsent
        ? new LastmileError('BROKER_UNREACHABLE', details, { code, performed: 'no', cause })
        : new LastmileError('CONNECTION_LOST', `the connection to the broker broke: ${details}`, {
            code,
            performed: 'unknown',
            cause,
          });
    }
    case 'DEADLINE_EXCEEDED':
      return new LastmileError('DEADLINE_EXCEEDED', 'no answer before the deadline', {
        code,
        performed: 'unknown',
        cause,
      });
    case 'CANCELLED':
      return new LastmileError('CANCELLED', 'the call was cancelled', { code, performed: 'unknown', cause });
    case 'UNIMPLEMENTED':
      return new LastmileError('PROTOCOL_MISMATCH', 'the broker does not know this method', {
        code,
        performed: 'no',
        cause,
      });
    default:
      return new LastmileError('INTERNAL', details, { code, performed: 'unknown', cause });
  }
}
