import { afterAll, beforeAll, expect, test } from 'vitest';
import { isValid } from '../../../broker/client/verification.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { approver } from '../../integration/approvals/treasury.ts';
import { openConsole } from './console-fixture.ts';

const MARKUP = '<img src=x> hotfix';
let instance: RunningInstance;
let opened: Awaited<ReturnType<typeof openConsole>>;

async function prepare(directory: string) {
  let approvers = '';
  for (const name of ['sam', 'sue', 'eve']) approvers += (await makePerson(directory, name)).block;
  const who = `workloads: ["${PAYMENTS}"]\n    keys: [release/*]`;
  await endPolicyWith(
    directory,
    `  - id: releases
    ${who}
    operations: [sign]
    quorum: { any: [{ approvals: 2, of: engineering }, { approvals: 1, of: ciso }], wait: 1h, within: 4h }
    windows: [{ days: mon-sun, from: "00:00", to: "24:00", zone: Europe/Berlin }]
    limits: [{ max: 1000, per: month, zone: UTC, by: rule }]
  - id: release-checks
    ${who}
    operations: [verify]
    networks: [127.0.0.0/8, "::1"]
    limits: [{ max: 5, per: life, by: key }]
  - id: exports
    workloads: ["${PAYMENTS}"]
    keys: [exports/*]
    operations: [sign]
    when: request.bytes < 100
    limits: [{ max: 2, per: 1d, by: workload-and-key }]
  - id: change-freeze
    effect: deny
    ${who}
    operations: [sign]
    not-before: "2099-12-20T00:00:00Z"
lifecycle:
  - { id: removal, methods: [Admin.DestroyKeyVersion], keys: [release/code], quorum: { approvals: 1, of: ciso, within: 1d } }
groups: { engineering: [sam, sue], ciso: [eve] }
approvers:
${approvers}`,
  );
}

async function type(line: string) {
  const result = await typeIn(instance.directory, [...line.split(' '), '--instance', instance.directory]);
  expect(result, result.err).toMatchObject({ code: 0 });
  return result;
}

const textOf = (name: string) =>
  opened.page
    .locator('section', { has: opened.page.getByRole('heading', { name, exact: true }) })
    .textContent();

beforeAll(async () => {
  instance = await startInstance({ prepare });
  opened = await openConsole(instance, ['--as', 'operator']);
}, 240_000);
afterAll(async () => {
  await opened?.close();
  await instance?.stop();
});

test("a key's page shows its own waiting requests, quorums, windows and budgets", async () => {
  await using payments = await workload(instance, 'payments');
  const request = (key: string, text: string) => ({ key, algorithm: 'ES256', message: Buffer.from(text) });
  const askAndVote = async (key: string, reason: string, as: string) => {
    const { metadata } = await refusal(
      payments.sign(request(key, reason), { context: { reason, ticket: 'REL-7' } }),
    );
    await type(`approvals approve ${metadata['approval']} --as ${as} --jws-key approvers/${as}.pem --yes`);
  };
  for (const key of ['code', 'docs'])
    await type(`keys create release/${key} --purpose sign --algorithm ES256`);
  await askAndVote('release/code', 'release 1.4', 'sam');
  await askAndVote('release/code', MARKUP, 'eve');
  await askAndVote('release/docs', 'another key', 'sue');
  for (let i = 0; i < 4; i++)
    await isValid(payments.verify({ ...request('release/code', 'x'), signature: Buffer.alloc(64, 1) }));

  await opened.go('/key?name=release/code');
  await opened.checkLayouts('key-controls');
  const waiting = await textOf('Waiting requests');
  expect(waiting).toMatch(
    /1 of 2 approvals; still needs either 1 approval of engineering, or 1 approval of ciso.*sam/s,
  );
  expect(waiting).toMatch(/waiting period until.*eve.*REL-7/s);
  expect(waiting).toContain(MARKUP);
  expect(waiting).not.toContain('another key');
  const terms = await textOf('Rules');
  expect(terms).toContain('either 2 approvals of engineering, or 1 approval of ciso, then a wait of 1h');
  expect(terms).toMatch(/allow with approval.*1000 a month.*mon-sun 00:00-24:00 Europe.Berlin/s);
  expect(terms).toMatch(/release-checks.*127\.0\.0\.0\/8.*::1\/128/s);
  expect(terms).toMatch(/change-freeze.*does not apply.*2099-12-20/s);
  expect(await textOf('Approvers and administrators')).toMatch(/removal.*1 approval of ciso/s);
  expect(await textOf('Budgets')).toMatch(/1 of 5 calls.*never.*1,000 of 1,000 calls/s);

  await opened.go('/key?name=release/docs');
  expect(await textOf('Budgets')).toContain('5 of 5 calls');
  const powers = await textOf('Approvers and administrators');
  expect(powers).not.toContain('by rule removal');
  expect(powers).toContain('destroy it, without approval');
}, 240_000);

test("a key's page gives the command's verdict on a phone's first screen", async () => {
  await using payments = await workload(instance, 'payments');
  await type('keys create exports/daily --purpose sign --algorithm ES256');
  const sign = () => payments.sign({ key: 'exports/daily', algorithm: 'ES256', message: Buffer.from('x') });
  await sign();
  await sign();
  await type('freeze approver sue --reason lost-laptop');
  const verdicts = {
    'exports/daily':
      /^No workload can use.*The limit exports \(2 per 1d\) is used up for .* until .*destroyed by/,
    'release/code':
      /approved by .*Frozen: sue.*with approval by eve.*last changed .*the approver sue was frozen/,
  };
  const { page } = opened;
  const oneLine = (text: string) => text.replaceAll(/\s+/g, ' ');
  for (const [key, verdict] of Object.entries(verdicts)) {
    const { out } = await type(`audit access-review --key ${key} --details`);
    const conclusion = oneLine(out.slice('Conclusion: '.length, out.indexOf('\n\n')));
    expect(conclusion).toMatch(verdict);
    await opened.go(`/key?name=${key}`);
    await opened.checkLayouts(`key-verdict-${key.replace('/', '-')}`);
    await page.setViewportSize({ width: 390, height: 844 });
    const first = page.locator('main section').first();
    const shown = oneLine(await first.innerText());
    for (const sentence of conclusion.split(/(?<=\.) /)) expect(shown).toContain(sentence);
    const { y, height } = (await first.boundingBox())!;
    expect(y + height).toBeLessThan(844);
  }
});

test("an approver without a role cannot list a key's requests", async () => {
  await using sam = await approver(instance, 'sam');
  await sam.approvals('List', {});
  await expect(sam.approvals('List', { key: 'release/code' })).rejects.toMatchObject({
    reason: 'POLICY_DENIED',
  });
});
