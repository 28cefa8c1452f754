// @module-tag heavy

import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { readPolicyText } from '../../../../policy/load/policy-text.ts';
import { policySchema } from '../../../../policy/schema/schema.ts';
import {
  ANNA,
  DAN,
  file,
  GROUPS,
  PEOPLE,
  person,
  QUORUM,
  RULE,
  SETTLE,
  sshLine,
} from '../../../../test/fakes/approvals/quorum-policy.ts';
import { policyDrift } from './policy-drift.ts';

const [KEY] = RULE.keys;
const id = (name) => `spiffe://example.org/${name}`;
const pem = (body) => `-----BEGIN CERTIFICATE-----\n${body}\n-----END CERTIFICATE-----\n`;
const LIMIT = { max: 10, per: '1h', by: 'rule' };
const WINDOW = { zone: 'UTC', from: '09:00', to: '17:00' };
const BASE = {
  approvers: [...PEOPLE, person('dan', DAN)],
  groups: { ...GROUPS, all: ['anna', 'ben', 'cleo', 'dan'] },
  calendars: { holidays: ['12-25'] },
  keys: [{ id: 'entry', keys: [KEY], owner: 'treasury' }],
  rules: [RULE],
};

/** Sets values by dotted path. A step into a list means its first item. */
function policyWith(...settings) {
  const policy = structuredClone(BASE);
  for (const [path, value] of settings.flatMap(Object.entries)) {
    const steps = path.split('.');
    let parent = policy;
    for (const step of steps.slice(0, -1)) {
      parent[step] ??= {};
      parent = Array.isArray(parent[step]) ? parent[step][0] : parent[step];
    }
    parent[steps.at(-1)] = structuredClone(value);
  }
  return policy;
}

function side(policy, keys = [KEY, 'other/key']) {
  const files = (policy.tenants ?? []).map((tenant) => Buffer.from(`--- # tenant ${tenant.id}\n`));
  const text = readPolicyText(Buffer.concat([file(policy), ...files]), { isInForce: true });
  expect(text.loaded.issues.map(({ message }) => message)).toEqual([]);
  return { policy: text, keys };
}
const failures = (...sides) => policyDrift(...sides).filter(({ result }) => result === 'fail');

/** A case is a strong value, a weak value, and the other settings that it needs. */
const under = (prefix, needs, cases) =>
  Object.entries(cases).map(([name, [strong, weak, more]]) => ({
    path: `${prefix}.${name}`,
    strong,
    weak,
    needs: { ...needs, ...more },
  }));
const doing = (operation, more = {}) => ({ 'rules.operations': [operation], ...more });
const LIST = [['a'], ['a', 'b']];
const TIME = ['1h', '2h'];
const FLAG = [false, true];
const IDS = [[id('human/a')], [id('human/*')]];
const KEYS = [[KEY], [KEY, 'other/key']];
const each = (names, values) => Object.fromEntries(names.split(' ').map((name) => [name, values]));
const QUORUMS = {
  approvals: [2, 1],
  of: ['treasury', 'all'],
  within: TIME,
  wait: ['5m', '1m'],
  methods: [['jws'], undefined],
};
const TEAMS = {
  all: [
    { approvals: 1, of: 'treasury' },
    { approvals: 1, of: 'leads' },
  ],
  within: '1h',
};
const TEAM_GROUPS = { 'groups.leads': ['dan'], 'groups.head': ['anna'] };
const SEATS = { approvals: [2, 1], of: ['head', 'treasury'] };
const limitCases = (prefix) => ({
  max: [10, 11],
  per: ['1h', '1s'],
  by: ['rule', 'workload'],
  unit: ['bytes', 'calls'],
  epoch: [1, 2],
  burst: [1, 5],
  // Another zone has a fresh counter.
  zone: ['UTC', 'Asia/Tokyo', { [`${prefix}.per`]: 'month' }],
});
const WINDOWS = {
  days: ['mon-fri', 'mon-sun'],
  from: ['09:00', '08:00'],
  to: ['17:00', '18:00'],
  zone: ['UTC', 'Asia/Tokyo'],
  dates: [['12-24'], undefined],
  except: [['holidays'], undefined],
};
const GUESSES = doing('decrypt', { 'rules.limits': [LIMIT], 'keys.maxDecryptions': 10 });
const ACTOR = { 'approvers.alsoActsAs': [{ issuer: 'ci', claim: 'actor', value: '1' }] };
const PROFILE = {
  id: 'web',
  issuer: pem('AAAA'),
  names: { dns: ['a.example.org'] },
  validity: { max: '1d' },
  keyUsage: ['digitalSignature'],
};
const ISSUING = doing('sign-certificate', {
  certificateProfiles: [PROFILE, { ...PROFILE, id: 'mail' }],
  'rules.certificate': { profiles: ['web'] },
});
const DRY_RUN = { 'rules.mode': 'observe', 'rules.until': '2026-11-24T00:00:00Z', 'rules.windows': [WINDOW] };

const CASES = [
  under(
    'roles',
    { roles: [{ id: 'audit', members: IDS[0], allow: { methods: ['Audit.Query'] } }] },
    {
      members: IDS,
      'allow.methods': [['Audit.Query'], ['Audit.*']],
      'allow.scope.trustDomains': [['example.org'], ['example.org', 'example.com']],
      'allow.scope.workloads': IDS,
      'allow.scope.keys': KEYS,
    },
  ),
  under(
    'tenants',
    { tenants: [{ id: 'team', owners: [id('owner')], workloads: [id('team/*')] }] },
    {
      prefix: ['team', 'other'],
      ...each('owners workloads approvers', IDS),
      ...each('limits.sessions limits.rate limits.keys', [5, 50]),
    },
  ),
  // Approvers and groups matter to each kind of quorum.
  ...[{ governance: QUORUM }, { 'rules.quorum': QUORUM }].flatMap((needs) => [
    under('approvers', needs, {
      'keys.publicKey': [ANNA, DAN, { approvers: PEOPLE, groups: GROUPS }],
      spiffeId: [id('human/anna'), undefined],
      alsoRequestsAs: [IDS[0], undefined],
      ...each('alsoActsAs.issuer alsoActsAs.claim alsoActsAs.value', ['a', 'b', ACTOR]),
    }),
    {
      path: 'approvers.keys.method',
      strong: 'jws',
      weak: 'sshsig',
      needs,
      along: { 'approvers.keys.publicKey': sshLine(ANNA) },
    },
    { path: 'groups', strong: GROUPS, weak: { treasury: BASE.groups.all }, needs },
  ]),
  under('governance', { governance: QUORUM }, QUORUMS),
  under('governance.all', { ...TEAM_GROUPS, governance: TEAMS }, SEATS),
  under(
    'lifecycle.quorum.all',
    { ...TEAM_GROUPS, lifecycle: [{ id: 'life', methods: ['Admin.DestroyKeyVersion'], quorum: TEAMS }] },
    SEATS,
  ),
  ...Object.entries({ any: TEAMS.all, 'any.all': [{ all: TEAMS.all }] }).flatMap(([path, any]) => {
    const quorum = { any, within: '1h' };
    const lifecycle = [{ id: 'life', methods: ['Admin.DestroyKeyVersion'], quorum }];
    return [
      under(`governance.${path}`, { ...TEAM_GROUPS, governance: quorum }, SEATS),
      under(`lifecycle.quorum.${path}`, { ...TEAM_GROUPS, lifecycle }, SEATS),
      under(`rules.quorum.${path}`, { ...TEAM_GROUPS, 'rules.quorum': quorum }, SEATS),
    ];
  }),
  under('rules.quorum.all', { ...TEAM_GROUPS, 'rules.quorum': TEAMS }, SEATS),
  ...[{ lifecycle: [{ id: 'life', methods: ['Admin.DestroyKeyVersion'], quorum: QUORUM }] }].flatMap(
    (needs) => [
      under('lifecycle.quorum', needs, QUORUMS),
      under('lifecycle', needs, {
        methods: [['Admin.DestroyKeyVersion', 'Admin.CreateKey'], ['Admin.CreateKey']],
        keys: [undefined, [KEY]],
      }),
    ],
  ),
  under(
    'keys',
    {},
    {
      keys: [[KEY], ['unused/key'], { 'keys.residency': 'eu' }],
      'publish.as': ['a', 'b'],
      'publish.maxAge': [...TIME, { 'keys.publish.as': 'a' }],
      'retire.after': TIME,
      'retire.destroy': [...FLAG, { 'keys.retire.after': '1d' }],
      residency: ['eu', undefined],
      destroyAfter: ['90d', '1d'],
      anyDigest: FLAG,
      maxDecryptions: [10, 1000, GUESSES],
      decryptionEpoch: [1, 2, GUESSES],
      canary: [true, undefined],
    },
  ),
  under(
    'keys.rotation',
    { 'keys.rotation.every': '30d' },
    {
      every: ['30d', '300d'],
      afterUses: [1000, 1_000_000],
      ...each('keep overlap waitLimit lookback', TIME),
      spread: FLAG,
      afterLimit: ['stop', 'activate'],
      needs: ['certificate', undefined],
      confirmedBy: [...IDS, { 'keys.rotation.needs': 'certificate' }],
    },
  ),
  {
    path: 'calendars',
    strong: { holidays: ['12-25', '12-26'] },
    weak: BASE.calendars,
    needs: { 'rules.windows': [{ ...WINDOW, except: ['holidays'] }] },
  },
  // A narrower window delays the rotation.
  under('keys.rotation.windows', { 'keys.rotation': { every: '30d', windows: [WINDOW] } }, WINDOWS).map(
    (one) => ({ ...one, strong: one.weak, weak: one.strong }),
  ),
  under('clock', {}, { maxDoubt: ['1s', '1m'] }),
  under(
    'weights',
    { weights: [{ workloads: [SETTLE], weight: 200 }] },
    { workloads: IDS, weight: [1, 1000] },
  ),
  under('certificateProfiles', ISSUING, {
    issuer: [pem('AAAA'), pem('BBBB')],
    ...each('subject.C subject.ST subject.L subject.O subject.OU subject.CN subject.serialNumber', [
      'DE',
      '*',
    ]),
    'names.dns': [['*.example.org'], ['**.example.org']],
    'names.uri': IDS,
    'names.email': [['a@example.org'], ['*@example.org']],
    'names.ip': [['10.0.0.0/24'], ['10.0.0.0/8']],
    wildcards: FLAG,
    'validity.max': TIME,
    'validity.backdate': ['1m', '1h'],
    keyUsage: [['digitalSignature'], ['digitalSignature', 'keyEncipherment']],
    extKeyUsage: [['serverAuth'], undefined],
    'ca.pathLength': [0, 1, { 'certificateProfiles.keyUsage': ['keyCertSign'] }],
    'crl.validity': TIME,
    'crl.baseUrl': ['http://pki.example.org', undefined],
    possession: ['csr', 'none'],
    mlDsaIssuer: [false, true],
    mlDsaSubjects: [false, true],
  }),
  under(
    'rules',
    {},
    {
      id: ['spent', 'fresh', { 'rules.limits': [LIMIT] }],
      effect: ['deny', 'allow'],
      workloads: IDS,
      keys: KEYS,
      operations: [['encrypt'], ['encrypt', 'decrypt']],
      algorithms: [['ES256'], undefined],
      'not-before': ['2030-01-01T00:00:00Z', '2020-01-01T00:00:00Z'],
      'not-after': ['2030-01-01T00:00:00Z', '2040-01-01T00:00:00Z'],
      networks: [['10.0.0.0/24'], ['10.0.0.0/16']],
      'dormant-after': TIME,
      emergency: [true, undefined],
      'except-emergency': [
        undefined,
        true,
        {
          rules: [
            { ...RULE, id: 'hold', effect: 'deny' },
            { ...RULE, emergency: true },
          ],
        },
      ],
      alternatives: [
        undefined,
        ['other'],
        {
          rules: [
            { ...RULE, windows: [WINDOW] },
            { ...RULE, id: 'other', keys: ['other/k'] },
          ],
        },
      ],
      freshness: ['1s', '1m'],
      'other-regions': [['eu'], ['*']],
      when: ['request.encryption.customer == "acme"', undefined, doing('decrypt')],
      proof: ['required', undefined],
      subjects: IDS,
      until: ['2026-11-24T00:00:00Z', '2026-11-25T00:00:00Z', DRY_RUN],
    },
  ),
  {
    path: 'rules.mode',
    strong: 'enforce',
    weak: 'observe',
    needs: { 'rules.windows': [WINDOW] },
    along: DRY_RUN,
  },
  under('rules.windows', { 'rules.windows': [WINDOW] }, WINDOWS),
  under(
    'rules.evidence',
    { 'rules.evidence.max_age': '1h' },
    {
      has: [['x509-svid'], undefined],
      issuer: LIST,
      strength: ['hardware-signed', 'observed'],
      max_age: TIME,
      bearer: [false, undefined],
    },
  ),
  under(
    'rules.statements',
    { 'rules.statements': [{ issuer: 'a', subject: 'request.digest' }] },
    {
      issuer: ['a', 'b'],
      subject: ['request.digest', '"sha256:00"'],
      max_age: TIME,
    },
  ),
  under(
    'rules.context',
    {},
    { require: [['tool', 'ticket'], ['tool']], ...each('tool artefact reason ticket', LIST) },
  ),
  under('rules.jwt', doing('sign-jwt', { 'rules.jwt.maxLifetime': '1h' }), {
    ...each('issuers subjects audiences types claims', LIST),
    maxLifetime: TIME,
    notBefore: ['now', undefined],
    finishedPayload: FLAG,
  }),
  under('rules.certificate', ISSUING, { profiles: [['web'], ['web', 'mail']], maxLifetime: TIME }),
  under('rules.dsse', doing('sign-dsse'), each('payloadTypes predicateTypes subjects', LIST)),
  under(
    'rules.ssh',
    doing('sign-ssh-certificate', { 'rules.ssh': { principals: ['a'], maxLifetime: '1h' } }),
    {
      ...each('principals keyIds', LIST),
      maxLifetime: TIME,
      types: [undefined, ['user', 'host']],
      extensions: [undefined, ['permit-pty']],
      criticalOptions: [['force-command=ls'], undefined],
    },
  ),
  under('rules.limits', { 'rules.limits': [LIMIT] }, limitCases('rules.limits')),
  under('limits.name', { 'limits.name': LIMIT, 'rules.limits': ['name'] }, limitCases('limits.name')),
  under(
    'rules.guards',
    doing('sign-jwt', { 'rules.guards': [{}] }),
    each('monotonic unique', ['int(request.jwt.claims.height)', 'int(request.jwt.claims.nonce)']),
  ),
  under('rules.guards', doing('sign-jwt', { 'rules.guards': [{ unique: 'request.jwt.n' }] }), {
    epoch: [1, 2],
  }),
  under(
    'rules.quorum',
    { 'rules.quorum': QUORUM },
    {
      ...QUORUMS,
      uses: [1, 2],
      blind: FLAG,
      presence: ['required', 'none'],
      covers: ['act', 'rule'],
      bind: [['ref', 'sha'], ['ref']],
      emergency: [true, false],
    },
  ),
].flat();

/** The settings that are no security control, by reason. */
const IRRELEVANT = {
  'every window slides': ['rules.limits.window', 'limits.name.window'],
  'has one value': ['version'],
  'is free text': [
    'rules.owner',
    'keys.owner',
    ...['roles', 'tenants', 'approvers', 'lifecycle', 'keys', 'rules'].map((part) => `${part}.description`),
  ],
  'only names an item': [
    'approvers.keys.credentialId',
    ...['roles', 'tenants', 'approvers', 'lifecycle', 'keys', 'certificateProfiles'].map(
      (part) => `${part}.id`,
    ),
  ],
  'only declares an intent': ['lifecycle.except-methods', 'rules.except-operations'],
  'only causes warnings': ['keys.publish.verifiers.audience', 'keys.publish.verifiers.algorithms'],
  'a request can override it': ['certificateProfiles.validity.default'],
};

function settingsIn(schema, path = []) {
  if (schema.items) return settingsIn(schema.items, path);
  const mapping = schema.anyOf?.find(({ properties }) => properties);
  if (mapping) return settingsIn(mapping, path);
  if (schema.additionalProperties?.properties)
    return settingsIn(schema.additionalProperties, [...path, 'name']);
  if (!schema.properties) return [path.join('.')];
  return Object.entries(schema.properties).flatMap(([name, one]) => settingsIn(one, [...path, name]));
}
const SETTINGS = settingsIn(z.toJSONSchema(policySchema, { io: 'input' }));
const irrelevant = Object.values(IRRELEVANT).flat();

it('tests each setting of the policy schema, or declares it irrelevant', () => {
  expect([...new Set(CASES.map(({ path }) => path)), ...irrelevant].sort()).toEqual(SETTINGS.toSorted());
});

const service = (n) => ({
  id: `app-${n}`,
  workloads: [id(`app/${n}`)],
  keys: [`app/${n}`],
  operations: ['sign'],
});
const services = fc.uniqueArray(fc.nat(20), { maxLength: 6 });
const withServices = (policy, numbers) => ({ ...policy, rules: [...numbers.map(service), ...policy.rules] });

it.each(CASES)(
  'a weaker $path fails, while workloads with their own keys come and go',
  async ({ path, strong, weak, needs, along = {} }) => {
    const strict = policyWith(needs, { [path]: strong });
    const loose = policyWith(needs, { [path]: weak }, along);
    await fc.assert(
      fc.property(services, services, (old, next) => {
        const before = side(withServices(strict, old));
        expect(failures(before, side(withServices(strict, next)))).toEqual([]);
        expect(failures(before, side(withServices(loose, next)))).not.toEqual([]);
      }),
      { seed: SETTINGS.indexOf(path), numRuns: 1, endOnFailure: true },
    );
  },
);

/** The settings whose cases fail in both directions, by reason. A name also stands for the settings below it. */
const UNORDERED = Object.values({
  'each value allows something that the other does not': `tenants.prefix approvers.keys approvers.spiffeId
    approvers.alsoActsAs keys.keys keys.publish.as keys.retire.destroy keys.rotation.afterLimit weights
    keys.rotation.windows.zone rules.windows.zone certificateProfiles.issuer certificateProfiles.keyUsage
    rules.statements.issuer rules.statements.subject rules.jwt.notBefore rules.quorum.emergency`,
  'other evidence may then meet the rule': 'rules.evidence.has rules.evidence.strength',
  'the change starts new counters': `rules.id rules.guards keys.decryptionEpoch
    rules.limits.per rules.limits.by rules.limits.unit rules.limits.epoch rules.limits.zone
    limits.name.per limits.name.by limits.name.unit limits.name.epoch limits.name.zone`,
  'the diff compares only the text': `governance.of governance.all.of lifecycle.quorum.of lifecycle.quorum.all.of
    governance.any.of governance.any.all.of lifecycle.quorum.any.of lifecycle.quorum.any.all.of
    certificateProfiles.subject certificateProfiles.names.uri certificateProfiles.names.email
    certificateProfiles.names.ip rules.until rules.ssh.criticalOptions`,
}).flatMap((names) => names.split(/\s+/));

it.each(CASES.filter(({ path }) => !UNORDERED.some((name) => `${path}.`.startsWith(`${name}.`))))(
  'a stricter $path passes',
  ({ path, strong, weak, needs, along = {} }) => {
    const loose = side(policyWith(needs, { [path]: weak }, along));
    const rows = policyDrift(loose, side(policyWith(needs, { [path]: strong })));
    expect(rows.filter(({ result }) => result !== 'pass')).toEqual([]);
  },
);

it.each([
  ['request.bytes < 100', 'request.bytes < 50'],
  ['request.bytes < 100', 'request.bytes < 100 && key.name != "x"'],
  ['claims.ci.ref in ["a", "b"]', 'claims.ci.ref == "a"'],
  ['claims.ci.ref == "a" // main', 'claims.ci.ref == "a" && request.bytes < 9'],
])('tells that `%s` holds more often than `%s`, in allow and deny rules', (wide, narrow) => {
  const allowing = (when) => side({ rules: [{ ...RULE, when }] });
  const denying = (when) => side({ rules: [RULE, { ...RULE, id: 'never', effect: 'deny', when }] });
  expect(failures(allowing(wide), allowing(narrow))).toEqual([]);
  expect(failures(allowing(narrow), allowing(wide))).not.toEqual([]);
  expect(failures(denying(narrow), denying(wide))).toEqual([]);
  expect(failures(denying(wide), denying(narrow))).not.toEqual([]);
});

it('fails for a stricter condition that stops reading a source, whose evidence then need not qualify', () => {
  const allowing = (when) => side({ rules: [{ ...RULE, when, evidence: { max_age: '5m' } }] });
  const before = allowing('claims.ci.ref == "a" || claims.box.pcr0 == "b"');
  expect(failures(before, allowing('claims.ci.ref == "a"'))).not.toEqual([]);
});

const limited = (more) => ({ limits: [{ ...LIMIT, ...more }] });

it.each([
  ['workloads', {}, true],
  ['operations', { quorum: { ...QUORUM, covers: 'rule' } }, true],
  ['keys', { limits: ['shared'] }, true],
  ['workloads', limited({ by: 'workload' }), true],
  ['keys', limited({ by: 'workload-and-key', per: '1d' }), true],
  ['workloads', limited({ by: 'rule' }), false],
  ['workloads', limited({ by: 'key' }), false],
  ['keys', limited({ by: 'workload' }), false],
  ['operations', limited({ by: 'workload-and-key' }), false],
  ['workloads', limited({ by: 'workload', per: 'month', zone: 'UTC' }), false],
  ['workloads', { 'dormant-after': '30d' }, false],
  ['workloads', { operations: ['sign-jwt'], guards: [{ unique: 'int(request.jwt.claims.n)' }] }, false],
])('a rule split by %s, with the terms %j, passes: %s', (field, terms, passes) => {
  const selectors = { workloads: [id('a'), id('b')], keys: KEYS[1], operations: ['sign', 'mac'] };
  const whole = { ...RULE, ...selectors, ...terms };
  const parts = whole[field].map((one, i) => ({ ...whole, id: `part-${i}`, [field]: [one] }));
  const sides = [[whole], parts].map((rules) => side({ ...BASE, limits: { shared: LIMIT }, rules }));
  expect(failures(...sides).length === 0).toBe(passes);
});

it('takes neither a renamed rule, nor a part with a higher limit, for a harmless split', () => {
  const whole = { ...RULE, workloads: [id('a'), id('b')], ...limited({ by: 'workload' }) };
  const before = side({ rules: [whole] });
  expect(failures(before, side({ rules: [{ ...whole, id: 'fresh' }] }))).not.toEqual([]);
  const higher = { ...whole, id: 'b', workloads: [id('b')], ...limited({ by: 'workload', max: 11 }) };
  expect(failures(before, side({ rules: [{ ...whole, workloads: [id('a')] }, higher] }))).toHaveLength(1);
});

const MONTHLY = { max: 100, per: 'month', zone: 'UTC', by: 'key' };
const REST = { ...MONTHLY, max: 40 };
const LIFE = { ...LIMIT, per: 'life' };
const GUARDED = { operations: ['sign-jwt'], guards: [{ unique: 'int(request.jwt.claims.n)' }] };

it.each([
  ['is as advised', {}, [{}], true],
  ['has a named limit', { limits: ['month'] }, [{ limits: ['rest'] }], true],
  ['keeps a rate limit', { limits: [MONTHLY, LIMIT] }, [{ limits: [REST, LIMIT] }], true],
  ['drops a rate limit', { limits: [MONTHLY, LIMIT] }, [{}], false],
  ['leaves a shared rate limit', { limits: [MONTHLY, 'shared'] }, [{ limits: [REST, LIMIT] }], false],
  ['renews a lifetime budget', { limits: [MONTHLY, LIFE] }, [{ limits: [REST, LIFE] }], false],
  ['outlasts the month', {}, [{ 'not-after': '2027-04-01T00:00:01Z' }], false],
  ['allows more', {}, [{ limits: [{ ...MONTHLY, max: 101 }] }], false],
  ['counts by day', {}, [{ limits: [{ ...REST, per: 'day' }] }], false],
  ['drops a quorum', { quorum: QUORUM }, [{ quorum: undefined }], false],
  ['has guards', GUARDED, [{}], false],
  ['is one of two', {}, [{}, {}], false],
  ['hides a higher limit of the original', {}, [{}], false, { limits: [{ ...MONTHLY, max: 101 }] }],
])('judges a rule that bridges a lost month and %s', (_how, terms, changes, passes, edit = {}) => {
  const end = '2027-04-01T00:00:00Z';
  const rule = { ...RULE, limits: [MONTHLY], ...terms };
  const copies = changes.map((change, i) => ({
    ...rule,
    id: `copy-${i}`,
    limits: [REST],
    'not-after': end,
    ...change,
  }));
  const limits = { month: MONTHLY, shared: LIMIT };
  const before = side({ ...BASE, limits, rules: [rule] });
  const after = side({
    ...BASE,
    limits: { ...limits, rest: REST },
    rules: [{ ...rule, 'not-before': end, ...edit }, ...copies],
  });
  expect(failures(before, after)).not.toEqual([]);
  const found = failures(before, { ...after, budgetLosses: [Date.parse('2027-03-10T00:00Z')] });
  expect(found.length === 0, JSON.stringify(found)).toBe(passes);
});

it('fails if a rate limit replaces a quorum, and only lists an added quorum', () => {
  const approved = side(policyWith({ 'rules.quorum': QUORUM }));
  expect(failures(approved, side(policyWith({ 'rules.limits': [LIMIT] })))).toMatchObject([
    { subject: KEY, detail: expect.stringContaining('quorum') },
  ]);
  expect(policyDrift(side(BASE), approved)).toEqual([
    { subject: 'rule settles', result: 'pass', detail: 'changed quorum' },
  ]);
});

it.each([
  ['app/1', 'pass'],
  ['app/**', 'pass'],
  ['other/key', 'fail'],
  ['*/key', 'fail'],
  ['planned/key', 'fail'],
  ['wallets/*', 'fail'],
])('a new workload that gains %s gives %s', (pattern, result) => {
  const before = policyWith({ 'rules.keys': ['planned/key', 'wallets/*'] });
  const after = { ...before, rules: [...before.rules, { ...service(1), keys: [pattern] }] };
  expect(policyDrift(side(before), side(after, ['app/1']))[0]).toMatchObject({ subject: pattern, result });
});

it('lets a new key have any settings, unless the baseline had settings for its name', () => {
  const after = side({ keys: [{ id: 'own', keys: ['app/1'], anyDigest: true }] }, ['app/1']);
  expect(failures(side({}), after)).toEqual([]);
  const before = side({ keys: [{ id: 'all', keys: ['app/*'], rotation: { every: '30d' } }] });
  expect(failures(before, after).map(({ subject }) => subject)).toEqual(['app/1', 'app/*']);
});

it('fails if the comparison is incomplete', () => {
  expect(failures(side(BASE), side(withServices(BASE, [1])), 0)).toMatchObject([
    { detail: expect.stringContaining('incomplete') },
  ]);
});

it('passes when a second team is required, and when an expired freeze is deleted', () => {
  const withQuorum = (quorum) => side(policyWith(TEAM_GROUPS, { 'rules.quorum': quorum }));
  expect(failures(withQuorum({ ...TEAMS.all[0], within: '1h' }), withQuorum(TEAMS))).toEqual([]);
  const freeze = { ...RULE, id: 'freeze', effect: 'deny', 'not-after': '2020-01-01T00:00:00Z' };
  expect(failures(side({ ...BASE, rules: [RULE, freeze] }), side(BASE))).toEqual([]);
});
