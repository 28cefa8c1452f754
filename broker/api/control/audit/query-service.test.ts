import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import {
  callerOf,
  callFor,
  KeyUseFixture,
  policyOf,
} from '../../../../test/fakes/key-use/key-use-fixture.ts';
import {
  ALICE,
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../../test/fakes/key-use/operator-services.ts';
import type { Sequencer } from '../../../audit/sequencer.ts';
import { codec } from '../../../proto/codec.ts';
import { operatorHandlers } from '../../operator-service.ts';

let fixture: KeyUseFixture;
let logged: AuditLogFixture;
let log: Sequencer;

beforeEach(async () => {
  fixture = new KeyUseFixture();
  fixture.policy = policyOf(OPERATORS_POLICY);
  logged = new AuditLogFixture();
  log = await logged.open();
  for (const key of ['ours/k', 'theirs/k']) await log.append(draftOf('a', { key }));
});
afterEach(() => Promise.all([fixture.close(), logged.close()]));

async function ask(method: string, request: object, call = callFor(60_000)): Promise<object> {
  const handlers = operatorHandlers({ ...operatorServicesOf(fixture), audit: log, reader: log.reader });
  const bytes = codec(`lastmile.v1.${method}Request`).encode(request);
  return codec(`lastmile.v1.${method}Response`).decode(
    await handlers.get(`/lastmile.v1.Audit/${method}`)!(callerOf(ALICE), call, bytes),
  );
}
const where = (dimension: string, ...values: string[]) => ({ conditions: [{ dimension, values }] });

it.each([
  ['Query', { entries: [{ leafIndex: 1 }], total: 1, scoped: true }],
  ['Count', { groups: [{ values: ['ours/k'] }], total: 1, scoped: true }],
  ['Tail', { entries: [{ leafIndex: 1 }] }],
])(
  "%s covers only the keys that the caller's role may see, and records the query's filter in the audit log",
  async (method, answer) => {
    fixture.policy = policyOf(
      OPERATORS_POLICY.replace('[Admin.*, Audit.*]', '[Audit.*], scope: { keys: ["ours/*"] }'),
    );
    expect(await ask(method, { filter: where('operation', 'sign'), by: ['key'] })).toMatchObject(answer);
    expect(await log.reader.query({ workload: ALICE })).toMatchObject([
      { entry: { operation: `Audit.${method}`, detail: { filter: '{"operation":["sign"]}' } } },
    ]);
  },
);

it.each([
  [{ filter: where('colour', 'red') }, 'is not a dimension'],
  [{ by: ['__proto__'] }, 'is not a dimension'],
  [{ by: ['key', 'key'] }, 'without duplicates'],
  [{ filter: { noneOf: [where('key', 'ou*')] } }, 'a pattern such as'],
  [{ filter: where('peer', '10.0.0.1:443') }, 'without a port'],
  [{ filter: { anyOf: Array(600).fill({}) } }, 'at most 512'],
  [{ before: 2 ** 60 }, '2^53'],
])(
  'rejects a request to count audit entries that has an invalid filter, grouping or cursor (case %#)',
  async (request, why) => {
    await expect(ask('Count', request)).rejects.toThrow(why);
  },
);

it.each(['Query', 'Count'])(
  '%s reports that the audit log began with a restore from backup, even to a role with a limited scope',
  async (method) => {
    const detail = { predecessor: { origin: 'example.org/old' } };
    await log.append({
      kind: 'log',
      operation: 'log.restore',
      subject: 'lastmile',
      decision: 'allow',
      detail,
    });
    fixture.policy = policyOf(
      OPERATORS_POLICY.replace('[Admin.*, Audit.*]', '[Audit.*], scope: { keys: ["ours/*"] }'),
    );
    expect(await ask(method, { filter: where('key', '**') })).toMatchObject({
      total: 1,
      start: { predecessor: 'example.org/old' },
    });
  },
);

it('Query accepts a result limit above the maximum, and records the limit and the key filter in the audit log', async () => {
  expect(await ask('Query', { filter: where('key', 'ours/k'), limit: 2000 })).toMatchObject({ total: 1 });
  expect(await log.reader.query({ workload: ALICE })).toMatchObject([
    { entry: { detail: { key: 'ours/k', workload: '', limit: 2000 } } },
  ]);
});

it('a Tail call that waits for new audit entries ignores the entry about itself, and returns only the position of the next one', async () => {
  const fromLeaf = log.size;
  const looks = vi.spyOn(log.reader, 'queries');
  const waiting = ask('Tail', { fromLeaf });
  await vi.waitFor(() => expect(looks).toHaveBeenCalled(), 30_000);
  const { leafIndex } = await log.append(draftOf('b'));
  expect(await waiting).toMatchObject({ entries: [], continueFrom: leafIndex });
  expect(await ask('Tail', { fromLeaf })).toMatchObject({ entries: [{ leafIndex }] });
});

it("a call that waits for new audit entries (Tail) returns early on shutdown, and rejects a start index past the log's end", async () => {
  const call = callFor(3_600_000);
  const waiting = ask('Tail', { fromLeaf: log.size }, call);
  call.hurry();
  expect(await waiting).toMatchObject({ entries: [] });
  await expect(ask('Tail', { fromLeaf: 99 })).rejects.toThrow('an older copy');
});

it('tells a role with only Audit.Query which restrictions it enforces, unless the role has a scope', async () => {
  const frozen = { kind: 'issuer', subject: 'github' };
  await fixture.freezes.put({ ...frozen, reason: 'INC-1', by: ALICE, since: '' });
  const restrictions = [
    frozen,
    { kind: 'rule', subject: 'github' },
    { kind: 'withdrawal', subject: 'lost/key@1' },
    { kind: 'compromise', subject: 'lost/key@1' },
  ];
  const allow = (methods: string) => policyOf(OPERATORS_POLICY.replace('[Admin.*, Audit.*]', methods));
  fixture.policy = allow('[Audit.Query]');
  expect(await ask('Query', { restrictions })).toMatchObject({ enforced: [true, false, true, false] });
  fixture.policy = allow('[Audit.*], scope: { keys: ["ours/*"] }');
  await expect(ask('Query', { restrictions })).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
});

it.each([
  ['not a kind of restriction', [{ kind: 'colour', subject: 'red' }]],
  ['KEY@VERSION', [{ kind: 'withdrawal', subject: 'ours/k@0' }]],
  ['SERIAL', [{ kind: 'revocation', subject: '4a' }]],
  ['at most 250', Array(251).fill({ kind: 'rule', subject: 'r' })],
])('rejects an invalid question about restrictions: %s', async (why, restrictions) => {
  await expect(ask('Query', { restrictions })).rejects.toThrow(why);
});

it.each([
  [true, 'no'],
  [false, undefined],
])(
  'logs whether a withdrawal is pending replication (%s), and reports it as enforced',
  async (isPending, sent) => {
    const services = operatorServicesOf(fixture, { audit: log, hasUnsent: () => isPending });
    const key = 'ours/k';
    await callAdmin(services, 'CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
    const restrictions = ['withdrawal', 'compromise'].map((kind) => ({ kind, subject: `${key}@1` }));
    await callAdmin(services, 'SuspendKeyVersion', { key, version: 1, reason: 'INC-1' });
    expect(await ask('Query', { restrictions })).toMatchObject({ enforced: [false, false] });
    await callAdmin(services, 'CompromiseKeyVersion', { key, version: 1, reason: 'INC-1' });
    expect(await ask('Query', { restrictions })).toMatchObject({ enforced: [true, true] });
    const [{ entry }] = await log.reader.query({ operation: 'Admin.CompromiseKeyVersion' });
    expect(entry.detail.sent).toBe(sent);
  },
);

it.each([
  ['[Audit.*]', ['missing/k']],
  ['[Audit.*], scope: { keys: ["missing/*", "there/*"] }', []],
])(
  'explains to a role with %s that the keys %j of denied requests do not exist',
  async (methods, expected) => {
    await fixture.create('there/k', 'ES256');
    fixture.policy = policyOf(OPERATORS_POLICY.replace('[Admin.*, Audit.*]', methods));
    const missing: string[] = [];
    for (const key of ['missing/k', 'there/k']) {
      const { leafIndex } = await log.append(
        draftOf('a', { key, decision: 'deny', reason: 'POLICY_DENIED' }),
      );
      const { explanation } = await ask('Query', {
        fromLeaf: leafIndex,
        before: leafIndex + 1,
        explain: true,
      });
      if (explanation.refusals.some(({ text }) => text === 'there is no such key')) missing.push(key);
    }
    expect(missing).toEqual(expected);
  },
);
