/** Log sinks: how one is configured, and what broker and courier say to each other about its queue. */

export interface SinkConfig {
  readonly name: string;
  readonly format: 'otlp' | 'jsonl' | 'syslog';
  /** `https:`, `http:`, `tls:` or `tcp:`. This or `file`. */
  readonly url?: string | undefined;
  readonly file?: string | undefined;
  readonly caFile?: string | undefined;
  readonly certificateFile?: string | undefined;
  readonly keyFile?: string | undefined;
  readonly headersFile?: string | undefined;
  /** Of syslog: the numerical code (RFC 5424, 6.2.1), and the longest message that the receiver takes whole. */
  readonly facility: number;
  readonly maxMessageBytes: number;
  /** Entries before this leaf index are not sent. */
  readonly firstLeaf: number;
  readonly isMandatory: boolean;
  readonly maxLagMs: number;
  readonly intervalMs: number;
  readonly timeoutMs: number;
  readonly queueBytes: number;
}

/** Where entries come from, as receivers are told. */
export interface SinkSource {
  /** Of the log. */
  readonly origin: string;
  readonly hostname: string;
  /** Of Lastmile. */
  readonly version: string;
}

/** The fields that tell an entry from any other that has had its place, in a log that was put back. */
export interface EntryMark {
  readonly leaf: number;
  readonly salt: string;
  readonly time: string;
}

/** Request of `sink.put`. Its body is a batch: consecutive entries, each with a line feed after it. An empty body only asks. */
export interface SinkPut {
  readonly sink: string;
  /** `salt` of the `last` that the broker knows. A queue that ends otherwise leaves the batch out, so that no gap can arise. */
  readonly after?: string | undefined;
}

/** Answer of `sink.put`. */
export interface QueueState {
  /** The entry that the queue took last, delivered or not; absent: none yet. */
  readonly last?: EntryMark | undefined;
  /** The lowest leaf index that waits in it; absent: it is empty. */
  readonly firstLeaf?: number | undefined;
  readonly bytes: number;
  readonly isFull: boolean;
  /** Why the last attempt to deliver failed; empty when it did not, absent before this process has made one. */
  readonly failure?: string | undefined;
  /** The entries that an OTLP receiver has rejected since this process started, or else its last warning. */
  readonly warning?: string | undefined;
}
