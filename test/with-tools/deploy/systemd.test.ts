// Follows docs/guides/install-systemd.md with systemd as PID 1: installation, a signature, an upgrade and a crash.

import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { HEAP_ENVIRONMENT, HEAP_FLAGS } from '../../../broker/server/process/heap-flags.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { SvidIssuer } from '../../fakes/identity/svid-files.ts';
import { BootedSystemd } from './booted-systemd.ts';
import { IS_ROOT, put } from './own-root.ts';
import { commandsOf, FIRST, withFirstRule } from './printed-steps.ts';
import { REPOSITORY, sharedRelease } from './releases.ts';

const read = (path: string): string => readFileSync(join(REPOSITORY, path), 'utf8');
const valuesOf = (key: string): readonly string[] =>
  [...read('deploy/systemd/lastmile.service').matchAll(new RegExp(`^${key}=(.*)$`, 'gm'))].flatMap(
    ([, values = '']) => values.split(' '),
  );

/** The paths that the guides suggest for files written outside the broker's directory. */
const PROPOSED = {
  metrics: /metrics_file.*such as `(.*?)`/.exec(read('docs/reference/configuration.md'))![1]!,
  sink: /^ +file: (\S+)$/m.exec(read('docs/guides/export-audit-log.md'))![1]!,
  archive: /^ +archive: (\S+)$/m.exec(read('docs/guides/audit-retention.md'))![1]!,
};

test('the unit lets the broker write where the guide says, and nowhere else', () => {
  const listed = [...read('docs/guides/install-systemd.md').matchAll(/^\| `(\/[^`]+)` \|/gm)].map(
    ([, path]) => path,
  );
  expect(valuesOf('ReadWritePaths').map((path) => path.replace(/^-/, ''))).toEqual(listed);
  expect(valuesOf('ProtectSystem')).toEqual(['strict']);
});

test("the systemd unit sets Node's heap flags and environment variables, because a socket-activated broker cannot set them itself", () => {
  expect(valuesOf('ExecStart')).toEqual(expect.arrayContaining([...HEAP_FLAGS]));
  const variables = Object.entries(HEAP_ENVIRONMENT).map(([name, value]) => `${name}=${value}`);
  expect(valuesOf('Environment')).toEqual(expect.arrayContaining(variables));
});

describe.runIf(IS_ROOT)(
  'the Lastmile service in a test machine booted with real systemd (needs root)',
  () => {
    const SOFTHSM = '/var/lib/lastmile/softhsm2.conf';
    let machine: BootedSystemd;
    let guide: Guide;
    let issuer: SvidIssuer;
    let steps: string;
    const inside = (path: string): string => join(machine.root, path);
    const run = (line: string): Promise<string> =>
      machine.run(line).catch(async (error: Error) => {
        throw new Error(`${error.message}\n${await machine.run('journalctl --lines 40 --output cat')}`);
      });
    const shown = async (property: string): Promise<string> =>
      (await run(`systemctl show --value -p ${property} lastmile`)).trim();
    const follow = async (step: number): Promise<string> => {
      let printed = '';
      // The machine may be busy with other tests.
      for (const line of commandsOf(steps, step))
        printed += await run(/^lastmile (?!policy check)/.test(line) ? `${line} --timeout 60` : line);
      return printed;
    };
    async function issue(spiffeId: string, certificateFile: string, keyFile: string): Promise<void> {
      const { certificate, key } = await issuer.issue(spiffeId);
      put(inside(certificateFile), certificate);
      put(inside(keyFile), key, 0o600);
    }

    beforeAll(async () => {
      const release = await sharedRelease();
      machine = new BootedSystemd();
      await machine.boot();
      cpSync(release, inside('/root/release'), { recursive: true });
      const reader = { cwd: '/', instead: { '': run } };
      await new Guide('docs/guides/install.md', reader).follow('Install the tarball');
      // This machine has no D-Bus. The offline-host journey follows that section.
      guide = new Guide('docs/guides/install-systemd.md', reader).without('D-Bus');
      issuer = await SvidIssuer.create();
      put(inside('/root/PIN-FILE'), 'the-pin-of-a\n');
      put(inside('/root/FILE'), 'the first');
      await run(`install -d -m 0711 /var/lib/lastmile /var/lib/lastmile/tokens
      echo 'directories.tokendir = /var/lib/lastmile/tokens' >${SOFTHSM}
      chmod 0644 ${SOFTHSM}
      SOFTHSM2_CONF=${SOFTHSM} softhsm2-util --init-token --free --label payments --pin the-pin-of-a --so-pin 12345678
      chown -R 64010:64010 /var/lib/lastmile/tokens`);
    }, 400_000);
    afterAll(() => machine?.[Symbol.asyncDispose]());

    test('the steps that init prints install and start the service', async () => {
      steps = await guide.next('Install', {
        '/opt/hsm/lib/libpkcs11.so': `/usr/lib/softhsm/libsofthsm2.so --profile softhsm2 --env SOFTHSM2_CONF=${SOFTHSM}`,
      });
      const [certificate = '', key = '', bundle = '', ownCertificate = '', ownKey = ''] = commandsOf(
        steps,
        1,
      );
      await issue('spiffe://example.org/lastmile/broker', certificate, key);
      await issue('spiffe://example.org/human/alice', ownCertificate, ownKey);
      put(inside(bundle), issuer.certificate);
      await follow(2);
      expect(readFileSync(inside('/etc/lastmile/credentials/token-a'), 'utf8')).not.toContain('the-pin');

      // Configure every output that the guides suggest, in directories owned by the node exporter and egress users.
      const file = inside('/etc/lastmile/lastmile.yaml');
      const more = `  retention: { keep: 400d, archive: ${PROPOSED.archive} }\n  sinks: [{ name: shipper, format: jsonl, file: ${PROPOSED.sink} }]\n`;
      const telemetry = `telemetry: { metrics_file: ${PROPOSED.metrics}, interval: 1s }\n`;
      put(file, readFileSync(file, 'utf8').replace(/^audit:\n/m, `$&${more}`) + telemetry, 0o600);
      await run(`install -d ${PROPOSED.archive}
      install -d -o 110 -g 110 $(dirname ${PROPOSED.metrics})
      install -d -m 2750 -o 64002 -g adm $(dirname ${PROPOSED.sink})`);

      await follow(3);
      expect([await shown('ActiveState'), await shown('UnitFileState')]).toEqual(['active', 'enabled']);
    });

    test('signs with the PIN from the encrypted credential, and the audit log verifies', async () => {
      await follow(4);
      const policy = inside('/etc/lastmile/policy.yaml');
      put(policy, withFirstRule(readFileSync(policy, 'utf8')), 0o600);
      await follow(5);
      await issue(FIRST, '/root/SVID.pem', '/root/SVID-KEY.pem');
      // The broker reloads the edited policy automatically after a short delay.
      await expect.poll(() => follow(6), { timeout: 60_000 }).toBeDefined();
      expect(readFileSync(inside('/root/FILE.sig'))).toHaveLength(64);
      expect(await follow(7)).toMatch(/^result: +valid$/m);
    });

    test('the documented metrics, sink and archive paths are writable, and others are not', async () => {
      const soon = { timeout: 30_000 };
      await expect
        .poll(() => readFileSync(inside(PROPOSED.metrics), 'utf8'), soon)
        .toMatch(/^lastmile_serving\S* 1$/m);
      await expect.poll(() => readFileSync(inside(PROPOSED.sink), 'utf8'), soon).toContain(FIRST);
      const probed = await run(`nsenter --target ${await shown('MainPID')} --mount sh -c '
      for at in ${PROPOSED.archive} /etc/lastmile /opt/lastmile /var/lib /var/log; do touch $at/probe 2>/dev/null && echo $at; done; true'`);
      expect(probed).toBe(`${PROPOSED.archive}\n`);
    });

    test('creates a backup in a directory that the broker cannot write', async () => {
      await run('install -d /var/backups; lastmile backup create /var/backups/sunday --timeout 60');
      expect(readFileSync(inside('/var/backups/sunday/manifest.json'), 'utf8')).toContain(
        'lastmile-backup-v1',
      );
    });

    test('only the broker is root; every other process has a user of its own and no capability', async () => {
      const script =
        'for pid in $(cat /sys/fs/cgroup/system.slice/lastmile.service/cgroup.procs); do grep -E "^(Uid|CapEff|NoNewPrivs|Seccomp):" /proc/$pid/status | cut -f2 | xargs; done';
      const [broker, ...children] = (await run(script)).trim().split('\n').sort();
      expect(broker).toMatch(/^0 0+e3 1 2$/);
      expect(children).toEqual(
        [64_000, 64_001, 64_002, 64_007, 64_010].map((user) => `${user} 0000000000000000 1 2`),
      );
    });

    test('a reload and an upgrade keep the main PID', async () => {
      const before = await shown('MainPID');
      await run('cp -al /opt/lastmile-0.10.0 /opt/lastmile-9.0.0; ln -sfn lastmile-9.0.0 /opt/lastmile');
      expect(await guide.next('Operate', { '--reason': '--timeout 60 --reason' })).toContain(
        '/opt/lastmile-9.0.0/broker/main.js',
      );
      expect([await shown('MainPID'), await shown('ActiveState')]).toEqual([before, 'active']);
      await follow(6);
    });

    test('with the socket unit, a request sent after a crash waits and succeeds', async () => {
      await guide.next('PINs');
      put(inside('/etc/systemd/system/lastmile.service.d/override.conf'), guide.take('PINs'));
      await guide.next('Operate');
      expect(await run('ls /run/credentials/lastmile.service')).toBe('token-a\ntoken-b\n');
      await run('systemctl kill --signal KILL lastmile');
      await follow(6);
      expect(await shown('NRestarts')).toBe('1');
    });

    test('a service whose PIN is split among custodians signs once they supply their shares, and restarts without asking them again', async () => {
      await run(`systemctl stop lastmile.socket lastmile.service
      for id in c1 c2; do age-keygen -o $id.key; done
      lastmile pin seal --threshold 2 --custodian c1=$(age-keygen -y c1.key) --custodian c2=$(age-keygen -y c2.key) --out /etc/lastmile/sealed <<EOF
the-pin-of-a
EOF
      sed -i 's|pin: { credential.*|pin: { file: /run/lastmile-pins/a, sealed: sealed/pin.sealed }|' /etc/lastmile/lastmile.yaml
      systemctl start lastmile.socket lastmile.service`);
      const status = () => run('lastmile status --json --timeout 60 || true');
      expect(await status()).toContain('"state": "sealed"');
      await run(
        'for id in c1 c2; do age -d -i $id.key /etc/lastmile/sealed/$id.age | lastmile pin unseal --token a; done',
      );
      await expect.poll(() => follow(6), { timeout: 60_000 }).toBeDefined();
      await run(
        'systemctl stop lastmile.socket lastmile.service; systemctl start lastmile.socket lastmile.service',
      );
      expect(await status()).not.toContain('"state": "sealed"');
    });

    test("a PIN command decrypts a credential, but cannot reach systemd's control socket", async () => {
      const command = `#!/bin/sh
systemctl show --property Version >/var/lib/lastmile/asked 2>&1
exec systemd-creds decrypt /etc/lastmile/credentials/token-a -
`;
      put(inside('/etc/lastmile/pin.sh'), command, 0o700);
      await run(`systemctl stop lastmile.socket lastmile.service
      sed -i 's|pin: { file.*|pin: { command: [/etc/lastmile/pin.sh] }|' /etc/lastmile/lastmile.yaml
      systemctl start lastmile.socket lastmile.service`);
      await follow(6);
      expect(await run('cat /var/lib/lastmile/asked')).toContain('Failed to connect');
    });

    test('stops cleanly', async () => {
      await run('systemctl stop lastmile.socket lastmile.service');
      expect([await shown('Result'), await shown('ExecMainStatus')]).toEqual(['success', '0']);
    });

    test('the units pass systemd-analyze with the documented exposure level', async () => {
      expect(
        await run(
          'SYSTEMD_UNIT_PATH=/etc/systemd/system systemd-analyze verify --man=no lastmile.service lastmile.socket',
        ),
      ).toBe('');
      for (const uri of valuesOf('Documentation')) await run(`test -f ${uri.replace('file://', '')}`);
      expect(await guide.next('Hardening')).toContain('Overall exposure level');
      expect(guide.left()).toEqual([]);
    });
  },
);
