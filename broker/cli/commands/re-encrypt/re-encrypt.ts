/** Defines `lastmile re-encrypt`, which re-encrypts files in place with the active version of their key. */

import { randomUUID } from 'node:crypto';
import type { Dirent } from 'node:fs';
import { readdir, realpath, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import type { Command } from 'commander';
import { commandName } from '../../../base/command-hint.ts';
import { EnvelopeError } from '../../../client/envelope/frames.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { isFileMissing } from '../../../common/fs/replace-file.ts';
import { INPUT_ENCODINGS, OUTPUT_ENCODINGS } from '../../../common/records/record-encodings.ts';
import {
  aesV3Options,
  checkRawOptions,
  encryptionContextOptions,
  RAW_OPTIONS,
} from '../../input/encryption-options.ts';
import { canCopyAttributes } from '../../input/file-attributes.ts';
import { TEMPORARY_FILE_NAME } from '../../input/files.ts';
import { KEY_USE_OPTIONS } from '../../input/request-options.ts';
import { WORKLOAD } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { failureReportOf, formatReport } from '../../shared/failure.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { printable, write } from '../../shared/output.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import { ProgressFile } from './progress-file.ts';
import { type FileRun, type Outcome, reEncryptFile } from './re-encrypt-file.ts';
import { reEncryptRecords } from './re-encrypt-records.ts';
import { ReEncryptRun } from './re-encrypt-run.ts';

interface Counts {
  reEncrypted: number;
  upToDate: number;
  /** Files that are not ciphertexts, or that use a key other than `--key`. */
  others: number;
  failed: number;
  /** Symbolic links that point outside the given paths, and temporary files from another run. */
  skipped: number;
}

interface Totals {
  /** Absent with `--records`, where standard output carries only the records. */
  readonly counts?: Counts;
  readonly failed: number;
  /** Symbolic links that were not followed. */
  readonly links: number;
}

interface Result extends Totals {
  readonly advice: readonly string[];
}

const CONCURRENCY = 16;
const PROGRESS_EVERY = 1000;
const SKIPPED = {
  link: 'a symbolic link whose target is missing or outside the given paths',
  temporary: 'a temporary file of a running or interrupted command',
} as const;

const OPTIONS = {
  '--key <name>': 're-encrypt only files that use this key; required with --raw and --records',
  '--associated-data <text>': 'associated data that was used for encryption',
  ...encryptionContextOptions('pair that was used for encryption, or with --raw or --add-context one to add'),
  '--add-context': "add the encryption context to Lastmile's ciphertexts that have none",
  '--new-data-key':
    'give each envelope a new data key, even if its key version is active; also needs decrypt and generate-data-key',
  '--envelope-version <n>': {
    help: 'with --new-data-key and an AES key, write this version; default: 4, but versions 1 and 2 become 2',
    choices: ['4'],
  },
  ...aesV3Options('with --new-data-key, convert'),
  '--progress-file <file>':
    'with --new-data-key, record the finished files here, so that an incomplete run resumes; a complete run deletes it',
  '--records': 'read JSON lines with `id` and `ciphertext` from standard input, and print the new ones',
  '--input-encoding <name>': {
    help: 'with --records, the encoding of values without a prefix; default: base64',
    choices: INPUT_ENCODINGS,
  },
  '--output-encoding <name>': {
    help: 'with --records; default: the encoding of each record',
    choices: OUTPUT_ENCODINGS,
  },
  ...RAW_OPTIONS,
  ...KEY_USE_OPTIONS,
} as const;

type Flags = FlagsOf<typeof OPTIONS>;

export function addReEncrypt(program: Command, context: CliContext): void {
  commandsOf(program, context)('re-encrypt', {
    description: `Re-encrypt files in place with the active version of their key. Works on the output of ${commandName('encrypt')}, and keeps an envelope's data key unless you pass --new-data-key. It receives the plaintext only then, or if a file is too long for the new version's HSM and must become an envelope. Directories are searched recursively, and other files are ignored. Exits with code 5 if a symbolic link points outside the given paths. It is safe to run again after an interruption: finished files are skipped, with --new-data-key only if --progress-file lists them.`,
    arguments: { '[path...]': 'files and directories to re-encrypt' },
    options: OPTIONS,
    examples: ['lastmile re-encrypt archive/ --key payments/data --as payments'],
    connection: WORKLOAD,
    async prepare({ args, flags, command }) {
      checkRawOptions(flags);
      checkModes(flags, args.path);
      if (flags.records) return undefined;
      rejectUnusedOptions(
        command,
        ['inputEncoding', 'outputEncoding'],
        'only --records reads and writes text',
      );
      if (flags.addContext && flags.encryptionContext === undefined)
        throw new CliError(EXIT.usage, '--add-context needs --encryption-context');
      return await openProgress(context, flags);
    },
    async run(client, { args, flags, command, prepared: progress }): Promise<Result> {
      // All requests derive from one id, so that every failure advises the same --request-id.
      const run = new ReEncryptRun(context, client, { ...flags, requestId: flags.requestId ?? randomUUID() });
      const totals = flags.records
        ? { failed: await reEncryptRecords(run, CONCURRENCY), links: 0 }
        : await reEncryptFiles(run, args.path, progress);
      return { ...totals, advice: run.missingOptions.advice(command, flags) };
    },
    text: ({ counts }) => (counts === undefined ? '' : countsText(counts)),
    json: ({ counts }) => counts,
    verdict({ failed, links, advice }) {
      if (failed > 0) throw new CliError(EXIT.failed, `${failed} could not be re-encrypted`, { advice });
      if (links === 0) return;
      throw new CliError(EXIT.incomplete, `symbolic links that were not followed: ${links}`, {
        advice: 'files behind them may still use an old key version: add each link as an argument',
      });
    },
  });
}

async function reEncryptFiles(
  run: ReEncryptRun,
  paths: readonly string[],
  progress: ProgressFile | undefined,
): Promise<Totals> {
  const { context, client } = run;
  const counts: Counts = { reEncrypted: 0, upToDate: 0, others: 0, failed: 0, skipped: 0 };
  let links = 0;
  const keys = await client.listKeys();
  const active = new Map(keys.map(({ key, activeVersion }) => [key, activeVersion]));
  const files = filesIn(context, paths);
  const worker = async (): Promise<void> => {
    for (let next = await files.next(); next.done !== true; next = await files.next()) {
      const found = next.value;
      if (found.skip !== undefined) {
        counts.skipped++;
        if (found.skip === 'link') links++;
        await write(context.stderr, `${printable(found.path)}: skipped: ${SKIPPED[found.skip]}\n`);
        continue;
      }
      await count(run, counts, found.path, () => reEncrypt({ run, active, progress }, found));
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, worker));
  if (counts.failed === 0 && links === 0) await progress?.remove();
  if (counts.reEncrypted > 0 && !(await canCopyAttributes())) {
    await write(
      context.stderr,
      'warning: GNU cp is missing, so ACLs and extended attributes were not kept\n',
    );
  }
  return { counts, failed: counts.failed, links };
}

function countsText({ reEncrypted, upToDate, others, skipped }: Counts): string {
  return `${reEncrypted} re-encrypted, ${upToDate} already up to date, ${others} ignored${skipped > 0 ? `, ${skipped} skipped` : ''}\n`;
}

/** Processes one file and counts the outcome. A failure is reported, and does not stop the other files. */
async function count(
  { context: { stderr, onProgress }, missingOptions }: ReEncryptRun,
  counts: Counts,
  file: string,
  run: () => Promise<Outcome>,
): Promise<void> {
  try {
    counts[await run()]++;
  } catch (cause) {
    if (isFileMissing(cause)) return;
    const error = missingOptions.note(cause);
    const isOfFile = error instanceof EnvelopeError || (error as NodeJS.ErrnoException).syscall !== undefined;
    const report = failureReportOf(
      isOfFile ? new CliError(EXIT.failed, String(error), { cause: error }) : error,
    );
    if (report === undefined) throw error;
    counts.failed++;
    await write(stderr, `${printable(file)}: ${formatReport(report)}`);
  }
  const { reEncrypted, upToDate, others, failed } = counts;
  const processed = reEncrypted + upToDate + others + failed;
  const progress = `${processed} files, ${reEncrypted} re-encrypted`;
  if (stderr.isTTY === true) onProgress?.(progress);
  else if (processed % PROGRESS_EVERY === 0) await write(stderr, `${progress}\n`);
}

/** A file to process, or a directory that could not be read. Entries that disappear during the scan are ignored. */
interface FoundPath {
  readonly path: string;
  readonly problem?: unknown;
  readonly skip?: keyof typeof SKIPPED;
  /** True for a pipe, socket or device. These store no ciphertext, and opening one could block. */
  readonly isSpecial?: boolean;
}

async function* filesIn({ cwd }: CliContext, paths: readonly string[]): AsyncGenerator<FoundPath, undefined> {
  const roots = new Set<string>();
  for (const path of paths) {
    // Resolve links in arguments, so that the atomic rename replaces the target file and leaves the link intact.
    const real = await realpath(resolve(cwd, path)).catch((cause: NodeJS.ErrnoException) => {
      throw new CliError(EXIT.usage, `cannot read \`${path}\`: ${cause.code}`, { cause });
    });
    roots.add(real);
  }
  for (const root of roots) {
    if (root !== dirname(root) && isWithin(dirname(root), roots)) continue;
    const stats = await stat(root);
    if (stats.isDirectory()) yield* filesBelow(root, roots);
    else yield { path: root, isSpecial: !stats.isFile() };
  }
  return undefined;
}

function isWithin(path: string, roots: ReadonlySet<string>): boolean {
  return roots.has(path) || (path !== dirname(path) && isWithin(dirname(path), roots));
}

/** Walks a directory without following symbolic links, which any user with write access could point at any file. */
async function* filesBelow(directory: string, roots: ReadonlySet<string>): AsyncGenerator<FoundPath> {
  let entries: Dirent[];
  try {
    entries = await readdir(directory, { withFileTypes: true });
  } catch (problem) {
    if (!isFileMissing(problem)) yield { path: directory, problem };
    return;
  }
  for (const entry of entries) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) yield* filesBelow(path, roots);
    else if (entry.isSymbolicLink()) {
      const target = await realpath(path).catch(() => undefined);
      if (target === undefined || !isWithin(target, roots)) yield { path, skip: 'link' };
    } else if (TEMPORARY_FILE_NAME.test(entry.name)) yield { path, skip: 'temporary' };
    else yield { path, isSpecial: !entry.isFile() };
  }
}

async function reEncrypt(files: FileRun, { path, problem, isSpecial }: FoundPath): Promise<Outcome> {
  if (problem !== undefined) throw problem;
  if (isSpecial === true) return 'others';
  return await reEncryptFile(files, path);
}

/** @throws CliError if the options do not fit together */
function checkModes(flags: Flags, paths: readonly string[]): void {
  if ((flags.raw || flags.records) && flags.key === undefined) {
    throw new CliError(EXIT.usage, '--raw and --records need --key');
  }
  if ((flags.records === true) === paths.length > 0) {
    throw new CliError(EXIT.usage, 'give either paths or --records');
  }
  if (flags.envelopeVersion !== undefined && flags.newDataKey !== true) {
    throw new CliError(
      EXIT.usage,
      '--envelope-version needs --new-data-key, because a rewrap keeps the version',
    );
  }
  if (flags.allowAesEnvelopeV3 === true && flags.newDataKey !== true) {
    throw new CliError(
      EXIT.usage,
      '--allow-aes-envelope-v3 needs --new-data-key, because a rewrap keeps the version',
    );
  }
  if (flags.progressFile !== undefined && (flags.newDataKey !== true || flags.records === true)) {
    throw new CliError(EXIT.usage, '--progress-file needs --new-data-key and paths');
  }
}

async function openProgress({ cwd }: CliContext, { progressFile }: Flags): Promise<ProgressFile | undefined> {
  return progressFile === undefined ? undefined : await ProgressFile.open(cwd, progressFile);
}
