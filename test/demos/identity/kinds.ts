/** Lists each kind of identity, with the `connect` options that it needs and the attacks that must fail. */

import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { IdentityOptions } from '../../../broker/client/transport/identity-options.ts';
import { AUDIENCE, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { writeSvidFiles } from '../../fakes/identity/svid-files.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { createTestPki } from '../../fakes/pki.ts';
import type { Agent } from './agents.ts';
import type { Issuers } from './issuers.ts';

/** A description, the expected rejection reason, and the connection options. */
export type Attack = readonly [what: string, reason: string, options: IdentityOptions];

export interface Kind {
  readonly name: string;
  readonly counterpart: string;
  readonly options: IdentityOptions;
  /** Expected fields of the signature's audit entry. */
  readonly entry: object;
  readonly attacks: readonly Attack[];
}

const id = (path: string): string => `spiffe://example.org/${path}`;

/** Added to the development policy, which already lets the payments workload sign. */
export const RULES: string = Object.entries({
  'github/65/74': `evidence: {issuer: [github], bearer: false}, proof: required, when: 'claims.github.ref == "refs/heads/main"'`,
  'gitlab/72/20': 'evidence: {strength: observed, max_age: 10m}',
  'kubernetes/ns/payments/sa/api': 'evidence: {issuer: [kubernetes]}',
  'jose/batch': 'evidence: {has: [oidc]}',
  'python/nightly': 'evidence: {has: [oidc]}',
  'python/assistant': `subjects: ["${id('people/*')}"], limits: [{max: 10, per: 1h, by: subject}]`,
  'people/alice': 'evidence: {issuer: [people]}',
})
  .map(
    ([path, terms]) =>
      `  - {id: ${path.replaceAll('/', '-')}, workloads: ["${id(path)}"], keys: [payments/jwt], operations: [sign], ${terms}}\n`,
  )
  .join('');

/** `directory` has the current trust bundle in bundle.pem. `afterRotation` is refused once the authorities are replaced. */
export async function kindsOf(agent: Agent, address: string, issuers: Issuers, directory: string) {
  const { github, gitlab, kubernetes, people, jose, python } = issuers;
  const selfSigned = { trustBundleFile: join(directory, 'bundle.pem') };
  const source = (
    get: (thumbprint: string) => string | Promise<string>,
    kind: 'oidc' | 'jwt-svid' = 'oidc',
  ) =>
    ({
      from: 'callback',
      kind,
      get: (asked: { keyThumbprint: string }) => get(asked.keyThumbprint),
    }) as const;
  const showing = (...jwt: Parameters<typeof source>): IdentityOptions => ({
    selfSigned,
    evidence: source(...jwt),
  });
  const job = (claims: object) => showing((key) => github.mint({ aud: `${AUDIENCE}#${key}`, ...claims }));
  const assistant = showing(() => python());
  const actingFor = (jwt: string) => ({ ...assistant, onBehalfOf: source(() => jwt) });
  const inFiles = (svid: { certificate: string; key: string }) => ({
    svid: { ...writeSvidFiles(mkdtempSync(join(directory, 'svid-')), svid, ''), ...selfSigned },
  });
  const entry = (subject: string, evidence: object) => ({ subject, attested: { evidence: [evidence] } });

  const files = inFiles(await agent.mintX509(PAYMENTS));
  const forged = await (await createTestPki({ trustDomain: 'example.org' })).issue({ spiffeId: PAYMENTS });
  const oldJwtSvid = await agent.mintJwt(PAYMENTS, AUDIENCE);
  const x509Entry = { subject: PAYMENTS, inputs: { evidence: ['x509-svid'] } };
  const path = join(directory, 'projected-token');
  writeFileSync(path, kubernetes.mint());
  const pod = { selfSigned, evidence: { from: 'file', path } } as const;
  const pipeline = {
    selfSigned,
    evidence: { from: 'variable', name: 'ID_TOKEN' },
    env: { ID_TOKEN: gitlab.mint() },
  } as const;
  const forAlice = actingFor(people.mint({ act: { sub: id('python/assistant'), act: { sub: 'planner' } } }));
  const otherKey = 'A'.repeat(43);

  const x509Svid: Kind = {
    name: 'X.509-SVID, Workload API',
    counterpart: agent.name,
    options: { svid: { workloadApi: address, spiffeId: PAYMENTS } },
    entry: x509Entry,
    attacks: [
      [
        'an SVID that no rule names',
        'POLICY_DENIED',
        { svid: { workloadApi: address, spiffeId: id('human/auditor') } },
      ],
    ],
  };
  const jwtSvid: Kind = {
    name: 'JWT-SVID, Workload API',
    counterpart: agent.name,
    options: {
      selfSigned,
      evidence: { from: 'workload-api', address, spiffeId: PAYMENTS, audience: AUDIENCE },
    },
    entry: entry(PAYMENTS, { kind: 'jwt-svid', isBearer: false }),
    attacks: [
      [
        'made for another service',
        'EVIDENCE_WRONG_AUDIENCE',
        showing(() => agent.mintJwt(PAYMENTS, 'other'), 'jwt-svid'),
      ],
      [
        'stolen before its first use',
        'EVIDENCE_WRONG_HOLDER',
        showing(() => agent.mintJwt(PAYMENTS, `${AUDIENCE}#${otherKey}`), 'jwt-svid'),
      ],
    ],
  };
  const kinds: readonly Kind[] = [
    {
      name: 'X.509-SVID, files',
      counterpart: agent.name,
      options: files,
      entry: x509Entry,
      attacks: [
        [
          'the same ID from another CA',
          'SVID_UNTRUSTED',
          inFiles({ certificate: forged.certificatePem, key: forged.keyPem }),
        ],
      ],
    },
    x509Svid,
    jwtSvid,
    {
      name: 'OIDC, bound by cnf.jkt',
      counterpart: 'jose',
      options: showing((jkt) => jose({ cnf: { jkt } })),
      entry: entry(id('jose/batch'), { issuer: 'jose', strength: 'said', isBearer: false }),
      attacks: [
        [
          'stolen before its first use',
          'EVIDENCE_WRONG_HOLDER',
          showing(() => jose({ cnf: { jkt: otherKey } })),
        ],
        [
          'signed by another issuer',
          'EVIDENCE_UNTRUSTED',
          showing(() => python({ iss: 'https://jose.example.org', sub: 'batch' })),
        ],
      ],
    },
    {
      name: 'OIDC, bearer token',
      counterpart: 'PyJWT',
      options: showing(() => python({ sub: 'nightly' })),
      entry: entry(id('python/nightly'), { issuer: 'python', isBearer: true }),
      attacks: [
        ['expired', 'EVIDENCE_EXPIRED', showing(() => python({ sub: 'nightly', iat: 1e9, exp: 1e9 + 300 }))],
      ],
    },
    {
      name: 'GitHub Actions, with proof',
      counterpart: 'look-alike',
      options: { selfSigned, evidence: { from: 'github', audience: AUDIENCE }, env: issuers.runnerEnv },
      entry: { ...entry(github.spiffeId, { claims: { repository_id: '74', run_id: '4711' } }), proof: true },
      attacks: [
        ['the same name, another owner', 'EVIDENCE_UNTRUSTED', job({ repository_owner_id: '66' })],
        ['another branch', 'POLICY_DENIED', job({ ref: 'refs/heads/feature' })],
        ['a bearer token', 'POLICY_DENIED', job({ aud: AUDIENCE })],
      ],
    },
    {
      name: 'GitLab CI',
      counterpart: 'look-alike',
      options: pipeline,
      entry: entry(gitlab.spiffeId, { claims: { project_id: '20', job_id: '302' } }),
      attacks: [
        ['the variable, copied', 'EVIDENCE_REPLAYED', pipeline],
        [
          'older than max_age',
          'POLICY_DENIED',
          showing(() => gitlab.mint({ iat: Math.floor(Date.now() / 1000) - 1200 })),
        ],
      ],
    },
    {
      name: 'Kubernetes',
      counterpart: 'look-alike',
      options: pod,
      entry: entry(kubernetes.spiffeId, { claims: { namespace: 'payments', node: 'node-1' } }),
      attacks: [
        ['the file, copied', 'EVIDENCE_REPLAYED', pod],
        ['from another cluster', 'EVIDENCE_UNTRUSTED', showing(() => new FakeIssuer('kubernetes').mint())],
      ],
    },
    {
      name: 'on behalf of a person',
      counterpart: 'PyJWT',
      options: forAlice,
      entry: {
        subject: id('python/assistant'),
        attested: { onBehalfOf: { subject: people.spiffeId, priorActors: ['planner'] } },
      },
      attacks: [
        ['for nobody', 'POLICY_DENIED', assistant],
        ['for a person without a rule', 'POLICY_DENIED', actingFor(people.mint({ sub: 'bob' }))],
        [
          'may_act names another',
          'EVIDENCE_WRONG_HOLDER',
          actingFor(people.mint({ may_act: { sub: PAYMENTS } })),
        ],
        ["the person's JWT, copied", 'EVIDENCE_REPLAYED', forAlice],
      ],
    },
  ];
  const afterRotation: readonly Attack[] = [
    ['X.509-SVID of the former CA', 'SVID_UNTRUSTED', files],
    ['JWT-SVID of the former key', 'EVIDENCE_UNTRUSTED', showing(() => oldJwtSvid, 'jwt-svid')],
  ];
  return { kinds, x509Svid, jwtSvid, afterRotation };
}
