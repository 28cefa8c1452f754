import { createHmac, createPublicKey, hash } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { AUDIENCE } from '../../../test/fakes/identity/issuers.ts';
import {
  github,
  gitlab,
  kubelet,
  openIssuers,
  outcome,
  people,
  spire,
} from '../../../test/fakes/identity/issuers-fixture.ts';

const { appraiser, fetched } = await openIssuers({ kubernetes: { rebind: 'same-pod' } });
const S = Math.floor(Date.now() / 1000);
const now = S * 1000;
const JKT = 'k'.repeat(43);
const unsigned = (jwt: string) => jwt.slice(0, jwt.lastIndexOf('.'));

test.each([
  [
    github,
    { repository_id: '74', workflow: 'Release', run_id: '4711', actor: 'octocat', environment: 'production' },
  ],
  [gitlab, { project_id: '20', pipeline_id: '574', ref: 'main', ref_protected: 'true' }],
  [kubelet, { namespace: 'payments', service_account: 'api', node: 'node-1' }],
])(
  'maps a JWT from $name to its SPIFFE ID and audited claims, and stores it without its signature',
  async (issuer, claims) => {
    const jwt = issuer.mint({}, { now });
    const found = await issuer.showTo(appraiser, jwt);
    expect(found).toMatchObject({
      spiffeId: { id: issuer.spiffeId },
      evidence: {
        issuer: issuer.name,
        claims,
        issuedAt: now,
        isBearer: true,
        digest: hash('sha256', unsigned(jwt)),
      },
      expiresAt: now + 300_000,
      keptBytes: Buffer.from(unsigned(jwt)),
      rebind:
        issuer === kubelet ? { podUid: '778a530c-b3f4-47c0-9cd5-ab018fb64f33', maxPerHour: 6 } : undefined,
    });
    expect(found.evidence.claims).not.toHaveProperty('user_email');
  },
);

describe.each([github, spire])('validation of a JWT that a workload presents from $name', (issuer) => {
  const shown = (jwt: string) => outcome(issuer.showTo(appraiser, jwt, { now }));
  const claims = (members: Record<string, unknown>) => issuer.mint(members, { now });
  const header = (members: Record<string, unknown>) => issuer.mint({}, { header: members });
  const good = claims({});
  const [head = '', body = ''] = good.split('.').map((part) => Buffer.from(part, 'base64url').toString());
  const mac = unsigned(header({ alg: 'HS256' }));
  const pem = createPublicKey(issuer.privateKey).export({ type: 'spki', format: 'pem' });

  test.each([
    ['alg none', 'INVALID: `alg`', `${unsigned(header({ alg: 'none' }))}.`],
    [
      'HS256 with the public key',
      'INVALID: `alg`',
      `${mac}.${createHmac('sha256', pem).update(mac).digest('base64url')}`,
    ],
    ['an alg of another key type', 'UNTRUSTED', header({ alg: 'ES384' })],
    ['no signature', 'UNTRUSTED', `${unsigned(good)}.`],
    ['altered claims', 'UNTRUSTED', `${unsigned(claims({ more: 1 }))}.${good.split('.')[2]}`],
    ["another issuer's key", 'UNTRUSTED', gitlab.mint(JSON.parse(body))],
    ['a path as kid', 'INVALID: `kid`', header({ kid: '../../etc/passwd' })],
    [
      'a duplicate header member',
      'INVALID.*duplicate member name',
      issuer.sign(head.replace('{', '{"alg":"none",'), body),
    ],
    [
      'a duplicate claim',
      'INVALID.*duplicate member name',
      issuer.sign(head, body.replace('{', '{"\\u0073ub":"x",')),
    ],
    ...['crit', 'jku', 'x5u', 'x5c', 'jwk', 'cty', 'b64'].map((name) => [
      name,
      'INVALID: the header',
      header({ [name]: 'https://evil/' }),
    ]),
    ['the typ of a proof', 'INVALID: `typ`', header({ typ: 'dpop+jwt' })],
    ['no aud', 'WRONG_AUDIENCE', claims({ aud: undefined })],
    ['several aud', 'WRONG_AUDIENCE', claims({ aud: [AUDIENCE, 'other'] })],
    ['a longer aud', 'WRONG_AUDIENCE', claims({ aud: `${AUDIENCE}.evil` })],
    ['a far-future exp', 'INVALID: `exp` is too far', claims({ exp: S + 86_401 })],
    ['a far-future exp and no iat', 'INVALID: `exp` is too far', claims({ exp: 1e10, iat: undefined })],
    ['a huge exp', 'INVALID: `exp`', claims({ exp: 1e308, iat: undefined })],
    ...['iat', 'nbf', 'exp'].map((name) => [
      `${name} in milliseconds`,
      `INVALID: \`${name}\` .* milliseconds`,
      claims({ [name]: S * 1000 }),
    ]),
    ['exp as text', 'INVALID: `exp`', claims({ exp: `${S + 60}` })],
    ['exp now', 'EXPIRED', claims({ exp: S })],
    ['nbf 31 s ahead', 'EXPIRED', claims({ nbf: S + 31 })],
    ['iat 31 s ahead', 'EXPIRED', claims({ iat: S + 31 })],
    ['a nested JWT', 'INVALID: the claims', issuer.sign(head, good)],
    ['deep nesting', 'INVALID.*deeply', issuer.sign(head, '['.repeat(9000))],
    ['five parts', 'INVALID.*compact', `${good}.AA.AA`],
    ['padding', 'INVALID.*compact', `${good}==`],
    ['too many bytes', 'INVALID.*larger', claims({ more: 'x'.repeat(32_768) })],
    ['another key in aud', 'WRONG_HOLDER', claims({ aud: `${AUDIENCE}#other`, cnf: { jkt: JKT } })],
    ['another key in cnf', 'WRONG_HOLDER', claims({ cnf: { jkt: 'other' } })],
    ['another certificate in cnf', 'WRONG_HOLDER', claims({ cnf: { jkt: JKT, 'x5t#S256': 'other' } })],
    ['an unknown cnf', 'INVALID: `cnf`', claims({ cnf: { jku: 'https://evil/' } })],
    ['an empty cnf', 'INVALID: `cnf`', claims({ cnf: {} })],
    ["an `act` claim in a workload's own token", 'WRONG_HOLDER', claims({ act: { sub: 'x' } })],
  ])('rejects an unacceptable JWT (%s) with the error EVIDENCE_%s', async (_what, expected, jwt) => {
    expect(await shown(jwt)).toMatch(new RegExp(`^EVIDENCE_${expected}`));
    expect(fetched.join()).not.toContain('evil');
  });

  test('tolerates iat and nbf 30 s in the future', async () => {
    expect(await shown(claims({ iat: S + 30, nbf: S + 30 }))).toBe('accepted');
  });

  test.each([
    { aud: `${AUDIENCE}#${JKT}` },
    { cnf: { jkt: JKT } },
    { cnf: { 'x5t#S256': Buffer.alloc(32, 0xcc).toString('base64url') } },
  ])(
    "treats a JWT with the claims %j as bound to the client's key, not as a bearer token",
    async (members) => {
      expect((await issuer.showTo(appraiser, claims(members))).evidence.isBearer).toBe(false);
    },
  );
});

test.each([
  [
    "another GitHub account that reuses the owner's name",
    github,
    { repository_owner_id: '66' },
    'UNTRUSTED: the claim',
  ],
  ['no repository_owner_id', github, { repository_owner_id: undefined }, 'UNTRUSTED: the claim'],
  ['an unknown iss', gitlab, { iss: 'https://gitlab.com/' }, 'UNTRUSTED: JWTs with this `iss`'],
  ['no project_id', gitlab, { project_id: undefined }, 'INVALID: the JWT needs'],
  ['a project_id too large to represent exactly', gitlab, { project_id: 2 ** 53 }, 'INVALID: the JWT needs'],
  ['`..` as its project_id', gitlab, { project_id: '..' }, 'INVALID: the ID mapped from the claims'],
  [
    'a terminal escape sequence in a claim',
    gitlab,
    { ref: '\u001b[2J' },
    'INVALID: the claims to be recorded',
  ],
  ['a long claim', gitlab, { ref: 'x'.repeat(2304) }, 'INVALID: the claims to be recorded'],
  [
    'no Kubernetes pod claim',
    kubelet,
    { 'kubernetes.io': { namespace: 'a', serviceaccount: { name: 'b' } }, pod_uid: 'x' },
    '`pod_uid`',
  ],
])('rejects an OIDC token with %s', async (_what, issuer, claims, expected) => {
  expect(await outcome(issuer.showTo(appraiser, issuer.mint(claims)))).toMatch(expected);
});

test('supports a generic issuer with a custom audience, nested claims and list claims', async () => {
  const own = await openIssuers({
    people: { audience: 'api://x', require: { groups: ['ops'] }, record: ['/a~1b/c', 'groups', 'toString'] },
  });
  const jwt = people.mint({ aud: 'api://x', sub: 'auth0|a/b', groups: ['dev', 'ops'], 'a/b': { c: 7 } });
  const { spiffeId, evidence } = await people.showTo(own.appraiser, jwt);
  expect(spiffeId.id).toBe('spiffe://example.org/people/auth0_7ca_2fb');
  expect([evidence.strength, evidence.claims]).toEqual(['said', { '/a~1b/c': '7', groups: '["dev","ops"]' }]);
});

test('rejects a JWT presented as a kind (OIDC, JWT-SVID) or role (workload, subject) that its issuer is not configured for', async () => {
  for (const [issuer, request] of [
    [people, { role: 'workload' }],
    [github, { role: 'subject' }],
    [spire, { role: 'subject' }],
    [spire, { kind: 'oidc' }],
  ] as const)
    expect(await outcome(issuer.showTo(appraiser, issuer.mint(), request))).toMatch('EVIDENCE_UNTRUSTED');
  expect(await outcome(spire.showTo(appraiser, gitlab.mint({ sub: spire.spiffeId })))).toMatch(
    'EVIDENCE_UNTRUSTED',
  );
  expect(await outcome(spire.showTo(appraiser, spire.mint(), { kind: 'tpm' }))).toMatch('EVIDENCE_INVALID');
});

describe('subject tokens', () => {
  const actor = spire.spiffeId;
  const chain = (...names: string[]) =>
    names.reduceRight<object | undefined>((act, sub) => ({ sub, act }), undefined);
  const shown = (claims: Record<string, unknown>) => people.showTo(appraiser, people.mint(claims), { actor });

  test('reports the earlier actors in a delegation chain from nested `act` claims', async () => {
    expect(await shown({ may_act: { sub: actor }, act: chain(actor, 'c', 'b', 'a') })).toMatchObject({
      spiffeId: { id: people.spiffeId },
      priorActors: ['c', 'b', 'a'],
    });
  });

  test.each([
    [{ act: chain('other', actor) }, 'WRONG_HOLDER: `act`'],
    [{ act: chain(actor), may_act: { sub: 'other' } }, 'WRONG_HOLDER: `may_act`'],
    [{ may_act: {} }, 'INVALID'],
    [{ may_act: null }, 'INVALID'],
    [{ act: chain(actor, 'd', 'c', 'b', 'a') }, 'deeper than 4'],
  ])(
    'rejects the JWT of the subject in a delegated request if it has the claims %j',
    async (claims, expected) => {
      expect(await outcome(shown(claims))).toMatch(expected);
    },
  );
});

test.each([
  [github, { spiffeId: 'spiffe://example.org/operator/alice' }, 'cannot vouch for'],
  [spire, { spiffeId: 'spiffe://other.org/a' }, 'cannot vouch for'],
  [github, { claims: { other: 'x' } }, 'cannot vouch for'],
  [github, { expiresAt: 2 ** 50 }, 'cannot vouch for'],
  [github, { signer: 'x' }, 'no longer trusted'],
  [github, { sub: 1 }, 'malformed'],
  [github, { signer: undefined, reason: 'POLICY_DENIED', message: 'x' }, 'malformed'],
])(
  'rejects a JWT verification result that is malformed or asserts more than issuer $name is trusted to assert (case %#)',
  async (issuer, lie, expected) => {
    const own = await openIssuers({}, (answer) => ({ ...answer, ...lie }));
    await expect(issuer.showTo(own.appraiser)).rejects.toThrow(expected);
  },
);
