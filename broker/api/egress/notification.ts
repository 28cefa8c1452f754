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
}

/** Measured as JSON. */
export const MAX_NOTIFICATION_BYTES = 16 * 1024;
const ID = /^[A-Za-z0-9._:-]{1,128}$/;

export function parseNotification(json: string): Notification {
  if (Buffer.byteLength(json) > MAX_NOTIFICATION_BYTES) throw new TypeError('the notification is too long');
  const parsed: unknown = JSON.parse(json);
  const { id, type, timestamp, data } = (parsed ?? {}) as Record<string, unknown>;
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
  return { id, type: known, timestamp, data: data as Notification['data'] };
}

/** True for emergency access, which may use the queue's reserved capacity. */
export function isUrgent({ type }: Notification): boolean {
  return type === 'emergency.used';
}

export function notificationBody({ id, type, timestamp, data }: Notification): string {
  return JSON.stringify({ id, type, timestamp, data });
}
