// @module-tag slow
// @module-tag starts-first

/**
 * A team moves its encrypted records, a sops file and a running Kubernetes cluster to Lastmile, following the manual.
 * After each later event, everything that was ever written must be readable and every token must be accepted.
 */

import { delimiter, join } from 'node:path';
import { decodeProtectedHeader } from 'jose';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { connect } from '../../broker/client/client.ts';
import { roleUsers } from '../../hsm-adapters/processes/isolation.ts';
import { condaBin } from '../counterparts/conda.ts';
import { built, must } from '../counterparts/support.ts';
import { startVault } from '../counterparts/vault.ts';
import { MODULE } from '../fakes/instance/instance-tokens.ts';
import { freePort } from '../fakes/network/free-port.ts';
import { eventually, Site, spiffeId } from './harness/site.ts';
import { softHsmToken } from './harness/tokens.ts';
import { Cluster } from './migration/cluster.ts';
import { connectOptions } from './rotation/direct.ts';

const CUSTOMERS = ['acme', 'globex', 'initech'];
const RECORDS = 'legacy/cards';
const KEYS = [RECORDS, 'payments/data', 'cluster/secrets', 'cluster/tokens'];
const WORKER = roleUsers({ uidBase: 64_000 }).worker(0)!;
/** Keeps sops, Vault and the libraries linked into them from contacting anything else. */
const OFFLINE = {
  SOPS_DISABLE_VERSION_CHECK: 'true',
  CHECKPOINT_DISABLE: '1',
  AWS_EC2_METADATA_DISABLED: 'true',
  SNOWFLAKE_DISABLE_PLATFORM_DETECTION: 'true',
  DBUS_SESSION_BUS_ADDRESS: 'disabled:',
};

let site: Site;
let operator: ReturnType<Site['as']>;
let cluster: Cluster;
let apiserverCommand: string;
const records: { customer: string; ciphertext: Uint8Array }[] = [];
const sopsFiles = ['secrets.yaml'];

/** Follows a page. Its `lastmile` commands get a deadline that a loaded machine meets. */
function open(page: string, fill: Record<string, string> = {}, instead = {}) {
  const lastmile = (command: string) => site.run(`exec 2>&1; ${command} --timeout 100`);
  return site.guide(`docs/${page}.md`, { fill, instead: { ...instead, 'lastmile ': lastmile } });
}

async function installPyKcs11(): Promise<string> {
  const requirements = join(import.meta.dirname, 'migration/requirements.txt');
  const place = await built('pykcs11', [requirements], async (venv) => {
    await must('python3', ['-m', 'venv', venv]);
    await must(join(venv, 'bin/python'), ['-m', 'pip', 'install', '--only-binary=:all:', '-r', requirements]);
  });
  return join(place, 'bin/python');
}

/** Writes a record and a sops file, reads all earlier ones, and returns the versions that encrypted the new ones. */
async function useData(): Promise<number[]> {
  const client = await connect(connectOptions(site, 'payments', 'target'));
  try {
    const of = (customer: string) => ({ key: RECORDS, encryptionContext: { customer } });
    const { ciphertext, version } = await client.encrypt({ ...of('acme'), plaintext: 'card of acme' });
    records.push({ customer: 'acme', ciphertext });
    for (const { customer, ciphertext } of records) {
      const { plaintext } = await client.decrypt({ ...of(customer), ciphertext });
      expect(Buffer.from(plaintext).toString()).toBe(`card of ${customer}`);
    }
    const original = site.read('originals/acme.bin');
    const { plaintext } = await client.decrypt({ key: RECORDS, ciphertext: original, raw: { version: 1 } });
    expect(Buffer.from(plaintext).toString()).toBe('card of acme');

    const file = `secrets-${sopsFiles.length}.yaml`;
    sopsFiles.push(file);
    const script = [`sops rotate secrets.yaml > ${file}`, ...sopsFiles.map((each) => `sops decrypt ${each}`)];
    expect(
      await site.run(`lastmile-agent exec --config agent.yaml --as payments -- sh -ec '${script.join(';')}'`),
    ).toBe('password: correct horse\n'.repeat(sopsFiles.length));
    return [version, Number(/vault:v(\d+)/.exec(site.read(file).toString())![1])];
  } finally {
    client.close();
  }
}

/** The customers whose records the stolen identity read, according to `audit impact`. */
async function disclosed(options = ''): Promise<string[]> {
  const { out, err } = await operator.attempt(
    `audit impact --workload ${spiffeId('support')} --json ${options}`,
  );
  expect(out, err).toContain('encryptionContexts');
  const report = JSON.parse(out);
  return (report.logs ?? [report])
    .flatMap((log) => log.encryptionContexts.disclosed.listed)
    .map(({ value }) => value);
}

const awaitActive = (...versions: string[]) =>
  eventually(async () => {
    const active = (await operator.json('keys list')).filter(({ state }) => state === 'active');
    expect(active.map(({ key, version }) => `${key}@${version}`)).toEqual(expect.arrayContaining(versions));
  });
const signerOf = (at: number) => decodeProtectedHeader(cluster.tokens.at(at)!).kid;

beforeAll(async () => {
  site = await Site.create();
  operator = site.as('operator');
  const token = softHsmToken(site, 'a', 0);
  const tools = [await condaBin('go-sops=3.13.1'), await condaBin('vault=2.0.1')];
  Object.assign(site.env, OFFLINE, token.environment, {
    PATH: [site.env['PATH'], ...tools].join(delimiter),
    PIN: site.read('a.pin').toString(),
    LASTMILE_AGENT_CONFIG: site.write('patient.yaml', 'timeout: 100s\n'),
  });
  await site.run(`
    pkcs11-tool --module ${MODULE} --token-label a --login --pin env:PIN --keygen --key-type AES:32 --label cards --id 01 --sensitive --usage-decrypt
    mkdir cards
    ${await installPyKcs11()} ${import.meta.dirname}/migration/application.py ${MODULE} cards ${CUSTOMERS.join(' ')}
    cp -r cards originals
    chown -R ${WORKER.uid}:${WORKER.gid} token-a`);
  await site.init(token);
  await site.addWorkload('payments', ['encrypt', 'decrypt']);
  await site.start();
  for (const step of ['keys create lastmile/log', 'audit verifier-key'])
    await operator.run(site.printedStep(step).replace('lastmile ', ''));
});

afterAll(async () => {
  await cluster?.stop('old', 'moved');
  await site?.remove();
});

it('re-encrypts records that PyKCS11 encrypted, binding each to its customer with an encryption context', async () => {
  await operator.run('inventory --token a --adopt --prefix legacy --yes');
  const guide = open('guides/migrate-ciphertexts', {
    'spiffe://example.org/ns/payments/sa/api': spiffeId('payments'),
    'cards/1': 'cards/acme.bin',
    '20 re-encrypted': '3 re-encrypted',
  });
  site.editPolicy(({ rules }) => rules.push(...parse(guide.take('Allow it'))));
  await operator.run('policy reload');
  expect(await guide.next('Read a record')).toContain('card of acme');
  await guide.next('Rotate the key');
  await awaitActive(`${RECORDS}@2`);
  await guide.next('Migrate files');
  expect(await site.as('payments').run(`decrypt ${RECORDS} cards/globex.bin`)).toBe('card of globex');

  const rows = CUSTOMERS.map((id) => ({
    id,
    ciphertext: site.read(`originals/${id}.bin`).toString('base64'),
    encryptionContext: { customer: id },
  }));
  site.write('rows.jsonl', rows.map((row) => `${JSON.stringify(row)}\n`).join(''));
  await guide.next('Migrate database rows');
  for (const line of site.read('migrated.jsonl').toString().trim().split('\n')) {
    const { id, ciphertext } = JSON.parse(line);
    records.push({ customer: id, ciphertext: Buffer.from(ciphertext, 'base64') });
  }
  expect(records.map(({ customer }) => customer)).toEqual(CUSTOMERS);
});

it('migrates a sops file from Vault to Lastmile, and Vault can decrypt it until its recipient is removed', async () => {
  const vault = await startVault();
  onTestFinished(vault.stop);
  Object.assign(site.env, vault.env);
  await site.run(`
    echo 'password: correct horse' > secrets.yaml
    sops encrypt --in-place --hc-vault-transit "$VAULT_ADDR/v1/transit/keys/secrets" secrets.yaml`);
  await operator.run('keys create payments/data --purpose encrypt --algorithm A256GCM');

  const guide = open('integrations/sops', {
    8210: String(await freePort()),
    '{ alias': '{ timeout: 100s, alias',
  });
  await guide.next();
  await guide.next('Move from Vault');
  expect(
    site
      .read('secrets.yaml')
      .toString()
      .match(/vault:v1/g),
  ).toHaveLength(2);
  expect(await site.run('sops decrypt secrets.yaml')).toBe('password: correct horse\n');
  expect(await guide.follow('Move from Vault')).toContain('password: correct horse');
  expect(site.read('secrets.yaml').toString()).not.toContain('127.0.0.1');
  delete site.env['VAULT_ADDR'];
});

it('migrates one Kubernetes API server to Lastmile while another still uses its key files', async () => {
  cluster = await Cluster.create(site);
  await site.run(
    'mkdir pki; openssl genrsa -traditional -out pki/sa.key; openssl rsa -in pki/sa.key -pubout -out pki/sa.pub',
  );
  await cluster.start(
    'old',
    'kube-apiserver --service-account-signing-key-file ../pki/sa.key --service-account-key-file ../pki/sa.pub --service-account-issuer https://kubernetes.default.svc',
  );
  await cluster.work();

  const importing = open('guides/import-keys', {
    'lastmile-a': 'a',
    'key.pem': 'pki/sa.key',
    'moved/signing': 'cluster/tokens',
    ES256: 'RS256',
  });
  await importing.next('Import a key file');
  importing.take('1.');
  for (const step of ['1.', '2.']) await importing.next(step);
  await site.run(`chown -R ${WORKER.uid}:${WORKER.gid} token-a`);
  await importing.follow('Import a key file');

  const guide = open(
    'integrations/kubernetes',
    {
      '/run/lastmile': site.directory,
      '/etc/kubernetes': site.directory,
      'spiffe://example.org/cluster/apiserver': spiffeId('apiserver'),
      'name: lastmile,': 'name: lastmile, timeout: 60s,',
    },
    {
      'lastmile keys create cluster/tokens': () => undefined,
      'lastmile client add': () => site.addIdentity('apiserver'),
      'lastmile-agent ': (command: string) => site.spawn(command).says(/listening on/),
    },
  );
  await guide.follow('Create the keys');
  await guide.next('Move a running cluster');
  site.write('encryption.yaml', guide.take('Move a running cluster'));
  const [, kmsFirst, command] = [1, 2, 3].map(() => guide.take('Start the agent'));
  apiserverCommand = command!;
  await cluster.start('moved', apiserverCommand);
  await cluster.work();

  await cluster.stop('old');
  site.write('encryption.yaml', kmsFirst!);
  await cluster.start('moved', apiserverCommand);
  await guide.next('Move a running cluster');
  await cluster.work();
  const stored = await site.run('etcdctl get --prefix /registry/secrets/');
  expect(stored.match(/k8s:enc:kms:v2:lastmile/g)).toHaveLength(cluster.tokens.length);
});

it('migrated data still decrypts and Kubernetes service account tokens stay valid after a key rotation', async () => {
  await operator.run(`keys rotate ${KEYS.join(' ')} --overlap 0 --reason journey`);
  await awaitActive(`${RECORDS}@3`, ...KEYS.slice(1).map((key) => `${key}@2`));
  expect(await useData()).toEqual([3, 2]);
  await cluster.work();
  expect(signerOf(-1)).not.toBe(signerOf(0));
});

it('migrated data still decrypts and Kubernetes service account tokens stay valid after a rotation rollback and a restart', async () => {
  await operator.run(`keys rotation roll-back ${KEYS.join(' ')} --reason journey`);
  await site.restart();
  await eventually(async () =>
    expect(await operator.json('tokens list')).toMatchObject([{ state: 'ready' }]),
  );
  expect(await useData()).toEqual([2, 1]);
  await cluster.work();
  expect(signerOf(-1)).toBe(signerOf(0));
});

it('names the customers whose records a stolen identity read', async () => {
  const thief = await site.addWorkload('support', ['decrypt'], {
    keys: [RECORDS],
    when: 'request.encryption.customer != "initech"',
  });
  await operator.run('policy reload');
  for (const { customer, ciphertext } of records) site.write(`records/${customer}.bin`, ciphertext);
  const read = (file: string, customer: string) =>
    thief.attempt(`decrypt ${RECORDS} records/${file}.bin --encryption-context customer=${customer}`);
  for (const name of ['acme', 'globex']) expect((await read(name, name)).out).toBe(`card of ${name}`);
  expect((await read('initech', 'initech')).err).toContain('POLICY_DENIED');
  expect((await read('initech', 'hooli')).err).toContain('CIPHERTEXT_REJECTED');
  expect(await disclosed()).toEqual(['acme', 'globex']);
});

it('migrated data still decrypts and Kubernetes service account tokens stay valid after a restore from backup', async () => {
  await operator.run('backup create backup');
  await site.stop();
  await site.run('mv data lost');
  const restored = await site.run('lastmile restore backup --verifier-key @log.vkey --reason journey');
  site.editConfig(({ audit }) => {
    audit.origin = /^origin: +(\S+)/m.exec(restored)![1];
  });
  await site.start();
  await operator.run('unfreeze rule all-after-restore --reason journey');
  await eventually(async () =>
    expect(await operator.json('tokens list')).toMatchObject([{ state: 'ready' }]),
  );
  await operator.run('rotate start algorithm=A256GCM --overlap 0 --reason journey');
  await awaitActive(`${RECORDS}@4`, 'payments/data@3', 'cluster/secrets@3');
  expect(await useData()).toEqual([4, 3]);
  await cluster.start('moved', apiserverCommand);
  await cluster.work();
  expect(await disclosed('--also backup/log')).toEqual(['acme', 'globex']);
});
