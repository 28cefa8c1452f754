/** Runs Debian's tools with `lastmile-gpg` in gpg's place, and has apt verify a repository that two versions signed. */

import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parseGpgCall } from '../../broker/client/agent/openpgp/gpg-options.ts';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { startTreasury, type Treasury } from '../integration/approvals/treasury.ts';
import { counterpart } from './support.ts';

const NEEDS = ['gpg', 'gpg-agent', 'gpgv', 'sqv', 'debsign', 'dpkg-buildpackage', 'aptly'].map((what) => ({
  what,
  from: 'bash deploy/bootstrap.sh --all --tools',
}));
const MAINTAINER = 'Zoë Example <release@example.org>';
const SOURCE = {
  control: `Source: app\nSection: misc\nPriority: optional\nMaintainer: ${MAINTAINER}\nRules-Requires-Root: no\n\nPackage: app\nArchitecture: all\nDescription: App\n`,
  changelog: `app (1) stable; urgency=low\n\n  * First.\n\n -- ${MAINTAINER}  Mon, 01 Jan 2024 00:00:00 +0000\n`,
  rules: '#!/usr/bin/make -f\nclean:\n',
  'source/format': '3.0 (native)\n',
};

counterpart('Programs that call `lastmile-gpg`', NEEDS, () => {
  let treasury: Treasury;
  let guide: Guide;
  let cwd: string;
  function write(name: string, content: string) {
    mkdirSync(dirname(join(cwd, name)), { recursive: true, mode: 0o700 });
    writeFileSync(join(cwd, name), content, { mode: 0o700 });
  }
  async function shell(command: string) {
    const { code, printed } = await guide.run(command);
    expect(code, `${command}\n${printed}`).toBe(0);
    return printed;
  }
  const certify = (version: number) =>
    shell(`lastmile-agent openpgp certificate --key billing/packages --key-version ${version} --expires ${version}y --user-id '${MAINTAINER}' --as billing > ${version}.asc
      cat ${version}.asc >> release.asc`);
  const job = (command: string) => shell(`lastmile-agent exec --as billing --only grpc -- ${command}`);
  const verifyUpload = () =>
    shell('for file in app_1.dsc app_1_source.{buildinfo,changes}; do gpgv --keyring ./1.gpg $file; done');

  beforeAll(async () => {
    treasury = await startTreasury();
    cwd = dirname(treasury.instance.directory);
    symlinkSync(treasury.instance.directory, join(cwd, '.lastmile'));
    guide = new Guide('docs/integrations/openpgp.md', {
      cwd,
      env: { PATH: pathWithAgent(), HOME: cwd, LASTMILE_OPENPGP_PUBLIC_KEY: join(cwd, 'release.asc') },
    });
    write('.gnupg/gpg.conf', 'no-autostart\ndisable-dirmngr\n');
    for (const [name, content] of Object.entries(SOURCE)) write(`app/debian/${name}`, content);
    await shell('lastmile keys create billing/packages --purpose sign --algorithm RS256 --as operator');
    await certify(1);
    await shell('gpg --dearmor < 1.asc > 1.gpg');
  });
  afterAll(() => treasury?.instance.stop());

  it('dpkg-buildpackage signs an upload as its maintainer', async () => {
    await job('env -C app dpkg-buildpackage -S -d -plastmile-gpg');
    await verifyUpload();
  });

  it('debsign signs an upload as its maintainer', async () => {
    await shell('env -C app dpkg-buildpackage -S -d --no-sign');
    expect(await job('debsign -plastmile-gpg app_1_source.changes')).not.toMatch(
      /Illegal number|integer expr/,
    );
    await verifyUpload();
  });

  it('aptly publishes with both versions, and apt verifies with either key alone', async () => {
    await shell('lastmile keys rotate billing/packages --keep 90d --reason test --as operator');
    await expect
      .poll(
        async () =>
          (await guide.run('lastmile keys activate billing/packages@2 --reason test --as operator')).code,
      )
      .toBe(0);
    await certify(2);
    await shell(
      'mkdir shim && ln -s "$(command -v lastmile-gpg)" shim/gpg && aptly repo create -distribution=stable app',
    );
    await job(
      'env PATH="$PWD/shim:$PATH" LASTMILE_OPENPGP_ALL_VERSIONS=true aptly publish repo -architectures=amd64 app',
    );
    const suite = '.aptly/public/dists/stable';
    expect(
      await shell(`lastmile audit find --signature ${suite}/{InRelease,Release.gpg} --as auditor`),
    ).toContain('4 made here');

    write('apt.conf', `Dir "${cwd}/apt"; Dir::State::status "/dev/null"; APT::Sandbox::User "root";`);
    for (const form of ['InRelease', 'Release.gpg']) {
      for (const key of ['1.asc', '2.asc']) {
        write(
          'apt/etc/apt/sources.list',
          `deb [arch=amd64 signed-by=${cwd}/${key}] file:${cwd}/.aptly/public stable main\n`,
        );
        await shell('rm -rf apt/var && mkdir -p apt/var/{lib/apt/lists,cache/apt}');
        expect(await shell('APT_CONFIG=$PWD/apt.conf apt-get update --error-on=any')).not.toMatch(
          /^W:.*key/im,
        );
      }
      await shell(`rm ${suite}/${form}`);
    }
  });

  it("signs for GoReleaser's arguments, and reports a signature for each -u", async () => {
    const status = await job(
      'lastmile-gpg -u 1.asc -u 2.asc --status-fd 1 --output conf.sig --detach-sig apt.conf',
    );
    expect(status.match(/^\[GNUPG:] SIG_CREATED D /gm)).toHaveLength(2);
    await shell('sqv --keyring release.asc --signatures 2 conf.sig apt.conf');
  });

  it("reads none of gpg's other options as an abbreviation", async () => {
    const options = (await shell('gpg --dump-options')).trim().split('\n');
    const expanded = options.filter((option) => {
      try {
        const read = `--${Object.keys(parseGpgCall([option, 'value']).values)}`;
        return read !== option && read.startsWith(option);
      } catch {
        return false;
      }
    });
    expect(expanded).toEqual(['--list-key']);
  });

  it('lists keys as gpg does', async () => {
    const fields = "--with-colons | grep -E '^(pub|fpr)' | cut -d: -f1-7,10";
    await shell('gpg --import release.asc');
    expect(await shell(`lastmile-gpg -k ${fields}`)).toBe(await shell(`gpg -k ${fields}`));
  });
});
