/** Names a file's sidecars: the signature and the proof that `sign-files` writes and `verify` reads. */

import { basename, join } from 'node:path';
import { readFileBytes } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';

/** The broker's limit. An ML-DSA-87 signature has 4627 bytes. */
const MAX_SIGNATURE_BYTES = 5120;

export interface Sidecars {
  readonly signature: string;
  readonly proof: string;
}

/** Without a directory, the sidecars are beside the file. */
export function sidecarsOf(file: string, directory: string | undefined): Sidecars {
  const stem = directory === undefined ? file : join(directory, basename(file));
  return { signature: `${stem}.sig`, proof: `${stem}.proof` };
}

export function readSignature(context: CliContext, file: string): Promise<Buffer> {
  return readFileBytes(context, file, MAX_SIGNATURE_BYTES);
}
