import { hash } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { verifyEntryApproval } from '../../../broker/cli/commands/audit/approvals/audit-approvals.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, readProfile, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const github = new FakeIssuer('github');
const COMMIT = hash('sha1', 'commit');
const DIGEST = hash('sha256', 'artefact');
let instance: RunningInstance;
let id: string;
let leaf: number;
const path = (name: string) => join(instance.directory, name);
const offline = (line: string) => typeIn(instance.directory, line.split(' '));
const type = (line: string) => offline(`${line} --instance ${instance.directory}`);
const approve = (as: string) =>
  type(`approvals approve ${id} --as ${as} --jws-key approvers/${as}.pem --yes`);

/** Each call has a new token and a new credential. */
async function sign(claims = {}, options = {}) {
  await using job = await workload(instance, 'payments', {
    svid: undefined,
    selfSigned: { trustBundleFile: path(readProfile(instance, 'payments').trustBundle) },
    evidence: [{ kind: 'oidc', from: 'callback', get: () => github.mint({ sha: COMMIT, ...claims }) }],
  });
  return await job.sign(
    { key: 'billing/invoices', algorithm: 'ES256', digest: Buffer.from(DIGEST, 'hex') },
    options,
  );
}

async function prepare(directory: string) {
  await editYaml({ directory }, (yaml) => yaml.set('attestation', attestationOf(directory, [github])));
  const [anna, ben] = [await makePerson(directory, 'anna'), await makePerson(directory, 'ben')];
  await endPolicyWith(
    directory,
    `  - id: release
    workloads: ["${github.spiffeId}"]
    keys: [billing/invoices]
    operations: [sign]
    evidence: {issuer: [github]}
    quorum: {approvals: 1, of: release, within: 1h, uses: 5, blind: true, bind: [sha, run_id]}
groups: {release: [anna, ben]}
approvers:
${link(anna.block, '12')}
${link(ben.block, '13')}`,
  );
}

const link = (block: string, value: string) =>
  block.replace(
    /(\n +)?keys:/,
    (keys, indent = '') =>
      `${indent}alsoActsAs: [{issuer: github, claim: actor_id, value: "${value}"}]${indent ? '' : ', '}${keys}`,
  );

beforeAll(async () => {
  instance = await startInstance({ prepare });
  id = (await refusal(sign())).metadata['approval']!;
  expect((await approve('ben')).code).toBe(0);
  leaf = (await sign({ run_attempt: '2' })).log.leafIndex;
});
afterAll(() => instance?.stop());

it("`approvals show` separates the CI claims that restrict the approval from informational ones, and shows the file's digest", async () => {
  const { out } = await type(`approvals show ${id} --as ben`);
  expect(out).toMatch(
    new RegExp(`bound to:.*sha = ${COMMIT}.*NOT BINDING.*actor = octocat.*sha-256: +${DIGEST}`, 's'),
  );
});

it("a CI run's approval refuses a vote by the run's initiator, use by another run, and an OIDC token without the commit claim", async () => {
  expect(await approve('anna')).toMatchObject({ code: 1, err: expect.stringContaining('started this run') });
  expect((await refusal(sign({ run_id: '2' }))).reason).toBe('APPROVAL_REQUIRED');
  expect((await refusal(sign({ sha: undefined }))).message).toContain('the claim `sha`');
});

it('returns the cached signature to a retried CI job, but not to another run or to a run that the approver started', async () => {
  const options = { requestId: Buffer.from('release-of-run-4711') };
  const { signature } = await sign({}, options);
  for (const claims of [{ run_id: '2' }, { actor_id: '13' }])
    expect((await refusal(sign(claims, options))).message).toContain('belongs to another run');
  expect((await sign({ run_attempt: '3' }, options)).signature).toEqual(signature);
});

it("an approver's vote stops counting once their job has attested in the run, although its request was refused", async () => {
  await refusal(sign({ actor_id: '13', sha: undefined }));
  expect((await refusal(sign({}, { waitForApproval: true }))).message).toContain('too few approvers remain');
});

it('proves offline who approved each signature, and for which commit', async () => {
  await type(`audit bundle --workload ${github.spiffeId} --from 1h --as auditor --out bundle`);
  await type('audit verifier-key --as auditor --out log.vkey');
  const { code, out } = await offline('audit verify bundle --verifier-key @log.vkey --approvals');
  expect(code).toBe(0);
  expect(out).toMatch(/key version: +1\n/);
  expect(out).toMatch(new RegExp(`approved by: +ben\n.*sha = ${COMMIT}.*\n${leaf} .* ${DIGEST}`, 's'));
  expect((await type(`audit show ${leaf}`)).out).toMatch(
    new RegExp(`input SHA-256: +${DIGEST}.*sha = ${COMMIT}`, 's'),
  );
});

it.each([
  ['another commit', COMMIT, 'other', 'differs in: bound'],
  ['another issuer', '"issuer":"github"', '"issuer":"other"', 'differs in: bound'],
  ["the approver's own run", '"actor_id":"12"', '"actor_id":"13"', '`ben` started this run'],
])('offline verification detects that an approval was used for %s', async (_, from, to, problem) => {
  await using auditor = await operator(instance, 'auditor');
  const all = await entries(auditor);
  const at = (index: number) => JSON.stringify(all.find((entry) => entry.leaf === index));
  const checked = await verifyEntryApproval(
    { leafIndex: leaf, entry: JSON.parse(at(leaf).replace(from, to)) },
    {
      origin: JSON.parse(at(JSON.parse(at(leaf)).inputs.approval.opened)).detail.act.origin,
      entry: async (leafIndex) => ({ leafIndex, entry: JSON.parse(at(leafIndex)) }),
      policy: () => readFile(path('policy.yaml')),
      evidence: async () => undefined,
    },
  );
  expect(checked?.problems).toEqual([expect.stringContaining(problem)]);
});

it.each([
  ['bind', ', bind: [sha, run_id]'],
  ['alsoActsAs', /alsoActsAs: \[.*?\],?/],
])('reports the removal of %s in a policy diff', async (name, setting) => {
  await writeFile(path('next.yaml'), (await readFile(path('policy.yaml'), 'utf8')).replace(setting, ''));
  const { out } = await offline('policy diff policy.yaml next.yaml');
  expect(out).toContain(name);
  expect(out).not.toContain('nobody gains');
});
