// @module-tag heavy

/**
 * Checks that the policy diff reports every request that a change newly allows, or allows on easier terms. The oracle
 * shares no code with the diff: it asks the evaluator, and then plays the broker in concrete situations.
 */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import type { Decision, KeyUseQuery, PolicySet } from '../../../policy/decision.ts';
import { diffPolicyTexts } from '../../../policy/diff/diff.ts';
import { type PolicyText, readPolicyText } from '../../../policy/load/policy-text.ts';
import type { Quorum } from '../../../policy/quorum.ts';

const RUNS = 600;
const REQUESTS = 300;
const SITUATIONS = 24;

type Pick = <T>(values: readonly T[]) => T;

function picker(seed: number): Pick {
  let state = seed;
  return (values) => {
    state = (state + 0x9e3779b9) | 0;
    const mixed = Math.imul(state ^ (state >>> 16), 0x21f0aaad);
    return values[(Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97) >>> 12) % values.length];
  };
}

const spiffe = (path: string) => `spiffe://example.org/${path}`;
const NAMES = ['a/x', 'a/x', 'a/x', 'a/y', 'b/x', 'b/y', 'a', 'a/b/x', 'a/b/y', 'c/b/x'];
const PATTERNS = [
  ['a/x'],
  ['a/x'],
  ['**'],
  ['**'],
  ['a/*'],
  ['*/x'],
  ['a/**'],
  ['*/b/*'],
  ['*/*/x'],
  ['a/y', 'b/x'],
];
const WORKLOADS = PATTERNS.map((list) => list.map(spiffe));
const IDS = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'];
const TIMES = ['2027-03-01T09:00:00Z', '2027-03-02T20:00:00Z', '2027-03-06T09:00:00Z'];
const OFFICE = { zone: 'UTC', from: '08:00', to: '18:00' };
const APPROVERS = Object.entries({
  ann: '11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo',
  bob: '8cX41WaGXcaVRbp4OU-ue2sWEOvCxRPfvsVB1ZDwVlg',
  cat: 'PUAXw-hDiVqStwqnTRt-vJyYLM8uxJaMwM1V8Sr0Zgw',
}).map(([id, x]) => ({
  id,
  keys: [{ method: 'jws', publicKey: JSON.stringify({ kty: 'OKP', crv: 'Ed25519', x }) }],
}));

const limit = (max: number, more = {}) => ({ max, per: '1h', by: 'key', ...more });
const DENY_TERMS = {
  networks: [['10.0.0.0/8'], ['10.0.0.0/24'], ['10.0.0.0/24', '2001:db8::/32'], ['0.0.0.0/0', '::/0']],
  when: ['request.bytes < 50', 'request.bytes > 5', 'request.bytes < 5'],
  windows: [
    [OFFICE],
    [OFFICE, { zone: 'UTC', days: 'tue' }],
    [{ ...OFFICE, except: ['closed'] }],
    [{ ...OFFICE, days: 'mon-fri' }],
    [{ ...OFFICE, to: '21:00' }],
    [{ ...OFFICE, dates: ['2027-03-01..2027-03-02'] }],
    [{ ...OFFICE, zone: 'America/New_York' }],
    [{ zone: 'UTC', from: '19:00', to: '10:00', days: 'sun-fri', except: ['closed'] }],
  ],
  'not-before': ['2027-03-02T00:00:00Z', '2027-03-04T00:00:00Z'],
  'not-after': ['2027-03-05T00:00:00Z', '2027-03-09T00:00:00Z'],
};
const TERMS = {
  emergency: [true],
  ...DENY_TERMS,
  limits: [
    [limit(5)],
    [limit(50)],
    [limit(50, { burst: 2 })],
    [limit(5, { per: '1m' })],
    [limit(50), limit(5, { by: 'workload' })],
    [limit(5, { per: 'month', zone: 'UTC' })],
    [limit(5, { per: 'month', zone: 'Asia/Tokyo' })],
    ['shared'],
    ['shared'],
    ['other'],
    ['shared', limit(5)],
  ],
  'other-regions': [['us'], ['us', 'ap'], ['*']],
  freshness: ['5s', '1m'],
  proof: ['required'],
  subjects: WORKLOADS,
  context: [{ require: ['ticket'] }, { ticket: ['INC-*'] }, { ticket: ['INC-1'] }],
  evidence: [
    { bearer: false },
    { max_age: '1m' },
    { max_age: '1h' },
    { strength: 'observed' },
    { strength: 'said' },
    { strength: 'hardware-signed' },
    { has: ['oidc'] },
    { issuer: ['ci'] },
    { issuer: ['ci', 'box'] },
  ],
};
const seats = (...groups: string[]) => ({
  approvals: undefined,
  of: undefined,
  all: groups.map((of) => ({ approvals: 1, of })),
});
const quorums = (covers: string) =>
  [
    {},
    {},
    { approvals: 2 },
    { of: 'some' },
    { within: '1d' },
    { uses: 5 },
    { blind: true },
    { emergency: true },
    { covers: 'rule' },
    { presence: 'none' },
    { bind: ['sha'] },
    seats('some'),
    seats('some', 'all'),
    seats('some', 'other'),
    seats('all', 'all'),
    {
      ...seats(),
      all: undefined,
      any: [
        { approvals: 2, of: 'all' },
        { approvals: 1, of: 'other' },
      ],
    },
    { wait: '10m' },
  ].map((more) => ({ approvals: 1, of: 'all', within: '1h', covers, ...more }));

/** Each pair of policies keeps to one theme, so that its rules compete for the same requests. */
const THEMES = [
  {
    operations: [['sign'], ['sign'], ['sign'], ['sign', 'verify'], ['sign-jwt']],
    algorithms: ['ES256', 'ES384'],
    terms: { quorum: quorums('act') },
    settings: [{ anyDigest: true }],
  },
  {
    operations: [['sign-jwt']],
    algorithms: ['ES256', 'ES384'],
    terms: {
      quorum: quorums('act'),
      guards: [
        [{ unique: 'request.jwt.sub' }],
        [{ unique: 'request.jwt.sub' }, { monotonic: 'request.bytes' }],
      ],
      jwt: [
        { audiences: ['api-*'] },
        { audiences: ['api-1'] },
        { maxLifetime: '5m' },
        { maxLifetime: '1h' },
        { finishedPayload: true },
      ],
    },
    settings: [],
  },
  {
    operations: [['decrypt'], ['decrypt-raw'], ['re-encrypt'], ['decrypt-raw', 're-encrypt']],
    algorithms: ['A256GCM', 'RSA-OAEP-256'],
    terms: { quorum: quorums('rule') },
    settings: [{ maxDecryptions: 3 }, { maxDecryptions: 9 }, { maxDecryptions: 3, decryptionEpoch: 2 }],
  },
];
type Theme = (typeof THEMES)[number];

/** Returns a policy and an edit of it. A small edit matters, because one reported gain can hide a missed one. */
function randomPair(pick: Pick, theme: Theme): object[] {
  const terms = { ...TERMS, ...theme.terms, algorithms: theme.algorithms.map((one) => [one]) };
  const ordering = ['limits', 'other-regions', ...Object.keys(theme.terms)];
  const used = [pick(ordering), pick(ordering), pick(Object.keys(terms)), pick(Object.keys(terms))];
  // Effects of rule order need several rules with terms on the same names.
  const isCrowded = pick([true, false]);
  const hasTerm = () => pick([true, true, isCrowded, false]);
  const choices = {
    'except-emergency': [true],
    ...terms,
    workloads: isCrowded ? [[spiffe('**')], [spiffe('a/**')], [spiffe('b/**')]] : WORKLOADS,
    keys: isCrowded ? [['**']] : PATTERNS,
    operations: theme.operations,
  };
  const choose = (names: string[]) => Object.fromEntries(names.map((name) => [name, pick(choices[name])]));
  const free = new Set(IDS);
  // Rules are tried in the order of their ids.
  const newId = () => {
    const id = pick([...free]);
    free.delete(id);
    return id;
  };
  const newRule = () => {
    const effect = pick(['allow', 'allow', 'allow', 'allow', 'deny']);
    const names =
      effect === 'allow' ? used : [pick(Object.keys(DENY_TERMS)), 'algorithms', 'except-emergency'];
    return {
      id: newId(),
      effect,
      ...choose(['workloads', 'keys', 'operations', ...names.filter(hasTerm)]),
    };
  };
  const settings = [{ residency: 'eu' }, { residency: 'us' }, ...theme.settings];
  const sections = {
    keys: () => pick([[], [{ id: 'entry', keys: pick(PATTERNS), ...pick(settings) }]]),
    groups: () => ({
      all: ['ann', 'bob', 'cat'],
      some: pick([['ann'], ['bob'], ['ann', 'bob']]),
      other: pick([['cat'], ['bob', 'cat']]),
    }),
    limits: () => ({
      shared: pick([limit(5), limit(50), limit(5, { per: 'day', zone: pick(['UTC', 'Asia/Tokyo']) })]),
      other: limit(5),
    }),
    calendars: () => ({ closed: pick([['03-01'], ['03-06'], ['03-01', '03-06']]) }),
  };
  const before = {
    version: 1,
    approvers: APPROVERS,
    keys: sections.keys(),
    groups: sections.groups(),
    calendars: sections.calendars(),
    limits: sections.limits(),
    rules: Array.from({ length: pick([1, 2, 3, 4]) }, newRule),
  };
  const after = structuredClone(before);
  const editRule = (change: object) => Object.assign(pick(after.rules), change);
  // The test also compares in reverse, which covers the removal of rules and terms.
  const edits = [
    () => editRule(choose([pick(used)])),
    () => editRule(choose([pick(used)])),
    () => editRule(choose([pick(used)])),
    () => editRule(choose([pick(['workloads', 'keys', 'operations'])])),
    () => editRule({ id: newId() }),
    () => {
      const rule = pick(after.rules);
      rule[rule.effect === 'deny' ? 'except-emergency' : 'emergency'] = true;
    },
    () => editRule({ workloads: WORKLOADS[0], keys: PATTERNS[0], mode: 'observe', until: pick(TIMES) }),
    () => after.rules.unshift(newRule()),
    () => after.rules.push({ ...pick(after.rules), id: newId(), ...choose([pick(used)]) }),
    () => Object.assign(after, { keys: sections.keys() }),
    () => Object.assign(after, { limits: sections.limits() }),
    () => Object.assign(after, { groups: sections.groups(), calendars: sections.calendars() }),
  ];
  for (let left = pick([1, 1, 1, 2, 3]); left > 0; left--) pick(edits)();
  return [before, after];
}

function randomRequest(pick: Pick, theme: Theme): KeyUseQuery {
  const operation = pick(theme.operations.flat());
  const now = Date.parse(pick(TIMES));
  const piece = (kind: string, issuer: string, strength: string, isBearer: boolean) => ({
    kind,
    issuer,
    strength,
    isBearer,
    issuedAt: now - pick([1000, 600_000]),
    claims: {},
    sub: 's',
    digest: '',
  });
  const token = piece('oidc', pick(['ci', 'sso']), pick(['said', 'observed']), pick([true, false]));
  const evidence = pick([
    [token],
    [piece('x509-svid', 'example.org', 'observed', false)],
    [token, piece('tpm', 'box', 'hardware-signed', false)],
  ]);
  const onBehalfOf = pick([undefined, { subject: spiffe(pick(NAMES)), priorActors: [], evidence: token }]);
  const facts = { sub: 's', aud: [pick(['api-1', 'api-2', 'web'])], lifetime: pick([60n, 600n, 9000n]) };
  const contents = {
    sign: ['message', 'digest'],
    verify: ['digest'],
    'sign-jwt': ['typed', 'typed', 'payload'],
  };
  return {
    spiffeId: spiffe(pick(NAMES)),
    key: pick(NAMES),
    operation,
    algorithm: pick(theme.algorithms),
    viewAgeMs: pick([0, 10_000, 100_000]),
    decisionInputs: {
      now,
      clockDoubtMs: 0,
      bytes: pick([1, 10, 100]),
      content: pick(contents[operation] ?? ['ciphertext']),
      version: 0,
      peerAddress: pick(['10.0.0.7', '10.0.0.7', '10.1.0.7', '2001:db8::7', '192.0.2.7', '']),
      evidence: evidence.map(({ kind }) => kind),
      attested: { evidence, onBehalfOf },
      isProven: pick([true, false]),
      context: pick([undefined, ...['INC-1', 'INC-2', 'other'].map((ticket) => ({ ticket, reason: 'r' }))]),
      isEmergency: pick([false, false, true]),
      typed: operation === 'sign-jwt' ? { type: 'jwt', facts } : undefined,
      isRawMigration: operation === 're-encrypt' && pick([true, false]),
    },
  };
}

/** The broker's state and the approvers' will. Terms are easier if a request succeeds in more situations. */
function randomSituation(pick: Pick) {
  const rarely = () => pick([false, false, false, true]);
  const state: Record<string, number> = {};
  return {
    state,
    /** How often a counter was charged, or a guard has seen the value. */
    count(id: string): number {
      state[id] ??= pick([0, 0, 0, 4, 20, 100]);
      return state[id];
    },
    tokenRegion: pick(['eu', 'eu', 'eu', 'us', 'ap', 'sa']),
    voters: pick([
      [],
      ['ann'],
      ['bob'],
      ['ann', 'bob'],
      ['ann', 'cat'],
      ['bob', 'cat'],
      ['ann', 'bob', 'cat'],
    ]),
    isLate: rarely(),
    isSecondUse: rarely(),
    isOtherContent: rarely(),
    isOtherRun: rarely(),
    isUnattended: rarely(),
    isOtherHash: rarely(),
  };
}
type Situation = ReturnType<typeof randomSituation>;

function isApproved(policy: PolicySet, quorum: Quorum, at: Situation): boolean {
  if (at.isLate && quorum.withinMs <= 3_600_000) return false;
  if (at.isSecondUse && quorum.uses < 2) return false;
  if (at.isOtherContent && quorum.covers === 'act') return false;
  if (at.isOtherRun && quorum.bind !== undefined) return false;
  if (at.isUnattended && !quorum.withoutPresence) return false;
  if (!at.isLate && quorum.waitMs !== undefined) return false;
  const seatGroups = (branch) => branch.flatMap(({ approvals, groups }) => Array(approvals).fill(groups));
  const canFill = ([groups, ...rest]: string[][], voters: string[]): boolean =>
    groups === undefined ||
    voters.some(
      (one) =>
        groups.some((group) => policy.groupMembers(group).has(one)) &&
        canFill(
          rest,
          voters.filter((other) => other !== one),
        ),
    );
  return (quorum.any ?? [quorum.all ?? [quorum]]).some((branch) => canFill(seatGroups(branch), at.voters));
}

function keyAdmits(
  policy: PolicySet,
  { key, operation, decisionInputs }: KeyUseQuery,
  at: Situation,
): boolean {
  const { residency = at.tokenRegion, anyDigest, guessLimit } = policy.keyTerms(key) ?? {};
  if (residency !== at.tokenRegion) return false;
  if (operation === 'sign' && !policy.takesRawSigning(key)) return false;
  if (decisionInputs.content === 'digest' && at.isOtherHash && !anyDigest) return false;
  return guessLimit === undefined || at.count(`guesses ${guessLimit.epoch}`) < guessLimit.max;
}

/** Plays a broker in `eu`: the first rule with capacity decides, with its own quorum, guards and regions. */
function succeeds(policy: PolicySet, query: KeyUseQuery, decision: Decision, at: Situation): boolean {
  if (decision.effect === 'deny' || !keyAdmits(policy, query, at)) return false;
  const chosen = (decision.alternatives ?? [{ rule: decision.rule, limits: [], guards: [] }])
    .filter(({ quorum }) => quorum === undefined || quorum.emergency === query.decisionInputs.isEmergency)
    .find(({ limits }) => limits.every(({ id, max, burst = max }) => at.count(id) < burst));
  if (chosen === undefined) return false;
  if (chosen.quorum !== undefined && !isApproved(policy, chosen.quorum, at)) return false;
  if (chosen.guards.some(({ id }) => at.count(id) > 0)) return false;
  if (at.tokenRegion === 'eu') return true;
  return Object.values(chosen.rules ?? [chosen.rule]).every((rule) =>
    policy.otherRegions.get(rule)?.some((region) => region === '*' || region === at.tokenRegion),
  );
}

/**
 * Returns the situation after a change. A limit that no rule listed starts with the count of each inline limit that it
 * replaces, if both count the same.
 */
function afterChange(before: PolicyText, after: PolicyText, at: Situation): Situation {
  const [oldIds, newIds] = [before, after].map(({ loaded }) =>
    loaded.rules.flatMap(({ dynamic }) => dynamic?.limits ?? []).map(({ id }) => id),
  );
  const formerIds = (id: string): string[] => {
    if (!id.startsWith('limit:') || oldIds.includes(id)) return [];
    return after.loaded.rules
      .filter((rule) => rule.dynamic?.limits.some((one) => one.id === id))
      .map((rule) => `${rule.id}${id.slice(id.indexOf('/'))}`)
      .filter((one) => oldIds.includes(one) && !newIds.includes(one));
  };
  return { ...at, count: (id) => [id, ...formerIds(id)].reduce((sum, one) => sum + at.count(one), 0) };
}

/** Reads the names in a reported change as its reader would. */
function describes(text: string, name: string): boolean {
  return text.split(' that are also ').every((pattern) => {
    const source = `/${pattern}`.replace(/\/\*\*?/g, (stars) => (stars === '/*' ? '/[^/]+' : '(/[^/]+)*'));
    return new RegExp(`^${source}$`).test(`/${name}`);
  });
}

function isReported({ access, otherGains }, query: KeyUseQuery, decisions: Decision[]): boolean {
  const { attested, isRawMigration } = query.decisionInputs;
  const parties = [query.spiffeId].concat(attested.onBehalfOf?.subject ?? []);
  const operations = isRawMigration ? ['decrypt-raw', 're-encrypt'] : [query.operation];
  if (parties.length > 1 || isRawMigration) {
    const rules = decisions
      .flatMap(({ alternatives = [] }) => alternatives)
      .flatMap((one) => Object.values(one.rules ?? [one.rule]));
    if (rules.some((rule) => otherGains.includes(`rule ${rule}`))) return true;
  }
  return access.some(
    ({ change, workloads, keys, operation, algorithms }) =>
      change === 'gains' &&
      operations.includes(operation) &&
      (algorithms.length === 0 || algorithms.includes(query.algorithm)) &&
      describes(keys, query.key) &&
      parties.some((party) => describes(workloads, party)),
  );
}

const json = (value: unknown) =>
  JSON.stringify(value, (_, one) => (typeof one === 'bigint' ? Number(one) : one));

test('every request that a policy change newly allows, or allows on easier terms, appears as a gain', async () => {
  const seen = { newlyAllowed: 0, easier: 0, delegated: 0, diffsWithoutGain: 0 };
  const property = fc.property(fc.noShrink(fc.noBias(fc.integer())), (seed) => {
    const pick = picker(seed);
    const theme = pick(THEMES);
    // A stored policy may have rules that overlap without `alternatives`.
    const texts = randomPair(pick, theme).map((one) =>
      readPolicyText(Buffer.from(json(one)), { isInForce: true }),
    );
    fc.pre(texts.every(({ loaded }) => loaded.issues.length === 0));
    const requests = Array.from({ length: REQUESTS }, () => randomRequest(pick, theme));
    const situations = Array.from({ length: SITUATIONS }, () => randomSituation(pick));
    const sides = texts.map((text) => {
      const policy = compileLoadedPolicy(text.loaded, '');
      return { text, policy, decisions: requests.map((query) => policy.decide(query)) };
    });
    for (const [old, next] of [sides, sides.toReversed()]) {
      const { diff } = diffPolicyTexts(old.text, next.text);
      expect(diff.isCut).toBe(false);
      if (diff.access.every(({ change }) => change !== 'gains')) seen.diffsWithoutGain++;
      const changed = situations.map((at) => afterChange(old.text, next.text, at));
      for (const [i, query] of requests.entries()) {
        const situation = situations.find(
          (at, n) =>
            succeeds(next.policy, query, next.decisions[i], changed[n]) &&
            !succeeds(old.policy, query, old.decisions[i], at),
        );
        if (situation === undefined) continue;
        seen[old.decisions[i].effect === 'deny' ? 'newlyAllowed' : 'easier']++;
        if (query.decisionInputs.attested.onBehalfOf) seen.delegated++;
        if (isReported(diff, query, [old.decisions[i], next.decisions[i]])) continue;
        const facts = [old.text.document, next.text.document, query, situation, diff.access];
        expect.fail(`the diff misses a gain:\n${facts.map(json).join('\n')}`);
      }
    }
  });
  await fc.assert(property, { numRuns: RUNS });
  // Neither a generator that finds no gains nor a diff that calls everything a gain may pass.
  for (const [kind, count] of Object.entries(seen)) expect(count, kind).toBeGreaterThan(RUNS / 2);
});
