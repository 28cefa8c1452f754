/** Checks the budgets, quorums, destructions and envelopes that both the standalone and the cluster fixture hold. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { operator, refusal, status, workload } from '../../fakes/instance/instance-clients.ts';
import { lastmileIn } from './audit-checks.ts';
import {
  DOOMED_KEYS,
  LONG_CALENDAR_KEYS,
  V4_KEY,
  WAITING_KEYS,
  WAITING_MESSAGE,
} from './renewals-and-quorums.ts';
import { LEDGER } from './retries.ts';
import { type Served, SLOW } from './retry-checks.ts';
import { ENVELOPE_PLAINTEXT } from './stored-instance.ts';

const EVENTUALLY = { timeout: 90_000, interval: 200 };
const VERSION_4 = /^lastmile-envelope-v4\n/;

export const QUORUM_CHECKS: Record<string, (served: Served) => Promise<void>> = {
  async 'allows only the rest of a quarterly and a yearly budget'(served) {
    await using ledger = await workload(served, 'ledger', SLOW);
    for (const key of LONG_CALENDAR_KEYS) {
      await ledger.sign({ key, message: 'second' });
      expect((await refusal(ledger.sign({ key, message: 'third' }))).reason, key).toBe('RATE_LIMITED');
    }
  },

  async 'signs once under an `any` quorum whose waiting period has ended since'(served) {
    await using ledger = await workload(served, 'ledger', SLOW);
    const sign = () => ledger.sign({ key: WAITING_KEYS.short, message: WAITING_MESSAGE });
    const { log } = await sign();
    // `audit show` would compare the entry's time, which is the machine's, with the approval's.
    const list = `audit list --key ${WAITING_KEYS.short} --kind key-use --limit 1 --as auditor`;
    const { id } = served.made.since060.waiting.short;
    expect((await lastmileIn(served, list)).entries).toMatchObject([
      { leafIndex: log.leafIndex, entry: { inputs: { approval: { id, seats: [0, 0] } } } },
    ]);
    expect((await refusal(sign())).reason).toBe('APPROVAL_REQUIRED');
  },

  async 'continues a waiting period, in which an approver of the other branch can reject'(served) {
    await expectStillWaiting(served, 'long');
    const { id } = served.made.since060.waiting.long;
    await lastmileIn(served, `approvals reject ${id} --reason unsafe --as alice`);
    expect(await lastmileIn(served, `approvals show ${id} --as carol`)).toMatchObject({ state: 'rejected' });
  },

  async 'holds an overdue destruction after a refused decryption, unless it was scheduled despite reads'(
    served,
  ) {
    const { held, overridden } = DOOMED_KEYS;
    await using admin = await operator(served);
    const stateOf = async (key: string) =>
      (await admin.admin('GetKey', { key })).versions.find(({ version }) => version === 1).state;
    // The broker takes the destructions in the order of their names, so it has then decided on the held one too.
    await expect.poll(() => stateOf(overridden), EVENTUALLY).toBe('destroyed');
    expect(await stateOf(held)).toBe('destroy-scheduled');
    expect((await status(admin)).warnings.join('\n')).toContain(`${LEDGER} was refused a decryption`);

    await lastmileIn(served, `keys resume ${held}@1 --reason needed --as operator`);
    await using ledger = await workload(served, 'ledger', SLOW);
    const ciphertext = Buffer.from(served.made.since060.heldCiphertext, 'base64');
    const { plaintext } = await ledger.decrypt({ key: held, ciphertext });
    expect(Buffer.from(plaintext).toString('base64')).toBe(served.made.message);
  },

  async 'opens and rewraps each version 4 field, only in its row'(served) {
    await lastmileIn(served, `keys prepare ${V4_KEY} --reason yearly --as operator`);
    await lastmileIn(served, `keys activate ${V4_KEY}@2 --reason yearly --as operator`);
    await using ledger = await workload(served, 'ledger', SLOW);
    const { v4Fields } = served.made.since060;
    expect(v4Fields).toHaveLength(4);
    for (const { plaintext, ...stored } of v4Fields) {
      const field = { ...stored, ciphertext: Buffer.from(stored.ciphertext, 'base64') };
      const rewrapped = await ledger.rewrap(field);
      expect(rewrapped.version).toBe(2);
      for (const ciphertext of [field.ciphertext, Buffer.from(rewrapped.ciphertext)]) {
        expect(ciphertext.toString('latin1')).toMatch(VERSION_4);
        const opened = await ledger.open({ ...field, ciphertext });
        expect(Buffer.from(opened.plaintext).toString()).toBe(plaintext);
      }
      const moved = ledger.open({ ...field, associatedData: 'cards/3' });
      expect((await refusal(moved)).reason).toBe('CIPHERTEXT_REJECTED');
    }
  },

  async 'decrypts a version 4 file'(served) {
    expect(readFileSync(join(served.parent, 'envelope-v4'), 'latin1')).toMatch(VERSION_4);
    await lastmileIn(served, `decrypt ${V4_KEY} envelope-v4 --out plaintext-v4 --as ledger`);
    expect(readFileSync(join(served.parent, 'plaintext-v4'), 'utf8')).toBe(ENVELOPE_PLAINTEXT);
  },
};

/** Checks that the request's waiting period ends when the release said that it would. */
export async function expectStillWaiting(served: Served, name: keyof typeof WAITING_KEYS): Promise<void> {
  const { id, waitsUntil } = served.made.since060.waiting[name];
  await using ledger = await workload(served, 'ledger', SLOW);
  expect(await refusal(ledger.sign({ key: WAITING_KEYS[name], message: WAITING_MESSAGE }))).toMatchObject({
    reason: 'APPROVAL_REQUIRED',
    metadata: { approval: id, waits_until: waitsUntil },
  });
}
