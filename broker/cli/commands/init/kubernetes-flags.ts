/** Defines the options that make an overlay complete: its Secrets, its identity provider and its database. */

import { Option } from 'commander';
import { collect, positiveInteger } from '../../input/arguments.ts';

export interface DatabaseFlags {
  readonly replicas?: number | undefined;
  readonly database: readonly string[];
  readonly databasePasswordFile?: string | undefined;
  readonly databaseCa?: string | undefined;
}

export interface OverlayFlags extends DatabaseFlags {
  readonly certificateSecret?: string;
  readonly hsmClient?: string;
  readonly jwksFile?: string;
  readonly issuer?: string;
}

export const DEFAULT_ISSUER = 'https://kubernetes.default.svc.cluster.local';

export function databaseOptions(): readonly Option[] {
  return [
    new Option('--replicas <n>', 'number of broker pods in the cluster (default: 3)').argParser(
      positiveInteger,
    ),
    new Option(
      '--database <host[:port]>',
      'PostgreSQL server with the database and role "lastmile" (repeat it for each standby)',
    )
      .argParser(collect)
      .default([], 'none'),
    new Option('--database-password-file <file>', "file with that role's password"),
    new Option('--database-ca <file>', "CA certificates that verify the server (default: Node's roots)"),
  ];
}

export const OVERLAY_OPTIONS: readonly Option[] = [
  new Option(
    '--certificate-secret <name>',
    "Secret with the broker's X.509-SVID in tls.crt and tls.key; requires --trust-bundle (kubernetes only)",
  ),
  new Option('--hsm-client <dir>', 'files for the module, which appear in /run/hsm/a (kubernetes only)'),
  new Option(
    '--jwks-file <file>',
    'trust service account tokens with these keys, from `kubectl get --raw /openid/v1/jwks` (kubernetes only)',
  ),
  new Option('--issuer <url>', `the \`iss\` claim of those tokens (default: ${DEFAULT_ISSUER})`),
  ...databaseOptions(),
];
