// @module-tag heavy

import { readdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, test } from 'vitest';
import { parse } from 'yaml';
import {
  ALICE,
  BOB,
  GovernanceFixture,
  hashOf,
  ONE,
  policy,
  propose,
  TWO,
  UNGOVERNED,
} from '../../../test/fakes/approvals/governance-fixture.ts';
import { ruleOf, id as spiffeId, withTenants } from '../../../test/fakes/policy/tenant-policy.ts';
import { AT_ONCE } from '../../approvals/governed-change.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import { documentedRollout, findProposal, policyApprovalRequirement } from './proposal.ts';

const THREE = policy('sign, mac');

let fixture: GovernanceFixture;
beforeEach(async () => {
  fixture = await GovernanceFixture.make();
});
afterEach(() => fixture.close());

test('shows approvers the reason for a policy proposal', async () => {
  const held = await fixture.open();
  await held.propose(Buffer.from(TWO), ALICE, 'payments verifies its own signatures');
  expect(fixture.people.asked).toMatchObject([{ why: 'payments verifies its own signatures' }]);
});

test('a proposal that is repeated with another reason keeps its request, and the reason that was signed', async () => {
  const held = await fixture.open();
  const { approval } = await held.propose(Buffer.from(TWO), ALICE, 'CHG-1');
  expect(await held.propose(Buffer.from(TWO), ALICE, 'CHG-2')).toMatchObject({ approval });
  expect(fixture.people.asked).toMatchObject([
    { content: { text: expect.stringContaining('\nreason: CHG-1\n') } },
  ]);
  fixture.people.approve(approval);
  expect((await held.activate(hashOf(TWO), ALICE)).hash).toBe(hashOf(TWO));
});

test.each(['a stored request', 'this build'])(
  'of two open requests for one change, uses the approved one as worded by %s',
  async (wording) => {
    const held = await fixture.open();
    const wider = `${ONE}keys: [{ id: any, keys: ["k"], anyDigest: true }]\n`;
    const { approval } = await propose(held, wider);
    const [{ content, allowance }] = fixture.people.asked;
    expect(content.text).toContain('gains wider sign');
    const differences = [
      'key any added',
      '  keys: ["k"]',
      '  anyDigest: true',
      'nobody gains or loses anything',
    ];
    const { id } = await fixture.people.requestApproval(
      policyApprovalRequirement({
        by: ALICE,
        before: hashOf(ONE),
        after: hashOf(wider),
        differences,
        allowance,
      }),
    );
    const approved = wording === 'a stored request' ? id : approval;
    fixture.people.approve(approved);
    expect(await propose(held, wider)).toMatchObject({ approval: approved, isApproved: true });
    expect((await held.activate(hashOf(wider), ALICE)).hash).toBe(hashOf(wider));
  },
);

describe.each([
  ['shown', 1],
  ['attached', 2_000],
  ['cut', 100_000],
])('a stored proposal whose text is %s', (kind, count) => {
  const change = { by: ALICE, before: hashOf(ONE), after: hashOf(TWO), allowance: { rule: 'governance' } };
  const stored = (...first: string[]) =>
    policyApprovalRequirement({
      ...change,
      differences: [...first, ...Array(count).fill('an earlier wording')],
    });

  it('is found while it is pending, whatever its wording', async () => {
    await fixture.people.requestApproval(stored());
    const found = await findProposal({ ...change, differences: ['new'] }, 'staged', fixture.people);
    expect(found.content).toEqual(stored().content);
  });

  it('matches only its operation, its proposer and both hashes', () => {
    for (const other of [{ by: BOB }, { before: hashOf(THREE) }, { after: hashOf(THREE) }])
      expect(documentedRollout(stored(), { ...change, ...other })).toBeUndefined();
    expect(documentedRollout({ ...stored(), operation: 'sign' }, change)).toBeUndefined();
  });

  it('allows an immediate rollout only by the signed line after the hashes', () => {
    expect(documentedRollout(stored(AT_ONCE), change)).toBe('at-once');
    expect(documentedRollout(stored('rule a added', AT_ONCE), change)).toBe('staged');
    const swapped = { ...stored(), attachment: stored(AT_ONCE).attachment };
    expect(documentedRollout(swapped, change)).not.toBe('at-once');
  });

  it('says "incomplete" after the heading exactly if it is cut', () => {
    const [, , first = ''] = String(stored().attachment).split('\n');
    expect(first.startsWith('incomplete')).toBe(kind === 'cut');
  });
});

test.each([
  ['shown', 'only its own rule', {}],
  [
    'attached',
    "another tenant's workload",
    { effect: 'deny', workloads: [spiffeId('**')], keys: ['shop/*'], operations: ['all'] },
  ],
  ['attached', "the platform's rule", { workloads: [spiffeId('shop/job')], keys: ['shop/*'] }],
])("the diff of a tenant's change is %s if it names %s", async (kind, _what, terms) => {
  const workloads = [spiffeId('bank/api'), spiffeId('shop/job')];
  const shared = ruleOf('shop', { id: 'shared', workloads, keys: ['shop/*'], when: 'request.bytes < 9' });
  const platform = { ...parse(ONE), rules: [shared] };
  await writeFile(fixture.file, withTenants({ platform }));
  const held = await fixture.open();
  const edit = () => withTenants({ platform, shop: { rules: [ruleOf('shop', terms)] } });
  for (const by of [spiffeId('owner/shop'), ALICE])
    await expect(held.amend(edit, by)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
  expect(fixture.people.asked.map(({ content }) => content.kind)).toEqual([kind, 'shown']);
});

test('still warns after a reload that a policy change voided open approval requests', async () => {
  const held = await fixture.open();
  fixture.people.approve((await propose(held, UNGOVERNED)).approval);
  await held.activate(hashOf(UNGOVERNED), ALICE);
  await held.reload();
  expect(held.voidWarning).toMatch(/voids any open requests .* under .*governance/);
});

describe('policy proposals', () => {
  it('activates a proposal only after approval, and audits the activation', async () => {
    const held = await fixture.open();
    const proposed = await propose(held, TWO);
    expect(proposed).toMatchObject({ policyHash: hashOf(TWO), approval: 'a-1', isApproved: false });
    expect(held.current.hash).toBe(hashOf(ONE));
    expect(fixture.people.asked).toMatchObject([
      {
        requester: ALICE,
        operation: 'policy.activate',
        key: '',
        content: {
          kind: 'shown',
          type: 'policy',
          text: expect.stringContaining(
            `in force: ${hashOf(ONE)}\nproposed: ${hashOf(TWO)}\nwho gains what, most dangerous first:\n[wider access] spiffe://example.org/w gains verify with k, by signs\nthe edit:\nrule signs changed\n  operations: adds "verify"`,
          ),
        },
        allowance: {
          rule: 'governance',
          quorum: { approvals: 2, groups: ['security'], uses: 1, covers: 'act', emergency: false },
        },
      },
    ]);
    await expect(held.activate(hashOf(TWO), ALICE)).rejects.toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      metadata: { approval: 'a-1' },
    });
    fixture.people.approve('a-1');
    expect(await propose(held, TWO)).toMatchObject({ approval: 'a-1', isApproved: true });
    expect((await held.activate(hashOf(TWO), ALICE)).hash).toBe(hashOf(TWO));
    expect([held.current.hash, await readFile(fixture.file, 'utf8'), held.refusal]).toEqual([
      hashOf(TWO),
      TWO,
      '',
    ]);
    expect(fixture.log.entries.at(-1)?.detail).toMatchObject({
      before: hashOf(ONE),
      after: hashOf(TWO),
      by: ALICE,
      governed: true,
      approval: { id: 'a-1', votes: [7, 8] },
    });
    expect(fixture.people.left('a-1')).toBe(0);
    expect((await fixture.open()).current.hash).toBe(hashOf(TWO));
  });

  it('proposing an approved policy again returns the existing approval without using it up', async () => {
    const held = await fixture.open();
    await propose(held, TWO);
    fixture.people.approve('a-1');
    expect(await propose(held, TWO)).toMatchObject({ approval: 'a-1', isApproved: true });
    expect([fixture.people.taken, fixture.people.left('a-1')]).toEqual([0, 1]);
  });

  it("refuses to propose or activate a policy if the active policy's stored text is missing, so that approvers cannot see a diff", async () => {
    const held = await fixture.open();
    await propose(held, TWO);
    fixture.people.approve('a-1');
    await rm(join(fixture.directory, 'policies', `${hashOf(ONE).slice(7)}.yaml`));
    for (const refused of [propose(held, THREE), held.activate(hashOf(TWO), ALICE)])
      await expect(refused).rejects.toMatchObject({
        reason: 'REQUEST_INVALID',
        message: expect.stringContaining('the differences cannot be shown'),
      });
    expect([held.current.hash, fixture.people.taken, fixture.people.asked.length]).toEqual([
      hashOf(ONE),
      0,
      1,
    ]);
  });

  it('moves a proposal into the policy history only on activation', async () => {
    const held = await fixture.open();
    await propose(held, TWO);
    await expect(held.activate(hashOf(TWO), ALICE)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    const kept = async () =>
      (await readdir(join(fixture.directory, 'policies'))).filter((name) =>
        name.startsWith(hashOf(TWO).slice(7)),
      );
    expect(await kept()).toEqual([`${hashOf(TWO).slice(7)}.proposed.yaml`]);
    fixture.people.approve('a-1');
    await held.activate(hashOf(TWO), ALICE);
    expect(await kept()).toEqual([`${hashOf(TWO).slice(7)}.yaml`]);
  });

  it("does not let another operator use the proposer's approval", async () => {
    const held = await fixture.open();
    await propose(held, TWO);
    fixture.people.approve('a-1');
    await expect(held.activate(hashOf(TWO), BOB)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    expect(held.current.hash).toBe(hashOf(ONE));
  });

  it('refuses an approved proposal if the active policy has changed, and needs new votes to repeat it', async () => {
    const held = await fixture.open();
    await propose(held, TWO);
    await propose(held, THREE);
    fixture.people.approve('a-1');
    fixture.people.approve('a-2');
    await held.activate(hashOf(TWO), ALICE);
    await expect(held.activate(hashOf(THREE), ALICE)).rejects.toMatchObject({ reason: 'CONFLICT' });
    await propose(held, THREE);
    await expect(held.activate(hashOf(THREE), ALICE)).rejects.toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      metadata: { approval: 'a-3' },
    });
  });

  it('requires approval to roll back or to remove governance', async () => {
    const held = await fixture.open();
    await propose(held, TWO);
    fixture.people.approve('a-1');
    await held.activate(hashOf(TWO), ALICE);
    await expect(held.activate(hashOf(ONE), ALICE)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    await expect(propose(held, UNGOVERNED)).resolves.toMatchObject({ isApproved: false });
    await expect(held.activate(hashOf(UNGOVERNED), ALICE)).rejects.toMatchObject({
      reason: 'APPROVAL_REQUIRED',
    });
    expect(fixture.people.asked.at(-1)?.content).toMatchObject({
      text: expect.stringContaining('governance'),
    });
  });

  it('rejects a proposal that is invalid or already active', async () => {
    const held = await fixture.open();
    await expect(propose(held, 'version: 1\nrules: 7\n')).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining('policy.yaml:2:8'),
    });
    await expect(propose(held, ONE)).rejects.toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(fixture.people.asked).toEqual([]);
  });

  it('returns BUSY while the approval service is unavailable', async () => {
    await propose(await fixture.open(), TWO);
    const held = await fixture.open(() => undefined);
    await expect(propose(held, TWO)).rejects.toMatchObject({ reason: 'BUSY' });
    await expect(held.activate(hashOf(TWO), ALICE)).rejects.toMatchObject({ reason: 'BUSY' });
    expect(held.current.hash).toBe(hashOf(ONE));
  });

  it('keeps the old policy and leaves the approval usable if the activation cannot be audited', async () => {
    const held = await fixture.open();
    await propose(held, TWO);
    fixture.people.approve('a-1');
    fixture.log.failure = new AuditError('AUDIT_UNAVAILABLE', 'no space left');
    await expect(held.activate(hashOf(TWO), ALICE)).rejects.toThrow(AuditError);
    expect([held.current.hash, fixture.people.left('a-1')]).toEqual([hashOf(ONE), 1]);
    fixture.log.failure = undefined;
    await held.activate(hashOf(TWO), ALICE);
    expect([held.current.hash, fixture.people.left('a-1')]).toEqual([hashOf(TWO), 0]);
  });

  it('an approved policy stays active if the broker crashes after auditing its activation but before writing the policy file', async () => {
    const held = await fixture.open();
    await propose(held, TWO);
    fixture.people.approve('a-1');
    await held.activate(hashOf(TWO), ALICE);
    await writeFile(fixture.file, ONE);
    expect((await fixture.open()).current.hash).toBe(hashOf(TWO));
  });

  it('activates an approved policy beside a read-only file, and reports that file only once it changes', async () => {
    // The name is so long that the temporary file for the atomic replacement cannot be created.
    await rename(fixture.file, join(fixture.directory, 'p'.repeat(255)));
    await symlink('p'.repeat(255), fixture.file);
    const held = await fixture.open();
    await propose(held, TWO);
    fixture.people.approve('a-1');
    await held.activate(hashOf(TWO), ALICE);
    await held.startWatching();
    // The reload that startWatching() triggers runs between these two calls.
    await propose(held, THREE);
    await expect(propose(held, TWO)).rejects.toThrow('this policy is already active');
    expect([held.current.hash, held.refusal]).toEqual([hashOf(TWO), '']);
    const refused = new Promise<void>((resolve) => {
      fixture.log.onAppend = () => resolve();
    });
    await writeFile(fixture.file, THREE);
    await refused;
    expect(held.refusal).toContain('propose it');
  });

  it('gives approvers the policy diff as an attachment if it is too large to embed in the approval request', async () => {
    const held = await fixture.open();
    const rules = Array.from(
      { length: 400 },
      (_, i) =>
        `  - { id: r${i}, workloads: [spiffe://example.org/w${i}], keys: [k${i}], operations: [sign] }\n`,
    ).join('');
    await propose(held, `${ONE}${rules}`);
    const [{ content, attachment } = {}] = fixture.people.asked;
    expect(content).toMatchObject({ kind: 'attached', bytes: attachment?.length });
    const text = Buffer.from(attachment ?? []).toString();
    expect(text).toContain(`in force: ${hashOf(ONE)}\nproposed: sha256:`);
    expect(text).toContain('rule r399 added');
  });
});
