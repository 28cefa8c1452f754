/** Starts a real broker once with its date ahead, and then with the right date. */

import { appendFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { runLastmile, serveInstance, startInstance } from '../../fakes/instance/instance.ts';

const KEY = 'payments/data';
const AHEAD = new URL(`../../fault/cluster/skewed-clock.ts?ms=${2 * 86_400_000}`, import.meta.url);

test('a start with a wrong date destroys no key and hides no audit entry', async () => {
  const terms = `\nkeys:\n  - { id: data, keys: [${KEY}], destroyAfter: 1h }\n`;
  let instance = await startInstance({ prepare: (made) => appendFile(join(made, 'policy.yaml'), terms) });
  onTestFinished(async () => void (await instance.stop()));
  const { directory, serveAgain } = instance;
  const run = (words: string) => runLastmile([...words.split(' '), '--instance', directory]);
  await run(`keys prepare ${KEY} --reason test`);
  await run(`keys activate ${KEY}@2 --reason test`);
  await run(`keys deactivate ${KEY}@1 --reason test`);
  await run(`keys destroy ${KEY}@1 --reason test`);
  await instance.end();

  const wrapper = ['env', `NODE_OPTIONS=--import=${AHEAD}`];
  instance = await serveInstance({ parent: dirname(directory), directory, wrapper });
  await instance.says(/a key destruction is blocked/);
  expect(await run(`keys show ${KEY}`)).toMatch(/destroy after.*postponed until.*clock accept/);
  expect(await run('status')).toContain(`the schedule is stalled: the destruction of ${KEY}@1`);
  await instance.end();

  instance = await serveAgain();
  await run('clock accept --reason corrected');
  await run(`keys resume ${KEY}@1 --reason test`);
  const until = new Date(Date.now() + 3_600_000).toISOString();
  const entries = await run(`audit query --key ${KEY} --since 1h --until ${until} --json`);
  expect(entries).toContain('Admin.DestroyKeyVersion');
  expect(entries).toContain('Admin.ResumeKeyVersion');
});
