// @module-tag heavy

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import * as fc from 'fast-check';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { writeSnapshot } from '../../broker/server/recovery/snapshots.ts';
import { SETTLE } from '../fakes/approvals/approval-fixture.ts';
import { callerWithKey, RepeatFixture } from '../fakes/key-use/idempotency-fixture.ts';
import { API } from '../fakes/key-use/key-use-fixture.ts';
import { runsOf } from '../fakes/runner/property-runs.ts';

/** A generated secret is handed out once, and nothing stored depends on a secret input. */

const WORKLOADS = `["${SETTLE}", "${API}"]`;
const COSTS = {
  plain: '',
  window: ', limits: [{max: 1000, per: 1h, by: workload}]',
  budget: ', limits: [{max: 1000, per: life, by: rule}]',
};
const OPERATIONS = '[encrypt, decrypt, re-encrypt, generate-data-key, mac, verify-mac]';
const policyText = (): string => `
version: 1
rules:
${Object.entries(COSTS)
  .map(
    ([id, costs]) =>
      `  - {id: ${id}, workloads: ${WORKLOADS}, keys: ["${id}/*"], operations: ${OPERATIONS}${costs}}`,
  )
  .join('\n')}
  - {id: random, workloads: ${WORKLOADS}, operations: [random]${COSTS.budget}}
`;

let origin: RepeatFixture;
beforeAll(async () => {
  // A run that a busy machine delays would differ from its twin: periodic maintenance stores its progress, and a token
  // may be judged slow.
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'performance'] });
  origin = await RepeatFixture.start(policyText);
  for (const rule of Object.keys(COSTS))
    await origin.createKeys({ [`${rule}/box`]: 'A256GCM', [`${rule}/tag`]: 'HS256' });
});
afterAll(async () => {
  await origin.close();
  origin.remove();
});

const step = {
  rule: fc.constantFrom(...Object.keys(COSTS)),
  requestId: fc.constantFrom(Buffer.alloc(0), Buffer.alloc(16, 1), Buffer.alloc(64, 2)),
  workload: fc.constantFrom(SETTLE, API),
  clientKey: fc.constantFrom('first', 'second'),
  restarts: fc.integer({ min: 0, max: 7 }).map((one) => one === 0),
};

async function restarted(broker: RepeatFixture): Promise<RepeatFixture> {
  const next = await broker.restartedAt(policyText);
  await broker.close();
  return next;
}

test('no two responses share a data key or a random value, for any IDs, callers, retries and restarts', async () => {
  const steps = fc.array(
    fc.record({ ...step, isRandom: fc.boolean(), atOnce: fc.integer({ min: 1, max: 3 }) }),
    {
      minLength: 4,
      maxLength: 12,
    },
  );
  await fc.assert(
    fc.property(steps, async (all) => {
      let broker = await origin.restartedAt(policyText);
      const secrets: string[] = [];
      for (const { rule, requestId, workload, clientKey, restarts, isRandom, atOnce } of all) {
        if (restarts) broker = await restarted(broker);
        const as = callerWithKey(workload, clientKey);
        const send = async () =>
          isRandom
            ? (await broker.call('GenerateRandom', { length: 32, requestId }, { as })).random
            : (await broker.call('GenerateDataKey', { key: `${rule}/box`, requestId }, { as })).plaintext;
        for (const secret of await Promise.all(Array.from({ length: atOnce }, send)))
          secrets.push(Buffer.from(secret).toString('hex'));
      }
      await broker.close();
      expect(new Set(secrets).size).toBe(secrets.length);
    }),
    { numRuns: runsOf(100) },
  );
});

/** The fields and columns that hold a time, or the digest of a ciphertext that the broker returned. */
const TIMES = new Set(['latencyMicros', 'micros', 'start_ms', 'last_ms', 'slice', 'until', 'at']);
function comparable(value: unknown): string {
  return JSON.stringify(value, function (name, field) {
    if (TIMES.has(name)) return undefined;
    if (name === 'sha256' && this.kind === 'ciphertext') return undefined;
    // Either of the two tokens may serve a request. The other confirms the result only if it is free.
    if (name === 'attempts') return [...new Set(field.map(({ outcome }) => outcome))];
    return field;
  });
}

function rowsIn(file: string) {
  using db = new DatabaseSync(file, { readOnly: true });
  const tables = db.prepare("SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name").all();
  // A window's usage falls into slices by its time, so compare the sums.
  const query = (name) =>
    name === 'usage'
      ? 'SELECT counter, subject, per_ms, sum(amount) FROM usage GROUP BY 1, 2, 3'
      : `SELECT * FROM "${name}"`;
  return tables.map(({ name }) => [name, comparable(db.prepare(query(name)).all())]);
}

/** Uses `secret` as each kind of secret input, and returns all that the broker stored. */
async function storedAfter(steps, secret: Uint8Array) {
  let broker = await origin.restartedAt(policyText);
  for (const [i, { method, rule, requestId: id, workload, clientKey, restarts }] of steps.entries()) {
    if (restarts) broker = await restarted(broker);
    const as = callerWithKey(workload, clientKey);
    const requestId = id.map((byte) => byte + 2 * i);
    const box = { key: `${rule}/box`, associatedData: secret };
    const tag = { key: `${rule}/tag`, message: secret, mac: Buffer.alloc(32) };
    const { ciphertext } = await broker.call('Encrypt', { ...box, plaintext: secret }, { as });
    const request = { ...(method.endsWith('Mac') ? tag : box), plaintext: secret, ciphertext, requestId };
    await broker.call(method, request, { as });
    await broker.call(method, request, { as });
  }
  await writeSnapshot(broker.store, join(broker.directory, 'backup.db'));
  await broker.close();
  const databases = readdirSync(broker.directory).filter((name) => name.endsWith('.db'));
  expect(databases).toEqual(['backup.db', 'limits.db', 'state.db']);
  return {
    log: broker.log.uses.map(comparable),
    databases: databases.map((name) => rowsIn(join(broker.directory, name))),
  };
}

test('two secret inputs of one length leave the same log, state and backup', async () => {
  const method = fc.constantFrom('Encrypt', 'Decrypt', 'ReEncrypt', 'GenerateDataKey', 'Mac', 'VerifyMac');
  const steps = fc.array(fc.record({ ...step, method }), { minLength: 4, maxLength: 10 });
  const secrets = fc.array(fc.tuple(fc.nat(255), fc.integer({ min: 1, max: 255 })), {
    minLength: 1,
    maxLength: 32,
  });
  await fc.assert(
    fc.property(steps, secrets, async (all, bytes) => {
      const one = await storedAfter(
        all,
        Uint8Array.from(bytes, ([byte]) => byte),
      );
      const other = await storedAfter(
        all,
        Uint8Array.from(bytes, ([byte, change]) => byte ^ change),
      );
      expect(other).toEqual(one);
    }),
    { numRuns: runsOf(100) },
  );
});
