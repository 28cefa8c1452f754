import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { joinSums } from '../../audit/publish/pruned-sums.ts';
import { PrunedSummary } from '../../audit/retention/pruned-summary.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { sha256Text } from '../algorithms.ts';
import { SharedUses } from '../cluster/shared-uses.ts';
import { exposedDataKeysOf } from './exposed-data-keys.ts';
import { type Outstanding, outstandingOf, partOfOutstanding } from './outstanding-ciphertexts.ts';

const KEY = 'app/box';
const { signal } = new AbortController();
let fixture: AuditLogFixture;
let log: Sequencer;
beforeEach(async () => {
  fixture = new AuditLogFixture();
  log = await fixture.open();
});
afterEach(() => fixture.close());

const digestOf = (text: string) => ({
  kind: 'ciphertext' as const,
  bytes: text.length,
  sha256: sha256Text(Buffer.from(text)),
});
const made = (ciphertext: string, version = 1, workload = 'api', operation = 'encrypt') =>
  log.append(
    draftOf(workload, { key: KEY, version, operation, performed: 'yes', output: digestOf(ciphertext) }),
  );
const anew = (from: string, to: string, [pinned, version] = [1, 2]) =>
  log.append(
    draftOf('mover', {
      key: KEY,
      version,
      operation: 're-encrypt',
      performed: 'yes',
      input: digestOf(from),
      output: digestOf(to),
      inputs: { pinned },
    }),
  );
const count = (version: number, maxHeld?: number): Promise<Outstanding> =>
  outstandingOf(log.reader, { name: KEY, version, purpose: 'encrypt' }, signal, maxHeld);

it('counts ciphertexts not yet re-encrypted by workload, with the latest timestamp', async () => {
  for (const name of ['a', 'b', 'c']) await made(name);
  await made('wrapped', 1, 'files', 'generate-data-key');
  fixture.clock.advance(60_000);
  await made('d');
  await made('of the next', 2);
  await log.append(
    draftOf('api', { key: 'app/other', version: 1, operation: 'encrypt', output: digestOf('e') }),
  );
  await log.append(draftOf('api', { key: KEY, version: 1, operation: 'decrypt', input: digestOf('a') }));
  await anew('a', 'a2');
  // Decrypted, but the new encryption failed.
  await log.append(
    draftOf('mover', {
      key: KEY,
      version: 2,
      operation: 're-encrypt',
      performed: 'unknown',
      reason: 'TOKEN_UNREACHABLE',
      input: digestOf('b'),
      inputs: { pinned: 1 },
    }),
  );
  await log.publish();
  expect(await count(1)).toEqual({
    total: 4,
    byWorkload: [
      { workload: 'spiffe://example.org/api', ciphertexts: 3, lastAt: '2026-03-01T12:01:00.000Z' },
      { workload: 'spiffe://example.org/files', ciphertexts: 1, lastAt: '2026-03-01T12:00:00.000Z' },
    ],
  });
  expect(await count(2)).toMatchObject({ total: 2 });
  // A re-encrypted ciphertext is outstanding under its new version until it is re-encrypted again.
  await anew('a2', 'a3', [2, 3]);
  expect([(await count(2)).total, (await count(3)).total]).toEqual([1, 1]);
});

it("counts a key version's remaining ciphertexts exactly, even with more re-encryptions than it can track in memory", async () => {
  const names = Array.from({ length: 1500 }, (_, i) => `ciphertext ${i}`);
  await Promise.all(names.map((name) => made(name)));
  await Promise.all(names.slice(7).map((name) => anew(name, `${name} anew`)));
  await log.publish();
  expect((await count(1, 300)).total).toBe(7);
  expect((await count(2, 300)).total).toBe(1493);
});

it('counts ciphertexts that still need re-encryption for at most 1000 workloads, and sums the rest in one row', async () => {
  await Promise.all(Array.from({ length: 1003 }, (_, i) => made(`of ${i}`, 1, `pod-${i}`)));
  const { total, byWorkload } = await count(1);
  expect([total, byWorkload.length, byWorkload[0]]).toMatchObject([
    1003,
    1001,
    { workload: '', ciphertexts: 3 },
  ]);
});

it('reports no ciphertexts for a signing key', async () => {
  expect(await outstandingOf(log.reader, { name: KEY, version: 1, purpose: 'sign' }, signal)).toEqual({
    total: 0,
    byWorkload: [],
  });
});

const discard = (ciphertext: string, pinned: number) =>
  log.append(
    draftOf('mover', {
      key: KEY,
      version: pinned,
      operation: 're-encrypt',
      performed: 'yes',
      input: digestOf(ciphertext),
      inputs: { pinned },
      detail: { discarded: true },
    }),
  );
const exposed = (version: number, maxHeld?: number) =>
  exposedDataKeysOf(log.reader, { name: KEY, version, isRsa: false }, signal, maxHeld);

it('counts a rewrapped data key as exposed by each version that it left, until it is discarded', async () => {
  for (const name of ['a', 'b', 'c']) await made(name, 1, 'files', 'generate-data-key');
  await made('field');
  await anew('field', 'field2');
  await anew('a', 'never stored');
  await anew('a', 'a2');
  await anew('a2', 'a3', [2, 3]);
  await anew('b', 'b2');
  expect([await exposed(1), await exposed(2), await exposed(3), (await count(1)).total]).toEqual([
    2, 1, 0, 1,
  ]);
  await discard('a3', 3);
  await discard('c', 1);
  expect([await exposed(1), await exposed(2), (await count(1)).total, (await count(3)).total]).toEqual([
    1, 0, 0, 0,
  ]);
  await discard('b2', 2);
  expect(await exposed(1)).toBe(0);
});

it('never undercounts exposed data keys if their origin is unknown or memory runs out', async () => {
  const wrappedKey = 'k'.repeat(4 + 7 + KEY.length + 12 + 32 + 16);
  await anew(wrappedKey, 'moved');
  await anew('too short for a data key', 'moved too');
  expect(await exposed(1)).toBe(1);
  await discard('moved', 2);
  for (const name of ['a', 'b', 'c']) await made(name, 1, 'files', 'generate-data-key');
  for (const name of ['a', 'b', 'c']) await anew(name, `${name}2`);
  expect([await exposed(1), await exposed(1, 1)]).toEqual([3, 3]);
});

describe('a shared data key', () => {
  const VERSION = { name: KEY, version: 1, purpose: 'encrypt', spec: { type: 'aes' }, provenance: 'created' };
  const generated = draftOf('files', {
    key: KEY,
    version: 1,
    operation: 'generate-data-key',
    performed: 'yes',
    output: digestOf('shared'),
    detail: { shared: true },
  });
  const STAYS = { total: 1, shared: 1, byWorkload: [{ workload: '(shared data keys)', ciphertexts: 1 }] };

  it('stays in the count after a rewrap or a discard', async () => {
    await log.append(generated);
    await made('field');
    expect(await count(1)).toMatchObject({ total: 2, shared: 1 });
    await anew('field', 'field2');
    await anew('shared', 'first copy');
    await discard('shared', 1);
    expect(await count(1)).toMatchObject(STAYS);
    expect(await count(2)).not.toHaveProperty('shared');
  });

  it('stays in the count after its entry is pruned', async () => {
    const summary = new PrunedSummary(undefined);
    summary.add({ ...generated, time: '2026-01-01T00:00:00.000Z' }, Buffer.alloc(0));
    log.reader.inherit(joinSums(summary.sums(), { uses: [], ciphertexts: {} }));
    await anew('shared', 'first copy');
    expect(await outstandingOf(log.reader, VERSION, signal)).toMatchObject(STAYS);
    expect(await partOfOutstanding(log.reader, VERSION, signal)).toMatchObject({ shared: { count: 1 } });
  });

  it('stays in the count of a cluster', async () => {
    await log.append(generated);
    const answers = {};
    const peers = {
      answer: ({ name }, respond) => Object.assign(answers, { [name]: respond }),
      query: async (question, query) =>
        new Map([
          ['a', question.answer.parse(await answers.outstanding(question.query.parse(query), signal))],
        ]),
    };
    const former = { list: async () => [], totals: () => [] };
    new SharedUses(peers, {}, log.reader, former);
    const asker = { ...peers, answer: () => undefined };
    const rewrap = {
      operation: 're-encrypt',
      version: 2,
      inputs: { pinned: 1 },
      input: generated.output,
      output: digestOf('copy'),
    };
    const ownLog = { queryPage: async () => ({ entries: [{ entry: rewrap }] }) };
    expect(await new SharedUses(asker, {}, ownLog, former).outstanding(VERSION, signal)).toMatchObject(STAYS);
  });

  it('is exposed until each rewrapped copy is discarded', async () => {
    await log.append(generated);
    await anew('shared', 'first copy');
    await anew('shared', 'second copy');
    await discard('shared', 1);
    await discard('first copy', 2);
    expect(await exposed(1)).toBe(1);
    await discard('second copy', 2);
    expect(await exposed(1)).toBe(0);
  });
});
