/** Defines the frames between the broker and the egress process, and that process's configuration. */

import type { Egress } from '../../common/http/proxy.ts';
import type { NoticeType } from './notice.ts';
import type { CollectorConfig } from './otlp-protocol.ts';
import type { SinkConfig, SinkSource } from './sink-protocol.ts';

/**
 * What the courier and the broker say to each other.
 *
 * | frame     | direction | id     | payload |
 * | --- | --- | --- | --- |
 * | Configure | broker →  | 0      | JSON `CourierConfiguration` |
 * | Ready     | ← courier | 0      | JSON `{ queued }`: the queue of an earlier run is taken up |
 * | Failed    | ← courier | 0      | UTF-8: why it cannot work; it exits |
 * | Tell      | broker →  | notice | JSON `Notice` |
 * | Taken     | ← courier | notice | –: on disk for every destination that wants it |
 * | Full      | ← courier | notice | UTF-8: the destinations that it has no room for; on disk for the others |
 * | NotWritten| ← courier | notice | UTF-8: the system's error; it may be on disk for some |
 * | Outcome   | ← courier | queued | JSON `Outcome`; the id is how many deliveries are still to be made |
 * | Try       | broker →  | 0      | as `Configure`: it reads the files and leaves the queue alone. Answers `Failed`, or `Ready` with a line of UTF-8 for each unreachable peer |
 * | Finish    | broker →  | 0      | –: it begins no more deliveries, and exits after those that are under way |
 * | Call      | broker →  | call   | a line of JSON, `[method, request]`, then the body: for a service (child/service.ts) |
 * | Answer    | ← courier | call   | JSON |
 * | CallFailed| ← courier | call   | UTF-8: why |
 */
export const CourierFrame = {
  Configure: 1,
  Ready: 2,
  Failed: 3,
  Tell: 4,
  Taken: 5,
  Full: 6,
  NotWritten: 7,
  Outcome: 8,
  Try: 9,
  Finish: 10,
  Call: 11,
  Answer: 12,
  CallFailed: 13,
} as const;

export interface WebhookDestination {
  readonly kind: 'webhook';
  readonly name: string;
  readonly events: readonly NoticeType[];
  /** An https URL, or an http URL on a loopback address. */
  readonly url: string;
  /** A file with one secret per line. Every delivery is signed with all of them, which allows secret rotation. */
  readonly secretFile: string;
  /** A PEM file with the CA roots for this destination. Defaults to Node's roots. */
  readonly caFile?: string | undefined;
  readonly timeoutMs: number;
}

export interface HookDestination {
  readonly kind: 'hook';
  readonly name: string;
  readonly events: readonly NoticeType[];
  /**
   * The program's absolute path and its arguments. It runs without a shell and reads the notification from standard
   * input.
   */
  readonly command: readonly string[];
  readonly timeoutMs: number;
}

export type Destination = WebhookDestination | HookDestination;

export interface CourierConfiguration {
  readonly destinations: readonly Destination[];
  readonly sinks?: { readonly source: SinkSource; readonly all: readonly SinkConfig[] };
  /** A failing delivery is abandoned after this long. */
  readonly giveUpAfterMs: number;
  /** The first retry delay. It doubles after each failure, up to `longestRetryMs`. */
  readonly firstRetryMs: number;
  readonly longestRetryMs: number;
  /** The maximum number of deliveries on disk, across all destinations. */
  readonly maxQueued: number;
  /** `urls` are the submission prefixes. No other URL is called. */
  readonly witnesses?:
    | { readonly urls: readonly string[]; readonly caFile: string | undefined; readonly timeoutMs: number }
    | undefined;
  readonly collector?: CollectorConfig | undefined;
  readonly egress?: Egress | undefined;
  /** The certificate and secret files that the services read. */
  readonly serviceFiles?: readonly string[];
}

export const DEFAULT_RETRIES = {
  firstRetryMs: 1_000,
  longestRetryMs: 300_000,
  maxQueued: 4_096,
} as const;

export interface Outcome {
  readonly destination: string;
  readonly notice: string;
  readonly what: 'delivered' | 'failed' | 'given-up' | 'unreadable';
  readonly attempts: number;
  /** Limited in length, and never quotes the receiver. */
  readonly why?: string | undefined;
}
