/** The systems to which the brokers send: a witness, two audit sinks and a webhook. Each can be taken down. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { sinkCertificates } from '../../fakes/audit/sinks.ts';
import { FakeWitness, witnessPolicyText } from '../../fakes/audit/witness.ts';
import type { Site } from '../harness/site.ts';

export type Receiver = 'siem' | 'archive' | 'webhook';

export class Receivers {
  readonly witness = new FakeWitness();
  /** These answer 503. */
  readonly down = new Set<Receiver>();
  #sinks = '';
  #webhook = '';
  #ca = '';

  /** @param directory receives the webhook's certificate */
  static async start(opened: AsyncDisposableStack, directory: string): Promise<Receivers> {
    const receivers = new Receivers();
    opened.adopt(await receivers.witness.listen(), (witness) => witness.close());
    const answer: RequestListener = (request, response) => {
      const isDown = receivers.down.has(request.url?.slice(1) as Receiver);
      request.resume().on('end', () => response.writeHead(isDown ? 503 : 200).end());
    };
    const listen = async (server: ReturnType<typeof createServer>): Promise<number> => {
      await once(server.listen(0, '127.0.0.1'), 'listening');
      opened.defer(() => server.close().closeAllConnections());
      return (server.address() as AddressInfo).port;
    };
    const { caFile, certificateFile, keyFile } = await sinkCertificates(directory, 'webhook');
    const tls = { cert: readFileSync(certificateFile), key: readFileSync(keyFile) };
    receivers.#ca = readFileSync(caFile, 'utf8');
    receivers.#sinks = `http://127.0.0.1:${await listen(createServer(answer))}`;
    receivers.#webhook = `https://localhost:${await listen(createTlsServer(tls, answer))}/webhook`;
    return receivers;
  }

  /** Adds the receivers to a broker's configuration. The sink `archive` is mandatory. */
  configure(site: Site): void {
    const write = (name: string, content: string): string => {
      site.write(`${site.instance}/${name}`, content);
      return name;
    };
    const sink = (name: Receiver) => ({
      name,
      format: 'jsonl',
      url: `${this.#sinks}/${name}`,
      max_lag: '10s',
    });
    const webhook = {
      url: this.#webhook,
      ca: write('webhook.ca', this.#ca),
      secret: { file: write('webhook.secret', 'the secret of the paging journey') },
    };
    site.editConfig((config) => {
      delete config.accepted_risks['log-not-witnessed'];
      config.audit.witnesses = { policy: write('witnesses.policy', witnessPolicyText([this.witness])) };
      config.audit.sinks = [sink('siem'), { ...sink('archive'), mandatory: true }];
      config.courier = { destinations: [{ name: 'chat', webhook }] };
    });
  }
}
