/** The policy's keys and limits, which the model also checks against. */

export const SECOND = 1000;
export const MINUTE = 60 * SECOND;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

export const KEYS = {
  data: 'app/data',
  mac: 'app/mac',
  code: 'app/code',
  jwt: 'app/jwt',
  ca: 'app/ca',
  vault: 'app/vault',
  shop: 'shop/receipts',
  stamp: 'stamps/one',
};
/** A `lifecycle` rule covers these, in the policies that have one. */
export const GOVERNED_KEYS = [KEYS.data, KEYS.mac];
export const POOL = 'app/pool';

export const DAILY_MAX = 3;
export const LIFETIME_MAX = 6;
/** The size of each limit that covers many operations. */
export const METERED_MAX = 3;
/** Each workload's calls in a day. The limit of `agent` is in the rule of the user for whom it acts. */
export const DAILY = { nightly: DAILY_MAX, rationed: METERED_MAX, agent: METERED_MAX + 1 };
export const LIFETIME = { trial: LIFETIME_MAX, founder: METERED_MAX, ceremony: METERED_MAX };
export const VOTES_NEEDED = 2;
/** The waiting period of `firmware`, which the security team or `cy` alone can approve. */
export const WAIT = 3 * HOUR;
/** In UTC. */
export const OFFICE_HOURS = { from: 8, to: 18 };
/** Starts from Monday to Friday. */
export const NIGHT_SHIFT = { from: 22, to: 6, zone: 'Europe/Berlin' };
export const RETENTION_DAYS = 60;
export const DESTROY_AFTER = 7 * DAY;
export const RECENT_READ = 30 * DAY;
export const ROTATE_EVERY = 90 * DAY;
export const GUESSES_MAX = 3;
/** Each workload's calls in an hour. A cluster leases the larger limits. */
export const HOURLY_MAX = {
  burst: 4,
  bulk: 66,
  metered: METERED_MAX,
  teller: METERED_MAX,
  agent: METERED_MAX,
  wholesale: 66,
};
/** These may use every operation, under one small limit. `teller` has office hours, and `agent` acts for a user. */
export const METERED = ['metered', 'rationed', 'founder', 'teller', 'agent'];
/** The operations whose content the broker builds, with its own time and serial number. */
export const BUILT = ['sign-jwt', 'sign-certificate', 'sign-ssh-certificate'];
/** How long the brokers keep a request's record after `shorten-memory`. */
export const SHORT_RETENTION = 3 * MINUTE;
/** The checksum list of `packager`. */
export const LISTED_FILES = ['app.tar', 'app.deb', 'app.rpm'];
/** The workloads with a `unique` and a `monotonic` guard. */
export const GUARDED = ['ledger', 'validator'];

/** The action `rename-rules` adds this to the ids of some rules. `name-limits` names each limit `WORKLOAD.limit`. */
export const RENAMED = '.renamed';

export interface Quorum {
  /** Everybody in one of these lists must vote. */
  readonly branches: readonly (readonly string[])[];
  readonly uses: number;
  readonly waitMs: number;
  readonly withinMs: number;
}

export const SECURITY_TEAM = ['ann', 'ben'];

/** By requester. */
export const QUORUMS: Readonly<Record<string, Quorum>> = {
  release: { branches: [SECURITY_TEAM], uses: 1, waitMs: 0, withinMs: 7 * DAY },
  firmware: { branches: [SECURITY_TEAM, ['cy']], uses: 1, waitMs: WAIT, withinMs: 7 * DAY },
  deployer: {
    branches: [
      ['ann', 'cy'],
      ['ben', 'cy'],
    ],
    uses: 3,
    waitMs: 0,
    withinMs: 4 * HOUR,
  },
  ceremony: { branches: [SECURITY_TEAM], uses: 1, waitMs: 0, withinMs: 7 * DAY },
  packager: { branches: [SECURITY_TEAM], uses: LISTED_FILES.length, waitMs: 0, withinMs: 7 * DAY },
  operator: { branches: [SECURITY_TEAM], uses: 1, waitMs: 0, withinMs: DAY },
};

/** The workloads whose requests use something up. */
export const SPENDERS = [
  ...Object.keys(DAILY),
  ...Object.keys(LIFETIME),
  'quarterly',
  'yearly',
  'vault',
  'release',
  'firmware',
  'deployer',
  'packager',
  ...GUARDED,
  ...Object.keys(HOURLY_MAX),
];

export function isLeased(workload: string): boolean {
  return HOURLY_MAX[workload] > 64;
}

/** True if the workload spends more than a rate limit, so that even a single broker keeps a record of each request. */
export function isBudgeted(workload: string): boolean {
  return workload in DAILY || (SPENDERS.includes(workload) && !(workload in HOURLY_MAX));
}

/** How long a member serves a workload without the database. */
export function freshnessOf(workload: string): number {
  return workload === 'contractor' ? MINUTE : HOUR;
}
