/** Tells a forbidden file from a missing one, which `existsSync` does not. */

import { accessSync, constants } from 'node:fs';

/** True if this user may not read `path`, or may not find out whether it exists. */
export function isDenied(path: string): boolean {
  try {
    accessSync(path, constants.R_OK);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EACCES';
  }
}
