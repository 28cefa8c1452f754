import { describe, expect, it } from 'vitest';
import {
  ANNA,
  BEN,
  CLEO,
  DAN,
  file,
  GROUPS,
  NOW,
  PEOPLE,
  person,
  QUORUM,
  RULE,
  SETTLE,
  sshLine,
} from '../../test/fakes/approvals/quorum-policy.ts';
import { id, profileOf, ruleOf, tenant, withTenants } from '../../test/fakes/policy/tenant-policy.ts';
import { type PolicyText, readPolicyText } from '../load/policy-text.ts';
import { formatSourceIssue } from '../source/source-issue.ts';
import { weakenedLines, weakenedQuorums } from './weakened-quorums.ts';

const KEY = RULE.keys[0];
const UNNAMED = { spiffeId: 'none' };
const [, ...BEN_AND_CLEO] = PEOPLE;
const EVERYBODY = [...PEOPLE, person('dan', DAN, UNNAMED)];
const LIMIT = { max: 5, per: '1h', by: 'key' };
const OFFICE = { zone: 'UTC', from: '08:00', to: '18:00' };
const BY_DAN = { approvals: 1, of: 'others', within: '15m' };

/** Accepts findings, as for a policy that an earlier release stored. */
function read(bytes: Uint8Array): PolicyText {
  const text = readPolicyText(bytes, { isInForce: true, now: NOW });
  expect(text.loaded.issues.map(formatSourceIssue)).toEqual([]);
  return text;
}

const guarded = (terms: object = {}) => ({ ...RULE, quorum: QUORUM, ...terms });
const free = (terms: object = {}) => ({ ...RULE, id: 'free', workloads: [id('job')], ...terms });
const deny = (terms: object = {}) => free({ id: 'stop', effect: 'deny', ...terms });
const beside = (...rules: object[]) => ({ rules: [guarded(), ...rules] });
const terms = (more: object) => ({ rules: [guarded(more)] });
const votes = (more: object) => terms({ quorum: { ...QUORUM, ...more } });
const seats = (more: object) => votes({ approvals: undefined, of: undefined, ...more });
const groups = (more: object) => ({ groups: { ...GROUPS, others: ['dan'], ...more } });
const anna = (more: object) => ({ approvers: [person('anna', ANNA, more), ...EVERYBODY.slice(1)] });
const settings = (more: object) => ({ keys: [{ id: 'entry', keys: [KEY], ...more }] });
const policy = (parts: object) => read(file({ approvers: EVERYBODY, ...groups({}), ...beside(), ...parts }));

/** Returns `rule: reason` for each reason. */
function reasons(before: PolicyText, after: PolicyText): string[] {
  return weakenedQuorums(before, after, NOW).flatMap((one) =>
    one.reasons.map((why) => `${one.rule}: ${why}`),
  );
}

const weakened = (before: object, after: object) => reasons(policy(before), policy(after));

describe("a rule's quorum", () => {
  const SSH_KEY = { method: 'sshsig', publicKey: sshLine(ANNA) };
  const TWO_KEYS = anna({ keys: [{ method: 'jws', publicKey: ANNA }, SSH_KEY] });
  const ACTS = { alsoActsAs: [{ issuer: 'ci', claim: 'actor_id', value: '1' }] };
  const RECOVERY = seats({
    any: [
      { approvals: 2, of: 'treasury' },
      { approvals: 1, of: 'others' },
    ],
  });
  const OWN_SEAT = seats({
    all: [
      { approvals: 2, of: 'treasury' },
      { approvals: 1, of: 'others' },
    ],
  });
  const issues = (profile: object) => ({
    ...terms({ operations: ['sign-certificate'], certificate: { profiles: ['ca'] } }),
    certificateProfiles: [profileOf('ca', profile)],
  });
  const shared = (max: number) => ({
    ...terms({ limits: ['shared'] }),
    limits: { shared: { ...LIMIT, max } },
  });
  const closed = (...dates: string[]) => ({
    ...terms({ windows: [{ ...OFFICE, except: ['closed'] }] }),
    calendars: { closed: dates },
  });

  /** The first policy of each pair is the stricter one. */
  const LOOSENINGS: [string, object, object, string][] = [
    ['loses its quorum', {}, terms({ quorum: undefined }), 'the quorum is removed'],
    ['needs fewer votes', {}, votes({ approvals: 1 }), '`quorum.approvals`'],
    ['lasts longer', {}, votes({ within: '1h' }), '`quorum.within`'],
    ['allows more uses', {}, votes({ uses: 2 }), '`quorum.uses`'],
    ['becomes a standing grant', {}, votes({ covers: 'rule' }), '`quorum.covers`'],
    ['becomes blind', {}, votes({ blind: true }), '`quorum.blind`'],
    ['waives presence', {}, votes({ presence: 'none' }), '`quorum.presence`'],
    ['binds less', votes({ bind: ['sha'] }), votes({ bind: 'none' }), '`quorum.bind`'],
    ['waits less', votes({ wait: '5m' }), votes({ wait: '1m' }), '`quorum.wait`'],
    ['takes more methods', votes({ methods: ['jws'] }), {}, '`quorum.methods`'],
    ['gets a member', {}, groups({ treasury: ['anna', 'ben', 'cleo', 'dan'] }), 'dan becomes a voter'],
    ['gets a recovery group', {}, RECOVERY, 'dan becomes a voter'],
    ['gets a new seat for a new voter', {}, OWN_SEAT, 'dan becomes a voter'],
    [
      'has a voter who joins its recovery group',
      RECOVERY,
      { ...RECOVERY, ...groups({ others: ['dan', 'ben'] }) },
      '`quorum.any`',
    ],
    ['has a voter with one more key', anna({}), TWO_KEYS, 'the voter anna gets a new key'],
    [
      'has a voter who drops an ID',
      anna({ alsoRequestsAs: [id('job')] }),
      anna({}),
      'identities of the voter anna',
    ],
    ['has a voter who drops an account', anna(ACTS), anna({}), 'identities of the voter anna'],
    ['serves more workloads', {}, terms({ workloads: [SETTLE, id('job')] }), 'matches more requests'],
    ['serves more operations', {}, terms({ operations: ['sign', 'sign-dsse'] }), 'matches more requests'],
    ['loses its window', terms({ windows: [OFFICE] }), {}, '`windows`'],
    ['has fewer closed days', closed('12-24', '12-25'), closed('12-25'), '`windows`'],
    ['has a higher limit', terms({ limits: [LIMIT] }), terms({ limits: [{ ...LIMIT, max: 6 }] }), '`limits`'],
    ['has a higher named limit', shared(5), shared(6), '`limits`'],
    ['loses its condition', terms({ when: 'request.bytes < 10' }), {}, '`when`'],
    ['loses its networks', terms({ networks: ['10.0.0.0/8'] }), {}, '`networks`'],
    ['loses its evidence', terms({ evidence: { bearer: false } }), {}, '`evidence`'],
    ['loses its end', terms({ 'not-after': '2030-01-01T00:00:00Z' }), {}, '`not-after`'],
    ['issues longer certificates', issues({}), issues({ validity: { max: '2d' } }), 'validity.max'],
    [
      'tolerates a worse clock',
      closed('12-25'),
      { ...closed('12-25'), clock: { maxDoubt: '1m' } },
      'maxDoubt',
    ],
    ['takes any digest', {}, settings({ anyDigest: true }), 'anyDigest'],
    ['gets a rule for another workload', {}, beside(free()), 'job gains sign'],
    ['gets a rule for all keys', {}, beside(free({ keys: ['**'] })), 'job gains sign'],
    ['gets a rule for another operation', {}, beside(free({ operations: ['sign-dsse'] })), 'gains sign-dsse'],
    ['gets a rule that encrypts', {}, beside(free({ operations: ['encrypt'] })), 'gains encrypt'],
    ['gets a rule that checks MACs', {}, beside(free({ operations: ['verify-mac'] })), 'gains verify-mac'],
    [
      'gets a dry run',
      {},
      beside(free({ mode: 'observe', until: '2026-12-01T00:00:00Z' })),
      'job gains sign',
    ],
    [
      'gets a rule that starts later',
      {},
      beside(free({ 'not-before': '2030-01-01T00:00:00Z' })),
      'job gains sign',
    ],
    ['loses a denial', beside(free(), deny()), beside(free()), 'job gains sign'],
    ['signs CSRs', {}, settings({ rotation: { needs: 'certificate' } }), 'lets operators sign CSRs'],
  ];

  it.each(LOOSENINGS)('needs votes if it %s', (_name, strict, loose, why) => {
    expect(weakened(strict, loose)).toContainEqual(expect.stringMatching(`^settles: .*${why}`));
  });

  // Raw signing opens once the rule for `sign-dsse` goes.
  const reversible = LOOSENINGS.filter(([name]) => !/operation|new seat/.test(name));
  it.each(reversible)('needs no votes for the opposite of: it %s', (_name, strict, loose) => {
    expect(weakened(loose, strict)).toEqual([]);
  });

  const ofTheRule = LOOSENINGS.filter(([name]) => !/^gets a (rule|dry run)|denial/.test(name));
  it.each(ofTheRule)('needs votes behind a deny rule too, if it %s', (_name, strict, loose, why) => {
    const denial = deny({ workloads: [id('**')], operations: ['all'] });
    const denied = (parts: object) => {
      const { rules } = { ...beside(), ...parts };
      return { ...parts, rules: [...rules, denial] };
    };
    expect(weakened(denied(strict), denied(loose))).toContainEqual(expect.stringContaining(why));
  });

  const PUBLISHED = settings({ publish: { as: 'release' } });
  const DORMANT = { 'dormant-after': '30d' };
  const EXEMPT = [free({ keys: ['**'] }), deny({ keys: [KEY] })];
  const CA = { operations: ['sign-certificate'], certificate: { profiles: ['ca'] } };
  const DENIED_CA = {
    ...beside(free(CA), deny({ operations: ['all'] })),
    certificateProfiles: [profileOf('ca')],
  };

  it.each<[string, object, object, string]>([
    ['is removed', {}, { rules: [] }, 'its rule is removed'],
    ['becomes a deny rule', {}, terms({ effect: 'deny', quorum: undefined }), 'its rule is removed'],
    ['drops a key', terms({ keys: [KEY, 'other'] }), {}, 'no longer names all of its keys'],
    [
      'gets a new id and loses a vote',
      {},
      terms({ id: 'new', quorum: { ...QUORUM, approvals: 1 } }),
      'removed',
    ],
    [
      'restarts its dormancy',
      terms(DORMANT),
      terms({ ...DORMANT, id: 'new' }),
      'new id of its rule restarts',
    ],
    [
      'has a neighbour that restarts its dormancy',
      beside(free(DORMANT)),
      beside(free({ ...DORMANT, id: 'new' })),
      'starts again',
    ],
    ['counts afresh', terms({ limits: [LIMIT] }), terms({ limits: [{ ...LIMIT, epoch: 2 }] }), '`limits`'],
    ['becomes one for emergencies', {}, terms({ emergency: true }), 'emergency'],
    ['has a voter with another SPIFFE ID', anna({ spiffeId: id('anna') }), anna(UNNAMED), 'identities of'],
    ['gets a rival with other voters', {}, beside(guarded({ id: 'a', quorum: BY_DAN })), 'gains wider sign'],
    [
      'hands a workload to other voters',
      terms({ workloads: [SETTLE, id('job')] }),
      beside(free({ quorum: BY_DAN })),
      'job gains wider sign',
    ],
    ['loses its published path', PUBLISHED, {}, 'no longer published as release'],
    [
      'shares its published path',
      PUBLISHED,
      settings({ publish: { as: 'release' }, keys: [KEY, 'b'] }),
      'another key',
    ],
    ['gets a denied rule for certificates', {}, DENIED_CA, 'sign CSRs and CRLs'],
    ['gets `governance`', {}, { governance: BY_DAN }, '`governance` is added'],
  ])('needs votes if it %s', (_name, before, after, why) => {
    expect(weakened(before, after)).toContainEqual(expect.stringMatching(`^settles: .*${why}`));
  });

  it.each<[string, object, object]>([
    ['nothing', {}, {}],
    ['a description', {}, terms({ description: 'Settles.', owner: 'treasury' })],
    [
      'a removed approver',
      {},
      { approvers: [...BEN_AND_CLEO, EVERYBODY[3]], ...groups({ treasury: ['ben', 'cleo'] }) },
    ],
    ['a stated lack of a SPIFFE ID', anna({}), {}],
    ['a member of another group', {}, groups({ others: ['dan', 'anna'] })],
    ['a renamed group', {}, { groups: { finance: GROUPS.treasury }, ...votes({ of: 'finance' }) }],
    ['a renamed rule', terms({ limits: [LIMIT] }), terms({ limits: [LIMIT], id: 'new' })],
    ['a past freeze that is tidied away', closed('2020-01-01', '12-25'), closed('12-25')],
    ['`verify`', {}, beside(free({ keys: ['**'], operations: ['verify'] }))],
    ['RSA encryption', {}, beside(free({ operations: ['encrypt'], algorithms: ['RSA-OAEP-256'] }))],
    ['a rule for another key', {}, beside(free({ keys: ['treasury/other'] }))],
    ['a wide rule that exempts the key', {}, beside(...EXEMPT)],
    ['a quorum for another workload of the key', beside(free()), beside(free({ quorum: BY_DAN }))],
    ['a publication', {}, PUBLISHED],
    ['a rotation schedule', {}, settings({ rotation: { every: '90d' } })],
    ['a role', {}, { roles: [{ id: 'r', members: [id('r')], allow: { methods: ['Audit.*'] } }] }],
    ['a worse clock, under a rule without times', {}, { clock: { maxDoubt: '1m' } }],
  ])('needs no votes for %s', (_name, before, after) => {
    expect(weakened(before, after)).toEqual([]);
  });

  it('asks every quorum of a key for a new use, but only its own for a new voter', () => {
    const both = beside(free({ quorum: BY_DAN }));
    const rulesOf = (after: object) => weakenedQuorums(policy(both), policy(after)).map(({ rule }) => rule);
    expect(rulesOf({ ...both, ...groups({ others: ['dan', 'ben'] }) })).toEqual(['free']);
    expect(rulesOf(beside(free()))).toEqual(['settles', 'free']);
  });

  it('gives one reason for one new voter', () => {
    expect(weakened({}, groups({ treasury: ['anna', 'ben', 'dan'] }))).toEqual([
      'settles: dan becomes a voter',
    ]);
  });

  it('asks for each of two keys that one new rule opens', () => {
    const second = guarded({ id: 'second', keys: ['other'] });
    const opened = beside(second, free({ keys: ['**'], operations: ['decrypt'] }));
    expect(weakened(beside(second), opened).map((line) => line.split(':')[0])).toEqual(['settles', 'second']);
  });

  it('needs votes if equal quorums newly allow a delegated request', () => {
    const other = (approvals: number) => beside(free({ quorum: { ...QUORUM, approvals } }));
    expect(weakened(other(1), other(2))).toContainEqual(expect.stringContaining('delegated request'));
  });
});

describe('with tenants', () => {
  const PLATFORM = { approvers: PEOPLE, groups: GROUPS };
  const withRules = (platform: object, ...rules: object[]) =>
    read(
      withTenants({
        platform: { ...PLATFORM, rules: [ruleOf('shop', { id: 'main', quorum: QUORUM, ...platform })] },
        shop: { rules },
      }),
    );

  it("needs votes to free a tenant's rule by narrowing the platform's", () => {
    const held = withRules({}, ruleOf('shop'));
    const freed = withRules({ when: 'request.bytes < 10' }, ruleOf('shop'));
    expect(reasons(held, freed)).toContainEqual(expect.stringMatching(/^main: .*the terms of rule main/));
  });

  it("needs votes to free a tenant's `decrypt-raw` from the platform's `decrypt`", () => {
    const decrypts = { operations: ['decrypt'], quorum: { ...QUORUM, covers: 'rule' } };
    const raw = ruleOf('shop', { operations: ['decrypt-raw'] });
    const freed = withRules({ ...decrypts, when: 'request.bytes < 10' }, raw);
    expect(reasons(withRules(decrypts, raw), freed)).toContainEqual(expect.stringContaining('decrypt-raw'));
  });

  it('needs votes if a tenant comes to own the key', () => {
    const owning = (prefix: string) => {
      const tenants = [tenant('shop', { prefix }), tenant('bank')];
      return read(withTenants({ platform: { ...PLATFORM, ...beside(), tenants } }));
    };
    expect(reasons(owning('shop'), owning('treasury'))).toEqual([
      'settles: the tenant shop comes to own its key',
    ]);
    expect(reasons(owning('shop'), owning('store'))).toEqual([]);
  });

  it("guards a tenant's quorum against the tenant and the platform, but not against another tenant", () => {
    const shop = (members: string[]) => ({
      approvers: [person('shop.ben', BEN), person('shop.cleo', CLEO)],
      groups: { 'shop.team': members },
      rules: [ruleOf('shop', { quorum: { ...BY_DAN, of: 'shop.team' } })],
    });
    const own = shop(['shop.ben']);
    const from = (parts: object) =>
      reasons(read(withTenants({ shop: own })), read(withTenants({ shop: own, ...parts })));
    expect(from({ shop: shop(['shop.ben', 'shop.cleo']) })).toContain(
      'shop.signs: shop.cleo becomes a voter',
    );
    expect(from({ platform: { rules: [free({ keys: ['shop/k'] })] } })).toHaveLength(1);
    expect(from({ bank: { rules: [ruleOf('bank')] } })).toEqual([]);
  });
});

describe('a `lifecycle` quorum', () => {
  const DESTROY = 'Admin.DestroyKeyVersion';
  const entry = (methods: string[], more: object = {}) => ({ id: 'keys', methods, quorum: QUORUM, ...more });
  const rival = (method: string) => entry([method], { id: 'rival', quorum: BY_DAN });
  const lifecycle = (...entries: object[]) => ({ lifecycle: entries, rules: [] });
  const DESTROYS = lifecycle(entry([DESTROY]));
  const CREATES = lifecycle(entry(['Admin.CreateKey']));
  const PREPARES = entry(['Admin.PrepareKeyVersion']);
  const ACTIVATES = entry(['Admin.ActivateKeyVersion']);
  const rotates = (rotation: object) => ({ ...CREATES, ...settings({ rotation }) });

  it.each<[string, object, object, string]>([
    ['is removed', DESTROYS, lifecycle(), `${DESTROY} no longer needs its votes`],
    ['covers fewer keys', DESTROYS, lifecycle(entry([DESTROY], { keys: ['a/**'] })), 'no longer needs'],
    [
      'lasts longer',
      DESTROYS,
      lifecycle(entry([DESTROY], { quorum: { ...QUORUM, within: '1h' } })),
      'within',
    ],
    ['gets a member', DESTROYS, { ...DESTROYS, ...groups({ treasury: ['anna', 'dan'] }) }, 'dan becomes'],
    [
      'has a voter who hides their ID',
      { ...DESTROYS, ...anna({ spiffeId: id('anna') }) },
      DESTROYS,
      'identities',
    ],
    [
      'loses an heir',
      CREATES,
      lifecycle(...CREATES.lifecycle, rival('Admin.BindKeyVersion')),
      'rival instead',
    ],
    [
      'loses the import of next versions',
      lifecycle(PREPARES),
      lifecycle(PREPARES, rival('Admin.ImportKey')),
      'importing',
    ],
    [
      'loses its say on imported versions',
      lifecycle(ACTIVATES),
      lifecycle(ACTIVATES, rival('Admin.ImportKey')),
      'importing',
    ],
    ['is bypassed by a schedule', CREATES, rotates({ every: '90d' }), 'schedule'],
    ['is bypassed sooner', rotates({ afterUses: 1000 }), rotates({ afterUses: 1 }), 'schedule'],
    ['gets `governance`', DESTROYS, { ...DESTROYS, governance: BY_DAN }, '`governance` is added'],
  ])('needs votes if it %s', (_name, before, after, why) => {
    expect(weakened(before, after)).toContainEqual(expect.stringMatching(`^keys: .*${why}`));
  });

  const part = (name: string) => entry([DESTROY], { id: name, keys: [`${name}/**`] });

  it.each<[string, object, object]>([
    ['one more method', DESTROYS, lifecycle(entry([DESTROY, 'Admin.ResumeKeyVersion']))],
    ['a rule for another method', DESTROYS, lifecycle(entry([DESTROY]), rival('Admin.ResumeKeyVersion'))],
    ['two rules that merge', lifecycle(part('a'), part('b')), DESTROYS],
    ['a removed voter', DESTROYS, { ...DESTROYS, ...groups({ treasury: ['anna', 'ben'] }) }],
    ['a new workload', DESTROYS, { ...DESTROYS, rules: [free()] }],
    ['a longer schedule', rotates({ every: '90d' }), rotates({ every: '180d' })],
    ['a schedule, if it guards no rotation', DESTROYS, { ...rotates({ every: '90d' }), ...DESTROYS }],
  ])('needs no votes for %s', (_name, before, after) => {
    expect(weakened(before, after)).toEqual([]);
  });
});

describe('a change that cannot be compared', () => {
  const INVALID = readPolicyText(file({ rules: [{}] }));
  const NOT_COMPARED = [{ rule: 'settles', reasons: ['the policies could not be compared in full'] }];

  it('weakens every quorum if the search is cut, or the new policy is invalid', () => {
    expect(weakenedQuorums(policy({}), policy(votes({ approvals: 3 })), NOW, 0)).toMatchObject(NOT_COMPARED);
    expect(weakenedQuorums(policy({}), INVALID)).toMatchObject(NOT_COMPARED);
  });

  it('throws if the active policy is invalid', () => {
    expect(() => weakenedQuorums(INVALID, policy({}))).toThrow(RangeError);
  });

  it('needs no search without a quorum', () => {
    expect(weakenedQuorums(policy({ rules: [] }), policy({}), NOW, 0)).toEqual([]);
  });
});

it('names one quorum among 3,000 rules with 300 quorums, in a tenth of its budget', () => {
  const rules = Array.from({ length: 3000 }, (_, i) =>
    free({
      id: `r${i}`,
      workloads: [id(`w${i}`)],
      keys: [`k/${i}`],
      quorum: i % 10 === 0 ? QUORUM : undefined,
    }),
  );
  const verifies = free({ id: 'verifies', keys: ['**'], operations: ['verify'] });
  const after = policy({ rules: [...rules, verifies, free({ keys: ['k/20'] })] });
  const found = weakenedQuorums(policy({ rules }), after, NOW, 1_000_000);
  expect(found.map(({ rule }) => rule)).toEqual(['r20']);
});

it('says whose votes a change needs, with its first reasons', () => {
  const rules = Array.from({ length: 9 }, (_, i) => free({ id: `r${i}`, workloads: [id(`w${i}`)] }));
  const [line] = weakenedLines(weakenedQuorums(policy({}), policy(beside(...rules))));
  expect(line).toMatch(
    /^weakens the quorum of settles, and so needs 2 approvals of treasury: \S+ gains sign /,
  );
  expect(line).toMatch(/; 4 more reasons$/);
});
