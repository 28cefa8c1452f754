// @module-tag slow

/** The shipped unit under systemd as PID 1: the watchdog, rejected files, journal priorities and missing add-ons. */

import { cpSync, readFileSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { MAIN } from '../../fakes/instance/instance.ts';
import { BootedSystemd } from '../deploy/booted-systemd.ts';
import { IS_ROOT, put } from '../deploy/own-root.ts';

const INSTANCE = '/var/lib/lastmile/instance';
const SOON = { timeout: 120_000, interval: 500 };

describe.runIf(IS_ROOT)('the supervisor under real systemd (needs root)', { timeout: 400_000 }, () => {
  let machine: BootedSystemd;
  const inside = (path: string): string => join(machine.root, path);
  const run = (line: string): Promise<string> =>
    machine.run(line).catch(async (error: Error) => {
      throw new Error(`${error.message}\n${await machine.run('journalctl --lines 30 --output cat')}`);
    });
  const shown = async (property: string): Promise<string> =>
    (await run(`systemctl show --value -p ${property} lastmile`)).trim();
  const lastmile = (words: string): Promise<string> =>
    run(`node /opt/first/broker/main.js ${words} --instance ${INSTANCE} --timeout 60`);
  const status = async () => JSON.parse(await lastmile('status --json'));
  const brokerPid = async (): Promise<number> => (await status()).processes[0].pid;
  const journal = (priority: string): Promise<string> =>
    run(`journalctl --sync; journalctl --unit lastmile --priority ${priority}..${priority} --output cat`);
  const configure = async (lines: string): Promise<void> => {
    put(inside('/etc/systemd/system/lastmile.service.d/override.conf'), `[Service]\n${lines}\n`);
    await run('systemctl daemon-reload');
  };
  const install = (name: string): Promise<string> => run(`ln -sfn ${name} /opt/lastmile`);

  beforeAll(async () => {
    machine = new BootedSystemd();
    await machine.boot();
    cpSync(dirname(dirname(MAIN)), inside('/opt/first'), { recursive: true });
    cpSync(realpathSync('node_modules/pkcs11js'), inside('/opt/first/node_modules/pkcs11js'), {
      recursive: true,
    });
    // What `init` writes for an installation by npm.
    const dropIn = `[Service]
ExecStart=
ExecStart=/usr/local/bin/node --disable-sigusr1 /opt/lastmile/broker/main.js serve
Environment=LASTMILE_INSTANCE=${INSTANCE}
LoadCredentialEncrypted=
`;
    put(inside('/etc/systemd/system/lastmile.service.d/instance.conf'), dropIn);
    await install('first');
    await run(`chmod -R a+rX /opt/first
    cp /opt/first/deploy/systemd/lastmile.service /etc/systemd/system/
    install -d -m 0711 /var/lib/lastmile
    node /opt/first/broker/main.js init --instance ${INSTANCE}
    for name in second older bare; do cp -a /opt/first /opt/$name; done
    rm -r /opt/bare/node_modules/pkcs11js/build /opt/bare/native/shim.node
    echo stale >/opt/bare/native/ecdsa.node
    systemctl daemon-reload; systemctl start lastmile`);
  }, 400_000);
  afterAll(() => machine?.[Symbol.asyncDispose]());

  test('arms the watchdog although the unit has none', async () => {
    await expect.poll(() => shown('WatchdogUSec'), SOON).toBe('1min');
  });

  test.each([
    ['lastmile.yaml', 'the configuration'],
    ['policy.yaml', 'the policy'],
  ])('a rejected %s shows in the status and as an error, until it is restored', async (name, what) => {
    const file = `${INSTANCE}/${name}`;
    await run(`cp -p ${file} /root/good; echo '"<0>forged": 1' >>${file}; systemctl reload lastmile`);
    await expect.poll(() => shown('StatusText'), SOON).toContain(`stays active: ${what};`);
    await expect.poll(() => journal('err'), SOON).toContain(name);
    const errors = (await journal('err')).trim().split('\n');
    for (const line of errors) expect(JSON.parse(line)).toMatchObject({ level: 'error' });
    await run(`cp -p /root/good ${file}; systemctl reload lastmile`);
    await expect.poll(() => shown('StatusText'), SOON).toBe('serving with /opt/first/broker/main.js');
  });

  test('an error at startup has its priority, as warnings do', async () => {
    await configure('Environment=LASTMILE_INSTANCE=/none\nRestart=no');
    await run('! systemctl restart lastmile');
    await expect.poll(() => journal('err'), SOON).toMatch(/^error: .*\/none/m);
    expect(await journal('warning')).toContain('development instance');
  });

  test("keeps the operator's timeout across upgrades", async () => {
    await configure('WatchdogSec=20');
    await run('systemctl restart lastmile');
    await install('older');
    await lastmile('upgrade --reason test');
    await install('second');
    await lastmile('upgrade --reason test');
    await expect.poll(() => shown('WatchdogUSec'), SOON).toBe('20s');
    const armedAt = await shown('WatchdogTimestampMonotonic');
    await expect.poll(() => shown('WatchdogTimestampMonotonic'), SOON).not.toBe(armedAt);
    expect(await shown('NRestarts')).toBe('0');
  });

  test('the broker holds its own build and its rollback target open', async () => {
    const open = await run(`readlink /proc/${await brokerPid()}/fd/* || true`);
    expect(open.match(/^\/opt\/.*/gm)).toEqual(['/opt/second/broker/main.js', '/opt/older/broker/main.js']);
  });

  test('status and upgrade say when the installed build has another Node', async () => {
    const node = '/opt/second/runtime/bin/node';
    await run(`install -D /usr/local/bin/node ${node}`);
    expect((await status()).node).toEqual({
      version: process.versions.node,
      fips: false,
      needsRestart: false,
    });
    await run(`echo >>${node}`);
    expect(await lastmile('status')).toMatch(/^node: .*FIPS mode off, restart needed$/m);
    expect(await lastmile('upgrade --reason test')).toMatch(
      /^restart needed: .*another Node.* instead of \/usr\/local\/bin\/node/m,
    );
  });

  test('a stopped broker is replaced, although its supervisor runs', async () => {
    const pid = await brokerPid();
    expect(String(pid)).not.toBe(await shown('MainPID'));
    await run(`kill -STOP ${pid}`);
    await expect.poll(() => shown('NRestarts'), SOON).toBe('1');
    await expect.poll(() => shown('ActiveState'), SOON).toBe('active');
    await run(`test ! -e /proc/${pid}`);
  });

  test('without add-ons or a compiler, the service stops once and says what to do', async () => {
    await install('bare');
    await configure('Environment=CXX=no-compiler');
    await run('! systemctl restart lastmile');
    expect([await shown('ActiveState'), await shown('ExecMainStatus')]).toEqual(['failed', '78']);
    await expect.poll(() => journal('err'), SOON).toContain('without no-compiler. Run: sudo');
  });

  test('a read-only installation with missing and stale add-ons starts, and leaves nothing behind', async () => {
    await configure(`TimeoutStartSec=5min\nEnvironment=CXX=${await machine.installCompiler()}`);
    await run('mkdir /var/lib/lastmile/build-of-process-999999999; systemctl start lastmile');
    expect(await status()).toMatchObject({ state: 'serving' });
    expect(readFileSync(inside('/opt/bare/native/ecdsa.node'), 'utf8')).toBe('stale\n');
    await run('systemctl stop lastmile');
    expect([await shown('Result'), await run('ls /var/lib/lastmile')]).toEqual(['success', 'instance\n']);
  });
});
