/** Reads a gate's trust file. */

import { MAX_TRUST_BYTES, parseTrust, type Trust } from '../../evidence/proof/trust-file.ts';
import { readFileBytes } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';

/** @throws CliError with exit code 2 */
export async function readTrust(context: CliContext, file: string): Promise<Trust> {
  return parseTrust(await readFileBytes(context, file, MAX_TRUST_BYTES), file);
}
