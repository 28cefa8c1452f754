/** Ends a command without waiting for a name server. */

import { existsSync } from 'node:fs';
import { standardError, standardOutput } from '../common/fs/standard-streams.ts';

const SHELL = '/bin/sh';

/**
 * Exits with `process.exitCode`. `process.exit` waits for each running `getaddrinfo`, which cannot be cancelled, so a
 * shell replaces the process while one runs.
 */
export function exitNow(): never {
  const isResolving = process.getActiveResourcesInfo().includes('GetAddrInfoReqWrap');
  // As the last listener, it follows the clean-up of the others.
  if (isResolving && existsSync(SHELL)) process.once('exit', exitThroughShell);
  process.exit();
}

function exitThroughShell(code: number): void {
  // An ordinary exit does this too, for the programs that share these pipes.
  for (const stream of [process.stdin, standardOutput().stream, standardError().stream]) {
    (stream as { _handle?: { setBlocking?(isBlocking: boolean): void } })._handle?.setBlocking?.(true);
  }
  process.execve?.(SHELL, [SHELL, '-c', `exit ${code}`], {});
}
