import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { FakeClock } from '../../../test/fakes/audit/fake-clock.ts';
import { FakeStorage } from '../../../test/fakes/audit/fake-storage.ts';
import { Failure } from '../../common/errors/failure.ts';
import { auditedChange } from '../entry/audited-change.ts';
import { openAuditLog, type Sequencer } from '../sequencer.ts';
import { countRequests } from './request-counts.ts';

const subject = 'spiffe://example.org/job';
const DENIAL = { kind: 'key-use', subject, operation: 'sign', key: 'a', decision: 'deny' } as const;
let clock: FakeClock;
let log: Sequencer;

beforeEach(async () => {
  clock = new FakeClock();
  const limits = { kindsPerSubject: 3, quotaBytesPerHour: 8192 };
  const storage = new FakeStorage();
  log = await openAuditLog({ storage, clock, origin: 'log.example', indexPath: ':memory:', limits });
});
afterEach(() => log.close());

async function refuse(times: number, reason = 'POLICY_DENIED', key = 'a'): Promise<void> {
  for (let i = 0; i < times; i++) await log.appendRefusal({ ...DENIAL, reason, key });
}

async function denied(filter = {}, by = []): Promise<number> {
  await log.flushRefusals();
  const { groups } = await countRequests(log.reader.queries(), filter, by);
  return groups.reduce((sum, group) => sum + group.denied, 0);
}

function nextSecond(): string {
  clock.advance(1000);
  return new Date(clock.now()).toISOString();
}

it.each([0, 16])('counts repeats at once, but no waits or failures, by %i dimensions', async (length) => {
  const by = Array.from({ length }, (_, i) => `encryption:${i}`);
  await refuse(4);
  await refuse(3, 'APPROVAL_REQUIRED');
  await refuse(2, 'BUSY');
  expect(await denied({}, by)).toBe(4);
  await refuse(2);
  expect(await denied({}, by)).toBe(6);
  clock.advance(120_000);
  expect(await denied({}, by)).toBe(6);
});

it('counts repeats in the period in which they happened, not in the one in which they were written', async () => {
  await refuse(1);
  const since = nextSecond();
  await refuse(3);
  const until = nextSecond();
  nextSecond();
  expect(await denied({ since, until })).toBe(3);
  expect(await denied({ until: since })).toBe(1);
  expect(await denied({ since: until })).toBe(0);
});

it('tells the reasons apart in a sweep of more keys than get an entry', async () => {
  for (const key of 'abcdefgh') await refuse(1, 'POLICY_DENIED', key);
  await refuse(5, 'APPROVAL_REQUIRED');
  await refuse(2, 'RATE_LIMITED');
  expect(await denied()).toBe(10);
  expect(await denied({ reason: 'POLICY_DENIED' })).toBe(8);
});

it("a reader that polls during a flood neither floods the log nor uses up the caller's quota", async () => {
  for (let i = 0; i < 200; i++) {
    await refuse(1);
    await log.flushRefusals();
  }
  expect(log.size).toBeLessThan(40);
  expect(log.isOverQuota(subject)).toBe(false);
  clock.advance(60_000);
  await log.append({ kind: 'log', subject: 'lastmile', operation: 'test', decision: 'allow' });
  expect(await denied()).toBe(200);
});

it('answers no denial after the last counts were written', async () => {
  const closing = log.close();
  await expect(refuse(1)).rejects.toThrow('closed');
  await closing;
});

it('says so if it could not read the repeats', async () => {
  await refuse(2);
  await log.flushRefusals();
  const queries = log.reader.queries();
  const onlyCounts = {
    count: queries.count.bind(queries),
    page: () => Promise.reject(new Failure('POLICY_DENIED', 'no role')),
  };
  expect((await countRequests(onlyCounts, {}, [])).shortfall).toContain('Audit.Query');
  expect((await countRequests(queries, {}, [], { maxSummaries: 0 })).shortfall).toContain('too many');
});

describe('a change with two entries', () => {
  const CHANGE = { kind: 'method', subject, operation: 'Admin.CreateKey', decision: 'allow' } as const;
  const change = (key: string, run = () => undefined) =>
    auditedChange(log, { ...CHANGE, key }, run).catch(() => undefined);
  const crash = (key: string) =>
    log.append({ ...CHANGE, key, performed: 'unknown', detail: { stage: 'begun' } });
  async function counted(filter, by) {
    const { groups } = await countRequests(log.reader.queries(), { workload: subject, ...filter }, by);
    return groups
      .map(({ values, count, requests, allowed }) => [values.join(), count, requests, allowed])
      .sort();
  }

  it('is one request, whether it succeeds, fails or has no outcome', async () => {
    await change('made');
    await change('failed', () => {
      throw new Failure('INTERNAL', 'no', { performed: 'unknown' });
    });
    await crash('lost');
    await log.append({ ...CHANGE, operation: 'Audit.Query', key: 'lost', performed: 'yes' });
    expect(await counted({ operation: CHANGE.operation }, [])).toEqual([['', 5, 3, 3]]);
    expect(await counted({}, ['key'])).toEqual([
      ['failed', 2, 1, 1],
      ['lost', 2, 2, 2],
      ['made', 2, 1, 1],
    ]);
  });

  it('counts if a filter matches only one of its entries, and groups by its outcome', async () => {
    await change('a');
    await change('b');
    for (const performed of ['yes', 'unknown']) {
      expect(await counted({ performed }, [])).toEqual([['', 2, 2, 2]]);
    }
    expect(await counted({}, ['performed'])).toEqual([
      ['unknown', 2, 0, 0],
      ['yes', 2, 2, 2],
    ]);
  });

  it('pairs one outcome with only one of two attempts', async () => {
    await crash('a');
    await change('a');
    expect(await counted({}, [])).toEqual([['', 3, 2, 2]]);
  });

  it('counts in the hour in which it ended', async () => {
    await change('slow', () => clock.advance(3_600_000));
    expect((await counted({}, ['hour'])).map((row) => row[2])).toEqual([0, 1]);
  });

  it('needs no more dimensions than a broker accepts', async () => {
    await change('a');
    const queries = log.reader.queries();
    const count = vi.spyOn(queries, 'count');
    const by = Array.from({ length: 16 }, (_, i) => `encryption:${i}` as const);
    expect((await countRequests(queries, { key: 'a' }, by)).groups).toMatchObject([{ count: 2, allowed: 1 }]);
    expect(
      count.mock.calls.map(([, names]) => names.filter((name) => name !== 'decision').length),
    ).not.toContain(17);
  });
});
