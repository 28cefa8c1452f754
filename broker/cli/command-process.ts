/** The entry point of every command but `serve`, and of the bundle that the code cache holds. */

import { removeUnfinishedFilesOnSignal } from '../common/fs/unfinished-files.ts';
import { runCli } from './program.ts';

/** Like `runCli`, in a process that runs nothing else. */
export const runAsProcess: typeof runCli = (context, argv) => {
  removeUnfinishedFilesOnSignal();
  return runCli(context, argv);
};
