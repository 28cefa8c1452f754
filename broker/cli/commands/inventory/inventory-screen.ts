/** Summarises an inventory on one screen, with a line for each key instead of each token object. */

import { textsOf, verdictOf } from '../../../audit/history/verdict.ts';
import { type CommandLine, lastmileLine } from '../../../base/command-hint.ts';
import { commandStep } from '../../../common/advice.ts';
import { formatCount, formatTime } from '../../../evidence/document/format.ts';
import { someOf } from '../../../evidence/shared/lists.ts';
import { currentVersion } from '../../../keys/current-version.ts';
import type { KeyVersion__Output } from '../../../proto/gen/lastmile/v1/KeyVersion.ts';
import { screenText } from '../../shared/screen.ts';
import { type Inventory, type InventoryObject, keyObjects } from './token-inventory.ts';

const EXPOSED = ', MAY BE COPIED';

/** The objects of one key, in all its versions and on all tokens. */
type Key = readonly InventoryObject[];

interface Sources {
  /** True if the whole audit history was read. */
  readonly isComplete: boolean;
  /** Empty if it could not be read. */
  readonly catalog: readonly KeyVersion__Output[];
  /** The values of `--token`. */
  readonly selected: readonly string[];
}

export function inventoryScreen(inventory: Inventory, { isComplete, catalog, selected }: Sources): string {
  const { objects, tokens, omissions, gaps } = inventory;
  const keys = keyObjects(objects);
  const managed = Map.groupBy(
    keys.filter(({ key }) => key !== ''),
    ({ key }) => key,
  );
  // Nothing proves that unmanaged objects on two tokens are the same key.
  const unmanaged = keys.filter(({ key }) => key === '');
  const all: Key[] = [...managed.values(), ...unmanaged.map((one) => [one])];
  const exposed = all.filter((key) => key.some(isExposed)).length;
  const idle = isComplete ? [...managed.values()].filter(hasNoUser).length : 0;
  const versions = Map.groupBy(catalog, ({ key }) => key);
  const steps =
    unmanaged.length > 0
      ? [commandStep('Preview the adoption of the unmanaged keys', adoptCommand(selected))]
      : [];
  if (idle > 0) steps.push(commandStep('Review the keys without a recent use', lastmileLine`keys unused`));
  return screenText({
    gaps: [...omissions, ...textsOf(verdictOf(gaps, 'listing').blocking)],
    conclusion: [
      `Found ${counted(all.length, 'key')}: ${formatCount(managed.size)} managed and ${formatCount(unmanaged.length)} unmanaged.`,
      exposed === 0
        ? ''
        : `${counted(exposed, 'key')} may be copied from a token: extractable or not sensitive.`,
      idle === 0 ? '' : `The audit log has no use of the listed versions of ${counted(idle, 'managed key')}.`,
    ],
    lists: [
      { title: 'What to do next', items: steps, least: steps.length },
      {
        title: 'Unmanaged keys',
        items: unmanaged.toSorted((a, b) => Number(isExposed(b)) - Number(isExposed(a))).map(unmanagedLine),
      },
      {
        title: 'Managed keys',
        items: [...managed].map(
          ([name, key]) =>
            `${name}: ${versionText(key, versions.get(name))}, ${useText(key, isComplete)}${key.some(isExposed) ? EXPOSED : ''}`,
        ),
      },
    ],
    summary: [
      [
        'tokens',
        someOf(
          tokens.map(({ name }) => name),
          8,
        ),
      ],
      ['certificates', certificateText(objects)],
      ['not post-quantum', quantumText(all)],
      ['uses', 'only logged requests through the broker, so neither `verify` nor direct use'],
    ],
    details: `the flags and users of ${counted(objects.length, 'object')}: each version, replica and public key`,
  });
}

function counted(count: number, noun: string): string {
  return `${formatCount(count)} ${noun}${count === 1 ? '' : 's'}`;
}

function adoptCommand([token, ...others]: readonly string[]): CommandLine {
  if (token === undefined || others.length > 0) return lastmileLine`inventory --adopt --dry-run`;
  return lastmileLine`inventory --token ${token} --adopt --dry-run`;
}

function isExposed({ kind, flags, unreadFlags }: InventoryObject): boolean {
  if (kind === 'public-key') return false;
  return flags.includes('extractable') || ![...flags, ...unreadFlags].includes('sensitive');
}

function hasNoUser(key: Key): boolean {
  return key.every(({ users }) => users?.length === 0);
}

function unmanagedLine(object: InventoryObject): string {
  const { label, ckaId, algorithm, kind, token } = object;
  return `${label || ckaId || '(no label)'}: ${algorithm} ${kind} on ${token}${isExposed(object) ? EXPOSED : ''}`;
}

function versionText(key: Key, versions: readonly KeyVersion__Output[] | undefined): string {
  if (versions === undefined) return `current version unknown, ${placeText(key)}`;
  const current = currentVersion(versions)?.version;
  if (current === undefined) return `no current version, ${placeText(key)}`;
  const replicas = key.filter(({ version }) => version === current);
  return `current version ${current}, ${replicas.length === 0 ? 'not in this listing' : placeText(replicas)}`;
}

function placeText(key: Key): string {
  return `${someOf(key.map(({ algorithm }) => algorithm))} on ${someOf(key.map(({ token }) => token))}`;
}

function useText(key: Key, isComplete: boolean): string {
  const last = key
    .map(({ lastUsedAt }) => lastUsedAt)
    .sort()
    .at(-1);
  if (last) return `last used ${formatTime(last)}`;
  return isComplete && hasNoUser(key) ? 'no logged use' : 'use unknown';
}

function certificateText(objects: readonly InventoryObject[]): string {
  const count = formatCount(objects.filter(({ kind }) => kind === 'certificate').length);
  const [first] = objects.flatMap(({ certificate }) => certificate?.notAfter || []).sort();
  return first === undefined ? count : `${count}; the earliest expiry is ${formatTime(first)}`;
}

function quantumText(keys: readonly Key[]): string {
  const having = (value: boolean | null): number =>
    keys.filter((key) => key.some(({ postQuantum }) => postQuantum === value)).length;
  const text = `${formatCount(having(false))} of ${counted(keys.length, 'key')}`;
  return having(null) === 0 ? text : `${text}, and ${having(null)} could not be classified`;
}
