/** Follows "Retire a whole key" in docs/guides/retire-keys.md, until the tokens have destroyed the key. */

import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { allowPayments } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';

const KEY = 'billing/export';
const SIGN = `lastmile sign ${KEY} message --as payments`;

it('the recipe stops all signing with a key, and destroys every version of it', async () => {
  const instance = await startInstance({
    prepare: async (directory) => {
      await allowPayments(directory, 'billing', 'billing/*');
      await endPolicyWith(directory, `keys:\n  - { id: export, keys: [${KEY}], destroyAfter: 1s }\n`);
    },
  });
  onTestFinished(() => instance.stop());
  const cwd = dirname(instance.directory);
  writeFileSync(join(cwd, 'message'), 'an export');
  const env = { LASTMILE_INSTANCE: instance.directory };
  const guide = new Guide('docs/guides/retire-keys.md', { cwd, env }).only('Retire a whole key');
  const create = `lastmile keys create ${KEY} --purpose sign --algorithm ES256`;
  const rotate = `lastmile keys rotate ${KEY} --overlap 0 --keep 0 --reason yearly`;
  for (const command of [create, rotate, SIGN]) {
    const { code, printed } = await guide.run(command);
    expect(code, printed).toBe(0);
  }

  await guide.next();
  expect(await guide.run(SIGN)).toMatchObject({
    code: 1,
    printed: expect.stringContaining('the key is frozen'),
  });

  expect((await guide.next()).match(/BEGIN PUBLIC KEY/g)).toHaveLength(2);
  await guide.follow();
  const states = async () =>
    (await guide.run(`lastmile keys show ${KEY}`)).printed.match(/(?<=^state: +)\S+/gm);
  await expect.poll(states, { timeout: 60_000, interval: 250 }).toEqual(['destroyed', 'destroyed']);
  expect(await guide.run(SIGN)).toMatchObject({
    code: 1,
    printed: expect.stringContaining('no version of the key is active'),
  });
  expect((await guide.run(create)).printed).toContain('exists already');
  expect(guide.left()).toEqual([]);
});
