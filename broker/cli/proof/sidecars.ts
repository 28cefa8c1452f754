/** Names a file's sidecars: the signature and the proof that `sign-files` writes and `verify` reads. */

import { basename, join, resolve } from 'node:path';
import { readBinaryFile } from '../input/binary-input.ts';
import type { CliContext } from '../shared/context.ts';

/** The broker's limit. An ML-DSA-87 signature has 4627 bytes. */
export const MAX_SIGNATURE_BYTES = 5120;

export interface Sidecars {
  readonly signature: string;
  readonly proof: string;
}

/** Without a directory, the sidecars are beside the file. */
export function sidecarsOf(file: string, directory: string | undefined): Sidecars {
  const stem = directory === undefined ? file : join(directory, basename(file));
  return { signature: `${stem}.sig`, proof: `${stem}.proof` };
}

/** `dist/*` also matches signatures and proofs. Drops only those that belong to a name that stays. */
export function dropSidecars(
  cwd: string,
  names: readonly string[],
  pathsOf: (name: string) => readonly string[],
): string[] {
  const sidecars = new Set<string>();
  const isSidecar = (name: string): boolean => sidecars.has(resolve(cwd, name));
  for (const name of names.toSorted((a, b) => basename(a).length - basename(b).length)) {
    if (isSidecar(name)) continue;
    for (const path of pathsOf(name)) sidecars.add(resolve(cwd, path));
  }
  return names.filter((name) => !isSidecar(name));
}

export function readSignature(context: CliContext, file: string): Promise<Buffer> {
  return readBinaryFile(context, file, 'signature', MAX_SIGNATURE_BYTES);
}
