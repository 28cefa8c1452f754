/** Finds and parses a client profile, `client/NAME.json`, for the SDK, the CLI and the agent. */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { InputFileError } from '../../base/decode.ts';
import { isDenied, readTextSync } from '../../common/text/read-file.ts';
import {
  looksLikeName,
  NOT_SHOWN,
  parseSecretJson,
  shownName,
  shownPath,
} from '../../common/text/secret-path.ts';

/** A client profile is missing or invalid. The message names the file and the field. */
export class ProfileError extends Error {
  override readonly name: string = 'ProfileError';
  readonly advice: string | undefined;

  constructor(message: string, options: { advice?: string | undefined; cause?: unknown } = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.advice = options.advice;
  }
}

interface ProfileFile {
  readonly file: string;
  /** Not validated yet. */
  readonly json: Readonly<Record<string, unknown>>;
}

/**
 * @param noInstance the advice if the instance has no profile at all
 * @throws ProfileError
 */
export function readProfileFile(instance: string, name: string, noInstance?: string): ProfileFile {
  if (!/^[\w-]+$/.test(name)) throw new ProfileError(`\`${shownName(name)}\` is not a valid profile name`);
  const file = join(instance, 'client', `${name}.json`);
  let text: string;
  try {
    text = readTextSync(file);
  } catch (cause) {
    if (cause instanceof InputFileError) throw new ProfileError(cause.message, { cause });
    const shown = looksLikeName(name) ? shownPath(file) : NOT_SHOWN;
    if (shown === file) requireAccess(file);
    const names = profileNames(instance);
    throw new ProfileError(`cannot read the profile ${shown}: ${(cause as NodeJS.ErrnoException).code}`, {
      advice: names.length > 0 ? `profiles of this instance: ${names.join(', ')}` : noInstance,
      cause: shown === file ? cause : undefined,
    });
  }
  return { file, json: profileObject(parsed(text, file), file) };
}

/** @throws ProfileError if this user may not read `path` */
export function requireAccess(path: string): void {
  if (!isDenied(path)) return;
  throw new ProfileError(`cannot read ${path}: permission denied (EACCES)`, {
    advice:
      "run the command with sudo or as the instance's owner, or select an instance of your own with --instance or LASTMILE_INSTANCE",
  });
}

function parsed(text: string, file: string): unknown {
  try {
    return parseSecretJson(text);
  } catch (cause) {
    throw new ProfileError(`${file} is not JSON: ${(cause as Error).message}`, { cause });
  }
}

/** @throws ProfileError */
export function profileObject(json: unknown, file: string): ProfileFile['json'] {
  if (typeof json === 'object' && json !== null && !Array.isArray(json)) return { ...json };
  throw new ProfileError(`${file} must be a mapping of settings`);
}

export function profileNames(instance: string): string[] {
  try {
    return readdirSync(join(instance, 'client'))
      .filter((file) => file.endsWith('.json'))
      .map((file) => file.slice(0, -'.json'.length))
      .sort();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    return [];
  }
}
