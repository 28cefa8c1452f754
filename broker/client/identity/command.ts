/** Runs a program that prints evidence. Errors quote the end of its standard error, and never its standard output. */

import { execFile } from 'node:child_process';

export const MAX_BYTES: number = 256 * 1024;
const MAX_STDERR_CHARS = 500;

export function runCommand(
  [program, ...args]: readonly string[],
  env: NodeJS.ProcessEnv,
  signal: AbortSignal,
): Promise<Buffer> {
  const settings = { env, maxBuffer: MAX_BYTES };
  return new Promise((resolve, reject) => {
    const child = execFile(program!, args, { ...settings, encoding: 'buffer' }, (error, stdout, stderr) => {
      if (error === null) return resolve(stdout);
      const { code, signal: killedBy } = error;
      let why = `it exited with ${code ?? killedBy}`;
      if (code === 'ERR_CHILD_PROCESS_STDIO_MAXBUFFER') why = `it printed more than ${MAX_BYTES} bytes`;
      else if (typeof code === 'string') why = `it cannot be started (${code})`;
      const said = String(stderr)
        // A cloud CLI's debug output includes the response.
        .replace(/eyJ[\w.-]{16,}/g, '[JWT]')
        .replace(/[\p{C}\s]+/gu, ' ')
        .trim()
        .slice(-MAX_STDERR_CHARS);
      reject(new Error(said === '' ? why : `${why}: ${said}`));
    });
    child.stdin?.end();
    signal.addEventListener('abort', () => {
      child.kill('SIGKILL');
      // The command's own children may hold the pipes open, which would keep this process alive.
      child.stdout?.destroy();
      child.stderr?.destroy();
    });
  });
}
