/** What `npm ci` of old distributions leaves out, and deploy/platform-packages.mjs puts there, with a registry of files. */
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';

const SCRIPT = fileURLToPath(new URL('../../../deploy/platform-packages.mjs', import.meta.url));
/** Answers `npm pack name@version --pack-destination=…` from `registry/`, or as npm does where there is nothing. */
const NPM = `#!/bin/sh
archive="$PWD/registry/$(echo "$2" | tr '/@' '__').tgz"
[ -e "$archive" ] || { echo "npm ERR! 404 Not Found - $2" >&2; exit 1; }
cp "$archive" "\${4#--pack-destination=}/"
`;

let clone: string;
beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), 'lastmile-packages-'));
  mkdirSync(join(clone, 'bin'));
  mkdirSync(join(clone, 'registry'));
  writeFileSync(join(clone, 'bin/npm'), NPM, { mode: 0o755 });
});
afterEach(() => rmSync(clone, { recursive: true }));

/** @returns its integrity, as a lockfile has it */
function publish(name: string, version: string): string {
  const archive = join(clone, 'registry', `${`${name}@${version}`.replaceAll(/[/@]/g, '_')}.tgz`);
  mkdirSync(join(clone, 'package'), { recursive: true });
  writeFileSync(join(clone, 'package/package.json'), JSON.stringify({ name, version }));
  execFileSync('tar', ['-czf', archive, '-C', clone, 'package']);
  return `sha512-${createHash('sha512').update(readFileSync(archive)).digest('base64')}`;
}

function run(packages: Record<string, object>): { readonly status: number | null; readonly said: string } {
  writeFileSync(join(clone, 'package-lock.json'), JSON.stringify({ packages }));
  const { status, stderr } = spawnSync(process.execPath, [SCRIPT], {
    cwd: clone,
    env: { PATH: `${join(clone, 'bin')}:${process.env['PATH'] ?? ''}` },
    encoding: 'utf8',
  });
  return { status, said: stderr };
}

const has = (path: string): boolean => existsSync(join(clone, path, 'package.json'));
const here = { os: [process.platform], cpu: process.arch, optional: true, version: '1.2.3' };

describe('a package of this machine that npm has left out', () => {
  test('is fetched and named, also one with a scope; those of other machines are not', () => {
    const { status, said } = run({
      'node_modules/node-here': { ...here, integrity: publish('node-here', '1.2.3') },
      'node_modules/@native/binding': { ...here, integrity: publish('@native/binding', '1.2.3') },
      'node_modules/elsewhere': { ...here, os: ['plan9'] },
      'node_modules/not-here': { ...here, os: undefined, cpu: [`!${process.arch}`] },
      'node_modules/for-everybody': { version: '1.2.3', optional: true },
    });
    expect(status).toBe(0);
    expect(said.match(/\S+(?=: fetching it)/g)).toEqual(['node-here', '@native/binding']);
    expect([has('node_modules/node-here'), has('node_modules/@native/binding')]).toEqual([true, true]);
    expect([has('node_modules/elsewhere'), has('node_modules/not-here')]).toEqual([false, false]);
  });

  test('is left alone where it is there', () => {
    const path = join(clone, 'node_modules/node-here/package.json');
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, '{}');
    expect(run({ 'node_modules/node-here': here })).toEqual({ status: 0, said: '' });
  });

  test('is named in the error if it cannot be fetched or does not match the lockfile', () => {
    publish('altered', '1.2.3');
    const { status, said } = run({
      'node_modules/altered': { ...here, integrity: 'sha512-AAAA' },
      'node_modules/withdrawn': { ...here, integrity: 'sha512-AAAA' },
    });
    expect(status).toBe(1);
    expect(said).toMatch(/altered@1\.2\.3 cannot be fetched .*its digest is sha512-/);
    expect(said).toMatch(/404 Not Found - withdrawn@1\.2\.3[\s\S]*withdrawn@1\.2\.3 cannot be fetched/);
    expect([has('node_modules/altered'), has('node_modules/withdrawn')]).toEqual([false, false]);
  });
});
