/** Tells the broker who edits its policy file or its lastmile.yaml, so that the change has an author. */

import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { policyHash } from '../../server/policy/history.ts';
import type { CliContext } from '../shared/context.ts';

interface Edit {
  readonly before: Uint8Array;
  readonly after: Uint8Array;
  /** True for lastmile.yaml. By default, the edit is one of the policy file. */
  readonly isConfig?: boolean;
}

/**
 * Announces the edit before `write` makes it, because the file watcher may activate it at once. A failed announcement
 * does not stop the edit, which may be urgent.
 */
export async function asAuthor<T>(
  { client, context }: { readonly client: ControlClient; readonly context: CliContext },
  { before, after, isConfig }: Edit,
  write: () => Promise<T>,
): Promise<T> {
  const edit = { before: policyHash(before), after: policyHash(after) };
  if (edit.before === edit.after) return write();
  const announce = (sent: typeof edit & { withdrawn?: boolean }) =>
    client.admin('GetPolicy', isConfig ? { configEdit: sent } : { edit: sent });
  const { editRefusal } = await announce(edit).catch((error: unknown) => {
    if (!(error instanceof LastmileError)) throw error;
    return { editRefusal: error.message };
  });
  if (editRefusal) context.warn?.(`the audit log may not name you as this change's author: ${editRefusal}`);
  try {
    return await write();
  } catch (error) {
    // After a timeout the file keeps the edit. Otherwise, somebody else may make the same one.
    const isKept = error instanceof LastmileError && error.performed !== 'no';
    if (!isKept) {
      await Promise.allSettled([announce({ ...edit, withdrawn: true })]);
    }
    throw error;
  }
}

export async function replaceUnchanged(file: string, expected: Buffer, content: Buffer): Promise<void> {
  if (await replaceFile(file, content, { expected })) return;
  throw new CliError(EXIT.failed, `${file} changed while this command ran: repeat the command`);
}
