/** Lists the actions. A run draws from only some of the groups, so that their actions meet often (swarm testing). */

import { ACCESS } from './access.ts';
import type { Actions } from './action.ts';
import { DATA, SIGNING } from './data.ts';
import { DATABASE, PARTITIONS } from './database.ts';
import { BACKUPS, SNAPSHOTS } from './disks.ts';
import { JWTS } from './jwts.ts';
import { LIFECYCLE, RETIREMENT, ROTATIONS } from './keys.ts';
import { AGEING, CLOCKS, MAINTENANCE, RESTARTS, TIME } from './machines.ts';
import { MEMBERS } from './members.ts';
import { QUESTIONS } from './questions.ts';
import { RENEWAL } from './renewal.ts';
import { REPAIRS } from './repair.ts';
import { RULES } from './rules.ts';
import { APPROVALS, BUDGETS } from './spending.ts';
import { REPLACEMENTS, TOKENS } from './tokens.ts';
import { TRAILS } from './trail.ts';
import { WAITS } from './waits.ts';

/** The groups, by the share of runs that include each. */
export const GROUPS: readonly (readonly [share: number, groups: Record<string, Actions>])[] = [
  [1, { TIME, QUESTIONS, TRAILS, REPAIRS }],
  [0.55, { DATA, SIGNING: { ...SIGNING, ...JWTS }, BUDGETS, RETIREMENT }],
  [0.4, { RESTARTS, MAINTENANCE, DATABASE }],
  [0.3, { APPROVALS, LIFECYCLE, ROTATIONS, ACCESS: { ...ACCESS, ...RENEWAL }, WAITS }],
  [0.25, { AGEING, CLOCKS, TOKENS, REPLACEMENTS, PARTITIONS, MEMBERS, BACKUPS, SNAPSHOTS }],
  [0.2, { RULES }],
];

export const ACTIONS: Actions = Object.assign({}, ...GROUPS.flatMap(([, groups]) => Object.values(groups)));
