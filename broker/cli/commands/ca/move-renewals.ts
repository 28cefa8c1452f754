/** Implements `ca replace --move-renewals`, which lets lines of renewals outlive the old bootstrap root. */

import type { X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { setYamlValue } from '../../../../policy/source/edit.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { decodeForEditing } from '../../../base/decode.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import { asAuthor } from '../../broker-files/policy-edit.ts';
import type { CliContext } from '../../shared/context.ts';
import { abridged, authorityOf, type Survey, unmovedLines } from './remote-holders.ts';

/** Sets the move in lastmile.yaml. Idempotent. An overlay has no `client`, because `kubectl apply` activates it. */
export async function moveRenewals(
  context: CliContext,
  file: string,
  { from, to }: { readonly from: X509Certificate; readonly to: X509Certificate },
  client?: ControlClient,
): Promise<void> {
  const before = await readFile(file);
  let text = decodeForEditing(before, file);
  text = setYamlValue(text, ['renewal', 'move_from'], authorityOf(from));
  text = setYamlValue(text, ['renewal', 'move_to'], authorityOf(to));
  const diff = await client?.admin('DiffConfiguration', { file, content: Buffer.from(text) });
  if (diff?.changes.some(({ key }) => !key.startsWith('renewal.move_'))) {
    throw new CliError(EXIT.failed, `${file} has edits that are not active, so no renewal moves yet`, {
      advice: `review them with ${lastmile`config diff`}, reload or restart the broker, and repeat this command`,
    });
  }
  if (client === undefined) return void (await replaceFile(file, text));
  await asAuthor({ client, context }, { before, after: Buffer.from(text), isConfig: true }, async () => {
    await replaceFile(file, text);
    await client.admin('ReloadConfiguration', {});
  });
}

/** A host learns the new root by renewing, which it cannot do once the broker presents a certificate from that root. */
export function requireMovedLines(
  survey: Survey,
  oldRoots: readonly X509Certificate[],
  next: X509Certificate,
): void {
  const behind = unmovedLines(survey, oldRoots, next);
  if (behind.length === 0) return;
  throw new CliError(
    EXIT.failed,
    `these hosts renew their own certificates, and still depend on the old CA: ${abridged(behind)}`,
    {
      advice:
        'unless the old CA may have leaked, add --move-renewals, and repeat this command when each has renewed and made a request; to lock them out, add --force',
    },
  );
}
