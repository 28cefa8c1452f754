// @module-tag heavy

// This file is long because one function verifies an entry against its approval, and each field is tampered with
// separately.

import { createHash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { ApprovalPolicy, Quorum } from '../../../policy/quorum.ts';
import {
  ApprovalFixture,
  approvalRequirement,
  QUORUM,
  SETTLE,
  START,
} from '../../../test/fakes/approvals/approval-fixture.ts';
import { canonicalize } from '../../audit/entry/canonical.ts';
import { factsForApprovers } from '../../keyuse/content-for-approvers.ts';
import type { ApprovalRequirement } from '../request/approval-requirement.ts';
import { type LoggedValue, type ProvenEntry, type UseEvidence, verifyApprovalUse } from './logged-use.ts';
import { citedApproval } from './used-approval.ts';

const sha256 = (bytes: string | Uint8Array): string => createHash('sha256').update(bytes).digest('base64url');

let fixture: ApprovalFixture;
let quorum: Quorum = QUORUM;
beforeEach(async () => {
  quorum = QUORUM;
  fixture = await ApprovalFixture.start();
});
afterEach(() => fixture.close());

type Change = (parts: {
  use: Record<string, unknown>;
  votes: Record<string, unknown>[];
  opened: Record<string, unknown>;
}) => void;
interface Altered {
  readonly change?: Change;
  readonly evidence?: Partial<UseEvidence>;
}

/** Returns the entry as logged, timestamped with the fixture's clock. */
const proven = (leafIndex: number): ProvenEntry => ({
  leafIndex,
  entry: {
    ...(JSON.parse(canonicalize(fixture.log.entries[leafIndex])) as LoggedValue),
    time: new Date(fixture.now).toISOString(),
  },
});

/** Requests, approves and uses an approval, then audits it as key use would. */
async function used(asked: ApprovalRequirement, entry: object = {}): Promise<number> {
  const id = await fixture.ask(asked);
  await fixture.approve(id, 0, 1);
  const { record } = await fixture.service.take(asked);
  const { leafIndex } = await fixture.log.append({
    kind: 'key-use',
    subject: SETTLE,
    operation: asked.operation,
    key: asked.key,
    version: 1,
    algorithm: asked.algorithm,
    decision: 'allow',
    rule: asked.allowance.rule,
    policy: fixture.policy.hash,
    performed: 'yes',
    inputs: {
      at: START,
      bytes: 1,
      content: 'message',
      evidence: ['x509-svid'],
      peer: '127.0.0.1',
      ...(asked.version === 0 ? {} : { pinned: asked.version }),
      approval: record,
    },
    ...entry,
  });
  return leafIndex;
}

const inputOf = (text: string) => ({ kind: 'message', bytes: Buffer.byteLength(text), sha256: sha256(text) });

async function check(leafIndex: number, { change, evidence }: Altered = {}): Promise<readonly string[]> {
  const cited = citedApproval(proven(leafIndex).entry)!;
  const use = structuredClone(proven(leafIndex)) as { leafIndex: number; entry: Record<string, unknown> };
  const votes = cited.votes.map((leaf) => structuredClone(proven(leaf)) as typeof use);
  const opened = structuredClone(proven(cited.opened!)) as typeof use;
  change?.({ use: use.entry, votes: votes.map(({ entry }) => entry), opened: opened.entry });
  const policy: ApprovalPolicy = fixture.policy;
  const found = await verifyApprovalUse({
    use,
    origin: fixture.log.origin,
    votes,
    opened,
    policy: { policy, quorumOf: (rule) => (rule === 'treasury-moves-funds' ? quorum : undefined) },
    ...evidence,
  });
  return [
    ...found.votes.flatMap(({ problem }) => problem ?? []),
    ...found.problems,
    ...found.untold.map((what) => `untold: ${what}`),
  ];
}

const approvalIn = (use: Record<string, unknown>): Record<string, unknown> =>
  (use['inputs'] as Record<string, Record<string, unknown>>)['approval']!;

describe('verifyApprovalUse', () => {
  const pay = (): Promise<number> => used(approvalRequirement('pay 100'), { input: inputOf('pay 100') });

  it('accepts an entry that matches its approval', async () => {
    expect(await check(await pay())).toEqual([]);
  });

  it('rejects an audit entry whose caller context, such as artefact and ticket, differs from the approved one', async () => {
    const context = { artefact: 'app-1.apk', ticket: 'REL-1' };
    const leaf = await used(approvalRequirement('pay 100', { context }), {
      input: inputOf('pay 100'),
      callerContext: context,
    });
    expect(await check(leaf)).toEqual([]);
    for (const callerContext of [undefined, { ...context, ticket: 'REL-2' }, { ...context, tool: 'other' }])
      expect(await check(leaf, { change: ({ use }) => Object.assign(use, { callerContext }) })).toEqual([
        'the approval request differs in: context',
      ]);
  });

  it('rejects an approval that lacks the seats of the rule that its use was joined with', async () => {
    const change: Change = ({ use }) => Object.assign(use['inputs'], { joined: ['shop.votes'] });
    const quorumOf = (rule: string) =>
      rule === 'shop.votes' ? { ...QUORUM, approvals: 1, groups: ['shop.leads'] } : QUORUM;
    const evidence = { policy: { policy: fixture.policy, quorumOf } };
    const leaf = await pay();
    expect(await check(leaf, { evidence })).toEqual([]);
    expect(await check(leaf, { change, evidence })).not.toEqual([]);
  });

  it('rejects an audit entry with an encryption context that was not approved', async () => {
    const change: Change = ({ use }) => Object.assign(use['inputs'], { encryption: { customer: 'acme' } });
    expect(await check(await pay(), { change })).toEqual(['the approval request differs in: context']);
  });

  const ALTERED: readonly (readonly [string, Change, string])[] = [
    ['requester', ({ use }) => (use['subject'] = `${SETTLE}2`), 'differs in: requester'],
    ['key', ({ use }) => (use['key'] = 'treasury/other'), 'differs in: key'],
    ['operation', ({ use }) => (use['operation'] = 'sign-jwt'), 'differs in: operation'],
    ['algorithm', ({ use }) => (use['algorithm'] = 'ES384'), 'differs in: algorithm'],
    ['rule', ({ use }) => (use['rule'] = 'other'), 'differs in: rule'],
    ['content', ({ use }) => (use['input'] = inputOf('pay 101')), 'differs in: content'],
    ['shown content', ({ use }) => (approvalIn(use)['content'] = sha256('pay 101')), 'differs in: content'],
    [
      'pinned version',
      ({ use }) => ((use['inputs'] as Record<string, unknown>)['pinned'] = 2),
      'differs in: version',
    ],
    ['authority', ({ use }) => (approvalIn(use)['authority'] = sha256('x')), 'differs in: authority'],
    ['number', ({ use }) => (approvalIn(use)['use'] = 7), 'differs in: uses'],
    [
      'time, eleven months late',
      ({ use }) => (use['time'] = '2027-02-01T12:00:00.000Z'),
      'entry was written outside',
    ],
    [
      'time in both places',
      ({ use }) => {
        use['time'] = '2027-02-01T12:00:00.000Z';
        approvalIn(use)['at'] = Date.parse('2027-02-01T12:00:00Z');
      },
      'differs in: notAfter',
    ],
    [
      'time, before notBefore',
      ({ use }) => {
        use['time'] = '2026-02-01T12:00:00.000Z';
        approvalIn(use)['at'] = Date.parse('2026-02-01T12:00:00Z');
      },
      'differs in: notBefore',
    ],
    ['policy', ({ use }) => (use['policy'] = 'sha256:other'), 'different policy from the one that decided'],
    ['emergency', ({ use }) => (approvalIn(use)['emergency'] = true), 'different emergency setting'],
    [
      'signatures',
      ({ use }) => (approvalIn(use)['signatures'] = sha256('x')),
      'signatures of its votes differ',
    ],
    ['vote that was refused', ({ votes }) => (votes[0]!['decision'] = 'deny'), 'is not an approving vote'],
    ['vote of another kind', ({ votes }) => (votes[0]!['kind'] = 'key-use'), 'is not an approving vote'],
    [
      'vote for another request',
      ({ votes }) => ((votes[0]!['detail'] as { act: { uses: number } }).act.uses = 2),
      'is for a different approval request',
    ],
    [
      'vote without a request',
      ({ votes }) => ((votes[0]!['detail'] as { act: object }).act = {}),
      'has an invalid approval request',
    ],
    [
      'vote by another key',
      ({ votes }) => ((votes[0]!['detail'] as { key: object }).key = fixture.people[2].key),
      'does not verify',
    ],
    [
      'vote after expiry',
      ({ votes }) => (votes[0]!['time'] = '2026-03-01T13:00:00.000Z'),
      'was given outside',
    ],
    [
      'vote by an unenrolled approver',
      ({ votes }) => ((votes[0]!['detail'] as { approver: string }).approver = 'mallory'),
      '`mallory` is not an enrolled approver',
    ],
    [
      'request',
      ({ opened }) => (opened['operation'] = 'Approvals.Approve'),
      'the entry it cites as the request is not an approval request',
    ],
    [
      'opening entry of another request',
      ({ opened }) => ((opened['detail'] as { act: { uses: number } }).act.uses = 2),
      'cites as the request is for a different approval request',
    ],
  ];
  it.each(ALTERED)(
    'detects a tampered audit record of an approved key use: %s',
    async (_what, change, why) => {
      expect((await check(await pay(), { change })).join('\n')).toContain(why);
    },
  );

  it.each(['content', 'authority', 'rule', 'use'])(
    'reports the check as incomplete when the entry omits `%s`',
    async (part) => {
      const leaf = await pay();
      const found = await check(leaf, {
        change: ({ use }) => {
          delete approvalIn(use)[part];
          if (part === 'rule') delete use['rule'];
        },
      });
      expect(found.join('\n')).toContain('untold');
    },
  );

  it('requires a quorum of distinct votes from distinct approvers', async () => {
    const leaf = await pay();
    const { votes, opened } = citedApproval(proven(leaf).entry)!;
    const [first, second] = votes.map(proven) as [ProvenEntry, ProvenEntry];
    const cite =
      (leaves: readonly number[]): Change =>
      ({ use }) =>
        (approvalIn(use)['votes'] = leaves);
    const twice = { votes: [first, first] };
    expect((await check(leaf, { evidence: twice, change: cite([votes[0]!, votes[0]!]) })).join()).toContain(
      'twice',
    );
    const again = { ...second, entry: { ...first.entry, leaf: second.leafIndex } };
    expect((await check(leaf, { evidence: { votes: [first, again] } })).join()).toContain(
      'counts `alice` twice',
    );
    expect((await check(leaf, { evidence: { votes: [first] }, change: cite([votes[0]!]) })).join()).toContain(
      '1 of 2',
    );
    expect((await check(leaf, { evidence: { votes: [] }, change: cite([]) })).join()).toContain(
      'cites no votes',
    );
    expect((await check(leaf, { evidence: { votes: [first] } })).join()).toContain('votes it cites differ');
    const late = { ...second, leafIndex: leaf + 1 };
    expect((await check(leaf, { evidence: { votes: [first, late] } })).join()).toContain('after the use');
    expect((await check(leaf, { evidence: { opened: proven(votes[0]!) } })).join()).toContain(
      'is not an approval request',
    );
    expect(opened).toBe(0);
    quorum = { ...QUORUM, approvals: 3 };
    expect((await check(leaf)).join()).toContain('2 of 3');
  });

  it('checks approvers and their keys against the policy at the time of use', async () => {
    const leaf = await pay();
    const { policy } = fixture;
    const [alice, bob, carol] = fixture.people;
    const of = (more: Partial<ApprovalPolicy>): Altered => ({
      evidence: { policy: { policy: { ...policy, ...more }, quorumOf: () => quorum } },
    });
    const without = new Map(fixture.approvers);
    without.delete('bob');
    expect((await check(leaf, of({ approvers: without }))).join()).toContain(
      '`bob` is not an enrolled approver',
    );
    const rekeyed = new Map(fixture.approvers).set('alice', { ...alice.approver, keys: [carol.key] });
    expect((await check(leaf, of({ approvers: rekeyed }))).join()).toContain('key that is not enrolled');
    expect((await check(leaf, of({ groupMembers: () => new Set(['alice']) }))).join()).toContain(
      "not in any of the rule's groups",
    );
    expect((await check(leaf, of({ isOwnRequest: (id) => id === bob.id }))).join()).toContain(
      'is the requester',
    );
    expect((await check(leaf, of({ hash: 'sha256:other' }))).join()).toContain('different policy');
    expect(
      (await check(leaf, { evidence: { policy: { policy, quorumOf: () => undefined } } })).join(),
    ).toContain('required no approval');
    quorum = { ...QUORUM, methods: ['sshsig'] };
    expect((await check(leaf)).join()).toContain('which the rule does not allow');
  });

  it('without the policy, reports that it cannot check who the approvers were, but still detects too few votes', async () => {
    const leaf = await pay();
    expect(await check(leaf, { evidence: { policy: undefined } })).toEqual(['untold: who was enrolled then']);
    const { votes } = citedApproval(proven(leaf).entry)!;
    const one: Altered = {
      evidence: { policy: undefined, votes: [proven(votes[0]!)] },
      change: ({ use }) => (approvalIn(use)['votes'] = [votes[0]!]),
    };
    expect((await check(leaf, one)).join()).toContain('1 of 2');
  });

  it('reports an old-format audit entry as only partly verifiable, but still detects an algorithm that was not approved', async () => {
    const leaf = await pay();
    const old: Change = ({ use, votes }) => {
      const { id, votes: leaves, use: number } = approvalIn(use);
      (use['inputs'] as Record<string, unknown>)['approval'] = {
        id,
        use: number,
        votes: leaves,
        signatures: [],
        emergency: false,
      };
      void votes;
    };
    const found = await check(leaf, { change: old, evidence: { opened: undefined, policy: undefined } });
    expect(found.every((one) => one.startsWith('untold'))).toBe(true);
    expect(found.length).toBeGreaterThan(0);
    const moved = await check(leaf, {
      change: (parts) => {
        old(parts);
        parts.use['algorithm'] = 'ES384';
      },
      evidence: { opened: undefined, policy: undefined },
    });
    expect(moved.join()).toContain('differs in: algorithm');
  });

  it('rejects an approval from another log origin', async () => {
    expect((await check(await pay(), { evidence: { origin: 'log.example.org/copy' } })).join()).toContain(
      'origin',
    );
  });
});

describe('verifyApprovalUse by content type', () => {
  const typed = (text: string): ApprovalRequirement['content'] => ({
    kind: 'shown',
    type: 'dsse',
    text,
    sha256: sha256(text),
  });

  it('verifies content above 16 KiB by the digest of the attachment', async () => {
    // Approvers of a DSSE envelope see this form. The key signs a different digest.
    const attachment = Buffer.from(canonicalize({ payload: 'x'.repeat(20_000), payloadType: 'text/plain' }));
    const asked = approvalRequirement(undefined, {
      operation: 'sign-dsse',
      content: { kind: 'attached', sha256: sha256(attachment), bytes: attachment.length },
      attachment,
    });
    const leaf = await used(asked, { input: inputOf('DSSEv1 …') });
    expect(await check(leaf)).toEqual([]);
    const found = await check(leaf, { change: ({ use }) => (approvalIn(use)['content'] = sha256('other')) });
    expect(found.join()).toContain('differs in: content');
  });

  it('detects that the signed message differs from the approved one, even if it is an attachment larger than 16 KiB', async () => {
    const text = 'x'.repeat(20_000);
    const asked = approvalRequirement(undefined, {
      content: { kind: 'attached', sha256: sha256(text), bytes: text.length },
      attachment: Buffer.from(text),
    });
    const leaf = await used(asked, { input: inputOf(text) });
    expect(await check(leaf)).toEqual([]);
    expect(
      (await check(leaf, { change: ({ use }) => (use['input'] = inputOf(`${text}x`)) })).join(),
    ).toContain('content');
  });

  it('compares the DSSE payload details in the audit entry with the content that was approved', async () => {
    const text = canonicalize({ payloadType: 'text/plain', bytes: 3, sha256: 'aa', payload: 'abc' });
    const asked = approvalRequirement(undefined, { operation: 'sign-dsse', content: typed(text) });
    const facts = (sha: string) => ({
      type: 'dsse',
      facts: { payloadType: 'text/plain', bytes: '~i3', sha256: sha },
    });
    const leaf = await used(asked, { input: inputOf('DSSEv1 …') });
    const told =
      (sha: string): Change =>
      ({ use }) => {
        Object.assign(use['inputs'] as object, { typed: facts(sha), content: 'typed' });
      };
    expect(await check(leaf, { change: told('aa') })).toEqual([]);
    expect((await check(leaf, { change: told('bb') })).join()).toContain('differs in: content');
  });

  it.each([
    ['sign-certificate', 'x509'],
    ['sign-ssh-certificate', 'ssh'],
  ])('compares the facts in the entry of %s with the digest that was approved', async (operation, type) => {
    const shown = factsForApprovers(type, { subject: 'a.example', lifetime: 60n });
    const leaf = await used(approvalRequirement(undefined, { operation, ...shown }));
    const told =
      (subject: string): Change =>
      ({ use }) => {
        Object.assign(use['inputs'] as object, { typed: { type, facts: { subject, lifetime: '~i60' } } });
      };
    expect(await check(leaf, { change: told('a.example') })).toEqual([]);
    expect((await check(leaf, { change: told('b.example') })).join()).toContain('differs in: content');
  });

  it('accepts an approval for a specific key version only if the audited request asked for that version', async () => {
    const leaf = await used(approvalRequirement('pay 7', { version: 3 }), {
      input: inputOf('pay 7'),
      version: 3,
    });
    expect(await check(leaf)).toEqual([]);
    const unpinned: Change = ({ use }) => delete (use['inputs'] as Record<string, unknown>)['pinned'];
    expect((await check(leaf, { change: unpinned })).join()).toContain('differs in: version');
  });

  it('accepts an approval of a digest whose content the approvers never saw only if the rule sets `blind`', async () => {
    const digest = createHash('sha256').update('pay 9').digest();
    quorum = { ...QUORUM, blind: true };
    const asked = approvalRequirement(
      undefined,
      { content: { kind: 'not-shown', sha256: sha256(digest), bytes: 32 } },
      { blind: true },
    );
    const input = { kind: 'digest', bytes: 32, sha256: digest.toString('base64url') };
    const leaf = await used(asked, { input });
    expect(await check(leaf)).toEqual([]);
    quorum = QUORUM;
    expect((await check(leaf)).join()).toContain('did not allow blind approval');
  });

  it('rejects an audit entry that records a fourth use of a grant approved for three uses', async () => {
    quorum = { ...QUORUM, covers: 'rule', uses: 3 };
    const grant = approvalRequirement('batch 1', {}, { covers: 'rule', uses: 3 });
    const leaf = await used(grant, { input: inputOf('batch 1') });
    expect(await check(leaf)).toEqual([]);
    expect((await check(leaf, { change: ({ use }) => (approvalIn(use)['use'] = 4) })).join()).toContain(
      'uses',
    );
  });

  it('binds a policy approval to the proposed hash and its proposer', async () => {
    const before = fixture.policy.hash;
    const text = `in force: ${before}\nproposed: sha256:bb\n+ rule x\n`;
    const asked = approvalRequirement(undefined, {
      operation: 'policy.activate',
      key: '',
      catalogEntry: '',
      algorithm: '',
      content: { kind: 'shown', type: 'policy', text, sha256: sha256(text) },
    });
    const id = await fixture.ask(asked);
    await fixture.approve(id, 0, 1);
    const { record } = await fixture.service.take(asked);
    const detail = { before, after: 'sha256:bb', by: SETTLE, approval: record };
    const { leafIndex } = await fixture.log.append({
      kind: 'policy',
      subject: 'lastmile',
      operation: 'activate',
      decision: 'allow',
      detail,
    });
    expect(await check(leafIndex)).toEqual([]);
    for (const more of [{ after: 'sha256:cc' }, { by: `${SETTLE}2` }]) {
      const change: Change = ({ use }) => (use['detail'] = { ...detail, ...more });
      expect((await check(leafIndex, { change })).join()).toContain('differs in');
    }
  });

  it('reports a mismatch if the audited CreateKey call has a different key name or algorithm than the approved one', async () => {
    const wanted = { key: 'treasury/new', purpose: 'sign', algorithms: ['ES256'], tokens: [], verify: '' };
    const text = canonicalize(wanted);
    const asked = approvalRequirement(undefined, {
      operation: 'Admin.CreateKey',
      key: wanted.key,
      algorithm: '',
      content: { kind: 'shown', type: 'key', text, sha256: sha256(text) },
    });
    const id = await fixture.ask(asked);
    await fixture.approve(id, 0, 1);
    const { record } = await fixture.service.take(asked);
    const detail = { algorithms: ['ES256'], tokens: [], verify: '', approval: record };
    const { leafIndex } = await fixture.log.append({
      kind: 'method',
      subject: SETTLE,
      operation: 'Admin.CreateKey',
      key: wanted.key,
      decision: 'allow',
      rule: 'administrators',
      policy: fixture.policy.hash,
      detail,
    });
    expect(await check(leafIndex)).toEqual([]);
    const change: Change = ({ use }) => (use['detail'] = { ...detail, algorithms: ['ES384'] });
    expect((await check(leafIndex, { change })).join()).toContain('differs in: content');
    expect(
      (await check(leafIndex, { change: ({ use }) => (use['key'] = 'treasury/other') })).join(),
    ).toContain('key');
  });

  it.each([
    [
      'Admin.AddClusterMember',
      'membership',
      { member: 'd', publicKey: 'KEY', replaces: 'c' },
      { action: 'add', cluster: 'test 1' },
    ],
    ['Admin.AcceptGap', 'audit-gap', { origin: 'a', since: 'then', until: 'later' }, {}],
  ])('compares an audited %s with the approved values', async (operation, type, wanted, more) => {
    const text = canonicalize({ ...more, ...wanted });
    const content = { kind: 'shown', type, text, sha256: sha256(text) } as const;
    const asked = approvalRequirement(undefined, { operation, key: '', algorithm: '', content });
    await fixture.approve(await fixture.ask(asked), 0, 1);
    const detail = { ...wanted, approval: (await fixture.service.take(asked)).record };
    const { leafIndex } = await fixture.log.append({
      kind: 'method',
      subject: SETTLE,
      operation,
      decision: 'allow',
      detail,
    });
    expect(await check(leafIndex)).toEqual([]);
    for (const name of Object.keys(wanted)) {
      const change: Change = ({ use }) => (use['detail'] = { ...detail, [name]: 'other' });
      expect((await check(leafIndex, { change })).join()).toContain('differs in: content');
    }
  });
});

describe('verifyApprovalUse with verified claims', () => {
  const token = (sha: string) => ({ kind: 'oidc', issuer: 'github', claims: { sha, actor_id: '12' } });
  let leaf: number;
  beforeEach(async () => {
    quorum = { ...QUORUM, bind: ['sha'] };
    const evidence = [token('abc')];
    leaf = await used(approvalRequirement('pay 100', { claimSets: evidence }, quorum), {
      input: inputOf('pay 100'),
    });
  });
  const checkAt = (sha: string) =>
    check(leaf, { change: ({ use }) => Object.assign(use, { attested: { evidence: [token(sha)] } }) });

  it('rejects a use with another value of a bound claim', async () => {
    expect(await checkAt('abc')).toEqual([]);
    expect(await checkAt('def')).toEqual(['the approval request differs in: bound']);
  });

  it.each([
    [{ bind: ['run_id', 'sha'] }, 'bound different claims'],
    [{ covers: 'manifest' }, 'did not accept this kind of approval request'],
  ])('rejects the use if the rule required %j', async (terms, why) => {
    quorum = { ...quorum, ...terms };
    expect(await checkAt('abc')).toEqual([`the rule at the time ${why}`]);
  });

  it('rejects the vote of the approver who started the run', async () => {
    const alsoActsAs = [{ issuer: 'github', claim: 'actor_id', value: '12' }];
    fixture.approvers.set('alice', { ...fixture.people[0].approver, alsoActsAs });
    fixture.reload();
    expect(await checkAt('abc')).toContainEqual(expect.stringContaining('`alice` started this run'));
  });
});
