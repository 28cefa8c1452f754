/** Runs `client remove` against real brokers. Each group's tests run in order. */

import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { approve, type InstancePerson, lastmile, makePerson } from '../../fakes/instance/instance-people.ts';

let instance: RunningInstance;
const people: Record<string, InstancePerson> = {};

const human = (name: string) => `spiffe://example.org/human/${name}`;
const read = (name: string) => readFileSync(join(instance.directory, name), 'utf8');
const run = (line: string) => lastmile(instance, line.split(' '));
const json = async (line: string) => JSON.parse((await run(`${line} --json`)).out);
const remove = (words: string) => run(`client remove ${words} --reason left`);
const frozen = async () => (await json('freezes')).map(({ kind, subject }) => `${kind} ${subject}`).sort();
const state = async () => [read('policy.yaml'), read('lastmile.yaml'), await json('freezes')];

/** `ids` maps each approver to the last segment of their SPIFFE ID. */
async function start(ids: Record<string, string>, administrators: string[], policy: () => string) {
  instance = await startInstance({
    prepare: async (directory) => {
      for (const [id, name] of Object.entries(ids)) people[id] = await makePerson(directory, id, human(name));
      writeFileSync(join(directory, 'policy.yaml'), policy());
      const file = join(directory, 'lastmile.yaml');
      const lines = administrators.map((name) => `  - ${human(name)} # ${name}\n`).join('');
      writeFileSync(file, readFileSync(file, 'utf8').replace('administrators:\n', `$&${lines}`));
    },
  });
}

describe('on a single broker', () => {
  const API = 'spiffe://example.org/ns/payments/sa/api';
  const policy = () => `version: 1
roles:
  - id: readers # they only read
    members: [${human('robert')}, ${human('cy')}, "spiffe://example.org/human/auditor"]
    allow: { methods: [Audit.*] }
  - id: responders
    members: [${human('cy')}]
    allow: { methods: [Admin.Freeze, Admin.ListFreezes, Admin.GetPolicy] }
tenants:
  - id: shop
    owners: [${human('tess')}, ${human('tom')}]
    workloads: [spiffe://example.org/shop/*]
    approvers: [${human('tess')}]
approvers:
${people.ann.block}${people.bob.block.replace('keys:', `alsoRequestsAs: [${API}], keys:`)}${people.cy.block}
groups:
  security: [ann, bob, cy] # two of three
rules:
  - { id: release, workloads: [${API}, ${API}-2], keys: [payments/jwt], operations: [sign], quorum: { approvals: 2, of: security, within: 1h } }
--- # tenant shop
version: 1
approvers:
${people.tess.block.replace('id: tess', 'id: shop.tess')}groups:
  shop.leads: [shop.tess]
`;
  beforeAll(() => start({ ann: 'ann', bob: 'robert', cy: 'cy', tess: 'tess' }, ['robert'], policy));
  afterAll(() => instance?.stop());

  it('follows the manual, and the person can do nothing afterwards', async () => {
    const guide = new Guide('docs/guides/remove-access.md', {
      cwd: dirname(instance.directory),
      env: { LASTMILE_INSTANCE: instance.directory },
      fill: { '/etc/lastmile': instance.directory },
    });
    await run('client add erin --role auditors');
    expect((await run('audit query --as erin')).code).toBe(0);
    await guide.next('A person');
    expect((await run('audit query --as erin')).err).toContain('FROZEN');
    await run(`unfreeze workload ${human('erin')} --reason test`);
    expect((await run('audit query --as erin')).err).toContain('POLICY_DENIED');
    expect(read('policy.yaml')).toBe(policy());
  });

  it('warns that an administrator can lift a plain freeze, of whichever name', async () => {
    await run('audit query --as bob');
    const certificate = join(instance.directory, 'pki/bob.crt');
    for (const subject of [`workload ${human('robert')}`, 'approver bob', `credential ${certificate}`]) {
      expect((await run(`freeze ${subject} --reason test`)).err).toMatch(/can lift.*client remove/);
      await run(`unfreeze ${subject} --reason test`);
    }
    for (const subject of [`workload ${human('cy')}`, 'approver cy', `credential ${'ab'.repeat(32)}`]) {
      expect((await run(`freeze ${subject} --reason test`)).err).not.toContain('can lift');
      await run(`unfreeze ${subject} --reason test`);
    }
  });

  it.each([
    ['a dry run', 'bob --dry-run', 0, /Dry run.*to freeze: +approver bob/s],
    ['a mistyped name', 'bobb', 1, /did you mean bob/],
    ['a mistyped SPIFFE ID', human('robertt'), 1, /did you mean \S+robert\?/],
    ['a wildcard', human('*'), 2, /not one SPIFFE ID/],
    ['a name that may be a workload', API, 1, /alsoRequestsAs.*client remove approver\/bob --also/s],
    ['removing oneself', 'bob --as bob', 1, /^bob is still an administrator.*you are connected as/s],
    [
      'a role that cannot finish',
      'ann --as cy',
      1,
      /allows Admin.ProposePolicy, Admin.ActivatePolicy.*freeze approver ann/s,
    ],
  ])('changes nothing for %s', async (_, words, code, message) => {
    const before = await state();
    const result = await remove(words);
    expect([result.code, result.out + result.err]).toEqual([code, expect.stringMatching(message)]);
    expect(await state()).toEqual(before);
  });

  it('does not count a frozen approver towards a quorum', async () => {
    await run('freeze approver ann --reason holiday');
    expect(await remove('bob')).toMatchObject({ code: 1, out: expect.stringContaining('frozen: ann') });
    await run('unfreeze approver ann --reason back');
  });

  it('removes an approver, role member and administrator, and keeps every other byte', async () => {
    const config = read('lastmile.yaml');
    const { code, out } = await remove('bob');
    expect([code, out]).toEqual([
      0,
      expect.stringMatching(/^bob is frozen and removed.*alsoRequestsAs.*sa\/api/s),
    ]);
    expect(await frozen()).toEqual(['approver bob', `workload ${human('robert')}`]);
    expect(read('lastmile.yaml')).toBe(config.replace(/.*# robert\n/, ''));
    expect(read('policy.yaml')).toBe(
      policy()
        .replace(`${human('robert')}, `, '')
        .replace(/.*id: bob.*\n/, '')
        .replace('bob, ', ''),
    );
    expect((await run('unfreeze approver bob --reason mine --as bob')).err).toContain('FROZEN');
  });

  it.each(['bob', 'approver/bob', human('robert')])('changes nothing when repeated with %s', async (name) => {
    const before = await state();
    expect(await json(`client remove ${name} --reason left`)).toMatchObject({
      outcome: 'removed',
      changed: false,
      approvers: ['bob'],
      spiffeIds: [human('robert')],
    });
    expect(await state()).toEqual(before);
  });

  it('keeps a quorum, and prints commands that freeze the person', async () => {
    const before = await state();
    const { code, out } = await remove('cy');
    expect([code, out]).toEqual([
      1,
      expect.stringMatching(/quorum of release.*1\. .*add an approver to security/s),
    ]);
    expect(await state()).toEqual(before);
    for (const [, line] of out.matchAll(/^ {2}lastmile (.*)/gm)) await run(line);
    expect(await frozen()).toEqual(expect.arrayContaining(['approver cy', `workload ${human('cy')}`]));
  });

  it('keeps the last administrator', async () => {
    const { code, out } = await remove('operator');
    expect([code, out]).toEqual([
      1,
      expect.stringMatching(/^operator is still an.*is the last administrator/s),
    ]);
    expect(await frozen()).not.toContain(`workload ${human('operator')}`);
  });

  it("removes an owner, and an approver from the tenant's file, but not the only owner", async () => {
    expect(await remove('tess')).toMatchObject({ code: 0, out: expect.stringContaining('own copies: shop') });
    expect(read('policy.yaml')).not.toContain('tess');
    expect(await remove('tom')).toMatchObject({ code: 5, err: expect.stringContaining('owner of shop') });
    expect(await frozen()).toEqual(
      expect.arrayContaining(['approver shop.tess', `workload ${human('tom')}`]),
    );
  });
});

describe('under governance', () => {
  const policy = () => `version: 1
approvers:
${['ann', 'bob', 'cy'].map((id) => people[id].block).join('')}groups: { security: [ann, bob, cy] }
governance: { approvals: 2, of: security, within: 1h }
`;
  beforeAll(() => start({ ann: 'ann', bob: 'robert', cy: 'cy' }, ['robert', 'ann'], policy));
  afterAll(() => instance?.stop());

  it('changes nothing if the proposer would have to approve', async () => {
    const before = await state();
    expect(await remove('bob --as ann')).toMatchObject({
      code: 1,
      out: expect.stringMatching(/needs bob's vote.*your own proposal/),
    });
    expect(await state()).toEqual(before);
  });

  it('proposes the policy, and fails for as long as the person is an administrator', async () => {
    const stillAdministrator = {
      code: 5,
      out: expect.stringMatching(/^approver\/bob is still an administrator/),
    };
    expect(await remove('approver/bob')).toMatchObject(stillAdministrator);
    expect(read('policy.yaml')).toBe(policy());
    const { proposal } = await json('client remove bob --reason left');
    expect((await approve(instance, people.bob, proposal.approval)).code).toBe(1);
    for (const id of ['ann', 'cy']) await approve(instance, people[id], proposal.approval);
    expect(await json('client remove bob --reason left')).not.toHaveProperty('proposal');
    expect(read('policy.yaml')).not.toContain('bob');

    const unfreeze = `unfreeze workload ${human('robert')} --reason mistake`;
    expect((await run(`${unfreeze} --as bob`)).err).toContain('ask an administrator who is not');
    expect((await run(unfreeze)).code).toBe(0);
    expect(await remove('approver/bob')).toMatchObject(stillAdministrator);
    writeFileSync(
      join(instance.directory, 'lastmile.yaml'),
      read('lastmile.yaml').replace(/.*# robert\n/, ''),
    );
    expect(await remove('approver/bob')).toMatchObject(stillAdministrator);
    await run('config reload');
    expect((await remove('approver/bob')).code).toBe(0);
    expect((await run('freezes --as bob')).err).toContain('FROZEN');
  });

  it("changes nothing if the proposal needs the person's vote", async () => {
    const before = await state();
    expect(await remove('cy')).toMatchObject({
      code: 1,
      out: expect.stringMatching(/needs cy's vote.*while cy can still vote.*freeze approver cy/s),
    });
    expect(await state()).toEqual(before);
  });
});
