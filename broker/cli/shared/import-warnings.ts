/** Warns about the ways in which an imported key is less protected than one that the broker created. */

import { commandName } from '../../base/command-hint.ts';
import type { KeyVersion__Output } from '../../proto/gen/lastmile/v1/KeyVersion.ts';
import type { CliContext } from './context.ts';
import { printable, write } from './output.ts';

export async function warnAboutImport(
  { stderr }: CliContext,
  version: KeyVersion__Output | null | undefined,
): Promise<void> {
  if (!version) return;
  if (version.onceExtractable)
    await write(
      stderr,
      `warning: ${printable(version.key)} was once extractable or readable, or its token cannot rule that out, so a copy may exist elsewhere. Rotate it unless you can account for every copy.\n`,
    );
  if (version.purpose === 'encrypt')
    await write(
      stderr,
      `note: ${commandName(`decrypt --raw --key-version ${version.version}`)} reads existing ${version.algorithms.includes('A256GCM') ? 'AES-GCM' : 'RSA-OAEP-256'} data of ${printable(version.key)}. Data in other modes, such as CBC or PKCS#1 v1.5, stays unreadable through Lastmile.\n`,
    );
  const risky = version.extraUsages.filter((usage) => ['wrap', 'unwrap', 'derive'].includes(usage));
  if (risky.length > 0)
    await write(
      stderr,
      `warning: anyone with the token's PIN can still ${risky.join(', ')} with ${printable(version.key)}, which can expose key material. Rotate it once no other application needs it.\n`,
    );
}
