/** Tests that the approvers' page follows the broker's state, and that enrolment loses nothing. */

import { createHash } from 'node:crypto';
import { describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { enrol } from '../console/browser.ts';
import { overflowing, savePictures } from '../console/request-page.ts';
import { PageFixture, REFRESH_MS } from './page-fixture.ts';

const site = new PageFixture();
const MINUTE = 60_000;
const rejectAsAlice = (id: string, reason: string) =>
  site.broker.service.reject(id, reason, site.broker.people[0].voter);

describe('a page that stays open', () => {
  test.each(['rejected', 'used', 'expired'])(
    'stops offering a vote once the request is %s',
    async (state) => {
      const asked = site.requirement('pay 1');
      const id = await site.broker.ask(asked);
      await site.signInAt(id);
      if (state === 'rejected') await rejectAsAlice(id, 'no');
      if (state === 'expired') site.broker.now += 16 * MINUTE;
      if (state === 'used') {
        await site.voteAs(id, 0, 1);
        (await site.broker.service.take(asked)).keep();
      }
      await site.tickUntil('#closed', `closed (${state})`);
      expect(await site.page.locator('#approve:visible, #reject:visible').count()).toBe(0);
    },
  );

  test('shows a new vote, and keeps the scroll position, the focus, the reason and an open section', async () => {
    const { page } = site;
    const id = await site.ask('a line\n'.repeat(50));
    await site.signInAt(id);
    await page.getByText('The document that your passkey signs').click();
    await page.fill('#reason', 'half a thou');
    await page.evaluate('scrollTo(0, 700)');
    await site.voteAs(id, 0);
    await site.tickUntil('#approval-status', '1 of 2');
    expect(await page.evaluate('[Math.round(scrollY), document.activeElement.id]')).toEqual([700, 'reason']);
    expect(await page.inputValue('#reason')).toBe('half a thou');
    expect(await page.isVisible('#approval-document')).toBe(true);
  });

  test.each([
    ['the front', "document.dispatchEvent(new Event('visibilitychange'))"],
    ['the back/forward cache', "dispatchEvent(new PageTransitionEvent('pageshow', { persisted: true }))"],
  ])('offers no approval on its return to %s until the broker has answered', async (_where, event) => {
    const id = await site.ask('pay 2');
    await site.signInAt(id);
    await rejectAsAlice(id, 'no');
    const broken = await site.breakNext('approval', 'late after');
    await site.page.evaluate(event);
    await broken.struck;
    expect(await site.offersApproval()).toBe(false);
    await site.page.dispatchEvent('#approve', 'click');
    await broken.release();
    await site.says('closed (rejected)', '#closed');
    expect(await site.page.textContent('#ballots')).toBe('');
  });

  test('offers no approval while it cannot refresh, and recovers by itself', async () => {
    await site.signInAt(await site.ask('pay 3'));
    await site.breakNext('approval', 'cut before');
    await site.page.clock.fastForward(REFRESH_MS);
    await site.says('does not know the current state');
    expect(await site.offersApproval()).toBe(false);
    await site.tickUntil('#approval-status', '0 of 2');
    expect(await site.offersApproval()).toBe(true);
  });

  test('keeps the sign-in of a person who reads, but not of one who has left', async () => {
    const id = await site.ask('pay 4');
    await site.signInAt(id);
    async function refreshAfter(minutes: number): Promise<number> {
      site.signInClock += minutes * MINUTE;
      const answer = site.page.waitForResponse('**/api/approval');
      await site.page.evaluate("document.dispatchEvent(new Event('visibilitychange'))");
      return (await answer).status();
    }
    await site.page.keyboard.press('ArrowDown');
    expect([await refreshAfter(3), await refreshAfter(3), await refreshAfter(3)]).toEqual([200, 200, 401]);
    await site.says('Your sign-in has ended');
    expect(await site.page.textContent('main')).not.toContain('pay 4');
  });
});

test.each(['another group’s request', 'x'.repeat(200)])(
  'signing in at a link to %.25s gives the list',
  async (to) => {
    site.broker.groups.set('board', new Set(['alice', 'bob']));
    const own = await site.ask('pay 5');
    const hidden = await site.broker.ask(site.requirement('for the board', {}, { groups: ['board'] }));
    await site.go(to.startsWith('x') ? to : hidden);
    await site.page.click('#sign-in');
    await site.page.locator(`#list a[href="#${own}"]`).waitFor();
    await site.says('does not exist or you may not see it');
  },
);

test('a link works with the parameters that a mail program appends', async () => {
  const id = await site.ask('pay 12');
  await site.page.goto(`${site.origin}/?utm_source=mail#${id}?utm_medium=mail`);
  await site.page.click('#sign-in');
  await site.shows(id);
  expect(await site.offersApproval()).toBe(true);
});

describe('a reason', () => {
  async function rejectAfterSignInEnded(id: string): Promise<void> {
    await site.signInAt(id);
    site.signInClock += 20 * MINUTE;
    await site.reject('wrong account');
    await site.says('Your rejection failed, because your sign-in had ended');
  }

  test('is kept through a sign-in, for its own request only', async () => {
    const id = await site.ask('pay 6');
    const other = await site.ask('pay 7');
    await rejectAfterSignInEnded(id);
    await savePictures(site.page, 'sign-in-ended');
    await site.page.click('#sign-in');
    await site.shows(id);
    await site.says('Your rejection failed');
    await site.go(other);
    await site.shows(other);
    expect(await site.page.inputValue('#reason')).toBe('');
    await site.go(id);
    await site.shows(id);
    await site.page.click('#reject');
    await site.says('Rejected.');
    expect(await site.seen(id)).toMatchObject({ state: 'rejected', reason: 'wrong account' });
  });

  test('is not shown to the next approver who signs in', async () => {
    const id = await site.ask('pay 8');
    await rejectAfterSignInEnded(id);
    site.givePasskeyTo('bob');
    await site.page.click('#sign-in');
    await site.shows(id);
    expect(await site.page.inputValue('#reason')).toBe('');
    expect(await site.page.textContent('#ballots')).toBe('');
  });

  test('may have as many bytes as the broker accepts', async () => {
    const id = await site.ask('pay 9');
    const longest = 'é'.repeat(250);
    await site.signInAt(id);
    await site.reject(`${longest}x`);
    await site.says('501 bytes', '#reason-excess');
    expect(await site.page.textContent('#ballots')).toBe('');
    await savePictures(site.page, 'long-reason');
    await site.reject(` ${longest}\n`);
    await site.says('Rejected.');
    expect((await site.seen(id)).reason).toBe(longest);
  });
});

test('an approver finds a grant that they voted for, sees its spent uses, and stops it', async () => {
  const asked = site.requirement('pay 10', {}, { covers: 'rule', uses: 5 });
  const id = await site.broker.ask(asked);
  await site.voteAs(id, 0, 2);
  for (let i = 0; i < 2; i++) (await site.broker.service.take(asked)).keep();
  await site.go('');
  await site.page.click('#sign-in');
  await site.says('2 of 5 uses spent', '#approved');
  await savePictures(site.page, 'grant-list');
  await site.page.click(`#approved a[href="#${id}"]`);
  await site.says('2 of 5 uses spent', '#approval-status');
  await savePictures(site.page, 'grant-in-use');
  await site.reject('the job is over');
  await site.says(/Rejected.*2 of 5/);
  expect((await site.seen(id)).state).toBe('rejected');
});

test('a request that repeats a rejected one is marked in the list, and shows the reason above Approve', async () => {
  const { page } = site;
  const asked = site.requirement('pay 11');
  await rejectAsAlice(await site.broker.ask(asked), '<b>Fraud</b>:\nthe supplier never sent this invoice');
  site.broker.now += MINUTE;
  const id = await site.broker.ask(asked);
  await site.go('');
  await page.click('#sign-in');
  await site.says('Rejected before', `#list a[href="#${id}"]`);
  await savePictures(page, 'repeated-list');
  await site.go(id);
  await site.says(
    /same request was rejected before.*<b>Fraud<\/b>:\s*the supplier.*alice/s,
    '#earlier-rejections',
  );
  const { y, height } = (await page.locator('#earlier-rejections').boundingBox())!;
  expect(y + height).toBeLessThan(844);
  await site.says('This repeats a rejected request', '#decision');
  expect(await overflowing(page)).toEqual([]);
  await savePictures(page, 'repeated');
});

test('the rejection of a similar request is folded, and stays open through a refresh', async () => {
  const { requester, ...asked } = site.requirement('pay 13');
  await rejectAsAlice(await site.broker.ask({ ...asked, requester }), 'wrong amount');
  site.broker.now += MINUTE;
  const id = await site.broker.ask(site.requirement('pay 14', { requester }));
  await site.signInAt(id);
  expect(await site.page.locator('#repeat-warning:visible, .rejection:visible').count()).toBe(0);
  await site.page.getByText('Rejections of similar requests').click();
  await site.voteAs(id, 0);
  await site.tickUntil('#approval-status', '1 of 2');
  expect(await site.page.getByText('wrong amount').isVisible()).toBe(true);
  await savePictures(site.page, 'similar');
});

describe('enrolment', () => {
  async function newPhone() {
    const visitor = await site.browser.visit('phone');
    onTestFinished(() => visitor.close());
    await visitor.page.setViewportSize({ width: 390, height: 664 });
    await visitor.context.grantPermissions(['clipboard-write']);
    return visitor;
  }

  test('a double click, a second press, Back and a reload leave one passkey, its entry and its fingerprint', async () => {
    const { page, countPasskeys } = await newPhone();
    await page.goto(`${site.origin}/enrol`);
    await page.fill('#approver', 'dana');
    await page.evaluate("for (const _ of [1, 2]) document.getElementById('enrol-form').requestSubmit()");
    const result = async () => [await page.innerText('#block:visible'), await page.innerText('#fingerprint')];
    const created = await result();
    expect(await page.textContent('#message')).toBe('');
    const { publicKey } = parse(created[0]!).approvers[0].keys[0];
    expect(created[1]).toContain(createHash('sha256').update(publicKey, 'base64url').digest('hex'));

    await page.getByRole('button', { name: 'Create a passkey' }).click();
    await page.getByText('You already created a passkey for dana').waitFor();
    await page.click('#another');
    await page.getByText('this device already has a passkey').waitFor();
    expect(await result()).toEqual(created);
    await page.getByRole('link', { name: 'Go to approvals' }).click();
    await page.locator('#sign-in').waitFor();
    await page.goBack();
    expect(await result()).toEqual(created);
    await page.reload();
    expect(await result()).toEqual(created);
    expect(await countPasskeys()).toBe(1);

    await enrol(page, site.origin, 'dana-2');
    expect(await page.textContent('#earlier-entries')).toContain(publicKey);
    expect(await page.textContent('#earlier-entries')).toContain(created[1]);
  });

  test('a further device’s entry, pasted below the first, is a second key, and “Copied.” is on the screen', async () => {
    const one = await enrol((await newPhone()).page, site.origin, 'dana');
    const { page } = await newPhone();
    const two = await enrol(page, site.origin, 'dana');
    await page.getByLabel('further device').check();
    const { approvers } = parse(one.block + (await page.textContent('#block')));
    expect(approvers).toMatchObject([
      { id: 'dana', keys: [{ publicKey: one.publicKey }, { publicKey: two.publicKey }] },
    ]);
    await page.click('#copy');
    const { y, height } = (await page.getByText('Copied.').boundingBox())!;
    expect([y >= 0, y + height <= 664]).toEqual([true, true]);
    await savePictures(page, 'enrol-further');
  });
});
