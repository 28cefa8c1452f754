/** Files that come into force together, once they are good, and stay in force while newer ones are not. */

import { type Judging, objectionTo } from '../../common/config/file-checks.ts';
import type { Place } from '../../common/config/paths.ts';
import { type FileContent, readContent } from '../../common/fs/file-content.ts';
import { decodeText, InputFileError } from '../../common/text/decode.ts';
import { type PemPurpose, pemCertificates } from '../../common/text/pem.ts';

/** Files that are not to be used: what is wrong with them, for the operator. */
export class NotTaken extends Error {
  override readonly name = 'NotTaken';
}

export const MAX_FILE_BYTES: number = 1 << 20;

/** By path, as `TakenFiles` takes them. */
export async function readFiles(places: readonly Place[]): Promise<ReadonlyMap<string, FileContent>> {
  const contents = await Promise.all(places.map(({ path }) => readContent(path, MAX_FILE_BYTES)));
  return new Map(contents.map((content) => [content.path, content]));
}

/** Files that stand for one thing, such as a certificate and its key: they come into force together or not at all. */
interface TakenFilesOptions<T> {
  readonly places: readonly [Place, ...Place[]];
  readonly judging: Judging;
  /** Of the certificates in the first file. Default: `serverAuth`. */
  readonly purpose?: PemPurpose;
  /**
   * What the texts of the files say.
   *
   * @param before what is in force; undefined at the start, when nothing else is to be had
   * @throws NotTaken
   */
  readonly read: (texts: readonly string[], before: T | undefined) => T;
}

/** What became of files that were looked at. `refused` comes once for each content and reason, and is then `kept`. */
export type Outcome = 'kept' | 'taken' | 'refused' | 'put-back';

interface Contents<T> {
  readonly value: T;
  readonly sha256: readonly string[];
  readonly warnings: readonly string[];
}

/** What certain files say, as it was when they were last good. Files that cannot be used change nothing but `refusal`. */
export class TakenFiles<T> {
  readonly #options: TakenFilesOptions<T>;
  #inForce: Contents<T>;
  #refusal = '';
  #lastRefused = '';

  /** @throws NotTaken: without anything in force there is nothing to go on with */
  constructor(options: TakenFilesOptions<T>, files: ReadonlyMap<string, FileContent>) {
    this.#options = options;
    this.#inForce = this.#read(files, undefined);
  }

  get value(): T {
    return this.#inForce.value;
  }

  /** Why the files are not what is in force, with a path in it; empty when they are. */
  get refusal(): string {
    return this.#refusal;
  }

  /** One for each PEM block of the first file that is not used. */
  get warnings(): readonly string[] {
    return this.#inForce.warnings;
  }

  get places(): readonly [Place, ...Place[]] {
    return this.#options.places;
  }

  /** SHA-256, hex, of what is in force of each place. */
  get sha256(): readonly string[] {
    return this.#inForce.sha256;
  }

  /** Takes them if they are others and good. What was wrong may have been the time or a file's mode: offer them again. */
  offer(files: ReadonlyMap<string, FileContent>): Outcome {
    if (this.#digests(files).every((digest, i) => digest === this.#inForce.sha256[i])) {
      const wasRefused = this.#refusal !== '';
      this.#refusal = '';
      this.#lastRefused = '';
      return wasRefused ? 'put-back' : 'kept';
    }
    try {
      this.#inForce = this.#read(files, this.#inForce.value);
    } catch (error) {
      if (!(error instanceof NotTaken)) throw error;
      this.#refusal = error.message;
      const refused = [error.message, ...this.#digests(files)].join(' ');
      if (refused === this.#lastRefused) return 'kept';
      this.#lastRefused = refused;
      return 'refused';
    }
    this.#refusal = '';
    this.#lastRefused = '';
    return 'taken';
  }

  #digests(files: ReadonlyMap<string, FileContent>): readonly string[] {
    return this.#options.places.map(({ path }) => files.get(path)?.sha256 ?? '');
  }

  #read(files: ReadonlyMap<string, FileContent>, before: T | undefined): Contents<T> {
    const { places, judging, read, purpose = 'serverAuth' } = this.#options;
    const contents = places.map((place) => {
      const { bytes, problem } = files.get(place.path) ?? {
        bytes: undefined,
        problem: `${place.path} was not read`,
      };
      const objection = bytes === undefined ? problem : objectionTo(place, judging);
      if (objection !== undefined) throw new NotTaken(objection);
      return bytes ?? Buffer.alloc(0);
    });
    try {
      const texts = contents.map((bytes, i) => decodeText(bytes, places[i]!.path));
      const [{ key, path }, second] = places;
      const warnings = pemCertificates(texts.slice(0, 1), purpose)
        // A certificate and its key may share a file.
        .unused.filter((why) => second?.path !== path || !/ (PRIVATE KEY|PARAMETERS)$/.test(why))
        .map((why) => `${key}: ${path}: ${why}`);
      return { value: read(texts, before), sha256: this.#digests(files), warnings };
    } catch (error) {
      if (error instanceof InputFileError) throw new NotTaken(error.message, { cause: error });
      if (!(error instanceof NotTaken)) throw error;
      throw new NotTaken(`${places[0].path}: ${error.message}`, { cause: error });
    }
  }
}
