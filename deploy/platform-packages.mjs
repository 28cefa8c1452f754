// Fetches and reports the lockfile's packages for this platform (OS, CPU and libc) that `npm ci` skipped. npm silently
// skips an optional package if its download fails, or if npm's own Node is too old for it. This file is plain
// JavaScript, because the system's Node runs it.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Matches a package's `os`, `cpu` or `libc` field as npm does: a name or a list, where `!x` excludes x. */
const fits = (wanted, here) => {
  const names = wanted === undefined ? [] : [wanted].flat();
  if (names.includes(`!${here}`)) return false;
  const wantedNames = names.filter((name) => !name.startsWith('!'));
  return wantedNames.length === 0 || wantedNames.includes(here);
};

const isGlibc = process.report?.getReport().header.glibcVersionRuntime !== undefined;

const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8'));
const leftOut = Object.entries(packages).filter(
  ([path, { os, cpu, libc }]) =>
    // An optional package without platform fields is only a dependency of a platform package.
    (os !== undefined || cpu !== undefined) &&
    fits(os, process.platform) &&
    fits(cpu, process.arch) &&
    (process.platform !== 'linux' || fits(libc, isGlibc ? 'glibc' : 'musl')) &&
    !existsSync(join(path, 'package.json')),
);

for (const [path, { version, integrity }] of leftOut) {
  const name = path.slice(path.lastIndexOf('node_modules/') + 'node_modules/'.length);
  process.stderr.write(`bootstrap: npm skipped ${name}: fetching it\n`);
  const scratch = mkdtempSync(join(tmpdir(), 'lastmile-package-'));
  try {
    execFileSync('npm', ['pack', `${name}@${version}`, '--loglevel=error', `--pack-destination=${scratch}`], {
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    const archive = join(scratch, readdirSync(scratch)[0]);
    const digest = `sha512-${createHash('sha512').update(readFileSync(archive)).digest('base64')}`;
    if (digest !== integrity)
      throw new Error(`its digest is ${digest}, but package-lock.json has ${integrity}`);
    const unfinished = `${path}.unfinished`;
    mkdirSync(unfinished, { recursive: true });
    execFileSync('tar', ['-xzf', archive, '-C', unfinished, '--strip-components=1', '--no-same-owner']);
    renameSync(unfinished, path);
  } catch (error) {
    process.stderr.write(
      `bootstrap: ${name}@${version} cannot be fetched from npm's registry: ${error.message}\n`,
    );
    process.exitCode = 1;
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}
