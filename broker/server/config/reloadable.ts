/**
 * Defines the two-phase protocol for reloading lastmile.yaml, so that either every component applies a change or none
 * does.
 */

import type { LastmileConfig } from './config.ts';

/** A component that depends on reloadable keys of lastmile.yaml. */
export interface ReloadableComponent {
  /**
   * Returns the reasons to reject `next`. Must not access files that `next` names, because a caller of `config diff`
   * may have supplied it.
   */
  objections?(next: LastmileConfig): Promise<readonly string[]>;
  /**
   * Performs every step that can fail. Returns undefined if this component is unaffected.
   * @throws Error with the reason to reject `next`
   */
  prepare(next: LastmileConfig, before: LastmileConfig): Promise<PreparedReload | undefined>;
  /**
   * Lists the settings of `current` that the component has reverted by itself. If there are any, `reload` retries even
   * an unchanged file.
   */
  revertedSettings?(current: LastmileConfig): readonly string[];
}

export interface PreparedReload {
  /**
   * Rechecks conditions that may have changed while later components prepared, and throws to reject the reload. Runs in
   * the same event-loop turn as `commit`.
   */
  check?(): void;
  /** Applies the change before its first `await`. The result settles when child processes have applied it too. */
  commit(): unknown;
  /** Called instead of `commit` if the reload is rejected. */
  undo?(): unknown;
}
