/** Decides which operations each key could perform at a past time, from the `settings` that every change of a version logs. */

import { isReservedKeyName } from '../../../../policy/names/key-name.ts';
import {
  ENDING_RAW_SIGNING,
  OPERATION_ALGORITHMS,
  OPERATIONS,
  type Operation,
  operationsReturning,
  PURPOSE_OF,
} from '../../../../policy/operations.ts';
import type { KeyAbility } from '../../../../policy/review/permissions.ts';
import { STATE_USES } from '../../../keys/key-state.ts';
import { someOf } from '../../shared/lists.ts';
import { byTime, countsOf, entriesOf, type Logs, listOf } from '../log-records.ts';
import { type Evidence, type Unknown, unknown } from './evidence.ts';

interface Settings {
  readonly version: number;
  readonly state: string;
  readonly decryptOnly?: boolean;
  readonly rawSigning?: boolean;
}

type Ability = Omit<KeyAbility, 'typedOnly'>;

interface VersionChange extends Settings {
  readonly key: string;
  readonly time: string;
  readonly operation: string;
  readonly algorithms: readonly string[];
}

const CHANGES = { kind: 'method', decision: 'allow', performed: 'yes', not: { key: '' } };
const CREATIONS = ['init', 'Admin.CreateKey', 'Admin.ImportKey', 'Admin.PrepareKeyVersion'];
const READING = operationsReturning('verdict', 'plaintext');
/** The entry of a development instance's key has no `settings`. */
const FIRST_VERSION: Settings = { version: 1, state: 'active' };
/** Stands for the versions of a key whose states are not known, so that a review omits nobody. */
const ANY_USE: Settings = { version: 0, state: 'active', rawSigning: true };
const USES: ReadonlyMap<string, { readonly makes: boolean; readonly reads: boolean }> = new Map(
  Object.entries(STATE_USES),
);

/** @param today those of the broker @param onlyKey leaves out every other key */
export async function abilitiesAt(
  logs: Logs,
  today: readonly KeyAbility[],
  evidence: Evidence,
  onlyKey?: string,
): Promise<{ readonly abilities: KeyAbility[]; readonly unknowns: Unknown[] }> {
  const changes = Map.groupBy(await versionChanges(logs, onlyKey), ({ key }) => key);
  const present = Map.groupBy(today, ({ key }) => key);
  const keys = onlyKey === undefined ? new Set([...present.keys(), ...changes.keys()]) : [onlyKey];
  const abilities: Ability[] = [];
  const uncertain: string[] = [];
  for (const key of keys) {
    const own = changes.get(key) ?? [];
    const now = present.get(key) ?? [];
    if (evidence.isWholeUntilNow && own.every(({ time }) => time < evidence.at)) {
      abilities.push(...now);
      continue;
    }
    const versions = own.length + now.length === 0 && isWhole(evidence) ? [] : versionsAt(own, evidence);
    const algorithms = new Set([...now, ...own].flatMap((one) => one.algorithms));
    // No rule can name one of the broker's own keys, so its state changes nobody's access.
    if (versions === undefined && !isReservedKeyName(key)) uncertain.push(key);
    abilities.push(...abilitiesOf(key, versions ?? [ANY_USE], algorithms));
  }
  const message = `the logs that were read do not show which versions of these keys were usable, so they are shown as usable: ${someOf(uncertain, 10)}`;
  const typed = await typedKeysAt(logs, evidence.at, onlyKey);
  return {
    abilities: abilities.map((one) => ({ ...one, typedOnly: typed.has(one.key) })),
    unknowns: uncertain.length === 0 ? [] : [unknown('keys', message, evidence.earlierGaps)],
  };
}

/** A key whose typed signatures the logs lack is shown as open to raw signing, so that a review omits nobody. */
async function typedKeysAt(logs: Logs, until: string, key: string | undefined): Promise<Set<string>> {
  const signatures = { kind: 'key-use', operation: ENDING_RAW_SIGNING, performed: 'yes', key, until };
  return new Set((await countsOf(logs, signatures, 'key')).map((group) => group.key));
}

async function versionChanges(logs: Logs, onlyKey: string | undefined): Promise<VersionChange[]> {
  const entries = await entriesOf(logs, { ...CHANGES, key: onlyKey });
  return entries
    .flatMap(({ key = '', time, operation, algorithm, detail }) => {
      const settings = operation === 'init' ? FIRST_VERSION : detail.settings;
      if (settings === undefined) return [];
      const algorithms = [...listOf(detail['algorithms']), ...(algorithm ? [algorithm] : [])].map(String);
      // A restriction can be logged late.
      return { ...settings, key, time: String(detail['appliedAt'] ?? time), operation, algorithms };
    })
    .sort(byTime);
}

function isWhole({ wholeSince }: Evidence): boolean {
  return wholeSince === '';
}

/** Returns undefined unless the versions that are known show all that the key could do. */
function versionsAt(changes: readonly VersionChange[], { at, wholeSince }: Evidence): Settings[] | undefined {
  const trusted = changes.filter(({ time }) => time >= wholeSince && time < at);
  const known = new Map(trusted.map((change) => [change.version, change]));
  const versions = [...known.values()];
  if (versions.some(({ state, decryptOnly }) => state === 'active' && !decryptOnly)) return versions;
  const newest = changes.reduce((most, { version }) => Math.max(most, version), 1);
  for (let version = 1; version <= newest; version++) {
    const first = changes.find((change) => change.version === version);
    const isLater = first !== undefined && first.time >= at && CREATIONS.includes(first.operation);
    if (!known.has(version) && !isLater) return undefined;
  }
  return versions;
}

/** A key whose algorithms are not known may have had any. */
function abilitiesOf(key: string, versions: readonly Settings[], known: ReadonlySet<string>): Ability[] {
  return OPERATIONS.flatMap((operation) => {
    const algorithms = OPERATION_ALGORITHMS[operation].filter((name) => known.size === 0 || known.has(name));
    const able = versions.filter((version) => canPerform(version, operation, algorithms));
    if (algorithms.length === 0 || able.length === 0) return [];
    return { key, operation, algorithms, rawSigning: able.some(({ rawSigning }) => rawSigning === true) };
  });
}

function canPerform(
  { state, decryptOnly = false }: Settings,
  operation: Operation,
  algorithms: readonly string[],
): boolean {
  const { makes = false, reads = false } = USES.get(state) ?? {};
  // Of AES keys, only one that was imported to decrypt old data decrypts raw.
  if (operation === 'decrypt-raw' && !decryptOnly && !algorithms.some((name) => name.startsWith('RSA'))) {
    return false;
  }
  if (READING.has(operation)) return reads;
  return makes && !(decryptOnly && PURPOSE_OF[operation] === 'encrypt');
}
