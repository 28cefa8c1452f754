/** Defines the notifications that the broker creates and that webhooks and hooks receive as JSON. */

export const NOTICE_TYPES = [
  'approval.opened',
  'approval.reminder',
  'approval.approved',
  'approval.vote-lost',
  'approval.rejected',
  'approval.withdrawn',
  'approval.expired',
  'emergency.used',
  'rotation.stopped',
  'rotation.late',
  'reconciliation.finding',
] as const;
export type NoticeType = (typeof NOTICE_TYPES)[number];

export interface Notice {
  /** Stays the same when a notification is resent after a crash or a lost response, so receivers can deduplicate. */
  readonly id: string;
  readonly type: NoticeType;
  /** When the event happened, in RFC 3339 UTC. */
  readonly timestamp: string;
  /** Sent to external systems, so it must never contain request content, secrets or personal names. */
  readonly data: Readonly<Record<string, string | number | boolean>>;
}

/** Measured as JSON. */
export const MAX_NOTICE_BYTES = 16 * 1024;
const ID = /^[A-Za-z0-9._:-]{1,128}$/;

/** Parses and validates a notification. @throws TypeError describing the problem */
export function readNotice(json: string): Notice {
  if (Buffer.byteLength(json) > MAX_NOTICE_BYTES) throw new TypeError('the notification is too long');
  const parsed: unknown = JSON.parse(json);
  const { id, type, timestamp, data } = (parsed ?? {}) as Record<string, unknown>;
  if (typeof id !== 'string' || !ID.test(id)) throw new TypeError('the notification has no valid id');
  const known = NOTICE_TYPES.find((candidate) => candidate === type);
  if (known === undefined) throw new TypeError('the notification has an unknown type');
  if (typeof timestamp !== 'string' || Number.isNaN(Date.parse(timestamp)))
    throw new TypeError('the notification has no valid timestamp');
  if (typeof data !== 'object' || data === null || Array.isArray(data))
    throw new TypeError('the notification has no data');
  for (const value of Object.values(data)) {
    if (typeof value !== 'string' && typeof value !== 'boolean' && !Number.isFinite(value))
      throw new TypeError('the notification has data that is not a string, number or boolean');
  }
  return { id, type: known, timestamp, data: data as Notice['data'] };
}

/** True for emergency access, which may use the queue's reserved capacity. */
export function isUrgent({ type }: Notice): boolean {
  return type === 'emergency.used';
}

/** Returns the body that is signed and sent. */
export function bodyOf({ id, type, timestamp, data }: Notice): string {
  return JSON.stringify({ id, type, timestamp, data });
}
