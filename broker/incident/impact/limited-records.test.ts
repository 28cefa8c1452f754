// @module-tag heavy

import { hash } from 'node:crypto';
import { expect, it, onTestFinished } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { mergedLog } from '../../audit/query/multi-log.ts';
import { impact as impactView } from '../../console/views/impact.ts';
import { plainText } from '../../evidence/document/builders.ts';
import { renderMarkdown } from '../../evidence/document/markdown.ts';
import { conclusionOf } from '../../evidence/impact/conclusion.ts';
import { RECORD_TITLES } from '../../evidence/impact/record-harm.ts';
import { gatherIncident } from '../../evidence/reports/incident.ts';
import { incidentDocument } from '../../evidence/reports/incident-document.ts';
import { mergeFacts } from './assessment.ts';
import { assessImpact } from './impact.ts';

const key = 'accounts/recovery';
const sealed = (user) => ({ kind: 'ciphertext', bytes: 1, sha256: hash('sha256', user, 'base64url') });
const owners = ({ listed }) => listed.map(({ owner }) => owner?.user).sort();

/** Brokers that share counters and take requests in turn. `isOld` writes entries without `maxDecryptions`. */
async function cluster(size: number, isOld = false) {
  const fixtures = Array.from({ length: size }, () => new AuditLogFixture());
  for (const fixture of fixtures) onTestFinished(() => fixture.close());
  const logs = await Promise.all(fixtures.map((fixture) => fixture.open()));
  const policy = { max: 3, epoch: 1 };
  const used = new Map<string, number>();
  let turn = 0;
  const append = (who, more) => {
    for (const { clock } of fixtures) clock.advance(1);
    const draft = draftOf(who, {
      key,
      version: 1,
      performed: 'yes',
      policy: JSON.stringify(policy),
      ...more,
    });
    return logs[turn++ % size].append(draft);
  };
  const left = (user) => policy.max - (used.get(`${policy.epoch} ${user}`) ?? 0);
  const named = logs.map((log, i) => ({ origin: `log${i}`, log: log.reader.queries() }));
  return {
    named,
    now: () => fixtures[0].clock.now(),
    policy,
    left,
    append,
    escrow: (who, user) =>
      append(who, {
        operation: 'encrypt',
        output: sealed(user),
        inputs: { encryption: { user }, ...(!isOld && { maxDecryptions: policy.max }) },
      }),
    async guess(who, user, times = 1, isRight = false) {
      const request = { operation: 'decrypt', input: sealed(user) };
      for (let i = 0; i < times; i++) {
        if (left(user) <= 0) {
          await append(who, { ...request, decision: 'deny', performed: 'no', reason: 'RATE_LIMITED' });
          continue;
        }
        used.set(`${policy.epoch} ${user}`, policy.max - left(user) + 1);
        const inputs = {
          encryption: { user: isRight ? user : 'invented' },
          guesses: [`/decryptions/${policy.epoch}/${key}`],
          ...(!isOld && { maxDecryptions: policy.max, attemptsLeft: left(user) }),
        };
        const outcome = isRight ? {} : { performed: 'unknown', reason: 'CIPHERTEXT_REJECTED' };
        await append(who, { ...request, inputs, ...outcome });
      }
    },
    async impact(more = {}, read = size, queries = 1) {
      const suspects = [{ kind: 'workload', name: 'spiffe://example.org/thief' }] as const;
      const query = { suspects, limit: 50, ...more };
      const facts = await assessImpact(named.slice(0, read), query, fixtures[0].clock.now());
      return mergeFacts(Array(queries).fill(facts).flat(), query.limit);
    },
  };
}

it.each([false, true])(
  'reports wrong guesses as locked records, not as a disclosure (old log: %s)',
  async (isOld) => {
    const { escrow, guess, impact } = await cluster(2, isOld);
    for (const user of ['a', 'b']) {
      await escrow('service', user);
      await guess('thief', user, 3);
    }
    await guess('service', 'a', 1, true);
    const report = await impact();
    expect(report).toMatchObject({ uses: 6, keys: [], unknown: { count: 0 }, decrypted: { count: 0 } });
    expect(owners(report.records.locked)).toEqual(['a', 'b']);
    expect(plainText(conclusionOf(report))).toContain('2 records are locked');
    expect((await impact({ limit: 1 })).records.locked).toMatchObject({
      count: 2,
      listed: [{ attempts: 3 }],
    });
  },
);

it('lists a timeout, but no rejected ciphertext, as an unknown outcome', async () => {
  const { append, guess, impact } = await cluster(1);
  await guess('thief', 'a');
  const timeout = { operation: 'decrypt', performed: 'unknown', reason: 'DEADLINE_EXCEEDED' };
  const first = await append('thief', timeout);
  await guess('thief', 'a');
  const second = await append('thief', timeout);
  expect((await impact()).unknown.listed.map(({ leaf }) => leaf)).toEqual([
    second.leafIndex,
    first.leafIndex,
  ]);
});

it.each([1, 2, 3, 4, 5, 6])('agrees with the counters, in one log and in three (seed %i)', async (seed) => {
  for (const size of [1, 3]) {
    const { escrow, guess, impact, left } = await cluster(size);
    const users = [...'abcdefgh'];
    for (const user of users) await escrow('service', user);
    const attacked = new Set<string>();
    for (const byte of hash('sha1', `${seed}`, 'buffer')) {
      const user = users[byte % 8];
      const isThief = byte > 100;
      if (isThief && left(user) > 0) attacked.add(user);
      await guess(isThief ? 'thief' : 'service', user, 1, !isThief);
    }
    const { locked, weakened, undetermined } = (await impact()).records;
    expect(owners(locked)).toEqual(users.filter((user) => attacked.has(user) && left(user) === 0));
    expect(owners(weakened)).toEqual(users.filter((user) => attacked.has(user) && left(user) > 0));
    for (const { owner, attemptsLeft } of weakened.listed) expect(attemptsLeft).toBe(left(owner?.['user']));
    expect(undetermined.count).toBe(0);
  }
});

it('counts a record once if several queries find it, also beyond the limit', async () => {
  const { escrow, guess, impact } = await cluster(1);
  for (const user of 'abc') {
    await escrow('thief', user);
    await guess('thief', user, 3);
  }
  expect((await impact({ limit: 1 }, 1, 2)).records).toMatchObject({
    locked: { count: 3 },
    forged: { count: 3 },
  });
});

it('says that a record may be locked if no entry shows the limit', async () => {
  const { guess, impact } = await cluster(1, true);
  await guess('thief', 'a', 3);
  expect(plainText(conclusionOf(await impact()))).toContain('1 record may be locked');
});

it("uses the broker's count if some attempts are in a log that was not read", async () => {
  const { guess, impact } = await cluster(2);
  await guess('thief', 'a', 3);
  expect((await impact({}, 1)).records.locked.count).toBe(1);
});

it.each([{ epoch: 2 }, { max: 9 }])(
  'no longer lists a record as locked once %j has reopened it',
  async (change) => {
    const { guess, impact, policy } = await cluster(2);
    await guess('thief', 'a', 4);
    Object.assign(policy, change);
    await guess('service', 'a', 1, true);
    const status = 'epoch' in change ? 'reopened' : 'weakened';
    expect((await impact()).records).toMatchObject({ locked: { count: 0 }, [status]: { count: 1 } });
  },
);

it('finds a locked record behind many decryptions under a policy without the limit', async () => {
  const { append, guess, impact } = await cluster(1);
  await guess('thief', 'a', 3);
  for (let i = 0; i < 60; i++)
    await append('thief', { operation: 'decrypt', policy: 'other', input: sealed('x') });
  expect((await impact()).records.locked.count).toBe(1);
});

it('reports a gap if there are more attempts than it may examine', async () => {
  const { guess, impact } = await cluster(1);
  await guess('thief', 'a', 3);
  expect((await impact({ examine: 2 })).gaps.join()).toContain('2 of 3 attempts');
});

it.each([false, true])(
  "lists only the thief's guess-limited ciphertexts as forged (old log: %s)",
  async (isOld) => {
    const { append, escrow, guess, impact } = await cluster(3, isOld);
    await escrow('service', 'a');
    await escrow('thief', 'b');
    if (isOld) await guess('service', 'a', 1, true);
    await append('thief', { operation: 'encrypt', key: 'payments/data', output: sealed('x') });
    expect(owners((await impact()).records.forged)).toEqual(['b']);
    expect((await impact({ suspects: [{ kind: 'key', name: key }] })).records.forged.count).toBe(0);
  },
);

it('the console and the incident report each name a locked and a forged record in one table', async () => {
  const { append, escrow, guess, named, now } = await cluster(2);
  const workload = 'spiffe://example.org/thief';
  await escrow('service', 'victim');
  await guess('thief', 'victim', 3);
  await escrow('thief', 'planted');
  const detail = { what: 'workload', whom: workload, why: 'INC-1' };
  await append('operator', { kind: 'freeze', operation: 'Admin.Freeze', key: undefined, detail });
  const period = { since: new Date(0).toISOString(), until: new Date(now() + 1).toISOString() };
  for (const document of [
    await impactView({ log: mergedLog(named), period, params: new URLSearchParams({ workload }) }),
    incidentDocument(await gatherIncident(named, { reference: 'INC-1' }, now())),
  ]) {
    const text = renderMarkdown(document);
    const tablesAfter = (title) =>
      text
        .split(title)
        .slice(1)
        .map((rest) => /(\n\|.*)+/.exec(rest)?.[0]);
    expect(tablesAfter(RECORD_TITLES.locked)).toEqual([expect.stringContaining('victim')]);
    expect(tablesAfter(RECORD_TITLES.forged)).toEqual([expect.stringContaining('planted')]);
    expect(text).not.toContain('disclosed plaintext');
  }
});
