// @module-tag slow

/** Follows docs/guides/try-a-passkey.md on a development instance, in Chromium at a phone's width. */

import { createHash, X509Certificate } from 'node:crypto';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { guardingOnlyYaml } from '../../fakes/policy/lifecycle-methods.ts';
import { enrol, openBrowser, type Visitor } from '../console/browser.ts';
import { overflowing, savePictures } from '../console/request-page.ts';

const SECTION = 'Try a passkey on the development instance';
let instance: RunningInstance;
let browser: Awaited<ReturnType<typeof openBrowser>>;
let visitor: Visitor;
let guide: Guide;
let origin: string;

const read = (name: string) => readFileSync(join(instance.directory, name), 'utf8');
const policyWith = (text: string, name = 'policy.yaml') =>
  writeFileSync(join(instance.directory, name), read('policy.yaml') + text);
/** Adds the entries of a block to the section that its first line names, which is created if the policy lacks it. */
function merged(policy: string, block: string): string {
  const section = `\n${block.split('\n')[0]}\n`;
  const whole = `\n${block.trimEnd()}\n`;
  return policy.includes(section) ? policy.replace(section, () => whole) : policy + whole;
}
const linkIn = (printed: string) => /Its page is (\S+)\n/.exec(printed)?.[1] ?? expect.fail(printed);

beforeAll(async () => {
  // `npm start` creates the same instance, on fixed ports.
  instance = await startInstance({ pages: true });
  const cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  origin = `https://localhost:${instance.pagesPort}`;
  guide = new Guide('docs/guides/try-a-passkey.md', {
    cwd,
    env: { TMPDIR: cwd },
    fill: { 'https://localhost:7445': origin },
    instead: {
      // A virtual authenticator needs DevTools, so Playwright starts Chromium, with the same trust option.
      'chromium ': async (command) => {
        const certificate = read('pki/broker.crt');
        const spki = new X509Certificate(certificate).publicKey.export({ type: 'spki', format: 'der' });
        const pin = createHash('sha256').update(spki).digest('base64');
        expect((await guide.run(`echo ${command}`)).printed).toContain(
          ` --ignore-certificate-errors-spki-list=${pin} ${origin}/enrol\n`,
        );
        browser = await openBrowser(certificate);
        visitor = await browser.visit('phone');
      },
    },
  });
});
afterAll(async () => {
  await browser?.close();
  await instance?.stop();
});

test('the walkthrough leads from the first-policy tutorial to a signature that a passkey approved', async () => {
  expect(read('lastmile.yaml')).toContain(guide.take(SECTION, { ':7445': ':0' }));
  const newPolicy = read('policy.yaml');
  const tutorial = new Guide('docs/tutorials/first-policy.md', { cwd: dirname(instance.directory) });
  await tutorial.follow('1.');
  await tutorial.follow('2.');
  await guide.next(SECTION);
  const { page } = visitor;
  const { block } = await enrol(page, origin, 'me');
  await savePictures(page, 'walkthrough-enrol');
  writeFileSync(join(instance.directory, 'as-pasted.yaml'), merged(newPolicy, block));
  expect(await guide.run('lastmile policy check .lastmile/as-pasted.yaml')).toMatchObject({
    printed: expect.stringContaining("write this person's SPIFFE ID, or `none`"),
  });
  writeFileSync(join(dirname(instance.directory), 'me.yaml'), block);
  await guide.next(SECTION);

  await page.goto(linkIn(await guide.next(SECTION)));
  await page.getByRole('button', { name: 'Sign in with a passkey' }).click();
  await page.getByRole('heading', { name: 'Sign with trial/key' }).waitFor();
  expect(await page.textContent('#approval-text')).toMatch(/trying approvals.*pay 100 EUR/s);
  expect(await overflowing(page)).toEqual([]);
  await savePictures(page, 'walkthrough-request');
  await page.getByRole('button', { name: 'Approve with your passkey' }).click();
  await page.getByText('The request is approved.').waitFor();
  await savePictures(page, 'walkthrough-approved');

  expect(Buffer.from(await guide.next(SECTION), 'base64').length).toBeGreaterThanOrEqual(64);
  expect(() => guide.take(SECTION)).toThrow('has no block left');
  expect(visitor.complaints).toEqual([]);
});

test('the CLI prints a working approval page link when a key creation or a policy change needs approval', async () => {
  const quorum = 'quorum: { approvals: 1, of: reviewers, within: 1h }';
  policyWith(`lifecycle: [{ id: roots, ${guardingOnlyYaml(['Admin.CreateKey'])}, keys: ["roots/*"], ${quorum} }]
governance: { approvals: 1, of: reviewers, within: 1h }\n`);
  expect(await guide.run('lastmile policy reload')).toMatchObject({ code: 0 });
  policyWith('# A change.\n', 'next.yaml');
  const proposed = await guide.run('lastmile policy propose .lastmile/next.yaml --reason test --json');
  for (const command of [
    'lastmile keys create roots/2027 --purpose sign --algorithm ES256',
    `lastmile policy activate --hash ${JSON.parse(proposed.printed).policyHash} --reason test`,
  ]) {
    const link = linkIn((await guide.run(command)).printed);
    const { error } = JSON.parse((await guide.run(`${command} --json`)).printed);
    expect([link, error.link]).toEqual(Array(2).fill(`${origin}/#${error.approval}`));
    await visitor.page.goto(link);
    await visitor.page.getByRole('button', { name: 'Approve with your passkey' }).click();
    await visitor.page.getByText('The request is approved.').waitFor();
    expect(await guide.run(command)).toMatchObject({ code: 0 });
  }
});
