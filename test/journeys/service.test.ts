// @module-tag slow

/**
 * A web service on the packaged SDK takes orders without pause, through HAProxy and two production brokers. It lives
 * through two key rotations, two certificate renewals, a silently dropped connection and a rolling restart.
 * The tests build on each other, so run the whole file.
 */

import { X509Certificate } from 'node:crypto';
import { readFileSync, symlinkSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { createLocalJWKSet, jwtVerify } from 'jose';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { NetworkPath } from '../fakes/network/network-path.ts';
import { createCluster } from './harness/cluster.ts';
import { installedSdk } from './harness/packages.ts';
import { eventually, type Site, spiffeId } from './harness/site.ts';
import { startBalancer } from './service/balancer.ts';

const OPERATIONS = {
  'shop/tokens': 'sign-jwt',
  'shop/links': 'sign,verify',
  'shop/cookies': 'mac,verify-mac',
  'shop/fields': 'generate-data-key,decrypt',
};
const KEYS = Object.keys(OPERATIONS);
const CUSTOMERS = 2;
const PAUSE_MS = 250;
/** The second renewal must happen within this time. The later events run while the rest of it passes. */
const SHORT_LIFETIME_MS = 60_000;

interface Order {
  readonly id: string;
  readonly jwt: string;
  readonly ciphertext: string;
  /** In the order of `KEYS`. */
  readonly versions: number[];
}

const opened = new AsyncDisposableStack();
const orders: Order[] = [];
const failures: { customer: number; error: string }[] = [];
/** The number of finished visits of each customer. */
const visits = Array.from({ length: CUSTOMERS }, () => 0);
let sites: Site[];
let home: Site;
let operator: ReturnType<Site['as']>;
let balancer: Awaited<ReturnType<typeof startBalancer>>;
let network: NetworkPath;
let shop: Awaited<ReturnType<typeof startShop>>;
let customers: Promise<void>[] = [];
let isOpen = true;
let shortExpiry: Date;

const cardOf = (id: string) => `card of ${id}`;

async function startShop() {
  const service = home.spawn('node shop.mjs');
  await service.says(/listening on \d+\./);
  const [, port] = /listening on (\d+)/.exec(service.printed());
  async function call(path: string, body: object = {}) {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, {
      method: 'POST',
      body: JSON.stringify(body),
    });
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return response.json();
  }
  return { ...service, call };
}

async function check(order: Order): Promise<void> {
  const expected = { link: true, cookie: true, card: cardOf(order.id), versions: order.versions.slice(1) };
  const found = await shop.call('/check', order);
  expect(found, `order ${order.id}: ${JSON.stringify(found)}`).toEqual(expected);
}

/** On each visit, a customer places an order and checks either the shop's first order or its latest. */
async function keepVisiting(customer: number): Promise<void> {
  while (isOpen) {
    const id = `${customer}-${visits[customer]}`;
    try {
      orders.push(await shop.call('/orders', { id, card: cardOf(id) }));
      await check(orders.at(visits[customer] % 2 === 0 ? 0 : -1));
    } catch (error) {
      failures.push({ customer, error: String(error) });
    }
    visits[customer] += 1;
    await sleep(PAUSE_MS);
  }
}

/** Waits until every customer has begun and finished two more visits, and returns the failures since the last call. */
async function newFailures() {
  const before = [...visits];
  await eventually(() => expect(visits.every((count, i) => count > before[i] + 2)).toBe(true));
  return failures.splice(0);
}

async function rotateTo(version: number): Promise<void> {
  await operator.run(`keys rotate ${KEYS.join(' ')} --overlap 1s --keep 1s --no-wait --reason scheduled`);
  await eventually(() => expect(orders.at(-1).versions).toEqual(KEYS.map(() => version)));
  await eventually(async () => expect(await operator.json('keys rotation list')).toEqual([]));
}

/** Replaces the shop's certificate and key, and waits until a broker sees the new certificate. */
async function renew(notAfter?: Date): Promise<Date> {
  const expiry = new X509Certificate(readFileSync(await home.renewIdentity('shop', notAfter))).validToDate;
  await eventually(async () =>
    expect(await shop.call('/identity')).toMatchObject({ notAfter: expiry.toISOString() }),
  );
  return expiry;
}

async function closeShop(): Promise<void> {
  isOpen = false;
  await Promise.all(customers);
}

beforeAll(async () => {
  sites = await createCluster(opened, ['prod.example/lastmile/1', 'prod.example/lastmile/2']);
  home = sites[0];
  operator = home.as('operator');
  sites[1].write('.lastmile/policy.yaml', home.read('.lastmile/policy.yaml'));
  balancer = await startBalancer(sites);
  network = opened.use(await NetworkPath.to([balancer.port]));
  await home.start();
  await operator.run(home.printedStep('keys create lastmile/log').replace('lastmile ', ''));
  await sites[1].start();
  await balancer.allUp();

  // The CA is elsewhere, so the certificate comes first.
  await home.renewIdentity('shop');
  for (const [key, allowed] of Object.entries(OPERATIONS)) {
    const printed = await operator.run(
      `workload add shop --key ${key} --allow ${allowed} --target 127.0.0.1:${network.ports[0]}`,
    );
    const [activate] = /policy activate --hash \S+/.exec(printed);
    await operator.run(`${activate} --at-once --reason 'a new service'`);
  }

  symlinkSync(await installedSdk(), home.path('node_modules'));
  home.write('shop.mjs', readFileSync(new URL('service/shop.mjs', import.meta.url)));
  shop = await startShop();
  customers = visits.map((_, customer) => keepVisiting(customer));
});
afterAll(async () => {
  shop?.child.kill();
  await closeShop();
  await opened.disposeAsync();
});

it('issues JWTs, signs links and encrypts fields through the load balancer', async () => {
  expect(await newFailures()).toEqual([]);
  expect(await shop.call('/identity')).toMatchObject({ spiffeId: spiffeId('shop') });
});

it('fails no call while its certificate is renewed twice', async () => {
  shortExpiry = await renew(new Date(Date.now() + SHORT_LIFETIME_MS));
  expect(await newFailures()).toEqual([]);
  await renew();
  expect(await newFailures()).toEqual([]);
});

it('fails no call while its keys rotate', async () => {
  await rotateTo(2);
  expect(await newFailures()).toEqual([]);
});

it('replaces a silently dropped connection, and fails only the calls that were on it', async () => {
  const connections = async () => (await balancer.connections()).reduce((sum, count) => sum + count);
  const before = await connections();
  network.forget();
  const failed = await newFailures();
  // A customer waits for each answer, so a second failure would be a call on the dead connection after a timeout.
  expect(new Set(failed.map(({ customer }) => customer)).size, JSON.stringify(failed)).toBe(failed.length);
  for (const { error } of failed) expect(error).toMatch(/DEADLINE_EXCEEDED|BROKER_UNREACHABLE/);
  expect(await connections()).toBeGreaterThan(before);
  expect(await newFailures()).toEqual([]);
});

it('fails no call while both brokers restart in turn', async () => {
  for (const site of sites) {
    await site.as('operator').run('drain --after 1s --reason "kernel update"');
    expect(await site.broker.ended).toBe(0);
    expect(await newFailures()).toEqual([]);
    await site.start();
    await balancer.allUp();
  }
  expect(await newFailures()).toEqual([]);
  expect(await balancer.connections()).not.toContain(0);
});

it('fails no call while its keys rotate again', async () => {
  await rotateTo(3);
  expect(await newFailures()).toEqual([]);
});

it('fails no call when its previous certificate expires', async () => {
  await eventually(() => expect(Date.now()).toBeGreaterThan(shortExpiry.getTime() + 1000));
  expect(await newFailures()).toEqual([]);
});

it('publishes the keys for every JWT that it issued, from a watch that outlived all of this', async () => {
  await closeShop();
  expect(failures).toEqual([]);
  await eventually(async () => expect((await shop.call('/jwks.json')).keys).toHaveLength(3));
  const keys = createLocalJWKSet(await shop.call('/jwks.json'));
  for (const { id, jwt } of orders) await jwtVerify(jwt, keys, { subject: id, algorithms: ['ES256'] });
  expect(shop.printed()).toMatch(/^listening on \d+\.\n$/);
});

it('verifies every link and cookie and decrypts every field, in a new process with an empty cache', async () => {
  shop.child.kill();
  shop = await startShop();
  await Promise.all(orders.map(check));
  const [first, second] = orders;
  for (const forged of [{ signature: second.signature }, { mac: second.mac }]) {
    await expect(shop.call('/check', { ...first, ...forged })).rejects.toThrow('VERIFICATION_FAILED');
  }
  await expect(shop.call('/check', { ...first, ciphertext: second.ciphertext })).rejects.toThrow(
    'CIPHERTEXT_REJECTED',
  );
});

it('`lastmile decrypt` reads a field of each key version', async () => {
  for (const version of [1, 2, 3]) {
    const { id, ciphertext } = orders.findLast(({ versions }) => versions.at(-1) === version);
    home.write('field', Buffer.from(ciphertext, 'base64url'));
    expect(await home.as('shop').run(`decrypt shop/fields field --associated-data order-${id}`)).toBe(
      cardOf(id),
    );
  }
});
