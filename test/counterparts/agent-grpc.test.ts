/** Runs docs/integrations/grpc.md, and more calls of Python's stock gRPC client, against rules that require proofs. */

import { appendFileSync, copyFileSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { pathWithAgent, startAgent } from '../fakes/agent/agent.ts';
import { detachedForgeries, expectRefusals } from '../fakes/commands/forgeries.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { entries, operator, PAYMENTS, refusal, workload } from '../fakes/instance/instance-clients.ts';
import { counterpart, HERE, must, PROTOC, ROOT } from './support.ts';

const PLUGIN = { what: '/usr/bin/grpc_python_plugin', from: 'bash deploy/bootstrap.sh --all' };

counterpart(
  'a standard gRPC client that calls the broker through the local agent, without a Lastmile SDK',
  [PROTOC, PLUGIN],
  () => {
    let instance: RunningInstance;
    let agent: Awaited<ReturnType<typeof startAgent>>;
    let guide: Guide;
    let cwd: string;

    beforeAll(async () => {
      instance = await startInstance();
      cwd = dirname(instance.directory);
      symlinkSync(instance.directory, join(cwd, '.lastmile'));
      const fill = { '/path/to/lastmile/': ROOT };
      guide = new Guide('docs/integrations/grpc.md', { cwd, env: { PATH: pathWithAgent() }, fill });
      copyFileSync(join(HERE, 'python/agent_client.py'), join(cwd, 'agent_client.py'));
      agent = await startAgent(['grpc', '--instance', instance.directory, '--as', 'payments']);
    });
    afterAll(async () => {
      await agent?.stop();
      await instance?.stop();
    });

    const python = async (name: string) =>
      JSON.parse(await must('/usr/bin/python3', ['agent_client.py', name], { cwd, env: agent.env }));

    async function sh(command: string): Promise<void> {
      expect(await guide.run(command)).toMatchObject({ code: 0 });
    }

    test("the guide's Python client signs through the agent under a rule that rejects requests without proof of possession", async () => {
      await guide.follow();
      writeFileSync(join(cwd, 'sign.py'), guide.take());
      await guide.follow();
      expect(guide.left()).toEqual([]);
      const forgeries = detachedForgeries('payout.txt', 'payout.sig');
      await expectRefusals(guide, 'dgst -sha256 -verify', 'payout.txt payout.sig', forgeries);
      await using auditor = await operator(instance, 'auditor');
      expect(await entries(auditor, { key: 'payments/payouts' })).toContainEqual(
        expect.objectContaining({ callerContext: { tool: 'python3', reason: 'daily payout' } }),
      );
      await using direct = await workload(instance, 'payments', { proof: 'never' });
      const refused = await refusal(
        direct.sign({ key: 'payments/payouts', algorithm: 'ES256', message: 'm' }),
      );
      expect(refused.metadata).toMatchObject({ proof: 'required' });
    });

    test('a Python client can stream signatures, retry idempotently, watch keys, decrypt, get data keys and read error details', async () => {
      expect(await python('tour')).toEqual({
        streamed: 300,
        streamError: 'POLICY_DENIED',
        isRepeated: true,
        watched: ['payments/payouts'],
        decrypted: ['card number', ''],
        dataKey: [32, ''],
        denied: ['PERMISSION_DENIED', 'POLICY_DENIED', 'no'],
      });
    });

    test('a signing call waits for approval, and fails with APPROVAL_REQUIRED and the approval id if its deadline passes first', async () => {
      await sh('lastmile keys create payments/large --purpose sign --algorithm ES256');
      await sh('lastmile client add alice --spiffe-id spiffe://example.org/human/alice');
      await sh("ssh-keygen -q -t ed25519 -N '' -f alice.key");
      appendFileSync(
        join(instance.directory, 'policy.yaml'),
        `  - id: large
    workloads: [${PAYMENTS}]
    keys: [payments/large]
    operations: [sign]
    proof: required
    quorum: { approvals: 1, of: treasury, within: 1h }
groups: { treasury: [alice] }
approvers:
  - id: alice
    spiffeId: spiffe://example.org/human/alice
    keys: [{ method: sshsig, publicKey: "${readFileSync(join(cwd, 'alice.key.pub'), 'utf8').trim()}" }]
`,
      );
      await sh('lastmile policy reload');
      const [reason, id] = await python('impatient');
      expect(reason).toBe('APPROVAL_REQUIRED');
      const signing = python('patient');
      await expect.poll(() => agent.log().split(`waiting for approval ${id}`)).toHaveLength(3);
      await sh(`lastmile approvals approve ${id} --ssh-key alice.key --as alice --yes`);
      expect(await signing).toBe(64);
    });
  },
);
