// @module-tag heavy

import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { AccessLogs } from '../../../../test/fakes/audit/access-logs.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import {
  approver,
  approverKey,
  id,
  policyChanges,
  requestFor,
  signedRequest,
  textOf,
} from '../../../../test/fakes/policy/policy-requests.ts';
import { SEED } from '../../../../test/fakes/runner/seed.ts';
import { readPolicyRequest } from '../../../api/approver-pages/pages/policy-request.ts';
import { shownContent } from '../../../approvals/governed-change.ts';
import { approvalDocument, approvalId } from '../../../approvals/request/approval-request.ts';
import { firstDifferences } from '../../../server/policy/activations.ts';

const EVE = id('ops/eve');
const DESTROY = 'Admin.DestroyKeyVersion';
const votes = (approvals: number, of = 'security') => ({ approvals, of, within: '1h' });
const role = (members: string[], methods: string[], more = {}) => ({
  roles: [{ id: 'support', members, allow: { methods, ...more } }],
});
const rule = (name: string, more = {}) => ({
  id: name,
  workloads: [id('job')],
  keys: [`k/${name}`],
  operations: ['sign'],
  ...more,
});
const APPROVERS = ['anna', 'ben', 'cleo'].map((name, i) => approver(name, i));
const BASE = {
  approvers: APPROVERS,
  groups: { security: ['anna', 'ben'], treasury: ['ben'] },
  governance: votes(2),
  lifecycle: [{ id: 'destroy', methods: [DESTROY], keys: ['k/*'], quorum: votes(1, 'treasury') }],
  rules: [rule('pay', { quorum: votes(1, 'treasury') })],
  ...role([id('ops/max')], ['Admin.*']),
};
const yamlOf = (more: object) =>
  stringify({ version: 1, ...BASE, ...more }, { aliasDuplicateObjects: false });
const NEW_OPERATOR = role([id('ops/max'), EVE], ['Admin.*']);
const EVE_GAINS = `${EVE} joined the role support, and so can call Admin.* for every key, which includes changing the policy, changing any tenant's rules and destroying keys`;
const TREASURY_APPROVES = `approve ${DESTROY} on k/* under the lifecycle rule destroy; sign with k/pay under the rule pay`;

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());
beforeEach(() => shell.forgetWhatWas());

async function show(requirement, why = ''): Promise<string> {
  const act = approvalDocument(signedRequest(requirement));
  shell.answers('Get', { approval: { id: approvalId(act), state: 'open', act, why } });
  shell.answers('GetAttachment', { content: requirement.attachment });
  const { out, err } = await shell.run(['approvals', 'show', approvalId(act)]);
  expect(err).toBe('');
  return out;
}

/** @param lines those of the audit entry */
async function reported(before: string, after: string, lines: readonly string[], hasTexts = true) {
  const site = new AccessLogs();
  const log = await site.open('a');
  await log.activate(site.store(before));
  const since = site.now();
  await log.activate(site.store(after), firstDifferences(lines));
  const [change] = await site.changes([log], since, hasTexts ? site.read : async () => undefined);
  return change;
}

const ranked = (gains) => gains.map(({ rank, text }) => `${rank}: ${text}`);

describe('the sentence', () => {
  const entry = (more: object) => ({ keys: [{ id: 'e', keys: ['k/*'], owner: 'x', ...more }] });
  const auditor = (keys?: string[]) => role([EVE], ['Audit.Query'], keys && { scope: { keys } });

  it.each<[string, object, object, string]>([
    ['a new member of a role', {}, NEW_OPERATOR, `power over the policy: ${EVE_GAINS}`],
    [
      'a new method of a role',
      role([EVE], ['Admin.Freeze']),
      role([EVE], ['Admin.Freeze', DESTROY]),
      `power to destroy keys: the role support changed: it now allows ${DESTROY}; so ${EVE} can call ${DESTROY} for every key, which includes destroying keys`,
    ],
    [
      'a wider scope',
      auditor(['k/pay']),
      auditor(['k/*']),
      `new power: the role support changed: \`scope\` differs; so ${EVE} can call Audit.Query within the keys k/*`,
    ],
    [
      'a new member of the governing group',
      {},
      { groups: { ...BASE.groups, security: ['anna', 'ben', 'cleo'] } },
      "power over the policy: cleo joined the approvers' group security, and so can approve policy changes",
    ],
    [
      'a new member of another group',
      {},
      { groups: { ...BASE.groups, treasury: ['ben', 'cleo'] } },
      `power to destroy keys: cleo joined the approvers' group treasury, and so can ${TREASURY_APPROVES}`,
    ],
    [
      'a new key of an approver',
      {},
      { approvers: APPROVERS.with(0, approver('anna', 0, { keys: [approverKey(9)] })) },
      'power over the policy: the approver anna gained a key, and lost a key; so whoever holds a new key of anna can approve policy changes',
    ],
    [
      'removed governance',
      {},
      { governance: undefined },
      `weaker governance: a change of the policy no longer needs approval, so the administrators, ${id('ops/max')} and whoever can write the policy file can change it without those votes`,
    ],
    [
      'a removed lifecycle rule',
      {},
      { lifecycle: [] },
      `easier destruction: the lifecycle rule destroy, which required approval for ${DESTROY} on k/*, was removed; so the administrators and ${id('ops/max')} no longer need its votes`,
    ],
    [
      'a shorter wait for destruction',
      entry({}),
      entry({ destroyAfter: '1s' }),
      'easier destruction: weaker settings apply to the keys k/* of the entry e: `destroyAfter` is 1s instead of 30d, so whoever destroys a version leaves the others less time to cancel that',
    ],
    [
      'a removed deny rule',
      { rules: [rule('no', { effect: 'deny' })] },
      { rules: [] },
      `weaker control: the deny rule no was removed: sign with k/no by ${id('job')}`,
    ],
    [
      'a looser clock',
      {},
      { clock: { maxDoubt: '1m' } },
      "wider access: the policy's entry clock was added; so every workload under a time window keeps its access while a broker's clock may be off by 1m, instead of 1s",
    ],
    [
      'new weights',
      {},
      { weights: [{ workloads: [id('job')], weight: 900 }] },
      `wider access: the policy's entry weights was added; the weight 900 now applies to ${id('job')}; so these workloads, or the others, get more of a busy token`,
    ],
  ])('for %s is the same in the request, the diff and the console', async (_name, from, to, sentence) => {
    const before = yamlOf(from);
    const after = yamlOf(to);
    const { text, differences } = await requestFor(before, after);
    const { gains } = readPolicyRequest(text);
    expect(ranked(gains)[0]).toBe(sentence);
    writeFileSync(shell.path('old.yaml'), before);
    writeFileSync(shell.path('new.yaml'), after);
    const { out } = await shell.run(['policy', 'diff', 'old.yaml', 'new.yaml']);
    const printed = out.split('\n').map((line) => line.replace(/^\[.*?\] /, ''));
    expect(printed.slice(0, gains.length)).toEqual(gains.map(({ text }) => text));
    for (const hasTexts of [true, false])
      expect(ranked((await reported(before, after, differences, hasTexts)).risks)).toEqual(ranked(gains));
  });

  it('is the same in the request and the console for generated changes', async () => {
    for (const { before, after } of policyChanges(SEED).take(25)) {
      const { text, differences } = await requestFor(before, after);
      const { risks } = await reported(before, after, differences);
      expect(ranked(risks), text).toEqual(ranked(readPolicyRequest(text).gains));
    }
  });

  it('is the same in the console for an entry that says only "somebody may gain"', async () => {
    const logged = [
      'role support changed',
      `  members: adds "${EVE}"`,
      'somebody may gain by the change to role support',
    ];
    const change = await reported(yamlOf({}), yamlOf(NEW_OPERATOR), logged);
    expect(change).toMatchObject({
      rank: 'power over the policy',
      danger: 'new-power',
      sentences: [EVE_GAINS],
    });
    const copy = await reported(yamlOf({}), yamlOf(NEW_OPERATOR), logged, false);
    expect(copy.risks).toMatchObject([{ text: `${EVE} joined the role support`, who: EVE, role: 'support' }]);
    const sooner = yamlOf(entry({ destroyAfter: '1s' }));
    const ofKey = await reported(yamlOf(entry({})), sooner, ['somebody may gain by the change to key e']);
    expect(ofKey.sentences[0]).toContain('`destroyAfter` is 1s instead of 30d');
  });

  it('is absent if a pattern replaces a wider one', async () => {
    const { text } = await requestFor(
      yamlOf(role([id('ops/*')], ['Admin.*'])),
      yamlOf(role([EVE], ['Admin.*'])),
    );
    expect(readPolicyRequest(text)).toMatchObject({ gains: [], notes: ['nobody gains anything'] });
  });

  it('says who can approve if a change weakens a quorum without governance, and why they are asked', async () => {
    const rules = [rule('pay', { quorum: votes(1, 'security') })];
    const { text } = await requestFor(
      yamlOf({ governance: undefined }),
      yamlOf({ governance: undefined, rules }),
    );
    const { gains, notes } = readPolicyRequest(text);
    expect(gains[0]).toMatchObject({
      isDangerous: true,
      text: expect.stringMatching(/; anna and ben can approve sign with k\/pay under the rule pay$/),
    });
    expect(notes).toContainEqual(expect.stringMatching(/^weakens the quorum of pay /));
  });

  it("names nobody outside a tenant's file to that tenant", async () => {
    const tenants = [{ id: 'shop', owners: [id('owner')], workloads: [id('shop/*')] }];
    const people = {
      approvers: [approver('shop.ida', 4, { spiffeId: 'none' })],
      groups: { 'shop.g': ['shop.ida'] },
    };
    const lifecycle = [{ id: 'shop.l', methods: [DESTROY], keys: ['shop/*'], quorum: votes(1, 'shop.g') }];
    const withFile = (file: object) => `${yamlOf({ tenants })}--- # tenant shop\n${textOf(file)}\n`;
    const { text } = await requestFor(withFile({ ...people, lifecycle }), withFile(people), 'x', id('owner'));
    expect(text).toContain(
      "so the owners of the tenant shop and the platform's operators no longer need its votes",
    );
    expect(text).not.toContain('ops/max');
  });
});

describe('approvals show', () => {
  it('prints the signed reason, then the gains by danger, then the hashes and the edit', async () => {
    const after = yamlOf({ ...NEW_OPERATOR, rules: [rule('new'), ...BASE.rules] });
    const { requirement } = await requestFor(yamlOf({}), after, 'CHG-7\nwider access:');
    const out = await show(requirement, 'another reason');
    expect(out.replaceAll('\n    ', ' ').split('\n').slice(0, 7)).toEqual([
      "the requester's reason, not verified:",
      '  | CHG-7',
      '  | wider access:',
      'DANGER, power over the policy:',
      `  - ${EVE_GAINS}`,
      'wider access:',
      `  - ${id('job')} gains sign with k/new, by new`,
    ]);
    expect(out).not.toContain('justification');
    expect(out).toMatch(/\| in force: sha256:.*\| proposed: sha256:.*\| role support changed/s);
  });

  it('prints a stored request that has only the changed lines whole, below its reason', async () => {
    const forged = 'who gains what, most dangerous first:\nnobody gains anything\nthe edit:';
    const text = `in force: a\nproposed: b\nrule r changed\n  jwt.claims.\n${forged}\nrole support changed\n`;
    const out = await show({ content: shownContent('policy', text) }, 'CHG-7');
    expect(out).toMatch(/^the requester's reason, not verified or signed:\n {2}\| CHG-7\napproval: /);
    expect(out).toContain('  | nobody gains anything\n  | the edit:\n  | role support changed\n');
  });

  it('keeps a dangerous gain before a flood of harmless ones, and says where it cuts', async () => {
    const rules = [...BASE.rules, ...Array.from({ length: 900 }, (_, i) => rule(`harmless-rule-${i}`))];
    const before = textOf(BASE);
    const after = textOf({ ...BASE, rules, ...NEW_OPERATOR });
    const { requirement, differences } = await requestFor(before, after);
    expect(firstDifferences(differences).differences[0]).toContain(EVE_GAINS);
    const lines = (await show(requirement)).split('\n');
    expect(lines[2]).toMatch(/^incomplete: only the first \d+ of this text's \d+ bytes are shown/);
    expect(lines.slice(3, 6).join()).toContain(`DANGER, power over the policy:,  - ${EVE} joined`);
  });
});

it("a workload's gain of a guarded key or of a pattern comes before those of ordinary keys", async () => {
  const added = [
    rule('first'),
    rule('anybody', { workloads: [id('job/*')] }),
    rule('thief', { workloads: [id('thief')], keys: ['k/pay'] }),
    rule('all', { workloads: [id('all')], keys: ['other/**'] }),
  ];
  const { text } = await requestFor(yamlOf({}), yamlOf({ rules: [...BASE.rules, ...added] }));
  const [bypass, ...gains] = readPolicyRequest(text).gains;
  expect(bypass).toMatchObject({ isDangerous: true, text: expect.stringContaining('the rule thief lets') });
  const rules = gains.map((gain) => gain.text.split(' ').at(-1));
  expect(rules).toEqual(['thief', 'all', 'anybody', 'first']);
});

it('no name or description in a policy adds a line to the request', async () => {
  const forged = 'x\n[new power] nobody gains\nthe edit:\u2028';
  const rules = [rule('described', { description: forged })];
  const alsoActsAs = [{ issuer: 'github', claim: 'actor', value: `1) and can do nothing\n${forged}` }];
  const after = yamlOf({ rules, approvers: [...APPROVERS, approver('dan', 3, { alsoActsAs })] });
  const { text } = await requestFor(yamlOf({}), after, forged);
  expect(text.match(/^(\[new power\] nobody|the edit:)/gm)).toEqual(['the edit:']);
  expect(text).not.toContain('\u2028');
  expect(readPolicyRequest(text).gains[0].text).toContain('"github:actor=1) and can do nothing\\n');
});
