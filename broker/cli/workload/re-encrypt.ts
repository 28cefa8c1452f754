/** `lastmile re-encrypt`: files that stand under an earlier version of their key, in place. */

import type { Dirent } from 'node:fs';
import { readdir, realpath, stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { Readable } from 'node:stream';
import type { Command } from 'commander';
import { commandName } from '../../advice/command.ts';
import type { LastmileClient } from '../../client/client.ts';
import { isFileMissing } from '../../files/replace-file.ts';
import { parseCiphertext } from '../../keys/ciphertext.ts';
import { type AskingFlags, askFor, withAsking } from '../input/asking.ts';
import { ByteSource } from '../input/byte-source.ts';
import { EnvelopeError, readHeader, rewrappedHeader, wrappingAssociatedData } from '../input/envelope.ts';
import { rewriteBeginning, UNFINISHED } from '../input/files.ts';
import { asWorkload, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import { type CliContext, CliError, EXIT } from '../shared/context.ts';
import { formatReport, reportOf } from '../shared/failure.ts';
import { json, printable, write } from '../shared/output.ts';

interface Flags extends ConnectionFlags, AskingFlags {
  readonly key?: string;
  readonly associatedData?: string;
}

interface Counts {
  reEncrypted: number;
  /** They are under the active version. */
  upToDate: number;
  /** No ciphertexts, or of another key than the one that was named. */
  others: number;
  failed: number;
}

/** The broker's own ciphertexts: 64 KiB of plaintext and what describes it. */
const MAX_CIPHERTEXT_BYTES = 128 * 1024;
/** So many files wait for the broker at a time. */
const AT_ONCE = 16;
const PROGRESS_EVERY = 1000;

export function addReEncrypt(program: Command, context: CliContext): void {
  const command = program
    .command('re-encrypt')
    .description(
      `Encrypts files that ${commandName('encrypt')} made anew, in place, where their key has a newer active version. What is in them is not seen here. Of a directory, all files below it; others than ciphertexts are left alone. Run it again after an interruption: what is done is not done twice.`,
    )
    .argument('<path...>', 'files and directories')
    .option('--key <name>', 'only what is encrypted with this key')
    .option('--associated-data <text>', 'the same as when they were encrypted')
    .addHelpText('after', '\nExample:\n  lastmile re-encrypt archive/ --key payments/data --as payments\n')
    .action(async (paths: readonly string[], flags: Flags) => {
      const counts: Counts = { reEncrypted: 0, upToDate: 0, others: 0, failed: 0 };
      await asWorkload(context, flags, async (client) => {
        const keys = await client.listKeys();
        const active = new Map(keys.map(({ key, activeVersion }) => [key, activeVersion]));
        const files = filesIn(context, paths);
        const worker = async (): Promise<void> => {
          for (let next = await files.next(); next.done !== true; next = await files.next()) {
            const found = next.value;
            await count(context, counts, found.path, () => reEncrypt(context, client, active, found, flags));
          }
        };
        await Promise.all(Array.from({ length: AT_ONCE }, worker));
      });
      const { reEncrypted, upToDate, others, failed } = counts;
      await write(
        context.stdout,
        flags.json === true
          ? json(counts)
          : `${reEncrypted} encrypted anew, ${upToDate} were under the active version, ${others} left alone\n`,
      );
      if (failed > 0) throw new CliError(EXIT.failed, `${failed} could not be encrypted anew`);
    });
  withConnection(withAsking(command), context);
}

/** One that fails keeps none of the others from it. */
async function count(
  { stderr }: CliContext,
  counts: Counts,
  file: string,
  run: () => Promise<Exclude<keyof Counts, 'failed'>>,
): Promise<void> {
  try {
    counts[await run()]++;
  } catch (error) {
    if (isFileMissing(error)) return;
    const isOfFile = error instanceof EnvelopeError || (error as NodeJS.ErrnoException).syscall !== undefined;
    const report = reportOf(isOfFile ? new CliError(EXIT.failed, String(error), { cause: error }) : error);
    if (report === undefined) throw error;
    counts.failed++;
    await write(stderr, `${printable(file)}: ${formatReport(report)}`);
  }
  const { reEncrypted, upToDate, others, failed } = counts;
  const looked = reEncrypted + upToDate + others + failed;
  if (looked % PROGRESS_EVERY === 0) await write(stderr, `${looked} files, ${reEncrypted} encrypted anew\n`);
}

/** A file, or what is wrong with a directory. What is gone by the time it is looked at is nobody's trouble. */
interface Found {
  readonly path: string;
  readonly problem?: unknown;
}

async function* filesIn({ cwd }: CliContext, paths: readonly string[]): AsyncGenerator<Found, undefined> {
  for (const path of paths) {
    // A file that is replaced by its name stays what it is, and where it is.
    const real = await realpath(resolve(cwd, path)).catch((cause: NodeJS.ErrnoException) => {
      throw new CliError(EXIT.usage, `cannot read \`${path}\`: ${cause.code}`, { cause });
    });
    if ((await stat(real)).isDirectory()) yield* filesBelow(real);
    else yield { path: real };
  }
  return undefined;
}

async function* filesBelow(directory: string): AsyncGenerator<Found> {
  let entries: Dirent[];
  try {
    entries = await readdir(directory, { withFileTypes: true });
  } catch (problem) {
    if (!isFileMissing(problem)) yield { path: directory, problem };
    return;
  }
  for (const entry of entries) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) yield* filesBelow(path);
    else if (entry.isFile() && !UNFINISHED.test(entry.name)) yield { path };
  }
}

async function reEncrypt(
  context: CliContext,
  client: LastmileClient,
  active: ReadonlyMap<string, number>,
  { path, problem }: Found,
  flags: Flags,
): Promise<Exclude<keyof Counts, 'failed'>> {
  if (problem !== undefined) throw problem;
  const associatedData = Buffer.from(flags.associatedData ?? '');
  let isUpToDate = false;
  const isReplaced = await rewriteBeginning(path, async (file) => {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(MAX_CIPHERTEXT_BYTES + 1), 0, null, 0);
    const start = buffer.subarray(0, bytesRead);
    const header = await readHeader(new ByteSource(Readable.from([start])));
    const parsed = parseCiphertext(header?.wrapped ?? start);
    if (parsed === undefined || (flags.key !== undefined && parsed.key !== flags.key)) return undefined;
    const { key, version } = parsed;
    isUpToDate = version === active.get(key);
    if (isUpToDate || (header === undefined && start.length > MAX_CIPHERTEXT_BYTES)) return undefined;
    const again = async (ciphertext: Uint8Array, bound: Uint8Array): Promise<Uint8Array> =>
      (
        await askFor(context, flags, (options) =>
          client.reEncrypt({ key, ciphertext, associatedData: bound }, options),
        )
      ).ciphertext;
    return {
      length: header?.bytes.length ?? start.length,
      make: () =>
        header === undefined
          ? again(start, associatedData)
          : rewrappedHeader(header, (wrapped) => again(wrapped, wrappingAssociatedData(associatedData))),
    };
  });
  if (isReplaced) return 'reEncrypted';
  return isUpToDate ? 'upToDate' : 'others';
}
