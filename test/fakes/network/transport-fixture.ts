import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openTransport } from '../../../broker/client/identity/open.ts';
import type { SvidFiles } from '../../../broker/client/transport/svid.ts';
import type {
  ConnectOptions,
  Transport,
  TransportTestHooks,
} from '../../../broker/client/transport/transport.ts';
import { unaryMethod } from '../../../broker/client/unary-method.ts';
import type { GenerateRandomRequest } from '../../../broker/proto/gen/lastmile/v1/GenerateRandomRequest.ts';
import type { GenerateRandomResponse__Output } from '../../../broker/proto/gen/lastmile/v1/GenerateRandomResponse.ts';
import { type SvidIssuer, writeSvidFiles } from '../identity/svid-files.ts';
import { FakeBroker } from './fake-broker.ts';

export const BROKER = 'spiffe://example.org/lastmile/broker';
export const PAYMENTS = 'spiffe://example.org/ns/payments/sa/api';
const RANDOM = unaryMethod<GenerateRandomRequest, GenerateRandomResponse__Output>('KeyUse', 'GenerateRandom');
/** The broker's response to `random`. */
export const OK = { random: Buffer.from('abcd'), log: { origin: 'o', leafIndex: 1 } };

/** The call that tests of the transport make. */
export const random = (t: Transport, options = {}): Promise<GenerateRandomResponse__Output> =>
  t.unary(RANDOM, { length: 4 }, options);

/** A workload with its SVID on disk, and a fake broker that serves `random`. A test may replace either. */
export class TransportFixture {
  readonly directory: string;
  files: SvidFiles;
  broker: FakeBroker;
  #transport: Transport | undefined;

  private constructor(directory: string, files: SvidFiles, broker: FakeBroker) {
    this.directory = directory;
    this.files = files;
    this.broker = broker;
  }

  static async start(issuer: SvidIssuer): Promise<TransportFixture> {
    const directory = mkdtempSync(join(tmpdir(), 'transport-'));
    const files = writeSvidFiles(directory, await issuer.issue(PAYMENTS), issuer.certificate);
    const broker = await FakeBroker.start(await issuer.issue(BROKER), issuer.certificate);
    broker.answers.set('GenerateRandom', () => OK);
    return new TransportFixture(directory, files, broker);
  }

  async open(options: Partial<ConnectOptions> = {}, testHooks: TransportTestHooks = {}): Promise<Transport> {
    this.#transport = await openTransport(
      { target: options.target ?? this.broker.target, brokerId: BROKER, svid: this.files, ...options },
      4 << 20,
      { backoff: () => 1, ...testHooks },
    );
    return this.#transport;
  }

  async stop(): Promise<void> {
    this.#transport?.close();
    await this.broker.stop();
    rmSync(this.directory, { recursive: true });
  }
}
