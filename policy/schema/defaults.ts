/** Defines the defaults that the schema, the broker and the policy diff must agree on, as a policy would write them. */

import { parseDuration } from '../names/duration.ts';

export const DEFAULT_DURATIONS = {
  crlValidity: '1d',
  publishMaxAge: '5m',
  waitLimit: '1d',
  lookback: '7d',
  destroyAfter: '30d',
  maxDoubt: '1s',
} as const;

export const DEFAULT_LIMIT_UNIT = 'calls';
export const DEFAULT_LIMIT_WINDOW = 'smooth';
export const DEFAULT_QUORUM_USES = 1;
export const DEFAULT_SSH_TYPE = 'user';

export function defaultMs(setting: keyof typeof DEFAULT_DURATIONS): number {
  return Number(parseDuration(DEFAULT_DURATIONS[setting]));
}
