/** How a part of the broker takes a changed lastmile.yaml: in two steps, so that all parts take it or none does. */

import type { LastmileConfig } from './config.ts';

/** A part of the broker that goes by keys of lastmile.yaml which change live. */
export interface ConfigPart {
  /** Why `next` is refused. It may come from a caller of `config diff`: no file that it names is looked at. */
  objections?(next: LastmileConfig): Promise<readonly string[]>;
  /** Does all that can fail. Undefined: nothing changes for this part. @throws Error that says why `next` is refused */
  prepare(next: LastmileConfig, before: LastmileConfig): Promise<Prepared | undefined>;
  /** Where the part has fallen back from `current` by itself. `reload` then tries again, though the file is the same. */
  lapses?(current: LastmileConfig): readonly string[];
}

export interface Prepared {
  /** Checks again what can change while later parts prepare, in the same turn of the event loop as `commit`. @throws */
  check?(): void;
  /** Switches before it first waits. What it returns settles when child processes have followed. */
  commit(): unknown;
  /** Instead of `commit`, when another part refuses. */
  undo?(): unknown;
}
