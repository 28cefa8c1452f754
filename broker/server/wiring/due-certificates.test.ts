// @module-tag isolated

import { expect, it, vi } from 'vitest';
import { dueCertificates } from './due-certificates.ts';

vi.mock('../policy/issuer-validity.ts', () => ({
  issuerRemainingRatio: ({ left }) => left,
  issuerValidityPeriods: () => [{ notAfter: 1 }],
  issuerWarnings: () => [],
}));

const DAY = 86_400_000;
const file = (key: string, from: number, to: number) => ({
  key,
  notBefore: Date.now() + from * DAY,
  notAfter: Date.now() + to * DAY,
});

function statusOf({ files = [], clients = [], profiles = [], lines = [] }: Record<string, object[]>) {
  const parts = {
    tls: { expiries: () => files },
    clientCertificates: { due: () => clients },
    renewal: { monitor: { failing: () => lines } },
    policy: { current: { certificateProfiles: profiles } },
    config: { policy: 'policy.yaml' },
    enforcement: { clock: { now: Date.now } },
  };
  return dueCertificates(parts as never);
}

const due = (sources) => statusOf(sources).due.map(({ name }) => name);

it('lists the broker’s files in the last quarter of their lifetime, and short-lived ones only after expiry', () => {
  const files = [file('good', -74, 26), file('due', -76, 24), file('spire', -6, 1), file('expired', -8, -1)];
  expect(due({ files })).toEqual(['due', 'expired']);
});

it('lists the clients that `status` reports', () => {
  expect(due({ clients: [{ id: 'orders' }] })).toEqual(['orders']);
});

it('lists the issuers in the last quarter of their lifetime', () => {
  const profiles = [{ id: 'good', left: 0.26 }, { id: 'due', left: 0.24 }, { id: 'unused' }];
  expect(due({ profiles })).toEqual(['certificateProfiles[due].issuer']);
});

it('lists the hosts that have stopped renewing', () => {
  expect(due({ lines: [{ workload: 'orders', notAfter: 1 }] })).toEqual(['orders']);
});

it('says how many clients and hosts do not fit the list', () => {
  const clients = Array(1002).fill({ id: 'orders' });
  const lines = Array(1003).fill({ workload: 'orders', notAfter: 1 });
  const status = statusOf({ clients, lines });
  expect([status.due.length, status.omitted]).toEqual([2000, 5]);
});
