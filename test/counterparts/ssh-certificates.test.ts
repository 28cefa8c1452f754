/** Runs docs/guides/issue-ssh-certificates.md, as written, against a real broker and a real sshd on loopback. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { freePort } from '../fakes/network/free-port.ts';
import { SERVER_ENV, SSHD } from './debian-tools.ts';

const { username: account, uid } = userInfo();

let instance: RunningInstance;
let guide: Guide;
let cwd: string;
let etc: string;
let sshd: ChildProcess | undefined;
let log = '';
let login: string;

beforeAll(async () => {
  instance = await startInstance();
  cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  etc = mkdtempSync(join(tmpdir(), 'lastmile-sshd-'));
  guide = new Guide('docs/guides/issue-ssh-certificates.md', {
    cwd,
    fill: { deploy: account, '/etc/ssh': etc },
  });
  for (const step of ['1.', '2.', '3.']) await guide.follow(step);

  const port = await freePort();
  for (const file of ['ca.pub', 'host_key', 'host_key-cert.pub'])
    copyFileSync(join(cwd, file), join(etc, file));
  const settings = `ListenAddress 127.0.0.1:${port}\nPidFile none\nAuthorizedKeysFile none\nRevokedKeys ${etc}/revoked.krl`;
  writeFileSync(join(etc, 'revoked.krl'), '');
  writeFileSync(
    join(etc, 'config'),
    `${guide.take('4.')}\n${settings}\nAuthenticationMethods publickey\nDisableForwarding yes\nForceCommand echo logged in\n`,
  );
  // sshd's privilege separation directory, which its service unit would create.
  if (uid === 0) mkdirSync('/run/sshd', { recursive: true, mode: 0o755 });
  sshd = spawn(SSHD, ['-D', '-e', '-f', join(etc, 'config')], { env: SERVER_ENV });
  sshd.stderr!.on('data', (chunk) => (log += chunk));
  await vi.waitFor(() => expect(log).toContain('Server listening'), { timeout: 60_000 });

  const client = `HostName 127.0.0.1\nPort ${port}\nHostKeyAlias server.example.org\nStrictHostKeyChecking yes\n`;
  writeFileSync(join(cwd, 'ssh_config'), `${client}BatchMode yes\nIdentitiesOnly yes\nIdentityAgent none\n`);
  login = guide.take('4.', { 'ssh -i': 'ssh -F ssh_config -i' });
});

afterAll(async () => {
  if (sshd?.kill() === true) await once(sshd, 'exit');
  await instance?.stop();
  rmSync(etc, { recursive: true, force: true });
});

async function logIn(sshdSays: RegExp) {
  log = '';
  const { printed } = await guide.run(login);
  await expect.poll(() => log).toMatch(sshdSays);
  return printed;
}

it('ssh accepts the host certificate, and sshd accepts the principal', async () => {
  const printed = await logIn(
    /Accepted publickey .* ID spiffe:\/\/example.org\/ns\/payments\/sa\/api \(serial \d+\)/,
  );
  expect(printed).toContain('logged in');
});

it("`audit find` locates an SSH certificate's issuance, and sshd refuses the certificate once it is revoked", async () => {
  expect(await guide.follow('5.')).toContain('sign-ssh-certificate');
  writeFileSync(join(etc, 'revoked.krl'), readFileSync(join(cwd, 'revoked.krl')));
  expect(await logIn(/revoked by file/)).toContain('Permission denied');
  expect(guide.left()).toEqual([]);
});

it('a revocation list built from the serials that `audit impact` prints revokes the SSH certificate', async () => {
  const impact = await guide.run('lastmile audit impact --key ssh/ca --since 1h --json --as auditor');
  const { listed } = JSON.parse(impact.printed).sshCertificates;
  writeFileSync(
    join(cwd, 'serials'),
    listed.map(({ serial }: { serial: string }) => `serial: ${serial}\n`).join(''),
  );
  const query =
    'ssh-keygen -k -f serials.krl -s ca.pub serials && ssh-keygen -Q -f serials.krl id_ed25519-cert.pub';
  expect((await guide.run(query)).printed).toContain('REVOKED');
});

it('sshd refuses a certificate for another principal', async () => {
  const issue =
    'ssh/ca id_ed25519.pub --principal backup --lifetime 1h --as payments --out id_ed25519-cert.pub';
  expect(await guide.run(`lastmile sign-ssh-certificate ${issue}`)).toMatchObject({ code: 0 });
  expect(await logIn(/name is not a listed principal/)).toContain('Permission denied');
});
