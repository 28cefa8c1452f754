/** Refuses an output that cannot be written, or that would destroy a file, before the command sends anything. */

import { resolve } from 'node:path';
import { fileId, holdsPrivateKey } from '../../client/agent/core/protected-files.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { cannotWrite, probeFile, probeNewDirectory, systemError, targetId } from './output-target.ts';

/**
 * - `file` replaces an earlier file, unless that is an input or a private key.
 * - `new-secret` cannot be produced again, so it replaces no content.
 * - `directory` gets files whose names the command derives, and is created if it is missing.
 */
export type OutputKind = 'file' | 'new-secret' | 'directory';

interface Output {
  readonly file: string;
  /** What messages call it, such as `--out`. */
  readonly label: string;
  readonly kind: OutputKind;
}

const OTHER_FILE = 'name another file';
const WRITABLE_PLACE = 'name a file in a directory that exists and that you can write';

/** Holds the inputs and outputs of one command. They may be added in any order. */
export class OutputGuard {
  readonly #cwd: string;
  /** What messages call each input, by `fileId`. */
  readonly #inputs = new Map<string, string>();
  /** By absolute path. */
  readonly #outputs = new Map<string, Output>();
  readonly #byTarget = new Map<string, Output>();

  constructor(cwd: string) {
    this.#cwd = cwd;
  }

  /** @param file a path or a descriptor @throws CliError if it is one of the outputs */
  addInput(file: string | number, what: string): void {
    const id = fileId(typeof file === 'number' ? file : resolve(this.#cwd, file));
    if (id === undefined) return;
    const output = this.#byTarget.get(id);
    if (output !== undefined) throw overwrites(output, what);
    this.#inputs.set(id, what);
  }

  /** @throws CliError unless `file` can be written without a loss */
  addOutput(file: string, label: string, kind: OutputKind = 'file'): void {
    const output = { file, label, kind };
    const path = resolve(this.#cwd, file);
    try {
      if (kind === 'directory') probeNewDirectory(path);
      else this.#checkFile(output, path);
    } catch (cause) {
      throw cause instanceof CliError ? cause : cannotWrite(file, cause, WRITABLE_PLACE);
    }
    this.#outputs.set(path, output);
  }

  /** Call it just before a write, because a file may have appeared during a wait for votes. @throws CliError */
  confirmReplacement(file: string, size: number): void {
    const path = resolve(this.#cwd, file);
    this.#checkReplacement(
      this.#outputs.get(path) ?? { file, label: 'the output', kind: 'file' },
      path,
      size,
    );
  }

  #checkFile(output: Output, path: string): void {
    if (output.file.endsWith('/')) throw systemError('EISDIR');
    this.#claim(output, path);
    const existing = probeFile(path);
    if (existing !== undefined) this.#checkReplacement(output, path, existing.size);
  }

  #claim(output: Output, path: string): void {
    const id = targetId(path);
    if (id === undefined) return;
    const other = this.#byTarget.get(id);
    if (other !== undefined) throw overwrites(output, `also the file of ${other.label}`);
    this.#requireNoInput(output, id);
    this.#byTarget.set(id, output);
  }

  #requireNoInput(output: Output, id: string | undefined): void {
    const input = this.#inputs.get(id ?? '');
    if (input !== undefined) throw overwrites(output, input);
  }

  #checkReplacement(output: Output, path: string, size: number): void {
    this.#requireNoInput(output, fileId(path));
    if (size === 0) return;
    const advice = `${OTHER_FILE}, or delete this one if nothing needs it`;
    if (output.kind === 'new-secret') {
      throw overwrites(output, 'not empty, and may be an earlier secret', advice);
    }
    if (isPrivateKey(path)) throw overwrites(output, 'a private key', advice);
  }
}

function isPrivateKey(path: string): boolean {
  try {
    return holdsPrivateKey(path);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    throw new CliError(EXIT.usage, `cannot check that \`${path}\` is not a private key: ${code}`, {
      advice: `${OTHER_FILE}, or delete this one if nothing needs it`,
      cause,
    });
  }
}

function overwrites({ file, label }: Output, what: string, advice = OTHER_FILE): CliError {
  return new CliError(EXIT.usage, `${label} would overwrite \`${file}\`, which is ${what}`, { advice });
}

/** Returns every string in a parsed option or a client profile. */
export function textsIn(value: unknown): string[] {
  if (typeof value === 'string') return [value];
  if (typeof value !== 'object' || value === null) return [];
  return Object.values(value).flatMap(textsIn);
}
