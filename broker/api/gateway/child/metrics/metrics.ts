/**
 * Entry point of the metrics gateway, which serves the broker's latest report to scrapers and probes over plain HTTP.
 * Requests never cause a message to the broker, not even a count.
 */

import { connectToParent, readChildArguments } from '../../../../../hsm-adapters/processes/child-side.ts';
import { EdgeFrame, type Inherited, type MetricsConfiguration } from '../../protocol.ts';
import { beginListening } from '../begin-listening.ts';
import { HttpListener } from '../https-listener.ts';
import { LastReport } from './last-report.ts';

const MAX_CONNECTIONS = 256;

const { user } = readChildArguments();
const report = new LastReport();
const mayAccept = Promise.withResolvers<void>();
const listener = new HttpListener({
  maxConnections: MAX_CONNECTIONS,
  refused: () => undefined,
  request: (request, response) => {
    const { status, headers, body } = report.answer(request);
    response.writeHead(status, headers).end(body);
  },
});

const channel = connectToParent({
  frame(type, id, payload) {
    switch (type) {
      case EdgeFrame.Configure:
        void start(JSON.parse(payload.toString('utf8')) as MetricsConfiguration & Inherited);
        return;
      case EdgeFrame.Health:
        report.takeHealth(JSON.parse(payload.toString('utf8')) as string[]);
        channel.send(EdgeFrame.Renewed, id);
        return;
      case EdgeFrame.Metrics:
        report.takeMetrics(payload);
        channel.send(EdgeFrame.Renewed, id);
        return;
      case EdgeFrame.Accept:
        mayAccept.resolve();
        return;
      case EdgeFrame.Drain:
        void listener.drain(id).then(() => channel.end());
        return;
      default:
        throw new Error(`unexpected frame of type ${type}`);
    }
  },
  closed() {
    // connectToParent exits the process, so probes fail once the broker is gone.
  },
});

async function start(configuration: MetricsConfiguration & Inherited): Promise<void> {
  report.takeHealth(configuration.notServing);
  await beginListening(listener, configuration, { channel, user, mayAccept: mayAccept.promise });
}
