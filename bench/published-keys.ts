/**
 * Compares the publication gateway's JWKS throughput with a single-process `node:https` server that has the same
 * response and TLS settings. Connections are kept alive, with one request in flight on each.
 */

import { once } from 'node:events';
import { connect, type TLSSocket } from 'node:tls';
import { PublicationGateway } from '../broker/api/gateway/parent/publication-gateway.ts';
import { roleUsers, treeRoot } from '../hsm-adapters/processes/isolation.ts';
import { createTestPki } from '../test/fakes/pki.ts';
import { brokerSvid } from '../test/integration/gateway/edge.ts';
import type { BareServerRequest } from './bare-https-server.ts';
import { BenchChild } from './child.ts';
import { runClosedLoop } from './closed-loop.ts';
import { median } from './statistics.ts';
import type { Row } from './targets.ts';

const CONNECTIONS = 16;
const SECONDS = 1;
const ROUNDS = 5;
const DOCUMENT = {
  path: '/bench/jwks.json',
  type: 'application/jwk-set+json',
  maxAgeSeconds: 300,
  // The size of ten EC keys.
  body: JSON.stringify({ keys: 'x'.repeat(2_100) }),
};

export async function publishedKeysRows(signal: AbortSignal): Promise<readonly Row[]> {
  const pki = await createTestPki({ trustDomain: 'example.org' });
  const { certificatePem: certificate, keyPem: key } = await brokerSvid(pki);
  await using resources = new AsyncDisposableStack();
  const gateway = resources.adopt(
    new PublicationGateway({
      configuration: {
        host: '127.0.0.1',
        port: 0,
        name: 'localhost',
        maxConnections: 2 * CONNECTIONS,
      },
      tls: { certificate, key, trustBundle: [] },
      user: roleUsers().publicationGateway,
      root: treeRoot(),
      log: () => undefined,
      onAnswered: () => undefined,
      onRefused: () => undefined,
    }),
    (open) => open.stop(),
  );
  const published = await Clients.open(await gateway.start(), pki.rootPem, async () => {
    await gateway.publish([DOCUMENT]);
  });
  resources.defer(() => published.close());
  const child = resources.adopt(
    new BenchChild<BareServerRequest>(new URL('bare-https-server.ts', import.meta.url)),
    (open) => open.stop(),
  );
  const { headers } = published;
  const barePort = await child.request<number>({ certificate, key, headers, body: DOCUMENT.body });
  const bare = await Clients.open(barePort, pki.rootPem);
  resources.defer(() => bare.close());

  const ratios: number[] = [];
  const rates: number[] = [];
  // The first round warms both up.
  for (let round = 0; round <= ROUNDS; round++) {
    signal.throwIfAborted();
    gateway.vouch();
    const ours = await published.perSecond();
    const theirs = await bare.perSecond();
    if (round === 0) continue;
    rates.push(ours);
    ratios.push(ours / theirs);
  }
  return [
    { measure: 'jwks_rps_vs_bare', value: median(ratios), unit: 'ratio' },
    { measure: 'jwks_rps', value: median(rates), unit: '1/s' },
  ];
}

/** Low-overhead HTTP clients. A response is complete when it has as many bytes as the first one. */
class Clients {
  readonly #sockets: readonly TLSSocket[];
  readonly #request: string;
  readonly #answer: string;

  private constructor(sockets: readonly TLSSocket[], request: string, answer: string) {
    this.#sockets = sockets;
    this.#request = request;
    this.#answer = answer;
  }

  static async open(port: number, ca: string, ready?: () => Promise<void>): Promise<Clients> {
    await ready?.();
    const sockets = Array.from({ length: CONNECTIONS }, () =>
      connect({ host: '127.0.0.1', port, servername: 'localhost', ca, ALPNProtocols: ['http/1.1'] }),
    );
    await Promise.all(sockets.map((socket) => once(socket, 'secureConnect')));
    const request = `GET ${DOCUMENT.path} HTTP/1.1\r\nhost: localhost:${port}\r\n\r\n`;
    const [first] = sockets;
    let answer = '';
    first?.setEncoding('latin1').write(request);
    while (first !== undefined && !answer.endsWith(DOCUMENT.body))
      answer += String((await once(first, 'data'))[0]);
    if (!answer.startsWith('HTTP/1.1 200 ')) throw new Error(`answered with ${answer.slice(0, 100)}`);
    return new Clients(sockets, request, answer);
  }

  /** The first response's headers as alternating names and values, without those that Node adds. */
  get headers(): readonly string[] {
    const [head = ''] = this.#answer.split('\r\n\r\n');
    return head
      .split('\r\n')
      .slice(1)
      .filter((line) => !/^(date|connection|keep-alive):/i.test(line))
      .flatMap((line) => [line.slice(0, line.indexOf(':')), line.slice(line.indexOf(':') + 2)]);
  }

  async perSecond(): Promise<number> {
    const { operations, seconds, failures } = await runClosedLoop(
      { inFlight: CONNECTIONS, seconds: SECONDS },
      (lane, done) => {
        const socket = this.#sockets[lane];
        let missing = this.#answer.length;
        const take = (data: Buffer | string): void => {
          missing -= data.length;
          if (missing > 0) return;
          socket?.off('data', take);
          done(missing === 0 ? undefined : new Error('unexpected response length'));
        };
        socket?.on('data', take);
        socket?.write(this.#request);
      },
    );
    if (Object.keys(failures).length > 0) throw new Error(JSON.stringify(failures));
    return operations / seconds;
  }

  close(): void {
    for (const socket of this.#sockets) socket.destroy();
  }
}
