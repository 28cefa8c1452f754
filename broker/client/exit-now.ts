/** Ends a command without waiting for a name server. */

import { exitWithoutThreads } from '../common/fs/standard-streams.ts';

/** Exits with `process.exitCode`. `process.exit` alone waits for each running `getaddrinfo`, which cannot be cancelled. */
export function exitNow(): never {
  const isResolving = process.getActiveResourcesInfo().includes('GetAddrInfoReqWrap');
  // As the last listener, it follows the clean-up of the others.
  if (isResolving) process.once('exit', exitWithoutThreads);
  process.exit();
}
