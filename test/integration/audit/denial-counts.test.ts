/** Tests that answers include the repeated denials that the broker has so far only counted. */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { lastmile, lastmileJson } from '../../fakes/instance/instance-people.ts';

it('a count, a report and a backup each have every denial at once', async () => {
  const instance = await startInstance();
  onTestFinished(() => instance.stop());
  const at = (name: string) => join(instance.directory, name);
  await writeFile(at('message'), 'release');
  const denyTwice = async () => {
    const sign = ['sign', 'no/key', at('message'), '--algorithm', 'ES256', '--out', at('signature')];
    for (let i = 0; i < 2; i++) {
      expect((await lastmile(instance, [...sign, '--as', 'billing'])).err).toContain('POLICY_DENIED');
    }
  };
  const count = ['audit', 'query', '--key', 'no/key', '--count-by', 'key'];

  await denyTwice();
  expect(await lastmileJson(instance, [...count, '--kind', 'key-use'])).toMatchObject({
    total: 1,
    omissions: [{ count: 1 }],
  });
  expect(await lastmileJson(instance, count)).toMatchObject({ groups: [{ denied: 2 }] });
  await denyTwice();
  const report = await lastmileJson(instance, ['audit', 'report', '--since', '1h']);
  expect(report).toMatchObject({ totals: { refused: 4 } });
  await denyTwice();
  await lastmileJson(instance, ['backup', 'create', at('backup')]);
  const copied = await typeIn(instance.directory, [...count, '--directory', 'backup/log', '--json']);
  expect(JSON.parse(copied.out)).toMatchObject({ groups: [{ denied: 6 }] });
});
