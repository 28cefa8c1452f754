import { generateKeyPairSync, hash } from 'node:crypto';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../../../test/fakes/audit/audit-log-fixture.ts';
import { History } from '../../../../../audit/history/history.ts';
import { allEntries } from '../../../../../audit/query/queries.ts';
import type { Sequencer } from '../../../../../audit/sequencer.ts';
import { excludedRepeats } from '../../../../../evidence/query/merged-repeats.ts';
import { searchPerson } from './person-search.ts';

const id = (path: string) => `spiffe://example.org/${path}`;
let fixture: AuditLogFixture;
let log: Sequencer;
let policies: Map<string, Buffer>;
let active: string;

beforeEach(async () => {
  fixture = new AuditLogFixture();
  log = await fixture.open();
  policies = new Map();
  active = '';
});
afterEach(() => fixture.close());

function approver(name: string, more: object = {}) {
  const jwk = generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' });
  return { id: name, keys: [{ method: 'jws', publicKey: JSON.stringify(jwk) }], ...more };
}

const loginRule = (role: string) => ({
  id: `sso.${role}`,
  workloads: [id('login/*')],
  keys: ['people/ca'],
  operations: ['sign-certificate'],
  when: `request.x509.uri == ["${id(`sso/${role}/`)}" + workload.path[1]]`,
});

async function activate(approvers: object[], rules: object[] = []) {
  const text = Buffer.from(JSON.stringify({ version: 1, rules, approvers }));
  const detail = { before: active, after: `sha256:${hash('sha256', text)}` };
  active = detail.after;
  policies.set(active, text);
  fixture.clock.advance(1000);
  await log.append({ kind: 'policy', subject: 'lastmile', operation: 'activate', decision: 'allow', detail });
}

/** The key labels the entry. */
const act = (who: string, key: string, more: object = {}) => log.append(draftOf(who, { key, ...more }));
const vote = (name: string, key: string, more: object = {}) =>
  act('', key, {
    kind: 'approval',
    subject: `approver/${name}`,
    operation: 'Approvals.Approve',
    detail: { approver: name },
    ...more,
  });
const withClaims = (issuer: string, claims: object, sub = 'job') => ({
  attested: { evidence: [{ issuer, sub, claims }] },
});

async function activity(name: string, filter = {}) {
  const queries = log.reader.queries();
  const client = {
    audit: async (_method, { policyHash }) => ({ policy: policies.get(policyHash) ?? Buffer.of() }),
  };
  const opened = { history: new History([{ origin: 'a', log: queries }]), brokers: [{ client }] };
  const search = await searchPerson(opened, name, filter, {});
  const found = await Array.fromAsync(allEntries(queries, search.entries.all, { oldestFirst: true }));
  return {
    ...search,
    filter: search.entries.all,
    rows: found.map(({ entry }) => `${entry.key} ${search.entries.linkOf(entry)}`),
  };
}

it('has votes from the page and from early releases, but nothing that the broker or others did with them', async () => {
  await activate([approver('ann', { spiffeId: id('a') })]);
  const { leafIndex } = await vote('ann', 'page');
  await vote('ann', 'early', { subject: id('courier') });
  await vote('ann', 'copy', { operation: 'Approvals.CopyVote' });
  await vote('ann', 'lost', { operation: 'Approvals.LoseVote' });
  await act('ci', 'use', { inputs: { approval: { id: 'x', votes: [leafIndex] } } });
  await act('root', 'freeze', { kind: 'freeze', detail: { what: 'approver', whom: 'ann' } });
  await act('ann', 'namesake');
  expect(await activity('ann')).toMatchObject({
    rows: ['page approver', 'early approver'],
    omissions: [],
    gaps: [],
  });
});

it('has requests on their behalf, and the runs of their account in any letter case', async () => {
  const alsoActsAs = [{ issuer: 'github', claim: 'actor', value: 'ann-b' }];
  await activate([approver('ann', { spiffeId: id('a'), alsoActsAs })]);
  await act('api', 'behalf', {
    attested: { evidence: [], onBehalfOf: { subject: id('a') } },
    decision: 'deny',
  });
  await act('ci', 'run', withClaims('github', { actor: 'Ann-B' }));
  await act('ci', 'other-run', withClaims('github', { actor: 'ann' }));
  await act('ci', 'other-issuer', withClaims('gitlab', { actor: 'ann-b' }));
  await act('server', 'derived', withClaims('@origin', {}, id('a')));
  for (const name of ['ann', 'github:actor=ANN-B']) {
    expect(await activity(name)).toMatchObject({
      rows: ['behalf on-behalf', 'run alsoActsAs'],
      indirect: [{ name: 'github:actor=ann-b' }],
      omissions: [
        { count: 1, advice: expect.stringContaining(`--issuer @origin --claim sub=${id('a')}`) },
        { what: expect.stringContaining('repeated') },
      ],
    });
  }
});

it('gives a reassigned ID to each holder for their time', async () => {
  await activate([]);
  await act('desk', 'before-link');
  await activate([approver('ann', { spiffeId: id('desk') })]);
  await act('desk', 'as-ann');
  await activate([]);
  await act('desk', 'after-removal');
  await activate([approver('bob', { spiffeId: id('desk') })]);
  await act('desk', 'as-bob');
  expect(await activity('ann')).toMatchObject({
    rows: ['before-link own-id', 'as-ann own-id', 'after-removal own-id'],
    omissions: [{ count: 1, advice: expect.stringContaining('to bob') }],
  });
  expect(await activity(id('desk'))).toMatchObject({
    rows: ['as-bob own-id'],
    omissions: [{ count: 3, advice: expect.stringContaining('to ann') }],
  });
});

it('gives a reassigned approver ID to each holder for their time', async () => {
  await activate([approver('ciso', { spiffeId: id('a') })]);
  await vote('ciso', 'vote-of-a');
  await act('b', 'act-of-b');
  await activate([approver('ciso', { spiffeId: id('b') })]);
  await vote('ciso', 'vote-of-b');
  await act('a', 'act-of-a');
  expect((await activity(id('a'))).rows).toEqual(['vote-of-a approver', 'act-of-a own-id']);
  for (const name of ['ciso', id('b')]) {
    expect(await activity(name)).toMatchObject({
      rows: ['act-of-b own-id', 'vote-of-b approver'],
      omissions: [{ count: 1, advice: expect.stringContaining(`to ${id('a')}`) }],
    });
  }
});

it('follows an approver who gets a SPIFFE ID, new keys, another SPIFFE ID and another id', async () => {
  const rekeyed = approver('ann', { spiffeId: id('a') });
  const moved = { ...rekeyed, spiffeId: id('b') };
  const entries = [
    approver('ann'),
    approver('ann', { spiffeId: id('a') }),
    rekeyed,
    moved,
    { ...moved, id: 'ann-b' },
  ];
  for (const [i, entry] of entries.entries()) {
    await activate([entry]);
    await vote(entry.id, String(i));
  }
  for (const name of ['ann', 'ann-b', id('a'), id('b')])
    expect(await activity(name)).toMatchObject({
      rows: entries.map((_, i) => `${i} approver`),
      omissions: [],
    });
});

it('does not take a copy of a public key for the same person', async () => {
  const ann = approver('ann', { spiffeId: id('a') });
  await activate([ann]);
  await vote('ann', 'own');
  await activate([{ ...ann, id: 'bob', spiffeId: id('b') }]);
  await vote('bob', 'other');
  expect((await activity('ann')).rows).toEqual(['own approver']);
});

it('links the IDs of a login in every role that it ever had', async () => {
  await activate([], [loginRule('auditor')]);
  for (const who of ['login/u1', 'sso/auditor/u1', 'sso/auditor/u2']) await act(who, who);
  await activate([], [loginRule('operator')]);
  await act('sso/operator/u1', 'sso/operator/u1');
  const own = ['login/u1 own-id', 'sso/auditor/u1 own-id', 'sso/operator/u1 own-id'];
  expect(await activity(id('sso/auditor/u1'))).toMatchObject({
    rows: own,
    person: { loginIds: [id('login/u1')] },
  });

  await activate(
    [approver('ann', { spiffeId: id('a'), alsoRequestsAs: [id('login/u1')] })],
    [loginRule('operator')],
  );
  await vote('ann', 'vote');
  for (const name of ['ann', id('sso/auditor/u1')])
    expect((await activity(name)).rows).toEqual([...own, 'vote approver']);
});

it('marks the entries of a wildcard, unless it covers somebody who has left', async () => {
  const bob = (...patterns) => approver('bob', { spiffeId: id('b'), alsoRequestsAs: patterns.map(id) });
  await activate([approver('ann', { spiffeId: id('staff/a') }), bob('laptop/**')]);
  await activate([bob('laptop/**', 'staff/*')]);
  await act('laptop/b/work', 'laptop');
  await act('staff/a', 'departed');
  expect(await activity('bob')).toMatchObject({ rows: ['laptop alsoRequestsAs'], omissions: [{ count: 1 }] });
  expect((await activity(id('laptop/b/work'))).person.name).toBe('bob');
  expect((await activity(id('staff/a'))).rows).toEqual(['departed own-id']);
});

it('takes an ID that several approvers list for none of them', async () => {
  await activate(['ann', 'bob'].map((name) => approver(name, { alsoRequestsAs: [id('ci')] })));
  await act('ci', 'job');
  await vote('ann', 'vote');
  expect((await activity('ann')).rows).toEqual(['vote approver']);
  const { rows, person } = await activity(id('ci'));
  expect([rows, person.names[0].otherHolders.toSorted()]).toEqual([['job own-id'], ['ann', 'bob']]);
});

it('has a gap for a lost policy only if requests were made under it in the period, or the name was not found', async () => {
  await activate([approver('gone')]);
  policies.clear();
  await activate([approver('ann')]);
  expect((await activity('ann')).gaps).toEqual([]);
  await activate([approver('gone')]);
  policies.delete(active);
  await act('a', 'x');
  await activate([approver('ann')]);
  const since = new Date(fixture.clock.now()).toISOString();
  expect((await activity('ann')).gaps).toHaveLength(1);
  expect((await activity('ann', { since })).gaps).toEqual([]);
  expect((await activity('gone', { since })).gaps).toHaveLength(1);
});

it("counts only the person's own repeats among those that another filter leaves out", async () => {
  await activate([approver('ann', { spiffeId: id('a') })]);
  for (const who of ['a', 'other'])
    await act(who, 'k', { kind: 'refusals', decision: 'deny', detail: { count: 3 } });
  const filter = { kind: 'key-use', decision: 'deny', allOf: [(await activity('ann')).filter] };
  const logs = [{ origin: 'a', log: log.reader.queries() }];
  expect(await excludedRepeats(logs, filter, {}, true)).toMatchObject([{ count: 3 }]);
});
