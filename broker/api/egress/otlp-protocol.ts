/** Traces and metrics for a collector: how that is configured, and what broker and courier say to each other about them. */

import type { SinkConfig } from './sink-protocol.ts';

/** `telemetry.otlp` of lastmile.yaml, as far as the courier needs it. */
export interface CollectorConfig
  extends Pick<SinkConfig, 'caFile' | 'certificateFile' | 'keyFile' | 'headersFile' | 'timeoutMs'> {
  /** The base URL, to which each signal's path is appended. */
  readonly url: string;
}

export type Signal = 'traces' | 'metrics';

/** Request of `otlp.post`, which makes one attempt. Its body is the signal's Export…ServiceRequest in protobuf. */
export interface OtlpPost {
  readonly signal: Signal;
}

/** Answer of `otlp.post`. */
export interface OtlpOutcome {
  /** Spans or data points that the collector has said it does not keep. */
  readonly rejected?: number;
  /** Why it rejected them, as the end of a message. */
  readonly quotedReason?: string;
  /** The HTTP status, where it was not a success. */
  readonly status?: number | undefined;
  /** Absent: the collector took the request. */
  readonly failure?: string;
  readonly retryAfterMs?: number | undefined;
}
