/** The process environment of a `lastmile` command. */

import type { Readable, Writable } from 'node:stream';
import type { Command } from 'commander';
import type { connectControl, ResponseObserver } from '../../client/control-client.ts';
import type { Omission } from '../../evidence/shared/omissions.ts';
import type { Confirmation__Output } from '../../proto/gen/lastmile/v1/Confirmation.ts';
import type { OutputGuard } from './output-guard.ts';

export interface CliContext {
  readonly stdout: Writable & { readonly isTTY?: boolean; readonly columns?: number; readonly rows?: number };
  readonly stderr: Writable & { readonly isTTY?: boolean; readonly columns?: number };
  /** Waits for all writes to both streams, and returns the first failure other than a closed pipe. */
  readonly flushOutput?: () => Promise<Error | undefined>;
  readonly stdin: Readable & { readonly isTTY?: boolean };
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly cwd: string;
  /** True if `stderr` is systemd's journal. */
  readonly isJournal?: boolean;
  /** Replaces the gRPC connection to a control listener, as the simulator does. */
  readonly connectControl?: typeof connectControl;
  /** Set by `runCli`. Receives the list of cluster brokers that have applied a change. */
  readonly onConfirmation?: (confirmation: Confirmation__Output) => void;
  /** Set by `runCli`. Receives the reason why a broker's response may be incomplete. */
  readonly onCaveat?: (caveat: string) => void;
  /** Receives the warning of a broker that answers without its cluster's database. */
  readonly onStaleness?: (warning: string) => void;
  /** Set by `runCli`. Prints a warning on standard error, once; with `--json`, under `warnings` when the command ends. */
  readonly warn?: (warning: string) => void;
  /** Set by the runner. Adds to what the result leaves out, and replaces an earlier omission of the same things. */
  readonly omit?: (omission: Omission) => void;
  /** Set by the runner. Reports to `omit` the responses that a broker cut short. */
  readonly onResponse?: ResponseObserver | undefined;
  /** Set by `runCli`. Reports on standard error what a JSON array, which can get no new key, leaves out. */
  readonly onOmissions?: (omissions: readonly Omission[]) => void;
  /** Set by `runCli`. Tells a terminal how far a long command is; progress.ts lists those commands. */
  readonly onProgress?: (detail: string) => void;
  /** Set by `runCli`, with the files of the command line. Add the files that it does not name before any request. */
  readonly outputs?: OutputGuard;
}

/** What a top-level command may need in order to define itself. */
export interface Invocation {
  /** The word after the command's name. Undefined if the whole program is built. */
  readonly typed: string | undefined;
  readonly wholeProgram: () => Promise<Command>;
}
