/** The requests whose retry records the fixtures hold. */

import type { LastmileClient } from '../../../broker/client/client.ts';

export const LEDGER = 'spiffe://example.org/ns/ledger/sa/api';

/** `budget/*` allows one use in a key's life, and `approval/*` one for each approval. */
export const LEDGER_RULES = `
  - id: ledger-budget
    workloads: ["${LEDGER}"]
    keys: [budget/*]
    operations: [sign, encrypt, mac]
    limits: [{ max: 1, per: life, by: key }]
  - id: ledger-approval
    workloads: ["${LEDGER}"]
    keys: [approval/*]
    operations: [sign]
    quorum: { approvals: 1, of: treasury, within: 7d }
  - id: ledger-grant
    workloads: ["${LEDGER}"]
    keys: [approval/*]
    operations: [encrypt, mac]
    quorum: { approvals: 1, of: treasury, within: 7d, covers: rule, uses: 1 }
  - id: ledger-webhook
    workloads: ["${LEDGER}"]
    keys: [payments/webhook]
    operations: [mac]`;

export const LEDGER_KEYS = {
  sign: { purpose: 'sign', algorithms: ['ES256'] },
  encrypt: { purpose: 'encrypt', algorithms: ['A256GCM'] },
  mac: { purpose: 'mac', algorithms: ['HS256'] },
};

export const RETRY_CASES = (['budget', 'approval'] as const).flatMap((cost) =>
  (['sign', 'encrypt', 'mac'] as const).map((operation) => ({
    cost,
    operation,
    key: `${cost}/${operation}`,
  })),
);

/** A request of the client profile `ledger`. The ID and the input are UTF-8. */
export interface LedgerRequest {
  readonly operation: keyof typeof LEDGER_KEYS;
  readonly key: string;
  readonly requestId: string;
  readonly input: string;
}

/** A request that used up its key's budget or approval. A broker keeps its record for a day. */
export interface RecordedRequest extends LedgerRequest {
  /** The audit entry of the first try. */
  readonly leaf: number;
}

export function send(ledger: LastmileClient, { operation, key, requestId, input }: LedgerRequest) {
  const options = { requestId: Buffer.from(requestId) };
  const bytes = Buffer.from(input);
  if (operation === 'sign') return ledger.sign({ key, algorithm: 'ES256', message: bytes }, options);
  if (operation === 'encrypt') return ledger.encrypt({ key, plaintext: bytes }, options);
  return ledger.mac({ key, message: bytes }, options);
}
