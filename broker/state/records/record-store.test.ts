import { afterEach, beforeEach, expect, test } from 'vitest';
import { StateStore } from '../sqlite/database.ts';
import {
  NAMESPACES,
  OBJECT_CLAIMS,
  RENEWAL_RETRIES,
  RENEWALS,
  RUN_ACTORS,
  WAITING_JOBS,
} from './namespaces.ts';
import { RecordStore } from './record-store.ts';

const DAY = 86_400_000;
const LINE = { workload: 'w', firstKey: 'a'.repeat(64) };
const ATTEMPT = { newKey: 'b', at: 5, keptUntil: 9 * DAY };
const RENEWAL = { ...ATTEMPT, oldKey: LINE.firstKey };
const OBJECT = { serial: 's', ckaId: '01', label: undefined };

let store: StateStore;
let records: RecordStore;

beforeEach(() => {
  store = new StateStore(':memory:');
  records = new RecordStore(store);
});
afterEach(() => store.close());

test('no namespace shares a prefix or lies inside another, except for two whose parents have only digests there', () => {
  const prefixes = NAMESPACES.map(({ prefix }) => prefix);
  expect(new Set(prefixes).size).toBe(prefixes.length);
  expect(prefixes.filter((prefix) => prefix.includes('/'))).toEqual(['renewal/retries', 'object/losses']);
});

test('a scope lists only its own records', async () => {
  for (const approvalId of ['1', '10', '1-'])
    await records.insert(WAITING_JOBS.asked, { approvalId, job: `of ${approvalId}`, notAfter: 7 });
  await records.claim(RENEWALS, { ...LINE, ...RENEWAL });
  await records.claim(RENEWAL_RETRIES, { ...LINE, ...ATTEMPT });
  expect(records.list(WAITING_JOBS.asked, { approvalId: '1' })).toEqual([{ job: 'of 1', notAfter: 7 }]);
  expect(records.list(WAITING_JOBS.cancelled, { approvalId: '1' })).toEqual([]);
  expect(records.list(RENEWALS, LINE)).toEqual([RENEWAL]);
  expect(records.list(RENEWAL_RETRIES, LINE)).toEqual([ATTEMPT]);
});

test('an account has one record, whatever the order of its claims', async () => {
  const insert = (claims) => records.insert(RUN_ACTORS.run_id, { runId: '1', issuer: 'ci', claims });
  expect(await insert({ b: '', a: '', 9: '', 10: '' })).toBe(true);
  expect(await insert({ a: '', b: '', 9: '', 10: '' })).toBe(false);
  const holder = '{"claims":{"10":"","9":"","a":"","b":""},"issuer":"ci"}';
  expect(store.sql('SELECT holder FROM bearer').all()).toEqual([{ holder }]);
});

test('the first claim wins, and repeating it returns the stored record', async () => {
  const claim = (changes) => records.claim(RENEWALS, { ...LINE, ...RENEWAL, ...changes });
  await claim({});
  expect(await claim({ newKey: 'c' })).toBeUndefined();
  expect((await claim({ at: 6 }))?.value).toEqual(RENEWAL);
});

test('pruning removes an expired record, and keeps unexpired and permanent ones', async () => {
  const job = { approvalId: '1', job: 'j', notAfter: DAY };
  await records.insert(WAITING_JOBS.asked, job);
  await records.claim(OBJECT_CLAIMS, { ...OBJECT, purpose: 'import' });
  await records.claim(RENEWALS, { ...LINE, ...RENEWAL });
  await records.claim(RENEWAL_RETRIES, { ...LINE, ...ATTEMPT }, 2 * DAY);
  expect(records.get(WAITING_JOBS.asked, job)).toBeUndefined();
  expect(records.list(RENEWALS, LINE)).toEqual([RENEWAL]);
  expect(records.get(OBJECT_CLAIMS, OBJECT)).toEqual({ purpose: 'import' });
});
