/**
 * Installs the compiler and libraries that a release is built with: a pinned GCC, and a sysroot with glibc 2.28, as on
 * RHEL 8 and Debian 10. The build host's own would make the add-ons require the build host's glibc.
 */

import { createHash } from 'node:crypto';
import { globSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from './run.ts';

export const GCC_VERSION = '16.2.0';

const IS_ARM = process.arch === 'arm64';
const SUBDIR = IS_ARM ? 'linux-aarch64' : 'linux-64';

export const COMPILER = `${IS_ARM ? 'aarch64' : 'x86_64'}-conda-linux-gnu-g++`;

/** From conda-forge. They are installed without dependencies, so nothing unpinned takes part. */
const PACKAGES = [
  ...['gcc_impl', 'gxx_impl', 'libgcc-devel', 'libstdcxx-devel'].map(
    (name) => `${name}_${SUBDIR}=${GCC_VERSION}`,
  ),
  ...['libgcc', 'libstdcxx'].map((name) => `${name}=${GCC_VERSION}`),
  ...['binutils_impl', 'ld_impl'].map((name) => `${name}_${SUBDIR}=2.46.1`),
  `sysroot_${SUBDIR}=2.28`,
  `kernel-headers_${SUBDIR}=4.18.0`,
  'libzlib=1.3.2',
  'zstd=1.5.7',
  'patchelf=0.17.2',
];

/**
 * An environment holds its own path, so it is created in place, and a marker shows that it is complete. GCC's `specs`
 * file would write that path into every add-on. Only the linker's package has the text of the GPL, for libatomic.
 */
const CREATE = `
[ -e "$0/complete" ] && exit
rm -rf "$0"
micromamba create --quiet --yes --no-deps --prefix "$0" --override-channels --channel conda-forge "$@"
rm "$0"/lib/gcc/*/*/specs
linker=$(sed -n 's/.*"extracted_package_dir": "\\(.*\\)".*/\\1/p' "$0"/conda-meta/ld_impl_*.json)
cp "$linker/info/licenses/COPYING3" "$0/share/licenses/gcc-libs/"
touch "$0/complete"`;

/** Installs the toolchain below `cache` once, and returns its directory. */
export async function installToolchain(cache: string): Promise<string> {
  const id = createHash('sha256').update([CREATE, ...PACKAGES].join('\n'));
  const prefix = join(cache, `toolchain_${id.digest('hex').slice(0, 12)}`);
  mkdirSync(cache, { recursive: true });
  await run('flock', [`${prefix}.lock`, 'sh', '-ec', CREATE, prefix, ...PACKAGES]);
  return prefix;
}

/** Returns the SHA-256 of each installed package, by its file name. */
export function toolchainDigests(prefix: string): Record<string, string> {
  const records = globSync('conda-meta/*.json', { cwd: prefix })
    .sort()
    .map((file) => JSON.parse(readFileSync(join(prefix, file), 'utf8')) as { fn: string; sha256: string });
  return Object.fromEntries(records.map(({ fn, sha256 }) => [fn, sha256]));
}
