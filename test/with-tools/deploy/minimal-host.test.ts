// @module-tag slow

// Installs the .rpm into a root that has only glibc 2.28, GCC 8's libstdc++ and libgcc, bash and coreutils, and runs it.

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { installToolchain } from '../../../deploy/release/toolchain.ts';
import { condaBin } from '../../counterparts/conda.ts';
import { CACHE } from '../../counterparts/support.ts';
import { done, IS_ROOT, PATH, UNSHARE } from './own-root.ts';
import { repackage } from './releases.ts';

/** The newest symbol versions of RHEL 8 and Debian 10. */
const NEWEST: Readonly<Record<string, string>> = {
  GLIBC: '2.28',
  GLIBCXX: '3.4.25',
  CXXABI: '1.3.11',
  GCC: '7.0.0',
  LIBATOMIC: '1.2',
};
const ALLOWED_LIBRARY = /^(lib(c|m|dl|pthread|stdc\+\+|gcc_s|atomic)|ld-linux-[\w-]+)\.so\.\d$/;

const parent = mkdtempSync(join(tmpdir(), 'lastmile-minimal-'));
const root = join(parent, 'root');

/** Runs a script without a network. `inside` runs a command in the root, and `manage` runs rpm on it. */
const sh = (script: string): Promise<string> =>
  done(
    [
      ...UNSHARE,
      '--net',
      '--mount-proc',
      'sh',
      '-ec',
      `mount -t proc proc root/proc
      inside() { chroot root "$@"; }
      manage() { rpm --root "$PWD/root" --nodeps "$@"; }
      ${script}`,
    ],
    { PATH },
    parent,
  );

describe.skipIf(!IS_ROOT)('a minimal host (needs root)', () => {
  beforeAll(async () => {
    const toolchain = await installToolchain(CACHE);
    const tools = await condaBin('bash=5.2.37', 'coreutils=9.11');
    const gcc8 = await condaBin('libstdcxx-ng=8.5.0', 'libgcc-ng=8.5.0');
    mkdirSync(root);
    const fill = `mkdir -p dev proc tmp usr/bin lib64
      ln -s usr/bin bin
      cp -a /dev/null /dev/urandom dev/
      cp -a "$0"/*/sysroot/lib64/*.so* lib64/
      cp -a "$2"/libstdc++.so* "$2"/libgcc_s.so* lib64/
      cp -a "$1"/../lib/lib*readline.so* "$1"/../lib/libtinfo*.so* lib64/
      cp -a "$1"/. usr/bin/
      ln -sf bash usr/bin/sh
      test ! -e lib64/libatomic.so.1`;
    await done(['sh', '-ec', fill, toolchain, tools, join(gcc8, '../lib')], { PATH }, root);
    await repackage('rpm', join(parent, 'first'), {
      version: '9.0.0',
      edit: (tree) => writeFileSync(join(tree, 'only-in-first'), ''),
    });
    await repackage('rpm', join(parent, 'second'), { version: '9.1.0' });
    await sh('manage --install first/*.rpm');
  }, 900_000);
  afterAll(() => rmSync(parent, { recursive: true }));

  test('provides every library and symbol version that a binary of the release needs', async () => {
    const build = join(root, 'opt/lastmile/');
    const binaries = readdirSync(build, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name))
      .filter((file) => readFileSync(file).toString('latin1', 0, 4) === '\x7fELF');
    expect(binaries.length).toBeGreaterThanOrEqual(5);
    for (const file of binaries) {
      const text = await done(['readelf', '--wide', '--dynamic', '--version-info', file]);
      const found = (pattern: RegExp): string[] => [...text.matchAll(pattern)].map(([, value = '']) => value);
      const versions = found(/Name: (\S+) +Flags/g);
      const tooNew = versions.filter((name) => {
        const [family = '', version = ''] = name.split('_');
        return version.localeCompare(NEWEST[family] ?? '', 'en', { numeric: true }) > 0;
      });
      const unknown = found(/Shared library: \[(.*)\]/g).filter((name) => !ALLOWED_LIBRARY.test(name));
      const foreignPaths = found(/Library r(?:un)?path: \[(.*)\]/g).filter(
        (path) => !/^\$ORIGIN[^:]*$/.test(path),
      );
      expect(versions).not.toEqual([]);
      expect({ file, tooNew, unknown, foreignPaths }).toEqual({
        file,
        tooNew: [],
        unknown: [],
        foreignPaths: [],
      });
    }
    // It would take the place of a newer one that a vendor's module needs.
    expect(binaries.filter((file) => file.includes('libstdc++'))).toEqual([]);
  });

  test('runs the three commands, and loads every add-on in an empty environment', async () => {
    expect(await sh('inside lastmile version')).toContain('9.0.0');
    expect(await sh('inside lastmile-agent --version')).toBe('9.0.0\n');
    expect(await sh('inside lastmile-gpg --version')).toContain('GnuPG-compatible');
    const load = `for (const file of fs.globSync("/opt/lastmile/**/*.node")) require(file), console.log(file);
      console.log(process.report.getReport().header.glibcVersionRuntime)`;
    const printed = await sh(`inside env -i /opt/lastmile/runtime/bin/node -e '${load}'`);
    for (const expected of ['shim.node', 'ecdsa.node', 'pkcs11.node', '\n2.28\n'])
      expect(printed).toContain(expected);
  });

  test('upgrades, reinstalls and downgrades without mixing builds, and removes them all', async () => {
    expect(await sh('manage --upgrade second/*.rpm')).toContain('run: lastmile upgrade');
    await sh(`manage --reinstall second/*.rpm
      test ! -e root/opt/lastmile/only-in-first
      test -e root/opt/lastmile.previous/only-in-first`);
    expect(await sh('inside lastmile version')).toContain('9.1.0');
    await sh('manage --upgrade --oldpackage first/*.rpm; manage --verify lastmile');
    expect(await sh('inside lastmile version')).toContain('9.0.0');
    await sh('manage --erase lastmile');
    expect(readdirSync(join(root, 'opt'))).toEqual([]);
  }, 300_000);
});
