/** Entry point of the metrics gateway, which serves plain HTTP. No request causes a message to the broker. */

import { connectToParent, readChildArguments } from '../../../../../hsm-adapters/processes/child-side.ts';
import { GatewayFrame, type InheritedSockets, type MetricsConfiguration } from '../../protocol.ts';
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
  keepsNetwork: true,
  frame(type, id, payload) {
    switch (type) {
      case GatewayFrame.Configure:
        void start(JSON.parse(payload.toString('utf8')) as MetricsConfiguration & InheritedSockets);
        return;
      case GatewayFrame.Health:
        report.updateHealth(JSON.parse(payload.toString('utf8')) as string[]);
        channel.send(GatewayFrame.Renewed, id);
        return;
      case GatewayFrame.Metrics:
        report.updateMetrics(payload);
        channel.send(GatewayFrame.Renewed, id);
        return;
      case GatewayFrame.Sockets:
        listener.setSockets(id);
        return;
      case GatewayFrame.Accept:
        mayAccept.resolve();
        return;
      case GatewayFrame.Drain:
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

async function start(configuration: MetricsConfiguration & InheritedSockets): Promise<void> {
  report.updateHealth(configuration.notServing);
  await beginListening(listener, configuration, { channel, user, mayAccept: mayAccept.promise });
}
