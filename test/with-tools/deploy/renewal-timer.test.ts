// @module-tag slow

/** The shipped renewal units under systemd as PID 1, against a production broker. */

import { cpSync, readFileSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { MAIN } from '../../fakes/instance/instance.ts';
import { BootedSystemd } from './booted-systemd.ts';
import { IS_ROOT, put } from './own-root.ts';

const SOON = { timeout: 120_000, interval: 500 };
const UNIT = 'lastmile-renew@orders';
const KEY = '/etc/lastmile/client/orders_key.pem';
const LASTMILE = '/opt/lastmile/bin/lastmile';

describe.runIf(IS_ROOT)('the renewal timer under real systemd (needs root)', () => {
  let machine: BootedSystemd;
  const inside = (path: string): string => join(machine.root, path);
  const shown = async (property: string): Promise<string> =>
    (await machine.run(`systemctl show --value -p ${property} ${UNIT}`)).trim();

  /** Returns the unit's state once the command has ended, and its journal. */
  async function runUnit(): Promise<[string, string]> {
    await machine.run(`systemctl restart ${UNIT}`);
    await expect.poll(() => shown('SubState'), SOON).toMatch(/^(dead|failed)$/);
    const journal = await machine.run(`journalctl --sync; journalctl --unit ${UNIT} --output cat`);
    return [await shown('SubState'), journal];
  }

  beforeAll(async () => {
    machine = new BootedSystemd();
    await machine.boot();
    cpSync(dirname(dirname(MAIN)), inside('/opt/lastmile'), { recursive: true });
    cpSync(realpathSync('node_modules/pkcs11js'), inside('/opt/lastmile/node_modules/pkcs11js'), {
      recursive: true,
    });
    put(inside(LASTMILE), '#!/bin/sh\nexec /usr/local/bin/node /opt/lastmile/broker/main.js "$@"\n', 0o755);
    put(inside('/etc/softhsm2.conf'), 'directories.tokendir = /var/lib/tokens\n', 0o644);
    await machine.run(`chmod -R a+rX /opt/lastmile
      cp /opt/lastmile/deploy/systemd/lastmile-renew@.* /etc/systemd/system/
      export SOFTHSM2_CONF=/etc/softhsm2.conf LASTMILE_CA_PASSPHRASE_FILE=/root/passphrase HOME=/root
      umask 077; echo the-pin >token.pin; echo the passphrase of the CA >passphrase; mkdir /var/lib/tokens
      softhsm2-util --init-token --free --label a --pin the-pin --so-pin 12345678
      chown -R 64010 /var/lib/tokens
      ${LASTMILE} init --production --own-ca --administrator spiffe://example.org/human/alice --directory /etc/broker \\
        --module /usr/lib/softhsm/libsofthsm2.so --label a --pin-file token.pin --env SOFTHSM2_CONF=$SOFTHSM2_CONF
      printf '[Service]\\nType=notify\\nNotifyAccess=all\\nExecStart=${LASTMILE} serve --instance /etc/broker\\n' >/etc/systemd/system/broker.service
      systemctl daemon-reload; systemctl start broker
      ${LASTMILE} workload add orders --key orders/jwt --allow sign --instance /etc/broker
      ${LASTMILE} ca auto-renew orders --instance /etc/broker
      mkdir /etc/lastmile; cd /etc/broker; cp --parents client/orders* svid/svid_bundle.pem /etc/lastmile`);
  });
  afterAll(() => machine?.[Symbol.asyncDispose]());

  test('is scheduled once it is enabled', async () => {
    const timers = await machine.run(`systemctl enable --now ${UNIT}.timer; systemctl list-timers`);
    await machine.run(`systemctl stop ${UNIT}.timer`);
    expect(timers).toContain(`${UNIT}.service`);
  });

  test.each([KEY, '-R /etc/lastmile'])(
    "renews in its sandbox if the service's user owns %s",
    async (owned) => {
      await machine.run(`chown 4711:4711 ${owned}; chmod 0440 ${KEY}`);
      const before = readFileSync(inside(KEY), 'utf8');
      const [state, journal] = await runUnit();
      expect(state, journal).toBe('dead');
      expect(readFileSync(inside(KEY), 'utf8')).not.toBe(before);
      expect(await machine.run(`stat -L -c %u:%g:%a ${KEY}`)).toBe('4711:4711:440\n');
    },
  );

  const retryTimers = () => machine.run("systemctl list-timers --no-legend 'lastmile-renew-retry-*'");

  test('shows as failed while the broker is down, and retries until it succeeds', async () => {
    await machine.run('systemctl stop broker');
    expect(await runUnit()).toEqual(['failed', expect.stringContaining('BROKER_UNREACHABLE')]);
    expect(await machine.run('systemctl --failed')).toContain(`${UNIT}.service`);
    expect(await retryTimers()).toContain('14min');

    const dropIn = `/etc/systemd/system/${UNIT}.service.d`;
    await machine.run(`mkdir ${dropIn}; printf '[Service]\\nEnvironment=RETRY_AFTER=2s\\n' >${dropIn}/soon.conf
      systemctl daemon-reload; systemctl start ${UNIT}`);
    const failures = () =>
      machine.run(`journalctl --sync; journalctl --unit ${UNIT} | grep -c 'Failed with result'`);
    await expect.poll(async () => Number(await failures()), SOON).toBeGreaterThanOrEqual(3);
    const before = readFileSync(inside(KEY), 'utf8');
    await machine.run('systemctl start broker');
    await expect.poll(() => shown('SubState'), SOON).toBe('dead');
    expect(readFileSync(inside(KEY), 'utf8')).not.toBe(before);
    await machine.run(`rm -r ${dropIn}; systemctl daemon-reload`);
  });

  test('does not retry with an invalid profile', async () => {
    await machine.run('echo { >/etc/lastmile/client/orders.json');
    expect(await runUnit()).toEqual(['failed', expect.stringContaining('is not JSON')]);
    expect(await retryTimers()).toBe('');
  });
});
