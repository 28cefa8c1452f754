/** Raises alarms for tokens that report no error, but are too slow to use, disagree with each other or may have answered wrongly. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import { needsToken } from '../../keys/replicas.ts';
import type { MacDisagreement } from '../../keys/tokens/mac-disagreements.ts';
import { doubtedUses } from '../../keys/tokens/result-doubts.ts';
import { FITNESS } from '../../keys/tokens/token-fitness.ts';
import { operationName } from '../../keys/tokens/token-marks.ts';
import type { TokenPool } from '../../keys/tokens/token-pool.ts';
import { listed } from './listed.ts';
import { versionName } from './version-steps.ts';

interface Sources {
  readonly tokens: readonly TokenAdapter[];
  readonly catalog: Pick<KeyCatalog, 'all'>;
  readonly pool: Pick<TokenPool, 'fitness' | 'health' | 'disagreements' | 'marks'>;
}

const SPEED_UP: Remedy = [
  {
    page: 'docs/runbooks/hsm-down.md#a-slow-token',
    note: "check the device's load and its network; the broker readmits it by itself",
  },
];

export function sickTokenAlarms(sources: Sources): Alarm[] {
  const { tokens, catalog, pool } = sources;
  const working = tokens.filter((token) => pool.fitness.of(token) < FITNESS.failing);
  const slow = working.filter((token) => pool.fitness.of(token) === FITNESS.slow);
  const troubled = new Set(
    working.flatMap((token) => pool.fitness.slowTimes(token)).map(({ version }) => version?.id),
  );
  const isOnlySlow = (version: KeyVersion): boolean =>
    (slow.length > 0 || troubled.has(version.id)) &&
    needsToken(version) &&
    pool.fitness.bestOf(tokens, version).includes(FITNESS.slow);
  const onlySlow = troubled.size === 0 ? [] : catalog.all().filter(isOnlySlow);
  return [
    ...slow.map((token) => slowTokenAlarm(token, sources)),
    ...working.flatMap((token) => slowReplicaAlarms(token, onlySlow, sources)),
    ...slowKeyAlarms(onlySlow),
    ...pool.disagreements.all().map(disagreementAlarm),
    ...tokens.flatMap((token) => doubtAlarms(token, sources)),
  ];
}

function slowTokenAlarm(token: TokenAdapter, { pool }: Sources): Alarm {
  const summary = `token ${token.name} is too slow to use: a test took ${Math.round(pool.health(token).slowMs ?? 0)} ms`;
  return alarm('token-slow', { about: [token.name], summary, remedy: SPEED_UP });
}

/** Leaves out the versions that `key-slow` names. */
function slowReplicaAlarms(token: TokenAdapter, onlySlow: readonly KeyVersion[], { pool }: Sources): Alarm[] {
  const slow = pool
    .health(token)
    .slowOperations.all()
    .filter(({ operation }) => !onlySlow.some(({ id }) => id === operation.version.id));
  if (slow.length === 0) return [];
  const each = slow.map(({ operation, ms }) => `${operationName(operation)} took ${Math.round(ms)} ms`);
  const summary = `token ${token.name} is slow for some keys, which other tokens serve: ${listed(each)}`;
  return [alarm('replica-slow', { about: [token.name], summary, remedy: SPEED_UP })];
}

function slowKeyAlarms(versions: readonly KeyVersion[]): Alarm[] {
  if (versions.length === 0) return [];
  const summary = `only slow tokens can use: ${listed(versions.map(({ id }) => id))}`;
  return [alarm('key-slow', { about: versions.map(versionName), summary, remedy: SPEED_UP })];
}

/** Leaves out a quarantined token, whose finding says the same. */
function doubtAlarms(token: TokenAdapter, { pool }: Sources): Alarm[] {
  if (token.state === 'blocked') return [];
  const doubts = pool.marks.standingDoubts(token);
  const [oldest] = doubts;
  if (oldest === undefined) return [];
  const keys = listed(doubts.map(({ version }) => version.id));
  return [
    alarm('token-results-in-doubt', {
      about: [token.name],
      summary: `the results of token ${token.name} since ${oldest.since} are in doubt: it fails the known-answer test of ${keys}`,
      remedy: [
        { command: doubtedUses(token, oldest), note: 'list those results' },
        { page: 'docs/runbooks/hsm-down.md#results-in-doubt', note: 'check them, and repair the key' },
      ],
    }),
  ];
}

function disagreementAlarm({ version, logins }: MacDisagreement): Alarm {
  const names = [...logins.keys()].map(({ name }) => name);
  return alarm('tokens-disagree', {
    about: [versionName(version)],
    summary: `tokens ${names.join(' and ')} give different MACs of ${version.id}, and neither has failed its self-test`,
    remedy: [
      { page: 'docs/runbooks/hsm-down.md#tokens-that-disagree', note: 'find the faulty device' },
      ...names.map((name) => ({
        command: lastmileLine`tokens drain ${name} --reason '…'`,
        when: `token ${name} is the faulty one`,
      })),
    ],
  });
}
