// @module-tag heavy

import { expect, it } from 'vitest';
import {
  approver,
  id,
  openSite,
  PEOPLE,
  partsOf,
  quorum,
  ROOT,
  role,
  rule,
} from '../../../test/fakes/policy/access-site.ts';

const DESTROY = 'Admin.DestroyKeyVersion';
const MANY = Array.from({ length: 20 }, (_, i) => rule(`r${i}`, { workloads: [id(`w${i}`)] }));
const linkOf = (page, text: string) => partsOf(page).find((part) => part.text === text)?.href;

it('hides no power of a role or a vote among its other methods', async () => {
  const reads = ['Query', 'Count', 'Tail', 'Export'].map((name) => `Audit.${name}`);
  const powers = ['CreateCsr', 'Freeze', 'PauseRotation', 'SuspendKeyVersion'].map((name) => `Admin.${name}`);
  const guarded = ['ResumeKeyVersion', 'LowerMinDecryptVersion', 'ActivateKeyVersion'].map(
    (name) => `Admin.${name}`,
  );
  const site = await openSite({
    roles: [role('op', ...reads, ...powers, DESTROY)],
    lifecycle: [{ id: 'removal', methods: [...guarded, DESTROY], quorum: quorum(1) }],
  });
  const { sections } = await site.show('/access');
  const rowsOf = (name: string) =>
    JSON.stringify(sections.find(({ title }) => title === name).blocks[0].rows);
  expect(rowsOf('Administrators and roles')).toContain(`${DESTROY} and 4 more reads`);
  expect(rowsOf('People')).toContain('the role op and can destroy keys');
  expect(await site.opening('/access?person=ann')).toContain(DESTROY);
});

it('shows the first rows of a long section, and links to the rest and to each section', async () => {
  const site = await openSite({ rules: MANY });
  const page = await site.show('/access');
  expect(page.hasContents).toBe(true);
  expect(await site.text('/access')).toContain('Showing 8 of 20 rows');
  expect(linkOf(page, 'Show more')).toBe('/access?all=workloads#workloads');
  expect(await site.text(linkOf(page, 'Show more'))).toMatch(/\| `\S+w19` \|/);
  expect(await site.text('/access')).not.toContain('the rule r19 was added');
  expect(await site.text(linkOf(page, 'Show all'))).toContain('the rule r19 was added');
});

it('folds away no change that gives a person power', async () => {
  const site = await openSite({});
  const roles = [];
  for (let i = 0; i < 5; i++) {
    roles.push(role(`op${i}`, DESTROY));
    await site.activate({ roles });
  }
  const changes = JSON.stringify((await site.show('/access')).sections.at(-1));
  for (const { members } of roles) expect(changes).toContain(members[0]);
});

it('says who made each freeze, when and why, or that the role may not know', async () => {
  const site = await openSite({});
  await site.freeze('approver', 'ann', 'lost laptop');
  expect(await site.text('/access')).toMatch(
    new RegExp(`approver \`ann\` \\| 2026-.* UTC \\| \`${ROOT}\` \\| lost laptop`),
  );
  site.state.denied.push('ListFreezes');
  expect(await site.text('/access')).toContain('your role needs `Admin.ListFreezes`');
});

it('folds away the freezes of people who left, and not an older one of an incident', async () => {
  const site = await openSite({});
  await site.freeze('approver', 'ann', 'lost laptop');
  for (let i = 0; i < 9; i++) {
    await site.freeze('approver', `leaver${i}`, 'left');
    const detail = { why: `remove leaver${i}: left` };
    await site.append({ kind: 'method', operation: 'Admin.ProposePolicy', subject: ROOT, detail });
  }
  const { blocks } = (await site.show('/access')).sections.find(({ title }) => title === 'Freezes');
  expect(blocks[0].rows).toHaveLength(8);
  expect(JSON.stringify(blocks[0].rows[0])).toContain('lost laptop');
});

it.each(['dee', 'approver/dee', id('dee'), 'github:actor_id=7'])(
  'finds a removed approver as %s',
  async (name) => {
    const dee = approver('dee', { alsoActsAs: [{ issuer: 'github', claim: 'actor_id', value: '7' }] });
    const rules = [rule('debug', { workloads: [id('dee')] })];
    const site = await openSite({ approvers: [...PEOPLE.approvers, dee], rules });
    await site.activate({ rules });
    expect(await site.opening(`/access?${new URLSearchParams({ person: name })}`)).toMatch(
      /^dee can use pay\/k under the rule debug.*dee was an approver until 2026/,
    );
  },
);

it('offers links for a mistyped or shared name, and keeps the form', async () => {
  const alsoRequestsAs = [id('ci/*')];
  const site = await openSite({
    approvers: ['ann', 'bob', 'cy'].map((name) => approver(name, { alsoRequestsAs })),
  });
  const page = await site.show('/access?person=anne');
  expect(await site.opening('/access?person=anne')).toContain(
    'no approver named anne, so nothing was searched',
  );
  expect(linkOf(page, 'ann')).toBe('/access?person=ann');
  expect(partsOf(page)).toContainEqual(expect.objectContaining({ name: 'person', value: 'anne' }));
  const shared = `/access?person=${id('ci/*')}`;
  expect(await site.opening(shared)).toContain('Several approvers list');
  expect(linkOf(await site.show(shared), 'bob')).toBe('/access?person=bob');
});
