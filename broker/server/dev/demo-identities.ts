/** Lists a new development instance's identities and keys. The demo, docs and generated files use these names. */
export const TRUST_DOMAIN = 'example.org';
export const BROKER_ID = 'spiffe://example.org/lastmile/broker';

/** The identities that get a client profile. `--as NAME` selects one by its name. */
export const CLIENTS = [
  { name: 'payments', spiffeId: 'spiffe://example.org/ns/payments/sa/api' },
  { name: 'billing', spiffeId: 'spiffe://example.org/ns/billing/sa/invoices' },
  { name: 'operator', spiffeId: 'spiffe://example.org/human/operator' },
  { name: 'auditor', spiffeId: 'spiffe://example.org/human/auditor' },
] as const;

export const ADMINISTRATOR = 'spiffe://example.org/human/operator';
export const AUDITOR = 'spiffe://example.org/human/auditor';

interface DemoKey {
  readonly key: string;
  readonly purpose: 'sign' | 'encrypt' | 'mac';
  readonly algorithms: readonly string[];
}

/** The keys that the generated policy.yaml refers to. Each is created on every token. */
export const DEMO_KEYS: readonly DemoKey[] = [
  { key: 'payments/jwt', purpose: 'sign', algorithms: ['ES256'] },
  { key: 'payments/data', purpose: 'encrypt', algorithms: ['A256GCM'] },
  { key: 'payments/webhook', purpose: 'mac', algorithms: ['HS256'] },
  { key: 'payments/ca', purpose: 'sign', algorithms: ['ES256'] },
  { key: 'payments/statements', purpose: 'sign', algorithms: ['ES256'] },
  { key: 'billing/invoices', purpose: 'sign', algorithms: ['ES256'] },
];
