/** Keeps the innocent workloads busy during the response, and counts their failed requests and wrong answers. */

import { setTimeout as pause } from 'node:timers/promises';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { type At, BILLING, PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { isSignedBy, MESSAGE, publicKeysOf } from '../rotation/answers.ts';
import { type Request, type Row, Table } from '../rotation/table.ts';
import { connectWithSvid, svidName } from './week.ts';

/** Over both phases, the most requests that a quiet workload can add to its week without an `unusual-rate` finding. */
const FEW = { pauseMs: 1000, most: 6 };
const MANY = { pauseMs: 100, most: Number.POSITIVE_INFINITY };
const CARDS = 'payments/data';

type Load = readonly [item: string, pace: typeof FEW, request: Request];

interface Phases {
  /** The genuine payments API sends requests too. */
  readonly withApi: () => Promise<void>;
  /** Checkout uses a key that this phase replaces. */
  readonly withoutApi: () => Promise<void>;
}

/** Sends requests before, during and after each phase of the response. */
export async function withInnocents(at: At, iss: string, { withApi, withoutApi }: Phases): Promise<Row[]> {
  await using payments = await connectWithSvid(at, svidName(PAYMENTS));
  await using checkout = await connectWithSvid(at, 'shop-checkout');
  await using billing = await connectWithSvid(at, svidName(BILLING));
  const table = new Table();
  const invoices: Load = ['billing/invoices signs', FEW, signing(billing, 'billing/invoices')];
  await underLoad(table, withApi, [
    ['payments/api signs', MANY, signing(payments, 'payments/jwt')],
    ['payments/api mints JWTs', MANY, minting(payments, iss)],
    ['shop/checkout encrypts', FEW, encrypting(checkout, payments)],
    invoices,
  ]);
  await underLoad(table, withoutApi, [['shop/checkout encrypts', FEW, encrypting(checkout)], invoices]);
  return table.rows;
}

async function underLoad(table: Table, phase: () => Promise<void>, loads: readonly Load[]): Promise<void> {
  let isOver = false;
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  const running = loads.map(async ([item, { pauseMs, most }, request]) => {
    for (let n = 1; n < most && !isOver; n++) {
      await table.count(item, request);
      await pause(pauseMs);
    }
    await ended;
    await table.count(item, request);
  });
  try {
    await phase();
  } finally {
    isOver = true;
    end();
    await Promise.all(running);
  }
}

/** Checkout may not decrypt, so without a reader only the ciphertext's length is checked. */
function encrypting(client: LastmileClient, reader?: LastmileClient): Request {
  return async (counted) => {
    const { ciphertext } = await client.encrypt({ key: CARDS, plaintext: MESSAGE }, counted);
    if (reader === undefined) return ciphertext.length > MESSAGE.length;
    const { plaintext } = await reader.decrypt({ key: CARDS, ciphertext }, counted);
    return MESSAGE.equals(plaintext);
  };
}

function minting(client: LastmileClient, iss: string): Request {
  const key = 'payments/statements';
  const claims = { iss, aud: 'https://bank.example' };
  return async (counted) => {
    const { jwt, version } = await client.signJwt({ key, claims, lifetimeSeconds: 60 }, counted);
    const dot = jwt.lastIndexOf('.');
    const signature = Buffer.from(jwt.slice(dot + 1), 'base64url');
    return verifies(client, key, version, Buffer.from(jwt.slice(0, dot)), signature);
  };
}

function signing(client: LastmileClient, key: string): Request {
  return async (counted) => {
    const { version, signature } = await client.sign({ key, algorithm: 'ES256', message: MESSAGE }, counted);
    return verifies(client, key, version, MESSAGE, signature);
  };
}

const publicKeys = new Map<string, ReturnType<typeof publicKeysOf>>();

async function verifies(
  client: LastmileClient,
  key: string,
  version: number,
  message: Buffer,
  signature: Uint8Array,
) {
  const name = `${key}@${version}`;
  if (!publicKeys.has(name)) publicKeys.set(name, publicKeysOf(client, key, version));
  return (await publicKeys.get(name)!).some((one) => isSignedBy(one, message, signature));
}
