/** Formats the paths that an instance's files contain. */

import { isAbsolute, relative } from 'node:path';

/** Returns a relative path for a file inside the instance, so that the instance can be moved. */
export function withinInstance(directory: string, file: string): string {
  const path = relative(directory, file);
  return path.startsWith('..') || isAbsolute(path) ? file : path;
}
