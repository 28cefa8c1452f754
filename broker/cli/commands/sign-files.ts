/** Defines `lastmile sign-files`, which signs the files of a release under one approval. */

import { hash, randomUUID } from 'node:crypto';
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { signedHashOf } from '../../../hsm-adapters/algorithms.ts';
import type { CallOptions, LastmileClient, Signed } from '../../client/client.ts';
import { readStatements } from '../../client/identity/statements.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { ListSigner } from '../../evidence/proof/list-signer.ts';
import { formatApproval, formatUse, type Proof } from '../../evidence/proof/proof-file.ts';
import { MAX_MESSAGE_BYTES } from '../../evidence/shared/message-limit.ts';
import { optionalVersion } from '../input/arguments.ts';
import { soleAlgorithm } from '../input/content.ts';
import { writeDerivedOutput } from '../input/derived-output.ts';
import { ENCODING, encodeResult } from '../input/encoding.ts';
import { readFileBytes } from '../input/files.ts';
import { ALGORITHM, KEY_VERSION } from '../input/key-options.ts';
import {
  hashFiles,
  hashNameOf,
  manifestOf,
  type ReleaseFile,
  readList,
  requireUnchanged,
  selectFiles,
} from '../input/release-files.ts';
import { callWithApproval, KEY_USE_OPTIONS } from '../input/request-options.ts';
import { proofOfSignature, warnIfUnapproved } from '../proof/fetch-proof.ts';
import { warnOfGateRefusals } from '../proof/gate-preflight.ts';
import { checkOutputs, proofOutput, signatureOutput, withoutOutputs } from '../proof/release-outputs.ts';
import { WORKLOAD } from '../runner/connections.ts';
import { commandsOf, type Input } from '../runner/runner.ts';
import type { CliContext } from '../shared/context.ts';
import { adviseOn, failureReportOf } from '../shared/failure.ts';
import type { FlagsOf } from '../shared/options.ts';
import { printable, write } from '../shared/output.ts';

interface Release {
  readonly context: CliContext;
  readonly say: Input['say'];
  readonly flags: Flags;
  readonly client: LastmileClient;
  readonly key: string;
  readonly algorithm: string;
  /** Holds a release's only file until its first request: it has just been checked, and nothing has waited since. */
  readonly justChecked: Set<ReleaseFile>;
}

/** One file's result, as `--json` prints it. */
interface FileResult extends Signed {
  readonly file: string;
  readonly digest: string;
  readonly out: string;
  readonly proof?: string;
}

interface SignedFile {
  readonly file: ReleaseFile;
  /** The list under which it was signed. */
  readonly list: ListSigner;
  result: FileResult;
}

/** The first files are signed one at a time, and the others this many at once. */
const BATCH_FILES = 16;

const OPTIONS = {
  '--list <file>': 'checksum list to approve, from sha256sum, shasum, sha256 or Get-FileHash',
  '--out-dir <directory>': 'where to write the signatures (default: beside each file)',
  ...ALGORITHM,
  ...KEY_VERSION,
  '--der': 'encode ECDSA signatures as DER, which openssl expects (default: r‖s)',
  '--proof': 'also write FILE.proof: the receipt, approval request and votes, for a deploy gate',
  ...ENCODING,
  ...KEY_USE_OPTIONS,
} as const;

type Flags = FlagsOf<typeof OPTIONS>;

export function addSignFiles(program: Command, context: CliContext): void {
  commandsOf(program, context)('sign-files', {
    description:
      'Sign up to 2,000 files, and write FILE.sig for each. Under a rule with `covers: manifest`, one approval covers them all. Exit code 4 if a file differs from the list.',
    arguments: {
      '<key>': 'key name, such as release/files',
      '[files...]': 'files to sign (default: all in --list)',
    },
    options: OPTIONS,
    examples: ['lastmile sign-files payments/jwt README.md --as payments --der --wait-for-approval 30m'],
    connection: WORKLOAD,
    async prepare({ args: { files: names }, flags }) {
      if (names.length === 0 && flags.list === undefined)
        throw new CliError(EXIT.usage, 'name the files to sign, or give --list');
      return flags.list === undefined ? undefined : await readList(context, flags.list);
    },
    async run(client, { args: { key, files: names }, flags, prepared: given, say }) {
      // An approval covers one version, and a rotation during the job must not split the release between two.
      const keyVersion =
        flags.keyVersion ?? (await client.getPublicKey({ key, all: true, passive: true })).version;
      const algorithm = await soleAlgorithm(client, key, keyVersion, flags.algorithm);
      const inputs = withoutOutputs(context, names, flags);
      const listed = given ?? (await hashFiles(context, inputs, signedHashOf(algorithm) ?? 'sha256'));
      const files = given && inputs.length > 0 ? selectFiles(context, given, inputs) : listed;
      const requestId = flags.requestId ?? randomUUID();
      const justChecked = soleFileOf(files);
      const release = {
        context,
        say,
        flags: { ...flags, requestId, keyVersion },
        client,
        key,
        algorithm,
        justChecked,
      };
      const list = new ListSigner(client, manifestOf(listed));
      await checkFiles(release, files);
      if (flags.proof === true) await warnOfGateRefusals(context, files, listed);
      await checkOutputs(context, files, listed, flags);
      reportSkipped(context, new Set(names).difference(new Set(inputs)));
      const ordered = await unprovenFirst(release, files);
      const signed: SignedFile[] = [];
      try {
        for await (const one of signAll(release, ordered, list, files.length === listed.length)) {
          signed.push(one);
          await say(signedLine(one.result));
        }
      } catch (error) {
        throw await withRemainingFiles(release, error, ordered, signed);
      }
      if (flags.proof === true) await saveProofs(release, signed);
      return { key, algorithm, files: signed.map(({ result }) => result) };
    },
  });
}

function reportSkipped(context: CliContext, names: ReadonlySet<string>): void {
  for (const name of names) {
    context.warn?.(`not signing \`${name}\`: it is an earlier output for another named file`);
  }
}

/** Finds files that cannot be signed before approvers are asked. @throws CliError */
async function checkFiles(
  { context, flags, algorithm }: Release,
  files: readonly ReleaseFile[],
): Promise<void> {
  for (const file of files) {
    if (flags.list !== undefined) await requireUnchanged(context, file);
    const own = signedHashOf(algorithm);
    if (hashNameOf(file) === own) continue;
    const { size } = statSync(resolve(context.cwd, file.path));
    if (hashNameOf(file) !== 'sha256' || size > MAX_MESSAGE_BYTES / 2) {
      throw new CliError(
        EXIT.usage,
        `${algorithm} cannot sign \`${file.name}\` by its ${hashNameOf(file)} digest`,
        {
          advice: own
            ? `make the list with ${own}sum, or omit --list`
            : 'use an ECDSA or RSA key, or a SHA-256 list of files up to 512 KiB',
        },
      );
    }
  }
}

/** Puts files that the fewest statements list first, so that the broker refuses unproven ones before it asks for votes. */
async function unprovenFirst(
  { context, flags }: Release,
  files: readonly ReleaseFile[],
): Promise<ReleaseFile[]> {
  const statements = await readStatements((flags.statement ?? []).map((file) => resolve(context.cwd, file)));
  const subjects = Map.groupBy(
    statements.flatMap((one) => [...new Set(one.subjects)]),
    String,
  );
  const rank = (file: ReleaseFile): number => subjects.get(`${hashNameOf(file)}:${file.digest}`)?.length ?? 0;
  return files.toSorted((a, b) => rank(a) - rank(b));
}

/**
 * Files whose use an earlier attempt has spent need a new approval. A pass over the whole list exhausts the old one, so
 * the same list is sent again, and a later retry finds its approval. Otherwise those files get a list of their own.
 */
async function* signAll(
  release: Release,
  files: readonly ReleaseFile[],
  list: ListSigner,
  isWhole = false,
): AsyncGenerator<SignedFile> {
  const { stderr } = release.context;
  const pending = new Set(files);
  let signed = 0;
  const spent: ReleaseFile[] = [];
  for (const file of pending) {
    pending.delete(file);
    try {
      yield { file, list, result: await signOne(release, file, list) };
      signed++;
    } catch (error) {
      if (!(error instanceof LastmileError)) throw error;
      if (error.metadata['signed_under'] === undefined) {
        await write(
          stderr,
          `stopped at ${printable(file.name)}, with ${signed} of ${files.length} files signed\n`,
        );
        throw error;
      }
      spent.push(file);
      continue;
    }
    if (signed === BATCH_FILES) signed += yield* signInBatches(release, pending, list);
  }
  if (spent.length === 0) return;
  await write(
    stderr,
    `an earlier attempt used the approval for ${spent.length} of the files: asking again\n`,
  );
  yield* signAll(release, spent, isWhole ? list : new ListSigner(release.client, manifestOf(spent)));
}

/**
 * Signs several files at once, and takes them out of `pending`. It stops after the first batch with a failure, and leaves
 * that to the caller, who repeats the request alone: only one file at a time waits for votes or for a limit.
 * @returns the number of signed files
 */
async function* signInBatches(
  release: Release,
  pending: Set<ReleaseFile>,
  list: ListSigner,
): AsyncGenerator<SignedFile, number> {
  const { waitForApproval: _, ...flags } = release.flags;
  const before = pending.size;
  let hasFailed = false;
  while (pending.size > 0 && !hasFailed) {
    const batch = pending.values().take(BATCH_FILES).toArray();
    const outcomes = await Promise.allSettled(
      batch.map(async (file) => ({ file, list, result: await signOne({ ...release, flags }, file, list) })),
    );
    const signed = outcomes.filter((outcome) => outcome.status === 'fulfilled');
    hasFailed = signed.length < batch.length;
    for (const { value } of signed) {
      pending.delete(value.file);
      yield value;
    }
  }
  return before - pending.size;
}

/**
 * Adds to a limit's refusal how many files remain, because the broker sees only one file at a time. Also saves the
 * proofs of the signed files: a limit can outlast the broker's memory of a request, so a retry must be able to omit them.
 */
async function withRemainingFiles(
  release: Release,
  error: unknown,
  files: readonly ReleaseFile[],
  signed: readonly SignedFile[],
): Promise<unknown> {
  if (!(error instanceof LastmileError) || error.reason !== 'RATE_LIMITED') return error;
  const { context, flags } = release;
  const remaining = new Set(files).difference(new Set(signed.map(({ file }) => file)));
  error.message += `; ${remaining.size === 1 ? '1 file remains' : `${remaining.size} files remain`} to be signed`;
  if (signed.length === 0) return error;
  if (flags.proof === true) {
    await saveProofs(release, signed).catch((cause: Error) =>
      context.warn?.(`some proofs are not saved: ${cause.message}`),
    );
  }
  for (const { path } of remaining) await write(context.stderr, `not signed: ${printable(path)}\n`);
  const retry =
    'each file counts as one use, so then name only the remaining files, with the whole release as --list';
  return adviseOn(error, `${failureReportOf(error)?.advice}; ${retry}`);
}

async function signOne(
  { context, flags, key, algorithm, justChecked }: Release,
  file: ReleaseFile,
  list: ListSigner,
): Promise<FileResult> {
  if (!justChecked.delete(file)) await requireUnchanged(context, file);
  const input = {
    key,
    ...optionalVersion(flags.keyVersion),
    algorithm,
    signatureFormat: flags.der === true ? (1 as const) : (0 as const),
    ...(hashNameOf(file) === signedHashOf(algorithm)
      ? { digest: Buffer.from(file.digest, 'hex') }
      : { message: await readFileBytes(context, file.path, MAX_MESSAGE_BYTES) }),
  };
  let calls = 0;
  // Each file needs its own idempotency key, and another if an earlier attempt tied it to an approval that has ended.
  let seed = `${flags.requestId}\n${key}@${flags.keyVersion}\n${file.name}\n${list.sha256}`;
  const sign = (options: CallOptions): Promise<Signed> => {
    calls++;
    return list
      .sign(input, { ...options, requestId: hash('sha256', seed, 'buffer') })
      .catch((error: unknown) => {
        const isTied =
          error instanceof LastmileError &&
          error.reason === 'APPROVAL_REQUIRED' &&
          'signed_under' in error.metadata;
        if (!isTied) throw error;
        seed += '\n';
        return sign(options);
      });
  };
  const signed = await callWithApproval(context, flags, sign);
  // The file may have changed during the wait.
  if (calls > 1) await requireUnchanged(context, file);
  const output = signatureOutput(file.path, flags);
  const out = output.path;
  await writeDerivedOutput(context, output, encodeResult(context, signed.signature, flags.encoding, out));
  return { file: file.path, digest: file.digest, out, ...signed };
}

function signedLine({ out, version, log }: FileResult): string {
  return `${printable(out)} (version ${version}, entry ${log.leafIndex})\n`;
}

/** Runs after the last signature, so that one checkpoint of the audit log covers every receipt. */
async function saveProofs(release: Release, files: readonly SignedFile[]): Promise<void> {
  const { context, say, flags, client } = release;
  let earlier: Proof | undefined;
  let approval: Buffer = Buffer.alloc(0);
  for (const signed of files) {
    const signAgain = async (): Promise<Signed> => {
      signed.result = await signOne(release, signed.file, signed.list);
      await say(signedLine(signed.result));
      return signed.result;
    };
    const proof = await proofOfSignature(context, client, signed.result, signAgain, earlier);
    if (earlier === undefined) warnIfUnapproved(context, proof);
    if (proof.votes !== earlier?.votes) approval = formatApproval(proof);
    earlier = proof;
    const output = proofOutput(signed.file.path, flags);
    const out = output.path;
    await writeDerivedOutput(context, output, formatUse(proof), approval);
    signed.result = { ...signed.result, proof: out };
    await say(`${printable(out)}\n`);
  }
}

/** Only the file of a one-file release is signed straight after its check. */
function soleFileOf(files: readonly ReleaseFile[]): Set<ReleaseFile> {
  return new Set(files.length === 1 ? files : []);
}
