/** Tests the checks on a finished JWT payload, and how rules, approvals and the policy tools treat one. */

import { describe, expect, it } from 'vitest';
import { API, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { factsInText, factsWithoutTimestamps } from '../../approvals/request/facts-for-approvers.ts';
import { jwtMessage } from '../../client/typed-signing.ts';
import { factsForApprovers } from '../content-for-approvers.ts';
import { type JwtInput, jwtRequest } from './sign-jwt.ts';

const T = 1_800_000_000;
const EMPTY = { key: 'k', version: 0, algorithm: '', claims: new Uint8Array(), lifetimeSeconds: 0, type: '' };

function request(claims: object | string, more: Partial<JwtInput> = {}) {
  const payload = Buffer.from(typeof claims === 'string' ? claims : JSON.stringify(claims));
  return jwtRequest({ ...EMPTY, payload, ...more }, T * 1000);
}

describe('time claims of a complete JWT payload supplied by the caller', () => {
  it.each([
    ['a GitHub App JWT', { iat: T - 60, exp: T + 540, iss: 'app' }, 600],
    ['the oldest iat', { iat: T - 300, exp: T + 1 }, 301],
    ['the newest iat and nbf', { iat: T + 60, nbf: T + 60, exp: T + 70 }, 10],
    ['nbf without iat', { nbf: T - 10, exp: T + 10 }, 20],
    ['exp alone', { exp: T + 10 }, 10],
  ])('computes the JWT lifetime that policy rules see, given %s', (_what, claims, lifetime) => {
    expect(request(claims)).toMatchObject({
      facts: { lifetime: BigInt(lifetime) },
      expiresAt: claims.exp * 1000,
    });
  });

  it.each([
    [{ iat: T }, 'must have `exp`'],
    [{ exp: `${T + 10}` }, 'as a number, without quotes'],
    [{ exp: T }, 'expired 0 s ago'],
    [{ exp: T + 367 * 86_400 }, 'over 366 days'],
    ...['iat', 'nbf', 'exp'].flatMap((name) => [
      [{ exp: T + 99, [name]: T * 1000 }, `\`${name}\` must be in Unix seconds, but is in milliseconds`],
      [{ exp: T + 99, [name]: T * 1000 + 0.5 }, 'milliseconds'],
      [{ exp: T + 99, [name]: T * 1e9 }, 'milliseconds or a finer unit'],
      [{ exp: T + 99, [name]: T + 0.25 }, `\`${name}\` has a fraction: round it down`],
      [{ exp: T + 99, [name]: 900 }, 'not a duration'],
    ]),
    [{ exp: T + 99, order: { exp: 1.5 } }, 'write it as a string'],
    [{ iat: T + 61, exp: T + 99 }, '`iat` is 61 s ahead of'],
    [{ iat: T - 301, exp: T + 99 }, '`iat` is 301 s behind'],
    [{ iat: T, nbf: T + 61, exp: T + 99 }, '`nbf` is 61 s ahead of'],
    [{ iat: T, nbf: T - 301, exp: T + 99 }, 'behind'],
    [{ iat: null, exp: T + 99 }, '`iat` is not a time'],
    [{ iat: T + 30, exp: T + 30 }, 'later than `iat`'],
    [{ exp: T + 99, jti: 1 }, '`jti` is not a string'],
    [{ exp: T + 99, lifetime: 1 }, 'reserved'],
    [`{"exp":${T + 99},"exp":${T + 9}}`, /claims/],
    ['[]', 'not a JSON object'],
  ])('rejects the invalid payload %j', (claims, message) => {
    expect(() => request(claims)).toThrow(message);
  });
});

it.each([{ claims: Buffer.from('{}') }, { lifetimeSeconds: 60 }, { notBefore: 'now' }])(
  'the broker and the SDK reject a request that combines a complete JWT payload with %j',
  (more) => {
    expect(() => request({ exp: T + 9 }, more)).toThrow('has its own claims and times');
    expect(() => jwtMessage({ key: 'k', payload: '{}', ...more })).toThrow('has its own claims and times');
  },
);

it.each([
  ['a complete payload', request({ iat: T, nbf: T, exp: T + 9, jti: 'a', aud: 'b' })],
  [
    'claims with nbf',
    jwtRequest({ ...EMPTY, claims: Buffer.from('{}'), lifetimeSeconds: 9, notBefore: 'now' }, T),
  ],
])(
  'for a JWT request with %s, the text shown to approvers matches the audited JWT fields',
  (_what, { forApprovers, facts }) => {
    const { attachment } = factsForApprovers('jwt', forApprovers);
    expect(factsInText('jwt', String(attachment))).toEqual(factsWithoutTimestamps('jwt', facts));
  },
);

describe('policy rules for a complete JWT payload supplied by the caller', () => {
  const rule = (id: string, more = '') =>
    `  - { id: ${id}, workloads: ["${API}"], keys: [k], operations: [sign-jwt], ${more} }\n`;
  const OPTED = rule('opted', 'jwt: { finishedPayload: true }');
  const until = new Date(T * 1000 + 3_600_000).toISOString();

  it.each([
    ['denied by a rule without the setting', rule('plain'), ''],
    ['denied by a rule that sets it to false', rule('off', 'jwt: { finishedPayload: false }'), ''],
    [
      'denied by a dry-run rule without the setting',
      rule('dry', `mode: observe, until: "${until}", jwt: { maxLifetime: 1s }`),
      '',
    ],
    ['allowed by a rule with the setting, beside one without', rule('plain') + OPTED, 'opted'],
    ['denied by a deny rule, beside a rule with the setting', rule('no', 'effect: deny') + OPTED, ''],
  ])(
    'an allow rule matches only if it opts in with `jwt.finishedPayload: true`: %s',
    (_what, rules, allowedBy) => {
      const { content, facts } = request({ exp: T + 9 });
      const moment = { now: T * 1000, clockDoubtMs: 0, bytes: 1, version: 0, evidence: [], peerAddress: '' };
      const decisionInputs = { ...moment, content, typed: { type: 'jwt', facts } };
      const query = { spiffeId: API, operation: 'sign-jwt', key: 'k', algorithm: 'ES256', decisionInputs };
      const { effect, rule: id, considered } = policyOf(`version: 1\nrules:\n${rules}`).explain(query);
      expect(effect === 'allow' ? id : '').toBe(allowedBy);
      for (const one of considered) expect(one.matched).toBe(['opted', 'no'].includes(one.rule));
    },
  );
});
