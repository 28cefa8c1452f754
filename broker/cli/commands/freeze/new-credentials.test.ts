import { afterAll, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { History } from '../../../audit/history/history.ts';
import { admitKeys } from './cut-offs.ts';
import { unfreezeWithNewCredentials } from './new-credentials.ts';
import { searchCredentials } from './seen-credentials.ts';

const API = 'spiffe://example.org/api';
const [BEFORE, TIME, AFTER] = [1, 2, 3].map((day) => `2026-01-0${day}T00:00:00.000Z`);
const FREEZE = { kind: 'workload', subject: API, since: TIME, credentialKeys: [] };

/** @param rows the credential, its key and its first use */
function logOf(origin: string, rows: string[][], more: object = {}, attestations: object[] = []) {
  const coverage = { logSize: 9, prunedBefore: 0, scoped: false, start: {}, total: 0, ...more };
  const groups = rows.map(([credential, key, firstAt]) => ({ values: [credential, key], firstAt, count: 1 }));
  const log = {
    count: async () => ({ ...coverage, groups }),
    page: async ({ kind }) => ({
      ...coverage,
      entries: kind === 'attestation' ? attestations.map((entry) => ({ entry })) : [],
    }),
  };
  return { origin, log };
}

function contain(logs: object[], { admitted = [], ...listed } = {}) {
  const changes: string[] = [];
  const admin = async (method: string, { kind, subject, since }) => {
    if (method === 'ListFreezes') {
      return { freezes: [FREEZE], ...listed };
    }
    changes.push([method, kind, subject, since].join(' ').trim());
    return { log: null };
  };
  const search = (workload: string, time: string) => searchCredentials(new History(logs), workload, time);
  return {
    changes,
    result: unfreezeWithNewCredentials({ client: { admin }, search }, API, admitted, 'INC-1'),
  };
}

it('freezes each key of every log once, then replaces the cut-off, then lifts the freeze that it read', async () => {
  const evidence = [TIME, AFTER].map((at) => ({
    kind: 'oidc',
    issuedAt: Date.parse(at),
    digest: `jwt ${at}`,
  }));
  const logs = [
    logOf('a', [
      ['c1', 'k1', BEFORE],
      ['c2', 'k1', BEFORE],
      ['c3', '', BEFORE],
      ['c4', '', BEFORE],
      ['', '', BEFORE],
    ]),
    logOf(
      'b',
      [
        ['c3', 'k3', BEFORE],
        ['c5', 'k5', BEFORE],
      ],
      {},
      [{ time: TIME, attested: { evidence } }],
    ),
  ];
  const freezes = [
    FREEZE,
    { kind: 'credential', subject: 'c5', credentialKeys: ['k5'] },
    ...[BEFORE, AFTER].map((at) => ({ kind: 'cut-off', subject: `${API}@${at}` })),
  ];
  const { changes, result } = contain(logs, { freezes });
  expect((await result).warnings).toEqual([expect.stringContaining('no public key for 1 of')]);
  expect(changes).toEqual([
    ...['k1', 'k3', 'c4', `jwt ${AFTER}`].map((digest) => `Freeze credential ${digest}`),
    `Freeze cut-off ${API}@${TIME}`,
    `Unfreeze cut-off ${API}@${BEFORE}`,
    `Unfreeze workload ${API} ${TIME}`,
  ]);
});

it('spares an admitted key, and says how to release another that was first used after the freeze', async () => {
  const { changes, result } = contain(
    [
      logOf('a', [
        ['c1', 'k1', AFTER],
        ['c2', 'k2', AFTER],
      ]),
    ],
    { admitted: ['k1'] },
  );
  expect((await result).warnings).toEqual([expect.stringMatching(/unfreeze credential k2 .*--admit k2 /)]);
  expect(changes.slice(0, 2)).toEqual(['Freeze credential k2', `Freeze cut-off ${API}@${TIME}+k1`]);
});

it.each([
  [{ freezes: [] }, 'is not frozen'],
  [{ admitted: ['k1'] }, 'before the freeze'],
])('changes nothing with %j', async (more, message) => {
  const { changes, result } = contain(
    [
      logOf('a', [
        ['c1', 'k1', AFTER],
        ['c2', 'k1', BEFORE],
      ]),
    ],
    more,
  );
  await expect(result).rejects.toThrow(message);
  expect(changes).toEqual([]);
});

it.each([
  ['a member', { otherOrigins: ['b'] }, {}],
  ['a member that does not respond', {}, { unread: ['b is missing'] }],
  ['a former member', { formerMembers: [{ origin: 'b', leftAt: BEFORE }] }, {}],
  ['a predecessor', { start: { restoredAt: BEFORE, predecessor: 'b' } }, {}],
  ['pruned entries', { start: { prunedBefore: 5 } }, {}],
  ['unpublished entries', {}, { omitted: ['entries 5 to 6'] }],
  ["entries outside the role's scope", { scoped: true }, {}],
])('keeps the workload frozen and exits 5 without %s', async (_what, coverage, more) => {
  const { changes, result } = contain([{ ...logOf('a', [['c1', 'k1', BEFORE]], coverage), ...more }]);
  await expect(result).rejects.toMatchObject({ exitCode: 5 });
  expect(changes).toEqual(['Freeze credential k1', `Freeze cut-off ${API}@${TIME}`]);
});

it('lifts the freeze despite an accepted gap, and names it', async () => {
  const admin = async () => ({ freezes: [FREEZE], log: null });
  const gap = {
    cause: 'lost',
    message: 'lost',
    interval: { origin: 'a', since: BEFORE, until: TIME },
    accepted: { by: 'alice', at: AFTER, leaf: 7, reason: 'fire' },
  };
  const search = async () => ({ seen: [], gaps: [gap] });
  const { warnings } = await unfreezeWithNewCredentials({ client: { admin }, search }, API, [], 'INC-1');
  expect(warnings).toEqual([expect.stringContaining('alice accepted this gap')]);
});

it('admits a key to a cut-off only if no log shows it before the freeze, and warns of a gap', async () => {
  const changes: string[] = [];
  const admin = async (method: string) => {
    if (method !== 'ListFreezes') changes.push(method);
    return { freezes: [{ kind: 'cut-off', subject: `${API}@${TIME}`, credentialKeys: [] }], log: null };
  };
  const logs = [
    logOf(
      'a',
      [
        ['c1', 'old', BEFORE],
        ['c2', 'new', AFTER],
      ],
      { otherOrigins: ['b'] },
    ),
  ];
  const search = (workload: string, time: string) => searchCredentials(new History(logs), workload, time);
  const admit = (key: string) => admitKeys({ client: { admin }, search }, API, [key], 'INC-1');
  await expect(admit('old')).rejects.toThrow('before the freeze');
  expect(changes).toEqual([]);
  expect(await admit('new')).toMatchObject({
    cutOff: { admitted: ['new'] },
    warnings: [expect.stringContaining('do not show that the admitted keys are new')],
  });
  expect(changes).toEqual(['Freeze', 'Unfreeze']);
});

describe('the command line', async () => {
  const cli = await CommandLine.start();
  afterAll(() => cli.stop());
  const run = (line: string) => cli.run([...line.split(' '), '--as', 'operator', '--timeout', '60']);

  it.each([
    'key k --new-credentials',
    `workload ${API} --also other/`,
    `workload ${API} --admit pki/payments.crt`,
    `cut-off ${API} --admit absent.pem`,
    `cut-off ${API} ${API}2 --admit ${'a'.repeat(64)}`,
  ])('rejects `unfreeze %s`', async (words) => {
    expect((await run(`unfreeze ${words} --reason r`)).code).toBe(2);
  });

  it('refuses to admit a key that the broker saw before the cut-off', async () => {
    const key = 'a'.repeat(64);
    const groups = [{ values: ['c1', key], count: 1, firstAt: BEFORE, lastAt: BEFORE }];
    cli.answers('ListFreezes', { freezes: [{ kind: 'cut-off', subject: `${API}@${TIME}` }] });
    cli.answers('Query', { origin: 'a', start: {} });
    cli.answers('Count', { start: {}, total: 1, groups });
    expect(await run(`unfreeze cut-off ${API} --admit ${key} --reason r`)).toMatchObject({
      code: 1,
      err: expect.stringContaining('before the freeze'),
    });
  });

  it('warns before it starts a rollback', async () => {
    cli.answers('GetUpgrade', { id: '1', state: 'done', rollbackWarnings: ['it ignores the cut-off'] });
    cli.answers('RollBackBroker', { id: '1', program: 'old' });
    expect((await run('upgrade --back --reason r')).err).toMatch(
      /warning: it ignores the cut-off\nstarting old/,
    );
  });
});
