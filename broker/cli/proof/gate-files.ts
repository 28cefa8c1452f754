/** Finds and reads the signature and the proof of each file that a gate checks. */

import { realpath } from 'node:fs/promises';
import { resolve } from 'node:path';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { judgeFile, type Verdict } from '../../evidence/proof/file-verdict.ts';
import type { Release } from '../../evidence/proof/gate.ts';
import { type GatePaths, type Sidecars, sidecarsOf } from '../../evidence/proof/sidecars.ts';
import type { Trust } from '../../evidence/proof/trust-file.ts';
import { cannotRead, requireRegularFile } from '../input/files.ts';
import { openRegularFile } from '../input/regular-file.ts';
import type { CliContext } from '../shared/context.ts';
import type { ProofReader } from './proof-reader.ts';
import { readSignature } from './signature-form.ts';

export interface Gate extends GatePaths {
  readonly context: CliContext;
  readonly trust: Trust;
  readonly claims: Release['claims'];
  readonly proofs: ProofReader;
}

/** @throws CliError with exit code 2 if an input is unreadable */
export async function checkContent(
  { context, trust, claims, proofs }: Gate,
  name: string,
  file: Release['file'],
  sidecars: Sidecars,
): Promise<Verdict> {
  const signature = await readSignature(context, sidecars.signature);
  const proof = await proofs.read(context, sidecars.proof);
  return await judgeFile(name, { file, signature, proof, claims }, trust);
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
