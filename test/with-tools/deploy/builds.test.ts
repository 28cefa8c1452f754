// The package's scripts (deploy/release/builds.sh), run by dpkg on small packages in a scratch root.

import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { pack } from '../../../deploy/release/formats.ts';
import { done, IS_ROOT, PATH, put, UNSHARE } from './own-root.ts';
import { REPOSITORY } from './releases.ts';

const parent = mkdtempSync(join(tmpdir(), 'lastmile-builds-'));
let root: string;

/** `put N` installs package N. `hold PATH` keeps a descriptor open until the script ends. */
const FUNCTIONS = `
manage() { dpkg --root="$PWD" --force-script-chrootless,depends,unsafe-io --log=/dev/null "$@"; }
put() { for n in "$@"; do manage --install ../$n/*.deb; done; }
hold() { exec 7<"$1"; }
`;

/** Runs a script in the root. It sees only its own processes, which end with it. */
const sh = (script: string): Promise<string> =>
  done(
    [...UNSHARE, '--mount-proc', 'sh', '-ec', FUNCTIONS + script],
    { PATH: `${root}/tools:${PATH}` },
    root,
  );
const withoutId = (name: string): string => name.replace(/-[0-9a-f]{12}/, '');
const inOpt = (): string[] => readdirSync(join(root, 'opt')).map(withoutId).sort();
const builds = (): string[] => inOpt().filter((name) => name.startsWith('lastmile-'));
const target = (link = 'lastmile'): string => withoutId(readlinkSync(join(root, 'opt', link)));

async function makePackage(name: string, version: string): Promise<void> {
  const directory = join(parent, name);
  const tree = join(directory, 'tree');
  put(join(tree, 'name'), name);
  put(join(tree, 'THIRD-PARTY-LICENSES'), '== yaml (ISC)');
  put(join(tree, 'runtime/bin/node'), readFileSync('/bin/sleep'), 0o755);
  for (const command of ['lastmile', 'lastmile-agent'])
    cpSync(join(REPOSITORY, 'deploy/release/command.sh'), join(tree, 'bin', command));
  cpSync(join(REPOSITORY, 'deploy/systemd'), join(tree, 'deploy/systemd'), { recursive: true });
  await pack({ tree, version, seconds: 1_767_323_045, scratch: directory, level: 0 }, ['deb'], directory);
}

describe.skipIf(!IS_ROOT)('the package (needs root)', () => {
  beforeAll(async () => {
    await Promise.all(['1', '2', '3', '4'].map((name) => makePackage(name, `${name}.0.0`)));
    await makePackage('1b', '1.0.0');
  });
  beforeEach(() => {
    root = mkdtempSync(join(parent, 'root-'));
    mkdirSync(join(root, 'var/lib/dpkg'), { recursive: true });
  });
  afterAll(() => rmSync(parent, { recursive: true }));

  test('hard-links its build into /opt, readable by all under any umask, and names the next step', async () => {
    expect(await sh('umask 077; put 1')).toContain('go-to-production.md');
    expect(inOpt()).toEqual(['lastmile', 'lastmile-1.0.0']);
    expect(statSync(join(root, 'opt/lastmile/name')).nlink).toBe(2);
    expect(await sh('find opt ! -type l \\( ! -perm -004 -o -perm /022 \\)')).toBe('');
    expect(await sh('put 2')).toMatch(/run: lastmile upgrade --reason 'install 2\.0\.0-\w+'/);
  });

  test('has a copyright file with the licences of what it bundles', async () => {
    expect(await sh('put 1; cat usr/share/doc/lastmile/copyright')).toMatch(/Apache-2\.0.*== yaml/s);
  });

  test('keeps the current and the previous build, through a reinstall and a downgrade', async () => {
    await sh('put 1 2 3 3');
    expect([builds(), target(), target('lastmile.previous')]).toEqual([
      ['lastmile-2.0.0', 'lastmile-3.0.0'],
      'lastmile-3.0.0',
      'lastmile-2.0.0',
    ]);
    await sh('put 1');
    expect([builds(), target()]).toEqual([['lastmile-1.0.0', 'lastmile-3.0.0'], 'lastmile-1.0.0']);
  });

  test('keeps the build that a rollback pointed the link at', async () => {
    await sh('put 1 2; ln -sfn lastmile.previous opt/lastmile; put 3');
    expect(builds()).toEqual(['lastmile-1.0.0', 'lastmile-3.0.0']);
  });

  test('keeps two builds of one version apart', async () => {
    expect(await sh('put 1 1b >/dev/null 2>&1; cat opt/lastmile.previous/name opt/lastmile/name')).toBe(
      '11b',
    );
  });

  test.each([
    ['has open', 'hold opt/lastmile/name'],
    ['has open as a directory', 'hold opt/lastmile/'],
    [
      'runs',
      'opt/lastmile/runtime/bin/node 1000 & until [ /proc/$!/exe -ef opt/lastmile/runtime/bin/node ]; do :; done',
    ],
    ['works in', '(cd opt/lastmile; exec sleep 1000) & until [ /proc/$!/cwd -ef opt/lastmile ]; do :; done'],
  ])('keeps a build that a process %s, until that ends', async (_, use) => {
    await sh(`put 1; ${use}; put 2 3 4`);
    expect(builds()).toEqual(['lastmile-1.0.0', 'lastmile-3.0.0', 'lastmile-4.0.0']);
    await sh('put 4');
    expect(builds()).toEqual(['lastmile-3.0.0', 'lastmile-4.0.0']);
  });

  test.each([
    ['is not mounted', 'mount -t tmpfs none /proc; put 3'],
    [
      'hides a process',
      'setpriv --reuid 65534 sleep 1000 & until grep -q sleep /proc/$!/comm; do :; done; setpriv --bounding-set -sys_ptrace dpkg --root="$PWD" --force-script-chrootless,depends --log=/dev/null --install ../3/*.deb',
    ],
  ])('deletes nothing if /proc %s', async (_, install) => {
    expect(await sh(`put 1 2; ${install}`)).toContain('kept every build');
    expect(builds()).toHaveLength(3);
  });

  test('takes over the link from an unpacked tarball, never deletes that, and reports what hides the package', async () => {
    for (const file of [
      'opt/lastmile-0.4.0/name',
      'usr/local/bin/lastmile',
      'etc/systemd/system/lastmile.service',
    ])
      put(join(root, file), '');
    put(
      join(root, 'etc/systemd/system/lastmile.service.d/instance.conf'),
      'ExecStart=/usr/bin/node main.js\n',
    );
    expect(await sh('ln -s lastmile-0.4.0 opt/lastmile; put 1')).toMatch(
      /bin\/lastmile hides.*lastmile.service hides.*instance.conf runs another Node/s,
    );
    expect(target('lastmile.previous')).toBe('lastmile-0.4.0');
    await sh('put 2 3; manage --purge lastmile');
    expect(inOpt()).toEqual(['lastmile-0.4.0']);
  });

  test('refuses to replace a directory at /opt/lastmile, unless it is empty', async () => {
    put(join(root, 'opt/lastmile/mine'), '');
    await expect(sh('put 1')).rejects.toThrow('is not a symbolic link');
    await sh('test ! -e usr/lib/lastmile; rm opt/lastmile/mine; put 1');
    expect(target()).toBe('lastmile-1.0.0');
  });

  test('copies to another file system, and leaves the link alone if that is full or noexec', async () => {
    await sh('mkdir opt; mount -t tmpfs none opt; put 1; test "$(stat -c %h opt/lastmile/name)" = 1');
    for (const [option, message] of [
      ['nr_inodes=30', 'cannot copy the build'],
      ['noexec', 'Node does not run'],
    ]) {
      const script = `mount -t tmpfs none opt; put 1; mount -o remount,${option} opt; put 2 || readlink opt/lastmile`;
      expect(await sh(script)).toMatch(new RegExp(`${message}.*\\nlastmile-1.0.0-`, 's'));
    }
  });

  test('copies and relabels under SELinux', async () => {
    put(join(root, 'tools/selinuxenabled'), '#!/bin/sh\n', 0o755);
    put(join(root, 'tools/restorecon'), '#!/bin/sh\necho "relabel $*"\n', 0o755);
    expect(await sh('put 1')).toContain(`relabel -R ${root}/opt/lastmile-1.0.0-`);
    expect(statSync(join(root, 'opt/lastmile/name')).nlink).toBe(1);
  });

  test.each([1, 2, 3, 4])('finishes after its script was killed before rename %i', async (count) => {
    await sh('put 1 2');
    const mv = `#!/bin/sh\necho >>"$0.calls"\n[ "$(wc -l <"$0.calls")" != ${count} ] || { kill -KILL $PPID; exit; }\nexec /bin/mv "$@"\n`;
    put(join(root, 'tools/mv'), mv, 0o755);
    await expect(sh('put 3')).rejects.toThrow('Killed');
    await sh('test -e opt/lastmile/name; manage --configure lastmile');
    expect([inOpt(), target()]).toEqual([
      ['lastmile', 'lastmile-2.0.0', 'lastmile-3.0.0', 'lastmile.previous'],
      'lastmile-3.0.0',
    ]);
  });

  test('replaces a damaged build on a reinstall, and never switches to a damaged payload', async () => {
    await sh('put 1; echo damage >opt/lastmile/name; put 1; test "$(cat opt/lastmile/name)" = 1');
    const damaged = 'manage --unpack ../2/*.deb; rm usr/lib/lastmile/2*/name; manage --configure lastmile';
    await expect(sh(damaged)).rejects.toThrow('is damaged');
    expect(target()).toBe('lastmile-1.0.0.2');
  });

  test('keeps a build with a code cache on a reinstall, but not that cache', async () => {
    await sh('put 1; mkdir opt/lastmile/code-cache; echo planted >opt/lastmile/code-cache/a; put 1');
    expect([builds(), await sh('find opt/lastmile/ -name a')]).toEqual([['lastmile-1.0.0'], '']);
  });

  test('keeps the data and the configuration on removal, and the builds while one runs', async () => {
    for (const file of ['etc/lastmile/lastmile.yaml', 'var/lib/lastmile/state.db']) put(join(root, file), '');
    expect(await sh('put 1; hold opt/lastmile/name; put 2; manage --remove lastmile')).toContain('stays');
    expect([builds(), target()]).toEqual([['lastmile-1.0.0', 'lastmile-2.0.0'], 'lastmile-2.0.0']);
    await sh('manage --purge lastmile; ls etc/lastmile/lastmile.yaml var/lib/lastmile/state.db');
    expect(inOpt()).toEqual([]);
  });

  test('runs its commands through any links, and keeps the stable path', async () => {
    await sh('put 1');
    rmSync(join(root, 'opt/lastmile/runtime/bin/node'));
    put(
      join(root, 'opt/lastmile/runtime/bin/node'),
      '#!/bin/sh\nrealpath -sm "$3"\nshift 3\nprintf "[%s]" "$@"\n',
      0o755,
    );
    await sh(
      `mkdir 'my bin'; ln -s "$PWD/opt/lastmile/bin/lastmile" absolute; ln -s ../opt/lastmile/bin/lastmile 'my bin/lm'; ln -s opt/lastmile/bin linked`,
    );
    for (const command of [
      'opt/lastmile/bin/lastmile',
      './absolute',
      "'my bin/lm'",
      `PATH="$PWD/my bin:$PATH" lm`,
    ])
      expect(await sh(`${command} 'a b' ''`)).toBe(`${root}/opt/lastmile/broker/main.js\n[a b][]`);
    expect(withoutId(await sh('linked/lastmile-agent x'))).toBe(
      `${root}/opt/lastmile-1.0.0/agent/main.js\n[x]`,
    );
  });
});
