/** Defines `LastmileError`, and converts gRPC statuses and connection failures to it. */

import type { ServiceError } from '@grpc/grpc-js';
import { codec } from '../../proto/codec.ts';
import type { ErrorInfo, ErrorInfo__Output } from '../../proto/gen/google/rpc/ErrorInfo.ts';
import type { Status, Status__Output } from '../../proto/gen/google/rpc/Status.ts';
import { type Performed, REASONS, type Reason } from '../../proto/reasons.ts';
import { isTransient, rateLimitDelayMs, statedDelayMs } from '../../proto/retry-delay.ts';

/** The reasons that the client itself reports. The comment on each becomes its row in docs/reference/errors.md. */
export const CLIENT_REASONS = [
  /** The client could not connect. Nothing was sent. */
  'BROKER_UNREACHABLE',
  /** The server's SPIFFE ID is not `brokerId`, or its chain does not lead to the trust bundle. */
  'BROKER_UNTRUSTED',
  /** The connection broke after the request was sent. The key may have been used. */
  'CONNECTION_LOST',
  /** The server does not speak this client's protocol. */
  'PROTOCOL_MISMATCH',
  /** The evidence source (a file, variable, agent, issuer, TPM or command) returned no evidence. The request was not sent. */
  'EVIDENCE_UNAVAILABLE',
  /** The client was closed. */
  'CLIENT_CLOSED',
  /** The signature or MAC is not valid. */
  'VERIFICATION_FAILED',
  /** No key version that the broker tried matches the signature or MAC, but it left others untried. The input may be genuine. */
  'VERIFICATION_INCOMPLETE',
] as const;
type ClientReason = (typeof CLIENT_REASONS)[number];

/** Why a call failed. docs/reference/errors.md describes each reason. */
export type LastmileReason = Reason | ClientReason;
/** A constant for each reason, as in `error.reason === LastmileReason.POLICY_DENIED`. */
export const LastmileReason = Object.freeze(
  Object.fromEntries([...REASONS, ...CLIENT_REASONS].map((reason) => [reason, reason])),
) as { readonly [Name in LastmileReason]: Name };

/** gRPC status names, indexed by code. grpc-js has them too, but it is slow to load and many commands never need it. */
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

/** The error with which every failed call rejects. Match on `reason`, not on the message. */
export class LastmileError extends Error {
  override readonly name: string = 'LastmileError';
  /** A stable identifier of the failure, such as `POLICY_DENIED`. */
  readonly reason: LastmileReason;
  /** The gRPC status name. Not a number, which a gRPC server would pass on to its clients if the error is uncaught. */
  readonly code: GrpcCode;
  /** Whether the key was used: `no`, `unknown`, or `yes` if the result was withheld. */
  readonly performed: Performed;
  /** Details from the broker's ErrorInfo, such as `retry_after` and `approval`. */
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

  /**
   * The milliseconds until a retry may succeed, if the broker says so, as after `RATE_LIMITED`. Undefined for an
   * exhausted budget. `performed` says whether the retry could use the key a second time.
   */
  get retryAfterMs(): number | undefined {
    return statedDelayMs(this.metadata);
  }
}

/** An error after which the client knows that another attempt may succeed, for example with a new credential. */
export class Retryable extends LastmileError {
  constructor({ reason, message, code, performed, metadata, cause }: LastmileError) {
    super(reason, message, { code, performed, metadata, cause });
  }
}

export function invalidRequest(message: string): LastmileError {
  return new LastmileError('REQUEST_INVALID', message, { code: 'INVALID_ARGUMENT', performed: 'no' });
}

/** True if the error is transient, and the request provably did not run or is idempotent. */
export function isRetryable(error: unknown, isIdempotent = false): error is LastmileError {
  if (!(error instanceof LastmileError)) return false;
  // The broker interrupted a wait for approval, to shut down or to report the request that it opened.
  if (error.reason === 'APPROVAL_REQUIRED') return error.metadata['ask_again'] === 'true';
  const isTemporary =
    error instanceof Retryable || isTransient(error.reason) || error.reason === 'BROKER_UNREACHABLE';
  if (error.performed === 'no') return isTemporary;
  return isIdempotent && (isTemporary || error.reason === 'CONNECTION_LOST');
}

/** Explains an error that ended the wait for the approval in `awaited`, if the workload's token is the cause. */
export function duringWait(error: unknown, awaited: LastmileError | undefined): unknown {
  const approval = awaited?.metadata['approval'];
  if (approval === undefined || !(error instanceof LastmileError) || 'approval' in error.metadata)
    return error;
  const { reason, message, code, performed, metadata } = error;
  if (reason !== 'EVIDENCE_EXPIRED' && reason !== 'EVIDENCE_UNAVAILABLE') return error;
  const what = reason === 'EVIDENCE_EXPIRED' ? 'expired' : 'could not be renewed';
  const text = `the job's own token ${what} while it waited for approval (${message}); the request ${approval} and its votes remain: retry the job to use it`;
  return new LastmileError(reason, text, {
    code,
    performed,
    metadata: { ...metadata, approval },
    cause: error,
  });
}

/** Returns the wait before the SDK itself retries: only for a rate limit that refills, and if the key was not used. */
export function retryAfterMs(error: unknown): number | undefined {
  return error instanceof LastmileError ? rateLimitDelayMs(error) : undefined;
}

const statusCodec = codec<Status, Status__Output>('google.rpc.Status');
const errorInfoCodec = codec<ErrorInfo, ErrorInfo__Output>('google.rpc.ErrorInfo');
const requestInfoCodec = codec<object, { requestId: string }>('google.rpc.RequestInfo');
const ERROR_INFO = 'google.rpc.ErrorInfo';
const brokerReasons: ReadonlySet<string> = new Set(REASONS);

function codeName(code: number): GrpcCode {
  const name = GRPC_CODES[code];
  return name === undefined || name === 'OK' ? 'UNKNOWN' : name;
}

/** Converts a `google.rpc.Status`, taking the reason from its ErrorInfo of domain `lastmile`. */
export function fromStatus(status: Status__Output, cause?: unknown): LastmileError {
  const code = codeName(status.code);
  for (const detail of status.details) {
    if (!detail.type_url.endsWith(`/${ERROR_INFO}`)) continue;
    const info = errorInfoCodec.decode(detail.value);
    if (info.domain !== 'lastmile') continue;
    // Treat a missing or unrecognised `performed` as `unknown`, so that the call is not assumed safe to retry.
    const { performed: said, ...metadata } = info.metadata;
    const logged = status.details.find(({ type_url }) => type_url.endsWith('/google.rpc.RequestInfo'));
    if (logged !== undefined) metadata['entry'] = requestInfoCodec.decode(logged.value).requestId;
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

/** Converts a status that grpc-js generated itself. The broker's own errors always have details. */
function withoutDetails(code: GrpcCode, details: string, cause: unknown): LastmileError {
  switch (code) {
    case 'UNAVAILABLE': {
      // These two grpc-js messages prove that the request was never processed: there was no connection, or the server
      // reset the stream with REFUSED_STREAM (RFC 9113, section 8.7).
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
