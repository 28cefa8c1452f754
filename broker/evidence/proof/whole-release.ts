/**
 * Decides whether a directory holds exactly the files of one approved checksum list.
 *
 * The list comes only from proofs that have passed the gate. Its names are compared with the files that were found,
 * and are never opened themselves.
 */

import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Manifest } from '../../approvals/request/manifest.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { isPassed, isRefused, type Refused, type Verdict } from './file-verdict.ts';
import { listedNameProblem } from './listed-names.ts';
import { type GatePaths, sidecarPaths, sidecarsOf, withoutSidecars } from './sidecars.ts';

const NO_LIST = 'its votes are for a single file, not for a list (`covers: manifest`)';

export interface FoundRelease {
  /** The regular files, each as `join(directory, its path below the directory)`. */
  readonly files: string[];
  readonly refused: Refused[];
}

/**
 * Returns at least one verdict.
 * @param checkFiles passes each named file through the gate
 * @throws CliError with exit code 2 if an input is unreadable
 */
export async function checkWholeRelease(
  gate: GatePaths,
  directory: string,
  { files, refused }: FoundRelease,
  checkFiles: (names: readonly string[]) => Promise<Verdict[]>,
): Promise<Verdict[]> {
  // Read nothing in that case: a named pipe in the place of a proof would block.
  if (refused.length > 0) return refused;
  const proven = withoutSidecars(gate, files).filter((name) => hasProof(gate, name));
  if (proven.length === 0) {
    throw new CliError(EXIT.usage, `no file in \`${directory}\` has a proof`, {
      advice: 'put FILE.sig and FILE.proof beside each file, or name their directory with --proof-dir',
    });
  }
  const verdicts = await checkFiles(proven);
  const list = mostCitedList(verdicts);
  if (list === undefined) {
    return verdicts.map((one) => (isRefused(one) ? one : { name: one.name, problem: NO_LIST }));
  }
  const misnamed = refuseListedNames(list, directory, new Set(files));
  if (misnamed.length > 0) return misnamed;

  const listed = Map.groupBy(list.names, (name) => join(directory, name));
  const unchecked = new Set(files).difference(new Set(proven));
  // This reports the lost proof of a listed file as an unreadable input.
  verdicts.push(...(await checkFiles([...unchecked.intersection(listed)])));
  const missing = new Set(listed.keys()).difference(new Set(files));
  const extra = withoutInputs(gate, [...unchecked.difference(listed)], [...listed.keys(), ...proven]);
  return [
    ...verdicts.map((one) => compareWithList(one, list, listed.get(one.name) ?? [])),
    ...refuseAll([...missing], 'it is in the approved list, but is missing'),
    ...refuseAll(extra, 'it is not in the approved list'),
  ];
}

function refuseListedNames(list: Manifest, directory: string, files: ReadonlySet<string>): Refused[] {
  return list.names.flatMap((name) => {
    const problem = listedNameProblem(name, files.has(join(directory, name)));
    return problem === undefined ? [] : [{ name, problem }];
  });
}

function hasProof({ cwd, proofDir }: GatePaths, name: string): boolean {
  return existsSync(resolve(cwd, sidecarsOf(name, proofDir).proof));
}

/** Two lists always cause a refusal. The majority only decides which files the refusal names. */
function mostCitedList(verdicts: readonly Verdict[]): Manifest | undefined {
  const cited = verdicts.filter(isPassed).flatMap(({ approved }) => approved.manifest ?? []);
  const groups = [...Map.groupBy(cited, ({ content }) => content.sha256).values()];
  return groups.toSorted((a, b) => b.length - a.length)[0]?.[0];
}

/** `spellings` are the listed names of the file's path. There can be several, such as `a` and `./a`. */
function compareWithList(verdict: Verdict, list: Manifest, spellings: readonly string[]): Verdict {
  if (isRefused(verdict)) return verdict;
  const { name, approved } = verdict;
  if (approved.manifest === undefined) return { name, problem: NO_LIST };
  if (approved.manifest.content.sha256 !== list.content.sha256) {
    return { name, problem: 'its proof cites another list than the rest of the release' };
  }
  if (spellings.length > 0 && spellings.every((one) => approved.names.includes(one))) return verdict;
  return { name, problem: `its content is listed as \`${approved.names[0]}\`, not under this path` };
}

/** Drops the trust file, and the signatures and proofs of `owners`. */
function withoutInputs(gate: GatePaths, names: readonly string[], owners: readonly string[]): string[] {
  const { cwd } = gate;
  const inputs = new Set(owners.flatMap((owner) => sidecarPaths(gate, owner)));
  inputs.add(resolve(cwd, gate.trustFile));
  return names.filter((name) => !inputs.has(resolve(cwd, name)));
}

function refuseAll(names: readonly string[], problem: string): Refused[] {
  return names.map((name) => ({ name, problem }));
}
