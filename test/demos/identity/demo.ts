/**
 * Runs one broker that gets its SVID and bundles from the Workload API. The same program signs with every kind of
 * identity, and is refused with forged and stolen ones. The authorities are then rotated under load.
 */

import { partialDeepStrictEqual } from 'node:assert';
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { connect, LastmileError } from '../../../broker/client/client.ts';
import { connectControl } from '../../../broker/client/control-client.ts';
import type { IdentityOptions } from '../../../broker/client/transport/identity-options.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { IDENTITIES } from '../../counterparts/slow/spire.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { entries, untilStatus } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';
import { faultsOf, Table } from '../rotation/table.ts';
import type { Agent } from './agents.ts';
import { type Issuers, startIssuers } from './issuers.ts';
import { type Attack, type Kind, kindsOf, RULES } from './kinds.ts';

export interface Row extends Pick<Kind, 'name' | 'counterpart'> {
  /** Zero if signing failed, or if the audit entry lacks the expected evidence. */
  signatures: number;
  /** Each attack and the broker's response. */
  readonly attacks: string[];
  readonly faults: string[];
}

const REQUEST = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') } as const;
const brokerId = IDENTITIES['broker']!;
const PATIENCE_MS = 90_000;

export async function demonstrate(agent: Agent): Promise<readonly Row[]> {
  await using issuers = await startIssuers();
  const address = await agent.admitBroker(roleUsers({}).workloadApi?.uid);
  const instance = await startInstance({
    prepare: async (directory) => {
      await endPolicyWith(directory, RULES);
      await editYaml({ directory }, (yaml) => {
        for (const path of ['trust_bundle', 'broker.certificate', 'broker.key'])
          yaml.deleteIn(path.split('.'));
        yaml.set('workload_api', { socket: address, spiffe_id: brokerId });
        yaml.set('attestation', issuers.attestation(directory));
      });
    },
  });
  try {
    return await run(instance, agent, address, issuers);
  } catch (cause) {
    throw new Error(`the demonstration broke off; the broker said:\n${instance.output()}`, { cause });
  } finally {
    await instance.stop();
  }
}

async function run(
  instance: RunningInstance,
  agent: Agent,
  address: string,
  issuers: Issuers,
): Promise<Row[]> {
  const at = (port: number) => ({ target: `127.0.0.1:${port}`, brokerId, deadlineMs: 30_000 });
  const open = (options: IdentityOptions) => connect({ ...at(instance.workloadsPort), ...options });
  const writeBundle = async () => putFile(instance, 'bundle.pem', await agent.bundle());
  await writeBundle();
  const asOperator = () =>
    connectControl({
      ...at(instance.controlPort),
      svid: { workloadApi: address, spiffeId: IDENTITIES['operator'] },
    });
  await using admin = await asOperator();
  const { kinds, x509Svid, jwtSvid, afterRotation } = await kindsOf(
    agent,
    address,
    issuers,
    instance.directory,
  );

  const sign = async (options: IdentityOptions): Promise<void> => {
    await using client = await open(options);
    await client.sign(REQUEST);
  };
  const rows: Row[] = [];
  const addRow = async (
    name: string,
    counterpart: string,
    attacks: readonly Attack[],
    use: () => Promise<number>,
  ) => {
    const row: Row = { name, counterpart, signatures: 0, attacks: [], faults: [] };
    rows.push(row);
    try {
      row.signatures = await use();
    } catch (error) {
      row.faults.push(String(error));
    }
    for (const [what, reason, options] of attacks) {
      const error: unknown = await sign(options).then(
        () => 'WRONGLY ACCEPTED',
        (refusal) => refusal,
      );
      const answer = error instanceof LastmileError ? error.reason : String(error);
      row.attacks.push(`${what}: ${answer}`);
      if (answer !== reason) row.faults.push(`${what}: expected ${reason}, got ${String(error)}`);
    }
  };

  for (const { name, counterpart, options, entry, attacks } of kinds) {
    await addRow(name, counterpart, attacks, async () => {
      await sign(options);
      partialDeepStrictEqual((await entries(admin, { operation: 'sign', decision: 'allow' }))[0], entry);
      return 1;
    });
  }

  await addRow('new authority, under load', agent.name, afterRotation, async () => {
    await using byCertificate = await open(x509Svid.options);
    await using byJwt = await open(jwtSvid.options);
    const table = new Table();
    const load = async (): Promise<void> => {
      for (const [{ name }, client] of [
        [x509Svid, byCertificate],
        [jwtSvid, byJwt],
      ] as const)
        await table.count(
          name,
          async (counted) => (await client.sign(REQUEST, counted)).signature.length === 64,
        );
    };
    const untilAuthorities = async (count: number): Promise<void> => {
      await writeBundle();
      // Do not reuse `admin`: its idle connection uses the old authority, so the broker would close it mid-call.
      await using watching = await asOperator();
      await untilStatus(
        watching,
        ({ trustDomains: [own] }) => own?.x509Authorities === count && own.jwtAuthorities === count,
        PATIENCE_MS,
      );
    };
    await load();
    await table.during(load, async () => {
      const former = await brokersIssuer(instance);
      await agent.prepare();
      await untilAuthorities(2);
      await agent.activate();
      const signal = AbortSignal.timeout(PATIENCE_MS);
      while ((await brokersIssuer(instance)) === former) await pause(250, undefined, { signal });
      await agent.revoke();
      await untilAuthorities(1);
    });
    const faults = faultsOf(table.rows, Number.POSITIVE_INFINITY);
    if (faults.length > 0) throw new Error(faults.join('; '));
    return table.rows.reduce((sum, { requests }) => sum + requests, 0);
  });
  return rows;
}

/** Returns the issuer of the certificate that the broker presents to a new connection. */
async function brokersIssuer({ workloadsPort: port }: RunningInstance): Promise<string | undefined> {
  const socket = connectTls({ host: '127.0.0.1', port, ALPNProtocols: ['h2'], rejectUnauthorized: false });
  socket.on('error', () => socket.destroy());
  await once(socket, 'secureConnect');
  const issuer = socket.getPeerX509Certificate()?.issuer;
  socket.destroy();
  return issuer;
}
