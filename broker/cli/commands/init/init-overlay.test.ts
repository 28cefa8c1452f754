// @module-tag heavy

import { createPrivateKey } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { SvidIssuer } from '../../../../test/fakes/identity/svid-files.ts';
import { publicKeyText } from '../../../server/cluster/member-key.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
beforeEach(() => {
  cli.forgetWhatWas();
  rmSync(cli.path('overlay'), { recursive: true, force: true });
});

const issuer = await SvidIssuer.create();
mkdirSync(cli.path('hsm-client/nested'), { recursive: true });
for (const [name, text] of Object.entries({
  pin: '1234',
  password: 'secret',
  passphrase: 'a long passphrase',
  'roots.pem': issuer.certificate,
  'with-key.pem': issuer.certificate + (await issuer.issue('spiffe://example.org/a')).key,
  'private.jwks': '{"keys":[{"kty":"EC","d":"AA"}]}',
}))
  writeFileSync(cli.path(name), text, { mode: 0o600 });

const INIT =
  'init --production --for kubernetes --directory overlay --administrator spiffe://example.org/human/alice --image hsm:1 --module /hsm.so --label a --pin-file pin';
const OWN_CA = '--own-ca --ca-dir ca --ca-passphrase-file passphrase';
const DATABASE = '--database db.example.org --database 192.0.2.20:5433 --database-password-file password';

const run = (line: string) => cli.run(line.split(' '));
const read = (name: string): string => readFileSync(cli.path(`overlay/${name}`), 'utf8');
const contents = (): Record<string, string> =>
  Object.fromEntries(
    readdirSync(cli.path('overlay'), { recursive: true, encoding: 'utf8' })
      .filter((name) => statSync(cli.path(`overlay/${name}`)).isFile())
      .map((name) => [name, read(name)]),
  );
const memberOf = (pod: string) => ({
  origin: read(`secrets/members/${pod}.origin`).trim(),
  public_key: publicKeyText(createPrivateKey(read(`secrets/members/${pod}.key`))),
});

test.each([
  ['--user 0', 'not root or nobody'],
  ['--user 4294967296', 'with ids up to'],
  ['--user daemon', 'is not a user id'],
  ['--replicas 3', 'needs --database and --database-password-file'],
  [`${DATABASE} --replicas 33`, 'at most 32'],
  [`${DATABASE} --database db;x`, 'must be a host name'],
  [`${DATABASE} --database-password-file ./absent`, 'is not a file'],
  [`${DATABASE} --database-ca with-key.pem`, 'contains a private key'],
  ['--certificate-secret svid', 'needs --trust-bundle'],
  ['--certificate-secret svid --trust-bundle pin', 'contains no PEM certificate'],
  ['--certificate-secret A} --trust-bundle roots.pem', 'not the name of a Secret'],
  [`${OWN_CA} --certificate-secret svid`, 'only one of'],
  [`${OWN_CA} --ca-dir overlay/secrets/ca`, 'must be outside'],
  ['--jwks-file private.jwks', 'not a set of public keys'],
  ['--issuer https://issuer.example.org', 'needs --jwks-file'],
  ['--hsm-client hsm-client', 'nested is not a file'],
])('rejects %s and writes nothing', async (flags, message) => {
  expect(await run(`${INIT} ${flags}`)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
  expect(existsSync(cli.path('overlay'))).toBe(false);
});

test('keeps private keys in ignored directories, and the CA’s key out of the overlay', async () => {
  expect(await run(`${INIT} ${OWN_CA} ${DATABASE}`)).toMatchObject({ code: 0 });
  const files = contents();
  expect(
    Object.keys(files)
      .filter((name) => files[name]?.includes('PRIVATE KEY'))
      .sort(),
  ).toEqual([
    'client/operator_key.pem',
    ...[0, 1, 2].map((n) => `secrets/members/lastmile-${n}.key`),
    'secrets/tls/tls.key',
  ]);
  expect(files['.gitignore']).toBe('secrets/\nclient/\n');
});

test('completes an interrupted run with the same keys, and applies no other options', async () => {
  await run(`${INIT} ${DATABASE}`);
  const first = contents();
  rmSync(cli.path('overlay/lastmile.yaml'));
  expect(await run(`${INIT} ${DATABASE}`)).toMatchObject({ code: 0 });
  const repeated = await run(`${INIT} ${DATABASE} --json`);
  expect(JSON.parse(repeated.out).changed).toBe(false);
  expect(repeated.err).toMatch(/not applied: .*--database/);
  expect(repeated.err).not.toMatch(/--(image|module|label)/);
  expect((await run(`${INIT} ${DATABASE} --replicas 4`)).err).toContain('cluster add');
  expect(contents()).toEqual(first);
});

test('`cluster found` keeps the broker’s origin and the user’s comments, and runs once', async () => {
  await run(INIT);
  const edited = read('lastmile.yaml').replace('example.org/lastmile/1', 'example.org/first');
  writeFileSync(cli.path('overlay/lastmile.yaml'), `# Ticket 7\n${edited}`);
  const found = `cluster found --instance overlay --replicas 2 ${DATABASE}`;
  expect((await run(found)).out).toContain('delete pod lastmile-0');
  expect(read('lastmile.yaml')).toMatch(/^# Ticket 7\n/);
  expect(memberOf('lastmile-0').origin).toBe('example.org/first');
  expect(parse(read('lastmile.yaml')).cluster.members).toEqual(['lastmile-0', 'lastmile-1'].map(memberOf));
  expect(parse(read('database-egress.yaml')).spec.egress).toEqual([
    { ports: [{ protocol: 'TCP', port: 5432 }] },
    { to: [{ ipBlock: { cidr: '192.0.2.20/32' } }], ports: [{ protocol: 'TCP', port: 5433 }] },
  ]);
  expect(JSON.parse((await run(`${found} --json`)).out).changed).toBe(false);
  for (const other of ['--replicas 3', '--database other.example.org']) {
    expect((await run(`${found} ${other}`)).err).toContain('already describes a cluster');
  }
});

describe('the members of an overlay', () => {
  const CONNECTION = `--instance overlay --reason test --control ${cli.broker.target} --broker-id spiffe://example.org/lastmile/broker --certificate .lastmile/pki/operator.crt --private-key .lastmile/pki/operator.key --trust-bundle .lastmile/pki/ca.crt`;
  const replicas = (): number => parse(read('members.yaml')).spec.replicas;
  beforeEach(async () => {
    await run(`${INIT} ${DATABASE}`);
  });

  test.each([
    ['--pod lastmile-2', 'use --replaces example.org/lastmile/3'],
    ['--pod lastmile-2 --replaces example.org/lastmile/1', 'lastmile-2 is the member example.org/lastmile/3'],
    ['--pod lastmile-3 --replaces example.org/lastmile/1', 'no member to replace'],
    ['--pod lastmile-4', "a member's pod or lastmile-3"],
    ['--pod ../x', "a member's pod or lastmile-3"],
  ])('`cluster add %s` changes nothing', async (flags, message) => {
    const before = contents();
    expect((await run(`cluster add ${flags} ${CONNECTION}`)).err).toContain(message);
    expect(contents()).toEqual(before);
  });

  test('`cluster add --if-absent` keeps the member that a pod has', async () => {
    const { out } = await run(`cluster add --pod lastmile-2 --if-absent --json ${CONNECTION}`);
    expect(JSON.parse(out)).toMatchObject({ origin: 'example.org/lastmile/3', changed: false });
  });

  test('`cluster add --if-absent` does not skip a pod whose replacement is unfinished', async () => {
    cli.broker.answers.delete('AddClusterMember');
    await run(`cluster add --pod lastmile-2 --replaces example.org/lastmile/3 ${CONNECTION}`);
    expect((await run(`cluster add --pod lastmile-2 --if-absent ${CONNECTION}`)).code).not.toBe(0);
  });

  test('a repeated `cluster add` asks for the same member, and edits the overlay only on success', async () => {
    const requests: Record<string, unknown>[] = [];
    cli.broker.answers.set('AddClusterMember', (request) => {
      requests.push({ ...request });
      if (requests.length === 1) throw new Error('not approved yet');
      return { members: [request], addedAt: 7 };
    });
    const add = `cluster add --pod lastmile-3 ${CONNECTION}`;
    expect((await run(add)).code).not.toBe(0);
    expect(replicas()).toBe(3);
    expect(await run(add)).toMatchObject({ code: 0 });
    expect(requests[1]).toEqual(requests[0]);
    expect(parse(read('lastmile.yaml')).cluster).toMatchObject({
      members: [memberOf('lastmile-3')],
      added_at: 7,
    });
    expect(replicas()).toBe(4);
    expect(readdirSync(cli.path('overlay/secrets/pending'))).toEqual([]);
  });

  test('a change of members leaves the Secrets out of a kustomization that no longer has them', async () => {
    const { bases, ...others } = parse(read('kustomization.yaml'));
    expect(bases).toEqual(['base', 'secrets']);
    writeFileSync(cli.path('overlay/kustomization.yaml'), JSON.stringify({ ...others, bases: ['base'] }));
    cli.answers('RemoveClusterMember', { removed: { origin: 'example.org/lastmile/3' } });
    expect(await run(`cluster remove example.org/lastmile/3 ${CONNECTION}`)).toMatchObject({ code: 0 });
    expect(parse(read('kustomization.yaml')).bases).toEqual(['base']);
  });

  test.each([
    [2, 2, false],
    [1, 3, true],
  ])('removing the member of pod %i leaves %i replicas', async (ordinal, left, leavesGap) => {
    const origin = `example.org/lastmile/${ordinal + 1}`;
    cli.answers('RemoveClusterMember', { removed: { origin } });
    const { out } = await run(`cluster remove ${origin} ${CONNECTION}`);
    expect(out.includes('keeps failing')).toBe(leavesGap);
    expect(replicas()).toBe(left);
    expect(read('lastmile.yaml')).not.toContain(origin);
    expect(read('secrets/kustomization.yaml')).not.toContain(`lastmile-${ordinal}.key`);
  });
});
