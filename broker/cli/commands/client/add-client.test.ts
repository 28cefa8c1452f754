// @module-tag heavy

import { execFileSync } from 'node:child_process';
import { createPublicKey, hash } from 'node:crypto';
import {
  appendFileSync,
  copyFileSync,
  existsSync,
  globSync,
  mkdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { afterAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { stringify } from 'yaml';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import type { CliContext } from '../../shared/context.ts';
import { openCa } from '../ca/authority/own-ca.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const at = (name: string) => cli.path(`.lastmile/${name}`);
const read = (name: string) => readFileSync(at(name), 'utf8');
const env = { LASTMILE_CA_DIR: 'ca', LASTMILE_CA_PASSPHRASE_FILE: 'passphrase' };
const run = (line: string) => cli.run(line.split(' '), { env });
const add = (flags: string) => run(`client add erin --ca-dir ca ${flags}`);
const ERIN = 'spiffe://example.org/human/erin';
const VIEWERS = { id: 'viewers', members: [`${ERIN}-2`], allow: { methods: ['Audit.Query'] } };

writeFileSync(cli.path('passphrase'), 'a long passphrase', { mode: 0o600 });
const ca = await openCa({ cwd: cli.cwd, env } as unknown as CliContext, {}, 'example.org');
appendFileSync(at('pki/ca.crt'), `\n${ca.certificate}`);
mkdirSync(at('svid'));
copyFileSync(at('pki/ca.crt'), at('svid/svid_bundle.pem'));
for (const name of ['erin', 'other']) {
  const line = `req -new -newkey ed25519 -noenc -subj /CN=x -keyout ${name}.key -out ${name}.csr`;
  execFileSync('openssl', line.split(' '), { cwd: cli.cwd, stdio: 'pipe' });
}

function activate(more: object = {}) {
  writeFileSync(at('policy.yaml'), JSON.stringify({ version: 1, roles: [VIEWERS], ...more }));
  cli.answersPolicy(readFileSync(at('policy.yaml')));
}

beforeEach(() => {
  for (const file of globSync(at('client/erin*'))) rmSync(file);
  writeFileSync(
    at('lastmile.yaml'),
    `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`,
  );
  activate();
  for (const method of ['ListFreezes', 'ListKeyVersions', 'DiffConfiguration']) cli.answers(method, {});
});

it('adds a member to a role, and changes nothing when repeated', async () => {
  const flags = '--role viewers --csr erin.csr --target a.example:9444,b.example:9444';
  expect(await add(flags)).toMatchObject({ code: 0 });
  const policy = JSON.parse(read('policy.yaml'));
  expect(policy.roles).toEqual([{ ...VIEWERS, members: [...VIEWERS.members, ERIN] }]);
  expect(JSON.parse(read('client/erin.json'))).toMatchObject({
    control: 'a.example:9444',
    controls: ['a.example:9444', 'b.example:9444'],
    certificate: 'client/erin.pem',
    trustBundle: 'pki/ca.crt',
  });
  expect(existsSync(at('client/erin_key.pem'))).toBe(false);

  activate(policy);
  expect((await add(flags)).out).toMatch(/keep .*erin.pem.*keep .*erin.json.*keep in viewers/s);
  expect((await add(`${flags} --csr other.csr`)).err).toContain('a credential for another key');
  expect((await add(`${flags} --target c.example:1`)).err).toContain('another target');
  expect((await add(`${flags} --spiffe-id ${ERIN}-3`)).err).toContain(`belongs to ${ERIN}`);
});

it('reports a change for new files or a new member, and none otherwise', async () => {
  const changed = async (flags = '') => JSON.parse((await add(`--role viewers --json${flags}`)).out).changed;
  expect(await changed()).toBe(true);
  const policy = JSON.parse(read('policy.yaml'));
  activate();
  expect(await changed(' --dry-run')).toBe(true);
  activate(policy);
  expect(await changed()).toBe(false);
  for (const file of globSync(at('client/erin*'))) rmSync(file);
  expect(await changed(` --dry-run --spiffe-id ${ERIN}`)).toBe(true);
});

it('keeps a client without a role and needs no CA, unless the name has another identity', async () => {
  expect(JSON.parse((await add(`--spiffe-id ${ERIN} --json`)).out).changed).toBe(true);
  expect(JSON.parse((await add(`--spiffe-id ${ERIN} --json --ca-dir absent`)).out).changed).toBe(false);
  expect((await add(`--spiffe-id ${ERIN}-3`)).code).not.toBe(0);
});

function giveOperatorAnAgent() {
  const before = read('client/operator.json');
  onTestFinished(() => writeFileSync(at('client/operator.json'), before));
  const { target, control, brokerId } = JSON.parse(before);
  const ownIdentity = { workloadApi: true, spiffeId: 'spiffe://example.org/human/operator' };
  writeFileSync(at('client/operator.json'), JSON.stringify({ target, control, brokerId, ...ownIdentity }));
  return { target, control, brokerId };
}

it("does not give a client without a role the operator's SPIFFE agent or ID", async () => {
  const { target, control, brokerId } = giveOperatorAnAgent();
  expect(await add(`--spiffe-id ${ERIN}`)).toMatchObject({ code: 0 });
  expect(JSON.parse(read('client/erin.json'))).toEqual({
    target,
    control,
    brokerId,
    trustBundle: 'svid/svid_bundle.pem',
    certificate: at('client/erin.pem'),
    key: at('client/erin_key.pem'),
  });
});

it("gives a client without a role the operator's trust bundle, whatever --trust-bundle says", async () => {
  expect(await add(`--spiffe-id ${ERIN} --trust-bundle missing.pem`)).toMatchObject({ code: 0 });
  const { trustBundle } = JSON.parse(read('client/operator.json'));
  expect(JSON.parse(read('client/erin.json')).trustBundle).toBe(trustBundle);
});

it('gives a client without a role the bundle of --trust-bundle if the operator has none', async () => {
  giveOperatorAnAgent();
  copyFileSync(at('pki/ca.crt'), cli.path('roots.pem'));
  expect(await add(`--spiffe-id ${ERIN} --trust-bundle roots.pem`)).toMatchObject({ code: 0 });
  expect(JSON.parse(read('client/erin.json')).trustBundle).toBe(cli.path('roots.pem'));
});

it('a dry run writes nothing', async () => {
  expect((await add('--role auditors --dry-run')).out).toContain('id: auditors');
  expect(globSync(at('client/erin*'))).toEqual([]);
  expect(read('policy.yaml')).not.toContain('auditors');
});

it.each([
  ['--role nobody', 'administrators, operators, auditors, backups, viewers'],
  ['--csr erin.csr', '--spiffe-id'],
  ['--role viewers --target nowhere', 'HOST:PORT'],
  ['--role viewers --target a.example:70000', 'HOST:PORT'],
  ['--role viewers --csr erin.key --dry-run', 'exactly one CSR'],
  ['--role viewers --spiffe-id spiffe://example.org/human/*', 'spiffe://example.org/PATH'],
  ['--role viewers --spiffe-id spiffe://other.example/erin', 'spiffe://example.org/PATH'],
  ['--role viewers --spiffe-id spiffe://example.org/lastmile/broker', "the broker's own"],
  ['--spiffe-id spiffe://example.org/lastmile/broker', 'belongs to the broker'],
])('refuses %s', async (flags, message) => {
  expect(await add(flags)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
});

it('warns that the identity is frozen', async () => {
  cli.answers('ListFreezes', { freezes: [{ kind: 'workload', subject: ERIN }] });
  expect((await add('--role viewers --dry-run')).err).toContain(`${ERIN} is frozen`);
});

it('refuses a name that is a path', async () => {
  expect((await run(`client add ../erin --spiffe-id ${ERIN}`)).err).toContain('a client name is');
});

it("does not give a namesake another person's identity", async () => {
  expect((await run('client add erin-2 --role auditors')).err).toContain('is already in use');
});

it.each(['viewers', 'administrators'])('does not add a workload to %s', async (role) => {
  activate({ rules: [{ id: 'a', workloads: [ERIN], keys: ['a/b'], operations: ['sign'] }] });
  expect((await add(`--role ${role} --dry-run`)).err).toContain('would make the policy invalid');
});

it("does not activate someone else's edits of the configuration", async () => {
  cli.answers('DiffConfiguration', { changes: [{}] });
  expect((await add('--role administrators')).err).toContain('edits that are not active');
});

it('under governance, proposes a role and edits neither file', async () => {
  const publicKey = JSON.stringify(
    createPublicKey(readFileSync(cli.path('other.key'))).export({ format: 'jwk' }),
  );
  activate({
    approvers: [{ id: 'ann', keys: [{ method: 'jws', publicKey }] }],
    groups: { all: ['ann'] },
    governance: { approvals: 1, of: 'all', within: '1d' },
  });
  cli.answers('ProposePolicy', { policyHash: 'sha256:proposed' });
  const before = ['policy.yaml', 'lastmile.yaml'].map(read);
  expect((await add('--role viewers')).out).toContain('policy activate --hash sha256:proposed');
  expect((await add('--role administrators')).out).toContain('restart the broker');
  expect(['policy.yaml', 'lastmile.yaml'].map(read)).toEqual(before);
});

it.each([
  'client add erin --role viewers --csr erin.csr',
  `client add erin --spiffe-id ${ERIN} --csr erin.csr`,
  `client add erin --spiffe-id ${ERIN}`,
  'workload add erin --key a/b --allow sign --csr erin.csr',
  'workload add erin --key a/b --allow sign --ca-dir ca',
])('never certifies a frozen key: %s', async (line) => {
  const spki = createPublicKey(readFileSync(cli.path('erin.key'))).export({ type: 'spki', format: 'der' });
  cli.answers('ListFreezes', {
    freezes: [{ kind: 'credential', subject: 'ab'.repeat(32), credentialKeys: [hash('sha256', spki)] }],
  });
  if (!line.includes('--csr')) copyFileSync(cli.path('erin.key'), at('client/erin_key.pem'));
  expect(await run(line)).toMatchObject({ code: 1, err: expect.stringContaining('is frozen') });
  expect(existsSync(at('client/erin.pem'))).toBe(false);
});

it.each([
  'client add erin --role viewers --csr erin.csr',
  `client add erin --spiffe-id ${ERIN}`,
  'workload add erin --key a/b --allow sign --csr erin.csr --dry-run',
])('warns and continues if it cannot read the freezes: %s', async (line) => {
  cli.broker.answers.set('ListFreezes', () => Promise.reject(new Error('no')));
  if (!line.includes('--csr')) copyFileSync(cli.path('erin.key'), at('client/erin_key.pem'));
  expect(await run(line)).toMatchObject({ code: 0, err: expect.stringContaining('cannot check whether') });
  expect(existsSync(at('client/erin.pem'))).toBe(!line.includes('--dry-run'));
});

it('works with profiles of PEM text, and neither prints nor passes on their keys', async () => {
  const operator = JSON.parse(read('client/operator.json'));
  const trustBundle = `${read(operator.trustBundle)}\n${read(operator.key)}`;
  writeFileSync(at('client/erin-admin.json'), JSON.stringify({ ...operator, trustBundle }));
  expect(await add('--role viewers --as erin-admin')).toMatchObject({ code: 0 });
  const erin = JSON.parse(read('client/erin.json'));
  expect(erin.trustBundle.trim()).toBe(read(operator.trustBundle).trim());

  activate(JSON.parse(read('policy.yaml')));
  writeFileSync(
    at('client/erin.json'),
    JSON.stringify({ ...erin, certificate: read(erin.certificate), key: read(erin.key) }),
  );
  for (const flags of ['--role viewers', '--role viewers --json']) {
    const { code, out, err } = await add(flags);
    expect([code, out + err]).toEqual([0, expect.not.stringContaining('BEGIN')]);
  }
  writeFileSync(at('client/erin.json'), JSON.stringify({ ...erin, certificate: 'new.pem', key: 'hunter2' }));
  expect((await add('--role viewers')).err).toContain('erin.json: key: names no file');
});

describe('--group', () => {
  const sshKey = (name: string) => {
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', cli.path(name)]);
    const publicKey = readFileSync(cli.path(`${name}.pub`), 'utf8')
      .split(' ', 2)
      .join(' ');
    return { method: 'sshsig', publicKey };
  };
  const ssh = sshKey('ssh');
  const other = sshKey('other-ssh');
  const approver = { id: 'erin', spiffeId: ERIN, keys: [ssh] };
  const policy = () => JSON.parse(read('policy.yaml'));
  const cose = Buffer.concat([Buffer.from('a4010103272006215820', 'hex'), Buffer.alloc(32, 7)]);
  const passkey = { method: 'webauthn', credentialId: 'AAAA', publicKey: cose.toString('base64url') };
  const writeEntry = (spiffeId: string) =>
    writeFileSync(
      cli.path('entry.yaml'),
      stringify({ approvers: [{ id: 'erin', spiffeId, keys: [passkey] }] }),
    );

  it('enrols an approver with a profile and a role in one change, and changes nothing when repeated', async () => {
    const flags = '--group security --group release --role viewers --ssh-key ssh.pub --json';
    expect(await add(flags)).toMatchObject({ code: 0 });
    expect(policy()).toMatchObject({
      approvers: [approver],
      groups: { security: ['erin'], release: ['erin'] },
      roles: [{ members: [`${ERIN}-2`, ERIN] }],
    });
    expect(JSON.parse(read('client/erin.json')).spiffeId).toBe(ERIN);
    activate(policy());
    expect(JSON.parse((await add(flags)).out).changed).toBe(false);
  });

  it('enrols a person who has a profile', async () => {
    await add(`--role viewers --spiffe-id ${ERIN}-3`);
    activate(policy());
    expect(await run('client add erin --group security --ssh-key ssh.pub')).toMatchObject({ code: 0 });
    expect(policy().approvers).toEqual([{ ...approver, spiffeId: `${ERIN}-3` }]);
  });

  it('adds an approver to a further group under their own id, and issues no certificate', async () => {
    activate({ approvers: [{ ...approver, id: 'a1' }], groups: { security: ['a1'] } });
    expect(await add('--group release')).toMatchObject({ code: 0 });
    expect(policy().groups).toEqual({ security: ['a1'], release: ['a1'] });
    expect(existsSync(at('client/erin.pem'))).toBe(false);
  });

  it("adds the entry of /enrol as a further key, if it is that person's", async () => {
    activate({ approvers: [approver], groups: { security: ['erin'] } });
    writeEntry(`${ERIN}-2`);
    expect((await add('--group security --passkey entry.yaml')).err).toContain(`not for ${ERIN}`);
    writeEntry('FILL-IN');
    expect(await add('--group security --passkey entry.yaml')).toMatchObject({ code: 0 });
    expect(policy().approvers).toEqual([{ ...approver, keys: [ssh, passkey] }]);
  });

  describe('beside an approver who has a passkey', () => {
    const firstKey = Buffer.concat([cose.subarray(0, -1), Buffer.of(8)]).toString('base64url');
    const first = { ...passkey, credentialId: 'BBBB', publicKey: firstKey };
    const addPasskey = (flags = '') => run(`client add erin --group security --passkey entry.yaml${flags}`);
    beforeEach(() =>
      activate({ approvers: [{ ...approver, keys: [first] }], groups: { security: ['erin'] } }),
    );

    it('adds the line that /enrol prints for a further device, and says that the first key stays', async () => {
      writeFileSync(cli.path('entry.yaml'), `      # A comment\n      - ${JSON.stringify(passkey)}\n`);
      const { code, out } = await addPasskey();
      expect(code).toBe(0);
      expect(out).toContain('stay valid');
      expect(out).toContain(`SHA-256 of publicKey: ${hash('sha256', cose)}`);
      expect(policy().approvers).toEqual([{ ...approver, keys: [first, passkey] }]);
    });

    it.each(['', ` --spiffe-id ${ERIN}`])('asks for a group, and not to drop the key (%j)', async (flags) => {
      writeEntry('FILL-IN');
      const { code, err } = await run(`client add erin --passkey entry.yaml${flags}`);
      expect(code).toBe(2);
      expect(err).toContain('name one of their groups');
      expect(policy().approvers).toEqual([{ ...approver, keys: [first] }]);
    });

    it("adds a new approver's entry only once the administrator says that it is the same person's", async () => {
      writeEntry('FILL-IN');
      expect(await addPasskey()).toMatchObject({
        code: 1,
        err: expect.stringContaining(`--spiffe-id ${ERIN}`),
      });
      expect(await addPasskey(` --spiffe-id ${ERIN}`)).toMatchObject({ code: 0 });
      expect(policy().approvers).toEqual([{ ...approver, keys: [first, passkey] }]);
    });
  });

  it('issues no certificate for an identity from single sign-on', async () => {
    appendFileSync(
      at('lastmile.yaml'),
      'people_ca: { file: people.pem, prefix: spiffe://example.org/sso }\n',
    );
    const spiffeId = 'spiffe://example.org/sso/u1';
    expect(await add(`--group security --ssh-key ssh.pub --spiffe-id ${spiffeId}`)).toMatchObject({
      code: 0,
    });
    expect(policy().approvers).toEqual([{ ...approver, spiffeId }]);
    expect(existsSync(at('client/erin.pem'))).toBe(false);
  });

  it('takes a key for JWS votes in PEM', async () => {
    const key = createPublicKey(readFileSync(cli.path('erin.key')));
    writeFileSync(cli.path('erin.pub'), key.export({ type: 'spki', format: 'pem' }));
    await add('--group security --jws-key erin.pub');
    expect(JSON.parse(policy().approvers[0].keys[0].publicKey)).toEqual(key.export({ format: 'jwk' }));
  });

  it.each([
    ['--ssh-key ssh', 'ssh is a private key'],
    ['--jws-key erin.key', 'erin.key is a private key'],
    ['--ssh-key erin.csr', 'the key in erin.csr must be one line'],
    ['--ssh-key passphrase', 'the key in passphrase'],
    ['--jws-key ssh.pub', 'neither a JWK nor a public key'],
    ['--passkey ssh.pub', 'not the entry that the page /enrol printed'],
    ['--ssh-key ssh.pub --passkey ssh.pub', 'cannot be used with'],
    ['--group a,b', 'one name'],
    ['--dry-run', 'needs a key to vote with'],
  ])('refuses %s', async (flags, message) => {
    expect(await add(`--group security ${flags}`)).toMatchObject({
      code: 2,
      err: expect.stringContaining(message),
    });
    expect(existsSync(at('client/erin.pem'))).toBe(false);
  });

  it('refuses a key without a group', async () => {
    expect((await add('--role viewers --ssh-key ssh.pub')).err).toContain('--group is not set');
  });

  it.each([
    [{ keys: [other] }, 'has another sshsig key'],
    [{ spiffeId: `${ERIN}-3` }, `add --spiffe-id ${ERIN}-3`],
    [{ spiffeId: undefined }, 'their `spiffeId` is none'],
    [{ id: 'sam', spiffeId: `${ERIN}-3` }, 'would count the same person twice'],
  ])('changes nothing beside an approver with %j', async (difference, message) => {
    activate({ approvers: [{ ...approver, ...difference }] });
    const { code, err } = await add(`--group security --ssh-key ssh.pub --spiffe-id ${ERIN}`);
    expect([code, err]).toEqual([1, expect.stringContaining(message)]);
    expect(existsSync(at('client/erin.pem'))).toBe(false);
  });
});
