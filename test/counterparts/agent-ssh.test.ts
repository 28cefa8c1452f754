/** Follows the SSH and git signing guides with OpenSSH, git and an sshd on loopback. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { pathWithAgent, startAgent } from '../fakes/agent/agent.ts';
import { expectRefusals } from '../fakes/commands/forgeries.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { SERVER_ENV, SSHD } from './debian-tools.ts';
import { configureSshd, SERVER } from './sshd.ts';
import { counterpart } from './support.ts';

const NEEDS = [SSHD, 'ssh', 'git', 'gpg'].map((what) => ({ what, from: 'bash deploy/bootstrap.sh --tools' }));

counterpart('OpenSSH and git through the agent', NEEDS, () => {
  const { username } = userInfo();
  let instance: RunningInstance;
  let agent: Awaited<ReturnType<typeof startAgent>>;
  let sshd: ChildProcess;
  let cwd: string;
  const openGuide = (env = {}) =>
    new Guide('docs/integrations/ssh.md', {
      cwd,
      env: { PATH: pathWithAgent(), HOME: cwd, ...env },
      fill: { 'deploy@server.example.org': SERVER },
    });
  /** Runs a command beside the long-running agent. */
  async function shell(command: string): Promise<string> {
    const { code, printed } = await openGuide(agent.env).run(command);
    expect(code, `${command}\n${printed}${agent.log()}`).toBe(0);
    return printed;
  }

  beforeAll(async () => {
    instance = await startInstance();
    cwd = dirname(instance.directory);
    symlinkSync(instance.directory, join(cwd, '.lastmile'));
    mkdirSync(join(cwd, 'certs'));
    agent = await startAgent([
      'ssh',
      ...['p384', 'p521', 'ed', 'rsa', 'rotated', 'host'].flatMap((name) => ['--ssh-key', `billing/${name}`]),
      '--ssh-certificate',
      join(cwd, 'certs'),
      '--instance',
      instance.directory,
      '--as',
      'billing',
    ]);
    sshd = spawn(SSHD, await configureSshd(cwd), { env: SERVER_ENV });
    let log = '';
    sshd.stderr!.on('data', (chunk) => (log += chunk));
    await vi.waitFor(() => expect(log).toContain('Server listening'), { timeout: 60_000 });
  });
  afterAll(async () => {
    if (sshd?.kill()) await once(sshd, 'exit');
    await agent?.stop();
    await instance?.stop();
  });

  it.each([
    ['a login', 'billing/ssh', `SSH login as ${username}`],
    ['a commit', 'billing/commits', 'SSH signature for git'],
  ])(
    'the commands for %s run as written, and the audit log describes the signed data',
    async (use, key, artefact) => {
      // test/journeys/rotation.test.ts follows the first section, and a test below the second.
      const guide = openGuide().without('Rotate').without('Host keys');
      if (use === 'a commit') guide.only('Sign git commits');
      else guide.without('Sign git commits');
      await guide.follow();
      expect(guide.left()).toEqual([]);
      expect(await shell(`lastmile audit query --key ${key} --json --as auditor`)).toContain(artefact);
      if (use !== 'a commit') return;
      const amend = 'commit --amend --allow-empty -m forged';
      await expectRefusals(guide, '> allowed_signers', 'release', [
        'git -C release cat-file commit HEAD | sed s/1\\.0$/6.6/ | git -C release hash-object -w -t commit --stdin | xargs git -C release update-ref HEAD',
        `git -C release ${amend}`,
        `ssh-keygen -q -t ed25519 -N '' -f other && git -C release -c user.signingKey="$PWD/other" ${amend} -S`,
        // An OpenPGP key that the reader has imported.
        `export LASTMILE_AS=billing LASTMILE_INSTANCE="$PWD/.lastmile"
        lastmile-agent openpgp certificate --key billing/commits --user-id other > other.asc
        gpg --no-autostart --import other.asc
        git -C release -c gpg.format=openpgp -c gpg.program=lastmile-gpg ${amend} -S"$PWD/other.asc"`,
      ]);
    },
  );

  it.each([
    ['p384', 'ES384', ['ecdsa-sha2-nistp384']],
    ['p521', 'ES512', ['ecdsa-sha2-nistp521']],
    ['ed', 'Ed25519 --token a', ['ssh-ed25519']],
    ['rsa', 'RS256 --algorithm RS512', ['rsa-sha2-256', 'rsa-sha2-512']],
  ])('logs in with a %s key, and with its certificate', async (name, algorithms, signatures) => {
    await shell(
      `lastmile keys create billing/${name} --purpose sign --algorithm ${algorithms} --as operator`,
    );
    await shell(`ssh-add -L | grep billing/${name}@1 > deploy.pub`);
    for (const signature of signatures)
      await shell(`ssh -o PubkeyAcceptedAlgorithms=${signature} ${SERVER} true`);

    await shell(`mv deploy.pub certs/id.pub && sed 's/^/cert-authority /' host.pub > deploy.pub`);
    await shell(`ssh-keygen -s host -I test -n ${username} -V -2h:-1h certs/id.pub`);
    expect(await shell('ssh-add -l')).not.toContain('-CERT');
    await shell(`ssh-keygen -s host -I test -n ${username} certs/id.pub`);
    await shell(
      `head -c -40 certs/id-cert.pub > certs/truncated-cert.pub && ssh ${SERVER} true && rm certs/*`,
    );
    expect(agent.log()).toMatch(/it has expired[\s\S]*it is truncated/);
  });

  it('ssh logs in with the old key version after a rotation, until that version is deactivated', async () => {
    await shell('lastmile keys create billing/rotated --purpose sign --algorithm ES256 --as operator');
    await shell('ssh-add -L | grep billing/rotated@1 > deploy.pub');
    await shell('lastmile keys prepare billing/rotated --reason test --as operator');
    await shell('lastmile keys activate billing/rotated@2 --reason test --as operator');
    expect(await shell('ssh-add -l')).toMatch(/rotated@2.*\n.*rotated@1/);
    await shell(`ssh ${SERVER} true`);
    await shell('lastmile keys deactivate billing/rotated@1 --reason test --as operator');
    expect(await shell(`! ssh ${SERVER} true`)).toContain('Permission denied');
  });

  it('a server cannot use the keys of a forwarded agent', async () => {
    await shell('ssh-add -L | grep billing/rotated@2 > deploy.pub');
    const printed = await shell(`ssh -A ${SERVER} 'test -S "$SSH_AUTH_SOCK" && ! ssh-add -l'`);
    expect(printed).not.toContain('billing/');
    expect(agent.log()).toContain('refused a forwarded request');
  });

  it('sshd serves a host key through the agent, across a rollback and a rotation', async () => {
    const folder = join(cwd, 'host-keys');
    mkdirSync(folder);
    const sshdArguments = await configureSshd(folder);
    const read = (file: string) => readFileSync(join(folder, file), 'utf8');
    const publicKey = (version: number) => read(`host-${version}.pub`).split(/\s/)[1]!;
    const open = () =>
      new Guide('docs/integrations/ssh.md', {
        cwd,
        fill: { '/etc/ssh': folder, '/run/lastmile/host.sock': agent.socket },
        instead: { 'lastmile-agent ssh': () => 'already running' },
      });
    const guide = open();
    await guide.next('Host keys');
    const [agentLine, keyLine] = guide.take('Host keys').split('\n');
    const otherSettings = read('sshd_config').replace(/^HostKey .*\n/m, '');
    writeFileSync(join(folder, 'known_hosts'), `${read('known_hosts').split(' ')[0]} ${read('host-1.pub')}`);
    // The generated key pair is not a host key here, so it serves as the user's.
    writeFileSync(join(folder, 'deploy.pub'), read('host.pub'));

    let server: ChildProcess | undefined;
    const stop = async () => {
      if (server?.kill()) await once(server, 'exit');
    };
    onTestFinished(stop);
    async function list(...versions: number[]) {
      await stop();
      const keyLines = versions.map((version) => keyLine!.replace('1.pub', `${version}.pub`));
      writeFileSync(join(folder, 'sshd_config'), [otherSettings, agentLine, ...keyLines, ''].join('\n'));
      server = spawn(SSHD, sshdArguments, { env: SERVER_ENV });
      let log = '';
      server.stderr!.on('data', (chunk) => (log += chunk));
      await vi.waitFor(() => expect(log).toContain('Server listening'), { timeout: 60_000 });
    }
    async function rotateTo(version: number) {
      await open().next('Replace a host key');
      await expect
        .poll(() => shell('ssh-add -l'), { interval: 500, timeout: 60_000 })
        .toContain(`billing/host@${version}`);
      await shell(
        `lastmile public-key billing/host --key-version ${version} --format openssh --out ${folder}/host-${version}.pub --as billing`,
      );
    }
    const login = `(cd ${folder} && ssh -i host -o IdentityAgent=none -o UpdateHostKeys=yes ${SERVER} true)`;

    await list(1);
    await shell(login);
    await rotateTo(2);
    await list(1, 2);
    await shell(login);
    expect(read('known_hosts')).toContain(publicKey(2));

    await list(1);
    await shell('lastmile keys rotation roll-back billing/host --reason test');
    await shell(login);
    // A listed version that cannot sign breaks logins, even in second place.
    await list(1, 2);
    await shell(`! ${login}`);

    await rotateTo(3);
    await list(1, 3);
    await shell(login);
    await list(3);
    await shell('lastmile keys deactivate billing/host@1 --reason test');
    await shell(login);
    expect(read('known_hosts')).not.toContain(publicKey(1));
  });

  it("`ssh-add -l` omits other workloads' keys and keys that may sign only structured data such as JWTs", async () => {
    const named = '--ssh-key payments/jwt --ssh-key payments/statements --ssh-key billing/ssh';
    const listed = await shell(`lastmile-agent exec ${named} --as payments -- ssh-add -l 2>/dev/null`);
    expect(listed).toMatch(/^256 \S+ payments\/jwt@1 \(ECDSA\)\n$/);
  });

  it('the agent refuses to import a private key from `ssh-add`', async () => {
    expect(await shell('! ssh-add host')).toContain('agent refused operation');
  });
});
