/** A platform's rule and a tenant's, each with a quorum, on a real broker. */

import { execFileSync } from 'node:child_process';
import { appendFileSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import {
  type RunningInstance,
  runLastmile,
  serveInstance,
  startInstance,
} from '../../fakes/instance/instance.ts';
import { entries, operator, PAYMENTS, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const HUMAN = 'spiffe://example.org/human';
const signs = (key: string) => `workloads: ["${PAYMENTS}"], keys: [shop/${key}], operations: [sign]`;
const until = new Date(Date.now() + 86_400_000).toISOString();

let instance: RunningInstance;

async function lastmile(line: string): Promise<string> {
  const { directory } = instance;
  const { out, err } = await typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
  return out + err;
}

async function approver(id: string, name: string): Promise<string> {
  const file = join(instance.directory, `${name}.key`);
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', file]);
  await lastmile(`client add ${name} --spiffe-id ${HUMAN}/${name}`);
  const publicKey = readFileSync(`${file}.pub`, 'utf8').trim();
  return `approvers: [{ id: ${id}, spiffeId: ${HUMAN}/${name}, keys: [{ method: sshsig, publicKey: "${publicKey}" }] }]`;
}

async function sign(key: string) {
  await using client = await workload(instance, 'payments');
  return await client.sign({ key: `shop/${key}`, algorithm: 'ES256', message: 'release' });
}

async function lastUse(key: string) {
  await using admin = await operator(instance);
  const [newest] = await entries(admin, { kind: 'key-use', key: `shop/${key}` });
  return newest;
}

beforeAll(async () => {
  const rules = `
  - { id: votes, ${signs('release')}, quorum: { approvals: 1, of: security, within: 1h } }
  - { id: small, ${signs('small')}, when: 'request.bytes < 3', limits: [{ max: 9, per: 1h, by: key }] }
  - { id: trial, ${signs('small')}, mode: observe, until: "${until}", proof: required }
`;
  instance = await startInstance({ prepare: (directory) => endPolicyWith(directory, '') });
  const text = `${rules}${await approver('sam', 'sam')}
groups: { security: [sam] }
tenants: [{ id: shop, owners: [${HUMAN}/tess], workloads: ["${PAYMENTS}"], approvers: [${HUMAN}/eve] }]
--- # tenant shop
version: 1
${await approver('shop.eve', 'eve')}
groups: { shop.leads: [shop.eve] }
rules:
  - { id: shop.votes, ${signs('release')}, quorum: { approvals: 1, of: shop.leads, within: 1h } }
`;
  appendFileSync(join(instance.directory, 'policy.yaml'), text);
  expect(await lastmile('policy reload')).not.toContain('error');
  for (const key of ['release', 'small'])
    await lastmile(`keys create shop/${key} --purpose sign --algorithm ES256`);
});
afterAll(() => instance?.stop());

async function expectBothVotes(): Promise<void> {
  const id = (await refusal(sign('release'))).metadata['approval'];
  expect(await lastmile(`approvals approve ${id} --as eve --ssh-key eve.key --yes`)).toContain('1 of 2');
  expect(await refusal(sign('release'))).toMatchObject({
    reason: 'APPROVAL_REQUIRED',
    metadata: { approval: id },
  });
  await lastmile(`approvals approve ${id} --as sam --ssh-key sam.key --yes`);
  await sign('release');
}

it('signs only with the votes of both, which verify from the audit log', async () => {
  await expectBothVotes();
  expect(await lastUse('release')).toMatchObject({ rule: 'votes', inputs: { joined: ['shop.votes'] } });
  expect(await lastmile('audit query --rule shop.votes --as auditor')).toContain('shop/release');
  const { directory } = instance;
  const { leaf } = await lastUse('release');
  const shown = await runLastmile(['audit', 'show', String(leaf), '--instance', directory]);
  expect(shown.match(/the signature verifies/g)).toHaveLength(2);
});

it("audits a dry run's verdict on a request that the enforced rule denies", async () => {
  expect(await refusal(sign('small'))).toMatchObject({ reason: 'POLICY_DENIED' });
  expect(await lastUse('small')).toMatchObject({
    inputs: { observed: [['trial', expect.stringContaining('proof')]] },
  });
});

it('still needs both after a restore, whose new log must not look like an older release', async () => {
  const { directory } = instance;
  await lastmile('backup create early');
  await instance.end();
  for (const lost of ['state', 'audit']) rmSync(join(directory, lost), { recursive: true });
  const report = await lastmile('restore early --reason test');
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], /^origin: +(\S+)/m.exec(report)[1]));
  instance = await serveInstance({ parent: join(directory, '..'), directory });
  await lastmile('unfreeze rule all-after-restore --reason test');
  await expectBothVotes();
});
