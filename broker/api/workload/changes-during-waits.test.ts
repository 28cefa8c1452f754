// @module-tag heavy
// Withdraws a caller's permission during each wait of every workload method, and expects no result.

import { publicEncrypt } from 'node:crypto';
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { OPERATIONS } from '../../../policy/operations.ts';
import { type Person, SETTLE } from '../../../test/fakes/approvals/approval-fixture.ts';
import { ExportingLog, minute } from '../../../test/fakes/audit/exporting-log.ts';
import { RepeatFixture } from '../../../test/fakes/key-use/idempotency-fixture.ts';
import { callerOf, callFor, failureOf, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { typedSigner } from '../../../test/fakes/key-use/typed-signer.ts';
import { type KeyUseMethod, METHODS } from '../../base/methods.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { TokenPool } from '../../keys/tokens/token-pool.ts';
import { Enforcer } from '../../keyuse/enforcement/enforcer.ts';
import { ITEMS_PER_TURN } from '../../keyuse/operations/usable-keys.ts';
import { codec } from '../../proto/codec.ts';
import { sshKeyBlob } from '../../proto/ssh-format.ts';
import { keyUseHandlers } from './key-use-service.ts';
import { ownApprovalHandlers } from './own-approvals.ts';
import { ownTrailHandler } from './own-trail.ts';

type Change = () => unknown;

interface Row {
  readonly method: KeyUseMethod;
  readonly variant?: string;
  /** The operation of the rule that allows the request. Absent if it needs no rule. */
  readonly operation?: string;
  /** Of the key. The default is ES256. */
  readonly algorithm?: string;
  readonly key?: string;
  readonly waits: readonly (keyof typeof WAITS)[];
  /** Prepares the request under a policy that allows signing, encrypting, MACs and claims. */
  readonly request: () => object | Promise<object>;
}

let broker: RepeatFixture;
let trail: ExportingLog;
const receipts = {
  origin: 'test',
  getEntry: (leafIndex: number) => broker.log.getEntry(leafIndex),
  getReceipt: async () => 'a receipt',
};

/** Makes the change before the next call of an asynchronous method returns. */
function during(object: object, method: string, change: Change): void {
  const original = object[method];
  vi.spyOn(object, method).mockImplementationOnce(async function (...all) {
    const result = await original.apply(this, all);
    await change();
    return result;
  });
}

/** Makes the change before the next call of an asynchronous method starts its work. */
function before(object: object, method: string, change: Change): void {
  const original = object[method];
  vi.spyOn(object, method).mockImplementationOnce(async function (...all) {
    await change();
    return original.apply(this, all);
  });
}

const WAITS = {
  approvers: (change) => before(broker.approvals, 'approved', change),
  'its reservation': (change) => during(Enforcer.prototype, 'take', change),
  'a token': (change) => during(TokenPool.prototype, 'choose', change),
  'the second token': (change) =>
    during(TokenPool.prototype, 'choose', () => during(TokenPool.prototype, 'choose', change)),
  'the verifier': (change) => during(broker.verifier, 'verify', change),
  'its first audit entry': (change) => during(broker.log, 'append', change),
  'other claims': (change) => before(SerialWork.prototype, 'inTurn', change),
  'the rotation': (change) => before(broker.confirmations, 'confirm', change),
  'the event loop': (change) => void setImmediate(change),
  'a checkpoint': (change) => during(receipts, 'getReceipt', change),
  'the approval list': (change) => during(broker.approvals, 'list', change),
  'the approval request': (change) => during(broker.approvals, 'get', change),
  // The method never waits, so the change comes before it.
  nothing: (change) => void change(),
} satisfies Record<string, (change: Change) => void>;

const key = 'a/key';
const POOL_KEY = 'a/pool-es256-000001';
const message = Buffer.from('a message');
const MESSAGE = { key, message };
const CLAIM = { pool: 'a', algorithm: 'ES256', requestId: Buffer.alloc(16, 1) };
const MANY_KEYS = { keys: [key, ...Array.from({ length: ITEMS_PER_TURN }, (_, n) => `b/${n}`)] };
const SSH_KEY = sshKeyBlob({ ...typedSigner('Ed25519').publicKey.export({ format: 'jwk' }) });
const QUORUM = { quorum: { approvals: 2, of: 'all', within: '15m', uses: 1, covers: 'rule' } };
const limitOf = (max: number) => ({ limits: [{ max, per: 'life', by: 'workload' }] });
/** A rule for a verification, random bytes or a claim cannot require approval. */
const UNAPPROVED = ['its reservation', 'a token'] as const;
const waits = ['approvers', ...UNAPPROVED] as const;
const AES = { algorithm: 'A256GCM', waits };
const POOL = { method: 'ClaimKey', operation: 'claim-key', key: POOL_KEY } as const;

async function encrypted() {
  const { ciphertext } = await send('Encrypt', { key, plaintext: message });
  return { key, ciphertext };
}

async function openApproval(method: KeyUseMethod, request: object): Promise<string> {
  const refusal = await failureOf(send(method, request));
  expect(refusal.reason, refusal.message).toBe('APPROVAL_REQUIRED');
  return refusal.metadata.approval;
}

const ROWS: readonly Row[] = [
  { method: 'Sign', operation: 'sign', waits, request: () => MESSAGE },
  { method: 'SignStream', operation: 'sign', waits, request: () => MESSAGE },
  {
    method: 'SignJwt',
    operation: 'sign-jwt',
    waits,
    request: () => ({ key, claims: Buffer.from('{}'), lifetimeSeconds: 60 }),
  },
  {
    method: 'SignCertificate',
    operation: 'sign-certificate',
    waits,
    request: () => ({ key, profile: 'root', publicKey: {} }),
  },
  {
    method: 'SignDsse',
    operation: 'sign-dsse',
    waits,
    request: () => ({ key, payloadType: 'text/plain', payload: message }),
  },
  {
    method: 'SignSshCertificate',
    operation: 'sign-ssh-certificate',
    waits,
    request: () => ({
      key,
      publicKey: `ssh-ed25519 ${SSH_KEY.toString('base64')}`,
      principals: ['deploy'],
      lifetimeSeconds: 60,
    }),
  },
  {
    method: 'Verify',
    operation: 'verify',
    waits: ['its reservation', 'the verifier'],
    request: async () => ({ ...MESSAGE, signature: (await send('Sign', MESSAGE)).signature }),
  },
  { method: 'Encrypt', operation: 'encrypt', ...AES, request: () => ({ key, plaintext: message }) },
  { method: 'GenerateDataKey', operation: 'generate-data-key', ...AES, request: () => ({ key }) },
  { method: 'Decrypt', operation: 'decrypt', ...AES, request: encrypted },
  {
    method: 'Decrypt',
    variant: 'raw',
    operation: 'decrypt-raw',
    algorithm: 'RSA-OAEP-256',
    waits,
    request: async () => {
      const { pem } = await send('GetPublicKey', { key });
      return {
        key,
        raw: { version: 1 },
        ciphertext: publicEncrypt({ key: pem, oaepHash: 'sha256' }, message),
      };
    },
  },
  {
    method: 'ReEncrypt',
    operation: 're-encrypt',
    ...AES,
    waits: [...waits, 'the second token'],
    request: encrypted,
  },
  {
    method: 'ReEncrypt',
    variant: 'discard',
    operation: 're-encrypt',
    ...AES,
    request: async () => ({ ...(await encrypted()), discard: true }),
  },
  { method: 'Mac', operation: 'mac', algorithm: 'HS256', waits, request: () => MESSAGE },
  {
    method: 'VerifyMac',
    operation: 'verify-mac',
    algorithm: 'HS256',
    waits: UNAPPROVED,
    request: async () => ({ ...MESSAGE, mac: (await send('Mac', MESSAGE)).mac }),
  },
  { method: 'GenerateRandom', operation: 'random', waits: UNAPPROVED, request: () => ({ length: 16 }) },
  { ...POOL, waits: ['other claims', 'its reservation', 'its first audit entry'], request: () => CLAIM },
  {
    ...POOL,
    variant: 'retry',
    waits: ['other claims'],
    request: () => send('ClaimKey', CLAIM).then(() => CLAIM),
  },
  {
    ...POOL,
    variant: 'release',
    waits: ['its first audit entry'],
    request: async () => ({ release: (await send('ClaimKey', CLAIM)).key }),
  },
  {
    method: 'ConfirmKeyVersion',
    operation: 'sign',
    waits: ['its first audit entry', 'the rotation'],
    request: () => ({ key, version: 2 }),
  },
  { method: 'GetPublicKey', operation: 'verify', waits: ['nothing'], request: () => ({ key }) },
  { method: 'ListKeys', operation: 'verify', waits: ['the event loop'], request: () => MANY_KEYS },
  { method: 'WatchKeys', operation: 'verify', waits: ['the event loop'], request: () => MANY_KEYS },
  { method: 'GetReceipt', waits: ['a checkpoint'], request: async () => (await send('Sign', MESSAGE)).log },
  {
    method: 'GetTrail',
    waits: ['its first audit entry'],
    request: async () => {
      trail = await ExportingLog.open();
      onTestFinished(() => trail.log.close());
      trail.now = minute(1);
      await trail.use({});
      return { since: minute(0) };
    },
  },
  { method: 'ListOwnApprovals', waits: ['the approval list'], request: () => ({}) },
  {
    method: 'WithdrawOwnApproval',
    waits: ['the approval request'],
    request: async () => {
      allow(['sign'], QUORUM);
      return { id: await openApproval('Sign', MESSAGE) };
    },
  },
];

function policyText(people: readonly Person[], operations: string[], terms = {}, workload = SETTLE): string {
  const ruleFor = (operation: string) => ({
    id: operation,
    workloads: [workload],
    keys: operation === 'random' ? undefined : ['a/*'],
    operations: operation === 'claim-key' ? [operation, 'sign'] : [operation],
    certificate: operation === 'sign-certificate' ? { profiles: ['root'] } : undefined,
    ssh: operation === 'sign-ssh-certificate' ? { principals: ['deploy'], maxLifetime: '1h' } : undefined,
    ...terms,
  });
  return JSON.stringify({
    version: 1,
    approvers: people.map(({ id, spiffeId, key: { publicKey } }) => ({
      id,
      spiffeId,
      keys: [{ method: 'jws', publicKey }],
    })),
    groups: { all: ['alice', 'bob'] },
    certificateProfiles: [
      {
        id: 'root',
        issuer: 'self',
        subject: { CN: 'root' },
        validity: { max: '1d' },
        keyUsage: ['keyCertSign'],
        ca: { pathLength: 0 },
      },
    ],
    keys: [{ id: 'confirmed', keys: [key], rotation: { needs: 'certificate', confirmedBy: [workload] } }],
    rules: operations.map(ruleFor),
  });
}

/** Activates a policy, always with a new hash. */
function allow(operations: string[], terms?: object, workload?: string): void {
  broker.policy = policyOf(policyText(broker.people, operations, terms, workload), `${broker.policy.hash}0`);
}

async function send(method: KeyUseMethod, request: object) {
  const { keyUse, approvals, log: audit } = broker;
  const { callerValidator, admission } = keyUse;
  const profileOf = (id: string) => broker.policy.certificateProfile(id);
  const handlers = {
    ...keyUseHandlers(keyUse, receipts, { profileOf, notBeforeOf: () => 'none', now: Date.now }),
    ...ownApprovalHandlers(approvals, callerValidator, () => false, admission),
    GetTrail: ownTrailHandler({
      callerValidator,
      admission,
      audit,
      exported: () => trail.log,
      verifierKeys: () => [],
    }),
    SignStream: (caller, call, payload) =>
      handlers.signStream(
        caller,
        () => call,
        call.deadline,
        payload,
        (failure) => {
          throw failure;
        },
      ),
  };
  const sent = method === 'SignStream' ? { requestId: '1', sign: request } : request;
  const payload = codec(`lastmile.v1.${method}Request`).encode(sent);
  const response = await handlers[method](callerOf(SETTLE), callFor(60_000), payload);
  return codec(`lastmile.v1.${method}Response`).decode(response);
}

/** Returns `released` or the reason of the refusal. A listing denies a key by leaving it out. */
function outcomeOf(method: KeyUseMethod, request: object): Promise<string> {
  return send(method, request).then(
    ({ keys }) => (keys?.length === 0 ? 'POLICY_DENIED' : 'released'),
    (error) => error.reason ?? String(error),
  );
}

/** Starts a broker whose rule for the row has `terms`, and returns the row's request. */
async function prepare(row: Row, terms: object): Promise<object> {
  broker = await RepeatFixture.start((people) => policyText(people, ['claim-key', 'encrypt', 'mac']));
  onTestFinished(async () => {
    await broker.close();
    broker.remove();
  });
  await broker.createKeys({ [row.key ?? key]: row.algorithm ?? 'ES256' });
  const request = await row.request();
  if (row.operation !== undefined) allow([row.operation], terms);
  return request;
}

afterEach(() => vi.restoreAllMocks());

it('has a row for every method and every operation', () => {
  const methods = METHODS.filter(({ service }) => service === 'KeyUse').map(({ name }) => name);
  expect(new Set(ROWS.map(({ method }) => method))).toEqual(new Set(methods));
  expect(new Set(ROWS.flatMap(({ operation }) => operation ?? []))).toEqual(new Set(OPERATIONS));
});

const CASES = ROWS.flatMap((row) =>
  row.waits.map((wait) => [row.variant ? `${row.method} (${row.variant})` : row.method, wait, row] as const),
);

describe.each(CASES)('%s, while it waits for %s,', (_, wait, row) => {
  const { method, operation } = row;
  const needsApproval = row.waits.includes('approvers');
  const terms = needsApproval ? QUORUM : limitOf(9);
  const reject = (id: string) => broker.approvals.reject(id, 'no', broker.people[0].voter);

  async function outcomeAfter(change: (approval: string) => unknown): Promise<string> {
    const request = await prepare(row, terms);
    const id = needsApproval ? await openApproval(method, request) : '';
    if (needsApproval && wait !== 'approvers') await broker.approve(id);
    const made = vi.fn(async () => {
      if (wait === 'approvers') await broker.approve(id);
      await change(id);
    });
    WAITS[wait](made);
    const outcome = await outcomeOf(method, { ...request, waitForApproval: wait === 'approvers' });
    expect(made).toHaveResolvedTimes(1);
    return outcome;
  }

  it('is served if nothing changes', async () => {
    expect(await outcomeAfter(() => undefined)).toBe('released');
  });

  it('is refused and audited if the caller is frozen', async () => {
    const freeze = { kind: 'workload', subject: SETTLE, reason: 'stolen', by: 'alice', since: '' } as const;
    expect(await outcomeAfter(() => broker.freezes.put(freeze))).toBe('CREDENTIAL_FROZEN');
    const audited = [...broker.log.entries, ...broker.log.refusals];
    expect(audited.map(({ reason }) => reason)).toContain('CREDENTIAL_FROZEN');
  });

  if (operation !== undefined) {
    it('is refused if the policy no longer names the caller', async () => {
      const outcome = await outcomeAfter(() => allow([operation], terms, `${SETTLE}-other`));
      // A changed rule also ends its approvals.
      expect(outcome).toMatch(wait === 'approvers' ? /APPROVAL_REQUIRED|POLICY_DENIED/ : 'POLICY_DENIED');
    });
  }

  if (needsApproval) {
    it('is refused if the approval is rejected', async () => {
      expect(await outcomeAfter(reject)).toBe('APPROVAL_REQUIRED');
    });

    it('is refused if the approval is rejected, and a new policy keeps the rule', async () => {
      const outcome = await outcomeAfter((id) => reject(id).then(() => allow([operation], terms)));
      // Under a new policy the request asks again, which a recent rejection delays.
      expect(outcome).toMatch(/APPROVAL_REQUIRED|RATE_LIMITED/);
    });
  }

  if (method === 'ClaimKey' && row.variant === undefined && wait !== 'other claims') {
    it('leaves the key in the pool if a new policy also allows the claim', async () => {
      const request = await prepare(row, { limits: [{ max: 9, per: '1h', by: 'workload' }] });
      WAITS[wait](() => allow([operation], limitOf(1)));
      expect(await outcomeOf(method, request)).toBe('BUSY');
      const another = { ...request, requestId: Buffer.alloc(16, 2) };
      expect(await send(method, another)).toMatchObject({ key: POOL_KEY });
    });
  }

  if (wait === 'its reservation' && method !== 'ClaimKey') {
    it("is charged to a new policy's limit", async () => {
      const request = await prepare(row, { limits: [{ max: 9, per: '1h', by: 'workload' }] });
      WAITS[wait](() => allow([operation], limitOf(1)));
      expect(await outcomeOf(method, request)).toBe('released');
      expect(await outcomeOf(method, request)).toBe('RATE_LIMITED');
    });
  }
});

describe("the rewrap of a data key, after a theft of one of its key's versions,", () => {
  const row = {
    method: 'ReEncrypt',
    operation: 're-encrypt',
    ...AES,
    request: async () => ({ ...(await encrypted()), dataKey: true }),
  } as const;

  /** The request's own version stays active, so no check of its state refuses it. */
  async function reportTheft(): Promise<void> {
    const next = await broker.administration.prepareNext(key, []);
    await broker.catalog.restrict(next, 'compromised');
  }

  it('asks no approver', async () => {
    const request = await prepare(row, QUORUM);
    await reportTheft();
    expect(await outcomeOf('ReEncrypt', request)).toBe('KEY_UNUSABLE');
  });

  it('is refused if it already waits for approvers', async () => {
    const request = await prepare(row, QUORUM);
    const id = await openApproval('ReEncrypt', request);
    WAITS.approvers(() => broker.approve(id).then(reportTheft));
    expect(await outcomeOf('ReEncrypt', { ...request, waitForApproval: true })).toBe('KEY_UNUSABLE');
  });

  it('spends no budget if it already holds a reservation', async () => {
    const request = await prepare(row, limitOf(1));
    WAITS['a token'](reportTheft);
    expect(await outcomeOf('ReEncrypt', request)).toBe('KEY_UNUSABLE');
    expect(await outcomeOf('ReEncrypt', { ...request, discard: true })).toBe('released');
  });

  it('gets no cached result, which a retry gets before the theft with or without `data_key`', async () => {
    const request = { ...(await prepare(row, limitOf(1))), requestId: Buffer.alloc(16, 7) };
    const { ciphertext } = await send('ReEncrypt', request);
    expect(await send('ReEncrypt', { ...request, dataKey: false })).toMatchObject({ ciphertext });
    await reportTheft();
    expect(await outcomeOf('ReEncrypt', request)).toBe('KEY_UNUSABLE');
  });
});
