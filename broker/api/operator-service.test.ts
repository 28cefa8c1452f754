import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { AdapterError } from '../../hsm-adapters/adapter.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  policyOf,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import {
  ALICE,
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../test/fakes/key-use/operator-services.ts';
import { AuditError } from '../audit/entry/entry.ts';
import { Failure } from '../common/errors/failure.ts';
import { FreezeRows } from '../state/tables/freeze-rows.ts';
import type { PolicyVersions } from './control/policy-service.ts';
import type { OperatorServices } from './operator-service.ts';

const APPROVERS = `approvers:
  - { id: anna, keys: [{ method: jws, publicKey: '{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}' }] }
`;
const FULL = new AuditError('AUDIT_UNAVAILABLE', 'no space left');

const policies: PolicyVersions = {
  gainsOf: () => undefined,
  current: { hash: 'sha256:first' },
  check: async () => ({ issues: [], warnings: [], summary: undefined }),
  reload: async () => ({ hash: 'sha256:second' }),
  amend: () => Promise.reject(new Error('not asked here')),
  read: async () => undefined,
  activations: async () => [],
  propose: async (content, by) => ({
    policyHash: 'sha256:third',
    approval: `${content?.length ?? 'file'} by ${by}`,
    isApproved: false,
    differences: ['rule signs added'],
  }),
  activate: async (hash) => ({ hash }),
};

let fixture: KeyUseFixture;
let services: OperatorServices;

beforeEach(() => {
  fixture = new KeyUseFixture();
  fixture.policy = policyOf(OPERATORS_POLICY);
  services = operatorServicesOf(fixture, { policies: () => policies });
});
afterEach(async () => {
  vi.restoreAllMocks();
  await fixture.close();
});

const admin = (method: string, request: object, as?: Parameters<typeof callAdmin>[3]): Promise<object> =>
  callAdmin(services, method, request, as);

const freeze = (kind: string, subject: string) => admin('Freeze', { kind, subject, reason: 'drill' });
const unfreeze = (kind: string, subject: string) => admin('Unfreeze', { kind, subject, reason: 'over' });

/** Makes the audit log fail after `entries` more appends. */
function fillAfter(entries: number): void {
  let left = entries;
  fixture.log.rejection = () => (left-- > 0 ? undefined : FULL);
}

describe('Freeze and Unfreeze', () => {
  it.each([
    ['x'.repeat(256), 'x'.repeat(256)],
    ['x'.repeat(1 << 17), `${'x'.repeat(200)}…`],
    [`x${'🔑'.repeat(100)}`, `x${'🔑'.repeat(99)}…`],
  ])('freezes despite a long reason, and keeps its start (%#)', async (reason, kept) => {
    await admin('Freeze', { kind: 'workload', subject: API, reason });
    expect(fixture.freezes.list()).toMatchObject([{ reason: kept }]);
    expect(fixture.log.of('freeze').at(-1)).toMatchObject({ detail: { why: kept } });
  });

  it('rejects a reason of more than 128 KiB, and freezes nothing', async () => {
    const request = { kind: 'workload', subject: API, reason: 'x'.repeat(1 << 20) };
    expect(await failureOf(admin('Freeze', request))).toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining('the reason is 1048576 bytes long in UTF-8, and the limit is 131072'),
    });
    expect(fixture.freezes.list()).toEqual([]);
  });

  it.each([
    ['workload', 'spiffe://example.org/ns/payments/*'],
    ['workload', 'spiffe://example.org/ns/payments/sa/api/'],
    ['workload', 'spiffe://example.org/ns//api'],
    ['workload', 'spiffe://example.org'],
    ['workload', 'spiffe://Example.org/ns/payments/sa/api'],
    ['workload', 'spiffe://example.com/ns/payments/sa/api'],
    ['workload', 'payments/sa/api'],
    ['trust-domain', 'Example.ORG'],
    ['trust-domain', 'spiffe://example.org'],
    ['trust-domain', 'example.org/'],
    ['trust-domain', 'example.org/ns'],
    ['trust-domain', 'example.com'],
    ['token', 'three'],
    ['key', 'app/none'],
    ['credential', 'AB'.repeat(32)],
    ['credential', 'ab'.repeat(31)],
    ['approver', 'ben'],
    ['approver', 'spiffe://example.org/human/anna'],
    ['everything', 'x'],
    ['workload', ''],
  ])('rejects a freeze whose target could not match any request: %s %s', async (kind, subject) => {
    fixture.policy = policyOf(`${OPERATORS_POLICY}${APPROVERS}`);
    expect(await failureOf(freeze(kind, subject))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(fixture.freezes.list()).toEqual([]);
  });

  it.each([
    ['workload', API, API],
    ['trust-domain', 'example.org', 'example.org'],
    ['token', 'one', 'one'],
    ['token', 'serial-two', 'two'],
    ['credential', 'ab'.repeat(32), 'ab'.repeat(32)],
    ['approver', 'anna', 'anna'],
  ] as const)(
    'freezes and unfreezes the %s %s under the canonical name that requests are checked against',
    async (kind, subject, asked) => {
      // Skip caller validation, so that a freeze that covers the caller does not lock this test out.
      services = {
        ...services,
        keyUse: { callerValidator: { identify: async () => undefined } } as unknown as typeof services.keyUse,
      };
      fixture.policy = policyOf(`${OPERATORS_POLICY}${APPROVERS}`);
      await freeze(kind, subject);
      expect(fixture.freezes.isFrozen(kind, asked)).toBe(true);
      await unfreeze(kind, subject);
      expect(fixture.freezes.list()).toEqual([]);
    },
  );

  it('fails an unfreeze, and keeps the workload frozen, if the workload is frozen again while the unfreeze is in progress', async () => {
    await freeze('workload', API);
    const older = fixture.freezes.get('workload', API);
    const gate = fixture.log.hold();
    const lifting = unfreeze('workload', API);
    await gate.reached;
    const newer = freeze('workload', API);
    await vi.waitUntil(() => fixture.freezes.get('workload', API) !== older, 30_000);
    gate.release();
    expect(await failureOf(lifting)).toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining('frozen again'),
    });
    await newer;
    expect(fixture.freezes.isFrozen('workload', API)).toBe(true);
    expect(fixture.log.of('unfreeze').map(({ performed }) => performed)).toEqual(['unknown', 'no']);
  });

  it('enforces a freeze whose write fails, and reports it as not durable', async () => {
    vi.spyOn(FreezeRows.prototype, 'put').mockImplementation(() => {
      throw new Error('disk full');
    });
    const failure = await failureOf(freeze('workload', API));
    expect(failure).toMatchObject({
      performed: 'yes',
      message: expect.stringContaining('the state cannot be written'),
    });
    expect(fixture.freezes.isFrozen('workload', API)).toBe(true);
    expect(fixture.log.of('freeze')).toMatchObject([
      { performed: 'yes', detail: { durable: 'no', whom: API, isAdministrator: false } },
    ]);
  });

  it('enforces a freeze that can be neither stored nor audited', async () => {
    vi.spyOn(FreezeRows.prototype, 'put').mockImplementation(() => {
      throw new Error('disk full');
    });
    fixture.log.failure = FULL;
    fillAfter(0);
    const failure = await failureOf(freeze('workload', API));
    expect(failure).toMatchObject({
      performed: 'yes',
      message: expect.stringContaining('this outcome was not audited'),
    });
    expect(fixture.freezes.isFrozen('workload', API)).toBe(true);
  });

  it('does not lift a freeze while the audit log is unwritable', async () => {
    await freeze('workload', API);
    fillAfter(0);
    await expect(unfreeze('workload', API)).rejects.toBe(FULL);
    expect(fixture.freezes.isFrozen('workload', API)).toBe(true);
  });
});

describe('auditing of admin changes', () => {
  const request = { key: 'app/new', algorithms: ['ES256'] };

  it('writes an entry before and after the change', async () => {
    await admin('CreateKey', request);
    const [begun, ended] = fixture.log.of('method');
    expect(begun).toMatchObject({ performed: 'unknown', key: 'app/new', detail: { stage: 'begun' } });
    expect(ended).toMatchObject({ performed: 'yes', key: 'app/new', subject: ALICE });
    expect(ended!.detail).toMatchObject({ begun: fixture.log.entries.indexOf(begun!) });
  });

  it.each([0, 1])(
    'does not create a key while the audit log is unwritable (log failure already known: %i)',
    async (hasFailed) => {
      if (hasFailed === 1) fixture.log.failure = FULL;
      else fillAfter(0);
      await expect(admin('CreateKey', request)).rejects.toBe(FULL);
      expect(fixture.catalog.all()).toEqual([]);
      expect(fixture.tokens.flatMap((token) => token.objects)).toEqual([]);
    },
  );

  it('reports the change as performed, and keeps its start entry, if the completion entry cannot be written', async () => {
    fillAfter(3);
    const failure = await failureOf(admin('CreateKey', request));
    expect(failure).toMatchObject({ reason: 'AUDIT_UNAVAILABLE', performed: 'yes' });
    expect(fixture.log.of('method')).toMatchObject([
      { subject: ALICE, key: 'app/new', performed: 'unknown' },
    ]);
  });

  it.each([
    [new Failure('REQUEST_INVALID', 'no'), 'REQUEST_INVALID', 'no'],
    [new TypeError('a defect'), 'INTERNAL', 'unknown'],
  ])(
    'audits the reason and outcome of a policy reload that fails with %o',
    async (error, reason, performed) => {
      services = {
        ...services,
        policies: () => ({ ...policies, reload: () => Promise.reject(error) }),
      };
      expect(await failureOf(admin('ReloadPolicy', {}))).toMatchObject({ reason });
      expect(fixture.log.of('method').at(-1)).toMatchObject({
        reason,
        performed,
        operation: 'Admin.ReloadPolicy',
      });
    },
  );
});

it('says whether a reload or an activation kept the active policy', async () => {
  const policyHash = `sha256:${'a'.repeat(64)}`;
  const activate = () => admin('ActivatePolicy', { policyHash, reason: 'again' });
  const use = (more: object) => {
    services = { ...services, policies: () => ({ ...policies, ...more }) };
  };
  expect(await admin('ReloadPolicy', {})).toMatchObject({ unchanged: false });
  expect(await activate()).toMatchObject({ unchanged: false });
  const same = { current: { hash: policyHash }, reload: async () => ({ hash: policyHash }) };
  use(same);
  expect(await admin('ReloadPolicy', {})).toMatchObject({ unchanged: true });
  expect(await activate()).toMatchObject({ unchanged: true });
  use({ ...same, isHeld: true });
  expect(await activate()).toMatchObject({ unchanged: false });
});

describe('role denials', () => {
  it.each([
    [
      OPERATORS_POLICY,
      API,
      `Admin.ListKeyVersions is for operators and auditors, and ${API} has no role in the policy`,
    ],
    [OPERATORS_POLICY.replace('Admin.*, ', ''), ALICE, `no role of ${ALICE} allows Admin.ListKeyVersions`],
  ])('explains the denial in terms of only the caller’s roles (%#)', async (policy, who, message) => {
    fixture.policy = policyOf(policy);
    expect(await failureOf(admin('ListKeyVersions', {}, { caller: callerOf(who) }))).toMatchObject({
      reason: 'POLICY_DENIED',
      message,
    });
  });
});

describe('token administration', () => {
  it.each([
    ['DrainToken', 'draining'],
    ['UndrainToken', 'ready'],
  ])('%s requires a reason, is audited before and after, and leaves the token %s', async (method, state) => {
    if (method === 'UndrainToken') fixture.token.drain();
    expect(await failureOf(admin(method, { token: 'one', reason: ' ' }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    await admin(method, { token: 'one', reason: 'firmware' });
    expect(fixture.token.state).toBe(state);
    expect(fixture.log.of('token')).toMatchObject([
      { operation: `Admin.${method}`, performed: 'unknown', detail: { token: 'one', stage: 'begun' } },
      { operation: `Admin.${method}`, performed: 'yes', detail: { token: 'one', why: 'firmware', begun: 0 } },
    ]);
  });

  it('accepts a replacement token by serial and removes the old replicas, with audited reasons', async () => {
    const version = await fixture.create('app/k', 'ES256');
    const two = fixture.tokens[1]!;
    two.initialiseAgain('serial-new');
    expect(await admin('ListTokens', {})).toMatchObject({
      tokens: [{ stranger: false }, { serial: 'serial-new', knownSerial: 'serial-two', stranger: true }],
    });
    const asked = { token: 'two', serial: 'serial-new', reason: 'flashed' };
    expect(await failureOf(admin('AcceptToken', { ...asked, reason: ' ' }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    expect(await failureOf(admin('AcceptToken', { ...asked, serial: 'serial-two' }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    await admin('AcceptToken', asked);
    expect(fixture.log.of('token').at(-1)).toMatchObject({
      operation: 'Admin.AcceptToken',
      performed: 'yes',
      detail: { token: 'two', serial: 'serial-new', why: 'flashed' },
    });
    const off = { tokenSerial: 'serial-two', reason: 'replaced' };
    expect(await failureOf(admin('TakeOffReplicas', { ...off, reason: '' }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    expect(await admin('TakeOffReplicas', off)).toMatchObject({ takenOff: [version.id], kept: [] });
    expect(fixture.log.of('method').at(-1)).toMatchObject({
      operation: 'Admin.TakeOffReplicas',
      performed: 'yes',
      detail: { token: 'serial-two', why: 'replaced', takenOff: [version.id], count: 1, keptCount: 0 },
    });
    expect(await admin('ListKeyVersions', {})).toMatchObject({
      keys: [
        {
          madeWith: 2,
          replicas: [
            { serial: 'serial-one', token: 'one', state: 'live' },
            { serial: 'serial-two', token: '', state: 'taken-off' },
          ],
        },
      ],
    });
  });

  it("drains a key's last token only if the operator confirms how many keys will become unavailable", async () => {
    await fixture.create('app/both', 'ES256');
    await fixture.create('app/only', 'ES256', { tokens: ['one'] });
    const drain = (stranded: number) => admin('DrainToken', { token: 'one', reason: 'firmware', stranded });
    // The token's worker may be restarting.
    for (const state of ['starting', 'ready'] as const) {
      fixture.token.setState(state);
      for (const wrong of [0, 2])
        expect(await failureOf(drain(wrong))).toMatchObject({
          reason: 'CONFLICT',
          message: expect.stringMatching(/^1 key has no other token in service: app\/only#1; /),
        });
      expect(fixture.token.state).toBe(state);
    }
    await drain(1);
    expect(fixture.token.state).toBe('draining');
    expect(fixture.log.of('token').at(-1)).toMatchObject({ performed: 'yes', detail: { stranded: 1 } });
    // Draining again is harmless: the token is already out of service.
    await drain(1);
    // Token two is now the only one in service.
    expect(await failureOf(admin('DrainToken', { token: 'two', reason: 'x' }))).toMatchObject({
      message: expect.stringContaining('app/both#1'),
    });
  });

  it('drains but does not undrain a token while the audit log is unwritable', async () => {
    fillAfter(0);
    await expect(admin('DrainToken', { token: 'one', reason: 'firmware' })).rejects.toThrow('not logged yet');
    await expect(admin('UndrainToken', { token: 'one', reason: 'done' })).rejects.toThrow('no space left');
    expect(fixture.token.state).toBe('draining');
  });

  it('ListTokens reports circuit state, error counts and PIN flags', async () => {
    const version = await fixture.create('app/k', 'ES256', { tokens: ['one'] });
    const binding = await fixture.pool.choose('a', version, callFor());
    const error = new AdapterError('TOKEN_UNREACHABLE', 'x', {
      performed: 'unknown',
      ckr: 'CKR_DEVICE_ERROR',
    });
    fixture.pool.release(binding, error);
    expect(await admin('ListTokens', {})).toMatchObject({
      tokens: [
        {
          name: 'one',
          circuit: 'closed',
          errors: { CKR_DEVICE_ERROR: 1 },
          workerPid: 4711,
          pinLocked: false,
        },
        { name: 'two', errors: {} },
      ],
    });
  });
});

it('ExplainPolicy reports a required approval', async () => {
  fixture.policy = policyOf(`${OPERATORS_POLICY}
approvers:
  - id: anna
    keys: [{ method: jws, publicKey: '{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}' }]
groups: { treasury: [anna] }
rules:
  - { id: settles, workloads: ["${API}"], keys: [k], operations: [sign], quorum: { approvals: 1, of: treasury, within: 15m } }
`);
  await fixture.create('k', 'ES256');
  const asked = { workload: API, key: 'k', operation: 'sign', algorithm: 'ES256' };
  expect(await admin('ExplainPolicy', asked)).toMatchObject({
    decision: 'pending',
    rule: 'settles',
    considered: [{ matched: true, missing: ['needs 1 approval of treasury, within 15m'] }],
    refusals: [{ reason: 'APPROVAL_REQUIRED', text: 'needs 1 approval of treasury, within 15m' }],
  });
});

it('ExplainPolicy also lists denial reasons outside the rules: a missing key, freezes and a wrong algorithm', async () => {
  fixture.policy = policyOf(`${OPERATORS_POLICY}
rules:
  - { id: signs, workloads: ["${API}"], keys: ["app/**"], operations: [sign, sign-jwt] }
`);
  const asked = { workload: API, key: 'app/k', operation: 'sign-jwt', algorithm: 'ES384' };
  const missing = { reason: 'POLICY_DENIED', text: 'there is no such key' };
  expect(await admin('ExplainPolicy', asked)).toMatchObject({ decision: 'deny', refusals: [missing] });
  await fixture.create('app/k', 'ES256');
  expect(await admin('ExplainPolicy', { ...asked, algorithm: 'ES256' })).toMatchObject({
    decision: 'allow',
    rule: 'signs',
    refusals: [],
  });
  await freeze('workload', API);
  await freeze('key', 'app/k');
  expect(await admin('ExplainPolicy', asked)).toMatchObject({
    decision: 'deny',
    considered: [{ rule: 'signs', matched: true }],
    refusals: [
      { reason: 'CREDENTIAL_FROZEN' },
      { reason: 'KEY_UNUSABLE', text: 'the key is frozen: ask your security team' },
      { reason: 'REQUEST_INVALID', text: 'algorithm does not fit the key, which is for ES256' },
    ],
  });
});
