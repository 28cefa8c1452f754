/** Defines the frames between the broker and the egress process, and that process's configuration. */

import type { Egress } from '../../common/http/proxy.ts';
import type { ChatContext, NotificationType } from './notification.ts';
import type { CollectorConfig } from './otlp-protocol.ts';
import type { SinkConfig, SinkSource } from './sink-protocol.ts';

/**
 * Frame types. The sender is the broker or the egress process.
 *
 * | frame      | sender | id           | payload |
 * | ---        | ---    | ---          | --- |
 * | Configure  | broker | 0            | JSON `EgressProcessConfiguration` |
 * | Ready      | egress | 0            | JSON `{ queued }`: the previous process's queue is loaded |
 * | Failed     | egress | 0            | UTF-8: why the process cannot start. It then exits |
 * | Tell       | broker | notification | JSON `Notification` |
 * | Taken      | egress | notification | none: on disk for every subscribed destination |
 * | Full       | egress | notification | UTF-8: the destinations that did not fit. On disk for the others |
 * | NotWritten | egress | notification | UTF-8: the system error. May be on disk for some destinations |
 * | Outcome    | egress | queue length | JSON `Outcome` |
 * | Try        | broker | 0            | as `Configure`, for a dry run |
 * | Finish     | broker | 0            | none: complete in-flight deliveries, start no more, and exit |
 * | Call       | broker | call         | a JSON line `[method, request]`, then the body (child/service.ts) |
 * | Answer     | egress | call         | JSON |
 * | CallFailed | egress | call         | UTF-8: the error message |
 *
 * A dry run reads the files and does not touch the queue. It responds with `Failed`, or with `Ready` and one UTF-8 line
 * for each unreachable peer.
 */
export const EgressFrame = {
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

interface WebhookDestination {
  readonly kind: 'webhook';
  readonly name: string;
  readonly events: readonly NotificationType[];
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
  readonly events: readonly NotificationType[];
  /** An absolute path and arguments. It runs without a shell and reads the notification from standard input. */
  readonly command: readonly string[];
  readonly timeoutMs: number;
}

/** Its `secretFile` holds the URL, which is the credential. */
export interface ChatDestination extends Omit<WebhookDestination, 'kind' | 'url'> {
  readonly kind: 'chat';
  readonly format: 'slack' | 'teams';
  readonly context?: readonly ChatContext[] | undefined;
  readonly allowsLoopbackHttp: boolean;
}

export type Destination = (WebhookDestination | HookDestination | ChatDestination) & {
  /** If set, a notification about an approval is delivered only if one of these groups may vote on it. */
  readonly groups?: readonly string[] | undefined;
};

export interface EgressProcessConfiguration {
  readonly destinations: readonly Destination[];
  readonly sinks?: { readonly source: SinkSource; readonly all: readonly SinkConfig[] };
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
