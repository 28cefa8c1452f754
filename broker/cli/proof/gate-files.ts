/** Finds and reads the signature and the proof of each file that a gate checks. */

import { realpath } from 'node:fs/promises';
import { resolve } from 'node:path';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { type ApprovedFile, checkRelease, GateRefusal, type Release } from '../../evidence/proof/gate.ts';
import type { Trust } from '../../evidence/proof/trust-file.ts';
import { cannotRead, requireRegularFile } from '../input/files.ts';
import { openRegularFile } from '../input/regular-file.ts';
import type { CliContext } from '../shared/context.ts';
import type { ProofReader } from './proof-reader.ts';
import { dropSidecars, readSignature, type Sidecars, sidecarsOf } from './sidecars.ts';

export interface Gate {
  readonly context: CliContext;
  readonly trust: Trust;
  readonly trustFile: string;
  readonly claims: Release['claims'];
  readonly proofDir: string | undefined;
  readonly proofs: ProofReader;
}

export interface Passed {
  readonly name: string;
  readonly approved: ApprovedFile;
}

export interface Refused {
  readonly name: string;
  readonly problem: string;
}

export type Verdict = Passed | Refused;

export const isPassed = (verdict: Verdict): verdict is Passed => 'approved' in verdict;
export const isRefused = (verdict: Verdict): verdict is Refused => 'problem' in verdict;

/** @throws CliError with exit code 2 if an input is unreadable */
export async function checkContent(
  { context, trust, claims, proofs }: Gate,
  name: string,
  file: Release['file'],
  sidecars: Sidecars,
): Promise<Verdict> {
  const signature = await readSignature(context, sidecars.signature);
  const proof = await proofs.read(context, sidecars.proof);
  try {
    return { name, approved: await checkRelease({ file, signature, proof, claims }, trust) };
  } catch (error) {
    if (error instanceof GateRefusal) return { name, problem: error.message };
    throw error;
  }
}

/** Checks the files in turn, because each proof holds the whole checksum list. */
export async function checkFiles(gate: Gate, names: readonly string[]): Promise<Verdict[]> {
  const verdicts: Verdict[] = [];
  for (const name of names) {
    const sidecars = sidecarsOf(name, gate.proofDir);
    const file = await openRegularFile(gate.context, name);
    try {
      requireRegularFile(gate.context, sidecars.signature);
      requireRegularFile(gate.context, sidecars.proof);
      verdicts.push(await checkContent(gate, name, file, sidecars));
    } finally {
      await file.close();
    }
  }
  return verdicts;
}

/** Returns the absolute paths of a file's signature and proof. */
export function sidecarPaths({ context, proofDir }: Gate, name: string): string[] {
  const { signature, proof } = sidecarsOf(name, proofDir);
  return [signature, proof].map((path) => resolve(context.cwd, path));
}

/** Drops the signatures and proofs that the check of another file reads. */
export function withoutSidecars(gate: Gate, names: readonly string[]): string[] {
  return dropSidecars(gate.context.cwd, names, (name) => sidecarPaths(gate, name));
}

/** @throws CliError with exit code 2 if two names lead to one file, or one leads to none */
export async function requireDistinct(context: CliContext, names: readonly string[]): Promise<void> {
  const seen = new Map<string, string>();
  for (const name of names) {
    if (name === '-') throw new CliError(EXIT.usage, 'standard input (`-`) can only be verified alone');
    const path = await realPathOf(context, name);
    const earlier = seen.get(path);
    if (earlier !== undefined) {
      const alias = earlier === name ? '' : `, also as \`${earlier}\``;
      throw new CliError(EXIT.usage, `\`${name}\` is given twice${alias}`, { advice: 'name each file once' });
    }
    seen.set(path, name);
  }
}

export async function realPathOf(context: CliContext, name: string): Promise<string> {
  try {
    return await realpath(resolve(context.cwd, name));
  } catch (cause) {
    throw cannotRead(name, cause);
  }
}
