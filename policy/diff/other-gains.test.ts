// @module-tag heavy

import { expect, it } from 'vitest';
import { guardingOnly } from '../../test/fakes/policy/lifecycle-methods.ts';
import { ruleOf, withTenants } from '../../test/fakes/policy/tenant-policy.ts';
import { readPolicyText } from '../load/policy-text.ts';
import { newlyCombinedRules } from './combined-rules.ts';
import { diffPolicyTexts } from './diff.ts';
import { fields, irrelevant, widenings } from './direction.ts';
import { diffLines } from './format-diff.ts';
import { otherGains, widerKeySettings } from './other-gains.ts';
import { isWithinOneTenant } from './tenant-diff.ts';

const X = ['11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo', '8cX41WaGXcaVRbp4OU-ue2sWEOvCxRPfvsVB1ZDwVlg'];
const [ann, bob] = ['ann', 'bob'].map((id, i) => ({
  id,
  spiffeId: 'none',
  keys: [{ method: 'jws', publicKey: JSON.stringify({ kty: 'OKP', crv: 'Ed25519', x: X[i] }) }],
}));
const ids = (path) => [`spiffe://example.org/${path}`];
const votes = (more = {}) => ({ approvals: 1, of: 'g', within: '1h', ...more });
const entry = (settings = {}) => ({ keys: [{ id: 'e', keys: ['k/*'], owner: 'team', ...settings }] });

function text(sections) {
  const document = { version: 1, approvers: [ann, bob], groups: { g: ['ann', 'bob'] }, ...sections };
  const files = sections.tenants ? '\n--- # tenant t\n' : '';
  // A stored policy may have rules that overlap without `alternatives`.
  const read = readPolicyText(Buffer.from(JSON.stringify(document) + files), { isInForce: true });
  expect(read.loaded.issues).toEqual([]);
  return read;
}
const gains = (before, after) => otherGains(text(before), text(after)).found;
const weaker = (before, after) => widerKeySettings(text(entry(before)), text(entry(after)), 'k/one');

it.each([
  ['publish', {}, { publish: { as: 'p' } }],
  ['publish.maxAge', { publish: { as: 'p' } }, { publish: { as: 'p', maxAge: '1h' } }],
  ['rotation.every', { rotation: { every: '30d' } }, { rotation: { every: '90d' } }],
  ['rotation.every', { rotation: { every: '30d', windows: [{ zone: 'UTC' }] } }, {}],
  ['rotation.afterUses', { rotation: { afterUses: 5 } }, {}],
  ['rotation.keep', { rotation: { keep: '1d' } }, { rotation: { keep: '2d' } }],
  ['rotation.overlap', { rotation: { overlap: '1d' } }, { rotation: { overlap: '2d' } }],
  ['rotation.waitLimit', {}, { rotation: { waitLimit: '2d' } }],
  ['rotation.lookback', {}, { rotation: { lookback: '8d' } }],
  ['rotation.spread', {}, { rotation: { spread: true } }],
  ['rotation.needs', { rotation: { needs: 'certificate' } }, {}],
  [
    'rotation.confirmedBy',
    { rotation: { needs: 'certificate' } },
    { rotation: { needs: 'certificate', confirmedBy: ids('ci') } },
  ],
  ['retire.after', { retire: { after: '1d' } }, {}],
  ['retire.after', { retire: { after: '1d' } }, { retire: { after: '2d' } }],
  ['residency', { residency: 'eu' }, {}],
  ['destroyAfter', {}, { destroyAfter: '1d' }],
  ['destroyAfter', { destroyAfter: '90d' }, {}],
  ['anyDigest', {}, { anyDigest: true }],
  ['maxDecryptions', { maxDecryptions: 3 }, {}],
  ['canary', { canary: true }, {}],
])('the key setting %s is weaker from %j to %j, but not in reverse', (path, strict, lax) => {
  expect(weaker(strict, lax)).toEqual([path]);
  expect(gains(entry(strict), entry(lax))).toEqual(['key e']);
  expect(gains(entry(lax), entry(strict))).toEqual([]);
});

it.each([
  ['retire.destroy', { retire: { after: '1d' } }, { retire: { after: '1d', destroy: true } }],
  ['retire.after', { retire: { after: '1d', destroy: true } }, { retire: { after: '2d', destroy: true } }],
  ['rotation.keep', {}, { rotation: { keep: '1d' } }],
  ['rotation.afterLimit', {}, { rotation: { afterLimit: 'activate' } }],
  ['residency', { residency: 'eu' }, { residency: 'us' }],
  ['decryptionEpoch', { maxDecryptions: 3 }, { maxDecryptions: 3, decryptionEpoch: 2 }],
])('a change to %s in no known direction counts both ways', (path, one, other) => {
  expect(weaker(one, other)).toEqual([path]);
  expect(weaker(other, one)).toEqual([path]);
});

it('a field that the table lacks counts as widening', () => {
  expect(widenings(fields({ known: irrelevant }), {}, { known: 1, constructor: 1 })).toEqual(['constructor']);
});

it('a calendar that delays a rotation weakens the key entry', () => {
  const closed = (dates) => ({
    ...entry({ rotation: { every: '30d', windows: [{ zone: 'UTC', except: ['c'] }] } }),
    calendars: { c: [dates] },
  });
  expect(gains(closed('12-24'), closed('2027-01-01..2027-12-01'))).toEqual(['key e']);
});

it('renaming a key entry or writing out a default grants nothing', () => {
  expect(gains(entry({ canary: true }), entry({ canary: true, id: 'f', destroyAfter: '720h' }))).toEqual([]);
});

const governed = { governance: votes() };
const lifecycle = (more = {}) => ({
  lifecycle: [{ id: 'l', ...guardingOnly('Admin.CreateKey'), quorum: votes(), ...more }],
});
const role = (scope, path = 'people/a') => ({
  roles: [{ id: 'r', members: ids(path), allow: { methods: ['Audit.Query'], scope } }],
});
const tenant = (path) => ({ tenants: [{ id: 't', owners: ids('people/a'), workloads: ids(path) }] });

it.each([
  ['key e', entry({ canary: true }), entry({ canary: true, keys: ['k/one'] })],
  ['key e', entry({ destroyAfter: '1d', keys: ['k/one'] }), entry({ destroyAfter: '1d' })],
  ['governance', governed, {}],
  ['governance', { governance: votes({ approvals: 2 }) }, governed],
  ['governance', { governance: votes({ methods: ['jws'] }) }, governed],
  ['group g', { ...governed, groups: { g: ['ann'] } }, governed],
  ['approver ann', { ...governed, approvers: [{ ...ann, alsoRequestsAs: ids('ann') }, bob] }, governed],
  ['lifecycle l', lifecycle(), {}],
  ['lifecycle l', lifecycle(), lifecycle({ keys: ['k/*'] })],
  ['lifecycle l', lifecycle({ ...guardingOnly('Admin.CreateKey', 'Admin.ActivateKeyVersion') }), lifecycle()],
  ['lifecycle l', lifecycle(), lifecycle({ quorum: votes({ within: '1d' }) })],
  ['role r', role({ keys: ['k/one'] }), role({ keys: ['k/*'] })],
  ['role r', role({ keys: ['k/one'] }), role(undefined)],
  ['role r', role(undefined), role(undefined, 'people/*')],
  ['tenant t', tenant('w/a'), tenant('w/*')],
  ['clock', {}, { clock: { maxDoubt: '2s' } }],
])('loosening %s is a gain, and tightening it is not (%#)', (item, strict, lax) => {
  expect(gains(strict, lax)).toEqual([item]);
  expect(gains(lax, strict)).toEqual([]);
});

const rule = (id, quorum, more = {}) => ({
  id,
  workloads: ids(id),
  keys: ['k'],
  operations: ['sign'],
  quorum: votes(quorum),
  ...more,
});

it('a stricter quorum is a gain if one approval can then meet the rules of an actor and of a subject', () => {
  const beside = (other) =>
    [{}, { approvals: 2 }].map((quorum) => ({ rules: [rule('actor', quorum), other] }));
  expect(gains(...beside(rule('subject', { approvals: 2 })))).toEqual(['rule actor']);
  expect(gains(...beside(rule('subject', { approvals: 2 }, { keys: ['other'] })))).toEqual([]);
  expect(gains(...beside(rule('urgent', { emergency: true }, { workloads: ids('actor') })))).toEqual([]);
});

it('a stricter quorum is a gain if delegated requests then fall to a laxer pair of rules', () => {
  const lax = rule('z', {}, { workloads: ids('*') });
  const within = (time) => ({
    rules: [rule('actor', { approvals: 2, within: time }), rule('subject', { approvals: 2 }), lax],
  });
  expect(gains(within('1h'), within('5m'))).toEqual(['rule actor']);
});

it('a stricter quorum is a gain if delegated requests then bypass its rule', () => {
  const anywhere = rule('z', {}, { workloads: ids('*'), 'other-regions': ['*'] });
  const pair = [1, 2].map((approvals) => ({ rules: [rule('subject', { approvals }), anywhere] }));
  expect(gains(...pair)).toEqual(['rule subject']);
});

it('a changed quorum rule that the bound leaves unexamined counts as a gain', () => {
  const pair = [1, 2].map((approvals) => text({ rules: [rule('a', { approvals }), rule('b', {})] }));
  expect(newlyCombinedRules(...pair)).toEqual({ found: [], isCut: false });
  expect(newlyCombinedRules(...pair, 0)).toEqual({ found: ['a'], isCut: true });
});

it('the diff starts with "incomplete" if only the search for two-rule gains reaches its bound', () => {
  const keys = (i) => [...'abcdefgh'].map((name) => `${name}${i}/*`);
  const pair = ['1h', '5m'].map((within) =>
    text({ rules: Array.from({ length: 100 }, (_, i) => rule(`r${i}`, { within }, { keys: keys(i) })) }),
  );
  const { diff } = diffPolicyTexts(...pair, Number.POSITIVE_INFINITY);
  expect(diffLines(diff)[0]).toMatch(/^incomplete/);
});

it.each([
  ['rule shop.other', true],
  ['rule bank.other', false],
  ['rule shared', false],
  ['lifecycle shared', false],
  ['governance', false],
])('a tenant may read a diff with a gain by %s: %s', (item, isOwn) => {
  const [before, after] = [[], [ruleOf('shop')]].map((rules) =>
    readPolicyText(Buffer.from(withTenants({ shop: { rules } }))),
  );
  const { diff } = diffPolicyTexts(before, after);
  expect(isWithinOneTenant(before, after, { ...diff, otherGains: [item] })).toBe(isOwn);
});

it('a new limit is a gain if it charges raw migrations to a rule with other regions', () => {
  const read = { id: 'read', workloads: ids('w'), keys: ['k'], operations: ['decrypt-raw'] };
  const write = { ...read, id: 'write', operations: ['re-encrypt'], 'other-regions': ['us'] };
  const limited = { ...write, limits: [{ max: 5, per: '1h', by: 'key' }] };
  expect(gains({ rules: [read, write] }, { rules: [read, limited] })).toEqual(['rule write']);
  expect(gains({ rules: [write] }, { rules: [limited] })).toEqual([]);
  expect(gains({ rules: [read, write] }, { rules: [write, read] })).toEqual([]);
});

it('merging the quorum rules for both halves of a raw migration is a gain', () => {
  const allowing = (id, ...operations) => rule(id, { covers: 'rule' }, { workloads: ids('w'), operations });
  const apart = { rules: [allowing('a', 'decrypt-raw'), allowing('b', 're-encrypt')] };
  const merged = { rules: [allowing('a', 'decrypt-raw', 're-encrypt')] };
  expect(gains(apart, merged)).toEqual(['rule a']);
  expect(gains(merged, apart)).toEqual([]);
});
