import { expect, it, onTestFinished } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { workload } from '../../fakes/instance/instance-clients.ts';

const RECIPE = 'Find and read an entry';

it("the query guide's recipe finds a signature's entry and verifies it", async () => {
  const instance = await startInstance();
  onTestFinished(async () => void (await instance.stop()));
  await using payments = await workload(instance, 'payments');
  await payments.sign({ key: 'payments/jwt', algorithm: 'ES256', message: 'a message' });
  const guide = new Guide('docs/guides/query-audit-log.md', {
    cwd: instance.directory,
    env: { LASTMILE_INSTANCE: instance.directory },
  }).only(RECIPE);

  const leaf = /^(\d+) .* sign /m.exec(await guide.next(RECIPE, { '66 ': '… ' }))?.[1];
  const entry = await guide.next(RECIPE, { 'show 66': `show ${leaf}` });

  expect(entry).toContain(`"leaf": ${leaf},`);
  expect(guide.left()).toEqual([]);
});
