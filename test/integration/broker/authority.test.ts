import type { Client } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { codec, declaredMethods } from '../../../broker/proto/codec.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  PAYMENTS,
  type RawAnswer,
  rawCall,
  rawClient,
  rawStream,
  refusal,
  workload,
} from '../../fakes/instance/instance-clients.ts';

/** gRPC status codes. */
const OK = 0;
const PERMISSION_DENIED = 7;
const UNIMPLEMENTED = 12;

const message = Buffer.from('a message');

/** No rule of a new instance allows it, and its policy has no certificate profiles. */
const typedSigning: Readonly<Record<string, string>> = {
  SignJwt: `${PERMISSION_DENIED} POLICY_DENIED`,
  SignDsse: `${PERMISSION_DENIED} POLICY_DENIED`,
  SignSshCertificate: `${PERMISSION_DENIED} POLICY_DENIED`,
  SignCertificate: `${PERMISSION_DENIED} POLICY_DENIED`,
};

let instance: RunningInstance;
let onWorkloads: Client;
let onControl: Client;

beforeAll(async () => {
  instance = await startInstance();
  onWorkloads = rawClient(instance, 'payments', 'target');
  onControl = rawClient(instance, 'payments', 'control');
});

afterAll(async () => {
  onWorkloads?.close();
  onControl?.close();
  await instance?.stop();
});

/** Well-formed requests, so that only authorisation can refuse them. */
async function rightRequests(): Promise<ReadonlyMap<string, object>> {
  const client = await workload(instance, 'payments');
  try {
    const signed = await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message });
    const { ciphertext } = await client.encrypt({ key: 'payments/data', plaintext: message });
    const { mac } = await client.mac({ key: 'payments/webhook', message });
    const typed = { key: 'payments/jwt', algorithm: 'ES256' };
    const sign = { ...typed, message };
    return new Map<string, object>([
      ['Sign', sign],
      ['SignStream', { requestId: 'one', sign }],
      ['Verify', { ...sign, signature: signed.signature }],
      ['Encrypt', { key: 'payments/data', plaintext: message }],
      ['Decrypt', { key: 'payments/data', ciphertext }],
      ['ReEncrypt', { key: 'payments/data', ciphertext }],
      ['Mac', { key: 'payments/webhook', message }],
      ['VerifyMac', { key: 'payments/webhook', message, mac }],
      ['GenerateDataKey', { key: 'payments/data' }],
      ['GenerateRandom', { length: 16 }],
      ['GetPublicKey', { key: 'payments/jwt' }],
      ['ListKeys', {}],
      ['WatchKeys', {}],
      ['ConfirmKeyVersion', { key: 'payments/jwt', version: 1 }],
      ['ClaimKey', { pool: 'payments', algorithm: 'ES256' }],
      ['GetTrail', { since: '2020-01-01T00:00:00Z' }],
      ['GetReceipt', { leafIndex: signed.log.leafIndex }],
      ['SignJwt', { ...typed, claims: Buffer.from('{"sub":"x"}'), lifetimeSeconds: 60 }],
      ['SignDsse', { ...typed, payloadType: 'text/plain', payload: message }],
      ['SignSshCertificate', { ...typed, principals: ['deploy'], lifetimeSeconds: 60 }],
      ['SignCertificate', { ...typed, profile: 'none' }],
      ['GetKey', { key: 'payments/jwt' }],
      ['CreateKey', { key: 'payments/own', purpose: 'sign', algorithms: ['ES256'] }],
      [
        'ImportKey',
        { key: 'payments/own', purpose: 'sign', algorithms: ['ES256'], token: 'a', label: 'payments/jwt#1' },
      ],
      ['UnblockToken', { token: 'a', reason: 'try' }],
      ['AcceptToken', { token: 'a', serial: '01', reason: 'try' }],
      ['TakeOffReplicas', { tokenSerial: '01', reason: 'try' }],
      ['DrainToken', { token: 'a', reason: 'try' }],
      ['ChangePin', { token: 'a', reason: 'try' }],
      ['HoldLogins', { token: 'a', reason: 'try' }],
      ['ReleaseLogins', { token: 'a', reason: 'try' }],
      ['DeclarePinChange', { token: 'a', reason: 'try' }],
      ['SwapModule', { tokens: ['a'], reason: 'try' }],
      ['ListTokenChanges', {}],
      ['UndrainToken', { token: 'a', reason: 'try' }],
      ['Freeze', { kind: 'workload', subject: 'spiffe://example.org/ns/billing/sa/invoices', reason: 'try' }],
      ['Unfreeze', { kind: 'workload', subject: PAYMENTS, reason: 'try' }],
      ['ExplainPolicy', { workload: PAYMENTS, key: 'payments/jwt', operation: 'sign', algorithm: 'ES256' }],
      ['GetEntry', { leafIndex: signed.log.leafIndex }],
      ['GetProof', { leafIndex: signed.log.leafIndex }],
      ['ReadTile', { path: 'checkpoint' }],
    ]);
  } finally {
    client.close();
  }
}

describe('every method, called with a workload’s SVID', () => {
  it('allows a workload only its permitted key operations on the workload listener, and nothing on the control listener', async () => {
    const requests = await rightRequests();
    const outcomes: Record<string, string> = {};
    const expected: Record<string, string> = {};
    for (const method of declaredMethods()) {
      const path = `/lastmile.v1.${method.service}/${method.name}`;
      const payload = codec<object, object>(method.requestType).encode(requests.get(method.name) ?? {});
      const call = method.streaming ? rawStream : rawCall;
      outcomes[`workloads ${path}`] = summary(await call(onWorkloads, path, payload), method.streaming);
      outcomes[`control ${path}`] = summary(await call(onControl, path, payload), method.streaming);
      const isForWorkloads = method.service === 'KeyUse' || method.service === 'Attestation';
      expected[`workloads ${path}`] = isForWorkloads
        ? (typedSigning[method.name] ?? `${OK}`)
        : `${UNIMPLEMENTED}`;
      expected[`control ${path}`] = isForWorkloads
        ? `${UNIMPLEMENTED}`
        : `${PERMISSION_DENIED} POLICY_DENIED`;
    }
    expected['workloads /lastmile.v1.KeyUse/ConfirmKeyVersion'] = `${PERMISSION_DENIED} POLICY_DENIED`;
    expected['workloads /lastmile.v1.KeyUse/ClaimKey'] = `${PERMISSION_DENIED} POLICY_DENIED`;
    expected['workloads /lastmile.v1.KeyUse/WithdrawOwnApproval'] = `${PERMISSION_DENIED} POLICY_DENIED`;
    expected['workloads /lastmile.v1.Attestation/Attest'] = '16 EVIDENCE_CHALLENGE_INVALID';
    expected['workloads /lastmile.v1.Attestation/RenewCertificate'] = `${PERMISSION_DENIED} POLICY_DENIED`;
    expect(outcomes).toEqual(expected);
    // The API only grows, so a lower count means that methods were skipped.
    expect(Object.keys(outcomes).length).toBeGreaterThanOrEqual(2 * (15 + 15 + 5));
  });

  it("an auditor's certificate cannot perform any key operation, and ListKeys returns an empty list for it", async () => {
    const client = rawClient(instance, 'auditor', 'target');
    try {
      const requests = await rightRequests();
      const outcomes: Record<string, string> = {};
      for (const method of declaredMethods().filter(({ service }) => service === 'KeyUse')) {
        const payload = codec<object, object>(method.requestType).encode(requests.get(method.name) ?? {});
        const call = method.streaming ? rawStream : rawCall;
        const answer = await call(client, `/lastmile.v1.KeyUse/${method.name}`, payload);
        outcomes[method.name] = summary(answer, method.streaming);
        if (method.name === 'ListKeys') {
          expect(codec<object, object>(method.responseType).decode(answer.ok!)).toEqual({ keys: [] });
        }
      }
      const denied = `${PERMISSION_DENIED} POLICY_DENIED`;
      expect(outcomes).toEqual({
        ...Object.fromEntries(Object.keys(outcomes).map((name) => [name, denied])),
        ...typedSigning,
        ListKeys: `${OK}`,
        WatchKeys: `${OK}`,
        ListOwnApprovals: `${OK}`,
        GetTrail: `${OK}`,
      });
    } finally {
      client.close();
    }
  });

  it("denies a receipt for another workload's entry exactly as for a missing entry", async () => {
    const payments = await workload(instance, 'payments');
    const billing = await workload(instance, 'billing');
    try {
      const { log } = await payments.sign({ key: 'payments/jwt', algorithm: 'ES256', message });
      const theirs = await refusal(billing.getReceipt(log.leafIndex));
      const none = await refusal(billing.getReceipt(10_000_000));
      expect(theirs).toMatchObject({ code: 'PERMISSION_DENIED', reason: 'POLICY_DENIED' });
      expect(told(theirs)).toEqual(told(none));
    } finally {
      payments.close();
      billing.close();
    }
  });
});

/** A stream reports a refused message inside its response. */
function summary(answer: RawAnswer, isStream: boolean): string {
  if (isStream && answer.ok !== undefined) {
    const response = codec<object, { error?: { code: number } }>('lastmile.v1.SignStreamResponse').decode(
      answer.ok,
    );
    if (response.error) return `${response.error.code} POLICY_DENIED`;
  }
  return answer.reason === '' ? `${answer.code}` : `${answer.code} ${answer.reason}`;
}

function told({ code, reason, message: text, metadata, performed }: Awaited<ReturnType<typeof refusal>>) {
  return { code, reason, text, metadata, performed };
}

describe('key existence is not revealed', () => {
  const requests: Readonly<Record<string, (key: string) => object>> = {
    Sign: (key) => ({ key, algorithm: 'ES256', message }),
    Verify: (key) => ({ key, algorithm: 'ES256', message, signature: Buffer.alloc(64, 1) }),
    Encrypt: (key) => ({ key, plaintext: message }),
    Mac: (key) => ({ key, message }),
    VerifyMac: (key) => ({ key, message, mac: Buffer.alloc(32) }),
    GenerateDataKey: (key) => ({ key }),
    GetPublicKey: (key) => ({ key }),
    Decrypt: (key) => ({ key, ciphertext: Buffer.alloc(60, 1) }),
    ReEncrypt: (key) => ({ key, ciphertext: Buffer.alloc(60, 1) }),
  };

  it.each(Object.keys(requests))('%s responds identically for missing and forbidden keys', async (name) => {
    const path = `/lastmile.v1.KeyUse/${name}`;
    const { encode } = codec<object, object>(`lastmile.v1.${name}Request`);
    const answers: RawAnswer[] = [];
    // Another workload's key, missing keys inside and outside the caller's prefix, and the log key.
    for (const key of ['billing/invoices', 'payments/none', 'nobody/none', 'lastmile/log']) {
      answers.push(await rawCall(onWorkloads, path, encode(requests[name]!(key))));
    }
    expect(answers[0]).toMatchObject({ code: PERMISSION_DENIED, reason: 'POLICY_DENIED' });
    for (const answer of answers) expect(answer).toEqual(answers[0]);
  });

  it('a wildcard rule does not distinguish a missing key from a forbidden one', async () => {
    const client = rawClient(instance, 'billing', 'target');
    try {
      const { encode } = codec<object, object>('lastmile.v1.SignRequest');
      const sign = (key: string): Promise<RawAnswer> =>
        rawCall(client, '/lastmile.v1.KeyUse/Sign', encode({ key, algorithm: 'ES256', message, version: 0 }));
      expect((await sign('billing/invoices')).code).toBe(OK);
      const absent = await sign('billing/none');
      expect(absent).toMatchObject({ code: PERMISSION_DENIED, reason: 'POLICY_DENIED' });
      expect(await sign('payments/jwt')).toEqual(absent);
    } finally {
      client.close();
    }
  });

  it('an absent version is refused like an absent key', async () => {
    const { encode } = codec<object, object>('lastmile.v1.SignRequest');
    const sign = (key: string, version: number): Promise<RawAnswer> =>
      rawCall(onWorkloads, '/lastmile.v1.KeyUse/Sign', encode({ key, version, algorithm: 'ES256', message }));
    expect(await sign('payments/jwt', 7)).toEqual(await sign('billing/invoices', 7));
  });
});
