/** Defines an OIDC issuer's settings and the presets for GitHub Actions, GitLab CI, Kubernetes, AWS and Google. */

import type { Egress } from '../../common/http/proxy.ts';

/** Every setting, apart from the issuer's keys, that affects whether a JWT is accepted and how it is interpreted. */
export interface Issuer {
  readonly name: string;
  readonly type: 'github' | 'gitlab' | 'kubernetes' | 'aws' | 'google' | 'oidc';
  /** `iss`, compared exactly. */
  readonly issuer: string;
  readonly audience: string;
  /** A template: see id-template.ts. */
  readonly spiffeId: string;
  /** Each of these claims must have one of its values. */
  readonly require: Readonly<Record<string, readonly string[]>>;
  readonly record: readonly string[];
  /** By list claim, the items to keep if the claims are too large to record. */
  readonly recordItems?: Readonly<Record<string, readonly string[]>> | undefined;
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
  /** The only accepted form of `sub`. Its named groups become claims, and hide the JWT's claims of those names. */
  readonly subject?: { readonly pattern: RegExp; readonly description: string };
  /** The default of `strength`, if the issuer does not start the workload. */
  readonly strength?: 'said';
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

const nestedUnder = (pointer: string, names: readonly string[]): ReadonlyMap<string, string> =>
  new Map(names.map((name) => [name, `${pointer}/${name}`]));

/** Omits `request_tags`, which the caller chooses, and `principal_tags`, which include its session tags. */
const AWS = nestedUnder('/https:~1~1sts.amazonaws.com~1', [
  'org_id',
  'source_region',
  'ec2_source_instance_arn',
  'lambda_source_function_arn',
]);
const GOOGLE = nestedUnder('/google/compute_engine', ['project_number', 'instance_id']);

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
  aws: {
    path: '{account}/{role}',
    subject: {
      pattern:
        /^arn:aws[a-z-]*:iam::(?<account>\d{12}):role(?<role_path>\/(?:[!-~]+\/)?)(?<role>[\w+=,.@-]{1,64})$/,
      description: 'the ARN of an IAM role',
    },
    nested: AWS,
    strength: 'said',
    record: ['account', 'role', 'role_path', ...AWS.keys()],
  },
  google: {
    issuer: 'https://accounts.google.com',
    path: '{sub}',
    owners: ['sub', 'project_number'],
    nested: GOOGLE,
    strength: 'said',
    record: ['email', ...GOOGLE.keys()],
  },
  oidc: { path: '{sub}', strength: 'said', record: [] },
};
