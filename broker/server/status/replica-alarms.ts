/** Raises alarms for unavailable tokens and missing replicas, which cause no errors while another replica serves. */

import { isServing, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { mustBeNamed } from '../../../hsm-adapters/profiles/token-profile.ts';
import { isLogKeyName } from '../../../policy/names/key-name.ts';
import { isPoolKeyName } from '../../../policy/names/pool-key-name.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import { isDestroyedOrDestroying } from '../../keys/key-state.ts';
import { isLost, mayServe, needsToken, type Replica, replicasOf } from '../../keys/replicas.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import type { TokenPool } from '../../keys/tokens/token-pool.ts';
import { listed } from './listed.ts';
import { retestRemedy } from './mark-alarms.ts';
import { suspectsOf } from './replica-suspects.ts';
import { sharedLabelAlarms, tokenStateAlarms } from './token-state.ts';
import { hiddenBusAlarms } from './unit-sandbox.ts';
import {
  deactivationSteps,
  destructionSteps,
  REPLACED,
  stepsForFirst,
  versionName,
} from './version-steps.ts';

interface Sources {
  readonly tokens: readonly TokenAdapter[];
  readonly catalog: Pick<KeyCatalog, 'all' | 'find' | 'versions' | 'logKey'>;
  readonly keys: Pick<TokenKeys, 'tokenOf' | 'bindings' | 'report' | 'isUntested' | 'isRefuted' | 'tokens'>;
  readonly pool: Pick<TokenPool, 'fitness'>;
  readonly drainedAt?: (token: string) => number | undefined;
}

interface VersionReplicas {
  readonly version: KeyVersion;
  readonly replicas: readonly Replica[];
}

const LOST_DEVICE = 'docs/guides/replace-an-hsm.md#a-device-that-is-lost';
const RESTORE: Step = {
  page: 'docs/guides/maintain-tokens.md#restore-earlier-versions',
  note: "restore the missing objects with the vendor's tools",
  when: 'the HSM has a backup',
};

export function replicaAlarms(sources: Sources): Alarm[] {
  const { tokens, catalog, keys } = sources;
  const holdings = catalog
    .all()
    .filter(({ state }) => !isDestroyedOrDestroying(state))
    .map((version): VersionReplicas => ({ version, replicas: replicasOf(version, keys) }));
  const needed = holdings.filter(({ version }) => needsToken(version));
  return [
    ...unusableKeyAlarms(needed, sources),
    ...tokens.flatMap((token) => alarmsForToken(token, holdings, sources)),
    ...goneDeviceAlarms(holdings, tokens),
    ...shortageAlarms(needed, sources),
  ];
}

/** Among the key versions that need a token, counts those with no usable replica, and those with too few. */
export function countReplicaShortages({ catalog, keys, pool }: Omit<Sources, 'tokens'>): {
  readonly unusable: number;
  readonly short: number;
} {
  let unusable = 0;
  let short = 0;
  for (const version of catalog.all()) {
    if (!needsToken(version)) continue;
    const live = replicasOf(version, keys).filter(mayServe).length;
    if (!pool.fitness.servesAll(version)) unusable += 1;
    if (live < expectedReplicas(version, keys.tokens)) short += 1;
  }
  return { unusable, short };
}

/** A replica that an operator took off is missed only while there are enough tokens to hold it again. */
function expectedReplicas({ madeWith, objects }: KeyVersion, tokens: readonly TokenAdapter[]): number {
  return Math.min(madeWith, Math.max(objects.length, tokens.length));
}

function unusableKeyAlarms(holdings: readonly VersionReplicas[], sources: Sources): Alarm[] {
  const found = holdings.filter(({ version }) => !sources.pool.fitness.servesAll(version));
  // Never suggest destroying a version whose token is only out of reach.
  const { lost, away } = Object.groupBy(found, ({ version }) =>
    isLost(version, sources.keys) ? 'lost' : 'away',
  );
  const alarms: Alarm[] = [];
  if (away !== undefined) alarms.push(awayKeyAlarm(away, sources));
  if (lost !== undefined) alarms.push(lostKeyAlarm(lost, sources));
  return alarms;
}

function awayKeyAlarm(away: readonly VersionReplicas[], { pool }: Sources): Alarm {
  const holders = new Set(away.flatMap(({ replicas }) => replicas.flatMap(({ token }) => token ?? [])));
  const drained = [...holders].filter(({ state }) => state === 'draining');
  const frozen = [...holders].filter((token) => pool.fitness.isFrozen(token));
  const failing = [...holders].filter((token) => isServing(token) && !frozen.includes(token));
  return alarm('key-unusable', {
    about: away.map(({ version }) => versionName(version)),
    // A freeze has no alarm, and only this one says how to lift it.
    follows: frozen.length > 0 ? undefined : suspectsOf(away.flatMap(({ replicas }) => replicas)),
    summary: `no token can use: ${names(away)}`,
    remedy: [
      { command: lastmileLine`keys list`, note: 'see why' },
      ...drained.map(({ name }) => ({
        command: lastmileLine`tokens undrain ${name} --reason '…'`,
        when: 'the token may serve again',
      })),
      ...frozen.map(({ name }) => ({
        command: lastmileLine`unfreeze token ${name} --reason '…'`,
        when: 'the token is safe to use again',
      })),
      ...failing.map(({ name }) => ({
        command: lastmileLine`tokens status ${name}`,
        note: 'see what the token fails',
      })),
      { page: 'docs/runbooks/hsm-down.md#steps', note: 'return one of their tokens to service' },
    ],
  });
}

function lostKeyAlarm(lost: readonly VersionReplicas[], { catalog }: Sources): Alarm {
  const versions = lost.map(({ version }) => version);
  const when = "your records show that it was destroyed after the broker's own backup";
  return alarm('key-lost', {
    about: versions.map(versionName),
    follows: suspectsOf(lost.flatMap(({ replicas }) => replicas)),
    summary: `no token can use: ${names(lost)}`,
    remedy: [
      { command: lastmileLine`keys list`, note: 'see why' },
      { page: LOST_DEVICE, note: "restore them from the HSM's backup, or replace them" },
      ...stepsForFirst(withoutLogKey(versions, catalog), (version) => destructionSteps(version, when)),
    ],
  });
}

/** The log key has its own commands and alarms. */
function withoutLogKey(versions: readonly KeyVersion[], catalog: Sources['catalog']): KeyVersion[] {
  return versions.filter(({ name }) => !isLogKeyName(name, catalog.logKey));
}

function alarmsForToken(
  token: TokenAdapter,
  holdings: readonly VersionReplicas[],
  sources: Sources,
): Alarm[] {
  const concerned = holdings.filter(({ replicas }) => replicas.some((replica) => replica.token === token));
  const short = isServing(token) ? [] : concerned.map(({ version }) => version.id);
  const isMissed = token.state === 'draining' && concerned.some(({ version }) => needsToken(version));
  const missedSince = isMissed ? sources.drainedAt?.(token.name) : undefined;
  const found = [...tokenStateAlarms(token, short, missedSince), ...sharedLabelAlarms(token)];
  if (!isServing(token)) return [...found, ...hiddenBusAlarms(token)];
  found.push(...failedSelfTestAlarms(token, sources));
  if (concerned.length === 0 && holdings.length > 0) found.push(emptyTokenAlarm(token.name));
  return found;
}

/** Returns the versions that need a token, and have failed their self-test on this one. */
export function failedVersions(
  token: TokenAdapter,
  { catalog, keys }: Pick<Sources, 'catalog' | 'keys'>,
): KeyVersion[] {
  const versions = [...keys.report(token).unusable.keys()].flatMap((id) => {
    const [name = '', number] = id.split('#');
    return catalog.find(name, Number(number)) ?? [];
  });
  return versions.filter(needsToken);
}

function failedSelfTestAlarms(token: TokenAdapter, sources: Sources): Alarm[] {
  const { name } = token;
  const failed = failedVersions(token, sources);
  const { missing, failing } = Object.groupBy(failed, ({ id }) =>
    sources.keys.isRefuted(token, id) ? 'missing' : 'failing',
  );
  const factsOf = (versions: readonly KeyVersion[]) => ({
    about: versions.map(versionName),
    place: name,
    summary: `token ${name} cannot use: ${listed(versions.map(({ id }) => id))}`,
  });
  const inspect = lastmileLine`tokens status ${name}`;
  const alarms: Alarm[] = [];
  if (missing !== undefined) {
    const readmit = lastmileLine`tokens readmit ${name} --reason '…'`;
    const remedy: Remedy = [
      { command: inspect, note: 'see why' },
      RESTORE,
      { command: readmit, note: 'bind the restored objects, and rotate the other keys' },
      ...stepsForFirst(missing, (version) => retirementSteps(version, sources.catalog)),
    ];
    alarms.push(alarm('replica-missing', { ...factsOf(missing), remedy }));
  }
  if (failing !== undefined) {
    const follows = [{ ids: ['token-marked', 'token-slow'], name }] as const;
    alarms.push(alarm('replica-failing', { ...factsOf(failing), remedy: retestRemedy(name), follows }));
  }
  return alarms;
}

/** Returns the steps after which a replaced version needs no token. */
function retirementSteps(version: KeyVersion, catalog: Sources['catalog']): Step[] {
  if (isLogKeyName(version.name, catalog.logKey)) {
    return [
      {
        page: 'docs/guides/rotate-log-key.md',
        when: 'the HSM has no backup, and another token has the log key',
      },
    ];
  }
  if (isPoolKeyName(version.name)) return deactivationSteps(version, 'no program uses this pool key');
  return destructionSteps(version, REPLACED);
}

function emptyTokenAlarm(name: string): Alarm {
  const summary = `token ${name} holds no key`;
  const command = lastmileLine`tokens readmit ${name} --reason '…'`;
  const page = 'docs/guides/replace-an-hsm.md';
  return alarm('token-empty', {
    about: [name],
    summary,
    remedy: [
      { command, note: 'bind the copies on a clone or a restored device' },
      { page, note: 'spread or move keys to it', when: 'it has no copies' },
    ],
  });
}

function goneDeviceAlarms(holdings: readonly VersionReplicas[], tokens: readonly TokenAdapter[]): Alarm[] {
  const bySerial = Map.groupBy(
    holdings.flatMap((holding) =>
      holding.replicas.filter(({ state }) => state === 'gone').map(({ serial }) => ({ serial, holding })),
    ),
    ({ serial }) => serial,
  );
  // Another member has already accepted such a device. It is not gone, and its token's own alarm says what to do.
  for (const { unrecognisedSerial } of tokens) bySerial.delete(unrecognisedSerial ?? '');
  return [...bySerial].flatMap(([serial, found]) => {
    const held = found.map(({ holding }) => holding);
    const gone = `no configured token has serial ${serial}, which held replicas of`;
    // `keys take-off` keeps a version's last replica.
    const removable = held.filter(({ version }) => version.objects.length > 1);
    if (removable.length > 0) {
      const summary = `${gone}: ${names(removable)}`;
      const command = lastmileLine`keys take-off ${serial} --reason '…'`;
      return alarm('device-gone', {
        about: [serial],
        summary,
        remedy: [
          { command, when: 'the device is permanently gone' },
          { page: 'docs/guides/replace-an-hsm.md#add-the-token', when: 'the device is to return' },
        ],
      });
    }
    const needed = held.filter(({ version }) => needsToken(version));
    if (needed.length === 0) return [];
    const summary = `${gone}: ${names(needed)}`;
    const note = 'add that device or its clone as a token, or give up these versions';
    return alarm('device-gone', {
      about: [serial],
      summary,
      remedy: [{ page: LOST_DEVICE, note }],
    });
  });
}

function shortageAlarms(holdings: readonly VersionReplicas[], sources: Sources): Alarm[] {
  const found = holdings
    .map(({ version }) => version)
    .filter((version) => version.objects.length < expectedReplicas(version, sources.tokens));
  return [...Map.groupBy(found, ({ name }) => isPoolKeyName(name)).values()].map((versions) => {
    const counted = versions.map(({ id, objects, madeWith }) => `${id} (${objects.length} of ${madeWith})`);
    const summary = `keys with fewer replicas than they were created with: ${listed(counted)}`;
    return alarm('key-short-of-replicas', {
      about: versions.map(versionName),
      summary,
      remedy: [RESTORE, ...stepsForFirst(versions, (version) => shortageSteps(version, sources))],
    });
  });
}

function shortageSteps(version: KeyVersion, { tokens, catalog }: Sources): Step[] {
  const serials = new Set<string | undefined>(version.objects.map(({ tokenSerial }) => tokenSerial));
  const lacking = tokens.filter((token) => !serials.has(token.knownSerial) && !mustBeNamed(token, tokens));
  const steps: Step[] = lacking.map(({ name }) => ({
    command: lastmileLine`keys bind ${versionName(version)} --token ${name} --reason '…'`,
    when: `token ${name} has a restored copy`,
  }));
  if (needsRotation(version, catalog)) {
    steps.push({
      command: lastmileLine`keys rotate ${version.name} --reason '…'`,
      when: 'the HSM has no backup',
    });
  }
  return [...steps, ...retirementSteps(version, catalog)];
}

function needsRotation({ id, name }: KeyVersion, catalog: Sources['catalog']): boolean {
  if (isPoolKeyName(name) || isLogKeyName(name, catalog.logKey)) return false;
  return catalog.versions(name).at(-1)?.id === id;
}

function names(holdings: readonly VersionReplicas[]): string {
  return listed(holdings.map(({ version }) => version.id));
}
