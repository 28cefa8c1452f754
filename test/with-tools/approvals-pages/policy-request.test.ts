import { expect, test } from 'vitest';
import { policyHash } from '../../../broker/server/policy/history.ts';
import { approvalRequirement } from '../../fakes/approvals/approval-fixture.ts';
import { gainedPowers, unnamed } from '../../fakes/policy/gained-powers.ts';
import { approver, id, policyChanges, requestFor, textOf } from '../../fakes/policy/policy-requests.ts';
import { SEED } from '../../fakes/runner/seed.ts';
import { fieldsOf, overflowing, savePictures } from '../console/request-page.ts';
import { PageFixture } from './page-fixture.ts';

const site = new PageFixture();
let requests = 0;

const EVE = id('ops/eve');
const role = (...members: string[]) => [{ id: 'support', members, allow: { methods: ['Admin.*'] } }];
const rule = (name: string) => ({
  id: name,
  workloads: [id(name)],
  keys: [`${name}/jwt`],
  operations: ['sign'],
});
const BASE = {
  approvers: ['anna', 'ben', 'cleo'].map((name, i) => approver(name, i)),
  groups: { security: ['anna', 'ben'] },
  governance: { approvals: 2, of: 'security', within: '1h' },
  roles: role(id('ops/max')),
};

/** Opens a request with the content that a broker makes for the change. */
async function ask(before: string, after: string, why?: string): Promise<string> {
  const { content, attachment } = (await requestFor(before, after, why)).requirement;
  // A request is void unless the policy that it replaces is active.
  Object.assign(site.broker.policy, { hash: policyHash(Buffer.from(before)) });
  const requester = id(`operator-${requests++}`);
  const request = {
    requester,
    operation: 'policy.activate',
    key: '',
    algorithm: '',
    content,
    attachment,
    why,
  };
  return site.broker.ask(approvalRequirement('', { ...request, catalogEntry: '' }));
}

function shownGains() {
  return site.page.locator('.gains li').evaluateAll((items) =>
    items.map((item) => ({
      mark: item.querySelector('strong').textContent,
      text: item.querySelector('.sentence').textContent,
      isDangerous: item.classList.contains('dangerous'),
    })),
  );
}

const topOf = async (selector: string) => (await site.page.locator(selector).first().boundingBox()).y;

test("a phone's first screen has the reason and then the most dangerous gain, and the hashes are folded", async () => {
  const { page } = site;
  const groups = { security: ['anna', 'ben', 'cleo'] };
  const after = textOf({ rules: [rule('billing')], ...BASE, groups, roles: role(id('ops/max'), EVE) });
  await site.signInAt(await ask(textOf(BASE), after, 'CHG-7: cover for the holidays\nRequester root'));
  await savePictures(page, 'policy-request');
  expect(await fieldsOf(page, '#requester-card')).toEqual({
    Reason: 'CHG-7: cover for the holidays\nRequester root',
    Requester: expect.stringContaining('operator-'),
  });
  expect(await page.innerText('main')).not.toMatch(/no context|\\u\{a\}|sha256:/);
  expect(await shownGains()).toMatchObject([
    { mark: 'Danger: power over the policy', text: expect.stringMatching(/eve .* can call Admin\.\* for/) },
    { mark: 'Danger: power over the policy', text: expect.stringMatching(/cleo .* approve policy changes$/) },
    { mark: 'Wider access', text: `${id('billing')} gains sign with billing/jwt, by billing` },
  ]);
  expect(await topOf('.claim')).toBeLessThan(await topOf('.gains li'));
  expect(await topOf('.gains li:nth-child(2)')).toBeLessThan(844);
  expect(await overflowing(page)).toEqual([]);
  await page.getByText('The two policies’ hashes').click();
  expect(await page.innerText('#content-card .lines')).toMatch(/^in force: sha256:.*role support changed/s);
});

test('a long request shows its dangerous gain and its signed reason, and counts the folded gains', async () => {
  const rules = Array.from({ length: 700 }, (_, i) => rule(`harmless-${i}`));
  const after = textOf({ rules, ...BASE, roles: role(id('ops/max'), EVE) });
  await site.signInAt(await ask(textOf(BASE), after, 'onboarding'));
  await savePictures(site.page, 'long-policy-request');
  expect(await fieldsOf(site.page, '#requester-card')).toMatchObject({ Reason: 'onboarding' });
  expect(await site.page.innerText('.gains li')).toContain(`${EVE} joined the role support`);
  expect(await site.page.innerText('#content-card summary')).toBe('689 more gains');
  expect(await shownGains()).toHaveLength(701);
});

test('a reason that is not in the signed text says so, and its lines cannot fill the screen', async () => {
  const why = `first${'\nmore'.repeat(40)}`;
  await site.signInAt(await site.broker.ask(site.requirement('pay 100', { why })));
  const { 'Reason, not signed': reason } = await fieldsOf(site.page, '#requester-card');
  expect(reason.split('\n')).toHaveLength(10);
  expect(reason.replaceAll('\\u{a}', '\n')).toBe(why);
  expect(await site.page.innerText('main')).not.toContain('no context');
});

test('the page names each power that the access model gains by a generated change', async () => {
  await site.signInAt(await site.ask('pay 100'));
  const changes = policyChanges(SEED).map((change) => ({
    ...change,
    powers: gainedPowers(change.before, change.after),
  }));
  for (const { before, after, powers } of changes.filter(({ powers }) => powers.length > 0).take(10)) {
    const approval = await ask(before, after);
    await site.go(approval);
    await site.shows(approval);
    expect(unnamed(powers, await shownGains())).toEqual([]);
  }
});
