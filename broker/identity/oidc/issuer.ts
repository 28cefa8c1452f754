/** Defines an OIDC issuer's settings and the presets for GitHub Actions, GitLab CI and Kubernetes. */

import type { Egress } from '../../common/http/proxy.ts';

/** Every setting, apart from the issuer's keys, that affects whether a JWT is accepted and how it is interpreted. */
export interface Issuer {
  readonly name: string;
  readonly type: 'github' | 'gitlab' | 'kubernetes' | 'oidc';
  /** `iss`, compared exactly. */
  readonly issuer: string;
  readonly audience: string;
  /** A template: see id-template.ts. */
  readonly spiffeId: string;
  /** Each of these claims must have one of its values. */
  readonly require: Readonly<Record<string, readonly string[]>>;
  readonly record: readonly string[];
  readonly strength: 'said' | 'observed';
  readonly vouchesFor: 'workloads' | 'subjects';
  readonly maxLifetimeMs: number;
  /** Set by `rebind: same-pod`. */
  readonly rebindsPerHour?: number | undefined;
  readonly extraAudiences?: readonly string[] | undefined;
  /** Other header parameters that a JWT may have. They are ignored. */
  readonly extraHeaders?: readonly string[] | undefined;
}

/** The source of an issuer's keys. Exactly one of `file` and `url` is set. Paths are absolute. */
export interface JwksSource {
  readonly file?: string | undefined;
  readonly url?: string | undefined;
  readonly caFile?: string | undefined;
  readonly refreshMs: number;
  readonly maxAgeMs: number;
  /** If set, `url` is the OpenID discovery document of this issuer, which names the JWK Set. */
  readonly discoveryOf?: string | undefined;
  readonly tokenFile?: string | undefined;
  /** Included here so that a reload tests a changed proxy before applying it. */
  readonly egress?: Egress | undefined;
}

interface Preset {
  readonly issuer?: string;
  /** `jwks_url` defaults to `issuer` followed by this path. */
  readonly jwksPath?: string;
  /** `spiffe_id` defaults to `spiffe://TRUST_DOMAIN/NAME/` followed by this path. */
  readonly path: string;
  /** For public issuers, where anyone can get any audience. `require` must name one of these never-reused IDs. */
  readonly owners?: readonly string[];
  /** Short names for nested claims, as JSON Pointers. */
  readonly nested?: ReadonlyMap<string, string>;
  readonly record: readonly string[];
}

const KUBERNETES = new Map([
  ['namespace', '/kubernetes.io/namespace'],
  ['service_account', '/kubernetes.io/serviceaccount/name'],
  ['service_account_uid', '/kubernetes.io/serviceaccount/uid'],
  ['pod', '/kubernetes.io/pod/name'],
  ['pod_uid', '/kubernetes.io/pod/uid'],
  ['node', '/kubernetes.io/node/name'],
]);

export const PRESETS: Readonly<Record<Issuer['type'], Preset>> = {
  github: {
    issuer: 'https://token.actions.githubusercontent.com',
    jwksPath: '/.well-known/jwks',
    path: '{repository_owner_id}/{repository_id}',
    owners: ['repository_owner_id', 'repository_id', 'enterprise_id'],
    record:
      `repository repository_id repository_owner_id workflow workflow_ref job_workflow_ref ref sha run_id
      run_attempt actor actor_id environment event_name runner_environment`.split(/\s+/),
  },
  gitlab: {
    issuer: 'https://gitlab.com',
    jwksPath: '/oauth/discovery/keys',
    path: '{namespace_id}/{project_id}',
    owners: ['namespace_id', 'project_id'],
    record: `project_path project_id namespace_id ci_config_ref_uri ref ref_type ref_protected sha pipeline_id
      pipeline_source job_id user_login user_id environment runner_environment`.split(/\s+/),
  },
  kubernetes: {
    path: 'ns/{namespace}/sa/{service_account}',
    nested: KUBERNETES,
    record: [...KUBERNETES.keys()],
  },
  oidc: { path: '{sub}', record: [] },
};
