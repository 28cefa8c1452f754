/** Keys, rotations, the log's key and certificates on two real brokers with one PostgreSQL and the same tokens. */

import { generateKeyPairSync, randomUUID, X509Certificate } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { KeyRows } from '../../../broker/state/tables/key-rows.ts';
import { crlUrlOf, ParentCa, webProfile } from '../../fakes/certificates/parent-ca.ts';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import { trustInstance } from '../../fakes/instance/publishing-instance.ts';
import { until } from '../../fault/broker/harness.ts';

const PATIENCE_MS = 60_000;
const TEST_MS = 180_000;
const BALANCER = 'http://pki.example.org';

const parent = await ParentCa.make();
/** PEM. */
let issuer: string;
let cluster: RunningCluster;
/** The leader, while it is running. */
let one: ClusterBroker;
let two: ClusterBroker;
let trustAsUsual: () => void;

/** Puts `payments/ca` below the parent, with CRLs. */
async function addProfile(directory: string): Promise<void> {
  const store = new StateStore(join(directory, 'state/state.db'));
  const { publicKey } = new KeyRows(store).all('payments/ca')[0]!.objects[0]!;
  store.close();
  issuer = await parent.certifyKey(publicKey);
  const file = join(directory, 'policy.yaml');
  const profiles = `certificateProfiles:\n  - ${JSON.stringify(webProfile(issuer, BALANCER))}\n`;
  await writeFile(
    file,
    (await readFile(file, 'utf8'))
      .replace(/^certificateProfiles:\n(?: .*\n)+/m, profiles)
      .replace('profiles: [root]', 'profiles: [web]'),
  );
}

beforeAll(async () => {
  cluster = await startCluster({
    brokers: 2,
    prepare: addProfile,
    configure: (yaml, i) => {
      const tls = { certificate: 'pki/broker.crt', key: 'pki/broker.key' };
      yaml.setIn(
        ['listen', 'publication'],
        yaml.createNode({ address: '127.0.0.1:0', name: 'localhost', ...tls }),
      );
      const counts = [{ name: 'a', counter: 0x8000_0101 }];
      if (i === 1) yaml.set('reconciliation', yaml.createNode({ tokens: counts }));
    },
  });
  [one, two] = cluster.brokers as [ClusterBroker, ClusterBroker];
  trustAsUsual = trustInstance(one.directory);
});
afterAll(async () => {
  trustAsUsual?.();
  parent[Symbol.dispose]();
  await cluster?.[Symbol.asyncDispose]();
});

/** @param codes include 5 for a restrictive change: on a busy machine the other broker may confirm late */
async function run(broker: ClusterBroker, line: string, codes = [0]): Promise<string> {
  const ended = await broker.type(`${line} --timeout 60`);
  expect(codes, `${line}\n${ended.out}${ended.err}`).toContain(ended.code);
  return ended.out + ended.err;
}

const signs = async (broker: ClusterBroker, key: string, as = 'billing') =>
  (await broker.type(`sign ${key}`, as, 'a message')).code === 0;

/** Returns OpenSSL's verdict on the certificate, using the CRL that this broker serves. */
async function verdict({ instance }: ClusterBroker, leaf: X509Certificate): Promise<string> {
  const response = await fetch(
    crlUrlOf(leaf).replace(BALANCER, `https://localhost:${instance.publicationPort}`),
  );
  const body = new Uint8Array(await response.arrayBuffer());
  return response.ok ? parent.verdict(leaf, issuer, body) : String(response.status);
}

async function states(broker: ClusterBroker, key: string): Promise<string> {
  await using admin = await broker.operator();
  return (await admin.admin('GetKey', { key })).versions.map(({ state }) => state).join();
}

test(
  'one of two concurrent key creations succeeds, and both brokers use and suspend that key',
  async () => {
    const line = 'keys create billing/k --purpose sign --algorithm ES256';
    const made = await Promise.all([one, two].map((broker) => broker.type(`${line} --timeout 60`)));
    expect(made.filter(({ code }) => code === 0)).toHaveLength(1);
    for (const broker of [one, two]) await until('it signs', () => signs(broker, 'billing/k'), PATIENCE_MS);
    await run(two, 'keys suspend billing/k@1 --reason test', [0, 5]);
    await until('it is suspended', async () => !(await signs(one, 'billing/k')), PATIENCE_MS);
    await run(one, 'keys resume billing/k@1 --reason test');
    expect(await run(two, 'status')).toContain('the counter of token a is not compared');
  },
  TEST_MS,
);

test(
  'the count of outstanding ciphertexts is exact at both brokers, although both rewrap the same one',
  async () => {
    const key = 'payments/data';
    await using first = await one.workload();
    await using second = await two.workload();
    const clients = [first, second];
    const records = await Array.fromAsync({ length: 5 }, () =>
      first.encrypt({ key, plaintext: Buffer.of(1) }),
    );
    const [last, ...others] = records.map(({ ciphertext }) => ({ key, ciphertext }));
    await run(one, `keys rotate ${key} --overlap 0 --reason test`);
    await until('it is rotated', async () => (await states(two, key)).endsWith(',active'), PATIENCE_MS);
    const totals = () =>
      Array.fromAsync([one, two], async (broker) => {
        await using admin = await broker.operator();
        return (await admin.admin('GetOutstanding', { key, version: 1 })).total;
      });
    for (const record of others) await second.reEncrypt(record);
    await first.reEncrypt(others[0]);
    expect(await totals()).toEqual([1, 1]);
    for (const client of clients) await client.reEncrypt(last);
    expect(await totals()).toEqual([0, 0]);
  },
  TEST_MS,
);

test(
  'a broker cut off from the database still encrypts, issues certificates and suspends keys, and replicates this later',
  async () => {
    await using client = await two.workload();
    const publicKey = generateKeyPairSync('ed25519').publicKey.export({ format: 'der', type: 'spki' });
    const request = {
      key: 'payments/ca',
      profile: 'web',
      publicKey,
      dnsNames: ['api.example'],
      lifetimeSeconds: 3600,
    };
    const issue = async () =>
      new X509Certificate((await client.signCertificate(request, { requestId: randomUUID() })).pem);
    const kept = await issue();
    await until('a CRL is served', async () => (await verdict(two, kept)) === 'good', PATIENCE_MS);
    await until('it is resumed', () => signs(two, 'billing/k'), PATIENCE_MS);
    two.path.cut();
    await until(
      'it is cut off',
      () => two.instance.output().includes('the shared database is unavailable'),
      PATIENCE_MS,
    );
    const leaf = await issue();
    expect(await two.type('encrypt payments/data', 'payments', 'a secret')).toMatchObject({ code: 0 });
    await run(two, 'keys suspend billing/k@1 --reason test', [5]);
    expect([await signs(one, 'billing/k'), await signs(two, 'billing/k')]).toEqual([true, false]);
    two.path.mend();
    await until('it is suspended', async () => !(await signs(one, 'billing/k')), PATIENCE_MS);
    const serial = leaf.serialNumber.toLowerCase();
    const logged = await run(two, 'audit query --operation sign-certificate --format jsonl');
    expect(logged.toLowerCase()).toContain(serial);
    await until(
      'it is listed',
      async () => (await run(one, 'certificates list')).toLowerCase().includes(serial),
      PATIENCE_MS,
    );
    await run(one, `certificates revoke --serial ${serial} --reason test`, [0, 5]);
    for (const broker of [one, two])
      await until('it is on the CRL', async () => (await verdict(broker, leaf)) === 'revoked', PATIENCE_MS);
    expect(await verdict(two, kept)).toBe('good');
    await run(one, 'keys resume billing/k@1 --reason test');
  },
  TEST_MS,
);

test(
  'key rotations proceed while the leader is down, and the leader adopts the new audit log key when it restarts',
  async () => {
    const pinned = new Map<ClusterBroker, string>();
    for (const broker of [one, two]) pinned.set(broker, (await broker.type('audit verifier-key')).out.trim());
    await until('it is resumed', () => signs(two, 'billing/k'), PATIENCE_MS);
    await run(two, 'keys rotate billing/k --overlap 2s --keep 0 --no-wait --reason test');
    await one.stop();
    await run(two, 'audit rotate-key --algorithm ES256 --overlap 0 --no-wait --reason test');
    await until(
      'the next version is in use',
      async () => (await states(two, 'billing/k')).endsWith(',active'),
      PATIENCE_MS,
    );
    await until(
      "the log's key is replaced",
      async () => (await states(two, 'lastmile/log')) === 'deactivated,active',
      PATIENCE_MS,
    );
    await one.start();
    await until(
      'the old one has ended',
      async () => (await states(two, 'billing/k')) === 'deactivated,active',
      PATIENCE_MS,
    );
    expect(await signs(one, 'billing/k')).toBe(true);
    for (const [broker, key] of pinned) {
      const current = (await broker.type('audit verifier-key')).out.trim();
      expect(current).not.toBe(key);
      expect(await run(broker, `audit verify --verifier-key ${key}`)).toContain(current);
    }
  },
  TEST_MS,
);

test(
  'a read at one broker, after a rewrap at the other, stops a destruction until it is accepted',
  async () => {
    const key = 'payments/data';
    await using atOne = await one.workload();
    await using atTwo = await two.workload();
    const { ciphertext, version } = await atOne.encrypt({ key, plaintext: 'a keyset' });
    for (const step of [`prepare ${key}`, `activate ${key}@${version + 1}`, `deactivate ${key}@${version}`]) {
      await run(one, `keys ${step} --reason test`, [0, 5]);
    }
    await atOne.reEncrypt({ key, ciphertext });
    const { log } = await atTwo.decrypt({ key, ciphertext });
    const outstanding = async (at) => JSON.parse(await run(at, `keys outstanding ${key}@${version} --json`));
    const { total, lastRead } = await outstanding(one);
    expect(lastRead).toMatchObject({ origin: log.origin, stopsDestruction: true });
    const refusal = await run(one, `keys destroy ${key}@${version} --abandon ${total} --reason test`, [1]);
    await run(one, `${/keys destroy .*--accept-reads --reason/.exec(refusal)[0]} test`);
    await until(
      'it is accepted',
      async () => !(await outstanding(two)).lastRead.stopsDestruction,
      PATIENCE_MS,
    );
  },
  TEST_MS,
);
