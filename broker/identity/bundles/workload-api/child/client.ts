/** Entry point of the Workload API client, a process apart from the fetcher because it sees the broker's TLS key. */

import {
  connectToParent,
  dropPermissions,
  dropPrivileges,
  readChildArguments,
} from '../../../../../hsm-adapters/processes/child-side.ts';
import { type Bundles, workloadMessage } from '../../../../client/workload-api/messages.ts';
import { WorkloadApi, WorkloadApiError } from '../../../../client/workload-api/workload-api.ts';
import { MAX_BUNDLE_LENGTH, type Subscription, type Update, WorkloadApiFrame } from '../protocol.ts';

// Load the .proto file before dropping file access.
workloadMessage('X509SVIDResponse');
dropPrivileges(readChildArguments().user);
dropPermissions(['fs.read']);

const channel = connectToParent({
  keepsNetwork: true,
  frame(type, _id, payload) {
    if (type !== WorkloadApiFrame.Subscribe) throw new Error(`unexpected frame of type ${type}`);
    try {
      subscribe(JSON.parse(payload.toString('utf8')) as Subscription);
    } catch (error) {
      if (!(error instanceof WorkloadApiError)) throw error;
      send({ stream: 'x509', problem: error.message });
    }
  },
  closed: () => undefined,
});

const ready = Promise.withResolvers<void>();

function send(update: Update): void {
  if (update.bundles !== undefined) ready.resolve();
  channel.send(WorkloadApiFrame.Update, 0, Buffer.from(JSON.stringify(update)));
}

function subscribe({ address, trustDomains, svid: wanted }: Subscription): void {
  const api = new WorkloadApi(address);
  const pick = (all: Bundles) => trustDomains.map((name) => all.get(name)?.slice(0, MAX_BUNDLE_LENGTH) ?? '');
  const watcher = (stream: Update['stream']) => ({
    onUpdate: (all: Bundles) => send({ stream, bundles: pick(all), problem: '' }),
    // JWT-SVID support is optional for agents.
    onError: ({ fault, message }: WorkloadApiError) =>
      send({ stream, problem: stream === 'jwt' && fault === 'unsupported' ? '' : message }),
  });
  // Wait until the agent is ready, because broker startup proceeds on this stream's first response, even an error.
  void ready.promise.then(() => api.watchJwtBundles(watcher('jwt')));
  if (wanted === undefined) api.watchX509Bundles(watcher('x509'));
  else
    api.watchX509Svids({
      ...watcher('x509'),
      onUpdate: ({ svids, bundles }) => {
        const svid = svids.find(({ spiffeId }) => spiffeId === (wanted.spiffeId ?? spiffeId));
        const problem = svid === undefined ? `the agent has no X.509-SVID for ${wanted.spiffeId}` : '';
        send({ stream: 'x509', bundles: pick(bundles), ...(svid && { svid }), problem });
      },
    });
}
