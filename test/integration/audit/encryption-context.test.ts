/** Runs docs/guides/encryption-context.md against a real broker. */

import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

let instance: RunningInstance;
beforeAll(async () => {
  instance = await startInstance();
});
afterAll(() => instance?.stop());

it("the encryption context guide works as written, and `policy explain` evaluates a request's encryption context", async () => {
  const cwd = instance.directory;
  const guide = new Guide('docs/guides/encryption-context.md', { cwd, env: { LASTMILE_INSTANCE: cwd } });
  const run = async (line) => (await guide.run(`lastmile ${line}`)).printed;
  expect(await guide.next()).toContain('a card number');
  const rule = parse(guide.take());
  copyFileSync(join(cwd, 'policy.yaml'), join(cwd, 'next.yaml'));
  const replace = (yaml) =>
    yaml.setIn(['rules', yaml.toJS().rules.findIndex(({ id }) => id === rule.id)], rule);
  await editYaml(instance, replace, 'next.yaml');
  const printed = await guide.follow();
  expect(guide.left()).toEqual([]);

  const explained = await run(`policy explain ${/--entry \S+/.exec(printed)[0]}`);
  expect(explained).toMatch(/condition is false.*encryption context: +customer = "globex"/s);
  const request = `policy explain --workload ${PAYMENTS} --key payments/data --operation encrypt --json`;
  expect(JSON.parse(await run(`${request} --encryption-context customer=acme`)).effect).toBe('allow');
  expect(JSON.parse(await run(request)).effect).toBe('deny');
});
