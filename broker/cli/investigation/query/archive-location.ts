/** Finds the archives that `LASTMILE_ARCHIVE` or the client profile's `archive` name. */

import { delimiter, resolve } from 'node:path';
import { Archive } from '../../../audit/retention/archive.ts';
import { FileStorage } from '../../../audit/write/file-storage.ts';
import { StorageError } from '../../../audit/write/storage.ts';
import { CliError } from '../../../common/errors/cli-error.ts';
import { instanceOption } from '../../shared/common-options.ts';
import { type ConnectionFlags, readProfile } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';

type ProfileFlags = Partial<Pick<ConnectionFlags, 'instance' | 'as'>>;

export interface FoundArchive {
  readonly directory: string | undefined;
  /** Describes each location that may be the log's archive, but could not be read. */
  readonly problems: readonly string[];
}

/** Returns absolute paths, one for each log that has an archive. */
export function configuredArchives(context: CliContext, flags: ProfileFlags): readonly string[] {
  const listed = context.env['LASTMILE_ARCHIVE'];
  if (listed !== undefined) {
    const paths = listed.split(delimiter).filter((path) => path !== '');
    return paths.map((path) => resolve(context.cwd, path));
  }
  const instance: string = flags.instance ?? instanceOption(context).defaultValue;
  try {
    const { archive = [] } = readProfile(context, { ...flags, instance, timeout: 0 }, 'control');
    return [archive].flat().map((path) => resolve(context.cwd, instance, path));
  } catch (error) {
    // A command that reads a copy needs no profile, and any other reports this error when it connects.
    if (error instanceof CliError) return [];
    throw error;
  }
}

/** Each archive names its log. An unmounted volume looks like a directory without that name. */
export async function findArchive(directories: readonly string[], origin: string): Promise<FoundArchive> {
  const problems: string[] = [];
  for (const directory of directories) {
    try {
      const owner = await new Archive(new FileStorage(directory)).origin();
      if (owner === origin) return { directory, problems: [] };
      if (owner === undefined) problems.push(`the archive ${directory} has no origin file: is it mounted?`);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      problems.push(`the archive ${directory} cannot be read: ${error.message}`);
    }
  }
  return { directory: undefined, problems };
}
