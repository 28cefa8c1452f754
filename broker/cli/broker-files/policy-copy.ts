/** Keeps the instance's policy file current where the broker cannot: in a read-only directory, or in an overlay. */

import { lastmile } from '../../base/command-hint.ts';
import { messageOf } from '../../base/unknown.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { readPolicyFile } from '../../server/policy/history.ts';
import type { CliContext } from '../shared/context.ts';
import { type Deployment, isStoredPolicy } from './deployment.ts';

/** Call it once `content` is active. The change has been made, so a failure only warns. */
export async function updatePolicyFile(
  { client, context }: { readonly client: ControlClient; readonly context: CliContext },
  { config, remote }: Deployment,
  content: Buffer,
): Promise<void> {
  if (remote) return;
  const file = config.policy;
  const problem = await replaceStored(client, file, content).catch(messageOf);
  if (problem === undefined) return;
  context.warn?.(
    `${file} lacks this change, because ${problem}: before you edit or deploy that file, run ${lastmile`policy show --out ${file}`}`,
  );
}

/** Returns why the file was not replaced, or undefined. */
async function replaceStored(
  client: ControlClient,
  file: string,
  content: Buffer,
): Promise<string | undefined> {
  const current = await readPolicyFile(file);
  if (current.equals(content)) return undefined;
  if (!(await isStoredPolicy(client, current))) return 'it has other edits';
  if (!(await replaceFile(file, content, { expected: current }))) return 'it changed meanwhile';
  await reportCaughtUp(client);
  return undefined;
}

/** GetPolicy makes the broker look at a lagging file, so that even an immediate revert counts. Its watcher is the fallback. */
export async function reportCaughtUp(client: ControlClient): Promise<void> {
  await Promise.allSettled([client.admin('GetPolicy', {})]);
}
