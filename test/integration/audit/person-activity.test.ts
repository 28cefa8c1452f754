import { hash } from 'node:crypto';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';

const id = (name: string) => `spiffe://example.org/human/${name}`;
let instance: RunningInstance;
const type = (line: string) =>
  typeIn(instance.directory, `${line} --instance ${instance.directory}`.split(' '));
const query = (line: string) => type(`audit query ${line}`);

async function done(line: string) {
  const outcome = await type(line);
  expect(outcome, `${line}: ${outcome.err}`).toMatchObject({ code: 0 });
  return outcome.out;
}

async function ask(reason: string) {
  const { err } = await type(
    `sign r/k release.txt --algorithm ES256 --reason ${reason} --out sig --as payments --json`,
  );
  return JSON.parse(err).error.approval;
}

async function acts(line: string) {
  const answer = JSON.parse(await done(`audit query --person ${line} --oldest-first --json`));
  return {
    ...answer,
    rows: answer.entries.map(({ link, entry }) => `${entry.operation} ${entry.decision} ${link}`),
  };
}

const policyHash = async () => hash('sha256', await readFile(join(instance.directory, 'policy.yaml')));

async function editPolicy(edit: (text: string) => string) {
  const file = join(instance.directory, 'policy.yaml');
  await writeFile(file, edit(await readFile(file, 'utf8')));
  await done('policy reload');
}

async function prepare(directory: string) {
  let approvers = '';
  for (const name of ['ann', 'bob']) approvers += (await makePerson(directory, name)).block;
  for (const name of ['laptop', 'shared', 'scoped']) await makePerson(directory, name);
  await writeFile(join(directory, 'release.txt'), 'release 1.0');
  const also = (names) => `, alsoRequestsAs: [${names.map(id).join(', ')}], keys`;
  await endPolicyWith(
    directory,
    `  - { id: release, workloads: ["${PAYMENTS}"], keys: [r/k], operations: [sign], quorum: { approvals: 1, of: team, within: 1h } }
groups: { team: [ann, bob] }
approvers:
${approvers.replace(/(ann), keys/, `$1${also(['laptop', 'shared'])}`).replace(/(bob), keys/, `$1${also(['shared'])}`)}`,
  );
}

beforeAll(async () => {
  instance = await startInstance({ prepare });
  await done('keys create r/k --purpose sign --algorithm ES256');
  await done(`approvals approve ${await ask('one')} --as ann --jws-key approvers/ann.pem --yes`);
  await done('sign r/k release.txt --algorithm ES256 --reason one --out sig --as payments');
  await done(
    `approvals approve ${await ask('two')} --as ann --approver bob --jws-key approvers/bob.pem --yes`,
  );
  await done(`approvals reject ${await ask('three')} --as ann --reason no`);
  for (const name of ['ann', 'laptop', 'shared']) await type(`keys list --as ${name}`);
  await done('freeze approver ann --reason left');
});
afterAll(() => instance?.stop());

const ANNS = [
  'Approvals.Approve allow approver',
  'Approvals.Approve allow submitted-vote',
  'Approvals.Reject allow approver',
  'Admin.ListKeyVersions deny own-id',
  'Admin.ListKeyVersions deny alsoRequestsAs',
];

it.each(['ann', 'approver/ann', id('ann'), id('laptop')])('lists exactly what %s did', async (name) => {
  const { rows, person, omissions } = await acts(name);
  expect(rows).toEqual(ANNS);
  expect(person).toMatchObject({ name: 'ann', loginIds: [] });
  expect(omissions).toMatchObject([{ what: `other entries of ${id('shared')}`, count: 1 }]);
});

it('names what it searched and what it left out, in a table and in a CSV', async () => {
  const table = await query('--person ann');
  expect(table.out).toMatch(/human.laptop +alsoRequestsAs +Admin.ListKeyVersions/);
  const csv = await query('--person ann --format csv');
  expect(
    csv.out
      .trimEnd()
      .split('\r\n')
      .map((line) => line.split(',').at(-1)),
  ).toEqual(['link', ...ANNS.map((row) => row.split(' ').at(-1)).reverse()]);
  for (const { out, err } of [table, csv]) {
    expect(err).toContain(`approver/ann (votes and rejections)\n  ${id('ann')} (own ID)\n`);
    expect(err).toContain('no login is known for ann');
    expect(err).toContain('may be a workload');
    expect(out + err).toContain('the policy also gave that name to bob');
  }
});

it('composes with filters, pages and counts', async () => {
  expect((await acts('ann --kind approval')).rows).toEqual(ANNS.slice(0, 3));
  const first = await acts('ann --limit 2');
  expect(first.total).toBe(5);
  expect((await acts(`ann --from-leaf ${first.continueFrom}`)).rows).toEqual(ANNS.slice(2));
  expect((await query('--person ann --count')).out).toBe('5\n');
  expect((await query('--person bob --count-by operation')).out).toMatch(/\nApprovals.Approve +1 +1 +0 /);
  expect((await query('--person ann --users --json')).out).toContain('"total": 0');
  expect((await query('--person ann --person bob')).code).toBe(2);
});

it('says how to find a person who is no approver', async () => {
  expect((await query('--person operator')).err).toContain('give their SPIFFE ID');
  expect((await query('--person ann')).err).not.toContain('give their SPIFFE ID');
});

it('gives a mistyped name no all-clear', async () => {
  expect((await query('--person anne')).err).toContain(
    'never known an approver named anne. Did you mean ann?',
  );
  expect((await acts(id('anne'))).unknownNames).toMatchObject([{ name: id('anne') }]);
});

it('says in every format that a filter on one name omits the others', async () => {
  const command = `lastmile audit query --person ${id('ann')}`;
  for (const format of ['', ' --format csv', ' --format jsonl', ' --count']) {
    const { out, err } = await query(`--workload ${id('ann')}${format}`);
    expect([out.includes(command), err.includes(command)]).toEqual([false, true]);
  }
  expect(JSON.parse((await query('--approver ann --json')).out).notes).toEqual([
    expect.stringContaining('audit query --person ann'),
  ]);
});

it('searches a copy of the log only for the given name, and exits 5', async () => {
  const { code, out, err } = await typeIn(
    instance.directory,
    'audit query --person ann --directory audit'.split(' '),
  );
  expect(code).toBe(5);
  expect(out).not.toContain('Admin.ListKeyVersions');
  expect(err).toContain('a copy of the log has no policies');
});

it('tells a reader with a scope no link, and is denied nothing for its hint', async () => {
  const role = `roles:\n  - { id: part, members: [${id('scoped')}], allow: { methods: [Audit.*], scope: { keys: [r/*] } } }\n`;
  await editPolicy((text) => text.replace('roles:\n', role));
  expect((await query('--approver ann --as scoped')).err).toMatch(/role\s+without a scope/);
  expect((await query(`--workload ${id('scoped')} --decision deny --count`)).out).toBe('0\n');
  const known = await query('--person ann --as scoped');
  expect(known).toMatchObject({ code: 1, out: '', err: expect.stringContaining('--workload or --approver') });
  expect(await query('--person nobody --as scoped')).toEqual(known);
});

it('finds a person who was removed, with their later attempts, and says if a past policy is lost', async () => {
  const lost = await policyHash();
  await type('keys list --as bob');
  await editPolicy((text) => text.replace(/ {2}- \{ id: ann,.*\n/, '').replace('[ann, bob]', '[bob]'));
  await type('tokens list --as ann');
  await type('tokens list --as laptop');
  const { rows, omissions, entries } = await acts(id('ann'));
  expect(rows).toEqual([...ANNS, 'Admin.ListTokens deny own-id']);
  expect(omissions).toContainEqual(
    expect.objectContaining({ what: `other entries of ${id('laptop')}`, count: 1 }),
  );

  await rm(join(instance.directory, `state/policies/${lost}.yaml`));
  expect(await query('--person ann')).toMatchObject({
    code: 5,
    err: expect.stringContaining('could not be read'),
  });
  expect((await acts(`ann --since ${entries.at(-1).entry.time}`)).rows).toHaveLength(1);
});
