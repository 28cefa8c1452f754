import { describe, expect, it } from 'vitest';
import { textForms } from '../../test/fakes/commands/text-forms.ts';
import { formatSourceIssue } from '../source/source-issue.ts';
import { withTenantFile } from '../tenants/parts.ts';
import { loadPolicy } from './load.ts';

const rule = (id, more = '', key = 'a/b') => `  - id: ${id}
    workloads: [spiffe://example.org/shop/w]
    keys: [${key}]
    operations: [sign]
${more}`;
const HEAD = 'version: 1\nrules:\n';
const POLICY = `${HEAD}${rule('all')}  # closed\n${rule('closed', '    effect: deny\n')}`;
const PLATFORM = `${POLICY}tenants:
  - { id: shop, owners: [spiffe://example.org/owner], workloads: ["spiffe://example.org/shop/**"] }
--- # tenant shop
`;
const TENANT = `${HEAD}${rule('shop.signs', '', 'shop/k')}`;
const load = (input, options = {}) => loadPolicy(Buffer.from(input), { file: 'p', ...options });
const refusal = (text) => load(text).issues.map(formatSourceIssue)[0];

describe.each([
  ['a policy', POLICY, 2],
  ['a policy with a new tenant', PLATFORM, 2],
  ["a policy with a tenant's file", PLATFORM + TENANT, 3],
])('text encodings of %s', (_, text, count) => {
  it.each(textForms(text))('loads the same rules from a policy file that is encoded as %s', (_, bytes) => {
    expect(load(bytes)).toMatchObject({ issues: [], rules: { length: count } });
    expect(load(bytes).rules).toEqual(load(text).rules);
  });
});

it('a CR ends a comment in a file whose other lines end in LF', () => {
  const mixed = POLICY.replace(/# closed.*/s, (rest) => rest.replaceAll('\n', '\r'));
  expect(load(mixed).rules.map(({ effect }) => effect)).toEqual(['allow', 'deny']);
});

it.each(textForms(TENANT))(
  "merges a tenant's file encoded as %s into a policy in any encoding",
  (_, bytes) => {
    for (const [, platform] of textForms(PLATFORM))
      expect(load(withTenantFile(platform, { tenant: 'shop', bytes })).rules).toEqual(
        load(PLATFORM + TENANT).rules,
      );
  },
);

it.each(textForms(`${HEAD}--- # tenant bank\n`))(
  "rejects a tenant's policy file, encoded as %s, that starts another tenant's section with `--- # tenant`",
  (_, bytes) => {
    expect(() => withTenantFile(Buffer.from(PLATFORM), { tenant: 'shop', bytes }, 't')).toThrow(
      /^t:3:1: .*tenant/,
    );
  },
);

describe('typographic mistakes', () => {
  const withLine = (line) => `${HEAD}${rule('one', `${line}\n`)}`;
  const limit = (max) => withLine(`    limits: [{ max: ${max}, per: 1d, by: key }]`);
  const jwt = (issuers) => withLine(`    jwt: { issuers: [${issuers}] }`).replace('[sign]', '[sign-jwt]');

  it.each([
    [jwt('\u201chttps://pay.example\u201d'), /^p:7:22: .*curly quote \(U\+201C\)/],
    [jwt('a,\u00a0b'), /^p:7:24: .*space \(U\+00A0\)/],
    [withLine('    when: request.key == \u2018a\u2019'), /^p:7:.*curly quote/],
    [withLine('\u00a0\u00a0\u00a0\u00a0effect: deny'), /^p:7:1: .*space \(U\+00A0\)/],
    [
      `${withLine('\u00a0\u00a0\u00a0\u00a0effect: deny')}    mode: enforce\n`,
      /^p:7:1: .*indented with .*U\+00A0/,
    ],
    [withLine('    effect:\u00a0deny'), /^p:7:.*U\+00A0/],
    ['version:\u00a01\n# A comment.\n\nrules: []\n', /^p:1:9: the colon is followed by .*U\+00A0/],
    ...['10,000', '10.000', '10.500', '1.000.000', '10_000', '10 000', "10'000"].map((max) => [
      limit(max),
      /^p:7:.*without thousands separators/,
    ]),
    [limit('"10"'), /remove the quotes/],
    ['version: "1"\n', /^p:1:10: .*remove the quotes/],
    [
      'version: 1\napprovers:\n  - id: a\n    keys:\n      - method: sshsig\n        publicKey: |\n          ssh-ed25519 AAAA\n',
      /YAML block .* write `\|-`/,
    ],
  ])(
    'names the cause of an error such as a curly quote, non-breaking space or thousands separator: %#',
    (text, cause) => {
      expect(refusal(text)).toMatch(cause);
    },
  );

  it('still loads an already active policy with the ambiguous number `10.000`, and reports its line', () => {
    expect(load(limit('10.000'), { isInForce: true })).toMatchObject({
      issues: [],
      tolerated: [{ issue: { line: 7 } }],
    });
  });

  it('allows typographic characters in comments, descriptions and quoted values', () => {
    expect(
      refusal(`${jwt('"\u201ca\u201d"')}    description: \u201cBank\u201d tokens # 10.000\u00a0a day\n`),
    ).toBeUndefined();
  });
});
