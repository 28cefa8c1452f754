/** Runs `audit attest-broker` against a broker with swtpm, directly and through a fake broker that forwards calls. */

import { hash, randomBytes, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { BROKER_DNS_NAME } from '../../../broker/server/instance/client-profile.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { createTpmCa } from '../../fakes/identity/ek-certificate.ts';
import { createNitro } from '../../fakes/identity/enclaves.ts';
import { type Swtpm, startSwtpm } from '../../fakes/identity/swtpm.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { entries, issueSvid, operator, readProfile, refusal } from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';
import { FakeBroker } from '../../fakes/network/fake-broker.ts';

const BROKER = { spiffeId: 'spiffe://example.org/lastmile/broker', dnsNames: [BROKER_DNS_NAME, 'localhost'] };
const opened = new AsyncDisposableStack();
let instance: RunningInstance;
let admin: ControlClient;
let tpm: Swtpm;
let expected: object;
let recorded: ReturnType<typeof JSON.parse>;

const read = (name: string) => readFileSync(join(instance.directory, name), 'utf8');
const type = (line: string) =>
  typeIn(instance.directory, [...line.split(' '), '--instance', instance.directory]);
const forward = (request) => admin.audit('AttestBroker', request, { deadlineMs: 60_000 });

async function attest(more = '', source = expected) {
  await putFile(instance, 'expect.yaml', JSON.stringify(source));
  return await type(`audit attest-broker --expect expect.yaml ${more}`.trim());
}

async function useSource(evidence: object) {
  await editYaml(instance, (yaml) => yaml.setIn(['broker', 'evidence'], evidence));
  await reload(admin);
}

/** Returns the address of a fake broker that presents `pki/NAME.crt`. */
async function fakeBroker(name: string, answer) {
  const fake = await FakeBroker.start(
    { certificate: read(`pki/${name}.crt`), key: read(`pki/${name}.key`) },
    read('pki/ca.crt'),
  );
  opened.defer(() => fake.stop());
  fake.answers.set('AttestBroker', answer);
  return fake.target;
}

const ending = (code: number, text: string) => ({ code, out: expect.stringContaining(text) });

beforeAll(async () => {
  const ca = await createTpmCa();
  tpm = opened.adopt(await startSwtpm(ca), (one) => one.stop());
  await tpm.extend(11, 'the image');
  instance = opened.adopt(await startInstance(), (one) => one.stop());
  admin = opened.use(await operator(instance));
  await putFile(instance, 'roots.pem', ca.rootPem);
  await issueSvid(instance, 'relay', BROKER);
  expected = {
    name: 'brokers',
    type: 'tpm',
    roots: 'roots.pem',
    pcrs: [11],
    require: { ek: [tpm.ek], pcr11: [await tpm.pcr(11)] },
  };
});
afterAll(() => opened.disposeAsync());

test('attesting a broker that has no hardware evidence configured exits 5 (incomplete) and advises setting `broker.evidence`', async () => {
  expect(await attest()).toMatchObject(ending(5, 'set `broker.evidence`'));
});

test('the broker rejects missing or inapplicable settings for obtaining its own attestation evidence', async () => {
  await expect(useSource({ from: 'command' })).rejects.toThrow('needs `kind` and `command`');
  await expect(useSource({ from: 'tpm', tcti: tpm.tcti, kind: 'sgx' })).rejects.toThrow('does not apply');
});

test('an auditor attests the broker as the guide describes', async () => {
  await useSource({ from: 'tpm', tcti: tpm.tcti });
  const guide = new Guide('docs/guides/attest-the-broker.md', {
    cwd: instance.directory,
    env: { LASTMILE_INSTANCE: instance.directory },
  });
  await putFile(instance, 'brokers.yaml', guide.take('2.', { EK_HEX: tpm.ek, PCR11_HEX: await tpm.pcr(11) }));
  expect(await guide.follow('3.')).toContain(tpm.ek);
});

test("tpm2_checkquote confirms that the broker's TPM quote covers the nonce, TLS key, audit log key and runtime manifest", async () => {
  const { code, out, err } = await attest('--json --as auditor');
  expect(code, out + err).toBe(0);
  [recorded] = JSON.parse(out).brokers;
  const { bound, manifest, evidence } = recorded;
  const inputs = [
    new X509Certificate(read('pki/broker.crt')).publicKey.export({ type: 'spki', format: 'der' }),
    (await admin.audit('GetCheckpoint', {})).verifierKey,
    Buffer.concat([Buffer.of(0), Buffer.from(manifest.entry, 'base64')]),
  ].map((input) => hash('sha256', input, 'buffer'));
  const binding = hash(
    'sha256',
    Buffer.concat([Buffer.from('lastmile-broker-v1'), Buffer.from(bound.nonce, 'hex'), ...inputs]),
  );
  for (const name of ['akPublic', 'quote', 'signature'])
    writeFileSync(join(tpm.directory, name), JSON.parse(atob(evidence))[name], 'base64');
  const check = (value) => tpm.tool(`checkquote -u akPublic -m quote -s signature -g sha256 -q ${value}`);
  await check(binding);
  await expect(check(bound.nonce)).rejects.toThrow(/nonce/);
  expect(JSON.stringify(await entries(admin, { operation: 'Audit.AttestBroker' }))).toContain(binding);
});

test.each([
  ['a relay with another TLS key', 'relay', () => ({}), 'another TLS key'],
  [
    'a relay that names its own TLS key in the response',
    'relay',
    () => ({
      tlsKeySha256: hash(
        'sha256',
        new X509Certificate(read('pki/relay.crt')).publicKey.export({ type: 'spki', format: 'der' }),
        'buffer',
      ),
    }),
    'EVIDENCE_WRONG_HOLDER',
  ],
  [
    'replayed evidence',
    'broker',
    () => ({ evidence: Buffer.from(recorded.evidence, 'base64') }),
    'EVIDENCE_WRONG_HOLDER',
  ],
  ['another manifest', 'broker', () => ({ manifest: { entry: Buffer.from('{}') } }), 'EVIDENCE_WRONG_HOLDER'],
  [
    'truncated evidence',
    'broker',
    ({ evidence }) => ({ evidence: evidence.subarray(0, 99) }),
    'EVIDENCE_INVALID',
  ],
  ['a missing receipt', 'broker', () => ({ receipt: '' }), 'the receipt for entry'],
])('attesting the broker fails with exit code 4 on %s', async (_name, identity, change, message) => {
  const address = await fakeBroker(identity, async (request) => {
    const response = await forward(request);
    return { ...response, ...change(response) };
  });
  expect(await attest(`--control ${address}`)).toMatchObject(ending(4, message));
});

test("attesting a cluster reports a broker as unchecked if the auditor's client profile does not list it", async () => {
  const control = await fakeBroker('broker', async (request) => ({
    ...(await forward(request)),
    otherOrigins: ['example.org/two'],
  }));
  await putFile(
    instance,
    'client/one.json',
    JSON.stringify({ ...readProfile(instance, 'auditor'), control }),
  );
  expect(await attest('--as one')).toMatchObject(ending(5, 'example.org/two: unchecked'));
});

test.each([
  ['pins no EK', { require: {} }, 'pin ek'],
  [
    'pins only zeros',
    { type: 'nitro', pcrs: [0], require: { pcr0: ['0'.repeat(96)] } },
    'would accept anyone',
  ],
  [
    'pins only SEV-SNP firmware and a masked chip ID',
    {
      type: 'snp',
      pcrs: undefined,
      min_tcb: { bootloader: 0, tee: 0, snp: 0, microcode: 0 },
      require: { measurement: ['a'.repeat(96)], chip_id: ['0'.repeat(128)] },
    },
    'other customers',
  ],
  ['pins a PCR that is not quoted', { pcrs: [7] }, 'is not a claim'],
  ['names a missing file', { roots: 'absent.pem' }, 'absent.pem'],
])(
  'the command that attests the broker exits with code 2 if the file of expected measurements %s',
  async (_name, change, message) => {
    expect(await attest('', { ...expected, ...change })).toMatchObject({
      code: 2,
      err: expect.stringContaining(message),
    });
  },
);

test('the broker rejects a request to attest itself with an invalid nonce, PCR, endorsement key index or TPM credential blob', async () => {
  for (const change of [
    { nonce: Buffer.alloc(33) },
    { tpmPcrs: [24] },
    { tpmEk: 99 },
    { tpmCredentialBlob: Buffer.of(1) },
  ])
    expect((await refusal(forward({ nonce: randomBytes(32), ...change }))).reason).toBe('REQUEST_INVALID');
});

test("attesting the broker still succeeds with the auditor's original settings after its TLS key and audit log key rotate", async () => {
  await issueSvid(instance, 'broker', BROKER);
  await reload(admin);
  expect((await type('audit rotate-key --overlap 0 --no-wait --reason test --timeout 100')).code).toBe(0);
  const { code, out } = await attest(`--json --verifier-key ${recorded.bound.verifierKey}`);
  expect(code, out).toBe(0);
  for (const key of ['tlsKeySha256', 'verifierKey'])
    expect(JSON.parse(out).brokers[0].bound[key]).not.toBe(recorded.bound[key]);
});

test('attestation fails after a pinned PCR changes, and shows the new value', async () => {
  await tpm.extend(11, 'another image');
  const ended = await attest();
  expect(ended).toMatchObject(ending(4, 'pcr11 does not have an expected value'));
  expect(ended.out).toContain(await tpm.pcr(11));
});

test("attesting a broker that has moved to another TPM fails until the auditor trusts that TPM's endorsement key", async () => {
  const other = opened.adopt(await startSwtpm(undefined, { algorithm: 'rsa' }), (one) => one.stop());
  await useSource({ from: 'tpm', tcti: other.tcti });
  const pinning = ({ ek }) => ({
    name: 'brokers',
    type: 'tpm',
    ek_certificate: 'optional',
    require: { ek: [ek] },
  });
  expect(await attest('', pinning(tpm))).toMatchObject(ending(4, 'is not listed'));
  expect(await attest('', pinning(other))).toMatchObject(ending(0, other.ek));
});

test('a broker in an enclave gets its attestation evidence from an external command, and never runs that command concurrently', async () => {
  const nitro = await createNitro();
  await putFile(instance, 'nitro.pem', nitro.rootPem);
  const socket = join(tpm.directory, 'enclave');
  const device = createServer((peer) =>
    peer.once('data', (hex) => peer.end(nitro.document(Buffer.from(String(hex), 'hex')))),
  );
  await once(opened.use(device).listen(socket), 'listening');
  const script =
    'const s = net.connect(process.argv[1]); s.write(process.env.LASTMILE_BINDING); s.pipe(process.stdout)';
  const exclusive = 'mkdir "$2.lock" || touch "$2.overlap"; "$0" -e "$1" "$2"; rmdir "$2.lock"';
  await useSource({
    from: 'command',
    kind: 'nitro',
    command: ['/bin/sh', '-c', exclusive, process.execPath, script, socket],
  });
  const source = { name: 'enclave', type: 'nitro', roots: 'nitro.pem', require: { pcr0: ['01'.repeat(48)] } };
  expect(await attest('', source)).toMatchObject(ending(0, 'attested'));
  expect(await attest()).toMatchObject(ending(4, 'has nitro evidence, but you expect tpm'));
  await Promise.all([1, 2, 3].map(() => forward({ nonce: randomBytes(32) })));
  expect(existsSync(`${socket}.overlap`)).toBe(false);
});
