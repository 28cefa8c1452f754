/** Checks the acceptances, dismissal and denial that both the standalone and the cluster fixture hold. */

import { expect } from 'vitest';
import { operator, refusal, status, workload } from '../../fakes/instance/instance-clients.ts';
import { ACCEPTED_READ_KEY, ACCEPTED_RISKS, DESK_KEYS } from './acceptances.ts';
import { lastmileIn } from './audit-checks.ts';
import { type Served, SLOW } from './retry-checks.ts';

const EVENTUALLY = { timeout: 90_000, interval: 200 };

export const ACCEPTANCE_CHECKS: Record<string, (served: Served) => Promise<void>> = {
  async 'keeps the accepted risks with their reasons, and accepts no other'(served) {
    await using admin = await operator(served);
    const { alarms } = await status(admin);
    const accepted = alarms.filter((one) => one.accepted).map((one) => [one.id, one.accepted]);
    expect(accepted.sort()).toEqual([
      ['log-not-witnessed', ACCEPTED_RISKS['log-not-witnessed']],
      ['token-not-hardware', ACCEPTED_RISKS['token-not-hardware'].a],
    ]);
  },

  async 'destroys a version whose recent read was accepted'(served) {
    await using admin = await operator(served);
    const versions = async () => (await admin.admin('GetKey', { key: ACCEPTED_READ_KEY })).versions;
    await expect
      .poll(versions, EVENTUALLY)
      .toContainEqual(expect.objectContaining({ version: 1, state: 'destroyed' }));
  },

  async 'keeps a line of renewals dismissed, and reports it again after an undo'(served) {
    const firstKey = served.made.since070.dismissedKey;
    await using admin = await operator(served);
    const stateOfLine = async () => {
      const { renewals } = await admin.admin('GetStatus', { listRenewals: true });
      return renewals.lines.find((line) => line.firstKey === firstKey).state;
    };
    expect(await stateOfLine()).toBe('dismissed');
    await lastmileIn(served, `ca dismiss ${firstKey} --undo --reason back --as operator`);
    expect(await stateOfLine()).not.toBe('dismissed');
  },

  async 'denies every operation under `operations: [all]`'(served) {
    await using ledger = await workload(served, 'ledger', SLOW);
    for (const use of [
      (key: string) => ledger.encrypt({ key, plaintext: 'm' }),
      (key: string) => ledger.generateDataKey({ key }),
    ]) {
      await use(DESK_KEYS.open);
      expect((await refusal(use(DESK_KEYS.closed))).reason).toBe('POLICY_DENIED');
    }
  },
};
