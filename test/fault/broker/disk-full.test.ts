import { execFileSync } from 'node:child_process';
import { type KeyObject, randomBytes } from 'node:crypto';
import { closeSync, openSync, renameSync, rmSync, statfsSync, writeSync } from 'node:fs';
import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  operator,
  refusal,
  type Status,
  status,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { canMount } from '../../fakes/system/mounting.ts';
import { findings, KEY, Load, publicKeyOf, until, verifyAudit, wholeLog } from './harness.ts';

/** Larger than the log's reserve for allowed operations, so refusals are logged until the disk is filled. */
const SIZE = '80m';
const message = Buffer.from('a message');

let instance: RunningInstance;
let client: LastmileClient;
let asOperator: ControlClient;
let publicKey: KeyObject;
let audit = '';
let isMounted = false;

/** Fills the file system until `free` is called. */
function fill(): void {
  const file = openSync(join(audit, 'filler'), 'w');
  const block = randomBytes(1 << 20);
  try {
    for (;;) if (writeSync(file, block) === 0) return;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
  } finally {
    closeSync(file);
  }
}

function free(): void {
  rmSync(join(audit, 'filler'));
}

const isStopped = ({ state, auditFailure }: Status): boolean =>
  state === 'not-serving' && auditFailure !== '';

describe.skipIf(!canMount())(
  'a broker whose audit log disk is full (needs permission to mount a tmpfs)',
  () => {
    beforeAll(async () => {
      instance = await startInstance({
        fixedPorts: true,
        prepare: async (directory) => {
          audit = join(directory, 'audit');
          renameSync(audit, `${audit}.made`);
          execFileSync('mkdir', ['-m', '700', audit]);
          execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${SIZE},mode=0700`, 'lastmile-test', audit]);
          isMounted = true;
          await cp(`${audit}.made`, audit, { recursive: true });
        },
      });
      client = await workload(instance, 'payments', { maxAttempts: 1 });
      asOperator = await operator(instance);
      publicKey = await publicKeyOf(client);
    });

    afterAll(async () => {
      client?.close();
      asOperator?.close();
      await instance?.end();
      if (isMounted) execFileSync('umount', [audit]);
      await instance?.stop();
    });

    it('withholds all results with AUDIT_UNAVAILABLE, and resumes when space is freed', async () => {
      const { ciphertext } = await client.encrypt({ key: 'payments/data', plaintext: message });
      const load = new Load(client, 'full');
      await load.more(100);
      fill();
      const during = await untilStatus(asOperator, isStopped);
      expect(during.warnings.join()).toContain('key use is stopped');

      // Signatures that are waiting for their entry time out: performed, but withheld.
      await until('results that wait are given up', () => 'AUDIT_UNAVAILABLE yes' in load.reasons());
      for (const call of [
        () => client.sign({ key: KEY, algorithm: 'ES256', message }),
        () => client.encrypt({ key: 'payments/data', plaintext: message }),
        () => client.decrypt({ key: 'payments/data', ciphertext }),
        () => client.mac({ key: 'payments/webhook', message }),
        () => client.generateDataKey({ key: 'payments/data' }),
        () => client.generateRandom(16),
        // A denial that cannot be audited is not returned as a denial either.
        () => client.sign({ key: 'billing/invoices', algorithm: 'ES256', message }),
      ]) {
        expect(await refusal(call())).toMatchObject({
          code: 'UNAVAILABLE',
          reason: 'AUDIT_UNAVAILABLE',
          performed: 'no',
        });
      }
      // Responses for the last durable entries can arrive after the status, which takes another gateway.
      expect(load.held.filter(({ leafIndex }) => leafIndex >= during.logSize)).toEqual([]);
      expect(Object.keys(load.reasons()).filter((name) => !name.startsWith('AUDIT_UNAVAILABLE '))).toEqual(
        [],
      );

      free();
      await untilStatus(asOperator, ({ state, auditFailure }) => state === 'serving' && auditFailure === '');
      await load.more(200);
      await load.stop();
      expect(findings(load.held, publicKey, await wholeLog(asOperator))).toEqual([]);
      expect(JSON.parse(await verifyAudit(instance))).toMatchObject({
        isSound: true,
        isSignatureVerified: true,
      });
    });

    it('names the inodes when they run out', async () => {
      const setInodes = (count: number) => execFileSync('mount', ['-o', `remount,nr_inodes=${count}`, audit]);
      const summaries = async () => (await status(asOperator)).alarms.map(({ summary }) => summary).join();
      const { files, ffree } = statfsSync(audit);
      setInodes(files - ffree + 20);
      try {
        expect(await summaries()).toMatch(/the disk of the log, .* \d+ inodes free: key use stops/);
      } finally {
        setInodes(files);
      }
      expect(await summaries()).not.toContain('inodes');
    });

    it('every released signature is in the audit log after SIGKILL on a full disk', async () => {
      const load = new Load(client, 'full and killed');
      await load.more(100);
      fill();
      await untilStatus(asOperator, isStopped);
      await instance.end('SIGKILL');
      free();
      instance = await instance.serveAgain();
      await load.more(100);
      await load.stop();
      expect((await status(asOperator)).state).toBe('serving');
      expect(findings(load.held, publicKey, await wholeLog(asOperator))).toEqual([]);
      expect(JSON.parse(await verifyAudit(instance))).toMatchObject({
        isSound: true,
        isSignatureVerified: true,
      });
    });
  },
);
