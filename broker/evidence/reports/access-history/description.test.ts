// @module-tag isolated

import { expect, it, vi } from 'vitest';
import { stringify } from 'yaml';
import { policyFacts } from '../../../../policy/diff/access-facts.ts';
import { composePolicy } from '../../../../policy/tenants/compose.ts';
import { applied, factTexts } from '../../../../test/fakes/audit/access-facts.ts';
import { AccessLogs, id } from '../../../../test/fakes/audit/access-logs.ts';
import { renderHtml } from '../../document/html.ts';
import { accessChangeBlocks } from './access-changes.ts';
import { writtenPolicyOf } from './past-policies.ts';

vi.mock('../../../../policy/tenants/compose.ts', { spy: true });

function key(byte: number) {
  const blob = Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), Buffer.alloc(32, byte)]);
  return { method: 'sshsig', publicKey: `ssh-ed25519 ${blob.toString('base64')}` };
}
const ann = {
  id: 'a1',
  spiffeId: id('people/ann'),
  alsoRequestsAs: [id('ops/ann'), id('laptop/ann')],
  keys: [key(1)],
};
const bob = { id: 'b1', spiffeId: id('people/bob'), keys: [key(3)] };
const quorum = (approvals: number, more = {}) => ({ approvals, of: 'all', within: '1h', ...more });
const rule = (name: string, workload: string, more = {}) => ({
  id: name,
  workloads: [id(workload)],
  keys: ['k'],
  operations: ['sign'],
  ...more,
});
const role = (members: string[], methods = ['Audit.Query']) => ({
  roles: [{ id: 'readers', members: members.map(id), allow: { methods } }],
});
const BASE = { approvers: [ann, bob], groups: { all: ['a1', 'b1'], few: ['b1'] }, ...role(['x']) };

async function changeOf(before: object, after: object, more = {}) {
  const site = new AccessLogs();
  const a = await site.open('a');
  await a.activate(site.store({ ...BASE, ...before }));
  const since = site.now();
  await a.activate(site.store({ ...BASE, ...after }), more);
  return (await site.changes([a], since))[0];
}

it.each([
  [
    {},
    role(['y']),
    [
      `${id('y')} joined the role readers, and so can call Audit.Query for every key`,
      `${id('x')} left the role readers`,
    ],
  ],
  [
    {},
    role(['x'], ['Admin.Freeze']),
    [
      `the role readers changed: it now allows Admin.Freeze; it no longer allows Audit.Query; so ${id('x')} can call Admin.Freeze for every key`,
    ],
  ],
  [
    {},
    { approvers: [{ ...ann, keys: [key(5)] }, bob] },
    ['the approver a1 gained a key, and lost a key; no quorum names a group of a1'],
  ],
  [
    {},
    { approvers: [bob], groups: { all: ['b1'], few: ['b1'] } },
    ['a1 is no longer an approver', "a1 left the approvers' group all"],
  ],
  [
    { governance: quorum(2) },
    { governance: quorum(1) },
    [
      'a change of the policy now needs 1 approval of all, within 1h, instead of 2 approvals of all, within 1h; a1 and b1 can approve policy changes',
    ],
  ],
  [
    { governance: quorum(2) },
    {},
    [
      'a change of the policy no longer needs approval, so the administrators and whoever can write the policy file can change it without those votes',
    ],
  ],
  [{ governance: quorum(2) }, { governance: quorum(2, { of: ['all'] }) }, []],
  [role(['x', 'y']), role(['y', 'x']), []],
  [
    { rules: [rule('r', 'job', { algorithms: ['ES256'], quorum: quorum(1, { methods: ['sshsig'] }) })] },
    {},
    [
      `the rule r was removed: sign with k by ${id('job')}, under conditions, with 1 approval of all, within 1h, methods sshsig`,
    ],
  ],
  [
    {},
    { rules: [rule('r', 'job', { emergency: true, limits: [{ max: 3, per: '1d', by: 'key' }] })] },
    [`the emergency rule r was added: sign with k by ${id('job')}, under conditions`],
  ],
])('words the difference from %j to %j', async (before, after, texts) => {
  const { differences, sentences } = await changeOf(before, after);
  expect(differences?.map(({ text }) => text)).toEqual(texts);
  expect(sentences).toEqual(expect.arrayContaining(texts));
  expect(sentences.join()).not.toMatch(/[{["]|AAAA/);
});

it('does not report a lost quorum for a wider rule that needs no approval', async () => {
  const differences = [`${id('job')} gains wider sign with k without approval, by r`];
  const change = await changeOf({}, { rules: [rule('r', 'job')] }, { differences });
  expect(change.danger).toBe('lost-control');
  expect(JSON.stringify(accessChangeBlocks([change], ''))).toContain('Less approval');
});

const denying = { rules: [rule('r', 'laptop/*'), rule('no', 'laptop/ann', { effect: 'deny' })] };

it.each([
  ['a role for the same ID', {}, role(['x', 'ops/ann']), true],
  ['a role for a linked ID', {}, role(['x', 'people/ann']), true],
  ['a role for a wildcard', {}, role(['x', 'people/*']), true],
  ['a role for an ID that is spelled alike', {}, role(['x', 'other/ann']), false],
  ['a role for another approver', {}, role(['x', 'people/bob']), false],
  ['a role that the author leaves', role(['x', 'ops/ann']), {}, false],
  ['a wider role', role(['people/ann']), role(['people/ann'], ['Audit.*']), true],
  ['a narrower role', role(['people/ann'], ['Audit.*']), role(['people/ann']), false],
  ['a seat in a group', {}, { groups: { ...BASE.groups, few: ['a1', 'b1'] } }, true],
  ['a second key', {}, { approvers: [{ ...ann, keys: [key(1), key(5)] }, bob] }, true],
  ['a rule for a linked workload', {}, { rules: [rule('r', 'laptop/ann')] }, true],
  ['a rule for another workload', {}, { rules: [rule('r', 'job')] }, false],
  ['a lifted denial', denying, { rules: [denying.rules[0]] }, true],
  [
    'a role for a name that the same change unlinks',
    {},
    { ...role(['x', 'people/ann']), approvers: [{ ...ann, alsoRequestsAs: undefined }, bob] },
    true,
  ],
])('tells whether %s is a grant to oneself', async (_name, before, after, isSelfGrant) => {
  const change = await changeOf(before, after, { by: id('ops/ann') });
  expect(change.isSelfGrant).toBe(isSelfGrant);
  expect(change.sentences.join().includes('a grant to oneself')).toBe(isSelfGrant);
});

it('marks whoever lifts their own freeze as an approver', async () => {
  const site = new AccessLogs();
  const a = await site.open('a');
  await a.activate(site.store(BASE));
  const since = site.now();
  for (const whom of ['a1', 'b1'])
    await a.unfreeze('', { subject: id('ops/ann'), detail: { what: 'approver', whom } });
  expect(await site.changes([a], since)).toMatchObject([{ isSelfGrant: true }, { isSelfGrant: false }]);
});

it('names the proposer and the votes that counted, and says if some were not read', async () => {
  const site = new AccessLogs();
  const a = await site.open('a');
  await a.activate(site.store(BASE));
  const since = site.now();
  const vote = (approver: string) =>
    a.append({ kind: 'approval', operation: 'Approvals.Approve', detail: { approval: 'one', approver } });
  await vote('a1');
  const votes = [await vote('b1')];
  await a.activate(site.store({ ...BASE, ...role(['people/bob']) }), {
    by: id('root'),
    approval: { id: 'one', votes },
  });
  await a.activate(site.store(BASE), { by: id('root'), approval: { id: 'pruned', votes: [0] } });
  const changes = await site.changes([a], since);
  expect(changes).toMatchObject([
    { proposedBy: id('root'), approvedBy: ['b1'], hasUnknownApprovers: false, isSelfGrant: false },
    { approvedBy: [], hasUnknownApprovers: true },
  ]);
  expect(changes[0].differences?.[0]).toMatchObject({ isSelfApproved: true });
  const html = renderHtml({ title: '', gaps: [], sections: [{ blocks: accessChangeBlocks(changes, '') }] });
  expect(html.replaceAll(/<[^>]*>/g, '')).toMatch(
    /root, who proposed it, approved by b1.*approved by unknown approvers/s,
  );
});

it("marks a handover of one's approver id as a grant to oneself only if one keeps a key", async () => {
  const handOver = (keys: object[]) =>
    changeOf({}, { approvers: [{ id: 'a1', spiffeId: id('people/cyd'), keys }, bob] }, { by: ann.spiffeId });
  expect(await handOver([key(5)])).toMatchObject({ isSelfGrant: false });
  expect(await handOver([key(1), key(5)])).toMatchObject({ isSelfGrant: true });
});

it("ranks a change by its logged lines without the policies' texts", async () => {
  const site = new AccessLogs();
  const a = await site.open('a');
  await a.activate(site.store({ ...BASE, governance: quorum(2) }));
  const since = site.now();
  await a.activate(site.store({ ...BASE, ...role(['x', 'y']), governance: quorum(1) }));
  expect(await site.changes([a], since, async () => undefined)).toMatchObject([
    {
      differences: null,
      danger: 'lost-control',
      sentences: expect.arrayContaining([
        `${id('y')} joined the role readers, and so can call Audit.Query for every key`,
      ]),
    },
  ]);
});

it("finds every difference of a large policy and its tenant's file, and parses only the rules that differ", async () => {
  const site = new AccessLogs();
  const a = await site.open('a');
  const rules = Array.from({ length: 300 }, (_, i) => rule(`r${i}`, `job/${i}`));
  const tenants = [{ id: 't', prefix: 't', workloads: [id('t/*')], owners: [id('owner')] }];
  const ofTenant = (i: number) =>
    stringify({ version: 1, rules: [rule('t.r', `t/${i % 3}`, { keys: ['t/k'] })] });
  const hashes: string[] = [];
  for (let i = 0; i < 20; i++) {
    rules.splice(i * 7, i % 3, rule(`new${i}`, 'job/new'));
    rules[i] = { ...rules[i], operations: ['sign', 'verify'] };
    const platform = stringify({ version: 1, ...BASE, tenants, rules }, { aliasDuplicateObjects: false });
    hashes.push(site.store(`${platform}--- # tenant t\n${ofTenant(i)}`));
  }
  await a.activate(hashes[0]);
  const since = site.now();
  for (const hash of hashes.slice(1))
    await a.activate(hash, { by: id('root'), differences: [`${id('job/new')} gains sign with k, by r1`] });
  vi.mocked(composePolicy).mockClear();
  const changes = await site.changes([a], since);
  const parsed = vi.mocked(composePolicy).mock.calls.map(([bytes]) => bytes.length);
  expect(parsed.length).toBeGreaterThanOrEqual(hashes.length);
  expect(Math.max(...parsed)).toBeLessThan(2000);
  const [first, last] = [hashes[0], hashes.at(-1)].map((hash) =>
    policyFacts(writtenPolicyOf(site.texts.get(hash))),
  );
  expect(applied(first, changes)).toEqual(factTexts(last));
});

it('ranks an override of the votes as lost control, whatever it changed', async () => {
  const weakening = { weakened: ['release'] };
  const change = await changeOf({}, role(['y']), { ...weakening, override: true });
  expect(change?.danger).toBe('lost-control');
  expect(change?.sentences[0]).toBe('an override skipped the votes for release');
  expect((await changeOf({}, role(['y']), weakening))?.danger).not.toBe('lost-control');
});

it('describes a change again without parsing, but only from texts that the caller may still read', async () => {
  const site = new AccessLogs();
  const a = await site.open('a');
  await a.activate(site.store({ ...BASE, ...role(['again']) }));
  const since = site.now();
  await a.activate(site.store({ ...BASE, ...role(['again', 'later']) }));
  const first = await site.changes([a], since);
  expect(first[0]?.differences).toHaveLength(1);

  vi.mocked(composePolicy).mockClear();
  expect(await site.changes([a], since)).toEqual(first);
  expect(composePolicy).not.toHaveBeenCalled();
  const [denied] = await site.changes([a], since, async () => undefined);
  expect(denied?.differences).toBeNull();
  expect(await site.changes([a], since)).toEqual(first);
});

it('describes the same edit anew if its entry differs', async () => {
  const marks = [];
  for (const overridden of [true, false]) {
    const change = await changeOf({}, role(['twice']), { weakened: ['release'], override: overridden });
    marks.push(change?.danger === 'lost-control');
  }
  expect(marks).toEqual([true, false]);
});
