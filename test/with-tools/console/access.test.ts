import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { openConsole } from './console-fixture.ts';

let instance: RunningInstance;
let opened: Awaited<ReturnType<typeof openConsole>>;

async function prepare(directory: string) {
  let approvers = '';
  for (const name of ['sam', 'sue', 'eve']) approvers += (await makePerson(directory, name)).block;
  await endPolicyWith(
    directory,
    `  - id: releases
    workloads: ["${PAYMENTS}"]
    keys: [release/*]
    operations: [sign]
    quorum: { approvals: 2, of: engineering, within: 4h }
lifecycle:
  - { id: removal, methods: [Admin.DestroyKeyVersion], quorum: { approvals: 1, of: ciso, within: 1d } }
groups: { engineering: [sam, sue], ciso: [eve] }
approvers:
${approvers}`,
  );
}

async function type(line: string) {
  const result = await typeIn(instance.directory, [...line.split(' '), '--instance', instance.directory]);
  expect(result, result.err).toMatchObject({ code: 0 });
}

const textOf = (name: string) =>
  opened.page.locator('section', { has: opened.page.getByRole('heading', { name }) }).textContent();

beforeAll(async () => {
  instance = await startInstance({ prepare });
  await type('keys create release/code --purpose sign --algorithm ES256');
  await type('workload add orders --key orders/jwt --allow sign');
  await type('freeze approver sue --reason lost-laptop');
  await type('freeze key payments/webhook --reason retired');
  opened = await openConsole(instance, ['--as', 'auditor']);
});

afterAll(async () => {
  await opened?.close();
  await instance?.stop();
});

test('the Access view shows a standard auditor who holds power, what is frozen, and who changed access', async () => {
  const { page, follow, checkLayouts, complaints } = opened;
  await follow(() => page.getByRole('link', { name: 'Access', exact: true }).click());
  expect(await page.locator('body').textContent()).not.toMatch(/not available/i);
  expect(await textOf('Administrators and roles')).toMatch(/administrators.*human\/operator.*auditors/s);
  expect(await textOf('Approvers')).toMatch(
    /removal.*eve.*releases.*cannot be met.*sue \(engineering\) frozen/s,
  );
  expect(await textOf('Workloads')).toMatch(/payments\/webhook blocked.*release\/code blocked/s);
  expect(await textOf('Changes')).toMatch(/human\/operator.*orders\/jwt.*lost-laptop/s);
  expect(await textOf('Freezes')).toMatch(/approver sue.*UTC.*human\/operator.*lost-laptop/s);
  await checkLayouts('access');
  await page.getByRole('navigation', { name: 'On this page' }).getByRole('link', { name: 'Freezes' }).click();
  expect((await page.getByRole('heading', { name: 'Freezes' }).boundingBox())!.y).toBeLessThan(400);
  expect(complaints).toEqual([]);
});

test('the Access view shows people, and each links to all their powers', async () => {
  const { page, go, follow, checkLayouts } = opened;
  await go('/access');
  expect(await textOf('People')).toMatch(
    /human\/operator.*Is an administrator.*sam.*all are blocked: releases.*eve.*with a single vote/s,
  );
  await go('/workload?id=spiffe://example.org/human/eve');
  expect(await page.locator('main').innerText()).toContain('omits the other powers of eve');
  await follow(() => page.getByRole('link', { name: 'eve', exact: true }).click());
  expect(await textOf('Votes')).toContain('this vote alone is enough');
  await checkLayouts('person');
  await go('/access?person=<b>eve');
  expect(await page.locator('main').innerText()).toContain('The policy has no approver named <b>eve');
});

test.each(['Who can use a key', 'What a person can do'])('the guide is right about: %s', async (heading) => {
  const env = { LASTMILE_INSTANCE: instance.directory };
  const guide = new Guide('docs/guides/review-access.md', { cwd: instance.directory, env });
  await guide.only(heading).follow();
  expect(guide.left()).toEqual([]);
});

test('the Overview mentions a weakened quorum and a new administrator, and Access folds keys and JSON away', async () => {
  const { page, go, follow, checkLayouts } = opened;
  const shown = () => page.locator('main').innerText();
  await go('/');
  expect(await shown()).not.toMatch(/weakened|New administrator/);
  const edit = (name: string, change: (text: string) => string) => {
    const file = join(instance.directory, name);
    writeFileSync(file, change(readFileSync(file, 'utf8')));
  };
  const { block } = await makePerson(instance.directory, 'kim');
  edit('policy.yaml', (text) =>
    text.replace('approvals: 2, of', 'approvals: 1, of').replace('\napprovers:\n', `$&${block}`),
  );
  await type('policy reload');
  edit('lastmile.yaml', (text) =>
    text.replace('administrators:\n', '$&  - spiffe://example.org/human/sam\n'),
  );
  await type('config reload');
  await go('/');
  expect(await shown()).toMatch(/weakened in this period: .*releases.*now needs 1 approval/);
  expect(await shown()).toMatch(/New administrator in this period: .*human\/sam/);
  await checkLayouts('overview-with-changes');
  await follow(() => page.getByRole('link', { name: 'Changes of access' }).first().click());
  expect(await shown()).toMatch(/sam administrator and approver.*kim became an approver/s);
  expect(await shown()).not.toMatch(/[{}]|publicKey|\["/);
  expect(await textOf('Changes')).toContain('publicKey');
  await checkLayouts('access-with-changes');
});
