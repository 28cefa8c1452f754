/** SSH certificates from a real broker: CA key types, approvals, retries, and the audit and policy commands. */

import { execFileSync } from 'node:child_process';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { SSH_REQUEST } from '../../fakes/certificates/ssh-request.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';

const RULES = (approver: string) => `
  - id: deploys
    workloads: ["${PAYMENTS}"]
    keys: ["ssh/*"]
    operations: [sign-ssh-certificate]
    ssh: { principals: [deploy], maxLifetime: 1h, extensions: [permit-pty] }
  - id: once
    workloads: ["${PAYMENTS}"]
    keys: [ssh/ES256]
    operations: [sign-ssh-certificate]
    ssh: { principals: [once], maxLifetime: 1h }
    limits: [{ max: 1, per: life, by: rule }]
  - id: root
    workloads: ["${PAYMENTS}"]
    keys: [ssh/ES256]
    operations: [sign-ssh-certificate]
    ssh: { principals: [root], maxLifetime: 1h, extensions: [permit-pty] }
    quorum: { approvals: 1, of: admins, within: 1h }
groups:
  admins: [approver-1]
approvers:
  - id: approver-1
    spiffeId: spiffe://example.org/human/a1
    keys: [{ method: sshsig, publicKey: "${approver}" }]
`;

let instance: RunningInstance;
let client: LastmileClient;
let cwd: string;

const run = (command: string, input = '') =>
  typeIn(cwd, command.split(' '), input, { PATH: process.env['PATH']! });
async function done(command: string, input = '') {
  const { code, out, err } = await run(command, input);
  expect(code, `${command}\n${out}${err}`).toBe(0);
  return out;
}
const keygen = (...args: string[]) => execFileSync('ssh-keygen', args, { cwd }).toString();
const SIGN = 'sign-ssh-certificate ssh/ES256 id.pub --as payments --lifetime 10m';

beforeAll(async () => {
  instance = await startInstance({
    prepare: (directory) => {
      cwd = dirname(directory);
      symlinkSync(directory, join(cwd, '.lastmile'));
      for (const name of ['id', 'approver']) keygen('-q', '-t', 'ed25519', '-N', '', '-f', name);
      return endPolicyWith(directory, RULES(readFileSync(join(cwd, 'approver.pub'), 'utf8').trim()));
    },
  });
  client = await workload(instance, 'payments');
  for (const algorithm of ['ES256', 'ES512', 'Ed25519', 'RS512', 'PS256'])
    await done(`keys create ssh/${algorithm} --purpose sign --algorithm ${algorithm}`);
});

afterAll(async () => {
  client?.close();
  await instance?.stop();
});

it.each(['ES256', 'ES512', 'Ed25519', 'RS512'])(
  'a CA key for %s issues an SSH certificate that ssh-keygen parses and `audit find` locates',
  async (name) => {
    const { certificate, serial, log } = await client.signSshCertificate({
      ...SSH_REQUEST,
      key: `ssh/${name}`,
    });
    writeFileSync(join(cwd, 'cert.pub'), `${certificate}\n`);
    const shown = keygen('-L', '-f', 'cert.pub');
    expect(shown).toContain(`Serial: ${serial}\n`);
    await done(`public-key ssh/${name} --format openssh --as payments --out ca.pub`);
    expect(keygen('-l', '-f', 'ca.pub')).toContain(/Signing CA: \S+ (\S+)/.exec(shown)![1]);
    expect(await done('audit find --signature cert.pub --as auditor')).toContain(`ssh/${name}`);
    const entry = await done(`audit show ${log.leafIndex} --json --as auditor`);
    for (const fact of [serial, 'sshCertificate', 'deploy']) expect(entry).toContain(fact);
  },
);

it('rejects an empty principal list, a private key, and a CA key that SSH does not support', async () => {
  const refused = (more: object, message: string) =>
    expect(client.signSshCertificate({ ...SSH_REQUEST, key: 'ssh/ES256', ...more })).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining(message),
    });
  await refused({ principals: [] }, 'principals is empty');
  await refused({ principals: 'deploy' }, 'must be an array');
  await refused({ publicKey: readFileSync(join(cwd, 'id'), 'utf8') }, 'was not sent');
  await refused({ key: 'ssh/PS256' }, 'SSH does not support');
  expect(await run(SIGN)).toMatchObject({ code: 2, err: expect.stringContaining('--principal') });
});

it('a retry with the same request ID returns the same SSH certificate and counts only once against the rate limit', async () => {
  const retried = `${SIGN} --principal once --request-id 0123456789abcdef`;
  const first = await done(retried);
  expect(await done(retried)).toBe(first);
  expect((await run(`${SIGN} --principal once`)).err).toContain('RATE_LIMITED');
});

it('an approval request shows the SSH principals, lifetime and extensions, and does not authorise a longer lifetime', async () => {
  await done('client add a1 --spiffe-id spiffe://example.org/human/a1');
  const request = `${SIGN} --principal root --extension permit-pty --ticket INC-12`;
  expect((await run(request)).err).toContain('APPROVAL_REQUIRED');
  const [id] = /\b[0-9a-f]{32}\b/.exec(await done('approvals list --as a1'))!;
  const shown = await done(`approvals show ${id} --as a1`);
  for (const term of [/principals\W+root/, /lifetime\W+600/, /INC-12/, /extensions\W+permit-pty/])
    expect(shown).toMatch(term);
  await done(`approvals approve ${id} --ssh-key ${join(cwd, 'approver')} --yes --as a1`);
  expect((await run(request.replace('10m', '11m'))).err).toContain('APPROVAL_REQUIRED');
  const { log } = JSON.parse(await done(`${request} --json`));
  expect(await done(`audit show ${log.leafIndex} --policy .lastmile/policy.yaml --as auditor`)).toContain(
    'approved by approver-1',
  );
});

it('policy explain, test, simulate, suggest and blast-radius support SSH certificates', async () => {
  writeFileSync(join(cwd, 'facts.json'), '{ "principals": ["deploy"], "lifetime": 7200 }');
  const asked = `--workload ${PAYMENTS} --key ssh/ES256 --operation sign-ssh-certificate --algorithm ES256`;
  expect((await run(`policy explain ${asked} --facts facts.json`)).out).toContain('ssh lifetime is over 1h');

  const step = {
    workload: PAYMENTS,
    key: 'ssh/ES256',
    operation: 'sign-ssh-certificate',
    algorithm: 'ES256',
  };
  const cases = Object.entries({ deploy: 'allow', root: 'pending', admin: 'deny' }).map(
    ([name, decision]) => ({
      ...step,
      name,
      request: { ssh: { principals: [name], lifetime: 60 } },
      expect: decision,
    }),
  );
  writeFileSync(
    join(cwd, 'cases.yaml'),
    JSON.stringify({ version: 1, policy: '.lastmile/policy.yaml', cases }),
  );
  await done('policy test cases.yaml');

  const policy = readFileSync(join(instance.directory, 'policy.yaml'), 'utf8');
  writeFileSync(join(cwd, 'next.yaml'), policy.replace('principals: [deploy]', 'principals: [other]'));
  expect((await run('policy simulate next.yaml --since 1h --as auditor')).out).toContain(
    'ssh `principals` includes',
  );
  expect(await done('policy suggest --since 1h --as auditor')).toContain('"principals":["deploy"]');
  expect(await done(`policy blast-radius ${PAYMENTS} --as auditor`)).toContain('principals deploy');
});

it('audit impact lists the certificates that are still valid', async () => {
  const { serial } = JSON.parse(await done(`${SIGN} --principal deploy --json`));
  const { out } = await run(`audit impact --workload ${PAYMENTS} --since 1h --as auditor`);
  expect(out.split('SSH certificates that are still valid')[1]).toContain(serial);
  expect(out).toContain('RevokedKeys');
});
