import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { operator, PAYMENTS, status, workload } from '../../fakes/instance/instance-clients.ts';

const RULES = `
  - { id: releases, workloads: ["${PAYMENTS}"], keys: [release/code], operations: [sign], limits: [launch] }
  - { id: monthly, workloads: ["${PAYMENTS}"], keys: [release/docs], operations: [sign], limits: [{ max: 5, per: month, zone: UTC, by: key }] }
limits:
  launch: { max: 10, per: life, by: key }
`;

it('an operator is warned before a budget is exhausted, the caller learns its name, and raising it ends both', async () => {
  const instance = await startInstance({
    prepare: (directory) => appendFile(join(directory, 'policy.yaml'), RULES),
  });
  onTestFinished(() => instance.stop());
  await using admin = await operator(instance);
  await using client = await workload(instance, 'payments');
  const policy = join(instance.directory, 'policy.yaml');
  const type = (words: string) =>
    typeIn(instance.directory, [...words.split(' '), '--instance', instance.directory]);
  const sign = () => client.sign({ key: 'release/code', algorithm: 'ES256', message: 'release' });
  const warnings = async () => (await status(admin)).warnings.filter((text) => text.includes('budget'));
  await admin.admin('CreateKey', { key: 'release/code', purpose: 'sign', algorithms: ['ES256'] });

  for (let i = 0; i < 7; i++) await sign();
  expect(await warnings()).toEqual([]);
  await sign();
  expect(await warnings()).toEqual([
    expect.stringContaining('launch for release/code has 2 of 10 calls left'),
  ]);
  expect((await type('policy limits')).out).toMatch(
    /^launch +release\/code +10 calls\/life +8 +2 +never +low$/m,
  );
  expect(JSON.parse((await type('policy limits --json')).out).limits).toMatchObject([
    { limit: 'launch', subject: 'release/code', max: 10, used: 8, left: 2 },
    { limit: 'monthly', left: 5, resetsAt: expect.stringContaining('-01T00:00') },
  ]);

  for (let i = 0; i < 2; i++) await sign();
  const refused = await type(`sign release/code ${policy} --as payments --json`);
  expect(JSON.parse(refused.err).error).toMatchObject({
    reason: 'RATE_LIMITED',
    message: 'the limit launch (10 in total) is used up, and never recovers',
    metadata: { limit: 'launch' },
  });

  await writeFile(policy, (await readFile(policy, 'utf8')).replace('max: 10,', 'max: 20,'));
  await admin.admin('ReloadPolicy', {});
  await sign();
  expect(await warnings()).toEqual([]);
});
