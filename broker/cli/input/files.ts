/** Reads and writes the files that commands use, including standard input and output. */

import {
  type BigIntStats,
  constants,
  fstatSync,
  rmSync,
  type Stats,
  statSync,
  writeFileSync,
  writevSync,
} from 'node:fs';
import { chmod, type FileHandle, open, realpath, rename, stat } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { decodePem, decodeText, InputFileError } from '../../base/decode.ts';
import { ByteSource } from '../../client/envelope/byte-source.ts';
import { freeFrame } from '../../client/envelope/frames.ts';
import { descriptorChunks, fileChunks, inputChunks } from '../../client/envelope/reused-chunks.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { shareIfNeeded } from '../../common/fs/broker-files.ts';
import { groupCommit } from '../../common/fs/group-commit.ts';
import { syncDirectory } from '../../common/fs/replace-file.ts';
import { UnfinishedFiles, uninterrupted } from '../../common/fs/unfinished-files.ts';
import { inputName } from '../../common/text/input-name.ts';
import { readBytes, readBytesSync } from '../../common/text/read-file.ts';
import type { CliContext } from '../shared/context.ts';
import { printable, write } from '../shared/output.ts';
import { cannotWrite, descriptorOf, temporaryIn } from '../shared/output-target.ts';
import { copyAttributes, linkOpenFile } from './file-attributes.ts';

const OWNER_ONLY = 0o600;
/** Linux's flag, which Node does not name. */
const O_TMPFILE = 0o20000000 | constants.O_DIRECTORY;

/** @param file a path, or `-` or undefined for standard input */
export function openInput(context: CliContext, file: string | undefined): ByteSource {
  if (file === undefined || file === '-') return new ByteSource(inputChunks(context.stdin));
  return openFile(context, file);
}

/** Like `openInput`, but `-` is a name like any other. */
export function openFile(context: CliContext, file: string): ByteSource {
  return new ByteSource(reusedChunks(context, file));
}

/** Yields chunks that the caller may keep. `openFile` is faster. */
export async function* readChunks(context: CliContext, file: string): AsyncGenerator<Uint8Array> {
  for await (const chunk of reusedChunks(context, file)) yield Buffer.from(chunk);
}

async function* reusedChunks(context: CliContext, file: string): AsyncGenerator<Uint8Array> {
  try {
    yield* fileChunks(resolve(context.cwd, file));
  } catch (cause) {
    throw cannotRead(file, cause);
  }
}

export async function readFileBytes(context: CliContext, file: string, maxBytes: number): Promise<Buffer> {
  try {
    const path = resolve(context.cwd, file);
    // Only a pipe or a device can keep a read waiting, and the thread pool costs more than a small file.
    return statSync(path).isFile() ? readBytesSync(path, maxBytes) : await readBytes(path, maxBytes);
  } catch (cause) {
    if (cause instanceof InputFileError)
      throw new CliError(EXIT.usage, `\`${file}\` is larger than ${maxBytes} bytes`, { cause });
    throw cannotRead(file, cause);
  }
}

export async function readTextFile(context: CliContext, file: string, maxBytes: number): Promise<string> {
  return decodeText(await readFileBytes(context, file, maxBytes), `\`${file}\``);
}

/** Like `readTextFile`, for certificates and keys. */
export async function readPemArgument(context: CliContext, file: string, maxBytes: number): Promise<string> {
  return decodePem(await readFileBytes(context, file, maxBytes), `\`${file}\``);
}

/** Reads standard input if `file` is `-` or undefined. */
export function readInput(context: CliContext, file: string | undefined, maxBytes: number): Promise<Buffer> {
  if (file !== undefined && file !== '-') return readFileBytes(context, file, maxBytes);
  return readAtMost(openInput(context, file), maxBytes, `standard input is larger than ${maxBytes} bytes`);
}

export async function readTextInput(context: CliContext, file: string, maxBytes: number): Promise<string> {
  return decodeText(await readInput(context, file, maxBytes), inputName(file));
}

export async function readPemInput(context: CliContext, file: string, maxBytes: number): Promise<string> {
  return decodePem(await readInput(context, file, maxBytes), inputName(file));
}

export async function readAtMost(source: ByteSource, maxBytes: number, tooLarge: string): Promise<Buffer> {
  const content = await source.read(maxBytes + 1);
  if (content.length > maxBytes) throw new CliError(EXIT.usage, tooLarge);
  return content;
}

/** Follows symbolic links. @throws CliError with exit code 2 for a directory, a pipe or a device */
export function requireRegularFile(context: CliContext, file: string): Stats {
  let status: Stats;
  try {
    status = statSync(resolve(context.cwd, file));
  } catch (cause) {
    throw cannotRead(file, cause);
  }
  if (status.isDirectory()) throw cannotRead(file, { code: 'EISDIR' });
  if (status.isFile()) return status;
  throw new CliError(EXIT.usage, `\`${file}\` is a pipe or a device, not a regular file`, {
    advice: 'save its content to a file, and name that file',
  });
}

export function cannotRead(file: string, cause: unknown): CliError {
  return new CliError(EXIT.usage, `cannot read \`${file}\`: ${(cause as NodeJS.ErrnoException).code}`, {
    cause,
  });
}

/**
 * Returns the number of bytes written. An existing file is untouched until the content is complete, but standard
 * output (`-` or undefined) is streamed. Mode 0600 marks a secret, which stays private even if the old file was not.
 */
export async function writeOutput(
  context: CliContext,
  file: string | undefined,
  content: Content,
  mode: number = 0o644,
): Promise<number> {
  if (file === undefined || file === '-') return await writeStream(context.stdout, content);
  try {
    const path = resolve(context.cwd, file);
    const existing = await stat(path).catch(() => undefined);
    if (descriptorOf(path) !== undefined || existing?.isFile() === false) {
      if (mode === OWNER_ONLY && existing?.isFile() === true) await chmod(path, mode);
      return await writeDirectly(context, path, content);
    }
    if (existing !== undefined) context.outputs?.confirmReplacement(file, existing.size);
    const warn = (text: string) => write(context.stderr, `warning: ${printable(file)}: ${text}\n`);
    // For a symbolic link, replace its target.
    return await writeRegular(existing ? await realpath(path) : path, existing, content, mode, warn);
  } catch (cause) {
    // Wrap only file system errors. The caller handles errors from `content`.
    if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause;
    throw cannotWrite(file, cause);
  }
}

/** Writes to a device, a pipe or an open descriptor, which may be appending to a file. */
async function writeDirectly(context: CliContext, path: string, content: Content): Promise<number> {
  const descriptor = descriptorOf(path);
  if (descriptor === 1) return await writeStream(context.stdout, content);
  if (descriptor === 2) return await writeStream(context.stderr, content);
  await using handle = await open(path, descriptor === undefined ? 'w' : 'a');
  // A pipe can stay full for any time, and a synchronous write would keep signals and timers waiting.
  return await writeEach(content, (parts) => handle.writeFile(Buffer.concat(parts)));
}

function writeStream(stream: CliContext['stdout'], content: Content): Promise<number> {
  return writeEach(content, (parts) => {
    // A stream without a descriptor may keep a part after it has called back.
    if (!('fd' in stream)) return write(stream, Buffer.concat(parts));
    stream.cork();
    const writes = parts.map((part) => write(stream, part));
    stream.uncork();
    return Promise.all(writes);
  });
}

/** Keeps the hard links and attributes of `old`. If renaming would lose one, the complete content is copied into `old` instead. */
async function writeRegular(
  path: string,
  old: Stats | undefined,
  content: Content,
  mode: number,
  warn: (text: string) => Promise<void>,
): Promise<number> {
  const isForeign = old?.uid !== process.geteuid?.();
  // With an ACL, the group bits are its mask.
  const mayKeep = old !== undefined && (mode !== OWNER_ONLY || (!isForeign && (old.mode & 0o077) === 0));
  const why = mayKeep ? 'it could not be written in place' : 'other users could read it';
  const stage = stagingFor(content, mode);
  return await stage(path, old ? OWNER_ONLY : mode, content, async (staged, temporary, size) => {
    let isLossy = old !== undefined && (old.nlink > 1 || (!mayKeep && isForeign));
    if (mayKeep) {
      const isCopied = await keepAttributes(path, old, staged);
      isLossy ||= !isCopied;
      // Stopping halfway would leave neither the old content nor the new.
      if (isLossy && (await uninterrupted(() => overwrite(path, old, staged, size)))) return size;
      if (isLossy) await staged.chmod(old.mode & 0o777);
    }
    await shareIfNeeded(staged, path);
    // The old content is gone after the rename, so the new content must be durable first.
    await staged.sync();
    await install(staged, temporary, path, mode);
    if (isLossy) await warn(`replaced by a new file without its hard links, owner or ACL, because ${why}`);
    return size;
  });
}

/** @returns false if `staged` cannot get every attribute of the file at `path` */
async function keepAttributes(path: string, old: Stats, staged: FileHandle): Promise<boolean> {
  try {
    await using source = await open(path);
    await copyAttributes(source, staged, old.mode & 0o777);
    return true;
  } catch {
    return false;
  }
}

/** Renames `temporary` to `path`. A file that is mounted on its own, as in a container, is overwritten instead. */
async function install(staged: FileHandle, temporary: string, path: string, mode: number): Promise<void> {
  try {
    await rename(temporary, path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EBUSY') throw error;
    if (mode === OWNER_ONLY) await chmod(path, mode);
    const old = await stat(path);
    const { size } = await staged.stat();
    const isWritten = await uninterrupted(() => overwrite(path, old, staged, size));
    if (!isWritten) throw error;
  }
}

/** @returns false, with nothing written, if the file is read-only or has changed since `old` was read */
async function overwrite(path: string, old: Stats, source: FileHandle, size: number): Promise<boolean> {
  await using target = await open(path, constants.O_WRONLY | constants.O_NONBLOCK).catch(() => undefined);
  const now = await target?.stat();
  if (target === undefined || now?.ino !== old.ino || now.ctimeMs !== old.ctimeMs) return false;
  // The file grows first, so that a full disk leaves the old content.
  await copyAt(source, old.size, target, old.size).catch(async (error: unknown) => {
    await target.truncate(old.size);
    throw error;
  });
  await copyAt(source, 0, target, 0);
  await target.truncate(size);
  await target.sync();
  return true;
}

/** Describes a replacement for the first `length` bytes of a file. */
interface HeaderReplacement {
  readonly length: number;
  /** Irreversible, so it runs only after the copy has shown that the directory is writable and has space. */
  readonly make: () => Promise<Uint8Array>;
}

/**
 * Atomically replaces the first bytes of `path`, which must be absolute and not a symbolic link. Keeps the owner,
 * mode, ACL and extended attributes, but not the mtime, so backups see the change. Returns false if `look` declines.
 * @throws CliError if the file has hard links, or if another process changed or moved it (that change is kept)
 */
export async function replaceFileHeader(
  path: string,
  look: (file: OpenFile) => Promise<HeaderReplacement | undefined>,
): Promise<boolean> {
  const file = await open(path);
  try {
    const before = fstatSync(file.fd, { bigint: true });
    const beginning = await look({ path, file, before });
    if (beginning === undefined) return false;
    await replaceFile(
      { path, file, before },
      (written) => copyAt(file, 0, written, 0),
      async (written) => {
        const replacement = await beginning.make();
        await writeAt(written, replacement, 0);
        if (replacement.length !== beginning.length) {
          // The length differs if the new wrapping key is an RSA key of another size.
          await written.truncate(replacement.length);
          await copyAt(file, beginning.length, written, replacement.length);
        }
        await written.sync();
      },
    );
    return true;
  } finally {
    await file.close();
  }
}

export interface OpenFile {
  readonly path: string;
  readonly file: FileHandle;
  /** The file's status before anything was read from it. */
  readonly before: BigIntStats;
}

/**
 * Like `replaceFileHeader`, but replaces all of the file, with content that may be computed from it as a stream.
 * @param commit irreversible, so it runs only once the new content is durable
 */
export function replaceContent(old: OpenFile, content: Content, commit: () => Promise<void>): Promise<void> {
  return replaceFile(old, (written) => writeAll(written, content), commit);
}

async function replaceFile(
  { path, file, before }: OpenFile,
  fill: (written: FileHandle) => Promise<unknown>,
  commit: (written: FileHandle) => Promise<void>,
): Promise<void> {
  if (before.nlink > 1) {
    throw new CliError(
      EXIT.failed,
      `it has ${before.nlink} hard links, and the others would keep the old content`,
      {
        advice:
          '`find -samefile` lists them: replace them with copies or symbolic links, then run this again',
      },
    );
  }
  const assertSame = async (): Promise<void> => {
    const now = await stat(path, { bigint: true }).catch(() => undefined);
    if (now?.ino !== before.ino || now.size !== before.size || now.mtimeNs !== before.mtimeNs) {
      throw new CliError(EXIT.failed, 'another process modified or moved it: run this again');
    }
  };
  await withTemporary(path, OWNER_ONLY, async (written, temporary) => {
    await fill(written);
    await copyAttributes(file, written, Number(before.mode) & 0o7777);
    await written.sync();
    await assertSame();
    await commit(written);
    await assertSame();
    await rename(temporary, path);
  });
  // Make the rename durable, because the old key version may be destroyed once this reports success.
  await syncRenameIn(dirname(path));
}

/** Concurrent renames in a directory share one sync, which starts after all of them. */
const syncRenameIn = groupCommit(async (directories: readonly string[]) => {
  const syncs = new Map<string, Promise<void>>();
  const results = directories.map((directory) => syncs.getOrInsertComputed(directory, syncDirectory));
  await Promise.allSettled(results);
  return results;
});

/** Bytes, or several parts for one write. */
type Piece = Uint8Array | readonly Uint8Array[];

/** No writer uses a piece after it has requested the next one. */
type Content = AsyncIterable<Piece> | Iterable<Piece>;

function partsOf(piece: Piece): readonly Uint8Array[] {
  return piece instanceof Uint8Array ? [piece] : piece;
}

function lengthOf(parts: readonly Uint8Array[]): number {
  return parts.reduce((sum, part) => sum + part.length, 0);
}

/** Frees each frame of an envelope, or of its plaintext, once it is written. */
export async function* freedOnceWritten<T extends Piece>(pieces: AsyncIterable<T>): AsyncGenerator<T> {
  for await (const piece of pieces) {
    yield piece;
    for (const part of partsOf(piece)) freeFrame(part);
  }
}

/** Matches the names of `temporaryIn`. */
export const TEMPORARY_FILE_NAME: RegExp = /^\.lastmile-[0-9a-f]{12}$/;

/** Creates a file beside `path`, and removes it afterwards or on a signal, unless `use` has renamed it. */
async function withTemporary<T>(
  path: string,
  mode: number,
  use: (file: FileHandle, temporary: string) => Promise<T>,
): Promise<T> {
  const temporary = temporaryIn(dirname(path));
  using unfinished = new UnfinishedFiles();
  await using handle = await unfinished.create(temporary, () => open(temporary, 'wx+', mode));
  return await use(handle, temporary).finally(() => rmSync(temporary, { force: true }));
}

/** Only a stream can keep the command waiting with part of a secret on the disk. */
function stagingFor(content: Content, mode: number): typeof withStaged {
  return mode === OWNER_ONLY && Symbol.asyncIterator in content ? withSecretStaged : withStaged;
}

type StagedUse<T> = (staged: FileHandle, temporary: string, size: number) => Promise<T>;

/** Like `withTemporary`, with `content` in the file. */
function withStaged<T>(path: string, mode: number, content: Content, use: StagedUse<T>): Promise<T> {
  return withTemporary(path, mode, async (file, temporary) =>
    use(file, temporary, await writeAll(file, content)),
  );
}

/** Like `withStaged`, but the file has no name until it is complete, so that SIGKILL or a power loss leaves nothing. */
async function withSecretStaged<T>(
  path: string,
  mode: number,
  content: Content,
  use: StagedUse<T>,
): Promise<T> {
  await using file = await uninterrupted(() => openUnnamed(dirname(path), mode));
  if (file === undefined) return await withStaged(path, mode, content, use);
  const size = await writeAll(file, content);
  await file.sync();
  const temporary = temporaryIn(dirname(path));
  using unfinished = new UnfinishedFiles();
  const isLinked = await unfinished.create(temporary, () => linkOpenFile(file, temporary));
  if (!isLinked) return await withStaged(path, mode, descriptorChunks(file.fd, 0), use);
  return await use(file, temporary, size).finally(() => rmSync(temporary, { force: true }));
}

/** Returns undefined if the system or the file system has no `O_TMPFILE`. */
async function openUnnamed(directory: string, mode: number): Promise<FileHandle | undefined> {
  if (process.platform !== 'linux') return undefined;
  return await open(directory, O_TMPFILE | constants.O_RDWR, mode).catch(() => undefined);
}

/** Copies `from`, from `start` to its end, to the offset `at` of `to`. */
async function copyAt(from: FileHandle, start: number, to: FileHandle, at: number): Promise<void> {
  let offset = at;
  for await (const piece of descriptorChunks(from.fd, start)) {
    await writeAt(to, piece, offset);
    offset += piece.length;
  }
}

async function writeAt(file: FileHandle, bytes: Uint8Array, at: number): Promise<void> {
  let done = 0;
  while (done < bytes.length)
    done += (await file.write(bytes, done, bytes.length - done, at + done)).bytesWritten;
}

/** Only for a regular file. For a frame, a trip to the thread pool costs more than the write. */
function writeAll(file: FileHandle, content: Content): Promise<number> {
  return writeEach(content, (parts) => {
    const done = writevSync(file.fd, parts);
    // A full disk first shows as a short write. Only the next write reports the error.
    if (done < lengthOf(parts)) writeFileSync(file.fd, Buffer.concat(parts).subarray(done));
  });
}

async function writeEach(
  content: Content,
  writeParts: (parts: readonly Uint8Array[]) => unknown,
): Promise<number> {
  let written = 0;
  for await (const piece of content) {
    const parts = partsOf(piece);
    await writeParts(parts);
    written += lengthOf(parts);
  }
  return written;
}
