/** Packs a built tree as a tarball, a .deb or an .rpm. The bytes depend only on the tree, its time and the tool. */

import { createHash } from 'node:crypto';
import {
  globSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join, relative } from 'node:path';
import { digestOf } from './provenance.ts';
import { run } from './run.ts';
import { COMMANDS } from './runtime.ts';

/** The program that writes each format. */
export const PACKERS = { 'tar.gz': 'tar', deb: 'dpkg-deb', rpm: 'rpmbuild' } as const;
export type Format = keyof typeof PACKERS;

export interface Packing {
  /** The build. Packing sets its modes and times, and adds SHA256SUMS. */
  readonly tree: string;
  readonly version: string;
  /** The commit's time, in Unix seconds. */
  readonly seconds: number;
  /** An empty directory on the same file system as `tree`. */
  readonly scratch: string;
  /** The level of gzip, which every dpkg and rpm reads. */
  readonly level: number;
  readonly onStep?: (step: string) => void;
}

interface Package extends Packing {
  /** Names the build's directories in /usr/lib/lastmile and /opt. */
  readonly name: string;
  /** With `~`, which sorts a pre-release before its release. */
  readonly upstream: string;
  /** Orders the builds of one version by their commits' times, and tells apart those of one commit. */
  readonly revision: string;
}

const SUMMARY = 'Key-use broker in front of HSMs';
const DESCRIPTION =
  'Includes Node, lastmile-agent and the systemd units. Installing never starts or restarts the broker.';
const UNITS = 'deploy/systemd/lastmile{,-backup,-renew@,-yubihsm@}.{service,socket,timer}';
const IS_ARM = process.arch === 'arm64';

/** Writes one file for each format into `directory`, and returns their names. */
export async function pack(
  packing: Packing,
  formats: readonly Format[],
  directory: string,
): Promise<string[]> {
  const { tree, version, seconds } = packing;
  const id = writeChecksums(tree).slice(0, 12);
  await normalise(tree, seconds);
  const time = new Date(seconds * 1000).toISOString().replace(/\D/g, '').slice(0, 14);
  const one = {
    ...packing,
    name: `${version}-${id}`,
    upstream: version.replaceAll('-', '~'),
    revision: `${time}.${id}`,
  };
  const writers = { 'tar.gz': writeTarball, deb: writeDeb, rpm: writeRpm };
  const names: string[] = [];
  // One at a time, because tar fails if a file gains a hard link while it is read.
  for (const format of formats) {
    const name = `lastmile-${version}-linux-${process.arch}.${format}`;
    packing.onStep?.(`writing ${name}`);
    await writers[format](one, join(directory, name));
    names.push(name);
  }
  return names;
}

function filesBelow(directory: string): string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(directory, join(entry.parentPath, entry.name)))
    .sort();
}

/** Lists every file's digest in SHA256SUMS, and returns the digest of that list. */
function writeChecksums(tree: string): string {
  rmSync(join(tree, 'SHA256SUMS'), { force: true });
  const lines = filesBelow(tree).map((file) => `${digestOf(join(tree, file))}  ${file}\n`);
  writeFileSync(join(tree, 'SHA256SUMS'), lines.join(''));
  return createHash('sha256').update(lines.join('')).digest('hex');
}

/** Removes the traces of the umask and the clock. */
async function normalise(directory: string, seconds: number): Promise<void> {
  await run('chmod', ['-R', 'a-st,u+rw,go=rX', directory]);
  await run('find', [directory, '-exec', 'touch', '--no-dereference', `--date=@${seconds}`, '{}', '+']);
}

async function writeTarball({ tree, version, level }: Package, file: string): Promise<void> {
  await run('tar', [
    ...['--create', '--format=gnu', '--sort=name', '--hard-dereference'],
    ...['--owner=0', '--group=0', '--numeric-owner', `--transform=s|^\\.|lastmile-${version}|`],
    // Not Node's zlib, whose output depends on the processor.
    ...[`--use-compress-program=gzip --no-name -${level}`, '--file', file, '-C', tree, '.'],
  ]);
}

/** Lays out the files that a package owns, below `root`. */
async function stage({ tree, name }: Package, root: string): Promise<void> {
  for (const directory of ['bin', 'lib/lastmile', 'lib/systemd/system']) {
    mkdirSync(join(root, 'usr', directory), { recursive: true });
  }
  // A directory for each build, because rpm runs the new package's script before it deletes the old one's files.
  await run('cp', ['-R', '--link', tree, join(root, 'usr/lib/lastmile', name)]);
  await run('cp', [...globSync(UNITS, { cwd: tree }), join(root, 'usr/lib/systemd/system')], { cwd: tree });
  for (const command of COMMANDS) symlinkSync(`/opt/lastmile/bin/${command}`, join(root, 'usr/bin', command));
}

/** Each script carries the functions itself, because it may run while none of the package's files exists. */
function script(command: string): string {
  return `${readFileSync(new URL('builds.sh', import.meta.url), 'utf8')}\n${command}\n`;
}

/** Debian Policy 12.5 requires this file, and licence scanners read it. */
function writeCopyright({ tree }: Package, directory: string): void {
  const text = `Lastmile
Copyright: The Lastmile authors
License: Apache-2.0

On Debian systems, the licence is in /usr/share/common-licenses/Apache-2.0.

The package includes the following software under its own licences.

${readFileSync(join(tree, 'THIRD-PARTY-LICENSES'), 'utf8')}`;
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'copyright'), text);
}

async function writeDeb(one: Package, file: string): Promise<void> {
  const root = join(one.scratch, 'deb');
  await stage(one, root);
  writeCopyright(one, join(root, 'usr/share/doc/lastmile'));
  const files = filesBelow(root);
  const bytes = files.reduce((sum, name) => sum + statSync(join(root, name)).size, 0);
  const write = (name: string, text: string, mode: number): void =>
    writeFileSync(join(root, 'DEBIAN', name), text, { mode });
  mkdirSync(join(root, 'DEBIAN'));
  write(
    'control',
    `Package: lastmile
Version: ${one.upstream}-${one.revision}
Architecture: ${IS_ARM ? 'arm64' : 'amd64'}
Maintainer: The Lastmile authors
Installed-Size: ${Math.ceil(bytes / 1024)}
Depends: libc6 (>= 2.28), libstdc++6 (>= 7), libgcc-s1 | libgcc1
Section: admin
Priority: optional
Description: ${SUMMARY}
 ${DESCRIPTION}
`,
    0o644,
  );
  const scripts = {
    preinst: 'case $1 in install | upgrade) require_free_link ;; esac',
    postinst: `case $1 in configure) install_build ${one.name} ;; esac`,
    postrm: 'case $1 in remove | purge) remove_builds ;; esac',
  };
  for (const [name, command] of Object.entries(scripts)) write(name, `#!/bin/sh\n${script(command)}`, 0o755);
  await normalise(root, one.seconds);
  await run('dpkg-deb', ['--root-owner-group', '-Zgzip', `-z${one.level}`, '--build', root, file], {
    env: { SOURCE_DATE_EPOCH: String(one.seconds) },
  });
}

async function writeRpm(one: Package, file: string): Promise<void> {
  const top = join(one.scratch, 'rpm');
  await stage(one, join(top, 'root'));
  await normalise(join(top, 'root'), one.seconds);
  const section = (name: string, command: string): string =>
    `%${name}\n${script(command).replaceAll('%', '%%')}`;
  // rpm's own wildcards fail if the build directory's path has a space.
  const namesIn = (directory: string): string[] =>
    readdirSync(join(top, 'root', directory)).map((name) => `${directory}/${name}`);
  const spec = `Name: lastmile
Version: ${one.upstream}
Release: ${one.revision}
Summary: ${SUMMARY}
License: Apache-2.0
AutoReqProv: no
Requires: libc.so.6(GLIBC_2.28)(64bit), libstdc++.so.6(CXXABI_1.3.11)(64bit), libgcc_s.so.1()(64bit)
Requires(pre,post,postun): coreutils

%description
${DESCRIPTION}

%install
cp -a --link "$HOME/root/usr" "$RPM_BUILD_ROOT/"

${section('pre', 'require_free_link')}
${section('post', `install_build ${one.name}`)}
${section('postun', 'if [ "$1" -eq 0 ]; then remove_builds; fi')}
%files
%defattr(-,root,root,-)
/usr/lib/lastmile
${[...namesIn('/usr/bin'), ...namesIn('/usr/lib/systemd/system')].join('\n')}
`;
  writeFileSync(join(top, 'lastmile.spec'), spec);
  const macros = {
    _topdir: top.replaceAll('%', '%%'),
    _rpmfilename: 'lastmile.rpm',
    _buildhost: 'localhost',
    use_source_date_epoch_as_buildtime: 1,
    clamp_mtime_to_source_date_epoch: 1,
    _binary_payload: `w${one.level}.gzdio`,
    // SHA-256, because a host in FIPS mode refuses MD5.
    _binary_filedigest_algorithm: 8,
    // Leave the files as they are: no stripping, and no rewritten `#!` lines.
    __spec_install_post: '%{nil}',
    debug_package: '%{nil}',
    _build_id_links: 'none',
  };
  const defines = Object.entries(macros).map(([name, value]) => `--define=${name} ${value}`);
  // Another HOME also hides the user's ~/.rpmmacros.
  await run('rpmbuild', ['-bb', '--quiet', '--nodeps', ...defines, join(top, 'lastmile.spec')], {
    env: { HOME: top, XDG_CONFIG_HOME: top, SOURCE_DATE_EPOCH: String(one.seconds) },
  });
  renameSync(join(top, 'RPMS/lastmile.rpm'), file);
}
