/** Initialises a software token in a separate process. */

import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { ChildUser } from '../processes/child-process.ts';
import { entryUrl } from '../processes/isolation.ts';
import { startProcess } from '../processes/start-process.ts';

interface NewToken {
  readonly module: string;
  readonly directory: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly label: string;
  readonly soPinFile: string;
  readonly pinFile: string;
  /** The owner of the new token's files. The process switches to this user before it loads the module. */
  readonly user: ChildUser | undefined;
}

/** @throws Error with the module's error message */
export async function initialiseToken(token: NewToken): Promise<void> {
  const { module, label, soPinFile, pinFile, user } = token;
  const child = startProcess(
    process.execPath,
    [fileURLToPath(entryUrl('hsm-adapters/pkcs11/doctor/token-init'))],
    {
      cwd: token.directory,
      env: { ...token.environment },
      stdio: ['pipe', 'ignore', 'pipe'],
    },
  );
  const said: Buffer[] = [];
  child.stderr.on('data', (chunk: Buffer) => said.push(chunk));
  child.stdin.end(JSON.stringify({ module, label, soPinFile, pinFile, user }));
  const [code] = (await once(child, 'close')) as [number | null];
  if (code !== 0)
    throw new Error(Buffer.concat(said).toString('utf8').trim() || `token initialisation ended with ${code}`);
}
