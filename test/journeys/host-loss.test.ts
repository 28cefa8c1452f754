// @module-tag slow

/**
 * Follows the host-loss runbook on an empty Debian host with systemd, from what the backup guide says to keep.
 * test/integration/backup/guides.test.ts covers steps 4 to 6, which repair what this deployment does not have.
 */

import { verify } from 'node:crypto';
import { copyFileSync, mkdtempDisposableSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { expect, test } from 'vitest';
import { IS_ROOT } from '../with-tools/deploy/own-root.ts';
import { repackage } from '../with-tools/deploy/releases.ts';
import { DebianHost } from './offline-host/debian-host.ts';

const TOKENS = 'var/lib/softhsm/tokens';
const SIGN = 'lastmile sign orders/jwt /etc/os-release --out later.sig --as orders';

/** Sets up the tutorial's host, and writes all that survives it to `kept`. */
async function loseHost(deb: string, kept: string): Promise<void> {
  await using host = new DebianHost();
  await host.install();
  host.copy(deb, `/root/${basename(deb)}`);
  await host.run(`mkdir -p /mnt/backup /mnt/safe /media/offline
    umask 077
    echo the-pin >token.pin
    echo the passphrase of the CA >passphrase
    softhsm2-util --init-token --free --label payments --pin the-pin --so-pin 12345678
    chown -R 64010 /${TOKENS}/*`);
  const tutorial = host.guide('docs/tutorials/go-to-production.md', {
    '/opt/hsm/lib/libpkcs11.so': '/usr/lib/softhsm/libsofthsm2.so',
  });
  for (const step of ['1.', '2.', '3.', '4.', '5.']) await tutorial.next(step);
  const guide = host.guide('docs/guides/backup-restore.md');
  await guide.next('Back up every night');
  await tutorial.next('Move the CA');
  await host.run(guide.take('Create a backup'));
  await guide.next("Keep the host's");
  await host.run(`tar -C / -cf kept.tar mnt media ${TOKENS} root/log.vkey root/passphrase root/first.sig`);
  copyFileSync(host.path('/root/kept.tar'), kept);
}

test.runIf(IS_ROOT)(
  'an empty host serves the old keys after the runbook, and after a reboot (needs root)',
  { timeout: 1_800_000 },
  async () => {
    using work = mkdtempDisposableSync(join(tmpdir(), 'lastmile-host-loss-'));
    const deb = await repackage('deb', work.path);
    const kept = join(work.path, 'kept.tar');
    await loseHost(deb, kept);

    await using host = new DebianHost();
    await host.install();
    for (const file of [deb, kept]) host.copy(file, `/root/${basename(file)}`);
    await host.run('tar -C / -xpf kept.tar');
    const runbook = host.guide('docs/runbooks/machine-lost.md', { 'payments/jwt': 'orders/jwt' });
    await runbook.follow('Prepare the host');
    const restored = await host.run(runbook.take('1.', { ' --entries audit.jsonl': '' }));
    await runbook.next('2.', { NEW_ORIGIN: /^origin: +(\S+)/m.exec(restored)?.[1] ?? '' });
    await runbook.follow('3.');
    for (const step of ['7.', '8.']) await runbook.next(step);

    await host.reboot();
    await host.run(`${SIGN}; systemctl start lastmile-backup; lastmile status --certificates`);
    const key = await host.run('lastmile public-key orders/jwt');
    const message = Buffer.from(await host.run('cat /etc/os-release'));
    for (const file of ['first.sig', 'later.sig']) {
      const signature = readFileSync(host.path(`/root/${file}`));
      expect(verify('sha256', message, { key, dsaEncoding: 'ieee-p1363' }, signature), file).toBe(true);
    }
  },
);
