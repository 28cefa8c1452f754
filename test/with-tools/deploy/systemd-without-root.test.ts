// Follows docs/guides/run-without-root.md with systemd as PID 1.

import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Guide } from '../../fakes/guide.ts';
import { SvidIssuer } from '../../fakes/svid-files.ts';
import { BootedSystemd } from './booted-systemd.ts';
import { IS_ROOT, put } from './own-root.ts';
import { commandsOf, FIRST, withFirstRule } from './printed-steps.ts';
import { sharedRelease } from './releases.ts';

const SOFTHSM = '/var/lib/lastmile/softhsm2.conf';

test.runIf(IS_ROOT)(
  'a service user signs with the PIN from a credential, and takes the nightly backup (needs root)',
  { timeout: 900_000 },
  async () => {
    const release = await sharedRelease();
    await using machine = new BootedSystemd();
    await machine.boot();
    const inside = (path: string): string => join(machine.root, path);
    const run = (line: string): Promise<string> =>
      machine.run(line).catch(async (error: Error) => {
        throw new Error(`${error.message}\n${await machine.run('journalctl --lines 40 --output cat')}`);
      });
    const reader = { cwd: '/', instead: { '': run } };
    cpSync(release, inside('/root/release'), { recursive: true });
    await new Guide('docs/guides/install.md', reader).follow('Install the tarball');
    await run(`echo the-pin-of-a >PIN-FILE; echo 'the first' >FILE
    install -d -m 0711 /var/lib/lastmile /var/lib/lastmile/tokens
    echo 'directories.tokendir = /var/lib/lastmile/tokens' >${SOFTHSM}
    SOFTHSM2_CONF=${SOFTHSM} softhsm2-util --init-token --free --label payments --pin the-pin-of-a --so-pin 12345678`);
    const steps = await new Guide('docs/guides/run-without-root.md', reader).next('systemd', {
      '/opt/hsm/lib/libpkcs11.so': `/usr/lib/softhsm/libsofthsm2.so --profile softhsm2 --env SOFTHSM2_CONF=${SOFTHSM}`,
    });

    const issuer = await SvidIssuer.create();
    put(inside('/etc/lastmile/svid/svid_bundle.pem'), issuer.certificate);
    for (const [id, stem, keySuffix] of [
      ['spiffe://example.org/lastmile/broker', '/etc/lastmile/svid/svid', '_key'],
      ['spiffe://example.org/human/alice', '/etc/lastmile/client/operator', '_key'],
      ['spiffe://example.org/human/alice', '/etc/lastmile/client/backup', '_key'],
      [FIRST, '/root/SVID', '-KEY'],
    ] as const) {
      const { certificate, key } = await issuer.issue(id);
      put(inside(`${stem}.pem`), certificate);
      put(inside(`${stem}${keySuffix}.pem`), key, 0o600);
    }
    await run('cd /etc/lastmile/client; sed s/operator/backup/ operator.json >backup.json');
    put(
      inside('/etc/lastmile/policy.yaml'),
      withFirstRule(await run('cat /etc/lastmile/policy.yaml')),
      0o600,
    );
    for (const line of [2, 3, 4, 5, 6, 7].flatMap((step) => commandsOf(steps, step))) {
      await run(/^lastmile (?!policy check)/.test(line) ? `${line} --timeout 60` : line);
    }
    expect(await run('wc -c <FILE.sig')).toBe('64\n');
    expect(await run('lastmile config check')).toMatch(/^valid/);

    const privileges =
      await run(`for pid in $(cat /sys/fs/cgroup/system.slice/lastmile.service/cgroup.procs); do
    grep -E '^(Uid|CapBnd):' /proc/$pid/status | cut -f2 | xargs; done | sort -u`);
    expect(privileges).toBe('10001 0000000000000000\n');
    expect(await run('ls /proc/$(systemctl show --value -p MainPID lastmile)/root/etc/lastmile/client')).toBe(
      '',
    );
    await run('systemctl start lastmile-backup');
    expect(await run('stat -c %u /var/lib/lastmile-backups/*/manifest.json')).toBe('10001\n');
  },
);
