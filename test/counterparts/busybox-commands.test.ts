/** Starts every shipped command with the machine's `sh` and `env`, and with BusyBox in their place, as on Wolfi. */

import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { buildTree } from '../../deploy/build/build.ts';
import { counterpart, must, ROOT, run } from './support.ts';

const BUSYBOX = { what: 'busybox', from: 'bash deploy/bootstrap.sh --tools' };
const COMMANDS = ['lastmile', 'lastmile-agent', 'lastmile-gpg'];
/** Only the command's own mount namespace sees the replacements. */
const WITH_BUSYBOX = `for path in /bin/sh /usr/bin/env /usr/bin/readlink /usr/bin/dirname; do
  mount --bind "$(command -v busybox)" $path
done
exec "$@"`;

counterpart('the commands', [BUSYBOX], () => {
  let scratch: string;
  const at = (...path: string[]) => join(scratch, ...path);

  /** Lets npm link the commands of a package, without its dependencies. */
  async function linkWithNpm(project: string, name: string): Promise<void> {
    writeFileSync(at(project, 'package.json'), JSON.stringify({ dependencies: { [name]: '*' } }));
    await must('npm', ['rebuild', name, '--ignore-scripts', '--offline', '--no-update-notifier'], {
      cwd: at(project),
    });
  }

  beforeAll(async () => {
    scratch = mkdtempSync(join(tmpdir(), 'lastmile busybox-'));
    symlinkSync(join(ROOT, 'node_modules'), at('node_modules'));
    writeFileSync(at('planted.cjs'), 'console.log("planted code ran"); process.exit(0)');
    writeFileSync(at('planted.env'), 'NODE_OPTIONS=--require=./planted.cjs');

    const server = at('npm/node_modules/lastmile');
    await buildTree(ROOT, join(server, 'dist'), undefined, { hasAgent: true });
    cpSync(join(ROOT, 'deploy/launcher'), join(server, 'deploy/launcher'), { recursive: true });
    const { name, version, type, engines, bin } = JSON.parse(
      readFileSync(join(ROOT, 'package.json'), 'utf8'),
    );
    writeFileSync(join(server, 'package.json'), JSON.stringify({ name, version, type, engines, bin }));
    await linkWithNpm('npm', name);

    const client = at('npm/node_modules/lastmile-client');
    const packed = await must(process.execPath, ['deploy/pack-client.ts', scratch], { cwd: ROOT });
    mkdirSync(client);
    await must('tar', ['-xf', packed.trim(), '-C', client, '--strip-components=1']);
    await linkWithNpm('npm', 'lastmile-client');

    // As deploy/release/runtime.ts and the Containerfile complete a build.
    cpSync(join(server, 'dist'), at('build'), { recursive: true });
    for (const folder of ['build/runtime/bin', 'build/bin', 'package'])
      mkdirSync(at(folder), { recursive: true });
    symlinkSync(process.execPath, at('build/runtime/bin/node'));
    for (const command of COMMANDS) {
      cpSync(join(ROOT, 'deploy/release/command.sh'), at('build/bin', command));
      chmodSync(at('build/bin', command), 0o755);
      symlinkSync(`../build/bin/${command}`, at('package', command));
    }
    for (const file of ['main.js', 'gpg.js']) chmodSync(at('build/agent', file), 0o755);
    symlinkSync(ROOT, at('clone'));
  }, 300_000);
  afterAll(() => rmSync(scratch, { recursive: true }));

  describe.each([
    ["the machine's tools", ['env']],
    ['BusyBox', ['unshare', '-rm', 'bash', '-ec', WITH_BUSYBOX, '-']],
  ])('with %s', (_, [program, ...before]) => {
    test.each([
      ...COMMANDS.map((command) => `npm/node_modules/.bin/${command}`),
      ...COMMANDS.map((command) => `package/${command}`),
      'build/broker/main.js',
      'build/agent/main.js',
      'build/agent/gpg.js',
      'clone/deploy/bin/lastmile',
      'clone/broker/main.ts',
      'clone/broker/client/agent/main.ts',
      'clone/broker/client/agent/gpg.ts',
    ])('%s starts, and passes no argument to Node', async (command) => {
      const env = { PATH: `${dirname(process.execPath)}${delimiter}${process.env['PATH']}` };
      const start = (argument: string) =>
        run(program, [...before, at(command), argument], { cwd: scratch, env });
      expect(await start('--help')).toEqual({
        code: 0,
        stdout: expect.stringContaining('Usage: lastmile'),
        stderr: '',
      });
      expect(await start('--env-file=planted.env')).toMatchObject({ code: 2, stdout: '' });
    });
  });
});
