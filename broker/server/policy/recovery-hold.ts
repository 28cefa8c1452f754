/**
 * Keeps a stale policy file from undoing policy changes. A recovery or an activation through the API begins the hold,
 * which lasts until the file has the active policy. Meanwhile only the API brings a held policy back, or an edit of one.
 */

import { basename, join } from 'node:path';
import type { z } from 'zod';
import { lastmile } from '../../base/command-hint.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { loadStateFile } from '../../common/state-files/load.ts';
import type { RECOVERY_HOLD } from '../../common/state-files/schemas.ts';
import { STATE_FILES } from '../../common/state-files/table.ts';
import { StateError } from '../../state/sqlite/database.ts';

type HoldRecord = Omit<z.infer<typeof RECOVERY_HOLD>, 'earlier'> & { readonly earlier: readonly string[] };

/** Each costs a parse of the whole policy. */
const MAX_LATEST_ORIGINS = 4;

/** All policies are named by hash. Changes are durable on return, and must not run concurrently. */
export class RecoveryHold {
  readonly #path: string;
  #record: HoldRecord;

  private constructor(path: string, record: HoldRecord) {
    this.#path = path;
    this.#record = record;
  }

  /** @param directory holds the stored policies @throws StateError if the record is unreadable */
  static async open(directory: string): Promise<RecoveryHold> {
    const file = STATE_FILES.recoveryHold;
    const path = join(directory, basename(file.name));
    return new RecoveryHold(path, await loadStateFile(file, path, { errorClass: StateError }));
  }

  get isOn(): boolean {
    return this.#record.isOn;
  }

  get isAfterRecovery(): boolean {
    return this.isOn && !this.#record.isByActivation;
  }

  /** The hash of a file that is stale by an operator's choice, and so raises no alarm. */
  get dismissed(): string | undefined {
    return this.#record.dismissed;
  }

  /** True if a file with the policy `file` must not replace `active`. */
  holds(file: string, active: string): boolean {
    if (!this.isOn) return false;
    if (file === active) return false;
    if (file === this.latest(active)) return false;
    const { earlier, replaced = [], dismissed } = this.#record;
    if (this.isAfterRecovery) return earlier.includes(file);
    return file === dismissed || replaced.includes(file);
  }

  /**
   * Returns the superseded policies from which an edited `file` may have been made: the first one, and the latest ones.
   * A file from any other lacks the latest changes too, unless those cancel out.
   */
  staleOrigins(file: string, active: string): readonly string[] {
    if (file === active || file === this.latest(active)) return [];
    const { replaced = [] } = this.#record;
    return [...replaced.slice(0, 1), ...replaced.slice(1).slice(-MAX_LATEST_ORIGINS)];
  }

  /** Records that the file has a held policy, so that an edit of that is held too. */
  async noteStale(file: string): Promise<void> {
    const { replaced = [] } = this.#record;
    if (!replaced.includes(file)) await this.#store({ ...this.#record, replaced: [...replaced, file] });
  }

  /** Returns the policy that should be active, which is `active` itself unless that is a fallback. */
  latest(active: string): string {
    const { fallback } = this.#record;
    return fallback?.active === active ? fallback.latest : active;
  }

  /** Inherits only `earlier`, which can only restrict, because a backup's copy of the record is unsigned. */
  begin(found: readonly string[], active: string, latest: string): Promise<void> {
    const earlier = [...new Set([...this.#record.earlier, ...found])];
    return this.#store({ isOn: true, earlier, fallback: latest === active ? undefined : { active, latest } });
  }

  /**
   * Call it before the API replaces `active`, so that no crash can leave `file` to undo that. `earlier` gets both,
   * because the previous release holds only those.
   */
  async dismiss(file: string, active: string): Promise<void> {
    const { earlier, replaced = [] } = this.#record;
    await this.#store({
      ...this.#record,
      isOn: true,
      isByActivation: !this.isAfterRecovery,
      earlier: [...new Set([...earlier, file, active])],
      replaced: [...new Set([...replaced, active])],
      dismissed: file,
    });
  }

  /** Records that an operator has chosen the active policy. */
  async decide(): Promise<void> {
    if (this.#record.fallback) await this.#store({ ...this.#record, fallback: undefined });
  }

  /** Call it when the file has `active`. A fallback still awaits its decision. */
  async end(active: string): Promise<void> {
    if (!this.isOn) return;
    if (this.latest(active) !== active) return;
    await this.#store({ isOn: false, earlier: this.#record.earlier });
  }

  async #store(record: HoldRecord): Promise<void> {
    await replaceFile(this.#path, `${JSON.stringify(record)}\n`);
    this.#record = record;
  }
}

const activation = (hash: string): string => lastmile`policy activate --hash ${hash} --reason '…'`;

export function heldFileMessage(file: string, active: string, isGoverned: boolean): string {
  const approval = isGoverned ? `${lastmile`policy propose --reason '…'`} and, once it is approved, ` : '';
  return [
    'the policy file has a policy that was superseded',
    `to keep the stored policy, run ${activation(active)}`,
    `to return to the file's policy, run ${approval}${activation(file)}`,
  ].join('\n');
}

export function outdatedFileMessage(path: string): string {
  return [
    'the policy file is outdated: it lacks a change that was made since it last had the active policy',
    `to make your edits again in the active policy, run ${lastmile`policy show --out ${path}`}`,
    `to undo that change on purpose, run ${lastmile`policy apply ${path} --reason '…'`}`,
  ].join('\n');
}

export function nothingToServeError(path: string, latest: string): StateError {
  return new StateError(
    `${path} has a policy that was superseded, and no stored policy is active: put the text of ${latest} into that file (the policies directory of the state or of a backup may have it), or add a comment to the file to activate its old rules deliberately`,
  );
}
