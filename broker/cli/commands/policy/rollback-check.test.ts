import { afterAll, beforeEach, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';
import { policyHash } from '../../../server/policy/history.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
beforeEach(() => cli.forgetWhatWas());

const id = (path: string) => `spiffe://example.org/${path}`;
const CALLER = id('human/operator');
const OTHER = id('human/other');
const keys = (...all: string[]) => [{ id: 'ann', keys: all.map((publicKey) => ({ publicKey })) }];
const EARLIER = {
  rules: [
    { id: 'signs', workloads: [id('a'), id('b')] },
    { id: 'never', effect: 'deny', workloads: [id('lab')] },
  ],
  roles: [{ id: 'operators', members: [CALLER, OTHER] }],
  tenants: [{ id: 'shop', owners: [id('tess')] }],
  approvers: keys('stolen', 'spare'),
  groups: { security: ['ann', 'bob'] },
};
const WITHOUT_B = { rules: [{ id: 'signs', workloads: [id('a')] }] };
const text = (parts: object) => Buffer.from(JSON.stringify({ ...EARLIER, ...parts }));
const HASH = policyHash(text({}));
/** Newest first. */
const TWO_CHANGES = [
  { before: 'sha256:between', by: CALLER },
  { before: HASH, by: CALLER },
];

async function rollBack(active: object, activations = TWO_CHANGES, base = '') {
  let isActivated = false;
  cli.broker.answers.set('GetPolicy', (request) =>
    request.policyHash === HASH ? { content: text({}), base } : { content: text(active) },
  );
  if (!cli.broker.answers.has('ListPolicies')) cli.answers('ListPolicies', { activations });
  cli.broker.answers.set('ActivatePolicy', () => {
    isActivated = true;
    return {};
  });
  const ended = await cli.run(['policy', 'activate', '--hash', HASH, '--reason', 'INC-12']);
  return { ...ended, isActivated };
}

it.each([
  [`the workload ${id('b')}`, WITHOUT_B],
  [`${OTHER} in the role operators`, { roles: [{ id: 'operators', members: [CALLER] }] }],
  [`${id('tess')} as an owner of shop`, { tenants: [{ id: 'shop', owners: [id('tom')] }] }],
  ['bob in the group security', { groups: { security: ['ann'] } }],
  ['a key of the approver ann', { approvers: keys('new', 'spare') }],
])('`policy activate` refuses a rollback that brings back %s', async (what, active) => {
  const { code, err, isActivated } = await rollBack(active);
  expect([code, isActivated]).toEqual([1, false]);
  expect(err).toContain(`removed since: ${what}\n`);
  expect(err).toContain(`policy show --hash ${HASH}`);
});

it('refuses to undo the last change if somebody else removed a workload in it', async () => {
  expect(await rollBack(WITHOUT_B, [{ before: HASH, by: OTHER }])).toMatchObject({ isActivated: false });
});

it.each([
  ["undoes only the caller's last change", WITHOUT_B, [{ before: HASH, by: CALLER }], ''],
  ['undoes only the last edit of the file', WITHOUT_B, [{ before: HASH, by: '' }], ''],
  ['is a pending proposal', WITHOUT_B, TWO_CHANGES, 'sha256:active'],
  ['was never active', WITHOUT_B, [], ''],
  ['renames a rule and restores a denial', { rules: [{ ...EARLIER.rules[0], id: 'new' }] }, TWO_CHANGES, ''],
  ['reorders keys', { approvers: keys('spare', 'stolen') }, TWO_CHANGES, ''],
])('activates a policy that %s', async (_, active, activations, base) => {
  expect(await rollBack(active, activations, base)).toMatchObject({ code: 0, isActivated: true });
});

it.each([
  ['POLICY_DENIED', true],
  ['INTERNAL', false],
] as const)('if the history fails with %s, the rollback proceeds: %s', async (reason, isActivated) => {
  cli.broker.answers.set('ListPolicies', () => {
    throw refusal(reason, 'no');
  });
  expect(await rollBack(WITHOUT_B)).toMatchObject({ isActivated });
});
