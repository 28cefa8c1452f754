// @module-tag slow

import { hash } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { startInstanceWithWeek, type WeekInstance } from '../../demos/incident/week.ts';
import { recordsOf } from '../../fakes/audit/ciphertext-entries.ts';
import { BILLING, operator, PAYMENTS, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { openConsole } from './console-fixture.ts';

const MARKUP = '<img src=x onerror=alert(1)>"</dd>';
const JOB = 'spiffe://example.org/github/65/74';
const LARGE = Buffer.alloc(80 * 2 ** 20, 'release');
let instance: WeekInstance;
let opened: Awaited<ReturnType<typeof openConsole>>;
let jwt: string;
const requests: string[] = [];

const section = (name) =>
  opened.page.locator('section', { has: opened.page.getByRole('heading', { name, exact: true }) });
const textOf = (name) => section(name).textContent();
const main = () => opened.page.textContent('main');

beforeAll(async () => {
  const scoped = { methods: ['Audit.*'], scope: { keys: ['billing/*'] } };
  instance = await startInstanceWithWeek({
    prepare: (directory) =>
      editYaml(
        { directory },
        (yaml) => {
          yaml.setIn(['roles', 0, 'allow'], yaml.createNode(scoped));
          yaml.set('keys', [
            ...(yaml.toJS().keys ?? []),
            { id: 'decoys', keys: ['decoy/root'], canary: true },
          ]);
        },
        'policy.yaml',
      ),
  });
  await using billing = await workload(instance, 'billing');
  // This denial is found by its time, so the next one comes only after the large file is hashed and signed.
  await refusal(billing.sign({ key: MARKUP, algorithm: 'ES256', message: Buffer.from('x') }));
  await using payments = await workload(instance, 'payments');
  const digest = hash('sha256', LARGE, 'buffer');
  await payments.sign({ key: 'payments/jwt', algorithm: 'ES256', digest }, { context: { reason: MARKUP } });
  ({ jwt } = await payments.signJwt({ key: 'payments/statements', claims: {}, lifetimeSeconds: 900 }));
  await refusal(billing.sign({ key: 'decoy/root', algorithm: 'ES256', digest }));
  await using admin = await operator(instance);
  // The detector reads the week first, and then the log once a second.
  const signals = async () => (await admin.audit('ListFindings', {})).findings.map(({ signal }) => signal);
  await vi.waitUntil(async () => (await signals()).includes('canary'), { interval: 500, timeout: 120_000 });
  await admin.admin('Freeze', { kind: 'workload', subject: BILLING, reason: MARKUP });
  opened = await openConsole(instance);
  opened.page.on('request', (request) => requests.push(request.url()));
}, 240_000);
afterAll(async () => {
  const ended = await opened?.close();
  await instance?.stop();
  expect(ended).toEqual({ code: 0, errors: '' });
});
afterEach(async () => {
  const { page, complaints } = opened;
  // Chromium logs the status of an error page.
  expect(complaints.splice(0).filter((text) => !/status of (400|503)/.test(text))).toEqual([]);
  expect(requests.splice(0).filter((url) => !url.startsWith(new URL(page.url()).origin))).toEqual([]);
  expect(await page.locator('img').count()).toBe(0);
});

/** Checks the layouts, then follows the numbers in each notice, group of figures, and first row or bar. */
async function check(name: string) {
  const { page, context, checkLayouts } = opened;
  await checkLayouts(name);
  const counts = page
    .locator('.notice, .stats, tbody tr:first-child, .bars li:first-child')
    .locator('a[href^="./search"]', { hasText: /^[\d,]+$/ });
  const links = await counts.all();
  expect(links).not.toEqual([]);
  for (const link of links) {
    const [number, href] = [await link.textContent(), await link.getAttribute('href')];
    const found = await context.request.get(new URL(href!, page.url()).href, { timeout: 120_000 });
    const [heading] = /<h2>[\d,]+ matching[^<]*/.exec(await found.text()) ?? [found.statusText()];
    expect(heading, href!).toMatch(new RegExp(`>${number} matching|for ${number} requests`));
  }
}

const click = (locator) => opened.follow(() => locator.click());
const submit = () => opened.follow(() => opened.page.keyboard.press('Enter'));

test('the Overview for seven days shows open findings, and its counts match the searches they link to', async () => {
  await opened.go('/?period=7d');
  expect(await textOf('Open findings')).toContain('canary');
  await check('week');
});

test("the console lists workloads, and a workload's page shows its freeze, denials and anomaly finding", async () => {
  const { page, go } = opened;
  await go('/');
  await click(page.getByRole('link', { name: 'Workloads', exact: true }));
  expect(await page.locator('tr', { hasText: BILLING }).textContent()).toContain('frozen');
  await check('workloads');
  await go(`/workload?id=${BILLING}&period=7d`);
  expect(await main()).toContain(MARKUP);
  expect(await textOf('Denials')).toMatch(/POLICY_DENIED.*decoy\/root/s);
  expect(await textOf('Open findings')).toContain('canary');
  expect(await textOf('Actions')).toContain(`lastmile unfreeze workload ${BILLING}`);
  await check('workload');
  await click(section('Keys').locator('tr', { hasText: MARKUP }).getByRole('link').last());
  expect(await textOf('1 matching entry')).toContain(MARKUP);
});

test("links an attested claim on a workload's page to an impact report that suggests freezing that claim", async () => {
  const { page, go, checkLayouts } = opened;
  await go(`/workload?id=${JOB}&period=7d`);
  await checkLayouts('evidence');
  await click(section('Evidence').getByRole('link', { name: 'acme/payments', exact: true }));
  expect(await textOf('What to do')).toContain('lastmile freeze claim github:repository=acme/payments');
  expect(await page.locator('h2').first().textContent()).toBe('What to do');
  await check('impact-claim');
});

test('lists keys, and shows one with its users, versions, tokens and rules', async () => {
  await opened.go('/key');
  await check('keys');
  await opened.go('/key?name=payments/data');
  expect(await textOf('Who uses it')).toContain('shop/sa/checkout');
  expect(await textOf('Versions')).toMatch(/v1active.*live/);
  expect(await textOf('Rules')).toContain('checkout-encrypts-cards');
  expect(await textOf('Rules')).not.toContain('ci-signs-images');
  await check('key');
  await opened.go('/key?name=decoy/root');
  expect(await main()).toMatch(/No rule names this key.*no key with this name/s);
});

test("an anomaly finding's page shows a timeline, the audit entries it cites and the command to acknowledge it", async () => {
  const { page, go, checkLayouts } = opened;
  await go('/findings');
  await checkLayouts('findings');
  await click(page.locator('tr', { hasText: 'canary' }).getByRole('link').first());
  expect(await textOf('Cited entries')).toContain('decoy/root');
  expect(await textOf('Actions')).toContain('lastmile findings acknowledge canary-');
  expect(await page.locator('.marker').count()).toBe(1);
  await checkLayouts('finding');
});

test('the impact form reports affected key uses and next steps for a compromised workload or key', async () => {
  const { page, go } = opened;
  for (const [kind, name, step] of [
    ['workload', PAYMENTS, `freeze workload ${PAYMENTS}`],
    ['key', 'payments/data', 'keys rotate payments/data'],
  ]) {
    await go('/impact');
    await page.getByLabel('Compromised item').selectOption(kind!);
    await page.getByLabel('Its name').fill(name!);
    await submit();
    expect(await textOf('What to do')).toContain(step);
    expect(await page.locator('.notice a').first().textContent()).toMatch(/^[\d,]+$/);
    await check(`impact-${kind}`);
  }
});

test('the audit search works by keyboard, paginates, and renders HTML in an entry as text', async () => {
  const { page, go, checkLayouts } = opened;
  await go('/search');
  await checkLayouts('search');
  await page.getByLabel('Key', { exact: true }).fill('payments/*');
  await submit();
  expect(page.url()).toContain('key=payments');
  const newest = await page.locator('.leaf').first().textContent();
  await opened.follow(() => page.getByRole('link', { name: 'Older entries' }).press('Enter'));
  await page.getByRole('link', { name: 'Newest entries' }).waitFor();
  expect(await page.locator('.leaf').allTextContents()).not.toContain(newest);
  await page.getByLabel('Another field').selectOption('contextReason');
  await page.getByLabel('Its value').fill(MARKUP);
  await submit();
  expect(await textOf('1 matching entry')).toContain('payments/jwt');
  expect(await textOf('Filter')).toContain(MARKUP);
  await click(page.locator('.leaf'));
  expect(await main()).toMatch(/<img src=x.*lastmile audit show \d+/s);
  await checkLayouts('entry');
});

test('the search page finds the workload that signed a large file selected by keyboard, or a JWT added by drag and drop', async () => {
  const { page, go, checkLayouts } = opened;
  const file = join(instance.directory, 'release.tar');
  await writeFile(file, LARGE);
  // Listen before the page loads, because Playwright starts to intercept the dialog asynchronously.
  const chooser = page.waitForEvent('filechooser');
  await go('/search');
  await page.getByLabel('Drop or choose').press('Enter');
  await (await chooser).setFiles(file);
  await opened.follow(() => page.getByRole('button', { name: 'Find the signer' }).press('Enter'));
  expect(await textOf('release.tar')).toMatch(/Made here.*payments\/sa\/api/s);
  await checkLayouts('signer');
  for (const [name, content, result] of [
    ['<img src=x>.jwt', jwt, /Made here.*payments\/statements/s],
    ['unknown.txt', 'never signed', /has no record/],
  ] as const) {
    const dataTransfer = await page.evaluateHandle(
      `{ const one = new DataTransfer(); one.items.add(new File(['${content}'], '${name}')); one }`,
    );
    await opened.follow(() => page.locator('label.file').dispatchEvent('drop', { dataTransfer }));
    expect(await textOf(name)).toMatch(result);
  }
  await page.goBack();
  await page.reload();
  expect(await textOf('<img src=x>.jwt')).toMatch(/Made here.*Approved by/s);
});

test('the search page says who opened a dropped row, or the rows of an export', async () => {
  const { page, go, checkLayouts } = opened;
  await using payments = await workload(instance, 'payments');
  const key = 'payments/data';
  const read = (await payments.seal({ key, plaintext: 'a' })).ciphertext;
  const unread = (await payments.seal({ key, plaintext: 'b' })).ciphertext;
  await payments.open({ key, ciphertext: read });
  await refusal(payments.open({ key, ciphertext: read, encryptionContext: { wrong: 'pair' } }));
  for (const [name, content, result] of [
    ['row', read, /Opened once, by \S+payments.*Refused.*Sealed by/s],
    ['rows', recordsOf(unread, read), /Of 2 values: 1 opened, 1 not opened/],
  ] as const) {
    await go('/search');
    const file = { name, mimeType: 'text/plain', buffer: Buffer.from(content) };
    await page.getByLabel('Drop or choose').setInputFiles(file);
    await opened.follow(() => page.getByRole('button', { name: 'Find the signer' }).click());
    expect(await main()).toMatch(result);
    await checkLayouts(`readers-of-${name}`);
  }
});

test('answers an invalid URL parameter with status 400, and renders HTML in it as text', async () => {
  for (const path of ['/workload?id=', '/key?name=', '/finding?id=', '/impact?key=', '/search?kind=']) {
    expect((await opened.go(path + encodeURIComponent(MARKUP)))!.status(), path).toBe(400);
    expect(await main()).toContain(MARKUP);
  }
});

const VIEWS = [
  '/workload',
  `/workload?id=${PAYMENTS}`,
  '/key',
  '/key?name=billing/invoices',
  '/findings',
  `/impact?workload=${PAYMENTS}`,
  '/search',
];

test('warns a scoped auditor that each view is incomplete', async () => {
  const auditor = await openConsole(instance, ['--as', 'auditor']);
  try {
    for (const path of VIEWS) {
      await auditor.go(path);
      expect(await auditor.page.getByRole('alert').textContent(), path).toContain('only part of the');
      expect(await auditor.page.textContent('main')).not.toContain('payments/data');
    }
  } finally {
    await auditor.close();
  }
});

test('each view says that the broker has stopped', async () => {
  await instance.end();
  const pages = [...VIEWS, '/finding?id=F-1', '/entry?leaf=1'].map(async (path) => {
    const page = await opened.context.newPage();
    await page.goto(new URL(`.${path}`, opened.page.url()).href);
    expect(await page.textContent('h1'), path).toBe('The broker is not responding');
  });
  await Promise.all(pages);
});
