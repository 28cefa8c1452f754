import { execFileSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  BILLING,
  entries,
  operator,
  PAYMENTS,
  refusal,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { approve, type InstancePerson, makePerson, reject } from '../../fakes/instance/instance-people.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { guardingOnlyYaml } from '../../fakes/policy/lifecycle-methods.ts';
import { enrol, openBrowser, type Visitor } from '../console/browser.ts';
import { fieldsOf, overflowing, savePictures } from '../console/request-page.ts';

/**
 * Tests browser approvals end to end: `lastmile serve` with its processes and tokens, Chromium with a passkey, the CLI
 * and a waiting workload. Each test depends on the previous ones.
 */
let instance: RunningInstance;
let browser: Awaited<ReturnType<typeof openBrowser>>;
let admin: ControlClient;
let client: LastmileClient;
let bob: InstancePerson;
let carol: Visitor;
let origin: string;
const KEY = 'treasury/settlement';

/** The first policy lacks carol's passkey, which is created on the broker's enrolment page. */
const policyText = (bobs: string, carols = '') => `
  - id: treasury-moves-funds
    workloads: ["${PAYMENTS}"]
    keys: ["${KEY}"]
    operations: [sign]
    quorum: { approvals: ${carols === '' ? 1 : 2}, of: treasury, within: 15m, methods: [jws, webauthn] }
  - id: treasury-reads
    workloads: ["${PAYMENTS}", "${BILLING}"]
    keys: ["treasury/*"]
    operations: [verify]
  - id: releases
    description: Release credentials need a second pair of eyes. Check the ticket before you approve.
    workloads: ["${BILLING}"]
    keys: [payments/statements, payments/ca]
    operations: [sign-jwt, sign-dsse, sign-certificate]
    certificate: { profiles: [root] }
    quorum: { approvals: 1, of: treasury, within: 15m }
  - id: root-logins
    workloads: ["${BILLING}"]
    keys: [payments/statements]
    operations: [sign-ssh-certificate]
    ssh: { principals: [root, deploy], maxLifetime: 1h, extensions: [permit-pty] }
    quorum: { approvals: 1, of: treasury, within: 15m }
  - id: nightly-batch
    workloads: ["${BILLING}"]
    keys: [payments/jwt]
    operations: [sign]
    quorum: { approvals: 1, of: treasury, within: 4h, uses: 500, covers: rule }
  - id: break-glass
    workloads: ["${BILLING}"]
    keys: ["${KEY}"]
    operations: [sign]
    quorum: { approvals: 1, of: treasury, within: 10m, emergency: true }
  - id: board-only
    workloads: ["${BILLING}"]
    keys: [payments/webhook]
    operations: [mac]
    quorum: { approvals: 1, of: board, within: 15m, uses: 2, covers: rule }
lifecycle:
  - id: new-root-keys
    description: Root keys are created only in a key ceremony.
    ${guardingOnlyYaml(['Admin.CreateKey'], '\n    ')}
    keys: ["roots/*"]
    quorum: { approvals: 1, of: treasury, within: 1h }
approvers:
${bobs}${carols}
groups:
  board: [bob]
  treasury: [bob${carols === '' ? '' : ', carol'}]
`;

beforeAll(async () => {
  let base = '';
  instance = await startInstance({
    pages: true,
    prepare: async (directory) => {
      // The browser remembers the origin, so the pages keep their port across a restart.
      await listenOn(directory, await freePort());
      bob = await makePerson(directory, 'bob');
      base = (await readFile(join(directory, 'policy.yaml'), 'utf8')).replace('CN: "*"', 'CN: Payments Root');
      await appendFile(join(directory, 'policy.yaml'), policyText(bob.block));
    },
  });
  origin = `https://localhost:${instance.pagesPort ?? 0}`;
  browser = await openBrowser(readFileSync(join(instance.directory, 'pki', 'broker.crt'), 'utf8'));
  carol = await browser.visit('desktop');
  const { credentialId, publicKey } = await enrol(carol.page, origin, 'carol');
  const block = `  - { id: carol, spiffeId: none, keys: [{ method: webauthn, credentialId: ${credentialId}, publicKey: ${publicKey} }] }\n`;
  await connect();
  const before = (await admin.admin('GetStatus', {})).policyHash;
  await writeFile(join(instance.directory, 'policy.yaml'), base + policyText(bob.block, block));
  await untilStatus(admin, ({ policyHash }) => policyHash !== before);
  await admin.admin('CreateKey', { key: KEY, purpose: 'sign', algorithms: ['ES256'] });
  disconnect();
});
afterAll(async () => {
  await carol?.close();
  await browser?.close();
  await instance?.stop();
});
beforeEach(connect);
afterEach(disconnect);

async function listenOn(directory: string, port: number): Promise<void> {
  const file = join(directory, 'lastmile.yaml');
  await writeFile(file, (await readFile(file, 'utf8')).replace('"127.0.0.1:0"', `"127.0.0.1:${port}"`));
}

async function connect(): Promise<void> {
  admin = await operator(instance);
  client = await workload(instance, 'payments');
}

function disconnect(): void {
  admin.close();
  client.close();
}

async function again(): Promise<void> {
  disconnect();
  await instance.end();
  instance = await instance.serveAgain();
  await connect();
}

const input = (text: string) => ({
  key: KEY,
  algorithm: 'ES256',
  message: Buffer.from(text),
  signatureFormat: 'der' as const,
});
const WAITING = { waitForApproval: true, deadlineMs: 25_000 };

async function ask(text: string): Promise<string> {
  const { reason, metadata } = await refusal(client.sign(input(text)));
  expect(reason).toBe('APPROVAL_REQUIRED');
  return metadata['approval'] ?? '';
}

/** Signs in, discarding any earlier session. */
async function signIn({ page, context }: Visitor, path: string): Promise<void> {
  await context.clearCookies();
  await page.goto(`${origin}/${path}`);
  await page.reload();
  await page.getByRole('button', { name: 'Sign in with a passkey' }).click();
  await page.locator('#person-name:visible').waitFor();
}

async function press(page: Page, button: string, then: string): Promise<void> {
  await page.getByRole('button', { name: button }).click();
  await page.getByText(then).waitFor();
}

/** Verifies with an independent tool. */
async function opensslVerifies(text: string, signature: Uint8Array): Promise<string> {
  const file = (name: string): string => join(instance.directory, name);
  const { pem } = await client.getPublicKey({ key: KEY });
  await writeFile(file('settlement.pem'), pem);
  await writeFile(file('message'), text);
  await writeFile(file('message.sig'), signature);
  return execFileSync('openssl', [
    ...['dgst', '-sha256', '-verify', file('settlement.pem'), '-signature', file('message.sig')],
    file('message'),
  ]).toString();
}

test('a waiting workload gets a valid signature after one browser approval and one CLI approval', async () => {
  const text = 'pay 100 to DE02';
  const id = await ask(text);
  const waiting = client.sign(input(text), WAITING);
  await signIn(carol, `#${id}`);
  await carol.page.getByRole('heading', { name: `sign with ${KEY}` }).waitFor();
  const shown = (await carol.page.textContent('#approval-text')) ?? '';
  expect(shown).toContain(text);
  expect(shown).toContain(PAYMENTS);
  await press(carol.page, 'Approve with your passkey', 'Your approval is recorded. The request needs more');
  expect(await ask(text)).toBe(id);
  expect(await approve(instance, bob, id)).toMatchObject({ code: 0 });
  const signed = await waiting;
  expect(await opensslVerifies(text, signed.signature)).toContain('Verified OK');

  const votes = await entries(admin, {
    kind: 'approval',
    operation: 'Approvals.Approve',
    decision: 'allow',
  });
  expect(votes.map(({ detail }) => detail?.['approver'])).toEqual(['bob', 'carol']);
  const leaves = votes.map(({ leaf }) => leaf).reverse();
  const used = (await entries(admin, { key: KEY, operation: 'sign', decision: 'allow' })).find(
    ({ leaf }) => leaf === signed.log.leafIndex,
  );
  expect(JSON.stringify(used)).toContain(`"id":"${id}"`);
  expect(JSON.stringify(used)).toContain(`"votes":[${leaves.join()}]`);
  // The approval was single-use.
  expect(await ask(text)).not.toBe(id);
});

test('a passkey vote survives a broker restart, but the sign-in does not', async () => {
  const text = 'pay 200 to DE02';
  const id = await ask(text);
  await signIn(carol, `#${id}`);
  await press(carol.page, 'Approve with your passkey', 'Your approval is recorded. The request needs more');
  await again();
  expect(`https://localhost:${instance.pagesPort ?? 0}`).toBe(origin);
  expect(await ask(text)).toBe(id);
  await carol.page.goto(`${origin}/#${id}`);
  await carol.page.reload();
  await carol.page.getByRole('button', { name: 'Sign in with a passkey' }).waitFor();
  expect(await carol.page.locator('#approval-text').isVisible()).toBe(false);

  const waiting = client.sign(input(text), WAITING);
  expect(await approve(instance, bob, id)).toMatchObject({ code: 0 });
  expect(await opensslVerifies(text, (await waiting).signature)).toContain('Verified OK');
});

test('a CLI rejection closes the request in the browser and fails the waiting call', async () => {
  const text = 'pay 300 to DE02';
  const id = await ask(text);
  await signIn(carol, `#${id}`);
  await press(carol.page, 'Approve with your passkey', 'Your approval is recorded. The request needs more');
  const link = carol.page.locator(`#list a[href="#${id}"]`);
  await carol.page.goto(`${origin}/`);
  await link.waitFor();
  const waiting = refusal(client.sign(input(text), WAITING));
  expect(await reject(instance, bob, id, 'twice')).toMatchObject({ code: 0 });
  expect(await waiting).toMatchObject({
    reason: 'APPROVAL_REQUIRED',
    message: expect.stringContaining('rejected: twice'),
  });
  await carol.page.getByRole('button', { name: 'Refresh' }).click();
  await link.waitFor({ state: 'detached' });
});

test('each kind of request can be reviewed on a phone', async () => {
  const { page } = carol;
  await page.setViewportSize({ width: 390, height: 844 });
  await signIn(carol, '');
  const billing = await workload(instance, 'billing');
  const context = { reason: 'Release 4.2 of the invoice service', ticket: 'REL-42' };
  const review = async (name: string, call: Promise<unknown>, title: string) => {
    const { metadata, message } = await refusal(call);
    const link = `${origin}/#${metadata['approval']}`;
    expect(metadata['link'], message).toBe(link);
    await page.goto(link);
    await page
      .getByRole('heading', {
        name: name === 'admin' ? title : `${title}, version 1`,
        exact: true,
      })
      .waitFor();
    expect(await overflowing(page)).toEqual([]);
    await savePictures(page, name);
    return fieldsOf(page, '#approval-text');
  };
  try {
    const key = 'payments/statements';
    const jwt = billing.signJwt(
      { key, claims: { sub: 'release', aud: ['bank', 'ledger'] }, lifetimeSeconds: 3600 },
      { context },
    );
    expect(await review('jwt', jwt, `Sign a JWT with ${key}`)).toMatchObject({
      Requester: BILLING,
      Ticket: 'REL-42',
      'Rule description': expect.stringContaining('second pair of eyes'),
      sub: 'release',
      lifetime: '1 hour',
    });
    const x509 = billing.signCertificate(
      { key: 'payments/ca', profile: 'root', publicKey: 'self' },
      { context },
    );
    expect(await review('x509', x509, 'Issue an X.509 certificate with payments/ca')).toMatchObject({
      profile: 'root',
    });
    const raw = Buffer.from(
      generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }).x!,
      'base64url',
    );
    const publicKey = `ssh-ed25519 ${Buffer.concat([Buffer.from('\0\0\0\vssh-ed25519\0\0\0 '), raw]).toString('base64')}`;
    const ssh = billing.signSshCertificate(
      { key, publicKey, principals: ['root'], lifetimeSeconds: 600 },
      { context },
    );
    expect(await review('ssh', ssh, `Issue an SSH certificate with ${key}`)).toMatchObject({
      principals: 'root',
      lifetime: '10 minutes',
    });
    const payload = 'invoices 4.2\nbuilt from main';
    const dsse = billing.signDsse({ key, payloadType: 'text/plain', payload }, { context });
    expect(await review('dsse', dsse, `Sign a DSSE envelope with ${key}`)).toMatchObject({
      payloadType: 'text/plain',
    });
    expect(await page.locator('.lines li').allTextContents()).toEqual(payload.split('\n'));
    await review(
      'grant',
      billing.sign({ ...input('x'), key: 'payments/jwt' }),
      'Standing grant for payments/jwt',
    );
    expect(await page.textContent('#approval-scope .alert')).toContain('up to 500 requests');
    await review('emergency', billing.sign(input('pay 5 to DE02'), { emergency: true }), `Sign with ${KEY}`);
    expect(await page.textContent('#approval-status')).toContain('Emergency access');
    const create = admin.admin('CreateKey', { key: 'roots/2027', purpose: 'sign', algorithms: ['ES256'] });
    expect(await review('admin', create, 'Create key: roots/2027')).toMatchObject({
      'Rule description': 'Root keys are created only in a key ceremony.',
      purpose: 'sign',
    });
  } finally {
    billing.close();
  }
});

test('the page lists recently closed requests with their votes, and hides those of other approver groups', async () => {
  const { page } = carol;
  const billing = await workload(instance, 'billing');
  const { metadata } = await refusal(
    billing.mac({ key: 'payments/webhook', message: Buffer.from('x') }),
  ).finally(() => billing.close());
  expect(await reject(instance, bob, metadata['approval']!, 'no')).toMatchObject({ code: 0 });
  await signIn(carol, '');
  const recent = page.locator('#recent a');
  await recent.first().waitFor();
  await savePictures(page, 'list');
  expect(await recent.locator('.badge').allTextContents()).toEqual(
    ['Rejected', 'Used', 'Used'].flatMap((state) => [state, 'You approved']),
  );
  expect(await page.textContent('main')).not.toContain('webhook');
  await recent.first().click();
  await page.getByText('Rejected: twice').waitFor();
  expect(await fieldsOf(page, '#approval-votes')).toEqual({ carol: 'Approved', bob: 'Rejected: twice' });
  expect(await page.locator('#approve').isVisible()).toBe(false);
});

test.each([
  [{ ok: true, body: { content: btoa('pay 1 to DE02') } }, 'does not match the digest'],
  [{ ok: false, reason: 'not-found', message: 'The content is gone.' }, 'The content is gone.'],
])('the page shows no content and casts no vote if the broker answers with %j', async (json, alert) => {
  const { page } = carol;
  await using billing = await workload(instance, 'billing');
  const request = { key: 'payments/statements', payloadType: 'text/plain', payload: 'pay 999 to FR14' };
  const id = (await refusal(billing.signDsse(request))).metadata['approval'];
  await page.route('**/api/attachment', (route) => route.fulfill({ json }));
  onTestFinished(() => page.unrouteAll());
  await signIn(carol, `#${id}`);
  await page.locator('#approval-content .alert').waitFor();
  expect(await page.textContent('#approval-content')).toContain(alert);
  expect(await page.textContent('main')).not.toMatch(/pay \d+ to/);
  await press(page, 'Approve with your passkey', 'so you cannot approve');
  expect(await billing.listApprovals()).toContainEqual(expect.objectContaining({ id, approvals: 0 }));
});

test("an anonymous browser can neither list approvals through the approvers' web API nor connect to the control listener", async () => {
  const page = await browser.visit('desktop');
  try {
    // An anonymous visitor cannot list approvals.
    await page.page.goto(origin);
    const status = await page.page.evaluate(async () => {
      const response = await fetch('/api/approvals', {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: '{}',
      });
      return response.status;
    });
    expect(status).toBe(401);
    await expect(page.page.goto(`https://localhost:${instance.controlPort}/`)).rejects.toThrow();
  } finally {
    await page.close();
  }
});
