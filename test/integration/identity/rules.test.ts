/** Tests the operator and auditor commands for evidence and subjects against a real broker. */

import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';
import { OK, rules } from '../../fakes/policy/rule-lines.ts';

const people = new FakeIssuer('people');
const ALICE = people.spiffeId;
let instance: RunningInstance;
beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      await editYaml({ directory }, (yaml) => yaml.set('attestation', attestationOf(directory, [people])));
      await endPolicyWith(
        directory,
        `  - {id: alice, workloads: ["${ALICE}"], keys: [payments/jwt], operations: [sign], evidence: {max_age: 10m}}\n`,
      );
    },
  });
});
afterAll(() => instance?.stop());

const type = (line: string, ...more: string[]) =>
  typeIn(instance.directory, [...line.split(' '), ...more, '--instance', instance.directory]);

it('`audit list --on-behalf-of` lists only the requests made for one subject', async () => {
  for (const onBehalfOf of [{ from: 'callback', get: () => people.mint() } as const, undefined]) {
    await using client = await workload(instance, 'payments', { onBehalfOf });
    await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') });
  }
  const { out } = await type(`audit list --operation sign --on-behalf-of ${ALICE}`);
  expect(out.trim().split('\n').slice(1)).toEqual([
    expect.stringContaining(`x509-svid from example.org, for ${ALICE}`),
  ]);
  expect((await type('audit list --on-behalf-of alice')).err).toContain('onBehalfOf must be a SPIFFE ID');
});

it("`policy explain --identity` reports that the subject's evidence is too old", async () => {
  const { out } = await type(
    `policy explain --workload ${PAYMENTS} --operation sign --key payments/jwt --identity`,
    `{subject: {id: "${ALICE}", age: 20m}}`,
  );
  expect(out).toMatch(/^deny: the subject's rule alice: evidence oidc is too old/);
  expect(out).toContain('alice  for the subject, does not match');
});

it('`policy check --online` rejects a rule that requires a kind of evidence this broker is not configured to verify', async () => {
  await putFile(instance, 'next.yaml', rules(`{id: a, ${OK}, evidence: {has: [jwt-svid]}}`));
  expect(await type('policy check --online next.yaml')).toMatchObject({
    code: 1,
    err: expect.stringMatching(/can produce evidence jwt-svid.*oidc from people/),
  });
});
