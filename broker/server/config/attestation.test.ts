import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parse as parseYaml } from 'yaml';
import { AUDIENCE, FakeIssuer } from '../../../test/fakes/identity/issuers.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { PRESETS } from '../../identity/oidc/issuer.ts';
import { mapClaims } from '../../identity/oidc/mapped-claims.ts';
import { changesBetween } from './changes.ts';
import { parseConfig } from './config.ts';

const [github, people] = [new FakeIssuer('github'), new FakeIssuer('people')];
const parse = (issuers: readonly object[], more: object = { audience: AUDIENCE }, after = '') =>
  parseConfig(
    Buffer.from(`${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]
attestation: ${JSON.stringify({ issuers, ...more })}
${after}`),
    { file: '/etc/lastmile.yaml' },
  );
const url = (address?: string) => ({ jwks_file: undefined, jwks_url: address });

test('accepts 256 issuers, and no more', () => {
  const issuers = Array.from({ length: 257 }, (_, i) =>
    github.settings({
      name: `ci-${i}`,
      issuer: `https://ci-${i}.example.org`,
      spiffe_id: `spiffe://example.org/ci-${i}/{repository_owner_id}/{repository_id}`,
    }),
  );
  expect(parse(issuers.slice(1)).attestation.issuers).toHaveLength(256);
  expect(() => parse(issuers)).toThrow(/256/);
});

test('disables self-signed clients and JWT-SVIDs by default', () => {
  expect(parse([], {}).attestation).toMatchObject({
    selfSigned: false,
    jwtSvid: false,
    credentialLifetimeMs: 600_000,
  });
});

test('a GitHub issuer needs only a repository owner, and gets a default SPIFFE ID template and JWKS URL', () => {
  expect(parse([github.settings(url())]).attestation.issuers[0]).toMatchObject({
    spiffeId: 'spiffe://example.org/github/{repository_owner_id}/{repository_id}',
    strength: 'observed',
    jwks: { url: 'https://token.actions.githubusercontent.com/.well-known/jwks' },
  });
});

test.each([
  [{ require: { repository_owner: ['acme'] } }, 'restrict it to yours under `require`'],
  [{ type: 'oidc' }, 'needs `issuer`'],
  [{ jwks_url: 'https://a.example' }, 'exactly one of'],
  [url('http://a.example'), 'must begin with https://'],
  [{ ...url(), issuer: 'http://a.example' }, 'must begin with https://'],
  [url('https://me:secret@a.example'), 'without user and password'],
  [{ jwks_ca: 'ca.pem' }, '`jwks_url` only'],
  [{ jwks_max_age: '1m' }, 'longer than `jwks_refresh`'],
  [{ spiffe_id: 'spiffe://other.org/ci/{sub}' }, 'must begin with spiffe://example.org/'],
  [{ spiffe_id: 'spiffe://example.org/{actor}/{ref}' }, 'a fixed segment'],
  [{ spiffe_id: 'spiffe://example.org/ci/{actor}-{ref}' }, 'a whole segment'],
  [{ spiffe_id: 'spiffe://example.org/people/{actor}' }, 'subjects need IDs of their own'],
  [{ rebind: 'same-pod' }, '`type: kubernetes` only'],
  [{ name: 'people' }, 'another issuer is named'],
  [{ issuer: 'https://login.example.org' }, 'the same `issuer`'],
  [{ strength: 'hardware-signed' }, 'strength'],
])('rejects an identity token issuer configured with %j', (settings, message) => {
  expect(() => parse([people.settings(), github.settings(settings)])).toThrow(message);
});

test('rejects a configuration that enables JWT-SVIDs or an OIDC issuer without `audience`', () => {
  expect(() => parse([], { jwt_svid: true })).toThrow('needs `audience`');
  expect(() => parse([github.settings()], {})).toThrow('needs `audience`');
});

test('adding or changing an OIDC issuer needs no restart, and the configuration diff names each affected issuer', () => {
  const after = parse([people.settings(), github.settings({ require: { repository_id: ['74'] } })]);
  expect(changesBetween(parse([github.settings()]).settings, after.settings).map(Object.values)).toEqual([
    ['attestation.issuers[github].require', '{"repository_owner_id":["65"]} -> {"repository_id":["74"]}', ''],
    ['attestation.issuers[people]', 'added', ''],
  ]);
});

test("the manual's example of JWT issuers is valid configuration, and its table of issuer types matches the built-in defaults", () => {
  const page = readFileSync(
    new URL('../../../docs/reference/credentials-and-proofs.md', import.meta.url),
    'utf8',
  );
  const example = parseYaml(/```yaml([^`]*)/.exec(page)![1]!) as { attestation: object };
  expect(parse([], example.attestation).attestation.issuers).toHaveLength(4);
  for (const [type, { path, record }] of Object.entries(PRESETS))
    expect(page).toContain(`| \`${type}\` | \`${path}\` | ${record.join(', ') || 'none'} |`);
});

test('rejects an issuer named like a trust domain, which would be ambiguous in rules', () => {
  const more = `trust_domains: [{ name: github, bundle_file: other.pem }]`;
  expect(() => parse([github.settings()], undefined, more)).toThrow('is the name of a trust domain');
});

const issuerOf = (type: string, more: object) =>
  parse([{ name: type, type, ...more }]).attestation.issuers[0]!;
const aws = (more = {}) => issuerOf('aws', { issuer: 'https://sts.example.org', ...more });

test.each([
  ['arn:aws:iam::123456789012:role/Signer', '/'],
  ['arn:aws-us-gov:iam::123456789012:role/team/a/Signer', '/team/a/'],
])(
  'an AWS issuer takes the account and role only from the subject ARN %s, and ignores request tags',
  (sub, path) => {
    const sts = { org_id: 'o-1', request_tags: { role: 'Admin' } };
    const claims = { sub, account: '9', role: 'Admin', 'https://sts.amazonaws.com/': sts };
    expect(mapClaims(claims, aws({ require: { account: ['123456789012'] } }))).toEqual({
      spiffeId: 'spiffe://example.org/aws/123456789012/Signer',
      claims: { account: '123456789012', role: 'Signer', role_path: path, org_id: 'o-1' },
    });
    expect(() => mapClaims(claims, aws({ require: { role: ['Admin'] } }))).toThrow('`role`');
  },
);

test.each([
  'arn:aws:iam::123456789012:root',
  'arn:aws:iam::123456789012:user/Signer',
  'arn:aws:iam::123456789012:user/arn:aws:iam::123456789012:role/Signer',
  'arn:aws:sts::123456789012:assumed-role/Other/Signer',
  'arn:aws:sts::123456789012:federated-user/Signer',
  'arn:aws:iam::123456789012:role/',
  'arn:aws:iam::123456789012:role/Signer\n',
])(
  'an AWS issuer rejects the subject %j, which is not an IAM role ARN, even with a custom SPIFFE ID template',
  (sub) => {
    const issuer = aws({ spiffe_id: 'spiffe://example.org/aws/{sub}' });
    expect(() => mapClaims({ sub }, issuer)).toThrow('the ARN of an IAM role');
  },
);

test('a Google issuer must be restricted by `sub` or `project_number`, not by email alone', () => {
  for (const require of [{}, { email: ['a@example.org'] }])
    expect(() => issuerOf('google', { require })).toThrow('with sub or project_number');
  const google = issuerOf('google', { require: { project_number: ['42'] } });
  const claims = { sub: '107', google: { compute_engine: { project_number: 42 } } };
  expect(mapClaims(claims, google).spiffeId).toBe('spiffe://example.org/google/107');
  expect(() => mapClaims({ sub: '107', project_number: 42 }, google)).toThrow('`project_number`');
});

test('AWS and Google issuers default to the weakest evidence strength, `said`, because their credentials work on any machine', () => {
  expect([aws().strength, issuerOf('google', { require: { sub: ['1'] } }).strength]).toEqual([
    'said',
    'said',
  ]);
});
