/** Each rule of the judge rejects a history that breaks it. */

import { expect, it } from 'vitest';
import { judge } from './judge.ts';
import { judgeCapacity } from './judge-capacity.ts';
import { judgePaging } from './judge-paging.ts';
import type { History } from './play.ts';
import { LOAD_MS, type Scenario, type Trouble, type Workload } from './scenario.ts';
import { Verdicts } from './verdicts.ts';

const key = 'app/box';
const ALWAYS = { from: 0, until: LOAD_MS };
const workload: Workload = {
  name: 'w',
  key,
  operation: 'encrypt',
  bytes: 32,
  rate: 10,
  deadlineMs: 2000,
  ...ALWAYS,
};
const bypass = { kind: 'around-the-broker', token: 'a', key, at: 0 } as const;

const answered = (outcome: string, from = 5000, ms = 20) => ({
  answers: [{ workload, outcome, from, until: from + ms }],
});
const alarmed = (id: string, summary = '') => ({ alarms: [{ at: 5000, id, about: ['a'], summary }] });

it('rejects a crowded history in which callers get too little, or a quiet workload loses requests', () => {
  const crowding = { from: 0, until: LOAD_MS, width: 1, callMs: 100, costly: undefined };
  const rulesIf = (rate: number, isServed: (index: number) => boolean) => {
    const sender = { ...workload, operation: 'sign', rate } as const;
    const answers = Array.from({ length: 60 * rate }, (_, index) => {
      const from = (1000 * index) / rate;
      return { workload: sender, outcome: isServed(index) ? 'right' : 'BUSY', from, until: from + 100 };
    });
    const tokens = [{ name: 'a', sessions: 4, ms: 10 }];
    const verdicts = new Verdicts();
    judgeCapacity({ tokens, workloads: [sender], crowding }, { answers }, verdicts);
    return verdicts.violations.map(({ rule }) => rule);
  };
  expect(rulesIf(20, (index) => index % 2 === 0)).toEqual([]);
  expect(rulesIf(20, (index) => index % 3 === 0)).toEqual(['capacity']);
  expect(rulesIf(4, (index) => index % 100 !== 0)).toEqual([]);
  expect(rulesIf(4, (index) => index % 50 !== 0)).toEqual(['fair']);
});

it('rejects a slow-down that fails most requests and pages nobody, and a page without one', () => {
  const crowding = { from: 5000, until: LOAD_MS, width: 1, callMs: 400, costly: undefined };
  const slowed = { crowding, troubles: [{ kind: 'slow' }] };
  const rulesIf = (scenario: object, servedOfTen: number, pagedAt: number[], failing = 'overload') => {
    const answers = Array.from({ length: 600 }, (_, index) => {
      const outcome = index < 50 || index % 10 < servedOfTen ? 'right' : 'BUSY';
      return { workload, outcome, from: 100 * index, until: 100 * index + 20 };
    });
    const outages = pagedAt.map((seenAt) => ({ seenAt, failing }));
    const verdicts = new Verdicts();
    judgePaging(scenario, { answers, outages }, verdicts);
    return verdicts.violations.map(({ rule }) => rule);
  };
  const lasting = [40_000, 45_000, 50_000, 55_000, 60_000];
  expect(rulesIf(slowed, 2, lasting)).toEqual([]);
  expect(rulesIf(slowed, 2, [])).toEqual(['paged']);
  expect(rulesIf(slowed, 2, lasting.slice(0, -1))).toEqual(['paged']);
  expect(rulesIf(slowed, 2, lasting, 'tokens')).toEqual(['paged']);
  expect(rulesIf(slowed, 7, [])).toEqual([]);
  expect(rulesIf(slowed, 7, lasting)).toEqual(['not-paged']);
  expect(rulesIf({ troubles: [] }, 2, lasting)).toEqual(['not-paged']);
});

function broken(seen: Partial<History>, ...troubles: (Partial<Trouble> & Pick<Trouble, 'kind'>)[]): string[] {
  const scenario: Scenario = {
    seed: 1,
    tokens: ['a', 'b'].map((name) => ({ name, sessions: 4, ms: 10 })),
    keys: [key, 'app/other'].map((name) => ({ name, kind: 'aes', tokens: ['a', 'b'] })),
    workloads: [workload],
    troubles: troubles.map((trouble) => ({ token: 'a', ms: 3000, oneIn: 1, ...ALWAYS, ...trouble })),
    bypasses: [],
  };
  const { violations } = judge(scenario, {
    answers: [],
    alarms: [],
    outages: [],
    quarantines: new Map(),
    full: new Map([
      ['a', []],
      ['b', []],
    ]),
    bypasses: [],
    findings: [],
    failed: { 'around-the-broker': [], 'no-entry': [] },
    ...seen,
  });
  return violations.map(({ rule }) => rule);
}

it('rejects a failure or a late answer, unless no token could serve the request', () => {
  expect(broken(answered('right'))).toEqual([]);
  expect(broken(answered('right', 5000, 2001))).toEqual(['served']);
  for (const kind of ['slow', 'stalling', 'hanging', 'unreachable', 'lost-key', 'wrong-bit'] as const) {
    expect(broken(answered('BUSY'), { kind })).toEqual(['served']);
    expect(broken(answered('BUSY'), { kind }, { kind, token: 'b' })).toEqual([]);
  }
});

it('rejects a wrong ciphertext, unless there was no peer and no known-answer test was due', () => {
  const damaged = { kind: 'damaged-key' } as const;
  const noPeer = { kind: 'unreachable', token: 'b' } as const;
  expect(broken(answered('wrong'), damaged)).toEqual(['right']);
  expect(broken(answered('wrong'), damaged, noPeer)).toEqual([]);
  expect(broken(answered('wrong', 30_000), damaged, noPeer)).toEqual(['right']);
});

it('rejects an alarm that calls a healthy token or key slow', () => {
  expect(broken(alarmed('token-slow'), { kind: 'slow' })).toEqual([]);
  expect(broken(alarmed('token-slow'), { kind: 'serial' })).toEqual(['not-slow']);
  expect(broken(alarmed('token-slow'), { kind: 'slow', key })).toEqual(['not-slow']);
  expect(broken(alarmed('replica-slow', key), { kind: 'slow', key })).toEqual([]);
  expect(broken(alarmed('replica-slow', 'app/other'), { kind: 'slow', key })).toEqual(['not-slow']);
});

it('rejects the quarantine of a token that gave no wrong answer', () => {
  const quarantined = { quarantines: new Map([['a', 5000]]) };
  expect(broken(quarantined, { kind: 'wrong-bit' })).toEqual([]);
  expect(broken(quarantined, { kind: 'wrong-bit', token: 'b' })).toEqual(['not-quarantined']);
});

it('rejects a missed bypass, and a finding without one', () => {
  const findings = [{ ...bypass, count: 1 }];
  expect(broken({ bypasses: [bypass], findings })).toEqual([]);
  expect(broken({ bypasses: [bypass] })).toEqual(['reconciled']);
  expect(broken({ findings })).toEqual(['reconciled']);
});
