import { expect, it } from 'vitest';
import { createTestPki } from '../../test/fakes/pki.ts';
import { guardingOnly } from '../../test/fakes/policy/lifecycle-methods.ts';
import { diffPolicies } from './diff.ts';
import { diffLines } from './format-diff.ts';

const X = ['11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo', '8cX41WaGXcaVRbp4OU-ue2sWEOvCxRPfvsVB1ZDwVlg'];
const person = (id, x) => ({
  id,
  spiffeId: 'none',
  keys: [{ method: 'jws', publicKey: JSON.stringify({ kty: 'OKP', crv: 'Ed25519', x }) }],
});
const [ann, bob] = [person('ann', X[0]), person('bob', X[1])];
const RULE = { id: 'r', workloads: ['spiffe://example.org/ci'], keys: ['k/*'], operations: ['sign'] };
const DENY = { ...RULE, id: 'd', effect: 'deny', when: 'request.bytes > 9' };
const rule = (terms = {}, ...others) => ({ rules: [{ ...RULE, ...terms }, ...others] });
const quorum = (terms = {}, ...others) =>
  rule({ quorum: { approvals: 1, of: 'g', within: '1h', ...terms } }, ...others);
const WEB = {
  id: 'web',
  issuer: 'self',
  names: { dns: ['*.dev.example.org'] },
  validity: { max: '1d' },
  keyUsage: ['digitalSignature'],
};
const profile = (terms = {}, ...others) => ({
  ...rule({
    operations: ['sign-certificate'],
    certificate: { profiles: ['web', ...others.map(({ id }) => id)] },
  }),
  certificateProfiles: [{ ...WEB, ...terms }, ...others],
});
const { rootPem } = await createTestPki({ trustDomain: 'example.org' });
const crl = (terms) => profile({ issuer: rootPem, crl: terms });
const keyTerms = (terms) => ({ ...rule(), keys: [{ id: 'e', keys: ['k/one'], ...terms }] });
const limit = (max) => rule({ limits: [{ max, per: '1d', by: 'key' }] });
const jwt = (terms) => rule({ operations: ['sign-jwt'], jwt: terms });
const ssh = (terms = {}) =>
  rule({ operations: ['sign-ssh-certificate'], ssh: { principals: ['app'], maxLifetime: '1h', ...terms } });
const dsse = (terms) => rule({ operations: ['sign-dsse'], dsse: terms });
const until = (to) => ({ windows: [{ zone: 'UTC', from: '08:00', to }] });
const endsOn = (day) => ({ ...DENY, 'not-after': `${day}T00:00:00Z` });
const linked = { ...ann, alsoActsAs: [{ issuer: 'github', claim: 'actor_id', value: '1' }] };

function diff(...policies) {
  const people = { version: 1, approvers: [ann, bob], groups: { g: ['ann', 'bob'] } };
  const result = diffPolicies(...policies.map((one) => Buffer.from(JSON.stringify({ ...people, ...one }))));
  expect(result.issues).toBeUndefined();
  return result.diff;
}

it.each([
  ['profiles.web.names.dns', profile(), profile({ names: { dns: ['**.example.org'] } })],
  ['profiles.web.validity.max', profile(), profile({ validity: { max: '90d' } })],
  ['profiles.web.mlDsaIssuer', profile({ mlDsaIssuer: false }), profile({ mlDsaIssuer: true })],
  ['profiles.web.mlDsaSubjects', profile({ mlDsaSubjects: false }), profile({ mlDsaSubjects: true })],
  ['profiles.web.wildcards', profile({ wildcards: false }), profile({ wildcards: true })],
  ['profiles.web.extKeyUsage', profile({ extKeyUsage: ['clientAuth'] }), profile()],
  ['profiles.web.crl', crl({}), crl(undefined)],
  ['profiles.web.crl.baseUrl', crl({ baseUrl: 'http://pki.example.org' }), crl({})],
  ['profiles.web.crl.validity', crl({}), crl({ validity: '30d' })],
  ['profiles.more', profile(), profile({}, { ...WEB, id: 'more' })],
  ['quorum', quorum(), rule()],
  ['quorum.approvals', quorum({ approvals: 2 }), quorum()],
  ['quorum.uses', quorum(), quorum({ uses: 5 })],
  ['quorum.bind', quorum({ bind: ['sha', 'run_id'] }), quorum({ bind: ['sha'] })],
  ['quorum.bind', quorum({ bind: ['sha'] }), quorum()],
  ['quorum.covers', quorum(), quorum({ covers: 'rule' })],
  ['quorum.of.bob', { ...quorum(), groups: { g: ['ann'] } }, quorum()],
  ['quorum.of.ann.alsoActsAs', { ...quorum(), approvers: [linked, bob] }, quorum()],
  ['quorum.covers', quorum(), quorum({ covers: 'manifest' })],
  ['statements', rule({ statements: [{ issuer: 'build', subject: 'request.digest' }] }), rule()],
  ['limits', limit(5), limit(50)],
  ['jwt.audiences', jwt({ audiences: ['api-1'] }), jwt({ audiences: ['api-*'] })],
  ['jwt.maxLifetime', jwt({ maxLifetime: '5m' }), jwt(undefined)],
  ['ssh.principals', ssh(), ssh({ principals: ['*p'] })],
  ['ssh.types', ssh(), ssh({ types: ['user', 'host'] })],
  ['ssh.keyIds', ssh(), ssh({ keyIds: ['*'] })],
  ['ssh.extensions', ssh(), ssh({ extensions: ['permit-pty'] })],
  ['dsse.subjects', dsse({ subjects: ['app-*.tgz'] }), dsse({ subjects: ['*.tgz'] })],
  ['other-regions', rule({ 'other-regions': ['us'] }), rule({ 'other-regions': ['*'] })],
  ['dormant-after', rule({ 'dormant-after': '30d' }), rule()],
  ['anyDigest', rule(), keyTerms({ anyDigest: true })],
  ['residency', keyTerms({ residency: 'eu' }), rule()],
  ['deny rule d', rule({}, DENY), rule()],
  ['windows', rule(until('17:00')), rule(until('18:00'))],
  ['deny rule d', rule({}, { ...DENY, ...until('18:00') }), rule({}, { ...DENY, ...until('17:00') })],
  ['deny rule d', rule({}, DENY), rule({}, { ...DENY, ...until('17:00') })],
  ['deny rule d', rule({}, endsOn('2027-02-01')), rule({}, endsOn('2027-01-01'))],
])(
  'the diff reports loosening %s as an access gain, and tightening it as a change of conditions',
  (term, narrow, wide) => {
    expect(diff(narrow, wide).access).toMatchObject([{ change: 'gains', widenedBy: [term] }]);
    expect(diff(wide, narrow).access).toMatchObject([{ change: 'conditions' }]);
  },
);

it.each([
  { limits: [{ max: 5, per: '1d', by: 'key' }] },
  { operations: ['sign-jwt'], guards: [{ unique: 'request.jwt.sub' }] },
  { 'dormant-after': '30d' },
])('renaming a rule with %j is a gain, because its new id escapes a freeze', (terms) => {
  expect(diff(rule(terms), rule({ ...terms, id: 'new' })).access).toMatchObject([
    { change: 'gains', widenedBy: expect.arrayContaining(['counters']) },
  ]);
});

it('requiring a statement is a gain if its claims can make the condition true', () => {
  const when = 'claims.build.commit == "a"';
  const after = rule({ when, statements: [{ issuer: 'build', subject: 'request.digest' }] });
  expect(diff(rule({ when }), after).access).toMatchObject([{ change: 'gains', widenedBy: ['when'] }]);
});

it('the policy diff reports that access may widen when a role is allowed more API methods', () => {
  const role = (...methods) => ({ roles: [{ id: 'a', members: RULE.workloads, allow: { methods } }] });
  const [narrow, wide] = [role('Audit.*'), role('Audit.*', 'Admin.GetStatus')];
  expect(diffLines(diff(narrow, wide))[0]).toContain(`so ${RULE.workloads[0]} can call Admin.GetStatus for`);
  expect(diff(wide, narrow).otherGains).toEqual([]);
});

it.each([
  ['Admin.ImportKey', 'k/one', ['lifecycle new']],
  ['Admin.RotateKey', 'k/one', ['lifecycle new']],
  ['Admin.ImportKey', 'other', []],
  ['Admin.ActivateKeyVersion', 'k/one', []],
])(
  'flags a new approval rule for %s on %s as possibly widening access only if it lowers the approvals set by a CreateKey rule',
  (method, key, gains) => {
    const of = (approvals) => ({ approvals, of: 'g', within: '1h' });
    const old = { id: 'old', ...guardingOnly('Admin.CreateKey'), keys: ['k/*'], quorum: of(2) };
    const added = { id: 'new', ...guardingOnly(method), keys: [key], quorum: of(1) };
    expect(diff({ lifecycle: [old] }, { lifecycle: [old, added] }).otherGains).toEqual(gains);
  },
);

it.each([
  ['gains', {}, { when: 'claims.box.pcr0 == "a"' }],
  ['gains', {}, { statements: [{ issuer: 'build', subject: 'claims.box.image' }] }],
  ['gains', { strength: 'hardware-signed' }, {}],
  ['gains', { issuer: ['box'] }, {}],
  ['gains', { has: ['tpm'] }, {}],
  ['conditions', { max_age: '5m' }, { when: 'request.bytes < 9' }],
])(
  'classifies the access change as `%s` if a rule that forbids bearer tokens adds the evidence settings %j and the fields %j',
  (change, evidence, terms) => {
    const after = rule({ evidence: { bearer: false, ...evidence }, ...terms });
    expect(diff(rule({ evidence: { bearer: false } }), after).access).toMatchObject([{ change }]);
  },
);

it('adding a certificate profile that no rule allows changes no access', () => {
  const named = rule({ operations: ['sign-certificate'], certificate: { profiles: ['web'] } });
  expect(
    diff({ ...profile(), ...named }, { ...profile({}, { ...WEB, id: 'more' }), ...named }).access,
  ).toEqual([]);
});

it.each([
  ['a changed quorum', quorum({ within: '2h' }), ['r']],
  ['a removed rule', { rules: [] }, ['r']],
  ['a changed group', { ...quorum(), groups: { g: ['ann'] } }, ['r']],
  ['a deny rule for the key', quorum({}, { ...DENY, operations: ['verify'] }), ['r']],
  [
    'typed signing with the key',
    quorum({}, { ...RULE, id: 't', keys: ['k/one'], operations: ['sign-jwt'] }),
    ['r'],
  ],
  ['a deny rule for another key', quorum({}, { ...DENY, keys: ['other'] }), []],
  ['a description', { rules: [{ ...quorum().rules[0], description: 'new' }] }, []],
])('the diff reports whether %s invalidates open approval requests', (_what, after, voids) => {
  const result = diff(quorum(), after);
  expect(result.voids).toEqual(voids);
  expect(diffLines(result).join().includes('voids')).toBe(voids.length > 0);
});

it('splitting the windows of a deny rule between two rules is no gain', () => {
  const on = (id, days) => ({ ...DENY, id, windows: [{ zone: 'UTC', days }] });
  const { access } = diff(rule({}, on('d', 'sat,sun')), rule({}, on('e', 'sat'), on('f', 'sun')));
  expect(access.filter(({ change }) => change === 'gains')).toEqual([]);
});

const BOTH = { extKeyUsage: ['serverAuth', 'clientAuth'] };
const CLIENT = { extKeyUsage: ['clientAuth'] };
const ANY_CN = { subject: { CN: '*' } };

it.each([
  ['extKeyUsage', { ...ANY_CN, ...BOTH }, { ...ANY_CN, ...CLIENT }],
  ['extKeyUsage', ANY_CN, { ...ANY_CN, ...CLIENT }],
  ['extKeyUsage', { ...ANY_CN, extKeyUsage: ['1.3.6.1.5.5.7.3.1', 'clientAuth'] }, { ...ANY_CN, ...CLIENT }],
  ['names.dns', ANY_CN, { ...ANY_CN, names: {} }],
  ['keyUsage', { keyUsage: ['digitalSignature', 'keyEncipherment'] }, {}],
  ['keyUsage', { keyUsage: ['digitalSignature', 'keyAgreement'] }, {}],
  ['ca', { keyUsage: ['digitalSignature', 'keyCertSign'], ca: {} }, {}],
])('a narrower `%s` is a gain if it lifts a check of the request: %j', (field, before, after) => {
  expect(diff(profile(before), profile(after)).access).toMatchObject([
    { change: 'gains', widenedBy: [`profiles.web.${field}`] },
  ]);
});

it.each([
  [BOTH, CLIENT],
  [
    { ...ANY_CN, ...BOTH },
    { ...ANY_CN, extKeyUsage: ['serverAuth'] },
  ],
])('dropping a purpose from %j is no gain, because no common name is freed', (before, after) => {
  expect(diff(profile(before), profile(after)).access).toMatchObject([{ change: 'conditions' }]);
});

it.each([
  [
    'readByCondition.web',
    rule({
      operations: ['sign-certificate'],
      certificate: { profiles: ['web'] },
      when: 'size(request.x509.extKeyUsage) == 1',
    }),
  ],
  [
    'deny rule d',
    rule(
      { operations: ['sign-certificate'], certificate: { profiles: ['web'] } },
      { ...DENY, operations: ['sign-certificate'], when: '"serverAuth" in request.x509.extKeyUsage' },
    ),
  ],
])('a narrower profile is a gain by %s if a condition reads the changed setting', (term, rules) => {
  const { access } = diff({ ...profile(BOTH), ...rules }, { ...profile(CLIENT), ...rules });
  expect(access).toMatchObject([{ change: 'gains', widenedBy: [term] }]);
});
