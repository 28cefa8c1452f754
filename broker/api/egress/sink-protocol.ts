/** Defines a sink's configuration and the queue messages between the broker and the egress process. */

export interface SinkConfig {
  readonly name: string;
  readonly format: 'otlp' | 'jsonl' | 'ocsf' | 'syslog';
  /** An `https:`, `http:`, `tls:` or `tcp:` URL. Set either this or `file`. */
  readonly url?: string | undefined;
  readonly file?: string | undefined;
  readonly caFile?: string | undefined;
  readonly certificateFile?: string | undefined;
  readonly keyFile?: string | undefined;
  readonly headersFile?: string | undefined;
  /** Syslog only: the facility code (RFC 5424, 6.2.1) and the receiver's maximum message length. */
  readonly facility: number;
  readonly maxMessageBytes: number;
  readonly firstLeaf: number;
  readonly isMandatory: boolean;
  readonly maxLagMs: number;
  readonly intervalMs: number;
  readonly timeoutMs: number;
  readonly queueBytes: number;
}

export interface SinkSource {
  readonly origin: string;
  readonly hostname: string;
  readonly version: string;
}

/** Distinguishes an entry from a different one at the same index after the audit log is restored from a backup. */
export interface EntryMark {
  readonly leaf: number;
  readonly salt: string;
  readonly time: string;
}

/** The body of `sink.put` is consecutive entries, each ending in a line feed. An empty body queries the state. */
export interface SinkPut {
  readonly sink: string;
  /** The `salt` of the last entry believed queued. On a mismatch the queue ignores the batch, to prevent gaps. */
  readonly after?: string | undefined;
}

export interface QueueState {
  /** The last entry that the queue accepted, delivered or not. Absent if there is none yet. */
  readonly last?: EntryMark | undefined;
  /** The lowest queued leaf index. Absent if the queue is empty. */
  readonly firstLeaf?: number | undefined;
  readonly bytes: number;
  readonly isFull: boolean;
  /** Why the last delivery attempt failed. Empty after a success, and absent before this process's first attempt. */
  readonly failure?: string | undefined;
  /** Describes the entries that an OTLP receiver has rejected since this process started, or else its last warning. */
  readonly warning?: string | undefined;
}
