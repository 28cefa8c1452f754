// @module-tag heavy

import { hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Quorum } from '../../policy/quorum.ts';
import { startApprovalCluster } from '../../test/fakes/approvals/approval-cluster.ts';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
} from '../../test/fakes/approvals/approval-fixture.ts';
import { createPageApprovals } from '../api/approver-pages/server/page-approvals.ts';
import { contentForApprovers } from '../keyuse/content-for-approvers.ts';
import { renderApprovalRequest } from './request/approval-request.ts';
import { claimSetsOf } from './request/verified-claims.ts';

const GRANT = { covers: 'rule', uses: 5 } as const;
const BOUND = { ...GRANT, bind: ['run_id', 'sha'] };
const CLAIMS = { run_id: '1', sha: 'abc', actor_id: '9', run_attempt: '1' };
const ALICE = { actor_id: '12', run_id: '3' };
const token = (claims = {}, issuer = 'github') => ({
  kind: 'oidc',
  issuer,
  claims: { ...CLAIMS, ...claims },
});
const run = (quorum: Partial<Quorum>, ...evidence: object[]) =>
  approvalRequirement('release', { claimSets: claimSetsOf({ evidence }) }, quorum);

function linkAlice(at: ApprovalFixture) {
  const alsoActsAs = [{ issuer: 'github', claim: 'actor_id', value: '12' }];
  at.approvers.set('alice', { ...at.people[0].approver, alsoActsAs });
  at.reload();
}

let fixture: ApprovalFixture;
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
});
afterEach(() => fixture.close());

describe('verified token claims and digests shown to approvers', () => {
  it("keeps the requester's JWT claims across a restart for display only, without binding the approval to them", async () => {
    const id = await fixture.ask(run(GRANT, token()));
    await fixture.restart();
    const { claims, document } = await fixture.seen(id);
    expect(claims).toEqual({ ...CLAIMS, 'issued by': 'github' });
    expect(document).not.toMatch(/"bound"|run_id/);
    expect(await fixture.ask(run(GRANT))).toBe(id);
  });

  it.each([0, 300])(
    "blocks approvals at startup if a request's stored claims differ from its audit entry, even with %i later entries",
    async (entries) => {
      await fixture.ask(run(GRANT, token()));
      for (let i = 0; i < entries; i++) await fixture.record(undefined);
      fixture.db.sql(`UPDATE approval SET quorum = replace(quorum, 'abc', 'def')`).run();
      await fixture.restart();
      expect(fixture.service.stopped).toContain('a different approval request');
    },
  );

  it("audits only a digest of the claims if they do not fit in the request's audit entry", async () => {
    const { claimSets } = run({}, token({ long: 'x'.repeat(9000) }));
    const id = await fixture.ask(approvalRequirement('m'.repeat(16_000), { claimSets }));
    expect(fixture.log.entries[0]?.detail?.['facts']).toMatch(/^[0-9a-f]{64}$/);
    await fixture.restart();
    expect(fixture.service.stopped).toBeUndefined();
    expect((await fixture.seen(id)).claims).toMatchObject(CLAIMS);
  });

  it.each([256, 384, 512])(
    'shows the SHA-%i digest to be signed only if it matches the hash in the approval request',
    async (bits) => {
      const bytes = hash(`sha${bits}`, 'file', 'buffer');
      const shown = contentForApprovers({ kind: 'digest', bytes });
      const view = await fixture.seen(await fixture.ask(approvalRequirement('', shown, { blind: true })));
      expect(renderApprovalRequest(view.act, view)).toContain(`sha-${bits}:    ${bytes.toString('hex')}\n`);
      expect(renderApprovalRequest(view.act)).toContain('did not record');
      for (const digest of ['00'.repeat(bits / 8), `${view.digest}zz`])
        expect(() => renderApprovalRequest(view.act, { digest })).toThrow('does not match');
    },
  );
});

describe('approvals bound to token claims with `bind`', () => {
  const step = (quorum, context, toolIsDefault = true) => ({
    ...run(quorum, token()),
    context,
    toolIsDefault,
  });

  it('serves every step of a run, but not a chosen tool or another ticket', async () => {
    const id = await fixture.ask(step(BOUND, { tool: 'rpmsign', ticket: 'T' }));
    await fixture.approve(id, 0, 1);
    expect((await fixture.service.take(step(BOUND, { tool: 'cosign', ticket: 'T' }))).id).toBe(id);
    expect(await fixture.ask(step(BOUND, { tool: 'cosign', ticket: 'T' }, false))).not.toBe(id);
    expect(await fixture.ask(step(BOUND, { tool: 'cosign', ticket: 'U' }))).not.toBe(id);
  });

  it.each([GRANT, { bind: BOUND.bind }])('stays tied to the default tool under %j', async (quorum) => {
    const id = await fixture.ask(step(quorum, { tool: 'rpmsign' }));
    expect(await fixture.ask(step(quorum, { tool: 'cosign' }))).not.toBe(id);
  });

  it('covers a retry of the same CI run after a restart, but no other run, commit or issuer', async () => {
    const id = await fixture.ask(run(BOUND, token()));
    expect((await fixture.seen(id)).act.bound).toEqual({ run_id: '1', sha: 'abc', 'issued by': 'github' });
    await fixture.approve(id, 0, 1);
    await fixture.restart();
    for (const other of [token({ run_id: '2' }), token({ sha: 'def' }), token({}, 'enterprise')])
      expect(await fixture.ask(run(BOUND, other))).not.toBe(id);
    expect((await fixture.service.take(run(BOUND, token({ run_attempt: '2' })))).id).toBe(id);
  });

  it.each([
    ['no token', [], 'run_id'],
    ['an empty claim', [token({ sha: '' })], 'sha'],
    ["a statement's claims", [{ ...token(), kind: 'statement' }], 'run_id'],
    ['tokens of two runs', [token(), token({ run_id: '2' })], 'run_id'],
    ['two issuers', [token(), token({}, 'enterprise')], 'run_id'],
  ])(
    'denies a request that presents %s, and names the bound claim that is missing or ambiguous',
    async (_, evidence, claim) => {
      expect(await failureOf(fixture.service.take(run(BOUND, ...evidence)))).toMatchObject({
        reason: 'POLICY_DENIED',
        message: expect.stringContaining(`\`${claim}\``),
      });
    },
  );

  it('rejects a retry from a different CI run than the one that first used the approval', async () => {
    await fixture.approve(await fixture.ask(run(BOUND, token())), 0, 1);
    const use = await fixture.service.take(run(BOUND, token()));
    const resumed = fixture.service.revalidateUse(run(BOUND, token({ run_id: '2' })), use);
    expect((await failureOf(resumed)).message).toContain('differs from the approved one');
  });

  it('shows an issuer-qualified bound claim such as github:sha only once in the rendered request', async () => {
    const view = await fixture.seen(await fixture.ask(run({ bind: ['github:sha'] }, token())));
    expect(renderApprovalRequest(view.act, view).match(/\S*sha = abc/g)).toEqual(['github:sha = abc']);
  });

  it('binds the approval to the claim of the issuer named in ISSUER:CLAIM if the requester presents JWTs from two issuers', async () => {
    const id = await fixture.ask(run({ bind: ['b:sha'] }, token(), token({ sha: 'def' }, 'b')));
    const { act, claims } = await fixture.seen(id);
    expect(act.bound).toEqual({ 'b:sha': 'def', 'issued by': 'b' });
    expect(claims).toMatchObject({ 'github:sha': 'abc', 'b:sha': 'def' });
  });
});

describe('an approver linked to a CI account by a token claim (`alsoActsAs`)', () => {
  it.each([
    ['their own run', { evidence: [token(ALICE)] }, 'started this run'],
    ['a run on their behalf', { evidence: [], onBehalfOf: { evidence: token(ALICE) } }, 'started this run'],
    ['a run without the claim', { evidence: [{ ...token(), claims: {} }] }, 'lacks the claim `actor_id`'],
  ])('cannot approve a CI request that comes from %s', async (_, attested, message) => {
    linkAlice(fixture);
    const id = await fixture.ask(approvalRequirement('release', { claimSets: claimSetsOf(attested) }));
    await fixture.restart();
    expect((await failureOf(fixture.approve(id, 0))).message).toContain(message);
    const pages = createPageApprovals({
      service: fixture.service,
      policy: () => fixture.policy,
      isFrozen: () => false,
    });
    expect(await pages.get({ approver: 'alice' }, id)).toMatchObject({
      canApprove: false,
      whyNot: expect.stringContaining(message),
    });
  });

  it('can approve a request from a CI account that has the same claim value but a different OIDC issuer', async () => {
    linkAlice(fixture);
    const request = run(GRANT, token(ALICE, 'enterprise'));
    await fixture.approve(await fixture.ask(request), 0, 1);
    expect((await fixture.service.take(request)).use).toBe(1);
  });

  it.each([
    ['gh', 'gh'],
    ['old', 'github'],
  ])(
    'cannot vote if an issuer rename makes the link uncheckable (token issuer: %s, configured issuer: %s)',
    async (from, now) => {
      await fixture.close();
      fixture = await ApprovalFixture.start({ hasIssuer: (name) => name === now });
      linkAlice(fixture);
      const id = await fixture.ask(run(GRANT, token(ALICE, from)));
      expect((await failureOf(fixture.approve(id, 0))).message).toContain('lastmile.yaml');
      await fixture.approve(await fixture.ask(), 0);
    },
  );

  it('loses an earlier vote on their own CI run when the account link is added', async () => {
    const request = run(GRANT, token(ALICE));
    const id = await fixture.ask(request);
    await fixture.approve(id, 0, 1);
    const use = await fixture.service.take(request);
    linkAlice(fixture);
    expect(await fixture.ask(request)).toBe(id);
    expect((await fixture.seen(id)).votes[0]?.lost).toContain('started this run');
    expect((await failureOf(fixture.service.revalidateUse(request, use))).reason).toBe('APPROVAL_REQUIRED');
  });

  it("cannot resume another run's use of a grant that relies on their own vote", async () => {
    linkAlice(fixture);
    await fixture.approve(await fixture.ask(run(GRANT, token())), 0, 1);
    const use = await fixture.service.take(run(GRANT, token()));
    expect(await failureOf(fixture.service.revalidateUse(run(GRANT, token(ALICE)), use))).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      message: expect.stringContaining('1 of 2'),
    });
  });

  it('can use a standing grant that another user requested only if it has a quorum without their own vote', async () => {
    linkAlice(fixture);
    const id = await fixture.ask(run(GRANT, token()));
    await fixture.approve(id, 0, 1);
    expect(await fixture.service.isApproved(run(GRANT, token(ALICE)))).toBe(false);
    await fixture.approve(id, 2);
    const others = (await fixture.seen(id)).votes.slice(1).map(({ leafIndex }) => leafIndex);
    expect(await fixture.service.take(run(GRANT, token(ALICE)))).toMatchObject({ id, votes: others });
  });

  it('cannot use a grant that relies on their own vote for a CI run that they started, and needs a new approval on any broker', async () => {
    await using cluster = await startApprovalCluster();
    const [a, b, c] = cluster.brokers;
    linkAlice(cluster.fixture);
    const [theirs, hers] = [run(GRANT, token()), run(GRANT, token(ALICE))];
    const shared = await a.ask(theirs);
    for (const who of [0, 1]) await b.approve(shared, who);
    const own = await c.ask(hers);
    expect(own).not.toBe(shared);
    expect((await a.seen(own)).claims).toMatchObject(ALICE);
    expect((await failureOf(b.approve(own, 0))).message).toContain('started this run');
    for (const who of [1, 2]) await a.approve(own, who);
    expect((await b.service.take(hers)).id).toBe(own);
    expect((await b.service.take(theirs)).id).toBe(shared);
  });
});

it.each([false, true])("a job's list has only the requests that it may see (all: %s)", async (all) => {
  const own = await fixture.ask(run(BOUND, token()));
  await fixture.ask(run(BOUND, token({ run_id: '2' })));
  const viewer = ({ bound }) => bound.run_id === '1';
  expect(
    all ? (await fixture.service.history(viewer, 100)).views : await fixture.service.list(viewer),
  ).toMatchObject([{ id: own }]);
});

describe('withdrawal', () => {
  const operator = { spiffeId: 'spiffe://example.org/operator' };

  it.each(['policy.activate', 'Admin.DestroyKey'])(
    'only the requester can withdraw a %s request',
    async (operation) => {
      const id = await fixture.ask(approvalRequirement('change', { operation }));
      expect(await failureOf(fixture.service.withdraw(id, operator, true))).toMatchObject({
        reason: 'POLICY_DENIED',
        message: expect.stringContaining('only its requester'),
      });
    },
  );

  it.each([{}, GRANT])('an operator can withdraw a key use request (%j)', async (quorum) => {
    const id = await fixture.ask(run(quorum));
    expect((await fixture.service.withdraw(id, operator, true)).state).toBe('withdrawn');
  });

  it('a withdrawn approval request keeps its `reason` value, although the error message differs', async () => {
    const id = await fixture.ask();
    expect((await fixture.service.withdraw(id, { spiffeId: approvalRequirement().requester })).reason).toBe(
      'by who asked',
    );
    expect((await failureOf(fixture.approve(id, 0))).message).toContain('by the requester');
  });
});
