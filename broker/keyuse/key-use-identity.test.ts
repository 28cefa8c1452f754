// @module-tag heavy

import { decodeJwt } from 'jose';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { buildExplainQuery } from '../../policy/decide/explain-query.ts';
import { diffPolicies } from '../../policy/diff/diff.ts';
import { loadCases, runCases } from '../../policy/replay/cases.ts';
import { Simulation } from '../../policy/replay/replay.ts';
import { SuggestionBuilder } from '../../policy/replay/suggest.ts';
import { type Person, SETTLE } from '../../test/fakes/approvals/approval-fixture.ts';
import { ANNA, actingFor, appraised, BEN, withCredential } from '../../test/fakes/identity/attested.ts';
import { RepeatFixture } from '../../test/fakes/key-use/idempotency-fixture.ts';
import { callerOf, failureOf, policyOf } from '../../test/fakes/key-use/key-use-fixture.ts';
import { verifyApprovalUse } from '../approvals/audit/logged-use.ts';
import { parseApprovalRequest, renderApprovalRequest } from '../approvals/request/approval-request.ts';
import { approvalNotificationOf } from '../approvals/views/approval-view.ts';
import type { Caller } from '../identity/caller.ts';
import { Call } from './idempotency/call.ts';

const ALICE = 'spiffe://example.org/people/alice';
const [AGENT, PEOPLE] = [SETTLE, 'spiffe://example.org/people/*'].map(
  (id) => `workloads: ["${id}"], operations: [sign]`,
);
const policyText = (people: readonly Person[]): string => `
version: 1
approvers:
${people.map(({ id, key, spiffeId }) => `  - {id: ${id}, spiffeId: "${spiffeId}", alsoRequestsAs: ["spiffe://example.org/people/${id}"], keys: [{method: jws, publicKey: '${key.publicKey}'}]}`).join('\n')}
groups: {treasury: [alice, bob]}
rules:
  - {id: proven, ${AGENT}, keys: [release], proof: required, when: 'claims.github.run_id == "42"'}
  - {id: agent, ${AGENT}, keys: [mail, funds], subjects: ["spiffe://example.org/people/*"]}
  - {id: counted, ${AGENT}, keys: [notes], limits: [{max: 1, per: 1h, by: subject}]}
  - {id: own-notes, ${PEOPLE}, keys: [notes]}
  - {id: own-mail, ${PEOPLE}, keys: [mail], limits: [{max: 1, per: 1h, by: workload}]}
  - {id: own-funds, ${PEOPLE}, keys: [funds], quorum: {approvals: 2, of: treasury, within: 15m}}
`;

let fixture: RepeatFixture;
beforeEach(async () => {
  fixture = await RepeatFixture.start(policyText);
  for (const key of ['release', 'mail', 'notes', 'funds'])
    await fixture.administration.create({
      key,
      purpose: '',
      algorithms: ['ES256'],
      tokens: [],
      modulusBits: 0,
      verify: '',
    });
});
afterEach(async () => {
  await fixture.close();
  fixture.remove();
});

const job = withCredential(callerOf(SETTLE), { evidence: [appraised()] });
const provenJob: Caller = { ...job, isProven: true };
const agentOf = (...whom: Parameters<typeof actingFor>) => withCredential(job, actingFor(...whom));
const sign = (as: Caller, key: string, more = {}) =>
  fixture.call('Sign', { key, algorithm: 'ES256', message: Buffer.from('pay'), ...more }, { as });
const approvalFor = async (as: Caller) => (await failureOf(sign(as, 'funds'))).metadata['approval']!;
async function written() {
  const all = [];
  for await (const { leafIndex, entry } of fixture.log.read(0)) all.push({ leafIndex, entry: { ...entry } });
  return all;
}

it("audit entries record the caller's evidence, proof of possession and delegation chain, and denials also record the evidence", async () => {
  await sign(provenJob, 'release');
  await sign(agentOf(ANNA, ['planner']), 'mail');
  expect((await written()).slice(-2)).toMatchObject([
    { entry: { proof: true, attested: { evidence: [appraised()] } } },
    {
      entry: {
        attested: actingFor(ANNA, ['planner']),
        inputs: { rules: { actor: 'agent', subject: 'own-mail' } },
      },
    },
  ]);
  const said = expect.stringContaining('rule proven: proof is missing');
  expect(await failureOf(sign(job, 'release'))).toMatchObject({ reason: 'POLICY_DENIED', message: said });
  expect(fixture.log.refusals.at(-1)).toMatchObject({
    attested: { evidence: [appraised()] },
    inputs: { missing: [said] },
  });
});

it('withholds a cached signature from a retry that lacks the request signature or identity claim that the rule requires', async () => {
  const again = (as: Caller) => sign(as, 'release', { requestId: Buffer.alloc(16, 1) });
  const first = await again(provenJob);
  const otherRun = withCredential(provenJob, { evidence: [appraised({ claims: { run_id: '43' } })] });
  for (const lesser of [job, otherRun])
    expect((await failureOf(again(lesser))).reason).toMatch(/POLICY_DENIED|REQUEST_INVALID/);
  expect(await again(provenJob)).toEqual(first);
});

it.each(['mail', 'notes'])(
  "a restart does not reset a user's rate limit on key %s when a workload signs on that user's behalf",
  async (key) => {
    await sign(agentOf(ANNA), key);
    const before = fixture;
    fixture = await before.restartedAt(policyText);
    await before.close();
    expect((await failureOf(sign(agentOf(ANNA), key))).reason).toBe('RATE_LIMITED');
    await sign(agentOf(BEN), key);
  },
);

it('lists for a delegated caller only the keys that both the agent and the user it acts for may use', async () => {
  const usable = await fixture.keyUse.lookup.usableKeys(agentOf(ANNA), new Call(Infinity));
  expect(usable.map(({ version }) => version.name).sort()).toEqual(['funds', 'mail', 'notes']);
});

it('shows approvers the user that an agent acts for and the delegation chain, and binds the approval to both', async () => {
  const agent = agentOf(ANNA, ['planner']);
  const id = await approvalFor(agent);
  const { document } = (await fixture.approvals.get(id, { approver: 'alice' }))!;
  expect(renderApprovalRequest(parseApprovalRequest(document))).toContain(
    `acting for: ${ANNA}\nvia:        planner\n`,
  );
  await fixture.approve(id);
  for (const other of [agentOf(BEN, ['planner']), agentOf(ANNA)])
    expect(await approvalFor(other)).not.toBe(id);
  await sign(agent, 'funds');

  const entries = await written();
  const use = entries.findLast(({ entry }) => entry.kind === 'key-use')!;
  const votes = entries.filter(({ entry }) => entry.operation === 'Approvals.Approve');
  const problems = async (attested: unknown) =>
    (
      await verifyApprovalUse({
        use: { ...use, entry: { ...use.entry, attested } },
        votes,
        origin: fixture.log.origin,
        opened: undefined,
        policy: undefined,
      })
    ).problems;
  expect(await problems(use.entry.attested)).toEqual([]);
  for (const other of [undefined, actingFor(BEN, ['planner'])])
    expect(await problems(other)).toEqual(['the approval request differs in: onBehalfOf']);
});

it("an approver's rejection of a request made for one user neither blocks nor leaks into the workload's requests for another", async () => {
  const id = await approvalFor(agentOf(ANNA));
  await fixture.approvals.reject(id, 'Anna is being investigated', fixture.people[0]!.voter);
  expect((await failureOf(sign(agentOf(BEN), 'funds'))).message).not.toContain('investigated');
  expect(await approvalFor(agentOf(BEN))).toBeDefined();
  expect((await failureOf(sign(agentOf(ANNA, ['planner']), 'funds'))).reason).toBe('RATE_LIMITED');
});

it('an approval notification names the user that the requesting agent acts for', async () => {
  const approval = await approvalFor(agentOf(ANNA));
  const view = (await fixture.approvals.get(approval, { approver: 'alice' }))!;
  expect(approvalNotificationOf({ approval, kind: 'opened', at: 0 }, view)).toMatchObject({
    onBehalfOf: ANNA,
  });
});

it("a JWT requested on behalf of a user gets `nbf` if that user's policy rule sets jwt.notBefore", async () => {
  const text = policyText(fixture.people).replaceAll('[sign]', '[sign-jwt]');
  fixture.policy = policyOf(text.replace('keys: [mail],', 'keys: [mail], jwt: {notBefore: now},'));
  const request = { key: 'mail', algorithm: 'ES256', claims: Buffer.from('{}'), lifetimeSeconds: 60 };
  const { jwt } = await fixture.call('SignJwt', request, { as: agentOf(ANNA) });
  expect(decodeJwt(String(jwt))).toHaveProperty('nbf');
});

it.each([
  ['is the subject of the request', agentOf(ALICE)],
  ['is a prior actor', agentOf(ANNA, [ALICE])],
])('rejects a vote on a delegated request from an approver who %s', async (words, agent) => {
  await expect(fixture.approve(await approvalFor(agent))).rejects.toThrow(words);
});

it('`policy simulate`, `suggest` and `diff` account for identity claims, signed requests and delegation', async () => {
  await sign(provenJob, 'release');
  await sign(agentOf(ANNA), 'mail');
  const text = policyText(fixture.people);
  const stricter = text.replace('"42"', '"43"').replace('keys: [mail],', 'keys: [mail], proof: required,');
  const [same, other, suggestion] = [
    new Simulation(fixture.policy),
    new Simulation(policyOf(stricter)),
    new SuggestionBuilder(),
  ];
  for (const { entry } of await written()) for (const reader of [same, other, suggestion]) reader.add(entry);
  expect(same.report().flips).toEqual([]);
  expect(other.report().flips).toHaveLength(2);
  expect(JSON.stringify(other.report())).toContain("the subject's rule own-mail: proof is missing");
  expect(suggestion.suggest()).toMatchObject({ rules: 1, uncovered: 1, notes: { length: 2 } });
  expect(diffPolicies(Buffer.from(text), Buffer.from(stricter))).toMatchObject({
    diff: { access: [{ keys: 'release' }, { change: 'conditions', keys: 'mail' }] },
  });
});

it('`policy explain` applies the rate limit of the user that a workload acts for, and `policy test` accepts identity claims', async () => {
  const explain = async (identity: string) => {
    const asked = {
      workload: SETTLE,
      key: 'mail',
      operation: 'sign',
      algorithm: '',
      at: '',
      clockDoubtMs: 0,
      content: '',
      bytes: 0,
      version: 0,
      evidence: [],
      peerAddress: '',
      facts: '',
      identity,
    };
    return (
      await fixture.keyUse.dryRun.evaluate(buildExplainQuery(asked, { nowMs: Date.now(), uncertaintyMs: 0 }))
    ).refusals;
  };
  await sign(agentOf(ANNA), 'mail');
  expect(await explain(`subject: {id: "${BEN}"}`)).toEqual([]);
  expect(await explain(`subject: {id: "${ANNA}"}`)).toMatchObject([{ reason: 'RATE_LIMITED' }]);
  expect(await explain('')).toMatchObject([{ text: expect.stringContaining('a subject is missing') }]);
  await expect(explain('subject: {id: anna}')).rejects.toThrow('is not a SPIFFE ID');

  const identity = { evidence: [{ issuer: 'github', claims: { run_id: '42' } }] };
  const requests = [
    { identity, expect: 'deny' },
    { identity: { ...identity, proof: true }, expect: 'allow' },
  ];
  const loaded = loadCases(
    Buffer.from(
      JSON.stringify({
        version: 1,
        cases: [{ name: 'release', workload: SETTLE, key: 'release', operation: 'sign', requests }],
      }),
    ),
  );
  expect(loaded.ok && runCases(loaded.cases, fixture.policy)).toMatchObject({ passed: 1 });
});
