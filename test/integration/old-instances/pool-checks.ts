/** Checks the budgets, pool claims, fields and cut-off that both the standalone and the cluster fixture hold. */

import { expect } from 'vitest';
import { ByteSource } from '../../../broker/client/envelope/byte-source.ts';
import { isAesV3, readHeader } from '../../../broker/client/envelope/envelope.ts';
import { issueSvid, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { lastmileIn } from './audit-checks.ts';
import { svidOptions } from './logins.ts';
import { CALENDAR_KEYS, CLAIM, DATA_KEY_CACHE, FIELD_KEYS, POOL, REDEPLOYED } from './pools-and-members.ts';
import { type Served, SLOW } from './retry-checks.ts';

const DAY_MS = 86_400_000;

export const POOL_CHECKS: Record<string, (served: Served) => Promise<void>> = {
  async 'allows only the rest of a daily, a weekly and a monthly budget'(served) {
    await using ledger = await workload(served, 'ledger', SLOW);
    for (const key of CALENDAR_KEYS) {
      await ledger.sign({ key, message: 'second' });
      expect((await refusal(ledger.sign({ key, message: 'third' }))).reason, key).toBe('RATE_LIMITED');
    }
  },

  async 'keeps a pool key claimed and another spent, and hands out only the third'(served) {
    await using ledger = await workload(served, 'ledger', SLOW);
    const { claimed, released } = served.made.pool;
    expect(await ledger.listKeys({ keys: [claimed] })).toMatchObject([
      { pool: { state: 'claimed', ...CLAIM } },
    ]);
    expect((await ledger.sign({ key: claimed, message: 'm' })).signature).toHaveLength(64);
    await expect(ledger.sign({ key: released, message: 'm' })).rejects.toThrow('holds no claim');
    expect([claimed, released]).not.toContain((await ledger.claimKey(POOL)).key);
    await expect(ledger.claimKey(POOL)).rejects.toThrow('has no unused ES256 key');
  },

  'opens each field, with and without a cache, and only in its row': expectFieldsToOpen,

  async 'refuses a certificate from before the cut-off, and accepts a later one'(served) {
    // The CA backdates by 5 minutes.
    const cutOffAt = Date.parse(served.made.cutOffAt);
    const request = { spiffeId: REDEPLOYED, lifeMs: Date.now() - cutOffAt + DAY_MS };
    await issueSvid(served, 'earlier', request, { now: cutOffAt + 299_000 });
    await issueSvid(served, 'later', request, { now: cutOffAt + 301_000 });
    const mac = async (certificate: string) => {
      await using client = await workload(served, 'ledger', svidOptions(served, certificate));
      return await client.mac({ key: 'payments/webhook', message: 'm' });
    };
    expect((await refusal(mac('earlier'))).reason).toBe('CREDENTIAL_FROZEN');
    expect((await mac('later')).mac).toHaveLength(32);
  },
};

/** @param source the options that select every log that still exists */
export async function expectAcceptedGap(served: Served, source: string): Promise<void> {
  const { gaps } = await lastmileIn(served, `audit query --count ${source}`);
  expect(gaps).toMatchObject([{ accepted: { reason: 'gone' } }]);
}

export async function expectFieldsToOpen(served: Served): Promise<void> {
  expect(served.made.fields.map(({ key }) => key)).toEqual(FIELD_KEYS.flatMap(({ key }) => [key, key]));
  for (const dataKeyCache of [undefined, DATA_KEY_CACHE]) {
    await using plain = await workload(served, 'ledger', { ...SLOW, dataKeyCache });
    await using allowing = await workload(served, 'ledger', {
      ...SLOW,
      dataKeyCache,
      allowAesEnvelopeV3: true,
    });
    for (const { plaintext, ...stored } of served.made.fields) {
      const field = { ...stored, ciphertext: Buffer.from(stored.ciphertext, 'base64') };
      const { version, wrapped } = await readHeader(ByteSource.of(field.ciphertext));
      const needsOption = isAesV3(version, wrapped);
      if (needsOption) await expect(plain.open(field)).rejects.toThrow('allowAesEnvelopeV3');
      const ledger = needsOption ? allowing : plain;
      expect(Buffer.from((await ledger.open(field)).plaintext).toString(), field.key).toBe(plaintext);
      const moved = ledger.open({ ...field, associatedData: 'cards/3' });
      expect((await refusal(moved)).reason, field.key).toBe('CIPHERTEXT_REJECTED');
    }
  }
}
