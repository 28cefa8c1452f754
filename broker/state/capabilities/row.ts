/** Defines a row of the table of capabilities. No field is optional, so that an omission does not compile. */

import type { LoadedPolicy } from '../../../policy/load/load.ts';
import type { StateStore } from '../sqlite/database.ts';
import type { KeyVersionRow, StateTime } from '../tables/key-rows.ts';

interface StoredVersion
  extends Pick<KeyVersionRow, 'name' | 'version' | 'purpose' | 'state' | 'rawSigning' | keyof StateTime> {
  readonly algorithms: readonly string[];
  readonly spec: { readonly type: string };
  readonly hold?: string | undefined;
}

/** What a rollback would leave to the previous build. */
export interface StoredData {
  readonly store: StateStore;
  readonly catalog: { all(): readonly StoredVersion[]; readonly logKey?: string | undefined };
  /** Parses the policy, which can take seconds. Undefined if its text is missing. */
  activePolicy(): Promise<LoadedPolicy | undefined>;
}

export interface RollbackRule {
  /** A use `ends` rollback permanently, `blocks` it while the use lasts, leaves it to the `host`, or `warns`. */
  readonly effect: 'ends' | 'blocks' | 'host' | 'warns';
  /** Describes each use and what to do about it, completing "the previous build …". */
  uses(data: StoredData): readonly string[] | Promise<readonly string[]>;
}

export interface CapabilityRow {
  /** Only `every member` includes one that has not finished starting, and whose release is thus unknown. */
  readonly neededBy: 'every member' | 'members that have run' | 'running members' | 'no member';
  /** True if a build without the capability cannot load the policy. That also blocks a rollback. */
  readonly inPolicy: 'never' | ((policy: LoadedPolicy) => boolean);
  readonly rollback: 'stores nothing' | RollbackRule;
}

/** The row of a capability that has a first-use table. An older build cannot open a state with that table. */
export interface RowWithTable extends CapabilityRow {
  readonly neededBy: 'every member';
  readonly rollback: RollbackRule & { readonly effect: 'ends' | 'blocks' };
}
