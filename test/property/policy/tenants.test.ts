// @module-tag heavy

import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { OPERATIONS } from '../../../policy/operations.ts';
import { ROLE_METHODS } from '../../../policy/schema/vocabulary.ts';
import { isProfileFor } from '../../../policy/tenant.ts';
import { ANNA, BEN, CLEO, DAN, load, NOW, person } from '../../fakes/approvals/quorum-policy.ts';
import { guardingOnly } from '../../fakes/policy/lifecycle-methods.ts';
import { id, profileOf, ruleOf, withTenants } from '../../fakes/policy/tenant-policy.ts';

/** Any policy file of the tenant `shop` must either be rejected or leave every decision outside `shop/` unchanged. */

const quorum = (of: string) => ({ approvals: 1, of, within: '1h' });
const LIMITS = [{ max: 5, per: '1m', by: 'rule' }];

/** Builds the policy section of the platform or `bank`, under its own names. */
const part = (name: string, dot: string, key: string) => ({
  approvers: [person(`${dot}anna`, key, { spiffeId: id(`people/${name}/anna`) })],
  groups: { [`${dot}all`]: [`${dot}anna`] },
  calendars: { [`${dot}days`]: ['12-25'] },
  certificateProfiles: [profileOf(`${dot}ca`)],
  keys: [{ id: `${dot}terms`, keys: [`${name}/k`], publish: { as: name } }],
  lifecycle: [
    {
      id: `${dot}life`,
      ...guardingOnly('Admin.CreateKey'),
      keys: [`${name}/*`],
      quorum: quorum(`${dot}all`),
    },
  ],
  rules: [
    ruleOf(name, {
      id: `${dot}signs`,
      workloads: [id('shared/*')],
      limits: LIMITS,
      windows: [{ zone: 'UTC', except: [`${dot}days`] }],
    }),
    ruleOf(name, {
      id: `${dot}issues`,
      keys: [`${name}/ca`],
      operations: ['sign-certificate'],
      certificate: { profiles: [`${dot}ca`] },
      quorum: quorum(`${dot}all`),
    }),
    ...(dot === '' ? [{ id: 'random', workloads: [id('shared/*')], operations: ['random'] }] : []),
  ],
});
const OTHERS = { platform: part('own', '', ANNA), bank: part('bank', 'bank.', BEN) };

const WORKLOADS = [
  'shop/api',
  'bank/api',
  'own/api',
  'shared/a',
  'owner/shop',
  'owner/bank',
  'people/bank/anna',
].map(id);
const KEYS = ['bank/k', 'bank/ca', 'own/k', 'own/ca', 'shopping/k', 'k', '', 'shop//k'];
const CIRCUMSTANCES = {
  now: NOW,
  clockDoubtMs: 0,
  bytes: 1,
  content: 'message',
  version: 0,
  peerAddress: '',
  evidence: ['x509-svid'],
} as const;

function outside(policy: PolicySet): string {
  const isOthers = (name: string): boolean => !name.startsWith('shop.');
  const ofKey = (key: string) => [
    policy.takesRawSigning(key),
    policy.keyTerms(key),
    policy.ownership.ownerOfKey(key),
    policy.certificateProfiles.filter((profile) => key !== 'shop//k' && isProfileFor(profile, key)),
    ['Admin.CreateKey', 'Admin.RotateKey'].map((method) => policy.lifecycleQuorum(method, key)),
    WORKLOADS.map((spiffeId) => [
      OPERATIONS.map((operation) =>
        policy.decide({
          spiffeId,
          key,
          operation,
          algorithm: operation === 'random' ? '' : 'ES256',
          decisionInputs: CIRCUMSTANCES,
        }),
      ),
      policy.usableOperations(spiffeId, key),
    ]),
  ];
  return JSON.stringify([
    KEYS.map(ofKey),
    WORKLOADS.map((spiffeId) => [
      policy.weight(spiffeId),
      ROLE_METHODS.map((method) => policy.decideMethod({ spiffeId, method }).rule),
      [...policy.approvers.values()].filter((approver) => approver.spiffeId === spiffeId),
    ]),
    // The policy bindings of existing approvals.
    ['own', 'bank'].map((name) =>
      ['issues', 'life', 'bank.issues', 'bank.life'].map((rule) =>
        policy.authorityOf(rule, id(`${name}/api`), `${name}/ca`),
      ),
    ),
    ['all', 'bank.all'].map((group) =>
      [...policy.groupMembers(group)].map((one) => policy.approvers.get(one)),
    ),
    policy.quorums.filter(({ rule }) => isOthers(rule)),
    policy.publications.filter(({ as }) => !/^shop($|--)/.test(as)),
    [...policy.allowRules.keys()].filter(isOthers),
    [policy.governance, policy.maxClockDoubtMs],
  ]);
}

/** Mostly picks permitted values, so that a file often has exactly one violation. */
const mostly = <const T>(own: readonly T[], foreign: readonly T[]): fc.Arbitrary<T> =>
  fc.oneof(
    { weight: 14, arbitrary: fc.constantFrom(...own) },
    { weight: 1, arbitrary: fc.constantFrom(...foreign) },
  );
const name = (own: string) => mostly([`shop.${own}`], [own, `bank.${own}`, `shopping.${own}`]);
const keys = mostly<string[] | undefined>(
  [['shop/k'], ['shop/**'], ['shop'], ['shop/*/k', 'shop/ca']],
  [['**'], ['*/k'], ['shop/k', 'bank/k'], ['shopping/k'], ['own/ca'], undefined],
);
const list = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 1 });
const rule = (own: string) =>
  fc
    .tuple(
      fc.record({
        id: name(own),
        keys,
        workloads: mostly([[id('shop/api')], [id('shared/*')]], [[id('bank/api')], [id('**')]]),
      }),
      fc.oneof(
        mostly<object>(
          [
            { operations: ['sign'], limits: LIMITS },
            { operations: ['sign', 'sign-certificate'], effect: 'deny' },
            { operations: ['sign-jwt'], guards: [{ unique: 'request.jwt.sub' }] },
            { operations: ['sign-certificate'], certificate: { profiles: ['shop.ca'] } },
          ],
          [
            { operations: ['random'], keys: undefined },
            { operations: ['random'], keys: undefined, effect: 'deny' },
          ],
        ),
        name('all').map((group) => ({ operations: ['sign'], quorum: quorum(group) })),
      ),
    )
    .map(([about, what]) => ({ ...about, ...what }));
const shopFile = fc
  .record({
    approvers: fc
      .tuple(
        name('anna'),
        mostly([CLEO, DAN], [BEN]),
        mostly([id('people/shop/a')], [id('bank/api'), id('people/bank/anna')]),
      )
      .map(([own, key, spiffeId]) => [person(own, key, { spiffeId })]),
    groups: fc.tuple(name('all'), name('anna')).map(([group, member]) => ({ [group]: [member] })),
    calendars: name('days').map((days) => ({ [days]: ['11-23'] })),
    certificateProfiles: list(name('ca').map((own) => profileOf(own))),
    keys: list(
      fc.record({
        id: name('terms'),
        keys,
        publish: mostly<object>([{ as: 'shop' }, { as: 'shop--a' }], [{ as: 'bank--a' }]),
      }),
    ),
    lifecycle: list(
      fc.record({
        id: name('life'),
        keys,
        methods: fc.constant(['Admin.RotateKey']),
        'except-methods': fc.constant(guardingOnly('Admin.RotateKey')['except-methods']),
        quorum: name('all').map(quorum),
      }),
    ),
    rules: fc.tuple(rule('signs'), rule('issues')),
    more: mostly<object>(
      [{}],
      [
        { weights: [{ workloads: [id('bank/api')], weight: 1 }] },
        { roles: [{ id: 'shop.r', members: [id('owner/shop')], allow: { methods: ['Admin.*'] } }] },
        { governance: quorum('shop.all') },
        { clock: { maxDoubt: '5m' } },
      ],
    ),
  })
  .map(({ more, ...parts }) => ({ ...parts, ...more }));

it("no tenant's file changes a decision outside its prefix", async () => {
  const without = outside(compileLoadedPolicy(load(withTenants(OTHERS)), 'h'));
  let taken = 0;
  await fc.assert(
    fc.property(shopFile, (shop) => {
      const loaded = load(withTenants({ ...OTHERS, shop }));
      if (loaded.issues.length > 0) return;
      taken++;
      expect(outside(compileLoadedPolicy(loaded, 'h'))).toBe(without);
    }),
    { numRuns: 600 },
  );
  // About a quarter of the files are accepted.
  expect(taken).toBeGreaterThan(50);
});
