import { execFile, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { accessSync, constants, existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { mkdir, rename, rm, writeFile } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, test } from 'vitest';

/** Builds and runs third-party programs for interoperability tests. Lastmile itself needs none of them. */

export const ROOT: string = fileURLToPath(new URL('../../', import.meta.url));
export const HERE: string = fileURLToPath(new URL('./', import.meta.url));

/** A required program or file, and how to install it. */
export interface Need {
  readonly what: string;
  readonly from: string;
}
export const GO: Need = { what: 'go', from: 'Go 1.27 or later' };
export const PROTOC: Need = { what: 'protoc', from: 'bash deploy/bootstrap.sh --all' };
export const PYTHON: Need = { what: 'python3', from: 'Python 3.14 or later, with venv' };
export const MAVEN: Need = { what: 'mvn', from: 'Maven 3.10 or later' };
export const JAVAC: Need = { what: 'javac', from: 'JDK 25 or later' };
export const CARGO: Need = { what: 'cargo', from: 'Rust 1.100 or later' };
export const GCC: Need = { what: 'gcc', from: 'Debian: apt-get install gcc make perl' };

/** Checks that a program is on the PATH or, given a path, that the file exists. `*` matches one folder. */
function isThere({ what }: Need): boolean {
  if (what.includes('*')) {
    const [before = '', after = ''] = what.split('*', 2);
    const folder = before.slice(0, before.lastIndexOf('/'));
    return (
      existsSync(folder) &&
      readdirSync(folder).some(
        (name) => join(folder, name).startsWith(before) && existsSync(join(folder, name) + after),
      )
    );
  }
  if (what.includes('/')) return existsSync(what);
  return (process.env['PATH'] ?? '').split(delimiter).some((folder) => {
    try {
      accessSync(join(folder, what), constants.X_OK);
      return true;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === undefined) throw error;
      return false;
    }
  });
}

/**
 * Registers the tests of one third-party program. If a prerequisite is missing, prints one line and skips them. In CI
 * it fails instead, so that a lost toolchain cannot look like a pass.
 */
export function counterpart(name: string, needs: readonly Need[], tests: () => void): void {
  const missing = needs.filter((need) => !isThere(need)).map(({ what, from }) => `${what} (${from})`);
  if (missing.length === 0) {
    describe(name, tests);
    return;
  }
  const text = `${name}: not run, as this machine has no ${missing.join(', no ')}`;
  if ((process.env['CI'] ?? '') !== '') {
    test(name, () => {
      throw new Error(text);
    });
    return;
  }
  process.stderr.write(`counterparts: ${text}\n`);
  describe.skip(name, tests);
}

/** The build cache: LASTMILE_CACHE, or a folder inside node_modules. */
export const CACHE: string = process.env['LASTMILE_CACHE'] ?? join(ROOT, 'node_modules/.cache/lastmile');

/**
 * Returns the output directory of `build`, cached by the content of `sources` (files and folders). The directory is
 * renamed after a successful build, so the output must not contain its own path.
 */
export async function built(
  name: string,
  sources: readonly string[],
  build: (place: string) => Promise<void>,
): Promise<string> {
  const hash = createHash('sha256').update(`${process.platform} ${process.arch}\n`);
  for (const file of sources.flatMap(filesOf))
    hash.update(`${file.slice(ROOT.length)}\n`).update(readFileSync(file));
  const place = join(CACHE, `${name}-${hash.digest('hex').slice(0, 16)}`);
  if (existsSync(place)) return place;
  // Test files run at the same time, and two builds under one name would delete each other.
  await using _lock = await lock(name);
  if (existsSync(place)) return place;
  const partial = `${place}.${process.pid}`;
  await mkdir(partial, { recursive: true });
  try {
    await build(partial);
    for (const other of readdirSync(CACHE)) {
      if (other.startsWith(`${name}-`) && join(CACHE, other) !== partial)
        await rm(join(CACHE, other), { recursive: true });
    }
    await rename(partial, place);
  } catch (error) {
    await rm(partial, { recursive: true, force: true });
    throw error;
  }
  return place;
}

/** Waits for a lock that all processes share. `flock` holds it until its input closes, even if this process dies. */
async function lock(name: string): Promise<AsyncDisposable> {
  await mkdir(CACHE, { recursive: true });
  const holder = spawn('flock', [join(CACHE, `${name}.lock`), 'cat'], { stdio: ['pipe', 'pipe', 'inherit'] });
  const exited = once(holder, 'exit');
  holder.stdin.write('\n');
  const [echo] = await Promise.race([once(holder.stdout, 'data'), exited]);
  if (!Buffer.isBuffer(echo)) throw new Error(`flock exited with ${echo}`);
  return {
    async [Symbol.asyncDispose]() {
      holder.stdin.end();
      await exited;
    },
  };
}

function filesOf(path: string): readonly string[] {
  if (!statSync(path).isDirectory()) return [path];
  return readdirSync(path, { recursive: true, withFileTypes: true, encoding: 'utf8' })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort();
}

export interface Ran {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

interface RunOptions {
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly input?: string | Uint8Array;
}

/** Runs a program to completion. Keeps up to 64 MiB of output, because builds are verbose. */
export function run(command: string, args: readonly string[], options: RunOptions = {}): Promise<Ran> {
  const { cwd, env = {}, input = '' } = options;
  return new Promise((resolve, reject) => {
    const child = execFile(
      command,
      args,
      { cwd, env: { ...process.env, ...env }, maxBuffer: 64 << 20 },
      (error, stdout, stderr) => {
        const code = error === null ? 0 : error.code;
        if (typeof code === 'number') resolve({ code, stdout, stderr });
        else reject(error);
      },
    );
    // Ignore write errors: a program may exit without reading its input.
    child.stdin?.on('error', () => undefined);
    child.stdin?.end(input);
  });
}

/** Like `run`. @throws Error with the tail of the output if the exit code is not 0 */
export async function must(
  command: string,
  args: readonly string[],
  options: RunOptions = {},
): Promise<string> {
  const { code, stdout, stderr } = await run(command, args, options);
  if (code === 0) return stdout;
  throw new Error(`${command} ${args.join(' ')} ended with ${code}:\n${`${stdout}\n${stderr}`.slice(-4000)}`);
}

/** Installs a Go module's programs at the versions pinned in go.mod and go.sum. */
export function goInstall(module: string, place: string, ...programs: readonly string[]): Promise<string> {
  return must('go', ['install', '-trimpath', '-buildvcs=false', '-ldflags=-s -w', ...programs], {
    cwd: module,
    env: { GOBIN: place },
  });
}

/** Writes a file, creating its directory first. */
export async function put(path: string, text: string): Promise<void> {
  await mkdir(join(path, '..'), { recursive: true });
  await writeFile(path, text);
}
