import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import {
  type ApprovalRequest,
  approvalDocument,
  type VoteSignature,
} from '../../../broker/approvals/request/approval-request.ts';
import type { ApprovalRequirement } from '../../../broker/approvals/request/approval-requirement.ts';
import { verifyVote } from '../../../broker/approvals/signatures/vote-signature.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';
import { parseConfig } from '../../../broker/server/config/config.ts';
import { loadEgressCode } from '../../../broker/server/reload/egress-reloader.ts';
import { openPagesAndEgress, type PagesAndEgress } from '../../../broker/server/wiring/pages-and-egress.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { readApproverKey } from '../../../policy/load/approver-key.ts';
import type { ApproverKey } from '../../../policy/quorum.ts';
import {
  ApprovalFixture,
  approvalRequirement,
  QUORUM,
  SETTLE,
  SshPerson,
} from '../../fakes/approvals/approval-fixture.ts';
import { SMALLEST_CONFIG } from '../../fakes/instance/smallest-config.ts';
import { createTestPki, type IssuedSvid, type TestPki } from '../../fakes/pki.ts';
import { type Receiver, startReceiver } from '../../integration/egress/receiver.ts';
import { brokerSvid, type FakeBroker, startFakeBroker } from '../../integration/gateway/edge.ts';
import { enrol, openBrowser, type Visitor } from './browser.ts';
import { fieldsOf, overflowing, savePictures } from './request-page.ts';

/**
 * Tests approvals through a real browser, passkey, gateway, broker, egress process and webhook receiver. Only the
 * control gateway's backend and the audit log's storage are fakes.
 */
let pki: TestPki;
let svid: IssuedSvid;
let browser: Awaited<ReturnType<typeof openBrowser>>;
let fixture: ApprovalFixture;
let pagesAndEgress: PagesAndEgress;
let gateway: FakeBroker;
let chat: Receiver;
let slack: Receiver;
let origin: string;
let visitors: Visitor[];

beforeAll(async () => {
  pki = await createTestPki({ trustDomain: 'example.org' });
  svid = await brokerSvid(pki);
  browser = await openBrowser(svid.certificatePem);
});
afterAll(() => browser.close());

beforeEach(async () => {
  visitors = [];
  chat = await startReceiver();
  slack = await startReceiver();
  const options: Record<string, unknown> = {};
  fixture = await ApprovalFixture.start(options);
  const { directory } = fixture;
  writeFileSync(join(directory, 'secret'), 'a secret of more than 24 bytes', { mode: 0o600 });
  writeFileSync(join(directory, 'slack.url'), slack.url, { mode: 0o600 });
  writeFileSync(join(directory, 'pages.pem'), svid.certificatePem);
  writeFileSync(join(directory, 'pages.key'), svid.keyPem, { mode: 0o600 });
  const yaml = `${SMALLEST_CONFIG}listen:
  pages: { address: "127.0.0.1:0", name: localhost, certificate: pages.pem, key: pages.key }
courier:
  destinations:
    - { name: chat, webhook: { url: "${chat.url}", secret: { file: secret } } }
    - { name: slack, chat: { format: slack, url: { file: slack.url }, context: [reason, ticket] } }
tokens:
  - { name: first, module: /lib/m.so, label: first, pin: { file: pin } }
`;
  const config = parseConfig(new TextEncoder().encode(yaml), { file: join(directory, 'lastmile.yaml') });
  await loadEgressCode();
  pagesAndEgress = openPagesAndEgress(config, roleUsers(), () => undefined);
  options['relyingParty'] = pagesAndEgress.party;
  options['notify'] = pagesAndEgress.notify;
  await fixture.restart();
  const pages = pagesAndEgress.pages({
    service: {
      pending: (...of) => fixture.service.pending(...of),
      recent: (...of) => fixture.service.recent(...of),
      get: (...of) => fixture.service.get(...of),
      attachment: (...of) => fixture.service.attachment(...of),
      approve: (...of) => fixture.service.approve(...of),
      reject: (...of) => fixture.service.reject(...of),
    },
    policy: () => fixture.policy,
    isFrozen: ({ id, spiffeId = '' }) => fixture.frozen.has(id) || fixture.frozen.has(spiffeId),
    now: () => fixture.now,
  });
  if (pages === undefined) throw new Error('there are no pages');
  gateway = await startFakeBroker(
    {
      role: 'control',
      pages: { ...config.listen.pages!.address, name: 'localhost' },
      tls: {
        certificate: svid.certificatePem,
        key: svid.keyPem,
        trustBundle: [pki.rootPem],
        pages: { certificate: svid.certificatePem, key: svid.keyPem },
      },
    },
    1,
    pki,
    pages,
  );
  const port = gateway.gateway.pagesPort ?? 0;
  pagesAndEgress.setPagesPort(port);
  origin = `https://localhost:${port}`;
});
afterEach(async () => {
  for (const visitor of visitors) await visitor.close();
  await gateway.stop();
  await pagesAndEgress.close();
  await chat.stop();
  await slack.stop();
  await fixture.close();
});

/** Opens a browser with a passkey that is enrolled for this approver. */
async function passkeyOf(id: string, others: readonly ApproverKey[] = []): Promise<Page> {
  const visitor = await browser.visit(visitors.length === 0 ? 'phone' : 'desktop');
  visitors.push(visitor);
  const { credentialId, publicKey } = await enrol(visitor.page, origin, id);
  const { key } = readApproverKey({ method: 'webauthn', credentialId, publicKey });
  const before = fixture.approvers.get(id);
  if (before === undefined) throw new Error(`nobody is called ${id}`);
  fixture.approvers.set(id, { ...before, keys: [...others, key] });
  return visitor.page;
}

async function signIn(page: Page, url = origin): Promise<void> {
  await page.goto(url);
  await page.getByRole('button', { name: 'Sign in with a passkey' }).click();
  await page.locator('#person-name:visible').waitFor();
}

async function ask(asked: ApprovalRequirement = approvalRequirement()): Promise<string> {
  const failure: unknown = await fixture.service.take(asked).catch((error: unknown) => error);
  if (!(failure instanceof Failure) || failure.reason !== 'APPROVAL_REQUIRED') throw failure;
  return failure.metadata['approval'] ?? '';
}

async function press(page: Page, button: string, then: string): Promise<void> {
  await page.getByRole('button', { name: button }).click();
  await page.getByText(then).waitFor();
}

const documentOf = async (id: string): Promise<string> =>
  (await fixture.service.get(id, { spiffeId: SETTLE }))?.document ?? '';

test('three approvers vote by SSH, JWS and passkey, and the audit log proves each vote', async () => {
  const page = await passkeyOf('carol');
  const ssh = new SshPerson(fixture.directory, 'bob-key');
  const bob = fixture.people[1];
  fixture.approvers.set('bob', {
    ...bob.approver,
    keys: [{ method: 'sshsig', publicKey: ssh.publicKey.split(' ').slice(0, 2).join(' ') }],
  });
  const asked = approvalRequirement('pay 100 to DE02', {}, { approvals: 3 });
  const id = await ask(asked);

  // Carol is notified and follows the link.
  await fixture.service.tick();
  await chat.until((received) => received.length > 0);
  expect(chat.received[0]?.notice).toMatchObject({
    type: 'approval.opened',
    data: { approval: id, needed: 3, url: `${origin}/#${id}` },
  });
  expect(chat.received[0]?.body).not.toContain('DE02');
  await signIn(page, String(chat.received[0]?.notice.data['url']));
  await page.getByRole('heading', { name: 'sign with treasury/settlement' }).waitFor();
  expect(await page.textContent('#approval-text')).toContain('pay 100 to DE02');
  await press(page, 'Approve with your passkey', 'Your approval is recorded. The request needs more');
  await fixture.service.approve(id, 'bob', ssh.sign(await documentOf(id)), bob.voter);
  const [alice] = fixture.people;
  await fixture.service.approve(id, 'alice', await alice.sign(await documentOf(id)), alice.voter);

  const use = await fixture.service.take(asked);
  expect(use.votes).toHaveLength(3);
  const party = { id: 'localhost', origins: [origin] };
  const methods: string[] = [];
  for (const leafIndex of use.votes) {
    const { detail } = fixture.log.entries[leafIndex] ?? {};
    const signature = detail?.['signature'] as unknown as VoteSignature;
    const key = detail?.['key'] as unknown as ApproverKey;
    const act = detail?.['act'] as unknown as ApprovalRequest;
    methods.push(signature.method);
    expect(await verifyVote(signature, key, approvalDocument(act), party)).toBeDefined();
    expect(await verifyVote(signature, key, approvalDocument({ ...act, uses: 2 }), party)).toBeUndefined();
  }
  expect(methods.sort()).toEqual(['jws', 'sshsig', 'webauthn']);

  // The approval was single-use and bound to this content.
  expect(await ask(asked)).not.toBe(id);
  expect(await ask(approvalRequirement('pay 101 to DE02', {}, { approvals: 3 }))).not.toBe(id);
});

test('an approver cannot vote again with a second passkey', async () => {
  const first = await passkeyOf('carol');
  const { keys = [] } = fixture.approvers.get('carol') ?? {};
  const second = await passkeyOf('carol', keys);
  const id = await ask();
  await signIn(first, `${origin}/#${id}`);
  // Load the page before the first vote, and stop its refreshing, so that it still has the button.
  await second.clock.install({ time: 0 });
  await second.clock.pauseAt(3_600_000);
  await signIn(second, `${origin}/#${id}`);
  await second.locator('#approve').waitFor();
  await press(first, 'Approve with your passkey', 'Your approval is recorded. The request needs more');
  await press(second, 'Approve with your passkey', 'each approver votes once');
  expect((await fixture.service.get(id, { spiffeId: SETTLE }))?.approvals).toBe(1);
  expect(await ask()).toBe(id);
});

test('a removed approver is signed out immediately, and their vote no longer counts', async () => {
  const page = await passkeyOf('carol');
  const id = await ask();
  await signIn(page, `${origin}/#${id}`);
  await press(page, 'Approve with your passkey', 'Your approval is recorded. The request needs more');
  const [alice] = fixture.people;
  await fixture.service.approve(id, 'alice', await alice.sign(await documentOf(id)), alice.voter);
  fixture.approvers.delete('carol');
  // The page may refresh by itself first, which hides the button.
  await page.locator('#refresh').dispatchEvent('click');
  await page.getByText('Sign in with your passkey.').waitFor();
  expect(await page.locator('#list-view').isVisible()).toBe(false);
  expect(await ask()).toBe(id);
});

test("the page marks a vote as no longer counting after the approver's key is removed", async () => {
  const page = await passkeyOf('carol');
  const id = await ask();
  await fixture.approve(id, 0);
  fixture.approvers.set('alice', { ...fixture.people[0].approver, keys: [] });
  await signIn(page, `${origin}/#${id}`);
  expect(await page.getByText('No longer counts').textContent()).toContain(
    'alice signs with a key that is not enrolled',
  );
});

test('a requester sees their own request but cannot approve it, and other groups’ requests are hidden', async () => {
  fixture.ownRequests = (approver) => approver === 'carol';
  const page = await passkeyOf('carol');
  const id = await ask();
  fixture.groups.set('board', new Set(['alice', 'bob']));
  const hidden = await ask(approvalRequirement('for the board', {}, { groups: ['board'] }));
  await signIn(page);
  await page.getByRole('heading', { name: 'Open approvals' }).waitFor();
  expect(await page.getByRole('listitem').count()).toBe(1);
  await page.goto(`${origin}/#${id}`);
  await page.getByRole('heading', { name: 'sign with' }).waitFor();
  expect(await page.getByRole('button', { name: 'Approve with your passkey' }).isVisible()).toBe(false);
  await page.goto(`${origin}/#${hidden}`);
  await page.getByText('does not exist or you may not see it').waitFor();
});

test('a passkey assertion cannot be reused for another request, a second vote or a sign-in', async () => {
  const page = await passkeyOf('carol');
  const [id, other] = [await ask(), await ask(approvalRequirement('pay 999 to DE03'))];
  await signIn(page, `${origin}/#${id}`);
  const sent = page.waitForRequest((request) => request.url().endsWith('/api/approve'));
  await press(page, 'Approve with your passkey', 'Your approval is recorded. The request needs more');
  const body = (await sent).postDataJSON() as Record<string, string>;
  const post = (name: string, changes: Record<string, string>) =>
    page.evaluate(
      async ([path, text]) => {
        const headers = { 'content-type': 'application/json' };
        const response = await fetch(`/api/${path}`, { method: 'POST', headers, body: text ?? '' });
        return [response.status, ((await response.json()) as { message: string }).message] as const;
      },
      [name, JSON.stringify({ ...body, ...changes })],
    );
  expect(await post('approve', { id: other })).toEqual([
    403,
    expect.stringContaining('not over the exact bytes of this approval request'),
  ]);
  expect(await post('approve', {})).toEqual([400, expect.stringContaining('each approver votes once')]);
  expect(await post('sign-in', {})).toEqual([403, expect.stringContaining('not enrolled')]);
  expect((await fixture.service.get(other, { spiffeId: SETTLE }))?.approvals).toBe(0);
});

test('a rejection closes the request and sends a webhook without the reason', async () => {
  const page = await passkeyOf('carol');
  const id = await ask();
  await signIn(page, `${origin}/#${id}`);
  await page.getByLabel('Or reject it').fill('never heard of DE02');
  await press(page, 'Reject', 'Rejected.');
  await fixture.service.tick();
  await chat.until((received) => received.some(({ notice }) => notice.type === 'approval.rejected'));
  expect(chat.received.map(({ body }) => body).join()).not.toContain('never heard');
  expect(await fixture.service.get(id, { spiffeId: SETTLE })).toMatchObject({
    state: 'rejected',
    closedBy: 'carol',
    reason: 'never heard of DE02',
  });
});

test('the lists of open and recent approval requests each warn when they are truncated', async () => {
  const page = await passkeyOf('carol');
  await ask();
  await signIn(page);
  expect(await page.locator('[id$=-incomplete]:visible').count()).toBe(0);

  fixture.addClosedElsewhere(20_000);
  await press(page, 'Refresh', 'only the latest 20,000 requests were searched');
  expect(await page.locator('#list-incomplete').isVisible()).toBe(false);
  await savePictures(page, 'incomplete');

  for (let i = 0; i < 100; i++) await ask({ ...approvalRequirement(), requester: `${SETTLE}-${i}` });
  await press(page, 'Refresh', 'older requests may also be waiting');
});

test("hides passkey approval if the rule's methods exclude WebAuthn", async () => {
  const page = await passkeyOf('carol');
  const id = await ask(approvalRequirement('by command line alone', {}, { methods: ['sshsig', 'jws'] }));
  await signIn(page, `${origin}/#${id}`);
  await page.getByRole('heading', { name: 'sign with' }).waitFor();
  expect(QUORUM.methods).toContain('webauthn');
  expect(await page.getByRole('button', { name: 'Approve with your passkey' }).isVisible()).toBe(false);
});

const seats = (approvals: number, group: string) => ({ approvals, groups: [group] });
const approveButton = (page: Page) => page.getByRole('button', { name: 'Approve with your passkey' });

async function slackText(headline: string): Promise<string> {
  const find = () => slack.received.find(({ body }) => body.includes(headline));
  await fixture.service.tick();
  await slack.until(() => find() !== undefined);
  return JSON.parse(find().body).text;
}

test.each([
  { security: ['bob'], fillsNoSeat: true },
  // Alice can move to the other team's seat.
  { security: ['alice', 'bob'], fillsNoSeat: false },
])(
  'shows `all` in words, and whether a second engineer fills a seat if security is $security',
  async ({ security, fillsNoSeat }) => {
    fixture.groups.set('engineering', new Set(['alice', 'carol'])).set('security', new Set(security));
    const page = await passkeyOf('carol');
    const all = [seats(1, 'engineering'), seats(1, 'security')];
    const id = await ask(
      approvalRequirement('release 1.4', {}, { all, groups: ['engineering', 'security'] }),
    );
    await fixture.approve(id, 0);
    await signIn(page, `${origin}/#${id}`);
    await approveButton(page).waitFor();
    expect(await fieldsOf(page, '#approval-terms')).toMatchObject({
      Needs: '1 approval of engineering and 1 approval of security, by different people',
    });
    expect(await page.locator('#no-seat').isVisible()).toBe(fillsNoSeat);
    if (fillsNoSeat) await savePictures(page, 'no-seat');
  },
);

test('the page and the chat follow `any` through its waiting period to a veto by its own voter', async () => {
  fixture.groups.set('engineering', new Set(['alice', 'bob'])).set('ciso', new Set(['carol']));
  const page = await passkeyOf('carol');
  const any = [[seats(2, 'engineering')], [seats(1, 'ciso')]];
  const quorum = { any, approvals: 1, groups: ['engineering', 'ciso'], waitMs: 300_000 };
  const context = { reason: 'hotfix <!channel>', ticket: 'REL-7' };
  const id = await ask(approvalRequirement('release 1.4', { context }, quorum));
  const opening = await slackText('needs approval');
  expect(opening).toContain('Still needs: either 2 approvals of engineering, or 1 approval of ciso');
  expect(opening).toContain('Ticket (not verified): REL-7\nReason (not verified): hotfix &lt;!channel&gt;');

  await fixture.approve(id, 0);
  await signIn(page, `${origin}/#${id}`);
  await approveButton(page).waitFor();
  expect(await page.textContent('#approval-status')).toContain('1 of 2 approvalsStill needs either');
  expect(await page.locator('.branches li').allTextContents()).toEqual([
    '1 approval of ciso',
    '2 approvals of engineering',
  ]);
  expect((await fieldsOf(page, '#approval-terms'))['Waiting period']).toMatch(/^5 minutes after/);
  expect(await page.locator('#no-seat').isVisible()).toBe(false);
  expect(await overflowing(page)).toEqual([]);
  await press(page, 'Approve with your passkey', 'Your approval is recorded. The quorum is met.');
  await savePictures(page, 'waiting-list');
  expect(await slackText('can still be rejected')).toMatch(
    /Waiting period ends: 2026.*Approved by: alice, carol/s,
  );

  await page.goto(`${origin}/#${id}`);
  await page.locator('#waiting').waitFor();
  await savePictures(page, 'waiting');
  expect(await approveButton(page).isVisible()).toBe(false);
  await page.getByLabel('Reject it').fill('wrong build');
  await press(page, 'Reject', 'Rejected.');
  const closing = await slackText('was rejected');
  expect(closing).toMatch(/Rejected by: carol.*Rejection reason: wrong build/s);
  expect(closing).not.toContain('Votes: 0');
  await chat.until((received) => received.some(({ notice }) => notice.type === 'approval.rejected'));
  expect(chat.received.map(({ body }) => body).join()).not.toMatch(/carol|hotfix|REL-7|wrong build/);
});

test('offers no approval once the waiting period would outlast the request', async () => {
  const page = await passkeyOf('carol');
  const id = await ask(approvalRequirement('release 1.4', {}, { waitMs: QUORUM.withinMs - 60_000 }));
  fixture.now += 120_000;
  await signIn(page, `${origin}/#${id}`);
  await page.locator('#approval-status').getByText('too late').waitFor();
  await savePictures(page, 'too-late');
  expect(await approveButton(page).isVisible()).toBe(false);
  expect(await page.textContent('#approval-votes')).toContain(
    'Needs 2 approvals of treasury. Approvers sign with',
  );
});
