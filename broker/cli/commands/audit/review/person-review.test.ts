// @module-tag heavy

import { generateKeyPairSync } from 'node:crypto';
import { afterAll, beforeEach, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../../../test/fakes/network/fake-broker.ts';
import { personText } from './person-review.ts';

const id = (path: string) => `spiffe://example.org/${path}`;
const ROOT = id('human/root');

function approver(name: string, more: object = {}) {
  const jwk = generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' });
  return { id: name, keys: [{ method: 'jws', publicKey: JSON.stringify(jwk) }], ...more };
}

const signs = (name: string, workload: string, more: object = {}) => ({
  id: name,
  workloads: [id(workload)],
  keys: ['release/*'],
  operations: ['sign'],
  ...more,
});

const POLICY = {
  version: 1,
  approvers: [
    approver('ann', {
      spiffeId: id('people/a1'),
      alsoRequestsAs: [ROOT, id('laptop/a1/**'), id('ci/nightly'), id('sso/*/u1')],
      alsoActsAs: [{ issuer: 'github', claim: 'actor_id', value: '7' }],
    }),
    approver('sam', { spiffeId: id('people/sam') }),
    approver('bob', { spiffeId: 'none', alsoRequestsAs: [id('ci/nightly')] }),
    approver('kim', { spiffeId: 'none' }),
  ],
  groups: { security: ['ann', 'sam'], engineering: ['bob'] },
  roles: [{ id: 'auditors', members: [id('human/*'), id('sso/auditor/*')], allow: { methods: ['Audit.*'] } }],
  tenants: [{ id: 'pay', prefix: 'pay', workloads: [id('pay/*')], owners: [id('people/a1')] }],
  lifecycle: [
    {
      id: 'removal',
      methods: ['Admin.DestroyKeyVersion'],
      keys: ['release/*'],
      quorum: { all: ['security', 'engineering'].map((of) => ({ approvals: 1, of })), within: '1h' },
    },
  ],
  rules: [
    signs('release', 'ci/release', {
      quorum: { approvals: 1, of: ['security', 'engineering'], within: '1h' },
    }),
    signs('nightly', 'ci/nightly'),
    signs('hotfix', 'laptop/*/work', { emergency: true, limits: [{ max: 3, per: '1d', by: 'key' }] }),
    signs('expired', 'people/sam', { 'not-after': '2020-01-01T00:00:00Z' }),
  ],
};

const cli = await CommandLine.start();
afterAll(() => cli.stop());

function serve(freezes: string[] = [], groups: object[] = []): void {
  cli.answers('GetAccess', {
    policy: Buffer.from(`${JSON.stringify(POLICY)}\n--- # tenant pay\n`),
    administrators: [ROOT, id('admin/sam')],
    abilities: [{ key: 'release/code', operation: 'sign', algorithms: ['ES256'] }],
    frozen: freezes.map((one) => ({ kind: one.split(' ')[0], subject: one.split(' ')[1] })),
    now: '2026-06-01T00:00:00.000Z',
  });
  cli.answers('Query', { start: {} });
  cli.broker.answers.set('Count', ({ by }) => ({
    start: {},
    groups: by.join() === 'rule,workload' ? groups : [],
  }));
}

beforeEach(() => serve());

/** Joins the wrapped lines. */
async function say(line: string): Promise<string> {
  const { code, out, err } = await cli.run(line.split(' '));
  expect(code, err).toBe(0);
  return out.replace(/\n {2,}(?![ -])/g, ' ');
}
const review = (name: string) => say(`audit access-review --person ${name}`);
const json = async (line: string) => JSON.parse((await cli.run([...line.split(' '), '--json'])).out);

describe('the review of a person', () => {
  it('opens with a single vote that releases a signature, under any of the names', async () => {
    for (const name of ['sam', 'approver/sam', id('people/sam')]) {
      expect(await review(name)).toMatch(
        /^Conclusion: sam can approve with a single vote: sign with release\/\* \(release\)\. Can approve with others: .*\(removal\)\. No login is known/,
      );
    }
  });

  it('takes no power from an expired rule, or from a name that is only spelled alike', async () => {
    expect(await json('audit access-review --person sam')).toMatchObject({
      isAdministrator: false,
      roles: [],
      rules: [],
    });
    expect(await json(`audit access-review --person ${id('admin/sam')}`)).toMatchObject({
      isAdministrator: true,
      votes: [],
    });
  });

  it('shows every kind of power, and the name that holds it', async () => {
    const { roles, rules, votes } = await json('audit access-review --person ann');
    expect(roles.map(({ role, identity, isOwn }) => [role, identity, isOwn])).toEqual([
      ['administrators', ROOT, false],
      ['auditors', ROOT, false],
      ['auditors', id('sso/auditor/u1'), false],
      ['pay.owners', id('people/a1'), true],
    ]);
    expect(votes.map(({ rule, isEnoughAlone }) => [rule, isEnoughAlone])).toEqual([
      ['removal', false],
      ['release', true],
    ]);
    expect(rules).toMatchObject([
      { rule: 'nightly', isOwn: false, sharedWith: ['bob'], usableKeys: ['release/code'] },
      { rule: 'hotfix', identity: id('laptop/a1/work'), isEmergency: true, usableKeys: ['release/code'] },
    ]);
    const text = await review('ann');
    expect(text).toMatch(/^Conclusion: ann is both an administrator and an approver \(through .*root/);
    expect(text).toContain('Owns the tenant pay.');
    expect(text).toContain(
      'Has emergency access to release/code under the rule hotfix, through a name under',
    );
  });

  it('says how a name that may be a workload led to the person', async () => {
    expect(await review(id('laptop/a1/work'))).toContain('finds this person through alsoRequestsAs');
    expect(await review('github:actor_id=7')).toContain('finds this person through alsoActsAs');
  });

  it('credits a name that two approvers list with the votes of neither', async () => {
    const text = await review(id('ci/nightly'));
    expect(text).toContain('Several approvers list this ID under alsoRequestsAs: ann, bob');
    expect(text).not.toContain('can approve');
  });

  it('says that nothing could be searched for an approver without a SPIFFE ID', async () => {
    expect(await review('kim')).toMatch(/is an approver in no quorum\. No SPIFFE ID and no login is known/);
  });

  it.each([
    ['approver sam', 'the approver is frozen'],
    [`workload ${id('people/sam')}`, 'the approver is frozen'],
    ['rule release', 'the rule is frozen'],
  ])('counts no vote after a freeze of %s', async (freeze, why) => {
    serve([freeze]);
    const text = await review('sam');
    expect(text).toContain(`release: blocked: ${why}`);
    expect(text).not.toMatch(/single vote|alone is enough/);
  });

  it('blocks only what a frozen name holds, and never the lifting of freezes', async () => {
    serve([`workload ${ROOT}`, `workload ${id('ci/nightly')}`, 'claim github:actor_id=7', 'approver bob']);
    const { frozen, rules } = await json('audit access-review --person ann');
    expect(frozen.map(({ subject }) => subject)).toEqual([ROOT, id('ci/nightly'), 'github:actor_id=7']);
    expect(rules.map(({ usableKeys }) => usableKeys)).toEqual([[], ['release/code']]);
    expect(await review('ann')).toMatch(
      /frozen, but can lift freezes if all administrators are.*single vote/,
    );
  });

  it.each([
    ['sma', /no approver named sma, so nothing was searched.*never known.*Did you mean sam/],
    [id('people/sma'), /^Conclusion: The broker has never known .*Did you mean .*people\/sam\?\n$/],
    [id('human/a2'), /^Conclusion: The broker has never known .*holds the role auditors/],
    ['root', /nothing was searched.*not linked to it: .*human\/root/],
    [id('people/*'), /nothing was searched/],
  ])('gives no all-clear for %s', async (name, text) => {
    expect(await review(name)).toMatch(text);
  });

  it('doubts a mistyped ID even if the log is too incomplete to call it unknown', async () => {
    cli.answers('Query', { start: { prunedBefore: 9 } });
    cli.answers('Count', { start: { prunedBefore: 9 } });
    expect(await review(id('people/sma'))).toMatch(
      /^Conclusion: The policy does not name .*add\s+--at for someone who has left.*not linked to it: .*people\/sam/,
    );
  });

  it('says where a former approver may be if the log is incomplete', async () => {
    expect(await review('zoe')).not.toContain('--also');
    cli.answers('Query', { start: { prunedBefore: 9 } });
    cli.answers('Count', { start: { prunedBefore: 9 } });
    expect(await review('zoe')).toContain('before a restore, add the log of that time with --also');
  });

  it('does not call an ID mistyped because it had no access at a past time', async () => {
    cli.answers('Query', { start: { prunedBefore: 9 } });
    cli.answers('Count', { start: { prunedBefore: 9 } });
    const answer = await json(`audit access-review --person ${id('people/sma')}`);
    const text = personText({ ...answer, at: '2026-05-01T00:00:00.000Z' });
    expect(text).toMatch(/^Conclusion: The policy of that time did not name/);
    expect(text).not.toContain('check its spelling');
  });

  it('links nothing for a reader whose role has a scope', async () => {
    cli.broker.answers.set('GetAccess', () => {
      throw refusal('POLICY_DENIED', 'no', 'your role has a scope');
    });
    expect(await cli.run(['audit', 'access-review', '--person', 'sam'])).toMatchObject({ code: 1, out: '' });
  });
});

describe('an answer about one SPIFFE ID', () => {
  it.each(['policy blast-radius', 'audit grants --workload'])(
    'from `%s` names the powers of its person that it leaves out',
    async (command) => {
      const text = await say(`${command} ${id('people/sam')}`);
      expect(text).toContain(
        `powers of sam, to whom ${id('people/sam')} belongs: votes under removal, release.`,
      );
      expect(text).toContain('`lastmile audit access-review --person sam`');
      expect(text).not.toContain('nothing:');
      expect(await say(`${command} ${id('ci/nightly')}`)).toMatch(/ann, who lists .*bob, who lists /s);
      expect(await say(`${command} ${id('ci/release')}`)).not.toContain('Not included');
    },
  );
});

describe('the review of everybody', () => {
  it('marks an administrator who is also an approver', async () => {
    expect(await say('audit access-review')).toMatch(
      /Both administrator and approver \(1\):\n.*\nann .*root/,
    );
    expect((await json('audit access-review')).approvingAdministrators).toEqual([
      { approver: 'ann', administrator: ROOT, isOwnId: false },
    ]);
    const key = await say('audit access-review --key release/code');
    expect(key).toContain('ann (security; also an administrator)');
    expect(key).toContain(`${ROOT} (also the approver ann)`);
  });

  it.each([60, 100, undefined])(
    'keeps a former administrator apart from the members (%s columns)',
    async (columns) => {
      const acted = (role: string, who: string) => ({ values: [role, who], count: 1, lastAt: '2026-05-01' });
      serve([], [acted('administrators', id('gone/dana')), acted('auditors', id('human/eve'))]);
      const { out } = await cli.run(['audit', 'access-review'], { isTTY: columns !== undefined, columns });
      const [members, former] = out.split('No longer in the role');
      expect(members).not.toContain('dana');
      expect(members).toMatch(/1 of its matches.*Active through a wildcard.*human\/eve/s);
      expect(former).toContain(id('gone/dana'));
    },
  );
});
