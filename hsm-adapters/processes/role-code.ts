/** Lists the source files and packages that each role of child process may read. */

import { existsSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';

/**
 * A role's read allowlist. It never grants the whole tree, which may contain an instance directory.
 * test/integration/isolation/role-code.test.ts checks that each list is exactly what its program loads.
 */
export interface RoleCode {
  /** The entry module, without its extension. A build bundles the role's code into this one file. */
  readonly program: string;
  /** Folders, which end in `/`, and single modules without their extension if the role needs only part of a folder. */
  readonly own: readonly string[];
  /** Folders of data files, which the role reads but does not import. */
  readonly data?: readonly string[];
  readonly packages: readonly string[];
}

/** The one package that a build does not bundle, because it loads a native add-on. */
export const NATIVE_PACKAGE = 'pkcs11js';

export const GATEWAY_CODE: RoleCode = {
  program: 'broker/api/gateway/child/gateway',
  data: ['broker/api/approver-pages/pages/'],
  own: [
    'broker/api/gateway/child/response-transport',
    'broker/api/gateway/child/incoming-streams',
    'broker/api/gateway/child/auditor-tiles',
    'broker/api/gateway/child/calls',
    'broker/api/gateway/child/connection-lifetimes',
    'broker/api/gateway/child/gateway',
    'broker/api/gateway/child/https-listener',
    'broker/api/gateway/child/listener',
    'broker/api/gateway/child/local-failures',
    'broker/api/gateway/child/invalid-authority',
    'broker/api/gateway/child/open-calls',
    'broker/api/gateway/child/opening/',
    'broker/api/gateway/child/page-files',
    'broker/api/gateway/child/pages',
    'broker/api/gateway/child/refused-clients',
    'broker/api/gateway/child/refused-connections',
    'broker/api/gateway/child/unauthenticated-pool',
    'broker/api/gateway/child/timing',
    'broker/api/gateway/child/workload',
    'broker/api/gateway/protocol',
    'broker/api/gateway/refusal',
    'broker/identity/identity',
    'broker/identity/credential-key',
    'broker/identity/x509/',
    'broker/common/text/alternative-names',
    'broker/common/text/der',
    'broker/common/text/pem',
    'broker/base/methods',
    'broker/proto/page-calls',
    'broker/proto/retry-delay',
    'broker/common/fair-queue',
    'hsm-adapters/processes/',
    'policy/names/',
  ],
  packages: [
    '@grpc/grpc-js',
    '@js-sdsl/ordered-map',
    '@peculiar/asn1-schema',
    '@peculiar/asn1-x509',
    '@peculiar/utils',
    '@protobufjs/aspromise',
    '@protobufjs/base64',
    '@protobufjs/eventemitter',
    '@protobufjs/float',
    '@protobufjs/pool',
    '@protobufjs/utf8',
    'asn1js',
    'long',
    'protobufjs',
    'pvtsutils',
    'pvutils',
    'tslib',
  ],
};

export const PUBLICATION_CODE: RoleCode = {
  program: 'broker/api/gateway/child/publication/publication',
  own: [
    'broker/api/gateway/child/begin-listening',
    'broker/api/gateway/child/https-listener',
    'broker/api/gateway/child/publication/',
    'broker/api/gateway/child/unauthenticated-pool',
    'broker/api/gateway/protocol',
    'broker/api/gateway/refusal',
    'broker/common/text/alternative-names',
    'broker/identity/identity',
    'hsm-adapters/processes/',
    'policy/names/',
  ],
  packages: [],
};

export const METRICS_CODE: RoleCode = {
  program: 'broker/api/gateway/child/metrics/metrics',
  own: [
    'broker/api/gateway/child/begin-listening',
    'broker/api/gateway/child/https-listener',
    'broker/api/gateway/child/metrics/',
    'broker/api/gateway/child/unauthenticated-pool',
    'broker/api/gateway/protocol',
    'broker/api/gateway/refusal',
    'broker/common/text/alternative-names',
    'broker/identity/identity',
    'hsm-adapters/processes/',
    'policy/names/',
  ],
  packages: [],
};

export const FETCHER_CODE: RoleCode = {
  program: 'broker/identity/bundles/fetcher/child/fetcher',
  own: [
    'broker/common/http/',
    'broker/identity/bundles/fetcher/child/',
    'broker/identity/bundles/fetcher/protocol',
    'broker/identity/identity',
    'broker/identity/credential-key',
    'broker/identity/x509/',
    'broker/common/text/alternative-names',
    'broker/common/text/der',
    'broker/common/text/pem',
    'hsm-adapters/processes/',
    'policy/names/',
  ],
  packages: [
    '@peculiar/asn1-schema',
    '@peculiar/asn1-x509',
    '@peculiar/utils',
    'asn1js',
    'pvtsutils',
    'pvutils',
    'tslib',
  ],
};

export const WORKLOAD_API_CODE: RoleCode = {
  program: 'broker/identity/bundles/workload-api/child/client',
  data: ['broker/proto/third-party/spiffe/'],
  own: [
    'broker/client/workload-api/',
    'broker/common/backoff',
    'broker/common/text/alternative-names',
    'broker/identity/bundles/workload-api/child/',
    'broker/identity/bundles/workload-api/protocol',
    'hsm-adapters/processes/',
  ],
  // The gRPC packages without the certificate parsers, plus the packages that load a .proto file.
  packages: [
    ...GATEWAY_CODE.packages.filter((name) => !FETCHER_CODE.packages.includes(name)),
    '@protobufjs/codegen',
    '@protobufjs/fetch',
    '@protobufjs/path',
  ],
};

export const WORKER_CODE: RoleCode = {
  program: 'hsm-adapters/pkcs11/worker/worker',
  own: [
    'broker/base/command-hint',
    'broker/base/pkcs11-attributes',
    'broker/base/serial-work',
    'broker/base/decode',
    'broker/base/algorithms',
    'broker/base/jwk',
    'hsm-adapters/adapter',
    'hsm-adapters/algorithms',
    'hsm-adapters/pkcs11/cryptoki/',
    'hsm-adapters/pkcs11/objects/',
    'hsm-adapters/pkcs11/sessions/',
    'hsm-adapters/pkcs11/worker/',
    'hsm-adapters/processes/',
    'hsm-adapters/profiles/',
    'hsm-adapters/protocol/worker-frames',
    'hsm-adapters/usages',
  ],
  packages: ['@exodus/bytes', NATIVE_PACKAGE],
};

export const DOCTOR_CODE: RoleCode = {
  program: 'hsm-adapters/pkcs11/doctor/doctor-process',
  own: [
    ...WORKER_CODE.own,
    'hsm-adapters/firmware',
    'hsm-adapters/pkcs11/doctor/',
    'hsm-adapters/protocol/doctor-frames',
  ],
  packages: [...WORKER_CODE.packages, 'graphene-pk11', 'tslib'],
};

const VERIFIER_BASE = [
  'broker/common/errors/failure',
  'broker/base/pasted',
  'broker/identity/verifier/child/',
  'broker/identity/verifier/protocol',
  'broker/proto/causes',
  'hsm-adapters/processes/',
];

export const VERIFIER_CODE: RoleCode = {
  program: 'broker/identity/verifier/child/verifier',
  own: [
    ...VERIFIER_BASE,
    'broker/identity/jwt/',
    'broker/identity/oidc/',
    'broker/base/decode',
    'policy/names/',
  ],
  packages: ['@exodus/bytes', 'jose'],
};

const HARDWARE_BASE = [
  ...VERIFIER_BASE,
  'broker/common/text/der',
  'broker/identity/hardware/',
  'broker/identity/identity',
  'broker/identity/credential-key',
  'broker/identity/x509/',
  'broker/identity/jwt/strict-json',
  'policy/names/rsa-limits',
];

/** Each family of evidence has its own program, so a deployment loads only the parsers that it configures. */
export const VERIFIERS: Readonly<
  Record<'verifier' | `${'tpm' | 'enclave' | 'statement'}-verifier`, RoleCode>
> = {
  verifier: VERIFIER_CODE,
  'statement-verifier': {
    program: 'broker/identity/verifier/child/statement-verifier',
    own: [
      ...VERIFIER_CODE.own,
      'broker/identity/statement/',
      'broker/proto/key-signature',
      'broker/proto/statements',
    ],
    packages: [
      '@exodus/bytes',
      '@sigstore/bundle',
      '@sigstore/core',
      '@sigstore/protobuf-specs',
      '@sigstore/verify',
    ],
  },
  'tpm-verifier': {
    program: 'broker/identity/verifier/child/tpm-verifier',
    own: [...HARDWARE_BASE, 'broker/identity/tpm/'],
    packages: FETCHER_CODE.packages,
  },
  'enclave-verifier': {
    program: 'broker/identity/verifier/child/enclave-verifier',
    own: [...HARDWARE_BASE, 'broker/identity/enclave/'],
    packages: [
      ...FETCHER_CODE.packages,
      '@phala/dcap-qvl',
      'asn1.js',
      'bn.js',
      'brorand',
      'cborg',
      'elliptic',
      'hash.js',
      'hmac-drbg',
      'inherits',
      'minimalistic-assert',
      'minimalistic-crypto-utils',
      'safer-buffer',
    ],
  },
};

export const EGRESS_CODE: RoleCode = {
  program: 'broker/api/egress/child/egress',
  own: [
    'broker/api/egress/child/',
    'broker/api/egress/notification',
    'broker/api/egress/ocsf/',
    'broker/api/egress/protocol',
    'broker/base/decode',
    'broker/base/serial-work',
    'broker/common/backoff',
    'broker/common/http/',
    'broker/common/text/',
    'hsm-adapters/processes/',
    'policy/names/peer-address',
  ],
  packages: ['@exodus/bytes', 'long', ...GATEWAY_CODE.packages.filter((name) => name.includes('protobufjs'))],
};

export const ROLES: readonly RoleCode[] = [
  GATEWAY_CODE,
  PUBLICATION_CODE,
  METRICS_CODE,
  FETCHER_CODE,
  WORKLOAD_API_CODE,
  WORKER_CODE,
  DOCTOR_CODE,
  ...Object.values(VERIFIERS),
  EGRESS_CODE,
];

/** The extension of source files: `.ts` in the repository, `.js` in a build. */
export const EXTENSION = import.meta.url.endsWith('.ts') ? '.ts' : '.js';

export function codePaths(root: string, code: RoleCode): string[] {
  const isBundled = EXTENSION === '.js';
  const own = [...(isBundled ? [code.program] : code.own), ...(code.data ?? [])];
  const packages = code.packages.filter((name) => !isBundled || name === NATIVE_PACKAGE);
  return [
    ...own.map((path) => join(root, path.endsWith('/') ? path : `${path}${EXTENSION}`)),
    ...packageDirectories(root).flatMap((directory) =>
      packages
        .map((name) => join(directory, name, '/'))
        .filter((path) => existsSync(path))
        .flatMap(withSymlinkTarget),
    ),
    ...packageFiles(root),
  ];
}

/** Links are resolved before the permission check. A directory keeps its trailing slash, so the grant is exact. */
export function withSymlinkTarget(path: string): string[] {
  if (!existsSync(path)) return [path];
  const target = realpathSync(path);
  return [path, path.endsWith('/') ? `${target}/` : target];
}

/** Includes the ancestors' `node_modules`, for when Lastmile is installed as a dependency. */
function packageDirectories(root: string): string[] {
  return ancestors(root)
    .map((directory) =>
      directory.endsWith('/node_modules') ? `${directory}/` : join(directory, 'node_modules/'),
    )
    .filter((directory) => existsSync(directory));
}

/** Returns the nearest package.json, which Node reads to determine the module type of a `.js` file. */
function packageFiles(root: string): string[] {
  const nearest = ancestors(root)
    .map((directory) => join(directory, 'package.json'))
    .find((file) => existsSync(file));
  return nearest === undefined ? [] : [nearest];
}

function ancestors(directory: string): string[] {
  const found: string[] = [];
  for (let at = join(directory, '.'); ; at = dirname(at)) {
    found.push(at);
    if (dirname(at) === at) return found;
  }
}
