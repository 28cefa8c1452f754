// @module-tag slow

/** The current code completes the work that each release left in progress. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { BILLING, operator, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { bundled } from '../../fakes/runner/run-cache.ts';
import { lastmileIn } from './audit-checks.ts';
import { RELEASES, type StoredInstance, transit, unpackInstance } from './stored-instance.ts';

const program = await bundled('test/integration/old-instances/hour-later-lastmile');

describe.each(RELEASES)(
  'the current broker, started on the data that a release %s broker left when it was killed an hour earlier',
  (commit) => {
    let stored: StoredInstance;
    let broker: RunningInstance;
    let payments: Awaited<ReturnType<typeof workload>>;
    const lastmile = (line) => lastmileIn(stored, `${line} --timeout 120`);
    const sign = (key, message = 'm') => payments.sign({ key, algorithm: 'ES256', message });

    beforeAll(async () => {
      stored = await unpackInstance(commit);
      broker = await serveInstance({
        ...stored,
        program,
      });
      payments = await workload(broker, 'payments');
    });
    afterAll(async () => {
      payments?.close();
      await broker?.stop();
    });

    it('the open approval request can be approved, and used once', async () => {
      const { pending } = stored.made;
      const settle = () => sign('treasury/settlement', 'pay 200');
      expect((await refusal(settle())).metadata.approval).toBe(pending);
      await lastmile(`approvals approve ${pending} --jws-key instance/approvers/alice.pem --yes --as alice`);
      const { log } = await settle();
      const { entries } = await lastmile(
        'audit list --key treasury/settlement --kind key-use --limit 1 --as auditor',
      );
      expect(entries).toMatchObject([
        { leafIndex: log.leafIndex, entry: { inputs: { approval: { id: pending } } } },
      ]);
      expect((await refusal(settle())).reason).toBe('APPROVAL_REQUIRED');
    });

    // The fixture of release 0.1.0 has none of the rest.
    if (commit === '11ca0926') return;

    it('a key rotation left running activates the new key version, and a paused one does so once resumed', async () => {
      await lastmile('tokens undrain b --reason stays --as operator');
      await expect.poll(() => sign('rotating/running')).toMatchObject({ version: 2 });
      expect(await sign('rotating/paused')).toMatchObject({ version: 1 });
      await lastmile('keys rotation resume rotating/paused --reason back --as operator');
      await expect.poll(() => sign('rotating/paused')).toMatchObject({ version: 2 });
    });

    it('anomaly findings from an older release keep their open or acknowledged state, and an open one can be acknowledged', async () => {
      const { openFinding, acknowledgedFinding } = stored.made.underWay;
      await using admin = await operator(broker);
      const findings = async () =>
        (await admin.audit('ListFindings', { includeAcknowledged: true })).findings.filter(
          ({ signal }) => signal === 'canary',
        );
      await expect.poll(findings).toMatchObject([
        { id: openFinding, workload: BILLING, key: 'decoy/two', acknowledged: false },
        { id: acknowledgedFinding, acknowledged: true },
      ]);
      await lastmile(`findings acknowledge ${openFinding} --reason drill --as operator`);
      await expect.poll(findings).toMatchObject([{ acknowledged: true }, { acknowledged: true }]);
    });

    it("lastmile-agent reads an earlier release's agent.yaml and decrypts a Vault Transit ciphertext from that release", async () => {
      const ciphertext = readFileSync(join(stored.parent, 'transit-ciphertext'), 'utf8');
      expect(await transit(stored.parent, 'decrypt', { ciphertext })).toMatchObject({
        plaintext: stored.made.message,
      });
    });
  },
);
