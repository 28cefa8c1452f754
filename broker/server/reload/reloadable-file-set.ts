/** Reloads related files atomically, and keeps the last valid set if the new one is invalid. */

import { decodePem, InputFileError } from '../../base/decode.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { configuredPathProblem, type FileCheckSettings } from '../../common/config/file-checks.ts';
import type { ConfiguredPath } from '../../common/config/paths.ts';
import { type FileContent, readContent } from '../../common/fs/file-content.ts';
import { type PemPurpose, pemCertificates } from '../../common/text/pem.ts';
import { skippedAlarm } from './trust-alarms.ts';

/** Rejects a set of files. The message tells the operator why. */
export class NotTaken extends Error {
  override readonly name = 'NotTaken';
}

export const MAX_FILE_BYTES: number = 1 << 20;

export async function readFiles(
  places: readonly ConfiguredPath[],
): Promise<ReadonlyMap<string, FileContent>> {
  const contents = await Promise.all(places.map(({ path }) => readContent(path, MAX_FILE_BYTES)));
  return new Map(contents.map((content) => [content.path, content]));
}

interface FileSetOptions<T> {
  readonly places: readonly [ConfiguredPath, ...ConfiguredPath[]];
  readonly fileChecks: FileCheckSettings;
  /** The purpose of the certificates in the first file. Defaults to `serverAuth`. */
  readonly purpose?: PemPurpose;
  /** Parses and validates the files. `before` is the active value, or undefined at startup. @throws NotTaken */
  readonly read: (texts: readonly string[], before: T | undefined) => T;
}

/** `put-back`: rejected files were restored to the active content. `kept`: no change, or a repeated rejection. */
export type Outcome = 'kept' | 'taken' | 'refused' | 'put-back';

/** Returns why the active value must stay although the next one is valid, or undefined. */
export type Hold<T> = (active: T, next: T) => string | undefined;

interface Contents<T> {
  readonly value: T;
  readonly sha256: readonly string[];
  readonly alarms: readonly Alarm[];
}

export class ReloadableFileSet<T> {
  readonly #options: FileSetOptions<T>;
  #active: Contents<T>;
  #refusal = '';
  #lastRefused = '';

  /** @throws NotTaken if the files are invalid, since there is no previous value to fall back on */
  constructor(options: FileSetOptions<T>, files: ReadonlyMap<string, FileContent>) {
    this.#options = options;
    this.#active = this.#read(files, undefined);
  }

  get value(): T {
    return this.#active.value;
  }

  /** The reason why the files on disk were rejected, including a path. Empty if they are active. */
  get refusal(): string {
    return this.#refusal;
  }

  /** An alarm for each unused PEM block in the first file. */
  get alarms(): readonly Alarm[] {
    return this.#active.alarms;
  }

  get places(): readonly [ConfiguredPath, ...ConfiguredPath[]] {
    return this.#options.places;
  }

  /** The hex SHA-256 of each file's active content. */
  get sha256(): readonly string[] {
    return this.#active.sha256;
  }

  /** Continues with the value of the source that this one replaces, until `offer` takes the files. */
  inherit({ value, sha256 = [] }: { readonly value: T; readonly sha256?: readonly string[] }): void {
    this.#active = { value, sha256, alarms: [] };
  }

  /** Offer rejected files again later, because the cause may have been the time, a file mode or `hold`. */
  offer(files: ReadonlyMap<string, FileContent>, hold?: Hold<T>): Outcome {
    if (this.#digests(files).every((digest, i) => digest === this.#active.sha256[i])) {
      const wasRefused = this.#refusal !== '';
      this.#refusal = '';
      this.#lastRefused = '';
      return wasRefused ? 'put-back' : 'kept';
    }
    try {
      const next = this.#read(files, this.value);
      const why = hold?.(this.value, next.value);
      if (why !== undefined) throw new NotTaken(`${this.places[0].path}: ${why}`);
      this.#active = next;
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
    const { places, fileChecks, read, purpose = 'serverAuth' } = this.#options;
    const contents = places.map((place) => {
      const { bytes, problem } = files.get(place.path) ?? {
        bytes: undefined,
        problem: `${place.path} was not read`,
      };
      const rejectionReason = bytes === undefined ? problem : configuredPathProblem(place, fileChecks);
      if (rejectionReason !== undefined) throw new NotTaken(rejectionReason);
      return bytes ?? Buffer.alloc(0);
    });
    try {
      const texts = contents.map((bytes, i) => decodePem(bytes, places[i]!.path));
      const [{ key, path }, second] = places;
      const alarms = pemCertificates(texts.slice(0, 1), purpose)
        // A certificate and its key may share a file.
        .unused.filter((why) => second?.path !== path || !/ (PRIVATE KEY|PARAMETERS)$/.test(why))
        .map((why) => skippedAlarm(key, `${path}: ${why}`));
      return { value: read(texts, before), sha256: this.#digests(files), alarms };
    } catch (error) {
      if (error instanceof InputFileError) throw new NotTaken(error.message, { cause: error });
      if (!(error instanceof NotTaken)) throw error;
      throw new NotTaken(`${places[0].path}: ${error.message}`, { cause: error });
    }
  }
}
