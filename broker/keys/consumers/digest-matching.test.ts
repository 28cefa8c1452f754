import * as fc from 'fast-check';
import { expect, it, vi } from 'vitest';
import { sha256Text } from '../algorithms.ts';
import { SharedUses } from '../cluster/shared-uses.ts';
import { outstandingAcross } from './digest-matching.ts';
import { DigestPages } from './digest-pages.ts';
import { partOfOutstanding } from './outstanding-ciphertexts.ts';

const VERSION = { name: 'box', version: 1, purpose: 'encrypt' };
const TIME = '2030-01-01T00:00:00.000Z';
const { signal } = new AbortController();
const digestOf = (id) => ({ sha256: sha256Text(Buffer.from(String(id))) });
const made = (id) => ({ operation: 'encrypt', subject: 'api', time: TIME, version: 1, output: digestOf(id) });
const rewrapped = (id) => ({
  ...made(`${id} again`),
  operation: 're-encrypt',
  version: 2,
  input: digestOf(id),
  inputs: { pinned: 1 },
});

class Log {
  entries = [];
  pruned = undefined;
  scans = 0;
  constructor(origin) {
    this.origin = origin;
  }
  get size() {
    return this.entries.length;
  }
  prunedCiphertexts = () => this.pruned;
  async queryPage({ before }) {
    this.scans++;
    const entries = this.entries.slice(0, before).reverse();
    return { entries: entries.map((entry) => ({ entry })) };
  }
}

/** A record is the member that created it, followed by those that rewrapped it. */
function logsOf(records: number[][]) {
  const logs = ['a', 'b', 'c'].map((origin) => new Log(origin));
  for (const [id, [maker, ...movers]] of records.entries()) {
    logs[maker].entries.push(made(id));
    for (const mover of movers) logs[mover].entries.push(rewrapped(id));
  }
  return logs;
}

/** Counts at the first member. The `former` ones have final logs. */
async function count([own, ...others], { former = '', beforePage = (_peers) => undefined } = {}) {
  const peers = new Map();
  const totals = [];
  for (const log of others) {
    if (former.includes(log.origin)) {
      const outstanding = await partOfOutstanding(log, VERSION, signal);
      totals.push(JSON.stringify({ uses: [], outstanding, exposed: 0 }));
    } else {
      const answerers = peers.getOrInsert(log.origin, {});
      new SharedUses(
        { answer: ({ name }, respond) => Object.assign(answerers, { [name]: respond }) },
        {},
        log,
      );
    }
  }
  async function query(topic, question, { only }) {
    if (topic.name === 'digests') beforePage(peers);
    const answers = new Map();
    for (const [origin, answerers] of peers) {
      if (only?.includes(origin) === false) continue;
      const answer = await answerers[topic.name](topic.query.parse(question), signal);
      answers.set(origin, topic.answer.parse(JSON.parse(JSON.stringify(answer))));
    }
    return answers;
  }
  const uses = new SharedUses({ answer: () => undefined, query }, {}, own, {
    list: async () => [],
    totals: () => totals,
  });
  return await uses.outstanding(VERSION, signal);
}

const records = (minLength: number) =>
  fc.array(fc.array(fc.nat(2), { minLength, maxLength: 4 }), { maxLength: 16, size: 'max' });
const remaining = (all: number[][]) => all.filter((record) => record.length === 1).length;
const times = (length: number, record: number[]) => Array.from({ length }, () => record);

it('counts exactly the ciphertexts that no member has rewrapped', () =>
  fc.assert(
    fc.property(records(1), async (all) => {
      expect((await count(logsOf(all))).total).toBe(remaining(all));
    }),
  ));

it.each([{ former: 'c' }])('reaches zero if one log gives only sums: %j', (members) =>
  fc.assert(
    fc.property(records(2), async (all) => {
      expect((await count(logsOf(all), members)).total).toBe(0);
    }),
  ),
);

it.each([{ former: 'c' }, { former: 'bc' }])('is never too low beside %j', (members) =>
  fc.assert(
    fc.property(records(2), fc.nat(2), async (all, maker) => {
      expect((await count(logsOf([...all, [maker]]), members)).total).toBeGreaterThan(0);
    }),
  ),
);

it.each([
  ['two former members rewrapped the same ciphertext', 'bc', [...times(4, [0, 1]), [0, 1, 2]]],
  ['a job ran again at a former member', 'c', [...times(200, [0, 1, 2]), [0, 2]]],
])('reaches zero if %s', async (_, former, all) => {
  expect((await count(logsOf(all), { former })).total).toBe(0);
});

it('gives an upper bound if a former member repeated too many rewraps to find them', async () => {
  const logs = logsOf([...times(300, [0, 1]), ...times(20, [0, 1, 2]), [0, 2]]);
  expect(await count(logs, { former: 'c' })).toMatchObject({ total: 1, movedElsewhere: 21 });
});

it.each([
  [1000, 1],
  [80, 3],
])(
  'aligns the pages of unequal logs, and holding %i rows scans each at most %i times',
  async (heldRows, scans) => {
    const logs = logsOf([...times(150, [0, 1, 0]), ...times(30, [1]), ...times(9, [2, 0, 1]), [2]]);
    const counted = await Array.fromAsync(logs, async (log) => {
      const pages = new DigestPages(log, { pageRows: 7, heldRows });
      const part = await partOfOutstanding(log, VERSION, signal);
      log.scans = 0;
      return { part, readPage: vi.fn((from) => pages.page({ ...VERSION, logSize: log.size, from }, signal)) };
    });
    expect((await outstandingAcross(counted)).byWorkload).toEqual([
      { workload: 'api', ciphertexts: 31, lastAt: TIME },
    ]);
    expect(counted[1].readPage.mock.calls.length).toBeGreaterThan(20);
    expect(Math.max(...logs.map((log) => log.scans))).toBe(scans);
  },
);

it('keeps shared data keys in the count', async () => {
  const logs = logsOf([[1, 0, 2]]);
  logs[1].entries[0] = { ...made(0), operation: 'generate-data-key', detail: { shared: true } };
  expect(await count(logs)).toMatchObject({ total: 1, shared: 1 });
});

it('counts pruned entries, even those that are pruned during the count', async () => {
  const logs = logsOf([[0, 2], [1]]);
  logs[0].pruned = { count: 2, lastAt: TIME };
  const beforePage = () => Object.assign(logs[1], { entries: [], pruned: { count: 1, lastAt: TIME } });
  expect(await count(logs, { beforePage })).toMatchObject({
    total: 3,
    byWorkload: [{ workload: '(pruned entries)' }],
  });
});

it('reads each log as it was when the count began', async () => {
  const logs = logsOf([[0, 2], [1]]);
  expect((await count(logs, { beforePage: () => logs[1].entries.push(rewrapped(1)) })).total).toBe(1);
});

it('fails if a member leaves during the count', async () => {
  const counting = count(logsOf([[0, 2], [1]]), { beforePage: (peers) => peers.delete('b') });
  await expect(counting).rejects.toThrow('broker b left the cluster');
});

it('asks for no digests if the sums match', async () => {
  const beforePage = vi.fn();
  expect((await count(logsOf(times(5, [0, 1])), { beforePage })).total).toBe(0);
  expect(beforePage).not.toHaveBeenCalled();
});
