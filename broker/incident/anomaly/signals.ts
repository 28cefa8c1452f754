/** Defines the anomaly detector's input and output. docs/concepts/anomaly-detection.md describes the signals. */

export const SIGNALS = [
  'first-use',
  'new-issuer',
  'new-network',
  'new-measurement',
  'denial-burst',
  'unusual-rate',
  'unusual-hour',
  'decryption-spike',
  'canary',
] as const;

/** Renewal raises this alert itself. It needs no baseline, and cannot be turned off or expected. */
export const COPIED_CREDENTIAL = 'copied-credential';

/** The same holds for this alert, about a valid credential that only its address stopped. It never freezes. */
export const WRONG_NETWORK = 'wrong-network';
/** The entry that such a finding cites. */
export const NETWORK_DENIAL = { kind: 'log', operation: 'network.denial' } as const;

export type Signal = (typeof SIGNALS)[number];

/**
 * One `key-use` or `refusals` entry, as the audit index stores it. An absent value is `''`.
 * The detector keeps no reference to the record, so the caller may reuse one object.
 */
export interface Observation {
  leaf: number;
  /** Unix milliseconds. */
  time: number;
  workload: string;
  key: string;
  operation: string;
  isDenied: boolean;
  /** The request waits for approval. It is judged like a denial, but is not counted as one. */
  isWaiting?: boolean;
  /** The number of requests: `detail.count` of a `refusals` entry, otherwise 1. */
  count: number;
  /** The issuers of the workload's evidence, joined in a stable order. */
  issuer: string;
  /** The IP address, without a port. */
  peer: string;
  /** The hardware measurements, as `SOURCE:CLAIM=VALUE`, joined by spaces in a stable order. */
  measurement: string;
  /** The rule that decided the request. */
  rule?: string;
  /** The sender may hold only a frozen, revoked or expired credential of the workload, or a copy in a wrong network. */
  isUnverified?: boolean;
  /** A `wrong-network` finding covers the request, so it is checked only for a canary key. */
  isReported?: boolean;
  /** An operator's procedure causes such requests in bulk, so their volume is reported but freezes nothing. */
  isRoutine?: boolean;
}

export interface Finding {
  /** The signal and the leaf index that raised it, so a replay of the log yields the same ID. */
  readonly id: string;
  readonly signal: Signal;
  readonly workload: string;
  /** The key of the request that raised the finding. */
  readonly key: string;
  /** The new key, issuer, network or measurement, or the canary key. Empty for other findings. */
  readonly value: string;
  /** Contains the workload's own strings, unescaped. */
  text: string;
  /** The number of requests that the finding covers. */
  count: number;
  readonly firstAt: number;
  lastAt: number;
  /** The time of the latest anomalous request that is certainly the workload's own. Only that can freeze it. */
  verifiedAt: number | undefined;
  /** The leaf indexes of the first few entries and of the latest. */
  readonly leaves: number[];
  /** The highest count for each exceeded baseline slot. Acknowledgement raises the baseline to it. */
  readonly peaks: Record<number, number>;
  isAcknowledged: boolean;
  /** Why the detector acknowledged the finding as it raised it. Such a finding is only recorded. */
  expected?: string;
  /** The ID of the expected pattern that covers it. It stays open in the detector, so that repeats count against the bound. */
  pattern?: string;
  /** Why it is an alert. A notice has none, and may get one later. */
  alert?: string;
}
