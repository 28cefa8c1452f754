/** Cuts and delays each call of the approvers' page, and compares the page with the broker's real state. */

import { beforeEach, describe, expect, test } from 'vitest';
import { PAGE_CALLS, type PageCallName } from '../../../broker/proto/page-calls.ts';
import { savePictures } from '../console/request-page.ts';
import { FAULTS, type Fault, PageFixture } from './page-fixture.ts';

declare const navigator: { credentials: { get(options: object): Promise<unknown> } };
declare const window: { finishPrompt?: () => void };

const site = new PageFixture();
/** The request on the screen when the fault strikes, the one that a link then loads, and the one to approve in the end. */
let first: string;
let linked: string;
let last: string;

beforeEach(async () => {
  first = await site.ask('pay the first');
  linked = await site.ask('pay the linked');
  last = await site.ask('pay the last');
});

const TRIGGERS: Record<PageCallName, () => Promise<unknown>> = {
  'sign-in-challenge': () => site.page.click('#sign-in'),
  'sign-in': () => site.page.click('#sign-in'),
  'sign-out': () => site.page.click('#sign-out'),
  approvals: () => site.go('open'),
  approval: () => site.go(linked),
  attachment: () => site.go(linked),
  approve: () => site.page.click('#approve'),
  reject: () => site.reject('wrong account'),
};
const RECORDED: Partial<Record<PageCallName, string>> = {
  approve: 'Your approval is recorded.',
  reject: 'Rejected.',
};

const signsIn = (call: PageCallName) => call.startsWith('sign-in');

async function strike(call: PageCallName, fault: Fault) {
  await (signsIn(call) ? site.go(first) : site.signInAt(first));
  const broken = await site.breakNext(call, fault);
  await TRIGGERS[call]();
  await broken.struck;
  return broken;
}

async function expectOnlyTheAddressedRequest(): Promise<void> {
  const addressed = new URL(site.page.url()).hash.slice(1);
  const contents = { [first]: 'pay the first', [linked]: 'pay the linked', [last]: 'pay the last' };
  const others = Object.values(contents).filter((text) => text !== contents[addressed]);
  await expect.poll(() => site.page.textContent('main')).not.toMatch(new RegExp(others.join('|')));
  expect(await site.page.textContent('main')).not.toMatch(/TypeError|SyntaxError|AbortError|Bad Gateway/);
}

/** Checks what the page says once a call has failed. */
async function expectFailureShown(call: PageCallName, isHandled: boolean): Promise<void> {
  const recorded = RECORDED[call];
  if (recorded !== undefined && isHandled) {
    await site.says(recorded);
    await site.says(call === 'approve' ? '1 of 2 approvalsYou approved' : 'You rejected', '#approval-status');
    expect(await site.offersApproval()).toBe(false);
  } else if (recorded !== undefined) {
    await site.says('has no record of it so far');
    await site.says('0 of 2 approvals', '#approval-status');
  } else if (call === 'sign-out') {
    await site.says(isHandled ? 'Your sign-in has ended' : 'You may still be signed in');
  } else {
    await site.says(/the broker did not answer/i, 'main');
  }
  // Without its content, a request can still be rejected.
  if (call === 'attachment') expect(await site.page.isVisible('#reject')).toBe(true);
  await expectOnlyTheAddressedRequest();
}

/** Approves the request in the address, and checks that the broker has that vote and no other. */
async function expectOnlyIntendedVotes(call: PageCallName, isHandled: boolean, isSignedOut: boolean) {
  if (isSignedOut) await site.page.click('#sign-in');
  await site.shows(last);
  await expectOnlyTheAddressedRequest();
  await site.page.click('#approve');
  await site.page.locator(`#ballots p:has(a[href="#${last}"])`, { hasText: 'is recorded' }).waitFor();
  expect(await site.voters(last)).toEqual(['carol']);
  expect(await site.voters(linked)).toEqual([]);
  expect(await site.voters(first)).toEqual(call === 'approve' && isHandled ? ['carol'] : []);
  expect((await site.seen(first)).state).toBe(call === 'reject' && isHandled ? 'rejected' : 'open');
}

describe.each(PAGE_CALLS)('the call %s', (call) => {
  test.each(FAULTS.filter((fault) => !fault.startsWith('late')))(
    '%s the broker handles it',
    async (fault) => {
      const isHandled = fault.endsWith('after');
      await strike(call, fault);
      await expectFailureShown(call, isHandled);
      await follow(last);
      await expectOnlyIntendedVotes(call, isHandled, signsIn(call) || (call === 'sign-out' && isHandled));
    },
  );

  test.each(FAULTS.filter((fault) => fault.startsWith('late')))(
    '%s the broker handles it, and overtaken by a link',
    async (fault) => {
      const broken = await strike(call, fault);
      await expectOnlyTheAddressedRequest();
      expect(await site.offersApproval()).toBe(call === 'sign-out');
      await follow(last);
      await broken.release();
      const recorded = RECORDED[call];
      if (recorded !== undefined) await site.says(`About another request: ${recorded}`);
      if (call === 'sign-out') {
        await site.says('Signed out.');
        await follow(last);
      }
      await expectOnlyIntendedVotes(call, true, call === 'sign-out');
    },
  );

  test('never answered', async () => {
    const broken = await strike(call, 'late after');
    await site.page.clock.fastForward(60_000);
    await expectFailureShown(call, true);
    await broken.release();
  });
});

/** Follows a link, and waits until the page shows its request or asks for a sign-in. */
async function follow(id: string): Promise<void> {
  const answered = site.page.waitForResponse(
    (response) => response.request().postData()?.includes(id) === true,
  );
  await site.go(id);
  if ((await answered).ok()) await site.shows(id);
  else await site.page.locator('#sign-in').waitFor();
}

describe.each(['approve', 'reject'] as const)('after the broker has counted the call %s', (call) => {
  const recorded = RECORDED[call]!;

  test('a page that stays offline says that it does not know, and finds out later', async () => {
    await site.signInAt(first);
    const cut = (route: { abort(): Promise<void> }) => route.abort();
    await site.page.route('**/api/approval', cut);
    await site.breakNext(call, 'cut after');
    await TRIGGERS[call]();
    await site.says(/It is not known yet whether your \w+ counted.*does not know the current state/s);
    expect(await site.page.textContent('#approval-view')).not.toMatch(/0 of 2|No votes yet/);
    expect(await site.offersApproval()).toBe(false);
    await savePictures(site.page, `unknown-${call}`);
    await site.page.unroute('**/api/approval', cut);
    await site.tickUntil('#ballots', recorded);
  });

  test('the page says so even if every later call fails', async () => {
    await site.signInAt(first);
    await site.page.route(/\/api\/approvals?$/, (route) => route.abort());
    await TRIGGERS[call]();
    await site.says(new RegExp(`${recorded}.*did not answer`, 's'));
    expect(await site.page.textContent('main')).not.toMatch(/0 of 2|pay the/);
    expect(await site.offersApproval()).toBe(false);
  });

  test('the page says so even if the call arrived after the page had timed out', async () => {
    const broken = await strike(call, 'cut before');
    await site.says('has no record of it so far');
    await follow(last);
    await broken.deliver();
    await site.tickUntil('#ballots', `About another request: ${recorded}`);
    await savePictures(site.page, `elsewhere-${call}`);
  });
});

test('a read that a link supersedes leaves no mark on the next request', async () => {
  const superseded = await strike('approval', 'late after');
  const next = await site.breakNext('approval', 'late before');
  await site.go(last);
  await next.struck;
  await superseded.release();
  expect(await site.page.textContent('#problem')).toBe('');
  await next.release();
  await site.shows(last);
});

test('a second attempt that the first overtakes is shown as recorded', async () => {
  const broken = await strike('approve', 'cut before');
  await site.says('0 of 2 approvals', '#approval-status');
  await site.says('has no record of it so far');
  await expect.poll(() => site.offersApproval()).toBe(true);
  await broken.deliver();
  await site.page.click('#approve');
  await site.says('Your earlier approval is recorded');
});

test.each([
  ['JSON that is not the broker’s', { error: 'upstream' }],
  [
    'a broker that fails after it has counted',
    { ok: false, reason: 'unavailable', message: 'no answer in time' },
  ],
])('%s is not taken for the fate of a vote', async (_what, json) => {
  await site.signInAt(first);
  await site.page.route('**/api/approve', async (route) => {
    await site.voteAs(first, 2);
    await route.fulfill({ json });
  });
  await site.page.click('#approve');
  await site.says('Your approval is recorded.');
});

test.each([
  ['another request', () => [last]],
  ['another request and back', () => [last, first]],
])('nothing is approved if the address changes to %s while the passkey prompt is open', async (_to, ids) => {
  await site.signInAt(first);
  // This prompt ignores the signal that should close it.
  await site.page.evaluate(() => {
    const get = navigator.credentials.get.bind(navigator.credentials);
    navigator.credentials.get = async (options) => {
      const credential = await get({ ...options, signal: undefined });
      return new Promise((resolve) => Object.assign(window, { finishPrompt: () => resolve(credential) }));
    };
  });
  await site.page.click('#approve');
  await expect.poll(() => site.page.evaluate(() => 'finishPrompt' in window)).toBe(true);
  for (const id of ids()) await follow(id);
  await site.page.evaluate(() => window.finishPrompt!());
  await site.says('Your approval was not sent');
  expect([await site.voters(first), await site.voters(last)]).toEqual([[], []]);
});

test('Approve and Reject do nothing between a change of address and its event', async () => {
  await site.signInAt(first);
  await site.page.fill('#reason', 'meant for the first');
  const sent: string[] = [];
  await site.page.route(/\/api\/(approve|reject)$/, (route) => {
    sent.push(route.request().url());
    return route.fallback();
  });
  await site.page.evaluate(
    `location.hash = '${last}'; for (const id of ['approve', 'reject']) document.getElementById(id).click()`,
  );
  await site.shows(last);
  expect(await site.page.inputValue('#reason')).toBe('');
  await expectOnlyIntendedVotes('approval', false, false);
  expect(sent).toEqual([`${site.origin}/api/approve`]);
});
