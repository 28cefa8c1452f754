import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { readProfile, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const github = new FakeIssuer('github');
const REQUEST = { key: 'billing/invoices', algorithm: 'ES256', message: Buffer.from('advisory') } as const;
const RETRY = { requestId: Buffer.from('release-of-run-4711') };
const RELEASE = { ref: 'refs/tags/v1', run_id: '1', sha: '8' };
const PULL_REQUEST = { ref: 'refs/pull/9/merge', run_id: '2', sha: '8' };
const since = new Date(Date.now() - 60_000).toISOString();
let instance: RunningInstance;
let id: string;
let leafIndex: number;

const job = (claims: object) =>
  workload(instance, 'payments', {
    svid: undefined,
    selfSigned: { trustBundleFile: join(instance.directory, readProfile(instance, 'payments').trustBundle) },
    evidence: [{ kind: 'oidc', from: 'callback', get: () => github.mint(claims) }],
  });

async function trailOf(client: Awaited<ReturnType<typeof job>>): Promise<string> {
  return Buffer.from((await client.getTrail({ since })).content).toString();
}

async function prepare(directory: string) {
  await editYaml({ directory }, (yaml) => yaml.set('attestation', attestationOf(directory, [github])));
  const { block } = await makePerson(directory, 'anna');
  await endPolicyWith(
    directory,
    `  - id: release
    workloads: ["${github.spiffeId}"]
    keys: [billing/invoices]
    operations: [sign]
    evidence: {issuer: [github]}
    when: claims.github.ref.startsWith("refs/tags/") && string(request.bytes) == claims.github.sha
    limits: [{max: 1, per: 1h, by: workload}]
    quorum: {approvals: 1, of: release, within: 1h, uses: 2, bind: none}
groups: {release: [anna]}
approvers:
${block.replace('keys:', 'alsoActsAs: [{issuer: github, claim: actor_id, value: "10"}], keys:')}`,
  );
}

beforeAll(async () => {
  instance = await startInstance({ prepare });
  await using release = await job(RELEASE);
  id = (await refusal(release.sign(REQUEST))).metadata['approval']!;
  const approve = `approvals approve ${id} --as anna --jws-key approvers/anna.pem --yes --instance ${instance.directory}`;
  expect(await typeIn(instance.directory, approve.split(' '))).toMatchObject({ code: 0 });
  ({ leafIndex } = (await release.sign(REQUEST, RETRY)).log);
});
afterAll(() => instance?.stop());

it.each([
  ['for its claims', PULL_REQUEST],
  ['because its claims do not fit the request', { ...RELEASE, sha: '9' }],
])(
  'a job that the rule denies %s can neither read nor withdraw the request, even under `bind: none`',
  async (_, claims) => {
    await using denied = await job(claims);
    expect(await denied.listApprovals()).toEqual([]);
    expect(await trailOf(denied)).not.toContain(id);
    for (const call of [
      () => denied.withdrawApproval(id),
      () => denied.getReceipt(leafIndex),
      () => denied.sign(REQUEST),
      () => denied.sign(REQUEST, RETRY),
    ]) {
      const { reason, message, metadata } = await refusal(call());
      expect(reason).toBe('POLICY_DENIED');
      expect(JSON.stringify([message, metadata])).not.toContain(id);
    }
  },
);

it('another run that the rule admits does both, although the limit is exhausted', async () => {
  await using admitted = await job({ ...RELEASE, run_id: '3' });
  expect((await refusal(admitted.sign(REQUEST))).reason).toBe('RATE_LIMITED');
  expect(await admitted.listApprovals()).toMatchObject([{ id }]);
  expect(await trailOf(admitted)).toContain(id);
  expect(await trailOf(admitted)).toMatch(/^entry .*"operation":"Approvals.Open"/m);
  expect((await admitted.getReceipt(leafIndex)).entry).toBeDefined();
  expect(await admitted.withdrawApproval(id)).toMatchObject({ state: 'withdrawn' });
});
