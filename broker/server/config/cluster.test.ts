import { expect, test } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { changesBetween } from './changes.ts';
import { parseConfig } from './config.ts';

const [KEY, OTHER_KEY] = [1, 2].map((byte) => Buffer.alloc(32, byte).toString('base64'));
const OWN = { origin: 'example.org/lastmile', public_key: KEY };
const OTHER = { origin: 'example.org/other', public_key: OTHER_KEY };

function parse(cluster: object = {}, database: object = {}, profile = 'development') {
  const all = {
    name: 'one',
    key: 'cluster.key',
    members: [OWN],
    database: { hosts: ['db.example.org', '[::1]:5433'], password: { file: 'password' }, ...database },
    ...cluster,
  };
  const tokens = 'tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]';
  const text = `${SMALLEST_CONFIG.replace('development', profile)}${tokens}\ncluster: ${JSON.stringify(all)}\n`;
  return parseConfig(Buffer.from(text), { file: '/etc/lastmile.yaml' });
}

test('cluster settings default to a database connection with verified TLS, a two-second timeout and one hour of outage tolerance', () => {
  expect(parse().cluster).toMatchObject({
    key: '/etc/cluster.key',
    database: {
      hosts: [
        { host: 'db.example.org', port: 5432 },
        { host: '::1', port: 5433 },
      ],
      passwordFile: '/etc/password',
      tls: { caFile: undefined },
      timeoutMs: 2000,
    },
    graceMs: 3_600_000,
  });
});

test("parses the database's TLS settings and the list of standby servers that are never promoted to primary", () => {
  const client = { password: undefined, certificate: 'c.pem', key: 'c.key' };
  const { database } = parse({}, { ...client, server_name: 'project:db', never_promoted: ['reports'] })
    .cluster!;
  expect(database).toMatchObject({
    passwordFile: undefined,
    tls: {
      serverName: 'project:db',
      skipsNameCheck: false,
      client: { certificateFile: '/etc/c.pem', keyFile: '/etc/c.key' },
    },
    neverPromoted: ['reports'],
  });
  expect(parse({}, { tls: 'verify-ca', ca: 'ca.pem' }).cluster?.database.tls?.skipsNameCheck).toBe(true);
});

test('in production, tolerates losing usage records in a database failover only if the configuration explicitly accepts that risk', () => {
  const accepting = { accept: ['fail-over-may-lose-spends'] };
  const configs = [parse(), parse({}, {}, 'production'), parse(accepting, {}, 'production')];
  expect(configs.map(({ cluster }) => cluster?.acceptsLoss)).toEqual([true, false, true]);
});

test.each<[string, object, object?]>([
  ['does not list this broker', { members: [OTHER] }],
  ['is listed twice', { members: [OWN, { ...OTHER, origin: OWN.origin }] }],
  ['is listed twice', { members: [OWN, { ...OTHER, public_key: KEY }] }],
  ['32 bytes of an Ed25519 public key', { members: [{ ...OWN, public_key: 'AAAA' }] }],
  ['exactly one of `file` and `credential`', {}, { password: {} }],
  ['is not a loopback address', {}, { tls: 'none' }],
  ['has no effect with `tls: none`', {}, { hosts: ['127.0.0.1'], tls: 'none', ca: 'ca.pem' }],
  ['`verify-ca` needs `ca`', {}, { tls: 'verify-ca' }],
  ['is not checked with `tls: verify-ca`', {}, { tls: 'verify-ca', ca: 'ca.pem', server_name: 'db' }],
  ['needs both `certificate` and `key`', {}, { certificate: 'client.pem' }],
  ['needs `password`, `certificate` or both', {}, { password: undefined }],
  ['is not a valid address and port', {}, { hosts: ['db:70000'] }],
  ['must be a host name or an IP address', {}, { hosts: ['postgres://me:secret@db'] }],
])('rejects invalid cluster settings: %s', (why, cluster, database) => {
  expect(() => parse(cluster, database)).toThrow(why);
});

test("the cluster's members, database hosts and grace period can be reloaded, but changing its name needs a restart", () => {
  const next = parse({ name: 'two', members: [OWN, OTHER], grace: '2h' }, { hosts: ['db2'] });
  const changes = changesBetween(parse().settings, next.settings);
  expect(changes.map(({ key, needsRestart }) => [key, needsRestart !== ''])).toEqual([
    ['cluster.name', true],
    ['cluster.members[example.org/other]', false],
    ['cluster.database.hosts', false],
    ['cluster.grace', false],
  ]);
});
