/** Follows the OpenPGP guide, and verifies the results with GnuPG, Sequoia, apt, rpm and git. */

import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { AGENT_OPTIONS, Agent, type AgentClient } from '../../broker/client/agent/core/agent.ts';
import { readSettings } from '../../broker/client/agent/core/settings.ts';
import { OPENPGP } from '../../broker/client/agent/openpgp/command.ts';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { expectRefusals } from '../fakes/commands/forgeries.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { PAYMENTS, workload } from '../fakes/instance/instance-clients.ts';
import { startTreasury, type Treasury } from '../integration/approvals/treasury.ts';
import { counterpart } from './support.ts';

const NEEDS = ['gpg', 'gpgv', 'sqv', 'rpmsign', 'apt-ftparchive', 'git'].map((what) => ({
  what,
  from: 'bash deploy/bootstrap.sh --all --tools',
}));
const RULES = `
  - id: each-signature
    workloads: ["${PAYMENTS}"]
    keys: [release/each]
    operations: [sign]
    quorum: { approvals: 1, of: treasury, within: 1h, blind: true }
  - id: whole-release
    workloads: ["${PAYMENTS}"]
    keys: [release/all]
    operations: [sign]
    quorum: { approvals: 1, of: treasury, within: 1h, covers: rule, uses: 4, blind: true }
`;
const SPEC =
  'Name: app\nVersion: 1\nRelease: 1\nSummary: App\nLicense: MIT\nBuildArch: noarch\n%description\n%files\n';
/** The arguments that maven-gpg-plugin 3.2 passes in batch mode with debug output. */
const MAVEN =
  '--local-user "$PWD/release.asc" --armor --detach-sign --status-fd 1 --batch --no-tty --pinentry-mode error --output app.spec.asc app.spec';

counterpart('OpenPGP signing with the `lastmile-agent openpgp` commands', NEEDS, () => {
  let treasury: Treasury;
  let guide: Guide;
  let cwd: string;
  const write = (name, content) => writeFileSync(join(cwd, name), content, 'latin1');
  const read = (name) => readFileSync(join(cwd, name), 'latin1');
  async function shell(command: string, expected = 0) {
    const { code, printed } = await guide.run(command);
    expect(code, `${command}\n${printed}`).toBe(expected);
    return printed;
  }
  const create = (key, algorithm) =>
    shell(`lastmile keys create ${key} --purpose sign --algorithm ${algorithm} --as operator`);
  const approve = (log) =>
    shell(
      `lastmile approvals approve ${/waiting for approval (\S+)/.exec(log)![1]} --yes --jws-key .lastmile/approvers/bob.pem --as bob`,
    );
  /** Runs the command in this process, and returns its log. */
  async function openpgp(line: string, as = 'billing', log: string[] = []) {
    const args = [
      ...line.replaceAll('./', `${cwd}/`).split(' '),
      '--as',
      as,
      '--instance',
      treasury.instance.directory,
    ];
    const { settings, positionals } = await readSettings(
      args,
      [...AGENT_OPTIONS, ...OPENPGP.options],
      [],
      {},
    );
    await using client = await workload(treasury.instance, as);
    await OPENPGP.run(
      positionals,
      settings,
      async () => new Agent(client as AgentClient, settings, 'test', (one) => log.push(one)),
    );
    return log.join('\n');
  }
  const signWith = (file) => openpgp(`sign --public-key ./${file} ./app.spec --output ./spec.sig`);
  const verifyWith = (file, code = 0) => shell(`sqv --keyring ${file} spec.sig app.spec`, code);

  beforeAll(async () => {
    treasury = await startTreasury((directory) => appendFile(join(directory, 'policy.yaml'), RULES));
    cwd = dirname(treasury.instance.directory);
    symlinkSync(treasury.instance.directory, join(cwd, '.lastmile'));
    guide = new Guide('docs/integrations/openpgp.md', {
      cwd,
      env: { PATH: pathWithAgent(), HOME: cwd, GNUPGHOME: join(cwd, 'gnupg') },
      fill: { '--overlap 30d': '--overlap 1s', 'mktemp -d': `mktemp -d -p ${cwd}` },
      instead: {
        'lastmile-agent exec --as billing -- mvn': () => shell(`LASTMILE_AS=billing lastmile-gpg ${MAVEN}`),
        'lastmile keys rotate': async (command) => {
          await shell(`true && ${command}`);
          await expect
            .poll(() => shell('lastmile keys rotation show billing/packages --as operator'))
            .toMatch(/spiffe:\S+billing/);
          expect(await signWith('release.asc')).toContain('the rotation of billing/packages waits');
        },
      },
    });
    mkdirSync(join(cwd, 'gnupg'), 0o700);
    write('gnupg/gpg.conf', 'no-autostart\ndisable-dirmngr\n');
    write('app.spec', SPEC);
    await guide.follow('Create a certificate');
    // Another key, which the reader has imported for some other purpose.
    await create('billing/other', 'RS256');
    await openpgp('certificate --key billing/other --user-id other --output ./other.asc');
    await shell('gpg --import other.asc');
  });
  afterAll(() => treasury?.instance.stop());

  it('apt accepts a repository signed through the agent, and rejects it once its InRelease file is altered', async () => {
    await shell('mkdir -p repo apt/etc/apt apt/var/{lib/apt/lists,cache/apt} && touch repo/Packages');
    await shell('apt-ftparchive release repo > Release && mv Release repo');
    await guide.follow('Sign an apt repository');
    await expectRefusals(guide, 'gpgv', 'repo', [
      'echo Label: x >> repo/Release',
      'cp repo/Release repo/InRelease',
      'lastmile-agent openpgp sign --public-key other.asc --clearsign repo/Release --output repo/InRelease --as billing',
    ]);
    write('apt.conf', `Dir "${cwd}/apt"; Dir::State::status "/dev/null"; APT::Sandbox::User "root";`);
    write('apt/etc/apt/sources.list', `deb [signed-by=${cwd}/release.asc] file:${cwd}/served ./\n`);
    const update = 'rm -rf apt/var/lib/apt/lists/* && APT_CONFIG=$PWD/apt.conf apt-get update --error-on=any';
    await shell(`cp -r repo served && ${update}`);
    expect(await shell(`sed -i 's/^Date:/Label: x\\n&/' served/InRelease && ${update}`, 100)).toContain(
      'BADSIG',
    );
    expect(await shell('lastmile audit find --signature served/InRelease --as auditor', 4)).toContain(
      'OTHER CONTENT',
    );
    await shell(`rm served/InRelease && ${update}`);
  });

  it('signs for rpmsign, git and Maven, and finds the signatures in the audit log', async () => {
    await shell('rpmbuild --dbpath "$PWD/rpmdb" -bb app.spec && mv rpmbuild/RPMS/noarch/*.rpm app.rpm');
    await shell('cp app.rpm unsigned.rpm');
    await guide.follow('Sign an rpm');
    await expectRefusals(guide, 'KEYS=', 'app.rpm', [
      'echo forged >> app.rpm',
      'cp unsigned.rpm app.rpm',
      'cp unsigned.rpm app.rpm && LASTMILE_AS=billing rpmsign --addsign --define "__gpg $(command -v lastmile-gpg)" --define "_gpg_name $PWD/other.asc" app.rpm',
    ]);
    write('.gitconfig', '[user]\nname = Release job\nemail = release@example.org\n');
    await shell('git init -q && git commit --allow-empty -m first');
    expect(await guide.follow('Sign a git tag')).toContain('Good signature');
    const tagWith = 'LASTMILE_AS=billing git -c gpg.program=lastmile-gpg tag -f -m other -u';
    await expectRefusals(guide, 'gpg --homedir', '.git', [
      'git cat-file tag v1.0 | sed s/Release/Forged/ | git mktag | xargs git update-ref refs/tags/v1.0',
      'git tag -f -m unsigned v1.0',
      `${tagWith} "$PWD/other.asc" v1.0`,
      `${tagWith} "$PWD/release.asc" v0.9 && git update-ref refs/tags/v1.0 v0.9`,
    ]);
    expect(await shell('lastmile-gpg --version')).toMatch(/^gpg \([^)\d]+\) 2\.2\.0$/m);
    expect(await guide.follow('Sign with Maven')).toMatch(/SIG_CREATED D 1 8 00 \d+ [0-9A-F]{40}/);
    await shell('sqv --keyring release.asc app.spec.asc app.spec');
    await guide.follow('Audit');
    expect(await shell('lastmile audit find --file app.rpm --as auditor', 5)).toMatch(
      /SIGNATURE ONLY.*rpmkeys --checksig/s,
    );
  });

  it('verifies earlier releases after adding a user ID and extending the expiry', async () => {
    await guide.follow('Add a user ID');
    await shell('sqv --keyring release.asc app.spec.asc app.spec');
    await shell('gpg --dearmor < release.asc > amended.gpg && gpgv --keyring ./amended.gpg repo/InRelease');
    await shell('rpm --dbpath "$PWD/db" --import release.asc && rpm --dbpath "$PWD/db" -K app.rpm');
  });

  it.each(['ES256', 'ES384', 'ES512', 'RS512'])(
    'creates OpenPGP signatures with %s that Sequoia and GnuPG verify',
    async (algorithm) => {
      const key = `billing/${algorithm.toLowerCase()}`;
      await create(key, algorithm);
      await openpgp(`certificate --key ${key} --user-id Zoë --output ./one.asc`);
      await signWith('one.asc');
      await verifyWith('one.asc');
      await shell('gpg --dearmor < one.asc > one.gpg && gpgv --keyring ./one.gpg spec.sig app.spec');
      await shell('lastmile audit find --signature spec.sig one.asc --as auditor');
    },
  );

  it.each([
    ['', '\n'],
    ['a \t\r\n\r\nno end', 'a\n\nno end\n'],
    ['- a\nFrom b\n-----BEGIN PGP SIGNATURE-----\n\xe9\xa0\n\n', undefined],
  ])('creates a cleartext signature over %j that gpgv verifies', async (text, verified = text) => {
    write('text', text);
    await openpgp('sign --public-key ./release.gpg --clearsign ./text --output ./text.asc');
    await shell('gpgv --keyring ./release.gpg --output - text.asc > verified');
    expect(read('verified')).toBe(verified);
    await shell('lastmile audit find --signature text.asc --file text --as auditor');
  });

  it('keeps the OpenPGP fingerprint when it reissues a certificate with another user ID', async () => {
    const first = await openpgp(
      'certificate --key billing/es256 --user-id a --time 1700000000 --output ./a.asc',
    );
    expect(
      await openpgp('certificate --key billing/es256 --user-id b --public-key ./a.asc --output ./b.asc'),
    ).toBe(first);
    await signWith('b.asc');
    await verifyWith('a.asc');
  });

  it.each([
    ['--key billing/es256', 'matches no version of billing/es256'],
    ['--local-user nobody', 'names none'],
    ['--digest-algo sha1', 'signs with SHA256, not sha1'],
    ['--time 1', 'newer than the signing time'],
    ['--output ./app.spec', 'is an input'],
  ])('`openpgp sign` rejects the invalid option `%s` with an explanation', async (options, message) => {
    await expect(openpgp(`sign --public-key ./release.asc ./app.spec ${options}`)).rejects.toThrow(message);
  });

  it('`openpgp certificate` waits for approval, and then produces a certificate that GnuPG imports', async () => {
    await create('release/each', 'ES256');
    const log = [];
    const signed = openpgp('certificate --key release/each --user-id a --output ./each.asc', 'payments', log);
    await expect.poll(() => log.join()).toContain('waiting for approval');
    await approve(log.join());
    await signed;
    expect(await shell('gpg --import each.asc')).toContain('imported: 1');
  });

  it('one multi-use approval covers the OpenPGP and SSH signatures of a job run with `lastmile-agent exec`', async () => {
    await create('release/all', 'RS256 --algorithm RS512');
    write(
      'release.sh',
      `cd repo
      lastmile-agent openpgp certificate --key release/all --user-id a > all.asc
      lastmile-agent openpgp sign --public-key all.asc Packages > Packages.sig
      LASTMILE_OPENPGP_PUBLIC_KEY=all.asc lastmile-gpg -u release/all --digest-algo sha512 -b Release
      ssh-add -L | grep release/all > all.pub
      ssh-keygen -Y sign -n file -f all.pub all.asc`,
    );
    write('exec.log', '');
    const job = shell(
      'LASTMILE_AS=payments lastmile-agent exec --ssh-key release/all --artefact v1 -- sh -e release.sh 2> exec.log',
    );
    await expect.poll(() => read('exec.log')).toContain('waiting for approval');
    await approve(read('exec.log'));
    await job;
    await shell('sqv --keyring repo/all.asc repo/Release.sig repo/Release');
  });

  it('prints different errors for an unreachable agent and for a request that the broker refuses', async () => {
    const sign = 'lastmile-gpg -bu release.asc app.spec';
    expect(await shell(`LASTMILE_GRPC_TARGET=unix://$PWD/gone.sock ${sign}`, 1)).toContain(
      'does not respond',
    );
    const refused = 'lastmile-agent openpgp certificate --key release/each --user-id b';
    expect(await shell(`lastmile-agent exec --as payments --wait-for-approval 0 -- ${refused}`, 1)).toMatch(
      /openpgp: sign with .*approv/,
    );
  });

  it('signs with a rotated key only once it has a certificate, returns to the old key on rollback, and revokes a certificate', async () => {
    await guide.next('Rotate');
    await signWith('release.asc');
    await verifyWith('release.gpg');
    await guide.next('Rotate');
    expect(await signWith('release.gpg')).toContain('stays at version 1');
    expect(await signWith('release.asc')).toBe('');
    await verifyWith('next.asc');
    await shell('lastmile keys rotation roll-back billing/packages --reason test --as operator');
    await expect(signWith('next.asc')).rejects.toMatchObject({ reason: 'KEY_UNUSABLE' });
    await signWith('release.asc');
    await verifyWith('release.gpg');

    await expect(openpgp('revoke --public-key ./release.asc')).rejects.toThrow('--key-version');
    await guide.follow('Revoke');
    expect(await verifyWith('revoked.asc', 1)).toContain('revoked');
    expect(await shell('gpg --import revoked.asc && gpg --list-keys')).toContain('revoked');
    await expect(signWith('revoked.asc --key-version 1')).rejects.toThrow('is revoked');
    expect(guide.without('Import a key').left()).toEqual([]);
  });
});
