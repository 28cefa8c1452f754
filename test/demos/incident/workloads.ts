/** Lists the keys, rules and workloads of the synthetic week, with each workload's requests and rhythm. */

import { hash } from 'node:crypto';
import type { LastmileClient, RequestContext } from '../../../broker/client/client.ts';
import { BILLING, PAYMENTS } from '../../fakes/instance/instance-clients.ts';

const service = (name: string): string => `spiffe://example.org/ns/${name.replace('/', '/sa/')}`;

/** In addition to the keys of `lastmile init`. */
export const KEYS = [
  { key: 'identity/sessions', purpose: 'sign', algorithms: ['ES256'] },
  { key: 'customers/records', purpose: 'encrypt', algorithms: ['A256GCM'] },
  { key: 'ledger/journal', purpose: 'sign', algorithms: ['Ed25519'], tokens: ['a', 'b'] },
  { key: 'backups/archive', purpose: 'encrypt', algorithms: ['A256GCM'] },
  { key: 'notifications/webhooks', purpose: 'mac', algorithms: ['HS256'] },
  { key: 'releases/images', purpose: 'sign', algorithms: ['ES256'] },
  { key: 'treasury/payouts', purpose: 'sign', algorithms: ['ES256'] },
];

const rule = (id: string, description: string, workloads: string[], key: string, operations: string[]) => ({
  id,
  description,
  workloads: workloads.map((name) => (name.startsWith('spiffe:') ? name : service(name))),
  keys: [key],
  operations,
});

/** In addition to the rules of `lastmile init`. */
export const RULES = [
  rule('login-mints-sessions', 'Session tokens.', ['identity/login'], 'identity/sessions', ['sign-jwt']),
  rule('checkout-encrypts-cards', 'Checkout never reads cards.', ['shop/checkout'], 'payments/data', [
    'encrypt',
  ]),
  rule('settlement-reads-cards', 'The nightly settlement.', ['payments/settlement'], 'payments/data', [
    'decrypt',
  ]),
  rule('profiles-keep-records', 'Customer records.', ['customers/profiles'], 'customers/records', [
    'encrypt',
    'decrypt',
  ]),
  rule('support-reads-records', 'One record for each ticket.', ['support/desk'], 'customers/records', [
    'decrypt',
  ]),
  rule('ledger-seals-journal', 'Journal segments.', ['ledger/writer'], 'ledger/journal', ['sign']),
  rule('backups-get-data-keys', 'One for each archive.', ['platform/backup'], 'backups/archive', [
    'generate-data-key',
  ]),
  rule('dispatcher-authenticates', 'Outgoing webhooks.', ['notifications/*'], 'notifications/webhooks', [
    'mac',
  ]),
  rule('treasury-signs-payouts', 'Payout files.', ['treasury/payouts'], 'treasury/payouts', ['sign']),
  {
    ...rule('ci-signs-images', 'Release jobs.', ['spiffe://example.org/github/65/*'], 'releases/images', [
      'sign',
    ]),
    evidence: { issuer: ['github'] },
  },
];

/** Ciphertexts by key, for the workloads that only decrypt. */
export type Ciphertexts = Map<string, Uint8Array>;

export interface Request {
  /** The relative frequency among the workload's requests. */
  readonly weight: number;
  readonly isDenied?: true;
  readonly send: (client: LastmileClient, ciphertexts: Ciphertexts) => Promise<unknown>;
}

export interface Workload {
  readonly id: string;
  /** The addresses of its replicas. */
  readonly addresses: readonly string[];
  /** The mean number of requests in that hour (UTC). For a CI job, the mean number of runs. */
  readonly perHour: (hour: number, isWeekend: boolean) => number;
  readonly requests: readonly Request[];
  /** `n` counts the workload's requests, or a CI job's runs. */
  readonly context?: (n: number) => RequestContext;
  /** A CI job also attests with a JWT that has these claims. */
  readonly claims?: Readonly<Record<string, string>>;
}

const message = Buffer.alloc(312, 'x');
const sign = (key: string, algorithm: string, weight = 1): Request => ({
  weight,
  send: (client) => client.sign({ key, algorithm, message }),
});
const encrypt = (key: string, weight = 1): Request => ({
  weight,
  send: async (client, kept) => kept.set(key, (await client.encrypt({ key, plaintext: message })).ciphertext),
});
const decrypt = (key: string, weight = 1): Request => ({
  weight,
  send: (client, kept) => client.decrypt({ key, ciphertext: kept.get(key)! }),
});
const mac = (key: string, weight = 1): Request => ({
  weight,
  send: (client) => client.mac({ key, message }),
});
const mint = (key: string, aud: string, weight = 1): Request => ({
  weight,
  send: (client) =>
    client.signJwt({ key, claims: { iss: 'https://example.org', aud }, lifetimeSeconds: 900 }),
});
const denied = (request: Request): Request => ({ ...request, isDenied: true });

type Rhythm = Workload['perHour'];
/** Follows customers: lowest at 03:00, highest at 15:00, and quieter at weekends. */
const daily =
  (peak: number): Rhythm =>
  (hour, isWeekend) =>
    peak * (0.58 - 0.42 * Math.cos(((hour - 3) * Math.PI) / 12)) * (isWeekend ? 0.6 : 1);
const officeHours =
  (rate: number): Rhythm =>
  (hour, isWeekend) =>
    !isWeekend && hour >= 8 && hour < 18 ? rate : 0;
const batch =
  (at: number, size: number): Rhythm =>
  (hour) =>
    hour === at ? size : 0;

const job = (name: string, id: string, runsPerHour: number): Workload => ({
  id: `spiffe://example.org/github/65/${id}`,
  addresses: ['198.51.100.17', '198.51.100.84', '198.51.100.203'],
  perHour: officeHours(runsPerHour),
  requests: [sign('releases/images', 'ES256')],
  context: (n) => ({ tool: 'cosign', artefact: `registry.example.org/${name}:2.14.${n}` }),
  claims: {
    sub: `repo:acme@65/${name}@${id}:environment:production`,
    repository: `acme/${name}`,
    repository_id: id,
    workflow_ref: `acme/${name}/.github/workflows/release.yml@refs/heads/main`,
    job_workflow_ref: `acme/${name}/.github/workflows/release.yml@refs/heads/main`,
    actor: 'release-bot',
    sha: hash('sha1', name),
  },
});

/** The workloads on 127.0.0.1 also send real requests during the demo. A key's encrypting workload comes first. */
export const WORKLOADS: readonly Workload[] = [
  {
    id: PAYMENTS,
    addresses: ['127.0.0.1'],
    perHour: daily(110),
    requests: [
      sign('payments/jwt', 'ES256', 6),
      mint('payments/statements', 'https://bank.example', 1),
      encrypt('payments/data', 1),
      decrypt('payments/data', 1),
      mac('payments/webhook', 2),
    ],
  },
  {
    id: service('shop/checkout'),
    addresses: ['127.0.0.1'],
    perHour: daily(45),
    requests: [encrypt('payments/data')],
  },
  {
    id: service('identity/login'),
    addresses: ['10.20.1.14', '10.20.1.15', '10.20.1.31'],
    perHour: daily(60),
    requests: [mint('identity/sessions', 'https://shop.example.org')],
  },
  {
    id: service('customers/profiles'),
    addresses: ['10.20.2.8', '10.20.2.9'],
    perHour: daily(30),
    requests: [encrypt('customers/records', 1), decrypt('customers/records', 4)],
  },
  {
    id: service('support/desk'),
    addresses: ['10.20.3.40'],
    perHour: officeHours(16),
    requests: [decrypt('customers/records', 24), denied(decrypt('payments/data'))],
    context: (n) => ({ reason: 'Open a customer record', ticket: `SUP-${20_400 + n}` }),
  },
  {
    id: service('payments/settlement'),
    addresses: ['10.20.4.6'],
    perHour: batch(2, 320),
    requests: [decrypt('payments/data')],
    context: () => ({ tool: 'settle', reason: 'Nightly card settlement' }),
  },
  {
    id: service('platform/backup'),
    addresses: ['10.20.9.2'],
    perHour: batch(4, 48),
    requests: [{ weight: 1, send: (client) => client.generateDataKey({ key: 'backups/archive' }) }],
    context: (n) => ({ tool: 'backup', artefact: `archive-${7100 + n}.tar.zst` }),
  },
  {
    id: service('ledger/writer'),
    addresses: ['10.20.5.11'],
    perHour: () => 12,
    requests: [sign('ledger/journal', 'Ed25519')],
  },
  {
    id: BILLING,
    addresses: ['127.0.0.1'],
    perHour: (hour, isWeekend) => 3 + officeHours(22)(hour, isWeekend),
    requests: [sign('billing/invoices', 'ES256', 150), denied(sign('payments/jwt', 'ES256'))],
    context: (n) => ({ artefact: `invoice-${880_000 + n}.pdf` }),
  },
  {
    id: service('notifications/dispatcher'),
    addresses: ['10.20.6.21', '10.20.6.22'],
    perHour: daily(25),
    requests: [mac('notifications/webhooks')],
  },
  {
    id: service('treasury/payouts'),
    addresses: ['10.20.7.3'],
    perHour: (hour, isWeekend) => (hour === 16 && !isWeekend ? 14 : 0),
    requests: [sign('treasury/payouts', 'ES256')],
    context: (n) => ({ artefact: `payout-${3100 + n}.xml`, reason: 'Daily merchant payout' }),
  },
  job('payments', '74', 0.5),
  job('shop', '81', 0.8),
];
