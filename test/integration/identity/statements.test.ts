/** Signed statements in a running broker: provenance for a release, and a scan for an image. */

import { hash } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { SLSA, statementSigner } from '../../fakes/identity/statements.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import {
  connectOptions,
  entries,
  issueSvid,
  operator,
  PAYMENTS,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { lastmile } from '../../fakes/instance/instance-people.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';

const VULN = 'https://cosign.sigstore.dev/attestation/vuln/v1';
const [builder, scanner] = [statementSigner(), statementSigner()];
const built = (names, by = 'ci') => builder.about(names, { by });
const files = (count) => Array.from({ length: count }, (_, i) => `file-${i}`);
const input = (name) => ({ key: 'payments/jwt', algorithm: 'ES256', digest: hash('sha256', name, 'buffer') });
let instance: Awaited<ReturnType<typeof startInstance>>;
let admin: Awaited<ReturnType<typeof operator>>;
const path = (name) => join(instance.directory, name);

async function presenting(text, more = {}) {
  await putFile(instance, 'statements.jsonl', text);
  return await workload(instance, 'payments', {
    statements: [path('statements.jsonl')],
    deadlineMs: 60_000,
    ...more,
  });
}

beforeAll(async () => {
  const statements = [
    { name: 'build', predicate_type: SLSA, public_keys: 'build.pem', record: { by: '/by' } },
    {
      name: 'scan',
      predicate_type: VULN,
      public_keys: 'scan.pem',
      issued_at: '/at',
      record: { high: '/high' },
    },
  ];
  const signing = { workloads: [PAYMENTS], keys: ['payments/jwt'], operations: ['sign'] };
  const rules = [
    {
      id: 'built',
      ...signing,
      statements: [{ issuer: 'build', subject: 'request.digest' }],
      when: 'claims.build.by == "ci"',
    },
    {
      id: 'endorse',
      ...signing,
      keys: ['payments/statements'],
      operations: ['sign-dsse'],
      statements: [{ issuer: 'build', subject: 'request.dsse.subject' }],
    },
    {
      id: 'scanned',
      ...signing,
      workloads: ['spiffe://example.org/image/*'],
      statements: [{ issuer: 'scan', subject: '"sha256:" + workload.path[1]', max_age: '7d' }],
      when: 'claims.scan.high == "0"',
    },
  ];
  instance = await startInstance({
    prepare: async (directory) => {
      await putFile({ directory }, 'build.pem', builder.pem);
      await putFile({ directory }, 'scan.pem', scanner.pem);
      await editYaml({ directory }, (yaml) => yaml.set('attestation', { statements }));
      await editYaml(
        { directory },
        (yaml) => yaml.set('rules', JSON.parse(JSON.stringify(rules))),
        'policy.yaml',
      );
    },
  });
  admin = await operator(instance);
});

afterAll(async () => {
  await admin?.[Symbol.asyncDispose]();
  await instance?.stop();
});

test('one provenance statement authorises signing 1,000 listed artefacts, and an unlisted digest is denied', async () => {
  await using client = await presenting(built(files(1000)));
  await Promise.all(files(1000).map((name) => client.sign(input(name))));
  expect(await entries(admin, { operation: 'Attestation.Attest' })).toHaveLength(1);
  await expect(client.sign(input('other'))).rejects.toThrow(
    `no statement from build lists sha256:${hash('sha256', 'other')}`,
  );
  await using stream = client.signStream();
  await stream.sign(input('file-1'));
  await expect(stream.sign(input('other'))).rejects.toThrow(/no statement/);
});

test('a client can sign 40 artefacts that each have a separate provenance statement, but no other artefact', async () => {
  await using client = await presenting(
    files(40)
      .map((name) => built([name]))
      .join(''),
  );
  await using stream = client.signStream();
  await Promise.all(files(40).map((name, i) => (i % 2 ? client : stream).sign(input(name))));
  await expect(client.sign(input('other'))).rejects.toThrow(/no statement/);
});

test("given two signed build statements, a rule's condition reads only the one that lists the artefact being signed", async () => {
  await using client = await presenting(built(['a', 'b']) + built(['c', 'd'], 'laptop'));
  await client.sign(input('b'));
  await expect(client.sign(input('c'))).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
});

const sbom = (text) => builder.about(['a', 'b'], { by: 'ci', text }, 'https://spdx.dev/Document/v2.3');

test.each([
  ['an SBOM', sbom(''), /ignored: no source has the predicate type https:..spdx/],
  ['an SBOM of 2 MiB', sbom('x'.repeat(2 << 20)), /ignored: no source .* in .*statements.jsonl/],
  ['five SBOMs', files(5).map(sbom).join(''), /ignored: no source/],
  ["another signer's provenance", scanner.about(['a', 'b'], { by: 'ci' }), /ignored: .*`public_keys`/],
])('ignores %s beside the provenance, and says so in a denial', async (_, others, why) => {
  await using client = await presenting(others + built(['a']));
  await client.sign(input('a'));
  await expect(client.sign(input('b'))).rejects.toMatchObject({
    reason: 'POLICY_DENIED',
    message: expect.stringMatching(why),
  });
  await using stream = client.signStream();
  await expect(stream.sign(input('b'))).rejects.toThrow(why);
});

test('a client that selects one artefact of a provenance statement with `statementSubject` cannot sign the others', async () => {
  await using client = await presenting(built(['a', 'b']), {
    statementSubject: `sha256:${hash('sha256', 'a')}`,
  });
  await client.sign(input('a'));
  await expect(client.sign(input('b'))).rejects.toThrow(/no statement/);
});

test('signs a DSSE statement only if it names exactly one artefact and that artefact has provenance', async () => {
  await using client = await presenting(built(['a', 'b']));
  const endorse = (...names) =>
    client.signDsse({
      key: 'payments/statements',
      payloadType: 'application/vnd.in-toto+json',
      payload: Buffer.from(JSON.parse(built(names)).payload, 'base64'),
    });
  await endorse('b');
  await expect(endorse('c')).rejects.toThrow(/no statement/);
  await expect(endorse('a', 'c')).rejects.toThrow(/not one artefact/);
});

test("signs an in-toto statement only if one build provenance covers all its artefact's digests and none of them is frozen", async () => {
  const [sha256, sha512] = [hash('sha256', 'both'), hash('sha512', 'both')];
  const about = (digest) => ({
    _type: 'https://in-toto.io/Statement/v1',
    predicateType: SLSA,
    subject: [{ digest }],
  });
  await using client = await presenting(builder.envelope(about({ sha512, sha256 })) + built(['a']));
  const endorse = (digest) =>
    client.signDsse({
      key: 'payments/statements',
      payloadType: 'application/vnd.in-toto+json',
      payload: Buffer.from(JSON.stringify(about(digest))),
    });
  await endorse({ sha256, sha512 });
  await endorse({ sha512 });
  await expect(endorse({ sha256, sha512: hash('sha512', 'other') })).rejects.toThrow(/no statement/);
  await expect(endorse({ sha256: hash('sha256', 'a'), sha512 })).rejects.toThrow(/no statement/);
  await expect(endorse({ sha256, sha1: hash('sha1', 'other') })).rejects.toThrow(/not one artefact/);
  await lastmile(instance, ['freeze', 'claim', `build:sub=sha512:${sha512}`, '--reason', 'INC-2']);
  await expect(endorse({ sha256, sha512 })).rejects.toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
});

test('a workload may sign only with a recent, clean vulnerability scan of its own container image', async () => {
  await issueSvid(instance, 'image', {
    spiffeId: `spiffe://example.org/image/${hash('sha256', 'image')}`,
  });
  const svid = {
    ...connectOptions(instance, 'payments', 'target').svid,
    certificateFile: path('pki/image.crt'),
    keyFile: path('pki/image.key'),
  };
  const signAfter = async (image, days, high, report = '') => {
    const at = new Date(Date.now() - days * 86_400_000);
    await using client = await presenting(scanner.about(['base', image], { at, high, report }, VULN), {
      svid,
    });
    await client.sign(input('anything'));
  };
  await signAfter('image', 6, 0, 'x'.repeat(780_000));
  await expect(signAfter('image', 8, 0)).rejects.toThrow(/statement from scan is too old/);
  await expect(signAfter('image', 0, 3)).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
  await expect(signAfter('other', 0, 0)).rejects.toThrow(/no statement from scan/);
});

test('`sign --statement` sends in-toto provenance, and `policy simulate` and `policy explain` reproduce the resulting decisions', async () => {
  await putFile(instance, 'app', 'app');
  await putFile(instance, 'app.json', built(['app', 'b']));
  const sign = (statement) =>
    lastmile(instance, [
      'sign',
      'payments/jwt',
      path('app'),
      '--as',
      'payments',
      '--json',
      '--statement',
      path(statement),
    ]);
  expect(await sign('app.json')).toMatchObject({ code: 0 });
  expect((await sign('app')).err).toContain('app is not a signed in-toto statement');
  const [{ attested }] = await entries(admin, { operation: 'sign' });
  expect(attested.evidence[1]).toMatchObject({ issuer: 'build', sub: `sha256:${hash('sha256', 'app')}` });
  expect((await lastmile(instance, ['audit', 'evidence', attested.evidence[1].digest])).out).toContain(SLSA);
  const simulated = await lastmile(instance, ['policy', 'simulate', path('policy.yaml')]);
  expect(simulated.out).toMatch(/still denied: +[1-9]\d*\nnow denied: +0\nnow allowed: +0\ncannot replay: 0/);
  const denial = (await entries(admin, { operation: 'sign', decision: 'deny' })).at(-1);
  const explained = await lastmile(instance, ['policy', 'explain', '--entry', String(denial.leaf)]);
  expect(explained.out).toContain(`no statement from build lists sha256:${hash('sha256', 'other')}`);
  const bundled = await lastmile(instance, [
    'audit',
    'bundle',
    '--workload',
    `spiffe://example.org/image/${hash('sha256', 'image')}`,
    '--from',
    '1h',
    '--out',
    path('bundle'),
  ]);
  expect(bundled).toMatchObject({ code: 0 });
});

test('build provenance still authorises signing after a broker upgrade, but not once its artefact is frozen or its signer distrusted', async () => {
  await using client = await presenting(built(['a', 'b']));
  await client.sign(input('a'));
  expect(await lastmile(instance, ['upgrade', '--reason', 'a test'])).toMatchObject({ code: 0 });
  await client.sign(input('b'));
  await lastmile(instance, [
    'freeze',
    'claim',
    `build:sub=sha256:${hash('sha256', 'b')}`,
    '--reason',
    'INC-1',
  ]);
  await expect(client.sign(input('b'))).rejects.toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
  await putFile(instance, 'build.pem', builder.pem + scanner.pem);
  await reload(admin);
  await client.sign(input('a'));
  await editYaml(instance, (yaml) => yaml.setIn(['attestation', 'statements', 0, 'public_keys'], 'scan.pem'));
  await reload(admin);
  await expect(client.sign(input('a'))).rejects.toMatchObject({
    reason: 'POLICY_DENIED',
    message: expect.stringMatching(/a statement was ignored: .*not in `public_keys`/),
  });
  await editYaml(instance, (yaml) =>
    yaml.setIn(['attestation', 'statements', 0, 'public_keys'], 'build.pem'),
  );
  await reload(admin);
  await expect.poll(() => client.sign(input('a')), { timeout: 30_000, interval: 500 }).toBeDefined();
});
