/**
 * The one writer of standard output and standard error. It notices every short or failed write.
 * Node's own streams ignore a short write to a file, and discard whatever is written to a block device.
 */

import { existsSync, fdatasyncSync, fstatSync, writeSync } from 'node:fs';
import { constants } from 'node:os';
import type { Writable } from 'node:stream';
import { getSystemErrorMap } from 'node:util';

const NAMES = { 1: 'standard output', 2: 'standard error' } as const;
const SHELL = '/bin/sh';
const FULL_PIPE_WAIT_MS = 10;
/** The errors of a file system that cannot synchronise a file. */
const CANNOT_SYNC = ['EINVAL', 'ENOSYS', 'ENOTSUP'];

/** Describes a failed write. A command may have used a key or made a change before it, and the message says so. */
export function describeLostOutput(
  target: string,
  { code, errno = 0, message }: NodeJS.ErrnoException,
): string {
  const words = getSystemErrorMap().get(errno)?.[1];
  // libuv has no name for this error.
  const unnamed = errno === -constants.errno.EDQUOT ? 'disk quota exceeded (EDQUOT)' : message;
  const cause = words === undefined ? unnamed : `${words} (${code})`;
  return `cannot write ${target}: ${cause}; the output is incomplete, but whatever the command has done stays in effect`;
}

class OutputError extends Error {
  override readonly name: string = 'OutputError';

  constructor(fd: 1 | 2, cause: NodeJS.ErrnoException) {
    super(describeLostOutput(NAMES[fd], cause), { cause });
  }
}

/** Compares the name, because a build has one copy of the class in its entry point and one in its cached bundle. */
export function isOutputError(error: unknown): error is OutputError {
  return error instanceof Error && error.name === 'OutputError';
}

/** Blocks until all bytes are written. @throws the system's error */
function writeFully(fd: number, bytes: Uint8Array): void {
  let total = 0;
  while (total < bytes.length) {
    try {
      total += writeSync(fd, bytes, total);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, FULL_PIPE_WAIT_MS);
    }
  }
}

/** A failed write never ends the process. Its callback gets the error, and `flush` reports it even if nobody waited. */
class StandardStream {
  readonly stream: NodeJS.WriteStream;
  readonly #fd: 1 | 2;
  #failure: OutputError | undefined;
  #isUnsynced = false;

  constructor(fd: 1 | 2, stream: NodeJS.WriteStream) {
    this.stream = stream;
    this.#fd = fd;
    // Pipes, sockets and terminals have a libuv handle, which completes a short write itself.
    if (!('_handle' in stream)) (stream as Writable)._write = (chunk, _, done) => done(this.#write(chunk));
    stream.on('error', (error: Error) => this.#record(error));
  }

  /** Waits for all writes, and returns the first failure. A closed pipe is none, because its reader wanted no more. */
  async flush(): Promise<OutputError | undefined> {
    if (this.stream.writableLength > 0) await new Promise((resolve) => this.stream.write('', resolve));
    // The stream emits an error after the write's callback.
    await new Promise((resolve) => process.nextTick(resolve));
    if (this.#isUnsynced) this.#sync();
    return this.#failure;
  }

  #write(bytes: Uint8Array): OutputError | undefined {
    try {
      writeFully(this.#fd, bytes);
      this.#isUnsynced = this.#fd === 1;
      return undefined;
    } catch (error) {
      return this.#record(error as Error);
    }
  }

  /** A network file system accepts a write, and reports a full disk or quota only when it stores the data. */
  #sync(): void {
    this.#isUnsynced = false;
    try {
      if (!fstatSync(this.#fd).isCharacterDevice()) fdatasyncSync(this.#fd);
    } catch (error) {
      if (!CANNOT_SYNC.includes((error as NodeJS.ErrnoException).code ?? '')) this.#record(error as Error);
    }
  }

  #record(error: Error): OutputError {
    const failure = isOutputError(error) ? error : new OutputError(this.#fd, error);
    if (!isClosedPipe(error)) this.#failure ??= failure;
    return failure;
  }
}

let output: StandardStream | undefined;
let errors: StandardStream | undefined;

export function standardOutput(): StandardStream {
  output ??= new StandardStream(1, process.stdout);
  return output;
}

export function standardError(): StandardStream {
  errors ??= new StandardStream(2, process.stderr);
  return errors;
}

/** Resolves once standard output has stored `content`. @throws OutputError, or the error of a closed pipe */
export async function printOutput(content: string | Uint8Array): Promise<void> {
  const { stream } = standardOutput();
  const error = await new Promise<Error | null | undefined>((resolve) => stream.write(content, resolve));
  const failure = (await standardOutput().flush()) ?? error;
  if (failure) throw failure;
}

/** True if the reader has closed the pipe, as `head` does. That deserves no message. */
export function isClosedPipe(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === 'EPIPE';
}

/** Exits by replacing the process, because an ordinary exit waits for each thread that is blocked in a system call. */
export function exitWithoutThreads(code: number): void {
  // An ordinary exit does this too, for the programs that share these pipes.
  for (const stream of [process.stdin, standardOutput().stream, standardError().stream]) {
    (stream as { _handle?: { setBlocking?(isBlocking: boolean): void } })._handle?.setBlocking?.(true);
  }
  if (existsSync(SHELL)) process.execve?.(SHELL, [SHELL, '-c', `exit ${code}`], {});
  else process.execve?.(process.execPath, ['node', '-e', `process.exit(${code})`], {});
}
