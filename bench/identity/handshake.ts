/**
 * Measures new connections up to their first response. Compares the broker, which verifies each X.509-SVID twice, with
 * a plain mTLS gRPC server.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createSecureContext } from 'node:tls';
import { issueX509Svid } from '../../broker/server/ca/pki.ts';
import { startInstance } from '../../test/fakes/instance/instance.ts';
import { BenchChild } from '../child.ts';
import { UNARY } from '../grpc-echo-messages.ts';
import type { EchoServerRequest } from '../grpc-echo-server.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { Connection, GET_IDENTITY, perSecond, several } from './attesting.ts';

const CONNECTIONS = 300;
const [WARM_UP_ROUNDS, ROUNDS] = [2, 5];

export async function handshakeRows(signal: AbortSignal): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const instance = stack.adopt(await startInstance(), async (running) => void (await running.stop()));
  const pem = (name: string) => readFileSync(join(instance.directory, 'pki', name), 'utf8');
  const ca = { certificatePem: pem('ca.crt'), keyPem: pem('ca.key') };
  const echo = stack.adopt(
    new BenchChild<EchoServerRequest>(new URL('../grpc-echo-server.ts', import.meta.url)),
    (open) => open.stop(),
  );
  const svid = { certificate: pem('broker.crt'), key: pem('broker.key') };
  const plainPort = await echo.request<number>({ kind: 'listen', svid, trustBundle: ca.certificatePem });
  const rounds: { ours: number; plain: number }[] = [];
  for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
    signal.throwIfAborted();
    // Use each certificate once, so that a leaf cache cannot improve the result.
    const contexts = await several(CONNECTIONS, async (number) => {
      const leaf = await issueX509Svid(ca, { spiffeId: `spiffe://example.org/job/${number}` }, Date.now());
      return createSecureContext({ cert: leaf.certificatePem, key: leaf.keyPem, ca: ca.certificatePem });
    });
    const rate = (port: number, path: string) =>
      perSecond(CONNECTIONS, async (number) => {
        using connection = new Connection(port, contexts[number]!);
        await connection.call(path);
      });
    const both = {
      ours: await rate(instance.workloadsPort, GET_IDENTITY),
      plain: await rate(plainPort, UNARY),
    };
    if (round >= 0) rounds.push(both);
  }
  return [
    {
      measure: 'handshake_vs_plain_mtls',
      value: median(rounds.map(({ ours, plain }) => ours / plain)),
      unit: 'ratio',
    },
    { measure: 'handshake_per_s', value: median(rounds.map(({ ours }) => ours)), unit: '1/s' },
  ];
}
