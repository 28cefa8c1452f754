// @module-tag heavy

import { writeFileSync } from 'node:fs';
import { afterAll, expect, it } from 'vitest';
import { makeLogSigner } from '../../../../../test/fakes/audit/log-signer.ts';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';
import { createNitro } from '../../../../../test/fakes/identity/enclaves.ts';
import { SNP_TCB } from '../../../../../test/fakes/snp.ts';
import { formatTreeHead } from '../../../../audit/tlog/checkpoint.ts';
import { leafHash } from '../../../../audit/tlog/hash.ts';
import { connectControl } from '../../../../client/control-client.ts';
import { brokerBinding, tlsKeyDigest } from '../../../../proto/broker-evidence.ts';

const ORIGIN = 'example.org/log';
const cli = await CommandLine.start();
afterAll(() => cli.stop());
const nitro = await createNitro();
writeFileSync(cli.path('nitro.pem'), nitro.rootPem, { mode: 0o600 });
const logKey = makeLogSigner(ORIGIN);
const otherKey = makeLogSigner(ORIGIN);
const tlsKey = await brokerTlsKey();
const ZEROS = Buffer.alloc(32);

async function brokerTlsKey() {
  const pki = cli.path('.lastmile/pki');
  await using client = await connectControl({
    target: cli.broker.target,
    brokerId: 'spiffe://example.org/lastmile/broker',
    svid: {
      certificateFile: `${pki}/operator.crt`,
      keyFile: `${pki}/operator.key`,
      trustBundleFile: `${pki}/ca.crt`,
    },
  });
  cli.answers('GetCheckpoint', {});
  await client.audit('GetCheckpoint', {});
  return tlsKeyDigest(client.brokerCertificate);
}

/** Returns the receipt of a log's only entry. */
async function receiptOf(entry: Buffer, signer) {
  const head = formatTreeHead({ origin: ORIGIN, treeSize: 1, rootHash: leafHash(entry) });
  const keyId = Buffer.from(signer.verifierKey.split('+')[1], 'hex');
  const signature = Buffer.concat([keyId, await signer.sign(Buffer.from(head))]).toString('base64');
  return `c2sp.org/tlog-proof@v1\nindex 0\n\n${head}\n— ${ORIGIN} ${signature}\n`;
}

/** Attests an honest broker, except for the given differences. */
function attest({
  flags = [],
  expected = {},
  covered = {},
  response = {},
  signer = logKey,
  kind = 'software-generation',
}) {
  const source = { name: 'brokers', type: 'nitro', roots: 'nitro.pem', require: { pcr0: ['01'.repeat(48)] } };
  writeFileSync(cli.path('expect.yaml'), JSON.stringify({ ...source, ...expected }));
  const entry = Buffer.from(JSON.stringify({ kind, detail: {} }));
  const { verifierKey } = logKey;
  cli.broker.answers.set('AttestBroker', async ({ nonce }) => {
    const bound = { nonce, tlsKey, verifierKey, leaf: leafHash(entry), ...covered };
    return {
      kind: 'nitro',
      tlsKeySha256: tlsKey,
      verifierKey,
      manifest: { leafIndex: 0, entry },
      evidence: nitro.document(brokerBinding(bound.nonce, bound.tlsKey, bound.verifierKey, bound.leaf)),
      receipt: await receiptOf(entry, signer),
      ...response,
    };
  });
  return cli.run(['audit', 'attest-broker', '--expect', 'expect.yaml', ...flags]);
}

it('attests a broker whose log key is the one in --verifier-key, with a new nonce each time', async () => {
  const flags = ['--verifier-key', logKey.verifierKey, '--json'];
  const [first] = JSON.parse((await attest({ flags })).out).brokers;
  const [second] = JSON.parse((await attest({ flags })).out).brokers;
  expect(first).toMatchObject({ result: 'attested', problems: [] });
  expect(first.bound.nonce).not.toBe(second.bound.nonce);
});

it.each([
  [
    'a log key other than --verifier-key',
    { flags: ['--verifier-key', otherKey.verifierKey] },
    'the receipt for entry 0 is invalid',
  ],
  [
    'a receipt by a key that the evidence does not cover',
    { signer: otherKey },
    'the receipt for entry 0 is invalid',
  ],
  ['an entry of another kind', { kind: 'key-use' }, 'is not a runtime manifest'],
  ['a missing manifest', { response: { manifest: undefined } }, 'has no runtime manifest'],
  [
    'a relayed connection',
    { response: { tlsKeySha256: ZEROS }, covered: { tlsKey: ZEROS } },
    'another TLS key',
  ],
  ['evidence for another nonce', { covered: { nonce: ZEROS } }, 'EVIDENCE_WRONG_HOLDER'],
  ['evidence for another TLS key', { covered: { tlsKey: ZEROS } }, 'EVIDENCE_WRONG_HOLDER'],
  [
    'evidence for another log key',
    { covered: { verifierKey: otherKey.verifierKey } },
    'EVIDENCE_WRONG_HOLDER',
  ],
  ['evidence for another manifest', { covered: { leaf: ZEROS } }, 'EVIDENCE_WRONG_HOLDER'],
  ['evidence of another kind', { response: { kind: 'sgx' } }, 'but you expect nitro'],
  ['oversized evidence', { response: { evidence: Buffer.alloc(65_537) } }, 'larger than 65536 bytes'],
  [
    'another measurement',
    { expected: { require: { pcr0: ['02'.repeat(48)] } } },
    'pcr0 does not have an expected value',
  ],
])('exits 4 on %s', async (_what, difference, message) => {
  expect(await attest(difference)).toMatchObject({ code: 4, out: expect.stringContaining(message) });
});

it('exits 5 if a cluster member was not attested', async () => {
  expect(await attest({ response: { otherOrigins: ['example.org/two'] } })).toMatchObject({
    code: 5,
    err: expect.stringContaining('not checked: example.org/two'),
  });
});

it.each([
  ['nothing', { require: {} }, 'would accept anyone'],
  [
    'a default value beside a real one',
    { require: { pcr0: ['01'.repeat(48), '00'.repeat(48)] } },
    'would accept anyone',
  ],
  [
    'only SEV-SNP firmware',
    { type: 'snp', min_tcb: SNP_TCB, require: { measurement: ['a'.repeat(96)] } },
    'other customers',
  ],
  [
    'no SEV-SNP firmware version',
    { type: 'snp', measures_workload: true, require: { measurement: ['a'.repeat(96)] } },
    'needs `min_tcb',
  ],
])('rejects an expectation that pins %s', async (_what, expected, message) => {
  expect(await attest({ expected })).toMatchObject({ code: 2, err: expect.stringContaining(message) });
});
