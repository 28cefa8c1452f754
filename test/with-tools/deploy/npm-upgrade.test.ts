// @module-tag slow

/**
 * A broker of 0.9.0 from npm, under systemd, runs on a Node that this release no longer installs. The tests follow the
 * upgrade guide in order, on one machine.
 */

import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { VERSION } from '../../../broker/common/telemetry/version.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { npmPackage, releasedPackage } from '../../journeys/offline-host/packages.ts';
import { BootedSystemd } from './booted-systemd.ts';
import { done, IS_ROOT, put } from './own-root.ts';
import { commandsOf } from './printed-steps.ts';

const RELEASE_0_9_0 = '09644279e';
const NPM_NODE = `/usr/local/lib/node_modules/lastmile/node_modules/node-linux-${process.arch}/bin/node`;
const INIT = `lastmile init --production --own-ca --for systemd --administrator spiffe://example.org/human/alice \
  --module /usr/lib/softhsm/libsofthsm2.so --label payments --pin-file token.pin --env SOFTHSM2_CONF=/etc/hsm.conf`;

const printed = (line: string): string => execFileSync('sh', ['-c', line], { encoding: 'utf8' }).trim();

describe.runIf(IS_ROOT)('a broker of 0.9.0 from npm (needs root)', { timeout: 600_000 }, () => {
  let scratch: string;
  let machine: BootedSystemd;
  const inside = (path: string): string => join(machine.root, path);
  const run = (line: string): Promise<string> => machine.run(`. /root/settings\n${line}`);
  const supervisor = async (): Promise<string> =>
    (await run('systemctl show --value -p MainPID lastmile')).trim();

  async function expectServing(version: string, node: string): Promise<void> {
    await run('lastmile sign orders/jwt /etc/os-release --out "$(mktemp -d)/signature"');
    expect(JSON.parse(await run('lastmile status --json'))).toMatchObject({ version, state: 'serving' });
    expect(await run(`head -zn 1 /proc/${await supervisor()}/cmdline`)).toBe(`${node}\0`);
  }

  /** The machine has no network, so it gets this machine's npm, and a cache with what the packages depend on. */
  async function installNpm(): Promise<void> {
    const npm = join(realpathSync(printed('command -v npm')), '../..');
    cpSync(npm, inside('/usr-local/lib/node_modules/npm'), { recursive: true });
    await machine.run('ln -s ../lib/node_modules/npm/bin/npm-cli.js /usr/local/bin/npm');
    const places = ['--prefix', join(scratch, 'prefix'), '--cache', inside('/root/.npm')];
    await done(['npm', 'install', '-g', '--ignore-scripts', ...places, inside('/root/old.tgz')], process.env);
  }

  beforeAll(async () => {
    scratch = mkdtempSync(join(tmpdir(), 'lastmile-npm-upgrade-'));
    machine = new BootedSystemd();
    await machine.boot();
    cpSync(await releasedPackage(RELEASE_0_9_0, 'tgz'), inside('/root/old.tgz'));
    cpSync(await npmPackage(join(scratch, 'clone')), inside('/root/new.tgz'));
    await installNpm();
    put(
      inside('/root/settings'),
      `umask 022
      export HOME=/root CXX=${await machine.installCompiler()} LASTMILE_TIMEOUT=120 LASTMILE_CA_PASSPHRASE_FILE=/root/passphrase
      export npm_config_offline=true npm_config_nodedir=/usr/local npm_config_registry=${printed('npm config get registry')}`,
    );
    put(inside('/root/token.pin'), 'the-pin\n', 0o600);
    put(inside('/root/passphrase'), 'the passphrase of the CA\n', 0o600);
    await run(`install -d -m 0711 /var/lib/lastmile /var/lib/lastmile/tokens
      echo 'directories.tokendir = /var/lib/lastmile/tokens' >/etc/hsm.conf
      SOFTHSM2_CONF=/etc/hsm.conf softhsm2-util --init-token --free --label payments --pin the-pin --so-pin 12345678
      chown -R 64010:64010 /var/lib/lastmile/tokens
      npm install -g ./old.tgz`);
    for (const line of commandsOf(await run(INIT), 1)) await run(line);
    await run('lastmile workload add orders --key orders/jwt --allow sign');
    await run('lastmile audit verifier-key --out log.vkey');
  }, 1_200_000);
  afterAll(async () => {
    await machine?.[Symbol.asyncDispose]();
    rmSync(scratch, { recursive: true });
  });

  test('refuses the new package before the move, and still serves and restarts', async () => {
    expect(await run('! npm install -g ./new.tgz')).toContain(
      "First replace that path with that of the machine's Node in /etc/systemd/system/",
    );
    await expectServing('0.9.0', NPM_NODE);
    await run('systemctl restart lastmile');
    await expectServing('0.9.0', NPM_NODE);
  });

  test('refuses the upgrade after an installation that skipped its scripts, and serves on', async () => {
    await run('npm install -g --ignore-scripts ./new.tgz');
    expect(await run('! lastmile upgrade --reason npm')).toContain(`the broker runs on ${NPM_NODE}`);
    await expectServing('0.9.0', NPM_NODE);
    await run('npm install -g ./old.tgz');
  });

  test("moves to the machine's Node as the guide says", async () => {
    const guide = new Guide('docs/guides/upgrade.md', { cwd: '/', instead: { '': run } });
    await guide.next("Move to the machine's Node");
    await expectServing('0.9.0', '/usr/local/bin/node');
    await run('! grep -r node-linux /etc/systemd/system /etc/lastmile/systemd');
  });

  test('then upgrades and rolls back without a restart, and keeps a valid log', async () => {
    const before = await supervisor();
    await run(`npm install -g ./new.tgz; test ! -e ${NPM_NODE}; lastmile upgrade --reason npm`);
    await expectServing(VERSION, '/usr/local/bin/node');
    await run('npm install -g ./old.tgz; lastmile upgrade --reason rollback');
    await expectServing('0.9.0', '/usr/local/bin/node');
    expect(await supervisor()).toBe(before);
    expect(await run('lastmile audit verify --verifier-key @log.vkey')).toMatch(/^result: +valid$/m);
  });

  test('restarts on the new release', async () => {
    await run('npm install -g ./new.tgz; systemctl restart lastmile');
    await expectServing(VERSION, '/usr/local/bin/node');
  });
});
