/** The first lines of every JavaScript file that runs as a command. */

const SHEBANG = '#!/bin/sh\n';

/**
 * Starts Node with `--`. Without it, Node takes an argument such as `--env-file=x` for its own option, even after the
 * program, and so runs the code that the file names. A shebang could add `--` only with `env -S`, which BusyBox lacks.
 *
 * To Node, the second line is a comment. The shell fails silently to run the directory `//`, and then becomes Node.
 */
export const COMMAND_HEADER = `${SHEBANG}// 2>/dev/null; exec node -- "$0" "$@"\n`;

/** Compilers keep a shebang but drop comments, after which the shell would run the JavaScript. */
export function restoreCommandHeader(code: string): string {
  if (!code.startsWith(SHEBANG)) return code;
  if (code.startsWith(COMMAND_HEADER)) return code;
  return COMMAND_HEADER + code.slice(SHEBANG.length);
}
