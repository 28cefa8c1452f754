/** Lists the actions. A run draws from only some of the groups, so that their actions meet often (swarm testing). */

import { ACCESS } from './access.ts';
import type { Actions } from './action.ts';
import { DATA, SIGNING } from './data.ts';
import { DATABASE, PARTITIONS } from './database.ts';
import { DESTRUCTION_DEADLINES, ROTATION_DEADLINES, WINDOW_DEADLINES } from './deadlines.ts';
import { DEPARTURES } from './departures.ts';
import { BACKUPS, SNAPSHOTS } from './disks.ts';
import { POLICY_EDITS } from './edits.ts';
import { GOVERNANCE, TENANT } from './governance.ts';
import { INCIDENTS } from './incidents.ts';
import { JWTS } from './jwts.ts';
import { LIFECYCLE, RETIREMENT, ROTATIONS } from './keys.ts';
import { AGEING, CLOCKS, MAINTENANCE, RESTARTS, TIME } from './machines.ts';
import { MEMBERS } from './members.ts';
import { PLACES } from './places.ts';
import { PROBES } from './probes.ts';
import { QUESTIONS } from './questions.ts';
import { ONE_PERSON } from './quorums.ts';
import { GRANTS, QUOTAS, RETRIES } from './quotas.ts';
import { RENEWAL } from './renewal.ts';
import { REPAIRS } from './repair.ts';
import { MIGRATIONS } from './retirement.ts';
import { REUSE } from './reuse.ts';
import { RULES } from './rules.ts';
import { APPROVALS, BUDGETS } from './spending.ts';
import { THEFT } from './theft.ts';
import { REPLACEMENTS, TOKENS } from './tokens.ts';
import { TRAFFIC } from './traffic.ts';
import { TRAILS } from './trail.ts';
import { WAITS } from './waits.ts';
import { ZONES } from './zones.ts';

/** The groups, by the share of runs that include each. */
export const GROUPS: readonly (readonly [share: number, groups: Record<string, Actions>])[] = [
  [1, { TIME, QUESTIONS, TRAILS, REPAIRS, PROBES, TRAFFIC }],
  [0.6, { RESTARTS, RETIREMENT: { ...RETIREMENT, ...MIGRATIONS, ...DESTRUCTION_DEADLINES } }],
  [0.45, { DATA, SIGNING: { ...SIGNING, ...JWTS }, BUDGETS: { ...BUDGETS, ...RETRIES }, ACCESS, LIFECYCLE }],
  [0.45, { MAINTENANCE, DATABASE: { ...DATABASE, ...ZONES }, PARTITIONS, BACKUPS }],
  [
    0.35,
    { APPROVALS: { ...APPROVALS, ...GRANTS }, ROTATIONS: { ...ROTATIONS, ...ROTATION_DEADLINES }, QUOTAS },
  ],
  [
    0.3,
    { AGEING, CLOCKS, TOKENS, MEMBERS, SNAPSHOTS, WAITS, GOVERNANCE, INCIDENTS, POLICY_EDITS, ONE_PERSON },
  ],
  [
    0.2,
    {
      RULES: { ...RULES, ...WINDOW_DEADLINES },
      REPLACEMENTS,
      RENEWAL,
      THEFT,
      TENANT: { ...TENANT, ...DEPARTURES },
      REUSE: { ...REUSE, ...PLACES },
    },
  ],
];

export const ACTIONS: Actions = Object.assign({}, ...GROUPS.flatMap(([, groups]) => Object.values(groups)));
