/** Finds the decryptions that this broker refused to permitted callers while their key version awaited destruction. */

import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import type { RefusedDecryption } from '../../state/tables/destruction-marks.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';

interface RefusedDecryptionsOptions {
  readonly catalog: Pick<KeyCatalog, 'find'>;
  readonly reader: Pick<LogReader, 'queryPage'>;
  readonly clock: { readonly now: () => number };
}

const OPERATIONS = ['decrypt', 'decrypt-raw', 're-encrypt'];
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
    const { catalog, clock } = this.#options;
    if (draft.reason !== REASON) return undefined;
    if (!OPERATIONS.includes(draft.operation)) return undefined;
    const version = catalog.find(draft.key ?? '', Number(draft.inputs?.['pinned'] ?? 0));
    if (version?.state !== 'destroy-scheduled') return undefined;
    if (this.#first.get(periodOf(version)) !== undefined) return undefined;
    const scheduledAt = version.stateSince;
    const at = new Date(clock.now()).toISOString();
    this.#first.set(periodOf(version), { workload: draft.subject, at, scheduledAt });
    this.onFirst();
    return { ...draft, detail: { ...draft.detail, destructionScheduledAt: scheduledAt } };
  }

  /** Returns a refusal of the version's current waiting period, if there was one. @throws errors from the audit log */
  async of(version: KeyVersion, signal: AbortSignal): Promise<RefusedDecryption | undefined> {
    if (version.purpose !== 'encrypt') return undefined;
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
    return version.purpose === 'encrypt' ? this.#first.get(periodOf(version)) : undefined;
  }

  async #search(version: KeyVersion, signal: AbortSignal): Promise<RefusedDecryption | undefined> {
    const filter = { kind: 'key-use', key: version.name, operation: OPERATIONS, reason: REASON, limit: 1 };
    const isVisible = (entry: Entry): boolean => isInWaitingPeriod(entry, version);
    let before: number | undefined;
    do {
      const page = await this.#options.reader.queryPage({ ...filter, isVisible, before }, signal);
      const found = page.entries[0]?.entry;
      if (found !== undefined) {
        return { workload: found.subject, at: found.time, scheduledAt: version.stateSince };
      }
      before = page.continueBefore;
    } while (before !== undefined);
    return undefined;
  }
}

function periodOf({ id, stateSince }: KeyVersion): string {
  return `${id} ${stateSince}`;
}

function isInWaitingPeriod({ inputs, detail, time }: Entry, { version, stateSince }: KeyVersion): boolean {
  if (inputs?.['pinned'] !== version) return false;
  // The mark does not depend on clocks. Entries of releases before 0.6.0 have only their time.
  return detail?.['destructionScheduledAt'] === stateSince || time >= stateSince;
}
