import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { compilePolicy } from '../decide/compile.ts';
import type { KeyUseQuery } from '../decision.ts';
import { formatSourceIssue } from '../source/source-issue.ts';
import { loadCases, runCases } from './cases.ts';
import type { ReplayedPolicy } from './replay-player.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

const POLICY = compilePolicy(
  bytes(`
version: 1
rules:
  - id: signs
    workloads: ["spiffe://example.org/ns/payments/sa/*"]
    keys: [payments/jwt]
    operations: [sign]
    algorithms: [ES256]
  - id: closed
    effect: deny
    workloads: ["spiffe://example.org/**"]
    keys: [payments/old]
    operations: [sign]
`),
  { hash: 'sha256:test' },
);

function run(
  text: string,
  policy: ReplayedPolicy = POLICY,
): { readonly failures: string[]; readonly passed: number } {
  const loaded = loadCases(bytes(text), 'cases.yaml');
  if (!loaded.ok) throw new Error(loaded.issues.map(formatSourceIssue).join('\n'));
  const { failures, passed } = runCases(loaded.cases, policy);
  return { failures: failures.map(({ issue }) => formatSourceIssue(issue)), passed };
}

function mistakes(text: string): string[] {
  const loaded = loadCases(bytes(text), 'cases.yaml');
  return loaded.ok ? [] : loaded.issues.map(formatSourceIssue);
}

const APPROVED = compilePolicy(
  bytes(`
version: 1
approvers:
  - id: anna
    keys: [{ method: jws, publicKey: '{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}' }]
groups: { treasury: [anna] }
rules:
  - id: settles
    workloads: ["spiffe://example.org/ns/treasury/sa/settle"]
    keys: [treasury/settlement]
    operations: [sign]
    limits: [{ max: 1, per: 1s, by: rule }]
    quorum: { approvals: 1, of: treasury, within: 15m }
`),
  { hash: 'sha256:approved' },
);

describe('cases with approvals', () => {
  const settles = (more: string): string => `
version: 1
cases:
  - name: settles
    workload: spiffe://example.org/ns/treasury/sa/settle
    key: treasury/settlement
    operation: sign
    algorithm: ES256
${more}`;

  test('a policy test treats unapproved requests as pending, and does not count them against rate limits', () => {
    const text = settles(`    requests:
      - { expect: pending, rule: settles, times: 3 }
      - { expect: allow, approved: true, rule: settles }
      - { expect: deny, approved: true, rule: settles }
      - { expect: pending, after: 2s }
      - { expect: deny, content: digest, rule: "" }
`);
    expect(run(text, APPROVED)).toEqual({ failures: [], passed: 1 });
  });

  test('the failure message of a policy test case explains the approval that the request would need', () => {
    expect(run(settles('    expect: allow\n'), APPROVED).failures).toEqual([
      expect.stringContaining(
        'settles: expected allow, but got pending by settles: needs 1 approval of treasury, within 15m',
      ),
    ]);
    expect(run(settles('    expect: pending\n    content: digest\n'), APPROVED).failures).toEqual([
      expect.stringContaining('approvers cannot inspect a digest'),
    ]);
  });
});

describe('policy test cases', () => {
  test('passes when the policy decides as expected', () => {
    const text = `
version: 1
policy: policy.yaml
cases:
  - name: the API signs
    workload: spiffe://example.org/ns/payments/sa/api
    key: payments/jwt
    operation: sign
    algorithm: ES256
    expect: allow
    rule: signs
  - name: nobody signs with the old key
    workload: spiffe://example.org/ns/payments/sa/api
    key: payments/old
    operation: sign
    algorithm: ES256
    expect: deny
    rule: closed
  - name: nobody else signs
    workload: spiffe://example.org/ns/billing/sa/api
    key: payments/jwt
    operation: sign
    algorithm: ES256
    expect: deny
    rule: ""
`;
    expect(run(text)).toEqual({ failures: [], passed: 3 });
    expect(loadCases(bytes(text))).toMatchObject({ cases: { policy: 'policy.yaml' } });
  });

  test('reports a failed test case with its line and the rule requirements that the request did not meet', () => {
    const { failures } = run(`version: 1
cases:
  - name: signs with ES384
    workload: spiffe://example.org/ns/payments/sa/api
    key: payments/jwt
    operation: sign
    algorithm: ES384
    expect: allow
  - name: by another rule
    workload: spiffe://example.org/ns/payments/sa/api
    key: payments/jwt
    operation: sign
    algorithm: ES256
    expect: allow
    rule: other
`);
    expect(failures).toEqual([
      'cases.yaml:8:13: signs with ES384: expected allow, but got deny: no rule allows it; nearest is signs: algorithm ES384 is not among ES256',
      'cases.yaml:15:11: by another rule: expected allow by other, but got allow by signs',
    ]);
  });

  /** Records the queries to a policy that allows three requests per second. */
  const asked: KeyUseQuery[] = [];
  const limited: ReplayedPolicy = {
    hash: 'sha256:limited',
    explain: (query) => POLICY.explain(query),
    usableOperations: () => [],
    takesRawSigning: () => true,
    decide: (query) => {
      asked.push(query);
      const limit = {
        id: 'few/calls',
        max: 3,
        perMs: 1000,
        by: 'workload',
        unit: 'calls',
        window: 'smooth',
      } as const;
      const allowance = { rule: 'few', limits: [limit], guards: [], isOpenAt: () => true };
      return { effect: 'allow', rule: 'few', policyHash: '', alternatives: [allowance] };
    },
  };

  test('counts limits within a case, and resets them between cases', () => {
    const one = `
    workload: spiffe://example.org/a
    key: k
    operation: sign
    at: 2026-11-21T08:00:00Z
    requests:
      - { times: 3, expect: allow, rule: few }
      - { times: 5, expect: deny, rule: few }
      - { after: 999ms, expect: deny }
      - { after: 1ms, times: 3, expect: allow }
      - { workload: spiffe://example.org/b, expect: allow }
      - { at: "2026-11-21T09:00:00+01:00", expect: deny }`;
    expect(run(`version: 1\ncases:\n  - name: one${one}\n  - name: two${one}\n`, limited)).toEqual({
      failures: [],
      passed: 2,
    });
  });

  test('reports which request failed in a test case that repeats its request with `times`', () => {
    const { failures } = run(
      `version: 1
cases:
  - name: five
    workload: spiffe://example.org/a
    key: k
    operation: sign
    times: 5
    expect: allow
`,
      limited,
    );
    expect(failures).toEqual([
      'cases.yaml:8:13: five (repetition 4 of 5): expected allow, but got deny by few: the limit `few/calls` of 3 calls is exhausted for another 1000 ms',
    ]);
  });

  test('passes every decision input to the policy', () => {
    asked.length = 0;
    run(
      `version: 1
cases:
  - name: all
    workload: spiffe://example.org/a
    key: k
    operation: sign-jwt
    algorithm: EdDSA
    at: 2026-11-21T08:00:00Z
    doubt: 2s
    bytes: 7
    version: 3
    evidence: [x509-svid, tpm]
    peer: 10.1.2.3
    request: { jwt: { aud: [a], n: 7, share: 0.5, on: true, none: null } }
    expect: allow
`,
      limited,
    );
    expect(asked).toEqual([
      {
        spiffeId: 'spiffe://example.org/a',
        key: 'k',
        operation: 'sign-jwt',
        algorithm: 'EdDSA',
        decisionInputs: {
          now: Date.UTC(2026, 10, 21, 8),
          clockDoubtMs: 2000,
          bytes: 7,
          content: 'typed',
          version: 3,
          typed: {
            type: 'jwt',
            facts: {
              header: { typ: 'JWT' },
              iat: BigInt(Date.UTC(2026, 10, 21, 8) / 1000),
              aud: ['a'],
              n: 7n,
              share: 0.5,
              on: true,
              none: null,
            },
          },
          evidence: ['x509-svid', 'tpm'],
          peerAddress: '10.1.2.3',
        },
      },
    ]);
  });

  test('normalises a request as the broker does before deciding it', () => {
    const policy = compilePolicy(
      bytes(`version: 1
certificateProfiles: [{ id: web, issuer: self, validity: { max: 1d }, keyUsage: [digitalSignature] }]
rules:
  - { id: mints, workloads: ["spiffe://example.org/a"], keys: [k], operations: [sign-jwt] }
  - id: evil
    effect: deny
    workloads: ["spiffe://example.org/a"]
    keys: [k]
    operations: [sign-jwt]
    when: '"https://evil" in request.jwt.aud || (has(request.jwt.nbf) && request.jwt.nbf > request.jwt.iat)'
  - id: issues
    workloads: ["spiffe://example.org/a"]
    keys: [k]
    operations: [sign-certificate]
    certificate: { profiles: [web] }
    when: 'request.x509.dns == [] && request.x509.notAfter < timestamp("2027-01-01T00:00:00Z") && request.algorithm == "Ed25519"'
`),
      { hash: 'h' },
    );
    const about = `
    workload: spiffe://example.org/a
    key: k`;
    const text = `version: 1
cases:
  - name: one audience by itself${about}
    operation: sign-jwt
    request: { jwt: { aud: "https://evil" } }
    expect: deny
    rule: evil
  - name: another${about}
    operation: sign-jwt
    request: { jwt: { aud: "https://good", lifetime: 60 } }
    expect: allow
  - name: moments and lists${about}
    operation: sign-certificate
    algorithm: EdDSA
    request: { x509: { profile: web, notAfter: "2026-12-31T00:00:00Z" } }
    expect: allow
    rule: issues
`;
    expect(run(text, policy)).toEqual({ failures: [], passed: 3 });
  });

  test('accepts the example in the policy reference', () => {
    const page = readFileSync(new URL('../../docs/reference/policy.md', import.meta.url), 'utf8');
    const [, example = ''] = /## Test cases\n[^#]*?```yaml\n([\s\S]*?)```/.exec(page) ?? [];
    expect(example).not.toBe('');
    expect(mistakes(example)).toEqual([]);
  });

  const typed = (operation: string) =>
    `workload: spiffe://example.org/a\n    key: k\n    operation: ${operation}\n    `;
  const complete = typed('sign');
  test.each([
    ['', ':1:1: the file is empty'],
    ['version: 1\ncases: []\n', ':2:8: `cases` is too small'],
    ['version: 1\ncases:\n  - name: a\n    wrkload: x\n    expect: deny\n', ':4:5: unknown field `wrkload`'],
    [
      `version: 1\ncases:\n  - name: a\n    ${complete}at: soon\n    expect: deny\n`,
      ':7:9: `cases[0].at` must be a timestamp',
    ],
    ['version: 1\ncases:\n  - name: a\n    expect: deny\n', ':3:5: `workload` is missing'],
    [`version: 1\ncases:\n  - name: a\n    ${complete}\n`, ':3:5: the case needs `expect` or `requests`'],
    [
      `version: 1\ncases:\n  - name: a\n    ${complete}expect: deny\n    requests: [{ expect: deny }]\n`,
      ':7:13: `expect` must be set on each item',
    ],
    [
      'version: 1\ncases:\n  - name: a\n    workload: example.org/a\n    key: k\n    operation: sign\n    expect: deny\n',
      ':4:15: `example.org/a` is not',
    ],
    [
      `version: 1\ncases:\n  - name: a\n    ${complete}expect: deny\n  - name: a\n    ${complete}expect: deny\n`,
      ':8:11: another case is already named `a`',
    ],
    [
      `version: 1\ncases:\n  - name: a\n    ${typed('sign-jwt')}request: { jwt: [1] }\n    expect: deny\n`,
      ':7:21: must be a mapping',
    ],
    [
      `version: 1\ncases:\n  - name: a\n    ${complete}request: { jwt: { aud: a } }\n    expect: deny\n`,
      ':7:21: `jwt` does not apply to `sign`',
    ],
    [
      `version: 1\ncases:\n  - name: a\n    ${complete}content: plaintext\n    expect: deny\n`,
      ':7:14: `sign` takes message or digest',
    ],
    ...[
      ['sign-jwt', 'jwt: { lifetime: 15m }', ':7:33: must be a whole number of seconds'],
      ['sign-jwt', 'jwt: { aud: [5] }', ':7:29: must be a string'],
      ['sign-jwt', 'jwt: { jti: a }', ':7:28: cannot be set: it is generated after the policy decision'],
      ['sign-certificate', 'x509: { dns: a.example }', ':7:29: must be a list'],
      ['sign-certificate', 'x509: { dnsNames: [a] }', ':7:34: unknown field `dnsNames`: '],
      ['sign-certificate', 'x509: { notAfter: tomorrow }', ':7:34: must be a timestamp such as'],
      ['sign-certificate', 'x509: { possession: CSR }', ':7:36: must be one of csr, none, self'],
      ['sign-certificate', 'x509: { publicKey: { bits: "2048" } }', ':7:43: must be a whole number'],
      ['sign-dsse', 'dsse: { subjects: [{ nam: a }] }', ':7:42: unknown field `nam`: did you mean `name`?'],
    ].map(([operation, facts, message]) => [
      `version: 1\ncases:\n  - name: a\n    ${typed(operation!)}request: { ${facts} }\n    expect: deny\n`,
      message!,
    ]),
  ])('rejects an invalid file with the error’s position: %#', (text, message) => {
    expect(mistakes(text)[0]).toContain(`cases.yaml${message}`);
  });
});

describe('the time of a request in a sequence', () => {
  const at = (time: string): string => `at: 2027-03-10T${time}:00Z`;

  function timesOf(ofCase: string, requests: readonly string[]): string[] {
    const items = requests.map((request) => `{ expect: allow, ${request} }`);
    const fields = 'name: a, workload: "spiffe://example.org/a", key: a/b, operation: sign';
    const loaded = loadCases(
      bytes(`{ version: 1, cases: [{ ${fields}, requests: [${items}], ${ofCase} }] }`),
    );
    if (!loaded.ok) throw new Error(loaded.issues.map(formatSourceIssue).join('\n'));
    return loaded.cases.cases[0].steps.map(({ query }) =>
      new Date(query.decisionInputs.now).toISOString().slice(11, 16),
    );
  }

  test.each([
    [
      'stays where `after` moved it',
      at('17:00'),
      ['', 'after: 2h', '', 'after: 1h'],
      '17:00 19:00 19:00 20:00',
    ],
    ["starts at the case's `at`", at('17:00'), ['after: 2h', ''], '19:00 19:00'],
    ['stays where a later `at` moved it', at('17:00'), [at('19:00'), ''], '19:00 19:00'],
    ["moves on to the case's `at` from an earlier one", at('17:00'), [at('07:00'), ''], '07:00 17:00'],
    ["goes back for a request's own `at`", at('17:00'), ['after: 2h', at('17:00'), ''], '19:00 17:00 17:00'],
    [
      'stays in a case without `at`',
      '',
      ['', 'after: 2h', '', at('07:00'), ''],
      '00:00 02:00 02:00 07:00 07:00',
    ],
    ['stays before the default time', '', ['at: 1999-03-10T07:00:00Z', ''], '07:00 07:00'],
  ])('%s', (_, ofCase, requests, times) => {
    expect(timesOf(ofCase, requests).join(' ')).toBe(times);
  });
});
