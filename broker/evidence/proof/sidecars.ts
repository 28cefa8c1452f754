/** Names a file's sidecars: the signature and the proof that `sign-files` writes and `verify` reads. */

import { basename, join, resolve } from 'node:path';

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

/** Where a gate's inputs are. Relative paths start at `cwd`. */
export interface GatePaths {
  readonly cwd: string;
  readonly trustFile: string;
  readonly proofDir: string | undefined;
}

/** Returns the absolute paths of a file's signature and proof. */
export function sidecarPaths({ cwd, proofDir }: GatePaths, name: string): string[] {
  const { signature, proof } = sidecarsOf(name, proofDir);
  return [signature, proof].map((path) => resolve(cwd, path));
}

/** Drops the signatures and proofs that the check of another file reads. */
export function withoutSidecars(gate: GatePaths, names: readonly string[]): string[] {
  return dropSidecars(gate.cwd, names, (name) => sidecarPaths(gate, name));
}
