/**
 * The metrics gateway: answers scrapers and probes in plain HTTP with what the broker has last brought. No request makes it say
 * anything to the broker, not even a count.
 */

import {
  connectToParent,
  dropPermissions,
  dropPrivileges,
  readChildArguments,
} from '../../../../hsm-adapters/processes/child-side.ts';
import { EdgeFrame, type Inherited, type MetricsConfiguration } from '../../protocol.ts';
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
    // connectToParent ends the process: nothing answers for a broker that is gone.
  },
});

async function start(configuration: MetricsConfiguration & Inherited): Promise<void> {
  const { host: address, port, notServing, descriptors, isWaiting } = configuration;
  const sayReady = (): void =>
    channel.send(EdgeFrame.Listening, 0, Buffer.from(JSON.stringify({ address, port })));
  report.takeHealth(notServing);
  if (isWaiting) {
    sayReady();
    await mayAccept.promise;
  }
  try {
    await listener.listen(descriptors[0]!);
  } catch (error) {
    const { code = 'UNKNOWN', message } = error as NodeJS.ErrnoException;
    channel.send(EdgeFrame.ListenFailed, 0, Buffer.from(JSON.stringify({ code, message })));
    channel.end();
    return;
  }
  // In the same turn of the event loop as `listen`: nothing of a stranger has been read yet.
  dropPrivileges(user);
  dropPermissions(['net', 'fs.read']);
  listener.open();
  if (!isWaiting) sayReady();
}
