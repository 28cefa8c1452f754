// Tests `proof: required` with the SDK, a real broker and a compromised gateway between them.

import { generateKeyPairSync } from 'node:crypto';
import { join } from 'node:path';
import { decodeJwt } from 'jose';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type ConnectOptions, LastmileClient } from '../../../broker/client/client.ts';
import { openTransport } from '../../../broker/client/identity/open.ts';
import { unaryProof } from '../../../broker/client/proof/make-proof.ts';
import type { TransportTestHooks } from '../../../broker/client/transport/transport.ts';
import { codec } from '../../../broker/proto/codec.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import {
  allowPayments,
  connectOptions,
  entries,
  operator,
  PAYMENTS,
  refusal,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { hostileGateway } from '../../fakes/network/hostile-gateway.ts';

const SIGN = { key: 'proven/sign', algorithm: 'ES256', message: Buffer.from('pay 10') };
const github = new FakeIssuer('github');
let instance: RunningInstance;

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      await editYaml({ directory }, (yaml) => yaml.set('attestation', attestationOf(directory, [github])));
      await allowPayments(directory, 'open', 'open/*');
      await endPolicyWith(
        directory,
        `
  - id: proven
    workloads: ["${PAYMENTS}", "${github.spiffeId}"]
    keys: ["proven/*"]
    operations: [sign, encrypt, decrypt, generate-data-key]
    proof: required
`,
      );
    },
  });
  await using admin = await operator(instance);
  await admin.admin('CreateKey', { key: SIGN.key, purpose: 'sign', algorithms: ['ES256'] });
  for (const key of ['proven/data', 'open/data'])
    await admin.admin('CreateKey', { key, purpose: 'encrypt', algorithms: ['A256GCM'] });
});
afterAll(() => instance.stop());

async function behindGateway(more: Partial<ConnectOptions> = {}, testHooks: TransportTestHooks = {}) {
  const gateway = await hostileGateway(instance);
  const options = {
    ...connectOptions(instance, 'payments', 'target'),
    target: gateway.target,
    proof: 'always' as const,
    ...more,
  };
  const client = new LastmileClient(await openTransport(options, 1 << 20, testHooks));
  onTestFinished(() => {
    client.close();
    gateway[Symbol.dispose]();
  });
  return { gateway, client };
}

async function logged() {
  await using auditor = await operator(instance, 'auditor');
  return await entries(auditor, {});
}

describe('the SDK', () => {
  it('signs the request when the broker demands a proof, without using up a retry or auditing the nonce exchange', async () => {
    await using client = await workload(instance, 'payments', { maxAttempts: 1 });
    const { log } = await client.sign(SIGN);
    const all = await logged();
    expect(all.find(({ leaf }) => leaf === log.leafIndex)).toMatchObject({ rule: 'proven', proof: true });
    expect(all.filter(({ reason }) => reason?.startsWith('PROOF_'))).toEqual([]);
    await using never = await workload(instance, 'payments', { proof: 'never' });
    expect(await refusal(never.sign(SIGN))).toMatchObject({
      reason: 'POLICY_DENIED',
      metadata: { proof: 'required' },
    });
  });

  it('adds proofs to stream messages, and reopens the stream before its proof expires', async () => {
    let ahead = 0;
    const { gateway, client } = await behindGateway(
      { proof: undefined },
      { now: () => performance.now() + ahead },
    );
    await using stream = client.signStream();
    await Promise.all(Array.from({ length: 100 }, () => stream.sign(SIGN)));
    ahead = 60_000;
    await stream.sign(SIGN);
    expect(gateway.streams).toEqual([undefined, expect.any(String), expect.any(String)]);
  });

  it('signs proofs with the key of a self-signed certificate', async () => {
    await using client = await workload(instance, 'payments', {
      svid: undefined,
      selfSigned: { trustBundleFile: join(instance.directory, 'pki/ca.crt') },
      evidence: { from: 'callback', get: () => github.mint() },
    });
    const { plaintext, wrapped } = await client.generateDataKey({ key: 'proven/data' });
    expect((await client.decrypt({ key: 'proven/data', ciphertext: wrapped })).plaintext).toEqual(plaintext);
    await using stream = client.signStream();
    expect(await Promise.all(Array.from({ length: 20 }, () => stream.sign(SIGN)))).toHaveLength(20);
  });

  it('reports a request proof that was rejected for clock skew, without retrying', async () => {
    const { client } = await behindGateway({}, { wall: () => Date.now() + 120_000 });
    const options = { onRetry: () => expect.unreachable() };
    await using stream = client.signStream();
    for (const signer of [client, stream])
      expect((await refusal(signer.sign(SIGN, options))).message).toContain('compare the clocks');
  });
});

describe('a compromised gateway', () => {
  it('cannot forge, alter, redirect or replay a request, and each attempt is audited', async () => {
    const { gateway, client } = await behindGateway();
    await client.sign(SIGN);
    const seen = gateway.seen.at(-1)!;
    const request = codec<object, object>('lastmile.v1.SignRequest').encode({
      ...SIGN,
      message: Buffer.from('pay 1000'),
    });
    const { htu, nonce } = decodeJwt<{ htu: string; nonce: string }>(seen.headers['lastmile-proof']!);
    const key = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey;
    const tries = [
      ['POLICY_DENIED', { request, headers: {} }],
      [
        'PROOF_INVALID',
        { request, headers: { 'lastmile-proof': unaryProof({ key, htu, nonce, now: Date.now() }, request) } },
      ],
      ['PROOF_MISMATCH', { request }],
      ['PROOF_MISMATCH', { path: '/lastmile.v1.KeyUse/Mac' }],
      ['PROOF_REPLAYED', {}],
    ] as const;
    for (const [reason, change] of tries)
      expect((await gateway.send({ ...seen, ...change })).reason).toBe(reason);
    expect((await logged()).map(({ reason }) => reason)).toEqual(
      expect.arrayContaining(tries.map(([reason]) => reason)),
    );
  });

  it("cannot read plaintext in responses, or obtain it by replaying a request without the workload's signature", async () => {
    const { gateway, client } = await behindGateway();
    const { plaintext, wrapped } = await client.generateDataKey({ key: 'proven/data' });
    expect(plaintext).toHaveLength(32);
    expect((await client.decrypt({ key: 'proven/data', ciphertext: wrapped })).plaintext).toEqual(plaintext);
    expect(gateway.seen).toHaveLength(2);
    for (const seen of gateway.seen) {
      expect(seen.response.includes(Buffer.from(plaintext))).toBe(false);
      expect((await gateway.send({ ...seen, headers: {} })).reason).toBe('POLICY_DENIED');
    }
  });

  it('gains nothing by removing the request proof: the broker denies the request, or the SDK rejects the unencrypted response', async () => {
    const { gateway, client } = await behindGateway();
    gateway.stripsProofs = true;
    expect((await refusal(client.generateDataKey({ key: 'proven/data' }))).reason).toBe('POLICY_DENIED');
    expect((await refusal(client.generateDataKey({ key: 'open/data' }))).reason).toBe('PROTOCOL_MISMATCH');
  });

  it.each([
    ['replays', [0], 'PROOF_REPLAYED'],
    ['drops', [2], 'PROOF_MISMATCH'],
    ['reorders', [2, 1], 'PROOF_MISMATCH'],
  ])('causes the stream to fail if it %s a message', async (_, order, reason) => {
    const { gateway, client } = await behindGateway();
    const held: Buffer[] = [];
    gateway.forMessage = (message) => [[0], [], order][held.push(message) - 1]!.map((i) => held[i]!);
    await using stream = client.signStream();
    const { log } = await stream.sign(SIGN);
    expect(await Promise.all([1, 2].map(() => refusal(stream.sign(SIGN))))).toMatchObject([
      { reason },
      { reason },
    ]);
    expect((await logged()).filter(({ leaf, rule }) => rule === 'proven' && leaf > log.leafIndex)).toEqual(
      [],
    );
  });

  it('cannot replay a proof after an upgrade, while clients keep signing', async () => {
    const { gateway, client } = await behindGateway();
    await client.sign(SIGN);
    await using direct = await workload(instance, 'payments', { proof: 'always' });
    await using stream = direct.signStream();
    await stream.sign(SIGN);
    await runLastmile(['upgrade', '--instance', instance.directory, '--reason', 'a test']);
    expect((await gateway.send(gateway.seen.at(-1)!)).reason).toBe('PROOF_EXPIRED');
    // `client` still has its connection, and so the old nonce.
    await using stale = client.signStream();
    for (const signer of [stream, direct, stale, client])
      expect((await signer.sign(SIGN)).signature).toHaveLength(64);
  });
});
