/** Re-encrypts one file in place. */

import { open } from 'node:fs/promises';
import type { ReEncryptInput } from '../../../client/client.ts';
import { ByteSource } from '../../../client/envelope/byte-source.ts';
import {
  assertAccepted,
  type EnvelopeHeader,
  readHeader,
  rewrappedHeader,
} from '../../../client/envelope/envelope.ts';
import { descriptorChunks } from '../../../client/envelope/reused-chunks.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { parseCiphertext } from '../../../keys/ciphertext.ts';
import { isCiphertextAsText } from '../../input/binary-input.ts';
import { ignoreTooLong } from '../../input/data-key.ts';
import { authenticatedFields, rawFields } from '../../input/encryption-options.ts';
import { freedOnceWritten, type OpenFile, replaceContent, replaceFileHeader } from '../../input/files.ts';
import { printable, write } from '../../shared/output.ts';
import { NewDataKey } from './new-data-key.ts';
import type { ProgressFile } from './progress-file.ts';
import { promisesContext, reEncryptItem } from './re-encrypt-context.ts';
import type { ReEncryptRun, StoredInput } from './re-encrypt-run.ts';

export type Outcome = 'reEncrypted' | 'upToDate' | 'others';

export interface FileRun {
  readonly run: ReEncryptRun;
  /** The active version of each key. */
  readonly active: ReadonlyMap<string, number>;
  readonly progress: ProgressFile | undefined;
}

interface Stored {
  /** For an envelope, `ciphertext` is the wrapped key. */
  readonly input: StoredInput;
  readonly header: EnvelopeHeader | undefined;
  readonly isActive: boolean;
  /** The bytes that a re-encryption replaces. */
  readonly length: number;
}

/** The size limit for a direct ciphertext: 64 KiB of plaintext, plus room for its header. */
const MAX_CIPHERTEXT_BYTES = 128 * 1024;

export async function reEncryptFile(files: FileRun, path: string): Promise<Outcome> {
  const { run } = files;
  let outcome: Outcome = 'others';
  let needsNewDataKey = false;
  await replaceFileHeader(path, async (file) => {
    const stored = await readStored(files, file);
    if (stored === undefined) return undefined;
    const { header, isActive, length } = stored;
    needsNewDataKey = header !== undefined && run.flags.newDataKey === true;
    if (needsNewDataKey) return undefined;
    outcome = 'upToDate';
    if (await isUpToDate(run, stored)) return undefined;
    const make = async (): Promise<Uint8Array> => {
      const { bytes, isChanged } = await newBeginning(run, path, stored);
      if (isChanged || !isActive) outcome = 'reEncrypted';
      return bytes;
    };
    return { length, make };
  });
  return needsNewDataKey ? await replaceDataKey(files, path) : outcome;
}

async function isUpToDate(run: ReEncryptRun, { input, header, isActive }: Stored): Promise<boolean> {
  if (!isActive) return false;
  if (promisesContext(run.flags, input)) return false;
  return header === undefined || !(await run.mayBeExposed(input.key));
}

/** Returns undefined if the file is no ciphertext, or belongs to a key other than `--key`. */
async function readStored(
  { run: { flags }, active }: FileRun,
  { file, before: { size } }: OpenFile,
): Promise<Stored | undefined> {
  const room = Buffer.alloc(Math.min(Number(size), MAX_CIPHERTEXT_BYTES) + 1);
  const { buffer, bytesRead } = await file.read(room, 0, null, 0);
  const start = buffer.subarray(0, bytesRead);
  const header = await readHeader(ByteSource.of(start));
  const ciphertext = header?.wrapped ?? start;
  const parsed = parseCiphertext(ciphertext);
  const fields = authenticatedFields(flags);
  const length = header?.bytes.length ?? start.length;
  // A file that already has Lastmile's header is never raw, so an interrupted migration can run again.
  if (parsed === undefined) {
    // Ignoring it would leave data under a key version that is about to be destroyed.
    if (isCiphertextAsText(start)) {
      throw new CliError(EXIT.failed, 'it is a ciphertext in hex or base64: decode it, and run this again');
    }
    if (flags.raw !== true || header !== undefined || flags.key === undefined) return undefined;
    return {
      input: { key: flags.key, ...fields, ...rawFields(start, flags) },
      header,
      isActive: false,
      length,
    };
  }
  const { key, version } = parsed;
  if ((flags.key ?? key) !== key) return undefined;
  if (length > MAX_CIPHERTEXT_BYTES) return undefined;
  if (header !== undefined) assertAccepted(header, flags);
  return { input: { key, ...fields, ciphertext }, header, isActive: version === active.get(key), length };
}

/** `isChanged` is true if more than the key version differs. */
async function newBeginning(
  run: ReEncryptRun,
  path: string,
  { input, header, isActive }: Stored,
): Promise<{ readonly bytes: Uint8Array; readonly isChanged: boolean }> {
  const { context, client, flags } = run;
  const item = itemName(path, input.ciphertext);
  let isChanged = false;
  const again = async (request: ReEncryptInput): Promise<Uint8Array> => {
    const { ciphertext, isContextAdded } = await reEncryptItem(context, client, flags, item, request);
    isChanged = isContextAdded;
    return ciphertext;
  };
  if (header !== undefined) {
    const bytes = await rewrappedHeader(header, input.associatedData, (ciphertext, associatedData) =>
      again({ ...input, ciphertext, associatedData, dataKey: true }),
    );
    if (isActive) run.unexposedKeys.add(input.key);
    return { bytes, isChanged };
  }
  await run.warnIfDataKey(input.ciphertext);
  const direct = await again(input).catch(ignoreTooLong);
  if (direct !== undefined) return { bytes: direct, isChanged };
  await write(
    context.stderr,
    `${printable(path)}: too long for the key's token; converting it to an envelope, which needs the ${input.raw ? 'decrypt-raw' : 'decrypt'} and generate-data-key operations\n`,
  );
  const replacement = new NewDataKey(run, item, input);
  const bytes = await replacement.fromDirect();
  await replacement.discardOld();
  return { bytes, isChanged: true };
}

async function replaceDataKey(files: FileRun, path: string): Promise<Outcome> {
  const { run, progress } = files;
  await using file = await open(path);
  const before = await file.stat({ bigint: true });
  const stored = await readStored(files, { path, file, before });
  if (stored?.header === undefined) return 'others';
  const { input, header, isActive, length } = stored;
  const needsVersion4 = header.version === 2 && run.aesVersionAfter(header) === 4;
  const isDone = isActive && !needsVersion4 && progress?.has(header.wrapped) === true;
  if (isDone && !promisesContext(run.flags, input)) return 'upToDate';
  const replacement = new NewDataKey(run, itemName(path, header.wrapped), input);
  const content = replacement.fromEnvelope(header, new ByteSource(descriptorChunks(file.fd, length)));
  await replaceContent({ path, file, before }, freedOnceWritten(content), async () => {
    await replacement.discardOld();
    await progress?.add(replacement.made.wrapped);
  });
  return 'reEncrypted';
}

/** Includes the content, so that a file that changed before a retry gets new request ids. */
function itemName(path: string, ciphertext: Uint8Array): string {
  return `${path}\0${Buffer.from(ciphertext).toString('base64')}`;
}
