import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { Guide } from '../../fakes/commands/guide.ts';
import { startInstance } from '../../fakes/instance/instance.ts';

const RECIPE = 'Get a signature approved';

it("the approvals guide's recipe leads from a request, through two votes, to a signature", async () => {
  const { directory, stop } = await startInstance();
  onTestFinished(async () => void (await stop()));
  const reader = {
    cwd: directory,
    env: { LASTMILE_INSTANCE: directory },
    fill: { '/etc/lastmile': directory },
  };
  const setUp = new Guide('docs/guides/approvals.md', reader).only('Set up a 2-of-3 approval');
  for (const step of ['2.', '3.', '4.']) await setUp.follow(step);
  await writeFile(join(directory, 'payment.txt'), 'Pay 25000 EUR');
  const guide = new Guide('docs/guides/approvals.md', reader).only(RECIPE);

  const { rules } = parse(await readFile(join(directory, 'policy.yaml'), 'utf8'));
  expect(rules.at(-1)).toMatchObject(parse(guide.take(RECIPE)));
  const id = /approvals show (\w+)/.exec(await guide.next(RECIPE))?.[1];
  // The test has no terminal at which to confirm.
  await guide.next(RECIPE, { 'approve ID': `approve ${id} --yes` });
  await guide.next(RECIPE);

  expect(await readFile(join(directory, 'payment.sig'))).toHaveLength(64);
  expect(guide.left()).toEqual([]);
});
