/** Defines the collector's configuration and the telemetry messages between the broker and the egress process. */

import type { SinkConfig } from './sink-protocol.ts';

/** The parts of `telemetry.otlp` in lastmile.yaml that the egress process needs. */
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

/** Response of `otlp.post`. */
export interface OtlpOutcome {
  /** The number of spans or data points that the collector rejected. */
  readonly rejected?: number;
  /** The collector's reason, formatted as the end of a message. */
  readonly quotedReason?: string;
  /** The HTTP status, unless it was 2xx. */
  readonly status?: number | undefined;
  /** Absent if the collector accepted the request. */
  readonly failure?: string;
  readonly retryAfterMs?: number | undefined;
}
