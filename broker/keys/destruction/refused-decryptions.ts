/** Finds the decryptions and MAC checks that permitted callers lost because their key version awaited destruction. */

import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import type { RefusedDecryption } from '../../state/tables/destruction-rows.ts';
import { stateStamp } from '../../state/tables/key-rows.ts';
import { READ_OPERATIONS } from '../cluster/usage-format.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { isSecret, lastEntry } from './read-search.ts';

interface RefusedDecryptionsOptions {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions'>;
  readonly reader: Pick<LogReader, 'queryPage'>;
  readonly clock: { readonly now: () => number };
}

const OPERATIONS = [...READ_OPERATIONS, 're-encrypt'];
/** The policy is checked before the key, so only a permitted caller gets this reason. */
const REASON = 'KEY_UNUSABLE';

/** The audit log keeps a refusal across a restart, even while the state cannot be written. */
export class RefusedDecryptions {
  /** Called after the first refusal of each waiting period. */
  onFirst: () => void = () => undefined;
  readonly #options: RefusedDecryptionsOptions;
  /** By waiting period. The value is undefined if the audit log has been searched in vain. */
  readonly #first = new Map<string, RefusedDecryption | undefined>();

  constructor(options: RefusedDecryptionsOptions) {
    this.#options = options;
  }

  /**
   * Takes every refusal of a key use. For the first of a waiting period, returns the entry to append. That entry must
   * not be counted with earlier refusals, because a count names no version.
   */
  notice(draft: EntryDraft): EntryDraft | undefined {
    if (draft.reason !== REASON) return undefined;
    if (!OPERATIONS.includes(draft.operation)) return undefined;
    const scheduledAt = this.#record(this.#wantedBy(draft), draft.subject);
    if (scheduledAt === undefined) return undefined;
    return { ...draft, detail: { ...draft.detail, destructionScheduledAt: scheduledAt } };
  }

  /**
   * Takes every MAC that named no version and matched none. It may belong to a version that awaits destruction, which
   * was not tried. For the first of a waiting period, returns what to add to the entry's `detail`.
   */
  noticeMismatch(key: string, workload: string): EntryDraft['detail'] {
    const scheduledAt = this.#record(this.#options.catalog.versions(key).filter(isTriedUnnamed), workload);
    return scheduledAt === undefined ? undefined : { destructionScheduledAt: scheduledAt };
  }

  #wantedBy({ key = '', operation, inputs }: EntryDraft): readonly KeyVersion[] {
    const { catalog } = this.#options;
    const selected = catalog.find(key, Number(inputs?.['pinned'] ?? 0));
    if (selected !== undefined) return [selected];
    // The key has no active version.
    return operation === 'verify-mac' ? catalog.versions(key).filter(isTriedUnnamed) : [];
  }

  /** Returns the start of a waiting period in which this refusal is the first, if there is one. */
  #record(wanted: readonly KeyVersion[], workload: string): string | undefined {
    const waiting = wanted.filter(({ state }) => state === 'destroy-scheduled');
    const unheld = waiting.filter((version) => this.#first.get(periodOf(version)) === undefined);
    for (const version of unheld) {
      const at = new Date(this.#options.clock.now()).toISOString();
      this.#first.set(periodOf(version), { workload, at, scheduledAt: stateStamp(version) });
      this.onFirst();
    }
    const [first] = unheld;
    return first && stateStamp(first);
  }

  /** Returns a refusal of the version's current waiting period, if there was one. @throws errors from the audit log */
  async of(version: KeyVersion, signal: AbortSignal): Promise<RefusedDecryption | undefined> {
    if (!isSecret(version)) return undefined;
    if (version.state !== 'destroy-scheduled') return undefined;
    const period = periodOf(version);
    if (!this.#first.has(period)) {
      const logged = await this.#search(version, signal);
      this.#first.set(period, this.#first.get(period) ?? logged);
    }
    return this.#first.get(period);
  }

  /** Like `of`, but does not search the audit log, so that the caller need not wait. */
  known(version: KeyVersion): RefusedDecryption | undefined {
    return isSecret(version) ? this.#first.get(periodOf(version)) : undefined;
  }

  async #search(version: KeyVersion, signal: AbortSignal): Promise<RefusedDecryption | undefined> {
    const { reader } = this.#options;
    const key = version.name;
    const scheduledAt = stateStamp(version);
    const uses = { kind: 'key-use', key, isVisible: (entry: Entry) => isInWaitingPeriod(entry, version) };
    let found = await lastEntry(reader, { ...uses, operation: OPERATIONS, reason: REASON }, signal);
    if (isTriedUnnamed(version)) {
      // The index does not tell a mismatch from a match, so this reads the waiting period's checks.
      const checks = { ...uses, operation: 'verify-mac', reason: '', since: scheduledAt };
      found ??= await lastEntry(reader, checks, signal);
    }
    return found && { workload: found.subject, at: found.time, scheduledAt };
  }
}

/** True if, but for its destruction, the version would be tried for a MAC that names no version. */
function isTriedUnnamed({ purpose, compromisedAt }: KeyVersion): boolean {
  return purpose === 'mac' && compromisedAt === '';
}

function periodOf({ id, stateSince }: KeyVersion): string {
  return `${id} ${stateSince}`;
}

function isInWaitingPeriod(entry: Entry, version: KeyVersion): boolean {
  if (!isRefusalOf(entry, version)) return false;
  // The mark does not depend on clocks. Entries without the mark have only their time.
  return entry.detail?.['destructionScheduledAt'] === stateStamp(version) || entry.time >= version.stateSince;
}

function isRefusalOf({ inputs, detail, reason }: Entry, version: KeyVersion): boolean {
  const isMarked = detail?.['destructionScheduledAt'] !== undefined;
  const isMismatch = detail?.['valid'] === false;
  // A search that cannot start with the default version is logged as if the caller had pinned another.
  if (isMarked && isMismatch) return isTriedUnnamed(version);
  if (inputs?.['pinned']) return reason === REASON && inputs['pinned'] === version.version;
  return isTriedUnnamed(version) && (isMismatch || isMarked);
}
