/** Builds a receipt for an entry stored outside the broker. It needs only hashes, so pruned entries work too. */

import { OCSF_LINE_START } from '../../../../api/egress/ocsf/event.ts';
import { parseTreeHead } from '../../../../audit/tlog/checkpoint.ts';
import { parseNote } from '../../../../audit/tlog/note.ts';
import { MAX_ENTRY_BYTES } from '../../../../audit/tlog/tile.ts';
import { formatTlogProof } from '../../../../audit/tlog/tlog-proof.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import type { LoggedEntry__Output } from '../../../../proto/gen/lastmile/v1/LoggedEntry.ts';
import { readTextFile } from '../../../input/files.ts';
import { newestCheckpoint } from '../../../input/verifier-key.ts';
import type { CliContext } from '../../../shared/context.ts';

/** Returns the same shape as `Audit.GetEntry`. The caller must verify the receipt. */
export async function withReceipt(
  context: CliContext,
  client: ControlClient,
  file: string,
  leafIndex: number,
): Promise<{ entry: LoggedEntry__Output; receipt: string }> {
  // An entry is one line of UTF-8, so decoding restores its bytes. The limit leaves room for UTF-16.
  const text = await readTextFile(context, file, 2 * MAX_ENTRY_BYTES + 16);
  if (text.trimStart().startsWith(OCSF_LINE_START)) {
    throw new CliError(EXIT.usage, `\`${file}\` is an OCSF event, not an entry`, {
      advice: 'give the text of its `raw_data`, which `jq -r .raw_data` prints',
    });
  }
  const { checkpoint, keyLists } = await newestCheckpoint(client);
  const { treeSize } = parseTreeHead(parseNote(checkpoint).text);
  const { hashes } = await client.audit('GetProof', { leafIndex, treeSize });
  const extra = keyLists.length === 0 ? undefined : Buffer.from(keyLists.join(''));
  return {
    entry: { leafIndex, entry: Buffer.from(text.trim()) },
    receipt: formatTlogProof({ extra, leafIndex, hashes, checkpoint }),
  };
}
