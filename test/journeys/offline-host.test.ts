// @module-tag slow
// @module-tag starts-first

/**
 * An operator's life with the .deb, on Debian hosts that boot systemd and have no network, compiler or Node. Each test
 * builds on those before it on the same host.
 */

import { verify } from 'node:crypto';
import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { VERSION } from '../../broker/common/telemetry/version.ts';
import { releaseAway } from '../fakes/instance/versions.ts';
import { previousRelease, versionAt } from '../with-tools/cluster/old-release.ts';
import { IS_ROOT } from '../with-tools/deploy/own-root.ts';
import { commandsOf } from '../with-tools/deploy/printed-steps.ts';
import { repackage } from '../with-tools/deploy/releases.ts';
import { DebianHost } from './offline-host/debian-host.ts';
import { installNpm, npmInstall, releasedPackage } from './offline-host/packages.ts';

const PREVIOUS = previousRelease();
const TUTORIAL = 'docs/tutorials/go-to-production.md';
const MODULE = '/usr/lib/softhsm/libsofthsm2.so';
const INIT = `lastmile init --production --own-ca --for systemd --administrator spiffe://example.org/human/alice --module ${MODULE} --label payments --pin-file token.pin`;
const ADD_WORKLOAD = 'lastmile workload add orders --key orders/jwt --allow sign';
const SIGN = 'lastmile sign orders/jwt /etc/os-release --out later.sig';
const VERIFY_LOG = 'lastmile audit verify --verifier-key @log.vkey';
const VALID = /^result: +valid$/m;
const EVENTUALLY = { timeout: 300_000, interval: 1000 };
const SET_UP_MS = 1_200_000;

describe.runIf(IS_ROOT)('an offline HSM host (needs root)', { timeout: 600_000 }, () => {
  let packages: string;
  let first: string;
  let host: DebianHost;

  const shown = async (property: string, unit = 'lastmile'): Promise<string> =>
    (await run(`systemctl show --value --property ${property} ${unit}`)).trim();
  const installed = async (): Promise<string> => (await run('readlink -f /opt/lastmile')).trim();

  async function run(line: string): Promise<string> {
    try {
      return await host.run(line);
    } catch (cause) {
      throw new Error(`${cause}\n${await host.run('journalctl --lines 40 --output cat')}`);
    }
  }

  /** Prepares what the tutorial starts from: the package, a token that the worker can use, and its PIN. */
  async function createHost(tokens: string, configuration?: string): Promise<void> {
    host = new DebianHost();
    await host.install();
    host.copy(first, `/root/${basename(first)}`);
    if (configuration !== undefined) {
      await run(`mkdir '${tokens}'; echo 'directories.tokendir = ${tokens}' >${configuration}
        chmod 0644 ${configuration}`);
    }
    await run(`umask 077
      echo the-pin >token.pin
      echo the passphrase of the CA >passphrase
      ${configuration === undefined ? '' : `export SOFTHSM2_CONF=${configuration}`}
      softhsm2-util --init-token --free --label payments --pin the-pin --so-pin 12345678
      chown -R 64010 '${tokens}'${configuration === undefined ? '/*' : ''}`);
  }

  async function install(version: string, edit?: (tree: string) => void): Promise<string> {
    const file = await repackage('deb', packages, { version, ...(edit && { edit }) });
    host.copy(file, '/root/next.deb');
    rmSync(file);
    await run('dpkg -i next.deb');
    return await installed();
  }

  /** Checks the serving broker's release, and that it signs. */
  async function expectServing(release: string): Promise<void> {
    const status = await run(`${SIGN}; lastmile status --json`);
    expect(JSON.parse(status)).toMatchObject({ version: release });
  }

  async function initialise(): Promise<void> {
    for (const line of commandsOf(await run(INIT), 1)) await run(line);
    await run(`${ADD_WORKLOAD}; lastmile audit verifier-key --out log.vkey`);
  }

  async function expectValidSignature(file: string, key: string): Promise<void> {
    const message = Buffer.from(await run('cat /etc/os-release'));
    const signature = readFileSync(host.path(`/root/${file}`));
    expect(verify('sha256', message, { key, dsaEncoding: 'ieee-p1363' }, signature)).toBe(true);
  }

  beforeAll(async () => {
    packages = mkdtempSync(join(tmpdir(), 'lastmile-packages-'));
    first = await repackage('deb', packages);
  }, SET_UP_MS);
  afterAll(() => rmSync(packages, { recursive: true }));

  describe('that starts with the package', () => {
    beforeAll(() => createHost('/var/lib/softhsm/tokens'), SET_UP_MS);
    afterAll(() => host[Symbol.asyncDispose]());

    it('follows the tutorial to a signature under systemd in six commands', async () => {
      expect(await run('for tool in node cc g++ npm; do command -v $tool || true; done')).toBe('');
      expect(await run('ls /sys/class/net')).toMatch(/^lo$/m);
      const typed: string[] = [];
      const tutorial = host.guide(TUTORIAL, { '/opt/hsm/lib/libpkcs11.so': MODULE }, typed);
      await tutorial.next('1.');
      expect([await shown('ActiveState'), await shown('UnitFileState')]).toEqual(['inactive', 'disabled']);
      const steps = await tutorial.next('2.');
      await tutorial.next('3.');
      expect(commandsOf(steps, 1)).toEqual(typed.slice(2));
      await tutorial.next('4.');
      await tutorial.next('5.');
      expect(typed).toHaveLength(6);
      await expectValidSignature('first.sig', await run('lastmile public-key orders/jwt'));
      await tutorial.next('Keep the verifier key');
      expect(await run('journalctl --unit lastmile')).toContain((await run('cat log.vkey')).trim());
      expect(await shown('UnitFileState', 'lastmile-backup.timer')).toBe('disabled');
    });

    it("has a code cache that only root can write, and still matches the package's digests", async () => {
      const count = async (directory: string) => Number(await run(`ls /opt/lastmile/${directory} | wc -l`));
      expect(await count('code-cache')).toBe(await count('broker/commands'));
      expect(await run('find /opt/lastmile/code-cache ! -user root -o -perm /022')).toBe('');
      expect(
        await run('cd /opt/lastmile; sha256sum --check --quiet SHA256SUMS; dpkg --verify lastmile'),
      ).toBe('');
    });

    it('upgrades twice and rolls back under load, with no restart and no failed request', async () => {
      const pid = await shown('MainPID');
      const original = await installed();
      await host.underLoad(async () => {
        const second = await install(releaseAway(1));
        expect(await run('lastmile upgrade --reason second')).toContain(second);
        expect(await run('lastmile status')).not.toContain('restart needed');

        const third = await install(releaseAway(2), (tree) =>
          appendFileSync(join(tree, 'runtime/bin/node'), '\0'),
        );
        expect([original, second].map((build) => existsSync(host.path(build)))).toEqual([true, true]);
        expect(await run('lastmile upgrade --reason third')).toContain(third);
        expect(await run('lastmile status')).toContain('restart needed');
        expect(await run('lastmile upgrade --back --reason slower')).toContain(second);
      });
      expect([await shown('MainPID'), await shown('NRestarts')]).toEqual([pid, '0']);
    });

    it('shows a rejected reload in systemctl and among the errors of the journal', async () => {
      await run(`cp /etc/lastmile/lastmile.yaml good.yaml
        echo 'no_such_key: 1' >>/etc/lastmile/lastmile.yaml
        systemctl reload lastmile || true`);
      await expect.poll(() => run('systemctl status lastmile --lines 0'), EVENTUALLY).toContain('rejected');
      await expect
        .poll(() => run('journalctl --unit lastmile --priority err'), EVENTUALLY)
        .toContain('no_such_key');
      await run(`${SIGN}; cp good.yaml /etc/lastmile/lastmile.yaml; systemctl reload lastmile`);
      await expect.poll(() => shown('StatusText'), EVENTUALLY).not.toContain('rejected');
    });

    it('replaces a hung broker, which then runs the new Node', async () => {
      await run('systemctl kill --signal STOP lastmile');
      await expect.poll(() => shown('NRestarts'), EVENTUALLY).toBe('1');
      await expect.poll(() => shown('ActiveState'), EVENTUALLY).toBe('active');
      expect(await run('journalctl --unit lastmile')).toContain('Watchdog timeout');
      expect(await run(`${SIGN}; lastmile status`)).not.toContain('restart needed');
    });

    it('takes backups by the timer, with an identity that renews with the others', async () => {
      await expect(host.run('systemctl start lastmile-backup')).rejects.toThrow();
      expect(await run('systemctl --failed')).toContain('lastmile-backup.service');

      await run('lastmile audit posture --out posture.json');
      await host.guide('docs/guides/backup-restore.md').next('Back up every night');
      expect(await run('systemctl list-timers')).toContain('lastmile-backup.timer');
      expect(await run('lastmile ca renew')).toMatch(/backup\.pem .*renewed/);
      await run(`systemctl start lastmile-backup; ${SIGN}`);
      const backups = (await run('ls -d /var/lib/lastmile-backups/*')).trim().split('\n');
      expect(backups).toHaveLength(2);
      for (const backup of backups) {
        expect(await run(`lastmile backup verify ${backup} --verifier-key @log.vkey`)).toMatch(VALID);
      }
      await expect(host.run('lastmile audit posture --baseline posture.json')).rejects.toThrow(
        /new failures \(1\): .*backups/,
      );
      await run('lastmile audit posture --out after.json');
      await run('lastmile audit posture --baseline after.json');
    });

    it("hides the PIN and every other identity's key from the backup service", async () => {
      const keys =
        'find /etc/lastmile -type f ( -name *_key.pem -o -name *.pin -o -name *.key -o -name *.password ) -readable -fprint /var/lib/lastmile-backups/seen';
      await run(`touch /etc/lastmile/cluster.key /etc/lastmile/database.password
        mkdir -p /run/systemd/system/lastmile-backup.service.d
        printf '[Service]\\nExecStart=\\nExecStart=-${keys}\\n' >/run/systemd/system/lastmile-backup.service.d/probe.conf
        systemctl daemon-reload
        systemctl start lastmile-backup`);
      expect(await run('cat /var/lib/lastmile-backups/seen')).toBe('/etc/lastmile/client/backup_key.pem\n');
    });

    it('runs a PIN command that decrypts a credential, but hides systemd and D-Bus from it', async () => {
      const ask = 'systemctl show --property Version; busctl --system status';
      await run(`${ask}
        systemd-creds encrypt token.pin /etc/lastmile/pin.cred
        printf '%s\\n' '#!/bin/sh' '(${ask}) >/var/lib/lastmile/asked 2>&1' 'exec systemd-creds decrypt /etc/lastmile/pin.cred -' >/etc/lastmile/pin.sh
        chmod 0700 /etc/lastmile/pin.sh
        sed -i 's|pin: {.*|pin: { command: [/etc/lastmile/pin.sh] }|' /etc/lastmile/lastmile.yaml
        systemctl restart lastmile
        ${SIGN}`);
      expect(await run('cat /var/lib/lastmile/asked')).toMatch(/^(Failed to connect.*\n){2}$/);
    });

    it('warns that re-executing systemd revealed its socket, until a restart hides it', async () => {
      await run('systemctl daemon-reexec');
      await expect.poll(() => run('lastmile status'), EVENTUALLY).toContain('recreated its control socket');
      expect(await run('systemctl restart lastmile; lastmile status')).not.toContain('control socket');
    });

    it("names the guide's drop-in for a PIN command that needs D-Bus, and signs with it", async () => {
      await run(`sed -i '2c busctl --system status >/dev/null || exit' /etc/lastmile/pin.sh
        systemctl restart lastmile`);
      expect(await run('lastmile status || true')).toContain('docs/guides/install-systemd.md#d-bus');

      const dropIn = host.guide('docs/guides/install-systemd.md').take('D-Bus');
      await run(`echo '${dropIn}' >/etc/systemd/system/lastmile.service.d/override.conf
        systemctl daemon-reload
        systemctl restart lastmile`);
      expect(await run(`${SIGN}; lastmile status`)).not.toContain('D-Bus');
    });

    it('serves again after a reboot, and its audit log verifies', async () => {
      await host.reboot();
      expect(await shown('ActiveState')).toBe('active');
      expect(await shown('ActiveState', 'lastmile-backup.timer')).toBe('active');
      expect(await run(`${SIGN}; ${VERIFY_LOG}`)).toMatch(VALID);
    });

    it('keeps the configuration, the data and the backups when the package is purged', async () => {
      await run('systemctl disable --now lastmile lastmile-backup.timer lastmile-backup');
      const digests = 'find /etc/lastmile /var/lib/lastmile* -type f -exec sha256sum {} + | sort';
      const before = await run(digests);
      await run('dpkg --purge lastmile');
      expect(await run('ls -A /opt')).toBe('');
      expect(await run(digests)).toBe(before);
    });
  });

  describe('with paths, a port and devices of its own', () => {
    beforeAll(() => createHost('/srv/the tokens', '/etc/hsm.conf'), SET_UP_MS);
    afterAll(() => host[Symbol.asyncDispose]());

    it('creates keys, signs and takes backups after only the printed steps', async () => {
      await run('dpkg -i lastmile-*.deb; cp -a /dev/zero /dev/hsm0');
      const options = `--env SOFTHSM2_CONF=/etc/hsm.conf --directory /etc/keys --data /srv/keys --workloads-port 443 --device /dev/hsm0 --device usb`;
      for (const line of commandsOf(await run(`${INIT} ${options}`), 1)) await run(line);
      await run(`export LASTMILE_INSTANCE=/etc/keys
        ${ADD_WORKLOAD}
        ${SIGN}
        lastmile client add backup --role backups
        systemctl start lastmile-backup`);
      await run(`nsenter --target ${await shown('MainPID')} --mount test -c /dev/hsm0`);
      expect(await shown('RestrictAddressFamilies')).toBe('AF_INET AF_INET6 AF_NETLINK AF_UNIX');
    });

    it('uses a PIN file where systemd has no encrypted credentials', async () => {
      const init = `${INIT.replace(' --own-ca', '').replace(' --pin-file token.pin', '')} --data /srv/other`;
      const pinSettings = (name: string) =>
        run(
          `${init} --directory /etc/${name} >steps; grep -h -e pin: -e token-a /etc/${name}/lastmile.yaml /etc/${name}/systemd/instance.conf`,
        );
      expect(await pinSettings('newer')).toContain('LoadCredentialEncrypted=token-a');
      await run('rm /usr/bin/systemd-creds');
      const settings = await pinSettings('older');
      expect(settings).toContain('secrets/token-a.pin');
      expect(settings).not.toMatch(/credential:|LoadCredentialEncrypted=token-a/);
    });
  });

  describe("that has the previous release's package", () => {
    beforeAll(async () => {
      await createHost('/var/lib/softhsm/tokens');
      host.copy(await releasedPackage(PREVIOUS, 'deb'), '/root/old.deb');
      await run('dpkg -i old.deb');
      await initialise();
    }, SET_UP_MS);
    afterAll(() => host[Symbol.asyncDispose]());

    it('upgrades and rolls back with no failed request', async () => {
      await host.underLoad(async () => {
        await run('dpkg -i lastmile-*.deb; lastmile upgrade --reason new');
        await expectServing(VERSION);
        await run('lastmile upgrade --back --reason slower');
        await expectServing(versionAt(PREVIOUS));
        await run('lastmile upgrade --reason again');
      });
    });

    it('rolls back live after a restart, once the old package is installed', async () => {
      await run('systemctl restart lastmile');
      await expectServing(VERSION);
      await host.underLoad(async () => {
        await run('dpkg -i old.deb; lastmile upgrade --reason slower');
        await expectServing(versionAt(PREVIOUS));
      });
      expect(await run(VERIFY_LOG)).toMatch(VALID);
    });
  });

  describe("that has the previous release's npm installation", () => {
    beforeAll(async () => {
      await createHost('/var/lib/softhsm/tokens');
      await installNpm(host.path('/usr/local'));
      await npmInstall(host.path('/usr/local'), await releasedPackage(PREVIOUS, 'tgz'));
      await run('ldconfig');
      await initialise();
    }, SET_UP_MS);
    afterAll(() => host[Symbol.asyncDispose]());

    it('moves to the package, and keeps its keys and its log', async () => {
      await run(SIGN);
      const key = await run('lastmile public-key orders/jwt');
      expect(await run('lastmile --version')).toContain(versionAt(PREVIOUS));

      await host.guide('docs/guides/upgrade.md').next('Move from npm to the package');
      await run('rm -r /usr/local/bin/* /usr/local/lib/* later.sig');
      await host.reboot();
      expect(await shown('FragmentPath')).toBe('/usr/lib/systemd/system/lastmile.service');
      expect(await run(`readlink /proc/${await shown('MainPID')}/exe`)).toContain(await installed());
      await run(`${SIGN}; lastmile keys create after/move --purpose sign --algorithm ES256`);
      await expectValidSignature('later.sig', key);
      expect(await run(VERIFY_LOG)).toMatch(VALID);
      const signatures = await run('lastmile audit query --key orders/jwt --operation sign');
      expect(signatures.match(/ allow /g)).toHaveLength(2);
    });
  });
});
