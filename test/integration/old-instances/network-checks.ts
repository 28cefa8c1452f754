/** Checks the networks, PIN dates and UTF-16 policies that both the standalone and the cluster fixture hold. */

import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { operator, refusal, status, tokenOf, workload } from '../../fakes/instance/instance-clients.ts';
import { lastmile } from '../../fakes/instance/instance-people.ts';
import { lastmileIn } from './audit-checks.ts';
import { TIED_KEYS } from './networks-and-pins.ts';
import { type Served, SLOW } from './retry-checks.ts';
import { TENANT, TENANT_FILE, TENANT_KEY, TENANT_RULE } from './utf16.ts';

const EVENTUALLY = { timeout: 90_000, interval: 200 };

export const NETWORK_CHECKS: Record<string, (served: Served) => Promise<void>> = {
  async "allows a caller only inside a rule's networks"(served) {
    await using ledger = await workload(served, 'ledger', SLOW);
    expect((await ledger.sign({ key: TIED_KEYS.near, message: 'm' })).signature).toHaveLength(64);
    expect(await refusal(ledger.sign({ key: TIED_KEYS.far, message: 'm' }))).toMatchObject({
      reason: 'POLICY_DENIED',
      message: expect.stringContaining("127.0.0.1 is outside the rule's networks"),
    });
  },

  async 'keeps the declared date of a PIN, which is older than `pin_max_age`'(served) {
    await using admin = await operator(served);
    // A new member learns it from a heartbeat.
    await expect
      .poll(async () => tokenOf(await status(admin), 'b'), EVENTUALLY)
      .toMatchObject({
        pinSince: served.made.networksAndPins.pinDeclaredAt,
        pinBasis: 'declared',
        pinState: 'old',
      });
  },

  async "enforces a tenant's rule in an active policy that is UTF-16"(served) {
    const { littleEndian } = served.made.utf16Policies;
    await using admin = await operator(served);
    expect((await status(admin)).policyHash).toBe(littleEndian);
    await using ledger = await workload(served, 'ledger', SLOW);
    const { log } = await ledger.sign({ key: TENANT_KEY, message: 'm' });
    const list = `audit list --key ${TENANT_KEY} --kind key-use --limit 1 --as auditor`;
    expect((await lastmileIn(served, list)).entries).toMatchObject([
      { leafIndex: log.leafIndex, entry: { rule: TENANT_RULE, policy: littleEndian } },
    ]);
    await using payments = await workload(served, 'payments', SLOW);
    expect((await refusal(payments.sign({ key: TENANT_KEY, message: 'm' }))).reason).toBe('POLICY_DENIED');
    const { content } = await admin.admin('GetTenantPolicy', { tenant: TENANT });
    expect(content.toString()).toBe(TENANT_FILE);
  },

  async 'returns the stored UTF-16 policies byte for byte, and compares them'(served) {
    const { bigEndian, littleEndian } = served.made.utf16Policies;
    const files = [];
    for (const [policy, mark] of [
      [bigEndian, 'feff'],
      [littleEndian, 'fffe'],
    ]) {
      const file = join(served.parent, `${mark}.yaml`);
      const shown = await lastmile(served, [
        'policy',
        'show',
        '--hash',
        policy,
        '--out',
        file,
        '--as',
        'operator',
      ]);
      expect(shown.code, shown.err).toBe(0);
      const bytes = readFileSync(file);
      expect([bytes.toString('hex', 0, 2), `sha256:${hash('sha256', bytes)}`]).toEqual([mark, policy]);
      files.push(file);
    }
    expect((await typeIn(served.parent, ['policy', 'diff', ...files])).out).toContain(TENANT_KEY);
  },
};
