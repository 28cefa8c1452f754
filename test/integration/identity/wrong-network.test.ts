/** A tied workload's requests that no single rule decides, against a real broker. */

import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { parse, stringify } from 'yaml';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

async function tieElsewhere(directory: string): Promise<void> {
  const file = join(directory, 'policy.yaml');
  const policy = parse(await readFile(file, 'utf8'));
  for (const rule of policy.rules) rule.networks = ['198.51.100.0/24'];
  await writeFile(file, stringify(policy));
}

it('refuses an attestation outside the networks, raises `wrong-network` and freezes nothing', async () => {
  const people = new FakeIssuer('people');
  const instance = await startInstance({
    prepare: async (directory) => {
      await editYaml({ directory }, (yaml) => yaml.set('attestation', attestationOf(directory, [people])));
      await tieElsewhere(directory);
    },
  });
  onTestFinished(() => instance.stop());
  const type = (line: string) =>
    typeIn(instance.directory, [...line.split(' '), '--instance', instance.directory]);

  const onBehalfOf = { from: 'callback', get: () => people.mint() } as const;
  await using client = await workload(instance, 'payments', { onBehalfOf });
  await expect(
    client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') }),
  ).rejects.toMatchObject({
    reason: 'POLICY_DENIED',
    message: expect.stringContaining('work from 127.0.0.1, so it gets no credential'),
  });
  await vi.waitFor(
    async () =>
      expect(JSON.parse((await type('findings list --all --json')).out).findings).toMatchObject([
        { signal: 'wrong-network', workload: PAYMENTS, frozen: false },
      ]),
    { timeout: 20_000 },
  );
  expect((await type('status --json')).out).not.toContain('workloads-refused');
});

it('gives a copy outside the networks neither the trail nor a receipt, and counts both in its finding', async () => {
  const instance = await startInstance({ prepare: tieElsewhere });
  onTestFinished(() => instance.stop());
  await using client = await workload(instance, 'payments');
  const denial = { reason: 'POLICY_DENIED', message: expect.stringContaining('work from your address') };
  await expect(client.getTrail({ since: '2020-01-01T00:00:00Z' })).rejects.toMatchObject(denial);
  await expect(client.getReceipt(0)).rejects.toMatchObject(denial);
  const list = ['findings', 'list', '--all', '--json', '--instance', instance.directory];
  await vi.waitFor(
    async () =>
      expect(JSON.parse((await typeIn(instance.directory, list)).out).findings).toMatchObject([
        { signal: 'wrong-network', workload: PAYMENTS, frozen: false, count: '2' },
      ]),
    { timeout: 20_000 },
  );
});
