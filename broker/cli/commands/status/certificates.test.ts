// @module-tag heavy

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, it, vi } from 'vitest';
import { runCommand } from '../../../../test/fakes/commands/run-command.ts';
import { SvidIssuer } from '../../../../test/fakes/identity/svid-files.ts';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { createCa, issueX509Svid } from '../../../server/ca/pki.ts';
import * as connection from '../../shared/connection.ts';

const DAY = 86_400_000;
const id = (path: string) => `spiffe://example.org/${path}`;
const IDS = { broker: id('broker'), operator: id('operator/alice'), orders: id('orders') };
const CONFIG = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`;
const SEEN = { kind: 'client', name: IDS.orders, file: '', notAfterMs: 0, advice: 'ask its issuer' };
const cwd = mkdtempSync(join(tmpdir(), 'lastmile-due-'));
afterAll(() => rmSync(cwd, { recursive: true }));
const put = (name: string, text: string) => writeFileSync(join(cwd, name), text);
const ca = await createCa('Lastmile bootstrap CA', 'example.org', Date.now() - 200 * DAY);
const other = await SvidIssuer.create();

let certificates: { due: object[]; omitted?: number } | null;
let freezes: object[];
let isPolicyReadable: boolean;

/** Development certificates last 30 days. */
async function issue(name: keyof typeof IDS, age: number) {
  const { certificatePem, keyPem } = await issueX509Svid(ca, { spiffeId: IDS[name] }, Date.now() - age * DAY);
  put(`${name}.pem`, certificatePem);
  put(`${name}.key`, keyPem);
}

async function issueElsewhere(from: number, to: number) {
  const [notBefore, notAfter] = [from, to].map((days) => new Date(Date.now() + days * DAY));
  put('orders.pem', (await other.issue(IDS.orders, { notBefore, notAfter })).certificate);
}

const run = () => runCommand(['status', '--certificates', '--json', '--instance', '.'], { cwd, env: {} });

/** Returns the steps for each listed certificate. */
async function steps(): Promise<string[][]> {
  const { code, out, err } = await run();
  expect(out, err).not.toBe('');
  const { due } = JSON.parse(out);
  expect(code).toBe(due.length === 0 ? 0 : 1);
  return due.map((one) => one.steps);
}
const starting = (...starts: string[]) => starts.map((start) => expect.stringMatching(`^${start}`));

beforeEach(async () => {
  mkdirSync(join(cwd, 'client'), { recursive: true });
  put('lastmile.yaml', CONFIG);
  put('bundle.pem', ca.certificatePem);
  for (const name of ['broker', 'operator', 'orders'] as const) await issue(name, 1);
  for (const name of ['operator', 'orders']) {
    const profile = { certificate: `${name}.pem`, key: `${name}.key`, trustBundle: 'bundle.pem' };
    put(`client/${name}.json`, JSON.stringify(profile));
  }
  certificates = { due: [] };
  freezes = [];
  isPolicyReadable = true;
  const rules = [{ id: 'orders', workloads: [IDS.orders], keys: ['orders/jwt'], operations: ['sign'] }];
  async function admin(method: string) {
    if (method === 'ListFreezes' && !isPolicyReadable) {
      throw new LastmileError('POLICY_DENIED', 'no', { code: 'PERMISSION_DENIED', performed: 'no' });
    }
    const renewals = { lines: [], omitted: 0 };
    return { certificates, renewals, freezes, content: Buffer.from(JSON.stringify({ version: 1, rules })) };
  }
  vi.spyOn(connection, 'withControlClient').mockImplementation((_, __, use) => use({ admin } as never));
});

it('passes while every certificate has a quarter of its lifetime left', async () => {
  await issue('orders', 21);
  expect(await steps()).toEqual([]);
});

it('fails if the broker does not list its certificates', async () => {
  certificates = null;
  expect(await run()).toMatchObject({ code: 1, err: expect.stringContaining('did not list') });
});

it.each([
  ['that no client has used', []],
  ['once, if the broker lists it too', [SEEN]],
])('lists a profile’s certificate %s, and says where to copy it', async (_, due) => {
  certificates = { due };
  await issue('orders', 24);
  expect(await steps()).toEqual([starting('renew .*orders.pem', 'copy .*orders.pem to orders.pem')]);
});

it('lists the broker’s certificate once, with nothing to copy', async () => {
  certificates = { due: [{ ...SEEN, kind: 'file', name: 'broker', file: join(cwd, 'broker.pem') }] };
  await issue('broker', 24);
  expect(await steps()).toEqual([starting('renew .*broker.pem')]);
});

it('keeps failing after a renewal, until the client connects with the new certificate', async () => {
  certificates = { due: [SEEN] };
  expect(await steps()).toEqual([starting('copy', 'for a host with another key')]);
});

it('ignores a frozen workload, unless it cannot read the freezes', async () => {
  await issue('orders', 24);
  freezes = [{ kind: 'workload', subject: IDS.orders, credentialKeys: [] }];
  expect(await steps()).toEqual([]);
  isPolicyReadable = false;
  expect(await steps()).toHaveLength(1);
});

it('leaves a short-lived certificate to its issuer, and names the issuer for a longer one', async () => {
  await issueElsewhere(-6, 1);
  expect(await steps()).toEqual([]);
  await issueElsewhere(-60, 1);
  expect(await steps()).toEqual([starting('replace .* from its issuer')]);
});

it('ignores the stale copy of a workload that renews itself, but not a host that still uses it', async () => {
  await issue('orders', 24);
  put('lastmile.yaml', `${CONFIG}renewal: { workloads: [${IDS.orders}] }\n`);
  expect(await steps()).toEqual([]);
  certificates = { due: [{ ...SEEN, notAfterMs: Date.now() + DAY }] };
  expect(await steps()).toEqual([starting('a host has not started to renew itself')]);
  certificates = { due: [SEEN] };
  expect(await steps()).toEqual([starting('a host did not start .*#start-again')]);
});

it('counts the due certificates that the broker left out', async () => {
  certificates = { due: [SEEN], omitted: 7 };
  expect(JSON.parse((await run()).out).omissions).toMatchObject([{ count: 7 }]);
});
