import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposable, open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

const MODULE = JSON.stringify(new URL('./start-process.ts', import.meta.url));

/** Loading `node:tls` starts the thread that reads the certificates. The program goes on when its input ends. */
const PROGRAM = `
  import { text } from 'node:stream/consumers';
  import { startProcess } from ${MODULE};

  const { getCACertificates } = await import('node:tls');
  await text(process.stdin);
  console.log('starting');
  startProcess('true', { stdio: 'ignore' });
  console.log(getCACertificates('extra').length);
`;

test('does not close the file from which Node is still reading NODE_EXTRA_CA_CERTS', async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), 'lastmile-start-process-'));
  const path = join(directory.path, 'certificates');
  execFileSync('mkfifo', [path]);
  const running = promisify(execFile)(process.execPath, ['--input-type=module', '--eval', PROGRAM], {
    env: { PATH: process.env['PATH'], NODE_EXTRA_CA_CERTS: path },
  });
  const certificates = `${rootCertificates.join('\n')}\n`;

  await using pipe = await open(path, 'w');
  await pipe.writeFile(certificates);
  running.child.stdin!.end();
  await once(running.child.stdout!, 'data');
  await pipe.writeFile(certificates.repeat(3));
  await pipe.close();

  expect(await running).toEqual({ stdout: `starting\n${4 * rootCertificates.length}\n`, stderr: '' });
});

test('looks for inherited descriptors only before the first child', async () => {
  const program = `
    import fs from 'node:fs';
    import { syncBuiltinESMExports } from 'node:module';
    import { startProcess } from ${MODULE};

    startProcess('true', { stdio: 'ignore' });
    const descriptor = fs.openSync('/dev/null');
    // Only native code can open a file without close-on-exec, so report that for every descriptor.
    fs.readFileSync = () => 'flags: 0';
    syncBuiltinESMExports();
    startProcess('true', { stdio: 'ignore' });
    console.log(fs.readlinkSync('/proc/self/fd/' + descriptor));
  `;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]);
  expect(stdout).toBe('/dev/null\n');
});
