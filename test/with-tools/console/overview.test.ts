// @module-tag slow

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  allowPayments,
  operator,
  refusal,
  status,
  tokenOf,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { openConsole } from './console-fixture.ts';

const KEY = 'payments/console';
const REASON = 'the <b>SIEM</b> keeps a copy';
let instance: RunningInstance;
let opened: Awaited<ReturnType<typeof openConsole>>;
const section = (name) => opened.page.locator('section', { has: opened.page.getByRole('heading', { name }) });

beforeAll(async () => {
  instance = await startInstance({
    async prepare(directory) {
      await allowPayments(directory, 'console', KEY);
      await editYaml({ directory }, (yaml) => yaml.set('accepted_risks', { 'log-not-witnessed': REASON }));
      await editYaml(
        { directory },
        (yaml) => yaml.setIn(['roles', 0, 'allow', 'methods'], ['Audit.*']),
        'policy.yaml',
      );
    },
  });
  await using admin = await operator(instance);
  await admin.admin(
    'CreateKey',
    { key: KEY, purpose: 'sign', algorithms: ['ES256'] },
    { deadlineMs: 30_000 },
  );
  await using payments = await workload(instance, 'payments');
  for (let i = 0; i < 3; i++)
    await payments.sign({ key: KEY, algorithm: 'ES256', message: Buffer.from('message') });
  await refusal(payments.sign({ key: 'billing/other', algorithm: 'ES256', message: Buffer.from('message') }));
  await admin.admin('RotateKey', { key: KEY, reason: 'planned' });
  await admin.admin('PauseRotation', { key: KEY, reason: 'planned' });
  opened = await openConsole(instance);
});
afterAll(async () => {
  const ended = await opened?.close();
  await instance?.stop();
  expect(ended).toEqual({ code: 0, errors: '' });
});

test("the overview page loads activity and token health in one HTTP request, and its counts exclude the console's own queries", async () => {
  const { page, go, complaints, checkLayouts } = opened;
  const requests: string[] = [];
  page.on('request', (request) => requests.push(request.url()));
  await go('/');
  expect((await page.locator('.stats .value').allTextContents()).slice(0, 4)).toEqual(['3', '1', '1', '1']);
  expect(await page.locator('.chart').getAttribute('aria-label')).toContain('Uses: 3, Denials: 1');
  expect(await section('Busiest keys').textContent()).toContain(KEY);
  expect(await section('Token health').textContent()).toContain('ready');
  await checkLayouts('overview');
  expect(requests).toEqual([page.url()]);
  expect(page.url()).not.toContain('secret');
  expect(complaints).toEqual([]);
});

test('copies a command and changes the period by keyboard', async () => {
  const { page, context, follow } = opened;
  await context.grantPermissions(['clipboard-read', 'clipboard-write']);
  await section('Rotations under way').getByRole('button', { name: 'Copy' }).press('Enter');
  await page.getByRole('button', { name: 'Copied' }).waitFor();
  expect(await page.evaluate('navigator.clipboard.readText()')).toBe(
    `lastmile keys rotation resume ${KEY} --instance ${instance.directory} --reason '…'`,
  );
  await follow(() => page.getByRole('link', { name: '7 days' }).press('Enter'));
  await page.getByText('3 h per bar').waitFor();
  await page.getByText('Custom', { exact: true }).press('Enter');
  await page.getByLabel('Start (UTC)').fill('2020-01-01');
  await page.getByLabel('End (UTC)').fill('2020-01-02 06:00');
  await follow(() => page.keyboard.press('Enter'));
  await page.getByText('2020-01-01 00:00 UTC to 2020-01-02 06:00 UTC').waitFor();
  expect(await section('Uses and denials').textContent()).toContain('No activity');
});

test('the overview links to the alarms, which show their remedies and the accepted risks', async () => {
  const { page, go, follow, checkLayouts } = opened;
  await using admin = await operator(instance);
  const stranded = tokenOf(await status(admin), 'b').soleKeys.length;
  await admin.admin('DrainToken', { token: 'b', reason: 'planned', stranded });
  await go('/');
  expect(await section('Alarms').textContent()).toMatch(/\d alarms need a person/);
  await follow(() => page.getByRole('link', { name: /^Show .* remedies$/ }).click());
  await checkLayouts('alarms');
  expect(await section('token-drained').allTextContents()).toEqual([
    expect.stringContaining('lastmile tokens undrain b'),
  ]);
  expect(await section('Accepted risks').textContent()).toContain(`log-not-witnessed: ${REASON}`);
});

test("the browser does not send the console's session cookie to another server on the same host", async () => {
  await using other = createServer((request, response) => response.end(`cookie: ${request.headers.cookie}`));
  await once(other.listen(0, '127.0.0.1'), 'listening');
  await opened.page.goto(`http://127.0.0.1:${(other.address() as AddressInfo).port}/`);
  expect(await opened.page.textContent('body')).toBe('cookie: undefined');
  other.closeAllConnections();
});

test('the console shows an auditor the key use count, and "Not available to your role" in the panels that need admin rights', async () => {
  const auditor = await openConsole(instance, ['--as', 'auditor']);
  try {
    expect(await auditor.page.locator('.stats .value').first().textContent()).toBe('3');
    expect(await auditor.page.getByText('Not available to your role').count()).toBe(3);
  } finally {
    await auditor.close();
  }
});

test("the console's overview page says that the broker is not responding after the broker stops", async () => {
  await instance.end();
  await opened.go('/');
  expect(await opened.page.textContent('h1')).toBe('The broker is not responding');
});
