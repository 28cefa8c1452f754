/** Raises alarms for tokens that report no error, but are too slow to use or disagree with each other. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { Remedy } from '../../common/alarms/remedy.ts';
import { lastmileLine } from '../../common/command-hint.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import { needsToken } from '../../keys/replicas.ts';
import type { MacDisagreement } from '../../keys/tokens/mac-disagreements.ts';
import { FITNESS } from '../../keys/tokens/token-fitness.ts';
import type { TokenPool } from '../../keys/tokens/token-pool.ts';
import { listed } from './listed.ts';
import { versionName } from './version-steps.ts';

interface Sources {
  readonly tokens: readonly TokenAdapter[];
  readonly catalog: Pick<KeyCatalog, 'all'>;
  readonly pool: Pick<TokenPool, 'fitness' | 'health' | 'disagreements'>;
}

const SPEED_UP: Remedy = [
  {
    page: 'docs/runbooks/hsm-down.md#a-slow-token',
    note: "check the device's load and its network; the broker readmits it by itself",
  },
];

export function sickTokenAlarms(sources: Sources): Alarm[] {
  const { tokens, pool } = sources;
  const slow = tokens.filter((token) => pool.fitness.of(token) === FITNESS.slow);
  return [
    ...slow.map((token) => slowTokenAlarm(token, sources)),
    ...(slow.length === 0 ? [] : slowKeyAlarms(sources)),
    ...pool.disagreements.all().map(disagreementAlarm),
  ];
}

function slowTokenAlarm(token: TokenAdapter, { pool }: Sources): Alarm {
  const summary = `token ${token.name} is too slow to use: ${pool.health(token).slowness}`;
  return alarm('token-slow', { about: [token.name], summary, remedy: SPEED_UP });
}

function slowKeyAlarms({ tokens, catalog, pool }: Sources): Alarm[] {
  const isSlow = (version: KeyVersion): boolean =>
    Math.min(...tokens.map((token) => pool.fitness.of(token, version))) === FITNESS.slow;
  const versions = catalog.all().filter((version) => needsToken(version) && isSlow(version));
  if (versions.length === 0) return [];
  const summary = `only slow tokens can use: ${listed(versions.map(({ id }) => id))}`;
  return [alarm('key-slow', { about: versions.map(versionName), summary, remedy: SPEED_UP })];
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
