/** Reviews people on a real broker while freezes stop their votes and their names change hands. The tests run in order. */

import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';

const human = (name) => `spiffe://example.org/human/${name}`;
const LAPTOP = 'spiffe://example.org/laptop/dan';
let instance: RunningInstance;
/** The keys of people whom the first policy does not list. */
const spareKeys = [];

async function prepare(directory) {
  const entryOf = async (name) => parse((await makePerson(directory, name)).block)[0];
  const approvers = [
    await entryOf('carol'),
    await entryOf('eve'),
    { ...(await entryOf('dan')), alsoRequestsAs: [LAPTOP] },
  ];
  for (const name of ['one', 'other', 'third']) spareKeys.push((await entryOf(name)).keys);
  await endPolicyWith(
    directory,
    `  - id: pay
    workloads: ["${PAYMENTS}"]
    keys: [treasury/pay]
    operations: [sign]
    quorum: { approvals: 2, of: treasury, within: 4h }
  - { id: hotfix, workloads: [${LAPTOP}], keys: [payments/data], operations: [decrypt] }
groups: { treasury: [carol, eve] }
${stringify({ approvers })}`,
  );
}

beforeAll(async () => {
  instance = await startInstance({ prepare });
  await done('keys create treasury/pay --purpose sign --algorithm ES256');
});
afterAll(() => instance?.stop());

async function done(line) {
  const { code, out, err } = await typeIn(instance.directory, [
    ...line.split(' '),
    '--instance',
    instance.directory,
  ]);
  expect(code, `${line}: ${err}`).toBe(0);
  return out.replace(/\s+/g, ' ');
}

const review = (name) => done(`audit access-review --person ${name} --as auditor`);

async function changeApprover(id, change) {
  const file = join(instance.directory, 'policy.yaml');
  const policy = parse(await readFile(file, 'utf8'));
  Object.assign(
    policy.approvers.find((one) => one.id === id),
    change,
  );
  policy.groups.treasury = policy.groups.treasury.map((one) => (one === id ? (change.id ?? id) : one));
  await writeFile(file, stringify(policy));
  await done('policy reload');
}

it.each([
  ['approver eve', 'too few approvers can vote'],
  ['key treasury/pay', 'the key is frozen'],
])('marks a vote as blocked while the freeze of %s leaves it without effect', async (subject, why) => {
  await done(`freeze ${subject} --reason INC-1`);
  expect(await review('carol')).toContain(`pay: blocked: ${why}`);
  await done(`unfreeze ${subject} --reason INC-1`);
  expect(await review('carol')).toMatch(/^Conclusion: carol can approve with others(?!.*blocked)/);
});

it('says that it cannot tell whether a frozen credential stops the person', async () => {
  const credential = 'ab'.repeat(32);
  expect(await review('carol')).not.toContain('Other freezes');
  await done(`freeze credential ${credential} --reason stolen`);
  expect(await review('carol')).toContain(`whether these stop this person: credential ${credential}`);
});

it('finds an approver by their old id after a rename', async () => {
  await changeApprover('carol', { id: 'csmith' });
  expect(await review('carol')).toMatch(/^Conclusion: csmith can approve .*csmith was called carol until/);
});

it('still finds them by that id after their SPIFFE ID has changed too', async () => {
  await changeApprover('csmith', { spiffeId: human('csmith') });
  expect(await review('carol')).toMatch(/^Conclusion: csmith can approve .*csmith was called carol until/);
});

it('gives the date on which a renamed approver left, and not that of the rename', async () => {
  await changeApprover('csmith', { id: 'frank', spiffeId: human('frank'), keys: spareKeys[2] });
  const byNewId = JSON.parse(await review('csmith --json'));
  const byOldId = JSON.parse(await review('carol --json'));
  expect(byOldId).toMatchObject({ person: 'csmith', approverUntil: byNewId.approverUntil });
  expect(byOldId.renamedAt < byOldId.approverUntil).toBe(true);
  expect(await review('carol')).toMatch(/csmith was called carol until .*csmith was an approver until/);
});

it('names the approver who now has the SPIFFE ID of a former one', async () => {
  await changeApprover('eve', { id: 'ejones', keys: spareKeys[0] });
  expect(await review('eve')).toMatch(/gives the SPIFFE ID of eve to ejones.*--person ejones/);
});

it("keeps a former approver's remaining rule apart from the new holder of their id", async () => {
  await changeApprover('dan', { spiffeId: human('dan-new'), keys: spareKeys[1], alsoRequestsAs: undefined });
  await done('freeze approver dan --reason INC-2');
  const former = await review(human('dan'));
  expect(former).toMatch(/^Conclusion: \S+\/dan can use payments\/data under the rule hotfix/);
  expect(former).not.toMatch(/is an approver|Frozen/);
  expect(await review('dan')).not.toContain('hotfix');
});
