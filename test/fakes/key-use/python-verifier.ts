/** PyJWT in one long-lived process, with its own cache of the published keys: the two lines that docs/guides/publish-keys.md shows. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

/** Debian's Python, which Debian's PyJWT belongs to. */
const PYTHON = existsSync('/usr/bin/python3') ? '/usr/bin/python3' : 'python3';
const GUIDE = new URL('../../../docs/guides/publish-keys.md', import.meta.url);

export interface PythonVerifier extends AsyncDisposable {
  /** Returns a JWT's claims. Calls may overlap. @throws Error with PyJWT's exception, or if the process has exited */
  verify(jwt: string): Promise<Readonly<Record<string, unknown>>>;
}

/**
 * For the issuer `payments` of a publishing instance. The process exits when its standard input closes.
 * @param current the environment of a `python3` with a current PyJWT, to use in place of Debian's
 */
export function startPythonVerifier(
  { origin, directory }: { readonly origin: string; readonly directory: string },
  audience: string,
  current?: NodeJS.ProcessEnv,
): PythonVerifier {
  const [keys = '', claims = ''] =
    /```python\n(.*?)```/s.exec(readFileSync(GUIDE, 'utf8'))?.[1]?.split('\n') ?? [];
  // The guide says that an older PyJWT needs `.key`.
  const decode = current ? claims : claims.replace('from_jwt(token),', 'from_jwt(token).key,');
  const program = [
    'import json, jwt, sys',
    `issuer, audience = "${origin}/payments", "${audience}"`,
    keys.replace('https://keys.example.org', origin).replace('lifespan=300', 'lifespan=10'),
    'for token in map(str.strip, sys.stdin):',
    '  try:',
    `    ${decode.replace('"ES256"', '"ES256", "RS256", "EdDSA"')}`,
    '    print(json.dumps(claims), flush=True)',
    '  except jwt.PyJWTError as error:',
    '    print(repr(error), flush=True)',
  ];
  const child = spawn(current ? 'python3' : PYTHON, ['-c', program.join('\n')], {
    env: { ...current, SSL_CERT_FILE: join(directory, 'pki', 'ca.crt') },
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  let ending = 'Python has ended';
  child.stdin.on('error', (error) => {
    ending = `Python has ended: ${error.message}`;
  });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return {
    async verify(jwt) {
      child.stdin.write(`${jwt}\n`);
      const line: string = (await lines.next()).value ?? ending;
      if (!line.startsWith('{')) throw new Error(line);
      return JSON.parse(line) as Record<string, unknown>;
    },
    async [Symbol.asyncDispose]() {
      child.stdin.end();
      await closed;
    },
  };
}
