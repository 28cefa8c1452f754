/** The current broker uses the fixtures' networks, PIN dates, usage log and UTF-16 policies. */

import { copyFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { operator, status, workload } from '../../fakes/instance/instance-clients.ts';
import { bundled } from '../../fakes/runner/run-cache.ts';
import { lastmileIn } from './audit-checks.ts';
import { NETWORK_CHECKS } from './network-checks.ts';
import { GAP_REASON } from './networks-and-pins.ts';
import { LEDGER } from './retries.ts';
import type { Served } from './retry-checks.ts';
import { unpackInstance, WITH_NETWORKS } from './stored-instance.ts';
import { TENANT_KEY, TENANT_RULE } from './utf16.ts';

const program = await bundled('test/integration/old-instances/hour-later-lastmile');

describe.each(WITH_NETWORKS)('the current broker on the data of release %s', (commit) => {
  let stored: Served;
  let broker: RunningInstance | undefined;

  beforeAll(async () => {
    stored = await unpackInstance(commit);
    broker = await serveInstance({ ...stored, program });
  });
  afterAll(async () => {
    await broker?.end();
    rmSync(stored.parent, { recursive: true, force: true });
  });

  it('keeps the `wrong-network` finding open', async () => {
    await using admin = await operator(stored);
    await expect
      .poll(async () => (await admin.audit('ListFindings', {})).findings)
      .toContainEqual(
        expect.objectContaining({
          id: stored.made.networksAndPins.wrongNetwork,
          workload: LEDGER,
          network: '127.0.0.0/24',
        }),
      );
  });

  it.each(Object.entries(NETWORK_CHECKS))('%s', (_, check) => check(stored));

  it("reports the tenant's grant, between two UTF-16 policies", async () => {
    const grants = `audit grants --workload ${LEDGER} --since ${stored.made.from} --as auditor`;
    expect((await lastmileIn(stored, grants)).changes).toContainEqual(
      expect.objectContaining({ policy: stored.made.utf16Policies.applied }),
    );
  });

  it("reviews access to the tenant's key under the UTF-16 policy", async () => {
    const review = await lastmileIn(stored, `audit access-review --key ${TENANT_KEY} --as auditor`);
    expect(JSON.stringify(review)).toContain(TENANT_RULE);
  });

  it('restores the UTF-16 policy from the backup, and enforces it instead of a superseded file', async () => {
    await broker.end();
    const lost = await unpackInstance<Served['made']>(commit);
    await using cleanup = new AsyncDisposableStack();
    cleanup.defer(() => rmSync(lost.parent, { recursive: true }));
    const superseded = `state/policies/${lost.made.policyBefore.replace('sha256:', '')}.yaml`;
    copyFileSync(join(lost.directory, superseded), join(lost.directory, 'policy.yaml'));
    rmSync(join(lost.directory, 'state'), { recursive: true });
    await lastmileIn(lost, `restore backup --keep-log --reason test --verifier-key ${lost.made.verifierKey}`);
    cleanup.adopt(await serveInstance({ ...lost, program }), async (open) => void (await open.end()));
    await using admin = await operator(lost);
    expect((await status(admin)).policyHash).toBe(lost.made.utf16Policies.littleEndian);
    await using ledger = await workload(lost, 'ledger');
    expect((await ledger.sign({ key: TENANT_KEY, message: 'm' })).signature).toHaveLength(64);
  });
});

it.each(WITH_NETWORKS)(
  'warns of the gap that release %s found in a usage log, until an operator acknowledges it',
  async (commit) => {
    await using cleanup = new AsyncDisposableStack();
    const stored = await unpackInstance(`${commit}-usage-log`);
    cleanup.defer(() => rmSync(stored.parent, { recursive: true }));
    cleanup.adopt(await serveInstance(stored), async (broker) => void (await broker.end()));
    await using admin = await operator(stored);
    const gaps = async () => (await status(admin)).alarms.filter(({ id }) => id === 'usage-count-gap');
    await expect.poll(gaps).toMatchObject([{ about: ['a'], summary: expect.stringContaining(GAP_REASON) }]);
    const reconcile = ['audit', 'reconcile', '--as', 'auditor', '--instance', stored.directory];
    expect(await typeIn(stored.parent, reconcile)).toMatchObject({
      code: 5,
      out: expect.stringContaining(GAP_REASON),
    });
    await lastmileIn(stored, 'audit acknowledge a --reason reboot --as operator');
    expect(await gaps()).toEqual([]);
  },
);
