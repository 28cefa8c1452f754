/** The rules for the names in a checksum list. The gate enforces them, and the signer warns of those for a whole release. */

const WINDOWS_PATH = /\\|^[A-Za-z]:\//;

/**
 * Returns why the gate refuses a listed name, if it does.
 *
 * A backslash is never a separator. Names such as systemd's `mnt-my\x2ddisk.mount` have one, and the gate must notice
 * if such a file has moved to a subdirectory.
 *
 * @param isPresent whether a file has exactly this path
 */
export function listedNameProblem(name: string, isPresent: boolean): string | undefined {
  if (leavesDirectory(name)) {
    return "this listed path is not below the release's directory: a path cannot be absolute or contain `..`";
  }
  if (!isUtf8Name(name)) return 'its name is not UTF-8';
  if (WINDOWS_PATH.test(name) && !isPresent) {
    return 'it is a Windows path, and no file has that exact name: the list needs relative paths with `/`';
  }
  return undefined;
}

/**
 * Returns the listed names that `path` may stand for, when the release's directory is not known.
 *
 * These are the longest names that the path ends with. A download may have dropped the directories, so if there is no
 * such name, they are all names with the same last segment.
 */
export function listedNamesFor(path: string, listed: readonly string[]): string[] {
  const segments = segmentsOf(path);
  const fileName = segments.at(-1) ?? '';
  const namesakes = listed.filter((name) => name.endsWith(fileName) && segmentsOf(name).at(-1) === fileName);
  for (const start of segments.keys()) {
    const ending = segments.slice(start).join('/');
    const exact = namesakes.filter((name) => segmentsOf(name).join('/') === ending);
    if (exact.length > 0) return exact;
  }
  return namesakes;
}

function segmentsOf(path: string): string[] {
  return path.split(/[\\/]/).filter((segment) => segment !== '' && segment !== '.');
}

/** Node decodes every invalid byte as U+FFFD, so two such files could pass as one. */
export function isUtf8Name(name: string): boolean {
  return !name.includes('\ufffd');
}

export function leavesDirectory(path: string): boolean {
  return path.startsWith('/') || path.split('/').includes('..');
}
