/** The policy's keys and limits, which the model also checks against. */

export const SECOND = 1000;
export const MINUTE = 60 * SECOND;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

export const KEYS = { data: 'app/data', mac: 'app/mac', code: 'app/code', jwt: 'app/jwt', ca: 'app/ca' };
export const POOL = 'app/pool';

export const DAILY_MAX = 3;
export const LIFETIME_MAX = 6;
export const VOTES_NEEDED = 2;
/** The waiting period of `firmware`, which the security team or `cy` alone can approve. */
export const WAIT = 3 * HOUR;
/** In UTC. */
export const OFFICE_HOURS = { from: 8, to: 18 };
export const RETENTION_DAYS = 60;
