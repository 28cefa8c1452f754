/** Follows the advice for a monthly budget that a restore has exhausted. */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const key = 'release/code';
// The month must not end during the test.
const zone = new Date().getUTCHours() < 18 ? 'UTC' : 'Asia/Tokyo';
const rule = (head: string, max: number, epoch = 1) => `
  - { ${head}, workloads: ["${PAYMENTS}"], keys: [${key}], operations: [sign], limits: [{ max: ${max}, per: month, zone: ${zone}, by: key, epoch: ${epoch} }] }
`;

it('a bridged month serves what remains, with no warning and no posture failure', async () => {
  const original = rule('id: releases', 1000);
  let instance = await startInstance({ prepare: (own) => endPolicyWith(own, original) });
  onTestFinished(() => instance.stop());
  const { directory } = instance;
  async function lastmile(line: string) {
    const { out, err } = await typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
    return out + err;
  }
  await lastmile(`keys create ${key} --purpose sign --algorithm ES256`);
  await lastmile('audit posture --out posture.json');
  await lastmile('backup create early');
  await instance.end();
  for (const lost of ['state', 'audit']) rmSync(join(directory, lost), { recursive: true });
  const report = await lastmile('restore early --reason test');
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], /^origin: +(\S+)/m.exec(report)[1]));
  instance = await serveInstance({ parent: join(directory, '..'), directory });
  await lastmile('unfreeze rule all-after-restore --reason test');

  const [, end] = /count was lost; [^"]*wait until (\S+) /.exec(await lastmile('status --json'));
  const bridged =
    rule(`id: releases, not-before: "${end}"`, 1000) + rule(`id: rest, not-after: "${end}"`, 1, 2);
  const policy = join(directory, 'policy.yaml');
  writeFileSync(policy, readFileSync(policy, 'utf8').replace(original, bridged));
  expect(await lastmile('policy reload')).not.toContain('add up');

  await using client = await workload(instance, 'payments');
  const sign = () => client.sign({ key, algorithm: 'ES256', message: 'release' });
  await sign();
  await expect(sign()).rejects.toMatchObject({ reason: 'RATE_LIMITED' });
  expect(await lastmile('status --json')).not.toContain('count was lost');
  expect(await lastmile('audit posture --baseline posture.json')).toContain(
    'New failures since the baseline: 0.',
  );
});
