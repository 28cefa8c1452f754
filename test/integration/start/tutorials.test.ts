/** Follows the first three tutorials in order, on one broker, in a directory that stands in for the reader's clone. */

import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { expectRefusals } from '../../fakes/commands/forgeries.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';

const ROOT = join(import.meta.dirname, '../../..');
/** The reader's PATH lacks the clone's node_modules/.bin. */
const env = { PATH: `${dirname(process.execPath)}:/usr/bin:/bin` };

let instance: RunningInstance;
let cwd: string;

beforeAll(async () => {
  instance = await startInstance();
  cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  for (const name of ['deploy', 'broker', 'node_modules']) symlinkSync(join(ROOT, name), join(cwd, name));
});
afterAll(() => instance?.stop());

const tutorial = (name: string) => new Guide(`docs/tutorials/${name}.md`, { cwd, env });

/** Leaf numbers depend on what else the broker has logged. */
const anyLeaf = (...quoted: number[]) => Object.fromEntries(quoted.map((leaf) => [`\n${leaf} `, '\n… ']));

it('the quickstart signs a file, is denied another key, and finds both in the audit log', async () => {
  const guide = tutorial('quickstart');
  // npm-start.test.ts runs this command, which takes the default ports.
  expect(guide.take('1.')).toBe('npm start');
  // demo.test.ts compares the demo's output.
  guide.without('1.');
  await guide.follow('2.');
  await guide.follow('3.');
  await expectRefusals(guide, 'lastmile verify', 'message.txt', ['echo forged > message.txt']);
  expect(await guide.follow('4.')).toContain('policy explain');
  await guide.follow('5.', anyLeaf(60, 59));
  expect(guide.left()).toEqual([]);
});

it.each(['README.md', 'docs/tutorials/quickstart.md'])(
  'one line of %s gives pipes, substitutions and scripts the command',
  async (page) => {
    const [line] = /export PATH=.*/.exec(readFileSync(join(ROOT, page), 'utf8'));
    const whoami = 'lastmile whoami --as payments --timeout 60';
    // Guide supplies its own `lastmile`, as a function.
    const script = `unset -f lastmile\n${line}\necho "$(sh -c '${whoami}' | cat)"`;
    expect(await tutorial('quickstart').run(script)).toEqual({
      code: 0,
      printed: expect.stringContaining('payments-signs'),
    });
  },
);

it("the first-policy tutorial writes the README's rule, and each of its terms refuses a request", async () => {
  const guide = tutorial('first-policy');
  await guide.follow('1.');
  await guide.follow('2.');
  const [, rule] = /^```yaml\n(.*?)```$/ms.exec(readFileSync(join(ROOT, 'README.md'), 'utf8'));
  expect(parse(readFileSync(join(cwd, '.lastmile/policy.yaml'), 'utf8')).rules.slice(-1)).toEqual(
    parse(rule),
  );

  await guide.follow('3.');
  // The README says what these two refusals name.
  expect(await guide.next('4.')).toMatch(/APPROVAL_REQUIRED(?=.*security)(?=.*engineering)/);
  await guide.follow('4.');
  expect(await guide.follow('5.')).toMatch(/RATE_LIMITED.*release\.app.*Europe\/Berlin/);
  await guide.follow('6.');
  await guide.follow('7.', anyLeaf(84, 82, 80, 75));
  expect(guide.left()).toEqual([]);
});

it('the SDK tutorial signs a JWT, and seals a field once a rule allows that', async () => {
  // test/journeys/clients.test.ts follows the whole page, with the installed packages. Here they come from the clone.
  const guide = new Guide('docs/tutorials/client-sdk.md', {
    cwd,
    env: { ...env, HOME: cwd },
    instead: { 'npm ': () => '', 'mv lastmile-client': () => '' },
  }).only('1.', '2.', '3.');
  const save = (heading: string, ...files: string[]) => {
    for (const file of files) writeFileSync(join(cwd, 'orders', file), guide.take(heading));
  };
  await guide.follow('1.');
  await guide.follow('2.');
  save('2.', 'client.mjs', 'tokens.mjs', 'try-token.mjs');
  await guide.follow('2.');
  save('3.', 'cards.mjs', 'try-card.mjs');
  await guide.follow('3.');
  expect(guide.left()).toEqual([]);
});
