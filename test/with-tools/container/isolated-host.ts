/** A script that holds namespaces open until its input closes, and a shell in them. engine.sh is such a script. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';

export const REPOSITORY = fileURLToPath(new URL('../../../', import.meta.url));

export interface Started {
  readonly directory: string;
  readonly child: ChildProcess;
  readonly ended: Promise<unknown>;
}

export class IsolatedHost implements AsyncDisposable {
  /** Removed when the script exits for any reason. */
  readonly directory: string;
  /** In this environment, `bash` is a shell on the host, and `docker` and `ctr` are Debian's clients. */
  readonly env: Readonly<Record<string, string>>;
  readonly #process: ChildProcess;
  readonly #ended: Promise<unknown>;

  protected constructor({ directory, child, ended }: Started, env: Readonly<Record<string, string>> = {}) {
    this.directory = directory;
    this.#process = child;
    this.#ended = ended;
    const programs = [
      join(directory, 'shell'),
      join(import.meta.dirname, 'ended'),
      join(REPOSITORY, 'node_modules/.docker-engine/usr/bin'),
    ];
    this.env = {
      PATH: [...programs, process.env['PATH']].join(':'),
      HOME: directory,
      TMPDIR: directory,
      ...env,
    };
  }

  /** Resolves when the script has printed its directory and `ready`. @throws Error with its stderr if it exits first */
  protected static async run(script: string, env: NodeJS.ProcessEnv = process.env): Promise<Started> {
    const child = spawn('bash', [script], { env });
    const ended = once(child, 'close');
    const complaints = text(child.stderr);
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    const directory = await lines.next();
    const ready = await lines.next();
    if (directory.done === true || ready.value !== 'ready') throw new Error(await complaints);
    return { directory: directory.value, child, ended };
  }

  /** Runs commands that may fail on the host, in the repository root. `printed` has both streams. */
  async attempt(commands: string): Promise<{ readonly code: number | null; readonly printed: string }> {
    const child = spawn('bash', ['-euo', 'pipefail', '-c', `exec 2>&1\n${commands}`], {
      cwd: REPOSITORY,
      env: this.env,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const [[code], printed] = await Promise.all([once(child, 'close'), text(child.stdout)]);
    return { code, printed: printed.trim() };
  }

  /** Like `attempt`. @throws Error with the output unless the exit code is 0 */
  async sh(commands: string): Promise<string> {
    const { code, printed } = await this.attempt(commands);
    if (code !== 0) throw new Error(`${commands}\nended with ${code}:\n${printed}`);
    return printed;
  }

  /** Closes the script's input, as the death of its parent would. Resolves after the clean-up. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#process.stdin?.end();
    await this.#ended;
  }
}
