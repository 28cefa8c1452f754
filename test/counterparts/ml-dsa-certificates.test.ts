/** Follows docs/guides/move-ca-to-ml-dsa.md under load, on two NSS tokens. OpenSSL 3.5 and JDK 25 verify the results. */

import { generateKeyPairSync, type KeyObject, X509Certificate } from 'node:crypto';
import { readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { parse, stringify } from 'yaml';
import type { CallOptions, LastmileClient } from '../../broker/client/client.ts';
import type { ControlClient } from '../../broker/client/control-client.ts';
import { roleUsers } from '../../hsm-adapters/processes/isolation.ts';
import { crlUrlOf, ParentCa, webProfile } from '../fakes/certificates/parent-ca.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { operator, PAYMENTS, refusal, workload } from '../fakes/instance/instance-clients.ts';
import { startPublishingInstance, trustInstance } from '../fakes/instance/publishing-instance.ts';
import { until } from '../fault/broker/harness.ts';
import { condaBin, jdkBin } from './conda.ts';
import { NEWER_NSS, newerNssToken } from './newer-nss.ts';
import { counterpart, GCC, HERE, must } from './support.ts';

const KEY = 'payments/ca';
const LIMIT_MS = 120_000;
const CLASSICAL = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey;
const MICROMAMBA = { what: 'micromamba', from: 'conda-forge' };

interface Issued {
  readonly leaf: X509Certificate;
  readonly version: number;
}

vi.setConfig({ testTimeout: 300_000, hookTimeout: 600_000 });

/** Changes a byte near the end, which is in the signature of a certificate or CRL. */
function tampered(der: Buffer): Buffer {
  const copy = Buffer.from(der);
  copy[copy.length - 500] ^= 1;
  return copy;
}

counterpart('a CA that moves from ES256 to ML-DSA-65 on NSS', [...NEWER_NSS, GCC, MICROMAMBA], () => {
  const cleanUp = new AsyncDisposableStack();
  const issued: Issued[] = [];
  const issuers: X509Certificate[] = [];
  let instance: Awaited<ReturnType<typeof startPublishingInstance>>;
  let admin: ControlClient;
  let client: LastmileClient;
  let guide: Guide;
  let cwd: string;
  let openssl: string;
  let java: string;

  const read = (name: string): string => readFileSync(join(cwd, name), 'utf8');
  const profileInGuide = () => parse(guide.take('1. Create'))[0];

  function editPolicy(edit: (policy: { rules: object[]; certificateProfiles: object[] }) => unknown) {
    const text = readFileSync(join(instance.directory, 'policy.yaml'), 'utf8');
    // The first edit replaces the profile that `init` wrote.
    const policy = parse(text.replace('profiles: [root]', 'profiles: [web-server]'));
    edit(policy);
    writeFileSync(join(cwd, 'next.yaml'), stringify(policy));
  }

  const webServer = () => ({
    ...webProfile(issuers.join(''), instance.origin),
    id: 'web-server',
    subject: { CN: '*' },
    names: { dns: ['*.example.org'] },
  });

  async function issue(key: KeyObject, options: CallOptions = {}): Promise<Issued> {
    const publicKey = key.export({ format: 'der', type: 'spki' });
    const request = { key: KEY, profile: 'web-server', publicKey, dnsNames: ['api.example.org'] };
    const { pem, version } = await client.signCertificate(request, options);
    return { leaf: new X509Certificate(pem), version };
  }

  async function revoke({ raw }: X509Certificate): Promise<void> {
    const request = { certificates: [raw], reasonCode: 'superseded', reason: 'renewed' };
    const { crls } = await admin.admin('RevokeCertificates', request, { deadlineMs: LIMIT_MS });
    expect(crls.filter(({ problem }) => problem !== '')).toEqual([]);
  }

  const issuerOf = (leaf: X509Certificate) => issuers.find(({ publicKey }) => leaf.verify(publicKey));

  /** Returns the verdicts of OpenSSL and of the JDK, with the CRL that the certificate names. */
  async function verdicts(leaf: X509Certificate, tamper?: 'leaf' | 'crl'): Promise<string[]> {
    const crl = Buffer.from(await (await fetch(crlUrlOf(leaf))).arrayBuffer());
    const issuer = issuerOf(leaf);
    const files = {
      'v-root.pem': read(issuer === issuers[0] ? 'root.pem' : 'pq-root.pem'),
      'v-issuer.pem': String(issuer),
      'v-leaf.pem': String(tamper === 'leaf' ? new X509Certificate(tampered(leaf.raw)) : leaf),
      'v.crl': tamper === 'crl' ? tampered(crl) : crl,
    };
    for (const [name, content] of Object.entries(files)) writeFileSync(join(cwd, name), content);
    const { printed } = await guide.run(
      `${openssl} verify -crl_check -trusted v-root.pem -untrusted v-issuer.pem -CRLfile v.crl v-leaf.pem`,
    );
    const paths = Object.keys(files).map((name) => join(cwd, name));
    const ofJdk = await must(java, [join(HERE, 'VerifyChain.java'), ...paths]);
    return [/(?<=lookup: ).*/.exec(printed)?.[0] ?? printed.trim(), ofJdk.trim()];
  }
  const GOOD = ['v-leaf.pem: OK', 'good'];

  beforeAll(async () => {
    openssl = join(await condaBin('openssl=3.5'), 'openssl');
    java = join(await jdkBin(25), 'java');
    // They follow the two SoftHSM tokens.
    const tokens = ['pq1', 'pq2'].map((name, i) => newerNssToken(name, roleUsers().worker(2 + i)));
    for (const { directory } of tokens) cleanUp.defer(() => rmSync(directory, { recursive: true }));
    instance = await startPublishingInstance(['publication'], (directory) => {
      const file = join(directory, 'lastmile.yaml');
      const entries = tokens.map((token) => `  - ${JSON.stringify(token)}\n`).join('');
      writeFileSync(file, readFileSync(file, 'utf8').replace(/^isolation:$/m, `${entries}isolation:`));
    });
    cleanUp.defer(async () => void (await instance.stop()));
    cleanUp.defer(trustInstance(instance.directory));
    admin = cleanUp.use(await operator(instance));
    client = cleanUp.use(await workload(instance, 'payments'));
    cwd = dirname(instance.directory);
    symlinkSync(instance.directory, join(cwd, '.lastmile'));
    const env = { PATH: `${dirname(openssl)}:${process.env['PATH']}` };
    guide = new Guide('docs/guides/move-ca-to-ml-dsa.md', { cwd, env });

    using parent = await ParentCa.make();
    writeFileSync(join(cwd, 'root.pem'), await parent.openssl`x509 -in root.pem`);
    const { versions } = await admin.admin('GetKey', { key: KEY });
    expect(versions).toMatchObject([{ algorithms: ['ES256'] }]);
    issuers.push(new X509Certificate(await parent.certifyKey(versions[0].publicKeyPem)));
    editPolicy((policy) => (policy.certificateProfiles = [webServer()]));
    expect(await guide.run('lastmile policy apply next.yaml --reason test')).toMatchObject({ code: 0 });
  });
  afterAll(() => cleanUp.disposeAsync());

  test('no request fails or is retried while the CA moves', async () => {
    const problems: unknown[] = [];
    let isOver = false;
    async function load(revokes: boolean): Promise<void> {
      while (!isOver) {
        const one = await issue(CLASSICAL, { onRetry: (...retry) => void problems.push(retry) });
        if (revokes) await revoke(one.leaf);
        else issued.push(one);
      }
    }
    const loads = [false, false, true].map((revokes) => load(revokes).catch((error) => problems.push(error)));
    const stop = async (): Promise<void> => {
      isOver = true;
      await Promise.all(loads);
    };
    onTestFinished(stop);
    const count = (wanted: number): number => issued.filter(({ version }) => version === wanted).length;
    const untilIssued = (version: number, wanted: number) =>
      until(`version ${version} issues`, () => problems.length > 0 || count(version) >= wanted, LIMIT_MS);
    await untilIssued(1, 20);

    const rule = {
      id: 'root',
      workloads: [PAYMENTS],
      keys: ['payments/root'],
      operations: ['sign-certificate'],
      certificate: { profiles: ['pq-root'] },
    };
    editPolicy(({ rules, certificateProfiles }) => {
      rules.push(rule);
      certificateProfiles.push(profileInGuide());
    });
    await guide.next('1. Create');
    editPolicy(({ rules, certificateProfiles }) => {
      rules.at(-1).certificate.profiles.push('pq-intermediate');
      certificateProfiles.push({ ...profileInGuide(), issuer: read('pq-root.pem') });
    });
    await guide.follow('2. Certify');

    const postQuantum = generateKeyPairSync('ml-dsa-44').publicKey;
    expect((await refusal(issue(postQuantum))).message).toContain('needs `mlDsaSubjects: true`');
    issuers.push(...['pq-ca-1.pem', 'pq-ca-2.pem'].map((name) => new X509Certificate(read(name))));
    editPolicy(({ certificateProfiles }) => {
      certificateProfiles[0] = { ...webServer(), mlDsaIssuer: true, mlDsaSubjects: true };
    });
    await guide.follow('3. Switch');
    await untilIssued(2, 50);
    expect(await guide.follow('4. Check')).toContain('api.pem: OK');
    await guide.follow('5. Deactivate');
    await untilIssued(2, count(2) + 50);
    await stop();

    expect(problems).toEqual([]);
    expect(guide.left()).toEqual([]);
    expect(new Set(issued.map(({ leaf }) => issuerOf(leaf)))).toEqual(new Set(issuers));
  });

  test.each([
    ['the deactivated ES256 key', 0],
    ['the first ML-DSA key', 1],
    ['the second ML-DSA key', 2],
  ])('both verifiers accept a certificate of %s until it is revoked', async (_name, index) => {
    const { leaf } = issued.find((one) => issuerOf(one.leaf) === issuers[index]);
    expect(await verdicts(leaf)).toEqual(GOOD);
    await revoke(leaf);
    expect(await verdicts(leaf)).toEqual(['certificate revoked', 'REVOKED']);
  });

  test.each(['ml-dsa-44', 'ml-dsa-87'] as const)('both verifiers accept an %s subject', async (type) => {
    expect(await verdicts((await issue(generateKeyPairSync(type).publicKey)).leaf)).toEqual(GOOD);
  });

  test('both verifiers refuse a tampered certificate or CRL', async () => {
    const leaf = new X509Certificate(read('api.pem'));
    expect(await verdicts(leaf)).toEqual(GOOD);
    expect(await verdicts(leaf, 'leaf')).toEqual(['certificate signature failure', 'INVALID_SIGNATURE']);
    expect(await verdicts(leaf, 'crl')).toEqual(['CRL signature failure', 'UNDETERMINED_REVOCATION_STATUS']);
  });

  test.each([
    ['certificates list --issuer payments/ca@2', /api\.example\.org/],
    ['audit find --signature api.pem', /payments\/ca/],
    ['audit impact --key payments/ca@2 --since 1h', /certificates/],
    ['certificates revoke api.pem --reason lost', /revoked/i],
    ['inventory --cbom cbom.json && cat cbom.json', /ML-DSA-65/],
  ])('`lastmile %s` knows the new issuer', async (command, expected) => {
    const ended = await guide.run(`lastmile ${command}`);
    expect(ended).toEqual({ code: 0, printed: expect.stringMatching(expected) });
  });
});
