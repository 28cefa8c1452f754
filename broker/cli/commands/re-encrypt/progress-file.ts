/** Remembers which envelopes got a new data key, because the file alone looks the same after a mere rewrap. */

import { hash } from 'node:crypto';
import { appendFile, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';

const TITLE = 'lastmile-re-encrypt-progress-v1';
/** After this long without progress, a run is taken for abandoned: its data keys may have leaked since. */
const ABANDONED_AFTER_MS = 7 * 24 * 3_600_000;

/** Has one line for each new wrapped key, with its SHA-256. A lost or torn line only repeats the work. */
export class ProgressFile {
  readonly #path: string;
  readonly #digests: ReadonlySet<string>;

  private constructor(path: string, digests: ReadonlySet<string>) {
    this.#path = path;
    this.#digests = digests;
  }

  /** Creates the file if it is missing, and empties that of an abandoned run. */
  static async open(cwd: string, file: string): Promise<ProgressFile> {
    const path = resolve(cwd, file);
    const text = await readFile(path, { encoding: 'latin1', flag: 'a+' }).catch(
      (cause: NodeJS.ErrnoException) => {
        throw new CliError(EXIT.usage, `cannot write \`${file}\`: ${cause.code}`, { cause });
      },
    );
    if (text !== '' && !text.startsWith(TITLE)) {
      throw new CliError(EXIT.usage, `\`${file}\` is not a progress file: name a new file`);
    }
    const isAbandoned = Date.now() - (await stat(path)).mtimeMs > ABANDONED_AFTER_MS;
    if (text !== '' && !isAbandoned) return new ProgressFile(path, new Set(text.split('\n')));
    await writeFile(path, TITLE);
    return new ProgressFile(path, new Set());
  }

  has(wrapped: Uint8Array): boolean {
    return this.#digests.has(hash('sha256', wrapped));
  }

  add(wrapped: Uint8Array): Promise<void> {
    return appendFile(this.#path, `\n${hash('sha256', wrapped)}`);
  }

  /** Call it once the run is complete. The data keys that the file lists may be exposed by the time of another run. */
  remove(): Promise<void> {
    return rm(this.#path, { force: true });
  }
}
