/** Writes a set of new files without overwriting any. */

import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { createFileAtomically, createPrivateDirectory } from '../../common/fs/replace-file.ts';
import { readTextSync } from '../../common/text/read-file.ts';
import { InitError } from '../../server/instance/init-error.ts';

/** File contents by absolute path, in the order of writing. */
export type Files = readonly (readonly [path: string, text: string])[];

export function nameTaken(file: string): InitError {
  return new InitError(
    'NAME_TAKEN',
    `${file} already exists with other content, so nothing was written; move it or choose another directory`,
  );
}

/** Omits the files that an earlier run has written. @throws InitError if one has other content */
export function missingFiles(files: Files): Files {
  return files.filter(([file, text]) => {
    if (!existsSync(file)) return true;
    if (readTextSync(file) !== text) throw nameTaken(file);
    return false;
  });
}

/** Never overwrites a file, and removes its own files on failure. After a crash, a second call completes the set. */
export async function writeFiles(files: Files): Promise<void> {
  const created: string[] = [];
  try {
    for (const [file, text] of missingFiles(files)) {
      await createPrivateDirectory(dirname(file));
      if (!(await createFileAtomically(file, text))) throw nameTaken(file);
      created.push(file);
    }
  } catch (error) {
    for (const file of created) await rm(file);
    throw error;
  }
}
