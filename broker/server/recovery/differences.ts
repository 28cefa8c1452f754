/** Counts and reports the changes that were in the audit log but missing from the state. */

import type { EntryValue } from '../../audit/entry/entry.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { EntryPosition } from './restrictions.ts';

const REPEAT_AND_RESTART: Remedy = [
  {
    page: 'docs/runbooks/snapshot-reverted.md#1-repeat-lost-restrictions',
    note: 'repeat any lost freezes and revocations',
  },
  { page: 'docs/runbooks/alerts.md#restart-the-broker', note: 'restart the broker to end the warning' },
];

const DIFFERENCES = {
  freeze: ['a freeze', 'freezes'],
  bearer: ['the key of a bearer token', 'keys of bearer tokens'],
  renewal: ['a renewal of a certificate', 'renewals of certificates'],
  actor: ['an actor of a CI run', 'actors of CI runs'],
  drain: ['a token out of service', 'tokens out of service'],
  quarantine: ['a finding against a token', 'findings against tokens'],
  login: ['a login that must not be retried', 'logins that must not be retried'],
  pin: ['a hold or a change of a PIN', 'holds and changes of PINs'],
  'known-token': ['a mapping from label to token', 'mappings from labels to tokens'],
  device: ['firmware and mode of a token', 'firmwares and modes of tokens'],
  'restored-replica': ['a replica that was bound again', 'replicas that were bound again'],
  replica: ['a removed replica', 'removed replicas'],
  'key-settings': ['a setting of a key', 'settings of keys'],
  rotation: ['a rotation that was paused or rolled back', 'rotations that were paused or rolled back'],
  destruction: ['a rescheduled key destruction', 'rescheduled key destructions'],
  encryptions: ['a count of encryptions', 'counts of encryptions'],
  certificate: ['an issued certificate', 'issued certificates'],
  revocation: ['a revocation of a certificate', 'revocations of certificates'],
  guard: ['a guarded value', 'guarded values'],
  'pool-claim': ['a claim on a pool key', 'claims on pool keys'],
  budget: ['a use of a budget', 'uses of budgets'],
  approval: ['a closed approval', 'closed approvals'],
} as const satisfies Readonly<Record<string, readonly [string, string]>>;
type DifferenceKind = keyof typeof DIFFERENCES;

/** Labels for items that cannot be restored, or are not restored because that would be permissive. */
const NOT_RESTORED = {
  'unknown-key': ['a key that is only in the log', 'keys that are only in the log'],
  lifted: ['a lifted restriction that is active again', 'lifted restrictions that are active again'],
} as const satisfies Readonly<Record<string, readonly [string, string]>>;
type NotRestoredKind = keyof typeof NOT_RESTORED;

interface Group {
  count: number;
  first: EntryPosition | undefined;
  last: EntryPosition | undefined;
  readonly names: string[];
}

/** Number of items per kind that are listed in the audit entry and the operational log. All are counted. */
const MAX_LISTED_NAMES = 20;
const MAX_NAME = 256;

export class StateDifferences {
  readonly #groups = new Map<DifferenceKind | NotRestoredKind, Group>();
  /** True if the state has seen more entries than the log contains. */
  isAheadOfLog = false;
  /** True if the entries that the state has seen differ from this log's. */
  hasDivergedFromLog = false;
  /** Some entries before this leaf index could not be replayed because the archive lacks them. */
  unreadBefore = 0;
  /** True if limits were recounted without pruned entries that the archive lacks. */
  lacksPrunedUsage = false;
  /** True at the first start after `restore --keep-log`, when the state is expected to be older than the log. */
  isAfterRestore = false;

  /** @param place the position of the corresponding audit entry, if any */
  add(
    kind: DifferenceKind | NotRestoredKind,
    name: string,
    place: EntryPosition | undefined,
    count: number = 1,
  ): void {
    let group = this.#groups.get(kind);
    if (group === undefined) {
      group = { count: 0, first: place, last: place, names: [] };
      this.#groups.set(kind, group);
    }
    group.count += count;
    if (place !== undefined) {
      if (group.first === undefined || place.leafIndex < group.first.leafIndex) group.first = place;
      if (group.last === undefined || place.leafIndex > group.last.leafIndex) group.last = place;
    }
    if (group.names.length < MAX_LISTED_NAMES) group.names.push(name.slice(0, MAX_NAME));
  }

  get isEmpty(): boolean {
    return this.#groups.size === 0;
  }

  /** Returns the alarms for `status`, or none if the state and the log agreed. */
  alarms(): Alarm[] {
    const found: Alarm[] = [];
    if (this.isAheadOfLog) {
      found.push(
        recoveryAlarm(
          'state-ahead-of-log',
          'the state has seen more entries than the log has: an older copy of the log was restored, or the log was accepted as it is',
        ),
      );
    }
    if (this.hasDivergedFromLog) {
      found.push(
        recoveryAlarm(
          'state-ahead-of-log',
          'the state has seen different entries than the log has: one of them was restored from a copy, and the log was replayed',
        ),
      );
    }
    if (this.unreadBefore > 0) {
      found.push(
        recoveryAlarm(
          'state-replay-incomplete',
          `the archive lacks entries before ${this.unreadBefore}: if the two histories diverge before that, the state may allow access that those entries blocked`,
        ),
      );
    }
    if (this.lacksPrunedUsage) {
      found.push(
        recoveryAlarm(
          'state-replay-incomplete',
          'limits were recounted without pruned entries that the archive lacks: a limit whose period is longer than the log retention may allow too much',
        ),
      );
    }
    if (this.isEmpty) return found;
    const words = { ...DIFFERENCES, ...NOT_RESTORED };
    const said = (kinds: readonly (DifferenceKind | NotRestoredKind)[]): string =>
      kinds
        .flatMap((kind) => {
          const group = this.#groups.get(kind);
          if (group === undefined) return [];
          const [one, several] = words[kind];
          return [group.count === 1 ? one : `${group.count} ${several}`];
        })
        .join(', ');
    const put = said(Object.keys(DIFFERENCES) as DifferenceKind[]);
    const left = said(Object.keys(NOT_RESTORED) as NotRestoredKind[]);
    const parts = [
      ...(put === '' ? [] : [`restored from the log: ${put}`]),
      ...(left === '' ? [] : [`not restored: ${left}`]),
    ];
    const cause = this.isAfterRestore
      ? 'This is expected after a restore'
      : 'Find out why the state was lost or replaced with an older copy';
    const summary = `the state was older than the log when the broker started${this.#range()}; ${parts.join('; ')}`;
    const command = lastmileLine`audit query --operation state.replay`;
    found.push(
      alarm('state-behind-log', {
        summary,
        remedy: [{ command, note: `list the affected items; ${cause.toLowerCase()}` }, ...REPEAT_AND_RESTART],
      }),
    );
    return found;
  }

  detail(): { readonly [name: string]: EntryValue } {
    return Object.fromEntries(
      [...this.#groups].map(([kind, { count, first, last, names }]) => [
        kind,
        {
          count,
          names,
          ...(first === undefined || last === undefined
            ? {}
            : { firstLeaf: first.leafIndex, lastLeaf: last.leafIndex, since: first.time }),
        },
      ]),
    );
  }

  #range(): string {
    const places = [...this.#groups.values()]
      .flatMap(({ first, last }) => (first === undefined || last === undefined ? [] : [first, last]))
      .sort((a, b) => a.leafIndex - b.leafIndex);
    const [first] = places;
    const last = places.at(-1);
    if (first === undefined || last === undefined) return '';
    return first.leafIndex === last.leafIndex
      ? ` (entry ${first.leafIndex}, of ${first.time})`
      : ` (entries ${first.leafIndex} to ${last.leafIndex}, from ${first.time} on)`;
  }
}

export interface Replayer {
  /** Receives, in order, each entry that the state may not have seen. */
  replayEntry(entry: Entry): void;
  /** Writes the missing rows in the caller's transaction and adds them to `differences`. */
  settle(differences: StateDifferences): void;
}

function recoveryAlarm(id: Alarm['id'], summary: string): Alarm {
  return alarm(id, { summary, remedy: REPEAT_AND_RESTART });
}
