// @module-tag slow

/** docs/runbooks/disk-full.md, with state and log on a small file system that really fills up. */

import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { Guide } from '../../fakes/commands/guide.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { BILLING, operator, status, workload } from '../../fakes/instance/instance-clients.ts';
import { expectRemedy } from '../../fakes/monitoring/alarms.ts';
import { canMount } from '../../fakes/system/mounting.ts';
import { findings, Load, publicKeyOf, wholeLog } from '../../fault/broker/harness.ts';
import { dataOf, moveData, OnCall } from './on-call.ts';

const MIB = 1024 * 1024;
let at: OnCall;
let runbook: Guide;
let data: string | undefined;

async function alarms() {
  await using admin = await operator(at.instance);
  return (await status(admin)).alarms;
}

const dump = (): string => join(data!, 'core.4711');
const fill = () => spawnSync('dd', ['if=/dev/zero', `of=${dump()}`, 'bs=1M', 'oflag=append', 'conv=notrunc']);

describe.skipIf(!canMount())(
  'the runbook for a full disk, disk-full.md (needs permission to mount a tmpfs)',
  () => {
    beforeAll(async () => {
      const instance = await startInstance({
        prepare: async (directory) => {
          mkdirSync(dataOf(directory));
          execFileSync('mount', [
            '-t',
            'tmpfs',
            '-o',
            'size=300m,mode=0700',
            'lastmile-test',
            dataOf(directory),
          ]);
          data = dataOf(directory);
          await moveData(directory);
        },
      });
      at = new OnCall(instance);
      runbook = at.open('disk-full.md');
    });

    afterAll(async () => {
      await at?.instance.end();
      if (data !== undefined) execFileSync('umount', [data]);
      await at?.instance.stop();
    });

    it('`status` warns when free space falls below 64 MiB, while signing still works', async () => {
      expect(await at.types('status')).not.toContain('the disk of');
      appendFileSync(dump(), Buffer.alloc(250 * MIB));
      await runbook.follow('Below 64 MiB');
      await at.signs();
    });

    it('refuses to sign while the disk is full, and resumes automatically when space is freed', async () => {
      await using client = await workload(at.instance, 'payments', { maxAttempts: 1 });
      const publicKey = await publicKeyOf(client);
      const load = new Load(client, 'full', 4);
      try {
        // Publishing frees space, so keep filling the disk.
        await at.until(({ auditFailure }) => fill().status !== 0 && auditFailure !== '');
        await runbook.next('Out of space');
        runbook.shows('Impact', await at.signs(1));
        expect(await at.types(`freeze workload ${BILLING} --reason meanwhile`, 1)).toContain(
          'AUDIT_UNAVAILABLE',
        );
        await runbook.follow('1.');
        expect(
          readdirSync(join(data!, 'audit/incoming')).length,
          'files of failed attempts',
        ).toBeLessThanOrEqual(4);
        await expectRemedy('log-unwritable', alarms, async () => {
          await runbook.follow('2.');
          await at.until(({ state }) => state === 'serving');
        });
        await load.more(10);
      } finally {
        await load.stop();
      }
      expect(await at.types('freezes')).toContain(BILLING);
      expect(at.instance.output()).not.toContain('cannot rollback');
      await using admin = await operator(at.instance);
      expect(findings(load.held, publicKey, await wholeLog(admin))).toEqual([]);
    });

    it('reports a full disk at startup, and starts once the audit log is moved', async () => {
      await at.instance.end();
      fill();
      runbook.shows('Out of space', await at.start().then(() => 'it serves', String));
      await runbook.follow('3.');
      await at.configures(runbook.take('3.'));
      await runbook.follow('3.');
      await at.types('audit verifier-key --out log.vkey');
      expect(await runbook.follow('Verify recovery')).not.toContain('the disk of the log');
      await at.signs();
      expect(runbook.left()).toEqual([]);
    });
  },
);
