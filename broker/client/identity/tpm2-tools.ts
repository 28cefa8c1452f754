/** Runs a sequence of tpm2-tools commands in a private folder, and cleans up after it. */

import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { UnfinishedFiles } from '../../common/fs/unfinished-files.ts';

export interface Tools {
  /** Runs `tpm2_TOOL` and returns its output. `command` is split at spaces and must hold no outside text. */
  run(command: string): Promise<string>;
  /** The argument that authorizes the endorsement hierarchy. The password goes to stdin, so `ps` cannot show it. */
  readonly endorsementAuth: string;
  /** Runs a command that releases something, even after an abort, and ignores its failure. */
  release(command: string): Promise<unknown>;
  read(file: string): Promise<Buffer>;
  write(file: string, content: Buffer): Promise<void>;
}

/** A failure that may pass, such as a TPM reset or a PCR that changed during a quote. */
export class ToolError extends Error {}

/** A discrete TPM can take a minute to derive an RSA key. */
const TIMEOUT_MS = 120_000;
const RELEASE_TIMEOUT_MS = 3_000;
const FROM_STDIN = 'file:-';

export async function withTools<T>(
  tcti: string,
  env: NodeJS.ProcessEnv,
  password: string | undefined,
  signal: AbortSignal | undefined,
  work: (tools: Tools) => Promise<T>,
): Promise<T> {
  // Without a resource manager, callers share about three object slots, and each tool leaves its objects loaded.
  const isShared = !/tpmrm|abrmd/.test(tcti);
  const lock = isShared ? await acquireLock(tcti, signal) : undefined;
  try {
    const cwd = await mkdtemp(join(tmpdir(), 'lastmile-tpm-'));
    const unfinished = new UnfinishedFiles();
    unfinished.add(cwd);
    const options = { cwd, env: { PATH: process.env['PATH'], ...env, TPM2TOOLS_TCTI: tcti } };
    const execute = async (command: string, timeout: number, signal?: AbortSignal) => {
      const [tool, ...args] = `tpm2_${command}`.split(' ');
      signal?.throwIfAborted();
      const running = promisify(execFile)(tool!, args, { ...options, timeout });
      // A tool that exits before it reads the password reports its own error.
      if (args.includes(FROM_STDIN)) running.child.stdin?.on('error', () => undefined).end(password);
      // A killed tool can leave a session open, so it first gets time to finish.
      const stop = () => setTimeout(() => running.child.kill(), RELEASE_TIMEOUT_MS).unref();
      signal?.addEventListener('abort', stop);
      try {
        return (await running).stdout;
      } catch (error) {
        throw explain(tool!, error as ExecError);
      } finally {
        signal?.removeEventListener('abort', stop);
      }
    };
    const release = (command: string) =>
      execute(command, RELEASE_TIMEOUT_MS).catch((error: unknown) => error);
    try {
      return await work({
        run: (command) =>
          execute(command, TIMEOUT_MS, signal).finally(
            () => isShared && command.includes(' -c ') && release('flushcontext --transient-object'),
          ),
        endorsementAuth: password ? FROM_STDIN : 'str:',
        release,
        read: (file) => readFile(join(cwd, file)),
        write: (file, content) => writeFile(join(cwd, file), content),
      });
    } finally {
      await rm(cwd, { recursive: true, force: true });
      unfinished.release();
    }
  } finally {
    lock?.close();
  }
}

/** The lock is an abstract socket, which works across processes and which the kernel releases after a crash. */
async function acquireLock(tcti: string, signal: AbortSignal | undefined): Promise<Server> {
  // Every process that shares the TPM must use exactly this name, which fills `sun_path`.
  const name = `\0lastmile-tpm-${createHash('sha256').update(tcti).digest('hex')}`.padEnd(108, '-');
  for (const deadline = performance.now() + TIMEOUT_MS; performance.now() < deadline;) {
    const server = createServer((socket) => socket.destroy()).listen({ path: name, exclusive: true });
    try {
      await once(server, 'listening');
      return server;
    } catch (error) {
      if ((error as ExecError).code !== 'EADDRINUSE') throw error;
    }
    await sleep(25, undefined, { signal });
  }
  throw new Error('another process keeps the TPM busy; use the resource manager, device:/dev/tpmrm0');
}

type ExecError = Error & { code?: unknown; killed?: boolean; stderr?: string };

function explain(tool: string, { code, killed, stderr = '', message }: ExecError): Error {
  if (code === 'ENOENT') return new Error(`${tool} is not on the PATH; install the package tpm2-tools`);
  if (killed) return new Error(`${tool} did not finish in time`);
  if (/Permission denied/.test(stderr))
    return new Error('permission denied; add this user to the group that owns the TPM device, usually `tss`');
  if (/Could not load tcti/.test(stderr))
    return new ToolError('the TPM cannot be opened; check that it is enabled and that the TCTI is correct');
  // Not a ToolError, because repeated authorization failures can lock the TPM.
  if (/authorization failure|HMAC check failed/.test(stderr))
    return new Error(
      `${tool} was not authorized; \`endorsementPasswordFile\` must hold the password of the endorsement hierarchy`,
    );
  const detail = /^ERROR: (.*)/m.exec(stderr)?.[1] ?? message;
  return new ToolError(`${tool} failed: ${detail.replace(/[^ -~]/g, ' ').slice(0, 200)}`);
}
