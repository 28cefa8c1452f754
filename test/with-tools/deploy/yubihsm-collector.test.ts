// @module-tag slow

/** The shipped collector unit under systemd as PID 1, with the real yubihsm-shell and a mock device. */

import { cpSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { MAIN } from '../../fakes/instance/instance.ts';
import { BootedSystemd } from './booted-systemd.ts';
import { IS_ROOT, put } from './own-root.ts';

const SOON = { timeout: 120_000, interval: 500 };
const UNIT = 'lastmile-yubihsm@a';
const LOG = '/var/lib/lastmile-yubihsm/a.log';
/** The machine has its own network namespace, so the page's address is free. */
const DEVICE = `
  import { YubiHsm } from '${fileURLToPath(new URL('../../journeys/devices/yubihsm.ts', import.meta.url))}';
  const device = Object.assign(new YubiHsm(), { port: 12345 });
  device.addKey('signing', 'ES256', 0x7c1e);
  device.start();`;
const SHELL = 'yubihsm-shell --connector http://127.0.0.1:12345';

describe.runIf(IS_ROOT)('the YubiHSM collector under real systemd (needs root)', () => {
  let machine: BootedSystemd;
  const inside = (path: string): string => join(machine.root, path);
  const shown = async (property: string): Promise<string> =>
    (await machine.run(`systemctl show --value -p ${property} ${UNIT}`)).trim();
  const journal = () => machine.run(`journalctl --sync; journalctl --unit ${UNIT} --output cat`);

  beforeAll(async () => {
    machine = new BootedSystemd();
    await machine.boot();
    cpSync(dirname(dirname(MAIN)), inside('/opt/lastmile'), { recursive: true });
    const launcher = '#!/bin/sh\nexec /usr/local/bin/node /opt/lastmile/broker/main.js "$@"\n';
    put(inside('/opt/lastmile/bin/lastmile'), launcher, 0o755);
    put(inside('/opt/device.ts'), DEVICE);
    await build({
      input: inside('/opt/device.ts'),
      platform: 'node',
      output: { file: inside('/opt/device.mjs') },
    });
    put(
      inside('/etc/systemd/system/device.service'),
      '[Service]\nExecStart=/usr/local/bin/node /opt/device.mjs\n',
    );
    await machine.run(`cp /opt/lastmile/deploy/systemd/lastmile-yubihsm@.service /etc/systemd/system/
      mkdir -p /etc/lastmile/credentials; systemctl daemon-reload; systemctl start device`);
    await vi.waitFor(() => machine.run(`${SHELL} --action get-device-info`), SOON);
    const page = new Guide('docs/hsm/yubihsm.md', {
      cwd: '/',
      fill: { '--authkey 1': '--authkey 1 --password password' },
    });
    await machine.run(`${page.take('Prepare the device')}\n${page.take('Run the collector')}`);
  });
  afterAll(() => machine?.[Symbol.asyncDispose]());

  test("writes a signature to a file that only root can read, and cannot see the broker's files", async () => {
    await expect.poll(journal, SOON).toContain('collecting: YubiHSM 12345678');
    await machine.run(
      `${SHELL} --password password --action sign-ecdsa -i 0x7c1e -A ecdsa-sha256 --in collector.password`,
    );
    await expect.poll(() => readFileSync(inside(LOG), 'utf8'), SOON).toContain(' 12345678 7c1e sign-ecdsa ');
    expect(await machine.run(`stat -c %u:%a ${LOG}`)).toBe('0:600\n');
    expect(await machine.run(`ls -A /proc/${await shown('MainPID')}/root/etc/lastmile`)).toBe('');
  });

  test('restarts after a kill, but not after a wrong password', async () => {
    await machine.run(`echo wrong >wrong; systemd-creds encrypt wrong /etc/lastmile/credentials/yubihsm-a
      systemctl kill --signal KILL --kill-whom main ${UNIT}`);
    await expect.poll(() => shown('SubState'), SOON).toBe('failed');
    expect(await journal()).toContain('no authentication key 3 with this password');
    expect(await shown('NRestarts')).toBe('1');
  });
});
