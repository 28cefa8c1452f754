/** Implements `lastmile verify --trust` for a file, a digest, several files or a whole release. */

import type { Command } from 'commander';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { inputName } from '../../common/text/input-name.ts';
import { isPassed, isRefused, type Verdict } from '../../evidence/proof/file-verdict.ts';
import { formatDigest, parseGivenDigest } from '../../evidence/proof/given-digest.ts';
import { nameProblem, requireReleaseClaim } from '../../evidence/proof/intended-file.ts';
import { type Sidecars, sidecarsOf, withoutSidecars } from '../../evidence/proof/sidecars.ts';
import { checkWholeRelease } from '../../evidence/proof/whole-release.ts';
import { openInput, requireRegularFile } from '../input/files.ts';
import type { Answer } from '../runner/answer.ts';
import type { CliContext } from '../shared/context.ts';
import { rejectUnusedOptions } from '../shared/unused-options.ts';
import { answerForMany, answerForOne } from './gate-answer.ts';
import { checkContent, checkFiles, type Gate, requireDistinct } from './gate-files.ts';
import { ProofReader } from './proof-reader.ts';
import { readTrust } from './read-trust.ts';
import { findRelease } from './release-directory.ts';

interface GateInput {
  readonly key: string;
  readonly files: readonly string[];
  readonly trust: string;
  readonly byDigest?: string | undefined;
  readonly release?: string | undefined;
  readonly signature?: string | undefined;
  readonly proof?: string | undefined;
  readonly proofDir?: string | undefined;
  /** `NAME=VALUE` pairs. */
  readonly claim: readonly string[];
  readonly anyRelease?: boolean | undefined;
}

/** Matches standard input, and the pipe that a shell passes for `<(…)`. */
const NAMELESS = /^(?:-|\/dev\/stdin|\/(?:dev|proc\/self)\/fd\/\d+)$/;

/** The verdict is exit code 4 if the gate refuses. @throws CliError with exit code 2 if an input is unreadable */
export async function verifyOffline(
  context: CliContext,
  input: GateInput,
  command: Command,
): Promise<Answer> {
  const { byDigest: reference, release: directory } = input;
  if (reference !== undefined) {
    rejectUnusedOptions(command, ['release', 'proofDir'], '--by-digest checks one digest');
    return await verifyDigest(context, input, reference);
  }
  if (directory === undefined && input.files.length <= 1) return await verifyFile(context, input);
  if (directory === '') throw new CliError(EXIT.usage, '--release needs a directory, but its value is empty');
  await requireDistinct(context, input.files);
  rejectUnusedOptions(command, ['signature', 'proof'], 'each file has its own, beside it or in --proof-dir');
  const gate = await openGate(context, input);
  const files = withoutSidecars(gate, input.files);
  const sidecars = [...new Set(input.files).difference(new Set(files))];
  if (directory === undefined) {
    const verdicts = (await checkFiles(gate, files)).map(withNameChecked);
    requireExpectedRelease(gate, input, verdicts);
    return answerForMany(input.key, verdicts, sidecars);
  }
  const found = await findRelease(context, directory, input.files);
  const verdicts = await checkWholeRelease(gate, directory, found, (names) => checkFiles(gate, names));
  requireExpectedRelease(gate, input, verdicts);
  return answerForMany(input.key, verdicts, sidecars, directory);
}

async function verifyDigest(context: CliContext, input: GateInput, reference: string): Promise<Answer> {
  const digest = parseGivenDigest(reference);
  if (input.files.length > 0) throw new CliError(EXIT.usage, 'give either a file or --by-digest, not both');
  const sidecars = requireSidecars(input, '--by-digest needs --signature and --proof');
  const gate = await openGate(context, input);
  const verdict = await checkContent(gate, reference, digest, sidecars);
  requireExpectedRelease(gate, input, [verdict]);
  return answerForOne(input.key, verdict, formatDigest(digest));
}

async function verifyFile(context: CliContext, input: GateInput): Promise<Answer> {
  const [file = '-'] = input.files;
  const usual = file === '-' ? undefined : sidecarsOf(file, input.proofDir);
  const sidecars = requireSidecars(
    { signature: input.signature ?? usual?.signature, proof: input.proof ?? usual?.proof },
    'name the key and the file, or give --signature and --proof for standard input',
  );
  const gate = await openGate(context, input);
  // A download can hold a pipe. Read one only where the command line names it, as it does with `<(…)`.
  if (input.signature === undefined) requireRegularFile(context, sidecars.signature);
  if (input.proof === undefined) requireRegularFile(context, sidecars.proof);
  if (file !== '-' && (input.signature === undefined || input.proof === undefined)) {
    requireRegularFile(context, file);
  }
  const content = await checkContent(gate, inputName(file), openInput(context, file), sidecars);
  const verdict = NAMELESS.test(file) ? content : withNameChecked(content);
  requireExpectedRelease(gate, input, [verdict]);
  return answerForOne(input.key, verdict);
}

function withNameChecked(verdict: Verdict): Verdict {
  if (isRefused(verdict)) return verdict;
  const problem = nameProblem(verdict.approved, verdict.name);
  return problem === undefined ? verdict : { name: verdict.name, problem };
}

/** A refusal is the more urgent answer. @throws CliError with exit code 2 */
function requireExpectedRelease(gate: Gate, { anyRelease }: GateInput, verdicts: readonly Verdict[]): void {
  if (anyRelease === true || !verdicts.every(isPassed)) return;
  for (const { approved } of verdicts) requireReleaseClaim(approved, gate.claims);
}

function requireSidecars(
  { signature, proof }: Pick<GateInput, 'signature' | 'proof'>,
  message: string,
): Sidecars {
  if (signature === undefined || proof === undefined) throw new CliError(EXIT.usage, message);
  return { signature, proof };
}

async function openGate(
  context: CliContext,
  { key, trust: trustFile, claim, proofDir }: GateInput,
): Promise<Gate> {
  const claims = claim.map(parseClaim);
  const trust = await readTrust(context, trustFile);
  if (trust.key !== key) {
    throw new CliError(
      EXIT.usage,
      `\`${trustFile}\` is the trust file of \`${trust.key}\`, not of \`${key}\``,
    );
  }
  return { context, cwd: context.cwd, trust, trustFile, claims, proofDir, proofs: new ProofReader() };
}

function parseClaim(text: string): [string, string] {
  const at = text.indexOf('=');
  if (at < 1) throw new CliError(EXIT.usage, `--claim takes NAME=VALUE, not \`${text}\``);
  return [text.slice(0, at), text.slice(at + 1)];
}
