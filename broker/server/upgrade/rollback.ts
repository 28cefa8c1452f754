/** Determines whether the previous build can still read the state and the audit log after this one writes them. */

import { statePath } from '../../common/state-files/names.ts';
import type { RollbackRule, StoredData } from '../../state/capabilities/row.ts';
import {
  announcedNames,
  CAPABILITY_NAMES,
  type Capability,
  isAnnounced,
  isInPolicy,
  rowOf,
} from '../../state/capabilities/table.ts';
import { STATE_SCHEMA } from '../../state/sqlite/database.ts';
import { checkLogFormat } from './log-format.ts';
import type { Offer } from './messages.ts';

type Offered = Pick<Offer, 'stateSchema' | 'stateDirectory' | 'logDirectory'>;

/** Tells the next broker what a rollback to this build may leave behind. */
export function offeredFeatures(): Offer['features'] {
  return announcedNames();
}

/**
 * Parses each active policy once. `lastmile upgrade` asks for the rollback's problems five times a second, and parses
 * that outlasted its deadline would pile up until none finished in time.
 */
export function parsedOnce(
  activeHash: () => string,
  parse: (hash: string) => ReturnType<StoredData['activePolicy']>,
): StoredData['activePolicy'] {
  let last: { readonly hash: string; readonly policy: ReturnType<typeof parse> } | undefined;
  return async () => {
    const hash = activeHash();
    if (last?.hash !== hash) last = { hash, policy: parse(hash) };
    const own = last;
    const policy = await own.policy.catch(() => undefined);
    // A text that is missing or unreadable may return.
    if (policy === undefined && last === own) last = undefined;
    return await own.policy;
  };
}

/** The build that this one replaced. */
export class RollbackTarget {
  readonly #lacking: readonly Capability[];

  constructor({ features }: Pick<Offer, 'features'>) {
    this.#lacking = CAPABILITY_NAMES.filter((name) => !isAnnounced(name, features));
  }

  /** Describes the uses of capabilities that the build lacks, and that have this effect on a rollback. */
  async problems(effect: RollbackRule['effect'], data: StoredData): Promise<string[]> {
    const rules = this.#lacking
      .map((name) => rowOf(name).rollback)
      .filter((rule) => rule !== 'stores nothing')
      .filter((rule) => rule.effect === effect);
    // A rule that threw synchronously would leave the rejections of the earlier ones unhandled.
    const uses = await Promise.all(rules.map((rule) => Promise.try(() => rule.uses(data))));
    if (effect === 'blocks') uses.push(await this.#unknownTerms(data));
    return [...new Set(uses.flat())].map((use) => `the previous build ${use}`);
  }

  async #unknownTerms(data: StoredData): Promise<string[]> {
    if (this.#lacking.length === 0) return [];
    const policy = await data.activePolicy();
    // The previous build still refuses to take over with a policy that it cannot load.
    if (policy === undefined) return [];
    return this.#lacking
      .filter((name) => isInPolicy(name, policy))
      .map((name) => `cannot load a policy with \`${name}\`: activate one without it first`);
  }
}

/** Returns the path at which a schema-changing upgrade saves the unmigrated state. */
export function preMigrationStatePath({ stateDirectory, stateSchema }: Offered): string {
  return statePath(stateDirectory, 'preMigrationCopy', stateSchema);
}

/**
 * Call this before taking the lock, while the log's `format` file is still the previous build's. Returns an empty
 * string if a rollback is possible. @throws AuditError if this build cannot read the log
 */
export async function rollbackBlocker(offer: Offered): Promise<string> {
  if (!(await checkLogFormat(offer.logDirectory)))
    return 'the previous build cannot read the log, which now has a newer format: stay on this build or a later one';
  if (offer.stateSchema < STATE_SCHEMA) {
    return `the previous build cannot read the state any more: to roll back, stop the broker and replace state.db with ${preMigrationStatePath(offer)} (docs/reference/live-upgrade.md#after-a-schema-change)`;
  }
  return '';
}
