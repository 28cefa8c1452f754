import { type Client, credentials, makeGenericClientConstructor } from '@grpc/grpc-js';
import { codec } from '../broker/proto/codec.ts';
import { serveParent } from './child.ts';

/**
 * Floods the benchmark's broker from a workload that no rule allows. It keeps many calls in flight on many plain gRPC
 * connections, and replaces each denied call immediately.
 */
export interface FloodRequest {
  readonly target: string;
  readonly dnsName: string;
  readonly trustBundle: string;
  readonly certificate: string;
  readonly key: string;
  readonly connections: number;
  readonly inFlight: number;
}

/**
 * Call counts so far, by gRPC status code. A request with a target starts the flood, and an empty one only reads the
 * counts.
 */
export type FloodAnswer = Readonly<Record<number, number>>;

const asIs = (bytes: Buffer): Buffer => bytes;
const RawClient = makeGenericClientConstructor({}, 'Raw');
const DEADLINE_MS = 30_000;
const clients: Client[] = [];
const codes: Record<number, number> = {};

function flood(request: FloodRequest): void {
  const { target, dnsName, trustBundle, certificate, key, connections, inFlight } = request;
  const bytes = Buffer.from(
    codec<object, object>('lastmile.v1.SignRequest').encode({
      key: 'payments/jwt',
      algorithm: 'ES256',
      message: Buffer.from('m'),
    }),
  );
  for (let i = 0; i < connections; i += 1) {
    const client = new RawClient(
      target,
      credentials.createSsl(Buffer.from(trustBundle), Buffer.from(key), Buffer.from(certificate)),
      {
        'grpc.ssl_target_name_override': dnsName,
        'grpc.use_local_subchannel_pool': 1,
        'grpc.enable_retries': 0,
      },
    );
    clients.push(client);
    const next = (): void => {
      const deadline = Date.now() + DEADLINE_MS;
      client.makeUnaryRequest('/lastmile.v1.KeyUse/Sign', asIs, asIs, bytes, { deadline }, (error) => {
        const code = error?.code ?? 0;
        codes[code] = (codes[code] ?? 0) + 1;
        // grpc-js may call back synchronously, so avoid recursion.
        setImmediate(next);
      });
    };
    for (let lane = 0; lane < inFlight; lane += 1) next();
  }
}

serveParent<Partial<FloodRequest>>(
  async (request) => {
    if (request.target !== undefined) flood(request as FloodRequest);
    return { ...codes };
  },
  () => {
    for (const client of clients) client.close();
  },
);
