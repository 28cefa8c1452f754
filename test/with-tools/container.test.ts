import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { HEAP_FLAGS } from '../../broker/start/process/heap-flags.ts';
import { notifySocket } from '../fakes/notify-socket.ts';

const REPOSITORY = fileURLToPath(new URL('../../', import.meta.url));
const read = (path: string): string => readFileSync(join(REPOSITORY, path), 'utf8');

interface Step {
  readonly instruction: string;
  readonly words: string;
}

/** The stages of the Containerfile, as their instructions. */
function stages(): readonly (readonly Step[])[] {
  const lines = read('deploy/container/Containerfile')
    .replaceAll(/^#.*\n/gm, '')
    .replaceAll(/\\\n/g, ' ')
    .split('\n')
    .filter((line) => line.trim() !== '');
  const found: Step[][] = [];
  for (const line of lines) {
    const [, instruction = '', words = ''] = /^([A-Z]+) +(.*)$/.exec(line) ?? [];
    if (instruction === 'FROM') found.push([]);
    else found.at(-1)?.push({ instruction, words });
  }
  return found;
}

/** A scratch directory that is to this test what the image's file system is to the container. */
let image: string;
const inImage = (path: string): string => join(image, path);

// The steps of the Containerfile without an engine. `apt-get` and `npm ci` have been done here already: this machine has the
// packages, and this clone's node_modules is what the lockfile says.
beforeAll(() => {
  image = mkdtempSync(join(tmpdir(), 'lastmile-image-'));
  const [build = [], final = []] = stages();
  let directory = '/';
  for (const { instruction, words } of [...build, ...final]) {
    if (instruction === 'WORKDIR') {
      directory = words;
      mkdirSync(inImage(directory), { recursive: true });
    }
    if (instruction === 'COPY') copy(words, directory);
    if (instruction === 'RUN') run(words, directory);
  }
}, 300_000);

afterAll(() => {
  if (image !== undefined) rmSync(image, { recursive: true, force: true });
}, 300_000);

/** Whether a path of the repository is sent to whatever builds the image: the last line that fits it decides. */
function isInContext(path: string): boolean {
  let isIn = true;
  for (const line of read('.dockerignore').split('\n')) {
    const [, not, pattern = ''] = /^(!?)(.*)$/.exec(line) ?? [];
    if (pattern === '' || pattern.startsWith('#')) continue;
    const literal = pattern.replace('**/', '').replaceAll('.', '\\.').replaceAll('*', '[^/]*');
    const fits = new RegExp(`^${pattern.startsWith('**/') ? '(.*/)?' : ''}${literal}(/|$)`);
    if (fits.test(path)) isIn = not === '!';
  }
  return isIn;
}

function copy(words: string, directory: string): void {
  const paths = words.split(/ +/);
  const options = paths.filter((path) => path.startsWith('--'));
  const [to = '', ...from] = paths.filter((path) => !path.startsWith('--')).reverse();
  for (const source of from) {
    const isBuilt = options.includes('--from=build');
    const target = to.startsWith('/') ? inImage(to) : inImage(join(directory, to));
    const exact = to.endsWith('/') ? join(target, source) : target;
    mkdirSync(dirname(exact), { recursive: true });
    cpSync(isBuilt ? inImage(source) : join(REPOSITORY, source), exact, {
      recursive: true,
      verbatimSymlinks: true,
      filter: (file) => isBuilt || isInContext(relative(REPOSITORY, file)),
    });
    if (options.includes('--chmod=0755')) chmodSync(exact, 0o755);
  }
}

function run(words: string, directory: string): void {
  if (words.startsWith('apt-get ')) return;
  if (/\bnpm ci\b/.test(words)) {
    cpSync(join(REPOSITORY, 'node_modules'), inImage(join(directory, 'node_modules')), {
      recursive: true,
      verbatimSymlinks: true,
    });
    return;
  }
  const here = words.replaceAll(/(?<= )\/var\//g, `${image}/var/`);
  execFileSync('/bin/sh', ['-ec', here], { cwd: inImage(directory), stdio: 'pipe' });
}

/** The image's scripts, with the image's paths where they are here. */
function script(path: string): string {
  const text = readFileSync(inImage(path), 'utf8')
    .replaceAll('/opt/lastmile', inImage('/opt/lastmile'))
    .replaceAll('/var/lib/lastmile', inImage('/var/lib/lastmile'))
    .replaceAll('/etc/lastmile', inImage('/etc/lastmile'))
    .replaceAll('/usr/local/bin/node', process.execPath)
    // A container has its ports to itself; this machine may have another broker on them.
    .replace('lastmile init ', 'lastmile init --workloads-port 0 --control-port 0 ');
  writeFileSync(inImage(path), text);
  return inImage(path);
}

describe('the container image', { timeout: 300_000 }, () => {
  test('has the build and what it needs, and no source', () => {
    expect(existsSync(inImage('/opt/lastmile/broker/main.js'))).toBe(true);
    expect(existsSync(inImage('/opt/lastmile/node_modules/pkcs11js/build/Release/pkcs11.node'))).toBe(true);
    for (const absent of ['broker/main.ts', 'node_modules/typescript', 'node_modules/vitest', '.git'])
      expect([absent, existsSync(inImage(join('/opt/lastmile', absent)))]).toEqual([absent, false]);
  });

  test('N17: is built without what an instance has, or another clone', () => {
    for (const path of [
      '.lastmile/pki/ca.key',
      '.lastmile.2030-01-01T000000Z/secrets/token-a.pin',
      '.git/config',
    ])
      expect([path, isInContext(path)]).toEqual([path, false]);
    for (const path of ['broker/.lastmile/pki/ca.key', 'broker/client/node_modules/x', 'notes.txt', 'pin'])
      expect([path, isInContext(path)]).toEqual([path, false]);
    for (const path of ['package.json', 'broker/main.ts', 'deploy/container/entrypoint.sh'])
      expect([path, isInContext(path)]).toEqual([path, true]);
  });

  test('makes an instance, serves it, signs with it, and ends when it is told to', async () => {
    script('/usr/local/bin/lastmile');
    script('/usr/local/bin/lastmile-entrypoint');
    await serving([], () => {
      const signature = lastmile(
        'sign',
        'payments/jwt',
        join(REPOSITORY, 'LICENSE'),
        '--as',
        'payments',
        ...['--encoding', 'base64', '--timeout', '60'],
      );
      expect(Buffer.from(signature, 'base64')).toHaveLength(64);
      expect(JSON.parse(lastmile(...healthCheck()))).toMatchObject({ state: 'serving' });
    });
  });

  test('N17: serves the configuration that is mounted, and asks that for its health', async () => {
    mkdirSync(inImage('/etc'), { recursive: true });
    renameSync(inImage('/var/lib/lastmile/instance'), inImage('/etc/lastmile'));
    await serving([], () => {
      expect(JSON.parse(lastmile(...healthCheck()))).toMatchObject({ state: 'serving' });
    });
    expect(existsSync(inImage('/var/lib/lastmile/instance'))).toBe(false);
  });
});

describe('the systemd unit', { timeout: 300_000 }, () => {
  const unit = read('deploy/systemd/lastmile.service');
  const valuesOf = (key: string): readonly string[] =>
    [...unit.matchAll(new RegExp(`^${key}=(.*)$`, 'gm'))].flatMap((match) => (match[1] ?? '').split(' '));

  test('N17: names documents that are where the build is installed', () => {
    const documents = valuesOf('Documentation').map((uri) => uri.replace('file://', ''));
    expect(documents.length).toBeGreaterThan(0);
    expect(documents.filter((path) => !existsSync(inImage(path)))).toEqual([]);
  });

  test('N17: lets the metrics file be written where the reference proposes it', () => {
    const [, proposed = ''] = /metrics_file.*such as `(.*?)`/.exec(read('deploy/configuration.md')) ?? [];
    expect(valuesOf('ReadWritePaths').map((path) => path.replace(/^-/, ''))).toContain(dirname(proposed));
  });

  test('N17: is what systemd understands', () => {
    const file = inImage('/lastmile.service');
    writeFileSync(
      file,
      unit
        .replaceAll('/usr/local/bin/node', process.execPath)
        .replaceAll('/opt/lastmile', inImage('/opt/lastmile')),
    );
    writeFileSync(inImage('/lastmile.socket'), read('deploy/systemd/lastmile.socket'));
    const { status, stderr } = spawnSync(
      'systemd-analyze',
      ['verify', '--man=no', file, inImage('/lastmile.socket')],
      {
        encoding: 'utf8',
      },
    );
    expect([status, stderr.split('\n').filter((line) => line.includes('lastmile.s'))]).toEqual([0, []]);
  });

  test('N17: is active once requests are taken', async () => {
    expect(['Type', 'NotifyAccess', 'KillMode'].flatMap(valuesOf)).toEqual(['notify', 'all', 'mixed']);
    expect(valuesOf('ExecStart')).toEqual(expect.arrayContaining([...HEAP_FLAGS]));
    using systemd = await notifySocket(inImage('/notify'));
    await serving([inImage('/notify')], async () => {
      expect(await systemd.next()).toMatch(/^READY=1 /);
      // The build, not TypeScript.
      expect(lastmile('upgrade', '--reason', 'a test')).toContain('main.js');
      expect(JSON.parse(lastmile(...healthCheck()))).toMatchObject({ state: 'serving' });
    });
  });
});

const env = (): Record<string, string> => ({
  PATH: `${inImage('/usr/local/bin')}:${process.env['PATH'] ?? ''}`,
});

function lastmile(...args: string[]): string {
  return execFileSync(inImage('/usr/local/bin/lastmile-entrypoint'), args, { env: env(), encoding: 'utf8' });
}

const healthCheck = (): readonly string[] =>
  /HEALTHCHECK.*?CMD lastmile (.*?) >/s
    .exec(read('deploy/container/Containerfile'))![1]!
    .split(' ')
    .concat('--timeout', '60');

/** The container's own process, until `use` is done. With a socket to notify, nobody waits for it here. */
async function serving(
  [notified]: readonly string[],
  use: (broker: ChildProcess) => void | Promise<void>,
): Promise<void> {
  const child = spawn(inImage('/usr/local/bin/lastmile-entrypoint'), ['serve'], {
    env: { ...env(), NOTIFY_SOCKET: notified },
    stdio: ['ignore', notified === undefined ? 'pipe' : 'ignore', 'inherit'],
  });
  const ended = once(child, 'exit');
  try {
    if (child.stdout !== null) {
      const isServing = (async (lines) => {
        for await (const line of lines) if (line.startsWith('{"serving":')) return true;
        return false;
      })(createInterface({ input: child.stdout }));
      expect(await isServing).toBe(true);
    }
    await use(child);
  } finally {
    child.kill('SIGTERM');
  }
  expect(await ended).toEqual([0, null]);
}
