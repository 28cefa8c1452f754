/** Configures an sshd on loopback that accepts the keys in deploy.pub, and a client for it. */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../fakes/network/free-port.ts';
import { must } from './support.ts';

/** The arguments of `ssh` that select this server. */
export const SERVER = '-F ssh_config 127.0.0.1';

/** Writes the files into `cwd`, and returns the arguments of sshd. */
export async function configureSshd(cwd: string): Promise<string[]> {
  const port = await freePort();
  await must('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', 'host'], { cwd });
  writeFileSync(join(cwd, 'known_hosts'), `[127.0.0.1]:${port} ${readFileSync(join(cwd, 'host.pub'))}`);
  writeFileSync(
    join(cwd, 'ssh_config'),
    `Port ${port}\nBatchMode yes\nIdentityFile none\nUserKnownHostsFile ${cwd}/known_hosts\nKexAlgorithms curve25519-sha256\n`,
  );
  writeFileSync(
    join(cwd, 'sshd_config'),
    `ListenAddress 127.0.0.1:${port}\nHostKey ${cwd}/host\nAuthorizedKeysFile ${cwd}/deploy.pub\nSetEnv HOME=${cwd}\n` +
      'AuthenticationMethods publickey\nStrictModes no\nPidFile none\nMaxAuthTries 20\n',
  );
  // Under root, sshd needs the empty directory that its service unit would create.
  if (process.getuid?.() === 0) mkdirSync('/run/sshd', { recursive: true, mode: 0o755 });
  return ['-D', '-e', '-f', join(cwd, 'sshd_config')];
}
