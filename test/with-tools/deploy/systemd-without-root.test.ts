// Follows docs/guides/run-without-root.md with systemd as PID 1.

import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { BootedSystemd } from './booted-systemd.ts';
import { IS_ROOT, put } from './own-root.ts';
import { commandsOf, FIRST, withFirstRule } from './printed-steps.ts';
import { sharedRelease } from './releases.ts';

const SOFTHSM = '/var/lib/lastmile/softhsm2.conf';
const ALICE = 'spiffe://example.org/human/alice';
const CA = 'LASTMILE_CA_DIR=/root/ca LASTMILE_CA_PASSPHRASE_FILE=/root/passphrase';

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

    // The issuer is the bootstrap CA of an unused overlay, because `--own-ca` would take the PIN from a file.
    await run(`(umask 077; echo 'the passphrase of the test' >/root/passphrase)
    export ${CA}
    lastmile init --production --own-ca --for kubernetes --directory /root/unused --image none --module /none.so \
      --label none --pin-file PIN-FILE --administrator ${ALICE}
    install -D -m 0644 /root/unused/trust-bundle.pem /etc/lastmile/svid/svid_bundle.pem
    lastmile ca issue spiffe://example.org/lastmile/broker --out /etc/lastmile/svid/svid.pem
    lastmile ca issue ${ALICE} --out /etc/lastmile/client/operator.pem
    lastmile ca issue ${FIRST} --out /root/SVID.pem
    mv /root/SVID_key.pem /root/SVID-KEY.pem`);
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
    const withCa = { cwd: '/', instead: { '': (line: string) => run(`${CA} ${line}`) } };
    await new Guide('docs/guides/backup-restore.md', withCa).next('Back up every night');
    expect(await run('stat -c %u /var/lib/lastmile-backups/*/manifest.json')).toBe('10001\n');
    await run(`${CA} lastmile ca renew backup --new-key; systemctl start lastmile-backup`);
  },
);
