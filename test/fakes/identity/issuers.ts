/** Issuers of JWTs in the shapes of GitHub Actions, GitLab CI, a kubelet, an identity provider for people, and SPIRE. */

import { generateKeyPairSync, randomUUID, sign } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Appraisal, AppraisalRequest, Appraiser } from '../../../broker/identity/verifier/appraiser.ts';

export const AUDIENCE = 'https://lastmile.example.org';

type Members = Readonly<Record<string, unknown>>;

const WORKFLOW = 'acme/payments/.github/workflows/release.yml@refs/heads/main';
const SHA = '714a629c0b401fdce83e847fc9589983fc6f46bc';

/** `path` is the path of the SPIFFE ID that the claims map to. `settings` go in lastmile.yaml. */
const SHAPES = {
  github: {
    path: 'github/65/74',
    settings: { type: 'github', require: { repository_owner_id: ['65'] } },
    claims: {
      iss: 'https://token.actions.githubusercontent.com',
      sub: 'repo:acme@65/payments@74:environment:production',
      repository: 'acme/payments',
      repository_id: '74',
      repository_owner: 'acme',
      repository_owner_id: '65',
      repository_visibility: 'private',
      workflow: 'Release',
      workflow_ref: WORKFLOW,
      job_workflow_ref: WORKFLOW,
      ref: 'refs/heads/main',
      ref_type: 'branch',
      head_ref: '',
      sha: SHA,
      run_id: '4711',
      run_attempt: '1',
      actor: 'octocat',
      actor_id: '12',
      environment: 'production',
      event_name: 'push',
      runner_environment: 'github-hosted',
    },
  },
  gitlab: {
    path: 'gitlab/72/20',
    settings: { type: 'gitlab', require: { namespace_id: ['72'] } },
    claims: {
      iss: 'https://gitlab.com',
      sub: 'project_path:acme/payments:ref_type:branch:ref:main',
      namespace_id: '72',
      namespace_path: 'acme',
      project_id: '20',
      project_path: 'acme/payments',
      user_id: '1',
      user_login: 'tanuki',
      user_email: 'tanuki@example.org',
      pipeline_id: '574',
      pipeline_source: 'push',
      job_id: '302',
      ref: 'main',
      ref_type: 'branch',
      ref_protected: 'true',
      runner_id: 1,
      runner_environment: 'gitlab-hosted',
      sha: SHA,
      ci_config_ref_uri: 'gitlab.com/acme/payments//.gitlab-ci.yml@refs/heads/main',
    },
  },
  kubernetes: {
    path: 'kubernetes/ns/payments/sa/api',
    settings: { type: 'kubernetes', issuer: 'https://kubernetes.default.svc.cluster.local' },
    claims: {
      iss: 'https://kubernetes.default.svc.cluster.local',
      sub: 'system:serviceaccount:payments:api',
      aud: [AUDIENCE],
      'kubernetes.io': {
        namespace: 'payments',
        node: { name: 'node-1', uid: '646e7c5e-32d6-4d42-9dbd-e504e6cbe6b1' },
        pod: { name: 'api-69cbfb9798-jv9gn', uid: '778a530c-b3f4-47c0-9cd5-ab018fb64f33' },
        serviceaccount: { name: 'api', uid: 'a087d5a0-e1dd-43ec-93ac-f13d89cd13af' },
      },
    },
  },
  people: {
    path: 'people/alice',
    settings: { type: 'oidc', issuer: 'https://login.example.org', vouches_for: 'subjects' },
    claims: { iss: 'https://login.example.org', sub: 'alice' },
  },
  'jwt-svid': {
    path: 'ns/payments/sa/api',
    settings: {},
    claims: {
      sub: 'spiffe://example.org/ns/payments/sa/api',
      aud: [AUDIENCE],
      nbf: undefined,
      jti: undefined,
    },
  },
} as const;

export class FakeIssuer {
  /** Its shape, and its name in lastmile.yaml. */
  readonly name: keyof typeof SHAPES;
  /** The `Evidence` kind. */
  readonly kind: 'jwt-svid' | 'oidc';
  /** The identity that `mint()` maps to in the trust domain example.org. */
  readonly spiffeId: string;
  /** Its public key; that of `jwt-svid` belongs into `keys` of a SPIFFE bundle. */
  readonly jwk: Readonly<Record<string, string>> & { readonly kid: string };
  readonly privateKey;
  readonly #alg;

  /** The real services sign with RS256, but ES256 keys are faster to generate. */
  constructor(name: keyof typeof SHAPES, alg: 'ES256' | 'RS256' = 'ES256') {
    const { privateKey, publicKey } =
      alg === 'ES256'
        ? generateKeyPairSync('ec', { namedCurve: 'P-256' })
        : generateKeyPairSync('rsa', { modulusLength: 2048 });
    this.name = name;
    this.kind = name === 'jwt-svid' ? name : 'oidc';
    this.spiffeId = `spiffe://example.org/${SHAPES[name].path}`;
    const parameters = publicKey.export({ format: 'jwk' }) as Record<string, string>;
    this.jwk = { ...parameters, kid: randomUUID(), use: name === 'jwt-svid' ? name : 'sig' };
    this.privateKey = privateKey;
    this.#alg = alg;
  }

  get jwks(): string {
    return JSON.stringify({ keys: [this.jwk] });
  }

  /** An item of `attestation.issuers`, whose keys are expected in NAME.jwks beside lastmile.yaml. */
  settings(more: Members = {}): Members {
    return { name: this.name, ...SHAPES[this.name].settings, jwks_file: `${this.name}.jwks`, ...more };
  }

  /** A JWT that is valid for five minutes from `now`. Members that are given as undefined are left out. */
  mint(
    claims: Members = {},
    { now = Date.now(), header = {} }: { now?: number; header?: Members } = {},
  ): string {
    const iat = Math.floor(now / 1000);
    const usual = { aud: AUDIENCE, iat, nbf: iat - 5, exp: iat + 300, jti: randomUUID() };
    const x5t = this.name === 'github' ? 'ykNaY4qM_ta4k2TgZOCEYLkcYlA' : undefined;
    return this.sign(
      JSON.stringify({ alg: this.#alg, kid: this.jwk.kid, typ: 'JWT', x5t, ...header }),
      JSON.stringify({ ...usual, ...SHAPES[this.name].claims, ...claims }),
    );
  }

  /** A compact JWS of any two texts. */
  sign(header: string, payload: string): string {
    const input = [header, payload].map((part) => Buffer.from(part).toString('base64url')).join('.');
    const signature = sign('sha256', Buffer.from(input), { key: this.privateKey, dsaEncoding: 'ieee-p1363' });
    return `${input}.${signature.toString('base64url')}`;
  }

  /** Presents a JWT as this issuer's kind of evidence. */
  showTo(appraiser: Appraiser, jwt = this.mint(), more: Partial<AppraisalRequest> = {}): Promise<Appraisal> {
    const role = this.name === 'people' ? 'subject' : 'workload';
    const holder = { jkt: 'k'.repeat(43), certificateSha256: 'c'.repeat(64) };
    return appraiser.appraise({
      kind: this.kind,
      content: Buffer.from(jwt),
      role,
      ...holder,
      now: Date.now(),
      ...more,
    });
  }
}

/** Writes the JWKS files beside lastmile.yaml in `directory`, and returns its `attestation`: for `yaml.set`, or as JSON. */
export function attestationOf(directory: string, issuers: readonly FakeIssuer[]) {
  const named = issuers.filter(({ kind }) => kind === 'oidc');
  for (const { name, jwks } of named) writeFileSync(join(directory, `${name}.jwks`), jwks, { mode: 0o644 });
  return {
    audience: AUDIENCE,
    self_signed: true,
    jwt_svid: named.length < issuers.length,
    issuers: named.map((issuer) => issuer.settings()),
  };
}
