/**
 * Measures exchanging a GitHub Actions JWT for a credential, on a new connection (workload start) and on an open one
 * (renewal).
 */

import type { KeyObject } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { connect, type TLSSocket } from 'node:tls';
import { signWithKey } from '../../broker/proto/key-signature.ts';
import { loadConfig } from '../../broker/server/config/config.ts';
import { AUDIENCE, FakeIssuer } from '../../test/fakes/identity/issuers.ts';
import { eachLiveFile } from '../../test/fakes/instance/live-files.ts';
import { BenchChild } from '../child.ts';
import { brokerProcesses, cpuMs } from '../linux-processes.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import {
  Connection,
  type Holder,
  LANES,
  newHolder,
  perSecond,
  several,
  startAccepting,
  tlsOptions,
} from './attesting.ts';
import type { BareExchange } from './bare-exchange-server.ts';

const EXCHANGES = 400;
const [WARM_UP_ROUNDS, ROUNDS] = [3, 5];
const ROLES = ['gateway', 'broker', 'verifier'];

export async function exchangeRows(signal: AbortSignal): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const github = new FakeIssuer('github', 'RS256');
  const instance = stack.adopt(await startAccepting(github), async (running) => void (await running.stop()));
  const { broker, audit } = loadConfig(join(instance.directory, 'lastmile.yaml'));
  const server = stack.adopt(
    new BenchChild<BareExchange>(new URL('bare-exchange-server.ts', import.meta.url)),
    (open) => open.stop(),
  );
  const [certificate, key] = [readFileSync(broker.certificate!, 'utf8'), readFileSync(broker.key!, 'utf8')];
  const port = await server.request<number>({ certificate, key, jwk: github.jwk, audience: AUDIENCE });
  const open = ({ secureContext }: Holder) => new Connection(instance.workloadsPort, secureContext);
  const openBare = ({ secureContext }: Holder) =>
    connect({ host: '127.0.0.1', port, ...tlsOptions(secureContext) }).setNoDelay();
  let minted = 0;
  const mint = () => github.mint({ repository_id: `${minted++}` });
  const kept = await several(LANES, async () => {
    const holder = await newHolder(instance);
    const ours = stack.use(open(holder));
    await ours.exchange(holder.key, mint());
    return { ...holder, ours, bare: stack.adopt(openBare(holder), (socket) => void socket.end()) };
  });
  const processes = brokerProcesses(instance.pid).filter(({ role }) => ROLES.includes(role));
  const rows: Row[] = [];

  type Operation = (jwt: string, number: number, lane: number) => Promise<unknown>;
  async function compare(name: string, ours: Operation, bare: Operation): Promise<void> {
    const jwts = await several(EXCHANGES, mint);
    const rate = (operation: Operation) =>
      perSecond(EXCHANGES, (number, lane) => operation(jwts[number]!, number, lane));
    const before = processes.map(({ pid }) => cpuMs(pid));
    const value = await rate(ours);
    rows.push(
      { measure: `${name}_vs_jose`, value: value / (await rate(bare)), unit: 'ratio' },
      { measure: `${name}_per_s`, value, unit: '1/s' },
      ...processes.map(({ pid, role }, i) => ({
        measure: `${name}_cpu_us_${role}`,
        value: ((cpuMs(pid) - before[i]!) * 1000) / EXCHANGES,
        unit: 'us',
      })),
    );
  }

  for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
    signal.throwIfAborted();
    if (round === 0) rows.length = 0;
    const holders = await several(EXCHANGES, () => newHolder(instance));
    await compare(
      'jwt_exchange',
      async (jwt, number) => {
        using connection = open(holders[number]!);
        await connection.exchange(holders[number]!.key, jwt);
      },
      async (jwt, number) =>
        (await exchangeBare(openBare(holders[number]!), holders[number]!.key, jwt)).end(),
    );
    await compare(
      'jwt_renewal',
      (jwt, _, lane) => kept[lane]!.ours.exchange(kept[lane]!.key, jwt),
      (jwt, _, lane) => exchangeBare(kept[lane]!.bare, kept[lane]!.key, jwt),
    );
  }
  // Stop the broker before measuring the audit log's size.
  await instance.end();
  return [
    ...[...Map.groupBy(rows, ({ measure }) => measure).values()].map((same) => ({
      ...same[0]!,
      value: median(same.map(({ value }) => value)),
    })),
    { measure: 'jwt_exchange_log_bytes', value: bytesIn(audit.directory) / minted, unit: 'B' },
  ];
}

async function exchangeBare(socket: TLSSocket, key: KeyObject, jwt: string): Promise<TLSSocket> {
  socket.write('?');
  const [challenge] = (await once(socket, 'data')) as [Buffer];
  const bytes = Buffer.from(jwt);
  socket.write(Buffer.concat([signWithKey(key, Buffer.concat([challenge, bytes])), bytes]));
  await once(socket, 'data');
  return socket;
}

function bytesIn(directory: string): number {
  return eachLiveFile(directory, (path) => statSync(path).size).reduce((sum, size) => sum + size, 0);
}
