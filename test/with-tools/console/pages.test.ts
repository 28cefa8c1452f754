import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { ApproverPages } from '../../../broker/api/approver-pages/server/webauthn-pages.ts';
import { SignIns } from '../../../broker/api/approver-pages/server/webauthn-sign-in.ts';
import { httpsOrigin } from '../../../broker/api/gateway/protocol.ts';
import {
  APPROVAL_DOMAIN,
  type ApprovalRequest,
  approvalDigest,
  approvalDocument,
  approvalId,
  type VoteSignature,
} from '../../../broker/approvals/request/approval-request.ts';
import { verifyVote } from '../../../broker/approvals/signatures/vote-signature.ts';
import type { ApprovalDetail } from '../../../broker/proto/page-calls.ts';
import { readApproverKey } from '../../../policy/load/approver-key.ts';
import { HIDDEN } from '../../../policy/names/display-text.ts';
import type { ApprovalPolicy, Approver } from '../../../policy/quorum.ts';
import { createTestPki } from '../../fakes/pki.ts';
import { brokerSvid, type FakeBroker, startFakeBroker } from '../../integration/gateway/edge.ts';
import { enrol, openBrowser, type Screen, type Visitor } from './browser.ts';
import { fieldsOf, overflowing, savePictures } from './request-page.ts';

// Browser globals for `evaluate` callbacks. Only the pages themselves compile with DOM types.
declare const window: object;
declare const document: {
  readonly activeElement: { readonly id: string } | null;
  readonly body: { append(element: object): void };
  readonly cookie: string;
  createElement(name: string): { textContent: string };
};

let broker: FakeBroker;
let browser: Awaited<ReturnType<typeof openBrowser>>;
let origin: string;
let visitor: Visitor;
const approvers = new Map<string, Approver>();
const open = new Map<string, ApprovalDetail>();
const votes: { readonly approver: string; readonly id: string; readonly signature: VoteSignature }[] = [];
const rejections: (readonly [string, string, string])[] = [];
const lists = new Map();
const attachment = Buffer.from('{"batch": 7, "payments": 2500}\n'.repeat(800));

beforeAll(async () => {
  const pki = await createTestPki({ trustDomain: 'example.org' });
  const { certificatePem: certificate, keyPem: key } = await brokerSvid(pki);
  const party = () => ({ id: 'localhost', origins: [origin] });
  const pages = new ApproverPages({
    signIns: new SignIns({
      policy: () => ({ approvers }) as unknown as ApprovalPolicy,
      isFrozen: () => false,
      party,
    }),
    pageApprovals: {
      list: async () => ({
        open: [...open.values()].filter(({ state }) => state === 'open'),
        recent: [...open.values()].filter(({ state }) => state !== 'open'),
        approved: [],
        isOpenComplete: true,
        isApprovedComplete: true,
        isRecentComplete: true,
      }),
      get: async (_person, id) => open.get(id),
      attachment: async (_person, id) => (lists.has(id) ? lists.get(id) : attachment),
      approve: async ({ approver }, id, signature) => {
        votes.push({ approver, id, signature });
        const detail = open.get(id);
        if (detail !== undefined) open.set(id, { ...detail, approvals: 1, vote: 'approve' });
        return 'open';
      },
      reject: async ({ approver }, id, reason) => {
        rejections.push([approver, id, reason]);
        open.delete(id);
        return { state: 'rejected' };
      },
    },
    now: Date.now,
    log: () => undefined,
  });
  broker = await startFakeBroker(
    {
      role: 'control',
      pages: { host: '127.0.0.1', port: 0, name: 'localhost' },
      tls: { certificate, key, trustBundle: [pki.rootPem], pages: { certificate, key } },
    },
    1,
    pki,
    { onPage: (call) => pages.call(call), onPagesGone: () => pages.onGatewayExit() },
  );
  origin = httpsOrigin('localhost', broker.gateway.pagesPort ?? 0);
  browser = await openBrowser(certificate);
});
afterAll(async () => {
  await browser.close();
  await broker.stop();
});
beforeEach(() => {
  approvers.clear();
  open.clear();
  votes.length = 0;
  rejections.length = 0;
});
afterEach(async () => {
  expect(visitor.complaints).toEqual([]);
  await visitor.close();
});

function ask(changes: Partial<ApprovalRequest> = {}, detail: Partial<ApprovalDetail> = {}): ApprovalDetail {
  const act: ApprovalRequest = {
    v: 1,
    origin: 'example.org/lastmile/1',
    requester: 'spiffe://example.org/ns/treasury/sa/settle',
    operation: 'sign',
    key: 'treasury/settlement',
    version: 1,
    algorithm: 'ES256',
    content: {
      kind: 'message',
      text: 'pay 1,250,000.00 EUR to DE89 3704 0044 0532 0130 00',
      sha256: createHash('sha256').update('x').digest('base64url'),
      bytes: 51,
    },
    rule: 'treasury-moves-funds',
    authority: createHash('sha256').update('rule').digest('base64url'),
    notBefore: '2026-11-21T08:00:00Z',
    notAfter: '2026-11-21T08:15:00Z',
    uses: 1,
    nonce: 'AAAAAAAAAAAAAAAAAAAAAA',
    ...changes,
  };
  const document = approvalDocument(act);
  const made: ApprovalDetail = {
    id: approvalId(document),
    operation: act.operation,
    key: act.key,
    requester: act.requester,
    rule: act.rule,
    notAfter: act.notAfter,
    approvals: 0,
    approvalsNeeded: 2,
    vote: 'none',
    isEmergency: false,
    state: 'open',
    document,
    openedAt: act.notBefore,
    claimedReason: act.context?.reason ?? '',
    ruleDescription: 'Settlement of the day’s payments.',
    closedBy: '',
    closeReason: '',
    why: '',
    hasAttachment: false,
    canApprove: true,
    canReject: true,
    maxReasonBytes: 500,
    used: 0,
    uses: act.uses,
    earlierRejections: [],
    moreRejections: 0,
    votes: [],
    ...detail,
  };
  open.set(made.id, made);
  return made;
}

async function visitAsApprover(screen: Screen = 'desktop', id = 'ann'): Promise<void> {
  visitor = await browser.visit(screen);
  const { credentialId, publicKey } = await enrol(visitor.page, origin, id);
  approvers.set(id, {
    id,
    keys: [readApproverKey({ method: 'webauthn', credentialId, publicKey }).key],
    spiffeId: undefined,
    alsoRequestsAs: [],
  });
}

async function signIn(path = '/'): Promise<void> {
  await visitor.page.goto(`${origin}${path}`);
  await visitor.page.getByRole('button', { name: 'Sign in with a passkey' }).click();
}

const sha256 = (text: string | Buffer) => createHash('sha256').update(text).digest('base64url');
const message = (text: string) =>
  ({ kind: 'message', text, sha256: sha256(text), bytes: Buffer.byteLength(text) }) as const;
const typed = (type: string, text: string) => ({ kind: 'shown', type, text, sha256: sha256(text) }) as const;

async function review({ id }: ApprovalDetail): Promise<void> {
  await visitor.page.goto(`${origin}/#${id}`);
  await visitor.page.locator('#approval-digest', { hasText: id }).waitFor({ state: 'attached' });
  expect(await overflowing(visitor.page)).toEqual([]);
}

async function signInOnPhone(): Promise<void> {
  await visitAsApprover('phone');
  await visitor.page.setViewportSize({ width: 390, height: 844 });
  await signIn();
  await visitor.page.getByRole('heading', { name: 'Open approvals' }).waitFor();
}

describe('a request on a phone', () => {
  test('shows every field of the signed approval document, and lists unsigned information separately', async () => {
    await signInOnPhone();
    const { page } = visitor;
    const requester = `spiffe://example.org/ns/treasury/sa/${'settlement'.repeat(8)}`;
    const text = `pay 1,250,000.00 EUR to DE89 3704 0044 0532 0130 00\nreference ${'7'.repeat(90)}`;
    const detail = ask(
      {
        requester,
        onBehalfOf: { subject: 'spiffe://example.org/human/dana', priorActors: ['spiffe://example.org/ci'] },
        context: {
          reason: 'Quarter-end settlement',
          ticket: 'PAY-2291',
          tool: 'settle 4.2',
          artefact: 'batch-7.xml',
        },
        content: message(text),
      },
      {
        ...{ requester: 'not from the document', key: 'not/signed', operation: 'verify', rule: 'not-signed' },
        why: 'agreed by phone',
        approvals: 1,
        votes: [
          { approver: 'bob', lost: '' },
          { approver: 'carol', lost: 'is frozen' },
        ],
      },
    );
    await review(detail);
    await savePictures(page, 'message');
    expect(await page.textContent('#approval-title')).toBe('Sign with treasury/settlement, version 1');
    expect(await fieldsOf(page, '.signed')).toEqual({
      Requester: requester,
      'Acting for': 'spiffe://example.org/human/dana',
      Via: 'spiffe://example.org/ci',
      Reason: 'Quarter-end settlement',
      Ticket: 'PAY-2291',
      Tool: 'settle 4.2',
      Artefact: 'batch-7.xml',
      'Reason, not signed': 'agreed by phone',
      'SHA-256': createHash('sha256').update(text).digest('hex'),
      Operation: 'sign, ES256',
      Key: 'treasury/settlement, version 1',
      Rule: 'treasury-moves-funds',
      Uses: 'Once',
      'Valid from': expect.stringContaining('2026'),
      'Valid until': expect.stringContaining('2026'),
      Broker: 'example.org/lastmile/1',
      'Rule and key digest': createHash('sha256').update('rule').digest('hex'),
      Nonce: '00'.repeat(16),
      'Format version': '1',
    });
    expect(await page.textContent('.claim')).toMatch(/^The requester’s own claim, not verifiedReason/);
    expect(await page.locator('.lines li').allTextContents()).toEqual(text.split('\n'));
    expect(await fieldsOf(page, '.unsigned')).toEqual({
      'Rule description': 'Settlement of the day’s payments.',
      bob: 'Approved',
      carol: 'No longer counts: carol is frozen',
    });
  });

  test('the approval page escapes invisible characters, and a long value cannot wrap so that it looks like another field', async () => {
    await signInOnPhone();
    const { page } = visitor;
    expect(readFileSync('broker/api/approver-pages/pages/request.ts', 'utf8')).toContain(String(HIDDEN));
    const padded = `ok${' '.repeat(200)}Uses Once`;
    await review(
      ask(
        { content: message(`to \u202e21ED\r${padded}`), context: { reason: padded } },
        { ruleDescription: 'a\nb' },
      ),
    );
    expect(await page.locator('.lines li').allTextContents()).toEqual([`to \\u{202e}21ED\\u{d}${padded}`]);
    expect(await fieldsOf(page, 'main')).toMatchObject({ Reason: padded, 'Rule description': 'a\nb' });
    const [name, value] = await Promise.all(
      ['dt', 'dd'].map((cell) => page.locator(`.claim ${cell}`).boundingBox()),
    );
    expect(value!.x).toBeGreaterThan(name!.x + name!.width);
  });

  test('displays JWT claims, key changes and policy changes unambiguously, for example the string "5" versus the number 5', async () => {
    await signInOnPhone();
    const { page } = visitor;
    const claims = {
      admin: 'true',
      n: 5,
      s: '5',
      pad: ' x',
      deep: { a: { b: { c: { d: 1 } } } },
      lifetime: 60,
    };
    await review(ask({ content: typed('jwt', JSON.stringify({ claims })) }));
    expect(await fieldsOf(page, '.typed')).toMatchObject({
      admin: '"true"',
      n: '5',
      s: '"5"',
      pad: '" x"',
      b: '{"c":{"d":1}}',
      lifetime: '60',
    });
    await review(ask({ content: typed('jwt', '{"sub":"a","sub":"b"}') }));
    expect(await page.textContent('.lines')).toBe('{"sub":"a","sub":"b"}');
    await review(ask({ content: typed('key', JSON.stringify({ wrapped: { blobSha256: sha256('x') } })) }));
    expect(await fieldsOf(page, '.typed')).toMatchObject({
      blobSha256: createHash('sha256').update('x').digest('hex'),
    });
    const change = 'in force: sha256:aa\nproposed: sha256:bb\n+ rule payments-signs\n';
    await review(ask({ operation: 'policy.activate', key: '', content: typed('policy', change) }));
    expect(await page.textContent('#approval-title')).toBe('Change the policy');
    expect(await page.locator('.lines li').allTextContents()).toEqual(change.split('\n'));
    await review(ask({ content: { kind: 'not-shown', sha256: sha256('x'), bytes: 32 } }));
    expect(await page.textContent('#approval-scope .alert')).toContain('Content not shown');
  });

  test('hides the approve button if the approval document does not match the ID in the link', async () => {
    await signInOnPhone();
    const { id } = ask({}, { document: ask({ uses: 9 }).document });
    await visitor.page.goto(`${origin}/#${id}`);
    await visitor.page.getByText('the document does not match the approval id').waitFor();
    expect(await visitor.page.locator('#approve').isVisible()).toBe(false);
  });
});

describe('a release on a phone', () => {
  const bound = {
    'issued by': 'github',
    ref: 'refs/tags/v1.4.0',
    repository: 'example/widget',
    run_id: '9120345567',
    sha: '3f2a9c1e'.repeat(5),
  };
  const claims = { ...bound, actor: 'ann', actor_id: '1234', event_name: 'push' };
  const hexOf = (text, algorithm = 'sha256') => createHash(algorithm).update(text).digest('hex');
  const release = (changes, detail = {}) =>
    ask(
      {
        requester: 'spiffe://example.org/github/65/74',
        key: 'release/rsa',
        rule: 'release',
        bound,
        ...changes,
      },
      {
        claims,
        source: 'example/widget refs/tags/v1.4.0',
        ruleDescription: 'Signs tagged releases.',
        ...detail,
      },
    );
  function listOf(names, changes = {}, detail = {}) {
    const list = Buffer.from(names.map((name) => `${hexOf(name)}  ${name}\n`).join(''));
    const content = { kind: 'manifest', sha256: sha256(list), bytes: list.length, files: names.length };
    const made = release({ content, uses: names.length, ...changes }, { hasAttachment: true, ...detail });
    lists.set(made.id, list);
    return made;
  }
  async function expectOnFirstScreen(selector) {
    const [part, buttons] = await Promise.all(
      [selector, '#decision'].map((one) => visitor.page.locator(one).boundingBox()),
    );
    expect(part.y + part.height).toBeLessThanOrEqual(buttons.y);
    expect(Math.floor(buttons.y + buttons.height)).toBeLessThanOrEqual(visitor.page.viewportSize().height);
  }
  async function expectWithoutScrolling(selector) {
    const { y, height } = await visitor.page.locator(selector).boundingBox();
    expect(y + height).toBeLessThanOrEqual(visitor.page.viewportSize().height);
  }
  beforeEach(signInOnPhone);

  test('shows the key version, the run, and the file count or warning on a first screen of 390×664', async () => {
    const { page } = visitor;
    await page.setViewportSize({ width: 390, height: 664 });
    const unpinned = { key: 'release/packages', version: 0 };
    const reported = { keyVersion: 2 };
    const grant = { ...unpinned, operation: '*', algorithm: '*', content: { kind: 'any' }, uses: 10 };
    const digest = { ...unpinned, content: { kind: 'not-shown', sha256: sha256('a'), bytes: 32 } };
    for (const [name, detail, text] of [
      ['grant', release(grant, reported), 'Content not shown'],
      ['digest', release(digest, reported), 'Content not shown'],
      ['files', listOf(['a', 'b'], unpinned, reported), '2 files, each signed once'],
    ]) {
      await review(detail);
      await savePictures(page, `small-${name}`);
      expect(await page.textContent('#approval-title')).toContain('release/packages, version 2');
      await expectWithoutScrolling(`text=${text}`);
      await expectWithoutScrolling('#bound-card');
    }
  });

  test('shows the CI run and the file list without scrolling, and approves with one tap', async () => {
    const { page } = visitor;
    const names = Array.from({ length: 2000 }, (_, i) => `widget-1.4.0-part${i}.tar.gz`);
    const detail = listOf(
      names,
      { context: { reason: 'Release 1.4.0' } },
      { claims: { ...claims, sha: 'not signed' } },
    );
    await review(detail);
    await page.getByText('All 2000 files').waitFor();
    await savePictures(page, 'release-files');
    expect(Object.entries(await fieldsOf(page, '#bound-card'))).toEqual([
      ['Repository', bound.repository],
      ['Tag', bound.ref],
      ['Commit', bound.sha],
      ['Run', bound.run_id],
      ['Issued by', 'github'],
    ]);
    expect(await fieldsOf(page, '#unbound-card')).toEqual({
      'Started by': 'ann',
      actor_id: '1234',
      event_name: 'push',
    });
    expect(await page.locator('.lines li').allTextContents()).toEqual(
      names.map((name) => name + hexOf(name)),
    );
    expect(await page.locator('#approval-content .claim li').allTextContents()).toEqual([
      ...names.slice(0, 3),
      'and 1997 more',
    ]);
    await expectOnFirstScreen('#content-card');
    await page.tap('#approve');
    await page.getByText('Your approval is recorded').waitFor();
    expect(votes).toMatchObject([{ id: detail.id }]);
  });

  test("renders HTML in file names as text, and blocks approval if the file list does not match the request's digest", async () => {
    const { page } = visitor;
    const text = '<img src=x><b>v1</b>';
    await review(listOf([text, 'a\u202egpj.exe'], { bound: { ref: text } }, { claims: { [text]: text } }));
    await page.getByText('All 2 files').click();
    await savePictures(page, 'release-markup');
    expect(await fieldsOf(page, '.claims')).toEqual({ Ref: text, [text]: text });
    expect(await page.locator('.claim li').allTextContents()).toEqual([text, 'a\\u{202e}gpj.exe']);
    expect(await page.locator('main img, main b').count()).toBe(0);

    const changed = listOf(['a']);
    lists.set(changed.id, Buffer.from(`${hexOf('b')}  a\n`));
    await review(changed);
    await page.getByText('does not match the digest in this request').waitFor();
    await page.tap('#approve');
    await page.getByText('so you cannot approve').waitFor();
    expect(votes).toEqual([]);
  });

  test('displays the digest to be signed only if it matches the hash in the approval document', async () => {
    const { page } = visitor;
    const digest = hexOf('file', 'sha384');
    const content = { kind: 'not-shown', sha256: sha256(Buffer.from(digest, 'hex')), bytes: 48 };
    await page.goto(`${origin}/#${release({ content }, { digest: hexOf('other', 'sha384') }).id}`);
    await page.getByText('the digest does not match').waitFor();
    expect(await page.isVisible('#approve')).toBe(false);
    await review(ask({ content }, { digest, claims, source: bound.repository }));
    await savePictures(page, 'release-unbound-digest');
    expect(await fieldsOf(page, '#content-card')).toEqual({ 'SHA-384': digest });
    expect(await fieldsOf(page, '#unbound-card')).toMatchObject({ Commit: bound.sha });
    expect(await page.isVisible('#bound-card')).toBe(false);
  });

  test('warns that a multi-use approval has no content to review, and explains why the person who started the CI run cannot approve', async () => {
    const { page } = visitor;
    const grant = { operation: '*', algorithm: '*', version: 0, content: { kind: 'any' } };
    await review(release({ ...grant, uses: 10 }));
    await savePictures(page, 'release-grant');
    await expectOnFirstScreen('text=Content not shown');
    await page.tap('#to-reject');
    expect(await page.evaluate(() => document.activeElement.id)).toBe('reason');
    await review(release(grant, { canApprove: false, whyNot: 'ann started this run' }));
    await savePictures(page, 'release-own-run');
    expect(await page.textContent('#cannot-approve:visible')).toContain(
      'Your approval would not count: ann started this run.',
    );
    expect(await page.isVisible('#approve')).toBe(false);
  });
});

describe.each<Screen>(['phone', 'desktop'])("the approvers' web pages on a %s screen", (screen) => {
  test('an approver enrols, signs in, reads the request and approves it with the passkey', async () => {
    await visitAsApprover(screen);
    const detail = ask();
    ask({ key: 'treasury/vault', nonce: 'BAAAAAAAAAAAAAAAAAAAAA' }, { isEmergency: true, approvals: 1 });

    await visitor.page.goto(origin);
    await visitor.page.getByRole('heading', { name: 'Sign in' }).waitFor();
    expect(await visitor.page.textContent('body')).not.toContain('settlement');
    await visitor.page.getByRole('button', { name: 'Sign in with a passkey' }).click();
    await visitor.page.getByRole('heading', { name: 'Open approvals' }).waitFor();
    await visitor.page.getByRole('link', { name: 'treasury/settlement' }).click();
    await visitor.page.getByRole('heading', { name: 'sign with treasury/settlement' }).waitFor();
    expect(await visitor.page.textContent('.lines')).toBe(
      'pay 1,250,000.00 EUR to DE89 3704 0044 0532 0130 00',
    );
    expect(await overflowing(visitor.page)).toEqual([]);
    await visitor.page.getByRole('button', { name: 'Approve with your passkey' }).click();
    await visitor.page.getByText('Your approval is recorded').waitFor();

    expect(votes).toHaveLength(1);
    const [vote] = votes;
    const key = approvers.get('ann')?.keys[0];
    if (vote === undefined || key === undefined) throw new Error('nobody has voted');
    expect([vote.approver, vote.id]).toEqual(['ann', detail.id]);
    const party = { id: 'localhost', origins: [origin] };
    expect(await verifyVote(vote.signature, key, detail.document, party)).toMatchObject({
      presence: { userPresent: true, userVerified: true },
    });
    const other = approvalDocument({ ...(JSON.parse(detail.document) as ApprovalRequest), uses: 2 });
    expect(await verifyVote(vote.signature, key, other, party)).toBeUndefined();
  });
});

describe('the page', () => {
  test('lets an approver sign in and reject a request with a reason, using only the keyboard', async () => {
    await visitAsApprover();
    const detail = ask();
    const { page } = visitor;
    await page.goto(`${origin}/#${detail.id}`);
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    const press = async (key: string, until: () => Promise<boolean>) => {
      for (let i = 0; i < 20 && !(await until()); i++) await page.keyboard.press(key);
    };
    const focused = (id: string) => () => page.evaluate((name) => document.activeElement?.id === name, id);
    await press('Tab', focused('sign-in'));
    await page.keyboard.press('Enter');
    // Sign-in preserves the link to the approval.
    await page.getByRole('heading', { name: 'sign with treasury/settlement' }).waitFor();
    await press('Tab', focused('reason'));
    await page.keyboard.type('not in the plan');
    await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
    await page.getByText('Rejected.').waitFor();
    expect(rejections).toEqual([['ann', detail.id, 'not in the plan']]);
    await page.getByText('No requests are waiting for your approval.').waitFor();
  });

  test('renders request fields as text, never as markup', async () => {
    await visitAsApprover();
    const text = '<img src=x onerror="document.title=1"><b>bold</b> & "quoted"';
    ask(
      { requester: text, context: { reason: text }, content: typed('jwt', JSON.stringify({ [text]: text })) },
      {
        why: text,
        ruleDescription: text,
        votes: [{ approver: text, lost: '' }],
        closedBy: 'bob',
        closeReason: text,
      },
    );
    await signIn();
    await visitor.page.getByRole('link').filter({ hasText: 'treasury/settlement' }).click();
    await visitor.page.locator('#approval-text', { hasText: 'quoted' }).waitFor();
    expect(await fieldsOf(visitor.page, '.signed')).toMatchObject({
      Requester: text,
      Reason: text,
      [text]: text,
    });
    expect(await visitor.page.locator('main img, main b').count()).toBe(0);
    expect(await visitor.page.title()).toBe('Lastmile approvals');
  });

  test('shows the approval document that the passkey signs, and the digest computed from that document', async () => {
    await visitAsApprover();
    const detail = ask();
    await signIn(`/#${detail.id}`);
    await visitor.page.getByText('The document that your passkey signs').click();
    expect(await visitor.page.textContent('#approval-document')).toBe(detail.document);
    expect(await visitor.page.textContent('#approval-digest')).toBe(
      approvalDigest(detail.document).toString('hex'),
    );
    expect(approvalDigest(detail.document)).toEqual(
      createHash('sha256')
        .update(APPROVAL_DOMAIN + detail.document)
        .digest(),
    );
  });

  test("shows attached content at once, and blocks approval unless it matches the approval request's digest", async () => {
    await visitAsApprover();
    const content = (bytes: Buffer): ApprovalRequest['content'] => ({
      kind: 'attached',
      sha256: createHash('sha256').update(bytes).digest('base64url'),
      bytes: bytes.length,
    });
    const fine = ask({ content: content(attachment) }, { hasAttachment: true });
    const changed = ask({ content: content(Buffer.from('another')) }, { hasAttachment: true });
    await signIn(`/#${fine.id}`);
    await visitor.page.getByText('the SHA-256 matches the digest in the request').waitFor();
    expect((await visitor.page.locator('.lines li').allTextContents()).join('\n')).toBe(String(attachment));
    const download = visitor.page.waitForEvent('download');
    await visitor.page.getByRole('link', { name: 'Save the content' }).click();
    expect((await download).suggestedFilename()).toBe(`content-of-${fine.id}.bin`);
    await visitor.page.goto(`${origin}/#${changed.id}`);
    await visitor.page.getByRole('heading', { name: 'sign with' }).waitFor();
    await visitor.page.getByText('does not match the digest in this request').waitFor();
    expect(await visitor.page.locator('.lines li').count()).toBe(0);
    await visitor.page.getByRole('button', { name: 'Approve with your passkey' }).click();
    await visitor.page.getByText('so you cannot approve').waitFor();
    expect(votes).toEqual([]);
  });

  test('says that the attached content is missing, and lets the approver only reject', async () => {
    await visitAsApprover();
    const detail = ask(
      { content: { kind: 'attached', sha256: sha256('a'), bytes: 1 } },
      { hasAttachment: true, contentGone: 'The broker does not have the content.' },
    );
    await signIn(`/#${detail.id}`);
    await visitor.page.getByText('The broker does not have the content').waitFor();
    await visitor.page.getByRole('button', { name: 'Approve with your passkey' }).click();
    await visitor.page.getByText('so you cannot approve').waitFor();
    expect(votes).toEqual([]);
    expect(await visitor.page.locator('#reject-form').isVisible()).toBe(true);
  });

  test('shows an error and records no vote when user verification fails', async () => {
    await visitAsApprover();
    const detail = ask();
    await signIn(`/#${detail.id}`);
    await visitor.page.getByRole('button', { name: 'Approve with your passkey' }).waitFor();
    await visitor.recognise(false);
    await visitor.page.getByRole('button', { name: 'Approve with your passkey' }).click();
    await visitor.page.getByText('the passkey was not used').waitFor();
    expect(votes).toEqual([]);
  });

  test('rejects sign-in with a passkey that is not in the policy', async () => {
    visitor = await browser.visit();
    await enrol(visitor.page, origin, 'mallory');
    ask();
    await signIn();
    await visitor.page.getByText('this passkey is not enrolled here').waitFor();
    expect(await visitor.page.textContent('main')).not.toContain('settlement');
  });

  test('hides the session cookie from scripts, and clears it at sign-out', async () => {
    await visitAsApprover();
    await signIn();
    await visitor.page.getByRole('heading', { name: 'Open approvals' }).waitFor();
    expect(await visitor.page.evaluate(() => document.cookie)).toBe('');
    const [cookie] = await visitor.context.cookies();
    expect(cookie).toMatchObject({
      name: '__Host-lastmile-sign-in',
      httpOnly: true,
      secure: true,
      sameSite: 'Strict',
      path: '/',
      expires: -1,
    });
    await visitor.page.getByRole('button', { name: 'Sign out' }).click();
    await visitor.page.getByText('Signed out.').waitFor();
    expect(await visitor.context.cookies()).toEqual([]);
  });

  test('the browser refuses to run a script element that is injected into the sign-in page', async () => {
    await visitAsApprover();
    await visitor.page.goto(origin);
    await visitor.page.getByRole('heading', { name: 'Sign in' }).waitFor();
    const ran = await visitor.page.evaluate(async () => {
      const script = document.createElement('script');
      try {
        script.textContent = 'window.ran = true';
        document.body.append(script);
      } catch (error) {
        if (!(error instanceof TypeError)) throw error;
      }
      return 'ran' in window;
    });
    expect(ran).toBe(false);
    expect(visitor.complaints.splice(0).join()).toContain('Trusted');
  });
});
