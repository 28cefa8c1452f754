import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { failureOf, KeyUseFixture, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { ALICE, callAdmin, operatorServicesOf } from '../../../test/fakes/key-use/operator-services.ts';
import { BrokerClock } from '../../keyuse/enforcement/clock.ts';
import type { OperatorServices } from '../operator-service.ts';

const HOUR = 3_600_000;
const START = Date.parse('2026-11-21T08:00:00.000Z');

let fixture: KeyUseFixture;
let services: OperatorServices;
let wall: number;
let clock: BrokerClock;

beforeEach(() => {
  fixture = new KeyUseFixture(['one']);
  fixture.policy = policyOf(`version: 1
roles:
  - id: operators
    members: ["${ALICE}"]
    allow: { methods: [Admin.*] }
`);
  wall = START;
  clock = new BrokerClock({
    wallMs: () => wall,
    monotonicMs: () => 0,
    synchronisation: () => 'unknown',
    onEvent: () => undefined,
  });
  services = operatorServicesOf(fixture, { clock });
});
afterEach(() => fixture.close());

const admin = (method: string, request: object) => callAdmin(services, method, request);

describe('clock uncertainty', () => {
  beforeEach(() => {
    wall += HOUR;
  });

  it('GetStatus reports the broker time and the uncertainty', async () => {
    expect(await admin('GetStatus', {})).toMatchObject({
      clock: { now: '2026-11-21T08:00:00.000Z', inDoubt: true, doubtMs: HOUR },
    });
  });

  it('AcceptClock clears the uncertainty and audits the reason and previous time', async () => {
    expect(await admin('AcceptClock', { reason: 'compared' })).toMatchObject({
      clock: { now: '2026-11-21T09:00:00.000Z', inDoubt: false, doubtMs: 0 },
    });
    expect(clock.uncertaintyMs()).toBe(0);
    const recorded = { why: 'compared', clock: '2026-11-21T08:00:00.000Z', doubtMs: HOUR };
    expect(fixture.log.of('method')).toMatchObject([
      { operation: 'Admin.AcceptClock', performed: 'unknown', detail: { ...recorded, stage: 'begun' } },
      { operation: 'Admin.AcceptClock', performed: 'yes', subject: ALICE, detail: recorded },
    ]);
  });

  it('AcceptClock rejects a blank or overlong reason', async () => {
    for (const reason of ['', '  ', 'x'.repeat(1 << 20)])
      expect(await failureOf(admin('AcceptClock', { reason }))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(clock.uncertaintyMs()).toBe(HOUR);
  });
});

it("an operator's confirmation of the time (AcceptClock) leaves the clock uncertain while the host's clock is unsynchronised", async () => {
  services = {
    ...services,
    clock: new BrokerClock({
      wallMs: () => wall,
      monotonicMs: () => 0,
      synchronisation: () => 'unsynchronised',
      onEvent: () => undefined,
    }),
  };
  expect(await admin('AcceptClock', { reason: 'compared' })).toMatchObject({
    clock: { inDoubt: true, doubtMs: 0 },
  });
});

it('ExplainPolicy evaluates at the broker’s time or at the requested time', async () => {
  fixture.policy = policyOf(`version: 1
roles:
  - id: operators
    members: ["${ALICE}"]
    allow: { methods: [Admin.*] }
rules:
  - id: mornings
    workloads: ["spiffe://example.org/ns/payments/sa/api"]
    keys: [app/k]
    operations: [sign]
    windows: [{ from: "08:00", to: "09:00", zone: UTC }]
`);
  await fixture.create('app/k', 'ES256');
  const asked = { workload: 'spiffe://example.org/ns/payments/sa/api', key: 'app/k', operation: 'sign' };
  expect(await admin('ExplainPolicy', asked)).toMatchObject({ decision: 'allow', rule: 'mornings' });
  expect(await admin('ExplainPolicy', { ...asked, at: '2026-11-21T09:00:00Z' })).toMatchObject({
    decision: 'deny',
    considered: [{ rule: 'mornings', matched: false }],
  });
  expect(await failureOf(admin('ExplainPolicy', { ...asked, facts: '{}' }))).toMatchObject({
    reason: 'REQUEST_INVALID',
  });
});
