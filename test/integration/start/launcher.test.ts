// The launcher and the build, in the layout of an installed npm package, with a stand-in program where one is enough.

import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { MAIN } from '../../fakes/instance/instance.ts';
import { signalAtSpawn } from '../../fakes/system/signal-at-spawn.ts';

const CLONE = join(import.meta.dirname, '../../..');
/** An argument that names a descriptor makes the launcher start a child process, instead of replacing itself. */
const AS_CHILD = { stdio: ['pipe', 'pipe', 'pipe', 'pipe'], argument: '/dev/fd/3' };

let project: string;
const at = (path) => join(project, 'node_modules', path);
const launcher = (...args) => [at('lastmile/deploy/launcher/lastmile.cjs'), ...args];
const run = (args, env = {}) =>
  spawnSync(process.execPath, launcher(...args), { env: { ...process.env, ...env }, encoding: 'utf8' });
const program = (source) => writeFileSync(at('lastmile/dist/broker/main.js'), source);

beforeEach(() => {
  project = mkdtempSync(join(tmpdir(), 'lastmile-launcher-'));
  for (const path of [
    'package.json',
    'deploy/launcher',
    'hsm-adapters/pkcs11/cryptoki/shim.c',
    'broker/common/crypto/ecdsa.c',
    'broker/server/process/notify.c',
  ])
    cpSync(join(CLONE, path), at(`lastmile/${path}`), { recursive: true });
  cpSync(join(CLONE, 'node_modules/pkcs11js'), at('pkcs11js'), { recursive: true });
  mkdirSync(at('lastmile/dist/broker'), { recursive: true });
  writeFileSync(at('lastmile/dist/package.json'), '{}');
  program('console.log("ran")');
});
afterEach(() => rmSync(project, { recursive: true }));

describe('the launcher', () => {
  test("forwards arguments and the exit code, but removes NODE_COMPILE_CACHE from the program's environment", () => {
    program(
      'console.log(JSON.stringify([process.argv.slice(2), process.env.NODE_COMPILE_CACHE])); process.exit(4)',
    );
    const ended = run(['sign', 'a b', '$HOME'], { NODE_COMPILE_CACHE: join(project, 'cache') });
    expect([ended.status, JSON.parse(ended.stdout)]).toEqual([4, [['sign', 'a b', '$HOME'], null]]);
  });

  test('passes an open file descriptor to the program when an argument names it as /dev/fd/N', () => {
    program('console.log(require("fs").readFileSync(process.argv[2], "utf8"))');
    const line = ['-c', '"$@" /dev/fd/5 5< <(printf hello)', 'bash', process.execPath, ...launcher()];
    expect(execFileSync('bash', line, { encoding: 'utf8' })).toBe('hello\n');
  });

  test.each(['SIGTERM', 'SIGINT', 'SIGHUP'])(
    'forwards the signal %s to the program that it started',
    async (signal) => {
      program(
        `process.on('${signal}', () => process.exit(7)); console.log('ready'); setInterval(() => {}, 1e3)`,
      );
      const child = spawn(process.execPath, launcher(AS_CHILD.argument), AS_CHILD);
      await once(child.stdout, 'data');
      child.kill(signal);
      expect(await once(child, 'close')).toEqual([7, null]);
    },
  );

  test('forwards a signal that arrives just as the program starts', () => {
    program('setTimeout(() => console.log("orphaned"), 30_000)');
    const args = ['--import', signalAtSpawn('SIGTERM'), ...launcher(AS_CHILD.argument)];
    expect(spawnSync(process.execPath, args, { ...AS_CHILD, encoding: 'utf8' })).toMatchObject({
      signal: 'SIGTERM',
      stdout: '',
    });
  });

  test('exits with the signal that killed the program', () => {
    program('process.kill(process.pid, "SIGTERM"); setInterval(() => {}, 1e3)');
    expect(spawnSync(process.execPath, launcher(AS_CHILD.argument), AS_CHILD).signal).toBe('SIGTERM');
  });

  test('leaves no broker behind when it is killed', async () => {
    program(`process.argv.pop(); import(${JSON.stringify(MAIN)})`);
    const args = launcher('demo', '--instance', join(project, 'instance'), AS_CHILD.argument);
    const child = spawn(process.execPath, args, AS_CHILD);
    await once(child.stdout, 'data');
    child.kill('SIGKILL');
    // The output ends when the last process that holds it has exited.
    expect(await text(child.stdout)).toContain('Stopped by SIGTERM');
  });
});

describe('the native add-on', () => {
  const addon = () => at('pkcs11js/build/Release/pkcs11.node');

  test('is rebuilt once if it does not load', () => {
    writeFileSync(addon(), 'not a library');
    expect(run(['serve'])).toMatchObject({
      status: 0,
      stdout: 'ran\n',
      stderr: expect.stringContaining('building'),
    });
    expect(run(['serve'])).toMatchObject({ status: 0, stdout: 'ran\n', stderr: '' });
  });

  test.each([
    ['the npm package', 'dist/hsm-adapters/pkcs11/worker', 'dist/native'],
    ['the image’s build before it has the sources', 'deploy', 'native'],
  ])('installs shim.node and ecdsa.node in the native add-on directory of %s', (_, directory, native) => {
    rmSync(at('lastmile/dist'), { recursive: true });
    mkdirSync(at(`lastmile/${directory}`), { recursive: true });
    execFileSync(process.execPath, [at('lastmile/deploy/launcher/addon.cjs')]);
    for (const name of ['shim', 'ecdsa'])
      expect(existsSync(at(`lastmile/${native}/${name}.node`))).toBe(true);
    // The build refuses a dist/ that it did not create.
    expect(existsSync(at('lastmile/dist'))).toBe(directory.startsWith('dist'));
  });

  test('needs a compiler only for commands that load it, and the error names the install command', () => {
    rmSync(dirname(addon()), { recursive: true });
    const env = { CXX: 'no-such-compiler' };
    const stderr = expect.stringMatching(
      /^lastmile: .* without no-such-compiler\. Run: sudo \S+ install -y .*\n$/,
    );
    expect(run(['demo'], env)).toMatchObject({ status: 1, stdout: '', stderr });
    expect(run(['sign'], env)).toMatchObject({ status: 0, stdout: 'ran\n' });
    expect(existsSync(addon())).toBe(false);
    const check = [at('lastmile/deploy/launcher/preinstall.cjs')];
    expect(
      spawnSync(process.execPath, check, { env: { ...process.env, ...env }, encoding: 'utf8' }),
    ).toMatchObject({ status: 1, stderr });
  });
});

describe.each([
  ['inside the package', 'lastmile/node_modules'],
  ['beside the package', '.'],
])('the Node that npm installed with 0.9.0, %s,', (_, place) => {
  const node = () => at(`${place}/node-linux-${process.arch}/bin/node`);
  const refuse = (units) =>
    createRequire(at('lastmile/'))('./deploy/launcher/npm-node.cjs').refuseNpmNode(units);

  test.each(['lastmile.service', 'lastmile-backup.service.d/instance.conf'])('is refused in %s', (name) => {
    const file = join(project, 'units', name);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, `ExecStart=/another/node_modules/node-linux-${process.arch}/bin/node main.js`);
    expect(() => refuse(join(project, 'units'))).not.toThrow();
    writeFileSync(file, `ExecStart=${node()} main.js`);
    expect(() => refuse(join(project, 'units'))).toThrow(
      `replace that path with that of the machine's Node in ${file},`,
    );
  });

  test('stops the installation and `upgrade` while a broker runs on it', async () => {
    const broker = spawn('sh', ['-c', 'read line', 'serve'], { argv0: node() });
    onTestFinished(() => broker.stdin.end());
    await once(broker, 'spawn');
    const refused = { status: 1, stderr: expect.stringContaining('First stop the broker') };
    const preinstall = [at('lastmile/deploy/launcher/preinstall.cjs')];
    expect(spawnSync(process.execPath, preinstall, { encoding: 'utf8' })).toMatchObject(refused);
    expect(run(['upgrade'])).toMatchObject(refused);
    expect(run(['status'])).toMatchObject({ status: 0, stdout: 'ran\n' });
  });
});
