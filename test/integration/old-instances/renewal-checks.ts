/**
 * Checks the renewal lines of a fixture, in this order, after `redateRenewal`. The broker must run on the machine's
 * clock, because it dates the new certificates.
 */

import { createPublicKey } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { credentialKeyOf } from '../../../broker/identity/credential-key.ts';
import { operator, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { lastmile } from '../../fakes/instance/instance-people.ts';
import { lastmileIn } from './audit-checks.ts';
import { HOST } from './renewals-and-quorums.ts';
import { type Served, SLOW } from './retry-checks.ts';

function keyIn({ directory }: Served, file: string): string {
  return credentialKeyOf(createPublicKey(readFileSync(join(directory, 'pki', file))));
}

async function macAs(served: Served, profile: string) {
  await using host = await workload(served, profile, SLOW);
  return (await host.mac({ key: 'payments/webhook', message: 'm' })).mac;
}

async function copyAlerts(served: Served) {
  await using admin = await operator(served);
  const { findings } = await admin.audit('ListFindings', {});
  return findings.filter(({ signal }) => signal === 'copied-credential');
}

export const RENEWAL_CHECKS: Record<string, (served: Served) => Promise<void>> = {
  async 'refuses to renew a copy of a superseded certificate, and raises an alert'(served) {
    expect(await copyAlerts(served)).toEqual([]);
    expect(await lastmile(served, ['identity', 'renew', '--as', 'copied', '--timeout', '60'])).toMatchObject({
      code: 1,
      err: expect.stringContaining('EVIDENCE_REPLAYED'),
    });
    await expect
      .poll(() => copyAlerts(served), { timeout: 60_000 })
      .toMatchObject([{ workload: HOST, text: expect.stringContaining(keyIn(served, 'copied.key')) }]);
  },

  async 'accepts a renewed certificate, and renews it in the files that the release linked'(served) {
    expect(await macAs(served, 'renewed')).toHaveLength(32);
    const before = keyIn(served, 'renewed.key');
    expect(await lastmileIn(served, 'identity renew --as renewed')).toMatchObject({ changed: true });
    expect(keyIn(served, 'renewed.crt')).not.toBe(before);
    expect(await macAs(served, 'renewed')).toHaveLength(32);
  },

  async 'completes an interrupted renewal with its pending key'(served) {
    const [pending] = globSync('interrupted.key.d/after-*.key', { cwd: join(served.directory, 'pki') });
    const pendingKey = keyIn(served, pending);
    await lastmileIn(served, 'identity renew --as interrupted');
    expect(keyIn(served, 'interrupted.crt')).toBe(pendingKey);
    expect(await macAs(served, 'interrupted')).toHaveLength(32);
    expect(await copyAlerts(served)).toHaveLength(1);
  },

  async 'ends only the line whose first key is frozen'(served) {
    await lastmileIn(
      served,
      `freeze credential ${keyIn(served, 'copied.key')} --reason copied --as operator`,
    );
    expect((await refusal(macAs(served, 'renewed'))).reason).toBe('CREDENTIAL_FROZEN');
    expect(await macAs(served, 'interrupted')).toHaveLength(32);
  },
};
