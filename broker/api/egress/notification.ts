/** Defines the notifications that the broker creates and that webhooks and hooks receive as JSON. */

export const NOTIFICATION_TYPES = [
  'approval.opened',
  'approval.reminder',
  'approval.approved',
  'approval.vote-lost',
  'approval.rejected',
  'approval.withdrawn',
  'approval.expired',
  'emergency.used',
  'rotation.waiting',
  'rotation.stopped',
  'rotation.late',
  'reconciliation.finding',
  'anomaly.finding',
  'anomaly.alert',
] as const;
export type NotificationType = (typeof NOTIFICATION_TYPES)[number];

export interface Notification {
  /** Stays the same when a notification is resent after a crash or a lost response, so receivers can deduplicate. */
  readonly id: string;
  readonly type: NotificationType;
  /** When the event happened, in RFC 3339 UTC. */
  readonly timestamp: string;
  /** Sent to external systems, so it must never contain request content, secrets or personal names. */
  readonly data: Readonly<Record<string, string | number | boolean>>;
  /** Webhooks and hooks never receive it. */
  readonly chat?: ChatDetails | undefined;
}

/** The names and the free text that only a chat message may show. */
export interface ChatDetails {
  readonly approvedBy?: string | undefined;
  readonly lostVotes?: string | undefined;
  readonly rejectedBy?: string | undefined;
  /** The open seats, in words. */
  readonly stillNeeds?: string | undefined;
  readonly rejectionReason?: string | undefined;
  /** Who rejected the request that this one repeats, and why. */
  readonly earlierRejectedBy?: string | undefined;
  readonly earlierRejectionReason?: string | undefined;
  /** The requester's own claims. */
  readonly ticket?: string | undefined;
  readonly reason?: string | undefined;
}

/** The free text that a chat destination can ask for. */
export const CHAT_CONTEXT = ['reason', 'ticket'] as const;
export type ChatContext = (typeof CHAT_CONTEXT)[number];

/** Measured as JSON. */
export const MAX_NOTIFICATION_BYTES = 16 * 1024;
const ID = /^[A-Za-z0-9._:-]{1,128}$/;

export function parseNotification(json: string): Notification {
  if (Buffer.byteLength(json) > MAX_NOTIFICATION_BYTES) throw new TypeError('the notification is too long');
  const parsed: unknown = JSON.parse(json);
  const { id, type, timestamp, data, chat } = (parsed ?? {}) as Record<string, unknown>;
  if (typeof id !== 'string' || !ID.test(id)) throw new TypeError('the notification has no valid id');
  const known = NOTIFICATION_TYPES.find((candidate) => candidate === type);
  if (known === undefined) throw new TypeError('the notification has an unknown type');
  if (typeof timestamp !== 'string' || Number.isNaN(Date.parse(timestamp)))
    throw new TypeError('the notification has no valid timestamp');
  if (typeof data !== 'object' || data === null || Array.isArray(data))
    throw new TypeError('the notification has no data');
  for (const value of Object.values(data)) {
    if (typeof value !== 'string' && typeof value !== 'boolean' && !Number.isFinite(value))
      throw new TypeError('the notification has data that is not a string, number or boolean');
  }
  const notification = { id, type: known, timestamp, data: data as Notification['data'] };
  if (chat === undefined) return notification;
  if (!isChatDetails(chat)) throw new TypeError('the notification has chat details that are not text');
  return { ...notification, chat };
}

function isChatDetails(value: unknown): value is ChatDetails {
  if (typeof value !== 'object' || value === null) return false;
  return Object.values(value).every((text) => typeof text === 'string');
}

/** Returns the input of `parseNotification`. Chat details that do not fit are dropped, so that the event still arrives. */
export function serializeNotification(notification: Notification): string {
  const json = JSON.stringify(notification);
  return Buffer.byteLength(json) <= MAX_NOTIFICATION_BYTES ? json : notificationBody(notification);
}

/** True for emergency access, which may use the queue's reserved capacity. */
export function isUrgent({ type }: Notification): boolean {
  return type === 'emergency.used';
}

/** Returns what webhooks and hooks receive. */
export function notificationBody({ id, type, timestamp, data }: Notification): string {
  return JSON.stringify({ id, type, timestamp, data });
}
