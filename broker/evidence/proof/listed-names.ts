/** The rule for the names in the checksum list of a whole release. The gate enforces it, and the signer warns of it. */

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

/** Node decodes every invalid byte as U+FFFD, so two such files could pass as one. */
export function isUtf8Name(name: string): boolean {
  return !name.includes('\ufffd');
}

export function leavesDirectory(path: string): boolean {
  return path.startsWith('/') || path.split('/').includes('..');
}
