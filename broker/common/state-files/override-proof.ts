/**
 * Proves access to a broker's host, for one policy change. The proof is an empty file in the state directory, where no
 * RPC creates a file with a chosen name. Its name depends on a secret, so a leftover is useless to anybody else.
 */

import { hash, randomUUID } from 'node:crypto';
import { rm, unlink, writeFile } from 'node:fs/promises';
import { statePath } from './names.ts';

/** The hashes of the active policy and of its replacement. */
interface Change {
  readonly before: string;
  readonly after: string;
}

/** Calls `use` with the secret for `ActivatePolicyRequest.override`. @throws if the directory is missing or closed */
export async function withOverrideProof<T>(
  stateDirectory: string,
  change: Change,
  use: (secret: string) => Promise<T>,
): Promise<T> {
  const secret = randomUUID();
  const path = proofPath(stateDirectory, change, secret);
  await writeFile(path, '', { flag: 'wx', mode: 0o600 });
  try {
    return await use(secret);
  } finally {
    await rm(path, { force: true });
  }
}

/** Deletes the proof, so that it works once. Returns false if there is none. */
export async function takeOverrideProof(
  stateDirectory: string,
  change: Change,
  secret: string,
): Promise<boolean> {
  try {
    await unlink(proofPath(stateDirectory, change, secret));
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
    throw error;
  }
}

function proofPath(stateDirectory: string, { before, after }: Change, secret: string): string {
  return statePath(stateDirectory, 'overrideProof', hash('sha256', `${before} ${after} ${secret}`));
}
