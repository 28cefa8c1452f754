/** Defines the `cluster` section of lastmile.yaml: the member brokers and their shared database. */

import { isIP } from 'node:net';
import { z } from 'zod';
import type { Findings } from '../../common/config/file-checks.ts';
import { credential, credentialFile, path } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { group, LIVE, restart, setting } from '../../common/config/setting.ts';
import { duration, isLoopback, logOrigin, memberKey } from '../../common/config/values.ts';
import type { ConfigDocument } from './schema.ts';

const HOST = /^(?:([A-Za-z0-9._-]{1,253})|\[([0-9A-Fa-f:.]{2,45})\])(?::([1-9]\d{0,4}))?$/;
const POSTGRES_PORT = 5432;
const RESTART_FOR_MEMBERSHIP = restart('a broker can only join or leave a cluster while it is stopped');

const member = group({
  origin: setting(logOrigin(), {
    description: 'The member’s `audit.origin`.',
    reload: LIVE,
    security: rules.ITEM_NAME,
  }),
  public_key: setting(memberKey(), {
    description: 'The public key of the member’s `cluster.key`: 32 bytes in base64.',
    reload: LIVE,
    security: rules.ANY,
  }),
});

const hosts = z
  .array(z.string().regex(HOST, 'must be a host name or an IP address, with a port unless it is 5432'))
  .min(1)
  .max(8);

const password = group({
  file: setting(path('password').optional(), {
    description: 'A file of mode 0400 or 0600. One trailing newline is not part of the password.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
  credential: setting(credential('password-credential').optional(), {
    description: 'The name of a systemd credential (`LoadCredential=`), read from `$CREDENTIALS_DIRECTORY`.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
});

const serverName = z
  .string()
  .regex(/^[A-Za-z0-9._:-]{1,253}$/, 'must be a host name, an IP address or PROJECT:INSTANCE');

const database = group({
  hosts: setting(hosts, {
    description:
      'The primary and its standbys, such as `db1.example.org:5432`. The broker uses the host that accepts writes.',
    reload: LIVE,
    security: rules.ANY_MEMBER,
  }),
  name: setting(z.string().min(1).max(63).default('lastmile'), {
    description: 'The name of a database dedicated to this cluster.',
    reload: LIVE,
    security: rules.ANY,
  }),
  user: setting(z.string().min(1).max(63).default('lastmile'), {
    description: 'The role that owns the database. Must be the same on all brokers.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
  password: setting(password.optional(), {
    description:
      'The role’s password, read at each connection. Set exactly one of `file` and `credential`. Optional with `certificate`.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
  tls: setting(z.enum(['verify', 'verify-ca', 'none']).default('verify'), {
    description:
      '`verify`: check the server certificate’s chain and name. `verify-ca`: check only the chain, for a `ca` that certifies no other server. `none`: on loopback only.',
    reload: LIVE,
    security: rules.strongestFirst('verify', 'verify-ca', 'none'),
  }),
  ca: setting(path('roots').optional(), {
    description:
      'A PEM file with the CA certificates that verify the server. Defaults to Node’s built-in roots.',
    reload: LIVE,
    security: rules.TRUST_FILE,
  }),
  server_name: setting(serverName.optional(), {
    description: 'The name that `tls: verify` expects in the certificate. Default: the name in `hosts`.',
    reload: LIVE,
    security: rules.ANY,
  }),
  certificate: setting(path('certificate').optional(), {
    description: 'A PEM file with a client certificate and its intermediates, read at each connection.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
  key: setting(path('private-key').optional(), {
    description: 'A PEM file of mode 0400 or 0600 with the certificate’s private key.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
  never_promoted: setting(z.array(z.string().min(1).max(63)).max(64).default([]), {
    description:
      'Application names or replication slots of WAL receivers that never become the primary, such as read replicas. They do not count as [standbys](../reference/cluster-operations.md#database-standbys).',
    reload: LIVE,
    security: rules.MORE_WEAKENS,
  }),
  timeout: setting(duration({ min: '200ms', max: '30s' }).prefault('2s'), {
    description:
      'The timeout for connecting and for each statement. After it, the database is considered unreachable.',
    reload: LIVE,
    security: rules.CAPACITY,
  }),
});

const clusterName = z
  .string()
  .regex(/^[a-z0-9][a-z0-9.-]{0,62}$/, 'must be 1 to 63 of a-z, 0-9, dot and dash');

const acceptedRisk = z.enum(['fail-over-may-lose-spends']);

const cluster = group({
  name: setting(clusterName, {
    description: 'The cluster’s name. Must be the same on all brokers.',
    reload: RESTART_FOR_MEMBERSHIP,
    security: rules.ANY,
  }),
  key: setting(path('private-key'), {
    description:
      'A PEM file of mode 0400 or 0600 with the Ed25519 key that signs this broker’s replicated records.',
    reload: restart('pending records are signed with it'),
    security: rules.irrelevant('`cluster.members` has its public key'),
  }),
  members: setting(z.array(member).min(1).max(32), {
    description:
      'All brokers, including this one, in the same order on every broker. The first member initialises the cluster from its state. After the first `cluster add` or `cluster remove`, a broker uses the list only to verify its first snapshot.',
    reload: LIVE,
    security: rules.ADDING_WEAKENS,
  }),
  added_at: setting(z.int().min(1).optional(), {
    description: 'The journal version that `cluster add` prints. A joining broker refuses an older snapshot.',
    reload: LIVE,
    security: rules.irrelevant('it applies only while the broker joins'),
  }),
  database: database.describe(
    'PostgreSQL 14 or later. The database is untrusted: it only orders the records that brokers sign.',
  ),
  grace: setting(duration({ min: '2s', max: '7d' }).prefault('1h'), {
    description:
      'How long a broker keeps serving without the database, for rules that do not set `freshness`.',
    reload: LIVE,
    security: rules.HIGHER_WEAKENS,
  }),
  accept: setting(z.array(acceptedRisk).max(1).default([]), {
    description:
      '`fail-over-may-lose-spends` lets a production broker enforce limits, guards and approvals on a database that [counts as asynchronous](../reference/cluster-operations.md#database-standbys). A failover can then lose recorded uses.',
    reload: LIVE,
    security: rules.MORE_WEAKENS,
  }),
});

export const clusterSchema = setting(cluster.optional(), {
  description:
    'Makes this broker a member of a [cluster](../guides/cluster.md). Omit it for a standalone broker.',
  reload: RESTART_FOR_MEMBERSHIP,
  security: rules.ANY,
});

export type ClusterConfig = NonNullable<ReturnType<typeof toCluster>>;

type DatabaseDocument = z.output<typeof database>;

export function checkCluster({ cluster, audit }: ConfigDocument, findings: Findings): void {
  if (cluster === undefined) return;
  checkMembers(cluster.members, audit, findings);
  checkDatabase(cluster.database, findings);
}

/** `audit.origin` is undefined if its file has not been read. */
function checkMembers(
  members: readonly z.output<typeof member>[],
  audit: ConfigDocument['audit'],
  findings: Findings,
): void {
  if (audit.origin !== undefined && !members.some(({ origin }) => origin === audit.origin)) {
    findings.add(
      ['cluster', 'members'],
      `does not list this broker, whose \`audit.origin\` is ${audit.origin}`,
    );
  }
  for (const [i, one] of members.entries())
    for (const key of ['origin', 'public_key'] as const)
      if (members.findIndex((other) => other[key] === one[key]) < i)
        findings.add(['cluster', 'members', i, key], 'is listed twice: each broker has its own');
}

function checkDatabase(database: DatabaseDocument, findings: Findings): void {
  const refuse = (why: string, ...at: readonly (string | number)[]) =>
    findings.add(['cluster', 'database', ...at], why);
  const { password, tls, certificate } = database;
  if (password === undefined && certificate === undefined) refuse('needs `password`, `certificate` or both');
  if (password !== undefined && (password.file === undefined) === (password.credential === undefined))
    refuse('needs exactly one of `file` and `credential`', 'password');
  if ((certificate === undefined) !== (database.key === undefined))
    refuse('needs both `certificate` and `key`, or neither');
  for (const key of ['ca', 'server_name', 'certificate'] as const)
    if (tls === 'none' && database[key] !== undefined) refuse('has no effect with `tls: none`', key);
  if (tls === 'verify-ca' && database.ca === undefined)
    refuse('`verify-ca` needs `ca`: without it, any publicly trusted certificate would pass', 'tls');
  if (tls === 'verify-ca' && database.server_name !== undefined)
    refuse('is not checked with `tls: verify-ca`: use `tls: verify`', 'server_name');
  checkHosts(database, refuse);
}

function checkHosts(
  { hosts, tls }: DatabaseDocument,
  refuse: (why: string, ...at: readonly (string | number)[]) => void,
): void {
  for (const [i, text] of hosts.entries()) {
    const { host, port } = hostOf(text);
    if (port > 65_535 || (text.startsWith('[') && isIP(host) !== 6))
      refuse('is not a valid address and port', 'hosts', i);
    else if (tls === 'none' && !isLoopback(host))
      refuse('is not a loopback address, so it needs `tls: verify`', 'hosts', i);
  }
}

/** Converts a document that has passed `checkCluster`. `at` makes a path absolute. */
export function toCluster({ cluster, profile }: ConfigDocument, at: (path: string) => string) {
  if (cluster === undefined) return undefined;
  const { hosts, name, user, password, tls, ca, certificate, key, timeout } = cluster.database;
  const client =
    certificate === undefined ? undefined : { certificateFile: at(certificate), keyFile: at(key!) };
  const serverName = cluster.database.server_name;
  return {
    name: cluster.name,
    key: at(cluster.key),
    /** Public keys in base64. */
    members: cluster.members.map(({ origin, public_key: publicKey }) => ({ origin, publicKey })),
    addedAt: cluster.added_at,
    database: {
      hosts: hosts.map(hostOf),
      name,
      user,
      passwordFile:
        password && (password.file === undefined ? credentialFile(password.credential!) : at(password.file)),
      tls:
        tls === 'none'
          ? undefined
          : { caFile: ca && at(ca), serverName, skipsNameCheck: tls === 'verify-ca', client },
      neverPromoted: cluster.database.never_promoted,
      timeoutMs: timeout,
    },
    graceMs: cluster.grace,
    /** True if uses may be reserved on a database that could lose them in a failover. */
    acceptsLoss: profile === 'development' || cluster.accept.includes('fail-over-may-lose-spends'),
  } as const;
}

function hostOf(text: string): { readonly host: string; readonly port: number } {
  const [, name, address = '', port = POSTGRES_PORT] = HOST.exec(text) ?? [];
  return { host: name ?? address, port: Number(port) };
}
