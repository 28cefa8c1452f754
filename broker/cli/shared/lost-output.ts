/** Turns output that could not be written into a command's failure. */

import { constants } from 'node:os';
import { CommanderError } from 'commander';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { describeLostOutput, isOutputError } from '../../common/fs/standard-streams.ts';
import type { CliContext } from './context.ts';

const NO_ROOM = [constants.errno.ENOSPC, constants.errno.EDQUOT, constants.errno.EFBIG];

/** Also covers the writes that nobody awaited. @throws CliError */
export async function requireWritten(context: CliContext): Promise<void> {
  const lost = await context.flushOutput?.();
  if (lost !== undefined) throw new CliError(EXIT.failed, lost.message, { cause: lost });
}

/** Returns the error to report for a command that threw `error`. A failure that has a cause of its own keeps it. */
export async function withLostOutput(context: CliContext, error: unknown): Promise<unknown> {
  const lost = await context.flushOutput?.();
  if (lost !== undefined && (isHelp(error) || isOutputError(error) || error === lost.cause)) {
    return new CliError(EXIT.failed, lost.message, { cause: lost });
  }
  if (!isFailedFileWrite(error)) return error;
  const target = error.path === undefined ? 'a file' : `\`${error.path}\``;
  return new CliError(EXIT.failed, describeLostOutput(target, error), { cause: error });
}

/** Lets urgent work continue after its report could not be written. The command still fails when it ends. */
export function continueIfOutputLost(error: unknown): void {
  if (!isOutputError(error)) throw error;
}

/** commander throws after it has printed the help or the version. */
function isHelp(error: unknown): boolean {
  return error instanceof CommanderError && error.exitCode === 0;
}

function isFailedFileWrite(error: unknown): error is NodeJS.ErrnoException {
  if (!(error instanceof Error)) return false;
  const { syscall, errno = 0 } = error as NodeJS.ErrnoException;
  return syscall !== undefined && NO_ROOM.includes(-errno);
}
