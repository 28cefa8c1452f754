/** `audit bundle`, `audit verify BUNDLE` and `audit mine` against a broker. */

import { readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { sampleBundle } from '../../fakes/audit/sample-bundle.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  BILLING,
  entries,
  operator,
  PAYMENTS,
  refusal,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const people = new FakeIssuer('people');
const SIGN = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') } as const;
const ROLES = {
  team: `{methods: [Audit.Export], scope: {workloads: ["${PAYMENTS}"]}}`,
  keys: '{methods: [Audit.*], scope: {keys: ["payments/*"]}}',
};
let instance: RunningInstance;
const path = (name: string): string => join(instance.directory, name);
const offline = (line: string) => typeIn(instance.directory, line.split(' '));
const type = (line: string) => offline(`${line} --instance ${instance.directory}`);
const bundle = (more: string, of = PAYMENTS) => type(`audit bundle --workload ${of} --from 1h ${more}`);

async function prepare(directory: string): Promise<void> {
  await editYaml({ directory }, (yaml) => yaml.set('attestation', attestationOf(directory, [people])));
  await endPolicyWith(
    directory,
    `  - {id: alice, workloads: ["${people.spiffeId}"], keys: [payments/jwt], operations: [sign]}
  - {id: agreed, workloads: ["${PAYMENTS}"], keys: [treasury/moves], operations: [sign], quorum: {approvals: 1, of: treasury, within: 15m, methods: [jws]}}
groups: {treasury: [anna]}
approvers:
${(await makePerson(directory, 'anna')).block}`,
  );
  const file = join(directory, 'policy.yaml');
  for (const [id, allow] of Object.entries(ROLES)) {
    const role = `  - {id: ${id}, members: ["${(await makePerson(directory, id)).spiffeId}"], allow: ${allow}}\n`;
    await writeFile(file, (await readFile(file, 'utf8')).replace(/^roles:\n/m, `$&${role}`));
  }
}

beforeAll(async () => {
  instance = await startInstance({ prepare });
  await using admin = await operator(instance);
  await admin.admin('CreateKey', { key: 'treasury/moves', purpose: 'sign', algorithms: ['ES256'] });
  await using payments = await workload(instance, 'payments');
  await payments.sign(SIGN);
  await refusal(payments.sign({ ...SIGN, key: 'billing/secret' }));
  const move = () => payments.sign({ ...SIGN, key: 'treasury/moves' });
  const { approval } = (await refusal(move())).metadata;
  await type(`approvals approve ${approval} --as anna --jws-key approvers/anna.pem --yes`);
  await move();
  await using actor = await workload(instance, 'payments', {
    onBehalfOf: { from: 'callback', get: () => people.mint() },
  });
  await actor.sign(SIGN);
  await writeFile(path('log.vkey'), (await type('audit verifier-key --as auditor')).out);
});
afterAll(() => instance?.stop());

it('`audit bundle` writes an owner-only file with the policy, evidence and approvals, which verifies offline', async () => {
  expect(await bundle('--as auditor --out whole')).toMatchObject({
    code: 0,
    out: expect.stringContaining('the broker itself supplied it'),
  });
  expect((await stat(path('whole'))).mode & 0o777).toBe(0o600);
  const text = await readFile(path('whole'), 'utf8');
  expect(text).toContain(await readFile(path('policy.yaml'), 'base64'));
  expect(text.match(/^evidence /gm)).toHaveLength(2);

  const { code, out } = await offline('audit verify whole --verifier-key @log.vkey');
  expect(code).toBe(0);
  expect(out).toMatch(/result: +valid.*approvals of 1 entry.*does not prove: that the holder of the key/s);
  expect(out).toMatch(/^2 +allow +sign +payments\/jwt#1 /m);

  await writeFile(path('forged'), text.replace('billing/secret', 'billing/public'));
  expect(await offline('audit verify forged --verifier-key @log.vkey')).toMatchObject({
    code: 4,
    out: expect.stringMatching(/INVALID\npart: +inclusion, at line/),
  });
});

it('verifying an audit bundle names its witnesses, says whether all brokers are included, and escapes control characters', async () => {
  const { bytes, trust } = await sampleBundle();
  await writeFile(path('sample'), bytes);
  await writeFile(path('witnesses'), trust.witnessPolicy);
  const { out } = await offline(
    `audit verify sample --origins-key ${trust.originsKeys} --witness-policy witnesses`,
  );
  expect(out).toMatch(/cosigned by witness.example\/w1.*all brokers are included.*another key/s);
  for (const absent of ['\u001b', 'holder of the key']) expect(out).not.toContain(absent);
});

it("exporting an audit bundle omits or denies data that the caller's role may not read, and the attempts are audited", async () => {
  const { code, out } = await bundle('--as team --out partial');
  expect(code).toBe(5);
  expect(out).toMatch(/lacks: +the evidence.*the complete approval.*notes: +the policy text/s);
  expect((await bundle('--as team --out accepted --accept-withheld')).code).toBe(0);
  expect(await readFile(path('partial'), 'utf8')).not.toMatch(/^policy |^evidence |approver\/anna/m);
  expect((await bundle('--as team', BILLING)).err).toContain('POLICY_DENIED');
  expect((await bundle('--as keys')).err).toContain('POLICY_DENIED');
  await using auditor = await operator(instance, 'auditor');
  const looks = await entries(auditor, { workload: 'spiffe://example.org/human/team' });
  expect(looks[0]).toMatchObject({
    operation: 'Audit.Export',
    detail: { workload: BILLING, outOfScope: true },
  });
  expect(looks.at(-1)).toMatchObject({ detail: { workload: PAYMENTS } });
});

it('audit bundle commands reject a missing verifier key, inapplicable options, a reversed time range and a repeated log', async () => {
  const usage = (words: string) => ({ code: 2, err: expect.stringContaining(words) });
  expect(await offline('audit verify whole')).toMatchObject(usage('a key from a trusted source'));
  expect(await offline('audit verify whole --directory audit')).toMatchObject(usage('--directory'));
  expect(await type('audit verify --origins-key @log.vkey')).toMatchObject(usage('--origins-key'));
  expect(await type('audit verify --accept-withheld')).toMatchObject(usage('only to a bundle'));
  expect(await bundle('--to 2h')).toMatchObject(usage('is not before --to'));
  expect(await bundle('--as auditor --also team')).toMatchObject(usage('the same log'));
});

it('`audit mine` shows a workload its own key uses, only counts its other entries, and refuses a frozen workload', async () => {
  const { code, out } = await type('audit mine --as payments --verifier-key @log.vkey --out mine');
  expect(code).toBe(0);
  expect(out).toMatch(/treasury\/moves.*payments\/jwt.*withheld: +4 entries.*proves: .* exactly/s);
  expect(out).toMatch(/does not prove: .*no withheld entry is a key use.*audit monitor/s);
  for (const absent of ['billing/secret', people.spiffeId])
    expect(await readFile(path('mine'), 'utf8')).not.toContain(absent);
  expect(JSON.parse((await type('audit mine --as payments --limit 1 --json')).out)).toMatchObject({
    subject: PAYMENTS,
    entries: [{ entry: { operation: 'get-trail' } }],
  });
  await type(`freeze workload ${BILLING} --reason stolen`);
  expect((await type('audit mine --as billing')).err).toContain('CREDENTIAL_FROZEN');
});
