/** Defines the two-phase reload of lastmile.yaml, in which either every component applies a change or none does. */

import type { LastmileConfig } from './config.ts';

export interface ReloadableComponent {
  /** Returns the reasons to reject `next`. Must not access the files it names, since `config diff` callers supply it. */
  objections?(next: LastmileConfig): Promise<readonly string[]>;
  /** Performs every step that can fail, and throws to reject `next`. Returns undefined if unaffected. */
  prepare(next: LastmileConfig, before: LastmileConfig): Promise<PreparedReload | undefined>;
  /** Lists settings that the component reverted by itself. If there are any, `reload` retries an unchanged file. */
  revertedSettings?(current: LastmileConfig): readonly string[];
}

export interface PreparedReload {
  /** Rechecks what may have changed since `prepare`, and throws to reject. Runs in the same tick as `commit`. */
  check?(): void;
  /** Applies the change before its first `await`. The result settles when child processes have applied it too. */
  commit(): unknown;
  /** Called instead of `commit` if the reload is rejected. */
  undo?(): unknown;
}
