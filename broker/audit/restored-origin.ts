/** Names the logs that restores start. All of them keep the origin of the first log as their stem. */

import { randomBytes } from 'node:crypto';

/** Maximum length kept from the old origin, so that the suffix fits within the 255 characters of `audit.origin`. */
const MAX_STEM = 220;

export function originStem(origin: string): string {
  return origin.replace(/\/restored-[0-9a-f]{16}$/, '').slice(0, MAX_STEM);
}

export function newRestoredOrigin(predecessor: string): string {
  return `${originStem(predecessor)}/restored-${randomBytes(8).toString('hex')}`;
}
