// @module-tag heavy

import { generateKeyPairSync } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, describe, expect, it } from 'vitest';
import { withTenantFile } from '../../../../../policy/tenants/parts.ts';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';
import { SMALLEST_CONFIG } from '../../../../../test/fakes/instance/smallest-config.ts';
import { refusal } from '../../../../../test/fakes/network/fake-broker.ts';
import { guardingOnly } from '../../../../../test/fakes/policy/lifecycle-methods.ts';
import { fileStamp } from '../../../../common/fs/file-stamp.ts';
import { parseConfig } from '../../../../server/config/config.ts';
import { policyHash } from '../../../../server/policy/history.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const at = (name: string) => cli.path(`.lastmile/${name}`);
const read = (name: string) => readFileSync(at(name), 'utf8');
const id = (path: string) => `spiffe://example.org/${path}`;
const remove = (words: string) => cli.run(`client remove ${words} --reason left`.split(' '));
const report = async (words: string) => JSON.parse((await remove(`${words} --json`)).out);
const OPERATOR = id('human/operator');
const ERIN = id('human/erin');

/** The state of the fake broker. */
let freezes = [];
let administrators = [];
let active: Buffer;
let proposed: Buffer;
let replaced: string;
const frozen = () => freezes.map(({ subject }) => subject);

function approver(name: string, more = {}) {
  const publicKey = JSON.stringify(generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }));
  return { id: name, keys: [{ method: 'jws', publicKey }], ...more };
}
const role = (name: string, ...members: string[]) => ({
  id: name,
  members,
  allow: { methods: ['Audit.Query'] },
});
const ruleWith = (quorum: object) => ({
  id: 'release',
  workloads: [id('ci')],
  keys: ['a/b'],
  operations: ['sign'],
  quorum: { ...quorum, within: '1h' },
});

function activate(policy: object) {
  active = Buffer.from(JSON.stringify({ version: 1, ...policy }));
  writeFileSync(at('policy.yaml'), active);
}

function configure(ids: string[], pin = '{ file: pin }') {
  administrators = ids;
  const config = SMALLEST_CONFIG.replace(/^administrators:.*/m, `administrators: [${ids.join(', ')}]`);
  writeFileSync(
    at('lastmile.yaml'),
    `${config}tokens: [{ name: a, module: /m.so, label: a, pin: ${pin} }]\n`,
  );
}

const listedIn = (content: Buffer) => parseConfig(content, { file: at('lastmile.yaml') }).administrators;
const refuse = () => Promise.reject({ code: 3, details: 'refused by the test' });
const ANSWERS = {
  GetPolicy: async (request = {}) => {
    if (request.policyHash && request.policyHash !== policyHash(active) && request.policyHash !== replaced)
      throw refusal('REQUEST_INVALID', 'no');
    const configStamp = await fileStamp(at('lastmile.yaml'));
    return { content: active, files: { configStamp, administrators, trustDomains: ['example.org'] } };
  },
  ListFreezes: () => ({ freezes }),
  Freeze: ({ kind, subject, reason }) => {
    freezes = [...freezes.filter((one) => one.subject !== subject), { kind, subject, reason }];
    return {};
  },
  ActivatePolicy: () => {
    replaced = policyHash(active);
    active = proposed;
    return {};
  },
  DiffConfiguration: ({ content }) => ({
    changes: `${listedIn(content)}` === `${administrators}` ? [] : [{}],
  }),
  ReloadConfiguration: () => {
    administrators = listedIn(readFileSync(at('lastmile.yaml')));
    return {};
  },
  ProposePolicy: ({ content }) => {
    proposed = content;
    return { policyHash: policyHash(content), approved: true };
  },
  CheckPolicy: () => ({}),
  ListKeyVersions: () => ({}),
  ListPolicies: () => ({}),
};

beforeEach(() => {
  cli.forgetWhatWas();
  for (const [method, answer] of Object.entries(ANSWERS)) cli.broker.answers.set(method, answer);
  freezes = [];
  rmSync(at('kustomization.yaml'), { force: true });
  configure([OPERATOR]);
  activate({ roles: [role('viewers', ERIN, id('human/finn'))] });
});

describe('names', () => {
  beforeEach(() => activate({ roles: [role('viewers', ERIN)], approvers: [approver('erin')] }));

  it('does not guess that an approver and a client with one spelling are one person', async () => {
    expect(await remove('erin')).toMatchObject({ code: 1, err: expect.stringContaining('does not link') });
    expect(freezes).toEqual([]);
  });

  it.each([
    ['approver/erin', ['erin'], 'no SPIFFE ID is known'],
    [ERIN, [ERIN], 'have no `spiffeId`'],
    [`erin --also ${ERIN}`, ['erin', ERIN], 'the role viewers, which has no other member'],
  ])('freezes only what %s names', async (words, subjects, text) => {
    expect(await remove(words)).toMatchObject({ code: 0, out: expect.stringContaining(text) });
    expect(frozen()).toEqual(subjects);
  });

  it('leaves a workload to `workload remove`', async () => {
    const rule = { workloads: [id('ns/payments/sa/api')], keys: ['a/b'], operations: ['sign'] };
    activate({ rules: [{ id: 'workload.payments.a', ...rule }] });
    expect((await remove('payments')).err).toContain('lastmile workload remove payments');
    expect(freezes).toEqual([]);
  });

  it("only lists a job under `alsoRequestsAs` that is spelled like the approver's ID", async () => {
    activate({ approvers: [approver('rel', { spiffeId: ERIN, alsoRequestsAs: [id('job/rel')] })] });
    const { left } = await report('rel');
    expect(frozen()).toEqual(['rel', ERIN]);
    expect(left).toContainEqual(expect.objectContaining({ kind: 'other-names', names: [id('job/rel')] }));
  });

  it("spares a former approver's SPIFFE ID that is now another approver's", async () => {
    const earlier = Buffer.from(
      JSON.stringify({ version: 1, approvers: [approver('old', { spiffeId: ERIN })] }),
    );
    activate({ roles: [role('viewers', ERIN)], approvers: [approver('new', { spiffeId: ERIN })] });
    freezes = [{ kind: 'approver', subject: 'old', reason: 'left', since: '2026-01-01T00:00:00Z' }];
    cli.answers('ListPolicies', { activations: [{ at: '2026-01-02T00:00:00Z', before: 'sha256:earlier' }] });
    cli.broker.answers.set('GetPolicy', (request) =>
      request.policyHash ? { content: earlier } : ANSWERS.GetPolicy(),
    );
    expect(await report('old')).toMatchObject({ spiffeIds: [], changed: false });
    expect(frozen()).toEqual(['old']);
  });

  it('says first that another name of the person is an administrator', async () => {
    configure([OPERATOR, id('root/erin')]);
    activate({ approvers: [approver('e', { spiffeId: ERIN, alsoRequestsAs: [id('root/erin')] })] });
    expect(await remove('e')).toMatchObject({ code: 5, out: expect.stringMatching(/^e is still an admin/) });
    expect(frozen()).toEqual(['e', ERIN]);
  });

  it('takes no administrator for the person by a wildcard that matches the operator too', async () => {
    configure([OPERATOR, id('human/frank')]);
    activate({ approvers: [approver('e', { spiffeId: ERIN, alsoRequestsAs: [id('human/*')] })] });
    expect(await remove('e')).toMatchObject({ code: 0, out: expect.stringContaining(id('human/*')) });
    expect(frozen()).toEqual(['e', ERIN]);
  });
});

describe('single sign-on', () => {
  const login = (name: string) => ({
    id: `sso.${name}`,
    workloads: [id('login/*')],
    keys: ['people/ca'],
    certificate: { profiles: ['p'] },
    operations: ['sign-certificate'],
    when: `request.x509.uri == ["${id(`sso/${name}/`)}" + workload.path[1]]`,
  });
  const profile = { id: 'p', issuer: 'self', subject: { CN: '*' }, validity: { max: '1d' } };
  beforeEach(() =>
    activate({
      certificateProfiles: [{ ...profile, keyUsage: ['keyCertSign'], ca: { pathLength: 0 } }],
      roles: [role('auditor', id('sso/auditor/*')), role('viewers', ERIN)],
      rules: [login('auditor'), login('approver')],
      approvers: [approver('uma', { spiffeId: id('sso/approver/u1'), alsoRequestsAs: [id('login/u1')] })],
    }),
  );

  it.each(['uma', id('login/u1'), id('sso/auditor/u1')])('finds the whole person by %s', async (name) => {
    const { left } = await report(name);
    expect(frozen().sort()).toEqual([id('login/u1'), id('sso/approver/u1'), id('sso/auditor/u1'), 'uma']);
    expect(left.map(({ kind }) => kind)).toEqual(['rules', 'wildcards', 'login']);
  });

  it('does not choose between two approvers who list one login', async () => {
    const shared = { alsoRequestsAs: [id('login/oncall')] };
    activate({ approvers: [approver('ann', shared), approver('bob', shared)] });
    expect(await remove(id('login/oncall'))).toMatchObject({
      code: 1,
      err: expect.stringContaining('ann, bob'),
    });
    await remove(`ann --also ${id('login/oncall')}`);
    expect(frozen()).toEqual(['ann', id('login/oncall')]);
  });

  it("takes no link from a tenant's rule, which can put any ID into a certificate", async () => {
    const rule = {
      id: 'team.login',
      workloads: [id('team/*')],
      keys: ['team/ca'],
      certificate: { profiles: ['team.p'] },
      operations: ['sign-certificate'],
      when: `request.x509.uri == ["${id('human/')}" + workload.path[1]]`,
    };
    const certificateProfiles = [
      { ...profile, id: 'team.p', keyUsage: ['keyCertSign'], ca: { pathLength: 0 } },
    ];
    activate({
      roles: [role('viewers', ERIN)],
      tenants: [{ id: 'team', owners: [id('owner/team')], workloads: [id('team/*')] }],
    });
    const bytes = Buffer.from(JSON.stringify({ version: 1, certificateProfiles, rules: [rule] }));
    active = Buffer.from(withTenantFile(active, { tenant: 'team', bytes }));
    expect(await report('erin --dry-run')).toMatchObject({ spiffeIds: [ERIN] });
  });

  it('says when no login is known', async () => {
    expect((await remove('erin')).out).toContain('no login is known');
  });

  it('warns of a login ID that it cannot find in the audit log', async () => {
    expect((await remove(id('login/typo'))).err).toMatch(/login\/typo was not found/);
  });
});

it.each([
  ['one part', { all: ['a', 'b'].map((of) => ({ approvals: 1, of })) }, 'needs 1 approval of a and 1'],
  ['one alternative', { any: ['a', 'b'].map((of) => ({ approvals: 1, of })) }, 'lose its alternative'],
  ['one of its groups', { approvals: 1, of: ['a', 'b'] }, 'the group a, which would be empty'],
])('changes nothing if a quorum would lose %s', async (_, quorum, message) => {
  const groups = { a: ['ann'], b: ['bob'] };
  activate({ approvers: ['ann', 'bob'].map((name) => approver(name)), groups, rules: [ruleWith(quorum)] });
  expect(await remove('ann')).toMatchObject({ code: 1, out: expect.stringContaining(message) });
  expect(freezes).toEqual([]);
});

it('says when a quorum then needs every remaining voter', async () => {
  const names = ['ann', 'bob', 'cy'];
  const rules = [ruleWith({ approvals: 2, of: 'a' })];
  activate({ approvers: names.map((name) => approver(name)), groups: { a: names }, rules });
  expect((await remove('ann')).out).toMatch(/^quorums: +2 of 3 becomes 2 of 2/m);
});

it('changes nothing if every remaining administrator would need their own vote', async () => {
  configure([OPERATOR, ERIN]);
  const quorum = { approvals: 1, of: 'a', within: '1h' };
  activate({
    approvers: [approver('op', { spiffeId: OPERATOR })],
    groups: { a: ['op'] },
    lifecycle: [{ id: 'keys', ...guardingOnly('Admin.CreateKey'), quorum }],
  });
  expect(await remove('erin')).toMatchObject({ code: 1, out: expect.stringContaining('their own requests') });
  expect(freezes).toEqual([]);
});

it('does not count a frozen administrator', async () => {
  configure([ERIN, id('human/finn')]);
  activate({ roles: [{ id: 'operators', members: [OPERATOR], allow: { methods: ['Admin.*'] } }] });
  freezes = [{ kind: 'workload', subject: id('human/finn') }];
  expect((await remove('erin')).out).toContain('the last administrator who is not frozen');
  expect(frozen()).not.toContain(ERIN);
});

it("keeps another person's edit of the policy file, and prints the freeze", async () => {
  writeFileSync(at('policy.yaml'), 'version: 1 # a draft\n');
  expect(await report('erin')).toMatchObject({
    outcome: 'refused',
    freezeCommands: [`lastmile freeze workload ${ERIN} --reason left`],
  });
  expect([read('policy.yaml'), freezes]).toEqual(['version: 1 # a draft\n', []]);
});

it.each([
  ['Freeze', true],
  ['ReloadConfiguration', true],
  ['ActivatePolicy', false],
])('resumes after %s has failed', async (method, isStillAdministrator) => {
  configure([OPERATOR, ERIN]);
  cli.broker.answers.set(method, refuse);
  const { code, out } = await remove('erin');
  expect([code, out]).toEqual([1, expect.stringContaining('stopped half-way')]);
  expect(out.startsWith('erin is still an administrator')).toBe(isStillAdministrator);
  expect(`${active}`).toContain(ERIN);

  cli.broker.answers.set(method, ANSWERS[method]);
  expect(await report('erin')).toMatchObject({ outcome: 'removed', stillAdministrator: [] });
  expect([frozen(), administrators]).toEqual([[ERIN], [OPERATOR]]);
  expect(`${active}`).not.toContain(ERIN);
});

it('restores a freeze that the administrator lifted before the reload', async () => {
  configure([OPERATOR, ERIN]);
  cli.broker.answers.set('ReloadConfiguration', () => {
    freezes = [];
    return ANSWERS.ReloadConfiguration();
  });
  await remove('erin');
  expect(frozen()).toEqual([ERIN]);
});

it('edits an overlay, and the person stays an administrator until it is applied', async () => {
  configure([OPERATOR, ERIN]);
  writeFileSync(at('kustomization.yaml'), 'configMapGenerator: [{ files: [lastmile.yaml, policy.yaml] }]');
  const files = { administrators, trustDomains: ['example.org'] };
  cli.answers('GetPolicy', { content: active, files });
  expect(await remove('erin')).toMatchObject({ code: 5, out: expect.stringContaining('kubectl apply') });
  expect(read('lastmile.yaml') + read('policy.yaml')).not.toContain(ERIN);
});

it('mentions a PIN share only if a PIN is sealed', async () => {
  expect((await remove('erin --dry-run')).out).not.toContain('sealed PIN');
  configure([OPERATOR], '{ file: /run/pin, sealed: pin.sealed }');
  expect((await remove('erin --dry-run')).out).toContain('sealed PIN');
});

it("asks a cluster's other members, and names those that it cannot reach", async () => {
  const peer = await cli.startPeer();
  try {
    const files = { administrators: [OPERATOR], trustDomains: ['example.org'], isCluster: true };
    writeFileSync(at('kustomization.yaml'), 'configMapGenerator: [{ files: [lastmile.yaml, policy.yaml] }]');
    cli.answers('GetPolicy', { content: active, files });
    const otherAddresses = [{ origin: 'b2', address: peer.target }];
    cli.answers('Query', { origin: 'b1', otherOrigins: ['b2', 'b3'], otherAddresses });
    peer.answers.set('Query', () => ({ origin: 'b2', otherOrigins: ['b1', 'b3'] }));
    peer.answers.set('GetPolicy', () => ({ files: { ...files, administrators: [OPERATOR, ERIN] } }));
    peer.answers.set('ListFreezes', () => ({}));
    const { code, out } = await remove('erin');
    expect([code, out]).toEqual([5, expect.stringMatching(/^erin is still an administrator/)]);
    expect(out).toMatch(/not checked: .* b3.*policy activate.*in the lastmile.yaml of b2/s);
  } finally {
    await peer.stop();
  }
});
