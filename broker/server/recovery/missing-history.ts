/** Notices that a new state began beside an earlier broker's keys, and locks the guess-limited records of those keys. */

import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { isServing, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { isGeneratedLabel } from '../../../hsm-adapters/profiles/identifiers.ts';
import { profileOf } from '../../../hsm-adapters/profiles/token-profile.ts';
import type { GuessLimit, PolicySet } from '../../../policy/decision.ts';
import { HISTORY_ENTRY } from '../../audit/query/log-start.ts';
import { firstEntries } from '../../audit/query/queries.ts';
import { LOG_SUBJECT, type Sequencer } from '../../audit/sequencer.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { Failure } from '../../common/errors/failure.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { everyObject, type KeyCatalog, type KeyVersion } from '../../keys/key-catalog.ts';
import { guessCounterOf } from '../../keyuse/enforcement/guess-counter.ts';
import type { Port } from '../../state/sqlite/port.ts';
import type { BudgetRows } from '../../state/tables/budget-rows.ts';

/** A budget whose subjects are the keys that have been locked. Each is locked once, so a higher epoch reopens it. */
const LOCKED_KEYS = '/decryptions/locked';

/** The `detail` of a `log.history` entry. The newest one applies. */
export type HistoryRecord = {
  readonly history: 'missing' | 'discarded' | 'nothing-lost';
  readonly why: string;
  /** Set if the broker got its state from a cluster, so that only its audit log is lost. */
  readonly onlyLog?: true;
  /** The `decryptionEpoch` of each `keys` entry when the loss was noticed. */
  readonly epochs: readonly { readonly entry: string; readonly epoch: number }[];
};

export function epochsOf(limits: readonly GuessLimit[]): HistoryRecord['epochs'] {
  return limits.map(({ entry, epoch }) => ({ entry, epoch }));
}

export async function readHistory({ reader }: Sequencer): Promise<HistoryRecord | undefined> {
  const { entries } = await firstEntries(reader.queries({}), HISTORY_ENTRY, { limit: 1 });
  return entries[0]?.entry.detail as HistoryRecord | undefined;
}

/** Keeps the entry within its size limit. A `keys` entry that is left out is locked at its epoch during the import. */
const MAX_EPOCHS = 50;

export function appendHistory(audit: Sequencer, record: HistoryRecord): ReturnType<Sequencer['append']> {
  const detail = { ...record, epochs: record.epochs.slice(0, MAX_EPOCHS) };
  return audit.append({ ...HISTORY_ENTRY, subject: LOG_SUBJECT, decision: 'allow', detail });
}

/** Returns an object with a label of Lastmile's form that belongs to none of `versions`. */
export async function earlierKeyOn(token: TokenAdapter, versions: readonly KeyVersion[]) {
  const known = new Set(versions.flatMap(everyObject).map(({ ckaId }) => ckaId));
  let cursor = '';
  do {
    const page = await token.administration.list(cursor);
    for (const object of page.objects)
      if (!known.has(object.ckaId) && isGeneratedLabel(object.label, profileOf(token))) return object;
    cursor = page.cursor;
  } while (cursor !== '');
  return undefined;
}

interface MissingHistoryOptions {
  readonly directory: string;
  readonly recorded: HistoryRecord | undefined;
  readonly record: (record: HistoryRecord) => Promise<void>;
  readonly catalog: Pick<KeyCatalog, 'all' | 'versions'>;
  readonly keys: { readonly tokens: readonly TokenAdapter[] };
  readonly administration: { removeLeftovers(): Promise<unknown> };
  readonly policy: { readonly current: Pick<PolicySet, 'guessLimitOf' | 'guessLimits'> };
  readonly budgets: Port<Pick<BudgetRows, 'used' | 'spend' | 'raise'>>;
  readonly log: Log;
}

/** True if the version's object was on its token before this state knew it. */
const wasOnToken = ({ provenance }: KeyVersion): boolean =>
  provenance === 'bound' || provenance === 'adopted';

/** Unwrapping a key again gives a new object, which decrypts the same records. */
const existedBefore = (version: KeyVersion): boolean =>
  wasOnToken(version) || version.provenance === 'imported';

function missingHistoryAlarm({ why, onlyLog }: HistoryRecord): Alarm {
  const missing = `history is missing: this broker started without data, but ${why}`;
  const discard = lastmileLine`restore --discard-history --reason '…'`;
  const page = 'docs/reference/recovery.md#a-broker-that-started-without-its-data';
  // `restore` refuses a member's backup, and `--nothing-lost` does not apply to a member.
  if (onlyLog) {
    return alarm('history-missing', {
      summary: `${missing}, so its earlier audit entries are unknown`,
      remedy: [
        { page, note: 'stop the broker, then mount its data' },
        { command: discard, when: 'the broker is stopped, and its data is lost' },
      ],
    });
  }
  const unknown =
    'freezes, counters and audit entries are unknown, and guess-limited records of such keys stay locked';
  const remedy: Remedy = [
    { page, note: 'stop the broker, then mount its data or restore a backup' },
    { command: discard, when: 'the broker is stopped, and its data is lost without a backup' },
    {
      command: lastmileLine`restore --discard-history --nothing-lost --reason '…'`,
      when: "the broker is stopped, and the keys are another broker's",
    },
  ];
  return alarm('history-missing', {
    summary: `${missing}, so earlier ${unknown}`,
    remedy,
  });
}

export class MissingHistory {
  readonly #options: MissingHistoryOptions;
  readonly #searched = new WeakSet<TokenAdapter>();
  #record: HistoryRecord | undefined;
  #isSearching: boolean;
  #failures = 0;
  /** Doubles with each failure, because a listing may be what crashes a module. */
  #searchesToSkip = 0;
  #search: Promise<void> | undefined;

  constructor(options: MissingHistoryOptions) {
    this.#options = options;
    this.#record = options.recorded;
    this.#isSearching = existsSync(statePath(options.directory, 'newStateMarker'));
  }

  get isAlerting(): boolean {
    return this.alarms().length > 0;
  }

  alarms(): Alarm[] {
    return this.#record?.history === 'missing' ? [missingHistoryAlarm(this.#record)] : [];
  }

  /** Searches the tokens that have become ready, if the state is new. Never rejects. */
  async search(): Promise<void> {
    if (!this.#isSearching) return;
    if (this.#searchesToSkip-- > 0) return;
    this.#search ??= this.#searchAll()
      .catch((error: unknown) => this.#warn("cannot finish the search for an earlier broker's keys", error))
      .finally(() => {
        this.#search = undefined;
      });
    await this.#search;
  }

  /** An earlier key would serve without its freezes, budgets and guards. @throws Failure until an operator has decided */
  beforeImport(): void {
    if (this.#record?.history !== 'missing' || this.#record.onlyLog) return;
    throw new Failure(
      'CONFLICT',
      `this broker started without data, but ${this.#record.why}: mount or restore the data, or discard the history, before you import a key`,
      { because: 'recovery-unfinished' },
    );
  }

  /** Await this before counting a guess. @throws if the key may need a lock that is not stored */
  async beforeGuess(key: string): Promise<void> {
    if (this.#record !== undefined) return await this.#lock(key, this.#record);
    if (!this.#isSearching) return;
    const { catalog, keys } = this.#options;
    if (!catalog.versions(key).some(existedBefore)) return;
    if (keys.tokens.some((token) => isServing(token) && !this.#searched.has(token)))
      throw new Failure(
        'BUSY',
        "this broker is new, and is searching its tokens for an earlier broker's keys",
      );
  }

  /** Stores locks ahead of any guess, so that they bind other members and older versions too. Never rejects. */
  async lockKeys(only?: string): Promise<void> {
    const record = this.#record;
    if (record === undefined) return;
    const names = only === undefined ? this.#options.catalog.all().map(({ name }) => name) : [only];
    try {
      for (const key of new Set(names)) await this.#lock(key, record);
    } catch (error) {
      this.#warn('cannot store the lock of guess-limited records yet', error);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#search;
  }

  async #lock(key: string, { history, epochs, onlyLog }: HistoryRecord): Promise<void> {
    if (onlyLog) return;
    const { catalog, policy, budgets } = this.#options;
    const limit = policy.current.guessLimitOf(key);
    if (limit === undefined) return;
    if (!catalog.versions(key).some(history === 'nothing-lost' ? wasOnToken : existedBefore)) return;
    if ((await budgets.used(LOCKED_KEYS, key)) !== undefined) return;
    const { epoch } = epochs.find(({ entry }) => entry === limit.entry) ?? limit;
    await budgets.spend(guessCounterOf(key, epoch));
    if (limit.epoch < epoch) await budgets.spend(guessCounterOf(key, limit.epoch));
    await budgets.raise([{ counter: LOCKED_KEYS, subject: key, amount: 1 }]);
  }

  async #searchAll(): Promise<void> {
    const { keys, directory } = this.#options;
    for (const token of keys.tokens) {
      if (this.#record !== undefined) break;
      if (this.#searched.has(token) || !isServing(token)) continue;
      await this.#searchToken(token).catch((error: unknown) => {
        this.#searchesToSkip = 2 ** this.#failures++ - 1;
        this.#warn(`cannot search token ${token.name} for an earlier broker's keys yet`, error);
      });
    }
    if (this.#record === undefined && keys.tokens.some((token) => !this.#searched.has(token))) return;
    await rm(statePath(directory, 'newStateMarker'), { force: true });
    this.#isSearching = false;
  }

  async #searchToken(token: TokenAdapter): Promise<void> {
    const { policy, record, log } = this.#options;
    const label = await this.#earlierLabelOn(token);
    if (label !== undefined) {
      const why = `token ${token.name} has the key ${label}`;
      const missing = { history: 'missing', why, epochs: epochsOf(policy.current.guessLimits) } as const;
      await record(missing);
      this.#record = missing;
      log('error', 'history is missing', { why });
      await this.lockKeys();
    }
    this.#searched.add(token);
  }

  /** An object counts once two listings show it, because a key under creation is not in the catalog yet. */
  async #earlierLabelOn(token: TokenAdapter): Promise<string | undefined> {
    const { catalog, administration } = this.#options;
    const seen = new Set<string>();
    for (;;) {
      const own = catalog.all().filter((version) => !wasOnToken(version));
      const found = await earlierKeyOn(token, own);
      if (found === undefined) return undefined;
      if (seen.has(found.label)) return found.label;
      seen.add(found.label);
      await administration.removeLeftovers();
    }
  }

  #warn(message: string, error: unknown): void {
    this.#options.log('warn', message, { error: String(error) });
  }
}
