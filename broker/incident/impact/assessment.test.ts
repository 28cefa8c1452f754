// @module-tag heavy

import { hash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import {
  ALL_CLEAR,
  conclude,
  manifestWith,
  spread,
  withOneMissing,
} from '../../../test/fakes/audit/spread-history.ts';
import { randomFrom, SEED } from '../../../test/fakes/runner/seed.ts';
import { mergeFacts } from './assessment.ts';
import { assessImpact } from './impact.ts';

const THIEF = { kind: 'workload', name: 'spiffe://example.org/thief' } as const;
const ORIGINS = ['a', 'b', 'c'];
const use = (who, operation, more = {}) => draftOf(who, { operation, version: 1, performed: 'yes', ...more });
const FREEZE = use('operator', 'Admin.Freeze', {
  kind: 'freeze',
  detail: { what: 'workload', whom: THIEF.name, why: 'INC-1', isAdministrator: false },
});
const UNFREEZE = { ...FREEZE, kind: 'unfreeze', operation: 'Admin.Unfreeze' };
const ACME = { inputs: { encryption: { customer: 'acme' } } };
/** What the thief may do: nothing, only read, or also forge. The first two deserve an all-clear. */
const POWERS = [[], ['decrypt', 'generate-data-key'], ['decrypt', 'generate-data-key', 'encrypt', 'sign']];

/** Returns a history, and what the thief knows that it obtained. */
function theft(random, powers) {
  const pick = (items) => items[Math.floor(random() * items.length)];
  const history = [use('thief', 'sign', { decision: 'deny', performed: 'no', reason: 'POLICY_DENIED' })];
  const loot = { harms: {}, customers: new Set(), dataKeys: new Set() };
  const records = [];
  for (let i = 0; i < 40; i++) {
    const operation = i === 0 ? 'encrypt' : pick(['decrypt', ...POWERS[2]]);
    const who = powers.includes(operation) ? pick(['thief', 'api']) : 'api';
    const fresh = {
      key: `${operation === 'sign' ? 'wallet' : 'data'}/${pick([1, 2])}`,
      version: pick([1, 2]),
      customer: pick([...'uvwxyz']),
      content: { kind: 'ciphertext', bytes: 1, sha256: hash('sha256', `${i}`, 'base64url') },
      isDataKey: operation === 'generate-data-key',
    };
    const { key, version, customer, content, isDataKey } = operation === 'decrypt' ? pick(records) : fresh;
    if (operation === 'encrypt' || fresh.isDataKey) records.push(fresh);
    const data = {
      [operation === 'decrypt' ? 'input' : 'output']: content,
      inputs: { encryption: { customer } },
    };
    const caller = { credential: hash('sha256', who + pick([1, 2, 3])), peer: `192.0.2.${pick([1, 2, 3])}` };
    history.push(
      use(who, operation, {
        key,
        version,
        ...caller,
        ...(operation === 'sign' ? { algorithm: 'ES256K' } : data),
      }),
    );
    if (who !== 'thief') continue;
    if (!POWERS[1].includes(operation)) {
      loot.harms[`${key}@${version}`] = 'misused';
      continue;
    }
    loot.harms[`${key}@${version}`] ??= 'data-lost';
    loot.customers.add(customer);
    if (isDataKey) loot.dataKeys.add(content);
  }
  return { history: [...history, FREEZE], loot };
}

describe.each([0, 1, 2, 3, 4, 5])('random theft %i', (round) => {
  const random = randomFrom(SEED * 100 + round);
  const powers = POWERS[round % 3];
  const { history, loot } = theft(random, powers);
  const places = history.map(() => Math.floor(random() * 3));

  it('has the same conclusions in one log as in three, and they match what the thief obtained', async () => {
    await using one = await spread(history, ['a'], () => 0);
    await using three = await spread(history, ORIGINS, (i) => places[i]);
    for (const limit of [2, 50]) {
      const { conclusions, merged, text } = await conclude(three.logs, THIEF, limit, three.now);
      expect(conclusions).toEqual((await conclude(one.logs, THIEF, limit, one.now)).conclusions);
      expect(merged.keys.map(({ key, version, harm }) => [`${key}@${version}`, harm]).sort()).toEqual(
        Object.entries(loot.harms).sort(),
      );
      const { count, listed } = merged.encryptionContexts.disclosed;
      expect([count, merged.dataKeys.count]).toEqual([loot.customers.size, loot.dataKeys.size]);
      if (limit > 2) expect(listed.map(({ value }) => value).sort()).toEqual([...loot.customers].sort());
      expect(text.includes('Contained at')).toBe(!Object.values(loot.harms).includes('misused'));
    }
  });

  it('gives no all-clear if any one log or archive is missing', async () => {
    await using three = await spread(history, ORIGINS, (i) => places[i]);
    for (const logs of await withOneMissing(three.logs)) {
      const { merged, text } = await conclude(logs, THIEF, 50, three.now);
      expect(merged.search.extent).toBe('incomplete');
      expect(text).not.toMatch(ALL_CLEAR);
    }
  });
});

/** Writes the entries to the three logs in turn. */
async function concludeFrom(...history) {
  await using cluster = await spread(history, ORIGINS, (i) => i % 3);
  return await conclude(cluster.logs, THIEF, 50, cluster.now);
}

it('does not call a key safe that was misused at another broker, and cites each entry in its own log', async () => {
  const { text, merged } = await concludeFrom(
    use('thief', 'decrypt', ACME),
    use('thief', 'encrypt'),
    use('thief', 'decrypt', ACME),
    FREEZE,
  );
  expect(text).not.toMatch(ALL_CLEAR);
  expect(merged.encryptionContexts.disclosed.listed).toMatchObject([
    { decrypted: 2, firstOrigin: 'a', lastOrigin: 'c' },
  ]);
  expect(merged.decrypted.listed).toMatchObject([{ origin: 'c' }, { origin: 'a' }]);
});

it('protects the data and funds of a key that only another log shows', async () => {
  const { text } = await concludeFrom(
    use('thief', 'sign'),
    use('api', 'encrypt'),
    use('api', 'sign', { algorithm: 'ES256K' }),
    FREEZE,
  );
  expect(text).toMatch(/controls funds.*keeping its data readable/s);
});

it('doubts the list of owners if records were relabelled at another broker', async () => {
  const { merged } = await concludeFrom(
    use('thief', 're-encrypt', { inputs: { rawCiphertext: true } }),
    use('thief', 'decrypt', ACME),
    FREEZE,
  );
  expect(merged.gaps).toEqual([expect.stringContaining('raw records')]);
});

it('cites the first theft of a data key, and its later use at another broker', async () => {
  const input = { kind: 'ciphertext', bytes: 1, sha256: hash('sha256', '', 'base64url') };
  const reads = ['thief', 'api', 'thief'].map((who) => use(who, 'decrypt', { input }));
  const { merged } = await concludeFrom(use('api', 'generate-data-key', { output: input }), ...reads, FREEZE);
  expect(merged.dataKeys).toMatchObject({ count: 1, listed: [{ origin: 'b', lastOpened: { origin: 'c' } }] });
});

it('does not take an idle broker for an outdated copy', async () => {
  const { text } = await concludeFrom(use('thief', 'decrypt'), FREEZE, UNFREEZE);
  expect(text).not.toContain('the log ends');
});

describe('the extent of the search', () => {
  const searchOf = async (logs, window = {}) =>
    mergeFacts(await assessImpact(logs, { suspects: [THIEF], limit: 1, ...window }, 0), 1).search;
  const copy = (log) => ({ ...log, directory: 'copy' });
  const because = (extent, text) => ({
    extent,
    reasons: expect.arrayContaining([expect.toSatisfy((reason) => String(reason).includes(text))]),
  });

  it('is not complete without the log of a removed member', async () => {
    await using cluster = await spread([manifestWith([]), use('thief', 'sign')], ['a', 'b'], () => 0);
    const since = new Date(cluster.now - 1).toISOString();
    expect(await searchOf([cluster.logs[0]])).toEqual(because('incomplete', 'log of b'));
    expect(await searchOf([cluster.logs[0]], { since })).toEqual(because('uncertain', 'left the cluster'));
  });

  it('is not complete with a copy whose broker went on writing', async () => {
    await using two = await spread([use('thief', 'sign')], ['a', 'b'], () => 0);
    expect(await searchOf([two.logs[0], copy(two.logs[1])])).toEqual(because('incomplete', 'copy of b'));
    await using one = await spread([use('thief', 'decrypt'), FREEZE], ['a'], () => 0);
    expect(await searchOf(one.logs.map(copy))).toEqual(because('uncertain', 'copy of a'));
    expect((await conclude(one.logs.map(copy), THIEF, 1, one.now)).text).not.toMatch(ALL_CLEAR);
  });

  it('is not complete with a copy from a cluster whose build did not record the members', async () => {
    await using one = await spread(
      [{ ...manifestWith([]), detail: {} }, use('thief', 'sign')],
      ['a'],
      () => 0,
    );
    const { log } = one.logs[0];
    async function page(...query) {
      const found = await log.page(...query);
      const entries = found.entries.map((row) => ({ ...row, entry: { ...row.entry, view: { version: 1 } } }));
      return { ...found, entries };
    }
    expect(await searchOf([copy({ origin: 'a', log: { ...log, page } })])).toEqual(
      because('incomplete', 'do not name'),
    );
  });

  it('is not complete if nothing was assessed', () => {
    expect(mergeFacts([], 1).search.extent).toBe('uncertain');
  });
});
