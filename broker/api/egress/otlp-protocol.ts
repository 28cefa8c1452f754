/** Defines the collector's configuration and the telemetry messages between the broker and the egress process. */

import type { SinkConfig } from './sink-protocol.ts';

/** The parts of `telemetry.otlp` in lastmile.yaml that the egress process needs. */
export interface CollectorConfig
  extends Pick<SinkConfig, 'caFile' | 'certificateFile' | 'keyFile' | 'headersFile' | 'timeoutMs'> {
  readonly url: string;
}

export type Signal = 'traces' | 'metrics';

/** Request of `otlp.post`, which makes one attempt. Its body is the signal's Export…ServiceRequest in protobuf. */
export interface OtlpPost {
  readonly signal: Signal;
}

export interface OtlpOutcome {
  readonly rejected?: number;
  /** The collector's reason, formatted as the end of a message. */
  readonly quotedReason?: string;
  /** The HTTP status, unless it was 2xx. */
  readonly status?: number | undefined;
  /** Absent if the collector accepted the request. */
  readonly failure?: string;
  readonly retryAfterMs?: number | undefined;
}
