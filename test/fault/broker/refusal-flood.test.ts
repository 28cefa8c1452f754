// @module-tag slow

import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { codec } from '../../../broker/proto/codec.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  BILLING,
  type Entry,
  operator,
  query,
  rawCall,
  rawClient,
  type Status,
  status,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { edit, Load, verifyAudit } from './harness.ts';

const REQUESTS = 20_000;
/** Each of them costs a whole handshake. */
const REQUESTS_THROWN_OUT = 4_000;
/** gRPC status codes. */
const PERMISSION_DENIED = 7;
const UNAVAILABLE = 14;
const { encode } = codec<object, object>('lastmile.v1.SignRequest');

/** Sends forbidden requests at full speed: half for one key, half for distinct key names. */
async function flood(instance: RunningInstance, requests: number): Promise<Readonly<Record<number, number>>> {
  const codes: Record<number, number> = {};
  let client = rawClient(instance, 'billing', 'target');
  let next = 0;
  const loop = async (): Promise<void> => {
    while (next < requests) {
      const number = next++;
      const key = number % 2 === 0 ? 'payments/jwt' : `payments/try-${number}`;
      const request = encode({ key, algorithm: 'ES256', message: Buffer.from('m') });
      const sender = client;
      const { code, reason } = await rawCall(sender, '/lastmile.v1.KeyUse/Sign', request);
      if (code === PERMISSION_DENIED) expect(reason).toBe('POLICY_DENIED');
      codes[code] = (codes[code] ?? 0) + 1;
      if (code === UNAVAILABLE && client === sender) {
        // Reconnect immediately after a disconnect, as an attacker would.
        sender.close();
        client = rawClient(instance, 'billing', 'target');
      }
    }
  };
  await Promise.all(Array.from({ length: 128 }, loop));
  client.close();
  return codes;
}

interface Flooded {
  readonly codes: Readonly<Record<number, number>>;
  readonly others: Load;
  /** The total size of the flooding workload's entries. */
  readonly bytes: number;
  readonly entries: readonly Entry[];
  readonly before: Status;
  readonly after: Status;
}

async function floodBeside(instance: RunningInstance, requests: number): Promise<Flooded> {
  const client = await workload(instance, 'payments', { maxAttempts: 1 });
  const asOperator = await operator(instance);
  try {
    const before = await status(asOperator);
    const others = new Load(client, 'beside a flood', 4);
    await others.more(50);
    const codes = await flood(instance, requests);
    await others.more(50);
    await others.stop();
    const raw = await query(asOperator, { workload: BILLING });
    return {
      codes,
      others,
      bytes: raw.reduce((sum, entry) => sum + entry.length, 0),
      entries: raw.map((entry) => JSON.parse(entry.toString('utf8')) as Entry),
      before,
      after: await status(asOperator),
    };
  } finally {
    client.close();
    asOperator.close();
  }
}

/** The window is longer than the test's timeout, so it never closes during a flood. */
const withAudit =
  (setting = '') =>
  async (directory: string) =>
    edit(join(directory, 'lastmile.yaml'), '\ntokens:', `\n  refusal_window: 1h\n  ${setting}\n\ntokens:`);

const residentOf = ({ processes }: Status, role: string): number =>
  Number(processes.find((candidate) => candidate.role === role)?.residentBytes);

describe('a flood of forbidden requests from one workload', () => {
  // The broker throttles refusals to 500 a second.
  it('denies and counts every request in bounded log space, without affecting other workloads', async () => {
    let instance = await startInstance({ fixedPorts: true, prepare: withAudit() });
    try {
      const { codes, others, bytes, entries, before, after } = await floodBeside(instance, REQUESTS);
      expect(codes).toEqual({ [PERMISSION_DENIED]: REQUESTS });
      expect(others.reasons()).toEqual({});
      // One entry for each of 64 distinct refusals, and one for the overflow.
      expect(entries.length).toBeLessThanOrEqual(65);
      expect(bytes).toBeLessThan(64 * 1024);
      for (const role of ['broker', 'gateway-1']) {
        expect(residentOf(after, role) - residentOf(before, role)).toBeLessThan(192 * 1024 * 1024);
      }

      // The counts are flushed at shutdown, and must include every refusal.
      await instance.end();
      instance = await instance.serveAgain();
      const asOperator = await operator(instance);
      await untilStatus(asOperator, ({ state }) => state === 'serving');
      const all = (await query(asOperator, { workload: BILLING })).map(
        (entry) => JSON.parse(entry.toString('utf8')) as Entry,
      );
      asOperator.close();
      const firsts = all.filter(({ kind }) => kind === 'key-use').length;
      const repeats = all
        .filter(({ kind }) => kind === 'refusals')
        .map(({ detail }) => Number(detail?.count));
      expect(firsts + repeats.reduce((sum, count) => sum + count, 0)).toBe(REQUESTS);
      expect(JSON.parse(await verifyAudit(instance))).toMatchObject({ isSound: true });
    } finally {
      await instance.stop();
    }
  });

  it('disconnects a workload whose denied requests exceed its audit log quota, and does so again when it reconnects', async () => {
    const instance = await startInstance({
      prepare: withAudit('refusal_quota: 16KiB'),
    });
    try {
      const { codes, others, bytes } = await floodBeside(instance, REQUESTS_THROWN_OUT);
      const { [PERMISSION_DENIED]: denied = 0, [UNAVAILABLE]: thrownOut = 0 } = codes;
      expect(denied + thrownOut).toBe(REQUESTS_THROWN_OUT);
      expect(thrownOut).toBeGreaterThan(REQUESTS_THROWN_OUT / 2);
      expect(others.reasons()).toEqual({});
      expect(bytes).toBeLessThan(20 * 1024);
    } finally {
      await instance.stop();
    }
  });
});
