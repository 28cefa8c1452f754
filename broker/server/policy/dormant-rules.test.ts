import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { freezesIn } from '../../../test/fakes/cluster/stores.ts';
import { API, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { scheduleClock } from '../../../test/fakes/key-use/schedule-clock.ts';
import { unreadGaps } from '../../audit/history/verdict.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import type { Peer } from '../../state/cluster/cluster.ts';
import type { Freezes } from '../../state/freezes.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { DormantRules } from './dormant-rules.ts';

const DAY = 86_400_000;
const withRules = (...rules: object[]) =>
  policyOf(
    JSON.stringify({
      version: 1,
      rules: rules.map((more) => ({
        id: 'a',
        workloads: [API],
        keys: ['k'],
        operations: ['sign'],
        'dormant-after': '10d',
        ...more,
      })),
    }),
  );

let policy: { current: ReturnType<typeof withRules> };
let fixture: AuditLogFixture;
let audit: Sequencer;
let store: StateStore;
let freezes: Freezes;
let rules: DormantRules;
let uncertaintyMs: number;
let unseenMs: number;

type Options = ConstructorParameters<typeof DormantRules>[0];

function start(cluster?: Options['cluster'], formerMembers?: Options['formerMembers']): DormantRules {
  const clock = scheduleClock(
    () => fixture.clock.now(),
    () => uncertaintyMs,
    () => unseenMs,
  );
  return new DormantRules({
    policy,
    freezes,
    audit,
    reader: audit.reader,
    clock,
    cluster,
    formerMembers,
    log: () => undefined,
  });
}

async function frozenAfter(days: number): Promise<string[]> {
  fixture.clock.jump(days * DAY);
  await rules.poll();
  return [...freezes.rules].sort();
}

beforeEach(async () => {
  policy = { current: withRules({}, { id: 'b' }, { id: 'for-good', 'dormant-after': undefined }) };
  fixture = new AuditLogFixture();
  audit = await fixture.open();
  store = new StateStore(':memory:');
  freezes = freezesIn(store);
  uncertaintyMs = 0;
  unseenMs = 0;
  rules = start();
  await rules.poll();
});
afterEach(async () => {
  await rules[Symbol.asyncDispose]();
  await fixture.close();
  store.close();
});

it('freezes and audits a rule unused for its `dormant-after` period, counting only allowed requests as use', async () => {
  expect(await frozenAfter(9)).toEqual([]);
  await audit.append(draftOf('api', { rule: 'a' }));
  await audit.append(draftOf('api', { rule: 'b', decision: 'deny' }));
  await rules[Symbol.asyncDispose]();
  rules = start();
  expect(await frozenAfter(0.9)).toEqual([]);
  expect(await frozenAfter(0.1)).toEqual(['b']);
  expect(await frozenAfter(9)).toEqual(['a', 'b']);
  expect(await audit.reader.query({ kind: 'freeze' })).toMatchObject(
    ['a', 'b'].map((whom) => ({ entry: { detail: { what: 'rule', whom } } })),
  );
});

it('does not freeze a rule as unused if it recently authorised the subject of a delegated request', async () => {
  await frozenAfter(9);
  await audit.append(draftOf('api', { rule: 'a', inputs: { rules: { actor: 'a', subject: 'b' } } }));
  expect(await frozenAfter(2)).toEqual([]);
});

it('unfreezing a rule restarts the period of disuse after which it is frozen automatically', async () => {
  await frozenAfter(10);
  await audit.append(draftOf('operator', { kind: 'unfreeze', detail: { what: 'rule', whom: 'a' } }));
  await freezes.lift(freezes.get('rule', 'a')!);
  expect(await frozenAfter(9)).toEqual(['b']);
  expect(await frozenAfter(1)).toEqual(['a', 'b']);
});

it("the idle period after which an unused rule is frozen starts no earlier than the rule's `not-before` time", async () => {
  policy.current = withRules({ 'not-before': new Date(fixture.clock.now() + 30 * DAY).toISOString() });
  expect(await frozenAfter(20)).toEqual([]);
  expect(await frozenAfter(19)).toEqual([]);
  expect(await frozenAfter(1)).toEqual(['a']);
});

it('the cluster leader freezes a dormant rule only if no other broker can have used it recently', async () => {
  const nothing = { [Symbol.dispose]: () => undefined };
  const other: Peer = {
    origin: 'b',
    silentMs: 0,
    hasStopped: false,
    isLive: true,
    version: 0,
    skewMs: 0,
    reports: {},
  };
  let peer = other;
  let said = (): unknown => undefined;
  let look = (): void => undefined;
  const cluster = {
    isLeader: true,
    peers: () => [peer],
    report: (_: string, value: () => unknown) => {
      said = value;
      return nothing;
    },
    watch: (listener: () => void) => {
      look = listener;
      return nothing;
    },
  };
  await rules[Symbol.asyncDispose]();
  rules = start(cluster);
  expect([await frozenAfter(10), said()]).toEqual([[], ['a', 'b']]);
  peer = { ...other, isLive: false, silentMs: 11 * DAY, reports: { dormantRules: ['a', 'b'] } };
  expect(await frozenAfter(0)).toEqual([]);
  peer = { ...other, reports: { dormantRules: ['b'] } };
  cluster.isLeader = false;
  expect(await frozenAfter(0)).toEqual([]);
  cluster.isLeader = true;
  expect(await frozenAfter(0)).toEqual(['b']);
  look();
  expect(said()).toEqual(['a']);
  peer = { ...other, isLive: false, hasStopped: true, silentMs: 10 * DAY };
  expect(await frozenAfter(0)).toEqual(['a', 'b']);
});

it('does not freeze a rule for being unused if the clock uncertainty is as large as the time for which it went unused', async () => {
  uncertaintyMs = 400 * DAY;
  expect(await frozenAfter(400)).toEqual([]);
});

it.each([
  [{ effect: 'deny' }, 'a deny rule cannot have'],
  [{ operations: ['sign', 'verify'] }, 'is not audited'],
  [{ 'dormant-after': '59m' }, 'too short'],
])('a rule with %j cannot set `dormant-after`, which freezes a rule that goes unused', (more, words) => {
  expect(() => withRules(more)).toThrow(words);
});

it('does not count unseen time towards `dormant-after`', async () => {
  unseenMs = 30 * DAY;
  expect(await frozenAfter(39)).toEqual([]);
  expect(await frozenAfter(2)).toEqual(['a', 'b']);
});

it.each([
  [true, []],
  [false, ['b']],
])(
  'keeps the rule that a re-encryption does not name only for a raw ciphertext (%s)',
  async (rawCiphertext, frozen) => {
    policy.current = withRules({ operations: ['re-encrypt'] }, { id: 'b', operations: ['decrypt-raw'] });
    await frozenAfter(6);
    await audit.append(
      draftOf('api', {
        subject: API,
        key: 'k',
        operation: 're-encrypt',
        algorithm: 'A256GCM',
        rule: 'a',
        inputs: { rawCiphertext },
      }),
    );
    expect(await frozenAfter(6)).toEqual(frozen);
  },
);

it('a rule is not dormant while a former member may have used it within the period', async () => {
  await rules[Symbol.asyncDispose]();
  const leftAt = new Date(fixture.clock.now() + 5 * DAY).toISOString();
  rules = start(undefined, { list: async () => [{ origin: 'b', leftAt }] });
  expect([await frozenAfter(0), await frozenAfter(11), await frozenAfter(5)]).toEqual([[], [], ['a', 'b']]);
});

it('counts idle time from the end of lost entries, which may hold the only uses', async () => {
  await frozenAfter(6);
  await audit.append(draftOf('operator', { kind: 'log', operation: 'log.accept' }));
  audit.reader.history.refresh();
  expect(await frozenAfter(9)).toEqual([]);
  expect(await frozenAfter(1.1)).toEqual(['a', 'b']);
});

it('freezes no rule while the broker has not compared its log with its cluster', async () => {
  const gaps = vi.spyOn(audit.reader.history, 'gaps').mockResolvedValue(unreadGaps(['not compared']));
  expect(await frozenAfter(11)).toEqual([]);
  gaps.mockRestore();
  expect(await frozenAfter(0)).toEqual(['a', 'b']);
});

it.each([
  ['before', -DAY, ['a', 'b']],
  ['after', DAY, []],
])('accounts for pruning that ends %s the last record of the idle time', async (_when, offset, frozen) => {
  await frozenAfter(6);
  const interval = { origin: 'a', since: '', until: new Date(fixture.clock.now() + offset).toISOString() };
  vi.spyOn(audit.reader.history, 'gaps').mockResolvedValue([{ cause: 'pruned', message: '', interval }]);
  expect(await frozenAfter(5)).toEqual(frozen);
});
